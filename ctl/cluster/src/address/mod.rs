//! `swarmctl address …`: manages floating addresses.

mod add;
mod ls;
mod rm;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_proto::v1::{AddressEntry, ListAddressesRequest};
use tonic::Status;

#[derive(Debug, Subcommand)]
pub enum AddressCommand {
    /// Add a floating address, or replace its settings
    #[command(alias = "create")]
    Add(add::Args),
    /// List floating addresses and the nodes that hold them
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Remove floating addresses
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
}

pub async fn run(command: AddressCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        AddressCommand::Add(args) => add::run(args, &client).await,
        AddressCommand::Ls(args) => ls::run(args, &client).await,
        AddressCommand::Rm(args) => rm::run(args, &client).await,
    }
}

/// Returns the addresses.
pub async fn list(client: &Client) -> Result<Vec<AddressEntry>, Status> {
    Ok(client.control().list_addresses(ListAddressesRequest {}).await?.into_inner().addresses)
}

/// Returns the holder of an address, or its problem.
pub fn summary(entry: &AddressEntry) -> String {
    match entry.problem.as_str() {
        "" => format!("{} is on {}", entry.address, entry.node_name),
        problem => format!("{}: {problem}", entry.address),
    }
}
