//! Snapshots of volumes for users: calls the nodes that take, list, restore and remove them.

mod together;

use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::control::resolve;
use swarm_manager_core::store::View;
use swarm_manager_core::volume::snapshot::{Located, check_node, chosen, holders, sources};
use swarm_manager_core::volume::stack_data::failed;
use swarm_proto::v1;
use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::node::NodeState;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_types::volume::{Purpose, Volume};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::transport::Channel;
use tonic::{Code, Status};
use v1::node_api_client::NodeApiClient;

use crate::call::author;
use crate::call::status::{denied, malformed};
use crate::codec;
use crate::monitoring::events::{SNAPSHOT_REMOVED, SNAPSHOT_TAKEN};
use crate::shared::Shared;
use crate::volume::moving::{AGAIN, lost};

pub(crate) use together::take;

/// Time for a node to connect, also to a manager that has just become the leader.
const CONNECT: Duration = Duration::from_secs(3);
/// Time for a node to list snapshots.
const LIST: Duration = Duration::from_secs(5);
/// Time for a node to read or clone all files of a volume.
const WALK: Duration = Duration::from_secs(300);

async fn connect(shared: &Shared, node: NodeId) -> Result<NodeApiClient<Channel>, Status> {
    let until = Instant::now() + CONNECT;
    loop {
        match timeout_at(until, shared.node_api(node)).await {
            Ok(Ok(client)) => return Ok(client),
            Ok(Err(e)) if e.code() == Code::Unavailable && Instant::now() + AGAIN < until => {
                sleep(AGAIN).await
            }
            Ok(Err(e)) => return Err(e),
            Err(_) => return Err(Status::unavailable("it is not connected")),
        }
    }
}

/// Waits for a call to a node until `limit`, or until the node is down.
async fn within<T>(
    shared: &Shared,
    node: NodeId,
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let down = async {
        while shared.state.view().node(&node).is_some_and(|node| node.status.state != NodeState::Down) {
            sleep(AGAIN).await;
        }
    };
    let late = |_| Status::deadline_exceeded(format!("it did not respond within {} s", limit.as_secs()));
    tokio::select! {
        answer = timeout(limit, call) => answer.map_err(late)?.map_err(lost),
        () = down => Err(Status::failed_precondition("it is down")),
    }
}

/// Describes the error of a call to a node for users.
pub(crate) fn on_node(shared: &Shared, node: NodeId, error: &Status) -> String {
    format!("node {}: {}", shared.state.view().node_name(&node), error.message())
}

/// Returns the snapshots of a volume on a node, and the bytes that were written after the snapshot `changes_since`.
pub(crate) async fn list_on(
    shared: &Shared,
    node: NodeId,
    volume: &str,
    changes_since: Option<SnapshotId>,
) -> Result<(Vec<VolumeSnapshot>, u64), String> {
    check_node(&shared.state.view(), &node)?;
    let limit = if changes_since.is_some() { WALK } else { LIST };
    let changes_since = changes_since.unwrap_or_default().to_string();
    let request = v1::ListOwnSnapshotsRequest { volume: volume.to_owned(), changes_since };
    let call = Box::pin(async {
        let answer = connect(shared, node).await?.list_own_snapshots(request).await?.into_inner();
        let snapshots: Result<Vec<_>, _> =
            answer.snapshots.into_iter().map(VolumeSnapshot::try_from).collect();
        Ok::<_, Status>((snapshots.map_err(malformed)?, answer.changed_bytes))
    });
    within(shared, node, limit, call).await.map_err(|e| on_node(shared, node, &e))
}

/// Returns the snapshots that users see, the newest first, and a warning for each node that may have more.
pub(crate) async fn listed(shared: &Shared, volume: &Volume) -> (Vec<Located>, Vec<String>) {
    let (name, nodes) = (&volume.spec.annotations.name, holders(&shared.state.view(), volume));
    let calls: Vec<_> = nodes.iter().map(|node| list_on(shared, *node, name, None)).collect();
    let answers = join_all(calls).await;
    let (mut found, mut warnings): (Vec<Located>, Vec<String>) = (Vec::new(), Vec::new());
    for (node, answer) in nodes.into_iter().zip(answers) {
        match answer {
            Ok((all, _)) => {
                found.extend(all.into_iter().filter(|one| one.kind.is_listed()).map(|one| (node, one)))
            }
            Err(why) => warnings.push(format!("volume {name} may have more snapshots: {why}")),
        }
    }
    found.sort_by_key(|(_, one)| std::cmp::Reverse((one.taken_at, one.id)));
    (found, warnings)
}

/// Lets a node restore a snapshot. The call is repeated if the connection is lost: the node may have carried it out.
pub(crate) async fn restore_on(
    shared: &Shared,
    node: NodeId,
    request: v1::RestoreOwnSnapshotRequest,
) -> Result<v1::RestoreOwnSnapshotResponse, Status> {
    let call = Box::pin(async {
        loop {
            let once = async { connect(shared, node).await?.restore_own_snapshot(request.clone()).await };
            match once.await.map_err(lost) {
                Err(e) if e.code() == Code::Unavailable => sleep(AGAIN).await,
                answer => return answer.map(tonic::Response::into_inner),
            }
        }
    });
    within(shared, node, WALK, call).await
}

async fn remove_on(
    shared: &Shared,
    node: NodeId,
    volume: &str,
    id: SnapshotId,
    limit: Duration,
) -> Result<(), Status> {
    let request =
        v1::RemoveOwnSnapshotsRequest { volume: volume.to_owned(), snapshot_ids: vec![id.to_string()] };
    let call = Box::pin(async { connect(shared, node).await?.remove_own_snapshots(request).await });
    within(shared, node, limit, call).await.map(drop)
}

/// Removes snapshots, each given by its node, volume and id. Waits only briefly: those that stay expire by themselves.
pub(crate) async fn discard(shared: &Shared, snapshots: &[(NodeId, String, SnapshotId)]) {
    let calls: Vec<_> =
        snapshots.iter().map(|(node, volume, id)| remove_on(shared, *node, volume, *id, CONNECT)).collect();
    let answers = join_all(calls).await;
    for e in answers.into_iter().filter_map(Result::err) {
        tracing::debug!(error = e.message(), "outdated snapshot stays until it expires");
    }
}

/// Records a user's action in the events and the audit log.
async fn record(shared: &Shared, volume: &str, action: &str, id: SnapshotId) {
    let access = v1::TaskAccess {
        task_id: shared.state.view().volume_by_name(volume).map(|one| one.id).unwrap_or_default().to_string(),
        task_name: volume.to_owned(),
        action: action.to_owned(),
        detail: id.to_string(),
        ..Default::default()
    };
    if let Err(e) = shared.propose(author::attach(codec::encode_access(shared.now(), access))).await {
        tracing::warn!(volume.name = volume, error = %e, "change of a snapshot cannot be recorded");
    }
}

fn entries(view: &View, snapshots: &[Located]) -> Vec<v1::VolumeSnapshotEntry> {
    let entry = |(node, one): &Located| v1::VolumeSnapshotEntry {
        snapshot: Some(one.into()),
        node: view.node_name(node),
    };
    snapshots.iter().map(entry).collect()
}

/// Takes snapshots of all volumes of a request, or of none.
pub(crate) async fn create(
    shared: &Shared,
    request: v1::SnapshotVolumesRequest,
) -> Result<v1::SnapshotVolumesResponse, Status> {
    shared.barrier().await?;
    let volumes = sources(&shared.state.view(), &request.volumes).map_err(|e| denied(&e))?;
    let taken = take(shared, &volumes, SnapshotKind::Requested, Duration::from_millis(request.keep_ms)).await;
    if !taken.refused.is_empty() {
        let others: Vec<_> =
            taken.snapshots.iter().map(|(node, one)| (*node, one.volume.clone(), one.id)).collect();
        discard(shared, &others).await;
        let reasons: Vec<String> = taken
            .refused
            .iter()
            .map(|(name, why)| format!("take a snapshot of volume {name}: {why}"))
            .collect();
        return Err(Status::failed_precondition(reasons.join("; ")));
    }
    for (_, one) in &taken.snapshots {
        record(shared, &one.volume, SNAPSHOT_TAKEN, one.id).await;
    }
    let frozen_ms = u64::try_from(taken.frozen.as_millis()).unwrap_or(u64::MAX);
    Ok(v1::SnapshotVolumesResponse { entries: entries(&shared.state.view(), &taken.snapshots), frozen_ms })
}

pub(crate) async fn list(
    shared: &Shared,
    request: v1::ListVolumeSnapshotsRequest,
) -> Result<v1::ListVolumeSnapshotsResponse, Status> {
    shared.barrier().await?;
    let volume = resolve::volume(&shared.state.view(), &request.reference).map_err(|e| denied(&e))?.clone();
    let (snapshots, mut warnings) = listed(shared, &volume).await;
    warnings.extend(Box::pin(crate::volume::standby::choice::unrecorded_data(shared, &volume)).await);
    warnings.extend(Box::pin(crate::volume::standby::choice::offers(shared, &volume)).await);
    let (kept, silent) = Box::pin(super::kept::list(shared, &volume.spec.annotations.name)).await;
    warnings.extend(silent);
    Ok(v1::ListVolumeSnapshotsResponse { entries: entries(&shared.state.view(), &snapshots), warnings, kept })
}

pub(crate) async fn remove(
    shared: &Shared,
    request: v1::RemoveVolumeSnapshotRequest,
) -> Result<v1::RemoveVolumeSnapshotResponse, Status> {
    if request.snapshot_id.is_empty() {
        return Err(Status::invalid_argument("snapshot_id: missing"));
    }
    shared.barrier().await?;
    let volume = resolve::volume(&shared.state.view(), &request.reference).map_err(|e| denied(&e))?.clone();
    let (name, id) = (&volume.spec.annotations.name, &request.snapshot_id);
    // A rollback may have failed for lack of room.
    if volume.moving.is_some_and(|moving| moving.purpose == Purpose::Restore)
        && !failed::keeps_stopped(&volume)
    {
        return Err(Status::failed_precondition(format!(
            "volume {name} is being restored: wait until that is done"
        )));
    }
    let (snapshots, mut reasons) = listed(shared, &volume).await;
    let Some((node, snapshot)) = chosen(&snapshots, id, Timestamp::ZERO).map_err(|e| denied(&e))? else {
        reasons.insert(
            0,
            format!("volume {name} has no snapshot {id}: `swarmctl volume history {name}` lists them"),
        );
        return Err(Status::not_found(reasons.join("; ")));
    };
    remove_on(shared, *node, name, snapshot.id, WALK).await.map_err(|e| {
        Status::failed_precondition(format!(
            "remove snapshot {id} of volume {name}: {}",
            on_node(shared, *node, &e)
        ))
    })?;
    record(shared, name, SNAPSHOT_REMOVED, snapshot.id).await;
    Ok(v1::RemoveVolumeSnapshotResponse { snapshot_id: snapshot.id.to_string() })
}
