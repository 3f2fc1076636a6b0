//! `docker builder …` and `docker plugin ls`.

use clap::Subcommand;
use serde_json::Value;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_container::build;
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

const PLUGINS: &[Column] = &[
    Column { field: "ID", header: "ID" },
    Column { field: "Name", header: "NAME" },
    Column { field: "Description", header: "DESCRIPTION" },
    Column { field: "Enabled", header: "ENABLED" },
];

pub async fn engine(command: EngineCommand, api: &DockerApi) -> Outcome {
    let EngineCommand::Ls { format, filter, no_trunc } = command;
    let listed = api.get(Route::new(&["plugins"]).filtered(&filter)?).await?;
    let row = |plugin: &Value| {
        let id = super::image::short_id(plugin["Id"].as_str().unwrap_or_default(), no_trunc).to_owned();
        let about = plugin["Config"]["Description"].clone();
        Row { shown: None, values: vec![id.into(), plugin["Name"].clone(), about, plugin["Enabled"].clone()] }
    };
    let rows = listed.as_array().into_iter().flatten().map(row).collect();
    output::text(&Listing { columns: PLUGINS, rows }.render(&format)?);
    Ok(())
}
