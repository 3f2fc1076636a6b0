//! Choice: `volume use` for a directory, and the warning before a node with directories is drained or removed.
//!
//! Reads:   the homes of a path, the tasks that mount it.
//! Writes:  Cluster.directories: homes; Node.directories: the origin of files that are given up; Task.desired_state
//!          SHUTDOWN of their tasks on nodes that are down.
//! Never:   deletes files; takes a directory from a task that runs.
//! Start:   [`choose`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::cluster::Cluster;
use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::volume::directory::{Directory, Home, Origin, is_tracked, sources};

use super::needs::Directories;
use super::{home, stored};
use crate::control::Denied;
use crate::slot::action::stop_for_data;
use crate::store::{Draft, View};
use crate::volume::control::remedy_in_use;

/// Lets the slots that wait for a directory continue with the files on a node, or without one with an empty directory. If
/// none waits, it applies to all slots that have written to the path. An empty directory can also be chosen before its first use.
///
/// # Errors
/// Fails if a task writes to the path. With a node, also if none has, or the node has no files there.
pub fn choose(draft: &mut Draft, path: &str, node: Option<NodeId>) -> Result<(), Denied> {
    let mut directory = stored(draft, path).cloned().unwrap_or_default();
    let Some(cluster) = draft.cluster().filter(|_| directory.is_written() || node.is_none()) else {
        return Err(Denied::not_found("directory", path));
    };
    let mut cluster = Cluster::clone(cluster);
    directory.may_start_empty = node.is_none();
    let writes = |task: &&Arc<Task>| {
        task.is_live()
            && is_tracked(task)
            && sources(task).any(|source| source.path == path && !source.read_only)
    };
    let writers: Vec<Arc<Task>> = draft.tasks().filter(writes).cloned().collect();
    let mut left = nodes_to_leave(draft, path, &directory, &writers);
    if let Some(node) = &node {
        check_has_files(draft, path, node)?;
        left.remove(node);
    }
    for task in writers.iter().filter(|task| left.contains(&task.node)) {
        stop_if_lost(draft, path, task)?;
    }
    let node_name = node.map(|node| draft.node_name(&node)).unwrap_or_default();
    for home in directory.homes.values_mut().filter(|home| home.node.is_none_or(|node| left.contains(&node)))
    {
        let has_changed = home.has_changed && node.is_some();
        *home = Home {
            node,
            node_name: node_name.clone(),
            since: draft.now(),
            is_written: home.is_written,
            has_changed,
        };
    }
    for id in &left {
        let Some(mut former) = draft.node(id).map(|node| Node::clone(node)) else { continue };
        let copy = former.directories.entry(path.to_owned()).or_default();
        // The last report of a node that is down may be older than its files.
        copy.report.has_files |= former.status.state != NodeState::Ready;
        copy.origin = Origin::Written;
        draft.put_node(former);
    }
    cluster.directories.insert(path.to_owned(), directory);
    draft.put_cluster(cluster);
    Ok(())
}

fn nodes_to_leave(view: &View, path: &str, directory: &Directory, writers: &[Arc<Task>]) -> BTreeSet<NodeId> {
    let waiting = writers.iter().filter(|task| task.is_wanted() && task.node.is_empty());
    let mut homes: Vec<&Home> = waiting.filter_map(|task| home(view, task, path)).collect();
    if homes.is_empty() {
        homes.extend(directory.homes.values().filter(|home| home.is_written));
    }
    homes.into_iter().filter_map(|home| home.node).collect()
}

fn check_has_files(view: &View, path: &str, id: &NodeId) -> Result<(), Denied> {
    let copy = view.node(id).and_then(|node| node.directories.get(path));
    if copy.is_some_and(|copy| copy.report.has_files) {
        return Ok(());
    }
    Err(Denied::Precondition(format!(
        "node {} has reported no files in {path}: copy them there first, or start empty with --empty",
        view.node_name(id)
    )))
}

/// Stops a task whose node is down: if it returned, its files would differ from the chosen ones. Fails for any other task.
fn stop_if_lost(draft: &mut Draft, path: &str, task: &Task) -> Result<(), Denied> {
    if draft.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down) {
        let remedy = remedy_in_use(task);
        return Err(Denied::Precondition(format!(
            "directory {path} is in use by task {} on node {}: {remedy}",
            task.name(),
            draft.node_name(&task.node)
        )));
    }
    stop_for_data(draft, task);
    Ok(())
}

/// Returns a sentence for each service that will wait for its directory. `after`: the view in which the node takes no tasks.
pub(in crate::volume) fn effects(before: &View, after: &View, node: &NodeId) -> Vec<String> {
    let mut effects = BTreeMap::new();
    let is_needed = |task: &&Arc<Task>| {
        is_tracked(task)
            && (task.is_wanted() || before.service(&task.service).is_some_and(|one| one.is_scheduled()))
    };
    for task in before.tasks().filter(is_needed) {
        let (service, needs) = (&task.service_annotations.name, Directories::of(after, task));
        if needs.awaited_node(after) == Some(*node)
            && let Some(advice) = needs.advice(after)
        {
            effects.insert(service, format!("service {service} will wait, because {advice}"));
        }
    }
    effects.into_values().collect()
}
