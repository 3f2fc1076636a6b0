//! Variables of a project: those of the environment take precedence, then those of the including stack, then `.env`.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use super::{Loader, PROJECT_NAME};
use crate::decode::{LARGEST_FILE, decode};
use crate::env_file::{Parsed, Problem, Surroundings, parse, parse_raw};
use crate::message::Position;
use crate::model::{EnvFile, EnvFormat};
use crate::value::path::{join, unreadable};

/// Variables of one project, without those of the environment.
#[derive(Debug, Default, Clone)]
pub(super) struct Scope(BTreeMap<String, String>);

/// Variables of a service. One without a value is removed from its containers.
pub(super) type Environment = BTreeMap<String, Option<String>>;

/// A file with variables that a service names.
struct Named<'a> {
    service: &'a str,
    at: Position,
    path: &'a str,
    is_required: bool,
    parse: fn(&str, &Surroundings<'_>) -> Parsed,
}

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
        if name == PROJECT_NAME {
            return own().or_else(|| self.source.variable(name));
        }
        let value = self.source.variable(name).or_else(own)?;
        let mut lookups = self.lookups.borrow_mut();
        let names = if value.is_empty() { &mut lookups.empty } else { &mut lookups.set };
        names.insert(name.to_owned());
        Some(value)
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
            let project = |name: &str| self.variable(scope, name);
            let mut parsed = parse(&text, &Surroundings::of(&project));
            // An invalid variable matters only if the stack uses it, and then it is reported as missing.
            parsed.warnings.append(&mut parsed.problems);
            let found = self.report_variables(parsed, &path, "");
            let inherited = parent.map(|parent| self.scopes[parent].0.clone()).unwrap_or_default();
            let own = &mut self.scopes[scope].0;
            own.extend(found);
            own.extend(inherited);
        }
        scope
    }

    /// Returns the environment variables that a service gets from a file. It may refer to those in `own` and `earlier`.
    pub(super) fn env_file(
        &mut self,
        service: &str,
        file: &EnvFile,
        own: &Environment,
        earlier: &Environment,
    ) -> Environment {
        let is_required = file.required.is_none_or(|required| required.0);
        let parse = if file.format == Some(EnvFormat::Raw) { parse_raw } else { parse };
        let found = self.variables_of(
            &Named { service, at: file.at, path: &file.path.0, is_required, parse },
            own,
            earlier,
        );
        found.into_iter().map(|(name, value)| (name, Some(value))).collect()
    }

    /// Returns the labels that a service gets from a file.
    pub(super) fn label_file(&mut self, service: &str, at: Position, path: &str) -> BTreeMap<String, String> {
        let none = Environment::new();
        self.variables_of(&Named { service, at, path, is_required: true, parse }, &none, &none)
    }

    fn variables_of(
        &mut self,
        named: &Named<'_>,
        own: &Environment,
        earlier: &Environment,
    ) -> BTreeMap<String, String> {
        let at = named.at;
        if named.path.is_empty() && self.report.errors.iter().any(|(known, _)| known.line == at.line) {
            // The path has been refused.
            return BTreeMap::new();
        }
        // Relative if paths stay as they are written.
        let folder = self.files.iter().find(|file| file.at.file == at.file).map(|file| file.folder.as_str());
        let path = &join(folder.unwrap_or_default(), named.path, self.source.variable("HOME").as_deref());
        let Some(text) = self.text(path, named.is_required.then_some(at)) else { return BTreeMap::new() };
        let scope = self.scope_of(at);
        let around = Surroundings {
            project: &|name| self.variable(scope, name),
            environment: &|name| own.get(name)?.clone(),
            earlier: &|name| earlier.get(name)?.clone(),
        };
        let parsed = (named.parse)(&text, &around);
        self.report_variables(parsed, path, &format!("service {}: ", named.service))
    }

    /// Reports what the parser has found in a file, and returns its variables. `about` begins the messages.
    fn report_variables(&mut self, parsed: Parsed, path: &str, about: &str) -> BTreeMap<String, String> {
        let file = self.name(path);
        let at = |line| Position { line, column: 1, ..file };
        for Problem { line, text } in parsed.problems {
            self.report.error(at(line), format!("{about}{text}"));
        }
        for Problem { line, text } in parsed.warnings {
            self.report.warning(at(line), "", text);
        }
        for (line, name) in parsed.unset {
            self.note_unset(name, at(line), about);
        }
        parsed.found
    }

    /// Returns the text of a file. A missing file is an error only if `needed` has the position that refers to it.
    pub(super) fn text(&mut self, path: &str, needed: Option<Position>) -> Option<String> {
        let read = match self.source.as_upload().filter(|_| needed.is_none()) {
            Some(upload) => upload.read_optional(path, LARGEST_FILE + 1),
            None => self.source.read(path, LARGEST_FILE + 1),
        };
        match read {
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
