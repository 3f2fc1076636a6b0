//! `swarmctl service rebalance`: moves running tasks to nodes with fewer tasks, and shows the moves.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::{
    GetBalanceRequest, GetBalanceResponse, RebalanceServicesRequest, TaskMove, UnevenService,
};

use crate::dry_run;
use crate::progress::WaitFlags;

/// Time between two readings of the progress.
const READ_EVERY: Duration = Duration::from_millis(500);
/// Number of readings in a row that may fail, as during an election.
const MOST_FAILURES: u32 = 60;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each service moves one task at a time, in its update order. Tasks with local data or host ports, \
                        tasks of an update, and a single replica without start-first stay.\n\
                        Example: swarmctl service rebalance --dry-run"
)]
pub struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    /// text, or json for one object per move or step
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = ["text", "json"])]
    format: String,
    /// Services to rebalance [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut progress = GetBalanceRequest::default();
    for reference in &args.services {
        progress.service_ids.push(super::get(client, reference).await?.id.to_string());
    }
    let request = RebalanceServicesRequest { references: progress.service_ids.clone() };
    if args.dry_run {
        let format = dry_run::StepFormat::of_progress(&args.format);
        dry_run::run(client, vec![dry_run::Command::RebalanceServices(request)], &format).await?;
        print_obstacles(&client.control().get_balance(progress).await?.into_inner().uneven);
        return Ok(());
    }
    let response = client.control().rebalance_services(request).await?;
    progress.since_ms = response.into_inner().requested_at_ms;
    if args.wait.detach {
        return Ok(());
    }
    let (moved, last) = tokio::select! {
        outcome = follow(client, &progress, &args) => outcome?,
        _ = tokio::signal::ctrl_c() => {
            output::note("Rebalancing continues in the background.");
            return Err(Failure::Exit(130));
        }
    };
    print_obstacles(&last.uneven);
    if !last.failures.is_empty() {
        let failures = output::harmless(&last.failures.join("; "));
        return Err(Failure::Refused(format!("rebalance: {failures}. Fix the cause, then rebalance again")));
    }
    if !args.wait.quiet && args.format == "text" {
        output::line(&match moved {
            0 => "No task to move.".to_owned(),
            1 => "Moved 1 task.".to_owned(),
            _ => format!("Moved {moved} tasks."),
        });
    }
    Ok(())
}

/// Prints each move until the request is done. Returns their number and the last reading.
async fn follow(
    client: &Client,
    request: &GetBalanceRequest,
    args: &Args,
) -> Outcome<(usize, GetBalanceResponse)> {
    let (mut shown, mut failures) = (BTreeSet::new(), 0);
    loop {
        tokio::time::sleep(READ_EVERY).await;
        let balance = match client.control().get_balance(request.clone()).await {
            Ok(response) => response.into_inner(),
            Err(status) if failures >= MOST_FAILURES => return Err(status.into()),
            Err(_) => {
                failures += 1;
                continue;
            }
        };
        failures = 0;
        for one in &balance.moves {
            if shown.insert(one.task_id.clone()) && !args.wait.quiet {
                output::line(&line(one, &args.format));
            }
        }
        if !balance.is_rebalancing {
            return Ok((shown.len(), balance));
        }
    }
}

fn line(TaskMove { task_id, name, from, to }: &TaskMove, format: &str) -> String {
    if format == "json" {
        return json!({"ID": task_id, "Name": name, "From": from, "To": to}).to_string();
    }
    let from = if from.is_empty() { String::new() } else { format!(" from {from}") };
    output::harmless(&format!("{name} moved{from} to {to}"))
}

fn print_obstacles(uneven: &[UnevenService]) {
    for UnevenService { name, node, tasks, replicas, obstacle } in
        uneven.iter().filter(|one| !one.obstacle.is_empty())
    {
        let text = format!("Note: {name} keeps {tasks} of {replicas} tasks on {node}: {obstacle}.");
        output::note(&output::harmless(&text));
    }
}

/// Warns of services that would be down with one node, and that rebalancing would spread.
pub async fn print_warnings(client: &Client) {
    let response = client.control().get_balance(GetBalanceRequest::default()).await;
    let uneven = response.map(|response| response.into_inner().uneven).unwrap_or_default();
    let is_on_one_node = |one: &&UnevenService| one.tasks == one.replicas && one.obstacle.is_empty();
    let warning = |UnevenService { name, node, replicas, .. }: &UnevenService| {
        format!(
            "all {replicas} replicas of {name} run on {node}, although other nodes fit: run `swarmctl service rebalance {name}`"
        )
    };
    output::warnings(&uneven.iter().filter(is_on_one_node).map(warning).collect::<Vec<_>>());
}
