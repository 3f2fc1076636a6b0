//! Commands with Docker's meaning, over Docker's API: the containers, images, networks and volumes of the called node.
//!
//! A file has a command or a group, with its flags. `missing` has the reasons for what `swarmctl` lacks, and `plugin` runs
//! Docker's plugins. Commands whose names `swarmctl` does not use otherwise (`ContainerShort`, `image::ImageShort`) also
//! exist without `docker` before them.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

pub mod builder;
pub mod buildx;
mod create;
mod exec;
mod files;
pub mod image;
pub mod inspect;
pub mod logs;
pub mod missing;
pub mod network;
pub mod plugin;
pub mod ps;
mod run;
mod start;
mod state;
pub mod stats;
pub mod system;
pub mod volume;

use clap::Subcommand;
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::error::Outcome;

/// Commands about containers that `swarmctl` has also without `container` before them.
#[derive(Debug, Subcommand)]
pub enum ContainerShort {
    /// Create a container on this node without starting it
    Create(Box<create::Args>),
    /// Export a container's file system as a tar archive
    Export(files::ExportArgs),
    /// Send a signal to containers on this node
    Kill(state::KillArgs),
    /// Pause all processes of containers
    Pause(state::NamesArgs),
    /// Show the published ports of a container
    Port(inspect::PortArgs),
    /// Rename a container
    Rename(state::RenameArgs),
    /// Restart containers on this node
    Restart(state::StopArgs),
    /// Remove containers on this node
    Rm(state::RmArgs),
    /// Create a container on this node and start it
    Run(Box<run::Args>),
    /// Start created or stopped containers
    Start(start::Args),
    /// Stop containers on this node
    Stop(state::StopArgs),
    /// Resume paused containers
    Unpause(state::NamesArgs),
}

/// Commands about containers whose names mean tasks in `swarmctl`, unless they name a container of this node.
#[derive(Debug, Subcommand)]
pub enum ContainerLong {
    /// Attach to a running container
    Attach(start::AttachArgs),
    /// Create an image from a container, with its changes
    Commit(files::CommitArgs),
    /// Copy files between a container and this machine
    Cp(files::CpArgs),
    /// List the files that a container has changed
    Diff(files::DiffArgs),
    /// Run a command in a running container
    Exec(exec::Args),
    /// Show the logs of a container
    Logs(logs::Args),
    /// Show the resource usage of containers
    Stats(stats::Args),
    /// List the processes of a container
    Top(inspect::TopArgs),
    /// Update the resource limits of containers
    Update(state::UpdateArgs),
    /// Wait for containers to exit, and print their exit codes
    Wait(state::NamesArgs),
}

/// Commands below `container`.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant)] // A process has one value of it.
pub enum ContainerCommand {
    #[command(flatten)]
    Short(ContainerShort),
    #[command(flatten)]
    Long(ContainerLong),
    /// Show the details of containers
    Inspect(inspect::Args),
    /// List containers
    #[command(visible_aliases = ["list", "ps"])]
    Ls(ps::Args),
    /// Remove all stopped containers
    Prune(state::PruneArgs),
}

pub async fn run_short(command: ContainerShort, api: &DockerApi) -> Outcome {
    match command {
        ContainerShort::Create(args) => create::run(*args, api).await,
        ContainerShort::Export(args) => files::export(args, api).await,
        ContainerShort::Kill(args) => state::kill(args, api).await,
        ContainerShort::Pause(args) => state::pause(args, "pause", api).await,
        ContainerShort::Port(args) => inspect::port(args, api).await,
        ContainerShort::Rename(args) => state::rename(args, api).await,
        ContainerShort::Restart(args) => state::stop(args, "restart", api).await,
        ContainerShort::Rm(args) => state::rm(args, api).await,
        ContainerShort::Run(args) => run::run(*args, api).await,
        ContainerShort::Start(args) => start::run(args, api).await,
        ContainerShort::Stop(args) => state::stop(args, "stop", api).await,
        ContainerShort::Unpause(args) => state::pause(args, "unpause", api).await,
    }
}

pub async fn run_long(command: ContainerLong, api: &DockerApi) -> Outcome {
    match command {
        ContainerLong::Attach(args) => start::attach(args, api).await,
        ContainerLong::Commit(args) => files::commit(args, api).await,
        ContainerLong::Cp(args) => files::cp(args, api).await,
        ContainerLong::Diff(args) => files::diff(args, api).await,
        ContainerLong::Exec(args) => exec::run(args, api).await,
        ContainerLong::Logs(args) => logs::run(args, api).await,
        ContainerLong::Stats(args) => stats::run(args, api).await,
        ContainerLong::Top(args) => inspect::top(args, api).await,
        ContainerLong::Update(args) => state::update(args, api).await,
        ContainerLong::Wait(args) => state::wait(args, api).await,
    }
}

pub async fn run_container(command: ContainerCommand, api: &DockerApi) -> Outcome {
    match command {
        ContainerCommand::Short(command) => run_short(command, api).await,
        ContainerCommand::Long(command) => run_long(command, api).await,
        ContainerCommand::Inspect(args) => inspect::containers(args, api).await,
        ContainerCommand::Ls(args) => ps::run(args, api).await,
        ContainerCommand::Prune(args) => state::prune(args, api).await,
    }
}
