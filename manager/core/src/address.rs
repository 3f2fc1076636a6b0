//! Address: floating addresses, and the nodes that hold them.
//!
//! Reads:   Cluster.addresses, nodes.
//! Writes:  Cluster.addresses.
//! Never:   takes an address from a failed holder unless another node can have it.
//! Start:   [`holder::plan`].
//!
//! Files in reading order: `control.rs`, `holder.rs`, `status.rs`, `node/dispatcher/sessions/holder.rs`. In other crates:
//! `types/src/network/floating.rs`, `manager/server/src/address.rs`, `worker/core/src/floating.rs`.

pub mod control;
pub mod holder;
pub mod status;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::defaults::HEARTBEAT_GRACE;
use swarm_types::id::NodeId;
use swarm_types::network::floating::{FloatingAddress, FloatingPart, FloatingRole, RENEW_EVERY};

use crate::store::View;

/// Returns the floating addresses of the cluster.
pub fn all(view: &View) -> impl Iterator<Item = (IpAddr, &FloatingAddress)> {
    view.cluster().into_iter().flat_map(|cluster| &cluster.addresses).map(|(addr, one)| (*addr, one))
}

/// Returns the addresses as a node receives them.
pub(crate) fn for_node(
    cluster: &Cluster,
    heartbeat_period: Duration,
    node: &NodeId,
) -> BTreeMap<IpAddr, FloatingPart> {
    // The address of a dead daemon expires just after its node is Down: a short overlap does less harm than a gap.
    let margin = heartbeat_period * HEARTBEAT_GRACE + RENEW_EVERY * 3 / 2;
    let lifetime = cluster.spec.node_down_grace.saturating_add(margin);
    let part = |address: &FloatingAddress| {
        let role = match () {
            () if address.holder == *node => FloatingRole::Holder(address.generation),
            () if address.routed_to == *node && address.is_hook_due() => FloatingRole::Former,
            () => FloatingRole::Standby,
        };
        FloatingPart { role, is_routed: !address.spec.hook.is_empty(), lifetime }
    };
    cluster.addresses.iter().map(|(addr, address)| (*addr, part(address))).collect()
}

#[cfg(test)]
mod tests;
