//! Volume event: the changes of tasks, services and nodes after which tasks with volumes are placed again.
//!
//! Reads:   an event.
//! Writes:  nothing.
//! Never:   reads the store.
//! Start:   [`concerns_volumes`].

use swarm_types::container::{Mount, MountKind};
use swarm_types::task::TaskSpec;
use swarm_types::volume::directory::may_hold_data;

use crate::store::{Event, Object};

pub(super) fn concerns_volumes(event: &Event) -> bool {
    changes_use_of_volumes(event)
        || changes_mounts(event)
        || changes_reachability(event)
        || changes_directories(event)
}

/// True if the nodes with the files of a bind mount may be others now.
fn changes_directories(event: &Event) -> bool {
    match (event.before(), event.now()) {
        (Some(Object::Cluster(old)), Some(Object::Cluster(new))) => old.directories != new.directories,
        (Some(Object::Node(old)), Some(Object::Node(new))) => old.directories != new.directories,
        (Some(Object::Service(old)), Some(Object::Service(new))) => old.spec.mode != new.spec.mode,
        _ => matches!(event.latest(), Object::Node(_)),
    }
}

/// True if a task has started or ceased to use volumes on a node: a new volume may get another location now.
fn changes_use_of_volumes(event: &Event) -> bool {
    let uses = |object: Option<&Object>| match object {
        Some(Object::Task(task)) => {
            !task.node.is_empty() && task.is_wanted() && task.is_live() && has_volumes(&task.spec)
        }
        _ => false,
    };
    uses(event.before()) != uses(event.now())
}

/// True if a service has other volumes than before: one that waits for its data keeps caches from starting without it.
fn changes_mounts(event: &Event) -> bool {
    let volumes = |object: Option<&Object>| -> Vec<Mount> {
        let Some(Object::Service(service)) = object else { return Vec::new() };
        let mounts = service.spec.task.container.mounts.iter();
        mounts.filter(|mount| matches!(mount.kind, MountKind::Volume(_))).cloned().collect()
    };
    volumes(event.before()) != volumes(event.now())
}

/// True if a node went down or is back, which changes the reason of tasks that wait for its data.
fn changes_reachability(event: &Event) -> bool {
    matches!(event, Event::Updated { old: Object::Node(old), new: Object::Node(new) } if old.status != new.status)
}

pub(super) fn has_data(spec: &TaskSpec) -> bool {
    has_volumes(spec) || spec.container.mounts.iter().any(may_hold_data)
}

fn has_volumes(spec: &TaskSpec) -> bool {
    spec.container.mounts.iter().any(|mount| matches!(mount.kind, MountKind::Volume(_)))
}
