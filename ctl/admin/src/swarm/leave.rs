//! `swarmctl leave`: removes this node from its cluster.

use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::LeaveRequest;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Force this node to leave, even if it is a manager or still joining
    #[arg(short, long)]
    force: bool,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    let left = on_this_machine(client.local().leave(LeaveRequest { force: args.force }).await)?;
    output::line("Node left the swarm.");
    output::warnings(&left.warnings);
    Ok(())
}
