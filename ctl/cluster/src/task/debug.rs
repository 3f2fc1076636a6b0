//! `swarmctl debug`: runs a program of another image in a task's namespaces.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_container::exec::{Exec, exec};
use swarm_ctl_container::subject::Subject;
use swarm_ctl_container::terminal;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The tools see the task's processes and networks, and its files under /proc/1/root.\n\n\
                        Example: swarmctl debug web.3 --image nicolaka/netshoot -- ss -tlnp"
)]
pub struct Args {
    /// Image that contains the tools
    #[arg(long, default_value = "busybox")]
    image: String,
    /// Run the command with all capabilities
    #[arg(long)]
    privileged: bool,
    /// Task name (web.3) or ID, or a service to select one of its tasks
    #[arg(value_name = "TASK|SERVICE")]
    reference: String,
    /// Command and its arguments [default: the image's command]
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let program = Exec {
        command: args.command,
        is_privileged: args.privileged,
        is_interactive: true,
        has_terminal: terminal::is_there() && output::is_terminal(),
        image: args.image,
        ..Exec::default()
    };
    exec(&Subject::task(client, &args.reference).await?, program).await
}
