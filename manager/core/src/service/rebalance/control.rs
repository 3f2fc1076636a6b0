//! Control: a user's request to rebalance, and the reports about it.
//!
//! Reads:   services, tasks, nodes.
//! Writes:  Cluster.rebalancing.
//! Never:   moves a task.
//! Start:   [`request`], [`uneven`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::cluster::rebalancing::FailedMove;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::eligibility::{obstacle, steady_from};
use super::load::Load;
use super::{FAILURE_PAUSE, is_move};
use crate::control::{Denied, cluster, resolve};
use crate::store::{Draft, View};

/// Requests that these services are rebalanced, or all if there are none. Returns the time of the request.
///
/// # Errors
/// Fails if a service does not exist, or its tasks may not be moved.
pub fn request(draft: &mut Draft, references: &[String]) -> Result<Timestamp, Denied> {
    let mut chosen = BTreeSet::new();
    for reference in references {
        let service = resolve::service(draft, reference)?;
        if let Some(why) = obstacle(draft, service) {
            let name = &service.spec.annotations.name;
            return Err(Denied::Precondition(format!("service {name} cannot be rebalanced: {why}")));
        }
        chosen.insert(service.id);
    }
    let (mut cluster, now) = (cluster::get(draft)?, draft.now());
    let state = &mut cluster.rebalancing;
    state.failures.retain(|id, _| !chosen.is_empty() && !chosen.contains(id));
    if chosen.is_empty() || (state.is_requested && state.services.is_empty()) {
        state.services.clear();
    } else {
        state.services.append(&mut chosen);
    }
    (state.is_requested, state.requested_at) = (true, now);
    draft.put_cluster(cluster);
    Ok(now)
}

/// Returns the tasks that moves have started since a time, the oldest first.
pub fn moved(view: &View, since: Timestamp) -> Vec<&Arc<Task>> {
    let started =
        |task: &&Arc<Task>| !task.status.running_since.is_zero() && task.status.running_since >= since;
    let mut tasks: Vec<_> = view.tasks().filter(|task| is_move(task)).filter(started).collect();
    tasks.sort_by_key(|task| (task.status.running_since, task.id));
    tasks
}

/// Returns the failed move that pauses the rebalancing of a service.
pub fn failure<'a>(view: &'a View, service: &ServiceId, now: Timestamp) -> Option<&'a FailedMove> {
    view.cluster()?.rebalancing.failures.get(service).filter(|failure| failure.at.plus(FAILURE_PAUSE) > now)
}

/// A service with too many tasks on a node, although another node fits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Uneven {
    /// The service.
    pub service: Arc<Service>,
    /// Its most crowded node.
    pub node: NodeId,
    /// Number of its tasks there.
    pub tasks: u32,
    /// Reason why they are not moved; none if they can be.
    pub obstacle: Option<&'static str>,
}

/// Returns the services that the scheduler would spread more evenly. Reads all tasks.
pub fn uneven(view: &View, now: Timestamp) -> Vec<Uneven> {
    let mut load = Load::read(view);
    let counts = load.counts(view, now);
    let replicated = counts.services.iter().filter(|(service, _)| !service.spec.mode.is_per_node());
    let found = replicated.filter_map(|(service, nodes)| {
        counts.gap(service, nodes)?;
        let (from, _) = counts.sources(view, service, nodes).into_iter().find(|(_, to)| !to.is_for_totals)?;
        let unsteady =
            || steady_from(view, service, None).is_none().then_some("not all of its tasks are running");
        let (node, tasks) = (counts.infos[from].id(), counts.infos[from].tasks_of(&service.id));
        Some(Uneven {
            service: Arc::clone(service),
            node,
            tasks,
            obstacle: obstacle(view, service).or_else(unsteady),
        })
    });
    found.collect()
}
