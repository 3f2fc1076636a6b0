//! Message: inputs and effects of a leader.
//!
//! Reads:   nothing.
//! Writes:  nothing: defines plain values.
//! Never:   contains types of the wire format.
//! Start:   [`Input`], [`Effect`].

use swarm_types::id::{NodeId, SessionId, TaskId};
use swarm_types::network::set::{NetworkProblem, NetworkReport, NetworksMessage};
use swarm_types::node::NodeDescription;
use swarm_types::task::TaskStatus;
use swarm_types::task::assignment::AssignmentsMessage;
use swarm_types::time::Timestamp;

use crate::node::dispatcher::{CloseReason, HostAddrs, ManySilent};
use crate::reason::Reason;
use crate::store::{Event, Key, Transaction};

/// Input of a leader. The view passed with an input is never older than the input.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// A transaction was applied: the last proposal of this leader (`own`), or a change from elsewhere, such as a user
    /// command. All of them arrive, in log order.
    Committed {
        /// Changes of the transaction.
        events: Vec<Event>,
        /// True for the transaction of the last [`Effect::Propose`].
        own: bool,
    },
    /// The proposal was committed, but the store refused it: the objects had changed in the meantime.
    Refused,
    /// The proposal was not appended to the log and never will be. A proposal of unknown outcome is *not* lost: an
    /// elected manager learns the outcome of everything that it appended, or it is deposed. The next
    /// [`Leader`](super::Leader) is created only when all entries of earlier terms are applied. (Otherwise the same
    /// changes could be made twice, under different ids.)
    Lost,
    /// The proposal is larger than a log entry may be.
    TooLarge,
    /// The time of [`Effect::WakeAt`] has come.
    Tick,
    /// The host of a node answered the probe sent at this time ([`Effect::ProbeHost`]).
    HostAnswered(NodeId, Timestamp),
    /// An event of the session of a node's agent.
    Session(NodeId, SessionInput),
    /// An agent reports how its kernel applied the network configuration.
    NetworkStatus(NodeId, SessionId, Box<NetworkReport>),
    /// An agent reports the states of its tasks.
    Statuses(NodeId, SessionId, Vec<(TaskId, TaskStatus)>),
}

/// Event of an agent's session.
#[derive(Debug, Clone, PartialEq)]
pub enum SessionInput {
    /// The session begins. The driver generated its id.
    Registered {
        /// Id of the new session.
        session: SessionId,
        /// Description of the node's machine.
        description: Box<NodeDescription>,
        /// Source address of the agent's connection, without a port.
        addr: String,
    },
    /// A message arrived on the session; each one counts as a heartbeat.
    Heartbeat {
        /// Id of the session.
        session: SessionId,
    },
    /// The disk pressure of the node has changed.
    DiskPressure {
        /// Id of the session.
        session: SessionId,
        /// New value of [`NodeDescription::disk_pressure`].
        text: String,
    },
    /// The session ended.
    Ended {
        /// Id of the session.
        session: SessionId,
        /// True if the agent announced that its node leaves the cluster.
        goodbye: bool,
    },
}

/// Action for the driver to carry out.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Append this to the Raft log. There is one proposal at a time: the next follows after the outcome of this one.
    Propose(Proposal),
    /// Send task assignments on a session.
    Send(NodeId, SessionId, AssignmentsMessage),
    /// Send network configuration on a session.
    SendNetworks(NodeId, SessionId, NetworksMessage),
    /// Report the current problems of a node's networks to operators; none: they work again.
    NetworkProblems(NodeId, Vec<NetworkProblem>),
    /// Probe whether the host of a node responds. An answer arrives as [`Input::HostAnswered`]; silence causes no
    /// input.
    ProbeHost(NodeId, HostAddrs),
    /// Report to operators that many nodes fell silent at once, and that none of them is set to Down for now.
    ManySilent(ManySilent),
    /// Close this session.
    Close(NodeId, SessionId, CloseReason),
    /// Send an [`Input::Tick`] at this time; replaces the previous request.
    WakeAt(Timestamp),
}

/// A transaction, and the reason of each of its changes.
#[derive(Debug, Clone, PartialEq)]
pub struct Proposal {
    /// Transaction to append to the log.
    pub transaction: Transaction,
    /// Object and reason of each change in order of decision, for the driver's log output.
    pub reasons: Vec<(Key, Reason)>,
    /// Names of the loops that have planned the changes.
    pub loops: Vec<&'static str>,
}
