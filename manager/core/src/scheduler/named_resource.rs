//! Named resources: which of a node's GPUs, or other single resources, a task gets.
//!
//! Reads:   a node, and its tasks.
//! Writes:  nothing; the scheduler stores the result in the task.
//! Never:   chooses a resource that another task has, except the one that stops before this task starts.
//! Start:   [`choose`].
//!
//! The filter only counts. That is enough, because a task has at most as many names as it reserves.

use std::collections::BTreeSet;

use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::task::generic::NamedResource;

use crate::store::View;

/// Returns the resources for a task that has passed the filters on its node. Free ones come before those of `predecessor`.
pub(super) fn choose(view: &View, task: &Task, predecessor: TaskId) -> Vec<NamedResource> {
    if task.spec.generic.is_empty() {
        return Vec::new();
    }
    let Some(node) = view.node(&task.node) else { return Vec::new() };
    let (mut taken, mut inherited) = (BTreeSet::new(), BTreeSet::new());
    for other in view.tasks_on_node(&task.node).filter(|other| other.status.state.consumes_resources()) {
        let names = if other.id == predecessor { &mut inherited } else { &mut taken };
        names.extend(&other.named_resources);
    }
    let mut usable =
        Vec::from_iter(node.description.named_resources.iter().filter(|one| !taken.contains(one)));
    usable.sort_by_key(|one| inherited.contains(one));
    let chosen = task.spec.generic.iter().flat_map(|(kind, number)| {
        usable
            .iter()
            .filter(move |one| one.kind == *kind)
            .take(usize::try_from(*number).unwrap_or(usize::MAX))
    });
    chosen.map(|one| NamedResource::clone(one)).collect()
}
