//! `container exec`: runs a program in a container.

use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_container::exec::exec;
use swarm_ctl_container::exec::flags::ExecFlags;
use swarm_ctl_container::subject::Subject;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl container exec -it cache sh")]
pub struct Args {
    #[command(flatten)]
    flags: ExecFlags,
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    exec(&Subject::Container(api, &args.container), args.flags.with(args.command)?).await
}
