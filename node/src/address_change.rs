//! Follows a change of the host's IPv4 address, as by DHCP.
//!
//! While the host has its advertised address, a file records the interface with all its addresses. The address has changed if it is
//! gone, and that interface has exactly one that it did not have before. So an address of a router, a floating address and one that
//! is configured late all stay. The interface is identified by name and MAC address, so that a copy of the node does not take its place.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};
use swarm_sys::file::{self, Durability};

use crate::state_dir::{NodeRecord, StateDir};

/// Name of the file. It is not part of the [`NodeRecord`], whose keys are fixed.
pub(crate) const FILE: &str = "address.json";

/// An interface of the host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Interface {
    name: String,
    mac: [u8; 6],
    addrs: BTreeSet<Ipv4Addr>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    /// The interface when it last had the advertised address.
    interface: Interface,
    /// True if this node had another address before, which may be the only one that other nodes know.
    has_moved: bool,
}

fn read(state: &StateDir) -> Stored {
    let bytes = std::fs::read(state.join(FILE)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

fn write(state: &StateDir, stored: &Stored) {
    let text = serde_json::to_vec(stored).map_err(std::io::Error::other);
    if let Err(e) = text.and_then(|text| file::replace(&state.join(FILE), &text, Durability::Synced)) {
        tracing::debug!(error = %e, "cannot record this node's address, will retry");
    }
}

fn interfaces() -> Vec<Interface> {
    let mut all = BTreeMap::<String, Interface>::new();
    for entry in swarm_worker_network_node::own_interface_addresses().into_iter().flatten() {
        let (Some(addr), interface) = (entry.address, all.entry(entry.interface_name).or_default()) else {
            continue;
        };
        interface.addrs.extend(addr.as_sockaddr_in().map(|addr| addr.ip()).filter(|ip| !ip.is_link_local()));
        interface.mac = addr.as_link_addr().and_then(|link| link.addr()).unwrap_or(interface.mac);
    }
    all.into_iter().map(|(name, interface)| Interface { name, ..interface }).collect()
}

/// Returns the address that has taken the place of `old`, which no interface has.
fn replacement(old: Ipv4Addr, before: &Interface, now: &[Interface]) -> Option<Ipv4Addr> {
    let is_known = before.addrs.contains(&old) && before.mac != [0; 6];
    let interface = now.iter().find(|one| is_known && one.name == before.name && one.mac == before.mac)?;
    let mut added = interface.addrs.difference(&before.addrs);
    added.next().filter(|_| added.next().is_none()).copied()
}

/// Returns the record with the host's new address; none if it has not changed.
pub(crate) fn detect(state: &StateDir, record: &NodeRecord) -> Option<NodeRecord> {
    let SocketAddr::V4(advertised) = record.advertise_addr.parse().ok()? else { return None };
    let (old, stored, now) = (*advertised.ip(), read(state), interfaces());
    if let Some(interface) = now.iter().find(|one| one.addrs.contains(&old)) {
        if *interface != stored.interface {
            write(state, &Stored { interface: interface.clone(), ..stored });
        }
        return None;
    }
    let new = replacement(old, &stored.interface, &now)?;
    let replace = |text: &String| match text.parse::<SocketAddr>() {
        Ok(addr) if addr.ip() == IpAddr::V4(old) => SocketAddr::new(new.into(), addr.port()).to_string(),
        Ok(_) | Err(_) => text.clone(),
    };
    let mut moved = record.clone();
    (moved.advertise_addr, moved.listen_addr) =
        (replace(&record.advertise_addr), replace(&record.listen_addr));
    moved.data_path_addr =
        record.data_path_addr.map(|ip| if ip == IpAddr::V4(old) { new.into() } else { ip });
    Some(moved)
}

/// Records that this node has got another address.
pub(crate) fn set_moved(state: &StateDir) {
    write(state, &Stored { has_moved: true, ..read(state) });
}

/// True if this node has had another address in its cluster.
pub(crate) fn has_moved(state: &StateDir) -> bool {
    read(state).has_moved
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(mac: u8, hosts: &[u8]) -> Interface {
        Interface {
            name: "eth0".into(),
            mac: [mac; 6],
            addrs: hosts.iter().map(|host| Ipv4Addr::new(192, 0, 2, *host)).collect(),
        }
    }

    #[test]
    fn only_a_new_address_of_the_same_interface_replaces_the_old_one() {
        for (case, before, now, expected) in [
            ("DHCP", interface(1, &[10]), vec![interface(1, &[77]), interface(2, &[5])], Some(77)),
            ("beside another", interface(1, &[10, 11]), vec![interface(1, &[11, 77])], Some(77)),
            ("no lease yet", interface(1, &[10]), vec![interface(1, &[])], None),
            ("floating address", interface(1, &[10, 11]), vec![interface(1, &[11])], None),
            ("ambiguous", interface(1, &[10]), vec![interface(1, &[77, 78])], None),
            ("copy of the host", interface(1, &[10]), vec![interface(2, &[77])], None),
            (
                "VLAN",
                interface(1, &[10]),
                vec![Interface { name: "eth0.7".into(), ..interface(1, &[5]) }],
                None,
            ),
            ("address of a router", Interface::default(), vec![interface(0, &[77])], None),
        ] {
            let found = replacement(Ipv4Addr::new(192, 0, 2, 10), &before, &now);
            assert_eq!(found.map(|ip| ip.octets()[3]), expected, "{case}");
        }
    }
}
