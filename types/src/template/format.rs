//! Text of values: `printf`, and text that is safe in HTML, JavaScript and URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::data::{Data, Scope};
use super::error::{Evaluated, Reason};
use super::function::{number, usage};
use super::value::Value;

/// Formats a number as Go does: very large and very small ones with an exponent.
pub(super) fn fraction(number: f64) -> String {
    let size = number.abs();
    if size == 0.0 || (1e-4..1e21).contains(&size) {
        return number.to_string();
    }
    let text = format!("{number:e}");
    match text.split_once('e') {
        Some((digits, exponent)) => {
            let (sign, exponent) = exponent.strip_prefix('-').map_or(('+', exponent), |e| ('-', e));
            format!("{digits}e{sign}{exponent:0>2}")
        }
        None => text,
    }
}

pub(super) fn html(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&#34;"),
            '\'' => out.push_str("&#39;"),
            '\0' => out.push('\u{fffd}'),
            c => out.push(c),
        }
    }
    out
}

pub(super) fn js(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\\' | '\'' | '"' => out.extend(['\\', c]),
            '<' | '>' | '&' | '=' | '\0'..='\u{1f}' => out.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => out.push(c),
        }
    }
    out
}

pub(super) fn urlquery(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b' ');
    utf8_percent_encode(text, ESCAPED).to_string().replace(' ', "+")
}

/// Formats like Go's `Printf`, but refuses values that do not fit. `longest`: most bytes of the result.
pub(super) fn printf(args: &[Data<'_>], scope: &dyn Scope, longest: usize) -> Evaluated<String> {
    let (format, args) = args.split_first().ok_or_else(|| usage("printf", 0))?;
    let (format, mut args) = (format.text(scope), args.iter());
    let (mut out, mut rest) = (String::new(), format.as_str());
    while let Some((before, after)) = rest.split_once('%') {
        out.push_str(before);
        let Some(end) = after.find(|c: char| c == '%' || c.is_alphabetic()) else {
            return Reason::Use("printf: missing verb after the last `%`".into()).err();
        };
        let (how, verb) = after.split_at(end);
        let letter = verb.chars().next().unwrap_or('%');
        rest = &verb[letter.len_utf8()..];
        if letter == '%' {
            out.push('%');
            continue;
        }
        let Some(arg) = args.next() else {
            return Reason::Use(format!("printf: missing argument for `%{letter}`")).err();
        };
        out.push_str(&formatted(how, letter, arg, scope)?);
        if out.len() > longest {
            return Reason::Size.err();
        }
    }
    out.push_str(rest);
    match args.next() {
        Some(more) => {
            let more = scope.shown(more);
            Reason::Use(format!("printf: extra argument {more}")).err()
        }
        None => Ok(out),
    }
}

fn formatted(how: &str, verb: char, arg: &Data<'_>, scope: &dyn Scope) -> Evaluated<String> {
    let wrong = || Reason::Use(format!("printf: `%{how}{verb}` cannot format {}", scope.shown(arg)));
    let flags = how.len() - how.trim_start_matches(['-', '+', '0', ' ', '#']).len();
    let (flags, sizes) = how.split_at(flags);
    let (width, precision) = sizes.split_once('.').map_or((sizes, None), |(w, p)| (w, Some(p)));
    let size = |text: &str| if text.is_empty() { Ok(0) } else { text.parse::<u16>().map(usize::from) };
    let width = size(width).map_err(|_| wrong())?;
    let precision = precision.map(size).transpose().map_err(|_| wrong())?;
    let value = arg.value.as_deref();
    let whole = || if let Some(Value::Whole(n)) = value { Ok(*n) } else { Err(wrong()) };
    let string = || if let Some(Value::Text(text)) = value { Ok(text) } else { Err(wrong()) };
    let shortened = |text: String| match precision {
        Some(most) => text.chars().take(most).collect(),
        None => text,
    };
    let mut text = match (verb, value) {
        ('v', _) => arg.text(scope),
        ('s', value) if !matches!(value, Some(Value::Whole(_) | Value::Fraction(_) | Value::Bool(_))) => {
            shortened(arg.text(scope))
        }
        ('q', _) => quoted(&shortened(string()?.clone())),
        ('t', Some(Value::Bool(value))) => value.to_string(),
        ('d', _) => whole()?.to_string(),
        ('o', _) => signed(whole()?, |n| format!("{n:o}")),
        ('b', _) => signed(whole()?, |n| format!("{n:b}")),
        ('c', _) => char::from_u32(u32::try_from(whole()?).map_err(|_| wrong())?).ok_or_else(wrong)?.into(),
        ('x' | 'X', Some(Value::Text(text))) => hex::encode(text.as_bytes()),
        ('x' | 'X', _) => signed(whole()?, |n| format!("{n:x}")),
        ('f', Some(Value::Fraction(n))) => format!("{n:.*}", precision.unwrap_or(6)),
        ('f', Some(Value::Whole(n))) => format!("{:.*}", precision.unwrap_or(6), number(*n)),
        ('g', Some(Value::Fraction(n))) => fraction(*n),
        _ => return Err(wrong().into()),
    };
    if verb == 'X' {
        text = text.to_uppercase();
    }
    if flags.contains('+') && matches!(verb, 'd' | 'f' | 'g') && !text.starts_with('-') {
        text.insert(0, '+');
    }
    Ok(padded(&text, flags, width, value))
}

fn signed(number: i128, digits: impl Fn(u128) -> String) -> String {
    let sign = if number < 0 { "-" } else { "" };
    sign.to_owned() + &digits(number.unsigned_abs())
}

fn padded(text: &str, flags: &str, width: usize, value: Option<&Value>) -> String {
    if flags.contains('-') {
        return format!("{text:<width$}");
    }
    if !flags.contains('0') {
        return format!("{text:>width$}");
    }
    // Zeros follow the sign of a number.
    let is_number = matches!(value, Some(Value::Whole(_) | Value::Fraction(_)));
    match text.strip_prefix(['-', '+']).filter(|_| is_number) {
        Some(digits) => format!("{}{digits:0>1$}", &text[..1], width.saturating_sub(1)),
        None => format!("{text:0>width$}"),
    }
}

/// Returns the text in double quotes, with Go's escape sequences.
fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{7}' => out.push_str("\\a"),
            '\u{8}' => out.push_str("\\b"),
            '\u{b}' => out.push_str("\\v"),
            '\u{c}' => out.push_str("\\f"),
            c if c < ' ' || c == '\u{7f}' => out.push_str(&format!("\\x{:02x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}
