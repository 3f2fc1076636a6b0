//! `swarmctl image tag`: adds a name to an image.

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_container::image_node::{Nodes, Ready, chosen, is_missing, skipped};
use swarm_proto::v1::{GetImageRequest, TagImageRequest};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    nodes: Nodes,
    /// Image name or ID
    #[arg(value_name = "IMAGE")]
    image: String,
    /// New tag
    #[arg(value_name = "NAME[:TAG]")]
    name: String,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let nodes = chosen(client, &args.nodes).await?;
    let absent = skipped(client, &args.nodes).await?;
    let tags = nodes.iter().map(|node| {
        let request = TagImageRequest { image: args.image.clone(), name: args.name.clone() };
        async move { (node, client.node_api(&node.id).tag_image(request).await) }
    });
    let (mut tagged, mut lacking, mut has_failed) = (Vec::new(), Vec::new(), false);
    for (node, answer) in join_all(tags).await {
        match answer {
            Ok(_) => tagged.push(node),
            Err(status) if is_missing(&status) => lacking.push(node),
            Err(status) => {
                has_failed = true;
                output::error(&format!("{}: {}", node.name, status.message()));
            }
        }
    }
    let has_any = !tagged.is_empty();
    let remedy = format!("load or pull {} again, and repeat this command", args.image);
    if has_any && !absent.is_empty() {
        output::warnings(&[format!(
            "{} may remain an older image on nodes that are not ready: {}. When they are back, {remedy}",
            args.name,
            absent.join(", ")
        )]);
    }
    let outdated = with_other_image(client, &args.name, &tagged, &lacking).await;
    if !outdated.is_empty() {
        output::warnings(&[format!(
            "{} remains another image on nodes that do not have {}: {}. To replace it, {remedy}",
            args.name,
            args.image,
            outdated.join(", ")
        )]);
    }
    match (has_any, has_failed) {
        (_, true) => Err(Failure::Exit(1)),
        (true, false) => Ok(()),
        (false, false) => Err(Failure::NotFound(format!("No such image: {}", args.image))),
    }
}

/// Returns the names of the `lacking` nodes on which `name` is none of the images that it is on the `tagged` ones.
async fn with_other_image(client: &Client, name: &str, tagged: &[&Ready], lacking: &[&Ready]) -> Vec<String> {
    if tagged.is_empty() || lacking.is_empty() {
        return Vec::new();
    }
    let (new, old) = tokio::join!(image_ids(client, name, tagged), image_ids(client, name, lacking));
    let other = lacking.iter().zip(old).filter(|(_, id)| id.is_some() && !new.contains(id));
    other.map(|(node, _)| node.name.clone()).collect()
}

/// Returns the ID of an image on each node that has it.
async fn image_ids(client: &Client, name: &str, nodes: &[&Ready]) -> Vec<Option<String>> {
    let mut calls = Vec::new();
    for node in nodes {
        let (mut api, request) = (client.node_api(&node.id), GetImageRequest { image: name.to_owned() });
        calls.push(async move { Some(api.get_image(request).await.ok()?.into_inner().image?.id) });
    }
    join_all(calls).await
}
