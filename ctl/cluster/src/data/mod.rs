//! `swarmctl secret …` and `swarmctl config …`, which have the same subcommands.

mod create;
mod inspect;
mod ls;
mod rm;
mod source;
pub mod update;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::{self, GetDataRequest, cluster_change::Change};
use swarm_types::data::DataKind;

use crate::dry_run;

#[derive(Debug, Subcommand)]
pub enum DataCommand {
    /// Create an entry from a file, byte for byte
    Create(create::Args),
    /// Show all details; the content of a secret is never shown
    Inspect(inspect::Args),
    /// List all entries
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Remove entries with all their versions
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
    /// Create the next version, and roll it out to the services that use it
    Update(update::Args),
}

pub async fn run(kind: DataKind, command: DataCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        DataCommand::Create(args) => create::run(kind, args, &client).await,
        DataCommand::Inspect(args) => inspect::run(kind, args, &client).await,
        DataCommand::Ls(args) => ls::run(kind, args, &client).await,
        DataCommand::Rm(args) => rm::run(kind, args, &client).await,
        DataCommand::Update(args) => update::run(kind, args, &client).await,
    }
}

/// Prints the dry run of a change. `sign`: as in `stack diff`.
async fn preview(
    client: &Client,
    sign: char,
    kind: DataKind,
    name: &str,
    change: Change,
    format: &dry_run::StepFormat,
) -> Outcome {
    dry_run::run(client, vec![dry_run::apply(vec![change])], format).await?;
    if sign != '~' {
        dry_run::print_fields(sign, &format!("{} {name}", kind.as_str()), &[]);
    }
    Ok(())
}

/// Returns the entry with this name, id or prefix of an id.
async fn get(client: &Client, kind: DataKind, reference: &str) -> Outcome<v1::GetDataResponse> {
    let request = GetDataRequest { kind: v1::DataKind::from(kind).into(), reference: reference.to_owned() };
    Ok(client.control().get_data(request).await.map_err(Failure::from)?.into_inner())
}
