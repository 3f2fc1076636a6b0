//! Parses the words of an action: names, values, pipelines.

use super::MOST_LEVELS;
use super::error::{Evaluated, Reason, TemplateError};
use super::parse::{Command, Pipe, Term};
use super::value::Value;

/// Parser for the text of an action.
pub(super) struct Words<'a> {
    rest: &'a str,
    levels: usize,
}

fn syntax(text: impl Into<String>) -> TemplateError {
    Reason::Syntax(text.into()).into()
}

/// Returns the name at the beginning of `define`, `block` or `template`, and the rest.
pub(super) fn quoted_name(text: &str) -> Evaluated<(String, &str)> {
    let mut words = Words { rest: text.trim_start(), levels: 0 };
    let quote = words.rest.chars().next().filter(|c| matches!(c, '"' | '`'));
    let name = quote.map(|quote| words.quoted(quote)).transpose()?;
    match name {
        Some(Term::Literal(Value::Text(name))) => Ok((name, words.rest.trim_start())),
        _ => Err(syntax("expected a quoted template name")),
    }
}

impl<'a> Words<'a> {
    /// Parses a whole pipeline.
    pub(super) fn all(text: &str) -> Evaluated<Pipe> {
        let mut words = Words { rest: text, levels: 0 };
        let pipe = words.pipe()?;
        if words.rest.is_empty() { Ok(pipe) } else { Err(words.unexpected()) }
    }

    fn unexpected(&self) -> TemplateError {
        match self.rest.chars().next() {
            Some(c) => syntax(format!("unexpected `{c}`")),
            None => syntax("unexpected end of action"),
        }
    }

    fn blanks(&mut self) {
        self.rest = self.rest.trim_start();
    }

    fn take(&mut self, sign: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(sign);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Returns the next name, if there is one.
    fn name(&mut self) -> Option<&'a str> {
        let end = self.rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        let good = name.starts_with(|c: char| c.is_alphabetic() || c == '_');
        good.then(|| {
            self.rest = rest;
            name
        })
    }

    fn pipe(&mut self) -> Evaluated<Pipe> {
        let mut pipe = self.variables();
        loop {
            self.blanks();
            let head = self.term()?;
            let mut args = Vec::new();
            loop {
                self.blanks();
                if self.rest.is_empty() || self.rest.starts_with(['|', ')']) {
                    break;
                }
                args.push(self.term()?);
            }
            if !pipe.commands.is_empty() && matches!(head, Term::Literal(_)) {
                return Err(syntax("a value cannot follow `|`"));
            }
            pipe.commands.push(Command { head, args });
            if !self.take("|") {
                return Ok(pipe);
            }
        }
    }

    /// Parses variables such as `$i, $x :=` at the beginning of a pipeline.
    fn variables(&mut self) -> Pipe {
        let start = self.rest;
        let mut pipe = Pipe::default();
        while self.take("$") {
            pipe.variables.push(self.name().unwrap_or_default().to_owned());
            if self.take(":=") {
                pipe.declares = true;
                return pipe;
            } else if self.take("=") {
                return pipe;
            } else if !self.take(",") {
                break;
            }
        }
        self.rest = start;
        Pipe::default()
    }

    fn term(&mut self) -> Evaluated<Term> {
        let operand = self.operand()?;
        let mut fields = Vec::new();
        while let Some(after) = self.rest.strip_prefix('.') {
            self.rest = after;
            fields.push(self.name().ok_or_else(|| self.unexpected())?.to_owned());
        }
        match self.rest.chars().next() {
            Some(c) if !c.is_whitespace() && !matches!(c, '|' | ')') => Err(self.unexpected()),
            _ if fields.is_empty() => Ok(operand),
            _ => Ok(Term::Fields(Box::new(operand), fields)),
        }
    }

    fn operand(&mut self) -> Evaluated<Term> {
        let first = self.rest.chars().next().ok_or_else(|| self.unexpected())?;
        match first {
            '.' => {
                let field = self.rest[1..].starts_with(|c: char| c.is_alphabetic() || c == '_');
                // The dot before a field's name belongs to the field.
                self.rest = if field { self.rest } else { &self.rest[1..] };
                Ok(Term::Dot)
            }
            '$' => {
                self.rest = &self.rest[1..];
                Ok(Term::Variable(self.name().unwrap_or_default().to_owned()))
            }
            '(' => {
                self.rest = &self.rest[1..];
                self.levels += 1;
                if self.levels > MOST_LEVELS {
                    return Err(syntax(format!("more than {MOST_LEVELS} nested parentheses")));
                }
                let pipe = self.pipe()?;
                self.levels -= 1;
                if self.take(")") { Ok(Term::Pipe(Box::new(pipe))) } else { Err(self.unexpected()) }
            }
            '"' | '`' | '\'' => self.quoted(first),
            '0'..='9' | '+' | '-' => self.number(),
            _ => match self.name() {
                Some("true") => Ok(Term::Literal(true.into())),
                Some("false") => Ok(Term::Literal(false.into())),
                Some("nil") => Ok(Term::Literal(Value::Null)),
                Some(name) => Ok(Term::Function(name.to_owned())),
                None => Err(self.unexpected()),
            },
        }
    }

    fn quoted(&mut self, quote: char) -> Evaluated<Term> {
        let mut text = String::new();
        let mut chars = self.rest[1..].chars();
        loop {
            let c = chars.next().ok_or_else(|| syntax("a quote is not closed"))?;
            if c == quote {
                break;
            }
            text.push(if c == '\\' && quote != '`' { escaped(&mut chars)? } else { c });
        }
        self.rest = chars.as_str();
        // In Go, a character in single quotes is a number.
        Ok(Term::Literal(match (quote, text.chars().next()) {
            ('\'', Some(c)) if text.len() == c.len_utf8() => Value::Whole(u32::from(c).into()),
            ('\'', _) => return Err(syntax("single quotes hold one character: use double quotes for text")),
            _ => text.into(),
        }))
    }

    fn number(&mut self) -> Evaluated<Term> {
        let end = self.rest.find(|c: char| c.is_whitespace() || matches!(c, '|' | ')'));
        let (text, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        let hexadecimal = text.strip_prefix("0x").map(|digits| i64::from_str_radix(digits, 16));
        let whole = hexadecimal.unwrap_or_else(|| text.parse()).map(|n| Value::Whole(n.into()));
        let number = whole.ok().or_else(|| {
            let number: f64 = text.parse().ok()?;
            (number.is_finite() && text.ends_with(|c: char| c.is_ascii_digit() || c == '.'))
                .then_some(Value::Fraction(number))
        });
        number.map(Term::Literal).ok_or_else(|| syntax("a number is expected after a digit or sign"))
    }
}

/// Returns the character of an escape sequence in a string, after its backslash.
fn escaped(chars: &mut std::str::Chars<'_>) -> Evaluated<char> {
    let wrong = || syntax("a string has an unknown escape sequence: write `\\\\` for a backslash");
    let digits = match chars.next().ok_or_else(wrong)? {
        'a' => return Ok('\u{7}'),
        'b' => return Ok('\u{8}'),
        'f' => return Ok('\u{c}'),
        'n' => return Ok('\n'),
        'r' => return Ok('\r'),
        't' => return Ok('\t'),
        'v' => return Ok('\u{b}'),
        c @ ('"' | '\'' | '\\') => return Ok(c),
        'x' => 2,
        'u' => 4,
        'U' => 8,
        _ => return Err(wrong()),
    };
    let code = (0..digits).try_fold(0, |code: u32, _| Some((code << 4) | chars.next()?.to_digit(16)?));
    code.and_then(char::from_u32).ok_or_else(wrong)
}
