//! `swarmctl stack rm`: removes stacks.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Outcome, Several};
use swarm_ctl_base::output;
use swarm_proto::v1::ApplyRequest;
use swarm_proto::v1::stack_intent::Action;
use swarm_stack::plan::{self, Step};

use super::prune::network;
use super::{change, cluster, removal};
use crate::dry_run;
use crate::progress::WaitFlags;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Volumes and their data are kept: `swarmctl volume rm` removes them. So is what the last deploy declared external.\n\
             \n\
             Example: swarmctl stack rm shop"
)]
pub struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    #[arg(required = true, value_name = "STACK")]
    stacks: Vec<String>,
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    if args.dry_run {
        return show(&args.stacks, &args.format, client).await;
    }
    let mut several = Several::new();
    for stack in &args.stacks {
        several.note(one(stack, &args.wait, client).await);
    }
    several.finish()
}

/// Prints the objects that would be removed, and the tasks that would stop.
async fn show(stacks: &[String], format: &dry_run::StepFormat, client: &Client) -> Outcome {
    let mut commands = Vec::new();
    for stack in stacks {
        let Removals { steps, request } = removals(stack, client).await?;
        if !format.is_given() {
            steps.iter().for_each(|step| output::text(&change::in_detail(step, format.values())));
        }
        steps.iter().for_each(change::send);
        commands.push(dry_run::of_request(request));
    }
    dry_run::run_without_changes(client, commands, format).await
}

/// The removal of a stack.
struct Removals {
    steps: Vec<Step>,
    request: ApplyRequest,
}

/// Prints a note if there is nothing to remove.
async fn removals(name: &str, client: &Client) -> Outcome<Removals> {
    let cluster = cluster::read_stack(name, client).await?;
    let steps = plan::removal(name, &cluster);
    if steps.is_empty() {
        output::note(&format!("Nothing found in stack: {name}"));
    }
    let intent = change::intent(name, Action::Remove, 0);
    Ok(Removals { request: change::request(steps.iter().map(change::wire), Some(intent)), steps })
}

async fn one(name: &str, wait: &WaitFlags, client: &Client) -> Outcome {
    let Removals { steps, request } = removals(name, client).await?;
    if steps.is_empty() {
        return Ok(());
    }
    output::warnings(&change::submit(client, request).await?.warnings);
    if !wait.quiet {
        steps.iter().filter(|step| wait.detach || network(step).is_none()).for_each(change::print);
    }
    match wait.detach {
        true => Ok(()),
        false => {
            removal::networks(client, name, steps.iter().filter_map(network).cloned().collect(), wait).await
        }
    }
}
