//! Values with their types, and what depends on the kind of template: fields and functions beside Go's.

use std::borrow::Cow;

use super::error::{Evaluated, Reason, TemplateError};
use super::value::Value;

/// Fields and functions that templates of one kind have beside Go's own functions.
pub trait Scope {
    /// Names of the functions that [`Scope::call`] adds.
    fn functions(&self) -> &[&str];
    /// Calls one of these functions.
    fn call<'a>(&self, name: &str, args: &[Data<'a>]) -> Evaluated<Data<'a>>;
    /// Calls a method of an object, such as `.Label "key"`; none if there is no such method.
    fn method<'a>(&self, _of: &Data<'a>, _name: &str, _args: &[Data<'a>]) -> Option<Data<'a>> {
        None
    }
    /// True if the field of this name contains a map, whose keys are free.
    fn is_map(&self, field: &str) -> bool;
    /// Returns the value of a key that a map lacks; `None` is printed as `<no value>`.
    fn absent(&self, key: &str) -> Evaluated<Option<Value>>;
    /// Returns the fields that an object of this type has although its value may lack them, with their empty values.
    fn optional(&self, _kind: &str) -> Vec<(&'static str, Value)> {
        Vec::new()
    }
    /// Returns the text of an object that is no map.
    fn object(&self, value: &Value) -> String;
    /// Returns the description of a value in error messages.
    fn shown(&self, data: &Data<'_>) -> String;
    /// Most steps of an evaluation; each byte of a produced text counts as one.
    fn most_steps(&self) -> usize;
    /// True if the values are samples: both branches of each condition are evaluated, to find their errors.
    fn is_check(&self) -> bool {
        false
    }
}

/// A value, with the name of the field that contained it. The name determines which fields an object can have.
#[derive(Debug, Clone)]
pub struct Data<'a> {
    /// `None` for a missing key of a map.
    pub value: Option<Cow<'a, Value>>,
    kind: Cow<'a, str>,
}

impl<'a> Data<'a> {
    /// Returns a value that was in no field.
    pub fn new(value: impl Into<Value>) -> Data<'a> {
        Data { value: Some(Cow::Owned(value.into())), kind: Cow::Borrowed("") }
    }

    /// Returns the object of a template. `kind`: its type.
    pub(super) fn root(object: &'a Value, kind: &str) -> Data<'a> {
        Data { value: Some(Cow::Borrowed(object)), kind: Cow::Owned(kind.to_owned()) }
    }

    /// Returns the truth value for `if`, with Go's rules.
    pub fn is_true(&self) -> bool {
        match self.value.as_deref() {
            None | Some(Value::Null) => false,
            Some(Value::Bool(b)) => *b,
            Some(Value::Whole(n)) => *n != 0,
            Some(Value::Fraction(n)) => *n != 0.0,
            Some(Value::Text(text)) => !text.is_empty(),
            Some(Value::List(all)) => !all.is_empty(),
            Some(Value::Object(all)) => !all.is_empty(),
        }
    }

    /// Formats the value like Go, but objects as the scope defines it.
    pub fn text(&self, scope: &dyn Scope) -> String {
        match self.value.as_deref() {
            None => "<no value>".into(),
            Some(value) => text(value, scope.is_map(&self.kind), scope),
        }
    }

    /// Returns the size of a copy of this value.
    pub(super) fn size(&self) -> usize {
        match &self.value {
            Some(Cow::Owned(value)) => value.size(),
            Some(Cow::Borrowed(_)) | None => 1,
        }
    }

    /// Returns an item of a list, or the value of a map's key.
    fn child(&self, find: impl Fn(&Value) -> Option<&Value>, kind: &str) -> Option<Data<'a>> {
        let value = match self.value.as_ref()? {
            Cow::Borrowed(value) => Cow::Borrowed(find(value)?),
            Cow::Owned(value) => Cow::Owned(find(value)?.clone()),
        };
        Some(Data { value: Some(value), kind: Cow::Owned(kind.to_owned()) })
    }

    /// Returns the item of a list with index `n`.
    pub fn item(&self, n: usize) -> Option<Data<'a>> {
        self.child(|value| if let Value::List(all) = value { all.get(n) } else { None }, &self.kind)
    }

    /// Returns the value of a key, if the map contains it.
    pub fn entry(&self, key: &str) -> Option<Data<'a>> {
        self.child(|value| value.get(key), key)
    }

    /// Returns the value at a position in an object. `key`: its name.
    pub(super) fn entry_at(&self, n: usize, key: &str) -> Option<Data<'a>> {
        self.child(
            |value| if let Value::Object(all) = value { all.get(n).map(|(_, v)| v) } else { None },
            key,
        )
    }

    /// Returns a field of an object, or the value of a map's key.
    pub fn field(&self, name: &str, scope: &dyn Scope) -> Evaluated<Data<'a>> {
        if let Some(found) = self.entry(name) {
            return Ok(found);
        }
        let data =
            |value: Option<Value>| Data { value: value.map(Cow::Owned), kind: Cow::Owned(name.to_owned()) };
        let optional = scope.optional(&self.kind);
        match self.value.as_deref() {
            None => Ok(data(None)),
            Some(Value::Object(_)) if scope.is_map(&self.kind) => scope.absent(name).map(data),
            Some(Value::Object(all)) => match optional.iter().find(|(known, _)| *known == name) {
                Some((_, empty)) => Ok(data(Some(empty.clone()))),
                None => {
                    let more = optional.iter().map(|(name, _)| *name);
                    let more = more.filter(|name| !all.iter().any(|(known, _)| known == name));
                    Err(unknown(name, all.iter().map(|(name, _)| name.as_str()).chain(more)))
                }
            },
            // The object is missing, but could have this field.
            Some(Value::Null) if optional.is_empty() || optional.iter().any(|(known, _)| *known == name) => {
                Ok(data(None))
            }
            Some(Value::Null) => Err(unknown(name, optional.iter().map(|(name, _)| *name))),
            Some(_) => {
                Reason::Use(format!("{} has no fields: cannot evaluate `{name}`", scope.shown(self))).err()
            }
        }
    }
}

fn unknown<'n>(name: &str, known: impl Iterator<Item = &'n str>) -> TemplateError {
    Reason::Field(name.to_owned(), known.collect::<Vec<_>>().join(" ")).into()
}

fn text(value: &Value, is_map: bool, scope: &dyn Scope) -> String {
    match value {
        Value::Null => "<nil>".into(),
        Value::Bool(value) => value.to_string(),
        Value::Whole(number) => number.to_string(),
        Value::Fraction(number) => super::format::fraction(*number),
        Value::Text(text) => text.clone(),
        Value::List(all) => {
            let all: Vec<_> = all.iter().map(|item| text(item, false, scope)).collect();
            format!("[{}]", all.join(" "))
        }
        Value::Object(all) if is_map => {
            let pair = |(key, value): &(String, Value)| format!("{key}:{}", text(value, false, scope));
            let mut all: Vec<_> = all.iter().map(pair).collect();
            all.sort();
            format!("map[{}]", all.join(" "))
        }
        object @ Value::Object(_) => scope.object(object),
    }
}
