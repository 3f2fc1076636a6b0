//! The list of all commands, and the groups whose commands come from several crates.

mod completion;
mod docker;
#[cfg(test)]
mod effect;
mod image;
mod man;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod remedy;
pub(crate) mod similar_name;
mod system;

use std::ffi::OsString;

use clap::{CommandFactory, Parser, Subcommand};
use swarm_ctl_admin::{admin_cert, alert, backup, check, context, info, node, swarm, ui, upgrade, version};
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::docker_name::Called;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::task::short;
use swarm_ctl_cluster::{address, data, domain, login, network, schedule, service, stack, task, volume, why};
use swarm_ctl_docker::plugin;
use swarm_ctl_host::{adopt, dev};
use swarm_sys::build;
use swarm_sys::error::chain;
use swarm_types::data::DataKind;

/// Runs containers on a cluster of machines
#[derive(Debug, Parser)]
#[command(name = "swarmctl", version = build::with_version(env!("CARGO_PKG_VERSION")), max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    globals: Globals,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a cluster with this node as its first manager
    Init(Box<swarm::init::Args>),
    /// Add this node to a cluster
    Join(swarm::join::Args),
    /// Show the command for joining a new node
    JoinToken(swarm::join_token::Args),
    /// Remove this node from its cluster
    Leave(swarm::leave::Args),
    /// Change the cluster's settings
    Update(swarm::update::Args),
    /// Show or rotate the cluster's CA certificate
    Ca(swarm::ca::Args),
    /// Unlock this manager after a restart; the key is read from the terminal or from standard input
    Unlock,
    /// Show or rotate the unlock key
    UnlockKey(swarm::unlock_key::Args),
    /// Show the state of this node and its cluster
    Info(info::Args),
    /// Check the cluster, and show a remedy for each problem
    Check(check::Args),
    /// Explain why tasks are pending, were placed or were replaced, and suggest a fix
    Why(why::Args),
    /// Serve the web interface on this machine, or at a domain for a team
    Ui(ui::Args),
    /// Show alerts, and configure where notifications are sent
    #[command(subcommand)]
    Alert(alert::AlertCommand),
    /// Back up the cluster state, and inspect backups
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Restore a service, network, secret or config from a backup
    Restore(backup::restore::Args),
    /// Upgrade the binaries on all nodes over ssh, one node at a time
    Upgrade(upgrade::Args),
    /// Move stacks with their data from a Docker swarm on the same hosts, or back
    Adopt(adopt::Args),
    /// Show the versions of swarmctl and swarmd
    Version(version::Args),
    /// The same commands as in Docker's `docker swarm`
    #[command(subcommand, hide = true)]
    Swarm(swarm::SwarmCommand),
    /// Manage the nodes of the cluster
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Manage services: the containers that the cluster runs
    #[command(subcommand)]
    Service(service::ServiceCommand),
    /// Show scheduled jobs
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
    /// Manage stacks: services, networks and volumes from Compose files
    #[command(subcommand)]
    Stack(stack::StackCommand),
    /// Show tasks: the individual containers of services
    #[command(subcommand)]
    Task(task::TaskCommand),
    /// Manage secrets: passwords and keys that tasks get as files, in memory only
    #[command(subcommand)]
    Secret(data::DataCommand),
    /// Manage configs: settings that tasks get as files
    #[command(subcommand)]
    Config(data::DataCommand),
    /// Show the domains that every node serves over HTTPS
    #[command(subcommand)]
    Domain(domain::DomainCommand),
    /// Manage floating addresses, which move to another node when theirs fails
    #[command(subcommand)]
    Address(address::AddressCommand),
    /// Manage volumes: data that outlives tasks
    #[command(subcommand)]
    Volume(volume::VolumeCommand),
    #[command(flatten)]
    TaskShort(short::TaskShort),
    #[command(flatten)]
    OwnContainer(swarm_ctl_docker::ContainerShort),
    #[command(flatten)]
    OwnImage(swarm_ctl_docker::image::ImageShort),
    /// Manage the containers on this node, with Docker's commands
    #[command(name = "container", subcommand)]
    ContainerGroup(swarm_ctl_docker::ContainerCommand),
    /// Run Compose services as containers on this node
    Compose(plugin::Args),
    /// Run Docker's commands, even where swarmctl has its own with that name
    #[command(subcommand)]
    Docker(docker::DockerCommand),
    /// Manage networks between tasks
    #[command(subcommand)]
    Network(network::NetworkCommand),
    /// Manage the images on the nodes
    #[command(subcommand)]
    Image(image::ImageCommand),
    /// Log in to a registry; credentials are stored in Docker's configuration
    Login(login::Args),
    /// Log out of a registry
    Logout(login::LogoutArgs),
    /// Show disk usage on the nodes, and remove unused data
    #[command(subcommand)]
    System(system::SystemCommand),
    /// Manage contexts: addresses and credentials of clusters
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Manage a local cluster of five hosts on this machine, for trying out commands
    #[command(subcommand)]
    Dev(dev::DevCommand),
    /// Issue a certificate for controlling this cluster from another machine
    AdminCert(admin_cert::Args),
    /// Print a completion script for a shell
    Completion(completion::Args),
    /// Write the manual pages to a directory, for packaging
    #[command(hide = true)]
    Man(man::Args),
}

impl Cli {
    /// Returns the description of all commands with those of Compose, which have a parser of their own.
    fn described() -> clap::Command {
        Cli::command().mut_subcommand("compose", |_| swarm_ctl_compose::Line::command())
    }

    /// Sets that the program was called as `docker`.
    pub(crate) fn called_as(mut self, docker: Option<Called>) -> Cli {
        self.globals.docker = docker;
        self
    }

    /// Lets Docker's variables select the daemon of `swarmctl docker …`. `env`: returns an environment variable.
    pub(crate) fn with_docker_variables(mut self, env: &dyn Fn(&str) -> Option<OsString>) -> Cli {
        if matches!(self.command, Command::Docker(_)) {
            crate::docker_line::select_daemon(&mut self.globals, env);
        }
        self
    }

    /// Returns the flags that select the daemon.
    pub(crate) fn globals(&self) -> Globals {
        self.globals.clone()
    }

    /// Returns the address in `--host`.
    #[cfg(test)]
    pub(crate) fn daemon(&self) -> Option<&str> {
        self.globals.host.as_deref()
    }
}

/// Returns the command line with Docker's meaning if it names containers of the called node instead of tasks:
/// `swarmctl exec cache sh` is then `swarmctl docker exec cache sh`.
///
/// # Errors
/// Docker's command has not all of the flags.
pub(crate) async fn for_containers(cli: Cli, words: &[OsString]) -> Result<Cli, clap::Error> {
    let Command::TaskShort(command) = &cli.command else { return Ok(cli) };
    let names = command.names();
    if names.is_empty() || !short::are_standalone(&names, &cli.globals).await {
        return Ok(cli);
    }
    crate::parse::parse(&crate::parse::with_docker(words))
}

/// Runs the command of a command line.
pub(crate) async fn run(cli: Cli) -> Outcome {
    let globals = &cli.globals;
    match cli.command {
        Command::Init(args) => swarm::init::run(*args, globals).await,
        Command::Join(args) => swarm::join::run(args, globals).await,
        Command::JoinToken(args) => swarm::join_token::run(args, globals).await,
        Command::Leave(args) => swarm::leave::run(args, globals).await,
        Command::Update(args) => swarm::update::run(args, globals).await,
        Command::Ca(args) => swarm::ca::run(args, globals).await,
        Command::Unlock => swarm::unlock::run(globals).await,
        Command::UnlockKey(args) => swarm::unlock_key::run(args, globals).await,
        Command::Info(args) => info::run(args, globals).await,
        Command::Check(args) => Box::pin(check::run(args, globals)).await,
        Command::Why(args) => Box::pin(why::run(args, globals)).await,
        Command::Ui(args) => Box::pin(ui::run(args, globals)).await,
        Command::Alert(command) => Box::pin(alert::run(command, globals)).await,
        Command::Backup(command) => Box::pin(backup::run(command, globals)).await,
        Command::Restore(args) => Box::pin(backup::restore::run(args, globals)).await,
        Command::Upgrade(args) => Box::pin(upgrade::run(args, globals)).await,
        Command::Adopt(args) => Box::pin(adopt::run(args, globals)).await,
        Command::Version(args) => version::run(args, globals).await,
        Command::Swarm(command) => swarm::run(command, globals).await,
        Command::Node(command) => node::run(command, globals).await,
        Command::Service(command) => Box::pin(service::run(command, globals)).await,
        Command::Schedule(command) => Box::pin(schedule::run(command, globals)).await,
        Command::Stack(command) => Box::pin(stack::run(command, globals)).await,
        Command::Task(command) => task::run(command, globals).await,
        Command::Secret(command) => data::run(DataKind::Secret, command, globals).await,
        Command::Config(command) => data::run(DataKind::Config, command, globals).await,
        Command::Domain(command) => domain::run(command, globals).await,
        Command::Address(command) => Box::pin(address::run(command, globals)).await,
        Command::Volume(command) => volume::run(command, globals).await,
        Command::TaskShort(command) => Box::pin(short::run(command, globals)).await,
        Command::OwnContainer(command) => {
            Box::pin(swarm_ctl_docker::run_short(command, &DockerApi::new(globals)?)).await
        }
        Command::OwnImage(command) => {
            Box::pin(swarm_ctl_docker::image::run_short(command, &DockerApi::new(globals)?)).await
        }
        Command::ContainerGroup(command) => {
            Box::pin(swarm_ctl_docker::run_container(command, &DockerApi::new(globals)?)).await
        }
        Command::Compose(args) => Box::pin(swarm_ctl_compose::run(args, globals)).await,
        Command::Docker(command) => Box::pin(docker::run(command, globals)).await,
        Command::Network(command) => Box::pin(network::run(command, globals)).await,
        Command::Image(command) => Box::pin(image::run(command, globals)).await,
        Command::Login(args) => login::run(args, globals).await,
        Command::Logout(args) => login::logout(&args),
        Command::System(command) => system::run(command, globals).await,
        Command::Context(command) => context::run(command, globals),
        Command::Dev(command) => develop(command, globals).await,
        Command::AdminCert(args) => admin_cert::run(args, globals).await,
        Command::Completion(args) => {
            output::bytes(&completion::script(&args));
            Ok(())
        }
        Command::Man(args) => man::run(&args),
    }
}

/// Runs a `dev` command. `exec` exits with the code of the executed program.
async fn develop(command: dev::DevCommand, globals: &Globals) -> Outcome {
    let selected = globals.context();
    let code = Box::pin(command.run(selected.as_deref(), &mut std::io::stdout())).await;
    match code.map_err(|e| Failure::Refused(chain(&e)))? {
        0 => Ok(()),
        code => Err(Failure::Exit(u8::try_from(code).unwrap_or(1))),
    }
}

#[cfg(test)]
mod tests;
