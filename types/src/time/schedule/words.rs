//! Fields of a line of crontab(5) in words: `at 02:30 from Monday to Friday`.

use super::field::{Field, Fields};

const WEEKDAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const ORDINALS: [&str; 5] = ["first", "second", "third", "fourth", "fifth"];

/// Returns the fields in words.
pub(super) fn of(fields: &Fields) -> String {
    let months = (fields.months.values().count() < 12)
        .then(|| format!("in {}", list(fields.months, |month| name(&MONTHS, month - 1))));
    [Some(time(fields)), days(fields), months].into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn time(fields: &Fields) -> String {
    let [seconds, minutes, hours] =
        [fields.seconds, fields.minutes, fields.hours].map(|field| field.values().collect::<Vec<u64>>());
    match (hours.as_slice(), minutes.as_slice(), seconds.as_slice()) {
        ([hour], [minute], [0]) => return format!("at {hour:02}:{minute:02}"),
        ([hour], [minute], [second]) => return format!("at {hour:02}:{minute:02}:{second:02}"),
        _ => {}
    }
    let part = |unit: &str, field: Field, all: usize| match field.values().count() == all {
        true => format!("every {unit}"),
        false => format!("{unit} {}", list(field, |value| value.to_string())),
    };
    let parts = [
        (seconds != [0]).then(|| part("second", fields.seconds, 60)),
        Some(part("minute", fields.minutes, 60)),
        (minutes.len() < 60 || hours.len() < 24).then(|| part("hour", fields.hours, 24)),
    ];
    let text = parts.into_iter().flatten().collect::<Vec<_>>().join(" of ");
    if text.starts_with("every") { text } else { format!("at {text}") }
}

fn days(fields: &Fields) -> Option<String> {
    let mut of_month = Vec::new();
    if (1..31).contains(&fields.days.values().count()) {
        of_month.push(format!("on day {}", list(fields.days, |day| day.to_string())));
    }
    if fields.has_last_day {
        of_month.push("on the last day of the month".to_owned());
    }
    let mut of_week = Vec::new();
    if (1..7).contains(&fields.weekdays.values().count()) {
        let text = list(fields.weekdays, |day| name(&WEEKDAYS, day));
        of_week.push(format!("{} {text}", if text.contains(" to ") { "from" } else { "on" }));
    }
    for (weekday, number) in &fields.numbered {
        let ordinal = number.map_or_else(|| "last".to_owned(), |number| name(&ORDINALS, number - 1));
        of_week.push(format!("on the {ordinal} {}", name(&WEEKDAYS, *weekday)));
    }
    let needs_both = fields.days.is_open || fields.weekdays.is_open;
    match (of_month.is_empty(), of_week.is_empty()) {
        (false, false) => {
            let word = if needs_both { "if that is" } else { "and" };
            Some(format!("{} {word} {}", of_month.join(" and "), of_week.join(" and ")))
        }
        (false, true) if needs_both => Some(of_month.join(" and ")),
        (true, false) if needs_both => Some(of_week.join(" and ")),
        // A field that is enough by itself has all days.
        _ => None,
    }
}

fn name(names: &[&str], at: u64) -> String {
    usize::try_from(at).ok().and_then(|at| names.get(at)).copied().unwrap_or_default().to_owned()
}

/// Returns the values of a field, with three or more in a row as a range.
fn list(field: Field, word: impl Fn(u64) -> String) -> String {
    let values: Vec<u64> = field.values().collect();
    let row = |row: &[u64]| match row {
        [first, _, .., last] => format!("{} to {}", word(*first), word(*last)),
        _ => row.iter().map(|value| word(*value)).collect::<Vec<_>>().join(", "),
    };
    values.chunk_by(|a, b| a + 1 == *b).map(row).collect::<Vec<_>>().join(", ")
}
