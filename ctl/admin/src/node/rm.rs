//! `swarmctl node rm`: removes nodes from the cluster.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_ctl_cluster::dry_run::{self, Command};
use swarm_proto::v1::RemoveNodeRequest;
use swarm_types::node::{NodeState, Role};

use super::volumes;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Also remove a node that is not down; its certificate is then rejected
    #[arg(short, long)]
    force: bool,
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    if args.dry_run {
        let force = args.force;
        let remove = |reference| Command::RemoveNode(RemoveNodeRequest { reference, force });
        return dry_run::run(client, args.nodes.into_iter().map(remove).collect(), &args.format).await;
    }
    let mut several = Several::new();
    for node in args.nodes {
        if !volumes::may_leave(client, &node, volumes::Change::Remove).await? {
            return Err(Failure::Refused(format!("node {node} was not removed")));
        }
        let request = RemoveNodeRequest { reference: node.clone(), force: args.force };
        let removed = client.control().remove_node(request).await;
        if let Some(removed) = several.note(removed.map_err(Failure::from)) {
            output::line(&node);
            output::warnings(&removed.into_inner().warnings);
        } else if let Ok((found, _)) = super::get(client, &node).await
            && !args.force
            && (found.role, found.status.state) == (Role::Worker, NodeState::Ready)
        {
            output::note(&format!(
                "Drain it with `swarmctl node update --availability drain {node}`, run `swarmctl leave` on {node}, and try again."
            ));
        }
    }
    several.finish()
}
