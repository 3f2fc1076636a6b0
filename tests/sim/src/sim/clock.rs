//! Clock of a simulated machine: has an offset, is set now and then, and is read like the shipped daemon reads
//! it.

use std::time::Duration;

use swarm_types::time::{Timestamp, slewed_clock};

/// Time at which all simulations begin.
pub const START: u64 = 1_800_000_000_000;

/// Clock of one machine.
#[derive(Debug, Default)]
pub struct Clock {
    /// Offset in milliseconds.
    pub offset_ms: i64,
    /// Last value that the running process read, since 1970, and the true time then.
    last: Option<(Duration, u64)>,
}

impl Clock {
    /// Returns the time that a process on the machine reads at the true time `now_ms` since the start.
    pub fn read(&mut self, now_ms: u64) -> Timestamp {
        let wall = Duration::from_millis((START + now_ms).saturating_add_signed(self.offset_ms));
        let shown = self.last.map_or(wall, |(shown, then)| {
            slewed_clock::next(shown, Duration::from_millis(now_ms.saturating_sub(then)), wall)
        });
        self.last = Some((shown, now_ms));
        Timestamp::ZERO.plus(shown)
    }
    /// Another process starts, which has read nothing yet.
    pub fn restart(&mut self) {
        self.last = None;
    }
}
