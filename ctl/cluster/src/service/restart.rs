//! `swarmctl service restart`: replaces all tasks of a service without changing it, as `service update --force` does.

use std::sync::Arc;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_types::service::ServiceSpec;

use super::Change;
use crate::dry_run;
use crate::progress::{Wait, WaitFlags};

#[derive(Debug, clap::Args)]
#[command(after_help = "The same as `service update --force`. A job without a schedule runs again.\n\
                        Example: swarmctl service restart web")]
pub struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    /// Only show the fields that would change, and the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    service: String,
}

/// Changes a spec so that all its tasks are replaced. That would have no effect on a job with a schedule.
pub(super) fn force(spec: &mut ServiceSpec) -> Result<(), String> {
    if spec.schedule.is_some() {
        let name = &spec.annotations.name;
        return Err(format!("restart {name}: it has a schedule: `swarmctl service run {name}` runs it now"));
    }
    let task = Arc::make_mut(&mut spec.task);
    task.force_update = task.force_update.wrapping_add(1);
    Ok(())
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    if args.dry_run {
        let command = super::dry_command(client, &args.service, Change::Edit(&force)).await?;
        return dry_run::run(client, vec![command], &args.format).await;
    }
    let before = super::change(client, &args.service, Change::Edit(&force)).await?.before;
    output::line(&args.service);
    super::update::wait(client, &before, &args.wait, Wait::default()).await
}
