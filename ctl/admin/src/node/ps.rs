//! `swarmctl node ps`: lists the tasks of nodes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Outcome, Several};
use swarm_ctl_cluster::task::listing::{self, TaskFlags};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: TaskFlags,
    /// Names or IDs of nodes; `self` is the connected node
    #[arg(default_value = "self", value_name = "NODE")]
    nodes: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut several = Several::new();
    let mut nodes = Vec::new();
    for reference in &args.nodes {
        let found = super::get(client, reference).await;
        nodes.extend(several.note(found).map(|(node, _)| node.id.to_string()));
    }
    if !nodes.is_empty() {
        let answer = client.stored_tasks(Vec::new(), nodes).await?;
        listing::print(client, answer, args.flags).await?;
    }
    several.finish()
}
