//! Needs: the nodes on which a task finds the files of its bind mounts.
//!
//! Reads:   the homes of a task's slot, the reports of nodes, the tasks of its stack.
//! Writes:  nothing.
//! Never:   reads the history of tasks.
//! Start:   [`Directories::of`], [`Directories::missing`], [`Directories::distance`].
//!
//! The rules are in `docs/bind-mounts.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::container::MountKind;
use swarm_types::id::NodeId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::volume::directory::{
    BindSource, Directory, DirectoryCopy, Home, Origin, is_tracked, loss_advice, source, sources,
};

use super::survey::reporting;
use super::{Replicas, home, stored};
use crate::scheduler::advice::state;
use crate::shell::quoted;
use crate::store::View;

/// Requirements and preferences that follow from the bind mounts of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Directories(Vec<Need>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Need {
    path: String,
    home: Option<Home>,
    /// Nodes on which the task may start; none: all.
    allowed: Option<BTreeSet<NodeId>>,
    /// Empty if all nodes are equally good.
    distances: BTreeMap<NodeId, Distance>,
    /// False if only the home may create a missing directory.
    may_create: bool,
    /// File system on which the home had files, if the task must find them there.
    filled_on: Option<u64>,
}

/// How well a node suits a path, best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Distance {
    /// The slot has written there, or the services with which it shares the path are there.
    Own,
    HasFiles,
    Unknown,
    Empty,
}

impl Directories {
    pub(crate) const NONE: Directories = Directories(Vec::new());

    pub(crate) fn of(view: &View, task: &Task) -> Directories {
        if !is_tracked(task) {
            return Directories::NONE;
        }
        Directories(sources(task).map(|source| Site::new(view, task, &source).need()).collect())
    }

    /// Returns a path whose files the task needs and the node lacks.
    pub(crate) fn missing(&self, node: &NodeId) -> Option<&str> {
        self.0.iter().find(|need| !need.allows(node)).map(|need| need.path.as_str())
    }

    /// Drops the requirement for a path, to find the next obstacle.
    pub(crate) fn waive(&mut self, path: &str) {
        self.0.retain(|need| need.path != path);
    }

    /// Returns a number that is lower for nodes with more of the task's files.
    pub(crate) fn distance(&self, node: &NodeId) -> u32 {
        self.0.iter().filter_map(|need| need.distances.get(node)).map(|distance| *distance as u32).sum()
    }

    /// Keeps the node of a task from creating directories whose files are elsewhere. A node without a current report then
    /// rejects the task, instead of starting it with an empty one. So does a home that has lost its files since its last report.
    pub(crate) fn forbid_creation(&self, task: &mut Task) {
        let node = Some(task.node);
        let at_home = self.0.iter().filter(|need| need.node() == node);
        task.filled_directories =
            at_home.filter_map(|need| Some((need.path.clone(), need.filled_on?))).collect();
        for need in self.0.iter().filter(|need| !need.may_create && need.node() != node) {
            for at in 0..task.spec.container.mounts.len() {
                if source(task, &task.spec.container.mounts[at])
                    .is_some_and(|source| source.path == need.path)
                    && let MountKind::Bind { make_source, .. } =
                        &mut Arc::make_mut(&mut task.spec).container.mounts[at].kind
                {
                    *make_source = false;
                }
            }
        }
    }

    /// Returns the directory that keeps the task off the most nodes.
    fn narrowest(&self, view: &View) -> Option<&Need> {
        let refusing = |need: &&Need| view.nodes().filter(|node| !need.allows(&node.id)).count();
        self.0.iter().filter(|need| refusing(need) > 0).max_by_key(refusing)
    }

    /// Returns the home of a directory whose files are on no node that takes tasks.
    pub(crate) fn awaited_node(&self, view: &View) -> Option<NodeId> {
        let is_stranded =
            |need: &&Need| !view.nodes().any(|node| node.takes_tasks() && need.allows(&node.id));
        self.narrowest(view).filter(is_stranded)?.node()
    }

    /// Returns the location of the files for which the task waits, and the ways to continue without that node.
    pub(crate) fn advice(&self, view: &View) -> Option<String> {
        let need = self.narrowest(view)?;
        let path = quoted(&need.path);
        if let Some(node) = need.node().filter(|node| !need.allows(node) && need.filled_on.is_some()) {
            return Some(format!("on {}, {}", view.node_name(&node), loss_advice(&path)));
        }
        let Some(home) = need.home.as_ref().filter(|home| home.is_written) else {
            let holders =
                view.nodes().filter(|node| need.allows(&node.id)).take(3).map(|node| node.display_name());
            return Some(format!(
                "the files of {path} are on {}: copy them to a node that can run the task, or start empty with `swarmctl \
                 volume use --empty {path}`",
                Vec::from_iter(holders).join(", ")
            ));
        };
        let Some(id) = home.node else {
            return Some(format!("directory {path} is set to start empty: remove its files on a node"));
        };
        let name = view.node(&id).map_or(home.node_name.as_str(), |node| node.display_name());
        let restore = "restore it on another node while the service is scaled to 0";
        let mut remedies = vec![match view.node(&id).map(|node| node.status.state) {
            Some(NodeState::Ready) => {
                "scale the service to 0 and copy it to another node once its task has stopped".to_owned()
            }
            Some(NodeState::Unknown | NodeState::Down) => format!("wait for {name}, or {restore}"),
            None => restore.to_owned(),
        }];
        let has_other_files = |node: &&Arc<Node>| {
            let has_files = node.directories.get(&need.path).is_some_and(|copy| copy.report.has_files);
            has_files && node.takes_tasks() && !need.allows(&node.id)
        };
        if let Some(other) = view.nodes().find(has_other_files).map(|node| quoted(node.display_name())) {
            remedies.push(format!("use the files on {other}, which may be older, with `swarmctl volume use --node {other} {path}`"));
        } else if home.has_changed {
            remedies[0].push_str(&format!(" and run `swarmctl volume use --node NODE {path}`"));
        }
        remedies.push(format!("start empty with `swarmctl volume use --empty {path}`"));
        Some(format!(
            "the data of directory {path} is on {name}{}: {}",
            state(view, &id),
            remedies.join(", or ")
        ))
    }
}

impl Need {
    fn node(&self) -> Option<NodeId> {
        self.home.as_ref()?.node
    }

    fn allows(&self, node: &NodeId) -> bool {
        self.allowed.as_ref().is_none_or(|allowed| allowed.contains(node))
    }
}

/// The facts about one bind mount of a task.
struct Site<'a> {
    view: &'a View,
    task: &'a Task,
    source: &'a BindSource,
    directory: Option<&'a Directory>,
    replicas: Replicas,
}

impl<'a> Site<'a> {
    fn new(view: &'a View, task: &'a Task, source: &'a BindSource) -> Site<'a> {
        Site { view, task, source, directory: stored(view, &source.path), replicas: Replicas::of(view, task) }
    }

    fn need(&self) -> Need {
        let home = home(self.view, self.task, &self.source.path);
        let is_disposable = self.source.is_cache || self.is_in_memory(home);
        let is_bound = !self.source.read_only && !is_disposable && home.is_some_and(|home| home.is_written);
        let has_changed = self.replicas != Replicas::Sharing && home.is_some_and(|home| home.has_changed);
        let mut need = Need {
            path: self.source.path.clone(),
            home: home.cloned(),
            allowed: None,
            distances: BTreeMap::new(),
            may_create: true,
            filled_on: None,
        };
        match home.map(|home| home.node) {
            Some(Some(home)) => {
                need.allowed = is_bound.then(|| match has_changed {
                    true => self.nodes_with_same_files(home),
                    false => self.nodes_with_files_of(home),
                });
                need.distances =
                    self.distances_from(home, is_bound || self.source.is_cache && !self.source.read_only);
                need.may_create = match is_disposable {
                    // A directory such as `/dev/dri` is not made by its tasks.
                    true => {
                        self.source.is_cache
                            || self.copy(&home).is_none_or(|copy| copy.origin != Origin::Provided)
                    }
                    false => !self.directory.is_some_and(Directory::is_written) && !self.has_files_anywhere(),
                };
            }
            Some(None) => {
                // Another slot may have made the new start already.
                let is_fresh = |node: &NodeId| !self.has_files(node) || self.is_written_on(node);
                need.allowed = is_bound.then(|| self.nodes().filter(is_fresh).collect());
                let peers = self.peers();
                let distance = |node| if peers.contains(&node) { Distance::Own } else { Distance::Empty };
                need.distances = self.nodes().map(|node| (node, distance(node))).collect();
            }
            None if self.is_first() => need.distances = self.first_distances(),
            None => {}
        }
        if !is_disposable && !self.directory.is_some_and(|directory| directory.may_start_empty) {
            self.require_files(&mut need);
        }
        need
    }

    /// Keeps a reader with the files, and any task from a home that has lost them.
    fn require_files(&self, need: &mut Need) {
        if self.source.read_only && self.has_files_anywhere() {
            // A node that is not asked rejects the task if the directory is missing.
            let surveyed: BTreeSet<NodeId> = reporting(self.view).map(|node| node.id).collect();
            need.allowed =
                Some(self.nodes().filter(|node| self.has_files(node) || !surveyed.contains(node)).collect());
            need.may_create = false;
        }
        let shares = self.replicas == Replicas::Sharing && !self.source.read_only;
        let Some(home) = need.node().filter(|_| !shares) else { return };
        let Some(copy) = self.copy(&home).filter(|copy| copy.filled_on != 0) else { return };
        need.filled_on = Some(copy.filled_on);
        if copy.report.has_lost(copy.filled_on) {
            need.allowed.get_or_insert_with(|| self.nodes().collect()).remove(&home);
        }
    }

    /// True if the files of the path do not survive a reboot. Without a report of the home, that of any node counts.
    fn is_in_memory(&self, home: Option<&Home>) -> bool {
        let is_so = |copy: DirectoryCopy| copy.report.is_volatile && !copy.report.is_shared;
        match home.and_then(|home| self.copy(&home.node?)) {
            Some(copy) => is_so(copy) && copy.filled_on == 0,
            None => self.nodes().filter_map(|node| self.copy(&node)).any(is_so),
        }
    }

    /// Returns `home`, and the nodes that see its very files.
    fn nodes_with_same_files(&self, home: NodeId) -> BTreeSet<NodeId> {
        let at_home = self.copy(&home).map(|copy| copy.report);
        let is_same = |DirectoryCopy { report, .. }| {
            report.identity != 0 && at_home.is_some_and(|own| own.identity == report.identity)
                || report.is_shared && at_home.is_none_or(|own| own.is_shared)
        };
        self.nodes().filter(|node| *node == home || self.copy(node).is_some_and(is_same)).collect()
    }

    fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.view.nodes().map(|node| node.id)
    }

    fn copy(&self, node: &NodeId) -> Option<DirectoryCopy> {
        self.view.node(node)?.directories.get(&self.source.path).copied()
    }

    fn has_files(&self, node: &NodeId) -> bool {
        self.copy(node).is_some_and(|copy| copy.report.has_files)
    }

    fn has_files_anywhere(&self) -> bool {
        self.nodes().any(|node| self.has_files(&node))
    }

    fn is_written_on(&self, node: &NodeId) -> bool {
        self.directory.is_some_and(|directory| directory.writers_on(*node).next().is_some())
    }

    /// Returns the nodes on which a slot can continue that may have written on `home`.
    fn nodes_with_files_of(&self, home: NodeId) -> BTreeSet<NodeId> {
        let surveyed: BTreeSet<NodeId> = reporting(self.view).map(|node| node.id).collect();
        let same = self.nodes_with_same_files(home);
        let can_continue = |node: &NodeId| {
            let writers = self.directory.into_iter().flat_map(|directory| directory.writers_on(*node));
            let replicas = writers.filter(|other| other.service == self.task.service_annotations.name);
            match (self.replicas, replicas.map(|other| other.slot).min(), self.copy(node)) {
                _ if same.contains(node) => true,
                (_, _, Some(copy)) if copy.report.is_shared && copy.report.has_files => true,
                (Replicas::Sharing, Some(_), _) => true,
                (Replicas::Separate(count), Some(slot), _) if slot <= count => false,
                (_, _, Some(copy)) => matches!(copy.origin, Origin::Provided | Origin::Copied),
                // A node that is not asked rejects the task if the directory is missing.
                (_, _, None) => !surveyed.contains(node),
            }
        };
        self.nodes().filter(can_continue).collect()
    }

    /// Ranks the nodes for a slot that has used the path on `home`.
    fn distances_from(&self, home: NodeId, is_bound: bool) -> BTreeMap<NodeId, Distance> {
        // Replicas keep spreading over the nodes that have the same files.
        let is_replaceable = self.copy(&home).is_some_and(|copy| {
            copy.report.is_shared || self.replicas == Replicas::Sharing && copy.origin == Origin::Provided
        });
        // The files that a reader has seen are outdated once the writers have left its node.
        let is_home_current = is_bound || !self.directory.is_some_and(Directory::is_written);
        let distance = |node: NodeId| match self.copy(&node) {
            _ if node == home && is_bound && !is_replaceable => Distance::Own,
            _ if node == home && is_home_current || self.is_written_on(&node) => Distance::HasFiles,
            Some(copy) if copy.report.is_shared => Distance::HasFiles,
            Some(copy) if matches!(copy.origin, Origin::Empty | Origin::Written) => Distance::Empty,
            Some(_) | None => Distance::HasFiles,
        };
        self.nodes().map(|node| (node, distance(node))).collect()
    }

    /// True if no other slot of the service has a node for the path.
    fn is_first(&self) -> bool {
        let mut others =
            self.view.tasks_of_service(&self.task.service).filter(|other| other.slot != self.task.slot);
        !others.any(|other| other.is_wanted() && other.is_live() && self.is_mounted_by(other))
    }

    fn is_mounted_by(&self, task: &Task) -> bool {
        !task.node.is_empty() && task.slot != 0 && sources(task).any(|source| source.path == self.source.path)
    }

    /// Returns the nodes on which other services of the stack use the path.
    fn peers(&self) -> BTreeSet<NodeId> {
        let own = &self.task.service_annotations;
        let Some(stack) = own.labels.get(STACK_LABEL) else { return BTreeSet::new() };
        let mut nodes = BTreeSet::new();
        for service in self.view.services() {
            let other = &service.spec.annotations;
            if other.labels.get(STACK_LABEL) != Some(stack) || other.name == own.name {
                continue;
            }
            let tasks =
                self.view.tasks_of_service(&service.id).filter(|task| task.is_wanted() && task.is_live());
            nodes.extend(tasks.filter(|task| self.is_mounted_by(task)).map(|task| task.node));
            let homes = self.directory.iter().flat_map(|directory| &directory.homes);
            nodes.extend(
                homes.filter(|(replica, _)| replica.service == other.name).filter_map(|(_, home)| home.node),
            );
        }
        nodes
    }

    /// Ranks the nodes for the first task of a service.
    fn first_distances(&self) -> BTreeMap<NodeId, Distance> {
        let (peers, is_new) = (self.peers(), !self.has_files_anywhere());
        let distance = |node: NodeId| match self.copy(&node) {
            None => Distance::Unknown,
            // A path such as `/etc/localtime` must not gather a stack on one node.
            Some(copy) if copy.report.is_shared || copy.origin == Origin::Provided => Distance::HasFiles,
            Some(copy) if peers.contains(&node) && (copy.report.has_files || is_new) => Distance::Own,
            Some(copy) if copy.report.has_files && self.is_written_on(&node) => Distance::Own,
            Some(copy) if copy.report.has_files => Distance::HasFiles,
            Some(_) => Distance::Empty,
        };
        self.nodes().map(|node| (node, distance(node))).collect()
    }
}
