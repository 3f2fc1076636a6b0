//! Commands for the cluster itself: `init`, `join`, `join-token`, `leave`, `update`, `ca`, `unlock`, `unlock-key`.

pub mod ca;
pub mod init;
pub mod join;
pub mod join_token;
pub mod leave;
mod over_ssh;
mod restore;
pub(crate) mod settings;
pub mod unlock;
pub mod unlock_key;
pub mod update;

use clap::Subcommand;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;

/// `swarmctl swarm …`: the same commands as without `swarm`.
#[derive(Debug, Subcommand)]
pub enum SwarmCommand {
    /// Show or rotate the cluster's CA certificate
    Ca(ca::Args),
    /// Create a cluster with this node as its first manager
    Init(Box<init::Args>),
    /// Add this node to a cluster
    Join(join::Args),
    /// Show the command for joining a node to the cluster
    JoinToken(join_token::Args),
    /// Remove this node from its cluster
    Leave(leave::Args),
    /// Unlock this manager after a restart; the key is read from the terminal or from standard input
    Unlock,
    /// Show or rotate the manager unlock key
    UnlockKey(unlock_key::Args),
    /// Change the cluster's settings
    Update(update::Args),
}

pub async fn run(command: SwarmCommand, globals: &Globals) -> Outcome {
    match command {
        SwarmCommand::Ca(args) => ca::run(args, globals).await,
        SwarmCommand::Init(args) => init::run(*args, globals).await,
        SwarmCommand::Join(args) => join::run(args, globals).await,
        SwarmCommand::JoinToken(args) => join_token::run(args, globals).await,
        SwarmCommand::Leave(args) => leave::run(args, globals).await,
        SwarmCommand::Unlock => unlock::run(globals).await,
        SwarmCommand::UnlockKey(args) => unlock_key::run(args, globals).await,
        SwarmCommand::Update(args) => update::run(args, globals).await,
    }
}

/// Parses an availability.
pub(crate) fn availability(text: &str) -> Result<swarm_types::node::Availability, String> {
    use swarm_types::node::Availability;
    let all = [Availability::Active, Availability::Pause, Availability::Drain];
    all.into_iter().find(|a| a.as_str() == text).ok_or_else(|| "expected active, pause or drain".into())
}
