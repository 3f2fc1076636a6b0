//! Reads Traefik's dynamic configuration, in YAML or TOML, as the labels of its middlewares and servers transports.

use std::collections::BTreeSet;

use swarm_stack::document::{self, Tree};
use swarm_types::domain::middleware::{self, MIDDLEWARES, TRANSPORTS};
use swarm_types::meta::Labels;
use toml::de::{DeTable, DeValue};

/// Text that takes the place of a Go template. A number is valid in keys and values of both formats, with and without quotes.
const TEMPLATE: &str = "918273645091827364";
/// Actions of Go templates that decide which lines a file has.
const CONTROL: [&str; 8] = ["if", "else", "end", "range", "with", "define", "block", "template"];

/// Most bytes of the keys that lead to a value. Each label repeats them.
const LONGEST_PATH: usize = 512;

/// Content of the files that were read so far.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Parts {
    /// Middlewares and servers transports.
    pub(super) labels: Labels,
    /// Paths of all other parts, each with the reason.
    pub(super) left_out: Vec<(String, &'static str)>,
    /// Beginnings of the keys in `labels`, up to the name.
    starts: BTreeSet<String>,
}

impl Parts {
    /// Adds the content of a file.
    ///
    /// # Errors
    /// Fails if the file cannot be parsed, or has a name or an option a second time.
    pub(super) fn read(&mut self, file: &str, bytes: &[u8]) -> Result<(), String> {
        let text = without_templates(file, &document::decode(file, bytes)?)?;
        let tree = if is_toml(&text) { parse_toml(file, &text)? } else { document::parse_yaml(file, &text)? };
        self.add(&tree).map_err(|why| format!("{file}: {why}"))
    }

    fn add(&mut self, tree: &Tree) -> Result<(), String> {
        if longest_path(tree) > LONGEST_PATH {
            return Err(format!("an option's key path is longer than {LONGEST_PATH} characters: shorten it"));
        }
        for (key, value) in entries("the file", tree)? {
            match key.to_ascii_lowercase().as_str() {
                "http" => {
                    entries(key, value)?.iter().try_for_each(|(section, all)| self.section(section, all))?
                }
                "tcp" | "udp" => self.leave_out(key, "publish the port instead, with --publish"),
                "tls" => self
                    .leave_out(key, "specify certificates with --domain-cert; TLS options are not supported"),
                _ => self.leave_out(key, "it is not part of Traefik's dynamic configuration"),
            }
        }
        Ok(())
    }

    fn section(&mut self, section: &str, all: &Tree) -> Result<(), String> {
        for (name, options) in entries(&format!("http.{section}"), all)? {
            let path = format!("http.{section}.{name}");
            match section.to_ascii_lowercase().as_str() {
                "middlewares" => self.part(&path, MIDDLEWARES, name, options)?,
                "serverstransports" => self.part(&path, TRANSPORTS, name, options)?,
                "routers" => self.leave_out(&path, "set the domain on its service, with --domain or labels"),
                "services" => self.leave_out(&path, "requests can only be routed to tasks in the cluster"),
                _ => self.leave_out(&path, "this kind of object is not supported"),
            }
        }
        Ok(())
    }

    /// Adds a middleware or transport. `section`: the beginning of its keys.
    fn part(&mut self, path: &str, section: &str, name: &str, options: &Tree) -> Result<(), String> {
        let start = format!("{section}{}", name.to_ascii_lowercase());
        let mut pairs = Vec::new();
        for (option, value) in entries(path, options)? {
            let key = format!("{start}.{}", option.to_ascii_lowercase());
            match section == MIDDLEWARES {
                true => pairs.extend(of_kind(&key, value)),
                false => flatten(&key, value, &mut pairs),
            }
        }
        if pairs.iter().any(|(key, value)| key.contains(TEMPLATE) || value.contains(TEMPLATE)) {
            self.leave_out(path, "it contains a Go template: replace it with the value");
        } else if !middleware::is_name(name) {
            self.leave_out(path, "a name may only contain letters, digits, `-` and `_`");
        } else if pairs.is_empty() {
            self.leave_out(path, "it is empty");
        } else if !self.starts.insert(start) {
            return Err(format!("{path} is defined twice (keys are case-insensitive): remove one"));
        } else {
            for (key, value) in pairs {
                if self.labels.insert(key.clone(), value).is_some() {
                    return Err(format!("{key} is defined twice (keys are case-insensitive): remove one"));
                }
            }
        }
        Ok(())
    }

    fn leave_out(&mut self, path: &str, reason: &'static str) {
        self.left_out.push((path.replace(TEMPLATE, "{{…}}"), reason));
    }
}

fn longest_path(tree: &Tree) -> usize {
    let longest = match tree {
        Tree::Map(all) => all.iter().map(|(key, value)| key.len() + 1 + longest_path(value)).max(),
        Tree::List(items) => items.iter().map(|item| "[0]".len() + longest_path(item)).max(),
        Tree::Null | Tree::Text(_) => None,
    };
    longest.unwrap_or(0)
}

fn entries<'a>(path: &str, tree: &'a Tree) -> Result<&'a [(String, Tree)], String> {
    match tree {
        Tree::Map(all) => Ok(all),
        Tree::Null => Ok(&[]),
        Tree::Text(_) | Tree::List(_) => Err(format!(
            "{path} must be a mapping, as in Traefik's dynamic configuration: check the indentation"
        )),
    }
}

/// Returns the labels of one kind of middleware, at least one: a kind that would protect a site must not vanish.
fn of_kind(key: &str, options: &Tree) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    // Plugins do not run here, and their options often contain secrets.
    if !key.ends_with(".plugin") {
        flatten(key, options, &mut pairs);
    }
    if pairs.is_empty() {
        pairs.push((key.to_owned(), "true".to_owned()));
    }
    pairs
}

/// Adds the labels for a value as Traefik writes them: a list of texts with commas, other lists with `[0]`.
fn flatten(key: &str, tree: &Tree, pairs: &mut Vec<(String, String)>) {
    let is_header = key.contains(".headers.");
    match tree {
        // A header without a value is removed.
        Tree::Null if key.contains(".customrequestheaders.") || key.contains(".customresponseheaders.") => {
            pairs.push((key.to_owned(), String::new()));
        }
        Tree::Null => {}
        // Go sends line ends in a header as spaces.
        Tree::Text(text) if is_header => pairs.push((key.to_owned(), text.trim().replace('\n', " "))),
        Tree::Text(text) => pairs.push((key.to_owned(), text.trim().to_owned())),
        Tree::Map(all) => {
            for (name, value) in all {
                flatten(&format!("{key}.{}", name.to_ascii_lowercase()), value, pairs);
            }
        }
        Tree::List(items) => {
            let mut texts = Vec::new();
            for (index, item) in items.iter().enumerate() {
                match item {
                    Tree::Text(text) => texts.push(text.trim()),
                    other => flatten(&format!("{key}[{index}]"), other, pairs),
                }
            }
            if !texts.is_empty() {
                pairs.push((key.to_owned(), texts.join(",")));
            }
        }
    }
}

/// Replaces each Go template that stands for a value by [`TEMPLATE`].
///
/// # Errors
/// Names the line of a template that may stand for lines: the content of the file is then unknown.
fn without_templates(file: &str, text: &str) -> Result<String, String> {
    let mut plain = String::new();
    for (index, line) in text.lines().enumerate() {
        let refused = || {
            format!(
                "{file}:{}: a Go template generates lines of this file, but templates are not evaluated: replace it with its \
                 output",
                index + 1
            )
        };
        let mut rest = line;
        while let Some((before, after)) = rest.split_once("{{") {
            let (action, after) = after.split_once("}}").ok_or_else(refused)?;
            let word = action.trim_start_matches('-').split_whitespace().next().unwrap_or_default();
            if CONTROL.contains(&word) || line.trim() == format!("{{{{{action}}}}}") {
                return Err(refused());
            }
            plain.extend([before, TEMPLATE]);
            rest = after;
        }
        plain.extend([rest, "\n"]);
    }
    Ok(plain)
}

/// True if the first line with content is a table's header or an assignment. Standard input has no name that would show it.
fn is_toml(text: &str) -> bool {
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
    first.is_some_and(|line| {
        line.starts_with('[') || line.split(':').next().is_some_and(|key| key.contains('='))
    })
}

fn parse_toml(file: &str, text: &str) -> Result<Tree, String> {
    match DeTable::parse(text) {
        Ok(table) => Ok(of_table(table.get_ref())),
        Err(error) => {
            let at = error.span().map_or(0, |span| span.start);
            let line = text.get(..at).unwrap_or(text).matches('\n').count() + 1;
            Err(format!("{file}:{line}: invalid TOML: {}", error.message()))
        }
    }
}

fn of_table(table: &DeTable<'_>) -> Tree {
    Tree::Map(
        table.iter().map(|(key, value)| (key.get_ref().to_string(), of_value(value.get_ref()))).collect(),
    )
}

fn of_value(value: &DeValue<'_>) -> Tree {
    match value {
        DeValue::String(text) => Tree::Text(text.to_string()),
        DeValue::Integer(number) => Tree::Text(number.to_string()),
        DeValue::Float(number) => Tree::Text(number.to_string()),
        DeValue::Boolean(is_on) => Tree::Text(is_on.to_string()),
        DeValue::Datetime(time) => Tree::Text(time.to_string()),
        DeValue::Array(items) => Tree::List(items.iter().map(|item| of_value(item.get_ref())).collect()),
        DeValue::Table(table) => of_table(table),
    }
}

#[cfg(test)]
mod tests;
