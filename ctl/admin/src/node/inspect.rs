//! `swarmctl node inspect`: shows the details of nodes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::inspect::{self, InspectFlags};
use swarm_ctl_base::{output, system};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: InspectFlags,
    /// Print a readable summary instead of JSON
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
    /// Names or IDs of nodes; `self` is the connected node
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut found = inspect::Found::new("node");
    let pretty = args.flags.is_pretty(args.pretty);
    for reference in &args.nodes {
        let entry = found.note(reference, super::get_entry(client, reference).await)?;
        let Some(mut entry) = entry else { continue };
        let problems = std::mem::take(&mut entry.network_problems);
        let (node, manager) = super::entry(entry)?;
        match pretty {
            true => {
                found.sheet(output::pretty::node(&node, manager.as_ref(), &problems, system::now()));
            }
            false => found.object(output::inspect::node(&node, manager.as_ref(), &problems)),
        }
    }
    found.print(&args.flags, pretty)
}
