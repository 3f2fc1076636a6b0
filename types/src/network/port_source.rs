//! Sources of published ports: the client addresses that a port admits.
//!
//! They are stored as labels of the service, `swarm.from.5432:5432/tcp=10.0.0.0/8`, which Docker's client can set and
//! sends back unchanged. [`Port::is_restricted`] is derived from the labels.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use crate::meta::Labels;
use crate::network::endpoint::{Port, PublishMode};
use crate::service::{Service, ServiceSpec};
use crate::text;

/// Beginning of the name of a label with sources. The port follows, in the short format of `--publish`.
pub const LABEL_PREFIX: &str = "swarm.from.";
/// Maximum number of sources of one port. Each is a rule that packets to the port pass.
const MOST: usize = 256;

/// Sources of the ports of one service. Ports without an entry admit all clients.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PortSources(BTreeMap<Port, Vec<IpNet>>);

impl PortSources {
    /// Reads the sources from the labels of a service.
    ///
    /// # Errors
    /// A label has no valid port or sources, or two labels have the same port.
    pub fn from_labels(labels: &Labels) -> Result<Self, String> {
        let mut all = Self::default();
        for (name, value) in labels {
            let Some(ports) = name.strip_prefix(LABEL_PREFIX) else { continue };
            let nets = parse(value).map_err(|why| format!("`{name}`: {why}"))?;
            for port in text::port::publish(ports).map_err(|why| format!("`{name}`: {why}"))? {
                if all.0.insert(key(&port), nets.clone()).is_some() {
                    return Err(format!("`{name}`: another label has the same port: remove one of them"));
                }
            }
        }
        Ok(all)
    }

    /// Returns the sources of a stored service; none if its labels are invalid, which closes its restricted ports.
    ///
    /// Host-mode ports that the last change has dropped keep theirs: old tasks serve them until they are replaced.
    pub fn of_service(service: &Service) -> Self {
        let Ok(mut all) = Self::from_labels(&service.spec.annotations.labels) else { return Self::default() };
        let Some(previous) = service.previous_spec() else { return all };
        let before = Self::from_labels(&previous.annotations.labels).unwrap_or_default();
        // A port without a number may get any, so the present definition decides.
        let is_declared = |old: &Port| {
            service.spec.endpoint.ports.iter().any(|now| {
                (now.protocol, now.target) == (old.protocol, old.target)
                    && (now.published == old.published || now.published == 0 || old.published == 0)
            })
        };
        for port in &previous.endpoint.ports {
            if let Some(nets) =
                before.get(port).filter(|_| port.mode == PublishMode::Host && !is_declared(port))
            {
                all.set(port, nets);
            }
        }
        all
    }

    /// Returns the labels; consecutive ports with the same sources have one.
    pub fn to_labels(&self) -> Labels {
        let mut ports: Vec<(&Port, &Vec<IpNet>)> = self.0.iter().collect();
        ports.sort_by_key(|(port, _)| (port.protocol, port.host_ip, port.published, port.target));
        let runs = ports.chunk_by(|a, b| follows(a.0, b.0) && a.1 == b.1);
        runs.map(|run| (label_name(run[0].0, run[run.len() - 1].0), join(run[0].1, ","))).collect()
    }

    /// Replaces the sources of a service by these. Labels that have the same meaning already are kept as written.
    pub fn store(&self, spec: &mut ServiceSpec) {
        let labels = &mut spec.annotations.labels;
        if Self::from_labels(labels).as_ref() != Ok(self) {
            labels.retain(|name, _| !name.starts_with(LABEL_PREFIX));
            labels.extend(self.to_labels());
        }
        mark(spec);
    }

    /// Sets the sources of a port of the spec.
    pub fn set(&mut self, port: &Port, nets: &[IpNet]) {
        let sorted: BTreeSet<IpNet> = nets.iter().copied().collect();
        self.0.insert(key(port), sorted.into_iter().collect());
    }

    /// Returns the sources of a port of the spec.
    pub fn get(&self, port: &Port) -> Option<&[IpNet]> {
        self.0.get(&key(port)).map(Vec::as_slice)
    }

    /// Returns the sources that an open port admits, whose number a manager or a node may have chosen; none: all.
    /// `declared` are the ports that the service has now. A restricted port that only an old task still has admits no
    /// source, unless its sources are still known.
    pub fn admitted(&self, port: &Port, declared: &[Port]) -> Option<&[IpNet]> {
        if let Some(nets) = self.get(port) {
            return Some(nets);
        }
        let unnumbered = Port { published: 0, ..*port };
        let is_open = |port: &Port| declared.iter().any(|own| key(own) == key(port) && !own.is_restricted);
        match self.get(&unnumbered) {
            Some(nets) => (!is_open(port)).then_some(nets),
            None if !port.is_restricted || is_open(port) || is_open(&unnumbered) => None,
            None => Some(&[]),
        }
    }
}

/// Sets [`Port::is_restricted`] of all ports from the labels. Invalid labels change nothing.
pub fn mark(spec: &mut ServiceSpec) {
    let Ok(sources) = PortSources::from_labels(&spec.annotations.labels) else { return };
    for port in &mut spec.endpoint.ports {
        port.is_restricted = sources.get(port).is_some();
    }
}

/// Checks that the labels with sources are valid, and that each has an effect.
pub(crate) fn check(spec: &ServiceSpec) -> Result<(), String> {
    if let Some(name) = spec.task.container.labels.keys().find(|name| name.starts_with(LABEL_PREFIX)) {
        return Err(format!("`{name}` has no effect on a container: make it a label of the service"));
    }
    let sources = PortSources::from_labels(&spec.annotations.labels)?;
    let published: BTreeSet<Port> = spec.endpoint.ports.iter().map(key).collect();
    match sources.0.keys().find(|port| !published.contains(*port)) {
        None => Ok(()),
        Some(port) => Err(format!(
            "`{}` is for a port that the service does not publish: specify the port as in --publish \
             (PUBLISHED:TARGET), or remove the label",
            label_name(port, port)
        )),
    }
}

/// Parses addresses and subnets that commas or spaces separate. The result is sorted.
///
/// # Errors
/// There is none, there are too many, or one is invalid.
pub fn parse(list: &str) -> Result<Vec<IpNet>, String> {
    let words = list.split(|c: char| c == ',' || c.is_whitespace()).filter(|word| !word.is_empty());
    let nets = words.map(subnet).collect::<Result<BTreeSet<IpNet>, String>>()?;
    match nets.len() {
        0 => Err("a source is missing: specify an address, or a subnet such as 10.0.0.0/8".into()),
        count if count > MOST => {
            Err(format!("{count} sources exceed the maximum of {MOST}: use larger subnets"))
        }
        _ => Ok(nets.into_iter().collect()),
    }
}

/// Formats sources.
pub fn join(nets: &[IpNet], separator: &str) -> String {
    nets.iter().map(ToString::to_string).collect::<Vec<_>>().join(separator)
}

fn subnet(word: &str) -> Result<IpNet, String> {
    let net = word.parse::<IpNet>().ok().or_else(|| word.parse::<IpAddr>().ok().map(IpNet::from));
    let net = net.ok_or_else(|| {
        format!("invalid source `{word}`: expected an address or a subnet such as 10.0.0.0/8")
    })?;
    if net.addr().to_canonical() != net.addr() {
        return Err(format!("no client has the address `{word}`: write it as an IPv4 address"));
    }
    if net != net.trunc() {
        return Err(format!("`{word}` has host bits set: use {} or {}", net.trunc(), net.addr()));
    }
    Ok(net)
}

/// Returns a port as labels identify it.
fn key(port: &Port) -> Port {
    Port { mode: PublishMode::Ingress, is_restricted: false, ..*port }
}

/// True if both ports are in one range, `next` directly after `port`.
fn follows(port: &Port, next: &Port) -> bool {
    let after = |number: u16| number.checked_add(1);
    (port.protocol, port.host_ip) == (next.protocol, next.host_ip)
        && port.published != 0
        && (after(port.published), after(port.target)) == (Some(next.published), Some(next.target))
}

fn label_name(first: &Port, last: &Port) -> String {
    let range = |from: u16, to: u16| if from == to { from.to_string() } else { format!("{from}-{to}") };
    let published = range(first.published, last.published);
    let outside = match first.host_ip {
        Some(IpAddr::V6(addr)) => format!("[{addr}]:{published}:"),
        Some(addr) => format!("{addr}:{published}:"),
        None if first.published == 0 => String::new(),
        None => format!("{published}:"),
    };
    format!("{LABEL_PREFIX}{outside}{}/{}", range(first.target, last.target), first.protocol.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash::fnv;
    use crate::network::endpoint::Protocol;

    fn port(short: &str) -> Port {
        text::port::publish(short).unwrap()[0]
    }

    fn spec(ports: &[&str], labels: &[(&str, &str)]) -> ServiceSpec {
        let mut spec = ServiceSpec::default();
        spec.endpoint.ports = ports.iter().flat_map(|short| text::port::publish(short).unwrap()).collect();
        for (ports, nets) in labels {
            spec.annotations.labels.insert(format!("{LABEL_PREFIX}{ports}"), (*nets).to_owned());
        }
        mark(&mut spec);
        spec
    }

    #[test]
    fn a_label_without_effect_is_refused() {
        assert_eq!(check(&spec(&["80-82:80-82"], &[("80-81:80-81", "10.0.0.0/8, ::1")])), Ok(()));
        for (ports, nets, part) in [
            ("80", "10.0.0.0/8", "`swarm.from.80/tcp` is for a port that the service does not publish"),
            ("80:80/udp", "10.0.0.0/8", "does not publish"),
            ("web", "10.0.0.0/8", "invalid containerPort: web"),
            ("80:80", "", "a source is missing"),
            ("80:80", "office", "invalid source `office`"),
            ("80:80", "10.0.0.0/33", "invalid source"),
            ("80:80", "10.1.2.3/8", "use 10.0.0.0/8 or 10.1.2.3"),
            ("80:80", "::ffff:10.0.0.1", "write it as an IPv4 address"),
        ] {
            let error = check(&spec(&["80:80"], &[(ports, nets)])).unwrap_err();
            assert!(error.contains(part), "{ports}={nets}: {error}");
        }
        let twice = spec(&["80:80"], &[("80:80", "::1"), ("80:80/tcp", "::2")]);
        assert!(check(&twice).unwrap_err().contains("another label has the same port"));
    }

    #[test]
    fn a_dropped_host_mode_port_keeps_its_sources() {
        for (mode, now, expected) in [
            (PublishMode::Host, "8331:80", Some("10.0.0.0/8")),
            (PublishMode::Host, "8330:80", None),
            (PublishMode::Ingress, "8331:80", Some("")),
        ] {
            let mut previous = spec(&["8330:80"], &[("8330:80", "10.0.0.0/8")]);
            previous.endpoint.ports[0].mode = mode;
            let old = previous.endpoint.ports[0];
            let service = Service {
                spec: spec(&[now], &[]),
                releases: crate::testing::releases_after(previous),
                ..Service::default()
            };
            let sources = PortSources::of_service(&service);
            let nets = sources.admitted(&old, &service.spec.endpoint.ports).map(|nets| join(nets, ","));
            assert_eq!(nets.as_deref(), expected, "{mode:?} {now}");
        }
    }

    #[test]
    fn an_open_port_has_the_sources_of_its_definition() {
        let spec = spec(&["80", "8080:80", "81:81", "82"], &[("80", "10.0.0.0/8"), ("81:81", "::1")]);
        let marks: Vec<bool> = spec.endpoint.ports.iter().map(|port| port.is_restricted).collect();
        assert_eq!(marks, [true, false, true, false]);
        let sources = PortSources::from_labels(&spec.annotations.labels).unwrap();
        for (short, is_restricted, expected) in [
            ("30000:80", true, Some("10.0.0.0/8")),
            ("8080:80", false, None),
            // Ports of tasks from before an update.
            ("81:81", false, Some("::1/128")),
            ("8080:80", true, None),
            ("40000:82", true, None),
            ("90:90", false, None),
            ("90:90", true, Some("")),
        ] {
            let nets = sources.admitted(&Port { is_restricted, ..port(short) }, &spec.endpoint.ports);
            assert_eq!(nets.map(|nets| join(nets, ",")).as_deref(), expected, "{short} {is_restricted}");
        }
    }

    #[test]
    fn labels_are_read_as_they_were_written() {
        let lists = ["10.0.0.0/8", "fd00::/8,192.0.2.1"].map(|list| parse(list).unwrap());
        let addrs: [Option<IpAddr>; 3] = [None, "10.0.0.1".parse().ok(), "fd00::1".parse().ok()];
        for seed in 0..200_u8 {
            let mut sources = PortSources::default();
            for step in 0..30 {
                let [_, _, a, b, c, d, e, _] = fnv(&[seed, step, seed, step]).to_le_bytes();
                let port = Port {
                    protocol: if a < 200 { Protocol::Tcp } else { Protocol::Sctp },
                    published: u16::from(b % 5),
                    target: u16::from(c % 4) + 1,
                    host_ip: addrs[usize::from(d % 3)],
                    ..Port::default()
                };
                sources.set(&port, &lists[usize::from(e % 2)]);
            }
            assert_eq!(PortSources::from_labels(&sources.to_labels()), Ok(sources), "seed {seed}");
        }
    }
}
