//! Flags of instructions, which come before all other arguments: `--from=build --chown=1:2`.

use super::words;

/// Arguments of an instruction, split into flags and the rest.
#[derive(Debug)]
pub(super) struct Flags<'a> {
    all: Vec<(String, Option<String>)>,
    /// Text after the flags.
    pub(super) rest: &'a str,
}

impl<'a> Flags<'a> {
    /// Splits the flags off the text. A single `--` ends them.
    pub(super) fn take(text: &'a str, escape: char) -> Flags<'a> {
        let (mut all, mut rest) = (Vec::new(), text.trim_start());
        while rest.starts_with("--") {
            let (word, after) = rest.split_at(words::first_length(rest, escape));
            rest = after.trim_start();
            if word == "--" {
                break;
            }
            let (name, value) = match word[2..].split_once('=') {
                Some((name, value)) => (name, Some(unquoted(value).to_owned())),
                None => (&word[2..], None),
            };
            all.push((name.to_owned(), value));
        }
        Flags { all, rest }
    }

    /// Returns all values of a flag, in order.
    pub(super) fn values(&mut self, name: &str) -> Vec<String> {
        let given = self.all.extract_if(.., |(known, value)| known == name && value.is_some());
        given.filter_map(|(_, value)| value).collect()
    }

    /// Returns the last value of a flag; empty if it is not set.
    pub(super) fn value(&mut self, name: &str) -> String {
        self.values(name).pop().unwrap_or_default()
    }

    /// True if a flag is set, without a value or with another one than `false`.
    pub(super) fn is_set(&mut self, name: &str) -> bool {
        let given: Vec<_> = self.all.extract_if(.., |(known, _)| known == name).collect();
        given.last().is_some_and(|(_, value)| value.as_deref() != Some("false"))
    }

    /// Returns the text after the flags. Fails if a flag was not read before, as it is unknown.
    pub(super) fn done(self, instruction: &str) -> Result<&'a str, String> {
        match self.all.first() {
            None => Ok(self.rest),
            Some((name, None)) => {
                Err(format!("{instruction} has no flag --{name}, or it needs a value: --{name}=VALUE"))
            }
            Some((name, Some(_))) => Err(format!("{instruction} has no flag --{name}")),
        }
    }
}

fn unquoted(value: &str) -> &str {
    let inner = |quote| value.strip_prefix(quote).and_then(|value| value.strip_suffix(quote));
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}
