//! Rebalancing moves only tasks that may move, takes at most one running task of a service away, and none of a service that
//! starts first. It moves no slot back to a node while nodes and specs stay the same.
//!
//! Intended exceptions:
//! - A plan cannot know the changes after the version that it was made from.
//! - A task that must leave its node, or that an update replaces, stops by the rules of those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_manager_core::slot::state::{Slot, key_of};
use swarm_manager_core::store::{Event, Object, View};
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::UpdateOrder;
use swarm_types::task::state::TaskState;

use crate::reach;

/// State of the invariant.
#[derive(Debug, Default)]
pub struct MovesAreSafe {
    /// Nodes that each slot was to leave since the last change.
    left: BTreeMap<(ServiceId, u64), BTreeSet<NodeId>>,
    /// Number of tasks that were stopped for a move.
    pub moved: u64,
}

fn runs(task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Running
}

impl MovesAreSafe {
    /// Checks an event. `view` is the store after its transaction; `is_current`: that is a plan which knew all before it.
    ///
    /// # Errors
    /// Names the move that should not have happened.
    pub fn check(&mut self, view: &View, event: &Event, is_current: bool) -> Result<(), String> {
        match (event.before(), event.now()) {
            (None, Some(Object::Task(task))) if task.origin.cause != Cause::Rebalanced => {
                self.left.remove(&(task.service, task.slot));
            }
            (None, Some(Object::Task(task))) if is_current => {
                let old = view.task(&task.relieves).ok_or("a move relieves no task")?;
                self.left.entry((task.service, task.slot)).or_default().insert(old.node);
                reach::met();
                if !view.service(&task.service).is_some_and(|service| may_move(service)) {
                    return Err(format!("{} may not be moved", task.name()));
                }
            }
            (Some(Object::Task(old)), Some(Object::Task(new)))
                if is_current
                    && runs(old)
                    && new.desired_state == TaskState::Shutdown
                    && old.status == new.status =>
            {
                return self.check_stop(view, old);
            }
            (Some(Object::Node(old)), Some(Object::Node(new)))
                if (&old.spec, &old.description, &old.status)
                    == (&new.spec, &new.description, &new.status) => {}
            (Some(Object::Service(old)), Some(Object::Service(new))) if old.spec == new.spec => {}
            _ if matches!(event.latest(), Object::Node(_) | Object::Service(_)) => self.left.clear(),
            _ => {}
        }
        Ok(())
    }

    fn check_stop(&mut self, view: &View, old: &Task) -> Result<(), String> {
        let slot = Slot::read(view, &old.service, key_of(old));
        let is_its_move =
            |task: &&Arc<Task>| task.relieves == old.id && task.origin.cause == Cause::Rebalanced;
        let Some((new, service)) = slot.wanted().find(is_its_move).zip(view.service(&old.service)) else {
            return Ok(());
        };
        reach::met();
        self.moved += 1;
        if self.left.get(&(old.service, old.slot)).is_some_and(|nodes| nodes.contains(&new.node)) {
            return Err(format!("{} is moved back to {}", old.name(), new.node));
        }
        let running: BTreeSet<u64> =
            view.tasks_of_service(&old.service).filter(|task| runs(task)).map(|task| task.slot).collect();
        let lacks_one = service.spec.mode == Mode::Replicated { replicas: running.len() as u64 + 1 };
        if runs(new)
            || (lacks_one && service.spec.update.order == UpdateOrder::StopFirst && may_move(service))
        {
            return Ok(());
        }
        Err(format!("{} stops for a move, and only {} tasks run", old.name(), running.len()))
    }
}

fn may_move(service: &Service) -> bool {
    let (spec, state) = (&service.spec, service.update_state());
    let least = if spec.update.order == UpdateOrder::StartFirst { 1 } else { 2 };
    matches!(spec.mode, Mode::Replicated { replicas } if replicas >= least)
        && matches!(state, None | Some(UpdateState::Completed | UpdateState::RollbackCompleted))
        && spec.task.container.mounts.is_empty()
        && !crate::sim::containers::declares_volume(&spec.task.container.image)
        && spec.task.host_ports.is_empty()
}
