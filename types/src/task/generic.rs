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

/// True for a kind such as `gpu`, `NVIDIA-GPU` or `amd.com/gpu`.
pub fn is_gpu(kind: &str) -> bool {
    kind.to_ascii_lowercase().ends_with("gpu")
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
    /// Reads pairs of a kind and a number or name. Several numbers for a kind of the form `vendor/class` are names, as AMD's
    /// indexes are. For another kind, the last one counts.
    ///
    /// # Errors
    /// Returns the reason if a kind has both a number and names.
    pub fn of(pairs: &[(String, String)]) -> Result<Declared, String> {
        let mut all = Declared::default();
        for (kind, value) in pairs {
            let has_names = all.named.iter().any(|one| one.kind == *kind);
            let is_index = kind.contains('/') && has_several_numbers(pairs, kind);
            match value.parse().ok().filter(|_| !is_index) {
                Some(number) if !has_names => drop(all.counts.insert(kind.clone(), number)),
                None if has_names || !all.counts.contains_key(kind) => {
                    let is_new = all.named.insert(NamedResource { kind: kind.clone(), name: value.clone() });
                    *all.counts.entry(kind.clone()).or_default() += u64::from(is_new);
                }
                _ => return Err(format!("{kind} has both a number and names: give a name to each one")),
            }
        }
        Ok(all)
    }

    /// Returns a warning for each kind of GPU whose numbers look like indexes, and are read as counts.
    pub fn warnings(pairs: &[(String, String)]) -> Vec<String> {
        let kinds = BTreeSet::from_iter(pairs.iter().map(|(kind, _)| kind));
        let is_misread =
            |kind: &&String| is_gpu(kind) && !kind.contains('/') && has_several_numbers(pairs, kind);
        let warning = |kind| {
            format!(
                "{kind} has several numbers, of which the last is the count of GPUs, and tasks get no devices: name each GPU by its \
                 UUID, or by its index with the vendor, as in amd.com/gpu=0"
            )
        };
        kinds.into_iter().filter(is_misread).map(warning).collect()
    }
}

fn has_several_numbers(pairs: &[(String, String)], kind: &str) -> bool {
    let numbers =
        pairs.iter().filter(|(own, _)| own == kind).filter_map(|(_, value)| value.parse::<u64>().ok());
    BTreeSet::from_iter(numbers).len() > 1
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

    #[test]
    fn several_numbers_are_indexes_only_with_a_vendor() {
        assert_eq!(declared("amd.com/gpu=0 amd.com/gpu=1"), Ok((vec![2], 2)));
        assert_eq!(declared("amd.com/gpu=4 amd.com/gpu=4"), Ok((vec![4], 0)));
        assert_eq!(declared("gpu=0 gpu=1"), Ok((vec![1], 0)));
        let warnings =
            |kind: &str| Declared::warnings(&["0", "1"].map(|value| (kind.into(), value.into()))).len();
        assert_eq!(["gpu", "AMD-GPU", "amd.com/gpu", "ssd"].map(warnings), [1, 1, 0, 0]);
    }
}
