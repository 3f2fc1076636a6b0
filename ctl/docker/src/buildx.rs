//! `docker buildx` without its plugin: builds on the called node, whose builder is the only one.

mod refused;

use std::ffi::OsString;

use clap::{Parser, Subcommand};
use serde_json::Value;
use swarm_ctl_base::arguments;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_container::build;
use swarm_gateway_model::summary::DiskUsage;
use swarm_types::image::name::with_default_tag;

use self::refused::PluginFlags;
use crate::builder::{self, BuilderCommand, PruneArgs};
use crate::image::pull::{Shown, look_up};
use crate::image::{push_tag, split};
use crate::plugin;

/// Name of the only builder, as Docker names the one of the daemon.
const NAME: &str = "default";

/// Builds images on this node. Docker's plugin buildx, which has more builders and flags, is not installed
#[derive(Debug, Parser)]
#[command(name = "buildx", bin_name = "docker buildx")]
pub struct Buildx {
    /// Name of the builder: default
    #[arg(long, global = true, value_name = "NAME", default_value = NAME, hide_default_value = true)]
    builder: String,
    #[command(subcommand)]
    command: BuildxCommand,
}

#[derive(Debug, Subcommand)]
enum BuildxCommand {
    /// Build an image from a Dockerfile on this node
    #[command(visible_alias = "b")]
    Build(Box<BuildArgs>),
    /// Show the disk usage of the build cache
    Du,
    /// Inspect images in registries
    #[command(subcommand)]
    Imagetools(ImagetoolsCommand),
    /// Show the builder
    Inspect(NameArgs),
    /// List builders (this node has one)
    Ls {
        /// table, json, a Go template of fields ({{.Name}}), or `table TEMPLATE`
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// Remove the build cache
    Prune(PruneArgs),
    /// Select a builder (this node has only one)
    Use(NameArgs),
    /// Show the version
    Version,
    #[command(external_subcommand)]
    Other(Vec<OsString>),
}

#[derive(Debug, clap::Args)]
struct BuildArgs {
    #[command(flatten)]
    common: build::Args,
    /// No effect: the node always keeps the image
    #[arg(long)]
    load: bool,
    /// Push the image to its registry
    #[arg(long)]
    push: bool,
    #[command(flatten)]
    plugin: PluginFlags,
}

#[derive(Debug, Subcommand)]
enum ImagetoolsCommand {
    /// Show the digest and the platforms of an image in a registry
    Inspect {
        #[arg(value_name = "IMAGE")]
        image: String,
    },
    #[command(external_subcommand)]
    Other(Vec<OsString>),
}

#[derive(Debug, clap::Args)]
struct NameArgs {
    /// No effect: the builder is part of the node
    #[arg(long, hide_short_help = true)]
    bootstrap: bool,
    #[arg(value_name = "NAME", default_value = NAME, hide_default_value = true)]
    name: String,
}

pub async fn run(args: plugin::Args, api: &DockerApi) -> Outcome {
    let words = args.after("buildx");
    if plugin::find("buildx").is_some() {
        return plugin::run(&words, api);
    }
    let Buildx { builder, command } = arguments::parse_own(&words)?;
    check_name(&builder)?;
    match command {
        BuildxCommand::Build(args) => build(*args, api).await,
        BuildxCommand::Du => du(api).await,
        BuildxCommand::Imagetools(ImagetoolsCommand::Inspect { image }) => look(&image, api).await,
        BuildxCommand::Inspect(args) => inspect(&args.name, api).await,
        BuildxCommand::Ls { format } => ls(format, api).await,
        BuildxCommand::Prune(args) => builder::run(BuilderCommand::Prune(args), api).await,
        BuildxCommand::Use(args) => check_name(&args.name),
        BuildxCommand::Version => {
            output::line(&format!(
                "buildx of swarmctl {} (Docker's plugin is not installed)",
                env!("CARGO_PKG_VERSION")
            ));
            Ok(())
        }
        BuildxCommand::Other(words) => Err(refused::command("", &words)),
        BuildxCommand::Imagetools(ImagetoolsCommand::Other(words)) => {
            Err(refused::command("imagetools ", &words))
        }
    }
}

fn check_name(name: &str) -> Outcome {
    match name {
        NAME => Ok(()),
        name => Err(refused::failure(&format!(
            "no such builder \"{name}\": this node's only builder is named {NAME}"
        ))),
    }
}

async fn build(args: BuildArgs, api: &DockerApi) -> Outcome {
    args.plugin.check()?;
    let tags = args.common.tags().to_vec();
    if args.push && tags.is_empty() {
        return Err(Failure::Usage("--push requires an image name: use --tag REGISTRY/NAME:TAG".into()));
    }
    build::run_here(args.common, api.target()).await?;
    for name in tags.iter().filter(|_| args.push) {
        let name = with_default_tag(name);
        push_tag(api, split(&name), "", Shown::Errors).await?;
    }
    Ok(())
}

async fn du(api: &DockerApi) -> Outcome {
    let parts = api.get::<DiskUsage>(Route::new(&["system", "df"])).await?.build_cache;
    Listing::of(&parts)
        .column("ID", "ID", |part| &part.id)
        .column("Reclaimable", "RECLAIMABLE", |part| !part.in_use)
        .column("Size", "SIZE", |part| human::size(part.size))
        .print(&Format::default())?;
    let free = parts.iter().filter(|part| !part.in_use).map(|part| part.size).sum();
    let total = parts.iter().map(|part| part.size).sum();
    output::text(&format!("Reclaimable: {}\nTotal:       {}\n", human::size(free), human::size(total)));
    Ok(())
}

async fn look(image: &str, api: &DockerApi) -> Outcome {
    let found = look_up(image, api).await?;
    let text = |place: &str| found.pointer(place).and_then(Value::as_str).unwrap_or_default();
    output::text(&format!(
        "Name:      {}\nMediaType: {}\nDigest:    {}\n\nManifests:\n",
        with_default_tag(image),
        text("/Descriptor/mediaType"),
        text("/Descriptor/digest")
    ));
    for platform in found["Platforms"].as_array().into_iter().flatten() {
        let text = |field: &str| platform[field].as_str().unwrap_or_default();
        output::line(&format!("  Platform:  {}/{}", text("os"), text("architecture")));
    }
    Ok(())
}

/// Returns the platform of the called node.
async fn platform(api: &DockerApi) -> Outcome<String> {
    let version = api.get_raw(Route::new(&["version"])).await?;
    let text = |field: &str| version[field].as_str().unwrap_or_default();
    Ok(format!("{}/{}", text("Os"), text("Arch")))
}

async fn inspect(name: &str, api: &DockerApi) -> Outcome {
    check_name(name)?;
    output::text(&format!(
        "Name:   {NAME}\nDriver: docker\n\nNodes:\nName:      {NAME}\nEndpoint:  {NAME}\nStatus:    running\nPlatforms: {}\n",
        platform(api).await?
    ));
    Ok(())
}

async fn ls(format: Option<String>, api: &DockerApi) -> Outcome {
    enum Line {
        Builder,
        Node,
    }
    let is_table = format.as_deref().is_none_or(|format| format == "table");
    let (builder, node) = if is_table { ("default*", " \\_ default") } else { (NAME, NAME) };
    let platform = platform(api).await?;
    let by_line = |of_builder, of_node| {
        move |line: &Line| match line {
            Line::Builder => of_builder,
            Line::Node => of_node,
        }
    };
    Listing::of(&[Line::Builder, Line::Node])
        .column("Name", "NAME/NODE", by_line(builder, node))
        .column("DriverEndpoint", "DRIVER/ENDPOINT", by_line("docker", node))
        .column("Status", "STATUS", by_line("", "running"))
        .column("Platforms", "PLATFORMS", by_line("", &platform))
        .print(&Format { format, quiet: false })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn scripts_for_the_plugin_are_understood() {
        Buildx::command().debug_assert();
        let read = |line: &str| {
            let words: Vec<OsString> = line.split(' ').map(Into::into).collect();
            arguments::parse_own::<Buildx>(&words).map(|buildx| buildx.command)
        };
        let line =
            "buildx build --builder default --load --push=false --provenance=false -t app:1 -t app:2 .";
        let Ok(BuildxCommand::Build(args)) = read(line) else { panic!("{line}") };
        assert_eq!((args.common.tags().len(), args.load, args.push), (2, true, false));
        assert!(args.plugin.check().is_ok());
        assert!(matches!(read("buildx imagetools create a b"), Ok(BuildxCommand::Imagetools(_))));
        assert!(matches!(read("buildx bake -f x"), Ok(BuildxCommand::Other(words)) if words.len() == 3));
        assert!(matches!(read("buildx ls --frobnicate"), Err(Failure::Exit(125))));
    }
}
