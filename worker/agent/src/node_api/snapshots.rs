//! Snapshots of this node's volumes: takes, lists, restores and removes them.

use std::sync::Arc;
use std::time::Duration;

use async_stream::try_stream;
use futures::StreamExt;
use swarm_proto::v1;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::check_id;
use swarm_worker_executor::Executor;
use swarm_worker_executor::snapshot::{Replaced, RestoreSnapshot, TakeEvent, TakeSnapshots};
use tonic::{Status, Streaming};

use super::{Answers, status};

pub(crate) fn id_in(text: &str) -> Result<SnapshotId, Status> {
    let id = text.parse::<SnapshotId>().map_err(|e| Status::invalid_argument(e.to_string()))?;
    check_id(&id).map_err(|e| Status::invalid_argument(e.to_string()))?;
    Ok(id)
}

fn missing(volume: &str, id: SnapshotId) -> Status {
    Status::not_found(format!("this node has no snapshot {} of volume {volume}", id.short()))
}

/// Answers each of the two requests when its step is done, and a third time with the snapshots.
pub(super) fn take(
    executor: Arc<dyn Executor>,
    mut requests: Streaming<v1::TakeOwnSnapshotsRequest>,
) -> Answers<v1::TakeOwnSnapshotsResponse> {
    Box::pin(try_stream! {
        let first = requests.message().await?;
        let take = take_in(first.ok_or_else(|| Status::cancelled("take snapshots: no volumes specified"))?)?;
        let steps = requests.take_while(|request| std::future::ready(request.is_ok())).map(drop).boxed();
        let events = executor.volumes().snapshots().map(|snapshots| snapshots.take_together(take, steps));
        let mut events = events.ok_or_else(|| Status::failed_precondition("take snapshots: not supported on this node"))?;
        while let Some(event) = events.next().await {
            let event = event.map_err(status)?;
            yield event_out(event);
        }
    })
}

fn take_in(request: v1::TakeOwnSnapshotsRequest) -> Result<TakeSnapshots, Status> {
    Ok(TakeSnapshots {
        id: id_in(&request.snapshot_id)?,
        kind: request.kind().into(),
        taken_at: Timestamp(request.taken_at_ms),
        keep: Duration::from_millis(request.keep_ms),
        volumes: request.volumes,
    })
}

fn event_out(event: TakeEvent) -> v1::TakeOwnSnapshotsResponse {
    match event {
        TakeEvent::Prepared | TakeEvent::Frozen => v1::TakeOwnSnapshotsResponse::default(),
        TakeEvent::Taken(taken) => v1::TakeOwnSnapshotsResponse {
            snapshots: taken.snapshots.iter().map(v1::VolumeSnapshot::from).collect(),
            refused: taken.refused,
            // Rounded up, as 0 means that no container ran.
            frozen_ms: u64::try_from(taken.frozen.as_micros().div_ceil(1000)).unwrap_or(u64::MAX),
        },
    }
}

pub(super) async fn list(
    executor: &dyn Executor,
    request: v1::ListOwnSnapshotsRequest,
) -> Result<v1::ListOwnSnapshotsResponse, Status> {
    let (volume, service) = (request.volume, executor.volumes().snapshots());
    let mut answer = v1::ListOwnSnapshotsResponse::default();
    if !request.changes_since.is_empty() {
        let id = id_in(&request.changes_since)?;
        let service = service.ok_or_else(|| missing(&volume, id))?;
        let changed = service.changed_bytes(volume.clone(), id).await.map_err(status)?;
        answer.changed_bytes = changed.ok_or_else(|| missing(&volume, id))?;
    }
    if let Some(service) = service {
        let all = service.list_of(volume).await.map_err(status)?;
        answer.snapshots = all.iter().map(v1::VolumeSnapshot::from).collect();
    }
    Ok(answer)
}

pub(super) async fn compare(
    executor: &dyn Executor,
    request: v1::CompareOwnSnapshotsRequest,
) -> Result<v1::CompareOwnSnapshotsResponse, Status> {
    let id = id_in(&request.snapshot_id)?;
    let unchanged = match executor.volumes().snapshots() {
        Some(service) => service.are_unchanged(request.volumes, id).await.map_err(status)?,
        None => false,
    };
    Ok(v1::CompareOwnSnapshotsResponse { unchanged })
}

pub(super) async fn restore(
    executor: &dyn Executor,
    request: v1::RestoreOwnSnapshotRequest,
) -> Result<v1::RestoreOwnSnapshotResponse, Status> {
    let (volume, id) = (request.volume, id_in(&request.snapshot_id)?);
    let service = executor.volumes().snapshots().ok_or_else(|| missing(&volume, id))?;
    let restore = RestoreSnapshot {
        volume: volume.clone(),
        id,
        name: if request.name.is_empty() { volume.clone() } else { request.name },
        labels: request.labels,
        generation: request.generation,
        replaced_id: match request.replaced_id.as_str() {
            "" => SnapshotId::default(),
            text => id_in(text)?,
        },
        replaced_at: Timestamp(request.replaced_at_ms),
    };
    let replaced = service.restore_from(restore).await.map_err(status)?;
    let (replaced, replaced_volume) = match replaced.ok_or_else(|| missing(&volume, id))? {
        Replaced::Nothing => (None, String::new()),
        Replaced::Snapshot(snapshot) => (Some(v1::VolumeSnapshot::from(&snapshot)), String::new()),
        Replaced::Volume(name) => (None, name),
    };
    Ok(v1::RestoreOwnSnapshotResponse { replaced, replaced_volume })
}

pub(super) async fn remove(
    executor: &dyn Executor,
    request: v1::RemoveOwnSnapshotsRequest,
) -> Result<v1::RemoveOwnSnapshotsResponse, Status> {
    let ids = request.snapshot_ids.iter().map(|text| id_in(text)).collect::<Result<Vec<_>, _>>()?;
    if let Some(service) = executor.volumes().snapshots() {
        service.remove_by_id(request.volume, ids).await.map_err(status)?;
    }
    Ok(v1::RemoveOwnSnapshotsResponse {})
}

pub(super) async fn set_aside(
    executor: &dyn Executor,
    request: v1::SetOwnVolumeAsideRequest,
) -> Result<v1::SetOwnVolumeAsideResponse, Status> {
    let kept_as = match executor.volumes().snapshots() {
        Some(service) => service.set_aside(request.name, Timestamp(request.at_ms)).await.map_err(status)?,
        None => None,
    };
    Ok(v1::SetOwnVolumeAsideResponse { kept_as: kept_as.unwrap_or_default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_neither_a_path_nor_shortened() {
        assert_eq!(id_in("abc1").unwrap(), SnapshotId::new("abc1"));
        for text in ["", "..", "a/b", "a b", &"a".repeat(26)] {
            assert_eq!(id_in(text).unwrap_err().code(), tonic::Code::InvalidArgument, "{text}");
        }
    }
}
