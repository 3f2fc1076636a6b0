//! Writes a project as YAML or JSON, in long forms. The result can be loaded again and yields the same project.

use std::fmt::Write;

use crate::model::Project;
use crate::node::{Entry, Kind, Map, Node};
use crate::value::Value;

/// Sections that come first in a file; the others follow in alphabetical order.
const ORDER: [&str; 7] = ["name", "services", "networks", "volumes", "secrets", "configs", "models"];

/// Returns the project as a stack file.
pub fn yaml(project: &Project) -> String {
    yaml_tree(project.write().unwrap_or_default())
}

pub(crate) fn yaml_tree(tree: Node) -> String {
    let mut out = String::new();
    if let Kind::Map(mut map) = tree.kind {
        for key in ORDER {
            if let Some(entry) = map.remove(key) {
                yaml_entry(key, &entry, 0, &mut out);
            }
        }
        yaml_map(&map, 0, &mut out);
    }
    out
}

/// Returns the project as JSON.
pub fn json(project: &Project) -> String {
    json_tree(&project.write().unwrap_or_default())
}

pub(crate) fn json_tree(tree: &Node) -> String {
    let mut out = String::new();
    json_value(tree, 0, &mut out);
    out.push('\n');
    out
}

fn yaml_map(map: &Map, indent: usize, out: &mut String) {
    for (key, entry) in map {
        yaml_entry(key, entry, indent, out);
    }
}

fn yaml_entry(key: &str, entry: &Entry, indent: usize, out: &mut String) {
    pad(indent, out);
    yaml_text(key, indent, out);
    out.push(':');
    yaml_value(&entry.value, indent, out);
}

/// Writes a value after its key or dash, with the line end.
fn yaml_value(node: &Node, indent: usize, out: &mut String) {
    match &node.kind {
        Kind::Map(map) if !map.is_empty() => {
            out.push('\n');
            yaml_map(map, indent + 2, out);
        }
        Kind::List(items) if !items.is_empty() => {
            out.push('\n');
            items.iter().for_each(|item| yaml_item(item, indent + 2, out));
        }
        Kind::Map(_) => out.push_str(" {}\n"),
        Kind::List(_) => out.push_str(" []\n"),
        Kind::Scalar { text, plain: true } => {
            let text = if text.is_empty() { "null" } else { text };
            let _ = writeln!(out, " {text}");
        }
        Kind::Scalar { text, .. } => {
            out.push(' ');
            yaml_text(&text.replace('$', "$$"), indent, out);
            out.push('\n');
        }
        Kind::Invalid => out.push_str(" null\n"),
    }
}

fn yaml_item(item: &Node, indent: usize, out: &mut String) {
    pad(indent, out);
    out.push('-');
    match &item.kind {
        Kind::Map(map) if !map.is_empty() => {
            // The first key is on the line of the dash.
            let mut inner = String::new();
            yaml_map(map, indent + 2, &mut inner);
            out.push(' ');
            out.push_str(inner.trim_start_matches(' '));
        }
        _ => yaml_value(item, indent, out),
    }
}

fn pad(indent: usize, out: &mut String) {
    out.extend(std::iter::repeat_n(' ', indent));
}

/// Writes a text, in quotes if YAML would read it as another type.
fn yaml_text(text: &str, indent: usize, out: &mut String) {
    let lines = text.strip_suffix('\n').unwrap_or(text);
    let is_block = lines.contains('\n')
        && !lines.ends_with('\n')
        && !text.starts_with([' ', '\n', '\t'])
        && !text.contains(|c: char| {
            c.is_control() && c != '\n' || c == '\u{feff}' || c == '\u{2028}' || c == '\u{2029}'
        });
    if is_block {
        out.push_str(if text.ends_with('\n') { "|" } else { "|-" });
        for line in lines.split('\n') {
            out.push('\n');
            if !line.is_empty() {
                pad(indent + 2, out);
                out.push_str(line);
            }
        }
    } else if is_plain(text) {
        out.push_str(text);
    } else {
        json_text(text, out);
    }
}

/// True if all versions of YAML read the text as a text.
pub(crate) fn is_plain(text: &str) -> bool {
    const OTHERS: [&str; 12] =
        ["null", "true", "false", "yes", "no", "on", "off", "y", "n", "~", ".inf", ".nan"];
    let word = text.trim_start_matches('-');
    let is_word = word.starts_with(|c: char| c.is_ascii_alphabetic() || word == text && "/_".contains(c));
    // numbers, dates and times do not contain these letters
    let is_unit = word == text
        && text.contains(|c| "ghijklmnpqrsuvwy".contains(c))
        && text.starts_with(|c: char| c.is_ascii_digit());
    let safe = |c: char| c.is_ascii_alphanumeric() || "/_-.,=+@%~() $*;<>:".contains(c);
    (is_word || is_unit)
        && text.chars().all(safe)
        && !text.contains(": ")
        && !text.ends_with([':', ' '])
        && !text.starts_with("---")
        && !OTHERS.contains(&text.to_ascii_lowercase().as_str())
}

fn json_value(node: &Node, indent: usize, out: &mut String) {
    let inner = indent + 2;
    match &node.kind {
        Kind::Map(map) if !map.is_empty() => {
            out.push('{');
            for (at, (key, entry)) in map.iter().enumerate() {
                json_break(at, inner, out);
                json_text(key, out);
                out.push_str(": ");
                json_value(&entry.value, inner, out);
            }
            out.push('\n');
            pad(indent, out);
            out.push('}');
        }
        Kind::List(items) if !items.is_empty() => {
            out.push('[');
            for (at, item) in items.iter().enumerate() {
                json_break(at, inner, out);
                json_value(item, inner, out);
            }
            out.push('\n');
            pad(indent, out);
            out.push(']');
        }
        Kind::Map(_) => out.push_str("{}"),
        Kind::List(_) => out.push_str("[]"),
        Kind::Scalar { .. } if node.is_null() => out.push_str("null"),
        Kind::Scalar { text, plain: true } if is_json(text) => out.push_str(text),
        Kind::Scalar { text, .. } => json_text(&text.replace('$', "$$"), out),
        Kind::Invalid => out.push_str("null"),
    }
}

fn json_break(at: usize, indent: usize, out: &mut String) {
    out.push_str(if at == 0 { "\n" } else { ",\n" });
    pad(indent, out);
}

/// True if the text is a valid boolean or number in JSON.
fn is_json(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
    let all = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    matches!(text, "true" | "false")
        || all(whole) && all(fraction) && (whole == "0" || !whole.starts_with('0'))
}

/// Writes a text in double quotes, in a form that is valid in JSON and YAML.
pub(crate) fn json_text(text: &str, out: &mut String) {
    out.push('"');
    for letter in text.chars() {
        match letter {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if c.is_control() || "\u{feff}\u{2028}\u{2029}".contains(c) => {
                let _ = write!(out, "\\u{:04x}", u32::from(c));
            }
            c => out.push(c),
        }
    }
    out.push('"');
}
