//! `extends`: a service that is merged over another one.

use super::Loader;
use crate::model::Service;
use crate::node::{Kind, Map, Node, quoted};
use crate::value::Value;
use crate::value::object::nearest;
use crate::value::path::join;

/// Maximum number of services in a chain.
const LONGEST: usize = 50;
/// Maximum number of copied values.
const MOST_COPIED: usize = 400_000;

impl Loader<'_> {
    /// Returns the normalized service `name` of a file, merged over the service that it extends. `chain` contains the
    /// services that led to this one.
    pub(super) fn service(
        &mut self,
        file: usize,
        name: &str,
        chain: &mut Vec<(usize, String)>,
    ) -> Option<Node> {
        if let Some(done) = self.files[file].services.get(name) {
            return Some(done.clone());
        }
        let mut node = self.files[file].tree.get("services")?.get(name)?.clone();
        self.interpolate(&mut node, &["services", name], file);
        let extends = node.remove("extends");
        self.normalize::<Service>(&mut node, &["services", name], file);
        if let Some(extends) = extends {
            chain.push((file, name.to_owned()));
            let base = self.base(file, &extends, chain);
            chain.pop();
            match base {
                Ok(mut base) => {
                    self.copied += count(&base);
                    Service::merge(&mut base, node);
                    node = base;
                }
                Err(None) => {}
                Err(Some(text)) => {
                    self.report.error(extends.at, format!("service {name}: extends: {text}"));
                }
            }
        }
        self.files[file].services.insert(name.to_owned(), node.clone());
        Some(node)
    }

    /// Returns the service that the last one of `chain` extends, or an error; the error is `None` if it is already
    /// reported.
    fn base(
        &mut self,
        file: usize,
        extends: &Node,
        chain: &mut Vec<(usize, String)>,
    ) -> Result<Node, Option<String>> {
        let wanted = wanted(extends)?;
        let from = match extends.text_of("file") {
            Some(path) => {
                let path = join(&self.files[file].folder, path, None);
                let scope = self.files[file].scope;
                self.open_named(&path, extends.at, scope).ok_or(None::<String>)?
            }
            None => file,
        };
        if chain.iter().any(|link| *link == (from, wanted.clone())) {
            let names: Vec<&str> = chain.iter().map(|(_, name)| name.as_str()).collect();
            let names = names.join(" → ");
            return Err(Some(format!("circular reference: {names} → {wanted}")));
        }
        if chain.len() > LONGEST || self.copied > MOST_COPIED {
            let text = format!("the chain is too long: at most {LONGEST} levels are allowed");
            return Err(Some(text));
        }
        self.service(from, &wanted, chain).ok_or_else(|| Some(self.missing(from, &wanted)))
    }

    /// Returns the error message for a service that a file does not contain.
    fn missing(&self, file: usize, name: &str) -> String {
        let names = self.files[file].tree.get("services").and_then(Node::as_map);
        let near = names.and_then(|map| nearest(name, map.keys().map(String::as_str)));
        let advice = match near {
            Some(near) => format!("did you mean `{near}`?"),
            None => "specify its file with `file:`".into(),
        };
        format!("there is no service {} in {}: {advice}", quoted(name), self.shown(&self.files[file].path))
    }
}

/// Returns the name of the extended service.
fn wanted(extends: &Node) -> Result<String, Option<String>> {
    let known = |map: &Map| map.keys().all(|key| key == "file" || key == "service");
    let text = match &extends.kind {
        Kind::Invalid => return Err(None),
        Kind::Scalar { text, .. } => return Ok(text.clone()),
        Kind::Map(map) if known(map) => match extends.text_of("service") {
            Some(service) => return Ok(service.to_owned()),
            None => "`service` is missing: the name of the service to extend",
        },
        _ => "write `service: NAME`, and `file: PATH` if it is in another file",
    };
    Err(Some(text.to_owned()))
}

/// Returns the number of values in a tree.
fn count(node: &Node) -> usize {
    match &node.kind {
        Kind::List(items) => 1 + items.iter().map(count).sum::<usize>(),
        Kind::Map(map) => 1 + map.values().map(|entry| count(&entry.value)).sum::<usize>(),
        Kind::Scalar { .. } | Kind::Invalid => 1,
    }
}
