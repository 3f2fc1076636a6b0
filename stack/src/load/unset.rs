//! Variables that are not set, although files refer to them.

use std::collections::BTreeMap;

use super::Loader;
use crate::interpolate::unset;
use crate::message::Position;
use crate::value::path::NO_FOLDER;
use crate::variable::{self, CriticalPart, Lookups};

/// Names of variables, each with the first position that refers to it.
#[derive(Debug, Default)]
pub(super) struct Unset {
    /// Variables in texts (`$NAME`).
    in_texts: BTreeMap<String, Position>,
    /// Entries of `environment` without a value.
    in_environment: BTreeMap<String, Position>,
    /// All uses, for which a deploy may be refused.
    pub(super) missing: Vec<Missing>,
}

/// One use of a variable that is not set.
#[derive(Debug)]
pub(super) struct Missing {
    pub(super) name: String,
    pub(super) at: Position,
    pub(super) part: Option<CriticalPart>,
}

impl Loader<'_> {
    /// Notes a variable in a text. It is an error if the caller wants that; `subject` is the beginning of the message.
    pub(super) fn note_unset(&mut self, name: String, at: Position, subject: &str) {
        self.used_variables.entry(name.clone()).or_default();
        self.unset.missing.push(Missing { name: name.clone(), at, part: None });
        if self.source.folder() == NO_FOLDER {
            let text = format!(
                "the variable {name} is not available here: write its value, or `$$` for a literal `$`"
            );
            return self.report.error(at, format!("{subject}{text}"));
        }
        match self.is_strict {
            true => self.report.error(at, format!("{subject}{}", unset(&name))),
            false => first(&mut self.unset.in_texts, name, at),
        }
    }

    /// Notes an entry of `environment` without a value.
    pub(super) fn note_valueless(&mut self, name: String, at: Position) {
        self.unset.missing.push(Missing { name: name.clone(), at, part: None });
        first(&mut self.unset.in_environment, name, at);
    }

    /// Returns the variables that were looked up. One that is not set has its first critical use, or else its first one.
    pub(super) fn take_lookups(&mut self) -> Lookups {
        let mut lookups = self.lookups.take();
        self.unset.missing.sort_by_key(|one| (one.part.is_none(), one.at));
        for Missing { name, at, part } in self.unset.missing.drain(..) {
            let position = format!("{}:{}", self.names[usize::from(at.file)], at.line);
            lookups.unset.entry(name).or_insert(variable::Unset { position, part });
        }
        lookups
    }

    /// Adds one warning for all variables in texts, and one for all entries of `environment`.
    pub(super) fn warn_of_unset(&mut self) {
        let Unset { in_texts, in_environment, .. } = std::mem::take(&mut self.unset);
        if let Some((at, names, example)) = summary(&in_texts) {
            let (noun, are) = if in_texts.len() == 1 { ("variable", "is") } else { ("variables", "are") };
            let text = format!(
                "the {noun} {names} {are} not set, defaulting to an empty string: set a value in the \
                 environment or in .env, or write ${{{example}:-DEFAULT}}"
            );
            self.report.warning(at, "", text);
        }
        if let Some((at, names, example)) = summary(&in_environment) {
            let has = if in_environment.len() == 1 { "has" } else { "have" };
            let text = format!(
                "environment: {names} {has} no value here or in the environment: left unset in the \
                 containers, even if the image sets a value; write `{example}: \"\"` for an empty value"
            );
            self.report.warning(at, "", text);
        }
    }
}

fn first(names: &mut BTreeMap<String, Position>, name: String, at: Position) {
    names.entry(name).and_modify(|first| *first = at.min(*first)).or_insert(at);
}

/// Returns the first position, all names, and one of them.
fn summary(names: &BTreeMap<String, Position>) -> Option<(Position, String, &str)> {
    let all: Vec<&str> = names.keys().map(String::as_str).collect();
    Some((*names.values().min()?, all.join(", "), *all.first()?))
}
