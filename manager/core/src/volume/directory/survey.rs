//! Survey: which nodes are asked what they have at the sources of bind mounts, and what follows from their reports.
//!
//! Reads:   tasks with bind mounts, nodes.
//! Writes:  Node.directories; Cluster.directories: `surveyed_at`, and the removal of unused paths.
//! Never:   calls a node; writes while the reports stay the same.
//! Start:   [`Survey::due`], [`Survey::record`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_types::volume::directory::{Directory, DirectoryCopy, Origin, PathReport, is_tracked, sources};

use super::{home, stored};
use crate::store::{Draft, View};
use crate::task::rules::fits_forever;

/// Longest time for which a new task waits for a survey.
const PATIENCE: Duration = Duration::from_secs(5);
/// Most nodes that are asked.
const MAX_NODES: usize = 200;
/// Most written paths of removed services that stay on record.
const MAX_UNUSED: usize = 500;

/// Reports of one node, by path.
pub type Reports = BTreeMap<String, PathReport>;

/// Questions to nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Survey {
    /// Paths on which each node is to report.
    pub questions: BTreeMap<NodeId, BTreeSet<String>>,
    /// Paths for whose survey tasks wait.
    awaited: BTreeSet<String>,
    began_at: Timestamp,
}

/// True if a task with directories waits for a node.
pub fn is_unplaced(task: &Task) -> bool {
    task.status.state == TaskState::Pending && task.is_wanted() && is_tracked(task)
}

/// Returns the nodes that report on directories when they are ready.
pub(crate) fn reporting(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    view.nodes().take(MAX_NODES)
}

fn reachable(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    reporting(view).filter(|node| node.status.state == NodeState::Ready)
}

/// Returns the time until which a task gets no node, because it needs reports that are newer than itself.
pub(crate) fn awaited_until(view: &View, task: &Task, now: Timestamp) -> Option<Timestamp> {
    let until = task.meta.created_at.plus(PATIENCE);
    let waits =
        is_unplaced(task) && now < until && sources(task).any(|source| is_awaited(view, task, &source.path));
    (waits && reachable(view).next().is_some()).then_some(until)
}

fn is_awaited(view: &View, task: &Task, path: &str) -> bool {
    let home = home(view, task, path).and_then(|home| view.node(&home.node?));
    let can_return = home.is_some_and(|node| node.takes_tasks() && fits_forever(&task.spec, node));
    let is_stale = |cluster: &Arc<Cluster>| {
        cluster.directories.get(path).is_none_or(|known| known.surveyed_at < task.meta.created_at)
    };
    !can_return && view.cluster().is_some_and(is_stale)
}

impl Survey {
    /// Returns the questions about the paths of waiting tasks, and those that a node has not answered yet.
    pub fn due(view: &View, now: Timestamp) -> Survey {
        let mut survey = Survey { began_at: now, ..Survey::default() };
        // The nodes of each path's tasks. Empty ID: a task waits.
        let mut users: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
        let mut starting = BTreeSet::new();
        for task in view.tasks().filter(|task| task.is_wanted() && task.is_live() && is_tracked(task)) {
            for source in sources(task) {
                if awaited_until(view, task, now).is_some() {
                    survey.awaited.insert(source.path.clone());
                }
                if task.status.state < TaskState::Running
                    && task.filled_directories.contains_key(&source.path)
                {
                    starting.insert((source.path.clone(), task.node));
                }
                users.entry(source.path).or_default().insert(task.node);
            }
        }
        for (path, nodes) in &users {
            for node in reachable(view) {
                // A task may have filled the directory since, or may be about to miss its files.
                let is_outdated = |copy: &DirectoryCopy| {
                    nodes.contains(&node.id) && !copy.report.has_files
                        || starting.contains(&(path.clone(), node.id))
                };
                if nodes.contains(&NodeId::default()) || node.directories.get(path).is_none_or(is_outdated) {
                    survey.questions.entry(node.id).or_default().insert(path.clone());
                }
            }
        }
        survey
    }

    /// Returns the questions about one path.
    pub fn of_path(view: &View, path: &str) -> Survey {
        let nodes = reachable(view).filter(|_| stored(view, path).is_some());
        Survey {
            questions: nodes.map(|node| (node.id, [path.to_owned()].into())).collect(),
            ..Survey::default()
        }
    }

    /// Stores the answers, and lets the tasks continue that have waited for them. A node that has not answered keeps its
    /// last report.
    pub fn record(&self, draft: &mut Draft, answers: &BTreeMap<NodeId, Reports>) {
        let Some(mut cluster) = draft.cluster().map(|cluster| Cluster::clone(cluster)) else { return };
        if self.awaited.iter().any(|path| !cluster.directories.contains_key(path)) {
            prune(draft, &mut cluster.directories);
        }
        for path in self.questions.values().flatten() {
            let directory = cluster.directories.entry(path.clone()).or_default();
            if self.awaited.contains(path) {
                directory.surveyed_at = self.began_at;
            }
        }
        for (id, paths) in &self.questions {
            let (Some(node), Some(reports)) = (draft.node(id), answers.get(id)) else { continue };
            let mut node = Node::clone(node);
            node.directories.retain(|path, _| cluster.directories.contains_key(path));
            for (path, &report) in reports.iter().filter(|(path, _)| paths.contains(*path)) {
                let origin = origin(draft, &node, path, report);
                let before = node.directories.get(path).map_or(0, |copy| copy.filled_on);
                let filled_on =
                    if report.has_files && !report.is_volatile { report.file_system } else { before };
                node.directories.insert(path.clone(), DirectoryCopy { report, origin, filled_on });
            }
            draft.put_node(node);
        }
        draft.put_cluster(cluster);
    }
}

fn origin(view: &View, node: &Node, path: &str, report: PathReport) -> Origin {
    let directory = stored(view, path);
    let has_writer = || {
        let writes = |task: &Arc<Task>| {
            task.is_live() && sources(task).any(|source| source.path == path && !source.read_only)
        };
        directory.is_some_and(|known| known.writers_on(node.id).next().is_some())
            || view.tasks_on_node(&node.id).any(writes)
    };
    match node.directories.get(path).map(|copy| copy.origin) {
        _ if !report.has_files => Origin::Empty,
        None => Origin::Provided,
        Some(Origin::Empty) if has_writer() => Origin::Written,
        Some(Origin::Empty) if directory.is_some_and(Directory::is_written) => Origin::Copied,
        Some(Origin::Empty) => Origin::Provided,
        Some(known) => known,
    }
}

/// Removes the paths that no task mounts and no existing service has written, except the newest written ones.
fn prune(view: &View, directories: &mut BTreeMap<String, Directory>) {
    let mounted: BTreeSet<String> =
        view.tasks().flat_map(|task| sources(task)).map(|source| source.path).collect();
    directories.retain(|path, directory| {
        directory.is_written() || directory.may_start_empty || mounted.contains(path)
    });
    let is_unused = |directory: &Directory| {
        directory.is_written()
            && directory.homes.keys().all(|replica| view.service_by_name(&replica.service).is_none())
    };
    let mut unused: Vec<String> =
        directories.keys().filter(|path| is_unused(&directories[*path])).cloned().collect();
    unused.sort_by_key(|path| Reverse(directories[path].homes.values().map(|home| home.since).max()));
    for path in unused.iter().skip(MAX_UNUSED) {
        directories.remove(path);
    }
}
