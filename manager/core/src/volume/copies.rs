//! Copies: records which node has the newest data of each volume.
//!
//! Reads:   tasks of replicated services and jobs that started with writable volumes.
//! Writes:  Volume.copies; Task.desired_state SHUTDOWN of tasks whose volume is being moved, and replacements in their
//!          slots.
//! Never:   decides where a task starts; touches data.
//! Start:   [`Copies::plan`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::container::{MountKind, VolumeMount};
use swarm_types::id::{NodeId, TaskId, VolumeId};
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::{Volume, VolumeCopy};

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::node::absence::has_left;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::evict;
use crate::store::{Event, Object, View};
use crate::task::rules::Unfit;
use crate::volume::control::undefined;
use crate::volume::left::drop_lost;
use crate::volume::standby::failover::is_superseded;

/// The control loop. Keeps only the objects to check next.
#[derive(Debug, Clone, Default)]
pub struct Copies {
    /// Changed tasks that use volumes.
    dirty: BTreeSet<TaskId>,
    /// New volumes, and volumes whose move has begun or ended.
    dirty_volumes: BTreeSet<VolumeId>,
}

impl ControlLoop for Copies {
    fn restore(view: &View) -> Copies {
        let mut this = Copies::default();
        view.tasks().for_each(|task| this.notice(task));
        this
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Created(Object::Task(task)) | Event::Updated { new: Object::Task(task), .. } => {
                self.notice(task);
            }
            Event::Deleted(Object::Task(task)) => {
                self.dirty.remove(&task.id);
            }
            Event::Created(Object::Volume(volume)) => {
                self.dirty_volumes.insert(volume.id);
            }
            Event::Updated { old: Object::Volume(old), new: Object::Volume(new) }
                if old.moving != new.moving =>
            {
                self.dirty_volumes.insert(new.id);
            }
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        for id in std::mem::take(&mut self.dirty_volumes) {
            let Some(volume) = plan.volume(&id) else { continue };
            for node in
                volume.nodes.iter().chain(volume.moving.iter().flat_map(|moving| [&moving.from, &moving.to]))
            {
                plan.tasks_on_node(node).for_each(|task| self.notice(task));
            }
        }
        while let Some(id) = self.dirty.first().copied() {
            if plan.is_full() {
                return Wake::Now;
            }
            self.dirty.pop_first();
            if let Some(task) = plan.task(&id).cloned() {
                look_at(plan, ctx, &task);
            }
        }
        Wake::Never
    }
}

impl Copies {
    fn notice(&mut self, task: &Task) {
        let has_volumes = task.spec.container.mounts.iter().any(|m| matches!(m.kind, MountKind::Volume(_)));
        if has_volumes && !task.node.is_empty() {
            self.dirty.insert(task.id);
        }
    }
}

fn look_at(plan: &mut Plan, ctx: &mut Context<'_>, task: &Arc<Task>) {
    for wanted in volumes(&task.spec, Owner::of(task)) {
        let known = plan.volume_by_name(&wanted.name).cloned();
        let moves = known.as_ref().and_then(|volume| volume.moving);
        if moves.is_some_and(|moving| moving.stops_on(&task.node)) && task.is_wanted() && task.is_live() {
            evict(plan, ctx, task, Unfit::VolumeMoves);
            return;
        }
        if task.slot != 0
            && !wanted.read_only
            && let Some(started_at) = task.started_at()
        {
            note(plan, task, started_at, &wanted.name, &wanted.mount, known);
        }
    }
}

/// Records that a task ran with a volume.
fn note(
    plan: &mut Plan,
    task: &Task,
    started_at: Timestamp,
    name: &str,
    mount: &VolumeMount,
    known: Option<Arc<Volume>>,
) {
    let is_known = known.is_some();
    let volume = match known {
        Some(volume) => Arc::unwrap_or_clone(volume),
        // An earlier release placed the task without creating an object for the volume of its slot.
        None if task.is_live() && mount.options.is_empty() => undefined(plan, name, mount),
        None => return,
    };
    // Its node may report its start only after the failover, which would make the data of that node the newest again.
    if is_superseded(&volume, task) {
        return;
    }
    // A task that ended before this volume was created used an earlier volume of the same name.
    let had_another = is_known && volume.meta.created_at > started_at && !task.is_live();
    if volume.spec.is_shared()
        || had_another && volume.copies.get(&task.node).is_none_or(|c| c.task != task.id)
    {
        return;
    }
    let node = plan.node(&task.node);
    let is_outdated =
        |(newest, copy): (NodeId, &VolumeCopy)| newest != task.node && copy.started_at >= started_at;
    // The removal of a node records when the tasks that were still there used their data last.
    let is_closed = |copy: &VolumeCopy| copy.task == task.id && !copy.ended_at.is_zero();
    if node.is_none_or(|node| has_left(node))
        && (volume.newest().is_some_and(is_outdated) || volume.copies.get(&task.node).is_some_and(is_closed))
    {
        // An older copy is lost with its node.
        return;
    }
    if let Some(copy) = newer(volume.copies.get(&task.node), task, started_at, node.map(|node| &**node)) {
        let mut volume = volume;
        volume.copies.insert(task.node, copy);
        volume.nodes.insert(task.node);
        drop_lost(plan, &mut volume);
        plan.put_volume(volume, Reason::VolumeUsed);
    }
}

/// Returns the new record of the copy on the task's node; none if `task` does not change it.
fn newer(
    copy: Option<&VolumeCopy>,
    task: &Task,
    started_at: Timestamp,
    node: Option<&Node>,
) -> Option<VolumeCopy> {
    let ended_at = if task.is_live() { Timestamp::ZERO } else { ended(copy, task, started_at, node) };
    let now = VolumeCopy { task: task.id, started_at, ended_at };
    match copy {
        Some(copy) if *copy == now => None,
        Some(copy) if copy.task == task.id => Some(VolumeCopy { started_at: copy.started_at, ..now }),
        Some(copy) if copy.started_at >= now.started_at => None,
        _ => Some(now),
    }
}

/// Returns the last time at which an ended task could write. A node that was lost has not reported the end.
fn ended(copy: Option<&VolumeCopy>, task: &Task, started_at: Timestamp, node: Option<&Node>) -> Timestamp {
    let status = &task.status;
    if status.state == TaskState::Orphaned {
        let known = copy.filter(|copy| copy.task == task.id && !copy.ended_at.is_zero());
        let lost = node.filter(|node| node.status.state == NodeState::Down).map(|node| node.status.since);
        return known.map(|copy| copy.ended_at).or(lost).unwrap_or(status.applied_at);
    }
    // The clock of the node may be wrong.
    if (started_at..=status.applied_at).contains(&status.at) { status.at } else { status.applied_at }
}

#[cfg(test)]
mod tests;
