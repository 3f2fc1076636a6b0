//! Needs: requirements for a node other than free resources, from a task's networks, container and volumes.
//!
//! Reads:   a task's spec, its networks and volumes, a node.
//! Writes:  nothing.
//! Never:   checks free resources: those change with every task.
//! Start:   [`Needs::of`], [`Needs::missing`].

use std::collections::BTreeSet;

use swarm_types::container::VolumeMount;
use swarm_types::id::NodeId;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;
use swarm_types::volume::VolumeMove;

use super::advice::{minute, state};
use super::cache;
use super::filter::FilterReason;
use super::node_info::NodeInfo;
use super::volume::{Company, Home, home};
use crate::control::encryption::encrypts;
use crate::slot::state::is_move;
use crate::store::View;
use crate::volume::directory::needs::Directories;
use crate::volume::standby::{failover, switchover};

/// Requirements of a task for its node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Needs {
    /// True if traffic that leaves the node must be encrypted.
    encrypted: bool,
    /// Names of the network configs that the node must have.
    configs: Vec<String>,
    /// True if the node's settings must allow tasks that access the host.
    host_access: bool,
    /// Volumes whose data is stored on nodes.
    volumes: Vec<VolumeNeed>,
    /// Sources of bind mounts.
    pub(crate) directories: Directories,
    /// Services that will have to run on the same node as the task; none if it determines no other placement.
    company: Option<Company>,
    /// Time up to which failures do not count against a node.
    pub(super) forgiven_until: Timestamp,
}

/// A volume that is stored on nodes, and the location of its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct VolumeNeed {
    pub(super) name: String,
    /// Mount of the task, for a volume that is not defined yet.
    pub(super) mount: VolumeMount,
    /// Nodes that may have data of the volume.
    nodes: BTreeSet<NodeId>,
    home: Home,
    moving: Option<VolumeMove>,
    /// Node that takes the task even if it is drained, because the volume cannot switch over from it.
    held_on: Option<NodeId>,
    tie: Tie,
}

/// Tie of a task to the newest data of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tie {
    /// Each node has a copy of its own: the task belongs to a global service.
    None,
    /// The task waits for a node with the newest data.
    Firm,
    /// The volume is a cache. `is_free`: the node with its newest data cannot take the task, which may start elsewhere.
    Cache { is_free: bool },
}

/// No requirements.
pub static NONE: Needs = Needs {
    encrypted: false,
    configs: Vec::new(),
    host_access: false,
    volumes: Vec::new(),
    directories: Directories::NONE,
    company: None,
    forgiven_until: Timestamp::ZERO,
};

impl Needs {
    /// Returns the requirements of a task. The ingress network counts for tasks that are attached to it.
    pub fn of(view: &View, task: &Task) -> Needs {
        let mut needs = Needs::read(view, &task.spec, Owner::of(task), task.slot == 0);
        let mut own_volumes = std::mem::take(&mut needs.volumes);
        for volume in &mut own_volumes {
            if let (Tie::Cache { is_free }, Home::On(nodes)) = (&mut volume.tie, &volume.home) {
                *is_free = !nodes.iter().any(|node| cache::takes(view, node, task, &volume.name, &needs));
            }
        }
        let needs = Needs { directories: Directories::of(view, task), volumes: own_volumes, ..needs };
        if is_move(task) { needs.for_move(view) } else { needs }
    }

    /// Returns the requirements for a move. A user who requests rebalancing may have repaired a node, so it is tried again.
    pub(super) fn for_move(self, view: &View) -> Needs {
        let forgiven_until =
            view.cluster().map_or(Timestamp::ZERO, |cluster| cluster.rebalancing.requested_at);
        Needs { forgiven_until, ..self }
    }

    /// Returns the requirements of every task of a service; volumes of single slots are left out.
    pub fn of_service(view: &View, service: &Service) -> Needs {
        let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 0 };
        Needs::read(view, &service.spec.task, owner, service.spec.mode.is_per_node())
    }

    fn read(view: &View, spec: &TaskSpec, owner: Owner<'_>, is_global: bool) -> Needs {
        let container = &spec.container;
        let mut needs = Needs {
            host_access: container.needs_privileges(),
            volumes: volume_needs(view, spec, owner, is_global),
            ..NONE.clone()
        };
        let ingress = if spec.gateway { view.ingress_network() } else { None };
        let on = spec.networks.iter().filter_map(|a| view.network(&a.network)).chain(ingress);
        for network in on {
            needs.encrypted |= encrypts(&network.spec);
            let from = &network.spec.config_from;
            needs.configs.extend((!from.is_empty()).then(|| from.clone()));
        }
        needs
    }

    /// Returns the first requirement that a node does not meet. Fails closed: a node that cannot encrypt gets no task
    /// that requires it.
    pub fn missing(&self, node: &Node) -> Option<FilterReason> {
        let description = &node.description;
        if self.encrypted && description.network.encryption.is_empty() {
            return Some(FilterReason::Encryption);
        }
        if let Some(name) = self.configs.iter().find(|name| !description.network.configs.contains_key(*name))
        {
            return Some(FilterReason::NetworkConfig(name.clone()));
        }
        if self.host_access && !description.allows_host_access {
            return Some(FilterReason::HostAccess);
        }
        let of_volumes = self.volumes.iter().find_map(|volume| volume.missing(&node.id));
        of_volumes.or_else(|| Some(FilterReason::Directory(self.directories.missing(&node.id)?.to_owned())))
    }

    /// Returns the name of a volume that cannot switch over from the node.
    pub(super) fn held_on(&self, node: &NodeId) -> Option<&str> {
        self.volumes.iter().find(|volume| volume.held_on == Some(*node)).map(|volume| volume.name.as_str())
    }

    /// True if the node of the first task determines where the other tasks of its template may run: with a new volume, or
    /// when it takes the place beside the newest data of a cache.
    pub(crate) fn decides_for_others(&self) -> bool {
        self.volumes
            .iter()
            .any(|volume| volume.is_undecided() || volume.tie == (Tie::Cache { is_free: false }))
    }

    /// True if a change of the node may let the task start elsewhere, because it has the newest data of a cache.
    pub(super) fn has_cache_on(&self, node: &NodeId) -> bool {
        let is_cache = |volume: &&VolumeNeed| matches!(volume.tie, Tie::Cache { .. });
        self.volumes.iter().filter(is_cache).any(|volume| volume.home.has(node))
    }

    /// Adds the services whose placement depends on the choice of a node.
    pub(super) fn with_company(self, view: &View) -> Needs {
        let undecided = self.volumes.iter().filter(|volume| volume.is_undecided());
        let names: BTreeSet<String> = undecided.map(|volume| volume.name.clone()).collect();
        Needs { company: (!names.is_empty()).then(|| Company::of(view, names)), ..self }
    }

    /// Sets the node with the newest data of a volume, to find out whether a move would help.
    pub(crate) fn assume_data_on(&mut self, name: &str, node: NodeId) {
        for volume in self.volumes.iter_mut().filter(|volume| volume.name == name) {
            (volume.home, volume.moving) = (Home::On([node].into()), None);
        }
    }

    /// Requires less for the other services. Returns false if only the task itself counts already.
    pub(super) fn relax(&mut self) -> bool {
        let Some(company) = self.company.take() else { return false };
        self.company = company.relaxed();
        true
    }

    /// False if services that share a new volume with the task could not be on the node.
    pub(super) fn suits_company(&self, info: &NodeInfo) -> bool {
        self.company.as_ref().is_none_or(|company| company.may_be_on(info))
    }

    /// True if some of the volumes have data, and the node has the newest data of all those.
    pub(super) fn has_data_on(&self, node: &NodeId) -> bool {
        let mut filled = self.volumes.iter().filter(|volume| volume.home != Home::Anywhere).peekable();
        filled.peek().is_some() && filled.all(|volume| volume.home.has(node))
    }

    /// Returns a notice for the user if a volume of a task on this node has its newest data elsewhere, with the copy that
    /// the task uses, if it lacks the last seconds after a failover, or if it keeps the task on a drained node; otherwise empty.
    pub(super) fn notice(&self, view: &View, node: &NodeId) -> String {
        let held = self.held_on(node).and_then(|name| view.volume_by_name(name));
        if let Some(volume) = held.filter(|_| switchover::is_drained(view, node)) {
            return format!("started on a drained node, because {}", switchover::hold_reason(volume));
        }
        let elsewhere = self.volumes.iter().find_map(|volume| match &volume.home {
            Home::On(nodes) if !nodes.contains(node) => Some((volume, nodes)),
            Home::Unknown(nodes) if !nodes.contains(node) => Some((volume, nodes)),
            Home::On(_) | Home::Anywhere | Home::NotOn(_) | Home::Unknown(_) => None,
        });
        let Some((volume, nodes)) = elsewhere else {
            let mut known = self.volumes.iter().filter_map(|volume| view.volume_by_name(&volume.name));
            return known.find_map(|volume| failover::notice(view, volume, node)).unwrap_or_default();
        };
        let place = |id: &NodeId| format!("{}{}", view.node_name(id), state(view, id));
        let places: Vec<String> = nodes.iter().take(3).map(place).collect();
        let known = view.volume_by_name(&volume.name);
        let here = match known.and_then(|known| known.copies.get(node)) {
            Some(copy) => format!("an older copy, last used {},", minute(copy.used_at())),
            None if volume.nodes.contains(node) => "an older copy".to_owned(),
            None => "empty".to_owned(),
        };
        format!("volume {} is {here} here: its data is on {}", volume.name, places.join(", "))
    }

    /// Returns the volumes for which the node is not recorded yet as a possible location of data.
    pub(super) fn volumes_new_on(&self, node: NodeId) -> impl Iterator<Item = &VolumeNeed> {
        self.volumes.iter().filter(move |volume| !volume.nodes.contains(&node))
    }

    /// Returns the names of the volumes whose data the task must follow.
    pub(super) fn followed(&self) -> impl Iterator<Item = &str> {
        self.volumes.iter().filter(|volume| volume.must_follow()).map(|volume| volume.name.as_str())
    }
}

impl VolumeNeed {
    fn missing(&self, node: &NodeId) -> Option<FilterReason> {
        let waits =
            |moving: VolumeMove| (self.tie != Tie::None && moving.is_stopped()) || moving.stops_on(node);
        if self.moving.is_some_and(waits) {
            return Some(FilterReason::VolumeMoves(self.name.clone()));
        }
        let is_elsewhere = self.must_follow() && !self.home.has(node);
        is_elsewhere.then(|| FilterReason::Volume(self.name.clone()))
    }

    /// True if the task may start only with the newest data. A move decides on the node of caches, too.
    fn must_follow(&self) -> bool {
        match self.tie {
            Tie::None => false,
            Tie::Firm => true,
            Tie::Cache { is_free } => !is_free || self.moving.is_some(),
        }
    }

    fn is_undecided(&self) -> bool {
        self.tie == Tie::Firm && matches!(self.home, Home::Anywhere | Home::NotOn(_))
    }
}

fn volume_needs(view: &View, spec: &TaskSpec, owner: Owner<'_>, is_global: bool) -> Vec<VolumeNeed> {
    let needs = volumes(spec, owner).map(|wanted| {
        let known = view.volume_by_name(&wanted.name);
        let is_shared = known.is_some_and(|volume| volume.spec.is_shared());
        let home = match known {
            Some(volume) if !is_global => home(view, volume),
            _ => Home::Anywhere,
        };
        let need = VolumeNeed {
            nodes: known.map(|volume| volume.nodes.clone()).unwrap_or_default(),
            moving: known.and_then(|volume| volume.moving),
            held_on: known
                .and_then(|volume| switchover::held_on(volume))
                .filter(|holder| matches!(&home, Home::On(nodes) if nodes.contains(holder))),
            tie: match wanted.mount.follow.waits()
                || known.is_some_and(|volume| volume.standby.is_some())
                || cache::is_data_of_others(view, owner.service, &wanted.name)
            {
                _ if is_global => Tie::None,
                true => Tie::Firm,
                // No node, or none that is known, has newer data than the others. `Needs::of` decides on the rest.
                false => Tie::Cache { is_free: !matches!(home, Home::NotOn(_)) },
            },
            home,
            mount: wanted.mount.into_owned(),
            name: wanted.name.into_owned(),
        };
        (!is_shared).then_some(need)
    });
    needs.flatten().collect()
}
