//! Control: commands that add and remove floating addresses, and the results of their hooks.
//!
//! Reads:   Cluster.addresses, nodes, networks.
//! Writes:  Cluster.addresses.
//! Never:   chooses a holder.
//! Start:   [`add`].

use std::net::IpAddr;

use ipnet::IpNet;
use swarm_types::id::NodeId;
use swarm_types::network::floating::{FloatingAddress, FloatingSpec, MAX_ADDRESSES};
use swarm_types::node::NodeState;

use super::{holder, status};
use crate::control::{Denied, cluster};
use crate::store::{Draft, View};

/// Maximum size of the constraints and the hook of an address, in bytes.
const MAX_SPEC_BYTES: usize = 4096;

/// Adds an address, or replaces its settings. An address with a hook is routed again.
///
/// # Errors
/// Fails if the address is in use, or no ready node can hold it.
pub fn add(draft: &mut Draft, addr: IpAddr, spec: &FloatingSpec) -> Result<(), Denied> {
    if let Some(reason) = refusal(draft, addr, spec) {
        return Err(Denied::Precondition(format!("cannot add {addr}: {reason}")));
    }
    let mut cluster = cluster::get(draft)?;
    let address = cluster.addresses.entry(addr).or_default();
    if !spec.hook.is_empty() || !address.spec.hook.is_empty() {
        address.generation = holder::next_generation(draft, address);
        address.hook_error.clear();
    }
    address.spec = spec.clone();
    draft.put_cluster(cluster);
    Ok(())
}

fn refusal(view: &View, addr: IpAddr, spec: &FloatingSpec) -> Option<String> {
    if super::all(view).filter(|(other, _)| *other != addr).count() >= MAX_ADDRESSES {
        return Some(format!("a cluster can have at most {MAX_ADDRESSES} floating addresses"));
    }
    if spec.hook.len() + spec.constraints.iter().map(|one| one.written().len()).sum::<usize>()
        > MAX_SPEC_BYTES
    {
        return Some(format!("its constraints and hook exceed {MAX_SPEC_BYTES} bytes"));
    }
    if !spec.hook.is_empty() && !spec.hook.starts_with('/') {
        return Some(format!(
            "invalid hook {:?}: use the absolute path of a program on the managers",
            spec.hook
        ));
    }
    if let Some(node) = view.nodes().find(|node| node.has_addr(addr)) {
        let name = node.display_name();
        let remedy = match node.status.state {
            NodeState::Down => format!("run `swarmctl node rm {name}` if that host is gone"),
            NodeState::Ready | NodeState::Unknown => "remove it from that host first".to_owned(),
        };
        return Some(format!("node {name} already has this address: choose an unused one, or {remedy}"));
    }
    let mut ingress = view.ingress_network().into_iter().flat_map(|network| &network.subnets);
    if let Some(subnet) = ingress.find(|subnet| subnet.net.contains(&addr)) {
        return Some(format!("it is in the subnet of the ingress network, {}: choose another", subnet.net));
    }
    let is_reserved = |net: &IpNet| net.network() == addr || addr.is_ipv4() && net.broadcast() == addr;
    if let Some(net) = view.nodes().flat_map(|node| holder::subnets(node)).find(is_reserved) {
        return Some(format!("it is the network or broadcast address of {net}: choose a host address"));
    }
    status::no_candidate(view, addr, spec).map(|(reason, remedy)| format!("{reason}: {remedy}"))
}

/// Removes an address.
///
/// # Errors
/// Fails if there is no such address.
pub fn remove(draft: &mut Draft, addr: IpAddr) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    let missing = || Denied::NotFound { kind: "address", name: addr.to_string() };
    cluster.addresses.remove(&addr).ok_or_else(missing)?;
    draft.put_cluster(cluster);
    Ok(())
}

/// Records the result of a hook that ran for a node and a generation. The address may have moved on meanwhile.
///
/// # Errors
/// Fails if there is no cluster.
pub fn record_hook(
    draft: &mut Draft,
    addr: IpAddr,
    (node, generation): (NodeId, u64),
    result: &Result<(), String>,
) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    let Some(address) = cluster.addresses.get_mut(&addr) else { return Ok(()) };
    let FloatingAddress { routed_to, routed_generation, hook_error, .. } = address;
    match result {
        Ok(()) => (*routed_to, *routed_generation, *hook_error) = (node, generation, String::new()),
        Err(error) if generation == address.generation => hook_error.clone_from(error),
        Err(_) => {}
    }
    draft.put_cluster(cluster);
    Ok(())
}
