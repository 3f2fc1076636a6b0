//! Standby: keeps the holder of the leases with the newest data of a volume, and chooses the node for its standby copy.
//!
//! Reads:   volumes with a standby copy or a failover, the services and tasks that use them, nodes.
//! Writes:  Volume.standby, except a new copy; the newest copy in a failback; Task.desired_state SHUTDOWN of tasks that run
//!          without a lease or were lost in a failover, and replacements in their slots.
//! Never:   takes the leases from a node that has not reported the end of its tasks: see [`crate::volume::standby::lease`].
//! Start:   [`Standbys::plan`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::container::MountKind;
use swarm_types::id::{NodeId, VolumeId};
use swarm_types::service::pre_deploy::Step;
use swarm_types::task::Task;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::resources::Resources;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::standby::Standby;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::evict;
use crate::store::{Event, Object, View};
use crate::task::rules::Unfit;
use crate::volume::control::users;
use crate::volume::standby::group::{self, Group};
use crate::volume::standby::{
    absence, active_users, change_holder, due_holder, edited, failback, failover, is_ready, longest_needed,
    name_of, obstacle, previous, restored, switchover,
};

/// The control loop. Few volumes have a standby copy, so it checks all of them after a change that may concern one.
#[derive(Debug, Clone, Default)]
pub struct Standbys {
    /// Volumes with a standby copy, or with a node that has not returned after a failover.
    volumes: BTreeSet<VolumeId>,
    is_dirty: bool,
}

impl ControlLoop for Standbys {
    fn restore(view: &View) -> Standbys {
        let volumes = view.volumes().filter(|volume| is_watched(volume)).map(|volume| volume.id).collect();
        Standbys { volumes, is_dirty: true }
    }

    fn observe(&mut self, event: &Event) {
        match event.latest() {
            Object::Volume(volume) => {
                self.volumes.extend(is_watched(volume).then_some(volume.id));
                self.is_dirty = true;
            }
            Object::Task(task) => {
                let spec = &task.spec;
                // Other tasks matter if they can use up a standby node.
                self.is_dirty |= spec.container.mounts.iter().any(|m| matches!(m.kind, MountKind::Volume(_)))
                    || spec.resources.reservations != Resources::default()
                    || !spec.host_ports.is_empty()
                    || !spec.generic.is_empty();
            }
            Object::Node(_) | Object::Service(_) | Object::Network(_) => self.is_dirty = true,
            Object::Cluster(_) | Object::Data(_) | Object::Stack(_) => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.volumes.retain(|id| plan.volume(id).is_some_and(|volume| is_watched(volume)));
        if !self.is_dirty || self.volumes.is_empty() {
            return Wake::Never;
        }
        for id in &self.volumes {
            if plan.is_full() {
                return Wake::Now;
            }
            let Some(known) = plan.volume(id) else { continue };
            let volume = updated(plan, known, ctx.now);
            plan.put_volume(volume.clone(), Reason::Standby);
            if !replace_tasks(plan, ctx, &volume) {
                return Wake::Now;
            }
        }
        for group in group::all(plan) {
            if plan.is_full() {
                return Wake::Now;
            }
            match failback::due(plan, &group) {
                Some(node) => fail_back(plan, ctx, &group, node),
                None => place(plan, &group),
            }
        }
        self.is_dirty = false;
        Wake::Never
    }
}

fn is_watched(volume: &Volume) -> bool {
    volume.standby.is_some() || volume.failovers.values().any(|failover| failover.kept_as.is_none())
}

/// Returns the volume with the state that follows from its tasks and services.
fn updated(view: &View, volume: &Volume, now: Timestamp) -> Volume {
    let users = users(view, name_of(volume));
    let mut changed = edited(volume, |standby| {
        if standby.longest.is_zero() {
            // Not when standby is turned on: a plan in flight may give the volume to another task before that is applied.
            let may_run = users.iter().filter(|task| !failover::is_superseded(volume, task));
            standby.unleased = may_run.map(|task| task.id).collect();
        }
        standby.unleased.retain(|id| users.iter().any(|task| task.id == *id));
        standby.longest = standby.longest.max(longest_needed(view, name_of(volume)));
        let holder = standby.holder;
        if let Some(copy) = &mut standby.copy {
            let is_away = !is_ready(view, &holder) || switchover::is_leaving(view, &holder);
            copy.is_current &= is_away && active_users(view, name_of(volume), &holder).is_empty();
        }
        let is_free = !restored::waits(view, volume)
            && (holder.is_empty()
                || (is_ready(view, &holder) && users.iter().all(|task| task.node != holder)));
        if let Some(node) = due_holder(view, volume).filter(|node| is_free && *node != holder) {
            change_holder(standby, node, now);
        }
        standby.absence = absence::updated(view, standby, now);
        if standby.node == standby.holder {
            (standby.node, standby.copy) = (NodeId::default(), None);
        }
    });
    // Such a volume is in no group, so `place` does not update these.
    if let Some(advice) = absence::lease_advice(view, &changed)
        && let Some(standby) = changed.standby.as_deref_mut()
    {
        (standby.error, standby.obstacle) = (advice.clone(), advice);
    }
    for (node, failover) in &mut changed.failovers {
        if view.node(node).is_none() {
            // Its data has left the cluster with it.
            failover.kept_as.get_or_insert_default();
        }
    }
    changed
}

/// True if a task that runs without a lease can be stopped for a successor. The others are left to end by themselves.
pub(crate) fn is_replaceable(task: &Task) -> bool {
    task.spec.restart.condition != RestartCondition::None
        && !task.spec.job
        && Step::of(&task.service).is_none()
}

/// Replaces the tasks that may not go on; returns false if the plan was full before the last.
fn replace_tasks(plan: &mut Plan, ctx: &mut Context<'_>, volume: &Volume) -> bool {
    for id in users(plan, name_of(volume)).iter().map(|task| task.id) {
        // Read again, because the replacement of another task may have changed it.
        let Some(task) = plan.task(&id).filter(|task| task.is_wanted()).cloned() else { continue };
        let is_unleased = volume.standby.as_ref().is_some_and(|standby| standby.unleased.contains(&id));
        let why = if failover::is_superseded(volume, &task) {
            Unfit::FailedOver
        } else if restored::waits(plan, volume) && !is_unleased {
            Unfit::Restored
        } else if is_unleased && is_replaceable(&task) {
            Unfit::NoLease
        } else {
            continue;
        };
        if plan.is_full() {
            return false;
        }
        evict(plan, ctx, &task, why);
    }
    true
}

/// Makes the data on `node` the newest again, and replaces the tasks that wait to start on the holder.
fn fail_back(plan: &mut Plan, ctx: &mut Context<'_>, group: &Group, node: NodeId) {
    for volume in &group.volumes {
        plan.put_volume(failback::returned_to(volume, node, ctx.now), Reason::Standby);
        for task in users(plan, name_of(volume)).iter().filter(|task| task.is_wanted()) {
            evict(plan, ctx, task, Unfit::VolumeMoves);
        }
    }
}

/// Sets the standby node of a group, and the reason why it gets no copy or no failover.
fn place(plan: &mut Plan, group: &Group) {
    let node = group.choose_node(plan);
    let is_drained = is_ready(plan, &group.holder) && switchover::is_drained(plan, &group.holder);
    let change_node = |standby: &mut Standby| {
        let is_other = standby.node != node;
        previous::change_node(standby, node);
        if is_other && is_drained && standby.copy.is_some() {
            standby.error = "the earlier copy on the new standby node has not caught up yet".into();
        }
    };
    let with_node = |volume: &Arc<Volume>| Arc::new(edited(volume, change_node));
    let group = Group { holder: group.holder, volumes: group.volumes.iter().map(with_node).collect() };
    let obstacle = obstacle::of(plan, &group).unwrap_or_default();
    let is_lost = !is_ready(plan, &group.holder);
    // While a switchover is held up, a standalone container can write on the drained node.
    let is_held_up = !is_lost && !switchover::needs_final_copy(plan, &group);
    // The copy has aged during the obstacle, so the tasks of a drained holder run until the next one.
    let awaits_copy = is_drained && obstacle.is_empty();
    for volume in &group.volumes {
        let with_obstacle = |standby: &mut Standby| {
            if let Some(copy) = standby.copy.as_mut().filter(|_| is_held_up) {
                copy.is_current = false;
            }
            // The error of a copy stays until the next one succeeds.
            if standby.error.is_empty()
                || (standby.error == standby.obstacle && !awaits_copy)
                || (is_lost && !obstacle.is_empty())
            {
                standby.error.clone_from(&obstacle);
            }
            standby.obstacle.clone_from(&obstacle);
        };
        plan.put_volume(edited(volume, with_obstacle), Reason::Standby);
    }
}

#[cfg(test)]
mod tests;
