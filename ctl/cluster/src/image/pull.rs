//! `swarmctl image pull`: pulls an image on the nodes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::{registry, text_file};
use swarm_ctl_container::image_node::Nodes;
use swarm_proto::v1::{PullImageRequest, RegistryAuth};

use super::report;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print only the result
    #[arg(short, long)]
    quiet: bool,
    /// User name for the registry; the password is read from standard input
    #[arg(short, long, value_name = "NAME")]
    username: Option<String>,
    #[command(flatten)]
    nodes: Nodes,
    image: String,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let nodes = args.nodes.references(client).await?;
    let auth = match args.username {
        None => registry::login_for(&args.image),
        Some(username) => Some(RegistryAuth { username, password: text_file::password_of_input()? }),
    };
    let request = PullImageRequest { image: args.image, nodes, auth, only_look: false };
    let stream = client.control().pull_image(request).await?.into_inner();
    report::follow(stream, "Pulled image", args.quiet).await
}
