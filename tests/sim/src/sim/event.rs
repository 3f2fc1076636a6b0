//! Events of the simulation, and the messages on its network.

use bytes::Bytes;
use swarm_manager_core::node::dispatcher::duplicate::Probe;
use swarm_types::container::health::HealthStatus;
use swarm_types::id::{NodeId, SessionId, TaskId};
use swarm_types::network::set::{NetworkReport, NetworksMessage};
use swarm_types::node::NodeDescription;
use swarm_types::task::TaskStatus;
use swarm_types::task::assignment::AssignmentsMessage;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_types::volume::standby::Lease;
use swarm_worker_core::observed::Exit;

use super::command::{Answer, Command};
use super::disk::Snapshot;
use super::net::Host;

/// Event of the simulation. `life` is the process that it is for: another one ignores it.
#[derive(Debug, Clone)]
pub enum What {
    /// Tick of the manager's logical clock.
    Tick { host: Host, life: u64 },
    /// A message arrives.
    Deliver { from: Host, to: Host, body: Body },
    /// The manager's write is durable, or failed.
    DiskDone { host: Host, life: u64 },
    /// The manager's snapshot is durable.
    SnapshotDone { host: Host, life: u64 },
    /// Wake-up that the leader requested.
    LeaderWake { host: Host, life: u64, at: Timestamp },
    /// Wake-up that the agent requested.
    AgentWake { host: Host, life: u64, at: Timestamp },
    /// The kernel of a node has applied the networks.
    KernelAgrees { host: Host, life: u64, turn: u64 },
    /// The agent dials.
    Dial { host: Host, life: u64, conn: u64 },
    /// The agent sends a heartbeat.
    Beat { host: Host, life: u64, conn: u64 },
    /// A deadline of the agent is over.
    Late { host: Host, life: u64, conn: u64, wait: Wait },
    /// An operation on a container has ended.
    OpDone { host: Host, life: u64, task: TaskId, op: u64 },
    /// The host of a node answered the probe that the leader sent at `asked`.
    HostAnswered { host: Host, life: u64, node: NodeId, asked: Timestamp },
    /// A container ends by itself.
    Exit { host: Host, task: TaskId, exit: Exit },
    /// The health of a container changes. With `None`, a daemon that has restarted checks it again.
    Checked { host: Host, task: TaskId, health: Option<HealthStatus> },
    /// The user stops waiting for a command.
    GiveUp { ask: u64 },
    /// The user sends a command, or sends it again.
    Ask { ask: u64 },
    /// A daemon that gets too little processor time stalls again, unless `until_ms` has come.
    Stall { host: Host, until_ms: u64 },
    /// A suspended process continues.
    Resume { host: Host, life: u64 },
    /// The daemon of a host that shuts down checks whether its tasks have stopped; at `until_ms` it waits no longer.
    ShuttingDown { host: Host, life: u64, until_ms: u64, off_ms: Option<u64> },
    /// A host boots.
    Boot { host: Host },
    /// A connection that lost a message breaks.
    Break { host: Host, conn: u64 },
    /// The kernel sends data again that a network fault held up.
    Resend { from: Host, to: Host, conn: u64, tries: u64 },
    /// The next fault begins.
    Fault,
    /// The user sends another command.
    Idea,
    /// Leases are renewed or end, and leaders look at standby copies.
    LeaseTick,
    /// Nodes add, announce and remove the floating address.
    AddressTick,
}

/// Answer that an agent waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// Answer to its registration.
    Registered,
    /// Answer to a heartbeat.
    Beat(u64),
    /// Answer to a report.
    Report(u64),
}

/// Message on the network.
#[derive(Debug, Clone)]
pub enum Body {
    /// Raft message with the clock of the sender.
    Raft(Bytes, Timestamp),
    /// Snapshot with the message that announces it.
    RaftSnapshot { message: Bytes, content: Box<Snapshot> },
    /// Result of sending a snapshot.
    SnapshotSent { to: u64, arrived: bool },
    /// A manager cannot be reached.
    Unreachable { raft_id: u64 },
    /// An agent requests a session. `life` is its instance; with `probe`, the leader judges the request again.
    Register { conn: u64, life: u64, probe: Option<Probe>, description: Box<NodeDescription> },
    /// The session was created.
    Registered { conn: u64, session: SessionId, term: u64, managers: Vec<Host> },
    /// Current managers.
    Managers { conn: u64, managers: Vec<Host> },
    /// Assignments of the node.
    Assign { conn: u64, session: SessionId, message: AssignmentsMessage },
    /// Network state for the node.
    Networks { session: SessionId, message: NetworksMessage },
    /// Report of a node about its networks.
    ReportNetworks { conn: u64, session: SessionId, n: u64, report: Box<NetworkReport> },
    /// The network report was accepted.
    NetworksReported { conn: u64, n: u64 },
    /// The session, or the request for one, is over.
    Close { conn: u64, leader: Option<Host> },
    /// The agent closed the connection.
    HungUp { conn: u64 },
    /// The node leaves the cluster.
    Goodbye { conn: u64, session: SessionId },
    /// Heartbeat of an agent.
    Heartbeat { conn: u64, session: SessionId, n: u64 },
    /// Answer to a heartbeat.
    HeartbeatSeen { conn: u64, n: u64 },
    /// Report of task statuses.
    Report { conn: u64, session: SessionId, n: u64, statuses: Vec<(TaskId, TaskStatus)> },
    /// The task report was accepted.
    Reported { conn: u64, n: u64, states: Vec<(TaskId, TaskState)> },
    /// An agent requests leases; `sent_ms` is the time from which it counts them.
    RenewLeases { conn: u64, session: SessionId, sent_ms: u64, tasks: Vec<TaskId> },
    /// Answer to the request that was sent at `sent_ms`.
    LeasesRenewed { sent_ms: u64, leases: Vec<(TaskId, Lease)> },
    /// Command of a user.
    Ask { ask: u64, command: Box<Command> },
    /// Result of a command.
    Answer { ask: u64, answer: Answer },
    /// A manager wants to join the group, or checks its membership under this number (0: it has none).
    JoinGroup { raft_id: u64 },
    /// The number is no member of the group.
    Outside { raft_id: u64 },
    /// The manager may join under this number.
    Joined { raft_id: u64 },
}
