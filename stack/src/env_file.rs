//! Parser for files with variables: `.env`, `env_file`, `label_file`.
//!
//! Lines are `NAME=value`, `export NAME=value` or `NAME: value`. Single quotes keep the value as it is; double quotes
//! allow `\n` and variables; both may span lines. A `#` after a space starts a comment. A name without a value gets it
//! from the environment. A variable in a value that is not set is replaced by nothing.

use std::cell::Cell;
use std::collections::BTreeMap;

use crate::interpolate::{Expanded, Lookup, expand};
use crate::node::quoted;

/// Most bytes that variables add to the values of one file. Each line can double the length of a value.
const MOST_ADDED: usize = 16 << 20;

/// An error in a line.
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
    /// Names of the variables that values refer to and that are not set, with the line.
    pub(crate) unset: Vec<(u32, String)>,
}

/// Parses a file. Values may refer to earlier variables and to those that `lookup` finds.
pub(crate) fn parse(text: &str, lookup: Lookup<'_>) -> Parsed {
    let mut reader =
        Reader { text, rest: text, number: 1, lookup, parsed: Parsed::default(), added: Cell::new(0) };
    while !reader.rest.is_empty() {
        let start = reader.rest;
        reader.line();
        let lines = start[..start.len() - reader.rest.len()].matches('\n').count();
        reader.number = reader.number.saturating_add(u32::try_from(lines).unwrap_or(u32::MAX));
    }
    reader.parsed
}

/// Parses a file with `format: raw`: only the first `=` of a line and a `#` at its start are special.
pub(crate) fn parse_raw(text: &str, lookup: Lookup<'_>) -> Parsed {
    let Parsed { mut found, mut problems, unset } = Parsed::default();
    for (line, number) in text.lines().zip(1..) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, lookup(line)),
        };
        match bad_name(name) {
            Some(text) => problems.push(Problem { line: number, text }),
            None => found.extend(value.map(|value| (name.to_owned(), value))),
        }
    }
    Parsed { found, problems, unset }
}

fn bad_name(name: &str) -> Option<String> {
    let is_name = |c: char| c.is_alphanumeric() || "_.-[]/".contains(c);
    let good = !name.is_empty() && name.chars().all(is_name);
    (!good).then(|| format!("invalid variable name {}: expected NAME=value", quoted(name)))
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
    /// Number of the line in which the current variable begins.
    number: u32,
    lookup: Lookup<'a>,
    parsed: Parsed,
    /// Bytes of the variables that were looked up so far.
    added: Cell<usize>,
}

impl<'a> Reader<'a> {
    fn line(&mut self) {
        let line = self.rest_of_line();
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
        let value = match value {
            None => (self.lookup)(name),
            Some(value) if value.starts_with(['"', '\'']) => self.quoted(value),
            Some(value) if value.starts_with('#') && !trimmed.contains("=#") => Some(String::new()),
            Some(value) => {
                let end = value.find(" #").or_else(|| value.find("\t#")).unwrap_or(value.len());
                self.expand(value[..end].trim_end())
            }
        };
        self.parsed.found.extend(value.map(|value| (name.to_owned(), value)));
    }

    fn rest_of_line(&mut self) -> &'a str {
        let (line, rest) = self.rest.split_once('\n').unwrap_or((self.rest, ""));
        self.rest = rest;
        line
    }

    /// Parses a quoted value, which may span several lines. `value` starts at the quote.
    fn quoted(&mut self, value: &'a str) -> Option<String> {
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
        let inner = &all[1..=end];
        self.rest = &all[end + 2..];
        let after = self.rest_of_line().trim();
        if !after.is_empty() && !after.starts_with('#') {
            self.problem(format!("{} follows a closed quote: quote the whole value", quoted(after)));
            return None;
        }
        match quote {
            '"' => self.expand(&unescape(inner)),
            _ => Some(inner.replace("\\'", "'").replace("\r\n", "\n")),
        }
    }

    fn expand(&mut self, value: &str) -> Option<String> {
        let is_too_large = || self.added.get() > MOST_ADDED;
        let lookup = |name: &str| {
            if is_too_large() {
                return None;
            }
            let value = (self.lookup)(name).or_else(|| self.parsed.found.get(name).cloned())?;
            self.added.set(self.added.get() + value.len());
            Some(value)
        };
        match expand(value, &lookup) {
            _ if is_too_large() => {
                let most = MOST_ADDED >> 20;
                self.problem(format!(
                    "variables add more than {most} MB to the values: check how they refer to each other"
                ));
                self.rest = "";
                None
            }
            Ok(Expanded { text, unset }) => {
                let line = self.number;
                self.parsed.unset.extend(unset.into_iter().map(|name| (line, name)));
                Some(text)
            }
            Err(problems) => {
                for text in problems {
                    self.problem(format!("{text} (in single quotes `$` has no meaning)"));
                }
                None
            }
        }
    }

    fn problem(&mut self, text: String) {
        self.parsed.problems.push(Problem { line: self.number, text });
    }
}

/// Replaces the escape sequences of double quotes. `\$` becomes `$$`, which stays a dollar sign when variables are
/// replaced.
fn unescape(text: &str) -> String {
    let text = text.replace("\r\n", "\n");
    let mut out = String::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match (letter, letter == '\\') {
            (_, false) => out.push(letter),
            _ => match letters.next() {
                Some('n') => out.push('\n'),
                Some('r') => out.push('\r'),
                Some('t') => out.push('\t'),
                Some('$') => out.push_str("$$"),
                Some(other) => out.push(other),
                None => out.push('\\'),
            },
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(name: &str) -> Option<String> {
        (name == "HOST").then(|| "h1".into())
    }

    #[test]
    fn values() {
        let text = "# comment\r\nA=1\r\nexport B = two words # comment\n\nC='$x # \\' kept'\nD=\"a\\nb ${HOST} \\$y\" # c\n\
                    E=\"first\nsecond\"\nF: yaml\nG=\nHOST\nNONE\nI=a#b\nJ=$A-${K:-d}\nexported=x\nL= # c\nM=#c\nN=\"\"";
        let Parsed { found, problems, unset } = parse(text, &lookup);
        assert_eq!((problems, unset), (vec![], vec![]));
        let expected = [
            ("A", "1"),
            ("B", "two words"),
            ("C", "$x # ' kept"),
            ("D", "a\nb h1 $y"),
            ("E", "first\nsecond"),
            ("F", "yaml"),
            ("G", ""),
            ("HOST", "h1"),
            ("I", "a#b"),
            ("J", "1-d"),
            ("L", ""),
            ("M", "#c"),
            ("N", ""),
            ("exported", "x"),
        ];
        let found: Vec<(&str, &str)> =
            found.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn raw_values() {
        let Parsed { found, problems, .. } = parse_raw("# c\r\nA=\"x\" # $y\r\n\nHOST\n b c=1\n", &lookup);
        assert_eq!(found["A"], "\"x\" # $y");
        assert_eq!(found["HOST"], "h1");
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].line, 5);
    }

    #[test]
    fn variables_that_are_not_set_are_replaced_by_nothing() {
        let Parsed { found, problems, unset } = parse("A=1\nB=x$NONE\n", &lookup);
        assert_eq!((found["B"].as_str(), problems), ("x", vec![]));
        assert_eq!(unset, [(2, "NONE".to_owned())]);
    }

    #[test]
    fn problems_have_lines() {
        for (text, line, expected) in [
            ("A=1\nB=x$", 2, "a single `$` has no name after it"),
            ("\n\na b=1", 3, "invalid variable name `a b`"),
            ("A=1\nB=\"x\nC=2", 2, "the quote of `\"x` is not closed"),
            ("A=\"x\" y", 1, "`y` follows a closed quote"),
            ("A='x\n\ny'\nB='\n' z", 4, "`z` follows a closed quote"),
            ("=x", 1, "invalid variable name ``"),
        ] {
            let problems = parse(text, &lookup).problems;
            assert!(problems[0].text.starts_with(expected), "{text}: {problems:?}");
            assert_eq!(problems[0].line, line, "{text}");
        }
    }

    /// Counting the lines from the start for each variable would take hours.
    #[test]
    fn a_long_file_is_read_once() {
        let lines = 300_000;
        let problems = parse(&("A=1\n".repeat(lines) + "="), &lookup).problems;
        assert_eq!(problems[0].line as usize, lines + 1);
    }

    #[test]
    fn values_that_multiply_end_with_an_error() {
        for times in [2, 3, 1000] {
            let line = |n: usize| format!("V{}={}\n", n + 1, format!("${{V{n}}}").repeat(times));
            let Parsed { found, problems, .. } =
                parse(&format!("V0=x\n{}", (0..40).map(line).collect::<String>()), &lookup);
            assert!(found.values().map(String::len).sum::<usize>() <= MOST_ADDED + 1);
            assert!(problems.len() == 1 && problems[0].text.contains("more than 16 MB"), "{problems:?}");
        }
    }
}
