//! `swarmctl stack services`, `ps` and `logs`: the same as the commands of `swarmctl service`, for all services of a
//! stack.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_proto::v1::ListServicesRequest;
use swarm_stack::NAMESPACE_LABEL;

use super::cluster::nothing_found;
use crate::service::{logs, ls};
use crate::task::listing::{self, TaskFlags};

#[derive(Debug, clap::Args)]
pub struct ServicesArgs {
    #[command(flatten)]
    list: ls::Args,
    #[arg(value_name = "STACK")]
    stack: String,
}

#[derive(Debug, clap::Args)]
pub struct PsArgs {
    #[command(flatten)]
    flags: TaskFlags,
    #[arg(value_name = "STACK")]
    stack: String,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl stack logs -f --tail 10 shop")]
pub struct LogsArgs {
    #[command(flatten)]
    flags: logs::LogFlags,
    #[arg(value_name = "STACK")]
    stack: String,
}

pub(crate) async fn services(mut args: ServicesArgs, client: &Client) -> Outcome {
    ids(client, &args.stack).await?;
    args.list.filter.push(format!("label={NAMESPACE_LABEL}={}", args.stack));
    ls::run(args.list, client).await
}

pub(crate) async fn ps(args: PsArgs, client: &Client) -> Outcome {
    let answer = client.stored_tasks(ids(client, &args.stack).await?, Vec::new()).await?;
    listing::print(client, answer, args.flags).await
}

pub(crate) async fn logs(args: &LogsArgs, client: &Client) -> Outcome {
    logs::show(&args.flags, ids(client, &args.stack).await?, Vec::new(), client).await
}

/// Returns the ids of the stack's services.
async fn ids(client: &Client, stack: &str) -> Outcome<Vec<String>> {
    let services = client.control().list_services(ListServicesRequest {}).await?.into_inner().services;
    let of_stack = services.into_iter().filter_map(|entry| {
        let service = entry.service?;
        let labels = &service.spec.as_ref()?.annotations.as_ref()?.labels;
        (labels.get(NAMESPACE_LABEL)? == stack).then_some(service.id)
    });
    let ids: Vec<String> = of_stack.collect();
    if ids.is_empty() { Err(nothing_found(stack)) } else { Ok(ids) }
}
