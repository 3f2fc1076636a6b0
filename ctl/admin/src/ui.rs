//! `swarmctl ui …`: the web interface, for one user on loopback or for a team at a domain.

mod enable;
mod invite;
mod local;
mod logins;
mod serve;
mod sso;

use std::os::unix::process::CommandExt;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_types::rights::Rights;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Without a command, serves the interface on this machine until Ctrl-C, and prints a link that logs in one browser.\n\
                  The page has your permissions, and shows each command before it runs.\n\
                  \n\
                  Examples:\n\
                  \x20 swarmctl ui\n\
                  \x20 ssh -L 7000:127.0.0.1:7000 m1 swarmctl ui --port 7000\n\
                  \x20 swarmctl ui enable --domain ops.example.com"
)]
pub struct Args {
    #[command(subcommand)]
    command: Option<UiCommand>,
    #[command(flatten)]
    local: local::Args,
}

#[derive(Debug, Subcommand)]
enum UiCommand {
    /// Serve the interface from the managers at a domain or a port, or change that
    Enable(enable::Args),
    /// Stop serving the interface from the managers, and end all logins
    Disable,
    /// Print a link that logs in one browser of a user
    Invite(invite::Args),
    /// List logins and unused invitations
    Logins(logins::ListArgs),
    /// End logins and invitations, with their open tabs and shells
    Revoke(logins::RevokeArgs),
    /// Manage single sign-on with OpenID Connect
    #[command(subcommand)]
    Sso(sso::SsoCommand),
    /// The program of the service that `ui enable` creates
    #[command(hide = true)]
    Serve(serve::Args),
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let connect = async || Client::connect(globals).await;
    match args.command {
        None => local::run(args.local, globals).await,
        Some(UiCommand::Enable(args)) => Box::pin(enable::run(args, &connect().await?)).await,
        Some(UiCommand::Disable) => enable::disable(&connect().await?).await,
        Some(UiCommand::Invite(args)) => invite::run(args, &connect().await?).await,
        Some(UiCommand::Logins(args)) => logins::list(args, &connect().await?).await,
        Some(UiCommand::Revoke(args)) => logins::revoke(args, &connect().await?).await,
        Some(UiCommand::Sso(command)) => sso::run(command, &connect().await?).await,
        Some(UiCommand::Serve(args)) => serve::run(args).await,
    }
}

/// Returns this program for a command of a page, without arguments or inherited variables.
fn program() -> std::process::Command {
    // This link stays valid when an upgrade replaces the file.
    let mut program = std::process::Command::new("/proc/self/exe");
    program.arg0("swarmctl").env_clear().env(output::message::VARIABLE, "1");
    program
}

/// Checks `--host-access` for these rights. Without it, an operator needs managers that apply the limit.
async fn check_host_access(client: &Client, is_given: bool, rights: &[&Rights]) -> Outcome {
    crate::admin_cert::check_host_access(is_given, rights.iter().copied())?;
    crate::admin_cert::check_limit(client, is_given, rights.iter().copied()).await
}
