//! Generic resources: those that a node declares, and those that a task gets.

use std::collections::{BTreeMap, BTreeSet};

use super::Task;

/// A single generic resource, such as one GPU. At most one running task has it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedResource {
    /// Kind, such as `gpu`.
    pub kind: String,
    /// Name among those of its kind on the node, such as a UUID.
    pub name: String,
}

/// Generic resources of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Declared {
    /// Number of resources by kind, including the named ones.
    pub counts: BTreeMap<String, u64>,
    /// Resources that have names.
    pub named: BTreeSet<NamedResource>,
}

impl Declared {
    /// Reads pairs of a kind and a number or name. Of several numbers for a kind, the last one counts.
    ///
    /// # Errors
    /// Returns the reason if a kind has both a number and names.
    pub fn of(pairs: &[(String, String)]) -> Result<Declared, String> {
        let mut all = Declared::default();
        for (kind, value) in pairs {
            let has_names = all.named.iter().any(|one| one.kind == *kind);
            match value.parse() {
                Ok(number) if !has_names => drop(all.counts.insert(kind.clone(), number)),
                Err(_) if has_names || !all.counts.contains_key(kind) => {
                    let is_new = all.named.insert(NamedResource { kind: kind.clone(), name: value.clone() });
                    *all.counts.entry(kind.clone()).or_default() += u64::from(is_new);
                }
                _ => return Err(format!("{kind} has both a number and names: give a name to each one")),
            }
        }
        Ok(all)
    }
}

impl Task {
    /// Returns the names of the task's resources of one kind.
    pub fn names_of<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a str> {
        self.named_resources.iter().filter(move |one| one.kind == kind).map(|one| one.name.as_str())
    }

    /// Returns `DOCKER_RESOURCE_KIND=VALUE` for each kind that the task reserves, with its names or else its number.
    pub fn resource_variables(&self) -> impl Iterator<Item = String> {
        self.spec.generic.iter().filter(|(_, number)| **number > 0).map(|(kind, number)| {
            let names = Vec::from_iter(self.names_of(kind));
            let value = if names.is_empty() { number.to_string() } else { names.join(",") };
            format!("DOCKER_RESOURCE_{}={value}", kind.to_uppercase())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(text: &str) -> Result<(Vec<u64>, usize), String> {
        let pairs =
            text.split(' ').filter_map(|pair| pair.split_once('=')).map(|(k, v)| (k.into(), v.into()));
        Declared::of(&Vec::from_iter(pairs)).map(|all| (all.counts.into_values().collect(), all.named.len()))
    }

    #[test]
    fn a_kind_has_a_number_or_names() {
        assert_eq!(declared("gpu=A ssd=1 gpu=B gpu=A ssd=3"), Ok((vec![2, 3], 2)));
        assert!(declared("gpu=A gpu=2").is_err());
        assert!(declared("gpu=2 gpu=A").is_err());
    }
}
