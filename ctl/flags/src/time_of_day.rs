//! Times of day, such as `14:02`, and dates, as the user's clock shows them.

use swarm_types::time::Timestamp;
use swarm_types::time::zone::TimeZone;

use crate::since;

/// Returns the second of the day for `14:02` or `14:02:30`; none for any other text.
pub fn parse(text: &str) -> Option<u64> {
    let number = |part: &str, end: u64| {
        let is_short = part.len() <= 2 && part.bytes().all(|byte| byte.is_ascii_digit());
        part.parse::<u64>().ok().filter(|number| is_short && *number < end)
    };
    let (hour, minute, second) = match *text.trim().split(':').collect::<Vec<_>>() {
        [hour, minute] => (hour, minute, "0"),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    Some(number(hour, 24)? * 3600 + number(minute, 60)? * 60 + number(second, 60)?)
}

/// Returns the end of the last such second, so that a time which a list shows without milliseconds is not later.
pub fn last(second_of_day: u64, zone: &TimeZone, now: Timestamp) -> Result<Timestamp, String> {
    let start = zone.last_shown(second_of_day, now);
    let missing =
        || "this time of day has not occurred recently: add the date, as in 2026-01-02T15:04:05Z".to_owned();
    start.map(|start| Timestamp(start.0 + 999)).ok_or_else(missing)
}

/// Returns the end of the second that a date without an offset means, such as `2026-12-26 15:25:55 CET` or `2026-12-26T15:25`;
/// none for any other text. Of two such seconds, at the end of summer time, it is the earlier unless the text names the zone.
pub fn dated(text: &str, zone: &TimeZone) -> Option<Result<Timestamp, String>> {
    let (date, rest) = text.trim().split_at_checked(10)?;
    let mut words = rest.strip_prefix('T').unwrap_or(rest).split_whitespace();
    let second = words.next().map_or(Some(0), parse)?;
    let abbreviation = words.collect::<Vec<_>>().join(" ").to_uppercase();
    let as_utc = since::parse(&format!("{date}T00:00:00Z"), Timestamp::ZERO).ok()?.0 + second * 1000;
    let utc = TimeZone::default();
    let zone = if abbreviation == "UTC" { &utc } else { zone };
    let local = utc.format(Timestamp(as_utc)).replace("UTC", &abbreviation);
    let is_it = |at: &Timestamp| match abbreviation.is_empty() {
        true => zone.format(*at).starts_with(&local),
        false => zone.format(*at) == local,
    };
    // Zones differ from UTC by quarters of an hour, and by at most 14 hours.
    let mut candidates =
        (0..=112).map(|quarter| Timestamp((as_utc + quarter * 900_000).saturating_sub(14 * 3_600_000)));
    let missing = || {
        format!(
            "`{text}` is not a time in this machine's time zone: add the offset, as in 2026-01-02T15:04:05+01:00"
        )
    };
    Some(candidates.find(is_it).map(|start| Timestamp(start.0 + 999)).ok_or_else(missing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_printed_time_is_read_again() {
        for name in ["UTC", "Europe/Berlin", "Asia/Kathmandu", "Pacific/Kiritimati", "America/Sao_Paulo"] {
            let zone = TimeZone::parse(name).unwrap();
            // Around the end of summer time in Europe.
            for at in (1_792_880_000_000..1_792_900_000_000).step_by(997_000) {
                let printed = zone.format(Timestamp(at));
                assert_eq!(dated(&printed, &zone), Some(Ok(Timestamp(at + 999))), "{printed}");
            }
        }
    }

    #[test]
    fn a_date_without_an_offset_is_local() {
        let berlin = TimeZone::parse("Europe/Berlin").unwrap();
        let read = |text| dated(text, &berlin).map(|at| at.map_or("refused".to_owned(), |at| at.to_string()));
        for (text, expected) in [
            ("2026-12-26T15:25", "2026-12-26T14:25:00.999Z"),
            ("2026-12-26", "2026-12-25T23:00:00.999Z"),
            ("2026-12-26 15:25:55 utc", "2026-12-26T15:25:55.999Z"),
            ("2026-10-25 02:30", "2026-10-25T00:30:00.999Z"),
            ("2026-03-29 02:30", "refused"),
            ("2026-12-26 15:25:55 EST", "refused"),
        ] {
            assert_eq!(read(text).as_deref(), Some(expected), "{text}");
        }
        assert_eq!(["2026-12-26T15:25:55Z", "1700000000", "24h"].map(read), [None, None, None]);
    }

    #[test]
    fn only_hours_minutes_and_seconds_are_read() {
        assert_eq!(["14:02", "9:05:07", "23:59:59"].map(parse), [Some(50_520), Some(32_707), Some(86_399)]);
        for text in
            ["", "14", "24:00", "1:60", "1:2:60", "1:2:3:4", "+1:02", "14:", "24h", "2026-01-02T15:04"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn the_last_such_time_is_meant() {
        let berlin = TimeZone::parse("Europe/Berlin").unwrap();
        for (text, now, expected) in [
            ("14:02", "2026-12-26T13:02:00Z", "2026-12-26T13:02:00.999Z"),
            ("14:02", "2026-12-26T13:01:59Z", "2026-12-25T13:02:00.999Z"),
            ("00:10", "2026-12-26T23:30:00Z", "2026-12-26T23:10:00.999Z"),
            // The clocks skip from 02:00 to 03:00.
            ("02:30", "2026-03-29T10:00:00Z", "2026-03-28T01:30:00.999Z"),
            ("01:30", "2026-03-29T10:00:00Z", "2026-03-29T00:30:00.999Z"),
            // They return from 03:00 to 02:00.
            ("02:30", "2026-10-25T01:10:00Z", "2026-10-25T00:30:00.999Z"),
            ("02:30", "2026-10-25T10:00:00Z", "2026-10-25T01:30:00.999Z"),
        ] {
            let now = since::parse(now, Timestamp::ZERO).unwrap();
            assert_eq!(
                last(parse(text).unwrap(), &berlin, now).unwrap().to_string(),
                expected,
                "{text} at {now}"
            );
        }
    }

    #[test]
    fn every_second_of_the_last_day_is_found_again() {
        let now = Timestamp(1_700_000_000_000);
        for back in (0..86_400_u64).step_by(997) {
            let second = (now.0 / 1000 - back) % 86_400;
            let text = format!("{:02}:{:02}:{:02}", second / 3600, second / 60 % 60, second % 60);
            let found = last(parse(&text).unwrap(), &TimeZone::default(), now);
            assert_eq!(found, Ok(Timestamp(now.0 - back * 1000 + 999)), "{text}");
        }
    }
}
