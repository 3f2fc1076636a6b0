//! Parses the text of a template into blocks and actions.

use std::collections::BTreeMap;

use super::error::{Evaluated, Place, Reason, TemplateError};
use super::value::Value;
use super::word::{Words, quoted_name};
use super::{MOST_LEVELS, Template};

/// A node of the syntax tree.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Node {
    Text(String),
    /// Prints a value, or assigns it to a variable.
    Action(Pipe),
    If {
        test: Pipe,
        then: Vec<Node>,
        otherwise: Vec<Node>,
    },
    With {
        value: Pipe,
        then: Vec<Node>,
        otherwise: Vec<Node>,
    },
    Range {
        over: Pipe,
        each: Vec<Node>,
        otherwise: Vec<Node>,
    },
    /// Renders the template of this name with a value.
    Call {
        name: String,
        value: Pipe,
    },
    Break,
    Continue,
}

/// A pipeline of commands. Each receives the result of the previous one as its last argument.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Pipe {
    /// Variables that receive the result: one, or up to two for `range`.
    pub(super) variables: Vec<String>,
    /// True for `:=`, which declares the variables. False for `=`, which changes them.
    pub(super) declares: bool,
    pub(super) commands: Vec<Command>,
    /// The action that consists of this pipeline; none for one in parentheses.
    pub(super) place: Option<Place>,
}

/// A function or value, with arguments.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Command {
    pub(super) head: Term,
    pub(super) args: Vec<Term>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Term {
    Dot,
    Variable(String),
    Literal(Value),
    Function(String),
    /// Fields within each other.
    Fields(Box<Term>, Vec<String>),
    Pipe(Box<Pipe>),
}

/// Parses a template.
pub(super) fn template(text: &str) -> Evaluated<Template> {
    let pieces = split(text)?;
    let mut reader = Reader { pieces: &pieces, next: 0, loops: 0, levels: 0, named: BTreeMap::new() };
    match reader.nodes()? {
        (nodes, None) => Ok(Template { nodes, named: reader.named }),
        (_, Some(end)) => Err(syntax("no matching if, with, range, define or block").at(end)),
    }
}

fn syntax(text: impl Into<String>) -> TemplateError {
    Reason::Syntax(text.into()).into()
}

/// The text between actions, or an action.
enum Piece {
    Text(String),
    Action(Place),
}

/// White space that `{{-` and `-}}` remove.
const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];

fn split(text: &str) -> Evaluated<Vec<Piece>> {
    let (mut pieces, mut rest, mut trim) = (Vec::new(), text, false);
    let (mut line, mut column) = (1, 1);
    let mut pass = |text: &str| {
        let start = Place { line, column, action: String::new() };
        match text.rsplit_once('\n') {
            Some((_, last)) => {
                (line, column) = (line + text.matches('\n').count(), 1 + last.chars().count());
            }
            None => column += text.chars().count(),
        }
        start
    };
    while let Some((before, after)) = rest.split_once("{{") {
        pass(before);
        let start = before.len();
        let before = if trim { before.trim_start_matches(BLANKS) } else { before };
        let marked = after.strip_prefix('-').filter(|after| after.starts_with(BLANKS));
        let kept = if marked.is_some() { before.trim_end_matches(BLANKS) } else { before };
        pieces.push(Piece::Text(kept.to_owned()));
        let after = marked.unwrap_or(after);
        let Some(end) = end_of(after) else {
            let line = after.lines().next().unwrap_or_default();
            let place = Place { action: line.chars().take(40).collect(), ..pass("") };
            return Err(syntax("missing `}}` after `{{`").at(&place));
        };
        let (action, next) = (&after[..end], &after[end + 2..]);
        let place = pass(&rest[start..rest.len() - next.len()]);
        let plain = action.strip_suffix('-').filter(|action| action.ends_with(BLANKS));
        trim = plain.is_some();
        let action = plain.unwrap_or(action).trim_matches(BLANKS);
        if !(action.starts_with("/*") && action.ends_with("*/")) {
            pieces.push(Piece::Action(Place { action: action.to_owned(), ..place }));
        }
        rest = next;
    }
    pieces.push(Piece::Text(if trim { rest.trim_start_matches(BLANKS) } else { rest }.to_owned()));
    Ok(pieces)
}

/// Returns the end of an action. Ignores braces in quotes and comments.
fn end_of(text: &str) -> Option<usize> {
    let inner = text.trim_start_matches(BLANKS);
    if inner.starts_with("/*") {
        let end = text.len() - inner.len() + inner.find("*/")? + 2;
        return Some(end + text[end..].find("}}")?);
    }
    let (mut quote, mut escaped) = (None, false);
    for (at, c) in text.char_indices() {
        match (quote, c) {
            (Some(_), _) if escaped => escaped = false,
            (Some('"' | '\''), '\\') => escaped = true,
            (Some(q), c) if c == q => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'' | '`') => quote = Some(c),
            (None, '}') if text[at..].starts_with("}}") => return Some(at),
            (None, _) => {}
        }
    }
    None
}

/// Splits off the first word, which a `.` or `(` may follow: `{{range.Networks}}`.
fn first_word(action: &str) -> (&str, &str) {
    let end = action.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(action.len());
    let (word, rest) = action.split_at(end);
    (word, rest.trim_start_matches(BLANKS))
}

struct Reader<'a> {
    pieces: &'a [Piece],
    next: usize,
    loops: usize,
    levels: usize,
    named: BTreeMap<String, Vec<Node>>,
}

impl<'a> Reader<'a> {
    /// Parses nodes up to `else`, `end` or the end of the text. Also returns the action that ended them.
    fn nodes(&mut self) -> Evaluated<(Vec<Node>, Option<&'a Place>)> {
        let mut nodes = Vec::new();
        while let Some(piece) = self.pieces.get(self.next) {
            self.next += 1;
            let place = match piece {
                Piece::Text(text) if text.is_empty() => continue,
                Piece::Text(text) => {
                    nodes.push(Node::Text(text.clone()));
                    continue;
                }
                Piece::Action(place) => place,
            };
            let (word, rest) = first_word(&place.action);
            if matches!(word, "end" | "else") {
                return Ok((nodes, Some(place)));
            }
            nodes.extend(self.action(word, rest, place).map_err(|e| e.at(place))?);
        }
        Ok((nodes, None))
    }

    fn action(&mut self, word: &str, rest: &str, place: &'a Place) -> Evaluated<Option<Node>> {
        Ok(Some(match word {
            "if" | "with" | "range" => self.block(word, rest, place)?,
            "break" | "continue" if self.loops == 0 => {
                return Err(syntax(format!("{word} outside of range")));
            }
            "break" => Node::Break,
            "continue" => Node::Continue,
            "define" | "block" => {
                let (name, rest) = quoted_name(rest)?;
                let value = if word == "block" { Some(pipe(rest, place)?) } else { None };
                if word == "define" && !rest.is_empty() {
                    return Err(syntax("define takes only a name"));
                }
                let loops = std::mem::take(&mut self.loops);
                let (nodes, end) = self.inner(place)?;
                self.loops = loops;
                if end.action != "end" {
                    return Err(syntax(format!("{word} has no else")).at(end));
                }
                self.named.insert(name.clone(), nodes);
                return Ok(value.map(|value| Node::Call { name, value }));
            }
            "template" => {
                let (name, rest) = quoted_name(rest)?;
                // Without a value, `.` is nil.
                Node::Call { name, value: pipe(if rest.is_empty() { "nil" } else { rest }, place)? }
            }
            _ => Node::Action(pipe(&place.action, place)?),
        }))
    }

    /// Parses the nodes of a block, which an `else` or `end` must follow.
    fn inner(&mut self, start: &Place) -> Evaluated<(Vec<Node>, &'a Place)> {
        self.levels += 1;
        if self.levels > MOST_LEVELS {
            return Err(syntax(format!("more than {MOST_LEVELS} nested blocks")));
        }
        let (nodes, end) = self.nodes()?;
        self.levels -= 1;
        let end = end.ok_or_else(|| syntax("missing `{{end}}`").at(start))?;
        Ok((nodes, end))
    }

    /// Parses the rest of `if`, `with` or `range` up to its `end`.
    fn block(&mut self, word: &str, rest: &str, place: &'a Place) -> Evaluated<Node> {
        let head = pipe(rest, place)?;
        self.loops += usize::from(word == "range");
        let (then, end) = self.inner(place)?;
        self.loops -= usize::from(word == "range");
        let otherwise = self.otherwise(word, place, end)?;
        Ok(match word {
            "if" => Node::If { test: head, then, otherwise },
            "with" => Node::With { value: head, then, otherwise },
            _ => Node::Range { over: head, each: then, otherwise },
        })
    }

    fn otherwise(&mut self, word: &str, start: &'a Place, end: &'a Place) -> Evaluated<Vec<Node>> {
        let Some(more) = end.action.strip_prefix("else").map(|more| more.trim_matches(BLANKS)) else {
            return match end.action.as_str() {
                "end" => Ok(Vec::new()),
                _ => Err(syntax("`end` takes no arguments").at(end)),
            };
        };
        if more.is_empty() {
            let (nodes, last) = self.inner(start)?;
            return match last.action.as_str() {
                "end" => Ok(nodes),
                _ => Err(syntax("only `{{end}}` can follow `{{else}}`").at(last)),
            };
        }
        // `else if` ends with the same `end`.
        match more.split_once(BLANKS) {
            Some((next @ ("if" | "with"), rest)) if next == word => {
                self.levels += 1;
                if self.levels > MOST_LEVELS {
                    return Err(syntax(format!("more than {MOST_LEVELS} branches")).at(end));
                }
                let nested = self.block(next, rest, end).map_err(|e| e.at(end))?;
                self.levels -= 1;
                Ok(vec![nested])
            }
            _ => Err(syntax("expected else, else if (after if) or else with (after with)").at(end)),
        }
    }
}

/// Parses the pipeline of an action.
fn pipe(text: &str, place: &Place) -> Evaluated<Pipe> {
    let pipe = match label(text) {
        Some(key) => {
            let path = ["Service", "Labels", key].map(str::to_owned).to_vec();
            let command = Command { head: Term::Fields(Box::new(Term::Dot), path), args: Vec::new() };
            Pipe { commands: vec![command], ..Pipe::default() }
        }
        None => Words::all(text)?,
    };
    Ok(Pipe { place: Some(place.clone()), ..pipe })
}

/// Returns the key of `.Service.Labels.KEY`, which may contain dots and hyphens, unlike in Go: stored specs have
/// such keys.
fn label(text: &str) -> Option<&str> {
    let key = text.strip_prefix(".Service.Labels.")?.trim_matches('"');
    (!key.is_empty() && !key.contains(|c: char| c.is_whitespace() || "|()\"`'".contains(c))).then_some(key)
}
