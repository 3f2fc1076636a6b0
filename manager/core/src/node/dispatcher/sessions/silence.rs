//! Silence: decides when a silent node is given up.
//!
//! Reads:   the times at which daemons and hosts last responded.
//! Writes:  nothing: [`super`] writes the consequences for nodes.
//! Never:   gives up a node for a silence that may be this leader's own fault.
//! Start:   [`Sessions::expire`].

use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::overload::{Overload, are_many};
use super::{Close, CloseReason, Gone, Sessions};
use crate::reason::Reason;

/// Many nodes fell silent at once: a fault of this leader, or of its network, is more likely than one of each node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManySilent {
    /// Number of silent nodes whose hosts are silent too.
    pub silent: usize,
    /// Number of all nodes that should respond.
    pub nodes: usize,
}

/// While many nodes are silent, one of this many is given up in each period.
const SLOWLY: usize = 10;
/// The same in an overload, to which each replaced task adds.
const SLOWLY_IN_OVERLOAD: usize = 100;
/// Time that silent nodes get in an overload, on top of the grace period.
const PATIENCE_IN_OVERLOAD: Duration = Duration::from_secs(60);
/// Number of grace periods for which a sign of an overload counts.
const SIGNS_LAST: u32 = 4;

impl Sessions {
    /// Records a check by this leader, and returns the time for which it was awake.
    pub fn look(&mut self, now: Timestamp) -> Timestamp {
        let has_stalled = self.awake.look(now, self.period);
        self.now = self.awake.counted(now).max(self.now);
        if has_stalled {
            self.signs.add_stall(self.now);
        }
        self.now
    }

    /// Gives up nodes that were silent for too long. Returns true if something must be written.
    pub fn expire(&mut self, time: Timestamp) -> bool {
        let now = self.look(time);
        if self.queue.is_empty() || self.watch <= time {
            self.watch = time.plus(self.period);
            self.probes_due = true;
            self.signs.forget_before(now.minus(self.grace() * SIGNS_LAST));
        }
        if now < self.gives_up_from() {
            return false;
        }
        let (mut any, mut room) = (false, None);
        while let Some(&(at, node)) = self.queue.first().filter(|(at, _)| *at <= now) {
            let deadline = self.deadline(&node);
            if deadline.is_none_or(|deadline| deadline > now) {
                self.queue.remove(&(at, node));
                self.queue.extend(deadline.map(|deadline| (deadline, node)));
                continue;
            }
            // Reads all nodes, so only when one is overdue.
            let room = room.get_or_insert_with(|| self.may_give_up(now));
            if *room == 0 {
                break;
            }
            self.queue.remove(&(at, node));
            any |= self.end_silence(node, now);
            *room -= usize::from(self.gone.contains_key(&node));
        }
        self.doubts &= room.is_some();
        any
    }

    fn gives_up_from(&self) -> Timestamp {
        self.greeted_until.max(self.doubts_until)
    }

    /// Returns the time of a node's last heartbeat, or else the start of its silence.
    pub(super) fn seen_at(&self, node: &NodeId) -> Option<Timestamp> {
        self.live.get(node).map(|live| live.seen).or_else(|| self.silent_since.get(node).copied())
    }

    /// Records that a node or its host was alive at this time, which is a sign of an overload if the node was about to be
    /// given up.
    pub(super) fn note_sign_of_life(&mut self, node: NodeId, at: Timestamp) {
        if self.seen_at(&node).is_some_and(|seen| at.since(seen) >= self.grace() - self.period) {
            self.signs.add_late(node, self.now);
        }
    }

    /// Returns the signs of an overload, during which silent nodes are given up later and more slowly.
    pub fn overload(&self) -> Option<Overload> {
        self.signs.overload(self.live.len() + self.awaited.len() + self.away.len())
    }

    /// Returns the time at which a node must be checked next; none if it is not expected to respond.
    fn deadline(&self, node: &NodeId) -> Option<Timestamp> {
        let away = self.away.get(node);
        let live = self.live.get(node).map(|live| live.seen.plus(self.grace()));
        let usual = live.or_else(|| self.awaited.get(node).copied()).or(away.copied())?;
        let may_stay = away.is_none_or(|since| since.plus(self.node_down_grace) > self.now);
        // A node whose host answers keeps its tasks anyway. But a new session would add to the load.
        let loses_nothing = live.is_none() && self.stays_until(node).is_some();
        if usual > self.now || !may_stay || loses_nothing || self.overload().is_none() {
            return Some(usual);
        }
        let answered = self.hosts.get(node).filter(|_| live.is_none());
        let answered = answered.map_or(usual, |at| at.plus(self.grace()).max(usual));
        // The overload may be over before.
        Some(answered.plus(PATIENCE_IN_OVERLOAD).min(self.now.plus(self.period)))
    }

    /// Returns how many nodes may be given up now. If many are silent at once, none until another grace period is over,
    /// and few at a time after that.
    fn may_give_up(&mut self, now: Timestamp) -> usize {
        let all = self.count_silent(now);
        let is_most = all.silent > 1 && all.silent * 2 > all.nodes;
        let doubted = std::mem::replace(&mut self.doubts, is_most || are_many(all.silent, all.nodes));
        let is_overload = self.overload().is_some();
        if self.doubts && !doubted && !is_overload {
            self.doubts_until = now.plus(self.grace());
            self.doubt_to_log = Some(all);
            return 0;
        }
        if !self.doubts && !is_overload {
            return usize::MAX;
        }
        self.doubts_until = now.plus(self.period);
        all.nodes.div_ceil(if is_overload { SLOWLY_IN_OVERLOAD } else { SLOWLY })
    }

    /// Counts the silent nodes. Those whose deadline is near count too, because heartbeats arrive at different moments.
    fn count_silent(&self, now: Timestamp) -> ManySilent {
        let soon = now.plus(self.period);
        let live = self.live.iter().map(|(node, live)| (node, live.seen.plus(self.grace())));
        let awaited = self.awaited.iter().map(|(node, until)| (node, *until));
        let away = self.away.keys().filter(|node| !self.awaited.contains_key(*node)).map(|node| (node, now));
        let all: Vec<_> = live.chain(awaited).chain(away).collect();
        let is_silent =
            |(node, until): &&(&NodeId, Timestamp)| *until <= soon && self.stays_until(node).is_none();
        ManySilent { silent: all.iter().filter(is_silent).count(), nodes: all.len() }
    }

    /// Returns the numbers to report to operators, once after many nodes have fallen silent.
    pub fn take_doubt(&mut self) -> Option<ManySilent> {
        self.doubt_to_log.take()
    }

    /// Gives up a node whose time is over, unless its host answers. Returns true if something must be written.
    fn end_silence(&mut self, node: NodeId, now: Timestamp) -> bool {
        let live = self.live.remove(&node);
        if let Some(live) = &live {
            self.silent_since.insert(node, live.seen);
        }
        let silent = live.map(|live| Close { node, session: live.session, reason: CloseReason::Silent });
        let (reason, message) = match silent {
            Some(_) => (Reason::NodeSilent, "heartbeat failure"),
            None if self.awaited.remove(&node).is_some() => {
                (Reason::NodeNotBack, "heartbeat failure: node did not come back")
            }
            None => (Reason::NodeNotBack, "heartbeat failure: the daemon did not come back"),
        };
        self.closes.extend(silent);
        match self.stays_until(&node) {
            Some(until) => {
                self.queue.insert((until, node));
                let is_known = self.away.contains_key(&node);
                self.away.entry(node).or_insert(now);
                !is_known && self.dirty.insert(node)
            }
            None if self.is_replaced(&node) => {
                self.give_up(node, Reason::NodeReplaced, "another node has joined from its host");
                true
            }
            None => {
                self.give_up(node, reason, message);
                true
            }
        }
    }

    pub(super) fn give_up(&mut self, node: NodeId, reason: Reason, message: &'static str) {
        self.awaited.remove(&node);
        self.forget_silence(&node);
        self.gone.insert(node, Gone { reason, message });
        self.dirty.insert(node);
    }

    /// Returns the time for the next call of [`Sessions::expire`].
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let due = self.queue.first().map(|(at, _)| (*at).max(self.gives_up_from()))?;
        Some(self.awake.at(due).min(self.watch))
    }
}
