//! `swarmctl service rm`: removes services.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_proto::v1::{RemoveServiceRequest, cluster_change::Change};

use crate::dry_run;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    if args.dry_run {
        let remove =
            |reference| dry_run::apply(vec![Change::RemoveService(RemoveServiceRequest { reference })]);
        return dry_run::run(client, args.services.into_iter().map(remove).collect(), &args.format).await;
    }
    let mut several = Several::new();
    for service in args.services {
        let removed =
            client.control().remove_service(RemoveServiceRequest { reference: service.clone() }).await;
        if let Some(answer) = several.note(removed.map_err(Failure::from)) {
            output::warnings(&answer.get_ref().warnings);
            output::line(&service);
        }
    }
    several.finish()
}
