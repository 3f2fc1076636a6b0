//! Heartbeat: when a session sends one, and how long it waits for the response.
//!
//! Reads:   the period from the leader; the times of the session's other traffic.
//! Writes:  nothing but its own times.
//! Never:   sleeps; waits without a limit for a leader that does not answer.
//! Start:   [`Schedule::postpone`], [`extended_deadline`].
//!
//! Times are those of a monotonic clock, from any start.

use std::time::Duration;

use crate::backoff::PATIENCE;

/// Shortest timeout of a heartbeat; otherwise it is two periods.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Times of the heartbeats of one session.
#[derive(Debug, Clone)]
pub struct Schedule {
    period: Duration,
    due_at: Duration,
}

impl Schedule {
    /// Starts a session, whose registration counts as a heartbeat.
    pub fn new(period: Duration, now: Duration) -> Self {
        Self { period, due_at: now + period }
    }

    /// Returns the time of the next heartbeat.
    pub fn due_at(&self) -> Duration {
        self.due_at
    }

    /// Delays a heartbeat that is due, because the leader counts a report as one. False if it must be sent now.
    pub fn postpone(&mut self, reported_at: Option<Duration>) -> bool {
        let after_report = reported_at.map_or(self.due_at, |at| at + self.period);
        let is_later = after_report > self.due_at;
        self.due_at = self.due_at.max(after_report);
        is_later
    }

    /// Records that a heartbeat is sent.
    pub fn sent(&mut self, now: Duration) {
        self.due_at = now + self.period;
    }

    /// Takes the period in the response to a heartbeat, from the next one on.
    pub fn confirm_period(&mut self, period: Duration) {
        self.period = period;
    }

    /// Takes a period that the leader has announced. A shorter one applies at once, as the leader may already expect it.
    pub fn change_period(&mut self, period: Duration, now: Duration) {
        self.period = period;
        self.due_at = self.due_at.min(now + period);
    }

    /// Returns the usual time limit for the response to a heartbeat.
    pub fn timeout(&self) -> Duration {
        (self.period * 2).max(MIN_TIMEOUT)
    }
}

/// A heartbeat without a response yet.
#[derive(Debug, Clone, Copy)]
pub struct Unanswered {
    /// Time at which it was sent.
    pub sent_at: Duration,
    /// Time for which the leader may be silent.
    pub timeout: Duration,
    /// Deadline that has just passed.
    pub deadline: Duration,
    /// Time of the last message from the leader, if that is recorded.
    pub received_at: Option<Duration>,
}

/// Returns the next deadline, at most [`PATIENCE`] timeouts after the heartbeat; none if the session ends. A leader that still
/// sends is only busy, and a new session would cost it a handshake and complete sets.
pub fn extended_deadline(call: Unanswered) -> Option<Duration> {
    let after_silence = call.received_at? + call.timeout;
    let last = call.sent_at + call.timeout * PATIENCE;
    Some(after_silence.min(last)).filter(|later| *later > call.deadline)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn a_report_in_the_last_period_counts_as_a_heartbeat() {
        for (reported_at, is_postponed, due_at) in [
            (None, false, 15),
            (Some(3), false, 15),
            (Some(10), false, 15),
            (Some(11), true, 16),
            (Some(15), true, 20),
        ] {
            let mut schedule = Schedule::new(seconds(5), seconds(10));
            assert_eq!(schedule.postpone(reported_at.map(seconds)), is_postponed, "{reported_at:?}");
            assert_eq!(schedule.due_at(), seconds(due_at), "{reported_at:?}");
            assert!(!schedule.postpone(reported_at.map(seconds)), "a report counts once");
        }
    }

    #[test]
    fn a_new_period_never_delays_the_next_heartbeat() {
        for (period, is_announced, next, after_it) in
            [(1, true, 3, 4), (20, true, 5, 25), (1, false, 5, 6), (20, false, 5, 25)]
        {
            let mut schedule = Schedule::new(seconds(5), Duration::ZERO);
            match is_announced {
                true => schedule.change_period(seconds(period), seconds(2)),
                false => schedule.confirm_period(seconds(period)),
            }
            assert_eq!(schedule.due_at(), seconds(next), "{period} {is_announced}");
            schedule.sent(seconds(next));
            assert_eq!(schedule.due_at(), seconds(after_it), "{period} {is_announced}");
        }
    }

    #[test]
    fn the_timeout_is_two_periods_and_at_least_a_second() {
        let timeout = |ms| Schedule::new(Duration::from_millis(ms), Duration::ZERO).timeout().as_millis();
        assert_eq!([100, 500, 5000].map(timeout), [1000, 1000, 10_000]);
    }

    #[test]
    fn a_leader_that_still_sends_gets_up_to_four_timeouts() {
        for (deadline, received_at, next) in [
            (110, None, None),
            (110, Some(95), None),
            (110, Some(100), None),
            (110, Some(107), Some(117)),
            (117, Some(107), None),
            (138, Some(135), Some(140)),
            (140, Some(139), None),
        ] {
            let call = Unanswered {
                sent_at: seconds(100),
                timeout: seconds(10),
                deadline: seconds(deadline),
                received_at: received_at.map(seconds),
            };
            assert_eq!(extended_deadline(call), next.map(seconds), "{call:?}");
        }
    }
}
