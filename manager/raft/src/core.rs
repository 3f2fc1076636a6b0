//! The sans-IO consensus core. Input: ticks, messages and proposals. Output: one [`Ready`] after the other.
//!
//! The only file (with its private modules) that names the consensus library. No clock, no disk,
//! no network, no randomness: the election jitter is drawn from a seed, per manager, term and attempt.
//!
//! The caller's duty for each [`Ready`], in this order:
//! 1. send `messages`;
//! 2. begin to make `hard_state` and `entries` durable (lazily if not `must_sync`), after those of the previous
//!    [`Ready`]. A `snapshot`, and everything that came with it, must be durable before the next step;
//! 3. install `snapshot`, apply `committed`;
//! 4. [`Core::advance`]. Then call [`Core::ready`] again, until it returns `None`;
//! 5. [`Core::persisted`] as soon as the writes are durable. The core holds back messages that depend on them until
//!    then, but not heartbeats, however slow the disk is.

mod convert;
mod force_new_cluster;
mod logger;
mod memory;
mod patience;
mod ready;
mod restored;
#[cfg(test)]
mod tests;
mod types;
mod view;
mod writes;

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::RawNode;
use raft::eraftpb::{Message, MessageType};

use crate::members::{Change, Members};
use crate::snapshot::SnapshotMeta;
use convert::{from_library, parse, same_members, to_library};
use memory::Memory;
use patience::Patience;
use restored::reconcile;
use writes::Writes;

pub use restored::{Restored, StartError};
pub use types::{
    CoreSettings, Entry, EntryKind, Envelope, HardState, Lane, LogPosition, ProposalId, ReadState, Ready,
    Refused, Role, StepError,
};

/// The largest proposal, in bytes.
pub const MAX_PROPOSAL: usize = 8 << 20;
/// Most entries that a learner may lack to count as caught up.
const CAUGHT_UP: u64 = 64;
/// Number of ticks that is never reached.
const NEVER: usize = 1 << 40;
/// Most unreplicated data that the library keeps, in bytes; beyond that it refuses proposals.
const MAX_UNCOMMITTED: u64 = 64 << 20;
/// Most bytes of entries in one message, unless a single entry is larger.
const MAX_MESSAGE: u64 = 256 << 10;
/// Most messages with entries that are sent to one manager before it answers.
const MAX_IN_FLIGHT: usize = 64;
/// Ticks after which a leader whose disk has not finished a write transfers leadership to a manager that has written
/// the same entries.
const STUCK: u64 = 50;

/// The consensus state of one manager.
pub struct Core {
    settings: CoreSettings,
    node: RawNode<Memory>,
    members: Members,
    patience: Patience,
    writes: Writes,
    ticks: u64,
    /// Tick of the last message from each other manager.
    heard: BTreeMap<u64, u64>,
    /// The last leader that was not this manager.
    followed: Option<u64>,
    seen: (Role, u64, u64),
}

impl Core {
    /// Starts from the state that was found on disk; [`Restored::default`] for a manager that joins.
    pub fn new(settings: CoreSettings, restored: Restored) -> Result<Self, StartError> {
        let snapshot = restored.snapshot.clone();
        let (hard_state, entries) = reconcile(restored)?;
        let config = raft::Config {
            id: settings.id,
            election_tick: settings.election_ticks,
            heartbeat_tick: settings.heartbeat_ticks,
            // The library draws its election timeout between these two from a global random generator. This range has
            // one value, which is never reached: `tick` starts the elections instead.
            min_election_tick: NEVER,
            max_election_tick: NEVER + 1,
            applied: snapshot.index,
            max_size_per_msg: MAX_MESSAGE,
            max_inflight_msgs: MAX_IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            // Batching would put all entries that a manager lacks into one message, whatever its size.
            batch_append: false,
            max_uncommitted_size: MAX_UNCOMMITTED,
            max_committed_size_per_ready: 16 << 20,
            ..raft::Config::default()
        };
        let members = snapshot.members.clone();
        let writes = Writes::new((hard_state.term, hard_state.vote));
        let memory = Memory::new(hard_state, snapshot, entries.into_iter().map(to_library).collect());
        let node = RawNode::new(&config, memory, &logger::to_tracing())
            .map_err(|e| StartError::Library(e.to_string()))?;
        let mut core = Self {
            patience: Patience::new(&settings),
            settings,
            node,
            members,
            writes,
            ticks: 0,
            heard: BTreeMap::new(),
            followed: None,
            seen: (Role::Follower, 0, 0),
        };
        core.seen = core.now();
        Ok(core)
    }

    /// Returns the initial state of a new cluster with one manager: an already applied snapshot that contains the
    /// member table.
    ///
    /// The snapshot's content is the first snapshot of the state machine. Both must be durable before [`Core::new`] is
    /// called with this.
    pub fn bootstrap(members: Members) -> Restored {
        Self::bootstrap_at(members, LogPosition::default())
    }

    /// Like [`Core::bootstrap`], for a log that begins at another position: the state comes from an earlier cluster.
    pub fn bootstrap_at(members: Members, LogPosition { index, term }: LogPosition) -> Restored {
        Restored {
            hard_state: HardState { term, vote: 0, commit: index },
            snapshot: SnapshotMeta { index, term, members },
            entries: Vec::new(),
        }
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.ticks += 1;
        self.node.tick();
        self.patience.tick(self.ticks, self.leader().is_some());
        if self.role() == Role::Leader {
            return self.hand_over_if_stuck();
        }
        let impatient = self.node.raft.election_elapsed >= self.patience();
        // An election starts only when all entries of this manager are on its disk.
        let can_ask = self.node.raft.promotable() && self.writes.oldest().is_none();
        if can_ask && (impatient || self.is_only_voter()) {
            self.patience.asked();
            self.node.raft.election_elapsed = 0;
            // Refused by the library while committed membership changes are not applied yet.
            let _refused = self.node.campaign();
        }
    }

    /// Transfers leadership if the disk is stuck: this leader would go on sending heartbeats, but hold up all writes.
    fn hand_over_if_stuck(&mut self) {
        let waited = self.writes.oldest().map_or(0, |since| self.ticks - since);
        if waited > 0
            && waited.is_multiple_of(STUCK)
            && let Some(to) = self.best_successor()
            && self.has_all(to)
        {
            self.node.transfer_leader(to);
        }
    }

    /// Processes a message from another manager. One that announces a snapshot is refused here: it needs
    /// [`Core::step_snapshot`].
    pub fn step(&mut self, message: &[u8]) -> Result<(), StepError> {
        let m = parse(message)?;
        if m.get_msg_type() == MessageType::MsgSnapshot {
            return Err(StepError::Malformed("a snapshot without its content".into()));
        }
        self.take(m)
    }

    /// Processes a message that announces a snapshot, after the content has arrived and is durable. If the next
    /// [`Ready`] has no `snapshot`, the snapshot was not needed.
    pub fn step_snapshot(&mut self, message: &[u8]) -> Result<(), StepError> {
        let m = parse(message)?;
        if m.get_msg_type() != MessageType::MsgSnapshot {
            return Err(StepError::Malformed("it announces no snapshot".into()));
        }
        self.take(m)
    }

    /// Returns the snapshot that a message announces; `None` if it is another kind of message.
    pub fn announced_snapshot(message: &[u8]) -> Result<Option<SnapshotMeta>, StepError> {
        let m = parse(message)?;
        let is_snapshot = m.get_msg_type() == MessageType::MsgSnapshot;
        is_snapshot.then(|| from_library(m.get_snapshot())).transpose()
    }

    fn take(&mut self, m: Message) -> Result<(), StepError> {
        self.check_message(&m)?;
        let asks_for_votes =
            matches!(m.get_msg_type(), MessageType::MsgRequestPreVote | MessageType::MsgRequestVote);
        // A manager that requests votes does not follow this leader, so it does not count as reachable.
        if !(asks_for_votes && self.role() == Role::Leader) {
            self.heard.insert(m.from, self.ticks);
        }
        if matches!(m.get_msg_type(), MessageType::MsgHeartbeat | MessageType::MsgAppend) {
            self.patience.heard_leader(m.term, self.ticks);
        }
        // While later entries are under way, followers get the commit index with the next entries or the next commit. A
        // message for it alone would wake each follower, and its response the leader.
        let is_before_more =
            m.get_msg_type() == MessageType::MsgAppendResponse && m.index < self.last_index();
        self.node.skip_bcast_commit(is_before_more);
        // The only messages that the library still refuses are responses from managers that it does not know (yet).
        let _unknown_peer = self.node.step(m);
        self.node.skip_bcast_commit(false);
        Ok(())
    }

    fn check_message(&self, m: &Message) -> Result<(), StepError> {
        use MessageType as T;
        let me = self.settings.id;
        if m.to != me || m.from == 0 || m.from == me {
            return Err(StepError::NotForMe(me));
        }
        if self.members.was_removed(m.from) {
            return Err(StepError::Removed(m.from));
        }
        match m.get_msg_type() {
            T::MsgPropose | T::MsgTransferLeader => Err(StepError::NotForMe(me)),
            T::MsgReadIndex | T::MsgReadIndexResp if m.entries.len() != 1 => {
                Err(StepError::Malformed("a read carries one context".into()))
            }
            T::MsgHeartbeat if m.term >= self.term() && m.commit > self.last_index() => {
                Err(StepError::LostLog { commit: m.commit, last: self.last_index() })
            }
            T::MsgSnapshot => {
                let meta = from_library(m.get_snapshot())?;
                let wire = convert::to_wire(&meta);
                if !same_members(&wire, m.get_snapshot()) {
                    return Err(StepError::Malformed("its two lists of managers differ".into()));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Proposes several entries at once; they share one [`Ready`].
    ///
    /// Either all are added to the log, with ids in the order of `batch`, or none.
    pub fn propose(&mut self, batch: Vec<Bytes>) -> Result<Vec<ProposalId>, Refused> {
        if self.role() != Role::Leader {
            return Err(Refused::NotLeader);
        }
        if let Some(big) = batch.iter().find(|d| d.len() > MAX_PROPOSAL) {
            return Err(Refused::TooLarge(big.len()));
        }
        if batch.is_empty() || batch.iter().any(Bytes::is_empty) {
            return Err(Refused::Empty);
        }
        let count = batch.len() as u64;
        let mut m = Message::default();
        m.set_msg_type(MessageType::MsgPropose);
        m.from = self.settings.id;
        for data in batch {
            m.mut_entries().push(raft::eraftpb::Entry { data, ..Default::default() });
        }
        self.node.step(m).map_err(|_| Refused::Busy)?;
        let (last, term) = (self.last_index(), self.term());
        Ok((last + 1 - count..=last).map(|index| ProposalId { index, term }).collect())
    }

    /// Proposes a membership change. It is checked against the members as of the last applied entry.
    pub fn propose_change(&mut self, change: &Change) -> Result<ProposalId, Refused> {
        if self.role() != Role::Leader {
            return Err(Refused::NotLeader);
        }
        if self.node.raft.has_pending_conf() {
            return Err(Refused::ChangePending);
        }
        self.members.check(change, &self.reachable())?;
        if *change == Change::Remove(self.settings.id) {
            return Err(Refused::RemovesLeader);
        }
        let cc = convert::change_to_library(&self.members, change);
        self.node.propose_conf_change(change.encode(), cc).map_err(|_| Refused::Busy)?;
        Ok(ProposalId { index: self.last_index(), term: self.term() })
    }

    /// Requests a linearizable read; the answer is a [`ReadState`] with the same number.
    ///
    /// `ctx` must be new each time. Returns false if no read can be requested now (no leader, or a leader that has not
    /// committed anything in its term). Even if true the request may get lost: repeat it after a while.
    pub fn read_index(&mut self, ctx: u64) -> bool {
        let ready = match self.role() {
            Role::Leader => self.node.raft.commit_to_current_term(),
            _ => self.leader().is_some(),
        };
        if ready {
            let mut key = self.settings.id.to_be_bytes().to_vec();
            key.extend_from_slice(&ctx.to_be_bytes());
            self.node.read_index(key);
        }
        ready
    }

    /// Starts to transfer leadership to `to`. Proposals are refused until the transfer succeeds or, after
    /// `election_ticks`, is given up.
    pub fn transfer_leader(&mut self, to: u64) {
        if self.role() == Role::Leader {
            self.node.transfer_leader(to);
        }
    }

    /// Reports that messages to that manager were lost.
    pub fn report_unreachable(&mut self, id: u64) {
        self.node.report_unreachable(id);
    }

    /// Reports whether a snapshot arrived at that manager.
    pub fn report_snapshot(&mut self, id: u64, arrived: bool) {
        use raft::SnapshotStatus::{Failure, Finish};
        self.node.report_snapshot(id, if arrived { Finish } else { Failure });
    }

    /// Reports that a snapshot of the applied state is durable. Removes the log before it, except for the last `keep`
    /// entries.
    pub fn snapshotted(&mut self, meta: SnapshotMeta, keep: u64) {
        if meta.index > self.node.store().snapshot.index && meta.index <= self.applied() {
            self.node.mut_store().compact(meta, keep);
        }
    }

    /// Returns the silent ticks after which this manager requests votes. The number differs between all managers, and
    /// their order changes with the term.
    fn patience(&self) -> usize {
        let voters = self.members.voters();
        let place = voters.iter().take_while(|id| **id != self.settings.id).count() as u64;
        let turn = (place + self.term()) % (voters.len() as u64).max(1);
        self.patience.limit(self.term(), usize::try_from(turn).unwrap_or(0))
    }

    fn now(&self) -> (Role, u64, u64) {
        (self.role(), self.leader().unwrap_or(0), self.term())
    }
    fn is_only_voter(&self) -> bool {
        self.members.voters().iter().eq([&self.settings.id])
    }
}
