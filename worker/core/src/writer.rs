//! Writer: the earlier task that has to end before another one of this node may write to the same volume, or use
//! the same named resource.
//!
//! Reads:   the tasks of this node, their mounts and their named resources.
//! Writes:  nothing.
//! Never:   delays tasks that share a volume on purpose.
//! Start:   [`earlier`].
//!
//! Managers order the tasks of one slot. They do not order a service and one that was removed, a slot and one that was
//! scaled away, or the two tasks of a slot whose node was cut off. Containers also end later than the managers allow for.
//! So the node decides last. The rule is in `docs/contributing/task-model.md`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use swarm_types::container::{Mount, MountKind};
use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::entry::Entry;
use crate::step::Op;
use crate::template::{NodeFacts, expand};

/// Returns why `op` of a task has to wait for an earlier task, as text for users; none if it may begin.
pub(crate) fn earlier(tasks: &BTreeMap<TaskId, Entry>, id: TaskId, op: Op) -> Option<String> {
    let new = tasks.get(&id).map(|entry| &*entry.task)?;
    if let Some(why) = (op == Op::Start).then(|| holder(tasks, new)).flatten() {
        return Some(why);
    }
    let is_writer = new.spec.container.mounts.iter().any(is_writable);
    if !is_writer || !matches!(op, Op::Prepare | Op::Start) {
        return None;
    }
    let others = tasks.values().filter(|other| other.task.id != id && !other.is_stopped());
    others.filter(|old| goes_first(old, new)).find_map(|old| {
        if old.leftover {
            // Its mounts are unknown.
            let is_due = op == Op::Start && new.spec.container.mounts.iter().any(is_named_volume);
            let task = old.task.id.short();
            return is_due
                .then(|| format!("waiting for unknown task {task} to stop: it may write to the volume"));
        }
        let place = shared(new, &old.task)?;
        // The image is fetched meanwhile, unless the volume is to be created again, which the preparation does.
        let is_due = op == Op::Start || place.is_new;
        (is_due && !runs_beside(tasks, new, &old.task)).then(|| {
            let (name, task) = (old.task.name(), old.task.id.short());
            format!("waiting for task {name} ({task}) to stop: it is still writing to {}", place.name)
        })
    })
}

/// Returns why a task has to wait for another one whose program may still use one of its named resources.
fn holder(tasks: &BTreeMap<TaskId, Entry>, new: &Task) -> Option<String> {
    let first = new.named_resources.first()?;
    let is_due = new.desired_state == TaskState::Running;
    // A program that is not healthy yet counts as prepared after a restart of the daemon.
    let may_run = |old: &Entry| {
        old.facts.must_stop(&old.task) || (is_due && old.task.status.state >= TaskState::Starting)
    };
    let mut others = tasks.values().filter(|old| old.task.id != new.id && !old.is_stopped() && may_run(old));
    others.find_map(|old| {
        let task = old.task.id.short();
        if old.leftover {
            return Some(format!("waiting for unknown task {task} to stop: it may use the {}", first.kind));
        }
        let shared = new.named_resources.iter().find(|one| old.task.named_resources.contains(one))?;
        let name = old.task.name();
        Some(format!(
            "waiting for task {name} ({task}) to stop: it still has {} {}",
            shared.kind, shared.name
        ))
    })
}

/// True if the old task must end, or is the one that the new task replaces only if it has ended: the node was cut off or
/// suspended, and the managers are about to keep the old one. An update that starts the new task first changes the spec.
fn goes_first(old: &Entry, new: &Task) -> bool {
    old.facts.must_stop(&old.task)
        || (new.relieves == old.task.id && new.template().matches(old.task.template()))
}

/// True if the service of the old task has another task here that is to run with the same volume, in another slot than
/// the new one: its tasks share the volume with others on purpose.
fn runs_beside(tasks: &BTreeMap<TaskId, Entry>, new: &Task, old: &Task) -> bool {
    let is_of_slot = |task: &Task| task.service == new.service && task.slot == new.slot;
    let is_beside = |other: &Entry| {
        let task = &*other.task;
        let is_to_run = task.is_live() && !other.facts.must_stop(task);
        is_to_run && task.service == old.service && !is_of_slot(task) && shared(new, task).is_some()
    };
    !is_of_slot(old) && tasks.values().any(is_beside)
}

/// Place to which two tasks write.
struct Place {
    /// `volume NAME` or `folder PATH`.
    name: String,
    /// True if the volume was removed and created again after the old task had got it.
    is_new: bool,
}

fn shared(new: &Task, old: &Task) -> Option<Place> {
    let source = |mount: &Mount, task: &Task| -> Option<String> {
        // All tasks have the same node, whatever its name.
        let source = expand(&mount.source, task, &NodeFacts::default()).map(Cow::into_owned).ok()?;
        Some(source).filter(|source| is_writable(mount) && !source.is_empty())
    };
    let is_again = new.service_annotations.name == old.service_annotations.name;
    let both = |mine: &Mount, theirs: &Mount| {
        let is_new = match (&mine.kind, &theirs.kind) {
            (MountKind::Volume(mine), MountKind::Volume(theirs)) => {
                theirs.generation > 0 && mine.generation > theirs.generation
            }
            // Unrelated services mount the same folders of the system, such as `/run`.
            (MountKind::Bind { .. }, MountKind::Bind { .. }) if is_again => false,
            _ => return None,
        };
        let kind = if matches!(mine.kind, MountKind::Bind { .. }) { "folder" } else { "volume" };
        let name = source(mine, new).filter(|name| source(theirs, old).as_ref() == Some(name))?;
        Some(Place { name: format!("{kind} {name}"), is_new })
    };
    let (new_mounts, old_mounts) = (&new.spec.container.mounts, &old.spec.container.mounts);
    new_mounts.iter().find_map(|mine| old_mounts.iter().find_map(|theirs| both(mine, theirs)))
}

fn is_writable(mount: &Mount) -> bool {
    !mount.read_only && matches!(mount.kind, MountKind::Volume(_) | MountKind::Bind { .. })
}

fn is_named_volume(mount: &Mount) -> bool {
    is_writable(mount) && matches!(mount.kind, MountKind::Volume(_)) && !mount.source.is_empty()
}

#[cfg(test)]
mod tests;
