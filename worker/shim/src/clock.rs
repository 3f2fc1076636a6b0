//! Clock of the supervisor. No other code of this program reads the time.
//!
//! The supervisor is a separate program, so no caller can pass a `Clock` to it. It records the times of log
//! lines and of the container's end; only a lease makes it decide by time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};

/// Returns the current time in nanoseconds since 1970.
#[allow(clippy::disallowed_methods, reason = "a program of its own: nobody can hand it a clock")]
pub fn now_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the current time in milliseconds since 1970.
pub fn now_ms() -> u64 {
    now_ns() / 1_000_000
}

/// Returns the time since the boot (`CLOCK_BOOTTIME`). It is never set, and goes on while the machine is suspended.
pub fn since_boot() -> Duration {
    clock_gettime(ClockId::CLOCK_BOOTTIME).expect("Linux has this clock since 2.6.39").into()
}
