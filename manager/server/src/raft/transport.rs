//! Raft messages to other managers: one stream for each lane and manager, opened when there is something to send, and
//! again after it breaks. Messages that cannot be sent are dropped; Raft sends them again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use swarm_manager_raft::{Lane, Member, OutgoingSnapshot, RaftHandle, Transport, WeakRaftHandle};
use swarm_proto::{CHUNK_BYTES, Traffic, v1};
use swarm_types::cluster::version::Version;
use swarm_types::id::NodeId;
use swarm_types::time::Clock;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::TaskTracker;
use tonic::transport::Channel;
use v1::raft_client::RaftClient;

use crate::monitoring::alert::outage::Outages;

/// Makes connections to other managers.
pub trait Peers: Send + Sync + 'static {
    /// Returns a channel to the manager at `addr` (`host:port`), whose certificate must be that of the node `expected`
    /// (if given). It connects when it is used, and again after the connection breaks.
    fn channel(&self, addr: &str, expected: Option<NodeId>, traffic: Traffic) -> Channel;
}

/// Most messages that wait for a slow peer; more are dropped.
const QUEUE: usize = 1024;
/// Most bytes of messages that are sent together: far fewer than a manager accepts.
const TOGETHER: usize = 4 << 20;

/// Returns the runtime for both ends of Raft's connections, or the current one if no thread can be started. On the runtime
/// of the API, heartbeats would wait behind the calls and watches of a large deploy, and the leader would lose its place.
pub fn raft_runtime() -> Handle {
    static RUNTIME: OnceLock<std::io::Result<Runtime>> = OnceLock::new();
    let start = || Builder::new_multi_thread().worker_threads(1).thread_name("raft-io").enable_all().build();
    RUNTIME.get_or_init(start).as_ref().map_or_else(|_| Handle::current(), |runtime| runtime.handle().clone())
}

/// Transport of Raft messages over gRPC.
pub struct GrpcTransport {
    peers: Arc<dyn Peers>,
    clock: Arc<dyn Clock>,
    own_id: u64,
    /// Runtime for snapshots.
    runtime: Handle,
    raft_runtime: Handle,
    tasks: TaskTracker,
    // Set once Raft runs, which needs the transport to start. Weak: the Raft thread owns this transport, and ends when
    // the last handle is dropped.
    raft: OnceLock<WeakRaftHandle>,
    outages: OnceLock<Arc<Outages>>,
    lines: Mutex<BTreeMap<(u64, Lane), Line>>,
}

/// The stream to one manager for one lane.
struct Line {
    addr: String,
    queue: mpsc::Sender<v1::StepRequest>,
}

impl GrpcTransport {
    /// Creates the transport of the manager with raft id `own_id`, which sends the time of `clock` along.
    pub fn new(peers: Arc<dyn Peers>, clock: Arc<dyn Clock>, own_id: u64) -> Arc<Self> {
        Arc::new(GrpcTransport {
            peers,
            clock,
            own_id,
            runtime: Handle::current(),
            raft_runtime: raft_runtime(),
            tasks: TaskTracker::new(),
            raft: OnceLock::new(),
            outages: OnceLock::new(),
            lines: Mutex::default(),
        })
    }

    /// Sets the handle to which unreachable managers are reported.
    pub fn attach(&self, raft: &RaftHandle) {
        // A second call would set the same handle.
        let _same = self.raft.set(raft.downgrade());
    }

    /// Makes messages carry the time for which this manager has had no leader.
    pub(crate) fn attach_outages(&self, outages: Arc<Outages>) {
        // A second call would set the same value.
        let _same = self.outages.set(outages);
    }

    /// Closes all streams.
    pub fn stop(&self) {
        self.lines.lock().expect("no code panics while it holds the lines").clear();
    }

    fn queue_to(&self, to: &Member, lane: Lane) -> mpsc::Sender<v1::StepRequest> {
        let mut lines = self.lines.lock().expect("no code panics while it holds the lines");
        let key = (to.raft_id, lane);
        if let Some(line) = lines.get(&key).filter(|l| l.addr == to.address && !l.queue.is_closed()) {
            return line.queue.clone();
        }
        let (queue, messages) = mpsc::channel(QUEUE);
        lines.insert(key, Line { addr: to.address.clone(), queue: queue.clone() });
        let traffic = match lane {
            Lane::Control => Traffic::Raft,
            Lane::Entries => Traffic::Entries,
        };
        let channel = self.peers.channel(&to.address, Some(to.node_id), traffic);
        let (raft, id) = (self.raft.get().cloned(), to.raft_id);
        self.tasks.spawn_on(talk(channel, messages, raft, id), &self.raft_runtime);
        queue
    }
}

/// Sends messages over one stream until it breaks or `messages` ends.
async fn talk(
    channel: Channel,
    messages: mpsc::Receiver<v1::StepRequest>,
    raft: Option<WeakRaftHandle>,
    peer: u64,
) {
    let mut client = RaftClient::new(channel).max_encoding_message_size(usize::MAX);
    if let Err(status) = client.step(ReceiverStream::new(messages)).await {
        tracing::debug!(raft.peer = peer, error = %status, "connection to another manager lost");
        if let Some(raft) = raft.and_then(|r| r.upgrade()) {
            raft.report_unreachable(peer);
        }
    }
}

impl Transport for GrpcTransport {
    fn send(&self, to: &Member, lane: Lane, messages: Vec<Bytes>) {
        // Called on the Raft thread; creating a channel needs the context of the runtime.
        let _runtime = self.raft_runtime.enter();
        let clock_ms = self.clock.now().0;
        let leaderless = self.outages.get().and_then(|outages| outages.to_message());
        let raft = self.raft.get().and_then(WeakRaftHandle::upgrade);
        let log_sync =
            raft.as_ref().map(|raft| raft.metrics().recent_sync(Instant::now())).unwrap_or_default();
        for messages in pieces(messages) {
            let request = v1::StepRequest {
                from: self.own_id,
                to: to.raft_id,
                messages,
                clock_ms,
                level: Version::CURRENT.0,
                leaderless,
                log_sync_ms: log_sync.as_millis().try_into().unwrap_or(u64::MAX),
            };
            if self.queue_to(to, lane).try_send(request).is_err()
                && let Some(raft) = &raft
            {
                return raft.report_unreachable(to.raft_id);
            }
        }
    }

    fn send_snapshot(&self, to: &Member, snapshot: OutgoingSnapshot) {
        let _runtime = self.runtime.enter();
        let channel = self.peers.channel(&to.address, Some(to.node_id), Traffic::Bulk);
        let header = v1::SnapshotHeader {
            from: self.own_id,
            to: to.raft_id,
            message: snapshot.message.clone(),
            level: Version::CURRENT.0,
        };
        let peer = to.raft_id;
        self.tasks.spawn_on(
            async move {
                match stream_snapshot(channel, header, snapshot).await {
                    Ok(()) => tracing::info!(raft.peer = peer, "snapshot sent"),
                    // Only an error of this side's connection has a source: the other manager restarts, or is away.
                    Err(e) if std::error::Error::source(&e).is_some() => {
                        tracing::info!(raft.peer = peer, error = %e, "snapshot was not sent, will retry");
                    }
                    Err(e) => tracing::warn!(raft.peer = peer, error = %e, "snapshot could not be sent"),
                }
            },
            &self.runtime,
        );
    }
}

/// Splits messages into groups that are not too large to be sent together.
fn pieces(messages: Vec<Bytes>) -> Vec<Vec<Bytes>> {
    let mut pieces: Vec<Vec<Bytes>> = Vec::new();
    let mut left = 0;
    for message in messages {
        match pieces.last_mut().filter(|_| message.len() <= left) {
            Some(piece) => {
                left -= message.len();
                piece.push(message);
            }
            None => {
                left = TOGETHER.saturating_sub(message.len());
                pieces.push(vec![message]);
            }
        }
    }
    pieces
}

async fn stream_snapshot(
    channel: Channel,
    header: v1::SnapshotHeader,
    snapshot: OutgoingSnapshot,
) -> Result<(), tonic::Status> {
    use v1::snapshot_request::Message;
    let (chunks, stream) = mpsc::channel(4);
    let header = v1::SnapshotRequest { message: Some(Message::Header(header)) };
    let reading = tokio::task::spawn_blocking(move || {
        let mut snapshot = snapshot;
        let sent = read_chunks(&mut snapshot, header, &chunks);
        (snapshot, sent)
    });
    let answer = RaftClient::new(channel).snapshot(ReceiverStream::new(stream)).await;
    let (snapshot, sent) = reading.await.map_err(|e| tonic::Status::internal(e.to_string()))?;
    match answer.and(sent.map_err(|e| tonic::Status::internal(format!("read snapshot: {e}")))) {
        Ok(()) => {
            snapshot.delivered();
            Ok(())
        }
        Err(e) => {
            snapshot.failed();
            Err(e)
        }
    }
}

fn read_chunks(
    snapshot: &mut OutgoingSnapshot,
    header: v1::SnapshotRequest,
    chunks: &mpsc::Sender<v1::SnapshotRequest>,
) -> std::io::Result<()> {
    let gone = |_| std::io::Error::new(std::io::ErrorKind::BrokenPipe, "the receiver hung up");
    chunks.blocking_send(header).map_err(gone)?;
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let n = std::io::Read::read(&mut snapshot.reader, &mut buffer)?;
        if n == 0 {
            return Ok(());
        }
        let chunk = Bytes::copy_from_slice(&buffer[..n]);
        let message = v1::SnapshotRequest { message: Some(v1::snapshot_request::Message::Chunk(chunk)) };
        chunks.blocking_send(message).map_err(gone)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_go_together_as_long_as_they_are_small() {
        let sizes = [1, 2, 3 << 20, 1 << 20, 9 << 20, 5, 6];
        let pieces = pieces(sizes.iter().map(|&size| vec![0u8; size].into()).collect());
        let found: Vec<Vec<usize>> = pieces.iter().map(|p| p.iter().map(Bytes::len).collect()).collect();
        assert_eq!(found, [vec![1, 2, 3 << 20], vec![1 << 20], vec![9 << 20], vec![5, 6]]);
    }
}
