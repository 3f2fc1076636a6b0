//! Holder: detects the failure of a host with a floating address before its node is Down.
//!
//! Reads:   the holders of addresses; the times at which their daemons and hosts last responded.
//! Writes:  nothing: [`crate::address::holder`] moves the addresses.
//! Never:   probes a node whose heartbeats are on time; changes the state of a node.
//! Start:   [`Sessions::watch_holders`].

use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::{HostAddrs, Sessions};
use crate::address::{self, holder::Liveness};
use crate::store::View;

/// Unanswered probes after which a host is lost. They are counted and not timed, because the leader itself may stall.
const PROBES: u32 = 4;
/// Range of the time between two probes, which is a fifth of the heartbeat period.
const SPACING: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];

/// Probes of one holder since its last sign of life.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Watch {
    alive_at: Timestamp,
    probes: u32,
    /// Time of the next probe or of the verdict; none if the host is lost.
    due: Option<Timestamp>,
}

impl Watch {
    /// Creates the watch of a node that has been silent for a while.
    pub(super) fn overdue(now: Timestamp) -> Watch {
        Watch { alive_at: now, probes: 0, due: Some(now) }
    }
}

impl Sessions {
    /// Returns the holders to probe now, and true if one has just been lost.
    pub fn watch_holders(&mut self, view: &View) -> (Vec<(NodeId, HostAddrs)>, bool) {
        let (mut probes, mut has_lost) = (Vec::new(), false);
        let spacing = (self.period / 5).clamp(SPACING[0], SPACING[1]);
        let before = std::mem::take(&mut self.holders);
        for node in address::all(view).filter_map(|(_, address)| view.node(&address.holder)) {
            let id = node.id;
            let Some(seen) = self.seen_at(&id).filter(|_| !self.holders.contains_key(&id)) else { continue };
            let alive_at = self.hosts.get(&id).map_or(seen, |answered| seen.max(*answered));
            let fresh = Watch { alive_at, probes: 0, due: Some(alive_at.plus(self.period + spacing / 2)) };
            let mut watch = before.get(&id).copied().filter(|old| old.alive_at >= alive_at).unwrap_or(fresh);
            if watch.due.take_if(|due| *due <= self.now).is_some() {
                has_lost |= watch.probes == PROBES;
                if watch.probes < PROBES {
                    (watch.probes, watch.due) = (watch.probes + 1, Some(self.now.plus(spacing)));
                    probes.extend(self.probe_addrs(node).map(|at| (id, at)));
                }
            }
            self.holders.insert(id, watch);
        }
        (probes, has_lost)
    }

    /// Returns the time for the next call of [`Sessions::watch_holders`].
    pub fn next_holder_check(&self) -> Option<Timestamp> {
        self.holders.values().filter_map(|watch| watch.due).min().map(|due| self.awake.at(due))
    }

    /// Returns whether a node responds.
    pub fn liveness(&self, node: &NodeId) -> Liveness {
        if self.holders.get(node).is_some_and(|watch| watch.due.is_none()) {
            return Liveness::Lost;
        }
        let is_on_time =
            self.live.get(node).is_some_and(|live| self.now.since(live.seen) <= self.period * 3 / 2);
        if is_on_time { Liveness::Responsive } else { Liveness::Silent }
    }
}
