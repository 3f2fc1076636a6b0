//! Interpolation with the results of Docker Compose.

use std::collections::BTreeSet;

use super::{DEEPEST, Expanded, Lookup, split_name};

/// Returns the text with its variables replaced; none if Compose refuses it.
pub(super) fn expand(text: &str, lookup: Lookup<'_>) -> Option<Expanded> {
    let mut writer = Writer { lookup, out: String::new(), unset: BTreeSet::new() };
    writer.text(text, 0)?;
    Some(Expanded { text: writer.out, unset: writer.unset.into_iter().collect() })
}

struct Writer<'a> {
    lookup: Lookup<'a>,
    out: String,
    unset: BTreeSet<String>,
}

impl Writer<'_> {
    fn text(&mut self, mut text: &str, depth: usize) -> Option<()> {
        while let Some((before, after)) = text.split_once('$') {
            self.out.push_str(before);
            let (name, after_name) = split_name(after);
            text = if let Some(inner) = after.strip_prefix('{') {
                self.braces(inner, depth)?
            } else if name.is_empty() {
                self.out.push('$');
                after.strip_prefix('$').unwrap_or(after)
            } else {
                self.variable(name);
                after_name
            };
        }
        self.out.push_str(text);
        Some(())
    }

    /// Writes the value of the expression after `${`, and returns the text after its end.
    fn braces<'t>(&mut self, inner: &'t str, depth: usize) -> Option<&'t str> {
        let (name, rest) = split_name(inner);
        if name.is_empty() || depth == DEEPEST {
            return None;
        }
        if let Some(after) = rest.strip_prefix('}') {
            self.variable(name);
            return Some(after);
        }
        let empty_is_unset = rest.starts_with(':');
        let rest = &rest[usize::from(empty_is_unset)..];
        let operator = rest.chars().next().filter(|c| "-?+".contains(*c))?;
        let rest = &rest[1..];
        let end = closing_brace(rest)?;
        let value = (self.lookup)(name).filter(|value| !empty_is_unset || !value.is_empty());
        match (operator, value) {
            ('-', None) | ('+', Some(_)) => self.text(&rest[..end], depth + 1)?,
            ('?', None) => return None,
            (_, value) => self.out.push_str(&value.unwrap_or_default()),
        }
        Some(&rest[end + 1..])
    }

    fn variable(&mut self, name: &str) {
        match (self.lookup)(name) {
            Some(value) => self.out.push_str(&value),
            None => drop(self.unset.insert(name.to_owned())),
        }
    }
}

/// Returns the position of the brace that ends the text after an operator: the matching one, or else the last one of the line.
/// Compose does not count a brace directly after an opening one.
fn closing_brace(text: &str) -> Option<usize> {
    let (mut open, mut follows_opening, mut last) = (1_usize, false, None);
    for (at, byte) in text.bytes().enumerate().take_while(|(_, byte)| *byte != b'\n') {
        if byte == b'}' {
            last = Some(at);
        }
        let is_counted = !std::mem::take(&mut follows_opening);
        match byte {
            b'{' if is_counted => (open, follows_opening) = (open + 1, true),
            b'}' if is_counted && open == 1 => break,
            b'}' if is_counted => open -= 1,
            _ => {}
        }
    }
    last
}
