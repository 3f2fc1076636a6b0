//! Plain values that are the input and output of the core.

use bytes::Bytes;
use swarm_types::id::Seed;

use super::MAX_PROPOSAL;
use crate::members::ChangeRefused;
use crate::snapshot::SnapshotMeta;

/// Identity and timing of this manager. Times are in ticks.
#[derive(Debug, Clone)]
pub struct CoreSettings {
    /// This manager's raft id, not zero.
    pub id: u64,
    /// Seed of the election jitter.
    pub seed: Seed,
    /// Time without an answer from a quorum after which a leader steps down. A follower that got a message from its
    /// leader within this time ignores candidates. A little later the followers request votes, one after the other.
    pub election_ticks: usize,
    /// Interval between the heartbeats of a leader.
    pub heartbeat_ticks: usize,
}

impl CoreSettings {
    /// Returns the usual settings: a heartbeat every tick, an election after ten silent ones. The library advises this
    /// ratio.
    pub fn new(id: u64, seed: Seed) -> Self {
        Self { id, seed, election_ticks: 10, heartbeat_ticks: 1 }
    }
}

/// Position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogPosition {
    /// Index of the entry.
    pub index: u64,
    /// Term of the entry.
    pub term: u64,
}

impl Default for LogPosition {
    /// Returns the first position of a new cluster.
    fn default() -> Self {
        Self { index: 1, term: 1 }
    }
}

/// Raft's hard state. It must be durable before a message that depends on it is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    /// The newest term seen.
    pub term: u64,
    /// Raft id of the manager that got the vote in that term; 0 for none.
    pub vote: u64,
    /// The newest entry known to be committed.
    pub commit: u64,
}

/// Kind of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A proposal or, if its data is empty, the first entry of a new leader.
    Normal,
    /// A change of members.
    Membership,
}

/// One entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Index in the log.
    pub index: u64,
    /// Term of the leader that created the entry. Index and term together identify a proposal.
    pub term: u64,
    /// Kind of the entry.
    pub kind: EntryKind,
    /// Data of the proposal; for a membership change, the library's own encoding.
    pub data: Bytes,
    /// The encoded [`Change`](crate::members::Change) of a membership change; otherwise empty.
    pub context: Bytes,
}

/// Raft role of this manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Requests votes or pre-votes.
    Candidate,
    /// Leads the cluster.
    Leader,
}

/// A message for another manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    /// Raft id of the receiver.
    pub to: u64,
    /// Input for the receiver's [`Core::step`](super::Core::step).
    pub message: Bytes,
    /// Lane of the message: only messages of the same lane may wait for each other.
    pub lane: Lane,
    /// Set if the message announces a snapshot. The content must reach the receiver before it processes the message,
    /// and the outcome must be reported by [`Core::report_snapshot`](super::Core::report_snapshot).
    pub snapshot: Option<SnapshotMeta>,
}

/// Class of messages. Messages of different lanes do not wait for each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Heartbeats, votes and answers: short and urgent, because a leader whose heartbeats are late is replaced.
    Control,
    /// Log entries: many for a manager that was away.
    Entries,
}

/// The answer to a [`Core::read_index`](super::Core::read_index).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadState {
    /// Number that the caller gave the read.
    pub ctx: u64,
    /// Index that must be applied here before the read is linearizable.
    pub index: u64,
}

/// Work that must be done now, in the order given in the documentation of [`super`].
#[derive(Debug)]
pub struct Ready {
    /// Number for [`Core::persisted`](super::Core::persisted).
    pub number: u64,
    /// Hard state to persist, if it has changed.
    pub hard_state: Option<HardState>,
    /// False if `hard_state` differs only in its commit index and nothing else is to be persisted. It may then be
    /// written lazily, without a call of [`Core::persisted`](super::Core::persisted).
    pub must_sync: bool,
    /// Entries to persist. They replace all that have the same or a higher index.
    pub entries: Vec<Entry>,
    /// Snapshot to persist, and to install before anything else of this value is applied. If there is one, all of this
    /// value must be durable before [`Core::advance`](super::Core::advance).
    pub snapshot: Option<SnapshotMeta>,
    /// Messages to send now.
    pub messages: Vec<Envelope>,
    /// Committed entries to apply, in order.
    pub committed: Vec<Entry>,
    /// Reads that may proceed.
    pub read_states: Vec<ReadState>,
    /// True if role, leader or term has changed.
    pub role_changed: bool,
    pub(super) inner: raft::Ready,
}

/// Reason why a message was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StepError {
    /// The bytes are no valid message.
    #[error("malformed raft message: {0}")]
    Malformed(String),
    /// The message is for another manager, or of a kind that is only used inside one manager.
    #[error("raft message is not for manager {0}")]
    NotForMe(u64),
    /// The sender is no longer a member.
    #[error("manager {0} was removed from the cluster")]
    Removed(u64),
    /// The leader relies on entries that are missing here.
    #[error(
        "the leader has acknowledged entries up to {commit} from here, but this log ends at {last}: was the state directory replaced?"
    )]
    LostLog {
        /// Last index that the leader knows as acknowledged by this manager.
        commit: u64,
        /// Last index of this log.
        last: u64,
    },
}

/// Reason why a proposal was refused. No refused proposal is in the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// This manager is not the leader, and only the leader accepts proposals.
    #[error("this manager is not the leader")]
    NotLeader,
    /// The proposal is larger than [`MAX_PROPOSAL`].
    #[error("a proposal of {0} bytes is larger than {MAX_PROPOSAL}")]
    TooLarge(usize),
    /// The batch, or a proposal in it, is empty.
    #[error("a proposal is empty")]
    Empty,
    /// Too many proposals are uncommitted, or leadership is being transferred.
    #[error("too many proposals are in progress")]
    Busy,
    /// Another membership change is under way; only one at a time is possible.
    #[error("another membership change is in progress")]
    ChangePending,
    /// The leader would remove itself; it must transfer leadership first.
    #[error("the leader cannot remove itself: leadership must be handed over first")]
    RemovesLeader,
    /// The membership change is invalid or not safe.
    #[error(transparent)]
    Change(#[from] ChangeRefused),
}

/// Identifies a proposal: it is committed if and only if the entry at `index` is committed with `term`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalId {
    /// Index in the log.
    pub index: u64,
    /// Term in which it was proposed.
    pub term: u64,
}
