//! The handle: the interface of the driver for the rest of a manager. Cheap to clone.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use swarm_types::id::NodeId;
use tokio::sync::{Semaphore, oneshot, watch};

use super::waiters::{ProposeAnswer, ReadAnswer};
use super::{Metrics, Quorum, Response, SnapshotPolicy, Status};
use crate::core::{Core, MAX_PROPOSAL, StepError};
use crate::log::AppendError;
use crate::members::{ChangeRefused, Member};
use crate::snapshot::{SnapshotError, SnapshotMeta, SnapshotWriter, Snapshots, Written};

/// Most proposals under way; further ones wait.
const MAX_PROPOSALS: usize = 4096;

/// A proposal that was committed and applied here.
pub struct Applied {
    /// Index in the log.
    pub index: u64,
    /// Result that the state machine returned.
    pub response: Response,
}

impl std::fmt::Debug for Applied {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Applied").field("index", &self.index).finish_non_exhaustive()
    }
}

/// Reason why a proposal was not applied. After all errors but [`ProposeError::Unknown`] it never will be.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Another manager leads, or there is no leader yet.
    #[error("this manager is not the leader{}", .leader.as_ref().map(|l| format!(": {} is", l.address)).unwrap_or_default())]
    NotLeader {
        /// The leader, if known.
        leader: Option<Member>,
    },
    /// Too few managers answer.
    #[error("the cluster has no quorum: {0}")]
    QuorumLost(Quorum),
    /// Another leader put a different entry at this index.
    #[error("leadership was lost, and the proposal was dropped")]
    LostLeadership,
    /// The proposal may have been committed, or may still be.
    #[error("it is not known whether the proposal was committed: {reason}")]
    Unknown {
        /// Reason why the outcome is unknown.
        reason: String,
    },
    /// The proposal is too large.
    #[error("a proposal of {size} bytes is larger than {limit}")]
    TooLarge {
        /// Size of the proposal, in bytes.
        size: usize,
        /// Largest allowed size, in bytes.
        limit: usize,
    },
    /// The proposal is empty.
    #[error("a proposal is empty")]
    Empty,
    /// The leader has too many proposals under way, or is transferring leadership.
    #[error("the leader is busy")]
    Busy,
    /// The membership change is invalid or not safe.
    #[error(transparent)]
    Change(#[from] ChangeRefused),
    /// The driver has ended.
    #[error("this manager has stopped")]
    Stopped,
}

impl ProposeError {
    /// True if nothing is wrong: another manager leads or will lead, or this one stops.
    pub fn is_change_of_leader(&self) -> bool {
        match self {
            ProposeError::NotLeader { .. }
            | ProposeError::QuorumLost(_)
            | ProposeError::LostLeadership
            | ProposeError::Busy
            | ProposeError::Stopped => true,
            ProposeError::Unknown { .. }
            | ProposeError::TooLarge { .. }
            | ProposeError::Empty
            | ProposeError::Change(_) => false,
        }
    }
}

/// Reason why a linearizable read is not possible.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader answered in time.
    #[error("no leader responded in time: {0}")]
    NoLeader(Quorum),
    /// The driver has ended.
    #[error("this manager has stopped")]
    Stopped,
}

/// Reason why an incoming snapshot is refused.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The message is invalid.
    #[error(transparent)]
    Message(#[from] StepError),
    /// The message announces no snapshot.
    #[error("the message announces no snapshot")]
    NoSnapshot,
    /// The snapshot cannot be written to disk.
    #[error(transparent)]
    Disk(#[from] SnapshotError),
    /// The driver has ended.
    #[error("this manager has stopped")]
    Stopped,
}

/// A membership change as the caller requests it.
#[derive(Debug, Clone)]
pub(super) enum Wanted {
    Add { node_id: NodeId, address: String },
    Remove(u64),
    UpdateAddress { raft_id: u64, address: String },
}

/// Events that the driver handles.
pub(super) enum Event {
    Propose(Bytes, ProposeAnswer),
    Change(Wanted, ProposeAnswer),
    Read(ReadAnswer),
    Step(Bytes),
    Unreachable(u64),
    SnapshotSent {
        to: u64,
        arrived: bool,
    },
    SnapshotReceived {
        message: Bytes,
        written: Written,
    },
    /// The snapshot is on disk and the newest one, or it failed.
    SnapshotMade(Result<SnapshotMeta, SnapshotError>),
    /// All writes up to the `Ready` with this number are in the log.
    Written(Result<u64, AppendError>),
    Policy(SnapshotPolicy),
    Transfer(Option<u64>),
    Stop,
    Abort,
}

pub(super) struct Shared {
    pub(super) events: mpsc::Sender<Event>,
    pub(super) status: watch::Receiver<Status>,
    pub(super) snapshots: Snapshots,
    pub(super) timeout: Duration,
    pub(super) permits: Semaphore,
    /// True since the first call of [`RaftHandle::stop`].
    pub(super) stopping: AtomicBool,
    pub(super) metrics: Arc<Metrics>,
}

/// Controls a running manager. When the last handle is dropped, the driver ends.
#[derive(Clone)]
pub struct RaftHandle(pub(super) Arc<Shared>);

/// A handle that does not keep the driver running: for objects that the driver itself owns.
#[derive(Clone)]
pub struct WeakRaftHandle(Weak<Shared>);

impl WeakRaftHandle {
    /// Returns the handle, as long as another one exists.
    pub fn upgrade(&self) -> Option<RaftHandle> {
        self.0.upgrade().map(RaftHandle)
    }
}

pub(super) fn permits() -> Semaphore {
    Semaphore::new(MAX_PROPOSALS)
}

impl RaftHandle {
    /// Returns a handle that does not keep the driver running.
    pub fn downgrade(&self) -> WeakRaftHandle {
        WeakRaftHandle(Arc::downgrade(&self.0))
    }

    /// Proposes an entry; returns when it is committed and applied here. Only possible on the leader.
    pub async fn propose(&self, data: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        let data = data.into();
        if data.len() > MAX_PROPOSAL {
            return Err(ProposeError::TooLarge { size: data.len(), limit: MAX_PROPOSAL });
        }
        if data.is_empty() {
            return Err(ProposeError::Empty);
        }
        let began = Instant::now();
        let applied = self.ask(|answer| Event::Propose(data, answer)).await?;
        self.0.metrics.commit.observe(began.elapsed().as_secs_f64());
        Ok(applied)
    }

    /// Returns the metrics of this node.
    pub fn metrics(&self) -> &Metrics {
        &self.0.metrics
    }

    /// Adds a manager as a learner; it becomes a voter automatically once it has caught up. Returns its entry in the
    /// member table. Another call for the same node returns the same entry, as long as it is a learner.
    pub async fn add_member(&self, node_id: NodeId, address: String) -> Result<Member, ProposeError> {
        let wanted = Wanted::Add { node_id, address };
        self.ask(|answer| Event::Change(wanted, answer)).await?;
        let status = self.status();
        let mut members = status.members.into_iter().map(|m| m.member);
        members.find(|m| m.node_id == node_id).ok_or_else(|| ProposeError::Unknown {
            reason: "the manager was removed immediately after it was added".to_owned(),
        })
    }

    /// Removes a manager for good. If a leader is to remove itself, it first transfers leadership and returns
    /// [`ProposeError::NotLeader`] with its successor: repeat the request there.
    pub async fn remove_member(&self, raft_id: u64) -> Result<(), ProposeError> {
        self.ask(|answer| Event::Change(Wanted::Remove(raft_id), answer)).await.map(|_| ())
    }

    /// Sets the address of a manager in the member table.
    pub async fn update_address(&self, raft_id: u64, address: String) -> Result<(), ProposeError> {
        let wanted = Wanted::UpdateAddress { raft_id, address };
        self.ask(|answer| Event::Change(wanted, answer)).await.map(|_| ())
    }

    /// Returns the applied index once everything that was committed before the call is applied here. Works on every
    /// member.
    pub async fn read_barrier(&self) -> Result<u64, ReadError> {
        let (answer, result) = oneshot::channel();
        self.tell(Event::Read(answer)).map_err(|()| ReadError::Stopped)?;
        match tokio::time::timeout(self.0.timeout, result).await {
            Ok(answer) => answer.unwrap_or(Err(ReadError::Stopped)),
            Err(_) => Err(ReadError::NoLeader(self.status().quorum())),
        }
    }

    /// Transfers leadership to a voter (`None`: the best one). Returns when another manager leads, or `false` if that
    /// has not happened within the timeout.
    pub async fn transfer_leadership(&self, to: Option<u64>) -> bool {
        let mut status = self.watch();
        let me = status.borrow().id;
        if self.tell(Event::Transfer(to)).is_err() {
            return false;
        }
        let moved = |s: &Status| s.leader.as_ref().is_some_and(|l| l.raft_id != me);
        let waiting = status.wait_for(moved);
        matches!(tokio::time::timeout(self.0.timeout, waiting).await, Ok(Ok(_)))
    }

    /// Processes a message from another manager. Answers are sent by the transport.
    pub fn step(&self, message: Bytes) {
        let _stopped = self.tell(Event::Step(message));
    }

    /// Reports that messages to that manager were lost.
    pub fn report_unreachable(&self, raft_id: u64) {
        let _stopped = self.tell(Event::Unreachable(raft_id));
    }

    /// Begins to receive a snapshot; `message` is the one in [`crate::OutgoingSnapshot`].
    pub fn receive_snapshot(&self, message: Bytes) -> Result<IncomingSnapshot, ReceiveError> {
        let meta = Core::announced_snapshot(&message)?.ok_or(ReceiveError::NoSnapshot)?;
        let writer = self.0.snapshots.create(&meta)?;
        Ok(IncomingSnapshot { message, writer, shared: self.0.clone() })
    }

    /// Returns the current status of this manager.
    pub fn status(&self) -> Status {
        self.0.status.borrow().clone()
    }

    /// Returns a receiver that is notified when the status changes.
    pub fn watch(&self) -> watch::Receiver<Status> {
        self.0.status.clone()
    }

    /// Changes when snapshots are made and how many are kept.
    pub fn set_snapshot_policy(&self, policy: SnapshotPolicy) {
        let _stopped = self.tell(Event::Policy(policy));
    }

    /// Ends the driver: transfers leadership, finishes all writes, and returns when the directory is free.
    pub async fn stop(&self) {
        self.0.stopping.store(true, Ordering::Relaxed);
        let _stopped = self.tell(Event::Stop);
        self.ended().await;
    }

    /// True since the beginning of [`RaftHandle::stop`]: writes may fail from then on.
    pub fn is_stopping(&self) -> bool {
        self.0.stopping.load(Ordering::Relaxed)
    }

    /// Ends the driver at once, as a crash would.
    pub async fn abort(&self) {
        let _stopped = self.tell(Event::Abort);
        self.ended().await;
    }

    /// Returns when the driver has ended, for any reason.
    pub async fn ended(&self) {
        let mut status = self.watch();
        // An error means that the driver is gone, which is the same.
        let _gone = status.wait_for(|s| s.stopped).await;
    }

    fn tell(&self, event: Event) -> Result<(), ()> {
        self.0.events.send(event).map_err(|_| ())
    }

    async fn ask(&self, event: impl FnOnce(ProposeAnswer) -> Event) -> Result<Applied, ProposeError> {
        let _permit = self.0.permits.acquire().await.map_err(|_| ProposeError::Stopped)?;
        let (answer, result) = oneshot::channel();
        self.tell(event(answer)).map_err(|()| ProposeError::Stopped)?;
        match tokio::time::timeout(self.0.timeout, result).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(ProposeError::Unknown { reason: "this manager stopped".to_owned() }),
            Err(_) => Err(ProposeError::Unknown { reason: self.why_late() }),
        }
    }

    fn why_late(&self) -> String {
        let quorum = self.status().quorum();
        if quorum.is_there() {
            format!("no response within {:?}", self.0.timeout)
        } else {
            format!("the cluster has no quorum: {quorum}")
        }
    }
}

/// A snapshot that is being received. Writes block. If it is dropped before [`IncomingSnapshot::finish`], no file
/// remains.
pub struct IncomingSnapshot {
    message: Bytes,
    writer: SnapshotWriter,
    shared: Arc<Shared>,
}

impl Write for IncomingSnapshot {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.writer.write(data)
    }
    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

impl IncomingSnapshot {
    /// Makes the complete snapshot durable and passes it to the driver.
    pub fn finish(self) -> Result<(), ReceiveError> {
        let written = self.writer.finish()?;
        let event = Event::SnapshotReceived { message: self.message, written };
        self.shared.events.send(event).map_err(|_| ReceiveError::Stopped)
    }
}
