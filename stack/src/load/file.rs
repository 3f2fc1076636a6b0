//! Loads one file: converts its text to a normalized tree.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use super::Loader;
use super::interpolation::Variables;
use crate::decode::{LARGEST_FILE, decode};
use crate::message::Position;
use crate::model::Project;
use crate::node::{Entry, Kind, Node};
use crate::value::path::{folder_of, unreadable};
use crate::value::{Context, Value};
use crate::yaml;

/// An opened file.
#[derive(Debug)]
pub(super) struct File {
    pub(super) path: String,
    /// Position without a line; identifies the file in messages.
    pub(super) at: Position,
    /// Directory to which the relative paths in the file refer.
    pub(super) folder: String,
    pub(super) scope: usize,
    /// Parsed content, before variables are replaced. Services are taken from it one by one.
    pub(super) tree: Node,
    /// Finished services, merged with those that they extend.
    pub(super) services: BTreeMap<String, Node>,
}

impl Loader<'_> {
    /// Opens a file of the stack. The same path with the same folder and scope is opened only once.
    pub(super) fn open(&mut self, path: &str, name: &str, folder: &str, scope: usize) -> Option<usize> {
        let is_same = |file: &File| file.path == path && file.scope == scope && file.folder == folder;
        if let Some(known) = self.files.iter().position(is_same) {
            return Some(known);
        }
        if self.broken.iter().any(|broken| broken == path) {
            return None;
        }
        let opened = self.read(path, name, folder, scope);
        if opened.is_none() {
            self.broken.push(path.to_owned());
        }
        opened
    }

    fn read(&mut self, path: &str, name: &str, folder: &str, scope: usize) -> Option<usize> {
        let at = self.name(name);
        let text = match self.source.read(path, LARGEST_FILE + 1) {
            Ok(bytes) => decode(&bytes, at, &mut self.report)?,
            Err(error) => {
                let advice = match error.kind() {
                    ErrorKind::NotFound => ": check the name, or the current directory",
                    _ => "",
                };
                self.report.error(at, format!("cannot read it: {error}{advice}"));
                return None;
            }
        };
        let before = self.report.errors.len();
        let tree = match yaml::parse(&text, at, &mut self.report) {
            Some(tree) => tree,
            None => {
                if self.report.errors.len() == before {
                    self.report.error(at, "the file is empty: a stack file must contain `services:`");
                }
                return None;
            }
        };
        if tree.as_map().is_none() {
            self.report
                .error(tree.at, format!("expected a mapping with `services:`, found {}", tree.describe()));
            return None;
        }
        let folder = folder.to_owned();
        self.files.push(File { path: path.to_owned(), at, folder, scope, tree, services: BTreeMap::new() });
        Some(self.files.len() - 1)
    }

    /// Opens a file that a value in another file names. Its relative paths refer to its own directory.
    pub(super) fn open_named(&mut self, path: &str, at: Position, scope: usize) -> Option<usize> {
        let exists = self.files.iter().any(|file| file.path == path);
        if !exists && let Err(error) = self.source.read(path, 0) {
            self.report.error(at, unreadable(path, &error));
            return None;
        }
        let name = self.shown(path);
        self.open(path, &name, &folder_of(path), scope)
    }

    /// Returns a path for messages: relative if it is below the current directory.
    pub(super) fn shown(&self, path: &str) -> String {
        let here = self.source.folder();
        let below = path.strip_prefix(here.as_str()).and_then(|rest| rest.strip_prefix('/'));
        below.unwrap_or(path).to_owned()
    }

    /// Returns the normalized tree of a file.
    pub(super) fn tree(&mut self, file: usize) -> Node {
        let mut tree = self.files[file].tree.clone();
        let services = tree.remove("services");
        let names: Vec<(String, Position)> = match services.as_ref().map(|services| &services.kind) {
            Some(Kind::Map(map)) => map.iter().map(|(name, entry)| (name.clone(), entry.at)).collect(),
            _ => Vec::new(),
        };
        self.old_format(&mut tree);
        self.interpolate(&mut tree, &[], file);
        self.normalize::<Project>(&mut tree, &[], file);
        if let Some(mut services) = services {
            if names.is_empty() {
                // reports an error if `services` is not a mapping
                self.normalize::<BTreeMap<String, crate::model::Service>>(&mut services, &["services"], file);
            }
            if let Kind::Map(map) = &mut services.kind {
                map.clear();
                for (name, at) in names {
                    let value =
                        self.service(file, &name, &mut Vec::new()).unwrap_or(Node::new(at, Kind::Invalid));
                    map.insert(name, Entry::new(at, value));
                }
            }
            tree.insert("services", services);
        }
        tree
    }

    /// Reports services at the root of the file, as in version 1 of the format.
    fn old_format(&mut self, tree: &mut Node) {
        let Kind::Map(map) = &mut tree.kind else { return };
        let is_service = |name: &str, value: &Node| {
            Project::KEYS.iter().all(|key| key.name != name)
                && !name.starts_with("x-")
                && (value.get("image").is_some() || value.get("build").is_some())
        };
        map.retain(|name, entry| {
            let is_old = is_service(name, &entry.value);
            if is_old {
                let text = format!(
                    "the service {name} is at the root of the file: put it below `services:`, indented"
                );
                self.report.error(entry.at, text);
            }
            !is_old
        });
    }

    pub(super) fn normalize<T: Value>(&mut self, node: &mut Node, path: &[&str], file: usize) {
        let mut context = Context::new(&mut self.report);
        context.folder.clone_from(&self.files[file].folder);
        context.home = self.source.variable("HOME");
        context.is_local = self.is_local;
        context.keeps_paths = self.unresolved.paths;
        context.keeps_texts = self.keeps_texts;
        context.path = path.iter().map(|key| (*key).to_owned()).collect();
        T::normalize(node, &mut context);
    }

    /// Replaces the variables in all texts. Below an `x-…` key, a text with errors or with variables that are not set stays
    /// as it is: other programs may have their own syntax there.
    pub(super) fn interpolate(&mut self, node: &mut Node, path: &[&str], file: usize) {
        if self.keeps_variables {
            return;
        }
        let scope = self.files[file].scope;
        let mut report = std::mem::take(&mut self.report);
        let mut context = Context::new(&mut report);
        context.path = path.iter().map(|key| (*key).to_owned()).collect();
        context.is_local = self.is_local;
        let used = std::mem::take(&mut self.used_variables);
        let lookup = |name: &str| self.variable(scope, name);
        let mut variables = Variables::new(&lookup);
        variables.used = used;
        variables.put(node, &mut context);
        let Variables { unset, used, missing, .. } = variables;
        self.unset.missing.extend(missing);
        self.used_variables = used;
        self.report = report;
        for (name, (at, subject)) in unset {
            self.note_unset(name, at, &subject);
        }
    }

    pub(super) fn scope_of(&self, at: Position) -> usize {
        self.files.iter().find(|file| file.at.file == at.file).map_or(0, |file| file.scope)
    }
}
