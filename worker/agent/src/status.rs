//! [`Status`]: the agent's connection to the cluster and the state of the node, for `info` and for the daemon.

use swarm_types::id::SessionId;
use swarm_types::node::Node;

/// Status of the agent, kept up to date in a watch channel.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    /// Manager that the node is registered with, `host:port`; `None` while it is disconnected.
    pub manager: Option<String>,
    /// Id of the session with that manager.
    pub session: Option<SessionId>,
    /// Reason for the end of the last session, or for a failed connection; `None` while there is a session.
    pub error: Option<String>,
    /// True if this node was removed from the cluster: the agent stops its containers and then ends.
    pub removed: bool,
    /// True if a leader has refused this machine as a copy of the node.
    pub is_copy: bool,
    /// Address of every known manager, `host:port`; the leader first, if known.
    pub managers: Vec<String>,
    /// This node as the managers see it, with its role and availability.
    pub node: Option<Node>,
    /// Root certificate of the cluster, PEM; empty until a manager has sent it.
    pub root_cert_pem: String,
    /// Number of tasks on this node, including ended ones whose containers are kept.
    pub tasks: usize,
    /// Number of statuses that no manager has confirmed yet.
    pub owed: usize,
}
