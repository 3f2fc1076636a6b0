//! [`Transfer`]: carries the data of a volume from one node to another, in passes.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_manager_core::control::volume::users;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};
use v1::move_volume_progress::Step;
use v1::node_api_client::NodeApiClient;
use v1::{read_own_volume_response as read, write_own_volume_request as write};

use super::{Move, WINDOW};
use crate::node_calls::Closed;
use crate::shared::Shared;

/// Interval of progress reports while data is copied.
const PROGRESS: Duration = Duration::from_millis(250);
/// Longest silence of a node while tasks use the volume: it may have to look at many files.
const PATIENCE: Duration = Duration::from_secs(600);
/// Longest silence of a node while the tasks are stopped.
const PATIENCE_WHILE_STOPPED: Duration = Duration::from_secs(60);
/// Time for both nodes to connect, also to a manager that has just become the leader.
const CONNECT: Duration = Duration::from_secs(20);
/// Pause before another attempt.
pub(crate) const AGAIN: Duration = Duration::from_millis(200);

/// Open calls to both nodes. The new node removes its copy if they end before [`Transfer::put`].
pub(super) struct Transfer {
    name: String,
    reads: mpsc::Sender<v1::ReadOwnVolumeRequest>,
    data: Streaming<v1::ReadOwnVolumeResponse>,
    write: mpsc::Sender<v1::WriteOwnVolumeRequest>,
    written: Streaming<v1::WriteOwnVolumeResponse>,
    _connections: [Option<Closed>; 2],
}

impl Transfer {
    /// Connects to both nodes, and makes sure that the new one has the images of the tasks that will start there.
    pub(super) async fn open(of: &Move) -> Result<Transfer, Status> {
        let (shared, moving) = (&of.shared, &of.moving);
        let (mut to, to_open) = connect(shared, moving.to).await?;
        let (mut from, from_open) = connect(shared, moving.from).await?;
        let (reads, read_requests) = mpsc::channel(1);
        let data = from.read_own_volume(ReceiverStream::new(read_requests)).await;
        let (write, writes) = mpsc::channel(WINDOW);
        let written = to.write_own_volume(ReceiverStream::new(writes)).await;
        let (data, written) = (
            data.map_err(|e| outdated(shared, moving.from, e, "copy volumes"))?.into_inner(),
            written.map_err(|e| outdated(shared, moving.to, e, "copy volumes"))?.into_inner(),
        );
        let tasks = users(&shared.state.view(), &of.name);
        let images: BTreeSet<_> =
            tasks.iter().map(|task| (&task.spec.container.image, task.spec.container.no_pull)).collect();
        for (image, no_pull) in images {
            let image = image.clone();
            let request = v1::PullOwnImageRequest { image, for_task: true, no_pull, ..Default::default() };
            to.pull_own_image(request).await?;
        }
        let name = of.name.clone();
        Ok(Transfer { name, reads, data, write, written, _connections: [from_open, to_open] })
    }

    /// Copies what the new node lacks. It compares a digest of what it wrote with that of the old node.
    pub(super) async fn pass(&mut self, of: &Move, step: Step) -> Result<(), Status> {
        of.report(step, 0);
        let in_use = step != Step::CopyingRest;
        let patience = if in_use { PATIENCE } else { PATIENCE_WHILE_STOPPED };
        let request = v1::ReadOwnVolumeRequest { name: self.name.clone(), in_use, ..Default::default() };
        // If this fails, the next message is the reason.
        let _gone = self.reads.send(request).await;
        let (mut bytes, mut reported_at) = (0, Instant::now());
        loop {
            let message = next(&mut self.data, patience).await?.message;
            let (message, is_last) = match message {
                Some(read::Message::Start(start)) => (write::Message::Start(start), false),
                Some(read::Message::Data(data)) => {
                    bytes += data.len() as u64;
                    (write::Message::Data(data), false)
                }
                Some(read::Message::Content(content)) => (write::Message::Content(content), true),
                None => continue,
            };
            let request = v1::WriteOwnVolumeRequest { message: Some(message) };
            let sent = timeout(patience, self.write.send(request)).await;
            if sent.map_err(|_| silent(patience))?.is_err() || is_last {
                break;
            }
            if reported_at.elapsed() >= PROGRESS {
                reported_at = Instant::now();
                of.report(step, bytes);
            }
        }
        next(&mut self.written, patience).await.map(drop)
    }

    /// Puts the copy in the place of the volume on the new node.
    pub(super) async fn put(&mut self) -> Result<(), Status> {
        let request = v1::WriteOwnVolumeRequest { message: Some(write::Message::Put(true)) };
        let _gone = self.write.send(request).await;
        next(&mut self.written, PATIENCE_WHILE_STOPPED).await.map(drop)
    }
}

/// Connects to a node, also if it has just registered with this manager.
pub(crate) async fn connect(
    shared: &Shared,
    node: NodeId,
) -> Result<(NodeApiClient<tonic::transport::Channel>, Option<Closed>), Status> {
    let until = Instant::now() + CONNECT;
    loop {
        match shared.own_node_channel(node).await {
            Ok((channel, open)) => return Ok((NodeApiClient::new(channel), open)),
            Err(e) if e.code() == Code::Unavailable && Instant::now() < until => {
                tokio::time::sleep(AGAIN).await
            }
            Err(e) => return Err(e),
        }
    }
}

/// Returns the error of a call. For one that the node does not know, names the node. `work`: what is not possible, such as `copy
/// volumes`.
pub(crate) fn outdated(shared: &Shared, node: NodeId, error: Status, work: &str) -> Status {
    if error.code() != Code::Unimplemented {
        return lost(error);
    }
    let view = shared.state.view();
    let version = view.node(&node).map(|node| node.description.engine_version.clone()).unwrap_or_default();
    Status::failed_precondition(format!(
        "node {} runs swarmd {version}, which cannot {work}: upgrade it",
        view.node_name(&node)
    ))
}

/// Describes the loss of a connection to a node, which the library reports as an error of its protocol.
pub(crate) fn lost(error: Status) -> Status {
    // Only errors of the connection have a source.
    match std::error::Error::source(&error) {
        None => error,
        Some(_) => Status::unavailable(
            "the connection to the node was lost: its daemon has ended, or the network between the nodes has failed",
        ),
    }
}

/// Returns the next message of a node.
async fn next<T>(messages: &mut Streaming<T>, patience: Duration) -> Result<T, Status> {
    let message = timeout(patience, messages.message()).await.map_err(|_| silent(patience))??;
    message.ok_or_else(|| Status::unavailable("a node ended the copy"))
}

fn silent(patience: Duration) -> Status {
    Status::deadline_exceeded(format!("a node did not answer within {} s", patience.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_connection_is_described() {
        let broken = Status::from_error(Box::new(std::io::Error::other("h2 protocol error")));
        assert!(lost(broken).message().starts_with("the connection to the node was lost"));
        assert_eq!(lost(Status::not_found("no such volume")).message(), "no such volume");
    }
}
