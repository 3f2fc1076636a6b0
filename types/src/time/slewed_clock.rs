//! A clock that follows the machine's clock without its steps.
//!
//! Heartbeats and delays are measured with it, and a step of the machine's clock must not make a live node look silent.
//! It never runs backwards and never stops. A clock that stopped would delay every timer until the machine's clock has
//! caught up: by a hundred days after a step of a hundred days forward and back.

use std::time::Duration;

/// Steps forward by more than this are adopted at once: the machine's clock was wrong before (no battery at boot, or
/// suspended). All other steps are corrected gradually.
const JUMP: Duration = Duration::from_secs(60);
/// Part of the elapsed time by which the clock is corrected: one tenth.
const SLEW: u32 = 10;

/// Returns the time that follows `shown` after `gone` has elapsed, while the machine's clock shows `wall`; both
/// since 1970. Finer than a timestamp, because the correction between two calls may be less than a millisecond.
pub fn next(shown: Duration, gone: Duration, wall: Duration) -> Duration {
    let even = shown + gone;
    let (ahead, behind) = (wall.saturating_sub(even), even.saturating_sub(wall));
    if ahead > JUMP { wall } else { even + ahead.min(gone / SLEW) - behind.min(gone / SLEW) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(shown: u64, gone: u64, wall: u64) -> u128 {
        let [shown, gone, wall] = [shown, gone, wall].map(Duration::from_millis);
        next(shown, gone, wall).as_millis()
    }

    #[test]
    fn goes_with_the_machine() {
        assert_eq!(after(1000, 50, 1050), 1050);
    }

    #[test]
    fn steps_are_made_up_for_slowly() {
        assert_eq!(after(1000, 1000, 12_000), 2100, "ten seconds ahead");
        assert_eq!(after(100_000, 1000, 91_000), 100_900, "ten seconds back");
        assert_eq!(after(1000, 1000, 2003), 2003, "what is small is made up for at once");
        let ms = Duration::from_millis(1);
        let often = (0..1000).fold(Duration::from_secs(1), |shown, _| next(shown, ms, shown + ms * 9000));
        assert_eq!(often.as_millis(), 2100, "as much for who looks often");
    }

    #[test]
    fn a_clock_that_was_wrong_is_not_believed() {
        assert_eq!(after(1000, 1000, 10_000_000), 10_000_000, "it had been set at last");
        assert_eq!(after(10_000_000, 1000, 1000), 10_000_900, "set back by hours: time goes on");
    }
}
