//! `swarmctl volume …`: manages the volumes of the cluster.

pub mod anonymous;
pub(crate) mod backup;
mod create;
mod extend_leases;
mod history;
mod inspect;
mod ls;
mod r#move;
mod node;
mod prune;
mod restore;
mod rm;
pub mod schedule;
mod snapshot;
mod together;
mod update;
mod r#use;

use clap::Subcommand;
use swarm_proto::convert::Malformed;
use swarm_proto::v1::{ListNodesRequest, ListVolumesRequest, VolumeEntry};
use swarm_types::id::NodeId;
use swarm_types::node::Node;
use swarm_types::time::Timestamp;
use swarm_types::volume::{Volume, VolumeCopy};

pub use r#move::move_to;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// Back up volumes now
    Backup(backup::Args),
    /// Define a volume; a node creates it when a task needs it
    Create(create::Args),
    /// Keep tasks with standby copies running during planned manager downtime
    ExtendLeases(extend_leases::Args),
    /// List the snapshots, backups and kept data of a volume
    History(history::Args),
    /// Show the details of volumes
    Inspect(inspect::Args),
    /// List volumes
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Move the data of a volume, and the tasks that use it, to another node
    Move(r#move::Args),
    /// Remove unused volumes
    Prune(prune::Args),
    /// Restore a volume from a snapshot or a backup, in place or as a new volume
    Restore(restore::Args),
    /// Remove volumes with their data on every node
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
    /// Take simultaneous snapshots of volumes, or remove a snapshot
    Snapshot(snapshot::Args),
    /// Change the settings for backups, snapshots and the standby copy of volumes
    Update(update::Args),
    /// Let tasks continue with an older copy of a volume, or with an empty one
    Use(r#use::Args),
}

pub async fn run(command: VolumeCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        VolumeCommand::Backup(args) => backup::run(args, &client).await,
        VolumeCommand::Create(args) => create::run(args, &client).await,
        VolumeCommand::ExtendLeases(args) => extend_leases::run(&args, &client).await,
        VolumeCommand::History(args) => Box::pin(history::run(&args, &client)).await,
        VolumeCommand::Inspect(args) => inspect::run(args, &client).await,
        VolumeCommand::Ls(args) => ls::run(args, &client).await,
        VolumeCommand::Move(args) => r#move::run(args, &client).await,
        VolumeCommand::Prune(args) => prune::run(args, &client).await,
        VolumeCommand::Restore(args) => restore::run(args, &client).await,
        VolumeCommand::Rm(args) => rm::run(args, &client).await,
        VolumeCommand::Snapshot(args) => Box::pin(snapshot::run(args, &client)).await,
        VolumeCommand::Update(args) => Box::pin(update::run(&args, &client)).await,
        VolumeCommand::Use(args) => r#use::run(args, &client).await,
    }
}

/// A volume, with the services and nodes that the managers know for it.
struct Known {
    volume: Volume,
    services: Vec<String>,
    /// Names of the nodes that may have a copy of the data.
    nodes: Vec<String>,
    /// Time of its next backup, if the cluster's default applies.
    default_backup_at: Option<Timestamp>,
}

impl TryFrom<VolumeEntry> for Known {
    type Error = Malformed;
    fn try_from(entry: VolumeEntry) -> Result<Self, Malformed> {
        let missing = Malformed { field: "volume".into(), problem: "missing".into() };
        let volume = entry.volume.ok_or(missing)?.try_into()?;
        let default_backup_at = Some(Timestamp(entry.default_backup_at_ms)).filter(|at| !at.is_zero());
        Ok(Known { volume, services: entry.services, nodes: entry.node_names, default_backup_at })
    }
}

impl Known {
    /// Returns the names of the nodes that may have a copy, the newest copy first.
    fn nodes(&self) -> Vec<String> {
        let newest = self.volume.newest().map(|(node, _)| node);
        let mut nodes: Vec<(&NodeId, &String)> = self.volume.nodes.iter().zip(&self.nodes).collect();
        nodes.sort_by_key(|(id, _)| Some(**id) != newest);
        nodes.into_iter().map(|(_, name)| name.clone()).collect()
    }

    /// Returns a line for each copy with its node, age and last use.
    fn copies(&self, nodes: &[Node]) -> Vec<String> {
        let line = |(id, copy): (NodeId, &VolumeCopy), age: &str| {
            let node = nodes.iter().find(|node| node.id == id);
            let name = match node.map(Node::display_name) {
                Some(name) if !name.is_empty() => name.to_owned(),
                Some(_) => id.to_string(),
                None => format!("{id} (removed from the cluster)"),
            };
            match copy.last_used(node) {
                Some(time) => format!("{name}, {age}, last used {time}"),
                None => format!("{name}, {age}, in use since {}", copy.started_at),
            }
        };
        let newest = self.volume.newest().map(|copy| line(copy, "newest"));
        newest.into_iter().chain(self.volume.older().into_iter().map(|copy| line(copy, "older"))).collect()
    }
}

async fn nodes(client: &Client) -> Outcome<Vec<Node>> {
    let entries = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = entries.into_iter().filter_map(|entry| entry.node).map(Node::try_from);
    Ok(nodes.collect::<Result<Vec<_>, _>>()?)
}

async fn list(client: &Client) -> Outcome<Vec<Known>> {
    let entries = client.control().list_volumes(ListVolumesRequest {}).await?.into_inner().volumes;
    let mut all = entries.into_iter().map(Known::try_from).collect::<Result<Vec<_>, _>>()?;
    all.sort_by(|a, b| a.volume.spec.annotations.name.cmp(&b.volume.spec.annotations.name));
    Ok(all)
}
