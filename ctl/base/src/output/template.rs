//! Templates for `--format`: Go's `text/template` with Docker's functions, applied to JSON.

mod function;
mod optional;
#[cfg(test)]
mod tests;

use serde_json::{Number, Value};
use swarm_types::template::{self, Data, Evaluated, Scope};

pub(crate) use swarm_types::template::{Reason, TemplateError};

/// A parsed template.
#[derive(Debug, PartialEq)]
pub struct Template(template::Template);

impl Template {
    pub fn parse(text: &str) -> Result<Template, TemplateError> {
        // Replaces the escape sequences `\t` and `\n`, as Docker does.
        let text = text.replace("\\t", "\t").replace("\\n", "\n");
        template::Template::parse(&text).map(Template)
    }

    /// Returns the output for one object. `noun`: type of the object, such as `service`, which determines the fields
    /// that JSON omits when they are empty.
    pub fn render(&self, object: &Value, noun: &str) -> Result<String, TemplateError> {
        self.0.render(&from_json(object), noun, &Json { is_header: false })
    }

    /// Returns the header line of a table. `headers`: header of each field.
    pub(crate) fn header(&self, headers: &Value) -> Result<String, TemplateError> {
        self.0.render(&from_json(headers), "", &Json { is_header: true })
    }
}

fn from_json(value: &Value) -> template::Value {
    match value {
        Value::Null => template::Value::Null,
        Value::Bool(value) => (*value).into(),
        Value::Number(number) => match number.as_i128() {
            Some(whole) => template::Value::Whole(whole),
            None => template::Value::Fraction(number.as_f64().unwrap_or_default()),
        },
        Value::String(text) => text.as_str().into(),
        Value::Array(all) => template::Value::List(all.iter().map(from_json).collect()),
        Value::Object(all) => {
            template::Value::Object(all.iter().map(|(key, value)| (key.clone(), from_json(value))).collect())
        }
    }
}

fn to_json(value: &template::Value) -> Value {
    match value {
        template::Value::Null => Value::Null,
        template::Value::Bool(value) => (*value).into(),
        template::Value::Whole(whole) => Number::from_i128(*whole).map_or(Value::Null, Value::Number),
        template::Value::Fraction(number) => (*number).into(),
        template::Value::Text(text) => text.as_str().into(),
        template::Value::List(all) => all.iter().map(to_json).collect(),
        template::Value::Object(all) => {
            all.iter().map(|(key, value)| (key.clone(), to_json(value))).collect()
        }
    }
}

/// Fields and functions for objects in JSON.
struct Json {
    /// True for the header of a table, which the functions do not change.
    is_header: bool,
}

impl Scope for Json {
    fn functions(&self) -> &[&str] {
        &function::ALL
    }

    fn call<'a>(&self, name: &str, args: &[Data<'a>]) -> Evaluated<Data<'a>> {
        function::call(name, args, self)
    }

    /// Evaluates `.Label "key"`, which Docker supports in lists.
    fn method<'a>(&self, of: &Data<'a>, name: &str, args: &[Data<'a>]) -> Option<Data<'a>> {
        let [key] = args else { return None };
        let labels = of.field("Labels", self).ok().filter(|_| name == "Label")?;
        Some(function::label(&labels, &key.text(self)))
    }

    fn is_map(&self, field: &str) -> bool {
        optional::is_map(field)
    }

    fn absent(&self, _key: &str) -> Evaluated<Option<template::Value>> {
        Ok(None)
    }

    fn optional(&self, kind: &str) -> Vec<(&'static str, template::Value)> {
        optional::fields(kind)
    }

    /// Returns JSON, which is easier to read than Go's format.
    fn object(&self, value: &template::Value) -> String {
        to_json(value).to_string()
    }

    fn shown(&self, data: &Data<'_>) -> String {
        format!("`{}`", data.text(self))
    }

    fn most_steps(&self) -> usize {
        1 << 32
    }
}
