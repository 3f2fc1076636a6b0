//! Commands with Docker's meaning, over Docker's API: containers and images of the called node.
//!
//! `swarmctl` has those words that it does not use otherwise also without `docker` before them.

mod builder;
pub(super) mod buildx;
mod create;
mod exec;
mod files;
pub(crate) mod image;
mod inspect;
pub(in crate::command) mod logs;
mod network;
pub(crate) mod plugin;
pub(crate) mod ps;
mod run;
mod start;
mod state;
pub(in crate::command) mod stats;
pub(crate) mod system;
pub(in crate::command) mod volume;

use std::ffi::OsString;

use clap::Subcommand;

use super::{compose, context, data, login, node, service, stack, swarm};
use crate::docker_api::DockerApi;
use crate::endpoint::Globals;
use crate::error::Outcome;
use swarm_types::data::DataKind;

/// Commands about containers that `swarmctl` has also without `container` before them.
#[derive(Debug, Subcommand)]
pub(crate) enum ContainerShort {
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
pub(crate) enum ContainerLong {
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
pub(crate) enum ContainerCommand {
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

/// All of Docker's commands.
#[derive(Debug, Subcommand)]
pub(crate) enum DockerCommand {
    #[command(flatten)]
    Short(ContainerShort),
    #[command(flatten)]
    Long(ContainerLong),
    #[command(flatten)]
    Images(image::ImageShort),
    /// List containers
    Ps(ps::Args),
    /// Show details of objects of any kind, by name or ID
    Inspect(inspect::AnyArgs),
    /// Show node and cluster events
    Events(system::EventsArgs),
    /// Show the state of the node
    Info(system::InfoArgs),
    /// Show the client and daemon versions
    Version(system::InfoArgs),
    /// Log in to a registry
    Login(login::Args),
    /// Log out of a registry
    Logout(login::LogoutArgs),
    /// Manage containers
    #[command(subcommand)]
    Container(ContainerCommand),
    /// Manage images
    #[command(subcommand)]
    Image(image::ImageCommand),
    /// Manage networks
    #[command(subcommand)]
    Network(network::NetworkCommand),
    /// Manage volumes
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    /// Show disk usage and events, and remove unused data
    #[command(subcommand)]
    System(system::SystemCommand),
    /// Manage contexts
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Manage the cluster
    #[command(subcommand)]
    Swarm(swarm::SwarmCommand),
    /// Manage the nodes of the cluster
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Manage services
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Manage stacks
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// Manage secrets
    #[command(subcommand)]
    Secret(data::DataCommand),
    /// Manage configs
    #[command(subcommand)]
    Config(data::DataCommand),
    /// Build images with the flags of Docker's buildx plugin
    Buildx(plugin::Args),
    /// Build images, and remove the build cache
    #[command(subcommand)]
    Builder(builder::BuilderCommand),
    /// Show engine plugins (there are none)
    #[command(name = "plugin", subcommand)]
    Engine(builder::EngineCommand),
    /// Run Compose services as containers on this node
    Compose(plugin::Args),
    /// A Docker CLI plugin, such as buildx
    #[command(external_subcommand)]
    Plugin(Vec<OsString>),
}

pub(crate) async fn run_short(command: ContainerShort, api: &DockerApi) -> Outcome {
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

async fn run_long(command: ContainerLong, api: &DockerApi) -> Outcome {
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

pub(crate) async fn run_container(command: ContainerCommand, api: &DockerApi) -> Outcome {
    match command {
        ContainerCommand::Short(command) => run_short(command, api).await,
        ContainerCommand::Long(command) => run_long(command, api).await,
        ContainerCommand::Inspect(args) => inspect::containers(args, api).await,
        ContainerCommand::Ls(args) => ps::run(args, api).await,
        ContainerCommand::Prune(args) => state::prune(args, api).await,
    }
}

pub(crate) async fn run(command: DockerCommand, globals: &Globals) -> Outcome {
    let api = DockerApi::new(globals)?;
    match command {
        DockerCommand::Short(command) => run_short(command, &api).await,
        DockerCommand::Long(command) => run_long(command, &api).await,
        DockerCommand::Images(command) => image::run_short(command, &api).await,
        DockerCommand::Ps(args) => ps::run(args, &api).await,
        DockerCommand::Inspect(args) => inspect::any(args, &api).await,
        DockerCommand::Events(args) => system::events(args, &api).await,
        DockerCommand::Info(args) => system::info(args, &api).await,
        DockerCommand::Version(args) => system::version(args, &api).await,
        DockerCommand::Login(args) => login::run(args, globals).await,
        DockerCommand::Logout(args) => login::logout(&args),
        DockerCommand::Container(command) => run_container(command, &api).await,
        DockerCommand::Image(command) => image::run(command, &api).await,
        DockerCommand::Network(command) => network::run(command, &api).await,
        DockerCommand::Volume(command) => volume::run(command, &api).await,
        DockerCommand::System(command) => system::run(command, &api).await,
        DockerCommand::Context(command) => context::run(command, globals),
        DockerCommand::Swarm(command) => swarm::run(command, globals).await,
        DockerCommand::Node(command) => node::run(command, globals).await,
        DockerCommand::Service(command) => Box::pin(service::run(command, globals)).await,
        DockerCommand::Stack(command) => {
            let is_list = matches!(command, stack::StackCommand::Services(_));
            match Box::pin(stack::run(command, globals)).await {
                // As in Docker, this command succeeds for a missing stack.
                Err(failure) if is_list && failure.is_missing() => failure.print(),
                done => return done,
            }
            Ok(())
        }
        DockerCommand::Secret(command) => data::run(DataKind::Secret, command, globals).await,
        DockerCommand::Config(command) => data::run(DataKind::Config, command, globals).await,
        DockerCommand::Buildx(args) => Box::pin(buildx::run(args, &api)).await,
        DockerCommand::Builder(command) => builder::run(command, &api).await,
        DockerCommand::Engine(command) => builder::engine(command, &api).await,
        DockerCommand::Compose(args) => Box::pin(compose::run(args, globals)).await,
        DockerCommand::Plugin(words) => plugin::run(&words, &api),
    }
}
