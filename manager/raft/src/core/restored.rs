//! The state that a manager starts from, and the check that its parts fit together.

use super::types::{Entry, HardState};
use crate::snapshot::SnapshotMeta;

/// State that was found on disk.
#[derive(Debug, Clone, Default)]
pub struct Restored {
    /// Newest hard state.
    pub hard_state: HardState,
    /// Newest snapshot, which the state machine has loaded; the default value if there is none.
    pub snapshot: SnapshotMeta,
    /// The log, without gaps. Its first index is at most one after that of the snapshot.
    pub entries: Vec<Entry>,
}

/// Reason why a manager cannot start from the restored state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// Entries between the snapshot and the log are missing.
    #[error("the log begins at index {first}, but the snapshot ends at index {snapshot}")]
    Gap {
        /// First index of the log.
        first: u64,
        /// Index of the snapshot.
        snapshot: u64,
    },
    /// Committed entries are missing.
    #[error("index {commit} was committed, but the log ends at index {last}")]
    CommitBeyondLog {
        /// Index known to be committed.
        commit: u64,
        /// Last index of the log.
        last: u64,
    },
    /// This manager was removed from the cluster.
    #[error("manager {0} is no longer a member of the raft cluster")]
    NotMember(u64),
    /// The consensus library refused the settings.
    #[error("consensus core rejected its settings: {0}")]
    Library(String),
}

/// True if the entries neither reach nor continue the snapshot: it was installed over them.
fn superseded(snapshot: &SnapshotMeta, entries: &[Entry]) -> bool {
    let at_snapshot = entries.iter().find(|e| e.index == snapshot.index).map(|e| e.term);
    let continues = entries.first().is_some_and(|e| e.index == snapshot.index + 1);
    !continues && at_snapshot != Some(snapshot.term) && !entries.is_empty()
}

impl Restored {
    /// True if the entries were replaced by the snapshot, and the log on disk has yet to be reset.
    pub fn log_is_superseded(&self) -> bool {
        superseded(&self.snapshot, &self.entries)
    }
}

/// Reconciles snapshot and log: the snapshot may be newer than the log on the same disk.
pub(super) fn reconcile(restored: Restored) -> Result<(HardState, Vec<Entry>), StartError> {
    let Restored { mut hard_state, snapshot, mut entries } = restored;
    let first = entries.first().map_or(0, |e| e.index);
    if first > snapshot.index + 1 {
        return Err(StartError::Gap { first, snapshot: snapshot.index });
    }
    if superseded(&snapshot, &entries) {
        entries.clear();
    }
    if snapshot.term > hard_state.term {
        hard_state.term = snapshot.term;
        hard_state.vote = 0;
    }
    hard_state.commit = hard_state.commit.max(snapshot.index);
    let last = entries.last().map_or(snapshot.index, |e| e.index);
    if hard_state.commit > last {
        return Err(StartError::CommitBeyondLog { commit: hard_state.commit, last });
    }
    Ok((hard_state, entries))
}
