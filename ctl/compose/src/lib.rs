//! `swarmctl compose …`: runs the services of Compose files as containers of the called node.
//!
//! Docker's own plugin is started instead, if it is installed. Both find a project by the same labels.
//!
//! In reading order: `project` reads the files, `body` converts a service to a request (with `network`, `mount`, `limit`), `order`
//! and `plan` decide, and the other files act.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

mod bake;
mod body;
mod build;
mod config;
mod create;
mod device;
mod down;
mod event;
mod exec;
mod follow;
mod follower;
mod image;
mod label;
mod limit;
mod logs;
mod mount;
mod network;
mod node;
mod order;
mod plan;
mod project;
mod ps;
mod resource;
mod run;
mod start;
mod state;
mod up;
mod watch;

use clap::error::ErrorKind;
use clap::{Parser, Subcommand};
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::Format;
use swarm_ctl_base::{arguments, docker_name, output};
use swarm_ctl_docker::plugin;

use self::node::Node;
use self::project::FileFlags;

/// Commands of Compose that only Docker's plugin has.
const PLUGIN_ONLY: [&str; 4] = ["alpha", "bridge", "publish", "viz"];
/// Advice for everything that only Docker's plugin has.
const USE_PLUGIN: &str =
    "install Docker's Compose plugin (docker-compose in ~/.docker/cli-plugins), which is then used instead";

/// Runs the services of Compose files as containers of this node
#[derive(Debug, Parser)]
#[command(
    name = "compose",
    bin_name = "swarmctl compose",
    max_term_width = 100,
    after_help = "If Docker's Compose plugin is installed, it is run instead. For services that the cluster schedules and \
                  replaces, use swarmctl stack deploy"
)]
pub struct Line {
    #[command(flatten)]
    files: FileFlags,
    #[command(flatten)]
    shown: ShownFlags,
    #[command(subcommand)]
    command: ComposeCommand,
}

#[derive(Debug, clap::Args)]
struct ShownFlags {
    /// When to use colors: auto, always or never
    #[arg(long, value_name = "WHEN", default_value = "auto", value_parser = ["auto", "always", "never"])]
    ansi: String,
    /// Progress output: auto, tty and plain print one line per change; quiet prints nothing
    #[arg(long, value_name = "MODE", default_value = "auto", value_parser = ["auto", "tty", "plain", "quiet"])]
    progress: String,
    /// Accepted for compatibility with Docker: services start in parallel where dependencies allow
    #[arg(long, value_name = "N", allow_hyphen_values = true, hide_short_help = true)]
    parallel: Option<i64>,
    /// Only show what would happen: not supported
    #[arg(long, hide_short_help = true)]
    dry_run: bool,
    /// Use Compose V1 container names: not supported
    #[arg(long, hide_short_help = true)]
    compatibility: bool,
}

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant)] // A process has one value of it.
pub(crate) enum ComposeCommand {
    /// Attach to a running service's container
    Attach(exec::AttachArgs),
    /// Build service images
    Build(build::BuildArgs),
    /// Create an image from a service's container
    Commit(exec::CommitArgs),
    /// Print or validate the merged Compose files
    #[command(visible_alias = "convert")]
    Config(config::Args),
    /// Copy files between a service's container and this machine
    Cp(exec::CpArgs),
    /// Create containers without starting them
    Create(up::CreateArgs),
    /// Stop and remove the containers and networks
    Down(down::Args),
    /// Show container events
    Events(event::Args),
    /// Run a command in a running service
    Exec(exec::Args),
    /// Export a service container's file system as a tar archive
    Export(exec::ExportArgs),
    /// List the images of the containers
    Images {
        #[command(flatten)]
        format: Format,
        #[arg(value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// Send a signal to services
    Kill(state::KillArgs),
    /// Show service logs
    Logs(logs::Args),
    /// List the projects with running containers
    Ls(ps::LsArgs),
    /// Pause all processes of services
    Pause(state::Names),
    /// Show the address of a published port
    Port(exec::PortArgs),
    /// List the containers
    Ps(ps::Args),
    /// Pull service images
    Pull(image::PullArgs),
    /// Push built service images
    Push(image::PushArgs),
    /// Restart services
    Restart(state::RestartArgs),
    /// Remove stopped containers
    Rm(down::RmArgs),
    /// Run a one-off command in a new container of a service
    Run(run::Args),
    /// Set the number of containers per service
    Scale(up::ScaleArgs),
    /// Start existing containers
    Start(state::Names),
    /// Show the resource usage of services
    Stats(exec::StatsArgs),
    /// Stop services without removing their containers
    Stop(state::StopArgs),
    /// List the processes of services
    Top(state::Names),
    /// Resume paused services
    Unpause(state::Names),
    /// Create and start the containers
    Up(up::Args),
    /// Show the Compose version that these commands implement
    Version {
        /// pretty or json
        #[arg(short, long, value_name = "FORMAT", default_value = "pretty", value_parser = ["pretty", "json"])]
        format: String,
        /// Print only the version number
        #[arg(long)]
        short: bool,
    },
    /// List the volumes
    Volumes {
        #[command(flatten)]
        format: Format,
        /// Only volumes of these services
        #[arg(value_name = "SERVICE")]
        services: Vec<String>,
    },
    /// Wait for services to exit, and print their exit codes
    Wait(exec::WaitArgs),
    /// Start services, and update their containers when files change
    Watch(watch::Args),
    /// A command that only Docker's plugin has
    #[command(external_subcommand)]
    Other(Vec<String>),
}

pub async fn run(args: plugin::Args, globals: &Globals) -> Outcome {
    let api = DockerApi::new(globals)?;
    let words = args.after("compose");
    if plugin::find("compose").is_some() {
        return plugin::run(&words, &api);
    }
    let mut line: Line = match arguments::parse_as(&words) {
        Ok(line) => line,
        Err(error) => return print_usage(&error, globals),
    };
    if let Some(flag) = line.plugin_flag() {
        return Err(only_plugin(flag));
    }
    if let ComposeCommand::Config(args) = &line.command {
        line.files.unresolved = args.unresolved();
    }
    let has_colours = match line.shown.ansi.as_str() {
        "always" => true,
        "never" => false,
        _ => output::is_terminal() && std::env::var_os("NO_COLOR").is_none(),
    };
    let is_quiet =
        line.shown.progress == "quiet" || matches!(&line.command, ComposeCommand::Run(args) if args.quiet);
    let node = |project: &str| Node { api: &api, project: project.to_owned(), has_colours, is_quiet };
    match line.command {
        ComposeCommand::Ls(args) => ps::projects(&args, &api).await,
        ComposeCommand::Version { format, short } => {
            output::line(&config::version(short, &format));
            Ok(())
        }
        ComposeCommand::Other(words) => Err(match words.first().map(String::as_str) {
            Some(name) if PLUGIN_ONLY.contains(&name) => only_plugin(&format!("`{name}`")),
            name => Failure::Refused(format!(
                "unknown docker command: \"compose {}\": see `swarmctl compose --help`",
                name.unwrap_or_default()
            )),
        }),
        ComposeCommand::Config(args) if args.has_variables() => config::print_written(&args, &line.files),
        command if command.needs_files() => {
            let mut files = line.files;
            if matches!(&command, ComposeCommand::Config(args) if args.profiles) {
                // Also those that are not chosen.
                files.profile = vec!["*".to_owned()];
            }
            let project = files.project(command.services())?;
            let node = node(&project.name);
            Box::pin(with_files(command, &project, &node)).await
        }
        command => {
            // Existing containers have their variables, so a missing `env_file` must not stop `down`.
            line.files.unresolved.env_files = true;
            let (name, project) = line.files.name(command.services())?;
            if let Some(project) = &project {
                command.services().iter().try_for_each(|name| project.service(name).map(drop))?;
            }
            Box::pin(with_name(command, project.as_ref(), &node(&name))).await
        }
    }
}

/// Prints the help, or the error of a command line.
fn print_usage(error: &clap::Error, globals: &Globals) -> Outcome {
    let text = error.render().to_string();
    let mut text = if globals.docker.is_some() { docker_name::renamed(&text) } else { text };
    if error.kind() == ErrorKind::UnknownArgument {
        text = format!("{}\nFor other Compose flags, {USE_PLUGIN}.\n", text.trim_end());
    }
    if error.use_stderr() {
        output::error_bytes(text.as_bytes())
    } else {
        output::text(&text)
    }
    match arguments::exit_code(error) {
        0 => Ok(()),
        _ => Err(Failure::Exit(1)),
    }
}

impl Line {
    /// Returns a given flag that only Docker's plugin has.
    fn plugin_flag(&self) -> Option<&'static str> {
        let flags = [("--dry-run", self.shown.dry_run), ("--compatibility", self.shown.compatibility)];
        flags.into_iter().find(|(_, is_given)| *is_given).map(|(flag, _)| flag)
    }
}

fn only_plugin(what: &str) -> Failure {
    Failure::Refused(format!("compose: {what} is not supported: {USE_PLUGIN}"))
}

impl ComposeCommand {
    /// True for commands that need the files of the project, and not only its name.
    fn needs_files(&self) -> bool {
        matches!(
            self,
            ComposeCommand::Build(_)
                | ComposeCommand::Config(_)
                | ComposeCommand::Create(_)
                | ComposeCommand::Pull(_)
                | ComposeCommand::Push(_)
                | ComposeCommand::Run(_)
                | ComposeCommand::Scale(_)
                | ComposeCommand::Up(_)
                | ComposeCommand::Watch(_)
        )
    }

    /// Returns the services that the command names.
    fn services(&self) -> &[String] {
        match self {
            ComposeCommand::Build(args) => &args.services,
            ComposeCommand::Config(args) => &args.names,
            ComposeCommand::Create(args) => &args.services,
            ComposeCommand::Down(args) => &args.services,
            ComposeCommand::Events(args) => &args.services,
            ComposeCommand::Pull(args) => &args.services,
            ComposeCommand::Push(args) => &args.services,
            ComposeCommand::Ps(args) => &args.names,
            ComposeCommand::Run(args) => std::slice::from_ref(&args.service),
            ComposeCommand::Up(args) => &args.services,
            ComposeCommand::Images { services, .. } | ComposeCommand::Volumes { services, .. } => services,
            ComposeCommand::Stats(args) => &args.services,
            ComposeCommand::Wait(args) => &args.services,
            ComposeCommand::Watch(args) => &args.services,
            ComposeCommand::Kill(args) => &args.services,
            ComposeCommand::Logs(args) => &args.services,
            ComposeCommand::Rm(args) => &args.services,
            ComposeCommand::Stop(args) => &args.services,
            ComposeCommand::Restart(args) => &args.stop.services,
            ComposeCommand::Start(args)
            | ComposeCommand::Pause(args)
            | ComposeCommand::Top(args)
            | ComposeCommand::Unpause(args) => &args.services,
            _ => &[],
        }
    }
}

/// Runs a command that needs the files of the project.
async fn with_files(command: ComposeCommand, project: &project::Project, node: &Node<'_>) -> Outcome {
    match command {
        ComposeCommand::Build(args) => build::run(args, project, node).await,
        ComposeCommand::Config(args) => config::run(&args, project, node).await,
        ComposeCommand::Create(args) => up::create(args, project, node).await,
        ComposeCommand::Pull(args) => image::pull_all(args, project, node).await,
        ComposeCommand::Push(args) => image::push(args, project, node).await,
        ComposeCommand::Run(args) => Box::pin(run::run(args, project, node)).await,
        ComposeCommand::Scale(args) => up::set_scale(args, project, node).await,
        ComposeCommand::Up(args) => Box::pin(up::run(args, project, node)).await,
        ComposeCommand::Watch(args) => Box::pin(watch::run(args, project, node)).await,
        other => with_name(other, Some(project), node).await,
    }
}

/// Runs a command that finds the containers by the project's name.
async fn with_name(command: ComposeCommand, project: Option<&project::Project>, node: &Node<'_>) -> Outcome {
    match command {
        ComposeCommand::Attach(args) => exec::attach(args, node).await,
        ComposeCommand::Commit(args) => exec::commit(args, node).await,
        ComposeCommand::Cp(args) => exec::cp(args, node).await,
        ComposeCommand::Down(args) => down::run(args, project, node).await,
        ComposeCommand::Events(args) => event::run(args, node).await,
        ComposeCommand::Exec(args) => exec::run(args, node).await,
        ComposeCommand::Export(args) => exec::export(args, node).await,
        ComposeCommand::Images { format, services } => image::list(&format, &services, node).await,
        ComposeCommand::Kill(args) => state::kill(args, project, node).await,
        ComposeCommand::Logs(args) => logs::run(args, node).await,
        ComposeCommand::Pause(args) => state::pause(args, project, node, true).await,
        ComposeCommand::Port(args) => exec::port(args, node).await,
        ComposeCommand::Ps(args) => ps::run(args, project, node).await,
        ComposeCommand::Restart(args) => state::restart(args, project, node).await,
        ComposeCommand::Rm(args) => down::rm(args, project, node).await,
        ComposeCommand::Start(args) => state::start_again(args, project, node).await,
        ComposeCommand::Stats(args) => exec::stats(args, node).await,
        ComposeCommand::Stop(args) => state::stop(args, project, node).await,
        ComposeCommand::Top(args) => exec::top(&args.services, node).await,
        ComposeCommand::Unpause(args) => state::pause(args, project, node, false).await,
        ComposeCommand::Volumes { format, services } => down::volumes(format, &services, node).await,
        ComposeCommand::Wait(args) => exec::wait(args, project, node).await,
        _ => Err(Failure::Refused("this command requires the project's Compose files".into())),
    }
}
