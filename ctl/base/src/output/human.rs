//! Formats times and sizes for users, in the same way as Docker.

use swarm_types::meta::Labels;
pub use swarm_types::text::duration::format as go_duration;
pub use swarm_types::text::human::duration;
use swarm_types::time::Timestamp;

const DECIMAL: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
const BINARY: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/// Formats the time since `at`: `3 minutes ago`.
pub fn ago(at: Timestamp, now: Timestamp) -> String {
    format!("{} ago", duration(now.since(at)))
}

/// Formats a time of the API (RFC 3339, in UTC) in the format of lists: `2026-01-02 15:04:05 +0000 UTC`.
pub fn time(text: &str) -> String {
    let Some((date, time)) = text.trim_end_matches('Z').split_once('T') else {
        return "0001-01-01 00:00:00 +0000 UTC".into();
    };
    let time = if time.contains('.') { time.trim_end_matches('0').trim_end_matches('.') } else { time };
    format!("{date} {time} +0000 UTC")
}

/// Formats a size with steps of 1000 and three digits: `7.95MB`.
pub fn size(bytes: u64) -> String {
    scaled(bytes, 1000.0, &DECIMAL, 3)
}

/// Formats a size with steps of 1000 and four digits, as in Docker's totals: `7.982MB`.
pub fn total(bytes: u64) -> String {
    scaled(bytes, 1000.0, &DECIMAL, 4)
}

/// Formats a size of memory, with steps of 1024 and four digits: `23.54GiB`.
pub fn binary(bytes: u64) -> String {
    scaled(bytes, 1024.0, &BINARY, 4)
}

#[allow(clippy::cast_precision_loss)] // for people
fn scaled(bytes: u64, step: f64, units: &[&str], digits: usize) -> String {
    let (mut value, mut unit) = (bytes as f64, 0);
    while value >= step && unit + 1 < units.len() {
        value /= step;
        unit += 1;
    }
    let whole = format!("{value:.0}").len();
    let text = format!("{value:.*}", digits.saturating_sub(whole));
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text}{}", units[unit])
}

/// Formats a number of CPUs, given in billionths: `0.5`.
pub fn cpus(nano: u64) -> String {
    swarm_types::text::decimal::format(nano, 9)
}

/// Joins words: `a`, `a and b`, `a, b and c`.
pub fn list(words: &[String]) -> String {
    match words {
        [] => String::new(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Capitalizes the first letter: `Running`.
pub fn capital(word: &str) -> String {
    let mut chars = word.chars();
    chars.next().map(|c| c.to_uppercase().chain(chars).collect()).unwrap_or_default()
}

/// Shortens a text to at most `max` characters. The last one is `…` if the text was shortened.
pub fn cut(text: &str, max: usize) -> String {
    match text.chars().count() > max {
        true => text.chars().take(max.saturating_sub(1)).chain(['…']).collect(),
        false => text.to_owned(),
    }
}

/// Formats labels as Docker's lists do: `a=1,b=2`.
pub fn labels(labels: &Labels) -> String {
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are those of Docker 28.2.
    #[test]
    fn sizes_and_times_are_dockers() {
        assert_eq!([2_426_880, 686_100, 4096, 16_384].map(size), ["2.43MB", "686kB", "4.1kB", "16.4kB"]);
        assert_eq!([7_981_900, 16_384, 0].map(total), ["7.982MB", "16.38kB", "0B"]);
        assert_eq!([25_275_000_000, 204_800].map(binary), ["23.54GiB", "200KiB"]);
        assert_eq!(time("2026-01-02T15:04:05.000Z"), "2026-01-02 15:04:05 +0000 UTC");
        assert_eq!(time("2026-12-23T04:56:10.929Z"), "2026-12-23 04:56:10.929 +0000 UTC");
        assert_eq!(time(""), "0001-01-01 00:00:00 +0000 UTC");
    }

    #[test]
    fn amounts() {
        assert_eq!(
            [0, 999, 1000, 7_950_000, 123_456_789].map(size),
            ["0B", "999B", "1kB", "7.95MB", "123MB"]
        );
        assert_eq!([1024, 3 << 29, 1 << 30].map(binary), ["1KiB", "1.5GiB", "1GiB"]);
        assert_eq!([500_000_000, 2_000_000_000].map(cpus), ["0.5", "2"]);
        assert_eq!(cut("abcdef", 4), "abc…");
        assert_eq!(ago(Timestamp(1000), Timestamp(181_000)), "3 minutes ago");
    }
}
