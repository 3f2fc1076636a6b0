//! Common parts of all `inspect` commands: collects the objects in one JSON array, and lists missing ones at the end.

use serde_json::Value;

use crate::error::{Failure, Outcome};
use crate::output;
use crate::output::template::Template;

#[derive(Debug, clap::Args)]
pub struct InspectFlags {
    /// json, or a Go template of fields, e.g. {{json .}}
    #[arg(short, long, value_name = "FORMAT")]
    pub(crate) format: Option<String>,
}

impl InspectFlags {
    /// True for the readable format: `--pretty`, or `--format pretty` as in Docker.
    pub fn is_pretty(&self, pretty: bool) -> bool {
        pretty || self.format.as_deref() == Some("pretty")
    }
}

/// Objects found so far, and the names of missing ones.
pub struct Found {
    noun: &'static str,
    objects: Vec<Value>,
    sheets: Vec<String>,
    missing: Vec<String>,
}

impl Found {
    pub fn new(noun: &'static str) -> Self {
        Found { noun, objects: Vec::new(), sheets: Vec::new(), missing: Vec::new() }
    }
    /// Returns a found object. Records a missing one, so that the command continues, and returns any other error.
    pub fn note<T>(&mut self, reference: &str, result: Outcome<T>) -> Outcome<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(failure) if failure.is_missing() => {
                self.missing.push(format!("no such {}: {reference}", self.noun));
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }
    pub fn object(&mut self, object: Value) {
        self.objects.push(object);
    }
    pub fn sheet(&mut self, sheet: String) {
        self.sheets.push(sheet);
    }
    pub fn print(self, flags: &InspectFlags, pretty: bool) -> Outcome {
        output::text(&text(&self, flags, pretty)?);
        for missing in &self.missing {
            Failure::NotFound(missing.clone()).print();
        }
        if self.missing.is_empty() { Ok(()) } else { Err(Failure::Exit(1)) }
    }
}

fn text(found: &Found, flags: &InspectFlags, pretty: bool) -> Outcome<String> {
    let Found { noun, objects, sheets, .. } = found;
    match flags.format.as_deref() {
        _ if pretty => Ok(sheets.join("\n")),
        None | Some("") => Ok(output::json::pretty(&Value::Array(objects.to_vec())) + "\n"),
        Some("json") => Ok(objects.iter().map(|object| format!("{object}\n")).collect()),
        Some(template) => {
            let template = Template::parse(template)?;
            let lines = objects.iter().map(|object| Ok(template.render(object, noun)? + "\n"));
            lines.collect::<Outcome<String>>()
        }
    }
}
