//! Parser for YAML: converts a text to [`Node`]s. Only this file depends on the parser library.
//!
//! Scalars keep their text: a version `1.10` is not converted to a number, a mode `0444` is not 444, and `9022:22` is a
//! port. The key of a value determines how it is parsed.

mod binary;

use std::collections::BTreeMap;

use granit_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, StrInput};

use crate::message::{Position, Report};
use crate::node::{Entry, Kind, Map, Node, Tag, quoted};

/// Maximum memory for the values of one file in bytes, with aliases expanded (estimated).
const LARGEST_TREE: usize = 64 << 20;
/// Maximum nesting of values.
const DEEPEST: usize = 64;

/// Returns the document of a file; `None` if the file is empty or an error was reported.
pub(crate) fn parse(text: &str, file: Position, report: &mut Report) -> Option<Node> {
    let mut tree =
        Tree { file, report, open: Vec::new(), anchors: BTreeMap::new(), size: 0, documents: Vec::new() };
    let mut parser = Parser::new_from_str(text);
    let read = tree.read(&mut parser);
    let Tree { documents, report, .. } = tree;
    match read {
        Ok(()) => {}
        Err(Stop::Reported) => return None,
        Err(Stop::Syntax(error)) => {
            syntax(&error, text, file, report);
            return None;
        }
    }
    let mut documents = documents.into_iter().filter(|document| !document.is_null());
    let first = documents.next();
    if let Some(second) = documents.next() {
        report.error(
            second.at,
            "a second document (`---`) starts here, and a file may have only one: move it to a separate \
             file and pass both files",
        );
        return None;
    }
    first
}

/// Prefix of the tags that YAML itself defines (`!!str`).
const YAML_TAGS: &str = "tag:yaml.org,2002:";

/// Meaning of a tag for its scalar.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The key determines the type.
    AsWritten,
    Text,
    /// A text in base64.
    Binary,
}

enum Stop {
    Reported,
    Syntax(ScanError),
}

/// A list or a mapping whose end is not reached yet.
struct Open {
    node: Node,
    anchor: usize,
    size: usize,
    /// Key whose value follows.
    key: Option<(Position, String)>,
    /// Values of `<<` keys, in order.
    merged: Vec<Node>,
}

struct Tree<'a> {
    file: Position,
    report: &'a mut Report,
    open: Vec<Open>,
    anchors: BTreeMap<usize, (Node, usize)>,
    size: usize,
    documents: Vec<Node>,
}

impl Tree<'_> {
    fn read<'a>(&mut self, parser: &mut Parser<'a, StrInput<'a>>) -> Result<(), Stop> {
        while let Some(event) = parser.next_event() {
            let (event, span) = event.map_err(Stop::Syntax)?;
            self.event(event, span)?;
        }
        Ok(())
    }

    fn event(&mut self, event: Event<'_>, span: Span) -> Result<(), Stop> {
        let at = place(self.file, span.start);
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let (tag, form) = self.tag(tag.as_deref(), at);
                let plain = matches!(style, ScalarStyle::Plain { .. }) && form == Form::AsWritten;
                let size = size_of::<Node>() + text.len();
                let kind = match form {
                    Form::Binary => self.binary(&text, at),
                    Form::AsWritten | Form::Text => Kind::Scalar { text: text.into_owned(), plain },
                };
                self.add(Node { at, tag, kind }, size, anchor)
            }
            Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                let (tag, _) = self.tag(tag.as_deref(), at);
                self.start(Node { at, tag, kind: Kind::List(Vec::new()) }, anchor)
            }
            Event::MappingStart { anchor_id: anchor, tag, .. } => {
                let (tag, _) = self.tag(tag.as_deref(), at);
                self.start(Node { at, tag, kind: Kind::default() }, anchor)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end(),
            Event::Alias { anchor_id: anchor, .. } => match self.anchors.get(&anchor) {
                Some((_, size)) if self.size + size > LARGEST_TREE => {
                    self.stop(at, "aliases (`*`) expand to more than 64 MB here: use fewer of them")
                }
                Some((node, size)) => {
                    let (node, size) = (node.clone(), *size);
                    self.add(node, size, 0)
                }
                None => self
                    .stop(at, "an alias (`*`) cannot be used inside the value that its anchor (`&`) names"),
            },
            _ => Ok(()),
        }
    }

    fn stop<T>(&mut self, at: Position, text: &str) -> Result<T, Stop> {
        self.report.error(at, text);
        Err(Stop::Reported)
    }

    /// Returns the meaning of a tag for the merge of files, and for its scalar.
    fn tag(&mut self, tag: Option<&granit_parser::Tag>, at: Position) -> (Tag, Form) {
        let Some(tag) = tag else { return (Tag::None, Form::AsWritten) };
        match (tag.suffix_in_namespace(YAML_TAGS).as_deref(), tag.suffix()) {
            (None, "reset") => return (Tag::Reset, Form::AsWritten),
            (None, "override") => return (Tag::Override, Form::AsWritten),
            (Some("str"), _) | (None, "") => return (Tag::None, Form::Text),
            (Some("binary"), _) => return (Tag::None, Form::Binary),
            // `!!merge` precedes the key `<<`, which is one with and without it.
            (Some("int" | "float" | "bool" | "null" | "map" | "seq" | "merge" | "timestamp"), _) => {}
            _ => self.report.error(
                at,
                format!("unknown tag `{}`: only `!reset` and `!override` are supported", tag.original()),
            ),
        }
        (Tag::None, Form::AsWritten)
    }

    fn binary(&mut self, text: &str, at: Position) -> Kind {
        match binary::decode(text).map(String::from_utf8) {
            Some(Ok(text)) => return Kind::Scalar { text, plain: false },
            Some(Err(_)) => self.report.error(at, "`!!binary`: only UTF-8 text is supported"),
            None => self.report.error(at, "`!!binary`: this is not base64"),
        }
        Kind::Invalid
    }

    fn start(&mut self, node: Node, anchor: usize) -> Result<(), Stop> {
        if self.open.len() == DEEPEST {
            return self.stop(node.at, "values are nested more than 64 levels deep");
        }
        // A map allocates space for 11 entries at once.
        let size =
            if matches!(node.kind, Kind::Map(_)) { 12 * size_of::<Entry>() } else { size_of::<Node>() };
        self.open.push(Open { node, anchor, size, key: None, merged: Vec::new() });
        Ok(())
    }

    fn end(&mut self) -> Result<(), Stop> {
        let Some(Open { mut node, anchor, size, merged, .. }) = self.open.pop() else { return Ok(()) };
        for from in merged {
            merge_key(&mut node, from, self.report);
        }
        self.add(node, size, anchor)
    }

    /// Adds a complete value to its parent.
    fn add(&mut self, mut node: Node, size: usize, anchor: usize) -> Result<(), Stop> {
        if let Some(Open { key: Some((at, _)), .. }) = self.open.last()
            && node.is_null()
        {
            node.at = *at; // a missing value has the position of its key
        }
        if anchor != 0 {
            self.size += size;
            self.anchors.insert(anchor, (node.clone(), size));
        }
        self.size += size;
        if self.size > LARGEST_TREE {
            return self.stop(node.at, "the file has more values than fit into 64 MB of memory");
        }
        let Some(parent) = self.open.last_mut() else {
            self.documents.push(node);
            return Ok(());
        };
        parent.size += size;
        match (&mut parent.node.kind, parent.key.take()) {
            (Kind::List(items), _) => items.push(node),
            (Kind::Map(_), None) => return self.key(node),
            (Kind::Map(_), Some((_, key))) if key == "<<" => parent.merged.push(node),
            (Kind::Map(map), Some((at, key))) => {
                map.insert(key, Entry { at, value: node, has_anchor: anchor != 0 });
            }
            _ => {}
        }
        Ok(())
    }

    fn key(&mut self, node: Node) -> Result<(), Stop> {
        let Some(parent) = self.open.last_mut() else { return Ok(()) };
        let Kind::Scalar { text, .. } = node.kind else {
            return self.stop(
                node.at,
                "a key must be a string, not a list or a mapping (quote keys that contain `{` or `[`)",
            );
        };
        if let Some(first) = parent.node.as_map().and_then(|map| map.get(&text)) {
            let line = first.at.line;
            self.report.error(
                node.at,
                format!("duplicate key {}, first defined on line {line}: keep one of them", quoted(&text)),
            );
        } else if text == "<<" && !parent.merged.is_empty() {
            self.report.error(node.at, "duplicate key `<<`: write `<<: [*first, *second]`");
        }
        parent.key = Some((node.at, text));
        Ok(())
    }
}

/// Adds the entries of a `<<` value. Existing keys of the mapping take precedence.
fn merge_key(node: &mut Node, from: Node, report: &mut Report) {
    let at = from.at;
    let sources = match from.kind {
        Kind::List(items) => items,
        kind => vec![Node { kind, ..from }],
    };
    for source in sources {
        let (Kind::Map(own), Kind::Map(other)) = (&mut node.kind, source.kind) else {
            report.error(at, "`<<` takes a mapping, or a list of mappings: write `<<: *anchor`");
            continue;
        };
        add_missing(own, other);
    }
}

fn add_missing(own: &mut Map, other: Map) {
    for (key, entry) in other {
        own.entry(key).or_insert(entry);
    }
}

fn place(file: Position, marker: Marker) -> Position {
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    Position { line: number(marker.line()), column: number(marker.col()) + 1, ..file }
}

/// Reports a syntax error, with advice for common mistakes.
fn syntax(error: &ScanError, text: &str, file: Position, report: &mut Report) {
    let at = place(file, *error.marker());
    let line = |number: u32| text.lines().nth(number.saturating_sub(1) as usize).unwrap_or_default();
    let indented_by = |number: u32, what: char| {
        let line = line(number);
        line[..line.len() - line.trim_start().len()].find(what)
    };
    for number in [at.line, at.line.saturating_sub(1)] {
        for (what, name) in [('\t', "a tab"), ('\u{a0}', "a no-break space")] {
            if let Some(column) = indented_by(number, what) {
                let column = u32::try_from(column).unwrap_or_default() + 1;
                let text = format!(
                    "{name} is part of the indentation, and YAML allows only spaces there: replace it"
                );
                return report.error(Position { line: number, column, ..file }, text);
            }
        }
    }
    // Without the space, YAML reads the key as part of a text that continues on the next lines, and reports the error
    // there.
    let lines = text.lines().take(at.line as usize).enumerate();
    if let Some((n, column)) = lines.filter_map(|(n, line)| Some((n, line.find(":\u{a0}")?))).last() {
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let at = Position { line: number(n + 1), column: number(column + 2), ..file };
        return report.error(at, "a no-break space follows the `:`, where YAML requires a space: replace it");
    }
    let info = error.info();
    let advice = if line(at.line).starts_with("```") {
        "this line is Markdown, not YAML: remove it, and the one that ends the block"
    } else if info.contains("mapping values are not allowed") {
        "a key is not allowed here: check the indentation, and quote strings that contain `: `"
    } else if info.contains("did not find expected key") || info.contains("simple key expect") {
        "a key (`name:`) is missing: check the indentation of this line and the one before it"
    } else if info.contains("unknown anchor") {
        "this alias (`*`) has no anchor (`&`) before it: define the anchor first, or quote a string that starts with `*`"
    } else if info.contains("unclosed quote") || info.contains("quoted scalar") {
        "unterminated quoted string: close the quote, or check the one that opens it"
    } else {
        return report.error(at, format!("invalid YAML: {info}"));
    };
    report.error(at, advice);
}

#[cfg(test)]
mod tests;
