//! `run`: creates a container and starts it, connected to this process unless `--detach` is given.

use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_container::attach::{FAILED, Program, Start, start};
use swarm_ctl_container::detach_keys::DetachKeys;
use swarm_ctl_container::terminal;
use swarm_ctl_flags::standalone::Attached;

use super::create::{self, CreateFlags};

#[derive(Debug, clap::Args)]
#[command(
    disable_help_flag = true,
    override_usage = "swarmctl run [OPTIONS] IMAGE [ARG]...",
    after_help = "The container runs on the connected node. For containers that the cluster schedules and replaces: swarmctl service create\n\
             \n\
             Exits with the command's exit code; 125: the container could not be created, 126: the command could not be run,\n\
             127: the command was not found.\n\
             \n\
             Examples:\n\
             \x20 swarmctl run -it --rm busybox sh\n\
             \x20 swarmctl run -d --name cache --restart unless-stopped -p 6379:6379 redis:7"
)]
pub struct Args {
    /// Run the container in the background and print its ID
    #[arg(short, long)]
    detach: bool,
    /// Key sequence for detaching from the container
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q", value_parser = DetachKeys::parse)]
    detach_keys: DetachKeys,
    /// Forward signals to the process
    #[arg(long, action = clap::ArgAction::Set, default_value = "true", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    sig_proxy: bool,
    #[command(flatten)]
    flags: CreateFlags,
}

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    let settings = &args.flags.settings;
    let (has_terminal, is_removed) = (settings.tty, settings.rm);
    if args.detach && !args.flags.attach.is_empty() {
        return Err(Failure::Usage("Conflicting options: -a and -d".into()));
    }
    let attached = args.flags.attached(args.detach);
    terminal::check(has_terminal, attached.stdin)?;
    let id = create::create(args.flags, attached, api).await.map_err(|failure| failure.with_code(FAILED))?;
    if attached == Attached::default() {
        start(api, &id).await?;
        output::line(&id);
        return Ok(());
    }
    let program = Program { id: &id, has_terminal, is_removed, attached, has_signals: args.sig_proxy };
    program.run(api, args.detach_keys, Start::New).await
}
