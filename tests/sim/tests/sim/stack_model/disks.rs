//! The contents of each node's disk. Every start of a writer makes a new version of its directories and volumes.

use std::collections::{BTreeMap, BTreeSet};

use swarm_manager_core::volume::directory::survey::{Reports, Survey};
use swarm_types::container::{Mount, MountKind};
use swarm_types::hash::fnv;
use swarm_types::id::NodeId;
use swarm_types::task::Task;
use swarm_types::volume::directory::PathReport;

/// Version of a directory or volume without files.
pub(super) const EMPTY: u64 = 0;

#[derive(Debug, Default)]
pub(super) struct Disks {
    /// By the source of the mounts.
    data: BTreeMap<String, Data>,
    writes: u64,
    /// Targets at which a task of a service has had files, until the team gives them up.
    pub(super) filled: BTreeSet<(String, String)>,
}

#[derive(Debug, Default)]
pub(super) struct Data {
    /// Version that the next task must find.
    pub(super) expected: u64,
    /// Version on each node that has the directory or volume.
    pub(super) copies: BTreeMap<NodeId, u64>,
    /// Node of the last write.
    pub(super) node: NodeId,
}

impl Disks {
    pub(super) fn of(&mut self, source: &str) -> &mut Data {
        self.data.entry(source.to_owned()).or_default()
    }

    /// True if the node rejects the task, because it may not create a missing directory.
    pub(super) fn lacks_source(&mut self, task: &Task) -> bool {
        let must_exist = |mount: &&Mount| matches!(mount.kind, MountKind::Bind { make_source: false, .. });
        let mut mounts = task.spec.container.mounts.iter().filter(must_exist);
        mounts.any(|mount| !self.of(&mount.source).copies.contains_key(&task.node))
            || task.filled_directories.iter().any(|(path, on)| self.report(path, &task.node).has_lost(*on))
    }

    /// Lets the program of a task read and write. Fails if it finds other data than the expected.
    pub(super) fn start(&mut self, task: &Task) -> Result<(), String> {
        let (service, mounts) = (&task.service_annotations.name, &task.spec.container.mounts);
        for (_, target) in self.filled.iter().filter(|(name, _)| name == service) {
            let mount = mounts.iter().find(|mount| mount.target == *target);
            if mount.and_then(|mount| self.data.get(&mount.source)).is_none_or(|data| data.expected == EMPTY)
            {
                return Err(format!("a mount is replaced\n{} has no files at {target}", task.name()));
            }
        }
        for Mount { source, target, read_only, .. } in mounts {
            let data = self.of(source);
            let found = *data.copies.entry(task.node).or_insert(EMPTY);
            if found != data.expected {
                return Err(format!(
                    "{source}\n{} on {} finds version {found} of {data:?}",
                    task.name(),
                    task.node
                ));
            }
            if !read_only {
                self.write(source, task.node);
                self.filled.insert((service.clone(), target.clone()));
            }
        }
        Ok(())
    }

    pub(super) fn answer(&mut self, survey: &Survey) -> BTreeMap<NodeId, Reports> {
        let mut answers = BTreeMap::<NodeId, Reports>::new();
        for (node, paths) in &survey.questions {
            for path in paths {
                answers.entry(*node).or_default().insert(path.clone(), self.report(path, node));
            }
        }
        answers
    }

    /// Returns what a node has of a directory or volume. Each has one disk.
    pub(super) fn report(&mut self, source: &str, node: &NodeId) -> PathReport {
        let version = self.of(source).copies.get(node).copied();
        let disk = fnv(node.as_str().as_bytes());
        let (has_files, identity) = (version.is_some_and(|own| own != EMPTY), version.map_or(0, |_| disk));
        PathReport { has_files, identity, file_system: disk, ..PathReport::default() }
    }

    pub(super) fn write(&mut self, source: &str, node: NodeId) {
        self.writes += 1;
        let version = self.writes;
        let data = self.of(source);
        data.copies.insert(node, version);
        (data.expected, data.node) = (version, node);
    }

    pub(super) fn copy(&mut self, source: &str, from: &NodeId, to: NodeId) {
        let copies = &mut self.of(source).copies;
        copies.insert(to, copies.get(from).copied().unwrap_or(EMPTY));
    }
}
