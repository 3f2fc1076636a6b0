//! The option `tag` of log drivers, with Docker's fields and functions.

use super::data::{Data, Scope};
use super::error::Evaluated;
use super::function::{joined, title, usage};
use super::value::Value;
use super::{Template, TemplateError};
use crate::meta::Labels;

/// Most spaces that `pad` adds on one side.
const MOST_PADDING: i128 = 1024;

/// Returns the tag of a container. `attributes`: the labels and variables that the driver's options select.
pub fn render(
    text: &str,
    fields: &[(&str, &str)],
    labels: &Labels,
    attributes: &Labels,
) -> Result<String, TemplateError> {
    let mut all = Vec::from_iter(fields.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())));
    all.push(("ContainerLabels".to_owned(), map(labels)));
    Template::parse(text)?.render(&Value::Object(all), "", &TagScope { attributes })
}

fn map(pairs: &Labels) -> Value {
    Value::Object(pairs.iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect())
}

fn json(value: &Value) -> String {
    let escaped = |letter: char| match letter {
        '"' | '\\' => format!("\\{letter}"),
        _ if letter < ' ' => format!("\\u{:04x}", u32::from(letter)),
        _ => letter.to_string(),
    };
    let quoted = |text: &str| format!("\"{}\"", String::from_iter(text.chars().map(escaped)));
    let entry = |(name, value): &(String, Value)| format!("{}:{}", quoted(name), json(value));
    match value {
        Value::Null => "null".to_owned(),
        Value::Bool(is_true) => is_true.to_string(),
        Value::Whole(number) => number.to_string(),
        Value::Fraction(number) => number.to_string(),
        Value::Text(text) => quoted(text),
        Value::List(all) => format!("[{}]", Vec::from_iter(all.iter().map(json)).join(",")),
        Value::Object(all) => format!("{{{}}}", Vec::from_iter(all.iter().map(entry)).join(",")),
    }
}

struct TagScope<'a> {
    attributes: &'a Labels,
}

impl Scope for TagScope<'_> {
    fn functions(&self) -> &[&str] {
        &["join", "json", "lower", "pad", "split", "title", "truncate", "upper"]
    }

    fn call<'a>(&self, name: &str, args: &[Data<'a>]) -> Evaluated<Data<'a>> {
        use Value::{List, Text, Whole};
        let values = Vec::from_iter(args.iter().filter_map(|arg| arg.value.as_deref()));
        Ok(match (name, values.as_slice()) {
            ("lower", [Text(text)]) => Data::new(text.to_lowercase()),
            ("upper", [Text(text)]) => Data::new(text.to_uppercase()),
            ("title", [Text(text)]) => Data::new(title(text)),
            ("json", [value]) => Data::new(json(value)),
            ("pad", [Text(text), Whole(_), Whole(_)]) if text.is_empty() => Data::new(""),
            ("pad", [Text(text), Whole(before @ 0..=MOST_PADDING), Whole(after @ 0..=MOST_PADDING)]) => {
                let spaces = |count: i128| String::from_iter((0..count).map(|_| ' '));
                Data::new(format!("{}{text}{}", spaces(*before), spaces(*after)))
            }
            ("split", [Text(text), Text(at)]) => {
                Data::new(List(text.split(at.as_str()).map(Value::from).collect()))
            }
            ("join", [List(parts), Text(with)]) => {
                Data::new(joined(parts.iter().filter_map(Value::as_text).map(str::to_owned), with)?)
            }
            ("truncate", [Text(text), Whole(length)]) => {
                Data::new(String::from_iter(text.chars().take(usize::try_from(*length).unwrap_or(0))))
            }
            _ => return Err(usage(name, args.len())),
        })
    }

    fn method<'a>(&self, _: &Data<'a>, name: &str, _: &[Data<'a>]) -> Option<Data<'a>> {
        (name == "ExtraAttributes").then(|| Data::new(map(self.attributes)))
    }

    fn is_map(&self, field: &str) -> bool {
        field == "ContainerLabels"
    }

    fn absent(&self, _: &str) -> Evaluated<Option<Value>> {
        Ok(Some("".into()))
    }

    fn object(&self, _: &Value) -> String {
        String::new()
    }

    /// Returns only the type, because the value may come from a variable.
    fn shown(&self, data: &Data<'_>) -> String {
        data.value.as_deref().map_or("nothing", Value::type_name).to_owned()
    }

    fn most_steps(&self) -> usize {
        super::task::SETTING
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_have_fields_labels_and_functions() {
        let fields = [("Name", "web.1.abc"), ("ImageName", "shop:1")];
        let (labels, attributes) =
            ([("a.b".into(), "c".into())].into(), [("STAGE".into(), "test".into())].into());
        let tag = |text| render(text, &fields, &labels, &attributes).map_err(|error| error.to_string());
        for (text, expected) in [
            ("docker.{{.Name}}", "docker.web.1.abc"),
            (r#"{{index .ContainerLabels "a.b"}}{{index .ContainerLabels "none"}}"#, "c"),
            (r#"{{ with split .ImageName ":" }}{{join . "_"}}{{end}}"#, "shop_1"),
            (r#"{{index (split .Name ".") 0 | upper}}-{{truncate .Name 5}}"#, "WEB-web.1"),
            ("{{title .Name}}{{pad .ImageName 1 2}}{{pad `` 1 1}}", "Web.1.Abc shop:1  "),
            (r#"{{json .ContainerLabels}}{{json (split "\"a,b" ",")}}"#, r#"{"a.b":"c"}["\"a","b"]"#),
            ("{{(.ExtraAttributes nil).STAGE}}", "test"),
        ] {
            assert_eq!(tag(text).as_deref(), Ok(expected), "{text}");
        }
        assert!(tag("{{.Nmae}}").unwrap_err().contains("Nmae"));
    }
}
