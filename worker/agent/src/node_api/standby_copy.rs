//! Fetches a standby copy directly from the node that has the volume.

use std::time::Duration;

use swarm_proto::{MAX_MESSAGE_BYTES, v1};
use swarm_types::id::NodeId;
use swarm_worker_executor::Executor;
use swarm_worker_executor::volume::VolumePiece;
use tonic::{Status, Streaming};
use v1::layers_client::LayersClient;
use v1::read_own_volume_response::Message;

use super::status;
use super::volumes::{content_in, start_in, write_pass};
use crate::dial::Dialer;

/// Longest silence of the source, which may have to compare many files.
const PATIENCE: Duration = Duration::from_secs(600);

/// Answers `NodeApi.FetchSnapshot`.
pub(super) async fn fetch(
    executor: &dyn Executor,
    dialer: Option<&dyn Dialer>,
    request: v1::FetchSnapshotRequest,
) -> Result<v1::FetchSnapshotResponse, Status> {
    let dialer =
        dialer.ok_or_else(|| Status::permission_denied("only the leader can start a standby copy"))?;
    let (node, addr) = (&request.node_id, &request.addr);
    let id: NodeId = node.parse().map_err(|_| Status::invalid_argument("node_id: malformed"))?;
    let channel = dialer.dial_node(id, addr.clone()).await;
    let channel =
        channel.map_err(|e| Status::unavailable(format!("connect to node {node} at {addr}: {e}")))?;
    let read = v1::ReadOwnVolumeRequest {
        name: request.volume.clone(),
        in_use: true,
        snapshot_id: request.snapshot_id.clone(),
        base_id: request.base_id.clone(),
        accepts_delta: true,
    };
    let mut source = LayersClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut messages = source.read_snapshot(read).await?.into_inner();
    let start = match next(&mut messages).await? {
        Message::Start(start) if is_requested(&start, &request) => start_in(start)?,
        _ => return Err(unexpected()),
    };
    let pieces = Box::pin(async_stream::stream! {
        loop {
            yield next(&mut messages).await.and_then(piece_in);
        }
    });
    let mut writer = executor.volumes().writer();
    write_pass(writer.as_mut(), start, pieces).await?;
    writer.put().await.map_err(status)?;
    Ok(v1::FetchSnapshotResponse {})
}

/// True if the source sends what the leader has named. Anything else could replace another volume of this node.
fn is_requested(start: &v1::VolumeStart, request: &v1::FetchSnapshotRequest) -> bool {
    let is_named = |snapshot: &v1::VolumeSnapshot| {
        snapshot.id == request.snapshot_id && snapshot.kind() == v1::SnapshotKind::Standby
    };
    start.name == request.volume
        && start.snapshot.as_ref().is_some_and(is_named)
        && (start.base_id.is_empty() || start.base_id == request.base_id)
}

async fn next(messages: &mut Streaming<v1::ReadOwnVolumeResponse>) -> Result<Message, Status> {
    let silent =
        |_| Status::deadline_exceeded(format!("the source sent nothing for {} s", PATIENCE.as_secs()));
    let response = tokio::time::timeout(PATIENCE, messages.message()).await.map_err(silent)??;
    response
        .and_then(|response| response.message)
        .ok_or_else(|| Status::unavailable("the source ended the copy"))
}

fn piece_in(message: Message) -> Result<VolumePiece, Status> {
    match message {
        Message::Data(data) => Ok(VolumePiece::Data(data)),
        Message::Content(content) => Ok(VolumePiece::End(content_in(content))),
        Message::Start(_) => Err(unexpected()),
    }
}

fn unexpected() -> Status {
    Status::failed_precondition("the source sent something other than the requested snapshot")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_requested_snapshot_is_accepted() {
        let (volume, snapshot_id, base_id) = ("db".into(), "new".into(), "old".into());
        let request = v1::FetchSnapshotRequest { volume, snapshot_id, base_id, ..Default::default() };
        let accepts = |name: &str, snapshot: Option<(&str, v1::SnapshotKind)>, base: &str| {
            let snapshot = snapshot.map(|(id, kind)| v1::VolumeSnapshot {
                id: id.into(),
                kind: kind.into(),
                ..Default::default()
            });
            let start =
                v1::VolumeStart { name: name.into(), snapshot, base_id: base.into(), ..Default::default() };
            is_requested(&start, &request)
        };
        let named = Some(("new", v1::SnapshotKind::Standby));
        assert!(accepts("db", named, "old") && accepts("db", named, ""));
        assert!(!accepts("other", named, "old") && !accepts("db", named, "other"));
        assert!(!accepts("db", None, ""), "it would replace the volume");
        assert!(!accepts("db", Some(("other", v1::SnapshotKind::Standby)), ""));
        assert!(!accepts("db", Some(("new", v1::SnapshotKind::Deploy)), ""));
    }
}
