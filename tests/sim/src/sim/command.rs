//! Commands of users, and their decision by the shipped `control` functions.

use std::sync::Arc;

use swarm_manager_core::address;
use swarm_manager_core::context::Context;
use swarm_manager_core::control::cluster::Joining;
use swarm_manager_core::control::{self, Denied, resolve};
use swarm_manager_core::node;
use swarm_manager_core::node::promotion::Member;
use swarm_manager_core::service::rebalance;
use swarm_manager_core::stack;
use swarm_manager_core::store::Draft;
use swarm_types::data::{Content, DataKind, DataSpec};
use swarm_types::id::NodeId;
use swarm_types::network::NetworkSpec;
use swarm_types::network::floating::FloatingSpec;
use swarm_types::node::{Availability, ManagerMembership, NodeSpec, Role};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::TaskSpec;

use super::floating::ADDRESS;

/// Change that a user, or the leader's driver, wants written.
#[derive(Debug, Clone)]
pub enum Command {
    Create(ServiceSpec),
    /// Replaces the spec of a service, but not its name.
    Update {
        name: String,
        change: Change,
    },
    Rollback(String),
    Remove(String),
    /// Deploys a stack. Its services must not be among those whose writes `no_acknowledged_write_lost` follows.
    Deploy(stack::control::Request),
    /// Rebalances all services once.
    Rebalance,
    /// Adds the floating address, or replaces its settings.
    AddAddress(FloatingSpec),
    RemoveAddress,
    CreateNetwork(NetworkSpec),
    RemoveNetwork(String),
    CreateSecret(DataSpec),
    /// Replaces the content of a secret: services that use it are updated.
    ReplaceSecret(String, Content),
    RemoveSecret(String),
    Node {
        name: String,
        change: NodeChange,
    },
    RemoveNode {
        name: String,
        force: bool,
    },
    /// A machine presents a join token.
    Join {
        host: usize,
        node: NodeId,
        role: Role,
    },
    /// Sent by the leader's driver: a node has its role.
    SetRole(NodeId, Role),
    /// Sent by the leader's driver: a node is a member of the group.
    SetMembership(NodeId, ManagerMembership),
}

/// Change of a service.
#[derive(Debug, Clone)]
pub enum Change {
    Replicas(u64),
    Label(String),
    /// Change of the template.
    Task(fn(&mut TaskSpec, &str), String),
    /// Change of another part of the spec.
    Spec(fn(&mut ServiceSpec, &str), String),
}

/// Change of a node.
#[derive(Debug, Clone)]
pub enum NodeChange {
    Availability(Availability),
    Label(String, Option<String>),
    Role(Role),
}

/// Result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The command is written.
    Done,
    /// The command was refused, with the reason.
    Denied(String),
    /// This manager does not lead or cannot write now. Contains the presumed leader.
    Elsewhere(Option<usize>),
}

impl Command {
    /// Decides the command on a draft.
    ///
    /// # Errors
    /// Returns the error of the `control` function.
    pub fn decide(&self, draft: &mut Draft, ctx: &mut Context<'_>, members: &[Member]) -> Result<(), Denied> {
        match self {
            Command::Create(spec) => control::service::create(draft, spec.clone(), ctx).map(|_| ()),
            Command::Update { name, change } => {
                let service = resolve::service(draft, name)?.clone();
                let mut spec = service.spec.clone();
                change.apply(&mut spec);
                control::service::update(draft, &service.id, service.meta.version, spec)
            }
            Command::Rollback(name) => {
                let service = resolve::service(draft, name)?.clone();
                control::service::rollback(draft, &service.id, service.meta.version)
            }
            Command::Remove(name) => {
                let id = resolve::service(draft, name)?.id;
                control::service::remove(draft, &id)
            }
            Command::Deploy(request) => stack::control::apply(draft, request, ctx).map(|_| ()),
            Command::Rebalance => rebalance::control::request(draft, &[]).map(|_| ()),
            Command::AddAddress(spec) => address::control::add(draft, ADDRESS, spec),
            Command::RemoveAddress => address::control::remove(draft, ADDRESS),
            Command::CreateNetwork(spec) => control::network::create(draft, spec.clone(), ctx).map(|_| ()),
            Command::RemoveNetwork(name) => {
                let id = resolve::network(draft, name)?.id;
                control::network::remove(draft, &id)
            }
            Command::CreateSecret(spec) => {
                control::data::create(draft, DataKind::Secret, spec.clone(), ctx).map(|_| ())
            }
            Command::ReplaceSecret(name, content) => {
                let data = resolve::data(draft, DataKind::Secret, name)?.clone();
                let labels = data.spec.annotations.labels.clone();
                control::data::update(draft, &data.id, Some(content.clone()), labels, ctx).map(|_| ())
            }
            Command::RemoveSecret(name) => {
                let id = resolve::data(draft, DataKind::Secret, name)?.id;
                control::data::remove(draft, &id)
            }
            Command::Node { name, change } => {
                let node = resolve::node(draft, name)?.clone();
                let mut spec = node.spec.clone();
                change.apply(&mut spec);
                control::node::update(draft, &node.id, node.meta.version, spec, members)
            }
            Command::RemoveNode { name, force } => {
                let id = resolve::node(draft, name)?.id;
                control::node::remove(draft, &id, *force)
            }
            Command::Join { host, node, role } => {
                let (availability, addr) = (Availability::Active, format!("10.0.0.{host}"));
                control::cluster::join(
                    draft,
                    &Joining { node: *node, role: *role, availability, addr, volumes: Vec::new() },
                )
            }
            Command::SetRole(node, role) => {
                node::promotion::set_role(draft, node, *role);
                Ok(())
            }
            Command::SetMembership(node, membership) => {
                node::promotion::set_membership(draft, node, membership.clone());
                Ok(())
            }
        }
    }
}

impl Change {
    /// Applies the change to a spec.
    pub fn apply(&self, spec: &mut ServiceSpec) {
        match self {
            Change::Replicas(n) => spec.mode = Mode::Replicated { replicas: *n },
            Change::Label(value) => {
                spec.annotations.labels.insert("l".into(), value.clone());
            }
            Change::Task(change, value) => change(Arc::make_mut(&mut spec.task), value),
            Change::Spec(change, value) => change(spec, value),
        }
    }
}

impl NodeChange {
    fn apply(&self, spec: &mut NodeSpec) {
        match self {
            NodeChange::Availability(availability) => spec.availability = *availability,
            NodeChange::Label(key, Some(value)) => {
                spec.annotations.labels.insert(key.clone(), value.clone());
            }
            NodeChange::Label(key, None) => {
                spec.annotations.labels.remove(key);
            }
            NodeChange::Role(role) => spec.role = *role,
        }
    }
}
