//! Silence: decides when a silent node is given up.
//!
//! Reads:   the times at which daemons and hosts last responded.
//! Writes:  nothing: [`super`] writes the consequences for nodes.
//! Never:   gives up a node for a silence that may be this leader's own fault.
//! Start:   [`Sessions::expire`].

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::{Close, CloseReason, Gone, Sessions};
use crate::reason::Reason;

/// Most nodes fell silent at once: a fault of this leader, or of its network, is more likely than one of each node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MostSilent {
    /// Number of silent nodes whose hosts are silent too.
    pub silent: usize,
    /// Number of all nodes that should respond.
    pub nodes: usize,
}

/// While most nodes are silent, one of this many is given up in each period.
const SLOWLY: usize = 10;

impl Sessions {
    /// Records a check by this leader, and returns the time for which it was awake.
    pub fn look(&mut self, now: Timestamp) -> Timestamp {
        self.now = self.awake.look(now, self.period).max(self.now);
        self.now
    }

    /// Gives up nodes that were silent for too long. Returns true if something must be written.
    pub fn expire(&mut self, now: Timestamp) -> bool {
        if self.queue.is_empty() || self.watch <= now {
            self.watch = now.plus(self.period);
            self.probes_due = true;
        }
        let now = self.look(now);
        if now < self.gives_up_from() || self.queue.first().is_none_or(|(at, _)| *at > now) {
            return false;
        }
        let mut room = self.may_give_up(now);
        let mut any = false;
        while let Some(&(at, node)) = self.queue.first().filter(|(at, _)| room > 0 && *at <= now) {
            self.queue.remove(&(at, node));
            any |= self.look_at(node, now);
            room -= usize::from(self.gone.contains_key(&node));
        }
        any
    }

    fn gives_up_from(&self) -> Timestamp {
        self.greeted_until.max(self.doubts_until)
    }

    /// Returns how many nodes may be given up now. If most are silent at once, none until another grace period is over,
    /// and few at a time after that.
    fn may_give_up(&mut self, now: Timestamp) -> usize {
        let most = self.most_silent(now);
        let doubted = std::mem::replace(&mut self.doubts, most.is_some());
        match most {
            None => usize::MAX,
            Some(most) if doubted => {
                self.doubts_until = now.plus(self.period);
                most.nodes.div_ceil(SLOWLY)
            }
            Some(most) => {
                self.doubts_until = now.plus(self.grace());
                self.doubt_to_log = Some(most);
                0
            }
        }
    }

    /// Returns the numbers if most nodes are silent. Those whose deadline is near count too, because heartbeats arrive
    /// at different moments.
    fn most_silent(&self, now: Timestamp) -> Option<MostSilent> {
        let soon = now.plus(self.period);
        let live = self.live.iter().map(|(node, live)| (node, live.seen.plus(self.grace())));
        let awaited = self.awaited.iter().map(|(node, until)| (node, *until));
        let away = self.away.keys().filter(|node| !self.awaited.contains_key(*node)).map(|node| (node, now));
        let all: Vec<_> = live.chain(awaited).chain(away).collect();
        let is_silent =
            |(node, until): &&(&NodeId, Timestamp)| *until <= soon && self.stays_until(node).is_none();
        let silent = all.iter().filter(is_silent).count();
        (silent > 1 && silent * 2 > all.len()).then_some(MostSilent { silent, nodes: all.len() })
    }

    /// Returns the numbers to report to operators, once after most nodes have fallen silent.
    pub fn take_doubt(&mut self) -> Option<MostSilent> {
        self.doubt_to_log.take()
    }

    /// Gives up a node if its time is over; otherwise puts it back into the queue.
    fn look_at(&mut self, node: NodeId, now: Timestamp) -> bool {
        let live = self.live.get(&node).map(|live| live.seen.plus(self.grace()));
        match live.or_else(|| self.awaited.get(&node).copied()) {
            Some(deadline) if deadline > now => {
                self.queue.insert((deadline, node));
                return false;
            }
            None if !self.away.contains_key(&node) => return false,
            Some(_) | None => {}
        }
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
