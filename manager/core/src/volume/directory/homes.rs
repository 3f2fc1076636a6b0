//! Homes: records the node on which each slot has used a directory, and whether it has changed files there.
//!
//! Reads:   tasks of replicated services and jobs that started with bind mounts.
//! Writes:  Cluster.directories: the homes; Node.directories: the origin of files that a slot has left.
//! Never:   forgets a home because its task, service or node is gone.
//! Start:   [`Homes::plan`].
//!
//! Only this loop reads the location of a directory from tasks. It thereby also records those that managers before 0.6.0
//! have started, or whose records such a leader has dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::cluster::Cluster;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::Node;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::volume::directory::{Directory, Home, Origin, Replica, has_changed, is_tracked, sources};

use super::{Replicas, replica, stored};
use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::pre_deploy::with_step;
use crate::store::{Event, Object, View};

/// The control loop. Keeps only the services to check next.
#[derive(Debug, Clone, Default)]
pub struct Homes {
    dirty: BTreeSet<ServiceId>,
}

impl ControlLoop for Homes {
    fn restore(view: &View) -> Homes {
        Homes { dirty: view.tasks().filter(|task| has_started(task)).map(|task| task.service).collect() }
    }

    fn observe(&mut self, event: &Event) {
        match event.latest() {
            Object::Task(task) if has_started(task) => {
                self.dirty.insert(task.service);
            }
            Object::Service(service) if changes_mode(event) => {
                self.dirty.insert(service.id);
            }
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, _: &mut Context<'_>) -> Wake {
        while let Some(service) = self.dirty.first().copied() {
            for (key, task) in last_users(plan, &service) {
                if plan.is_full() {
                    return Wake::Now;
                }
                record(plan, &key, &task);
            }
            self.dirty.pop_first();
        }
        Wake::Never
    }
}

fn changes_mode(event: &Event) -> bool {
    matches!(event, Event::Updated { old: Object::Service(old), new: Object::Service(new) } if old.spec.mode != new.spec.mode)
}

fn has_started(task: &Task) -> bool {
    is_tracked(task) && task.started_at().is_some()
}

/// Key of a home within a service.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    path: String,
    slot: u64,
}

/// Returns the task that decides on each home of a service.
fn last_users(view: &View, service: &ServiceId) -> BTreeMap<Key, Arc<Task>> {
    let any = view.tasks_of_service(service).next();
    let mut tasks: Vec<&Arc<Task>> =
        any.into_iter().flat_map(|task| with_step(view, task)).filter(|task| has_started(task)).collect();
    // A task that has outlasted a failed successor has written last.
    tasks.sort_by_key(|task| {
        let at = if task.is_live() { task.status.running_since } else { task.status.applied_at };
        (task.is_up(), task.is_live(), at)
    });
    let mut last = BTreeMap::new();
    for task in tasks {
        let is_alone = Replicas::of(view, task) == Replicas::One && task.desired_state < TaskState::Remove;
        for slot in [task.slot].into_iter().chain(is_alone.then_some(Replica::ONLY)) {
            for source in sources(task) {
                let home = stored(view, &source.path).and_then(|known| known.homes.get(&replica(task, slot)));
                if home.is_none_or(|home| !is_superseded(home, task)) {
                    last.insert(Key { path: source.path, slot }, Arc::clone(task));
                }
            }
        }
    }
    last
}

/// True if the slot has continued elsewhere since the task got its node.
fn is_superseded(home: &Home, task: &Task) -> bool {
    home.node != Some(task.node) && task.assigned_at < home.since && !task.is_up()
}

fn record(plan: &mut Plan, Key { path, slot }: &Key, task: &Task) {
    let mut directory = stored(plan, path).cloned().unwrap_or_default();
    let (own, replicas) = (replica(task, *slot), Replicas::of(plan, task));
    if matches!(replicas, Replicas::Sharing | Replicas::Separate(_)) {
        directory.homes.remove(&replica(task, Replica::ONLY));
    }
    let is_written = sources(task).any(|source| source.path == *path && !source.read_only);
    let before = directory.homes.get(&own);
    let written_on = before.filter(|home| home.is_written).and_then(|home| home.node);
    // A replica that uses the directory of another one returns to its own later.
    let is_guest = replicas == Replicas::Sharing
        && directory.writers_on(task.node).any(|other| other.service == own.service);
    let stays = match written_on {
        Some(node) => node == task.node || is_guest || !is_written,
        None => !is_written && before.is_some_and(|home| home.node == Some(task.node)),
    };
    if !stays {
        let home = Home {
            node: Some(task.node),
            node_name: plan.node_name(&task.node),
            since: plan.now(),
            is_written,
            has_changed: before.is_some_and(|home| home.has_changed),
        };
        if before.is_some_and(|home| home.node.is_none()) {
            forget_files(plan, path, &task.node);
        }
        directory.may_start_empty &= !is_written;
        directory.homes.insert(own.clone(), home);
        if let Some(from) = written_on {
            outdate(plan, path, &from, &task.node);
        }
    }
    if is_changed_on_node(plan, &directory, path, task)
        && let Some(home) = directory.homes.get_mut(&own).filter(|home| home.node == Some(task.node))
    {
        home.has_changed = home.is_written;
    }
    if let Some(cluster) = plan.cluster().filter(|cluster| cluster.directories.get(path) != Some(&directory))
    {
        let mut cluster = Cluster::clone(cluster);
        cluster.directories.insert(path.clone(), directory);
        plan.put_cluster(cluster, Reason::DirectoryUsed);
    }
}

/// True if the service of a task has changed files at the path on its node, also through an earlier task or another slot.
fn is_changed_on_node(view: &View, directory: &Directory, path: &str, task: &Task) -> bool {
    let name = &task.service_annotations.name;
    let is_recorded = |(replica, home): (&Replica, &Home)| {
        replica.service == *name && home.node == Some(task.node) && home.has_changed
    };
    let is_reported = |other: &Arc<Task>| other.node == task.node && has_changed(other, path);
    view.service_by_name(name).is_some_and(|service| service.follows_changes)
        && (directory.homes.iter().any(is_recorded) || with_step(view, task).any(is_reported))
}

/// Accepts the directory in which a slot has started empty on request, although the node had files at the path.
fn forget_files(plan: &mut Plan, path: &str, node: &NodeId) {
    let Some(mut node) = plan.node(node).map(|node| Node::clone(node)) else { return };
    if let Some(copy) =
        node.directories.get_mut(path).filter(|copy| copy.filled_on != 0 && !copy.report.has_files)
    {
        copy.filled_on = 0;
        plan.put_node(node, Reason::DirectoryUsed);
    }
}

/// Keeps a slot from returning to the files that it has left, unless the user has provided those of both nodes.
fn outdate(plan: &mut Plan, path: &str, from: &NodeId, to: &NodeId) {
    let origin = |node| Some(plan.node(node)?.directories.get(path)?.origin);
    let are_provided = [from, to].into_iter().filter_map(origin).all(|origin| origin == Origin::Provided);
    if let Some(node) = plan.node(from).filter(|_| !are_provided) {
        let mut node = Node::clone(node);
        node.directories.entry(path.to_owned()).or_default().origin = Origin::Written;
        plan.put_node(node, Reason::DirectoryUsed);
    }
}
