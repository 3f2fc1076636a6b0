//! `swarmctl node …`: manages nodes.

pub mod change;
mod inspect;
mod ls;
mod ps;
mod rm;
mod volumes;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_proto::convert::Malformed;
use swarm_proto::v1;
use swarm_types::node::{Node, Role};

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// List the tasks of nodes
    Ps(ps::Args),
    /// Show the details of nodes
    Inspect(inspect::Args),
    /// Change availability, role or labels of a node
    Update(change::Args),
    /// Promote workers to managers
    Promote(change::Nodes),
    /// Demote managers to workers
    Demote(change::Nodes),
    /// Remove nodes that are down
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
}

pub async fn run(command: NodeCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        NodeCommand::Ls(args) => ls::run(args, &client).await,
        NodeCommand::Ps(args) => ps::run(args, &client).await,
        NodeCommand::Inspect(args) => inspect::run(args, &client).await,
        NodeCommand::Update(args) => change::run(args, &client).await,
        NodeCommand::Promote(nodes) => change::role(nodes, Role::Manager, &client).await,
        NodeCommand::Demote(nodes) => change::role(nodes, Role::Worker, &client).await,
        NodeCommand::Rm(args) => rm::run(args, &client).await,
    }
}

/// Returns the node with this id or name, or the connected one for `self`.
async fn get(client: &Client, reference: &str) -> Outcome<(Node, Option<v1::ManagerStatus>)> {
    entry(get_entry(client, reference).await?)
}

/// Returns the same node as [`get`], with all information that managers have about it.
async fn get_entry(client: &Client, reference: &str) -> Outcome<v1::NodeEntry> {
    let reference = client.node_reference(reference).await?;
    let answer = client.control().get_node(v1::GetNodeRequest { reference }).await?.into_inner();
    Ok(answer.entry.unwrap_or_default())
}

pub fn entry(entry: v1::NodeEntry) -> Outcome<(Node, Option<v1::ManagerStatus>)> {
    let missing = Malformed { field: "node".into(), problem: "missing".into() };
    Ok((Node::try_from(entry.node.ok_or(missing)?)?, entry.manager))
}
