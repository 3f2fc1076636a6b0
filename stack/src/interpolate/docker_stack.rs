//! Interpolation with the results of `docker stack`: a default is literal, ends at the first `}`, and needs no braces.

use super::{Lookup, split_name};

/// Returns the text with its variables replaced; none if `docker stack` refuses it.
pub(super) fn expand(mut text: &str, lookup: Lookup<'_>) -> Option<String> {
    let mut out = String::new();
    while let Some((before, after)) = text.split_once('$') {
        out.push_str(before);
        if let Some(rest) = after.strip_prefix('$') {
            out.push('$');
            text = rest;
            continue;
        }
        let inner = after.strip_prefix('{');
        let (expression, rest) = split_expression(inner.unwrap_or(after))?;
        text = if inner.is_some() { rest.strip_prefix('}')? } else { rest };
        out.push_str(&value(expression, lookup)?);
    }
    Some(out + text)
}

/// Splits a text after the name with which it begins, or after the default of that.
fn split_expression(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = split_name(text);
    let has_operator = rest.strip_prefix(':').unwrap_or(rest).starts_with(['-', '?']);
    let end = if has_operator { text.find('}').unwrap_or(text.len()) } else { name.len() };
    (!name.is_empty()).then(|| text.split_at(end))
}

fn value(expression: &str, lookup: Lookup<'_>) -> Option<String> {
    // The order of this list decides, not the position in the expression.
    for operator in [":-", "-", ":?", "?"] {
        let Some((name, word)) = expression.split_once(operator) else { continue };
        let value = lookup(name).filter(|value| !operator.starts_with(':') || !value.is_empty());
        return value.or_else(|| operator.ends_with('-').then(|| word.to_owned()));
    }
    Some(lookup(expression).unwrap_or_default())
}
