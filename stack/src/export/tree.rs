//! YAML for people: keys in a chosen order, short lists on one line, and no empty values.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use crate::plan::fields::value::{size, written};
use crate::print::{is_plain, json_text};
use crate::value::scalar::{Cpus, Time};

/// Longest list or mapping that is written on one line.
const LINE: usize = 90;

#[derive(Debug, Clone)]
pub(super) enum Yaml {
    Text(String),
    /// A number, a boolean or `null`.
    Literal(String),
    /// A list with an item on each line.
    List(Vec<Yaml>),
    /// A list that stays on one line if it is short.
    Words(Vec<String>),
    Map(Mapping),
}

#[derive(Debug, Clone, Default)]
pub(super) struct Mapping(Vec<(String, Yaml)>);

impl Yaml {
    pub(super) fn literal(value: impl Display) -> Yaml {
        Yaml::Literal(value.to_string())
    }
    pub(super) fn words(all: impl IntoIterator<Item = impl Display>) -> Yaml {
        Yaml::Words(all.into_iter().map(|word| word.to_string()).collect())
    }
    pub(super) fn list(all: impl IntoIterator<Item = impl Into<Yaml>>) -> Yaml {
        Yaml::List(all.into_iter().map(Into::into).collect())
    }

    fn is_empty(&self) -> bool {
        match self {
            Yaml::Text(text) | Yaml::Literal(text) => text.is_empty(),
            Yaml::List(items) => items.is_empty(),
            Yaml::Words(words) => words.is_empty(),
            Yaml::Map(map) => map.is_empty(),
        }
    }

    /// Returns the value on one line.
    fn flow(&self) -> String {
        let text = |text: &str| scalar(&text.replace('$', "$$"), true);
        let join = |parts: Vec<String>| parts.join(", ");
        match self {
            Yaml::Text(one) => text(one),
            Yaml::Literal(one) => one.clone(),
            Yaml::List(items) => format!("[{}]", join(items.iter().map(Yaml::flow).collect())),
            Yaml::Words(words) => format!("[{}]", join(words.iter().map(|word| text(word)).collect())),
            Yaml::Map(map) => {
                let entry =
                    |(key, value): &(String, Yaml)| format!("{}: {}", scalar(key, true), value.flow());
                format!("{{{}}}", join(map.0.iter().map(entry).collect()))
            }
        }
    }

    /// Returns the value on one line, if that is short and hides no line break.
    fn short(&self) -> Option<String> {
        Some(self.flow()).filter(|line| line.len() <= LINE && !line.contains("\\n"))
    }

    /// Writes the value after its key or dash, which is at `indent`.
    fn write(&self, indent: usize, out: &mut String) {
        match self {
            Yaml::Text(text) => write_text(&text.replace('$', "$$"), indent + 2, out),
            Yaml::Words(words) if self.short().is_none() => Yaml::list(words).write(indent, out),
            Yaml::List(items) if !items.is_empty() => {
                out.push('\n');
                items.iter().for_each(|item| item.write_item(indent + 2, out));
            }
            Yaml::Map(map) if !map.is_empty() => {
                out.push('\n');
                map.write(indent + 2, out);
            }
            _ => out.extend([" ", &self.flow(), "\n"]),
        }
    }

    fn write_item(&self, indent: usize, out: &mut String) {
        out.extend([&" ".repeat(indent), "-"]);
        let Yaml::Map(map) = self else { return self.write(indent, out) };
        let lines = || {
            let mut lines = String::new();
            map.write(indent + 2, &mut lines);
            lines
        };
        out.extend([" ", self.short().map_or_else(lines, |line| line + "\n").trim_start_matches(' ')]);
    }
}

impl<T: AsRef<str> + ?Sized> From<&T> for Yaml {
    fn from(text: &T) -> Yaml {
        Yaml::Text(text.as_ref().to_owned())
    }
}

impl From<String> for Yaml {
    fn from(text: String) -> Yaml {
        Yaml::Text(text)
    }
}

impl From<Mapping> for Yaml {
    fn from(map: Mapping) -> Yaml {
        Yaml::Map(map)
    }
}

impl Mapping {
    pub(super) fn of_texts(pairs: &BTreeMap<String, String>) -> Mapping {
        Mapping(pairs.iter().map(|(key, value)| (key.clone(), value.into())).collect())
    }
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
    /// Adds a key, even if its value is empty.
    pub(super) fn set(&mut self, key: &str, value: impl Into<Yaml>) {
        self.0.push((key.to_owned(), value.into()));
    }
    /// Adds a key unless its value is empty.
    pub(super) fn put(&mut self, key: &str, value: impl Into<Yaml>) {
        self.0.extend(Some((key.to_owned(), value.into())).filter(|(_, value)| !value.is_empty()));
    }
    pub(super) fn put_if(&mut self, is_needed: bool, key: &str, value: impl Into<Yaml>) {
        if is_needed {
            self.set(key, value);
        }
    }
    /// Adds a number unless it is 0, or a boolean unless it is false.
    pub(super) fn literal<T: Display + Default + PartialEq>(&mut self, key: &str, value: T) {
        self.put_if(value != T::default(), key, Yaml::literal(value));
    }
    pub(super) fn size(&mut self, key: &str, bytes: u64) {
        self.put_if(bytes > 0, key, Yaml::Literal(size(bytes)));
    }
    pub(super) fn cpus(&mut self, key: &str, nano: u64) {
        self.put_if(nano > 0, key, written(&Cpus(nano)));
    }
    pub(super) fn time(&mut self, key: &str, time: Duration, default: Duration) {
        self.put_if(time != default, key, duration(time));
    }
    /// Returns the mapping after a first key, or only the value of that key if the mapping is empty.
    pub(super) fn after(mut self, key: &str, value: impl Into<Yaml>) -> Yaml {
        if self.is_empty() {
            return value.into();
        }
        self.0.insert(0, (key.to_owned(), value.into()));
        self.into()
    }
    pub(super) fn append(&mut self, mut other: Mapping) {
        self.0.append(&mut other.0);
    }

    /// Returns the file, with an empty line between its sections and between its services.
    pub(super) fn print(&self) -> String {
        let entry = |(key, value): &(String, Yaml), indent: usize| {
            let mut out = String::new();
            write_entry(key, value, indent, &mut out);
            out
        };
        let section = |one: &(String, Yaml)| match one {
            (key, Yaml::Map(all)) if key == "services" => {
                format!("{key}:\n{}", Vec::from_iter(all.0.iter().map(|one| entry(one, 2))).join("\n"))
            }
            _ => entry(one, 0),
        };
        Vec::from_iter(self.0.iter().map(section)).join("\n")
    }

    fn write(&self, indent: usize, out: &mut String) {
        self.0.iter().for_each(|(key, value)| write_entry(key, value, indent, out));
    }
}

pub(super) fn duration(time: Duration) -> Yaml {
    let text = written(&Time(time));
    let without = |text: &str, end: &str| text.strip_suffix(end).map(|rest| format!("{rest}{}", &end[..1]));
    let minutes = without(&text, "m0s").unwrap_or(text);
    Yaml::Text(without(&minutes, "h0m").unwrap_or(minutes))
}

fn write_entry(key: &str, value: &Yaml, indent: usize, out: &mut String) {
    out.extend([&" ".repeat(indent), &scalar(key, false), ":"]);
    value.write(indent, out);
}

/// Writes a text of several lines as a block, if a block can hold it.
fn write_text(text: &str, indent: usize, out: &mut String) {
    let lines = text.strip_suffix('\n').unwrap_or(text);
    let is_special =
        |c: char| c.is_control() && !"\n\t".contains(c) || "\u{feff}\u{2028}\u{2029}".contains(c);
    if !text.contains('\n')
        || text.starts_with([' ', '\t', '\n'])
        || text.contains(is_special)
        || lines.rsplit('\n').next().is_none_or(|last| last.trim().is_empty())
    {
        return out.extend([" ", &scalar(text, false), "\n"]);
    }
    out.push_str(if text.ends_with('\n') { " |\n" } else { " |-\n" });
    for line in lines.split('\n') {
        out.extend([&" ".repeat(if line.is_empty() { 0 } else { indent }), line, "\n"]);
    }
}

fn scalar(text: &str, is_in_flow: bool) -> String {
    if is_plain(text) && !(is_in_flow && text.contains([',', ':'])) {
        return text.to_owned();
    }
    let mut quoted = String::new();
    json_text(text, &mut quoted);
    quoted
}
