//! `swarmctl task ls`: lists all tasks.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;

use super::listing::{self, TaskFlags};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: TaskFlags,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let answer = client.stored_tasks(Vec::new(), Vec::new()).await?;
    listing::print(client, answer, args.flags).await
}
