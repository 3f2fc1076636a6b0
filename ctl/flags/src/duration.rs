//! Parses durations, and rounds them up to whole milliseconds.

use std::time::Duration;

use swarm_types::text::duration::{self, Units};

use super::decimal::refused;

/// Parses a duration that is not zero, and may have days and weeks.
pub fn parse_long(text: &str) -> Result<Duration, String> {
    match parse_with_days(text)? {
        Duration::ZERO => Err("expected more than 0s".into()),
        time => Ok(time),
    }
}

/// Parses a duration that may have days and weeks.
pub(crate) fn parse_with_days(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text, Units::Compose).map(duration::whole_millis);
    time.map_err(|why| refused(text, why, "a duration: use a value such as 3d or 1h30m"))
}

/// Parses a duration in the format of Go.
pub fn parse(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text, Units::Go).map(duration::whole_millis);
    time.map_err(|why| refused(text, why, "a duration: use a value such as 1h5m30s or 500ms"))
}
