//! Moving: the steps of one move, from the creation of its reliever to the end of the monitoring period.
//!
//! Reads:   the reliever, the task that it relieves, their nodes and service.
//! Writes:  causes for its slot; Cluster.rebalancing.failures.
//! Never:   touches a task that must leave its node.
//! Start:   [`advance`].

use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::cluster::rebalancing::FailedMove;
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::FAILURE_PAUSE;
use super::eligibility::{obstacle, steady_from};
use crate::context::Context;
use crate::control_loop::Wake;
use crate::node::absence::is_lost;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::state::{Handover, Slot, State, Why, ended_by_itself, key_of, slot_of};
use crate::slot::{self, Cause};
use crate::task::rules::unfit;

/// Longest time for which a task waits for its reliever, which may pull a large image and pass a slow health check.
const LONGEST: Duration = Duration::from_secs(30 * 60);

/// State of a move.
pub(super) enum Stage {
    /// The new task of this service does not run yet; with the time at which the move is given up.
    UnderWay(ServiceId, Wake),
    /// The new task runs, and its end counts as a failure until this time.
    Monitored(Timestamp),
    Over,
}

/// Takes the next step of the move that has created this task.
pub(super) fn advance(plan: &mut Plan, ctx: &mut Context<'_>, id: &TaskId) -> Stage {
    let now = ctx.now;
    let task = plan.task(id).filter(|task| task.desired_state < TaskState::Remove).cloned();
    let Some((service, task)) = task.and_then(|task| Some((plan.service(&task.service)?.clone(), task)))
    else {
        return Stage::Over;
    };
    let (status, monitored_until) =
        (&task.status, task.status.running_since.plus(service.spec.update.watch()));
    if ended_by_itself(&task) {
        let is_early = status.running_since.is_zero() || status.applied_at <= monitored_until;
        // A request clears the failures before it.
        let is_new = plan.cluster().is_some_and(|c| task.meta.created_at >= c.rebalancing.requested_at);
        if is_early && is_new {
            let why = if status.err.is_empty() { "it exited" } else { status.err.as_str() };
            record(plan, &task, status.applied_at, why);
        }
        return Stage::Over;
    }
    if !task.is_wanted() || !task.is_live() {
        return Stage::Over;
    }
    if status.state == TaskState::Running {
        return if monitored_until > now { Stage::Monitored(monitored_until) } else { Stage::Over };
    }
    let may_stay =
        |old: &Task| !is_lost(old) && unfit(old, plan.node(&old.node).map(|node| &**node)).is_none();
    match Slot::read(plan, &service.id, key_of(&task)).state() {
        State::Handover(Handover { old, why: Why::Rebalance, .. }) if may_stay(old) => {
            hand_over(plan, ctx, &service, old, &task)
        }
        _ => Stage::UnderWay(service.id, Wake::Never),
    }
}

/// Lets the move go on, or gives it up.
fn hand_over(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, old: &Task, new: &Task) -> Stage {
    let (now, slot) = (ctx.now, slot_of(old));
    let limit = new.meta.created_at.plus(LONGEST);
    let is_possible = obstacle(plan, service).is_none()
        && steady_from(plan, service, Some(new.id)).is_some()
        && (new.node.is_empty() || plan.node(&new.node).is_some_and(|node| node.takes_tasks()));
    let failure = if new.node == old.node {
        Some("no other node was better any more")
    } else if new.status.wait().is_some() {
        Some(new.status.err.as_str())
    } else {
        (limit <= now).then_some("it did not start within 30 minutes")
    };
    if !is_possible || failure.is_some() {
        slot::change(plan, ctx, slot, Cause::Withdrawn(Reason::Rebalancing));
        // Otherwise the same obstacle keeps the next move from beginning.
        if let Some(why) = failure.filter(|_| is_possible) {
            record(plan, new, now, why);
        }
        return Stage::Over;
    }
    slot::change(plan, ctx, slot, Cause::Rebalance);
    Stage::UnderWay(service.id, Wake::At(limit))
}

/// Records the failure of a move, unless it is known or too old to matter.
fn record(plan: &mut Plan, task: &Task, at: Timestamp, why: &str) {
    let now = plan.now();
    let is_unrecorded = |cluster: &Cluster| {
        let known = cluster.rebalancing.failures.get(&task.service);
        at.plus(FAILURE_PAUSE) > now && known.is_none_or(|known| known.at < at)
    };
    let Some(cluster) = plan.cluster().filter(|cluster| is_unrecorded(cluster)) else { return };
    let mut cluster = Cluster::clone(cluster);
    let place =
        if task.node.is_empty() { String::new() } else { format!(" to {}", plan.node_name(&task.node)) };
    let failures = &mut cluster.rebalancing.failures;
    failures.retain(|_, failure| failure.at.plus(FAILURE_PAUSE) > now);
    failures.insert(
        task.service,
        FailedMove { at, text: format!("the move of {}{place} failed: {why}", task.name()) },
    );
    plan.put_cluster(cluster, Reason::Rebalancing);
}
