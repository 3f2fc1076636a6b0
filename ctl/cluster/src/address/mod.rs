//! `swarmctl address …`: manages floating addresses.

mod add;
mod ls;
mod rm;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::level::UPGRADE_MANAGERS;
use swarm_proto::refusal::Refusal;
use swarm_proto::v1::{AddressEntry, ListAddressesRequest};
use tonic::{Code, Status};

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

/// Returns the addresses. Managers of older releases have none.
pub async fn list(client: &Client) -> Result<Vec<AddressEntry>, Status> {
    match client.control().list_addresses(ListAddressesRequest {}).await {
        Ok(response) => Ok(response.into_inner().addresses),
        Err(status) if is_unknown(&status) => Ok(Vec::new()),
        Err(status) => Err(status),
    }
}

/// Returns the holder of an address, or its problem.
pub fn summary(entry: &AddressEntry) -> String {
    match entry.problem.as_str() {
        "" => format!("{} is on {}", entry.address, entry.node_name),
        problem => format!("{}: {problem}", entry.address),
    }
}

fn is_unknown(status: &Status) -> bool {
    status.code() == Code::Unimplemented || Refusal::of(status) == Some(Refusal::UnknownCall)
}

fn failure(status: Status) -> Failure {
    if is_unknown(&status) {
        return Failure::Refused(format!("floating addresses need a newer release: {UPGRADE_MANAGERS}"));
    }
    status.into()
}
