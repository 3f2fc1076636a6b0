//! Formats published ports like Docker's tables.

use ipnet::IpNet;
use swarm_types::network::endpoint::{Port, Protocol, PublishMode};
use swarm_types::network::port_source::{self, PortSources};
use swarm_types::service::Service;

/// Formats the ports for `service ls`: only ingress ports, consecutive ones as a range.
pub fn ingress(declared: &[Port], sources: &PortSources) -> String {
    let mut ports: Vec<&Port> = declared.iter().filter(|p| p.mode == PublishMode::Ingress).collect();
    ports.sort_by_key(|p| (p.protocol.as_str(), p.host_ip, p.published, p.target));
    let mut runs: Vec<(Run, Option<&[IpNet]>)> = Vec::new();
    for port in ports {
        let nets = sources.admitted(port, declared);
        match runs.last_mut() {
            Some((run, of_run)) if run.takes(port) && *of_run == nets => {
                run.published.1 = port.published;
                run.target.1 = port.target;
            }
            _ => runs.push((Run::new(port), nets)),
        }
    }
    let texts = runs.iter().map(|(run, nets)| match nets {
        Some(nets) => format!("{} from {}", run.text(), source_list(nets)),
        None => run.text(),
    });
    texts.collect::<Vec<_>>().join(", ")
}

/// Formats the sources of a restricted port.
pub fn source_list(nets: &[IpNet]) -> String {
    if nets.is_empty() { "none".to_owned() } else { port_source::join(nets, " ") }
}

/// Formats the ports for `service ps`: those that a node opened for a task.
pub fn host(ports: &[Port]) -> String {
    let text = |port: &Port| one(port) + if port.is_restricted { " (restricted)" } else { "" };
    ports.iter().map(text).collect::<Vec<_>>().join(",")
}

/// Formats the ports of a running task with their sources: those that its node `opened`, then the ingress ports of
/// the service that have sources.
pub fn with_sources(opened: &[Port], service: &Service) -> String {
    let (sources, declared) = (PortSources::of_service(service), &service.endpoint.ports);
    let text = |port: &Port| match sources.admitted(port, declared) {
        Some(nets) => format!("{} from {}", one(port), source_list(nets)),
        None => one(port),
    };
    let restricted: Vec<Port> = declared.iter().filter(|port| port.is_restricted).copied().collect();
    let mut texts: Vec<String> = opened.iter().map(text).collect();
    texts.push(ingress(&restricted, &sources));
    texts.retain(|text| !text.is_empty());
    texts.join(",")
}

/// Formats one port of any mode: `*:8080->80/tcp`.
pub fn one(port: &Port) -> String {
    Run::new(port).text()
}

/// A range of consecutive ports.
struct Run {
    published: (u16, u16),
    target: (u16, u16),
    protocol: Protocol,
    host_ip: Option<std::net::IpAddr>,
}

impl Run {
    fn new(port: &Port) -> Run {
        let (published, target) = ((port.published, port.published), (port.target, port.target));
        Run { published, target, protocol: port.protocol, host_ip: port.host_ip }
    }
    /// True if `port` continues the range: both numbers increase by one, or several published ports have one target.
    fn takes(&self, port: &Port) -> bool {
        let follows = |last: u16, next: u16| last.checked_add(1) == Some(next);
        let target = match self.published.0 == self.published.1 {
            true => port.target == self.target.1 || follows(self.target.1, port.target),
            false if self.target.0 == self.target.1 => port.target == self.target.1,
            false => follows(self.target.1, port.target),
        };
        (self.protocol, self.host_ip) == (port.protocol, port.host_ip)
            && follows(self.published.1, port.published)
            && target
    }
    fn text(&self) -> String {
        let range = |(first, last): (u16, u16)| match first == last {
            true => first.to_string(),
            false => format!("{first}-{last}"),
        };
        let ip = match self.host_ip {
            None => "*".to_owned(),
            Some(ip) if ip.is_ipv6() => format!("[{ip}]"),
            Some(ip) => ip.to_string(),
        };
        format!("{ip}:{}->{}/{}", range(self.published), range(self.target), self.protocol.as_str())
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::text::port::publish;

    use super::*;

    fn ports(texts: &[&str]) -> Vec<Port> {
        texts.iter().flat_map(|text| publish(text).unwrap()).collect()
    }

    #[test]
    fn ranges_are_merged() {
        for (texts, shown) in [
            (&["8080:80"][..], "*:8080->80/tcp"),
            (&["82:82", "80:80", "81:81"], "*:80-82->80-82/tcp"),
            (&["8000-8002:80"], "*:8000-8002->80/tcp"),
            (&["80:80", "81:81", "82:81", "90:90"], "*:80-81->80-81/tcp, *:82->81/tcp, *:90->90/tcp"),
            (&["80:80/udp", "80:80"], "*:80->80/tcp, *:80->80/udp"),
            (&["10.0.0.1:80:80", "[fd00::1]:81:81"], "10.0.0.1:80->80/tcp, [fd00::1]:81->81/tcp"),
        ] {
            assert_eq!(ingress(&ports(texts), &PortSources::default()), shown);
        }
        let (range, mut sources) = (ports(&["80-82:80-82"]), PortSources::default());
        sources.set(&range[2], &port_source::parse("10.0.0.0/8,::1").unwrap());
        assert_eq!(ingress(&range, &sources), "*:80-81->80-81/tcp, *:82->82/tcp from 10.0.0.0/8 ::1/128");
        let mut mixed = ports(&["80:80", "81:81/udp"]);
        mixed[0].mode = PublishMode::Host;
        assert_eq!(ingress(&mixed[..1], &PortSources::default()), "");
        assert_eq!(host(&mixed), "*:80->80/tcp,*:81->81/udp");
    }
}
