//! Snapshots of volumes: the files of a volume at one time, which share their blocks with it. Nodes store them.

use std::time::Duration;

use crate::id::{NodeId, SnapshotId};
use crate::time::Timestamp;
use crate::valid::{Invalid, invalid};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A snapshot of one volume on one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeSnapshot {
    /// Id, chosen by the leader. Snapshots of several volumes that were taken together have the same.
    pub id: SnapshotId,
    /// Name of the volume.
    pub volume: String,
    /// Reason for which it was taken.
    pub kind: SnapshotKind,
    /// Time shortly before it was taken, by the leader's clock.
    pub taken_at: Timestamp,
    /// Time at which its node removes it, by that node's clock; a full disk ends it earlier.
    pub kept_until: Timestamp,
    /// Disk usage of its files in bytes, shared blocks included.
    pub size_bytes: u64,
}

/// Reason for a [`VolumeSnapshot`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SnapshotKind {
    /// A user has requested it.
    #[default]
    Requested,
    /// It was taken before a deploy of the volume's stack.
    Deploy,
    /// It has the data that a restore, a rollback or a failover has replaced.
    Replaced,
    /// It is a standby copy, or the source of one.
    Standby,
    /// A backup or a move reads it, and the next one reads what has changed since.
    Base,
}

impl SnapshotKind {
    /// Returns the name for users, which nodes also store.
    pub fn as_str(self) -> &'static str {
        match self {
            SnapshotKind::Requested => "requested",
            SnapshotKind::Deploy => "deploy",
            SnapshotKind::Replaced => "replaced",
            SnapshotKind::Standby => "standby",
            SnapshotKind::Base => "base",
        }
    }
    /// Parses a name of [`as_str`](Self::as_str).
    pub fn parse(word: &str) -> Option<SnapshotKind> {
        let all = [Self::Requested, Self::Deploy, Self::Replaced, Self::Standby, Self::Base];
        all.into_iter().find(|kind| kind.as_str() == word)
    }
    /// Returns the time for which such a snapshot stays by default; none: until the leader removes it.
    pub fn kept_for(self) -> Option<Duration> {
        match self {
            SnapshotKind::Requested => Some(DAY),
            SnapshotKind::Deploy | SnapshotKind::Replaced => Some(DAY * 7),
            // Longer than the period of a weekly backup, which would otherwise race with its removal.
            SnapshotKind::Base => Some(DAY * 8),
            SnapshotKind::Standby => None,
        }
    }
    /// True if `volume history` lists such a snapshot, and `volume restore` can choose it.
    pub fn is_listed(self) -> bool {
        matches!(self, SnapshotKind::Requested | SnapshotKind::Deploy | SnapshotKind::Replaced)
    }
}

/// Snapshot of a volume from before the last deploy that has replaced tasks of its stack.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DeploySnapshot {
    /// Id, the same for all volumes of the stack.
    pub id: SnapshotId,
    /// Node that has it.
    pub node: NodeId,
    /// Time shortly before it was taken.
    pub taken_at: Timestamp,
    /// Name of the stack.
    pub stack: String,
    /// Number of the deploy: see [`REVISION_LABEL`](crate::meta::REVISION_LABEL).
    pub revision: u64,
    /// Reason why this volume has none, for users; empty: it was taken.
    pub error: String,
    /// While a rollback restores it: id of the snapshot that gets the replaced data. A new leader continues with this id.
    pub restoring: Option<SnapshotId>,
}

/// Checks the id of a snapshot, which becomes the name of a directory.
///
/// # Errors
/// Fails if it is empty, or has other characters than letters and digits.
pub fn check_id(id: &SnapshotId) -> Result<(), Invalid> {
    if !id.is_empty() && id.as_str().bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Ok(());
    }
    invalid("snapshot", format!("invalid snapshot ID `{id}`: `swarmctl volume history` lists them"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_kinds_are_read_back() {
        for word in ["requested", "deploy", "replaced", "standby", "base"] {
            assert_eq!(SnapshotKind::parse(word).map(SnapshotKind::as_str), Some(word));
        }
        assert_eq!(SnapshotKind::parse("later"), None);
    }

    #[test]
    fn an_id_cannot_name_another_directory() {
        assert_eq!(check_id(&SnapshotId::new("0123456789abcdefghijklmno")), Ok(()));
        for id in ["", "..", "a/b", ".a"] {
            assert!(check_id(&SnapshotId::new(id)).is_err(), "{id}");
        }
    }
}
