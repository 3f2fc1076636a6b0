//! Status: whether clients reach a floating address, for lists, `check` and alerts.
//!
//! Reads:   Cluster.addresses, nodes.
//! Writes:  nothing.
//! Never:   counts an address as active before its holder has reported it.
//! Start:   [`of`].

use std::collections::BTreeSet;
use std::net::IpAddr;

use swarm_types::network::floating::{FloatingAddress, FloatingSpec};
use swarm_types::node::{Node, NodeState, Role};

use super::holder::{self, candidates};
use crate::store::View;

/// Most subnets in a message.
const MOST_SUBNETS: usize = 5;

/// State of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    Active,
    /// It waits for this.
    Pending(String),
    /// The problem and its remedy.
    Failed(String, String),
}

/// Returns the state of an address.
pub fn of(view: &View, addr: IpAddr, address: &FloatingAddress) -> Status {
    let is_usable =
        |node: &Node| node.status.state != NodeState::Down && holder::satisfies(node, &address.spec);
    let Some(node) = view.node(&address.holder).filter(|node| is_usable(node)) else {
        return match no_candidate(view, addr, &address.spec) {
            Some((reason, remedy)) => Status::Failed(reason, remedy),
            None => Status::Pending("waiting for a node".into()),
        };
    };
    let name = node.display_name();
    let reported = node.description.network.floating.get(&addr).cloned().unwrap_or_default();
    match () {
        () if !address.hook_error.is_empty() => Status::Failed(
            format!("its hook failed: {}", address.hook_error),
            format!("fix {} on every manager; it is retried automatically", address.spec.hook),
        ),
        () if !reported.obstacle.is_empty() => Status::Failed(
            format!("{name} cannot serve it: {}", reported.obstacle),
            format!("fix the network of {name}; no other node is better suited"),
        ),
        () if !reported.conflict.is_empty() => Status::Failed(
            format!("another machine uses it too (MAC address {})", reported.conflict),
            "remove the address from that machine; if it is a former holder, restart its swarmd".into(),
        ),
        () if address.is_hook_due() => Status::Pending("waiting for its hook".into()),
        () if !reported.is_held => Status::Pending(format!("waiting for {name} to take it")),
        () => Status::Active,
    }
}

/// Returns why no node can take an address, and the remedy; none if one can.
pub(super) fn no_candidate(view: &View, addr: IpAddr, spec: &FloatingSpec) -> Option<(String, String)> {
    let attached = || view.nodes().filter(|node| holder::is_attached(node, addr, spec));
    let (reason, remedy) = if candidates(view, addr, spec).next().is_some() {
        return None;
    } else if attached().next().is_none() {
        let all = view.nodes().flat_map(|node| holder::subnets(node));
        let nets = BTreeSet::from_iter(all.filter(|net| net.addr().is_ipv4() == addr.is_ipv4()));
        let nets: Vec<String> = nets.iter().take(MOST_SUBNETS).map(ToString::to_string).collect();
        let nets = if nets.is_empty() { "they have none of this IP version".into() } else { nets.join(", ") };
        let remedy = "use an address in a subnet of the nodes, or --hook for a provider's floating IP";
        (format!("it is in no node's subnet ({nets})"), remedy)
    } else if !attached().any(|node| holder::satisfies(node, spec)) {
        let all: Vec<String> = spec.constraints.iter().map(ToString::to_string).collect();
        let place = if spec.hook.is_empty() { " in its subnet" } else { "" };
        (
            format!("no node{place} satisfies {}", all.join(" and ")),
            "change the constraints or the nodes' labels",
        )
    } else {
        ("none of the nodes that can hold it is ready".into(), "start one of them; see `swarmctl node ls`")
    };
    Some((reason, remedy.into()))
}

/// Returns the failure of a single host after which the address would not move, if there is one.
pub fn warning(view: &View, addr: IpAddr, address: &FloatingAddress) -> Option<String> {
    let node = view.node(&address.holder).filter(|node| node.status.state != NodeState::Down)?;
    let name = node.display_name();
    if candidates(view, addr, &address.spec).all(|other| other.id == node.id) {
        return Some(format!("{addr} cannot move if {name} fails: no other ready node can hold it"));
    }
    let when = match node.role {
        Role::Manager => format!("if {name} fails"),
        Role::Worker => "while a manager is down".to_owned(),
    };
    (!holder::has_spare_manager(view))
        .then(|| format!("{addr} cannot move {when}: that requires three managers"))
}
