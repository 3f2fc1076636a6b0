//! [`Schedule`]: the times at which something is done again and again, as in crontab(5), in a time zone.

mod field;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod words;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::text::duration::{self, Units};
use crate::time::Timestamp;
use crate::time::zone::TimeZone;
use field::Fields;

/// Any day, for the check that a schedule has a time at all: 2026-01-01.
const SOME_DAY: Timestamp = Timestamp(1_767_225_600_000);

/// Words for usual schedules, with their fields.
const WORDS: [(&str, &str); 4] =
    [("hourly", "0 * * * *"), ("daily", "0 3 * * *"), ("weekly", "0 3 * * 0"), ("monthly", "0 3 1 * *")];
/// Other words of crontab(5). They are stored as their fields, which all releases read.
const ALIASES: [(&str, &str); 3] =
    [("midnight", "0 0 * * *"), ("yearly", "0 3 1 1 *"), ("annually", "0 3 1 1 *")];

/// Times at which something is done.
#[derive(Debug, Clone)]
pub struct Schedule {
    /// Text without the zone.
    text: String,
    zone: TimeZone,
    times: Arc<Times>,
}

#[derive(Debug)]
enum Times {
    Fields(Fields),
    /// Multiples of so many seconds since 1970.
    Every(u64),
}

impl PartialEq for Schedule {
    fn eq(&self, other: &Schedule) -> bool {
        self.text == other.text && self.zone.name() == other.zone.name()
    }
}

impl Eq for Schedule {}

impl Schedule {
    /// Parses `hourly`, `daily` (at 03:00), `weekly`, `monthly`, `yearly`, `midnight`, `@every DURATION`, the five fields of a
    /// line of crontab(5), or six with the seconds first. The zone is UTC unless the text begins with `CRON_TZ=ZONE`.
    ///
    /// # Errors
    /// The text is none of these, or names a date that does not exist. The error is a message for the user.
    pub fn parse(text: &str) -> Result<Schedule, String> {
        let (zone, text) = split_zone(text)?;
        Schedule::parse_times(&text, zone.unwrap_or_default())
    }

    /// Does the same as [`Schedule::parse`] with another default zone. `@daily`, `@weekly`, `@monthly` and `@yearly` are at
    /// midnight, as cron has them.
    ///
    /// # Errors
    /// Same as [`Schedule::parse`].
    pub fn parse_as_cron(text: &str, default: &TimeZone) -> Result<Schedule, String> {
        let (zone, text) = split_zone(text)?;
        let text = match text.as_str() {
            "@daily" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            other => other,
        };
        Schedule::parse_times(text, zone.unwrap_or_else(|| default.clone()))
    }

    fn parse_times(text: &str, zone: TimeZone) -> Result<Schedule, String> {
        if let Some(period) = text.strip_prefix("@every ") {
            let is_whole = |period: &Duration| !period.is_zero() && period.subsec_nanos() == 0;
            let time = duration::parse(period, Units::Compose).ok().filter(is_whole);
            let time = time.ok_or_else(|| {
                format!(
                    "schedule `{text}`: use a duration in whole seconds, as in `@every 1h30m` or `@every 2d`"
                )
            })?;
            // Releases do not read days and weeks.
            let text = match duration::parse(period, Units::Go) {
                Ok(_) => text.to_owned(),
                Err(_) => format!("@every {}", duration::format(time)),
            };
            return Ok(Schedule { text, zone, times: Arc::new(Times::Every(time.as_secs())) });
        }
        let word = text.strip_prefix('@').unwrap_or(text);
        let known = WORDS.iter().find(|(name, _)| *name == word);
        let text = ALIASES.iter().find(|(name, _)| *name == word).map_or(text, |(_, fields)| *fields);
        let line = known.map_or(text, |(_, fields)| *fields);
        let Some(fields) = six_fields(line).map(field::plain) else {
            return Err(format!(
                "invalid schedule `{text}`: use hourly, daily, weekly, monthly, or five fields as in `30 \
                 2 * * *` (minute, hour, day, month, day of the week)"
            ));
        };
        let times = Arc::new(Times::Fields(Fields::parse(fields.each_ref().map(String::as_str))?));
        let given = fields[6 - line.split(' ').count()..].join(" ");
        let schedule = Schedule { text: known.map_or(given, |(name, _)| (*name).to_owned()), zone, times };
        match schedule.next(SOME_DAY) {
            Timestamp::MAX => Err(format!("schedule `{text}`: there is no such day")),
            _ => Ok(schedule),
        }
    }

    /// Returns the zone of the times.
    pub fn zone(&self) -> &TimeZone {
        &self.zone
    }

    /// Returns the same local times in another zone.
    #[must_use]
    pub fn in_zone(self, zone: TimeZone) -> Schedule {
        Schedule { zone, ..self }
    }

    /// Returns the first time after `after`; [`Timestamp::MAX`] if there is none.
    ///
    /// A fixed time that the clocks skip is due at the first moment after it, and one that they repeat only the first time.
    /// A line with `*` for the hour or the minute follows real time.
    pub fn next(&self, after: Timestamp) -> Timestamp {
        let after = after.0 / 1000;
        let second = match &*self.times {
            Times::Every(period) => (after / period + 1).checked_mul(*period),
            Times::Fields(fields) => self.next_second(fields, after),
        };
        second.map_or(Timestamp::MAX, |second| Timestamp(second.saturating_mul(1000)))
    }

    fn next_second(&self, fields: &Fields, after: u64) -> Option<u64> {
        let mut from = after + 1;
        let fixed = match fields.is_fixed() {
            true => Some(fields.first_from(self.zone.latest_local(after) + 1)?),
            false => None,
        };
        // One round for each period with the same offset.
        loop {
            let local = fixed.or_else(|| fields.first_from(self.zone.local(from)))?;
            let second = local.saturating_add_signed(-self.zone.offset(from)).max(from);
            match self.zone.next_transition(from) {
                Some(transition) if transition <= second => from = transition,
                _ => return Some(second),
            }
        }
    }

    /// Returns the last time after `after` and up to `until`. Bisects, so the number of times between them does not matter.
    pub fn last(&self, after: Timestamp, until: Timestamp) -> Option<Timestamp> {
        let mut found = Some(self.next(after)).filter(|first| *first <= until)?;
        // No time is after `end` and up to `until`.
        let mut end = until;
        while self.next(found) <= end && found < end {
            let middle = Timestamp(found.0.midpoint(end.0));
            match self.next(middle) {
                later if later <= end => found = later,
                _ => end = middle,
            }
        }
        Some(found)
    }

    /// Returns the schedule in words: `at 02:30 from Monday to Friday (Europe/Berlin)`.
    pub fn in_words(&self) -> String {
        match &*self.times {
            Times::Every(period) => format!("every {}", duration::format(Duration::from_secs(*period))),
            Times::Fields(fields) => format!("{} ({})", words::of(fields), self.zone.name()),
        }
    }

    /// Returns a warning if the schedule is valid, but probably not what its author meant.
    pub fn warning(&self) -> Option<String> {
        let fields = six_fields(&self.text).filter(|_| matches!(*self.times, Times::Fields(_)))?;
        let is_shifted = self.text.split(' ').count() == 6
            && fields[2] == "*"
            && fields[1].parse::<u8>().is_ok_and(|n| n > 0);
        let why = match field::with_idle_step(fields) {
            Some(name) => format!(
                "a step cannot exceed the range of its field ({name}); use @every for longer intervals"
            ),
            None if is_shifted => "with six fields, the first is seconds".to_owned(),
            None => return None,
        };
        Some(format!("schedule `{}` runs {}: {why}", self.text, self.in_words()))
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.zone.is_utc() {
            write!(f, "CRON_TZ={} ", self.zone.name())?;
        }
        f.write_str(&self.text)
    }
}

/// Splits a line of five or six fields, and adds the seconds if they are missing.
fn six_fields(line: &str) -> Option<[&str; 6]> {
    let mut fields: Vec<&str> = line.split(' ').collect();
    if fields.len() == 5 {
        fields.insert(0, "0");
    }
    fields.try_into().ok()
}

/// Returns the zone with which a text begins, and the rest in lower case with single spaces.
fn split_zone(text: &str) -> Result<(Option<TimeZone>, String), String> {
    let mut words = text.split_whitespace().peekable();
    let is_key = |key: &str| key.eq_ignore_ascii_case("cron_tz") || key.eq_ignore_ascii_case("tz");
    let first = words.next_if(|word| word.split_once('=').is_some_and(|(key, _)| is_key(key)));
    let zone = first.and_then(|word| word.split_once('=')).map(|(_, name)| TimeZone::parse(name));
    Ok((zone.transpose()?, words.collect::<Vec<_>>().join(" ").to_ascii_lowercase()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// 2026-12-23, a Wednesday, at 12:34.
    const NOW: Timestamp = Timestamp(1_798_029_240_000);

    fn next(text: &str) -> String {
        Schedule::parse(text).unwrap().next(NOW).to_string().chars().take(16).collect()
    }

    #[test]
    fn the_next_time_is_that_of_crontab() {
        assert_eq!(NOW.to_string(), "2026-12-23T12:34:00.000Z");
        let table = [
            ("hourly", "2026-12-23T13:00"),
            ("@Daily", "2026-12-24T03:00"),
            ("weekly", "2026-12-27T03:00"),
            ("monthly", "2027-01-01T03:00"),
            ("@midnight", "2026-12-24T00:00"),
            ("@yearly", "2027-01-01T03:00"),
            ("annually", "2027-01-01T03:00"),
            ("34 12 * * *", "2026-12-24T12:34"),
            ("35 12 * * *", "2026-12-23T12:35"),
            ("*/20  * * * *", "2026-12-23T12:40"),
            ("5/20 * * * *", "2026-12-23T12:45"),
            ("0 2 * * MON-FRI", "2026-12-24T02:00"),
            ("0 2 * * 7", "2026-12-27T02:00"),
            ("0 0 1 * sat", "2026-12-26T00:00"),
            ("0 0 29 feb *", "2028-02-29T00:00"),
            ("0 0 L * *", "2026-12-31T00:00"),
            ("0 0 ? * friL", "2026-12-25T00:00"),
            ("0 0 * * fri#2", "2027-01-08T00:00"),
            ("30 34 12 * * *", "2026-12-23T12:34"),
            ("@every 2h", "2026-12-23T14:00"),
            ("CRON_TZ=europe/berlin daily", "2026-12-24T02:00"),
        ];
        for (text, expected) in table {
            assert_eq!(next(text), expected, "{text}");
        }
    }

    #[test]
    fn a_wrong_schedule_names_the_field() {
        let why = |text: &str| Schedule::parse(text).unwrap_err();
        assert!(why("often").starts_with("invalid schedule `often`"), "{}", why("often"));
        assert!(why("").contains("use hourly"));
        assert!(why("CRON_TZ=Asia/Tokio 0 3 * * *").starts_with("unknown time zone `Asia/Tokio`"));
        assert!(
            why("0 0 * * fri#6").starts_with("day of the week") && why("0 0 * * l").starts_with("day of")
        );
        assert!(why("@every 10ms").contains("whole seconds") && why("60 * * * * *").starts_with("second"));
        assert_eq!(why("0 24 * * *"), "hour `24`: use numbers from 0 to 23, as in `1,15`, `1-5` or `*/2`");
        assert!(why("*/0 * * * *").starts_with("minute"));
        assert!(why("5-1 * * * *").starts_with("minute") && why("+5 * * * *").starts_with("minute"));
        assert_eq!(why("0 0 31 2 *"), "schedule `0 0 31 2 *`: there is no such day");
    }

    #[test]
    fn newer_forms_are_stored_as_releases_read_them() {
        for (text, stored) in [
            ("0 9 * * sat-sun", "0 9 * * 6,0"),
            ("0 9 * * mon-sun", "0 9 * * 1,2,3,4,5,6,0"),
            ("0 9 * * 7-1", "0 9 * * 0,1"),
            ("0 22-6/4 * nov-January *", "0 22,2,6 * 11,12,1 *"),
            ("5 0 9 * April Monday-friday,sunday#2", "5 0 9 * apr mon-fri,sun#2"),
            ("@every 1d", "@every 24h0m0s"),
            ("@every 90m", "@every 90m"),
        ] {
            assert_eq!(Schedule::parse(text).unwrap().to_string(), stored);
        }
        assert!(Schedule::parse("50-10 * * * *").unwrap_err().ends_with("write `50-59,0-10`"));
    }

    #[test]
    fn likely_mistakes_get_a_warning() {
        let warning = |text: &str| Schedule::parse(text).unwrap().warning().unwrap_or_default();
        assert!(warning("0 9 * * * *").ends_with("with six fields, the first is seconds"));
        assert!(warning("*/90 * * * *").contains("(minute); use @every"));
        for text in [
            "daily",
            "9 * * * *",
            "*/60 * * * *",
            "0 0 * * * *",
            "*/10 * * * * *",
            "0 30 2 * * *",
            "@every 90m",
        ] {
            assert_eq!(warning(text), "", "{text}");
        }
    }

    #[test]
    fn what_is_printed_is_read_again() {
        for text in ["daily", "@hourly", "@yearly", "30 2 * * 1-5", "TZ=Asia/Tokyo @every 90s"] {
            let schedule = Schedule::parse(text).unwrap();
            assert_eq!(Schedule::parse(&schedule.to_string()).as_ref(), Ok(&schedule));
        }
    }

    /// Returns the next three times from a minute before a transition on, in minutes after it.
    fn around(zone: &str, transition_s: u64, fields: &str) -> Vec<i64> {
        let schedule = Schedule::parse(&format!("CRON_TZ={zone} {fields}")).unwrap();
        let first = schedule.next(Timestamp(transition_s * 1000 - 60_001));
        let times = std::iter::successors(Some(first), |at| Some(schedule.next(*at)));
        times.take(3).map(|at| (at.0.cast_signed() / 1000 - transition_s.cast_signed()) / 60).collect()
    }

    #[test]
    fn a_fixed_time_that_is_skipped_is_due_at_the_first_moment_after_it() {
        assert_eq!(around("America/New_York", 1_805_007_600, "30 2 * * *"), [0, 1410, 2850]);
        assert_eq!(around("Australia/Lord_Howe", 1_822_491_000, "10,20 2 * * *"), [0, 1420, 1430]);
        assert_eq!(around("America/Nuuk", 1_806_195_600, "30 23 * * sat"), [0, 10_050, 20_130]);
        assert_eq!(around("Pacific/Apia", 1_325_239_200, "0 12 * * *"), [0, 720, 2160]);
    }

    #[test]
    fn a_fixed_time_that_is_repeated_is_due_once() {
        assert_eq!(around("America/New_York", 1_825_567_200, "59 1 * * *"), [-1, 1499, 2939]);
        assert_eq!(around("Australia/Lord_Howe", 1_806_764_400, "59 1 * * *"), [-1, 1469, 2909]);
        let schedule = Schedule::parse("CRON_TZ=America/New_York 30 1 * * *").unwrap();
        let next = schedule.next(Timestamp(1_825_567_200_000));
        assert_eq!(schedule.zone().format(next), "2027-11-08 01:30:00 EST");
    }

    #[test]
    fn a_time_with_a_star_follows_real_time() {
        assert_eq!(around("America/New_York", 1_825_567_200, "*/30 * * * *"), [0, 30, 60]);
        assert_eq!(around("America/New_York", 1_805_007_600, "30 * * * *"), [30, 90, 150]);
    }

    #[test]
    fn a_schedule_is_explained_in_words() {
        for (text, words) in [
            ("CRON_TZ=Europe/Berlin 30 2 * * mon-fri", "at 02:30 from Monday to Friday (Europe/Berlin)"),
            ("*/20 9-17 * * *", "at minute 0, 20, 40 of hour 9 to 17 (UTC)"),
            ("* * * * *", "every minute (UTC)"),
            ("0 0 1 jan sat#1", "at 00:00 on day 1 and on the first Saturday in January (UTC)"),
            ("@every 90s", "every 1m30s"),
        ] {
            assert_eq!(Schedule::parse(text).unwrap().in_words(), words);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_text_is_refused_or_has_times_in_order(
            text in r"(TZ=America/Nuuk )?([0-5]?[0-9]|\*|\*/[0-9]|1-[0-9]) ((\*|\*|\*|[0-9]|[1-4],5|[0-9]-[0-9](/[0-3])?|friday|l|5l|1#[0-6]|\?) ){4,5}",
            after in 1_700_000_000_000_u64..1_900_000_000_000,
            hours in 0_u64..9000,
        ) {
            if let Ok(schedule) = Schedule::parse(&text) {
                prop_assert_eq!(&Schedule::parse(&schedule.to_string()).unwrap(), &schedule);
                prop_assert!(!schedule.in_words().is_empty());
                let (after, until) = (Timestamp(after), Timestamp(after + hours * 3_600_000));
                let last = schedule.last(after, until);
                prop_assert!(schedule.next(after) > after);
                prop_assert!(schedule.next(last.unwrap_or(after)) > until);
                prop_assert!(last.is_none_or(|at| at <= until && schedule.next(Timestamp(at.0 - 1)) == at));
            }
        }
    }
}
