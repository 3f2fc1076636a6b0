//! `swarmctl exec`: runs a program in a task.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_container::exec::exec;
use swarm_ctl_container::exec::flags::ExecFlags;
use swarm_ctl_container::subject::Subject;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  swarmctl exec -it web.3 sh\n  swarmctl exec web -- cat /etc/hosts")]
pub struct Args {
    #[command(flatten)]
    flags: ExecFlags,
    /// Task name (web.3) or ID, or a service to select one of its tasks
    #[arg(value_name = "TASK|SERVICE")]
    pub(super) reference: String,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let program = args.flags.with(args.command)?;
    exec(&Subject::task(client, &args.reference).await?, program).await
}
