//! Shell: words of the commands that messages suggest.
//!
//! Reads:   nothing.
//! Writes:  nothing.
//! Never:   runs a command.
//! Start:   [`quoted`].

/// Returns a word for a shell.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/=,".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
