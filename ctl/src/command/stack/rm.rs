//! `swarmctl stack rm`: removes stacks.

use swarm_stack::StackSpec;
use swarm_stack::plan::{Step, plan};

use super::{change, cluster, removal};
use crate::client::Client;
use crate::command::dry_run;
use crate::error::{Failure, Outcome, Several};
use crate::output;
use crate::progress::WaitFlags;

#[derive(Debug, clap::Args)]
#[command(after_help = "Volumes and their data are kept: `swarmctl volume rm` removes them.\n\
             \n\
             Example: swarmctl stack rm shop")]
pub(crate) struct Args {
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
        let steps = removals(stack, client).await?;
        if !format.is_given() {
            steps.iter().for_each(|step| output::text(&change::in_detail(step)));
        }
        steps.iter().for_each(change::send);
        // Networks are removed later, when their tasks have stopped.
        let now = steps.iter().filter(|step| !matches!(step, Step::RemoveNetwork(_)));
        commands.push(dry_run::apply(now.map(change::wire).collect()));
    }
    dry_run::run_without_changes(client, commands, format).await
}

/// Returns the steps that remove a stack; prints a note if there are none.
async fn removals(name: &str, client: &Client) -> Outcome<Vec<Step>> {
    let cluster = cluster::read(client).await?;
    // A plan for an empty stack removes everything that the stack has.
    let nothing = StackSpec { name: name.to_owned(), ..StackSpec::default() };
    let steps = plan(&nothing, &cluster, true).map_err(|why| Failure::Refused(why.join("\n")))?.steps;
    if steps.is_empty() {
        output::note(&format!("Nothing found in stack: {name}"));
    }
    Ok(steps)
}

async fn one(name: &str, wait: &WaitFlags, client: &Client) -> Outcome {
    let steps = removals(name, client).await?;
    if steps.is_empty() {
        return Ok(());
    }
    let (networks, now): (Vec<Step>, Vec<Step>) =
        steps.into_iter().partition(|step| matches!(step, Step::RemoveNetwork(_)));
    if !now.is_empty() {
        let answer = change::apply(client, now.iter().map(change::wire).collect(), false).await?;
        output::warnings(&answer.warnings);
    }
    if !wait.quiet {
        for step in &now {
            let (verb, what) = change::words(step);
            output::line(&format!("{verb} {what}"));
        }
    }
    let networks = networks.into_iter().filter_map(|step| match step {
        Step::RemoveNetwork(name) => Some(name),
        _ => None,
    });
    removal::networks(client, name, networks.collect(), wait).await
}
