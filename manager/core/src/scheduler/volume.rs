//! Volume: the nodes on which a task can use the data of a volume.
//!
//! Reads:   a volume, the tasks on the nodes that have had it, services that share volumes.
//! Writes:  nothing.
//! Never:   reserves resources for tasks that are not placed yet.
//! Start:   [`home`], [`Company`].
//!
//! The rules are in `docs/volumes.md`. In short: the data is where a task last used it; a new volume is created where
//! the first task that uses it is placed.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::NodeId;
use swarm_types::service::{Mode, Service};
use swarm_types::task::TaskSpec;
use swarm_types::task::resources::Resources;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::volume::Volume;

use super::filter;
use super::node_info::NodeInfo;
use crate::store::View;
use crate::volume::standby::restored;

/// Nodes on which a task can continue with the data of a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Home {
    /// All nodes: there is no data yet.
    Anywhere,
    /// The node with the newest copy, or the nodes where the first tasks of a new volume are about to start.
    On(BTreeSet<NodeId>),
    /// All nodes but these, which have older copies: the volume was started empty again.
    NotOn(BTreeSet<NodeId>),
    /// No node: several have data, and there is no record of which copy is the newest; or the
    /// volume may have failed over after the backup from which the cluster was restored.
    Unknown(BTreeSet<NodeId>),
}

impl Home {
    pub(super) fn has(&self, node: &NodeId) -> bool {
        match self {
            Home::Anywhere => true,
            Home::On(nodes) => nodes.contains(node),
            Home::NotOn(nodes) => !nodes.contains(node),
            Home::Unknown(_) => false,
        }
    }
}

/// Returns the nodes on which tasks of replicated services can use the data of a volume.
pub(super) fn home(view: &View, volume: &Volume) -> Home {
    if let Some((node, _)) = volume.newest() {
        let nodes = BTreeSet::from([node]);
        return if restored::waits(view, volume) { Home::Unknown(nodes) } else { Home::On(nodes) };
    }
    let name = &volume.spec.annotations.name;
    let users: BTreeSet<NodeId> =
        volume.nodes.iter().filter(|node| has_user(view, node, name)).copied().collect();
    if !users.is_empty() {
        return Home::On(users);
    }
    let left: BTreeSet<NodeId> = volume.nodes.iter().chain(volume.copies.keys()).copied().collect();
    match left.len() {
        _ if !volume.emptied_at.is_zero() => Home::NotOn(left),
        0 => Home::Anywhere,
        _ if volume.generation != 0 || is_of_nodes(view, name) => Home::Anywhere,
        1 => Home::On(left),
        _ => Home::Unknown(left),
    }
}

/// True if the node has, or is about to get, a task of a replicated service that uses this volume.
fn has_user(view: &View, node: &NodeId, name: &str) -> bool {
    let has_it = |spec: &TaskSpec, owner| volumes(spec, owner).any(|volume| volume.name == name);
    let mut tasks =
        view.tasks_on_node(node).filter(|task| task.slot != 0 && task.is_wanted() && task.is_live());
    tasks.any(|task| has_it(&task.spec, Owner::of(task)))
}

/// True if a global service uses the volume: each node then has a copy of its own.
fn is_of_nodes(view: &View, name: &str) -> bool {
    view.services()
        .filter(|service| service.spec.mode.is_per_node())
        .any(|service| service.spec.uses_volume(&service.id, name))
}

/// Services that share volumes with a task whose own volumes are new. The first of them to start determines where the
/// data will be for all, so it is placed on a node that suits the others as well.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Company {
    services: Vec<Arc<Service>>,
    /// True if a node must have room for all their tasks.
    needs_room: bool,
    /// Nodes that already have their data; only used if there is exactly one.
    homes: BTreeSet<NodeId>,
}

impl Company {
    /// Collects the services that use one of the volumes `names`, or a volume of a service found in this way.
    pub(super) fn of(view: &View, mut names: BTreeSet<String>) -> Company {
        let mut others: Vec<&Arc<Service>> = view.services().filter(|s| is_bound(s)).collect();
        let mut services = Vec::new();
        loop {
            let before = services.len();
            others.retain(|service| {
                let own: Vec<String> = bound(service).collect();
                let is_one = own.iter().any(|name| names.contains(name));
                if is_one {
                    names.extend(own);
                    services.push(Arc::clone(service));
                }
                !is_one
            });
            if services.len() == before {
                break;
            }
        }
        let known = names.iter().filter_map(|name| view.volume_by_name(name));
        let homes =
            known.filter(|volume| !volume.spec.is_shared()).filter_map(|volume| match home(view, volume) {
                Home::On(nodes) if nodes.len() == 1 => nodes.first().copied(),
                Home::On(_) | Home::Anywhere | Home::NotOn(_) | Home::Unknown(_) => None,
            });
        Company { homes: homes.collect(), services, needs_room: true }
    }

    /// Returns the next weaker requirement, for a task that has found no node; none if only the task itself is left to count.
    pub(super) fn relaxed(self) -> Option<Company> {
        self.needs_room.then_some(Company { needs_room: false, ..self })
    }

    /// True if the other services could run on the node as well.
    pub(super) fn may_be_on(&self, info: &NodeInfo) -> bool {
        let Some(node) = info.node() else { return false };
        let is_home = self.homes.len() != 1 || self.homes.contains(&node.id);
        is_home
            && self.services.iter().all(|service| filter::placement(&service.spec.task, node).is_none())
            && (!self.needs_room || self.fits(info))
    }

    /// True if the node has room for the tasks that it does not have yet.
    fn fits(&self, info: &NodeInfo) -> bool {
        let mut wanted = Resources::default();
        for service in &self.services {
            let tasks = match service.spec.mode {
                Mode::Replicated { replicas } => replicas,
                Mode::ReplicatedJob { completions, concurrent } => completions.min(concurrent),
                Mode::Global | Mode::GlobalJob => 1,
            };
            let missing = tasks.saturating_sub(info.tasks_of(&service.id).into());
            if missing > 0 && filter::check_totals(&service.spec.task, &service.id, info).is_some() {
                return false;
            }
            let each = service.spec.task.resources.reservations;
            wanted = wanted.plus(Resources {
                nano_cpus: each.nano_cpus.saturating_mul(missing),
                memory_bytes: each.memory_bytes.saturating_mul(missing),
            });
        }
        info.free().covers(wanted)
    }
}

fn is_bound(service: &Service) -> bool {
    bound(service).next().is_some()
}

/// Returns the names of the volumes whose data the tasks of a replicated service must follow, regardless of the slot.
fn bound(service: &Service) -> impl Iterator<Item = String> {
    let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 0 };
    let is_replicated = !service.spec.mode.is_per_node();
    volumes(&service.spec.task, owner)
        .filter(move |volume| is_replicated && volume.mount.follow.waits())
        .map(|volume| volume.name.into_owned())
}
