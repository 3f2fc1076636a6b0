//! [`Record`]: options and last use of a volume.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use swarm_sys::file::sync_dir;
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;

use super::{VolumeError, Volumes, disk};

/// Options and state of a volume, stored next to its data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// `type`, `o` and `device` of the mounted file system; empty for a directory on this disk.
    pub options: BTreeMap<String, String>,
    /// Labels of the volume.
    pub labels: Labels,
    /// Container with which the volume is removed; empty if it is kept.
    pub owner: String,
    /// Creation time, in milliseconds since 1970.
    pub created_at_ms: u64,
    /// Last container that used the volume; none if no use was recorded.
    pub last_use: Option<Use>,
    /// Time of the last use by a container that could write, in milliseconds since 1970; 0 if there was none.
    pub written_at_ms: u64,
    /// Generation of the volume, set by the managers; 0 if they set none. None: created by a release without
    /// generations.
    pub generation: Option<u64>,
    /// True if the cluster has removed the volume: it is removed here with the last container that uses it.
    pub is_removed: bool,
    /// True if a user of this node created the volume, and no task has used it since.
    pub is_local: bool,
    /// Time at which the volume is removed, in milliseconds since 1970, because its data was replaced; 0: it stays.
    pub kept_until_ms: u64,
    /// True if the volume was created on a file system with reflinks on request.
    pub needs_reflinks: bool,
    /// Present if the data was set aside for a later volume of its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub displaced: Option<Displaced>,
}

/// Origin of data whose removal the cluster may have recorded, but has not sent yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Displaced {
    /// Name that the volume had.
    pub name: String,
    /// Generations at which a removal of that name means this data, and not the later volume.
    pub removals: Range<u64>,
}

/// Use of a volume by a container. Times are in milliseconds since 1970.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Use {
    /// ID of the container.
    pub container: String,
    /// Start time of the container.
    pub started_at_ms: u64,
    /// End time of the container; 0 if it runs, or its end was not recorded.
    pub ended_at_ms: u64,
    /// True if the container could write to the volume.
    pub is_writable: bool,
}

/// Kind of a container that uses a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContainerKind {
    /// Container of a task.
    Task,
    /// Container that a user created on this node.
    Standalone,
}

impl Record {
    /// Returns the creation time.
    pub fn created(&self) -> Timestamp {
        Timestamp(self.created_at_ms)
    }
}

impl Volumes {
    /// Changes the record of an existing volume so that no power loss undoes it: for fields by which data is removed.
    pub(super) fn commit_change(
        &self,
        name: &str,
        change: impl FnOnce(&mut Record),
    ) -> Result<(), VolumeError> {
        self.change(name, change)?;
        sync_dir(&self.dir.join(name)).map_err(|source| disk("change", name, source))
    }

    /// Records that a user of this node created the volume, with a container.
    ///
    /// # Errors
    /// If its files cannot be changed.
    pub fn mark_local(&self, name: &str) -> Result<(), VolumeError> {
        self.change(name, |record| record.is_local = true)
    }

    /// Records that a container starts to use a volume.
    ///
    /// # Errors
    /// If its files cannot be changed.
    pub fn note_start(
        &self,
        name: &str,
        container: &str,
        is_writable: bool,
        kind: ContainerKind,
    ) -> Result<(), VolumeError> {
        let now = self.clock.wall().0;
        self.change(name, |record| {
            let container = container.to_owned();
            record.last_use = Some(Use { container, started_at_ms: now, ended_at_ms: 0, is_writable });
            record.written_at_ms = if is_writable { now } else { record.written_at_ms };
            record.is_local &= kind == ContainerKind::Standalone;
            record.kept_until_ms = 0;
        })
    }

    /// Records that a container that used a volume has ended.
    ///
    /// # Errors
    /// If its files cannot be changed.
    pub fn note_end(
        &self,
        name: &str,
        container: &str,
        is_writable: bool,
        at_ms: u64,
    ) -> Result<(), VolumeError> {
        self.change(name, |record| {
            if let Some(last) = record.last_use.as_mut().filter(|last| last.container == container) {
                last.ended_at_ms = at_ms;
            }
            record.written_at_ms = record.written_at_ms.max(if is_writable { at_ms } else { 0 });
        })
    }
}
