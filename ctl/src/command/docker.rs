//! `swarmctl docker …`: all of Docker's commands. Those about the cluster are the same as without `docker`.

use std::ffi::OsString;

use clap::Subcommand;
use swarm_ctl_admin::{context, node, swarm};
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_cluster::{data, login, service, stack};
use swarm_ctl_docker::{
    ContainerCommand, ContainerLong, ContainerShort, builder, buildx, image, inspect, network, plugin, ps,
    run_container, run_long, run_short, system, volume,
};
use swarm_types::data::DataKind;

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
        DockerCommand::Compose(args) => Box::pin(swarm_ctl_compose::run(args, globals)).await,
        DockerCommand::Plugin(words) => plugin::run(&words, &api),
    }
}
