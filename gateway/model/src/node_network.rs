//! Networks that one node has alone: their ids in Docker's API, and the network that a request names.

use std::net::IpAddr;

use swarm_types::id::NetworkId;
use swarm_types::id::is_prefix;
use swarm_types::network::Network;
use swarm_types::network::node_network::{bridge, is_of_node};

use crate::request::Refused;

/// Length of the ids that Docker generates.
const DIGITS: usize = 64;

/// Returns the id of a network in Docker's API. The ids of a node's networks are shorter than Docker's, so their digits
/// are repeated.
pub fn shown_id(id: NetworkId) -> String {
    match is_of_node(id) && id != bridge() {
        true => id.as_str().chars().cycle().take(DIGITS).collect(),
        false => id.to_string(),
    }
}

/// Returns the network with this id, or else with this name.
pub fn named<'a>(networks: &'a [Network], reference: &str) -> Option<&'a Network> {
    let is_it = |network: &&Network| network.id.as_str() == reference || shown_id(network.id) == reference;
    let by_name = || networks.iter().find(|network| network.spec.annotations.name == reference);
    networks.iter().find(is_it).or_else(by_name)
}

/// Returns the network whose id begins with these digits.
///
/// # Errors
/// The ids of several networks begin with them.
pub fn beginning<'a>(networks: &'a [Network], digits: &str) -> Result<Option<&'a Network>, Refused> {
    let mut found = networks.iter().filter(|network| is_prefix(digits, &shown_id(network.id)));
    match (found.next(), found.count()) {
        (Some(_), others) if others > 0 => {
            let text =
                format!("network {digits} is ambiguous ({} matches found based on ID prefix)", others + 1);
            Err(Refused::Invalid(text))
        }
        (found, _) => Ok(found),
    }
}

/// Returns the reason why services cannot be on a network, if it is one of these, which one node has alone. Services can
/// be on the default bridge of their nodes.
///
/// # Errors
/// The ids of several networks begin with the reference.
pub fn unfit_for_services(networks: &[Network], reference: &str) -> Result<Option<String>, Refused> {
    let found =
        named(networks, reference).map_or_else(|| beginning(networks, reference), |found| Ok(Some(found)))?;
    Ok(found.filter(|network| network.id != bridge()).map(|network| {
        let name = &network.spec.annotations.name;
        format!(
            "network {name} cannot be used with services, because only this node has it: create an \
             overlay network with a different name"
        )
    }))
}

/// First bytes of the MAC addresses that nodes derive from IPv4 addresses.
const DERIVED_MAC: &str = "02:53:02:";

/// True for a MAC address that [`mac`] returned. Clients that make a container anew send it back, such as Watchtower.
pub(crate) fn is_derived(mac: &str) -> bool {
    mac.starts_with(DERIVED_MAC)
}

/// Returns the MAC address of a container's device on such a network. The node derives it from the IPv4 address
/// (`task_mac` of `worker/network/plan/src/address.rs`); empty without one, and for other networks.
pub fn mac(network: NetworkId, addrs: &[IpAddr]) -> String {
    let v4 = addrs.iter().find_map(|addr| match addr {
        IpAddr::V4(addr) => Some(addr.octets()),
        IpAddr::V6(_) => None,
    });
    match v4.filter(|_| is_of_node(network)) {
        Some([_, a, b, c]) => format!("{DERIVED_MAC}{a:02x}:{b:02x}:{c:02x}"),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network(id: &str, name: &str) -> Network {
        let mut network = Network { id: id.into(), ..Network::default() };
        network.spec.annotations.name = name.into();
        network
    }

    #[test]
    fn ids_of_a_nodes_networks_are_as_long_as_dockers() {
        let id = shown_id("0123456789abcdef01234567".into());
        assert_eq!(id, "0123456789abcdef012345670123456789abcdef012345670123456789abcdef");
        assert_eq!(shown_id(bridge()), "bridge");
        assert_eq!(
            shown_id("1q2w3e4r5t6z7u8i9o0p1q2w3".into()),
            "1q2w3e4r5t6z7u8i9o0p1q2w3",
            "of the cluster"
        );
    }

    #[test]
    fn a_name_comes_before_the_beginning_of_an_id() {
        let (a, b) = ("aaaabbbbccccddddeeeeffff", "aaaacccccccccccccccccccc");
        let all = [network(a, "web"), network(b, "aaaab")];
        let named = |reference: &str| named(&all, reference).map(|network| network.id.to_string());
        assert_eq!(named("web").as_deref(), Some(a));
        assert_eq!(named("aaaab").as_deref(), Some(b));
        assert_eq!((named(&shown_id(a.into())), named(b)), (Some(a.to_owned()), Some(b.to_owned())));
        assert_eq!(named("aaaac"), None);
        let found =
            |digits: &str| beginning(&all, digits).map(|found| found.map(|network| network.id.to_string()));
        assert_eq!(found("aaaac"), Ok(Some(b.to_owned())));
        assert_eq!((found("aaa"), found("ffff")), (Ok(None), Ok(None)));
        assert!(found("aaaa").unwrap_err().to_string().contains("2 matches"));
    }

    #[test]
    fn services_cannot_use_what_one_node_has_alone() {
        let all = [network("bridge", "bridge"), network("aaaabbbbccccddddeeeeffff", "web")];
        let reason = |reference: &str| unfit_for_services(&all, reference).unwrap();
        assert!(reason("web").unwrap().contains("only this node has it"));
        assert_eq!(reason("web"), reason("aaaabbbbcccc"));
        assert_eq!((reason("bridge"), reason("back")), (None, None));
    }

    #[test]
    fn a_container_has_a_mac_address_where_its_node_gives_the_address() {
        let addrs = [IpAddr::from([172, 18, 0, 10])];
        assert_eq!(mac(bridge(), &addrs), "02:53:02:12:00:0a");
        assert!(is_derived(&mac(bridge(), &addrs)) && !is_derived("02:42:ac:11:00:02"));
        assert_eq!((mac(bridge(), &[]), mac("net1".into(), &addrs)), (String::new(), String::new()));
    }
}
