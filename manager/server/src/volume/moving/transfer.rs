//! [`Transfer`]: carries the data of a volume from one node to another, in passes.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_manager_core::volume::control::users;
use swarm_proto::v1;
use swarm_types::id::{NodeId, SnapshotId};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};
use v1::node_api_client::NodeApiClient;
use v1::{read_own_volume_response as read, write_own_volume_request as write};

use super::WINDOW;
use crate::node::calls::Closed;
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

/// Connections to two nodes, which close when this is dropped.
pub(crate) struct Route {
    from: (NodeId, NodeApiClient<Channel>),
    to: (NodeId, NodeApiClient<Channel>),
    _connections: [Option<Closed>; 2],
}

impl Route {
    pub(crate) async fn open(shared: &Shared, from: NodeId, to: NodeId) -> Result<Route, Status> {
        let (receiver, to_open) = connect(shared, to).await?;
        let (sender, from_open) = connect(shared, from).await?;
        Ok(Route { from: (from, sender), to: (to, receiver), _connections: [from_open, to_open] })
    }

    /// Opens the calls that copy a volume.
    pub(crate) async fn transfer(&self, name: &str, needs_reflinks: bool) -> Result<Transfer, Status> {
        let (mut sender, mut receiver) = (self.from.1.clone(), self.to.1.clone());
        let (reads, read_requests) = mpsc::channel(1);
        let data = sender.read_own_volume(ReceiverStream::new(read_requests)).await;
        let (write, writes) = mpsc::channel(WINDOW);
        let written = receiver.write_own_volume(ReceiverStream::new(writes)).await;
        let (data, written) = (data.map_err(lost)?.into_inner(), written.map_err(lost)?.into_inner());
        Ok(Transfer { name: name.to_owned(), needs_reflinks, reads, data, write, written })
    }

    /// Makes sure that the new node has the images of the tasks that will start there.
    pub(super) async fn pull_images(&self, shared: &Shared, name: &str) -> Result<(), Status> {
        let (mut to, requests) = (self.to.1.clone(), pulls(&shared.state.view(), name));
        for request in requests {
            to.pull_own_image(request).await?;
        }
        Ok(())
    }
}

/// Returns the requests for the images of the tasks that use a volume.
pub(crate) fn pulls(view: &View, name: &str) -> Vec<v1::PullOwnImageRequest> {
    let tasks = users(view, name);
    let images: BTreeSet<_> =
        tasks.iter().map(|task| (task.spec.container.image.clone(), task.spec.container.no_pull)).collect();
    let request = |(image, no_pull): (String, bool)| v1::PullOwnImageRequest {
        image,
        for_task: true,
        no_pull,
        ..Default::default()
    };
    images.into_iter().map(request).collect()
}

/// Open calls to both nodes of a [`Route`]. The new node removes its copy if they end before [`Transfer::put`].
pub(crate) struct Transfer {
    name: String,
    needs_reflinks: bool,
    reads: mpsc::Sender<v1::ReadOwnVolumeRequest>,
    data: Streaming<v1::ReadOwnVolumeResponse>,
    write: mpsc::Sender<v1::WriteOwnVolumeRequest>,
    written: Streaming<v1::WriteOwnVolumeResponse>,
}

/// What a pass reads.
#[derive(Clone, Copy, Default)]
pub(super) struct Pass {
    /// True while tasks may use the volume.
    pub(super) in_use: bool,
    /// Snapshot that is read instead of the volume.
    pub(super) snapshot: Option<SnapshotId>,
    /// For the first pass: a snapshot that both nodes have. If the new node lacks it, the pass fails with `NotFound`.
    pub(super) base: Option<SnapshotId>,
    /// True if the new node accepts an archive that names only the entries that differ from `base`.
    pub(super) accepts_delta: bool,
}

impl Transfer {
    /// Gives the new node a snapshot, and leaves its volume as it is. Fails with `NotFound` if that node lacks `base`.
    pub(crate) async fn copy_snapshot(
        &mut self,
        snapshot: SnapshotId,
        base: Option<SnapshotId>,
    ) -> Result<(), Status> {
        self.pass(Pass { in_use: true, snapshot: Some(snapshot), base, accepts_delta: true }, |_| {}).await?;
        self.put().await
    }

    /// Copies what the new node lacks. It compares a digest of what it wrote with that of the old node. `report` gets the number of
    /// bytes so far.
    pub(super) async fn pass(&mut self, pass: Pass, report: impl Fn(u64)) -> Result<(), Status> {
        report(0);
        let patience = if pass.in_use { PATIENCE } else { PATIENCE_WHILE_STOPPED };
        let text = |id: Option<SnapshotId>| id.unwrap_or_default().to_string();
        let request = v1::ReadOwnVolumeRequest {
            name: self.name.clone(),
            in_use: pass.in_use,
            snapshot_id: text(pass.snapshot),
            base_id: text(pass.base),
            accepts_delta: pass.accepts_delta,
        };
        // If this fails, the next message is the reason.
        let _gone = self.reads.send(request).await;
        let (mut bytes, mut reported_at) = (0, Instant::now());
        loop {
            let message = next(&mut self.data, patience).await?.message;
            let (message, is_last) = match message {
                Some(read::Message::Start(start)) if start.snapshot.is_some() != pass.snapshot.is_some() => {
                    return Err(Status::failed_precondition(
                        "a node sends the volume instead of its snapshot: upgrade it",
                    ));
                }
                Some(read::Message::Start(start)) => (
                    write::Message::Start(v1::VolumeStart { needs_reflinks: self.needs_reflinks, ..start }),
                    false,
                ),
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
                report(bytes);
            }
        }
        next(&mut self.written, patience).await.map(drop)
    }

    /// Puts the copy in the place of the volume on the new node, or stores it there as a snapshot.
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
) -> Result<(NodeApiClient<Channel>, Option<Closed>), Status> {
    let until = Instant::now() + CONNECT;
    loop {
        match shared.own_node_api(node).await {
            Ok(connected) => return Ok(connected),
            Err(e) if e.code() == Code::Unavailable && Instant::now() < until => {
                tokio::time::sleep(AGAIN).await
            }
            Err(e) => return Err(e),
        }
    }
}

/// Describes the loss of a connection to a node, which the library reports as an error of its protocol.
pub(crate) fn lost(error: Status) -> Status {
    // Only errors of the connection have a source.
    match std::error::Error::source(&error) {
        None => error,
        Some(_) => Status::unavailable(
            "the connection to the node was lost: its daemon has exited, or the network between the nodes \
             has failed",
        ),
    }
}

/// Returns the next message of a node.
async fn next<T>(messages: &mut Streaming<T>, patience: Duration) -> Result<T, Status> {
    let message = timeout(patience, messages.message()).await.map_err(|_| silent(patience))??;
    message.ok_or_else(|| Status::unavailable("a node aborted the copy"))
}

fn silent(patience: Duration) -> Status {
    Status::deadline_exceeded(format!("a node did not respond within {} s", patience.as_secs()))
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
