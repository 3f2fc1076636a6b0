//! Points in time: relative (`10m` ago), RFC 3339, a date, or seconds since 1970.

use swarm_types::text::duration::{self, Units};
use swarm_types::time::Timestamp;

/// Parses a point in time. A time without an offset is in UTC.
///
/// # Errors
/// Why the text is not a time, as a message for users.
pub fn parse(text: &str, now: Timestamp) -> Result<Timestamp, String> {
    let text = text.trim();
    // Like in Docker, 0 is the year 1970 and not the present.
    if let Ok(ago) = duration::parse(text, Units::Compose)
        && text != "0"
    {
        let ago = u64::try_from(duration::whole_millis(ago).as_millis()).unwrap_or(u64::MAX);
        return Ok(Timestamp(now.0.saturating_sub(ago)));
    }
    if let Some(at) = seconds(text).or_else(|| dated(text)) {
        return Ok(at);
    }
    Err(format!("invalid time `{text}`: use a value such as 10m (ago), 2026-01-02T15:04:05Z or 1700000000"))
}

fn seconds(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let ms: u64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    whole.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(ms).map(Timestamp)
}

/// Parses a date, or a date with a time as in RFC 3339. None for other texts, and before 1970.
pub fn dated(text: &str) -> Option<Timestamp> {
    let utc = if text.contains(':') { format!("{text}Z") } else { format!("{text}T00:00Z") };
    Timestamp::from_rfc3339(text).or_else(|| Timestamp::from_rfc3339(&utc))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times() {
        let now = Timestamp(1_700_000_000_000);
        for (text, ms) in [
            ("10s", 1_699_999_990_000),
            ("1h30m", 1_699_994_600_000),
            ("0", 0),
            ("1700000000", 1_700_000_000_000),
            ("1700000000.25", 1_700_000_000_250),
            ("2023-11-14T22:13:20Z", 1_700_000_000_000),
            ("2023-11-14T23:13:20+01:00", 1_700_000_000_000),
            ("2023-11-14T22:13:20", 1_700_000_000_000),
            ("2023-11-14T22:13", 1_699_999_980_000),
            ("2023-11-14", 1_699_920_000_000),
        ] {
            assert_eq!(parse(text, now), Ok(Timestamp(ms)), "{text}");
        }
        assert!(parse("yesterday", now).is_err() && parse("", now).is_err());
    }
}
