//! `swarmctl service ps`: lists the tasks of services.

use std::collections::BTreeSet;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Outcome, Several};
use swarm_proto::v1::Task;

use crate::task::listing::{self, TaskFlags};
use crate::why;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: TaskFlags,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut several = Several::new();
    let mut services = Vec::new();
    for reference in &args.services {
        let found = super::get(client, reference).await;
        services.extend(several.note(found));
    }
    if !services.is_empty() {
        let ids = services.iter().map(|service| service.id.to_string()).collect();
        let answer = client.stored_tasks(ids, Vec::new()).await?;
        let is_table = args.flags.format.format.is_none() && !args.flags.format.quiet;
        let has_error = |task: &&Task| task.status.as_ref().is_some_and(|status| !status.err.is_empty());
        let troubled: BTreeSet<String> =
            answer.tasks.iter().filter(has_error).map(|task| task.service_id.clone()).collect();
        listing::print_with_sources(client, answer, args.flags, &services).await?;
        for service in &services {
            if is_table && troubled.contains(service.id.as_str()) {
                Box::pin(why::print_problems(client, service)).await;
            }
        }
    }
    several.finish()
}
