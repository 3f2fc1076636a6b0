//! What the record of a stack keeps of its files, and the variables that have gone missing since.

use swarm_types::stack::Declarations;

use super::Cluster;
use crate::specs::{External, StackSpec};
use crate::variable::Unset;

/// Returns the declarations after a deploy. A variable that these files do not use stays on record for other files of the stack.
pub(super) fn of(stack: &StackSpec, cluster: &Cluster) -> Declarations {
    let earlier = cluster.record.iter().flat_map(|record| &record.declared.variables);
    let mut declared = Declarations {
        variables: earlier.chain(&stack.variables.set).cloned().collect(),
        external_networks: stack.unused_networks.clone(),
        ..Declarations::default()
    };
    declared.variables.retain(|name| !stack.variables.empty.contains(name));
    for external in stack.external.iter().cloned() {
        match external {
            External::Network(name) => declared.external_networks.insert(name),
            External::Data(kind, name) => declared.external_data.insert((kind, name)),
            // Volumes are never removed with a stack.
            External::Volume(_) => continue,
        };
    }
    declared
}

/// Returns a refusal for each variable that must not become empty unnoticed.
pub(super) fn missing_variables(stack: &StackSpec, cluster: &Cluster) -> Vec<String> {
    let was_set =
        |name: &String| cluster.record.as_ref().is_some_and(|one| one.declared.variables.contains(name));
    let refusal = |(name, Unset { position, part }): (&String, &Unset)| {
        let cause = match part {
            Some(part) => format!("is part of {}", part.as_str()),
            None => was_set(name).then_some("had a value at an earlier deploy")?.to_owned(),
        };
        Some(format!(
            "{position}: the variable {name} is not set, but {cause}: set it in the environment or in .env. For an empty \
             value, set `{name}=` or write ${{{name}:-}}"
        ))
    };
    stack.variables.unset.iter().filter_map(refusal).collect()
}
