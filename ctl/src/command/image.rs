//! `swarmctl image …`: manages the images of the nodes.

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_cluster::image::{history, inspect, load, ls, prune, pull, push, rm, save, tag};
use swarm_ctl_container::build;
use swarm_ctl_docker::image::{ImportArgs, import};

#[derive(Debug, Subcommand)]
pub(crate) enum ImageCommand {
    /// Build an image from a Dockerfile on a node
    Build(Box<build::Args>),
    /// Show the build history of an image
    History(history::Args),
    /// Create an image on this node from a file system archive
    Import(ImportArgs),
    /// Show the details of images
    Inspect(inspect::Args),
    /// Copy the images of an archive (`docker save`, OCI layout) to all nodes
    Load(load::Args),
    /// List the images on the nodes
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Remove unused images from all nodes
    Prune(prune::Args),
    /// Pull an image from its registry on all nodes
    Pull(pull::Args),
    /// Push an image to its registry
    Push(push::Args),
    /// Remove images from all nodes
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
    /// Save images to an archive
    Save(save::Args),
    /// Tag an image on all nodes that have it
    Tag(tag::Args),
}

pub(crate) async fn run(command: ImageCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        ImageCommand::Import(args) => import(args, &DockerApi::new(globals)?).await,
        ImageCommand::Build(args) => build::run(*args, &client).await,
        ImageCommand::History(args) => history::run(args, &client).await,
        ImageCommand::Inspect(args) => inspect::run(args, &client).await,
        ImageCommand::Load(args) => load::run(args, &client).await,
        ImageCommand::Ls(args) => ls::run(args, &client).await,
        ImageCommand::Prune(args) => prune::run(args, &client).await,
        ImageCommand::Push(args) => push::run(args, &client).await,
        ImageCommand::Pull(args) => pull::run(args, &client).await,
        ImageCommand::Rm(args) => rm::run(args, &client).await,
        ImageCommand::Save(args) => save::run(args, &client).await,
        ImageCommand::Tag(args) => tag::run(args, &client).await,
    }
}
