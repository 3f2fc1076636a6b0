//! The only module that reads the wall clock.

use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use swarm_types::time::{Clock, Timestamp, slewed_clock};

/// The machine's clock. Sudden changes are spread over time, see [`slewed_clock`].
pub struct SystemClock {
    last: Mutex<Reading>,
}

#[derive(Debug, Clone, Copy)]
struct Reading {
    /// Time since 1970 that was returned last.
    shown: Duration,
    at: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        SystemClock { last: Mutex::new(Reading { shown: wall(), at: Instant::now() }) }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        let mut last = self.last.lock().expect("no code panics while it holds the reading");
        let at = Instant::now();
        *last = Reading { shown: slewed_clock::next(last.shown, at - last.at, wall()), at };
        Timestamp::ZERO.plus(last.shown)
    }

    fn wall(&self) -> Timestamp {
        Timestamp::ZERO.plus(wall())
    }
}

fn wall() -> Duration {
    #[allow(clippy::disallowed_methods)]
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goes_with_the_machine() {
        let clock = SystemClock::default();
        let first = clock.now();
        assert!(clock.now() >= first);
        assert!(clock.wall().since(first) < Duration::from_secs(60));
    }
}
