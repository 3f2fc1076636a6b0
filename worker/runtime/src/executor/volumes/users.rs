//! Containers that use the volumes of this node.

use std::collections::BTreeMap;
use std::path::PathBuf;

use swarm_types::id::TaskId;
use swarm_worker_executor::ExecError;
use swarm_worker_shim::config::Mount;
use swarm_worker_volume::{ContainerKind, VolumeError};

use super::super::temporary;
use super::NodeVolumes;
use crate::container::{Containers, State};

impl NodeVolumes {
    /// Returns the containers that use volumes and directories of this node, by the path of the data.
    pub(super) fn users(&self) -> Result<BTreeMap<PathBuf, Vec<TaskId>>, ExecError> {
        let mut users: BTreeMap<PathBuf, Vec<TaskId>> = BTreeMap::new();
        for containers in self.containers.all() {
            for (id, _) in containers.list().map_err(temporary)? {
                for mount in containers.config(&id).into_iter().flat_map(|config| config.mounts) {
                    if let Mount::Bind { source, .. } = mount {
                        users.entry(source).or_default().push(TaskId::new(&id));
                    }
                }
            }
        }
        Ok(users)
    }

    /// Returns the running containers that use a volume by name, for messages. `writable`: only those that can write.
    pub(super) fn running_with(&self, name: &str, writable: bool) -> Result<Vec<String>, ExecError> {
        self.running_in(&self.containers.all(), name, writable)
    }

    /// Does the same as [`NodeVolumes::running_with`] for some containers.
    pub(super) fn running_in(
        &self,
        all: &[&Containers],
        name: &str,
        writable: bool,
    ) -> Result<Vec<String>, ExecError> {
        let data = self.store.data(name);
        let mut users = Vec::new();
        for containers in all {
            for (id, state) in containers.list().map_err(temporary)? {
                let Some(config) = containers.config(&id) else { continue };
                let has_it = config.mounts.iter().any(|mount| {
                    matches!(mount, Mount::Bind { source, read_only, .. }
                        if *source == data && !(writable && *read_only))
                });
                if has_it && !matches!(state, State::Created | State::Exited(_)) {
                    let task = config.labels.get("com.docker.swarm.task.name");
                    users.push(task.cloned().unwrap_or(config.hostname));
                }
            }
        }
        Ok(users)
    }

    /// Records that a container uses its volumes from now on.
    pub(in crate::executor) fn note_start(&self, id: &str) {
        let kind = match self.containers.standalone.has(id) {
            true => ContainerKind::Standalone,
            false => ContainerKind::Task,
        };
        self.note_use(id, |name, writable| self.store.note_start(name, id, writable, kind));
    }

    /// Records in the volumes of a container that it has ended.
    pub(in crate::executor) fn note_end(&self, id: &str, at_ms: u64) {
        self.note_use(id, |name, writable| self.store.note_end(name, id, writable, at_ms));
    }

    fn note_use(&self, id: &str, note: impl Fn(&str, bool) -> Result<(), VolumeError>) {
        for (name, writable) in self.of_container(id) {
            if let Err(e) = note(&name, writable) {
                let error = swarm_sys::error::chain(&e);
                tracing::warn!(task.id = id, volume.name = name, error, "use of a volume cannot be recorded");
            }
        }
    }

    /// Returns the volumes of a container, with true for each that is writable.
    pub(super) fn of_container(&self, id: &str) -> Vec<(String, bool)> {
        let config = self.containers.with(id).config(id).unwrap_or_default();
        let volume = |mount: &Mount| match mount {
            Mount::Bind { source, read_only, .. } => Some((self.store.at(source)?, !read_only)),
            _ => None,
        };
        config.mounts.iter().filter_map(volume).collect()
    }
}
