//! `swarmctl service run`: runs a job now, and waits for its end.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::v1::RunServiceRequest;
use swarm_types::job::run::{Run, RunResult};
use swarm_types::service::Service;
use swarm_types::time::Timestamp;

use super::Change;
use super::restart::force;
use crate::dry_run;
use crate::progress::{self, Wait, WaitFlags};

/// Time between two readings of the job.
const READ_EVERY: Duration = Duration::from_millis(250);
/// Number of readings in a row that may fail, as during an election.
const MOST_FAILURES: u32 = 120;

#[derive(Debug, clap::Args)]
#[command(after_help = "Exits with the job's exit code. The job's schedule is not affected.")]
pub struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    service: String,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let service = super::get(client, &args.service).await?;
    let name = &service.spec.annotations.name;
    if !service.is_scheduled() {
        return run_again(&service, &args, client).await;
    }
    let request = RunServiceRequest { reference: service.id.to_string() };
    if args.dry_run {
        return dry_run::run(client, vec![dry_run::Command::RunService(request)], &args.format).await;
    }
    let due = Timestamp(client.control().run_service(request).await?.into_inner().due_ms);
    if args.wait.detach {
        return Ok(());
    }
    if !args.wait.quiet {
        output::note(&format!("{name} is running: `swarmctl service logs --follow {name}` shows its output"));
    }
    let run = ended(&service, due, client).await?;
    if run.result != RunResult::Succeeded {
        let code = u8::try_from(run.exit_code).ok().filter(|code| *code != 0).unwrap_or(1);
        return Err(Failure::Program(code, format!("the run of {name} {}", run.outcome())));
    }
    if !args.wait.quiet {
        output::line("job complete");
    }
    Ok(())
}

/// Runs a job without a schedule as `service update --force` does.
async fn run_again(service: &Service, args: &Args, client: &Client) -> Outcome {
    let name = &service.spec.annotations.name;
    if !service.spec.mode.is_job() {
        let text =
            format!("run {name}: it is not a job: `swarmctl service restart {name}` replaces its tasks");
        return Err(Failure::Refused(text));
    }
    if args.dry_run {
        let command = super::dry_command(client, service.id.as_str(), Change::Edit(&force)).await?;
        return dry_run::run(client, vec![command], &args.format).await;
    }
    super::change(client, service.id.as_str(), Change::Edit(&force)).await?;
    progress::follow(client, service.id.as_str(), &args.wait, Wait::default()).await
}

/// Returns the run once it has ended.
async fn ended(service: &Service, due: Timestamp, client: &Client) -> Outcome<Run> {
    let mut failures = 0;
    loop {
        tokio::time::sleep(READ_EVERY).await;
        let failure = match super::get(client, service.id.as_str()).await {
            Ok(read) => match read.runs.as_ref().and_then(|runs| runs.get(due)) {
                Some(run) if run.is_open() => None,
                Some(run) => return Ok(run.clone()),
                // The manager that answers may not have the run yet.
                None => {
                    Some(Failure::Refused("wait for the run: it is no longer in the job's history".into()))
                }
            },
            Err(failure @ Failure::NotFound(_)) => return Err(failure),
            Err(failure) => Some(failure),
        };
        failures = if failure.is_some() { failures + 1 } else { 0 };
        if let Some(failure) = failure.filter(|_| failures > MOST_FAILURES) {
            return Err(failure);
        }
    }
}
