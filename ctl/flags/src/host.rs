//! Parses `--host NAME:IP`, a line for the containers' `/etc/hosts`.

use swarm_types::container::{HOST_GATEWAY, HostName};

/// Parses `name:ip` or `name=ip`. An IPv6 address may be in brackets. `host-gateway` stands for the task's node.
pub fn parse(text: &str) -> Result<HostName, String> {
    let (name, ip) = text
        .split_once('=')
        .or_else(|| text.split_once(':'))
        .ok_or_else(|| format!("`{text}` is not NAME:IP, e.g. db:10.0.0.5"))?;
    let bare = ip.strip_prefix('[').and_then(|ip| ip.strip_suffix(']')).unwrap_or(ip);
    let addr = if ip == "host-gateway" { Ok(HOST_GATEWAY) } else { bare.parse() };
    match addr {
        Ok(ip) if swarm_types::valid::is_hostname(name) => Ok(HostName { name: name.to_owned(), ip }),
        Ok(_) => Err(format!("`{name}` {}", swarm_types::valid::HOSTNAME)),
        Err(_) => Err(format!("`{ip}` is not an IP address: use a value such as {name}:10.0.0.5")),
    }
}

/// True if `--host-rm` removes the line. It removes all lines of a name, or the one with this address.
pub(crate) fn is_removed(host: &HostName, removal: &str) -> bool {
    removal == host.name || parse(removal).is_ok_and(|removed| removed == *host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses() {
        for (text, name, ip) in [
            ("db:10.0.0.5", "db", "10.0.0.5"),
            ("db=10.0.0.5", "db", "10.0.0.5"),
            ("v6:::1", "v6", "::1"),
            ("v6:[fd00::1]", "v6", "fd00::1"),
            ("host.docker.internal:host-gateway", "host.docker.internal", "0.0.0.0"),
        ] {
            assert_eq!(parse(text), Ok(HostName { name: name.into(), ip: ip.parse().unwrap() }), "{text}");
        }
        for (text, part) in [
            ("db", "is not NAME:IP"),
            ("db:x", "`x` is not an IP address"),
            ("a b:1.1.1.1", "not a valid host name"),
        ] {
            assert!(parse(text).unwrap_err().contains(part), "{text}");
        }
        let host = parse("db:10.0.0.5").unwrap();
        assert!(is_removed(&host, "db") && is_removed(&host, "db:10.0.0.5"));
        assert!(!is_removed(&host, "db:10.0.0.6") && !is_removed(&host, "web"));
    }
}
