//! Filters of lists and prunes, for Docker's API and `swarmctl`: their names for each kind of object, and which objects
//! match. An object must match all filters, with at least one value of each, but with all labels.

pub mod container;
pub mod data;
pub mod image;
pub mod network;
pub mod node;
pub mod prune;
pub mod service;
pub mod task;
pub mod volume;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;

use crate::request::Refused;
use crate::{moment, pattern};

/// The given filters: values by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Filters(BTreeMap<String, BTreeSet<String>>);

impl Filters {
    /// Parses the parameter `filters` of Docker's API: `{"label": {"a=b": true}}` or `{"label": ["a=b"]}`.
    ///
    /// # Errors
    /// The text has another format, or a filter is not in `known`. Ignoring it would return or remove too much.
    pub fn from_json(text: &str, known: &[&str]) -> Result<Filters, Refused> {
        if text.is_empty() {
            return Ok(Filters::default());
        }
        let wrong = || {
            Refused::Invalid(format!("invalid filter `{text}`: expected {{\"KEY\": {{\"VALUE\": true}}}}"))
        };
        let Ok(Value::Object(keys)) = serde_json::from_str(text) else { return Err(wrong()) };
        let mut all = BTreeMap::new();
        for (key, values) in keys {
            let values: BTreeSet<String> = match values {
                Value::Object(values) => values.into_iter().map(|(value, _)| value).collect(),
                Value::Array(values) => {
                    let texts = values.iter().map(|value| value.as_str().map(str::to_owned));
                    texts.collect::<Option<_>>().ok_or_else(wrong)?
                }
                _ => return Err(wrong()),
            };
            if !values.is_empty() {
                all.insert(key, values);
            }
        }
        Filters(all).only(known)
    }

    /// Parses the values of the flag `--filter`: `KEY=VALUE`.
    ///
    /// # Errors
    /// A text has another format, or a filter is not in `known`.
    pub fn from_flags(texts: &[String], known: &[&str]) -> Result<Filters, Refused> {
        let mut all = Filters::default();
        for text in texts {
            let Some((key, value)) = text.split_once('=') else {
                return Err(Refused::Invalid(format!("invalid filter `{text}`: expected key=value")));
            };
            all.add(&key.trim().to_ascii_lowercase(), value.trim());
        }
        all.only(known)
    }

    fn only(self, known: &[&str]) -> Result<Filters, Refused> {
        match self.0.keys().find(|key| !known.contains(&key.as_str())) {
            Some(key) => {
                let known = known.join(", ");
                Err(Refused::Invalid(format!("invalid filter '{key}': valid filters are {known}")))
            }
            None => Ok(self),
        }
    }

    /// Adds a value of a filter.
    pub fn add(&mut self, key: &str, value: &str) {
        self.0.entry(key.to_owned()).or_default().insert(value.to_owned());
    }
    /// Removes a filter and returns its values.
    pub fn take(&mut self, key: &str) -> Vec<String> {
        self.0.remove(key).unwrap_or_default().into_iter().collect()
    }
    /// True if the filter is given.
    pub fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }
    /// Returns the values of a filter.
    pub fn values(&self, key: &str) -> impl Iterator<Item = &str> {
        self.0.get(key).into_iter().flatten().map(String::as_str)
    }

    /// True if one of the values fits, or the filter is not given.
    pub fn any(&self, key: &str, fits: impl Fn(&str) -> bool) -> bool {
        self.0.get(key).is_none_or(|values| values.iter().any(|value| fits(value)))
    }
    /// True if the text, such as an id, begins with one of the values.
    pub fn begins(&self, key: &str, text: &str) -> bool {
        self.any(key, |wanted| text.starts_with(wanted))
    }
    /// True if one of the values is this word, in any letter case.
    pub fn word(&self, key: &str, word: &str) -> bool {
        self.any(key, |wanted| wanted.eq_ignore_ascii_case(word))
    }
    /// True if one of the values equals the text or is a regular expression that matches a part of it.
    pub fn finds(&self, key: &str, text: &str) -> bool {
        self.any(key, |wanted| pattern::finds(wanted, text))
    }
    /// True if the labels match all values of `label` and none of `label!`. `KEY` matches any value, `KEY=VALUE` only
    /// this one.
    pub fn labels(&self, labels: &Labels) -> bool {
        self.has_labels("label", labels) && !self.values("label!").any(|wanted| has_label(labels, wanted))
    }
    /// True if the labels match all values of another filter.
    pub fn has_labels(&self, key: &str, labels: &Labels) -> bool {
        self.values(key).all(|wanted| has_label(labels, wanted))
    }

    /// Returns the value of a boolean filter. Returns `None` if it is not given, or given with both values.
    ///
    /// # Errors
    /// A value is not boolean.
    pub fn flag(&self, key: &str) -> Result<Option<bool>, Refused> {
        let mut found = BTreeSet::new();
        for value in self.values(key) {
            found.insert(match value.to_ascii_lowercase().as_str() {
                "true" | "1" => true,
                "false" | "0" => false,
                _ => return Err(self.wrong(key, "expected true or false")),
            });
        }
        Ok(found.pop_first().filter(|_| found.is_empty()))
    }
    /// Returns the time before which objects must have been created to match `until`: `24h` (ago), RFC 3339, or seconds
    /// since 1970.
    ///
    /// # Errors
    /// A value is not a time.
    pub fn until(&self, now: Timestamp) -> Result<Option<Timestamp>, Refused> {
        let times = self.values("until").map(|text| moment::parse(text, now));
        let times = times.collect::<Result<Vec<_>, _>>();
        Ok(times.map_err(|why| self.wrong("until", &why))?.into_iter().min())
    }
    /// Checks that all values of a filter are among `known`, in any letter case.
    ///
    /// # Errors
    /// A value can never match.
    pub fn one_of(&self, key: &str, known: &[&str]) -> Result<(), Refused> {
        let is_known = |value: &str| known.iter().any(|known| known.eq_ignore_ascii_case(value));
        match self.values(key).find(|value| !is_known(value)) {
            Some(value) => {
                let known = known.join(", ");
                Err(Refused::Invalid(format!("invalid filter '{key}={value}': valid values are {known}")))
            }
            None => Ok(()),
        }
    }

    fn wrong(&self, key: &str, why: &str) -> Refused {
        let values: Vec<&str> = self.values(key).collect();
        Refused::Invalid(format!("invalid filter '{key}={}': {why}", values.join(", ")))
    }
}

fn has_label(labels: &Labels, wanted: &str) -> bool {
    match wanted.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|found| found == value),
        None => labels.contains_key(wanted),
    }
}

#[cfg(test)]
mod tests;
