//! Keeps the standby copies of volumes up to date: takes the snapshots that `core::volume::standby` finds due, and has
//! their changes sent to the standby nodes.

pub(crate) mod removal;
mod transport;
pub(crate) mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_manager_core::volume::standby::{self, CopyJob, switchover};
use swarm_proto::v1;
use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::node::NodeState;
use swarm_types::time::Timestamp;
use swarm_types::time::doubled;
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_types::volume::standby::COPY_EVERY;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use crate::shared::Shared;
use crate::volume;
use crate::volume::moving::{lost, pulls};
use transport::Transport;
use usage::Usage;

/// Shortest time between two looks at the store.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Time between two checks whether a final copy is due, for which tasks are stopped.
const FINAL_LOOK_EVERY: Duration = Duration::from_millis(100);
/// Longest pause after failed copies.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Time limit for the check whether volumes are unchanged.
const COMPARE_MAX: Duration = Duration::from_secs(30);
/// Pause after an image could not be pulled.
const PULL_AGAIN: Duration = Duration::from_secs(60);

/// Copies volumes to their standby nodes, and removes the snapshots that are left over. Dropped when this manager no longer leads.
pub(crate) async fn run(shared: Arc<Shared>) {
    tokio::join!(Box::pin(start_copies(&shared)), Box::pin(removal::run(&shared)));
}

/// Starts a task for each group of volumes that is due, unless an earlier task still has one of them.
async fn start_copies(shared: &Arc<Shared>) {
    let mut tasks = JoinSet::new();
    let mut busy: BTreeMap<String, AbortHandle> = BTreeMap::new();
    loop {
        let (view, mut notifications) = shared.state.watch();
        while tasks.try_join_next().is_some() {}
        busy.retain(|_, task| !task.is_finished());
        for job in standby::due(&view) {
            if is_possible(&view, &job) && job.volumes.iter().all(|name| !busy.contains_key(name)) {
                let task = tasks.spawn(keep_up(Arc::clone(shared), job.clone()));
                busy.extend(job.volumes.into_iter().map(|name| (name, task.clone())));
            }
        }
        drop(view);
        sleep(LOOK_EVERY).await;
        if busy.is_empty() {
            let _changed = notifications.recv().await;
        }
    }
}

/// True if the node answers calls about snapshots.
fn is_usable(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

/// True if both nodes are usable, and still the holder and the standby node of all volumes.
fn is_possible(view: &View, job: &CopyJob) -> bool {
    let is_same = |name: &String| {
        let standby = view.volume_by_name(name).and_then(|volume| volume.standby.as_ref());
        standby.is_some_and(|standby| (standby.holder, standby.node) == (job.from, job.to))
    };
    is_usable(view, &job.from) && is_usable(view, &job.to) && job.volumes.iter().all(is_same)
}

/// Copies a group of volumes as long as it is due. A transfer with a lost node is not waited for.
async fn keep_up(shared: Arc<Shared>, group: CopyJob) {
    let impossible = async {
        while is_possible(&shared.state.view(), &group) {
            sleep(LOOK_EVERY).await;
        }
    };
    tokio::select! {
        () = Box::pin(copy_repeatedly(&shared, &group)) => {}
        () = Box::pin(pull_images(&shared, &group)) => {}
        () = impossible => {}
    }
}

/// Pulls the images of the tasks on the standby node, so that a failover does not wait for them. No copy waits for this.
async fn pull_images(shared: &Shared, group: &CopyJob) {
    let mut pulled = BTreeSet::new();
    loop {
        let requests: Vec<_> =
            group.volumes.iter().flat_map(|name| pulls(&shared.state.view(), name)).collect();
        let mut pause = COPY_EVERY;
        for request in requests {
            let image = request.image.clone();
            if pulled.contains(&image) {
                continue;
            }
            let pull = async { shared.node_api(group.to).await?.pull_own_image(request).await };
            if let Err(e) = pull.await {
                tracing::warn!(node.id = %group.to, image, error = e.message(), "a standby node lacks an image, will retry");
                pause = PULL_AGAIN;
            } else {
                pulled.insert(image);
            }
        }
        sleep(pause).await;
    }
}

/// Returns the time from the start of one copy to that of the next, after this many failures in a row.
fn pause(failures: u32) -> Duration {
    doubled(COPY_EVERY, failures.saturating_sub(1), PAUSE_MAX)
}

async fn copy_repeatedly(shared: &Shared, group: &CopyJob) {
    let is_group = |job: &CopyJob| (&job.volumes, job.from, job.to) == (&group.volumes, group.from, group.to);
    let due = || standby::due(&shared.state.view()).into_iter().find(is_group);
    let is_final_due =
        || switchover::is_leaving(&shared.state.view(), &group.from) && due().is_some_and(|job| job.is_final);
    let (mut transport, mut failures) = (Transport::default(), 0u32);
    loop {
        let Some(job) = due() else { return };
        let began = Instant::now();
        match Box::pin(copy(shared, &job, &mut transport)).await {
            Ok(()) => failures = 0,
            Err(e) => {
                failures = failures.saturating_add(1);
                Box::pin(record_failure(shared, &job, lost(e).message())).await;
            }
        }
        let mut places = Vec::new();
        for name in job.volumes {
            places.extend([(name.clone(), job.from), (name, job.to)]);
        }
        Box::pin(removal::remove_on_all(shared, places)).await;
        while began.elapsed() < pause(failures) && (job.is_final || !is_final_due()) {
            sleep(FINAL_LOOK_EVERY).await;
        }
    }
}

async fn record_failure(shared: &Shared, job: &CopyJob, why: &str) {
    tracing::debug!(volume.names = ?job.volumes, error = why, "a standby copy has failed, will retry");
    let written = shared.write(|draft, _| {
        standby::copy_failed(draft, job, why);
        Ok(())
    });
    if let Err(e) = written.await {
        tracing::debug!(error = e.message(), "the failure of a standby copy cannot be stored");
    }
}

/// Makes one copy of all volumes of a group, or confirms that the last one is current, and records it.
async fn copy(shared: &Shared, job: &CopyJob, transport: &mut Transport) -> Result<(), Status> {
    let before = Box::pin(Usage::of(shared, job)).await?;
    let checked_at = shared.now();
    // Any doubt leads to a copy, which reports the errors.
    let (snapshot, taken_at) = match timeout(COMPARE_MAX, Box::pin(current_base(shared, job))).await {
        Ok(Ok(Some(base))) => (base, checked_at),
        Ok(Ok(None) | Err(_)) | Err(_) => Box::pin(take_and_send(shared, job, transport)).await?,
    };
    let after = Box::pin(Usage::of(shared, job)).await?;
    let is_unchanged =
        after.as_ref().zip(before.as_ref()).is_some_and(|(after, before)| after.is_unchanged_since(before));
    let done = CopyJob { is_final: job.is_final && is_unchanged, ..job.clone() };
    let blocked = usage::reason(&after.unwrap_or_default().containers);
    let written = shared.write(|draft, _| {
        standby::copied(draft, &done, snapshot, taken_at)?;
        blocked.iter().for_each(|why| standby::copy_failed(draft, job, why));
        Ok(())
    });
    written.await
}

/// Returns the snapshot of the last copy, if no volume has changed since and the standby node still has it.
async fn current_base(shared: &Shared, job: &CopyJob) -> Result<Option<SnapshotId>, Status> {
    let Some(base) = job.base else { return Ok(None) };
    let request =
        v1::CompareOwnSnapshotsRequest { volumes: job.volumes.clone(), snapshot_id: base.to_string() };
    let mut holder = shared.node_api(job.from).await?;
    if !holder.compare_own_snapshots(request).await?.into_inner().unchanged {
        return Ok(None);
    }
    let mut standby = shared.node_api(job.to).await?;
    for name in &job.volumes {
        let request = v1::ListOwnSnapshotsRequest { volume: name.clone(), changes_since: String::new() };
        let snapshots = standby.list_own_snapshots(request).await?.into_inner().snapshots;
        if snapshots.iter().all(|snapshot| snapshot.id != base.as_str()) {
            return Ok(None);
        }
    }
    Ok(Some(base))
}

/// Returns the id and the time of a new snapshot that is on the disk of the standby node.
async fn take_and_send(
    shared: &Shared,
    job: &CopyJob,
    transport: &mut Transport,
) -> Result<(SnapshotId, Timestamp), Status> {
    let volumes = BTreeMap::from([(job.from, job.volumes.clone())]);
    let taken =
        Box::pin(volume::snapshot::take(shared, &volumes, SnapshotKind::Standby, Duration::ZERO)).await;
    if let Some((name, why)) = taken.refused.first_key_value() {
        return Err(Status::failed_precondition(format!("take a snapshot of volume {name}: {why}")));
    }
    Box::pin(transport.send(shared, job, taken.id)).await?;
    Ok((taken.id, taken.taken_at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_failures_lengthen_the_pause() {
        assert_eq!(
            [0, 1, 2, 3, 4, u32::MAX].map(|failures| pause(failures).as_secs()),
            [4, 4, 8, 16, 30, 30]
        );
    }
}
