//! Values of a Compose file: expansion of short forms, merging of files and type checks.
//!
//! Each type of the [model](crate::model) implements `Value`. A mapping with known keys is declared by `object!`, one
//! line for each key, from which its error messages, its merging and the table in `docs/stack-file-keys.md` are derived.

pub(crate) mod collection;
pub(crate) mod command;
pub(crate) mod object;
pub(crate) mod pairs;
pub(crate) mod path;
pub(crate) mod scalar;

use crate::message::{Position, Report};
use crate::node::{Kind, Node};

/// A type that can be read from a file.
pub(crate) trait Value: Sized {
    /// Keys of a mapping; empty if any key is allowed.
    const KEYS: &'static [Key] = &[];

    /// Expands short forms and reports unknown keys. Called once for each file.
    fn normalize(_node: &mut Node, _context: &mut Context<'_>) {}

    /// Merges the value of a later file over that of an earlier one. Both are normalized.
    fn merge(base: &mut Node, over: Node) {
        *base = over;
    }

    /// Returns the typed value; none if an error was reported.
    fn read(node: &Node, context: &mut Context<'_>) -> Option<Self>;

    /// Returns the long form; none if the value can be left out.
    fn write(&self) -> Option<Node>;

    /// Returns the text that identifies an item of a list. An item of a later file is merged into the one with the same
    /// identity.
    fn identity(_node: &Node) -> Option<String> {
        None
    }

    /// Removes items of a list that exclude one of a later file. Items with the same identity are merged instead.
    fn replace(_own: &mut Vec<Node>, _later: &[Node]) {}

    /// Returns the items for which one written item stands, such as a range of ports.
    fn items(node: Node, _context: &mut Context<'_>) -> Vec<Node> {
        vec![node]
    }
}

/// A key of a mapping. The table of supported keys is generated from these.
#[derive(Debug)]
pub(crate) struct Key {
    /// Name in the file.
    pub(crate) name: &'static str,
    /// Effect of the key in a cluster.
    pub(crate) support: Support,
    /// Keys of the value, if that is a mapping.
    pub(crate) keys: &'static [Key],
    pub(crate) normalize: fn(&mut Node, &mut Context<'_>),
    pub(crate) merge: fn(&mut Node, Node),
}

/// Effect of a key in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Support {
    /// The key is supported. The text is an optional remark.
    Used(&'static str),
    /// The key has no effect in a cluster. The text is part of the warning, and names an alternative.
    Ignored(&'static str),
    /// Same as `Ignored`, and the containers run as they would with the key.
    Unneeded(&'static str),
    /// A service with the key is not deployed, because it would lack data. The text names an alternative.
    Refused(&'static str),
}

impl Key {
    pub(crate) const fn of<T: Value>(name: &'static str, support: Support) -> Key {
        Key { name, support, keys: T::KEYS, normalize: T::normalize, merge: T::merge }
    }
}

/// Position of the reader, and the report for its errors.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) report: &'a mut Report,
    /// Keys from the root to the current value.
    pub(crate) path: Vec<String>,
    /// Directory to which relative paths refer.
    pub(crate) folder: String,
    /// Home directory, which replaces `~`.
    pub(crate) home: Option<String>,
    /// True if keys without effect in a cluster are no reason for a warning.
    pub(crate) is_local: bool,
    /// True if texts with variables are not converted to long forms.
    pub(crate) keeps_texts: bool,
    /// True if relative paths stay as they are.
    pub(crate) keeps_paths: bool,
}

impl<'a> Context<'a> {
    pub(crate) fn new(report: &'a mut Report) -> Self {
        let (path, folder) = (Vec::new(), String::new());
        let (is_local, keeps_texts, keeps_paths) = (false, false, false);
        Context { report, path, folder, home: None, is_local, keeps_texts, keeps_paths }
    }

    /// True if a value stays as it is written, because its variables are not replaced.
    pub(crate) fn is_kept(&self, node: &Node) -> bool {
        self.keeps_texts && node.as_text().is_some_and(|text| text.contains('$'))
    }

    /// Calls `visit` with the path extended by a key.
    pub(crate) fn below<T>(&mut self, key: &str, visit: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(key.to_owned());
        let result = visit(self);
        self.path.pop();
        result
    }

    pub(crate) fn error(&mut self, at: Position, text: impl AsRef<str>) {
        let text = self.about() + text.as_ref();
        self.report.error(at, text);
    }

    pub(crate) fn warning(&mut self, at: Position, text: impl AsRef<str>) {
        self.warning_of("", at, text);
    }

    /// Adds a warning whose text begins with `name`. Warnings that differ only in the name are of one kind.
    pub(crate) fn warning_of(&mut self, name: &str, at: Position, text: impl AsRef<str>) {
        let subject = self.about() + name;
        self.report.warning(at, subject, text.as_ref());
    }

    /// Adds a warning about a setting that changes nothing in how the containers run.
    pub(crate) fn minor_warning(&mut self, at: Position, text: impl AsRef<str>) {
        let subject = self.about();
        self.report.minor_warning(at, subject, text.as_ref());
    }

    /// Reports a value of the wrong type, and marks it as invalid so that no further errors about it follow.
    pub(crate) fn refuse(&mut self, node: &mut Node, expected: &str) {
        if !node.is_invalid() {
            self.error(node.at, format!("expected {expected}, found {}", node.describe()));
            node.kind = Kind::Invalid;
        }
    }

    /// Returns the beginning of a message, such as `service web: deploy.replicas: `.
    pub(crate) fn about(&self) -> String {
        let mut keys = self.path.as_slice();
        let mut text = String::new();
        if let [section, name, rest @ ..] = keys
            && let Some(noun) = noun(section)
        {
            text = format!("{noun} {name}: ");
            keys = rest;
        }
        if !keys.is_empty() {
            text += &keys.join(".");
            text += ": ";
        }
        text
    }
}

/// Returns the noun for an entry of a section.
fn noun(section: &str) -> Option<&'static str> {
    Some(match section {
        "services" => "service",
        "networks" => "network",
        "volumes" => "volume",
        "secrets" => "secret",
        "configs" => "config",
        "models" => "model",
        _ => return None,
    })
}
