//! Nodes.

use std::net::SocketAddr;

use swarm_types::cluster::version::Version;
use swarm_types::node::{
    Availability, ManagerMembership, Node, NodeDescription, NodeReason, NodeSpec, NodeState, NodeStatus, Role,
};
use swarm_types::time::Timestamp;

use super::network::{addrs, short, texts};
use super::standalone::{from_places, places};
use super::stored_reason;
use super::{Malformed, id, nested, required};
use crate::v1;
use v1::node_status::{Reason, State};

impl From<Role> for v1::Role {
    fn from(r: Role) -> Self {
        match r {
            Role::Worker => v1::Role::Worker,
            Role::Manager => v1::Role::Manager,
        }
    }
}

impl From<v1::Role> for Role {
    fn from(r: v1::Role) -> Self {
        match r {
            v1::Role::Worker => Role::Worker,
            v1::Role::Manager => Role::Manager,
        }
    }
}

impl From<Availability> for v1::Availability {
    fn from(a: Availability) -> Self {
        match a {
            Availability::Active => v1::Availability::Active,
            Availability::Pause => v1::Availability::Pause,
            Availability::Drain => v1::Availability::Drain,
        }
    }
}

impl From<v1::Availability> for Availability {
    fn from(a: v1::Availability) -> Self {
        match a {
            v1::Availability::Active => Availability::Active,
            v1::Availability::Pause => Availability::Pause,
            v1::Availability::Drain => Availability::Drain,
        }
    }
}

fn role(number: i32, field: &str) -> Result<Role, Malformed> {
    v1::Role::try_from(number).map(Into::into).map_err(|e| Malformed::new(field, e))
}

impl From<&NodeSpec> for v1::NodeSpec {
    fn from(s: &NodeSpec) -> Self {
        v1::NodeSpec {
            annotations: Some((&s.annotations).into()),
            role: v1::Role::from(s.role).into(),
            availability: v1::Availability::from(s.availability).into(),
        }
    }
}

impl TryFrom<v1::NodeSpec> for NodeSpec {
    type Error = Malformed;
    fn try_from(s: v1::NodeSpec) -> Result<Self, Malformed> {
        let availability = v1::Availability::try_from(s.availability);
        Ok(NodeSpec {
            annotations: required(s.annotations, "annotations")?.into(),
            role: role(s.role, "role")?,
            availability: availability.map_err(|e| Malformed::new("availability", e))?.into(),
        })
    }
}

impl From<&NodeDescription> for v1::NodeDescription {
    fn from(d: &NodeDescription) -> Self {
        v1::NodeDescription {
            hostname: d.hostname.clone(),
            platform: Some((&d.platform).into()),
            resources: Some(d.resources.into()),
            host_reserve: (d.host_reserve != Default::default()).then(|| d.host_reserve.into()),
            engine_version: d.engine_version.clone(),
            engine_build: d.engine_build.clone(),
            engine_labels: d.engine_labels.clone(),
            missing_controllers: d.missing_controllers.clone(),
            network: Some((&d.network).into()),
            container_level: d.version.0,
            allows_host_access: d.allows_host_access,
            is_shutting_down: d.is_shutting_down,
            disk_error: d.disk_error.clone(),
            disk_pressure: d.disk_pressure.clone(),
            generic: d.generic.clone(),
            named_resources: d.named_resources.iter().map(Into::into).collect(),
            metrics_addr: d.metrics_addr.map(|addr| addr.to_string()).unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::NodeDescription> for NodeDescription {
    type Error = Malformed;
    fn try_from(d: v1::NodeDescription) -> Result<Self, Malformed> {
        Ok(NodeDescription {
            hostname: d.hostname,
            platform: required(d.platform, "platform")?.into(),
            resources: required(d.resources, "resources")?.into(),
            host_reserve: d.host_reserve.unwrap_or_default().into(),
            engine_version: d.engine_version,
            engine_build: d.engine_build,
            engine_labels: d.engine_labels,
            missing_controllers: d.missing_controllers,
            version: Version(d.container_level),
            allows_host_access: d.allows_host_access,
            is_shutting_down: d.is_shutting_down,
            disk_error: d.disk_error,
            disk_pressure: d.disk_pressure,
            generic: d.generic,
            named_resources: d.named_resources.into_iter().map(Into::into).collect(),
            metrics_addr: socket_addr(&d.metrics_addr, "metrics_addr")?,
            network: d.network.map(TryFrom::try_from).transpose()?.unwrap_or_default(),
        })
    }
}

/// Parses an address with a port, which may be empty.
fn socket_addr(text: &str, field: &str) -> Result<Option<SocketAddr>, Malformed> {
    let parsed = (!text.is_empty()).then(|| text.parse()).transpose();
    parsed.map_err(|e| Malformed::new(field, format!("`{text}`: {e}")))
}

impl From<&Node> for v1::Node {
    fn from(n: &Node) -> Self {
        let state = match n.status.state {
            NodeState::Unknown => State::Unknown,
            NodeState::Down => State::Down,
            NodeState::Ready => State::Ready,
        };
        v1::Node {
            id: n.id.to_string(),
            meta: Some(n.meta.into()),
            spec: Some((&n.spec).into()),
            description: Some((&n.description).into()),
            status: Some(v1::NodeStatus {
                state: state.into(),
                message: n.status.message.clone(),
                addr: n.status.addr.clone(),
                since_ms: n.status.since.0,
                reason: Reason::from(n.status.reason).into(),
            }),
            role: v1::Role::from(n.role).into(),
            index: n.index.into(),
            spec_at: n.spec_at,
            entry: texts(&n.entry),
            standalone: places(&n.standalone),
            manager: n
                .manager
                .as_ref()
                .map(|m| v1::ManagerMembership { raft_id: m.raft_id, addr: m.addr.clone() }),
            removed_volumes: n.removed_volumes.clone(),
            outdated_tags: n.outdated_tags.clone(),
            directories: n.directories.iter().map(|(path, one)| (path.clone(), one.into())).collect(),
        }
    }
}

impl From<NodeReason> for Reason {
    fn from(reason: NodeReason) -> Self {
        match reason {
            NodeReason::Other | NodeReason::ShutDown => Reason::Other,
            NodeReason::Left => Reason::Left,
            NodeReason::DaemonSilent => Reason::DaemonSilent,
        }
    }
}

fn reason(s: &v1::NodeStatus) -> NodeReason {
    match Reason::try_from(s.reason) {
        // A shutdown has no code of its own.
        Ok(Reason::NotSent | Reason::Other) => stored_reason::node(&s.message),
        Ok(Reason::Left) => NodeReason::Left,
        Ok(Reason::DaemonSilent) => NodeReason::DaemonSilent,
        // A newer version may send reasons that this one does not have.
        Err(_) => NodeReason::Other,
    }
}

impl TryFrom<v1::NodeStatus> for NodeStatus {
    type Error = Malformed;
    fn try_from(s: v1::NodeStatus) -> Result<Self, Malformed> {
        let state = State::try_from(s.state).map_err(|e| Malformed::new("state", e))?;
        Ok(NodeStatus {
            reason: reason(&s),
            state: match state {
                State::Unknown => NodeState::Unknown,
                State::Down => NodeState::Down,
                State::Ready => NodeState::Ready,
            },
            message: s.message,
            addr: s.addr,
            since: Timestamp(s.since_ms),
        })
    }
}

impl TryFrom<v1::Node> for Node {
    type Error = Malformed;
    fn try_from(n: v1::Node) -> Result<Self, Malformed> {
        Ok(Node {
            id: id(&n.id, "id")?,
            meta: required(n.meta, "meta")?.into(),
            spec: nested(n.spec, "spec")?,
            description: nested(n.description, "description")?,
            status: nested(n.status, "status")?,
            role: role(n.role, "role")?,
            index: short(n.index, "index")?,
            spec_at: n.spec_at,
            entry: addrs(&n.entry, "entry")?,
            standalone: from_places(n.standalone)?,
            manager: n.manager.map(|m| ManagerMembership { raft_id: m.raft_id, addr: m.addr }),
            removed_volumes: n.removed_volumes,
            outdated_tags: n.outdated_tags,
            directories: n.directories.into_iter().map(|(path, one)| (path, one.into())).collect(),
        })
    }
}
