//! `swarmctl network disconnect`: disconnects a container that belongs to no task.

use serde_json::json;
use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_proto::v1::DisconnectContainerRequest;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Accepted for compatibility with Docker: the command never waits for the container
    #[arg(short, long, hide = true)]
    force: bool,
    /// Name or ID of the network
    #[arg(value_name = "NETWORK")]
    network: String,
    /// Name or ID with which the container was connected
    #[arg(value_name = "CONTAINER")]
    container: String,
}

pub(crate) async fn run(args: Args, client: &Client, globals: &Globals) -> Outcome {
    if super::connect::is_standalone(client, globals, &args.container).await {
        let route = Route::new(&["networks", &args.network, "disconnect"]);
        let body = json!({"Container": args.container, "Force": args.force});
        let Err(failure) = DockerApi::new(globals)?.post(route, &body).await else { return Ok(()) };
        // It may have been connected by its process ID, under its own name.
        return by_name(args, client).await.or(Err(failure));
    }
    by_name(args, client).await
}

async fn by_name(args: Args, client: &Client) -> Outcome {
    let request = DisconnectContainerRequest { network: args.network, container: args.container };
    on_this_machine(client.local().disconnect_container(request).await)?;
    Ok(())
}
