//! Parses `from=` of `--publish`, and keeps the sources of a service's ports in step with the ports.

use ipnet::IpNet;
use swarm_types::network::endpoint::{Port, Protocol};
use swarm_types::network::port_source::{self, PortSources};
use swarm_types::service::ServiceSpec;

use super::fields;
use super::publish::{self, Published, Removal};

/// Returns a flag's value without its fields `from=`, and their sources.
pub(crate) fn split(text: &str) -> Result<(String, Vec<IpNet>), String> {
    if !text.to_ascii_lowercase().contains("from=") {
        return Ok((text.to_owned(), Vec::new()));
    }
    let (mut rest, mut nets) = (Vec::new(), Vec::new());
    for field in fields::split(text)? {
        match field.split_once('=') {
            Some((key, list)) if key.trim().eq_ignore_ascii_case("from") => {
                nets.extend(port_source::parse(list)?);
            }
            None if !nets.is_empty() => return Err(format!("use `from={field}` to add another source")),
            _ => rest.push(field.clone()),
        }
    }
    Ok((rest.join(","), nets))
}

/// Parses a port of a container that is no task.
pub fn without_sources(text: &str) -> Result<Published, String> {
    let published = publish::parse(text)?;
    match published.1.is_empty() {
        true => Ok(published),
        false => {
            Err("only ports of services can have `from=`: use `service create`, or publish the port on one \
                      address of the node (IP:PUBLISHED:TARGET)"
                .into())
        }
    }
}

/// Adds the sources of a new service's ports to those in its labels.
pub(crate) fn add(spec: &mut ServiceSpec, flags: &[Published]) -> Result<(), String> {
    let mut sources = PortSources::from_labels(&spec.annotations.labels)?;
    set(&mut sources, flags);
    sources.store(spec);
    Ok(())
}

/// Changes the ports as [`publish::change`] does. A port that is added again keeps its address and its sources, unless
/// the flag names others or the port is removed first.
pub(crate) fn change(spec: &mut ServiceSpec, add: &[Published], remove: &[Removal]) -> Result<(), String> {
    if add.is_empty() && remove.is_empty() {
        return Ok(());
    }
    let before = PortSources::from_labels(&spec.annotations.labels)?;
    let ports = &mut spec.endpoint.ports;
    let add = &Vec::from_iter(add.iter().map(|flag| with_addresses(flag, ports, remove)));
    ports.iter_mut().for_each(|port| port.is_restricted = false);
    let restricted: Vec<Port> = ports.iter().filter(|port| before.get(port).is_some()).copied().collect();
    publish::change(ports, add, remove);
    let replaced: Vec<Port> = restricted.into_iter().filter(|old| !ports.contains(old)).collect();
    let mut sources = PortSources::default();
    for port in ports.iter() {
        let old = replaced.iter().find(|old| numbers(old) == numbers(port));
        let old = old.filter(|_| before.get(port).is_none()).unwrap_or(port);
        if let Some(nets) = before.get(old).filter(|_| !remove.iter().any(|removal| removal.fits(old))) {
            sources.set(port, nets);
        }
    }
    set(&mut sources, add);
    sources.store(spec);
    Ok(())
}

fn numbers(port: &Port) -> (Protocol, u16, u16) {
    (port.protocol, port.published, port.target)
}

/// Gives each port without an address those on which it is published already.
fn with_addresses(Published(added, sources): &Published, ports: &[Port], remove: &[Removal]) -> Published {
    let staying = || ports.iter().filter(|old| !remove.iter().any(|removal| removal.fits(old)));
    let resolve = |new: &Port| {
        let same = staying().filter(|old| new.host_ip.is_none() && numbers(old) == numbers(new));
        let kept: Vec<Port> = same.map(|old| Port { host_ip: old.host_ip, ..*new }).collect();
        if kept.is_empty() { vec![*new] } else { kept }
    };
    Published(added.iter().flat_map(resolve).collect(), sources.clone())
}

fn set(sources: &mut PortSources, flags: &[Published]) {
    for Published(ports, nets) in flags.iter().filter(|flag| !flag.1.is_empty()) {
        ports.iter().for_each(|port| sources.set(port, nets));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies flags, and returns the labels.
    fn changed(spec: &mut ServiceSpec, add: &[&str], remove: &[&str]) -> Vec<String> {
        let add: Vec<_> = add.iter().map(|text| publish::parse(text).unwrap()).collect();
        let remove: Vec<_> = remove.iter().map(|text| publish::removal(text).unwrap()).collect();
        change(spec, &add, &remove).unwrap();
        spec.annotations.labels.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn sources_stay_until_they_are_replaced_or_the_port_is_removed() {
        let spec = &mut ServiceSpec::default();
        let first = ["swarm.from.80:81/tcp=10.0.0.0/8,fd00::/8"];
        assert_eq!(changed(spec, &["80:81,from=fd00::/8,from=10.0.0.0/8", "90:90"], &[]), first);
        assert!(spec.endpoint.ports[0].is_restricted && !spec.endpoint.ports[1].is_restricted);
        assert_eq!(changed(spec, &["80:81"], &["90"]), first);
        let long = "published=80,FROM=192.0.2.1,target=81,mode=host";
        assert_eq!(changed(spec, &[long], &[]), ["swarm.from.80:81/tcp=192.0.2.1/32"]);
        assert_eq!(changed(spec, &["10.0.0.1:80:81"], &[]), ["swarm.from.10.0.0.1:80:81/tcp=192.0.2.1/32"]);
        assert!(changed(spec, &["10.0.0.1:80:81"], &["81"]).is_empty());
        assert!(spec.endpoint.ports.len() == 1 && !spec.endpoint.ports[0].is_restricted);
        assert_eq!(changed(spec, &["1-3:1-3/udp,from=::1"], &[]), ["swarm.from.1-3:1-3/udp=::1/128"]);
        assert_eq!(changed(spec, &[], &["1/udp"]), ["swarm.from.2-3:2-3/udp=::1/128"]);
    }

    #[test]
    fn refusals() {
        for (text, part) in [
            ("80:80,from=", "a source is missing"),
            ("80:80,from=10.0.0.0/8,192.0.2.1", "use `from=192.0.2.1`"),
            ("from=10.0.0.0/8", "no port specified"),
            ("80:80,from=10.0.0.0/8", "only ports of services"),
        ] {
            let error = without_sources(text).unwrap_err();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn an_address_stays_until_another_is_named_or_the_port_is_removed() {
        let spec = &mut ServiceSpec::default();
        let mut addresses = |add: &[&str], remove: &[&str]| {
            let labels = changed(spec, add, remove).len();
            let ports = spec.endpoint.ports.iter();
            (
                ports
                    .map(|port| port.host_ip.map_or_default(|ip| ip.to_string()))
                    .collect::<Vec<_>>()
                    .join(" "),
                labels,
            )
        };
        assert_eq!(addresses(&["127.0.0.1:80:81"], &[]), ("127.0.0.1".into(), 0));
        assert_eq!(addresses(&["80:81"], &[]), ("127.0.0.1".into(), 0));
        assert_eq!(addresses(&["published=80,target=81,mode=host"], &[]), ("127.0.0.1".into(), 0));
        assert_eq!(addresses(&["0.0.0.0:80:81", "[::]:80:81"], &[]), ("0.0.0.0 ::".into(), 0));
        assert_eq!(addresses(&["80:81,from=10.0.0.0/8"], &[]), ("0.0.0.0 ::".into(), 2));
        assert_eq!(addresses(&["80:81"], &["81"]), (String::new(), 0));
    }
}
