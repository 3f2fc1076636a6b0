//! Fields of an object as texts, and those of them that a change has set.
//!
//! Reads:   nothing.
//! Writes:  nothing: defines plain values.
//! Never:   returns the value of a hidden field.
//! Start:   [`changed`].

use std::collections::BTreeMap;

use swarm_types::meta::Labels;

/// Text in place of a hidden value.
const HIDDEN: &str = "(hidden)";
/// Text in place of a hidden value that has replaced another one.
const CHANGED: &str = "(changed)";
/// Most characters of a value in a record.
const LONGEST: usize = 500;
/// Parts of the keys of labels and options whose values are hidden. Labels of docker-volume-backup have commands.
const SENSITIVE: [&str; 10] =
    ["auth", "backup", "credential", "header", "key", "pass", "plugin", "secret", "token", "url"];

type Texts = BTreeMap<String, String>;

/// Values by key, each with true if it is hidden.
#[derive(Debug, Default)]
pub(super) struct Fields(BTreeMap<String, (String, bool)>);

impl Fields {
    /// Sets a value that records show; an empty text stands for none.
    pub(super) fn show(&mut self, key: impl Into<String>, value: impl ToString) {
        self.put(key.into(), value.to_string(), false);
    }
    /// Sets a value of which records only show that it has changed.
    pub(super) fn hide(&mut self, key: impl Into<String>, value: impl ToString) {
        self.put(key.into(), value.to_string(), true);
    }
    /// Sets a list of words that records show.
    pub(super) fn list(&mut self, key: &str, words: impl Iterator<Item = impl ToString>) {
        self.show(key, words.map(|word| word.to_string()).collect::<Vec<_>>().join(" "));
    }
    /// Sets `key.NAME` for each label or option, except for the counters that a deploy keeps in labels.
    pub(super) fn pairs(&mut self, key: &str, pairs: &Labels) {
        let is_own = |name: &str| name.starts_with("swarmd.stack.");
        for (name, value) in pairs.iter().filter(|(name, _)| !is_own(name)) {
            let lower = name.to_ascii_lowercase();
            // The options of mount(8) have the passwords of file servers, and so may the user part of a URL.
            let has_login = value.contains(':') && value.contains('@');
            let is_hidden = lower == "o" || has_login || SENSITIVE.iter().any(|part| lower.contains(*part));
            let value = if value.is_empty() { "\"\"" } else { value.as_str() };
            self.put(format!("{key}.{name}"), value.to_owned(), is_hidden);
        }
    }

    fn put(&mut self, key: String, value: String, is_hidden: bool) {
        if !value.is_empty() {
            self.0.insert(key, (value, is_hidden));
        }
    }

    /// Returns the values that `other` does not have. `replaced` is the text for hidden ones of which it has the key.
    fn without(&self, other: &Fields, replaced: &str) -> Texts {
        let mut texts = Texts::new();
        for (key, own) in self.0.iter().filter(|(key, own)| other.0.get(*key) != Some(*own)) {
            let text = match own {
                (_, true) if other.0.contains_key(key) => replaced.to_owned(),
                (_, true) => HIDDEN.to_owned(),
                (value, false) if value.chars().count() > LONGEST => {
                    value.chars().take(LONGEST).chain(['…']).collect()
                }
                (value, false) => value.clone(),
            };
            texts.insert(key.clone(), text);
        }
        texts
    }
}

/// Returns the old and the new values of the fields that differ.
pub(super) fn changed(old: &Fields, new: &Fields) -> (Texts, Texts) {
    (old.without(new, HIDDEN), new.without(old, CHANGED))
}
