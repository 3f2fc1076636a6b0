//! Decides when the exits of a new service count as its failure. Does no I/O.
//!
//! Docker Swarm ignores `depends_on`, so its stacks order their start by restarting: a program exits until its database is up.
//! Such exits count only from the moment at which the other services of the command have settled.

use std::time::Duration;

use tokio::time::Instant;

/// Number of exits after that moment that are a failure. The managers report the first failure after as many.
const EXITS: u32 = 3;
/// Time after which a single exit is enough, because a task may take minutes to turn unhealthy.
const LONGEST: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Starting,
    /// Its tasks have ended this many times since the others settled.
    Restarting(u32),
    /// It waits for a service that is restarting.
    Held,
    Converged,
    Failed,
}

pub(super) struct StartOrder {
    /// By the position of the service in the command.
    states: Vec<State>,
    /// Time at which the last service converged, or the wait began.
    settled_at: Instant,
}

impl StartOrder {
    pub(super) fn new(count: usize, now: Instant) -> StartOrder {
        StartOrder { states: vec![State::Starting; count], settled_at: now }
    }

    /// Records a success. The other services may have waited for it, so their exits are counted anew.
    pub(super) fn converge(&mut self, at: usize, now: Instant) {
        self.states[at] = State::Converged;
        self.settled_at = now;
        for state in &mut self.states {
            if let State::Restarting(exits) = state {
                *exits = 0;
            }
        }
    }

    pub(super) fn fail(&mut self, at: usize) {
        self.states[at] = State::Failed;
    }

    pub(super) fn hold(&mut self, at: usize) {
        if self.states[at] == State::Starting {
            self.states[at] = State::Held;
        }
    }

    pub(super) fn release(&mut self, at: usize) {
        if self.states[at] == State::Held {
            self.states[at] = State::Starting;
        }
    }

    pub(super) fn is_restarting(&self, at: usize) -> bool {
        matches!(self.states[at], State::Restarting(_))
    }

    /// Records that the tasks of a service keep ending. True if the wait for it continues. `patience`: least time that it gets
    /// after the others have settled.
    pub(super) fn tolerates_exit(&mut self, at: usize, patience: Duration, now: Instant) -> bool {
        let exits = match self.states[at] {
            State::Restarting(exits) => exits + 1,
            State::Starting | State::Held | State::Converged | State::Failed => 0,
        };
        self.states[at] = State::Restarting(exits);
        let waited = now.saturating_duration_since(self.settled_at);
        if self.states.contains(&State::Failed) {
            return false;
        }
        let may_recover = self.states.contains(&State::Converged) && exits < EXITS && waited < LONGEST;
        self.states.contains(&State::Starting) || may_recover || waited < patience
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const API: usize = 0;
    const DB: usize = 1;

    fn seconds(began: Instant, seconds: u64) -> Instant {
        began + Duration::from_secs(seconds)
    }

    #[test]
    fn exits_count_only_after_the_other_services_have_settled() {
        let began = Instant::now();
        let mut order = StartOrder::new(2, began);
        for at in (10..600).step_by(5) {
            assert!(order.tolerates_exit(API, Duration::ZERO, seconds(began, at)));
        }
        order.converge(DB, seconds(began, 600));
        let tolerated =
            [601, 606, 611].map(|at| order.tolerates_exit(API, Duration::ZERO, seconds(began, at)));
        assert_eq!(tolerated, [true, true, false]);
    }

    #[test]
    fn a_service_with_nothing_to_wait_for_fails_at_once() {
        let now = Instant::now();
        assert!(!StartOrder::new(1, now).tolerates_exit(API, Duration::ZERO, now));
        for end in [StartOrder::fail, StartOrder::hold] {
            let mut order = StartOrder::new(2, now);
            end(&mut order, DB);
            assert!(!order.tolerates_exit(API, Duration::ZERO, now));
        }
        let mut order = StartOrder::new(2, now);
        assert!(order.tolerates_exit(API, Duration::ZERO, now));
        assert!(!order.tolerates_exit(DB, Duration::ZERO, now), "all services restart");
    }

    #[test]
    fn slow_failures_are_not_awaited_three_more_times() {
        let began = Instant::now();
        let mut order = StartOrder::new(2, began);
        order.converge(DB, seconds(began, 5));
        assert!(!order.tolerates_exit(API, Duration::ZERO, seconds(began, 300)));
    }

    #[test]
    fn patience_is_counted_from_the_last_success() {
        let (began, patience) = (Instant::now(), Duration::from_secs(60));
        let mut order = StartOrder::new(2, began);
        order.converge(DB, seconds(began, 100));
        for at in 100..160 {
            assert!(order.tolerates_exit(API, patience, seconds(began, at)));
        }
        assert!(!order.tolerates_exit(API, patience, seconds(began, 160)));
    }
}
