//! Floating: when this node adds, announces and gives up a floating address.
//!
//! Reads:   the node's role for the address; the kernel's state; claims of other machines in the subnet.
//! Writes:  actions for the kernel; the status for the managers.
//! Never:   gives up an address only because no manager responds; adds one that no manager has confirmed since the boot.
//! Start:   [`Tenure::step`].
//!
//! A holder probes its own address every second, and its packets carry its generation. So the older of two holders yields
//! even if it cannot reach a manager. Unlike an announcement, a probe does not redirect the neighbors.

pub mod obstacle;

use std::time::Duration;

use swarm_types::network::floating::{FloatingPart, FloatingRole, FloatingStatus, RENEW_EVERY};

/// Time between two steps while [`Tenure::is_active`], and otherwise.
pub const STEP: Duration = Duration::from_millis(200);
/// See [`STEP`].
pub const IDLE_STEP: Duration = Duration::from_secs(1);

const PROBE_EVERY: Duration = Duration::from_secs(1);
/// Longest time between two announcements. It doubles from [`STEP`] after a takeover, because packets get lost.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(10);
/// Longest time for which a former holder waits for the new one.
const LINGER: Duration = Duration::from_secs(5);
/// Time without a claim after which the other machine no longer has the address.
const RIVAL_GONE: Duration = Duration::from_millis(3500);
/// Time after which two machines with the address are a conflict, and not a move.
const CONFLICT_AFTER: Duration = Duration::from_secs(10);
/// Time after which a holder reports an obstacle, which moves the address. Restarts of a network manager are shorter.
const OBSTACLE_AFTER: Duration = Duration::from_secs(2);

/// A packet which shows that another machine has the address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// MAC address of that machine.
    pub mac: String,
    /// Its generation; 0 if the packet has none, as those of a kernel.
    pub generation: u64,
}

/// What the node has found since the last step.
#[derive(Debug, Clone, Default)]
pub struct Observation {
    /// False while the role is the one that an earlier daemon has stored.
    pub is_confirmed: bool,
    /// True if the kernel has the address.
    pub is_configured: bool,
    /// Claims of other machines.
    pub claims: Vec<Claim>,
    /// Reason why the node cannot serve clients on the address.
    pub obstacle: Option<String>,
}

/// Actions of a step, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Actions {
    /// Add the address, or renew its lifetime.
    pub add: bool,
    /// Remove the address.
    pub remove: bool,
    /// Announce it with this generation.
    pub announce: Option<u64>,
    /// Probe it with this generation; 0 claims nothing.
    pub probe: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum State {
    #[default]
    Absent,
    Held,
    /// The node's role is holder, but a machine with a later generation has the address.
    Yielded,
    /// The node keeps the address until the new holder has it, at most until this time.
    Releasing(Duration),
}

#[derive(Debug, Clone)]
struct Rival {
    mac: String,
    first: Duration,
    last: Duration,
}

/// State of one address on this node. Times are those of a monotonic clock.
#[derive(Debug, Clone, Default)]
pub struct Tenure {
    state: State,
    /// Generation with which this node was the holder last.
    generation: u64,
    /// Lifetime that the kernel has got, and the time of the next renewal.
    lifetime: Duration,
    renew_at: Duration,
    probe_at: Duration,
    announce_at: Duration,
    announce_pause: Duration,
    rival: Option<Rival>,
    obstacle: Option<(Duration, String)>,
}

impl Tenure {
    /// True if the node has the address or wants it, so that it must listen for claims.
    pub fn is_active(&self) -> bool {
        self.state != State::Absent
    }

    /// Decides what to do now.
    pub fn step(&mut self, part: FloatingPart, seen: &Observation, now: Duration) -> Actions {
        self.record(seen, now);
        self.state = match part.role {
            FloatingRole::Holder(generation) => self.as_holder(generation, seen, now),
            // The stored role may be older than the address in the kernel.
            FloatingRole::Former | FloatingRole::Standby if !seen.is_confirmed => return Actions::default(),
            FloatingRole::Former => State::Releasing(now + LINGER),
            FloatingRole::Standby => self.as_standby(seen, now),
        };
        let is_held = self.state == State::Held;
        let is_due = !seen.is_configured || now >= self.renew_at || self.lifetime != part.lifetime;
        let add = (is_held || part.role == FloatingRole::Former) && is_due;
        if add {
            (self.lifetime, self.renew_at) = (part.lifetime, now + RENEW_EVERY);
        }
        let remove = seen.is_configured && matches!(self.state, State::Absent | State::Yielded);
        let mut actions = Actions { add, remove, ..Actions::default() };
        if !part.is_routed {
            self.add_packets(&mut actions, now);
        }
        actions
    }

    fn record(&mut self, seen: &Observation, now: Duration) {
        self.rival.take_if(|rival| now >= rival.last + RIVAL_GONE);
        if let Some(claim) = seen.claims.last() {
            self.rival.get_or_insert_with(|| Rival { mac: claim.mac.clone(), first: now, last: now }).last =
                now;
        }
        let since = self.obstacle.as_ref().map_or(now, |(since, _)| *since);
        self.obstacle = seen.obstacle.clone().map(|text| (since, text));
    }

    fn as_holder(&mut self, generation: u64, seen: &Observation, now: Duration) -> State {
        let is_new = std::mem::replace(&mut self.generation, generation) != generation;
        if let Some(rival) = self.rival.as_mut().filter(|_| is_new) {
            // Each move has its own overlap, so consecutive moves do not count as a conflict.
            rival.first = now;
        }
        if self.state == State::Absent && !seen.is_confirmed && !seen.is_configured {
            return State::Absent;
        }
        let has_yielded = self.state == State::Yielded && !is_new && self.rival.is_some();
        if has_yielded || seen.claims.iter().any(|claim| claim.generation > generation) {
            return State::Yielded;
        }
        let is_contested = seen.claims.iter().any(|claim| claim.generation != 0);
        if is_new && !seen.is_confirmed {
            // The address may have moved while no daemon ran here.
            (self.announce_at, self.announce_pause) = (now + ANNOUNCE_EVERY, ANNOUNCE_EVERY);
        } else if is_new || is_contested || !seen.is_configured {
            (self.announce_at, self.announce_pause) = (now, STEP);
        }
        State::Held
    }

    fn as_standby(&self, seen: &Observation, now: Duration) -> State {
        let is_taken = seen.claims.iter().any(|claim| claim.generation > self.generation);
        match self.state {
            _ if is_taken || !seen.is_configured => State::Absent,
            State::Releasing(until) if now >= until => State::Absent,
            State::Releasing(until) => State::Releasing(until),
            State::Absent | State::Held | State::Yielded => State::Releasing(now + LINGER),
        }
    }

    fn add_packets(&mut self, actions: &mut Actions, now: Duration) {
        let is_held = self.state == State::Held;
        if is_held && now >= self.announce_at {
            actions.announce = Some(self.generation);
            self.announce_at = now + self.announce_pause;
            self.announce_pause = (self.announce_pause * 2).min(ANNOUNCE_EVERY);
        }
        if actions.remove {
            // Makes the new holder announce the address again, because neighbors may have learned it from this node.
            actions.probe = Some(self.generation.max(1));
        } else if (is_held || self.state == State::Yielded) && now >= self.probe_at {
            actions.probe = Some(if is_held { self.generation } else { 0 });
            self.probe_at = now + PROBE_EVERY;
        }
    }

    /// Returns the status for the managers; none if there is nothing to report. `is_configured`: after the last actions.
    pub fn status(&self, is_configured: bool, now: Duration) -> Option<FloatingStatus> {
        let obstacle =
            self.obstacle.as_ref().filter(|(since, _)| !self.is_active() || now >= *since + OBSTACLE_AFTER);
        let rival = self
            .rival
            .as_ref()
            .filter(|rival| self.is_active() && rival.last >= rival.first + CONFLICT_AFTER);
        let status = FloatingStatus {
            is_held: is_configured && self.state == State::Held,
            is_releasing: matches!(self.state, State::Releasing(_)),
            obstacle: obstacle.map(|(_, text)| text.clone()).unwrap_or_default(),
            conflict: rival.map(|rival| rival.mac.clone()).unwrap_or_default(),
        };
        (status != FloatingStatus::default()).then_some(status)
    }
}

#[cfg(test)]
mod tests;
