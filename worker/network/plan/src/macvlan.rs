//! Macvlan: tasks with their own MAC addresses on a device of the node (option `parent`).
//!
//! There is no sandbox and no virtual address: the tasks are connected directly to the site's network. Without
//! `parent` the device is a private one of the node, as in Docker.
//!
//! Reads:   the network's options.
//! Writes:  a task's device; the private device of the host.
//! Never:   checks the packets that a task sends: that is up to the site's network.
//! Start:   [`plug`].

use std::collections::BTreeSet;

use swarm_types::id::TaskId;
use swarm_types::network::set::NetworkPart;

use super::address::{self, MAIN};
use super::kernel::{Link, LinkKind, Namespace, Route, RouteTarget};
use super::task::{self, Interface};
use super::underlay::Underlay;

/// Option with the name of the host's device.
pub const PARENT: &str = "parent";

/// Returns the host's device for a network, and true if swarmd creates it.
pub(crate) fn parent(network: &NetworkPart) -> (String, bool) {
    match network.options.get(PARENT).filter(|parent| !parent.is_empty()) {
        Some(parent) => (parent.clone(), false),
        // The node has no settings for this network (any more), so no device is used.
        None if !network.config_from.is_empty() => (String::new(), false),
        None => (address::private_parent(network.id), true),
    }
}

/// Adds a task's device. If swarmd assigned no addresses, the task has to request one from the site's network.
pub(crate) fn plug(
    ground: &Underlay,
    task: TaskId,
    n: usize,
    interface: &Interface,
    ns: &mut Namespace,
    routes: &mut BTreeSet<Route>,
) {
    let Interface { network, addrs, device } = interface;
    let kind = LinkKind::Macvlan { parent: parent(network).0 };
    let mac = Some(address::task_mac(task, addrs));
    ns.links.insert(device.clone(), Link { kind, mac, mtu: network.mtu });
    task::settings(ground, interface, ns);
    for (version, subnet, _) in ground.subnets(network) {
        let Some(addr) = version.first(addrs) else { continue };
        ns.addrs.insert((device.clone(), task::seen(addr, subnet)));
        let way = RouteTarget::Device { name: device.clone(), via: None };
        routes.insert(Route { table: MAIN, to: subnet, way, src: Some(addr), metric: task::metric(n) });
    }
}
