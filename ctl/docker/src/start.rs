//! `start`: starts containers that were created or have ended. `attach`: connects to one that runs.

use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_ctl_container::attach::{Start, connect, start};
use swarm_ctl_container::detach_keys::DetachKeys;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl start -ai tool")]
pub struct Args {
    /// Attach to the output, forward signals, and exit with the container's exit code
    #[arg(short, long)]
    attach: bool,
    /// Attach standard input
    #[arg(short, long)]
    interactive: bool,
    /// Key sequence for detaching from the container
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q", value_parser = DetachKeys::parse)]
    detach_keys: DetachKeys,
    /// Restore the processes from a checkpoint: not supported
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    checkpoint: Option<String>,
    /// Checkpoint directory: not supported
    #[arg(long, value_name = "DIR", hide_short_help = true)]
    checkpoint_dir: Option<String>,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl container attach tool")]
pub struct AttachArgs {
    /// Do not attach standard input
    #[arg(long)]
    no_stdin: bool,
    /// Forward signals to the process
    #[arg(long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    sig_proxy: bool,
    /// Key sequence for detaching from the container
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q", value_parser = DetachKeys::parse)]
    detach_keys: DetachKeys,
    #[arg(value_name = "CONTAINER")]
    container: String,
}

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    if args.checkpoint.is_some() || args.checkpoint_dir.is_some() {
        return Err(Failure::Refused(
            "checkpoints are not supported: a container's process memory cannot be restored".into(),
        ));
    }
    if args.attach || args.interactive {
        let [container] = args.containers.as_slice() else {
            return Err(Failure::Refused("you cannot start and attach multiple containers at once".into()));
        };
        return connect(api, container, args.interactive, true, args.detach_keys, Start::Again).await;
    }
    let mut several = Several::new();
    for container in &args.containers {
        if several.note(start(api, container).await).is_some() {
            output::line(container);
        }
    }
    several.finish()
}

pub(crate) async fn attach(args: AttachArgs, api: &DockerApi) -> Outcome {
    let AttachArgs { no_stdin, sig_proxy, detach_keys, container } = args;
    connect(api, &container, !no_stdin, sig_proxy, detach_keys, Start::No).await
}
