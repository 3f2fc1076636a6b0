//! Takeover: how a new leader treats nodes that have no session with it yet.
//!
//! Reads:   nodes.
//! Writes:  nothing: [`super`] writes the consequences for nodes.
//! Never:   sets a node to Down while others are still returning.
//! Start:   [`Sessions::new`], [`Sessions::succeed`].

use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::node::{NodeReason, NodeState};
use swarm_types::time::Timestamp;

use super::Sessions;
use super::awake::Awake;
use crate::control_loop::ControlLoop;
use crate::node::dispatcher::size;
use crate::store::View;

/// Time that nodes get to find a new leader, on top of the usual grace period.
const FIND_LEADER: Duration = Duration::from_secs(1);
/// Minimum of both together, however short the usual grace period is.
const LEAST_TO_FIND: Duration = Duration::from_secs(5);
/// While nodes return to a new leader, none is given up until this time has passed without another return …
const GREETING_PAUSE: Duration = Duration::from_millis(250);
/// … but for no longer than this after the election.
const LONGEST_GREETING: Duration = Duration::from_secs(30);
/// In a large cluster the pause is a heartbeat period, and the longest time is this many grace periods.
const LARGE_GREETING: u32 = 6;

impl Sessions {
    /// Creates the sessions of a new leader: no node has responded yet, and all get time to do so.
    pub fn new(view: &View, now: Timestamp) -> Sessions {
        let mut sessions = Sessions::restore(view);
        let longest = if sessions.is_large { sessions.grace() * LARGE_GREETING } else { Duration::ZERO };
        sessions.greets_until = now.plus(longest.max(LONGEST_GREETING));
        (sessions.awake, sessions.now) = (Awake::since(now), now);
        sessions.watch = now.plus(sessions.period);
        let until = now.plus((sessions.grace() + FIND_LEADER).max(LEAST_TO_FIND));
        for node in view.nodes().filter(|node| node.status.state != NodeState::Down) {
            sessions.awaited.insert(node.id, until);
            sessions.queue.insert((until, node.id));
            sessions.silent_since.insert(node.id, now);
            // The daemon was silent before: the time for which its tasks stay does not begin again.
            if node.status.reason == NodeReason::DaemonSilent {
                sessions.away.insert(node.id, node.status.since);
                sessions.silent_since.insert(node.id, node.status.since.minus(sessions.grace()));
            }
        }
        sessions
    }

    /// Shortens the time for the former leader's node to return; `last_contact` is the time of its last message to the
    /// managers. Its agent runs in the same daemon: a host that lost its power gets no second grace period just because
    /// it led.
    pub fn succeed(&mut self, former: NodeId, last_contact: Timestamp, now: Timestamp) {
        let sooner = last_contact.plus(self.grace());
        if sooner < now.plus(FIND_LEADER) {
            // Such a long silence has another cause than the failure of one leader: the managers could not reach each
            // other.
            return;
        }
        self.holders.insert(former, super::holder::Watch::overdue(now));
        // Only the daemon may have failed. Its host is first probed at `watch`, and needs time to answer.
        let sooner = sooner.max(self.watch.plus(self.period / 2));
        if let Some(until) = self.awaited.get_mut(&former).filter(|until| **until > sooner) {
            *until = sooner;
            self.queue.insert((sooner, former));
        }
    }

    /// Adjusts the heartbeat period to the number of nodes. Must be called after each commit.
    pub fn follow_size(&mut self, view: &View, now: Timestamp) {
        let was_large = std::mem::replace(&mut self.is_large, size::is_large(view));
        if was_large || self.is_large {
            self.set_period(size::heartbeat_period(view), now);
        }
    }

    /// Records that an awaited node has returned: thousands of them do not all return at once.
    pub(super) fn greet(&mut self, now: Timestamp) {
        if now < self.greets_until {
            self.greeted_until = now.plus(if self.is_large { self.period } else { GREETING_PAUSE });
        }
    }
}
