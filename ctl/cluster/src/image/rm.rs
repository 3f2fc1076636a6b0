//! `swarmctl image rm`: removes images from the nodes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_container::image_node::Nodes;
use swarm_proto::v1::RemoveImageRequest;

use super::report;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Also remove images used by stopped containers
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    nodes: Nodes,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let nodes = args.nodes.references(client).await?;
    let mut several = Several::new();
    for image in args.images {
        let request = RemoveImageRequest { image, force: args.force, nodes: nodes.clone() };
        let stream = client.control().remove_image(request).await.map_err(Failure::from);
        if let Some(stream) = several.note(stream) {
            several.note(report::follow(stream.into_inner(), "", true).await);
        }
    }
    several.finish()
}
