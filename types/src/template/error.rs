//! Errors of templates.

use std::fmt;

/// Result of a part of a template.
pub type Evaluated<T> = Result<T, TemplateError>;

/// Error in a template, and the action that has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TemplateError {
    /// The action; none if the error concerns the whole template.
    pub place: Option<Place>,
    /// Cause.
    pub reason: Reason,
}

/// An action of a template.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Place {
    /// Line of the opening braces, from 1.
    pub line: usize,
    /// Column of the opening braces in characters, from 1.
    pub column: usize,
    /// Text between the braces.
    pub action: String,
}

/// Cause of an error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// Text that Go's syntax does not allow.
    #[error("{0}")]
    Syntax(String),
    /// An unknown field, and the known ones.
    #[error("unknown field `{0}`; available fields: {1}")]
    Field(String, String),
    /// A function or value that cannot be used in this way.
    #[error("{0}")]
    Use(String),
    /// An error that other values of the same types would not cause.
    #[error("{0}")]
    Value(String),
    /// A template that would take too long, or produce too much.
    #[error("the template takes too many steps or produces too much output")]
    Size,
}

impl Reason {
    /// Returns the error without a place.
    pub fn err<T>(self) -> Evaluated<T> {
        Err(self.into())
    }
}

impl From<Reason> for TemplateError {
    fn from(reason: Reason) -> Self {
        TemplateError { place: None, reason }
    }
}

impl TemplateError {
    /// Adds the place, unless a part of the action has set it.
    pub(super) fn at(mut self, place: &Place) -> Self {
        self.place.get_or_insert_with(|| place.clone());
        self
    }

    /// Returns the message without the text of the action, which may contain a part of a secret.
    pub fn without_text(&self) -> String {
        match &self.place {
            Some(place) => format!("line {}, column {}: {}", place.line, place.column, self.reason),
            None => self.reason.to_string(),
        }
    }
}

impl fmt::Display for TemplateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("template: ")?;
        if let Some(place) = &self.place {
            if place.line > 1 {
                write!(f, "line {}: ", place.line)?;
            }
            write!(f, "`{{{{{}}}}}`: ", place.action)?;
        }
        write!(f, "{}", self.reason)
    }
}

impl std::error::Error for TemplateError {}
