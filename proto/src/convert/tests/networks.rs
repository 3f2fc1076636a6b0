//! A network, and one change of each kind, in which no field has its default value.

use std::sync::Arc;

use swarm_types::domain::acme::DomainCertificates;
use swarm_types::network::endpoint::{Balance, EndpointMode};
use swarm_types::network::floating::{FloatingAddress, FloatingPart, FloatingRole, FloatingSpec};
use swarm_types::network::set::{NetworkChange, NetworkPart, Peer, SelfPart, ServiceEndpoint, TaskEndpoint};
use swarm_types::network::{Network, NetworkDriver, NetworkSpec, Subnet};
use swarm_types::task::placement::Constraint;
use swarm_types::time::Timestamp;

use super::samples::{full_listeners, full_places, full_ports, full_subnet};

pub(super) fn full_network() -> Network {
    let spec = NetworkSpec {
        annotations: swarm_types::meta::Annotations { name: "web".into(), ..Default::default() },
        driver: NetworkDriver::Macvlan,
        subnets: vec![full_subnet()],
        ipv6: true,
        internal: true,
        attachable: true,
        encrypted: false,
        ingress: true,
        mtu: 1400,
        options: [("parent".into(), "eth0".into())].into(),
        config_from: "rack".into(),
        ipam_options: [("a".into(), "b".into())].into(),
        overlap: true,
    };
    let subnet = |net: &str, gateway: &str| Subnet {
        net: net.parse().unwrap(),
        gateway: gateway.parse().unwrap(),
        range: net.parse().unwrap(),
        reserved: vec![gateway.parse().unwrap()],
    };
    Network {
        id: "net".into(),
        vni: 4097,
        subnets: vec![subnet("10.1.0.0/24", "10.1.0.9"), subnet("fd00::/64", "fd00::1")],
        released: [("10.1.0.7".parse().unwrap(), Timestamp(6)), ("fd00::7".parse().unwrap(), Timestamp(7))]
            .into(),
        leaving: ["web".into()].into(),
        released_by: [("10.1.0.7".parse().unwrap(), "web".into())].into(),
        last_given: vec!["10.1.0.8".parse().unwrap(), "fd00::8".parse().unwrap()],
        spec,
        ..Network::default()
    }
}

pub(super) fn full_address() -> FloatingAddress {
    FloatingAddress {
        spec: FloatingSpec {
            constraints: vec![Constraint::parse("node.role==worker").unwrap()],
            hook: "/h".into(),
        },
        holder: "a".into(),
        generation: 3,
        since: Timestamp(1),
        routed_to: "b".into(),
        routed_generation: 2,
        hook_error: "failed".into(),
    }
}

fn floating_parts() -> impl Iterator<Item = (std::net::IpAddr, FloatingPart)> {
    let part = |role| FloatingPart { role, is_routed: true, lifetime: std::time::Duration::from_secs(9) };
    let parts = [FloatingRole::Standby, FloatingRole::Holder(4), FloatingRole::Former].map(part);
    (1..).map(|host| [192, 0, 2, host].into()).zip(parts)
}

/// One change of each kind, none with a default value.
pub(super) fn network_changes() -> Vec<NetworkChange> {
    let entry = vec!["10.255.0.3".parse().unwrap(), "fd01::3".parse().unwrap()];
    let own = SelfPart {
        floating: floating_parts().collect(),
        node: "n".into(),
        index: 3,
        addr: Some("192.0.2.1".parse().unwrap()),
        entry: entry.clone(),
        certificates: DomainCertificates {
            challenge_key: "print".into(),
            stored: [("a.example".into(), "id".into())].into(),
            issuer: "root".into(),
            tls_challenges: [("b.example".into(), "09".into())].into(),
        },
        data_port: 7777,
        published_ports: swarm_types::network::published_ports::PublishedPorts::Strict,
        published_ports_origin: swarm_types::network::published_ports::ModeOrigin::Default,
        adopted_ports: ["514/udp".parse().unwrap()].into(),
        mtu: 9000,
        key_epoch: 5,
        keys: vec!["k3".into()],
        standalone: full_places(),
        trusted_proxies: vec!["192.0.2.0/24,sends=x-forwarded-for".parse().unwrap()],
    };
    let peer = Peer {
        node: "m".into(),
        index: 65_535,
        addr: "192.0.2.2".parse().unwrap(),
        entry,
        keys: vec!["a".into(), "b".into()],
        tunnel_port: 4790,
        host_addrs: vec!["2001:db8::2".parse().unwrap()],
        listeners: full_listeners(),
    };
    let part = NetworkPart {
        id: "net".into(),
        name: "web".into(),
        driver: NetworkDriver::Bridge,
        vni: 4098,
        subnets: vec![("10.1.0.0/24".parse().unwrap(), "10.1.0.1".parse().unwrap())],
        internal: true,
        ingress: true,
        encrypted: true,
        mtu: 1300,
        options: [("o".into(), "p".into())].into(),
        config_from: "rack".into(),
        details: swarm_types::network::set::NetworkDetails {
            created_at: swarm_types::time::Timestamp(7),
            labels: [("team".into(), "shop".into())].into(),
            attachable: true,
            ipam_options: [("a".into(), "b".into())].into(),
        },
    };
    let endpoint = TaskEndpoint {
        task: "t".into(),
        node: "n".into(),
        service: "s".into(),
        name: "web.3".into(),
        hostname: "shop".into(),
        addrs: vec!["10.1.0.5".parse().unwrap()],
        serving: true,
        starting: true,
        avoided: false,
        weight: 7,
        exposed: vec![8080],
        targets: [(3000, 80), (81, 0)].into(),
    };
    let service = ServiceEndpoint {
        service: "s".into(),
        name: "web".into(),
        stack: "shop".into(),
        aliases: vec!["w".into()],
        mode: EndpointMode::Dnsrr,
        balance: Balance::Sticky,
        vips: vec!["fd00::9".parse().unwrap()],
        ports: full_ports(),
        domains: vec!["a.example/b:9000".parse().unwrap()],
        sources: swarm_types::network::port_source::PortSources::from_labels(
            &[("swarm.from.8080:80".into(), "10.0.0.0/8".into())].into(),
        )
        .unwrap(),
    };
    vec![
        NetworkChange::PutSelf(Arc::new(own)),
        NetworkChange::PutPeer(Arc::new(peer)),
        NetworkChange::RemovePeer("m".into()),
        NetworkChange::PutNetwork(Arc::new(part)),
        NetworkChange::RemoveNetwork("net".into()),
        NetworkChange::PutEndpoint("net".into(), Arc::new(endpoint)),
        NetworkChange::RemoveEndpoint("net".into(), "t".into()),
        NetworkChange::PutService("net".into(), Arc::new(service)),
        NetworkChange::RemoveService("net".into(), "s".into()),
    ]
}

#[test]
fn a_restricted_port_has_no_numbers_for_a_released_version() {
    use swarm_types::network::endpoint::Port;
    let port = Port { target: 80, published: 8080, is_restricted: true, ..Port::default() };
    let sent = crate::v1::Port::from(&port);
    assert_eq!((sent.target, sent.published), (0, 0));
    assert_eq!(Port::try_from(sent).unwrap(), port);
}
