//! Rebalancer: moves running tasks to nodes that the scheduler ranks better, on request or automatically.
//!
//! Reads:   the cluster's request and setting, services, tasks, nodes.
//! Writes:  causes for slots; Cluster.rebalancing.
//! Never:   chooses a node; creates or stops a task itself.
//! Start:   [`Rebalancer::plan`].
//!
//! A move is a handover like that of an update. It begins only if it spreads the
//! service more evenly, or equally well with more even totals of the nodes, so rebalancing ends. A service has one move at a
//! time. Files in reading order: `eligibility.rs`, `load.rs`, `round.rs`, `moving.rs`, `control.rs`.

pub mod control;
mod eligibility;
mod load;
mod moving;
mod round;

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::time::Timestamp;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::state::{is_move, slot_of};
use crate::slot::{self, Cause};
use crate::store::{Event, Object, View};
use load::Load;
use moving::Stage;
use round::Next;

/// Most moves in the cluster at the same time.
const AT_ONCE: usize = 4;
/// Automatic rounds run in the first `WINDOW_MS` of every `PERIOD_MS` of the clock, so that a busy leader does not pay for
/// one in each pass. Unlike a timer, the clock is the same for the next leader.
const PERIOD_MS: u64 = 10_000;
const WINDOW_MS: u64 = 1_000;
/// Time after a failed move in which the service is only rebalanced on a new request.
const FAILURE_PAUSE: Duration = Duration::from_secs(3600);

/// Keeps the moves that are under way.
#[derive(Debug, Clone, Default)]
pub struct Rebalancer {
    /// New tasks of moves that may still need a step.
    moves: BTreeSet<TaskId>,
    /// Only kept while there is something to rebalance.
    load: Option<Load>,
    /// Time from which an automatic round may find a move; none: only after an event.
    due: Option<Timestamp>,
}

impl ControlLoop for Rebalancer {
    fn restore(view: &View) -> Self {
        let moves = view.tasks().filter(|task| is_move(task)).map(|task| task.id).collect();
        Self { moves, load: None, due: Some(Timestamp::ZERO) }
    }

    fn observe(&mut self, event: &Event) {
        self.due = Some(Timestamp::ZERO);
        if let Object::Task(task) = event.latest()
            && is_move(task)
        {
            self.moves.insert(task.id);
        }
        if let Some(load) = &mut self.load {
            load.observe(event);
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        let (before, mut wake, mut busy) = (plan.len(), Wake::Never, BTreeSet::new());
        for id in self.moves.clone() {
            if plan.is_full() {
                return Wake::Now;
            }
            match moving::advance(plan, ctx, &id) {
                Stage::Over => drop(self.moves.remove(&id)),
                Stage::Monitored(until) => wake = wake.min(Wake::At(until)),
                Stage::UnderWay(service, limit) => {
                    busy.insert(service);
                    wake = wake.min(limit);
                }
            }
        }
        let is_wanted = |cluster: &Cluster| cluster.rebalancing.is_requested || cluster.spec.auto_rebalance;
        let Some(cluster) = plan.cluster().filter(|cluster| is_wanted(cluster)).cloned() else {
            self.load = None;
            return wake;
        };
        // The load does not include these changes before the next pass.
        if plan.len() > before || plan.is_full() {
            return Wake::Now;
        }
        if busy.len() >= AT_ONCE {
            return wake;
        }
        if !cluster.rebalancing.is_requested {
            let start = self.due.map(|due| next_window(due.max(ctx.now)));
            if start != Some(ctx.now) {
                return wake.min(start.map_or(Wake::Never, Wake::At));
            }
        }
        wake.min(self.run_round(plan, ctx, &cluster, &busy))
    }
}

impl Rebalancer {
    /// Begins at most one move: the scheduler then chooses the node that was expected.
    fn run_round(
        &mut self,
        plan: &mut Plan,
        ctx: &mut Context<'_>,
        cluster: &Cluster,
        busy: &BTreeSet<ServiceId>,
    ) -> Wake {
        let load = self.load.get_or_insert_with(|| Load::read(plan));
        let waits_until = match round::next(plan, cluster, &load.counts(plan, ctx.now), busy) {
            Next::Move(old) => {
                slot::change(plan, ctx, slot_of(&old), Cause::Rebalance);
                return Wake::Now;
            }
            Next::Wait(at) => Some(at),
            Next::Nothing => None,
        };
        if cluster.rebalancing.is_requested {
            if waits_until.is_none() && self.moves.is_empty() {
                let mut cluster = cluster.clone();
                (cluster.rebalancing.is_requested, cluster.rebalancing.services) = (false, BTreeSet::new());
                plan.put_cluster(cluster, Reason::Rebalancing);
            }
            return waits_until.map_or(Wake::Never, Wake::At);
        }
        let pauses = cluster.rebalancing.failures.values().map(|failure| failure.at.plus(FAILURE_PAUSE));
        let times = pauses.filter(|at| *at > ctx.now).chain(waits_until).chain(load.next_expiry());
        self.due = times.min();
        self.due.map_or(Wake::Never, |at| Wake::At(next_window(at)))
    }
}

/// Returns the first time from `at` on in which automatic rounds run.
fn next_window(at: Timestamp) -> Timestamp {
    if at.0 % PERIOD_MS < WINDOW_MS {
        at
    } else {
        Timestamp(at.0.div_ceil(PERIOD_MS).saturating_mul(PERIOD_MS))
    }
}

#[cfg(test)]
mod tests;
