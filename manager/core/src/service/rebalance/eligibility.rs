//! Eligibility: whether the tasks of a service may be moved.
//!
//! Reads:   a service, its volumes, its tasks and their nodes.
//! Writes:  nothing.
//! Never:   looks at the numbers of tasks on nodes.
//! Start:   [`obstacle`], [`steady_from`].

use swarm_types::container::{ContainerNetwork, Mount, MountKind};
use swarm_types::id::TaskId;
use swarm_types::node::NodeState;
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::task::policy::{RestartCondition, UpdateOrder};
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_types::volume::is_shared;

use crate::node::absence::is_lost;
use crate::slot::state::is_move;
use crate::store::View;
use crate::task::dirty::is_dirty;
use crate::task::rules::unfit;
use crate::volume::anonymous;

/// Returns why no task of the service may be moved; none if one may.
pub(super) fn obstacle(view: &View, service: &Service) -> Option<&'static str> {
    let (spec, task) = (&service.spec, &service.spec.task);
    let Mode::Replicated { replicas } = spec.mode else { return Some("it is not a replicated service") };
    let state = service.update_state();
    let is_updating = matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted));
    if task.container.mounts.iter().any(|mount| is_local(view, mount)) {
        Some("it has a local volume or a bind mount")
    } else if !task.host_ports.is_empty() || task.container.network == ContainerNetwork::Host {
        Some("it uses ports of its hosts")
    } else if task.restart.condition == RestartCondition::None || task.restart.is_periodic() {
        Some("its restart policy does not replace a task immediately")
    } else if service.is_paused() {
        Some("its update is paused")
    } else if is_updating || service.has_open_release() {
        Some("it is being updated")
    } else if replicas == 1 && spec.update.order == UpdateOrder::StopFirst {
        Some("its only replica would stop first; `--update-order start-first` allows the move")
    } else {
        let mut tasks = view
            .tasks_of_service(&service.id)
            .filter(|task| task.is_wanted() && task.status.state == TaskState::Running);
        tasks.find_map(|task| anonymous::risk(task))
    }
}

fn is_local(view: &View, mount: &Mount) -> bool {
    match &mount.kind {
        MountKind::Bind { .. } => true,
        MountKind::Tmpfs { .. } => false,
        MountKind::Volume(volume) => match view.volume_by_name(&mount.source) {
            Some(known) => !known.spec.is_shared(),
            None => !is_shared(&volume.options),
        },
    }
}

/// Returns the time from which the service can spare a task: each has passed the monitoring period, and the update delay
/// after the last move is over. None unless each slot has exactly one task besides `reliever`, which runs and can stay.
pub(super) fn steady_from(view: &View, service: &Service, reliever: Option<TaskId>) -> Option<Timestamp> {
    let policy = &service.spec.update;
    let (mut from, mut slot, mut replicas) = (Timestamp::ZERO, 0, 0);
    for task in
        view.tasks_of_service(&service.id).filter(|task| task.is_wanted() && Some(task.id) != reliever)
    {
        let node = view.node(&task.node).filter(|node| node.status.state == NodeState::Ready)?;
        let stays = !is_lost(task) && unfit(task, Some(node)).is_none() && !is_dirty(view, task, service);
        if task.status.state != TaskState::Running || !stays || task.slot == slot {
            return None;
        }
        let pause = if is_move(task) { policy.watch().max(policy.delay) } else { policy.watch() };
        from = from.max(task.status.running_since.plus(pause));
        (slot, replicas) = (task.slot, replicas + 1);
    }
    (service.spec.mode == Mode::Replicated { replicas }).then_some(from)
}
