//! Interpolation by a grammar. Unlike the patterns of Docker's clients, it explains what is wrong with a text, and lists its variables.

use super::{DEEPEST, Expanded, Lookup, split_name};

/// Returns the text with its variables replaced, or a list of all errors in it.
pub(super) fn expand(text: &str, lookup: Lookup<'_>) -> Result<Expanded, Vec<String>> {
    read(text, lookup, &mut |_, _, _| (), false)
}

/// Does the same as [`expand`], but keeps a `$` that begins no variable, as in `$(date)`. Compose does so, and
/// `docker stack` does not.
pub(super) fn expand_locally(text: &str, lookup: Lookup<'_>) -> Result<Expanded, Vec<String>> {
    read(text, lookup, &mut |_, _, _| (), true)
}

/// Function that gets the name of each variable, with its operator (`-`, `?` or `+`) and the text after that.
type Each<'a> = &'a mut dyn FnMut(&str, Option<char>, &str);

/// Calls `each` for the variables of a text, also for those in the defaults of others.
pub(crate) fn variables(text: &str, each: Each<'_>) {
    // Variables are also found in a text with errors.
    let _replaced = read(text, &|_| None, each, false);
}

fn read(
    text: &str,
    lookup: Lookup<'_>,
    each: Each<'_>,
    keeps_dollars: bool,
) -> Result<Expanded, Vec<String>> {
    let (problems, unset) = (Vec::new(), Vec::new());
    let mut reader =
        Reader { rest: text, lookup, each, problems, unset, has_lone_dollar: false, keeps_dollars };
    let text = reader.text(0, true);
    let Reader { problems, unset, .. } = reader;
    if problems.is_empty() { Ok(Expanded { text, unset }) } else { Err(problems) }
}

pub(super) const LONE_DOLLAR: &str = "a single `$` has no name after it: write `$$` for a dollar sign";

struct Reader<'a> {
    rest: &'a str,
    lookup: Lookup<'a>,
    each: Each<'a>,
    problems: Vec<String>,
    /// See [`Expanded::unset`].
    unset: Vec<String>,
    /// True if the current default has a `$` that begins no variable.
    has_lone_dollar: bool,
    /// True if such a `$` outside of braces stays in the text.
    keeps_dollars: bool,
}

impl<'a> Reader<'a> {
    /// Reads up to the end of the text or, within braces, up to the closing one. Errors are reported only if the text
    /// is `used`: the default of a variable that is set may contain anything.
    fn text(&mut self, depth: usize, used: bool) -> String {
        let mut out = String::new();
        while let Some(at) = self.rest.find(|c| c == '$' || depth > 0 && c == '}') {
            out.push_str(&self.rest[..at]);
            let found = &self.rest[at..];
            self.rest = &found[1..];
            if found.starts_with('}') {
                return out;
            }
            if let Some(rest) = self.rest.strip_prefix('$') {
                self.rest = rest;
                out.push('$');
            } else if let Some(rest) = self.rest.strip_prefix('{') {
                self.rest = rest;
                out.push_str(&self.braces(depth, used));
            } else {
                out.push_str(&self.plain(depth, used));
            }
        }
        out.push_str(self.rest);
        self.rest = "";
        if depth > 0 {
            self.problem(true, "`${` has no closing `}`: add it, or write `$$` for a dollar sign".into());
        }
        out
    }

    fn plain(&mut self, depth: usize, used: bool) -> String {
        let name = self.name();
        if name.is_empty() {
            match depth {
                0 if self.keeps_dollars => return "$".to_owned(),
                0 => self.problem(used, LONE_DOLLAR.into()),
                _ => self.has_lone_dollar = true,
            }
            return String::new();
        }
        (self.each)(name, None, "");
        self.value(name, used)
    }

    /// Reads the rest of an expression after `${`, with the closing `}`.
    fn braces(&mut self, depth: usize, used: bool) -> String {
        if depth == DEEPEST {
            self.problem(used, format!("variables are nested more than {DEEPEST} levels deep"));
            self.rest = "";
            return String::new();
        }
        let whole = self.rest;
        let name = self.name();
        if let Some(rest) = self.rest.strip_prefix('}').filter(|_| !name.is_empty()) {
            self.rest = rest;
            (self.each)(name, None, "");
            return self.value(name, used);
        }
        let colon = self.rest.starts_with(':');
        let operator = self.rest[usize::from(colon)..].chars().next().filter(|c| "-?+".contains(*c));
        let (Some(operator), false) = (operator, name.is_empty()) else {
            let shown = whole.split('}').next().unwrap_or_default();
            let text = format!(
                "invalid variable `${{{shown}}}`: write ${{NAME}}, ${{NAME:-DEFAULT}}, or `$$` for a dollar sign"
            );
            self.problem(used, text);
            match self.rest.contains('}') {
                true => drop(self.text(depth + 1, false)),
                false => self.rest = "",
            }
            return String::new();
        };
        self.rest = &self.rest[usize::from(colon) + 1..];
        let value = (self.lookup)(name).filter(|value| !colon || !value.is_empty());
        let takes_word = value.is_some() == (operator == '+');
        let start = self.rest;
        let word = self.word(depth + 1, used && takes_word);
        let written = &start[..start.len() - self.rest.len()];
        (self.each)(name, Some(operator), written.strip_suffix('}').unwrap_or(written));
        match (operator, value) {
            ('?', None) => {
                let why = if word.is_empty() { String::new() } else { format!(": {word}") };
                self.problem(used, format!("the variable {name} must be set{why}"));
                String::new()
            }
            ('+', None) => String::new(),
            ('+', Some(_)) => word,
            (_, value) => value.unwrap_or(word),
        }
    }

    /// Reads the text after an operator, with the closing `}`. Variables in it are replaced, as in Compose, unless it
    /// has a `$` that begins none, such as the hash `$2y$05$…`: it is then taken as written, as by `docker stack`.
    fn word(&mut self, depth: usize, used: bool) -> String {
        let start = self.rest;
        let (problems, unset) = (self.problems.len(), self.unset.len());
        let outer = std::mem::take(&mut self.has_lone_dollar);
        let word = self.text(depth, used);
        if !std::mem::replace(&mut self.has_lone_dollar, outer) {
            return word;
        }
        let written = start[..start.len() - self.rest.len()].strip_suffix('}');
        match written.filter(|written| !written.contains("${")) {
            Some(written) => {
                self.problems.truncate(problems);
                self.unset.truncate(unset);
                written.to_owned()
            }
            None => {
                self.problem(used, LONE_DOLLAR.into());
                word
            }
        }
    }

    fn name(&mut self) -> &'a str {
        let (name, rest) = split_name(self.rest);
        self.rest = rest;
        name
    }

    fn value(&mut self, name: &str, used: bool) -> String {
        let value = (self.lookup)(name);
        if value.is_none() && used && !self.unset.iter().any(|known| known == name) {
            self.unset.push(name.to_owned());
        }
        value.unwrap_or_default()
    }

    fn problem(&mut self, used: bool, text: String) {
        if used && !self.problems.contains(&text) {
            self.problems.push(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(name: &str) -> Option<String> {
        match name {
            "SET" => Some("value".into()),
            "EMPTY" => Some(String::new()),
            _ => None,
        }
    }

    fn read(text: &str) -> Result<String, Vec<String>> {
        expand(text, &lookup).map(|expanded| {
            assert_eq!(expanded.unset, [""; 0], "{text}");
            expanded.text
        })
    }

    #[test]
    fn every_form() {
        for (text, expected) in [
            ("no variable", "no variable"),
            ("$SET-${SET}", "value-value"),
            ("$$SET $$", "$SET $"),
            ("${EMPTY}|${EMPTY:-d}|${EMPTY-d}", "|d|"),
            ("${NONE:-d}|${NONE-d}|${NONE-}|${SET:-d}", "d|d||value"),
            ("${SET:+x}|${EMPTY:+x}|${EMPTY+x}|${NONE+x}", "x||x|"),
            ("${SET:?e}${EMPTY?e}", "value"),
            ("${NONE:-${SET}}|${NONE:-a${EMPTY:-b$SET}c}d", "value|abvaluecd"),
            ("${SET:-${NONE}}${NONE:+$OTHER}", "value"),
            ("${NONE:-a:b-c?d $$1}", "a:b-c?d $1"),
            ("ü$SET.ü", "üvalue.ü"),
            ("${NONE:-$2y$05$abc./SET}|${SET:-$2y$x}", "$2y$05$abc./SET|value"),
            ("${NONE:-5$}${NONE:-a${EMPTY:-b$1}c}", "5$ab$1c"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn variables_that_are_not_set_are_named_once() {
        for (text, expected, unset) in [
            ("a$NONE-${NONE}", "a-", &["NONE"][..]),
            ("${NONE:-$OTHER}x${SET:-$MORE}", "xvalue", &["OTHER"]),
            ("$A$B", "", &["A", "B"]),
        ] {
            let unset = unset.iter().map(ToString::to_string).collect();
            assert_eq!(expand(text, &lookup), Ok(Expanded { text: expected.into(), unset }), "{text}");
        }
    }

    #[test]
    fn what_is_wrong() {
        for (text, expected) in [
            ("${NONE:?give it}", "the variable NONE must be set: give it"),
            ("${EMPTY:?}", "the variable EMPTY must be set"),
            ("cost: 5$", "a single `$`"),
            ("^a$|b", "a single `$`"),
            ("$1", "a single `$`"),
            ("${SET", "invalid variable `${SET}`"),
            ("${SET:-a", "no closing `}`"),
            ("${}", "invalid variable `${}`"),
            ("${A B}", "invalid variable `${A B}`"),
            ("${SET/a/b}", "invalid variable `${SET/a/b}`"),
            ("${NONE:-$1${SET}}", "a single `$`"),
        ] {
            let problems = read(text).unwrap_err();
            assert!(
                problems[0].starts_with(expected) || problems[0].contains(expected),
                "{text}: {problems:?}"
            );
            assert_eq!(problems.len(), 1, "{text}: {problems:?}");
        }
        assert_eq!(read("$1 ${A B}").unwrap_err().len(), 2);
        assert!(read(&"${A:-".repeat(100_000)).is_err());
    }
}
