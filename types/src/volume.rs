//! Volumes: data that outlives the tasks that use it. The cluster stores the definition, the nodes store the data.
//!
//! Files in reading order: `snapshot.rs`, `backup.rs`, `backup_command.rs`, `replaced.rs`, `standby.rs`, `directory.rs`. In other
//! crates: `manager/core/src/volume.rs`, `manager/server/src/volume.rs`.

pub mod backup;
pub mod backup_command;
pub mod directory;
pub mod replaced;
pub mod snapshot;
pub mod standby;

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{NodeId, TaskId, VolumeId};
use crate::meta::{Annotations, Meta};
use crate::node::{Node, NodeState};
use crate::time::Timestamp;
use crate::volume::backup::{BackupPolicy, VolumeBackups};
use crate::volume::snapshot::DeploySnapshot;
use crate::volume::standby::{Failover, Standby};

/// A named volume as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Volume {
    /// Id of the volume.
    pub id: VolumeId,
    /// Version and times.
    pub meta: Meta,
    /// Settings, the same on every node.
    pub spec: VolumeSpec,
    /// Nodes that have had a task with the volume, and may have data of it. Written by the scheduler. Empty for shared
    /// volumes.
    pub nodes: BTreeSet<NodeId>,
    /// Generation of the volume. Of two volumes with the same name, the later one has the higher generation, so that
    /// nodes recognize data of a removed volume. 0: created by an older manager, or with data from several machines.
    pub generation: u64,
    /// Copies by node that tasks of replicated services used and could write to. Copies of global services are not
    /// included: each belongs to its node, and none is newer than another.
    pub copies: BTreeMap<NodeId, VolumeCopy>,
    /// Start of the last copy that a user gave up, for an empty volume or for other data on another node. Copies up to that time
    /// are kept but not used. Zero: none.
    pub emptied_at: Timestamp,
    /// Time at which the node with the newest data was last drained or removed; zero: never. A change triggers an event
    /// for users.
    pub left_at: Timestamp,
    /// Move of the data to another node in progress; or the time for which its tasks are stopped for a backup.
    pub moving: Option<VolumeMove>,
    /// Copies outside of the cluster.
    pub backups: VolumeBackups,
    /// Lease and standby copy; present if [`VolumeSpec::standby`] is not 0.
    pub standby: Option<Box<Standby>>,
    /// Last failover from each node.
    pub failovers: BTreeMap<NodeId, Failover>,
    /// Snapshot from before the last deploy of its stack.
    pub deploy_snapshot: Option<Box<DeploySnapshot>>,
    /// Reason why a restore of several volumes ended halfway. Their tasks stay stopped until a user decides. Empty: none did.
    pub restore_error: String,
}

/// Data of a volume on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VolumeCopy {
    /// Last task that ran with this copy and could write to it.
    pub task: TaskId,
    /// Start of that task. The copy with the latest start is the newest.
    pub started_at: Timestamp,
    /// End of that task, or the last use of the copy from which this one was made; zero: it has not ended, or the end is
    /// unknown.
    pub ended_at: Timestamp,
}

/// Data of a volume that a machine has when it creates or joins a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HeldVolume {
    /// Name and labels.
    pub annotations: Annotations,
    /// Container that used the data last; empty: unknown.
    pub task: TaskId,
    /// Last time at which the data may have changed, by the clock of the machine.
    pub written_at: Timestamp,
    /// True if the data is on a mounted file system.
    pub has_options: bool,
}

/// Move of a volume's data between two nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VolumeMove {
    /// Node that has the data.
    pub from: NodeId,
    /// Node that gets the data.
    pub to: NodeId,
    /// Start of the move.
    pub began_at: Timestamp,
    /// Current step.
    pub step: MoveStep,
    /// Start of the current step.
    pub step_at: Timestamp,
    /// Reason for the move.
    pub purpose: Purpose,
}

/// Reason for a [`VolumeMove`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Purpose {
    /// The data gets to another node.
    #[default]
    Move,
    /// A backup replaces the data. The tasks wait meanwhile, so the step is [`MoveStep::Stopped`].
    Restore,
    /// The data is saved. The tasks wait as for [`Purpose::Restore`].
    Save,
}

impl Purpose {
    /// Returns what is done with the volume, for messages such as `volume db is being moved`.
    pub fn as_str(self) -> &'static str {
        match self {
            Purpose::Move => "moved",
            Purpose::Restore => "restored",
            Purpose::Save => "saved",
        }
    }
}

/// Step of a [`VolumeMove`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum MoveStep {
    /// The data is copied while tasks use it.
    Copying,
    /// No task uses the volume, and the rest of the data is copied.
    #[default]
    Stopped,
    /// The data has arrived, and its tasks start on the other node.
    Starting,
    /// The tasks did not start there: they stop, and start again on the node that had the data.
    Returning,
}

impl VolumeMove {
    /// True if no task may use the volume on any node.
    pub fn is_stopped(&self) -> bool {
        self.step == MoveStep::Stopped
    }
    /// True if tasks that use the volume on this node must stop.
    pub fn stops_on(&self, node: &NodeId) -> bool {
        match self.step {
            MoveStep::Copying | MoveStep::Starting => false,
            MoveStep::Stopped => self.from == *node || self.to == *node,
            MoveStep::Returning => self.to == *node,
        }
    }
}

impl VolumeCopy {
    /// Returns the last time at which the copy is known to have been in use, as far as its record shows.
    pub fn used_at(&self) -> Timestamp {
        if self.ended_at.is_zero() { self.started_at } else { self.ended_at }
    }
    /// Returns the last time at which a task could write to the copy; none: a task uses it now. `node`: the one that has
    /// it; none if it was removed from the cluster.
    pub fn last_used(&self, node: Option<&Node>) -> Option<Timestamp> {
        match node {
            _ if !self.ended_at.is_zero() => Some(self.used_at()),
            // The task wrote until its node was lost, or longer.
            Some(node) if node.status.state == NodeState::Down => {
                Some(self.started_at.max(node.status.since))
            }
            Some(_) => None,
            None => Some(self.used_at()),
        }
    }
}

impl Volume {
    /// Returns the copy that new tasks use, and its node; none: the volume is new, or was reset to empty.
    pub fn newest(&self) -> Option<(NodeId, &VolumeCopy)> {
        let current = self.copies.iter().filter(|(_, copy)| copy.started_at > self.emptied_at);
        current.max_by_key(|(node, copy)| (copy.started_at, **node)).map(|(node, copy)| (*node, copy))
    }
    /// Returns the copies that are older than the newest one, the most recently used first.
    pub fn older(&self) -> Vec<(NodeId, &VolumeCopy)> {
        let newest = self.newest().map(|(node, _)| node);
        let older = self.copies.iter().filter(|(node, _)| Some(**node) != newest);
        let mut older: Vec<_> = older.map(|(node, copy)| (*node, copy)).collect();
        older.sort_by_key(|(node, copy)| (std::cmp::Reverse(copy.used_at()), *node));
        older
    }
}

/// Settings of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeSpec {
    /// Name (unique) and labels.
    pub annotations: Annotations,
    /// Name of the driver; `local` is the only one.
    pub driver: String,
    /// Options of the driver: `type`, `o` and `device`, as in mount(8).
    pub options: BTreeMap<String, String>,
    /// Schedule and method of its backups; none: no user has decided on them.
    pub backup: Option<BackupPolicy>,
    /// True if the volume is to be on a file system with reflinks: in the node's pool, if its state folder has none.
    pub snapshots: bool,
    /// Number of standby copies on other nodes: 0 or 1.
    pub standby: u32,
}

/// Name of the only driver.
pub const LOCAL: &str = "local";

/// Network file systems: every node sees the same data.
const SHARED: [&str; 7] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs", "9p"];

impl VolumeSpec {
    /// True if every node sees the same data.
    pub fn is_shared(&self) -> bool {
        is_shared(&self.options)
    }
    /// True if nodes create the volume on a file system with reflinks. `by_default`: see
    /// [`ClusterSpec::volume_pool`](crate::cluster::ClusterSpec::volume_pool).
    pub fn needs_reflinks(&self, by_default: bool) -> bool {
        self.options.is_empty() && (by_default || self.snapshots || self.standby > 0)
    }
}

/// True if every node sees the same data of a volume with these options.
pub fn is_shared(options: &BTreeMap<String, String>) -> bool {
    options.get("type").is_some_and(|kind| SHARED.contains(&kind.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_of_the_last_start_is_the_newest() {
        let copy = |started, ended| VolumeCopy {
            started_at: Timestamp(started),
            ended_at: Timestamp(ended),
            ..VolumeCopy::default()
        };
        // `a` was still stopping when `b` started.
        let copies = [("a".into(), copy(10, 99)), ("b".into(), copy(50, 60)), ("c".into(), copy(5, 6))];
        let mut volume = Volume { copies: copies.into(), ..Volume::default() };
        let newest = |volume: &Volume| volume.newest().map(|(node, _)| node.to_string());
        assert_eq!(newest(&volume).as_deref(), Some("b"));
        let older: Vec<_> = volume.older().iter().map(|(node, _)| node.to_string()).collect();
        assert_eq!(older, ["a", "c"]);
        volume.emptied_at = Timestamp(50);
        assert_eq!((newest(&volume), volume.older().len()), (None, 3));
    }

    #[test]
    fn a_copy_was_in_use_until_its_task_ended_or_its_node_was_lost() {
        let copy = |ended| VolumeCopy {
            started_at: Timestamp(10),
            ended_at: Timestamp(ended),
            ..VolumeCopy::default()
        };
        let mut node = crate::testing::node("a");
        assert_eq!(copy(0).last_used(Some(&node)), None, "in use now");
        assert_eq!(copy(40).last_used(Some(&node)), Some(Timestamp(40)));
        (node.status.state, node.status.since) = (NodeState::Down, Timestamp(30));
        assert_eq!(copy(0).last_used(Some(&node)), Some(Timestamp(30)));
        assert_eq!(copy(20).last_used(Some(&node)), Some(Timestamp(20)));
        assert_eq!(copy(0).last_used(None), Some(Timestamp(10)));
    }

    #[test]
    fn only_data_of_nodes_needs_reflinks() {
        let plain = VolumeSpec::default();
        assert!(!plain.needs_reflinks(false) && plain.needs_reflinks(true));
        assert!(VolumeSpec { standby: 1, ..plain.clone() }.needs_reflinks(false));
        assert!(VolumeSpec { snapshots: true, ..plain.clone() }.needs_reflinks(false));
        assert!(
            !VolumeSpec { options: [("type".into(), "nfs".into())].into(), ..plain }.needs_reflinks(true)
        );
    }

    #[test]
    fn file_servers_are_shared() {
        let of = |kind: &str| VolumeSpec {
            options: [("type".into(), kind.into())].into(),
            ..VolumeSpec::default()
        };
        assert!(of("nfs").is_shared() && of("cifs").is_shared());
        assert!(!of("tmpfs").is_shared() && !VolumeSpec::default().is_shared());
    }
}
