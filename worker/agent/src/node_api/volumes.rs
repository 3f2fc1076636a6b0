//! Volumes of this node: lists them and copies their data between nodes.

use std::sync::Arc;

use async_stream::try_stream;
use futures::{Stream, StreamExt};
use swarm_proto::v1;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{VolumeSnapshot, check_id};
use swarm_worker_executor::volume::{
    ReadSnapshots, VolumeContent, VolumePiece, VolumeReader, VolumeStart, VolumeWriter,
};
use swarm_worker_executor::{Executor, VolumeInfo, VolumeUse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::read_own_volume_response::Message as Output;
use v1::write_own_volume_request::Message as Input;

use super::{Answers, status};

pub(super) async fn list(
    executor: &dyn Executor,
    request: v1::ListOwnVolumesRequest,
) -> Result<v1::ListOwnVolumesResponse, Status> {
    let only = Some(request.name).filter(|name| !name.is_empty());
    let volumes = executor.volumes().list(only, !request.without_sizes).await.map_err(status)?;
    let free_bytes = executor.volumes().free_bytes();
    let volumes = volumes.into_iter().map(info_out).collect();
    Ok(v1::ListOwnVolumesResponse { volumes, free_bytes, keeps_replaced_data: true })
}

fn info_out(volume: VolumeInfo) -> v1::OwnVolume {
    let use_out = |last: VolumeUse| v1::VolumeUse {
        task_id: last.task.to_string(),
        started_at_ms: last.started.0,
        ended_at_ms: last.ended.0,
        writable: last.is_writable,
    };
    v1::OwnVolume {
        name: volume.name,
        size_bytes: volume.size_bytes,
        created_at_ms: volume.created.0,
        tasks: volume.tasks.iter().map(ToString::to_string).collect(),
        last_use: volume.last_use.map(use_out),
        written_at_ms: volume.written.0,
        labels: volume.labels,
        options: volume.options,
        path: volume.path.to_string_lossy().into_owned(),
        containers: volume.containers,
        read_only_containers: volume.read_only_containers,
        generation: Some(volume.generation),
        kept_until_ms: volume.kept_until.0,
        local: volume.is_local,
        reflinks: volume.has_reflinks,
        error: volume.error,
    }
}

fn missing(name: &str) -> Status {
    Status::not_found(format!("no such volume on this node: {name}"))
}

fn missing_snapshot(name: &str, id: SnapshotId) -> Status {
    Status::not_found(format!("no such snapshot of volume {name} on this node: {id}"))
}

/// Parses the id of a snapshot; none if it is empty.
fn id_in(text: &str) -> Result<Option<SnapshotId>, Status> {
    if text.is_empty() {
        return Ok(None);
    }
    let id = text.parse::<SnapshotId>().map_err(|e| Status::invalid_argument(e.to_string()))?;
    check_id(&id).map_err(|e| Status::invalid_argument(e.to_string()))?;
    Ok(Some(id))
}

/// Reads a volume once for each request.
pub(crate) fn read(
    executor: Arc<dyn Executor>,
    mut requests: impl Stream<Item = Result<v1::ReadOwnVolumeRequest, Status>> + Send + Unpin + 'static,
) -> Answers<v1::ReadOwnVolumeResponse> {
    Box::pin(try_stream! {
        let mut reader: Option<Box<dyn VolumeReader>> = None;
        while let Some(request) = requests.next().await {
            let v1::ReadOwnVolumeRequest { name, in_use, snapshot_id, base_id, accepts_delta } = request?;
            let reader = reader.get_or_insert_with(|| executor.volumes().reader(name.clone()));
            let snapshot = id_in(&snapshot_id)?;
            reader.choose(ReadSnapshots { snapshot, base: id_in(&base_id)?, accepts_delta });
            let reading = reader.pass(in_use).await.map_err(status)?;
            let mut reading = reading.ok_or_else(|| snapshot.map_or_else(|| missing(&name), |id| missing_snapshot(&name, id)))?;
            let answer = |message| v1::ReadOwnVolumeResponse { message: Some(message) };
            yield answer(Output::Start(start_out(reading.start)));
            while let Some(piece) = reading.data.next().await {
                yield answer(match piece.map_err(status)? {
                    VolumePiece::Data(data) => Output::Data(data),
                    VolumePiece::End(content) => Output::Content(content_out(content)),
                });
            }
        }
    })
}

/// Writes what [`read`] returned on another node.
pub(super) fn write(
    executor: Arc<dyn Executor>,
    mut requests: Streaming<v1::WriteOwnVolumeRequest>,
) -> Answers<v1::WriteOwnVolumeResponse> {
    Box::pin(try_stream! {
        let mut writer = executor.volumes().writer();
        let mut subject = None;
        while let Some(request) = requests.message().await? {
            match request.message {
                Some(Input::Start(start)) => {
                    // The caller's rights were checked for the first message.
                    let this = (start.name.clone(), start.options.clone());
                    if *subject.get_or_insert_with(|| this.clone()) != this {
                        Err(Status::invalid_argument("all passes of a copy must be of the same volume"))?;
                    }
                    let pieces = requests.by_ref().map(piece_in);
                    let content = write_pass(writer.as_mut(), start_in(start)?, pieces).await?;
                    yield v1::WriteOwnVolumeResponse { content: Some(content_out(content)) };
                }
                Some(Input::Put(_)) => {
                    writer.put().await.map_err(status)?;
                    yield v1::WriteOwnVolumeResponse { content: None };
                }
                Some(Input::Data(_) | Input::Content(_)) | None => {
                    Err(Status::invalid_argument("volume data must begin with a message that describes it"))?;
                }
            }
        }
    })
}

fn piece_in(request: Result<v1::WriteOwnVolumeRequest, Status>) -> Result<VolumePiece, Status> {
    match request?.message {
        Some(Input::Data(data)) => Ok(VolumePiece::Data(data)),
        Some(Input::Content(content)) => Ok(VolumePiece::End(content_in(content))),
        Some(Input::Start(_) | Input::Put(_)) | None => {
            Err(Status::invalid_argument("volume data must end with a message that summarizes its content"))
        }
    }
}

/// Passes data to the writer, up to the message with the content.
pub(super) async fn write_pass(
    writer: &mut dyn VolumeWriter,
    start: VolumeStart,
    mut received: impl Stream<Item = Result<VolumePiece, Status>> + Unpin,
) -> Result<VolumeContent, Status> {
    if let Some(base) = start.base
        && !writer.clone_base(start.clone()).await.map_err(status)?
    {
        return Err(missing_snapshot(&start.name, base));
    }
    let (sender, pieces) = mpsc::channel(super::WINDOW);
    let pass_on = async move {
        while let Some(piece) = received.next().await.transpose()? {
            let is_last = matches!(piece, VolumePiece::End(_));
            // If the writer has failed, its error is returned.
            if sender.send(Ok(piece)).await.is_err() || is_last {
                return Ok(());
            }
        }
        Err(Status::cancelled("the copy was interrupted"))
    };
    let written = writer.pass(start, ReceiverStream::new(pieces).boxed());
    let (passed, written) = tokio::join!(pass_on, written);
    passed?;
    written.map_err(status)
}

pub(super) async fn digest(
    executor: &dyn Executor,
    request: v1::DigestOwnVolumeRequest,
) -> Result<v1::DigestOwnVolumeResponse, Status> {
    let found = executor.volumes().digest(request.name.clone()).await.map_err(status)?;
    let content = found.ok_or_else(|| missing(&request.name))?;
    Ok(v1::DigestOwnVolumeResponse { content: Some(content_out(content)) })
}

fn start_out(start: VolumeStart) -> v1::VolumeStart {
    v1::VolumeStart {
        name: start.name,
        labels: start.labels,
        options: start.options,
        size_bytes: start.size_bytes,
        is_new: start.is_new,
        written_at_ms: start.written.0,
        generation: start.generation,
        snapshot: start.snapshot.as_ref().map(v1::VolumeSnapshot::from),
        base_id: start.base.map(|id| id.to_string()).unwrap_or_default(),
        needs_reflinks: start.needs_reflinks,
        delta: start.is_delta,
    }
}

pub(super) fn start_in(start: v1::VolumeStart) -> Result<VolumeStart, Status> {
    let snapshot = start.snapshot.map(VolumeSnapshot::try_from).transpose();
    Ok(VolumeStart {
        name: start.name,
        labels: start.labels,
        options: start.options,
        size_bytes: start.size_bytes,
        is_new: start.is_new,
        written: Timestamp(start.written_at_ms),
        generation: start.generation,
        snapshot: snapshot.map_err(|e| Status::invalid_argument(e.to_string()))?,
        base: id_in(&start.base_id)?,
        needs_reflinks: start.needs_reflinks,
        is_delta: start.delta,
    })
}

fn content_out(content: VolumeContent) -> v1::VolumeContent {
    v1::VolumeContent { digest: content.digest, files: content.files, bytes: content.bytes }
}

pub(super) fn content_in(content: v1::VolumeContent) -> VolumeContent {
    VolumeContent { digest: content.digest, files: content.files, bytes: content.bytes }
}
