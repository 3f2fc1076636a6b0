//! [`Pax`]: records of a pax header, `LENGTH KEY=VALUE\n` each. A value may contain any byte: the length ends it.

use std::io;

use nix::sys::time::TimeSpec;

use super::invalid;

/// Records in order; the last one with a key applies.
#[derive(Debug, Default)]
pub(super) struct Pax(Vec<(Vec<u8>, Vec<u8>)>);

impl Pax {
    pub(super) fn parse(mut text: &[u8]) -> io::Result<Pax> {
        let mut records = Vec::new();
        while !text.is_empty() {
            let (key, value, rest) = record(text).ok_or_else(|| invalid("a pax record is malformed"))?;
            records.push((key.to_vec(), value.to_vec()));
            text = rest;
        }
        Ok(Pax(records))
    }

    /// Returns all values of a key.
    pub(super) fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().filter(move |(k, _)| k == key.as_bytes()).map(|(_, value)| value.as_slice())
    }

    /// Returns the value of a key. None if it is empty: the value of the header itself applies then.
    pub(super) fn text(&self, key: &str) -> Option<Vec<u8>> {
        self.all(key).last().filter(|value| !value.is_empty()).map(<[u8]>::to_vec)
    }

    pub(super) fn number(&self, key: &str) -> io::Result<Option<u64>> {
        self.text(key).map(|value| decimal(&value)).transpose()
    }

    pub(super) fn time(&self, key: &str) -> Option<TimeSpec> {
        self.text(key).and_then(|value| time(&value))
    }

    pub(super) fn xattrs(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let named = |(key, value): &(Vec<u8>, Vec<u8>)| {
            key.strip_prefix(b"SCHILY.xattr.").map(|name| (name.to_vec(), value.clone()))
        };
        self.0.iter().filter_map(named).collect()
    }
}

pub(super) fn decimal(text: &[u8]) -> io::Result<u64> {
    let number = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or_else(|| invalid("invalid number in a pax record"))
}

/// Returns key and value of the first record, and the text after it.
fn record(text: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let space = text.iter().position(|b| *b == b' ')?;
    let length = usize::try_from(decimal(&text[..space]).ok()?).ok()?;
    let body = text.get(space + 1..length)?.strip_suffix(b"\n")?;
    let equals = body.iter().position(|b| *b == b'=')?;
    Some((&body[..equals], &body[equals + 1..], &text[length..]))
}

/// Parses a time such as `1700000000.123456789`, which may be negative.
fn time(text: &[u8]) -> Option<TimeSpec> {
    let text = std::str::from_utf8(text).ok()?;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let seconds: i64 = whole.parse().ok()?;
    let digits: String = fraction.chars().chain("000000000".chars()).take(9).collect();
    let nanos: i64 = digits.parse().ok()?;
    match whole.starts_with('-') && nanos > 0 {
        true => Some(TimeSpec::new(seconds.checked_sub(1)?, 1_000_000_000 - nanos)),
        false => Some(TimeSpec::new(seconds, nanos)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_end_where_their_length_says() {
        let pax = Pax::parse(b"12 a=\n\n\n\n\n\n\n17 path=x\n7 b=c\n\n6 b=d\n").unwrap();
        assert_eq!(pax.text("a").unwrap(), b"\n\n\n\n\n\n");
        assert_eq!(pax.text("path").unwrap(), b"x\n7 b=c\n");
        assert_eq!(pax.text("b").unwrap(), b"d");
        for bad in [
            &b"5 a\n"[..],
            b"x a=b\n",
            b"99 a=b\n",
            b"6 a=b",
            b"2 a=b\n",
            b"\n",
            b"99999999999999999999 a=b\n",
        ] {
            assert!(Pax::parse(bad).is_err(), "{}", String::from_utf8_lossy(bad));
        }
    }

    #[test]
    fn times_are_read() {
        assert_eq!(time(b"12.5"), Some(TimeSpec::new(12, 500_000_000)));
        assert_eq!(time(b"-1.25"), Some(TimeSpec::new(-2, 750_000_000)));
        assert_eq!(time(b"7"), Some(TimeSpec::new(7, 0)));
        assert_eq!(time(b"x"), None);
    }
}
