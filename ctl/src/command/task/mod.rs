//! `swarmctl task …`: shows tasks.

mod inspect;
pub(crate) mod listing;
mod ls;
pub(crate) mod user_namespace;

use clap::Subcommand;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;

#[derive(Debug, Subcommand)]
pub(crate) enum TaskCommand {
    /// Show the details of tasks; for a pending task, why each node is unsuitable
    Inspect(inspect::Args),
    /// List all tasks of the cluster
    #[command(visible_alias = "list")]
    Ls(ls::Args),
}

pub(crate) async fn run(command: TaskCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        TaskCommand::Inspect(args) => inspect::run(args, &client).await,
        TaskCommand::Ls(args) => ls::run(args, &client).await,
    }
}
