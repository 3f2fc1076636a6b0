//! Timestamps and the [`Clock`] that returns them. Code that makes decisions gets the time as an argument.
//!
//! Files in reading order: `zone.rs`, `slewed_clock.rs`, `schedule.rs`.

pub mod schedule;
pub mod slewed_clock;
pub mod zone;

use std::fmt;
use std::time::Duration;

/// Milliseconds since 1970-01-01T00:00:00Z. Zero means "never".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Time of an event that never happened.
    pub const ZERO: Timestamp = Timestamp(0);
    /// Latest possible time.
    pub const MAX: Timestamp = Timestamp(u64::MAX);

    /// Parses a time with an offset, as in RFC 3339. None for other texts, and before 1970.
    pub fn from_rfc3339(text: &str) -> Option<Timestamp> {
        let at: jiff::Timestamp = text.parse().ok()?;
        u64::try_from(at.as_millisecond()).ok().map(Timestamp)
    }

    /// Returns the milliseconds since 1970.
    pub fn as_millis(self) -> u64 {
        self.0
    }
    /// Returns the time elapsed since `earlier`; zero if that is later.
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
    /// Returns the time `d` later, at most [`Timestamp::MAX`].
    pub fn plus(self, d: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(u64::try_from(d.as_millis()).unwrap_or(u64::MAX)))
    }
    /// Returns the time `d` earlier, at least [`Timestamp::ZERO`].
    pub fn minus(self, d: Duration) -> Timestamp {
        Timestamp(self.0.saturating_sub(u64::try_from(d.as_millis()).unwrap_or(u64::MAX)))
    }
    /// True for [`Timestamp::ZERO`], which means "never".
    pub fn is_zero(self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for Timestamp {
    /// Formats the time as in RFC 3339, in UTC with milliseconds: `2026-11-21T03:41:00.123Z`. The format ends with the year 9999.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = i64::try_from(self.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
        write!(f, "{:.3}", at.unwrap_or(jiff::Timestamp::MAX))
    }
}

/// Returns the time so many seconds after 1970; none after the year 9999.
pub(crate) fn instant(second: u64) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_second(i64::try_from(second).ok()?).ok()
}

/// Returns the date so many days after 1970-01-01; none after the year 9999.
pub(crate) fn date(day: u64) -> Option<jiff::civil::Date> {
    Some(jiff::tz::Offset::UTC.to_datetime(instant(day.checked_mul(86_400)?)?).date())
}

/// Only source of wall-clock time. Implemented in `node` and in the simulator.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time. Never runs backwards within a process.
    fn now(&self) -> Timestamp;

    /// Returns the time of the machine's clock, with all its steps. Only for the dates of certificates.
    fn wall(&self) -> Timestamp {
        self.now()
    }
}

/// Returns a pause that has been doubled `times` times, and is at most `longest`.
pub fn doubled(first: Duration, times: u32, longest: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_rfc3339() {
        assert_eq!(Timestamp(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Timestamp(951_782_400_000).to_string(), "2000-02-29T00:00:00.000Z");
        assert_eq!(Timestamp(1_795_232_523_007).to_string(), "2026-11-21T03:42:03.007Z");
        assert_eq!(Timestamp::MAX.to_string(), "9999-12-30T22:00:00.999Z");
    }

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(Timestamp(5).since(Timestamp(9)), Duration::ZERO);
        assert_eq!(Timestamp::MAX.plus(Duration::from_secs(1)), Timestamp::MAX);
    }
}
