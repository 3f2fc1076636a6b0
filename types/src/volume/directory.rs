//! Directories: the sources of bind mounts. The cluster stores where each slot has used one, and nodes report what they have.

use std::collections::BTreeMap;
use std::path::Path;

use crate::container::{Mount, MountKind};
use crate::defaults::VIEWER_SOCKET;
use crate::id::NodeId;
use crate::task::Task;
use crate::template::task as template;
use crate::time::Timestamp;

/// Highest slot whose directories are recorded. It bounds the record of a service.
pub const MAX_SLOT: u64 = 100;

/// The cluster's record of a path. It may also be that of a file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Directory {
    /// Start of the last survey for which a task has waited.
    pub surveyed_at: Timestamp,
    /// Node on which each slot has used the path last.
    pub homes: BTreeMap<Replica, Home>,
    /// True from `volume use --empty` until a slot writes to the path.
    pub may_start_empty: bool,
}

/// A slot of a service. The name identifies the service, so that the record outlives its removal.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replica {
    /// Name of the service.
    pub service: String,
    /// Number of the slot, or [`Replica::ONLY`].
    pub slot: u64,
}

impl Replica {
    /// Stands for the only replica of a service, whose slot may change when the service is scaled or created again.
    pub const ONLY: u64 = 0;
}

/// Place at which a slot has used a path.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Home {
    /// The node; none if a user has asked for an empty directory.
    pub node: Option<NodeId>,
    /// Name of the node, for messages after its removal.
    pub node_name: String,
    /// Time of the record. Tasks that got their node before do not change it, unless they still run.
    pub since: Timestamp,
    /// False if the mount was read-only.
    pub is_written: bool,
    /// True once its node has reported a write. Files that other nodes have at the path are older then.
    pub has_changed: bool,
}

impl Directory {
    /// Returns the slots that have written on a node.
    pub fn writers_on(&self, node: NodeId) -> impl Iterator<Item = &Replica> {
        let written = self.homes.iter().filter(move |(_, home)| home.is_written && home.node == Some(node));
        written.map(|(replica, _)| replica)
    }
    /// True if any slot has written to the path.
    pub fn is_written(&self) -> bool {
        self.homes.values().any(|home| home.is_written)
    }
}

/// A node's report on a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PathReport {
    /// False if the path is missing, an empty file, or a tree of empty directories.
    pub has_files: bool,
    /// True if the node's disks do not store it: it is on a network file system, or is a socket or a device.
    pub is_shared: bool,
    /// Equal on nodes that run on one kernel and see the same directory; 0 if the path is missing.
    pub identity: u64,
    /// True if it does not survive a reboot: it is in memory, or is a socket or a device.
    pub is_volatile: bool,
    /// Stands for the mounted file system that has the path, or would have it; 0: unknown.
    pub file_system: u64,
}

impl PathReport {
    /// True if the files that were on this file system are gone, and a user has not merely emptied their directory.
    pub fn has_lost(&self, file_system: u64) -> bool {
        file_system != 0 && !self.has_files && (self.identity == 0 || self.file_system != file_system)
    }
}

/// What a node has at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DirectoryCopy {
    /// The node's last report.
    pub report: PathReport,
    /// Origin of the files.
    pub origin: Origin,
    /// The last [`PathReport::file_system`] with which it had files; 0: none.
    pub filled_on: u64,
}

/// Origin of the files that a node has at a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Origin {
    /// There are none.
    #[default]
    Empty,
    /// They were there before any task wrote to the path, or at the node's first report.
    Provided,
    /// A user has put them there since.
    Copied,
    /// Tasks have written them. For a slot with another home they are outdated, or those of another service.
    Written,
}

/// Source of a bind mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindSource {
    /// Path on the node, see [`normalize`].
    pub path: String,
    /// True if the task cannot write through the mount.
    pub read_only: bool,
    /// True if the task can do without the files.
    pub is_cache: bool,
}

/// True for a bind mount, unless its name is that of a socket.
pub fn may_hold_data(mount: &Mount) -> bool {
    let is_socket = || mount.source.ends_with(".sock") || mount.source == VIEWER_SOCKET;
    matches!(mount.kind, MountKind::Bind { .. }) && !is_socket()
}

/// True if the task has bind mounts whose use is recorded. Those of global services are not.
pub fn is_tracked(task: &Task) -> bool {
    (1..=MAX_SLOT).contains(&task.slot) && task.spec.container.mounts.iter().any(may_hold_data)
}

/// Returns the source of a task's mount; none if it holds no data, or its name depends on the node or the task.
pub fn source(task: &Task, mount: &Mount) -> Option<BindSource> {
    if !may_hold_data(mount) {
        return None;
    }
    let path = template::name(&mount.source, &task.service, &task.service_annotations, task.slot)?;
    Some(BindSource { path: normalize(&path), read_only: mount.read_only, is_cache: mount.is_cache() })
}

/// Returns each [`source`] of a task.
pub fn sources(task: &Task) -> impl Iterator<Item = BindSource> {
    task.spec.container.mounts.iter().filter_map(|mount| source(task, mount))
}

/// True if a node reports the first write through a mount.
pub fn is_watched(mount: &Mount) -> bool {
    may_hold_data(mount) && !mount.read_only && !mount.is_cache()
}

/// True if the node of a task has reported a write to a path.
pub fn has_changed(task: &Task, path: &str) -> bool {
    let changed = task.status.container.as_ref().map_or(&[][..], |container| &container.changed_mounts);
    let mut mounts = task.spec.container.mounts.iter().filter(|mount| changed.contains(&mount.target));
    mounts.any(|mount| source(task, mount).is_some_and(|source| source.path == path))
}

/// Returns the text for a directory that [has lost](PathReport::has_lost) its files. `path` is quoted for a shell.
pub fn loss_advice(path: &str) -> String {
    format!(
        "directory {path} had files, and is now missing or on another file system: mount its disk or restore it, or start \
         empty with `swarmctl volume use --empty {path}`"
    )
}

/// Removes `.` and repeated or trailing slashes, so that a path has one record.
pub fn normalize(path: &str) -> String {
    Path::new(path).components().collect::<std::path::PathBuf>().to_string_lossy().into_owned()
}
