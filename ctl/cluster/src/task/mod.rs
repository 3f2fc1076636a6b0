//! `swarmctl task …`, which shows tasks, and the commands that act on them (`short`).

pub(crate) mod attach;
pub(crate) mod commit;
pub(crate) mod cp;
pub(crate) mod debug;
pub(crate) mod diff;
pub(crate) mod exec;
mod inspect;
pub mod listing;
mod ls;
pub(crate) mod port_forward;
pub(crate) mod ps;
pub mod short;
pub(crate) mod stats;
pub(crate) mod top;
pub mod user_namespace;
pub(crate) mod wait;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;

#[derive(Debug, Subcommand)]
pub enum TaskCommand {
    /// Show the details of tasks; for a pending task, why each node is unsuitable
    Inspect(inspect::Args),
    /// List all tasks of the cluster
    #[command(visible_alias = "list")]
    Ls(ls::Args),
}

pub async fn run(command: TaskCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        TaskCommand::Inspect(args) => inspect::run(args, &client).await,
        TaskCommand::Ls(args) => ls::run(args, &client).await,
    }
}
