//! Paths of requests, with their parameters.

use form_urlencoded::Serializer;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use crate::error::{Failure, Outcome};

/// Characters of names that a path contains as they are.
const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/').remove(b':').remove(b'@');

/// The path of a request, with parameters.
#[derive(Debug, Clone)]
pub struct Route {
    path: String,
    parameters: Vec<(&'static str, String)>,
}

impl Route {
    /// Returns the path with these parts, such as `containers`, a name, `start`.
    pub fn new(parts: &[&str]) -> Route {
        let part = |part: &&str| format!("/{}", utf8_percent_encode(part, ENCODED));
        Route { path: parts.iter().map(part).collect(), parameters: Vec::new() }
    }

    /// Adds a parameter, unless it is empty.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl ToString) -> Route {
        let value = value.to_string();
        if !value.is_empty() {
            self.parameters.push((key, value));
        }
        self
    }

    /// Adds a switch, if it is on.
    #[must_use]
    pub fn when(self, key: &'static str, is_on: bool) -> Route {
        if is_on { self.with(key, 1) } else { self }
    }

    /// Adds the values of `--filter`, each `KEY=VALUE`.
    pub fn filtered(self, filters: &[String]) -> Outcome<Route> {
        let mut all: Map<String, Value> = Map::new();
        for text in filters {
            let Some((key, value)) = text.split_once('=') else {
                return Err(Failure::Usage(format!("invalid filter `{text}`: expected key=value")));
            };
            let key = key.trim().to_ascii_lowercase();
            all.entry(key).or_insert_with(|| json!({}))[value.trim()] = true.into();
        }
        Ok(if all.is_empty() { self } else { self.with("filters", Value::Object(all)) })
    }

    pub fn uri(&self) -> String {
        if self.parameters.is_empty() {
            return self.path.clone();
        }
        let mut query = Serializer::new(String::new());
        query.extend_pairs(self.parameters.iter().map(|(key, value)| (*key, value)));
        format!("{}?{}", self.path, query.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_parameters_are_encoded() {
        let route =
            Route::new(&["images", "reg.example:5000/a b", "json"]).with("t", "").when("force", false);
        assert_eq!(route.uri(), "/images/reg.example:5000/a%20b/json");
        let route = Route::new(&["containers", "a?b", "stop"]).with("t", -1).when("force", true);
        assert_eq!(route.uri(), "/containers/a%3Fb/stop?t=-1&force=1");
    }

    #[test]
    fn filters_are_json() {
        let given = ["label=a=1".to_owned(), "Label=b".to_owned()];
        let route = Route::new(&["x"]).filtered(&given).unwrap();
        assert_eq!(route.parameters, [("filters", r#"{"label":{"a=1":true,"b":true}}"#.to_owned())]);
        assert!(Route::new(&["x"]).filtered(&["label".to_owned()]).is_err());
    }
}
