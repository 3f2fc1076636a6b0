//! `swarmctl address rm`: removes floating addresses.

use std::net::IpAddr;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Outcome, Several};
use swarm_ctl_base::output;
use swarm_proto::v1::RemoveAddressRequest;
use swarm_types::network::floating;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[arg(required = true, value_name = "ADDRESS", value_parser = floating::parse)]
    addresses: Vec<IpAddr>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut several = Several::new();
    for address in args.addresses.iter().map(ToString::to_string) {
        let removed =
            client.control().remove_address(RemoveAddressRequest { address: address.clone() }).await;
        if several.note(removed.map_err(Into::into)).is_some() {
            output::line(&address);
        }
    }
    several.finish()
}
