//! Status of a manager: its own state and what it knows about the other managers.

use std::time::Instant;

use crate::core::{Core, Role};
use crate::members::{Member, MemberRole, quorum};

/// Status of one manager, as seen by another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// Entry in the member table.
    pub member: Member,
    /// True if the manager answers. Only the leader gets messages from all; a follower knows only itself and its
    /// leader.
    pub reachable: bool,
    /// Time of the last message; `None` if there was none, and for this manager itself.
    pub last_contact: Option<Instant>,
    /// Number of the leader's entries that the manager has not confirmed; `None` unless this manager leads.
    pub lag: Option<u64>,
}

/// Number of managers that answer, and number needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quorum {
    /// Voters that answer.
    pub reachable: usize,
    /// All voters.
    pub total: usize,
    /// Voters needed.
    pub needed: usize,
}

impl Quorum {
    /// True if enough voters answer.
    pub fn is_there(&self) -> bool {
        self.reachable >= self.needed
    }
}

impl std::fmt::Display for Quorum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Quorum { reachable, total, needed } = self;
        write!(f, "{reachable} of {total} managers reachable, {needed} needed")
    }
}

/// A manager's view of the cluster. Watchers are notified when role, term, leader, members, reachability, removal or
/// failure change; indexes and contact times are only as recent as the last update.
#[derive(Debug, Clone)]
pub struct Status {
    /// This manager's raft id.
    pub id: u64,
    /// Role in the consensus.
    pub role: Role,
    /// Current term.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<Member>,
    /// Raft id of the last leader that was not this manager; for the time of its last message see
    /// [`MemberStatus::last_contact`].
    pub followed: Option<u64>,
    /// All managers, by raft id.
    pub members: Vec<MemberStatus>,
    /// Index of the newest applied entry.
    pub applied: u64,
    /// Index of the newest committed entry.
    pub committed: u64,
    /// Index of the newest snapshot.
    pub snapshot: u64,
    /// True if this manager was removed from the cluster, for good.
    pub removed: bool,
    /// Set if entries are missing that this manager had acknowledged: it cannot follow this leader.
    pub lost_log: Option<String>,
    /// Error that ended the driver; the manager must be started again.
    pub failure: Option<String>,
    /// True if the driver has ended.
    pub stopped: bool,
}

impl Status {
    pub(super) fn of(core: &Core, contacts: &dyn Fn(u64) -> Option<Instant>) -> Self {
        let reachable = core.reachable();
        let member = |m: &Member| MemberStatus {
            member: m.clone(),
            reachable: reachable.contains(&m.raft_id),
            last_contact: contacts(m.raft_id),
            lag: core.lag(m.raft_id),
        };
        Self {
            id: core.id(),
            role: core.role(),
            term: core.term(),
            leader: core.leader().and_then(|id| core.members().get(id)).cloned(),
            followed: core.followed().map(|(id, _)| id),
            members: core.members().iter().map(member).collect(),
            applied: core.applied(),
            committed: core.committed(),
            snapshot: core.snapshot().index,
            removed: core.is_removed(),
            lost_log: None,
            failure: None,
            stopped: false,
        }
    }

    /// True if watchers must be notified.
    pub(super) fn differs(&self, other: &Status) -> bool {
        let plain = |s: &Status| {
            let members: Vec<_> = s.members.iter().map(|m| (m.member.clone(), m.reachable)).collect();
            (s.role, s.term, s.leader.clone(), members, s.removed, s.stopped)
        };
        plain(self) != plain(other) || self.failure != other.failure || self.lost_log != other.lost_log
    }

    /// True if this manager leads.
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// This manager's entry, once it is a member.
    pub fn me(&self) -> Option<&Member> {
        self.members.iter().map(|m| &m.member).find(|m| m.raft_id == self.id)
    }

    /// Returns how many voters answer and how many are needed, as far as this manager can see.
    pub fn quorum(&self) -> Quorum {
        let voters = self.members.iter().filter(|m| m.member.role == MemberRole::Voter);
        let (mut total, mut reachable) = (0, 0);
        for v in voters {
            total += 1;
            reachable += usize::from(v.reachable);
        }
        Quorum { reachable, total, needed: quorum(total) }
    }
}
