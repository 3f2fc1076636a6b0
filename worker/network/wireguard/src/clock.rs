//! The timer thread: handshakes, keepalives, the end of sessions.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::poll::PollTimeout;

use crate::peer::Entry;
use crate::shared::Shared;
use crate::table::{Table, Wanted};

/// Interval of the timer in milliseconds.
const TICK_MS: u8 = 100;
/// Interval of the timers of sessions, which count in seconds. Their cost grows with the number of peers.
const TIMERS: Duration = Duration::from_millis(500);
/// Number of handshakes that may begin at once although no packet waits for them, and the time between further ones.
const BURST: u32 = 16;
const SPACING: Duration = Duration::from_millis(200);

/// Limits the rate of handshakes that no packet waits for. Without it, busy nodes repeat their handshakes with all peers
/// faster than these can answer, and each repetition makes the earlier answers useless.
pub(crate) struct Pace {
    /// Time at which the whole burst is available again.
    rested_at: Instant,
    /// Time at which the timers of sessions run next.
    timers_at: Instant,
}

impl Pace {
    pub(crate) fn new(now: Instant) -> Pace {
        Pace { rested_at: now, timers_at: now }
    }

    fn take(&mut self, now: Instant) -> bool {
        let rested_at = self.rested_at.max(now) + SPACING;
        let is_allowed = rested_at <= now + SPACING * BURST;
        if is_allowed {
            self.rested_at = rested_at;
        }
        is_allowed
    }
}

/// Runs the timers of all peers. The handshakes that have been due for longest begin first.
pub(crate) fn tick(shared: &Shared, table: &Table, pace: &mut Pace, now: Instant) {
    if pace.timers_at <= now {
        pace.timers_at = now + TIMERS;
        table.entries.iter().for_each(|entry| entry.tick(now, &shared.socket, &shared.count));
    }
    let due = table.entries.iter().filter_map(|entry| Some((entry.due_since(now)?, entry)));
    let mut due: Vec<(Instant, &Entry)> = due.collect();
    due.sort_by_key(|(since, _)| *since);
    for (_, entry) in due {
        if entry.has_waiting() || pace.take(now) {
            entry.try_when_due(now, &shared.socket, &shared.count);
        }
    }
}

/// Runs until the tunnel stops.
pub(crate) fn run(shared: &Arc<Shared>, wanted: &Mutex<Wanted>) -> io::Result<()> {
    let mut pace = Pace::new(Instant::now());
    loop {
        shared.wait(&shared.hurry, PollTimeout::from(TICK_MS))?;
        if shared.stops.load(std::sync::atomic::Ordering::Acquire) {
            return Ok(());
        }
        // usually fails, because there is no event to read
        let _ = shared.hurry.read();
        let now = Instant::now();
        let table = shared.table.load_full();
        for own in &table.own {
            own.limiter.reset_count();
        }
        tick(shared, &table, &mut pace, now);
        if table.has_expired(now) {
            let mut wanted = wanted.lock().unwrap_or_else(PoisonError::into_inner);
            let fresh = wanted.table(&shared.table.load(), now);
            shared.table.store(Arc::new(fresh));
        }
    }
}
