//! `docker builder …` and `docker plugin ls`.

use clap::Subcommand;
use serde::Deserialize;
use serde_json::Value;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_container::build;
use swarm_ctl_container::image_row::short_id;
use swarm_ctl_flags::size;

use super::state::reclaimed;

#[derive(Debug, Subcommand)]
pub enum BuilderCommand {
    /// Build an image from a Dockerfile on this node
    Build(Box<build::Args>),
    /// Remove the build cache
    Prune(PruneArgs),
}

#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Accepted for compatibility with Docker: all unused cache is always removed
    #[arg(short, long)]
    all: bool,
    /// Only cache entries that match: until (not used since; 24h: ago)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Amount of most recently used cache to keep, e.g. 10GB
    #[arg(long, value_name = "BYTES", value_parser = size::parse)]
    keep_storage: Option<u64>,
}

/// Commands about plugins of the engine, of which there are none.
#[derive(Debug, Subcommand)]
pub enum EngineCommand {
    /// List engine plugins (there are none)
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        format: Format,
        /// Only plugins that match
        #[arg(short, long, value_name = "KEY=VALUE")]
        filter: Vec<String>,
        /// Do not truncate IDs
        #[arg(long)]
        no_trunc: bool,
    },
}

pub async fn run(command: BuilderCommand, api: &DockerApi) -> Outcome {
    let args = match command {
        BuilderCommand::Build(args) => return build::run_here(*args, api.target()).await,
        BuilderCommand::Prune(args) => args,
    };
    let kept = args.keep_storage.unwrap_or_default();
    let route = Route::new(&["build", "prune"]).when("all", args.all).with("keep-storage", kept);
    let route = route.filtered(&args.filter)?;
    if !args.force && !confirmed("WARNING! This will remove the build cache.")? {
        return Ok(());
    }
    reclaimed(&api.post(route, &Value::Null).await?);
    Ok(())
}

pub async fn engine(command: EngineCommand, api: &DockerApi) -> Outcome {
    let EngineCommand::Ls { format, filter, no_trunc } = command;
    let plugins: Vec<Plugin> = api.list(Route::new(&["plugins"]).filtered(&filter)?).await?;
    Listing::of(&plugins)
        .column("ID", "ID", |plugin| short_id(&plugin.id, no_trunc))
        .column("Name", "NAME", |plugin| &plugin.name)
        .column("Description", "DESCRIPTION", |plugin| &plugin.config.description)
        .column("Enabled", "ENABLED", |plugin| plugin.enabled)
        .print(&format)?;
    Ok(())
}

/// A plugin of Docker's daemon. swarmd has none.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Plugin {
    id: String,
    name: String,
    enabled: bool,
    config: PluginConfig,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PluginConfig {
    description: String,
}
