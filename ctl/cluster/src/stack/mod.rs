//! `swarmctl stack …`: manages stacks.

pub mod change;
pub mod cluster;
mod config;
mod data;
mod deploy;
mod diff;
pub mod export;
mod files;
mod history;
mod images;
mod ls;
mod member;
mod prepare;
mod prune;
mod record;
mod removal;
mod rm;
mod rollback;
mod upload;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;

#[derive(Debug, Subcommand)]
pub enum StackCommand {
    /// Create or update a stack from its files
    #[command(visible_alias = "up")]
    Deploy(deploy::Args),
    /// Show the changes that a deploy would make, field by field
    Diff(diff::Args),
    /// Print the merged files of a stack, with variables replaced and in long syntax
    Config(config::Args),
    /// Print a stack file of the services that run now
    Export(export::Args),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// List the services of a stack
    Services(member::ServicesArgs),
    /// List the tasks of a stack
    Ps(member::PsArgs),
    /// Show the logs of a stack
    Logs(member::LogsArgs),
    /// List the deploys of a stack
    History(history::Args),
    /// Undo the last deploy of a stack
    Rollback(rollback::Args),
    /// Remove stacks, and wait until their services and networks are gone; volumes are kept
    #[command(visible_aliases = ["remove", "down"])]
    Rm(rm::Args),
}

pub async fn run(command: StackCommand, globals: &Globals) -> Outcome {
    // Needs no connection to a cluster.
    if let StackCommand::Config(args) = command {
        return config::run(&args);
    }
    // Errors in the files are reported before the connection is opened.
    let read = match &command {
        StackCommand::Deploy(args) => Some(args.read()?),
        StackCommand::Diff(args) => Some(args.read()?),
        _ => None,
    };
    let client = Client::connect(globals).await?;
    match (command, read) {
        (StackCommand::Deploy(args), Some(stack)) => deploy::run(&args, &stack, &client).await,
        (StackCommand::Diff(args), Some(stack)) => diff::run(&args, &stack, &client).await,
        (StackCommand::Export(args), _) => export::run(&args, &client).await,
        (StackCommand::Ls(args), _) => ls::run(&args, &client).await,
        (StackCommand::Services(args), _) => member::services(args, &client).await,
        (StackCommand::Ps(args), _) => member::ps(args, &client).await,
        (StackCommand::Logs(args), _) => member::logs(&args, &client).await,
        (StackCommand::History(args), _) => history::run(&args, &client).await,
        (StackCommand::Rollback(args), _) => Box::pin(rollback::run(&args, &client)).await,
        (StackCommand::Rm(args), _) => rm::run(&args, &client).await,
        (StackCommand::Config(_) | StackCommand::Deploy(_) | StackCommand::Diff(_), _) => Ok(()),
    }
}
