//! `swarmctl network rm`: removes networks.

use swarm_ctl_base::client::{Client, on_this_machine};
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_proto::v1::{RemoveNetworkConfigRequest, RemoveNetworkRequest};
use swarm_types::container::ContainerNetwork;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Ignore missing networks, and do not prompt before removing the ingress network
    #[arg(short, long)]
    force: bool,
    /// Remove subnets and options stored on this node by `network create --config-only`
    #[arg(long)]
    config_only: bool,
    #[arg(required = true, value_name = "NETWORK")]
    networks: Vec<String>,
}

const WARNING: &str = "WARNING! This removes the routing mesh: no service can publish a port on all nodes until \
                       there is another ingress network (`network create --ingress`). All nodes should run the \
                       same version, so that each of them removes the old one.";

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    run_asking(args, client, &confirmed).await
}

/// Does the same as [`run`], with `confirmed` as the function that prompts the user.
pub async fn run_asking(
    args: Args,
    client: &Client,
    confirmed: &(dyn Fn(&str) -> Outcome<bool> + Sync),
) -> Outcome {
    let mut several = Several::new();
    for reference in &args.networks {
        if !args.force && !args.config_only && is_ingress(client, reference).await && !confirmed(WARNING)? {
            output::note(&format!("Kept: network {reference}"));
            continue;
        }
        let removed = match args.config_only {
            true => {
                let request = RemoveNetworkConfigRequest { name: reference.clone() };
                on_this_machine(client.local().remove_network_config(request).await).map(drop)
            }
            false => remove(client, reference).await,
        };
        match removed {
            Err(Failure::NotFound(_)) if args.force => {}
            removed => {
                if several.note(removed).is_some() {
                    output::line(reference);
                }
            }
        }
    }
    several.finish()
}

/// True if the reference is the ingress network. False after an error, which the removal then reports.
async fn is_ingress(client: &Client, reference: &str) -> bool {
    ContainerNetwork::predefined(reference).is_none()
        && super::get(client, reference).await.is_ok_and(|(network, _)| network.spec.ingress)
}

/// Removes one network.
pub(super) async fn remove(client: &Client, reference: &str) -> Outcome {
    if ContainerNetwork::predefined(reference).is_some() {
        // Same message as in Docker.
        return Err(Failure::Refused(format!("{reference} is a pre-defined network and cannot be removed")));
    }
    let request = RemoveNetworkRequest { reference: reference.to_owned() };
    match client.control().remove_network(request).await.map_err(Failure::from) {
        Ok(_) => Ok(()),
        Err(Failure::NotFound(_)) => Err(Failure::NotFound(format!("network {reference} not found"))),
        Err(failure) => Err(failure),
    }
}
