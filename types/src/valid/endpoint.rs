//! Checks of published ports and of the networks of a service.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{Invalid, invalid, no_nul};
use crate::container::ContainerNetwork;
use crate::network::endpoint::{Balance, EndpointMode, EndpointSpec, Port, PublishMode};
use crate::task::TaskSpec;

/// Checks the endpoint settings of a service.
pub fn endpoint(spec: &EndpointSpec) -> Result<(), Invalid> {
    no_nul("endpoint-weight", &spec.weight_label)?;
    if spec.mode == EndpointMode::Dnsrr && spec.balance == Balance::Sticky {
        return invalid("endpoint-balance", "sticky requires a virtual IP: it can't be used with dnsrr mode");
    }
    if spec.mode == EndpointMode::Dnsrr && !spec.weight_label.is_empty() {
        return invalid("endpoint-weight", "requires a virtual IP: it can't be used with dnsrr mode");
    }
    for (i, port) in spec.ports.iter().enumerate() {
        // Docker Swarm's error message.
        if spec.mode == EndpointMode::Dnsrr && port.mode == PublishMode::Ingress {
            return invalid("publish", "port published with ingress mode can't be used with dnsrr mode");
        }
        one(port)?;
        if spec.ports[..i].iter().any(|other| port.collides_with(other)) {
            let (number, protocol) = (port.published, port.protocol.as_str());
            return invalid("publish", format!("duplicate published ports provided: {number}/{protocol}"));
        }
    }
    Ok(())
}

fn one(port: &Port) -> Result<(), Invalid> {
    if port.target == 0 {
        return invalid("publish", "a target port from 1 to 65535 is required");
    }
    match port.host_ip {
        Some(ip) if ip.is_multicast() || ip == IpAddr::from([255; 4]) => {
            invalid("publish", format!("{ip} is not a host address"))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks the networks of a task; `ports` are the published ports of its service.
pub(super) fn attachments(task: &TaskSpec, ports: &[Port]) -> Result<(), Invalid> {
    let mut networks = BTreeSet::new();
    for attachment in &task.networks {
        if attachment.network.is_empty() {
            return invalid("network", "a network name is required");
        }
        if !networks.insert(attachment.network) {
            return invalid("network", format!("{} is specified twice", attachment.network));
        }
        aliases(&attachment.aliases)?;
        if !attachment.addrs.is_empty() {
            return invalid(
                "network",
                "static addresses are not supported: managers allocate task addresses",
            );
        }
    }
    match task.container.network {
        ContainerNetwork::Host => {}
        ContainerNetwork::Container(_) => {
            return invalid(
                "network",
                "a task cannot share another container's network: attach both to the same network",
            );
        }
        ContainerNetwork::Loopback | ContainerNetwork::Bridge => return Ok(()),
    }
    if !task.networks.is_empty() {
        return invalid("network", "the host network cannot be combined with other networks");
    }
    match ports.is_empty() {
        true => Ok(()),
        false => invalid(
            "publish",
            "a container on the host network uses the node's ports directly: nothing to publish",
        ),
    }
}

/// Checks the additional names of a service or container on a network: each can be resolved, and none occurs twice.
pub fn aliases(aliases: &[String]) -> Result<(), Invalid> {
    for (i, alias) in aliases.iter().enumerate() {
        let label = |l: &str| {
            let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
            (1..=63).contains(&l.len()) && l.bytes().all(inner) && !l.starts_with('-') && !l.ends_with('-')
        };
        if alias.len() > 253 || !alias.split('.').all(label) || alias.parse::<IpAddr>().is_ok() {
            return invalid("network", format!("alias `{alias}` is not a valid DNS name"));
        }
        if alias.split_once('.').is_some_and(|(first, _)| first.eq_ignore_ascii_case("tasks")) {
            return invalid("network", format!("alias `{alias}`: names below `tasks.` belong to services"));
        }
        if aliases[..i].iter().any(|other| other.eq_ignore_ascii_case(alias)) {
            return invalid("network", format!("alias `{alias}` is given twice"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::AttachmentSpec;
    use crate::network::endpoint::Protocol;

    fn port(published: u16, target: u16) -> Port {
        Port { published, target, ..Port::default() }
    }
    fn refused(change: impl FnOnce(&mut EndpointSpec)) -> String {
        let mut spec = EndpointSpec::default();
        change(&mut spec);
        endpoint(&spec).err().map(|e| e.to_string()).unwrap_or_default()
    }
    fn ports(ports: &[Port]) -> String {
        refused(|s| s.ports = ports.to_vec())
    }

    #[test]
    fn a_port_is_published_once() {
        // One target port with several published ports, two of them chosen by the managers.
        assert_eq!(ports(&[port(5005, 80), port(5006, 80), port(0, 80), port(0, 80)]), "");
        let udp = Port { protocol: Protocol::Udp, ..port(80, 80) };
        assert_eq!(ports(&[port(80, 80), udp]), "");
        assert_eq!(
            ports(&[port(80, 80), port(80, 20)]),
            "invalid publish: duplicate published ports provided: 80/tcp"
        );
        let host = Port { mode: PublishMode::Host, ..port(80, 81) };
        assert!(ports(&[port(80, 80), host]).contains("duplicate"));
        let on = |ip: [u8; 4]| Port { host_ip: Some(ip.into()), ..port(80, 80) };
        assert_eq!(ports(&[on([10, 0, 0, 1]), on([10, 0, 0, 2])]), "");
        assert!(ports(&[on([10, 0, 0, 1]), port(80, 81)]).contains("duplicate"));
    }

    #[test]
    fn ports_that_cannot_be() {
        assert!(ports(&[port(80, 0)]).contains("target port"));
        let on = |ip: &str| ports(&[Port { host_ip: Some(ip.parse().unwrap()), ..port(80, 80) }]);
        assert_eq!([on("0.0.0.0"), on("::")], ["", ""]);
        assert!(on("224.0.0.1").contains("not a host address"));
        assert_eq!(on("127.0.0.1"), "");
    }

    #[test]
    fn dnsrr_has_no_ingress_ports_and_no_choice() {
        let dnsrr = |change: fn(&mut EndpointSpec)| {
            refused(|s| {
                s.mode = EndpointMode::Dnsrr;
                change(s);
            })
        };
        assert_eq!(
            dnsrr(|s| s.ports = vec![port(80, 80)]),
            "invalid publish: port published with ingress mode can't be used with dnsrr mode"
        );
        assert_eq!(dnsrr(|s| s.ports = vec![Port { mode: PublishMode::Host, ..port(80, 80) }]), "");
        assert!(dnsrr(|s| s.balance = Balance::Sticky).contains("endpoint-balance"));
        assert!(dnsrr(|s| s.weight_label = "w".into()).contains("endpoint-weight"));
    }

    #[test]
    fn networks_of_a_task() {
        let on = |id: &str, aliases: &[&str]| AttachmentSpec {
            network: id.into(),
            aliases: aliases.iter().map(ToString::to_string).collect(),
            ..AttachmentSpec::default()
        };
        let check = |networks: Vec<AttachmentSpec>, network, ports: &[Port]| {
            let mut task = TaskSpec { networks, ..TaskSpec::default() };
            task.container.network = network;
            attachments(&task, ports).err().map(|e| e.to_string()).unwrap_or_default()
        };
        let own = ContainerNetwork::Loopback;
        assert_eq!(check(vec![on("a", &["db", "db.example.com", "x_y"]), on("b", &["db"])], own, &[]), "");
        assert!(check(vec![on("a", &[]), on("a", &[])], own, &[]).contains("specified twice"));
        assert!(check(vec![on("", &[])], own, &[]).contains("name is required"));
        for bad in ["", "a b", "-a", "a..b", "10.0.0.1", "tasks.web", "a\0", &"x".repeat(64)] {
            assert!(check(vec![on("a", &[bad])], own, &[]).contains("alias"), "{bad}");
        }
        assert!(check(vec![on("a", &["x", "X"])], own, &[]).contains("given twice"));
        let host = ContainerNetwork::Host;
        assert!(check(vec![on("a", &[])], host, &[]).contains("combined with other networks"));
        assert!(check(vec![], host, &[port(80, 80)]).contains("nothing to publish"));
        assert_eq!(check(vec![], ContainerNetwork::Bridge, &[port(80, 80)]), "");
    }
}
