//! Go's own functions of templates.

use std::cmp::Ordering;

use super::data::{Data, Scope};
use super::error::{Evaluated, Reason, TemplateError};
use super::format::{html, js, printf, urlquery};
use super::value::Value;

const OWN: [&str; 18] = [
    "and", "eq", "ge", "gt", "html", "index", "js", "le", "len", "lt", "ne", "not", "or", "print", "printf",
    "println", "slice", "urlquery",
];

/// Longest text that a function returns, in bytes.
const LONGEST: usize = 16 << 20;

/// Calls a function of Go or of the scope.
pub(super) fn call<'a>(name: &str, args: &[Data<'a>], scope: &dyn Scope) -> Evaluated<Data<'a>> {
    let text = |n: usize| args.get(n).map(|data| data.text(scope)).unwrap_or_default();
    let given = |n: usize| if args.len() == n { Ok(()) } else { Err(usage(name, args.len())) };
    let first = || args.split_first().ok_or_else(|| usage(name, 0));
    // Like Go, several arguments are printed first.
    let plain = || if args.len() == 1 { Ok(text(0)) } else { print(args, scope) };
    match name {
        _ if scope.functions().contains(&name) => scope.call(name, args),
        "html" => plain().map(|text| Data::new(html(&text))),
        "js" => plain().map(|text| Data::new(js(&text))),
        "urlquery" => plain().map(|text| Data::new(urlquery(&text))),
        "print" => print(args, scope).map(Data::new),
        "println" => joined(args.iter().map(|arg| arg.text(scope)), " ").map(|text| Data::new(text + "\n")),
        "printf" => printf(args, scope, LONGEST).map(Data::new),
        "len" => given(1).and_then(|()| length(&args[0], scope).map(Data::new)),
        "index" => first().and_then(|(of, at)| index(of, at, scope)),
        "slice" => first().and_then(|(of, at)| slice(of, at, scope)),
        "not" => given(1).map(|()| Data::new(!args[0].is_true())),
        "eq" => match args.split_first() {
            Some((first, others)) if !others.is_empty() => {
                let same = others.iter().map(|other| equal(first, other, scope));
                Ok(Data::new(same.collect::<Evaluated<Vec<_>>>()?.contains(&true)))
            }
            _ => Err(usage(name, args.len())),
        },
        "ne" => given(2).and_then(|()| Ok(Data::new(!equal(&args[0], &args[1], scope)?))),
        "lt" | "le" | "gt" | "ge" => given(2).and_then(|()| {
            let order = order(&args[0], &args[1], scope)?;
            Ok(Data::new(match name {
                "lt" => order.is_lt(),
                "le" => order.is_le(),
                "gt" => order.is_gt(),
                _ => order.is_ge(),
            }))
        }),
        _ => {
            let mut known: Vec<&str> = OWN.iter().chain(scope.functions()).copied().collect();
            known.sort_unstable();
            Reason::Use(format!("unknown function `{name}`; available functions: {}", known.join(" "))).err()
        }
    }
}

/// Returns the error for a wrong number of arguments.
pub fn usage(name: &str, given: usize) -> TemplateError {
    let given = if given == 1 { "1 argument".to_owned() } else { format!("{given} arguments") };
    Reason::Use(format!("{name} cannot be used with {given}")).into()
}

/// Returns the text with a capital at the start of each word, as Docker's function `title` does.
pub fn title(text: &str) -> String {
    let mut before = ' ';
    let letter = |c: char| {
        let first = !before.is_alphanumeric() && !matches!(before, '_' | '\'');
        before = c;
        if first { c.to_uppercase().collect::<String>() } else { c.to_string() }
    };
    text.chars().map(letter).collect()
}

/// Joins texts, and refuses a result that is too long.
pub fn joined(parts: impl IntoIterator<Item = String>, with: &str) -> Evaluated<String> {
    let mut out = String::new();
    for (n, part) in parts.into_iter().enumerate() {
        if n > 0 {
            out.push_str(with);
        }
        out.push_str(&part);
        if out.len() > LONGEST {
            return Reason::Size.err();
        }
    }
    Ok(out)
}

/// Joins the values. Like Go, adds a blank between two values if neither is a string.
fn print(args: &[Data<'_>], scope: &dyn Scope) -> Evaluated<String> {
    let is_text = |arg: &Data<'_>| matches!(arg.value.as_deref(), Some(Value::Text(_)));
    let parts = args.iter().enumerate().map(|(n, arg)| {
        let apart = n > 0 && !is_text(arg) && !is_text(&args[n - 1]);
        if apart { " ".to_owned() + &arg.text(scope) } else { arg.text(scope) }
    });
    joined(parts, "")
}

fn length(of: &Data<'_>, scope: &dyn Scope) -> Evaluated<usize> {
    match of.value.as_deref() {
        None | Some(Value::Null) => Ok(0),
        Some(Value::Text(text)) => Ok(text.len()),
        Some(Value::List(all)) => Ok(all.len()),
        Some(Value::Object(all)) => Ok(all.len()),
        Some(_) => Reason::Use(format!("len: {} has no length", scope.shown(of))).err(),
    }
}

fn index<'a>(of: &Data<'a>, at: &[Data<'a>], scope: &dyn Scope) -> Evaluated<Data<'a>> {
    let mut found = of.clone();
    for key in at {
        found = item(&found, key, scope)?;
    }
    Ok(found)
}

fn item<'a>(of: &Data<'a>, key: &Data<'a>, scope: &dyn Scope) -> Evaluated<Data<'a>> {
    let beyond = |n: &i128, all: usize| -> TemplateError {
        Reason::Value(format!("index: {n} is out of range (length {all})")).into()
    };
    match (of.value.as_deref(), key.value.as_deref()) {
        (Some(Value::List(all)), Some(Value::Whole(n))) => {
            usize::try_from(*n).ok().and_then(|n| of.item(n)).ok_or_else(|| beyond(n, all.len()))
        }
        // As in Go, the item of a string is a byte.
        (Some(Value::Text(text)), Some(Value::Whole(n))) => {
            let byte = usize::try_from(*n).ok().and_then(|n| text.as_bytes().get(n));
            byte.map(|byte| Data::new(usize::from(*byte))).ok_or_else(|| beyond(n, text.len()))
        }
        // A missing key in a map of strings has an empty value.
        // In a check every key exists, because the real values are not known.
        (Some(Value::Object(_)), Some(Value::Text(key))) => {
            Ok(of.entry(key).unwrap_or_else(|| Data::new(if scope.is_check() { "xx" } else { "" })))
        }
        _ => {
            let (of, key) = (scope.shown(of), scope.shown(key));
            Reason::Use(format!("index: {of} has no element for {key}")).err()
        }
    }
}

fn slice<'a>(of: &Data<'a>, at: &[Data<'a>], scope: &dyn Scope) -> Evaluated<Data<'a>> {
    let all = length(of, scope)?;
    let position = |n: usize, default: usize| match at.get(n).map(|at| at.value.as_deref()) {
        None => Ok(default),
        Some(Some(Value::Whole(n))) => Ok(usize::try_from(*n).unwrap_or(usize::MAX)),
        Some(_) => Reason::Use(format!("slice: {} is not a valid index", scope.shown(&at[n]))).err(),
    };
    let (from, to) = (position(0, 0)?, position(1, all)?);
    let part = match of.value.as_deref() {
        _ if at.len() > 2 => return Err(usage("slice", at.len() + 1)),
        Some(Value::Text(text)) => text.get(from..to).map(Value::from),
        Some(Value::List(items)) => items.get(from..to).map(|part| Value::List(part.to_vec())),
        _ => return Reason::Use(format!("slice: {} cannot be sliced", scope.shown(of))).err(),
    };
    let beyond = || Reason::Value(format!("slice: {from} to {to} is out of range (length {all})")).into();
    part.map(Data::new).ok_or_else(beyond)
}

fn equal(a: &Data<'_>, b: &Data<'_>, scope: &dyn Scope) -> Evaluated<bool> {
    match (a.value.as_deref().unwrap_or(&Value::Null), b.value.as_deref().unwrap_or(&Value::Null)) {
        (Value::Bool(a), Value::Bool(b)) => Ok(a == b),
        (Value::Null, b) => Ok(*b == Value::Null),
        (_, Value::Null) => Ok(false),
        _ => order(a, b, scope).map(Ordering::is_eq),
    }
}

fn order(a: &Data<'_>, b: &Data<'_>, scope: &dyn Scope) -> Evaluated<Ordering> {
    let found = match (a.value.as_deref(), b.value.as_deref()) {
        (Some(Value::Text(a)), Some(Value::Text(b))) => Some(a.cmp(b)),
        (Some(Value::Whole(a)), Some(Value::Whole(b))) => Some(a.cmp(b)),
        (Some(Value::Fraction(a)), Some(Value::Fraction(b))) => a.partial_cmp(b),
        // Go compares integers only with integers; JSON has one type for both.
        (Some(Value::Whole(a)), Some(Value::Fraction(b))) => number(*a).partial_cmp(b),
        (Some(Value::Fraction(a)), Some(Value::Whole(b))) => a.partial_cmp(&number(*b)),
        _ => None,
    };
    let different = || format!("{} and {} cannot be compared", scope.shown(a), scope.shown(b));
    found.ok_or_else(|| Reason::Use(different()).into())
}

/// Returns the nearest fraction.
pub(super) fn number(whole: i128) -> f64 {
    whole as f64
}
