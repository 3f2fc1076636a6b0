//! Words with quotes, escapes and variables, in the syntax of a shell (BuildKit's `shell/lex.go`).

use std::iter::Peekable;
use std::str::Chars;

use swarm_types::image::path_pattern;

use super::TEXT_MAX;

/// Function that returns the value of a variable; none if it is not set.
pub type Scope<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Error message, such as for a required variable that is not set, or a word without an end.
pub(super) type Bad = String;

/// Depth limit of variables within variables, `${a:-${b:-x}}`: each level uses some of the stack.
const NESTED_MAX: u32 = 100;
/// Limit of steps for one text: each character of a value is one, and so is each comparison with a pattern.
const STEPS_MAX: usize = 1 << 28;

/// Splits a text at spaces outside of quotes; quotes and escapes are kept.
pub(super) fn split(text: &str, escape: char) -> Vec<String> {
    let (mut words, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (word, after) = rest.split_at(first_length(rest, escape));
        words.push(word.to_owned());
        rest = after.trim_start();
    }
    words
}

/// Returns the length in bytes of the first word of `text`.
pub(super) fn first_length(text: &str, escape: char) -> usize {
    let (mut quote, mut chars) = (None, text.char_indices());
    while let Some((at, c)) = chars.next() {
        match quote {
            None if c.is_whitespace() => return at,
            None if c == '"' || c == '\'' => quote = Some(c),
            Some(open) if c == open => quote = None,
            None | Some(_) => {}
        }
        if c == escape && quote != Some('\'') {
            chars.next();
        }
    }
    text.len()
}

/// Replaces variables by their values, and removes quotes and escapes. An unset variable is empty.
///
/// # Errors
/// If `${NAME:?words}` has an unset variable, a `${` has no end, variables are nested too deep, or the result has more
/// than [`TEXT_MAX`] bytes.
pub fn expand(text: &str, escape: char, scope: Scope<'_>) -> Result<String, String> {
    Words::new(text, escape, false, scope).until(None)
}

/// Replaces variables in a here-document. Only a `\` before `$`, `` ` `` or another `\` is removed, as in a shell.
///
/// # Errors
/// The same as those of [`expand`].
pub fn expand_document(text: &str, scope: Scope<'_>) -> Result<String, String> {
    Words::new(text, '\\', true, scope).until(None)
}

struct Words<'a> {
    chars: Peekable<Chars<'a>>,
    escape: char,
    /// True for a here-document, in which quotes have no meaning.
    is_document: bool,
    scope: Scope<'a>,
    /// Nesting depth of the current variable.
    depth: u32,
    steps_left: usize,
}

impl<'a> Words<'a> {
    fn new(text: &'a str, escape: char, is_document: bool, scope: Scope<'a>) -> Words<'a> {
        let chars = text.chars().peekable();
        Words { chars, escape, is_document, scope, depth: 0, steps_left: STEPS_MAX }
    }

    /// Expands the text up to the character `end`, which is consumed, or up to its end.
    fn until(&mut self, end: Option<char>) -> Result<String, Bad> {
        let mut out = String::new();
        while let Some(c) = self.chars.next() {
            match c {
                c if Some(c) == end => return Ok(out),
                '$' => self.append_variable(&mut out)?,
                c if self.is_document => {
                    let escaped = self.chars.next_if(|next| c == self.escape && "$`\\".contains(*next));
                    out.push(escaped.unwrap_or(c));
                }
                '\'' => out.push_str(&self.literal()?),
                '"' => out.push_str(&self.quoted()?),
                c if c == self.escape => out.push(self.chars.next().unwrap_or(c)),
                c => out.push(c),
            }
        }
        match end {
            None => Ok(out),
            Some(end) => Err(format!("`{end}` is missing at the end of a variable")),
        }
    }

    fn literal(&mut self) -> Result<String, Bad> {
        let mut out = String::new();
        for c in self.chars.by_ref() {
            match c {
                '\'' => return Ok(out),
                c => out.push(c),
            }
        }
        Err("a quote `'` is not closed".into())
    }

    fn quoted(&mut self) -> Result<String, Bad> {
        let mut out = String::new();
        while let Some(c) = self.chars.next() {
            match c {
                '"' => return Ok(out),
                '$' => self.append_variable(&mut out)?,
                c if c == self.escape => match self.chars.next() {
                    Some(next) if next == '"' || next == '$' || next == self.escape => out.push(next),
                    Some(next) => out.extend([c, next]),
                    None => out.push(c),
                },
                c => out.push(c),
            }
        }
        Err("a quote `\"` is not closed".into())
    }

    fn name(&mut self) -> String {
        let mut name = String::new();
        while let Some(c) = self.chars.next_if(|c| c.is_ascii_alphanumeric() || *c == '_') {
            name.push(c);
        }
        name
    }

    /// Parses the text after a dollar sign, and appends the value of the variable.
    fn append_variable(&mut self, out: &mut String) -> Result<(), Bad> {
        let value = if self.chars.next_if_eq(&'{').is_some() {
            if self.depth == NESTED_MAX {
                return Err(format!(
                    "variables are nested more than {NESTED_MAX} deep: give them values with ENV or ARG first"
                ));
            }
            self.depth += 1;
            let value = self.in_braces()?;
            self.depth -= 1;
            value
        } else {
            let name = self.name();
            if name.is_empty() { "$".into() } else { (self.scope)(&name).unwrap_or_default() }
        };
        self.count(value.len())?;
        if out.len() + value.len() > TEXT_MAX {
            return Err(too_long());
        }
        out.push_str(&value);
        Ok(())
    }

    fn count(&mut self, steps: usize) -> Result<(), Bad> {
        let left = self.steps_left.checked_sub(steps);
        self.steps_left =
            left.ok_or("its variables take too many steps to expand: shorten their values or patterns")?;
        Ok(())
    }

    /// Parses the text after `${`, and returns the resulting value.
    fn in_braces(&mut self) -> Result<String, Bad> {
        let name = self.name();
        let known = (self.scope)(&name);
        self.count(known.as_ref().map_or(0, String::len))?;
        let has_colon = self.chars.next_if_eq(&':').is_some();
        let is_set = known.as_ref().is_some_and(|value| !has_colon || !value.is_empty());
        let known = known.unwrap_or_default();
        let how = self.chars.next().ok_or("`}` is missing at the end of a variable")?;
        if how == '}' && !has_colon && !name.is_empty() {
            return Ok(known);
        }
        match how {
            '-' => self.until(Some('}')).map(|word| if is_set { known } else { word }),
            '+' => self.until(Some('}')).map(|word| if is_set { word } else { String::new() }),
            '?' => {
                let word = self.until(Some('}'))?;
                let why = if word.is_empty() { "is not set" } else { word.as_str() };
                if is_set { Ok(known) } else { Err(format!("{name}: {why}")) }
            }
            '#' | '%' if !has_colon => {
                let is_longest = self.chars.next_if_eq(&how).is_some();
                let pattern = self.until(Some('}'))?;
                self.count(known.len().saturating_mul(pattern.len()))?;
                Ok(strip(&known, &pattern, how == '#', is_longest).to_owned())
            }
            '/' if !has_colon => {
                let all = self.chars.next_if_eq(&'/').is_some();
                let pattern = self.until(Some('/'))?;
                let with = self.until(Some('}'))?;
                if path_pattern::is_pattern(&pattern) {
                    let steps = known.len().saturating_mul(known.len());
                    self.count(steps.saturating_mul(pattern.len()))?;
                    return replace_pattern(&known, &pattern, &with, all);
                }
                replace(known, &pattern, &with, all)
            }
            other => Err(format!("unsupported modifier `{other}` in a variable")),
        }
    }
}

/// Removes the part at the start or end of `value` that matches `pattern`, with the wildcards `*` and `?`.
fn strip<'a>(value: &'a str, pattern: &str, at_start: bool, is_longest: bool) -> &'a str {
    match at_start {
        true => path_pattern::matching_start(pattern, value, is_longest).map_or(value, |end| &value[end..]),
        false => {
            path_pattern::matching_end(pattern, value, is_longest).map_or(value, |start| &value[..start])
        }
    }
}

/// Replaces `part` in `value` by `with`, once or everywhere.
fn replace(value: String, part: &str, with: &str, all: bool) -> Result<String, Bad> {
    let places = match part {
        "" => 0,
        part => value.matches(part).take(if all { usize::MAX } else { 1 }).count(),
    };
    if places.saturating_mul(with.len()).saturating_add(value.len()) > TEXT_MAX {
        return Err(too_long());
    }
    Ok(if places == 0 { value } else { value.replacen(part, with, places) })
}

/// Replaces the longest matches of `pattern`, with the wildcards `*` and `?`, once or everywhere.
fn replace_pattern(value: &str, pattern: &str, with: &str, all: bool) -> Result<String, Bad> {
    let (mut out, mut rest, mut is_done) = (String::new(), value, false);
    while let Some(first) = rest.chars().next() {
        let matched = path_pattern::matching_start(pattern, rest, true).filter(|end| *end > 0 && !is_done);
        match matched {
            Some(end) => {
                out.push_str(with);
                rest = &rest[end..];
                is_done = !all;
            }
            None => {
                out.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
        if out.len() > TEXT_MAX {
            return Err(too_long());
        }
    }
    Ok(out)
}

fn too_long() -> Bad {
    format!("it is longer than {} MiB after variable expansion", TEXT_MAX >> 20)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn scope(name: &str) -> Option<String> {
        match name {
            "a" => Some("1".into()),
            "path" => Some("x/y/z.tar.gz".into()),
            "empty" => Some(String::new()),
            _ => None,
        }
    }

    #[test]
    fn variables_are_those_of_a_shell() {
        for (text, expected) in [
            ("$a-${a}_$none.", "1-1_."),
            ("'$a' \"$a\" \\$a", "$a 1 $a"),
            ("\"a\\\"b\\n\"", "a\"b\\n"),
            ("${none:-$a}${empty:-x}${empty-x}${a:-x}", "1x1"),
            ("${a:+yes}${none:+no}${empty+e}", "yese"),
            ("${path##*/} ${path#*/} ${path%.*} ${path%%.*}", "z.tar.gz y/z.tar.gz x/y/z.tar x/y/z"),
            ("${path/x/q} ${path//./_}", "q/y/z.tar.gz x/y/z_tar_gz"),
            (
                "${path/t?r/zip} ${path//.*/!} ${path//?ar/} ${path/q*/}",
                "x/y/z.zip.gz x/y/z! x/y/z..gz x/y/z.tar.gz",
            ),
            ("cost: 5$ $", "cost: 5$ $"),
        ] {
            assert_eq!(expand(text, '\\', &scope).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(expand("${none:?give it}", '\\', &scope), Err("none: give it".into()));
        for bad in ["${a", "${a:-x", "\"x", "it's", "${}", "${a^}"] {
            assert!(expand(bad, '\\', &scope).is_err(), "{bad}");
        }
        assert_eq!(expand("`$a", '`', &scope).as_deref(), Ok("$a"));
    }

    #[test]
    fn documents_keep_their_quotes() {
        let text = "{\"a\": '$a', \"b\": \"${none:-\"x\"}\"} it's \\$a \\\\ \\n \\\"\n";
        let expected = "{\"a\": '1', \"b\": \"\"x\"\"} it's $a \\ \\n \\\"\n";
        assert_eq!(expand_document(text, &scope).as_deref(), Ok(expected));
    }

    #[test]
    fn values_have_a_size_and_a_depth() {
        let nested = |n: usize| "${a:+".repeat(n) + "x" + &"}".repeat(n);
        assert_eq!(expand(&nested(100), '\\', &scope).as_deref(), Ok("x"));
        for n in [101, 100_000] {
            assert!(expand(&nested(n), '\\', &scope).unwrap_err().contains("nested more than 100 deep"));
        }
        let large = |_: &str| Some("x".repeat(1 << 20));
        for text in ["$a$a$a$a$a", "${a//x/1234567}", "\"$a$a$a$a$a\"", "${none:+$a$a$a$a$a}"] {
            assert!(expand(text, '\\', &large).unwrap_err().contains("longer than 4 MiB"), "{text}");
        }
        let pattern = format!("${{a##{}}}", "*".repeat(300));
        assert!(expand(&pattern, '\\', &large).unwrap_err().contains("too many steps"));
    }

    #[test]
    fn words_end_at_spaces_outside_of_quotes() {
        assert_eq!(split("a=\"b c\"  d=e\\ f g='h i'", '\\'), ["a=\"b c\"", "d=e\\ f", "g='h i'"]);
        assert!(split("  ", '\\').is_empty());
    }

    proptest! {
        #[test]
        fn any_text_is_expanded_or_refused(text in "[a$'\"{}:/#%*\\\\ -]{0,24}") {
            let _either = expand(&text, '\\', &scope);
        }
        #[test]
        fn plain_text_stays(text in "[a-zA-Z0-9 ./:=_-]{0,40}") {
            prop_assert_eq!(expand(&text, '\\', &scope), Ok(text.clone()));
            let words: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
            prop_assert_eq!(split(&text, '\\'), words);
        }
    }
}
