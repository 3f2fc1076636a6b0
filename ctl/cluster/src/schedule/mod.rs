//! `swarmctl schedule …`: shows the jobs that run by the clock.

mod ls;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;

#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// List scheduled jobs, or the runs of one job
    #[command(visible_alias = "list")]
    Ls(ls::Args),
}

pub async fn run(command: ScheduleCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        ScheduleCommand::Ls(args) => ls::run(args, &client).await,
    }
}
