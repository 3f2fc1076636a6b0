//! Go's `text/template`, for the settings of tasks and for `--format`.
//!
//! A template cannot loop forever, nest without end or produce more than its caller allows.

mod data;
mod error;
mod eval;
mod format;
mod function;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
pub mod log_tag;
mod parse;
pub mod task;
#[cfg(test)]
mod tests;
mod value;
mod word;

use std::collections::BTreeMap;

pub use data::{Data, Scope};
pub use error::{Evaluated, Place, Reason, TemplateError};
pub use function::{joined, title, usage};
pub use value::Value;

use parse::Node;

/// Most levels of blocks, parentheses and `{{template}}` calls within each other.
const MOST_LEVELS: usize = 64;

/// A parsed template.
#[derive(Debug, Clone, PartialEq)]
pub struct Template {
    nodes: Vec<Node>,
    /// Templates of `define` and `block`, by name.
    named: BTreeMap<String, Vec<Node>>,
}

impl Template {
    /// Parses a template. Functions and fields are checked when it is rendered.
    pub fn parse(text: &str) -> Result<Template, TemplateError> {
        parse::template(text)
    }

    /// Returns the output for an object. `kind`: name of its type, with which `scope` finds its fields.
    pub fn render(&self, object: &Value, kind: &str, scope: &dyn Scope) -> Result<String, TemplateError> {
        eval::render(self, object, kind, scope)
    }
}
