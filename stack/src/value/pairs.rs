//! Mappings of names to texts, which may also be written as lists of `NAME=value`.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::object::merge_maps;
use super::{Context, Value};
use crate::node::{Entry, Kind, Map, Node, quoted};

/// Names with texts; a missing text is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Labels(pub BTreeMap<String, String>);

/// Names with texts; a missing text is taken from the environment in which the stack is loaded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Variables(pub BTreeMap<String, Option<String>>);

impl Deref for Labels {
    type Target = BTreeMap<String, String>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Deref for Variables {
    type Target = BTreeMap<String, Option<String>>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Value for Labels {
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        normalize(node, context);
    }
    fn merge(base: &mut Node, over: Node) {
        merge_maps(base, over, |_| None);
    }
    fn read(node: &Node, _context: &mut Context<'_>) -> Option<Self> {
        let text =
            |value: &Node| if value.is_null() { Some(String::new()) } else { Some(value.as_text()?.into()) };
        let read = |(name, entry): (&String, &Entry)| Some((name.clone(), text(&entry.value)?));
        Some(Labels(node.as_map()?.iter().filter_map(read).collect()))
    }
    fn write(&self) -> Option<Node> {
        self.0.write()
    }
}

impl Value for Variables {
    fn normalize(node: &mut Node, context: &mut Context<'_>) {
        normalize(node, context);
    }
    fn merge(base: &mut Node, over: Node) {
        merge_maps(base, over, |_| None);
    }
    fn read(node: &Node, _context: &mut Context<'_>) -> Option<Self> {
        let text =
            |value: &Node| if value.is_null() { Some(None) } else { Some(Some(value.as_text()?.into())) };
        let read = |(name, entry): (&String, &Entry)| Some((name.clone(), text(&entry.value)?));
        Some(Variables(node.as_map()?.iter().filter_map(read).collect()))
    }
    fn write(&self) -> Option<Node> {
        let value = |text: &Option<String>| match text {
            Some(text) => Node::text(Default::default(), text),
            None => Node::literal(Default::default(), "null"),
        };
        let entries = self.0.iter().map(|(name, text)| (name, value(text)));
        (!self.0.is_empty()).then(|| Node::map(Default::default(), entries))
    }
}

/// Converts a list to a mapping, and checks names and values.
fn normalize(node: &mut Node, context: &mut Context<'_>) {
    if node.is_null() {
        node.kind = Kind::default();
    }
    match &mut node.kind {
        Kind::List(items) => {
            let map = from_list(std::mem::take(items), context);
            node.kind = Kind::Map(map);
        }
        Kind::Map(_) => {}
        _ => return context.refuse(node, "a mapping (`NAME: value`) or a list (`- NAME=value`)"),
    }
    let Kind::Map(map) = &mut node.kind else { return };
    for (name, entry) in map {
        context.below(name, |context| {
            if !matches!(entry.value.kind, Kind::Scalar { .. }) {
                context.refuse(&mut entry.value, "a single value");
            }
            if let Kind::Scalar { text, plain: true } = &entry.value.kind
                && reads_otherwise(text)
            {
                context.warning_of(
                    &quoted(text),
                    entry.value.at,
                    " is kept as written; Docker reads it as a different number: put it in quotes",
                );
            }
        });
    }
}

fn from_list(items: Vec<Node>, context: &mut Context<'_>) -> Map {
    let mut map = Map::new();
    for item in items {
        let at = item.at;
        if item.is_invalid() {
            continue;
        }
        let Kind::Scalar { text, .. } = &item.kind else {
            let advice = "write `- NAME=value` in a list, or `NAME: value` without the dash";
            context.error(at, format!("invalid entry ({}): {advice}", item.describe()));
            continue;
        };
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Node::text(at, value)),
            None => (text.as_str(), Node::literal(at, "null")),
        };
        if name.trim().is_empty() || name.trim() != name {
            context.error(at, format!("{} has no name, or one with a space: write NAME=value", quoted(text)));
            continue;
        }
        if map.insert(name.to_owned(), Entry::new(at, value)).is_some() {
            let text = " is listed twice, and the last entry wins: remove the other";
            context.warning_of(&quoted(name), at, text);
        }
    }
    map
}

/// True if Docker parses the text as a number and prints it differently: `010` becomes 8, `1.10` becomes 1.1.
fn reads_otherwise(text: &str) -> bool {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let all = |allowed: &str| digits.chars().all(|c| c.is_ascii_hexdigit() || allowed.contains(c));
    let decimal = digits.chars().all(|c| c.is_ascii_digit() || "._".contains(c));
    if !digits.starts_with(|c: char| c.is_ascii_digit()) || !all("xo._") {
        return false;
    }
    let prefixed = digits.starts_with("0x") || digits.starts_with("0o");
    let leading = digits.len() > 1 && digits.starts_with('0') && decimal && !digits.contains('.');
    let octal = leading && digits.bytes().all(|b| b < b'8');
    let trailing = decimal && digits.matches('.').count() == 1 && digits.ends_with(['0', '.']);
    let grouped = decimal && digits.contains('_') && digits.matches('.').count() < 2;
    prefixed || octal || trailing || grouped
}

#[cfg(test)]
mod tests {
    use super::reads_otherwise;

    #[test]
    fn numbers_that_docker_changes() {
        for text in ["010", "0x10", "1.10", "1_000", "1.0", "-010"] {
            assert!(reads_otherwise(text), "{text}");
        }
        for text in
            ["10", "1.1", "1.2.30", "0", "089", "abc", "", "8080", "0.5", "1.1.0", "2020-01-01", "dead"]
        {
            assert!(!reads_otherwise(text), "{text}");
        }
    }
}
