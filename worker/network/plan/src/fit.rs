//! Fit: removes IPv6 from networks if its packets do not fit through the links between nodes; they continue with IPv4.
//!
//! IPv6 needs packets of 1280 bytes on every link. Packets of encrypted networks are fragmented within the tunnel;
//! those of unencrypted networks would be dropped without an error by the first link with a smaller MTU.
//!
//! Reads:   the network set, facts about the host.
//! Writes:  the set without these addresses, and a problem for each such network.
//! Never:   leaves a network without any address.
//! Start:   [`without_ipv6`].

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::network::NetworkDriver;
use swarm_types::network::set::{NetworkEntry, NetworkPart, NetworkProblem, NetworkSet};

use super::underlay::{Facts, LEAST_V6, Underlay};

/// Returns the set without IPv6 where it does not fit; the same `Arc` if everything fits.
pub fn without_ipv6(set: &Arc<NetworkSet>, facts: &Facts) -> (Arc<NetworkSet>, Vec<NetworkProblem>) {
    let Some(own) = &set.own else { return (Arc::clone(set), Vec::new()) };
    let ground = Underlay::new(Arc::clone(own), BTreeMap::new(), facts.clone());
    let is_tight = |network: &NetworkPart| {
        let is_clear = network.driver == NetworkDriver::Overlay && !network.encrypted;
        is_clear && facts.ipv6 && has(network, IpAddr::is_ipv6) && ground.most(network) < LEAST_V6
    };
    let tight = set.networks.iter().filter(|(_, entry)| is_tight(&entry.network));
    let tight: BTreeMap<_, _> =
        tight.map(|(id, entry)| (*id, has(&entry.network, IpAddr::is_ipv4))).collect();
    if tight.is_empty() {
        return (Arc::clone(set), Vec::new());
    }
    let mut set = NetworkSet::clone(set);
    let mut problems = Vec::new();
    for (id, entry) in &mut set.networks {
        let Some(has_ipv4) = tight.get(id) else { continue };
        problems.push(problem(&entry.network, ground.most(&entry.network), *has_ipv4));
        if *has_ipv4 {
            keep_ipv4(entry);
        }
    }
    (Arc::new(set), problems)
}

fn has(network: &NetworkPart, version: fn(&IpAddr) -> bool) -> bool {
    network.subnets.iter().any(|(net, _)| version(&net.addr()))
}

fn keep_ipv4(entry: &mut NetworkEntry) {
    Arc::make_mut(&mut entry.network).subnets.retain(|(net, _)| net.addr().is_ipv4());
    for task in entry.endpoints.values_mut() {
        Arc::make_mut(task).addrs.retain(IpAddr::is_ipv4);
    }
    for service in entry.services.values_mut() {
        Arc::make_mut(service).vips.retain(IpAddr::is_ipv4);
    }
}

fn problem(network: &NetworkPart, most: u32, has_ipv4: bool) -> NetworkProblem {
    let so = match has_ipv4 {
        true => "it keeps running with IPv4 only".to_owned(),
        false => format!("its packets larger than {most} bytes are lost"),
    };
    let text = format!(
        "IPv6 needs an MTU of {LEAST_V6} bytes, but the smallest link between the nodes allows only {most} \
         for this network: {so}; raise the MTU of the nodes' devices, or create the network encrypted"
    );
    NetworkProblem { subject: format!("network {}", network.name), text, target: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{World, facts};

    #[test]
    fn only_what_does_not_fit_goes() {
        let mut world = World::new(&["10.200.0.1", "10.200.0.2"], &[]);
        let both = ["10.0.1.0/24", "fd53:1::/64"];
        world.network("clear", 4097, &both, |_| {});
        world.network("secret", 4098, &both, |network| network.encrypted = true);
        world.network("old", 4099, &both[..1], |_| {});
        world.network("new", 4100, &both[1..], |_| {});
        for network in ["clear", "secret"] {
            world.service("web", network, &["10.0.1.100", "fd53:1::100"], |_| {});
        }
        world.task("t1", "web", 1, &[("clear", "10.0.1.11,fd53:1::11"), ("secret", "10.0.1.11,fd53:1::11")]);
        let set = Arc::new(world.set(1));
        let with = |wire| without_ipv6(&set, &Facts { underlay_mtu: wire, ..facts() });
        for wide in [0, 1330, 1500] {
            let (same, problems) = with(wide);
            assert!(Arc::ptr_eq(&same, &set) && problems.is_empty(), "{wide}");
        }
        let (narrow, problems) = with(1329);
        let addrs = |network: &str| {
            let entry = &narrow.networks[&network.into()];
            let tasks = entry.endpoints.values().map(|task| task.addrs.len()).sum::<usize>();
            let vips = entry.services.values().map(|service| service.vips.len()).sum::<usize>();
            (entry.network.subnets.len(), tasks, vips)
        };
        assert_eq!(
            (addrs("clear"), addrs("secret"), addrs("old"), addrs("new")),
            ((1, 1, 1), (2, 2, 2), (1, 0, 0), (1, 0, 0))
        );
        let subjects: Vec<_> =
            problems.iter().map(|p| (p.subject.as_str(), p.text.contains("IPv4 only"))).collect();
        assert_eq!(subjects, [("network clear", true), ("network new", false)]);
    }
}
