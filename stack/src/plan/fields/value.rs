//! Values of specs as texts, in the forms of stack files: `512m`, `1m30s`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use crate::print::json_text;
use crate::value::Value;
use crate::value::scalar::{Cpus, Time};

/// Values as texts, by key. A key without a value is missing.
#[derive(Debug, Default)]
pub(super) struct Fields(pub(super) BTreeMap<String, String>);

impl Fields {
    /// Sets a value; an empty text stands for none.
    pub(super) fn put(&mut self, key: impl Into<String>, value: impl Display) {
        let text = value.to_string();
        if !text.is_empty() {
            self.0.insert(key.into(), text);
        }
    }
    /// Sets a value unless it is the default, such as 0 or `false`.
    pub(super) fn changed<T: Display + Default + PartialEq>(&mut self, key: &str, value: T) {
        if value != T::default() {
            self.put(key, value);
        }
    }
    pub(super) fn size(&mut self, key: &str, bytes: u64) {
        if bytes > 0 {
            self.put(key, size(bytes));
        }
    }
    pub(super) fn cpus(&mut self, key: &str, nano: u64) {
        if nano > 0 {
            self.put(key, written(&Cpus(nano)));
        }
    }
    pub(super) fn time(&mut self, key: &str, time: Duration) {
        if !time.is_zero() {
            self.put(key, written(&Time(time)));
        }
    }
    /// Sets a list of words, separated by spaces.
    pub(super) fn list(&mut self, key: &str, words: impl IntoIterator<Item = impl Display>) {
        let words: Vec<String> = words.into_iter().map(|text| word(&text.to_string())).collect();
        self.put(key, words.join(" "));
    }
    /// Sets the value of `key.NAME` for each name.
    pub(super) fn pairs<'a>(&mut self, key: &str, pairs: impl IntoIterator<Item = (&'a String, &'a String)>) {
        for (name, value) in pairs {
            self.put(format!("{key}.{name}"), word(value));
        }
    }
}

/// Returns a value as a stack file has it.
pub(crate) fn written(value: &impl Value) -> String {
    value.write().and_then(|node| node.as_text().map(str::to_owned)).unwrap_or_default()
}

/// Returns a size with the largest unit of which it is a multiple.
pub(crate) fn size(bytes: u64) -> String {
    let units = [(40, "t"), (30, "g"), (20, "m"), (10, "k")];
    match units.iter().find(|(shift, _)| bytes > 0 && bytes.trailing_zeros() >= *shift) {
        Some((shift, unit)) => format!("{}{unit}", bytes >> shift),
        None => format!("{bytes}b"),
    }
}

/// Returns a text in quotes if it would not be read as one word without them.
pub(super) fn word(text: &str) -> String {
    if !text.is_empty() && !text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '"') {
        return text.to_owned();
    }
    let mut quoted = String::new();
    json_text(text, &mut quoted);
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_read_as_in_a_file() {
        for (bytes, text) in [(512 << 20, "512m"), (3 << 29, "1536m"), (1 << 40, "1t"), (1000, "1000b")] {
            assert_eq!(size(bytes), text);
        }
        assert_eq!(written(&Time(Duration::from_secs(90))), "1m30s");
        assert_eq!([word("a"), word(""), word("a b\n")], ["a", "\"\"", "\"a b\\n\""]);
    }
}
