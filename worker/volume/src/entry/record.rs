//! Records of an extended header: `LENGTH KEY=VALUE` and a newline. A value may contain any bytes.

use std::io;

use super::invalid;

#[derive(Debug, Default)]
pub(super) struct Records(Vec<(String, Vec<u8>)>);

/// Adds a record. Its length includes the digits of the length.
pub(super) fn put(records: &mut Vec<u8>, key: &str, value: &[u8]) {
    let rest = key.len() + value.len() + 3;
    let mut length = rest + 1;
    while length != rest + length.to_string().len() {
        length = rest + length.to_string().len();
    }
    records.extend(format!("{length} {key}=").into_bytes());
    records.extend(value);
    records.push(b'\n');
}

impl Records {
    pub(super) fn parse(mut text: &[u8]) -> io::Result<Records> {
        let broken = || invalid("an extended header is damaged");
        let mut records = Vec::new();
        while !text.is_empty() {
            let blank = text.iter().position(|byte| *byte == b' ').ok_or_else(broken)?;
            let length = std::str::from_utf8(&text[..blank]).ok().and_then(|digits| digits.parse().ok());
            let (record, rest) =
                length.and_then(|length| text.split_at_checked(length)).ok_or_else(broken)?;
            let record =
                record.get(blank + 1..).and_then(|record| record.strip_suffix(b"\n")).ok_or_else(broken)?;
            let equals = record.iter().position(|byte| *byte == b'=').ok_or_else(broken)?;
            let key = String::from_utf8(record[..equals].to_vec()).map_err(|_| broken())?;
            records.push((key, record[equals + 1..].to_vec()));
            text = rest;
        }
        Ok(Records(records))
    }

    pub(super) fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.iter().find(|(known, _)| known == key).map(|(_, value)| value.as_slice())
    }

    pub(super) fn number(&self, key: &str) -> io::Result<Option<u64>> {
        let Some(value) = self.get(key) else { return Ok(None) };
        let number = std::str::from_utf8(value).ok().and_then(|digits| digits.parse().ok());
        number.map(Some).ok_or_else(|| invalid(format!("{key} is not a number")))
    }

    /// Returns the records whose keys begin with `prefix`, with the prefix removed.
    pub(super) fn with_prefix(&self, prefix: &str) -> Vec<(String, Vec<u8>)> {
        let named =
            |(key, value): &(String, Vec<u8>)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone()));
        self.0.iter().filter_map(named).collect()
    }
}
