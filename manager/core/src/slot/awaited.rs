//! Awaited: the ports on which a new task must listen, because the task that it replaces has.
//!
//! Reads:   a service, its tasks.
//! Writes:  nothing; the caller stores the result in `Task.awaited`.
//! Never:   delays a task where that saves nothing; decides when it listens, which `worker/core/src/serving.rs` does.
//! Start:   [`by_successor`].

use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::listening::AwaitedPorts;
use swarm_types::task::policy::{FailureAction, UpdateOrder};

use crate::reason::Reason;
use crate::slot::state::key_of;
use crate::store::View;
use crate::task::rules::policy;

/// Returns the ports for a task that replaces `old` for this reason.
pub(crate) fn by_successor(
    view: &View,
    service: &Service,
    old: &Task,
    why: Reason,
) -> Option<Box<AwaitedPorts>> {
    if is_worker(old) {
        return Some(Box::default());
    }
    let is_update = why == Reason::SpecChanged;
    let is_move =
        matches!(why, Reason::NodeDrained | Reason::NodeUnfit | Reason::NodeShutDown | Reason::Rebalancing);
    // Otherwise the restart of a task that has never listened would count as the repair of its slot.
    let inherited = old.awaited.clone().filter(|_| old.status.running_since.is_zero());
    let observed = || {
        let ports = old.status.listening().filter(|_| is_update || is_move)?.ports.clone();
        Some(Box::new(AwaitedPorts { ports, is_required: false }))
    };
    let mut awaited = inherited.or_else(observed).filter(|awaited| !awaited.ports.is_empty())?;
    awaited.is_required |= is_update;
    (!old.spec.job && saves_something(view, service, old, is_update)).then_some(awaited)
}

/// True if a task has passed its health check, and has never listened on a port that its image exposes. One that has not run
/// passes on what it was told.
fn is_worker(task: &Task) -> bool {
    if task.status.running_since.is_zero() {
        return task.follows_worker();
    }
    let Some(container) = &task.status.container else { return false };
    let is_silent = container.listening.as_ref().is_some_and(|listening| listening.ports.is_empty());
    container.health.is_some() && !container.exposed.is_empty() && is_silent
}

/// True if the wait keeps an old task or a later batch serving, or can end in an automatic rollback.
fn saves_something(view: &View, service: &Service, old: &Task, is_update: bool) -> bool {
    let policy = policy(service);
    let holder = view.task(&old.relieves).filter(|holder| holder.is_up()).map_or(old, |holder| holder);
    let keeps_old_task = policy.order == UpdateOrder::StartFirst && holder.is_up();
    let may_roll_back =
        is_update && policy.failure_action == FailureAction::Rollback && service.proven_spec().is_some();
    // The rest of the batch stops together with `old`.
    let batch = if is_update && old.is_up() { policy.parallelism } else { 1 };
    let has_later_batch = || {
        let tasks = view.tasks_of_service(&service.id);
        let mut others = tasks.filter(|task| key_of(task) != key_of(old) && task.accepts_connections());
        let rest = usize::try_from(batch).ok().and_then(|batch| batch.checked_sub(1));
        rest.is_some_and(|rest| others.nth(rest).is_some())
    };
    keeps_old_task || may_roll_back || has_later_batch()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use swarm_types::id::ServiceId;
    use swarm_types::node::Availability;
    use swarm_types::service::ServiceSpec;
    use swarm_types::task::listening::{Listening, Route};
    use swarm_types::task::state::TaskState;
    use swarm_types::testing;

    use super::*;
    use crate::control;
    use crate::testbed::Testbed;

    /// Returns a service whose tasks run on `w1`, and have listened or not.
    fn web(replicas: u64, is_open: bool, edit: impl FnOnce(&mut ServiceSpec)) -> (Testbed, ServiceId) {
        let mut spec = testing::service("web").replicas(replicas).image("old").build();
        edit(&mut spec);
        let mut world = Testbed::new(&["w1"]);
        let id = world.service(spec);
        world.settle(Duration::from_secs(60));
        let mut listening = Listening { is_open, ..Listening::default() };
        listening.ports.extend(is_open.then(|| Route::Domain("a.example".into())), []);
        for task in world.view().tasks() {
            let mut task = Task::clone(task);
            task.status.container.get_or_insert_default().listening = Some(Box::new(listening.clone()));
            world.change(|draft| assert!(draft.put_task(task)));
        }
        world.node(testing::node("w2"));
        (world, id)
    }

    fn release(world: &mut Testbed, id: &ServiceId) {
        let old = world.view().service(id).unwrap().clone();
        let mut spec = old.spec.clone();
        Arc::make_mut(&mut spec.task).container.image = "new".into();
        world.change(|draft| control::service::update(draft, id, old.meta.version, spec).unwrap());
    }

    /// Returns a task that has not run yet, and `is_required` of its ports.
    fn next(world: &mut Testbed) -> (Arc<Task>, Option<bool>) {
        world.passes();
        let view = world.view();
        let task =
            view.tasks().find(|task| task.is_wanted() && task.status.state < TaskState::Running).unwrap();
        (task.clone(), task.awaited.as_ref().map(|awaited| awaited.is_required))
    }

    #[test]
    fn an_update_awaits_the_ports_of_the_predecessor_where_that_saves_something() {
        let of_update = |replicas, is_open, edit: fn(&mut ServiceSpec)| {
            let (mut world, id) = web(replicas, is_open, edit);
            release(&mut world, &id);
            next(&mut world).1
        };
        assert_eq!(of_update(2, true, |_| ()), Some(true));
        assert_eq!(of_update(1, true, |spec| spec.update.order = UpdateOrder::StartFirst), Some(true));
        assert_eq!(
            of_update(1, true, |spec| spec.update.failure_action = FailureAction::Rollback),
            Some(true)
        );
        assert_eq!(of_update(2, false, |_| ()), None);
        assert_eq!(of_update(1, true, |_| ()), None);
        assert_eq!(of_update(2, true, |spec| spec.update.parallelism = 2), None);
        assert_eq!(of_update(2, true, |spec| spec.update.parallelism = 0), None);
    }

    #[test]
    fn the_successors_of_a_healthy_task_that_has_never_listened_await_no_port() {
        for (is_open, exposed, is_worker) in
            [(false, vec![3000], true), (true, vec![3000], false), (false, vec![], false)]
        {
            let (mut world, id) = web(1, is_open, |_| ());
            let mut old = Task::clone(world.view().tasks().next().unwrap());
            let container = old.status.container.get_or_insert_default();
            (container.health, container.exposed) = (Some(Default::default()), exposed);
            world.change(|draft| assert!(draft.put_task(old)));
            release(&mut world, &id);
            assert_eq!(next(&mut world).0.follows_worker(), is_worker);
            while next(&mut world).0.desired_state != TaskState::Running {
                world.agents();
            }
            let (first, _) = next(&mut world);
            world.set_task(&first, TaskState::Failed);
            assert_eq!(next(&mut world).0.follows_worker(), is_worker, "its restart");
        }
    }

    #[test]
    fn the_restart_of_a_task_that_has_never_listened_awaits_the_same_ports() {
        let (mut world, id) = web(2, true, |_| ());
        release(&mut world, &id);
        while next(&mut world).0.desired_state != TaskState::Running {
            world.agents();
        }
        let (first, _) = next(&mut world);
        world.set_task(&first, TaskState::Failed);
        let (second, is_required) = next(&mut world);
        assert_eq!((second.slot, is_required), (first.slot, Some(true)));
        assert_ne!(second.id, first.id);
    }

    #[test]
    fn a_drain_awaits_the_ports_without_requiring_them_and_a_crash_does_not() {
        let (mut world, _) = web(2, true, |_| ());
        let mut crashed = world.clone();
        world.edit_node("w1", |node| node.spec.availability = Availability::Drain);
        assert_eq!(next(&mut world).1, Some(false));
        let task = crashed.view().tasks().next().unwrap().clone();
        crashed.set_task(&task, TaskState::Failed);
        assert_eq!(next(&mut crashed).1, None);
    }
}
