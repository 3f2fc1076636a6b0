//! Docker's functions of templates, beside Go's.

use swarm_types::template::{Data, Evaluated, Reason, Scope, Value, joined, title, usage};

use super::{Json, to_json};

pub(super) const ALL: [&str; 8] = ["join", "json", "lower", "pad", "split", "title", "truncate", "upper"];

/// Calls a function. In headers, functions that change a text return it unchanged.
pub(super) fn call<'a>(name: &str, args: &[Data<'a>], scope: &Json) -> Evaluated<Data<'a>> {
    if scope.is_header && matches!(name, "json" | "lower" | "title" | "truncate" | "upper") {
        return args.first().cloned().ok_or_else(|| usage(name, 0));
    }
    match (name, args) {
        ("json", [value]) => {
            Ok(Data::new(to_json(value.value.as_deref().unwrap_or(&Value::Null)).to_string()))
        }
        ("upper", [text]) => Ok(Data::new(text.text(scope).to_uppercase())),
        ("lower", [text]) => Ok(Data::new(text.text(scope).to_lowercase())),
        ("title", [text]) => Ok(Data::new(title(&text.text(scope)))),
        ("split", [text, at]) => Ok(split(&text.text(scope), &at.text(scope))),
        ("join", [list, with]) => join(list, &with.text(scope), scope),
        ("pad", [text, before, after]) => {
            let (before, after) = (size(name, before, scope)?, size(name, after, scope)?);
            let text = text.text(scope);
            let padded = format!("{}{text}{}", " ".repeat(before), " ".repeat(after));
            Ok(Data::new(if text.is_empty() { text } else { padded }))
        }
        ("truncate", [text, length]) => {
            let length = size(name, length, scope)?;
            Ok(Data::new(text.text(scope).chars().take(length).collect::<String>()))
        }
        _ => Err(usage(name, args.len())),
    }
}

fn size(name: &str, data: &Data<'_>, scope: &Json) -> Evaluated<usize> {
    let number = match data.value.as_deref() {
        Some(Value::Whole(n)) => usize::try_from(*n).ok(),
        _ => None,
    };
    // Refuses lengths that no terminal needs.
    let number = number.filter(|n| *n <= 1 << 20);
    number.ok_or_else(|| Reason::Use(format!("{name}: {} is not a length", scope.shown(data))).into())
}

/// Returns the value of a label. `labels`: an object, or a text such as `a=1,b=2`.
pub(super) fn label<'a>(labels: &Data<'a>, key: &str) -> Data<'a> {
    if let Some(found) = labels.entry(key) {
        return found;
    }
    let text = labels.value.as_deref().and_then(Value::as_text).unwrap_or_default();
    let mut pairs = text.split(',').map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    Data::new(pairs.find(|(known, _)| *known == key).map_or("", |(_, value)| value))
}

fn split<'a>(text: &str, at: &str) -> Data<'a> {
    Data::new(Value::List(match at {
        "" => text.chars().map(|c| c.to_string().into()).collect(),
        _ => text.split(at).map(Value::from).collect(),
    }))
}

fn join<'a>(list: &Data<'a>, with: &str, scope: &Json) -> Evaluated<Data<'a>> {
    match list.value.as_deref() {
        None | Some(Value::Null) => Ok(Data::new("")),
        Some(Value::List(all)) => {
            let all = (0..all.len()).filter_map(|n| list.item(n)).map(|item| item.text(scope));
            joined(all, with).map(Data::new)
        }
        Some(_) => Reason::Use(format!("join: {} is not a list", scope.shown(list))).err(),
    }
}
