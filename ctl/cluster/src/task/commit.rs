//! `swarmctl commit`: creates an image from a task's container.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_container::commit::{CommitFlags, commit};
use swarm_ctl_container::subject::Subject;
use swarm_ctl_container::task;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The image is stored on the task's node: use `swarmctl image push` or `image save` to copy it. The contents \
                        of volumes are not included."
)]
pub struct Args {
    #[command(flatten)]
    flags: CommitFlags,
    /// Task name (web.3) or ID, or a service to select one of its tasks
    #[arg(value_name = "TASK|SERVICE")]
    pub(super) reference: String,
    /// Name for the image
    #[arg(value_name = "NAME[:TAG]")]
    name: Option<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let running = task::running(client, &args.reference).await?;
    let place = format!("the image is on {}", running.node_name);
    let name = args.name.unwrap_or_default();
    output::line(&commit(&Subject::Task(client, running), &name, args.flags).await?);
    output::note(&place);
    Ok(())
}
