//! Round: the next task to move.
//!
//! Reads:   the numbers of tasks on nodes, services and their tasks, the cluster's request.
//! Writes:  nothing.
//! Never:   moves a task a second time before a node or a service has changed, or a user has made a new request.
//! Start:   [`next`].

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::ServiceId;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::FAILURE_PAUSE;
use super::eligibility::{obstacle, steady_from};
use super::load::Counts;
use crate::slot::state::is_move;
use crate::store::View;

/// Time for which a node must have been ready before tasks move to it without a request.
const READY_FOR: Duration = Duration::from_secs(300);

/// Result of a round.
pub(super) enum Next {
    /// Relieve this task.
    Move(Arc<Task>),
    /// A move may begin at this time.
    Wait(Timestamp),
    /// No task is to move, unless a move under way changes that.
    Nothing,
}

/// Returns the next move, of the most uneven service first. `busy`: services with a move under way.
pub(super) fn next(view: &View, cluster: &Cluster, counts: &Counts<'_>, busy: &BTreeSet<ServiceId>) -> Next {
    let (state, now) = (&cluster.rebalancing, counts.now);
    let is_chosen = |id: &ServiceId| {
        (state.services.is_empty() || state.services.contains(id))
            && state.failures.get(id).is_none_or(|failure| failure.at.plus(FAILURE_PAUSE) <= now)
    };
    let mut uneven: Vec<_> = (counts.services.iter())
        .filter(|(service, _)| is_chosen(&service.id))
        .filter_map(|(service, nodes)| Some((counts.gap(service, nodes)?, service, nodes)))
        .filter(|(_, service, _)| obstacle(view, service).is_none())
        .collect();
    uneven.sort_by_key(|(gap, ..)| Reverse(*gap));
    // Moves that spread a service change the totals too, so moves for the totals come after all of them.
    let mut is_spreading = false;
    let (mut waits_until, mut changed_at) = (None, None);
    for (gap, service, nodes) in uneven {
        if busy.contains(&service.id) {
            is_spreading |= gap > 1;
            continue;
        }
        let mut sources = counts.sources(view, service, nodes);
        sources.retain(|(_, to)| !(to.is_for_totals && is_spreading));
        let Some(steady_at) = sources.first().and_then(|_| steady_from(view, service, None)) else {
            continue;
        };
        let changed_at = *changed_at.get_or_insert_with(|| last_change(view).max(state.requested_at));
        let movable = sources.into_iter().find_map(|(from, to)| {
            let tasks = view.tasks_on_node(&counts.infos[from].id());
            let own = tasks.filter(|task| task.service == service.id && task.is_wanted());
            let unmoved = own.filter(|task| !is_move(task) || task.meta.created_at < changed_at);
            Some((unmoved.max_by_key(|task| task.slot)?, to))
        });
        let Some((task, to)) = movable else { continue };
        let node = counts.infos[to.node].node().filter(|_| !state.is_requested);
        let at = node.map_or(steady_at, |node| node.status.since.plus(READY_FOR).max(steady_at));
        if at <= now {
            return Next::Move(Arc::clone(task));
        }
        is_spreading |= !to.is_for_totals;
        waits_until = waits_until.into_iter().chain([at]).min();
    }
    waits_until.map_or(Next::Nothing, Next::Wait)
}

/// Returns the time of the last change of a node or a service. Jobs are left out, because each run changes them.
fn last_change(view: &View) -> Timestamp {
    let services = view.services().filter(|service| !service.spec.mode.is_job());
    // The managers also write a service to record the state of its release.
    let spec_changed_at =
        |service: &Arc<Service>| service.versions.last().map_or(service.meta.updated_at, |last| last.at);
    let times = services.map(spec_changed_at).chain(view.nodes().map(|node| node.meta.updated_at));
    times.max().unwrap_or_default()
}
