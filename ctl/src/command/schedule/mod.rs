//! `swarmctl schedule …`: shows the jobs that run by the clock.

mod ls;

use clap::Subcommand;

use crate::client::Client;
use crate::endpoint::Globals;
use crate::error::Outcome;

#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleCommand {
    /// List scheduled jobs, or the runs of one job
    #[command(visible_alias = "list")]
    Ls(ls::Args),
}

pub(crate) async fn run(command: ScheduleCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        ScheduleCommand::Ls(args) => ls::run(args, &client).await,
    }
}
