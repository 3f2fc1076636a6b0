//! `swarmctl image tag`: adds a name to an image.

use futures::future::join_all;
use swarm_proto::v1::TagImageRequest;

use super::node::{Nodes, chosen, is_missing, skipped};
use crate::client::Client;
use crate::error::{Failure, Outcome};
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    nodes: Nodes,
    /// Image name or ID
    #[arg(value_name = "IMAGE")]
    image: String,
    /// New tag
    #[arg(value_name = "NAME[:TAG]")]
    name: String,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let nodes = chosen(client, &args.nodes).await?;
    let absent = skipped(client, &args.nodes).await?;
    let tags = nodes.iter().map(|node| {
        let request = TagImageRequest { image: args.image.clone(), name: args.name.clone() };
        async move { (node, client.node_api(&node.id).tag_image(request).await) }
    });
    let (mut has_any, mut has_failed) = (false, false);
    for (node, answer) in join_all(tags).await {
        match answer {
            Ok(_) => has_any = true,
            Err(status) if is_missing(&status) => {}
            Err(status) => {
                has_failed = true;
                output::error(&format!("{}: {}", node.name, status.message()));
            }
        }
    }
    if has_any && !absent.is_empty() {
        output::warnings(&[format!(
            "{} may remain an older image on nodes that are not ready: {}. Repeat this command when they are back",
            args.name,
            absent.join(", ")
        )]);
    }
    match (has_any, has_failed) {
        (_, true) => Err(Failure::Exit(1)),
        (true, false) => Ok(()),
        (false, false) => Err(Failure::NotFound(format!("No such image: {}", args.image))),
    }
}
