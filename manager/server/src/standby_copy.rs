//! Keeps the standby copies of volumes up to date: takes the snapshots that `core::control::standby` finds due, and carries
//! their changes to the standby nodes.

mod removal;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::control::standby::{self, CopyJob, switchover};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::node::NodeState;
use swarm_types::standby::COPY_EVERY;
use swarm_types::volume_snapshot::{LEVEL, SnapshotKind};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};
use v1::node_api_client::NodeApiClient;

use crate::shared::Shared;
use crate::volume_move::{Route, lost, pulls};
use crate::volume_snapshot;
use usage::Usage;

/// Shortest time between two looks at the store.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Time between two checks whether a final copy is due, for which tasks are stopped.
const FINAL_LOOK_EVERY: Duration = Duration::from_millis(100);
/// Longest pause after failed copies.
const PAUSE_MAX: Duration = Duration::from_secs(30);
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

/// True if the node answers calls about snapshots. A released one would put a snapshot in the place of its volume.
fn is_usable(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| {
        node.status.state == NodeState::Ready && node.description.container_level >= LEVEL
    })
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
            let pull = async {
                NodeApiClient::new(shared.node_channel(group.to).await?).pull_own_image(request).await
            };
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
    COPY_EVERY.saturating_mul(2u32.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX)
}

async fn copy_repeatedly(shared: &Shared, group: &CopyJob) {
    let is_group = |job: &CopyJob| (&job.volumes, job.from, job.to) == (&group.volumes, group.from, group.to);
    let due = || standby::due(&shared.state.view()).into_iter().find(is_group);
    let is_final_due =
        || switchover::is_leaving(&shared.state.view(), &group.from) && due().is_some_and(|job| job.is_final);
    let (mut route, mut last, mut failures) = (None, None, 0u32);
    loop {
        let Some(job) = due() else { return };
        let began = Instant::now();
        match Box::pin(copy(shared, &job, &mut route, &mut last)).await {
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

/// Makes one copy of all volumes of a group, and records it. `kept`: the connections, which are reused unless this fails.
/// `last`: the last snapshot that was taken without tasks, and the use of the volumes before it.
async fn copy(
    shared: &Shared,
    job: &CopyJob,
    kept: &mut Option<Route>,
    last: &mut Option<(SnapshotId, Usage)>,
) -> Result<(), Status> {
    let (checked_at, before) = (shared.now(), Box::pin(Usage::of(shared, job)).await?);
    if let Some(((snapshot, earlier), now)) = last.as_ref().zip(before.as_ref())
        && job.base == Some(*snapshot)
        && !job.is_final
        && now.is_unchanged_since(earlier)
    {
        // The copy is as recent as this check.
        return shared.write(|draft, _| standby::copied(draft, job, *snapshot, checked_at)).await;
    }
    let route = match kept.take() {
        Some(route) => route,
        None => Box::pin(Route::open(shared, job.from, job.to)).await?,
    };
    let volumes = BTreeMap::from([(job.from, job.volumes.clone())]);
    let taken =
        Box::pin(volume_snapshot::take(shared, &volumes, SnapshotKind::Standby, Duration::ZERO)).await;
    if let Some((name, why)) = taken.refused.first_key_value() {
        return Err(Status::failed_precondition(format!("take a snapshot of volume {name}: {why}")));
    }
    let mut transfers = Vec::new();
    for name in &job.volumes {
        transfers.push(Box::pin(send(shared, &route, name, taken.id, job.base)));
    }
    join_all(transfers).await.into_iter().collect::<Result<(), Status>>()?;
    let after = if job.is_final { Box::pin(Usage::of(shared, job)).await? } else { None };
    let is_final =
        after.as_ref().zip(before.as_ref()).is_some_and(|(after, before)| after.is_unchanged_since(before));
    let (job, containers) =
        (CopyJob { is_final, ..job.clone() }, after.unwrap_or_default().containers.join(", "));
    let written = shared.write(|draft, _| {
        standby::copied(draft, &job, taken.id, taken.taken_at)?;
        if !containers.is_empty() {
            let why = format!("standalone container {containers} can still write to the volume: remove it");
            standby::copy_failed(draft, &job, &why);
        }
        Ok(())
    });
    written.await?;
    (*kept, *last) = (Some(route), before.map(|usage| (taken.id, usage)));
    Ok(())
}

/// Gives the standby node a snapshot of one volume: the differences to `base`, or all of it if a node lacks that.
async fn send(
    shared: &Shared,
    route: &Route,
    name: &str,
    snapshot: SnapshotId,
    mut base: Option<SnapshotId>,
) -> Result<(), Status> {
    loop {
        let mut transfer = route.transfer(shared, name, true).await?;
        match transfer.copy_snapshot(snapshot, base).await {
            Err(e) if e.code() == Code::NotFound && base.is_some() => base = None,
            done => return done,
        }
    }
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
