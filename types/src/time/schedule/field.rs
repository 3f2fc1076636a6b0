//! Fields of a line of crontab(5), and the local times that they name.

use crate::time::date;

const DAY_S: u64 = 86_400;
/// Days in which each schedule has a time: the fifth Monday of a February comes every 40 years at the latest.
const MOST_DAYS: u64 = 40 * 366;

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const WHOLE_NAMES: [&str; 18] = [
    "january",
    "february",
    "march",
    "april",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
    "sunday",
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
];

/// Name, lowest and highest value, and names of the values of a field.
type Kind = (&'static str, u64, u64, &'static [&'static str]);

const SECOND: Kind = ("second", 0, 59, &[]);
const MINUTE: Kind = ("minute", 0, 59, &[]);
const HOUR: Kind = ("hour", 0, 23, &[]);
const DAY: Kind = ("day of the month", 1, 31, &[]);
const MONTH: Kind = ("month", 1, 12, &MONTHS);
const WEEKDAY: Kind = ("day of the week", 0, 7, &WEEKDAYS);

/// Values of a field, each a bit.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Field {
    values: u64,
    /// True if the field begins with `*`.
    pub(super) is_open: bool,
}

impl Field {
    fn has(self, value: u64) -> bool {
        self.values >> value & 1 == 1
    }

    /// Returns the values in order.
    pub(super) fn values(self) -> impl Iterator<Item = u64> {
        (0..60).filter(move |value| self.has(*value))
    }
}

/// All fields of a line.
#[derive(Debug, Clone, Default)]
pub(super) struct Fields {
    pub(super) seconds: Field,
    pub(super) minutes: Field,
    pub(super) hours: Field,
    pub(super) days: Field,
    pub(super) months: Field,
    pub(super) weekdays: Field,
    /// `L`: the last day of the month.
    pub(super) has_last_day: bool,
    /// `fri#2`: days of the week, each with its number in the month; none for `friL`, the last one.
    pub(super) numbered: Vec<(u64, Option<u64>)>,
}

impl Fields {
    /// Parses six fields in lower case, the seconds first.
    pub(super) fn parse(
        [seconds, minutes, hours, days, months, weekdays]: [&str; 6],
    ) -> Result<Fields, String> {
        let [days, weekdays] = [days, weekdays].map(|text| if text == "?" { "*" } else { text });
        let (last, days): (Vec<&str>, Vec<&str>) = days.split(',').partition(|part| *part == "l");
        let (numbered, weekdays): (Vec<&str>, Vec<&str>) =
            weekdays.split(',').partition(|part| part.contains('#') || part.ends_with('l'));
        let rest = |parts: Vec<&str>, kind: Kind| match parts.is_empty() {
            true => Ok(Field::default()),
            false => field(&parts.join(","), kind),
        };
        let mut weekdays = rest(weekdays, WEEKDAY)?;
        // 0 and 7 are both Sunday.
        weekdays.values = (weekdays.values | (weekdays.values >> 7)) & 0x7f;
        Ok(Fields {
            seconds: field(seconds, SECOND)?,
            minutes: field(minutes, MINUTE)?,
            hours: field(hours, HOUR)?,
            days: rest(days, DAY)?,
            months: field(months, MONTH)?,
            weekdays,
            has_last_day: !last.is_empty(),
            numbered: numbered.into_iter().map(numbered_weekday).collect::<Result<_, _>>()?,
        })
    }

    /// True if the line names times of the day, false if its hour or its minute begins with `*`.
    pub(super) fn is_fixed(&self) -> bool {
        !self.minutes.is_open && !self.hours.is_open
    }

    /// Returns the first local time from `from` on, in seconds since 1970.
    pub(super) fn first_from(&self, from: u64) -> Option<u64> {
        let first = from / DAY_S;
        (first..first + MOST_DAYS).filter(|day| self.has_day(*day)).find_map(|day| {
            let begin = if day == first { from % DAY_S } else { 0 };
            let hours = self.hours.values().filter(|hour| *hour >= begin / 3600);
            let minutes = hours.flat_map(|hour| self.minutes.values().map(move |minute| hour * 60 + minute));
            let minutes = minutes.filter(|minute| *minute >= begin / 60);
            let mut seconds =
                minutes.flat_map(|minute| self.seconds.values().map(move |second| minute * 60 + second));
            seconds.find(|second| *second >= begin).map(|second| day * DAY_S + second)
        })
    }

    fn has_day(&self, day: u64) -> bool {
        let Some(date) = date(day) else { return false };
        let [month, of_month, of_week, length] =
            [date.month(), date.day(), date.weekday().to_sunday_zero_offset(), date.days_in_month()]
                .map(|number| u64::from(number.unsigned_abs()));
        let is_month_over_in = |days: u64| of_month + days > length;
        let is_numbered = |(weekday, number): &(u64, Option<u64>)| {
            *weekday == of_week && number.map_or_else(|| is_month_over_in(7), |n| n == of_month.div_ceil(7))
        };
        let is_day = self.days.has(of_month) || (self.has_last_day && is_month_over_in(1));
        let is_weekday = self.weekdays.has(of_week) || self.numbered.iter().any(is_numbered);
        // Of two restricted fields, one is enough (crontab(5)).
        let both = self.days.is_open || self.weekdays.is_open;
        self.months.has(month) && if both { is_day && is_weekday } else { is_day || is_weekday }
    }
}

/// Rewrites whole names and ranges that wrap around, such as `saturday-sunday` and `22-6`, in the form that all releases read.
pub(super) fn plain([seconds, minutes, hours, days, months, weekdays]: [&str; 6]) -> [String; 6] {
    let part = |part: &str, kind: Kind| {
        let short = |text: String, name: &&str| text.replace(*name, name.get(..3).unwrap_or(name));
        let part = WHOLE_NAMES.iter().fold(part.to_owned(), short);
        unwrapped(&part, kind).unwrap_or(part)
    };
    let list = |text: &str, kind| text.split(',').map(|one| part(one, kind)).collect::<Vec<_>>().join(",");
    let [seconds, minutes, days] = [seconds, minutes, days].map(str::to_owned);
    [seconds, minutes, list(hours, HOUR), days, list(months, MONTH), list(weekdays, WEEKDAY)]
}

/// Returns the values of a range that passes the end of its field, as a list.
fn unwrapped(part: &str, kind: Kind) -> Option<String> {
    let (range, step) = part.split_once('/').unwrap_or((part, "1"));
    let (first, last) = range.split_once('-')?;
    let (first, last) = (value(first, kind)?, value(last, kind)?);
    let step = step.parse::<usize>().ok().filter(|step| *step > 0 && first > last)?;
    // Sunday is both 7 and 0.
    let most = if kind == WEEKDAY { 6 } else { kind.2 };
    let values = (first..=most).chain(kind.1..=last).step_by(step);
    Some(values.map(|value| value.to_string()).collect::<Vec<_>>().join(","))
}

/// Returns the name of the first field with a step that is too large to have an effect, as in `*/90`.
pub(super) fn with_idle_step(fields: [&str; 6]) -> Option<&'static str> {
    let is_idle = |text: &str, (_, least, most, _): Kind| {
        let mut steps = text.split(',').filter_map(|part| part.split_once('/')?.1.parse::<u64>().ok());
        // `*/60` and `*/24` mean what they say.
        steps.any(|step| step > most - least + 1)
    };
    let mut all = fields.into_iter().zip([SECOND, MINUTE, HOUR, DAY, MONTH, WEEKDAY]);
    all.find(|(text, kind)| is_idle(text, *kind)).map(|(_, (name, ..))| name)
}

/// Parses `fri#2`, `fri#l` or `5l`.
fn numbered_weekday(text: &str) -> Result<(u64, Option<u64>), String> {
    let wrong =
        || format!("day of the week `{text}`: write `fri#2` for the second Friday, `friL` for the last");
    let (weekday, number) = match text.split_once('#') {
        Some((weekday, "l")) => (weekday, None),
        Some((weekday, number)) => (weekday, Some(value(number, ("", 1, 5, &[])).ok_or_else(wrong)?)),
        None => (text.strip_suffix('l').unwrap_or(text), None),
    };
    Ok((value(weekday, WEEKDAY).ok_or_else(wrong)? % 7, number))
}

/// Parses a list such as `*/15`, `1-5` or `mon,fri`.
fn field(text: &str, kind: Kind) -> Result<Field, String> {
    let (name, least, most, _) = kind;
    let wrong =
        || format!("{name} `{text}`: use numbers from {least} to {most}, as in `1,15`, `1-5` or `*/2`");
    let mut values = 0;
    for part in text.split(',') {
        let (range, step) = part.split_once('/').map_or((part, None), |(range, step)| (range, Some(step)));
        let step = step.map_or(Ok(1), str::parse::<usize>).ok().filter(|step| *step > 0).ok_or_else(wrong)?;
        let (first, last) = match range.split_once('-') {
            _ if range == "*" => (Some(least), Some(most)),
            Some((first, last)) => (value(first, kind), value(last, kind)),
            None if part.contains('/') => (value(range, kind), Some(most)),
            None => (value(range, kind), value(range, kind)),
        };
        let (Some(first), Some(last)) = (first, last) else { return Err(wrong()) };
        if first > last {
            return Err(format!(
                "{name} `{text}`: the range is reversed: write `{first}-{most},{least}-{last}`"
            ));
        }
        values |= (first..=last).step_by(step).fold(0, |all, value| all | 1u64 << value);
    }
    Ok(Field { values, is_open: text.starts_with('*') })
}

fn value(text: &str, (_, least, most, names): Kind) -> Option<u64> {
    let number = match names.iter().position(|name| *name == text) {
        Some(at) => u64::try_from(at).ok()? + least,
        None if text.bytes().all(|letter| letter.is_ascii_digit()) => text.parse().ok()?,
        None => return None,
    };
    (least..=most).contains(&number).then_some(number)
}
