//! Read access to the state of a core.

use std::collections::BTreeSet;

use raft::{GetEntriesContext, StateRole, Storage as _};

use super::convert::from_entry;
use super::{CAUGHT_UP, Core, Entry, Role};
use crate::members::Members;
use crate::snapshot::SnapshotMeta;

/// Silent ticks after which a manager without a vote no longer counts its leader as present. The number is high: over a
/// slow network it may take a while to catch up.
const FORGOTTEN: u64 = 100;

impl Core {
    /// This manager's raft id.
    pub fn id(&self) -> u64 {
        self.settings.id
    }
    /// The current term.
    pub fn term(&self) -> u64 {
        self.node.raft.term
    }
    /// The role of this manager.
    pub fn role(&self) -> Role {
        match self.node.raft.state {
            StateRole::Follower => Role::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Leader => Role::Leader,
        }
    }
    /// The leader's raft id, if known.
    pub fn leader(&self) -> Option<u64> {
        let raft = &self.node.raft;
        // A manager without a vote starts no elections: in the library it follows its last leader for ever, even one
        // that has removed it.
        let is_lost =
            |id| !raft.promotable() && self.heard.get(&id).is_some_and(|at| self.ticks - at > FORGOTTEN);
        Some(raft.leader_id).filter(|&id| id != 0 && !is_lost(id))
    }
    /// The members as of the last applied entry.
    pub fn members(&self) -> &Members {
        &self.members
    }
    /// True once the removal of this manager is applied here.
    pub fn is_removed(&self) -> bool {
        self.members.was_removed(self.settings.id)
    }
    /// The newest committed index known here.
    pub fn committed(&self) -> u64 {
        self.node.raft.raft_log.committed
    }
    /// The newest index that was returned for applying and confirmed by [`Core::advance`].
    pub fn applied(&self) -> u64 {
        self.node.raft.raft_log.applied
    }
    /// The last index of the log.
    pub fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }
    /// The term of the entry at `index`, as long as the entry is kept.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.node.raft.raft_log.term(index).ok().filter(|&t| t != 0)
    }
    /// The kept entries from `low` up to `high` (exclusive); the newest may not be on disk yet. For the simulator's
    /// invariants.
    pub fn entries(&self, low: u64, high: u64) -> Vec<Entry> {
        let context = GetEntriesContext::empty(false);
        let found = self.node.store().entries(low, high, None, context);
        found.unwrap_or_default().iter().map(from_entry).collect()
    }
    /// The newest snapshot.
    pub fn snapshot(&self) -> &SnapshotMeta {
        &self.node.store().snapshot
    }
    /// The index up to which the log was removed.
    pub fn compacted(&self) -> u64 {
        self.node.store().base_index()
    }
    /// True if another manager needs a newer snapshot: make one, then call [`Core::snapshotted`].
    pub fn wants_snapshot(&self) -> bool {
        self.node.store().wants_snapshot()
    }

    /// Managers that sent a message within the last one and a half `election_ticks`, and this one. A leader gets
    /// messages from all running managers, a follower only from its leader, a candidate from those that answer.
    pub fn reachable(&self) -> BTreeSet<u64> {
        let patience = (self.settings.election_ticks * 3 / 2) as u64;
        let recent = |&(_, &at): &(&u64, &u64)| self.ticks - at <= patience;
        let heard = self.heard.iter().filter(recent).map(|(&id, _)| id);
        heard.chain([self.settings.id]).collect()
    }

    /// The last leader that was not this manager, and the ticks since its last message.
    pub fn followed(&self) -> Option<(u64, u64)> {
        let id = self.followed?;
        self.heard.get(&id).map(|at| (id, self.ticks - at))
    }

    /// Managers that sent a message in the current tick.
    pub fn heard_now(&self) -> Vec<u64> {
        self.heard.iter().filter(|&(_, &at)| at == self.ticks).map(|(&id, _)| id).collect()
    }

    /// On the leader: learners that lack at most a few entries (`CAUGHT_UP`).
    pub fn caught_up_learners(&self) -> Vec<u64> {
        if self.role() != Role::Leader {
            return Vec::new();
        }
        let near = |id: &u64| {
            let progress = self.node.raft.prs().get(*id);
            progress.is_some_and(|p| p.matched > 0 && p.matched + CAUGHT_UP >= self.last_index())
        };
        self.members.learners().into_iter().filter(near).collect()
    }

    /// On the leader: true if that manager has written the whole log, including entries that this manager is still
    /// writing.
    pub(super) fn has_all(&self, id: u64) -> bool {
        self.node.raft.prs().get(id).is_some_and(|p| p.matched == self.last_index())
    }

    /// On the leader: the number of its entries that a manager has not confirmed.
    pub fn lag(&self, id: u64) -> Option<u64> {
        let progress = self.node.raft.prs().get(id).filter(|_| self.role() == Role::Leader)?;
        Some(self.last_index().saturating_sub(progress.matched))
    }

    /// On the leader: the reachable voter with the most complete log, if any.
    pub fn best_successor(&self) -> Option<u64> {
        if self.role() != Role::Leader {
            return None;
        }
        let reachable = self.reachable();
        let others = self.members.voters().into_iter().filter(|id| *id != self.settings.id);
        let matched = |id: &u64| self.node.raft.prs().get(*id).map_or(0, |p| p.matched);
        others.filter(|id| reachable.contains(id)).max_by_key(|id| (matched(id), u64::MAX - id))
    }
}
