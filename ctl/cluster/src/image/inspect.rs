//! `swarmctl image inspect`: shows the details of images.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_container::image_node::{Nodes, with_image};
use swarm_gateway_model::image::{self, Known};
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    inspect: InspectFlags,
    #[command(flatten)]
    nodes: Nodes,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let mut found = Found::new("image");
    for name in &args.images {
        let answer = with_image(client, &args.nodes, name).await;
        let Some((_, answer)) = found.note(name, answer)? else { continue };
        let info = answer.image.unwrap_or_default();
        found.object(image::inspect(&Known {
            id: &info.id,
            tags: &info.tags,
            digests: &info.digests,
            parent: &image::parent(&answer.config),
            size: info.size_bytes,
            config: &answer.config,
            pulled: Timestamp(answer.pulled_at_ms),
        }));
    }
    found.print(&args.inspect, false)
}
