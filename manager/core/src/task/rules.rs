//! Rules: whether a task may stay on its node, and whether it is replaced after it has ended.
//!
//! Reads:   one task, its node, its service.
//! Writes:  nothing.
//! Never:   looks at other tasks.
//! Start:   [`unfit`], [`decide`].

use std::fmt;
use std::time::Duration;

use swarm_types::defaults::BACKOFF_RESET;
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::{RestartCondition, RestartPolicy, UpdateOrder, UpdatePolicy};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Attempt, Task, TaskSpec};
use swarm_types::time::{Timestamp, doubled};

use crate::node::absence::{NODE_DOWN, SHUTTING_DOWN, has_left};
use crate::reason::Reason;
use crate::store::View;

/// Reason why a task may not stay on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unfit {
    /// The node was removed from the cluster.
    Removed,
    /// Neither the node's daemon nor its host answers, or its daemon has been away for too long.
    Down,
    /// The node has left the cluster, and stops its containers.
    Left,
    /// The host of the node shuts down or reboots.
    ShuttingDown,
    /// The node is drained.
    Drained,
    /// The node does not satisfy the task's constraints (any more).
    Constraints,
    /// The node has been upgraded from a release that could not open a restricted port of the task.
    ClosedPort,
    /// The node has less than its tasks reserve.
    Resources,
    /// The data of a volume of the task is being moved to another node.
    VolumeMoves,
    /// The task runs without a lease, and one of its volumes has got a standby copy.
    NoLease,
    /// The node was lost, and the standby copy of a volume of the task has taken the place of its data.
    FailedOver,
    /// The cluster was restored, and the task gets no lease until a user has chosen the data of its volume.
    Restored,
}

impl fmt::Display for Unfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unfit::Removed => "node was removed from the cluster",
            Unfit::Down => NODE_DOWN,
            Unfit::Left => "node left the cluster",
            Unfit::ShuttingDown => SHUTTING_DOWN,
            Unfit::Drained => "node is drained",
            Unfit::Constraints => "assigned node no longer meets constraints",
            Unfit::ClosedPort => "an older swarmd could not open its port",
            Unfit::Resources => "assigned node no longer has the reserved resources",
            Unfit::VolumeMoves => "its volume is being moved, saved or restored",
            Unfit::NoLease => "its volume now has a standby copy, so it needs a lease",
            Unfit::FailedOver => "node was lost, and its volume has failed over to the standby copy",
            Unfit::Restored => {
                "the cluster was restored, and its volume may have failed over since the backup"
            }
        })
    }
}

impl Unfit {
    /// Returns the matching reason for the plan.
    pub(crate) fn reason(self) -> Reason {
        match self {
            Unfit::Removed => Reason::NodeGone,
            Unfit::Down | Unfit::Left | Unfit::FailedOver => Reason::NodeDown,
            Unfit::NoLease | Unfit::Restored => Reason::NeedsLease,
            Unfit::ShuttingDown => Reason::NodeShutDown,
            Unfit::Drained => Reason::NodeDrained,
            Unfit::Constraints | Unfit::ClosedPort | Unfit::Resources => Reason::NodeUnfit,
            Unfit::VolumeMoves => Reason::VolumeMoves,
        }
    }
}

/// Returns the reason why a task must leave its node, regardless of other tasks. Tasks on a paused node, or on one that
/// is silent only for a moment, stay.
pub fn unfit(task: &Task, node: Option<&Node>) -> Option<Unfit> {
    let Some(node) = node else { return Some(Unfit::Removed) };
    if node.status.state == NodeState::Down {
        Some(if has_left(node) { Unfit::Left } else { Unfit::Down })
    } else if node.description.is_shutting_down {
        Some(Unfit::ShuttingDown)
    } else if node.spec.availability == Availability::Drain && !task.spec.container.is_web_interface() {
        Some(Unfit::Drained)
    } else if broken_constraint(&task.spec, node).is_some() {
        Some(Unfit::Constraints)
    } else if has_closed_port(task) {
        Some(Unfit::ClosedPort)
    } else {
        None
    }
}

/// Returns the first constraint of the spec that the node does not meet.
pub(crate) fn broken_constraint<'a>(spec: &'a TaskSpec, node: &Node) -> Option<&'a Constraint> {
    spec.placement.constraints.iter().find(|constraint| !constraint.matches(node))
}

/// True if the image of the spec exists for the platform of the node.
pub(crate) fn runs_on(spec: &TaskSpec, node: &Node) -> bool {
    let platforms = &spec.placement.platforms;
    platforms.is_empty() || platforms.iter().any(|platform| platform.runs_on(&node.description.platform))
}

/// True if the constraints and the platform fit. No other task can change that.
pub fn fits_forever(spec: &TaskSpec, node: &Node) -> bool {
    broken_constraint(spec, node).is_none() && runs_on(spec, node)
}

/// True if a task of a global service may start on the node. An existing one may stay longer: see [`unfit`].
pub fn belongs_on(service: &Service, node: &Node) -> bool {
    node.takes(&service.spec.task.container) && fits_forever(&service.spec.task, node)
}

/// True if a release without port sources has stored a restricted port of the task as port 0. An upgrade of the node does not
/// open it, so the task needs a replacement, if its restart policy allows one.
pub(crate) fn has_closed_port(task: &Task) -> bool {
    task.spec.host_ports.iter().any(|port| port.is_restricted)
        && task.spec.restart.condition != RestartCondition::None
        && task.status.container.iter().flat_map(|container| &container.ports).any(|port| port.target == 0)
}

/// Returns the update policy that applies now: a rollback has its own.
pub(crate) fn policy(service: &Service) -> &UpdatePolicy {
    match service.update_state() {
        Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused) => service.spec.rollback_policy(),
        _ => &service.spec.update,
    }
}

/// True if the service lets two tasks run in a slot for a moment during an update.
pub(crate) fn starts_first(view: &View, task: &Task) -> bool {
    view.service(&task.service).is_some_and(|service| policy(service).order == UpdateOrder::StartFirst)
}

/// Consequence of the end of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// No replacement.
    Never,
    /// A replacement that starts at this time, with this restart counter.
    At(Timestamp, Attempt),
}

/// Applies the restart policy to an ended task. The result depends on when the task ended, not on the
/// time of the call, so it never changes.
pub fn decide(task: &Task) -> Decision {
    let policy = &task.spec.restart;
    let again = match policy.condition {
        // A completed task of a job is not repeated.
        _ if task.spec.job && task.status.state == TaskState::Complete => false,
        RestartCondition::None => false,
        RestartCondition::OnFailure => task.status.state != TaskState::Complete,
        RestartCondition::Any => true,
    };
    if !again {
        return Decision::Never;
    }
    // The task may have been rejected before its start was due: the full delay still counts.
    let ended = task.status.applied_at.max(task.start_after);
    // The program did not fail: its node stopped it. That costs neither an attempt nor the delay.
    if task.status.state == TaskState::Shutdown {
        return Decision::At(ended, task.attempt);
    }
    let attempt = next_attempt(task.attempt, policy, ended);
    match policy.max_attempts {
        max if max > 0 && attempt.count > max => Decision::Never,
        _ => Decision::At(ended.plus(policy.delay), attempt),
    }
}

/// True if the task has done its work: its program ended with exit code 0, and the restart policy does not repeat it.
pub fn has_succeeded(task: &Task) -> bool {
    task.status.state == TaskState::Complete && decide(task) == Decision::Never
}

/// True if the task waits for the delay of a [periodic](RestartPolicy::is_periodic) policy, not only for its predecessor to stop.
pub fn waits_for_period(task: &Task) -> bool {
    let policy = &task.spec.restart;
    policy.is_periodic()
        && task.desired_state == TaskState::Ready
        && task.is_live()
        && task.start_after.since(task.meta.created_at) > policy.delay / 2
}

/// Counts one more restart, or begins a new window.
///
/// The time that replacements wait for their delay is not part of the window: otherwise a window shorter than the delay
/// would never contain two restarts, and the limit would never be reached (moby/swarmkit#2936).
fn next_attempt(before: Attempt, policy: &RestartPolicy, ended: Timestamp) -> Attempt {
    let waited = policy.delay.saturating_mul(u32::try_from(before.count).unwrap_or(u32::MAX));
    let over = policy.window > Duration::ZERO
        && ended.since(before.window_start) > policy.window.saturating_add(waited);
    if before.count == 0 || over {
        Attempt { count: 1, window_start: ended, ..before }
    } else {
        Attempt { count: before.count.saturating_add(1), ..before }
    }
}

/// Shortest delay that has grown: doubling would not lengthen a delay of zero.
const LEAST: Duration = Duration::from_secs(1);

/// Returns the start and the counter of the replacement of `task`, given those that [`decide`] yields. The delay grows
/// while the tasks of a slot keep failing.
pub(crate) fn back_off(view: &View, task: &Task, at: Timestamp, attempt: Attempt) -> (Timestamp, Attempt) {
    let (policy, status) = (&task.spec.restart, &task.status);
    // The program did not fail: its node stopped it.
    if status.state == TaskState::Shutdown {
        return (at, attempt);
    }
    let limit = policy.max_delay.or_else(|| Some(view.cluster()?.spec.restart_max_delay)).unwrap_or_default();
    if limit <= policy.delay || status.state == TaskState::Complete {
        return (at, Attempt { failures: 0, ..attempt });
    }
    let has_lasted =
        !status.running_since.is_zero() && status.applied_at.since(status.running_since) >= BACKOFF_RESET;
    let earlier = if has_lasted { 0 } else { task.attempt.failures };
    let delay = match earlier.checked_sub(1) {
        None => policy.delay,
        Some(more) => doubled(policy.delay.saturating_mul(2).max(LEAST), more, limit),
    };
    let extra = delay.min(limit).saturating_sub(policy.delay);
    // Waiting is not part of the restart window, or `max_attempts` would never be reached.
    let window_start = attempt.window_start.plus(extra);
    (at.plus(extra), Attempt { failures: earlier.saturating_add(1), window_start, ..attempt })
}

#[cfg(test)]
mod backoff_tests;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use swarm_types::network::endpoint::Port;
    use swarm_types::task::{ContainerStatus, TaskSpec};

    /// Restart decisions for the tasks of one slot that end at these times (in seconds), each replacing the one before.
    fn attempts(policy: RestartPolicy, ends: &[u64]) -> Vec<Decision> {
        let spec = Arc::new(TaskSpec { restart: policy, ..TaskSpec::default() });
        let mut task = Task { spec, ..Task::default() };
        task.status.state = TaskState::Failed;
        let answer = |end: &u64| {
            task.status.applied_at = Timestamp(end * 1000);
            let decision = decide(&task);
            if let Decision::At(at, attempt) = decision {
                task.attempt = attempt;
                task.start_after = at;
            }
            decision
        };
        ends.iter().map(answer).collect()
    }

    fn counts(max_attempts: u64, window: u64, ends: &[u64]) -> Vec<Option<u64>> {
        let window = Duration::from_secs(window);
        let policy = RestartPolicy { max_attempts, window, ..RestartPolicy::default() };
        let count = |d: Decision| match d {
            Decision::Never => None,
            Decision::At(_, attempt) => Some(attempt.count),
        };
        attempts(policy, ends).into_iter().map(count).collect()
    }

    #[test]
    fn a_port_that_an_old_node_has_closed_is_reopened_after_its_upgrade() {
        let port = Port { target: 80, published: 8100, is_restricted: true, ..Port::default() };
        let why = |reported: Port, condition: RestartCondition| {
            let restart = RestartPolicy { condition, ..RestartPolicy::default() };
            let spec = Arc::new(TaskSpec { host_ports: vec![port], restart, ..TaskSpec::default() });
            let mut task = Task { spec, ..Task::default() };
            task.status.container =
                Some(ContainerStatus { ports: vec![reported], ..ContainerStatus::default() });
            let node = swarm_types::testing::node("w1");
            unfit(&task, Some(&node))
        };
        assert_eq!(why(Port::default(), RestartCondition::Any), Some(Unfit::ClosedPort));
        assert_eq!(why(Port::default(), RestartCondition::None), None, "it would not be replaced");
        assert_eq!(why(port, RestartCondition::Any), None);
    }

    #[test]
    fn the_delay_counts_from_the_end_or_from_when_the_task_was_due() {
        let starts: Vec<_> = attempts(RestartPolicy::default(), &[100, 101, 200])
            .into_iter()
            .map(|d| match d {
                Decision::At(at, _) => at.0 / 1000,
                Decision::Never => 0,
            })
            .collect();
        // The second task was rejected at 101, before its start was due at 105.
        assert_eq!(starts, [105, 110, 205]);
    }

    #[test]
    fn attempts_are_counted_in_all_or_in_the_window() {
        assert_eq!(counts(0, 0, &[10, 20, 1000]), [Some(1), Some(2), Some(3)]);
        assert_eq!(counts(2, 0, &[10, 20, 1000]), [Some(1), Some(2), None]);
        assert_eq!(counts(2, 30, &[10, 20, 1000]), [Some(1), Some(2), Some(1)], "the window is over");
        assert_eq!(counts(2, 1, &[10, 15, 20]), [Some(1), Some(2), None], "shorter than the delay of 5 s");
    }
}
