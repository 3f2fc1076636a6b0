//! Parses `--publish` in Docker's formats: `[IP:][published:]target[/protocol]` with ranges, or
//! `published=8080,target=80,protocol=tcp,mode=host,ip=10.0.0.1`. Unlike Docker, allows an address for services.

use ipnet::IpNet;
use swarm_types::network::endpoint::{Port, Protocol, PublishMode};
use swarm_types::text::port::{self, PortError};

use super::{fields, publish_source};

/// The ports of one flag, several for a range, and their sources if it has any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published(pub Vec<Port>, pub Vec<IpNet>);

/// The ports of one `--publish-rm` flag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Removal {
    ports: Vec<Port>,
    /// True for the long format with a mode. Otherwise the flag matches both modes.
    with_mode: bool,
}

/// Parses one `--publish` flag.
pub fn parse(text: &str) -> Result<Published, String> {
    let (text, sources) = publish_source::split(text)?;
    let ports = if text.contains('=') { long(&text) } else { short(&text) };
    Ok(Published(ports?, sources))
}

/// Parses a target port, or a port in one of the formats of `--publish`.
pub(crate) fn removal(text: &str) -> Result<Removal, String> {
    Ok(Removal { ports: parse(text)?.0, with_mode: text.to_ascii_lowercase().contains("mode=") })
}

impl Removal {
    /// Returns a warning if none of `ports` matches.
    pub(crate) fn in_vain(&self, ports: &[Port]) -> Option<String> {
        if ports.iter().any(|port| self.fits(port)) {
            return None;
        }
        let target = self.ports.first()?.target;
        let published = self.ports.first()?.published;
        if let Some(port) =
            ports.iter().find(|p| p.target == target && published != 0 && p.published != published)
        {
            let own = port.published;
            return Some(format!(
                "no published port matches --publish-rm {published}:{target} (port {target} is published as {own})"
            ));
        }
        let hint = ports.iter().find(|p| p.published == target);
        let hint =
            hint.map(|p| format!(" (the flag takes the target port: for {target} that is {})", p.target));
        Some(format!("no published port matches --publish-rm {target}{}", hint.unwrap_or_default()))
    }

    pub(crate) fn fits(&self, port: &Port) -> bool {
        self.ports.iter().any(|p| {
            (p.target, p.protocol) == (port.target, port.protocol)
                && (p.published == 0 || p.published == port.published)
                && (!self.with_mode || p.mode == port.mode)
        })
    }
}

/// Removes ports, then adds new ones. A new port replaces the old one with the same target, protocol and published
/// number. Ports that exist already are not added again.
pub(crate) fn change(ports: &mut Vec<Port>, add: &[Published], remove: &[Removal]) {
    ports.retain(|port| !remove.iter().any(|r| r.fits(port)));
    let mut new: Vec<Port> = Vec::new();
    let added = || add.iter().flat_map(|published| &published.0);
    for port in added() {
        if ports.contains(port) || new.contains(port) {
            continue;
        }
        let same =
            |p: &Port| (p.target, p.protocol, p.published) == (port.target, port.protocol, port.published);
        // One command may publish a port on several addresses.
        let is_replaced = |p: &Port| {
            p.host_ip == port.host_ip || !added().any(|other| same(other) && other.host_ip == p.host_ip)
        };
        let place = ports.iter().position(|p| same(p) && is_replaced(p));
        match place {
            Some(place) => ports[place] = *port,
            None => new.push(*port),
        }
    }
    ports.extend(new);
}

fn long(text: &str) -> Result<Vec<Port>, String> {
    let (mut port, mut published) = (Port::default(), 0..=0);
    // Docker ignores the case of the whole text.
    for field in fields::split(&text.to_ascii_lowercase())? {
        let pair = field.split_once('=').filter(|(_, value)| !value.is_empty());
        let (key, value) =
            pair.ok_or_else(|| format!("invalid field: `{field}` must be a key=value pair"))?;
        let wrong = |what: &str| format!("invalid {what} port ({value}): value must be a number up to 65535");
        match key.trim() {
            "protocol" => port.protocol = protocol(value)?,
            "mode" => port.mode = mode(value)?,
            "target" => port.target = value.trim().parse().map_err(|_| wrong("target"))?,
            "published" => published = port::range(value).ok_or_else(|| wrong("published"))?,
            "ip" | "host_ip" => port.host_ip = port::address(value).map_err(|why| why.to_string())?,
            other => return Err(format!("invalid field key {other}")),
        }
    }
    if port.target == 0 {
        return Err("missing mandatory field `target`".into());
    }
    Ok(published.map(|published| Port { published, ..port }).collect())
}

fn short(text: &str) -> Result<Vec<Port>, String> {
    port::publish(text).map_err(|why| match why {
        // Docker's messages do not explain the format.
        PortError::Target(_) | PortError::Published(_) => {
            format!("{why} (a port is a number from 1 to 65535, or a range such as 8000-8010)")
        }
        why => why.to_string(),
    })
}

/// Parses `tcp`, `udp` or `sctp`.
pub fn protocol(word: &str) -> Result<Protocol, String> {
    port::protocol(word).map_err(|why| why.to_string())
}

fn mode(word: &str) -> Result<PublishMode, String> {
    port::mode(word)
        .ok_or_else(|| format!("invalid publish mode value ({word}): must be either `ingress` or `host`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(port: &Port) -> String {
        let ip = port.host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
        let (protocol, mode) = (port.protocol.as_str(), port.mode.as_str());
        format!("{ip}{}->{}/{protocol} {mode}", port.published, port.target)
    }
    fn shown(text: &str) -> String {
        parse(text).unwrap().0.iter().map(show).collect::<Vec<_>>().join(", ")
    }
    fn all(texts: &[&str]) -> Vec<Published> {
        texts.iter().map(|t| parse(t).unwrap()).collect()
    }

    #[test]
    fn short_and_long() {
        for (text, ports) in [
            ("10.0.0.1:8080:80/sctp", "10.0.0.1:8080->80/sctp ingress"),
            ("8000-8001:80", "8000->80/tcp ingress, 8001->80/tcp ingress"),
            ("target=80", "0->80/tcp ingress"),
            ("published=8080,target=80,protocol=udp,mode=host,ip=10.0.0.1", "10.0.0.1:8080->80/udp host"),
            ("Published=8080,TARGET=80,Protocol=UDP,Mode=HOST", "8080->80/udp host"),
            ("published=8000-8001,target=80", "8000->80/tcp ingress, 8001->80/tcp ingress"),
        ] {
            assert_eq!(shown(text), ports, "{text}");
        }
    }

    #[test]
    fn refusals() {
        for (text, part) in [
            ("", "no port specified"),
            ("x", "invalid containerPort: x"),
            ("99999:80", "invalid hostPort: 99999 (a port is a number from 1 to 65535"),
            ("80/icmp", "invalid protocol: icmp"),
            ("host:80:80", "invalid IP address: host"),
            (
                "published=70000,target=80",
                "invalid published port (70000): value must be a number up to 65535",
            ),
            ("published=80", "missing mandatory field `target`"),
            ("target=80,mode=mesh", "invalid publish mode value (mesh)"),
            ("target=80,colour=red", "invalid field key colour"),
            ("target=x", "invalid target port (x)"),
            ("target=80,published", "must be a key=value pair"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn adding_twice_is_adding_once() {
        let changed = |before: &[&str], add: &[&str], remove: &[&str]| {
            let mut ports = all(before).into_iter().flat_map(|p| p.0).collect();
            let remove: Vec<_> = remove.iter().map(|r| removal(r).unwrap()).collect();
            change(&mut ports, &all(add), &remove);
            ports.iter().map(show).collect::<Vec<_>>()
        };
        assert_eq!(changed(&["80:80"], &["80:80", "80:80"], &[]), ["80->80/tcp ingress"]);
        // D2: another published number for the same target; the first one stays.
        let both = ["8080->80/tcp ingress", "9090->80/tcp ingress"];
        assert_eq!(changed(&["8080:80"], &["9090:80"], &[]), both);
        assert_eq!(changed(&["80:80"], &["target=80,published=80,mode=host"], &[]), ["80->80/tcp host"]);
        // D4: also if the managers assigned the first number, which clients may use.
        let beside = ["0->80/tcp ingress", "81->81/tcp ingress", "8080->80/tcp ingress"];
        assert_eq!(changed(&["80", "81:81"], &["8080:80"], &[]), beside);
        assert_eq!(changed(&["80:80"], &["80:80/udp"], &[]).len(), 2);
        assert_eq!(changed(&["80:80", "80:80/udp", "8080:80"], &[], &["80"]), ["80->80/udp ingress"]);
        assert_eq!(changed(&["80:80", "8080:80"], &[], &["80:80"]), ["8080->80/tcp ingress"]);
        let host = "target=80,published=81,mode=host";
        assert_eq!(changed(&["80:80", host], &[], &["target=80,mode=host"]), ["80->80/tcp ingress"]);
        assert_eq!(changed(&["80:80"], &["90:80"], &["80"]), ["90->80/tcp ingress"]);
    }
}
