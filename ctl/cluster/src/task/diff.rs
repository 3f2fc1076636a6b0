//! `swarmctl diff`: lists the files that a task has changed in its container.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_container::diff::diff;
use swarm_ctl_container::subject::Subject;

#[derive(Debug, clap::Args)]
#[command(after_help = "A: added, C: changed, D: deleted. Changes in volumes are not listed.")]
pub struct Args {
    /// Task name (web.3) or ID, or a service to select one of its tasks
    #[arg(value_name = "TASK|SERVICE")]
    pub(super) reference: String,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    diff(&Subject::task(client, &args.reference).await?).await
}
