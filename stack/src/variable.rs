//! Variables that a text refers to.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::network::port_source;

use crate::interpolate::variables;

/// A variable that files use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Variable {
    /// Text in place of the variable if it is not set: `${NAME:-default}`.
    pub default: String,
    /// Text in place of the variable if it is set: `${NAME:+alternative}`.
    pub alternative: String,
    /// True if it must be set: `${NAME:?error}`.
    pub is_required: bool,
}

/// The variables that the files of a stack have looked up.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lookups {
    /// Names of those with a value.
    pub set: BTreeSet<String>,
    /// Names of those that are set to nothing.
    pub empty: BTreeSet<String>,
    /// Those that are not set, and are used without a default.
    pub unset: BTreeMap<String, Unset>,
}

/// Use of a variable that is not set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unset {
    /// File and line.
    pub position: String,
    /// Present if an empty value there could lose or expose data.
    pub part: Option<CriticalPart>,
}

/// Part of a stack in which a variable must be set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CriticalPart {
    MountSource,
    Port,
    Allowlist,
}

impl CriticalPart {
    /// Returns the name for users.
    pub fn as_str(self) -> &'static str {
        match self {
            CriticalPart::MountSource => "the source of a mount",
            CriticalPart::Port => "a port",
            CriticalPart::Allowlist => "an allowlist",
        }
    }

    /// Returns the critical part that a text is or begins with, and the text of that part. `path`: its keys.
    pub(crate) fn of<'a>(path: &[String], text: &'a str) -> Option<(CriticalPart, &'a str)> {
        let path = Vec::from_iter(path.iter().map(String::as_str));
        match path[..] {
            ["services", _, "volumes"] => Some((CriticalPart::MountSource, before_colon(text))),
            ["services", _, "volumes", "source"]
            | ["services", _, "volumes", "volume", "subpath"]
            | ["volumes", _, "name"]
            | ["volumes", _, "external", "name"]
            | ["volumes", _, "driver_opts", "device"] => Some((CriticalPart::MountSource, text)),
            ["services", _, "ports", ..] => Some((CriticalPart::Port, text)),
            ["services", .., "labels", name] => is_allowlist(name).then_some((CriticalPart::Allowlist, text)),
            ["services", .., "labels"] => {
                let (name, value) = text.split_once('=')?;
                is_allowlist(name).then_some((CriticalPart::Allowlist, value))
            }
            _ => None,
        }
    }
}

/// True for the name of a label that has the addresses of admitted clients.
fn is_allowlist(label: &str) -> bool {
    label.starts_with(port_source::LABEL_PREFIX) || label.to_ascii_lowercase().contains("list.sourcerange")
}

/// Returns a text up to its first colon outside of a variable.
fn before_colon(text: &str) -> &str {
    let mut depth = 0_usize;
    for (at, character) in text.char_indices() {
        match character {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            ':' if depth == 0 => return &text[..at],
            _ => {}
        }
    }
    text
}

/// Adds the variables of a text, with those in the defaults of others.
pub(crate) fn add(text: &str, found: &mut BTreeMap<String, Variable>) {
    variables(text, &mut |name, operator, word| {
        let variable = found.entry(name.to_owned()).or_default();
        match operator {
            Some('-') => word.clone_into(&mut variable.default),
            Some('+') => word.clone_into(&mut variable.alternative),
            Some('?') => variable.is_required = true,
            _ => {}
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_have_their_defaults() {
        let mut found = BTreeMap::new();
        for text in ["$X-${Y}", "${Z:?why}${W?}", "${A:-${B:-c}}d", "${Q:+alt} $$no $1 5$", "${TAG:-1"] {
            add(text, &mut found);
        }
        let shown: Vec<String> = found
            .iter()
            .map(|(name, one)| format!("{name} {} {} {}", one.default, one.alternative, one.is_required))
            .collect();
        assert_eq!(
            shown,
            [
                "A ${B:-c}  false",
                "B c  false",
                "Q  alt false",
                "TAG 1  false",
                "W   true",
                "X   false",
                "Y   false",
                "Z   true",
            ]
        );
        add(&"${A:-".repeat(100_000), &mut found);
    }
}
