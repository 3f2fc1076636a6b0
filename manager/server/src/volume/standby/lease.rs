//! Grants and extends the leases of tasks whose volumes have standby copies.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_manager_core::volume::control::users;
use swarm_manager_core::volume::standby::lease::Leases;
use swarm_manager_core::volume::standby::{extend, switchover, volumes_of};
use swarm_proto::v1;
use swarm_types::id::{NodeId, TaskId, VolumeId};
use swarm_types::node::NodeState;
use swarm_types::task::state::TaskState;
use swarm_types::volume::Volume;
use swarm_types::volume::standby::{DAEMON_EXTENSION, FAILOVER_MAX, MANAGER_EXTENSION};
use tokio::time::Instant;
use tonic::Status;

use crate::call::leadership::not_leader;
use crate::shared::Shared;

/// Longest wait until the nodes have renewed their leases with an extension. A manager that stops waits 3 s for the answer.
const EXTENDED_WITHIN: Duration = Duration::from_secs(2);
/// Time between two checks during that wait.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Leases of the term in which this manager has led last, with that term.
#[derive(Default)]
pub(crate) struct TermLeases(Mutex<Option<(u64, Leases)>>);

impl TermLeases {
    fn lock(&self) -> MutexGuard<'_, Option<(u64, Leases)>> {
        self.0.lock().expect("no code panics while it holds the leases")
    }
}

/// Begins a term. `view` has all entries that earlier leaders have proposed, or they will never be applied.
pub(crate) fn begin(shared: &Shared, term: u64, view: &View) {
    *shared.leases.lock() = Some((term, Leases::new(view, shared.started.elapsed())));
}

/// Calls `decide` with the leases, a view and the monotonic time that are read under their lock; none if this manager does not lead.
pub(crate) fn with<T>(shared: &Shared, decide: impl FnOnce(&mut Leases, &View, Duration) -> T) -> Option<T> {
    let mut guard = shared.leases.lock();
    let (term, leases) = guard.as_mut()?;
    let view = shared.state.view();
    // A follower passes a barrier too, and its leader would not count what it grants.
    let status = shared.raft.status();
    (status.is_leader() && status.term == *term).then(|| decide(leases, &view, shared.started.elapsed()))
}

/// Answers a node that renews the leases of its tasks.
pub(crate) async fn renew(
    shared: &Shared,
    node: NodeId,
    request: v1::RenewLeasesRequest,
) -> Result<v1::RenewLeasesResponse, Status> {
    let tasks: Result<Vec<TaskId>, _> = request.task_ids.iter().map(|id| id.parse()).collect();
    let tasks = tasks.map_err(|_| Status::invalid_argument("task_ids: malformed"))?;
    if request.stopping {
        let held = held_for(&shared.state.view(), &node, &tasks);
        write_extension(shared, &held, DAEMON_EXTENSION).await?;
    }
    shared.barrier().await?;
    let now = shared.now();
    let response = with(shared, |leases, view, uptime| {
        let switchover_pending = switchover::is_pending(view, &node);
        let mut response = v1::RenewLeasesResponse { switchover_pending, ..Default::default() };
        for task in &tasks {
            if let Some(lease) = leases.renew(view, &node, task, now, uptime) {
                response.leases.insert(task.to_string(), lease.into());
            }
        }
        response
    });
    response.ok_or_else(|| not_leader(&shared.leader_addr().unwrap_or_default()))
}

/// Returns the volumes of these tasks whose leases the node holds.
fn held_for(view: &View, node: &NodeId, tasks: &[TaskId]) -> Vec<VolumeId> {
    let own = tasks.iter().filter_map(|id| view.task(id)).filter(|task| task.node == *node);
    let volumes = own.flat_map(|task| volumes_of(view, task));
    volumes.filter(|volume| holder(volume) == Some(*node)).map(|volume| volume.id).collect()
}

fn holder(volume: &Volume) -> Option<NodeId> {
    volume.standby.as_ref().map(|standby| standby.holder)
}

async fn write_extension(shared: &Shared, volumes: &[VolumeId], duration: Duration) -> Result<(), Status> {
    let written = shared.write(|draft, _| {
        for id in volumes {
            extend(draft, id, duration);
        }
        Ok(())
    });
    written.await
}

/// Extends all leases for a planned restart of managers, and waits until the nodes have renewed them.
pub(crate) async fn extend_all(
    shared: &Shared,
    request: v1::ExtendLeasesRequest,
) -> Result<v1::ExtendLeasesResponse, Status> {
    let duration =
        if request.duration_ms == 0 { MANAGER_EXTENSION } else { Duration::from_millis(request.duration_ms) };
    if duration > FAILOVER_MAX {
        return Err(Status::invalid_argument("extend leases: the longest extension is 1h"));
    }
    shared.barrier().await?;
    let view = shared.state.view();
    // The extension for a lost node would only delay its failover.
    let is_reachable = |volume: &&Arc<Volume>| {
        let node = holder(volume).and_then(|node| view.node(&node));
        node.is_some_and(|node| node.status.state == NodeState::Ready)
    };
    let reachable: Vec<VolumeId> = view.volumes().filter(is_reachable).map(|volume| volume.id).collect();
    write_extension(shared, &reachable, duration).await?;
    let deadline = Instant::now() + EXTENDED_WITHIN;
    loop {
        let progress = with(shared, |leases, view, _| extended(leases, view, &reachable));
        let (response, is_complete) =
            progress.ok_or_else(|| not_leader(&shared.leader_addr().unwrap_or_default()))?;
        if is_complete || Instant::now() >= deadline {
            return Ok(response);
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Returns the volumes of running tasks by whether they have the extension, and true if all of `reachable` do.
fn extended(leases: &Leases, view: &View, reachable: &[VolumeId]) -> (v1::ExtendLeasesResponse, bool) {
    let (mut response, mut is_complete) = (v1::ExtendLeasesResponse::default(), true);
    for volume in view.volumes().filter(|volume| volume.standby.is_some()) {
        let name = &volume.spec.annotations.name;
        let users = users(view, name);
        if !users
            .iter()
            .any(|task| task.status.state == TaskState::Running && Some(task.node) == holder(volume))
        {
            continue;
        }
        let is_reachable = reachable.contains(&volume.id);
        if is_reachable && leases.is_extended(volume) {
            response.extended.push(name.clone());
        } else {
            is_complete &= !is_reachable;
            response.not_extended.push(name.clone());
        }
    }
    response.extended.sort();
    response.not_extended.sort();
    (response, is_complete)
}
