//! Bridge: networks of the driver `bridge`, which each node has for itself.
//!
//! Such a network is a sandbox without a VXLAN device: only tasks of the same node reach each other, and virtual
//! addresses lead to these tasks only. Tasks connect to the outside by `gw0`, as on other networks, and publish
//! ports in host mode. The predefined network `bridge` is `gw0` and nothing else.
//!
//! Reads:   a task and the driver of its network.
//! Writes:  nothing: returns whether this node reaches the task.
//! Never:   leads to another node.
//! Start:   [`reaches`].

use swarm_types::id::NodeId;
use swarm_types::network::NetworkDriver;
use swarm_types::network::set::TaskEndpoint;

/// True if the node `own` can reach the task.
pub fn reaches(driver: NetworkDriver, own: NodeId, task: &TaskEndpoint) -> bool {
    match driver {
        NetworkDriver::Overlay | NetworkDriver::Macvlan => true,
        NetworkDriver::Bridge => task.node == own,
    }
}
