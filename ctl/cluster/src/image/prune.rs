//! `swarmctl image prune`: removes unused images.

use std::collections::BTreeSet;

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_container::image_node::{Nodes, chosen};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::image::{PRUNE, prune};
use swarm_proto::v1::PruneImagesRequest;

use crate::service;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Images used by containers or services are kept, including those needed for a rollback."
)]
pub struct Args {
    /// Also remove unused tagged images
    #[arg(short, long)]
    all: bool,
    /// Also remove the build cache
    #[arg(long)]
    build_cache: bool,
    /// Also remove the files that stopped tasks have written; their logs and volumes are kept
    #[arg(long)]
    stopped_tasks: bool,
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Only images that match: label=KEY[=VALUE], label!=KEY[=VALUE], or until=TIME (created before; 24h: ago);
    /// dangling=false is the same as --all
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    nodes: Nodes,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let wanted = prune(&Filters::from_flags(&args.filter, PRUNE)?, system::now())?;
    let all = args.all || wanted.all;
    let what = if all { "all images without at least one service using them" } else { "all dangling images" };
    if !args.force && !confirmed(&format!("WARNING! This will remove {what} from the nodes."))? {
        return Err(Failure::Refused("image prune has been cancelled".into()));
    }
    let request = PruneImagesRequest {
        all,
        keep: needed(client).await?,
        build_cache: args.build_cache,
        stopped_tasks: args.stopped_tasks,
        ..wanted
    };
    let nodes = chosen(client, &args.nodes).await?;
    let prunes = nodes.iter().map(|node| {
        let request = request.clone();
        async move { (node, client.node_api(&node.id).prune_images(request).await) }
    });
    let (mut removed, mut reclaimed, mut has_failed) = (BTreeSet::new(), 0, false);
    for (node, answer) in join_all(prunes).await {
        match answer {
            Ok(answer) => {
                let answer = answer.into_inner();
                reclaimed += answer.reclaimed_bytes;
                removed.extend(answer.removed.into_iter().map(|line| line.to_lowercase()));
            }
            Err(status) => {
                has_failed = true;
                output::error(&format!("{}: {}", node.name, status.message()));
            }
        }
    }
    if !removed.is_empty() {
        output::line("Deleted Images:");
        removed.iter().for_each(|line| output::line(line));
        output::line("");
    }
    output::line(&format!("Total reclaimed space: {}", human::size(reclaimed)));
    if has_failed { Err(Failure::Exit(1)) } else { Ok(()) }
}

/// Returns the images of services, including those needed for a rollback.
async fn needed(client: &Client) -> Outcome<Vec<String>> {
    let mut images = Vec::new();
    for service in service::list(client).await? {
        images.push(service.spec.task.container.image.clone());
        images.extend(service.previous_spec().map(|spec| spec.task.container.image.clone()));
    }
    Ok(images)
}
