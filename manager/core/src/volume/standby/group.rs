//! Group: volumes with standby copies that tasks use together. They have one snapshot and one standby node.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  nothing.
//! Never:   includes a volume without data, or one whose newest data is not on its holder.
//! Start:   [`all`], [`Group::choose_node`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::container::MountKind;
use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::volume::Volume;
use swarm_types::volume::standby::{Standby, StandbyCopy};

use super::fit::misfit;
use super::{is_ready, is_used_since, name_of, newest_node, previous};
use crate::store::View;

/// Volumes that are copied and fail over together.
#[derive(Debug, Clone)]
pub(crate) struct Group {
    /// Node that has their newest data and their leases.
    pub(crate) holder: NodeId,
    /// Sorted by name; not empty.
    pub(crate) volumes: Vec<Arc<Volume>>,
}

/// Returns all groups, sorted by the name of their first volume.
pub(crate) fn all(view: &View) -> Vec<Group> {
    let alone = |volume: &Arc<Volume>| {
        let holder = volume.standby.as_ref()?.holder;
        (newest_node(volume) == Some(holder)).then(|| Group { holder, volumes: vec![volume.clone()] })
    };
    let mut groups: Vec<Group> = view.volumes().filter_map(alone).collect();
    if groups.len() > 1 {
        for names in view.services().flat_map(|service| used_together(view, service)) {
            groups = merged(groups, &names);
        }
        for names in copied_together(view, &groups) {
            groups = merged(groups, &names);
        }
    }
    for group in &mut groups {
        group.volumes.sort_by(|a, b| name_of(a).cmp(name_of(b)));
    }
    groups.sort_by(|a, b| a.names().cmp(b.names()));
    groups
}

/// Returns the group of a volume.
pub(crate) fn of(view: &View, volume: &Volume) -> Option<Group> {
    volume.standby.as_ref()?;
    all(view).into_iter().find(|group| group.has(name_of(volume)))
}

/// Returns the names of the volumes of a service's template, and of each of its tasks, where there are several.
fn used_together(view: &View, service: &Service) -> Vec<Vec<String>> {
    let mounts = service.spec.task.container.mounts.iter();
    if mounts.filter(|mount| matches!(mount.kind, MountKind::Volume(_))).count() < 2 {
        return Vec::new();
    }
    let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 0 };
    let tasks = view.tasks_of_service(&service.id).filter(|task| task.is_live());
    let specs = tasks.map(|task| (&task.spec, Owner::of(task))).chain([(&service.spec.task, owner)]);
    specs.map(|(spec, owner)| volumes(spec, owner).map(|volume| volume.name.into_owned()).collect()).collect()
}

/// Returns the names of volumes that have the same snapshot and no tasks any more, as after `stack rm`. With separate
/// snapshots they could not fail over when a task needs them together again.
fn copied_together(view: &View, groups: &[Group]) -> Vec<Vec<String>> {
    let mut by_snapshot: BTreeMap<SnapshotId, Vec<&Group>> = BTreeMap::new();
    for group in groups.iter().filter(|group| group.volumes.len() == 1) {
        let copy = group.states().find_map(|standby| standby.copy.or(standby.previous.map(|(_, copy)| copy)));
        if let Some(copy) = copy {
            by_snapshot.entry(copy.snapshot).or_default().push(group);
        }
    }
    let mut sets: Vec<Vec<String>> = Vec::new();
    for mut same in by_snapshot.into_values().filter(|same| same.len() > 1) {
        same.retain(|group| {
            let mut tasks = group.services(view).flat_map(|service| view.tasks_of_service(&service.id));
            !tasks.any(|task| task.is_wanted() && group.is_used_by(task))
        });
        sets.push(same.into_iter().flat_map(Group::names).map(str::to_owned).collect());
    }
    sets
}

/// Joins the groups that have one of these volumes and the same holder.
fn merged(groups: Vec<Group>, names: &[String]) -> Vec<Group> {
    let (touched, mut others): (Vec<Group>, Vec<Group>) =
        groups.into_iter().partition(|group| names.iter().any(|name| group.has(name)));
    let mut by_holder: BTreeMap<NodeId, Vec<Arc<Volume>>> = BTreeMap::new();
    for group in touched {
        by_holder.entry(group.holder).or_default().extend(group.volumes);
    }
    others.extend(by_holder.into_iter().map(|(holder, volumes)| Group { holder, volumes }));
    others
}

impl Group {
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.volumes.iter().map(|volume| name_of(volume))
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.names().any(|own| own == name)
    }

    pub(crate) fn states(&self) -> impl Iterator<Item = &Standby> {
        self.volumes.iter().filter_map(|volume| volume.standby.as_deref())
    }

    /// Returns the services that mount one of the volumes.
    pub(crate) fn services<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a Arc<Service>> {
        view.services().filter(|service| self.names().any(|name| service.spec.uses_volume(&service.id, name)))
    }

    pub(crate) fn is_used_by(&self, task: &Task) -> bool {
        volumes(&task.spec, Owner::of(task)).any(|volume| self.has(&volume.name))
    }

    /// Returns a volume with a standby copy that a task uses together with the group, but whose newest data is on another node,
    /// as between the moves of two volumes.
    pub(crate) fn separated(&self, view: &View) -> Option<String> {
        let is_elsewhere = |name: &String| {
            let volume = view.volume_by_name(name).filter(|volume| volume.standby.is_some());
            volume.and_then(|volume| newest_node(volume)).is_some_and(|node| node != self.holder)
        };
        let sets = self.services(view).flat_map(|service| used_together(view, service));
        sets.filter(|names| names.iter().any(|name| self.has(name))).flatten().find(is_elsewhere)
    }

    /// True if all tasks on the holder had ended before the copy was taken.
    pub(crate) fn has_task_writes(&self, view: &View, copy: &StandbyCopy) -> bool {
        !self.volumes.iter().any(|volume| is_used_since(view, volume, &self.holder, copy.taken_at))
    }

    /// Returns the standby node, if all volumes have the same.
    pub(crate) fn node(&self) -> Option<NodeId> {
        let node = self.states().next()?.node;
        (!node.is_empty() && self.states().all(|standby| standby.node == node)).then_some(node)
    }

    /// Returns the copy of the first volume, if all volumes have the same snapshot on the same node.
    pub(crate) fn copy(&self) -> Option<StandbyCopy> {
        let first = self.node().and(self.states().next()?.copy)?;
        let is_same = |standby: &Standby| standby.copy.is_some_and(|copy| copy.snapshot == first.snapshot);
        let is_current = self.states().all(|standby| standby.copy.is_some_and(|copy| copy.is_current));
        self.states().all(is_same).then_some(StandbyCopy { is_current, ..first })
    }

    /// True if a node can get a standby copy of all volumes, and could run their tasks.
    pub(crate) fn fits(&self, view: &View, node: &Arc<Node>) -> bool {
        node.id != self.holder && misfit(view, self, node).is_none()
    }

    /// Returns the node that is to have the standby copy; empty: none fits.
    pub(crate) fn choose_node(&self, view: &View) -> NodeId {
        if let Some(node) = previous::preferred(view, self) {
            return node;
        }
        let known = self.states().filter(|standby| standby.node != self.holder);
        let known = known.filter_map(|standby| Some((view.node(&standby.node)?, standby.copy.is_some())));
        let present = known.min_by_key(|(node, has_copy)| (!*has_copy, node.id));
        let with_copy = present.filter(|(_, has_copy)| *has_copy).map(|(node, _)| node);
        // No other node could get a copy from a lost holder, and a daemon that restarts is back sooner than a new copy.
        // A drain does not wait for that daemon: it may hang, and the tasks are down meanwhile.
        let is_drained =
            view.node(&self.holder).is_some_and(|node| node.spec.availability == Availability::Drain);
        let is_kept = |node: &&Arc<Node>| {
            !is_ready(view, &self.holder) || (node.status.state == NodeState::Unknown && !is_drained)
        };
        // A failover would replace the older copy of a node.
        let rank = |node: &&Arc<Node>| {
            let has_data = self.volumes.iter().any(|volume| volume.nodes.contains(&node.id));
            (has_data, view.tasks_on_node(&node.id).count(), node.id)
        };
        let chosen = with_copy
            .filter(is_kept)
            .or_else(|| present.map(|(node, _)| node).filter(|node| self.fits(view, node)))
            .or_else(|| view.nodes().filter(|node| self.fits(view, node)).min_by_key(rank))
            .or(with_copy);
        chosen.map(|node| node.id).unwrap_or_default()
    }
}
