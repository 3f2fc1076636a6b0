//! `include`: merges other stacks into this one, each with its own directory and variables.

use super::Loader;
use crate::message::Position;
use crate::model::Include;
use crate::node::{Kind, Node};
use crate::value::path::{folder_of, join, unreadable};
use crate::value::{Context, Value};

const SECTIONS: [(&str, &str); 6] = [
    ("services", "service"),
    ("networks", "network"),
    ("volumes", "volume"),
    ("secrets", "secret"),
    ("configs", "config"),
    ("models", "model"),
];

impl Loader<'_> {
    /// Adds the included stacks to the tree of a project. `chain` contains the files that led to this one.
    pub(super) fn include(&mut self, tree: &mut Node, folder: &str, scope: usize, chain: &mut Vec<String>) {
        let Some(include) = tree.remove("include") else { return };
        let mut context = Context::new(&mut self.report);
        context.path.push("include".to_owned());
        for include in Vec::<Include>::read(&include, &mut context).unwrap_or_default() {
            if let Some(part) = self.included(&include, folder, scope, chain) {
                self.add(tree, part);
            }
        }
    }

    fn included(
        &mut self,
        include: &Include,
        folder: &str,
        scope: usize,
        chain: &mut Vec<String>,
    ) -> Option<Node> {
        let paths: Vec<String> = include.path.iter().map(|path| join(folder, path, None)).collect();
        let Some(first) = paths.first() else {
            self.report.error(include.at, "include: `path` is missing: the file to include");
            return None;
        };
        if let Some(known) = paths.iter().find(|path| chain.contains(path)) {
            let names: Vec<String> = chain.iter().map(|path| self.shown(path)).collect();
            let text = format!("include: circular reference: {} → {}", names.join(" → "), self.shown(known));
            self.report.error(include.at, text);
            return None;
        }
        let own_folder = match &include.project_directory {
            Some(own) => join(folder, own, None),
            None => folder_of(first),
        };
        let env: Vec<(Position, String)> =
            include.env_file.iter().map(|file| (include.at, join(folder, file, None))).collect();
        let scope = self.scope(&own_folder, Some(scope), &env);
        let mut missing = false;
        for path in &paths {
            if let Err(error) = self.source.read(path, 0) {
                self.report.error(include.at, format!("include: {}", unreadable(path, &error)));
                missing = true;
            }
        }
        if missing {
            return None;
        }
        let names: Vec<String> = paths.iter().map(|path| self.shown(path)).collect();
        let here = self.source.folder();
        let mut part = self.merged(&names, &here, &own_folder, scope)?;
        let length = chain.len();
        chain.extend(paths);
        self.include(&mut part, &own_folder, scope, chain);
        chain.truncate(length);
        Some(part)
    }

    /// Adds the entries of an included stack. Entries with the same name must be equal.
    fn add(&mut self, tree: &mut Node, part: Node) {
        for (section, noun) in SECTIONS {
            let Some(Kind::Map(entries)) = part.get(section).map(|node| node.kind.clone()) else { continue };
            if tree.get(section).is_none() {
                tree.insert(section, Node::new(part.at, Kind::default()));
            }
            let Kind::Map(map) = &mut tree.kind else { return };
            let Some(Kind::Map(own)) = map.get_mut(section).map(|entry| &mut entry.value.kind) else {
                continue;
            };
            for (name, entry) in entries {
                match own.get(&name) {
                    Some(known) if !known.value.same(&entry.value) => {
                        let text = format!(
                            "{noun} {name}: an included file defines another {noun} with this name: rename one of them"
                        );
                        self.report.error(known.at, text);
                    }
                    Some(_) => {}
                    None => {
                        own.insert(name, entry);
                    }
                }
            }
        }
    }
}
