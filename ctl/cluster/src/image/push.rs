//! `swarmctl image push`: pushes an image from a node to its registry.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::{output, registry};
use swarm_ctl_container::image_node::{Nodes, with_image};
use swarm_proto::v1::PushImageRequest;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The image is pushed from a node that has it, using your registry credentials (`swarmctl login`)."
)]
pub struct Args {
    /// Print only the digest
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    nodes: Nodes,
    #[arg(value_name = "NAME[:TAG]")]
    image: String,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let (node, _) = with_image(client, &args.nodes, &args.image).await?;
    let request = PushImageRequest { image: args.image.clone(), auth: registry::login_for(&args.image) };
    let mut lines = client.node_api(&node.id).push_image(request).await?.into_inner();
    let mut last = String::new();
    while let Some(line) = lines.message().await? {
        last = line.message;
        if !args.quiet {
            output::line(&last);
        }
    }
    if args.quiet {
        let digest = last.split_whitespace().find(|word| word.starts_with("sha256:"));
        output::line(digest.unwrap_or(&last));
    }
    Ok(())
}
