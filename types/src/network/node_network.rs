//! Networks that one node has alone, which no manager knows: its default bridge, and those that users create there.
//!
//! Their ids differ from those of the cluster's networks by their form: 24 hexadecimal digits, or `bridge`.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::id::{IdSource, NetworkId};
use crate::network::Network;

/// Name and id of the default bridge, on which containers are that name no network.
pub const BRIDGE: &str = "bridge";
/// Length of the other ids. Those of the cluster's networks have 25 characters.
const DIGITS: usize = 24;

/// Networks of one node by id.
pub type NodeNetworks = BTreeMap<NetworkId, Arc<Network>>;

/// Returns the id of the default bridge.
pub fn bridge() -> NetworkId {
    NetworkId::new(BRIDGE)
}

/// Returns a new id.
pub fn new_id(ids: &mut IdSource) -> NetworkId {
    let digits = format!("{:016x}{:016x}", ids.next_u64(), ids.next_u64());
    NetworkId::new(&digits[..DIGITS])
}

/// Option of an attachment: a container reaches other hosts by the network with the highest number.
pub const PRIORITY: &str = "gw-priority";
/// Beginning of the options for links, on networks that have names: `link.ALIAS` is the name of the container that this one
/// finds as ALIAS.
pub const LINK: &str = "link.";

/// True for the id of a network that one node has alone.
pub fn is_of_node(id: NetworkId) -> bool {
    let text = id.as_str();
    let is_digit = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
    text == BRIDGE || (text.len() == DIGITS && text.bytes().all(is_digit))
}

/// True for a network on which containers find each other by name: any but the default bridge.
pub fn has_names(id: NetworkId) -> bool {
    id != bridge() && is_of_node(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Seed;

    #[test]
    fn ids_of_a_node_differ_from_those_of_the_cluster() {
        let mut ids = IdSource::new(Seed(3));
        for _ in 0..100 {
            assert!(is_of_node(new_id(&mut ids)) && has_names(new_id(&mut ids)));
            assert!(!is_of_node(NetworkId::new(ids.next_id())));
        }
        assert!(is_of_node(bridge()) && !has_names(bridge()) && !is_of_node(NetworkId::default()));
    }
}
