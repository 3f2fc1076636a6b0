//! Parser for files with variables: `.env`, `env_file`, `label_file`. Values are those of Docker Compose.
//!
//! Lines are `NAME=value`, `export NAME=value` or `NAME: value`. Single quotes keep the value as it is; double quotes
//! allow `\n` and variables; both may span lines. A `#` after a value and a space starts a comment. A name without a value gets it
//! from the environment. A variable in a value that is not set is replaced by nothing.

mod escape;

use std::cell::Cell;
use std::collections::BTreeMap;

use crate::interpolate::{Expanded, Expansion, Lookup, Origin, expand};
use crate::node::quoted;

/// Most bytes that variables add to the values of one file. Each line can double the length of a value.
const MOST_ADDED: usize = 16 << 20;

/// An error or a warning in a line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) line: u32,
    pub(crate) text: String,
}

/// Content of a file.
#[derive(Debug, Default)]
pub(crate) struct Parsed {
    /// Variables with their values.
    pub(crate) found: BTreeMap<String, String>,
    pub(crate) problems: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
    /// Names of the variables that values refer to and that are not set, with the line.
    pub(crate) unset: Vec<(u32, String)>,
}

/// Variables outside of a file.
#[derive(Clone, Copy)]
pub(crate) struct Surroundings<'a> {
    /// Variables of the project, which take precedence.
    pub(crate) project: Lookup<'a>,
    /// The service's `environment`, which takes precedence over the variables of the file.
    pub(crate) environment: Lookup<'a>,
    /// Variables of the service's earlier files.
    pub(crate) earlier: Lookup<'a>,
}

impl<'a> Surroundings<'a> {
    /// Returns the surroundings of a file that belongs to no service.
    pub(crate) fn of(project: Lookup<'a>) -> Self {
        let none = &|_: &str| None;
        Surroundings { project, environment: none, earlier: none }
    }
}

/// Parses a file. Values may refer to earlier variables and to those of the surroundings.
pub(crate) fn parse(text: &str, around: &Surroundings<'_>) -> Parsed {
    let mut reader = Reader { text, rest: text, number: 1, around, parsed: Parsed::default(), added: 0 };
    while !reader.rest.is_empty() {
        let start = reader.rest;
        reader.line();
        let lines = start[..start.len() - reader.rest.len()].matches('\n').count();
        reader.number = reader.number.saturating_add(u32::try_from(lines).unwrap_or(u32::MAX));
    }
    reader.parsed
}

/// Parses a file with `format: raw`: only the first `=` of a line and a `#` at its start are special.
pub(crate) fn parse_raw(text: &str, around: &Surroundings<'_>) -> Parsed {
    let mut parsed = Parsed::default();
    for (line, number) in text.lines().zip(1..) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, (around.project)(line)),
        };
        match bad_name(name) {
            Some(text) => parsed.problems.push(Problem { line: number, text }),
            None => parsed.found.extend(value.map(|value| (name.to_owned(), value))),
        }
    }
    parsed
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_.-[]/".contains(c))
}

fn bad_name(name: &str) -> Option<String> {
    (!is_name(name)).then(|| format!("invalid variable name {}: expected NAME=value", quoted(name)))
}

/// A value without its quotes and escapes, before variables are replaced.
struct Template {
    text: String,
    has_variables: bool,
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    /// Number of the line in which the current variable begins.
    number: u32,
    around: &'a Surroundings<'a>,
    parsed: Parsed,
    /// Bytes that variables have added to the values so far.
    added: usize,
}

impl<'a> Reader<'a> {
    fn line(&mut self) {
        let (line, rest) = self.rest.split_once('\n').unwrap_or((self.rest, ""));
        self.rest = rest;
        let trimmed = line.trim();
        if trimmed.is_empty() || trimmed.starts_with('#') {
            return;
        }
        let trimmed =
            trimmed.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t'])).unwrap_or(trimmed);
        let (name, value) = match trimmed.split_once(['=', ':']) {
            Some((name, value)) => (name.trim(), Some(value.trim_start())),
            None => (trimmed.split(" #").next().unwrap_or_default().trim(), None),
        };
        if let Some(text) = bad_name(name) {
            return self.problem(text);
        }
        let template = match value {
            None => {
                return self.parsed.found.extend((self.around.project)(name).map(|one| (name.into(), one)));
            }
            Some(value) if value.starts_with(['"', '\'']) => self.quoted(value),
            Some(value) => Some(self.unquoted(value, trimmed)),
        };
        let value = template.and_then(|template| self.value(&template));
        self.parsed.found.extend(value.map(|value| (name.to_owned(), value)));
    }

    fn unquoted(&mut self, value: &'a str, line: &str) -> Template {
        let is_only_comment = value.starts_with('#') && !line.contains("=#");
        if is_only_comment {
            self.warn("`#` begins the value, not a comment, as in Compose: write `\"\"` before it for an empty value");
        }
        let text = value.split_once(" #").map_or(value, |(before, _)| before);
        Template { text: text.trim_end().to_owned(), has_variables: true }
    }

    /// Parses a quoted value, which may span several lines. `value` starts at the quote.
    fn quoted(&mut self, value: &'a str) -> Option<Template> {
        let from = value.as_ptr().addr() - self.text.as_ptr().addr(); // `value` is a slice of `text`
        let all = &self.text[from..];
        let quote = all.chars().next()?;
        let mut escaped = false;
        let end = all[1..].find(|c| {
            let closes = c == quote && !escaped;
            escaped = c == '\\' && !escaped;
            closes
        });
        let Some(end) = end else {
            self.problem(format!("the quote of {} is not closed: add {quote} at its end", quoted(value)));
            return None;
        };
        self.after_quote(&all[end + 2..])?;
        let inner = all[1..=end].replace("\r\n", "\n");
        let text = if quote == '"' { escape::replace(&inner) } else { inner.replace("\\'", "'") };
        Some(Template { text, has_variables: quote == '"' })
    }

    /// Continues after a closed quote. Compose reads a name there as the next variable; none if there is anything else.
    fn after_quote(&mut self, after: &'a str) -> Option<()> {
        let (line, rest) = after.split_once('\n').unwrap_or((after, ""));
        let line = line.trim();
        self.rest = rest;
        if line.is_empty() || line.starts_with('#') {
            return Some(());
        }
        // Each further quoted value would be a reason to search the rest of the line again.
        let is_short = line.len() <= 4096;
        if !is_short || !is_name(line.split(['=', ':']).next().unwrap_or_default().trim()) {
            self.problem(format!("{} follows a closed quote: quote the whole value", quoted(line)));
            return None;
        }
        self.warn("the text after the closed quote is not part of the value: quote the whole value");
        self.rest = after;
        Some(())
    }

    fn value(&mut self, template: &Template) -> Option<String> {
        let expansion = self.expand(template);
        if self.added > MOST_ADDED {
            let most = MOST_ADDED >> 20;
            self.problem(format!(
                "variables add more than {most} MB to the values: check how they refer to each other"
            ));
            self.rest = "";
            return None;
        }
        let Expanded { text, unset } = match expansion {
            Ok(expanded) => expanded,
            Err(problems) => {
                for text in problems {
                    self.problem(format!("{text} (in single quotes `$` has no meaning)"));
                }
                return None;
            }
        };
        self.parsed.unset.extend(unset.into_iter().map(|name| (self.number, name)));
        Some(text)
    }

    fn expand(&mut self, template: &Template) -> Expansion {
        if !template.has_variables {
            return Ok(Expanded { text: template.text.clone(), unset: Vec::new() });
        }
        let Surroundings { project, environment, earlier } = self.around;
        let own = |name: &str| self.parsed.found.get(name).cloned();
        let sources: [Lookup<'_>; 4] = [*project, *environment, &own, *earlier];
        let added = Cell::new(self.added);
        let lookup = |name: &str| {
            let value =
                sources.iter().filter(|_| added.get() <= MOST_ADDED).find_map(|source| source(name))?;
            added.set(added.get() + value.len());
            Some(value)
        };
        let expansion = expand(&template.text, &lookup, Origin::EnvFile);
        self.added = added.get();
        expansion
    }

    fn problem(&mut self, text: String) {
        self.parsed.problems.push(Problem { line: self.number, text });
    }

    fn warn(&mut self, text: &str) {
        self.parsed.warnings.push(Problem { line: self.number, text: text.to_owned() });
    }
}

#[cfg(test)]
mod tests;
