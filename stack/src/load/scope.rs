//! Variables of a project: those of the environment take precedence, then those of the including stack, then `.env`.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use super::{Loader, PROJECT_NAME};
use crate::decode::{LARGEST_FILE, decode};
use crate::env_file::{Parsed, Problem, parse, parse_raw};
use crate::interpolate::Lookup;
use crate::message::Position;
use crate::model::{EnvFile, EnvFormat};
use crate::value::path::{join, unreadable};

/// Variables of one project, without those of the environment.
#[derive(Debug, Default, Clone)]
pub(super) struct Scope(BTreeMap<String, String>);

/// Parser for a file with variables.
type Parser = fn(&str, Lookup<'_>) -> Parsed;

impl Scope {
    pub(super) fn set(&mut self, name: &str, value: String) {
        self.0.insert(name.to_owned(), value);
    }

    pub(super) fn into_variables(self) -> BTreeMap<String, String> {
        self.0
    }
}

impl Loader<'_> {
    pub(super) fn variable(&self, scope: usize, name: &str) -> Option<String> {
        let own = || self.scopes.get(scope)?.0.get(name).cloned();
        match name {
            PROJECT_NAME => own().or_else(|| self.source.variable(name)),
            _ => self.source.variable(name).or_else(own),
        }
    }

    /// Creates the scope of a project in a directory, and returns its index. `files` replace its `.env`.
    pub(super) fn scope(
        &mut self,
        folder: &str,
        parent: Option<usize>,
        files: &[(Position, String)],
    ) -> usize {
        let inherited = parent.map(|parent| self.scopes[parent].clone()).unwrap_or_default();
        self.scopes.push(inherited);
        let scope = self.scopes.len() - 1;
        let default = [(Position::default(), ".env".to_owned())];
        let is_given = !files.is_empty();
        for (at, name) in if is_given { files } else { &default } {
            let path = join(folder, name, None);
            let Some(text) = self.text(&path, is_given.then_some(*at)) else { continue };
            let Parsed { found, problems, unset } = parse(&text, &|name| self.variable(scope, name));
            let file = self.name(&path);
            for Problem { line, text } in problems {
                // an invalid variable matters only if the stack uses it, and then it is reported as missing
                self.report.warning(Position { line, column: 1, ..file }, "", text);
            }
            for (line, name) in unset {
                self.note_unset(name, Position { line, column: 1, ..file }, "");
            }
            let inherited = parent.map(|parent| self.scopes[parent].0.clone()).unwrap_or_default();
            let own = &mut self.scopes[scope].0;
            own.extend(found);
            own.extend(inherited);
        }
        scope
    }

    /// Returns the environment variables that a service gets from a file.
    pub(super) fn env_file(&mut self, service: &str, file: &EnvFile) -> BTreeMap<String, Option<String>> {
        let is_required = file.required.is_none_or(|required| required.0);
        let parse = if file.format == Some(EnvFormat::Raw) { parse_raw } else { parse };
        let found = self.variables_of(service, file.at, &file.path.0, is_required, parse);
        found.into_iter().map(|(name, value)| (name, Some(value))).collect()
    }

    /// Returns the labels that a service gets from a file.
    pub(super) fn label_file(&mut self, service: &str, at: Position, path: &str) -> BTreeMap<String, String> {
        self.variables_of(service, at, path, true, parse)
    }

    fn variables_of(
        &mut self,
        service: &str,
        at: Position,
        path: &str,
        is_required: bool,
        parse: Parser,
    ) -> BTreeMap<String, String> {
        // Relative if paths stay as they are written.
        let folder = self.files.iter().find(|file| file.at.file == at.file).map(|file| file.folder.as_str());
        let path = &join(folder.unwrap_or_default(), path, self.source.variable("HOME").as_deref());
        let Some(text) = self.text(path, is_required.then_some(at)) else { return BTreeMap::new() };
        let scope = self.scope_of(at);
        let Parsed { found, problems, unset } = parse(&text, &|name| self.variable(scope, name));
        let file = self.name(path);
        let about = format!("service {service}: ");
        for Problem { line, text } in problems {
            self.report.error(Position { line, column: 1, ..file }, format!("{about}{text}"));
        }
        for (line, name) in unset {
            self.note_unset(name, Position { line, column: 1, ..file }, &about);
        }
        found
    }

    /// Returns the text of a file. A missing file is an error only if `needed` has the position that refers to it.
    pub(super) fn text(&mut self, path: &str, needed: Option<Position>) -> Option<String> {
        match self.source.read(path, LARGEST_FILE + 1) {
            Ok(bytes) => {
                let file = self.name(path);
                decode(&bytes, file, &mut self.report)
            }
            Err(error) => {
                let is_missing = error.kind() == ErrorKind::NotFound;
                if let Some(at) = needed {
                    self.report.error(at, unreadable(path, &error));
                } else if !is_missing {
                    let file = self.name(path);
                    let text = format!("cannot read it: {error}; its variables are not set");
                    self.report.warning(file, "", text);
                }
                None
            }
        }
    }
}
