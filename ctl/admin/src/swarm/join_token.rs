//! `swarmctl join-token worker|manager`: shows or replaces a join token.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_cluster::settings;
use swarm_proto::v1::{GetJoinTokensRequest, UpdateClusterRequest};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// worker or manager
    #[arg(value_parser = ["worker", "manager"])]
    role: String,
    /// Print only the token
    #[arg(short, long)]
    quiet: bool,
    /// Rotate the token first; the old one becomes invalid
    #[arg(long)]
    rotate: bool,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    let worker = args.role == "worker";
    if args.rotate {
        let request = UpdateClusterRequest {
            rotate_worker_token: worker,
            rotate_manager_token: !worker,
            ..UpdateClusterRequest::default()
        };
        settings::update(&client, |_| Ok(request.clone())).await?;
        if !args.quiet {
            output::line(&format!("Successfully rotated {} join token.\n", args.role));
        }
    }
    let tokens = client.control().get_join_tokens(GetJoinTokensRequest {}).await?.into_inner();
    let token = if worker { tokens.worker } else { tokens.manager };
    if args.quiet {
        output::line(&token);
        return Ok(());
    }
    let addr = tokens.manager_addrs.first().map_or("HOST:2377", String::as_str);
    output::text(&globals.worded(&format!(
        "To add a {} to this swarm, run the following command:\n\n    swarmctl join --token {token} {addr}\n\n",
        args.role
    )));
    Ok(())
}
