//! `swarmctl volume rm`: removes volumes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_proto::v1::{RemoveOwnVolumeRequest, RemoveVolumeRequest};

use super::node::{self, NodeVolumes};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Ignore missing volumes
    #[arg(short, long)]
    force: bool,
    /// Remove only the copy on this node, unless it is the newest one or the last standby copy
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut several = Several::new();
    let node = match &args.node {
        Some(node) => client.node_reference(node).await?,
        None => String::new(),
    };
    for name in &args.volumes {
        let removed = match node.as_str() {
            "" => remove(client, name, args.force).await,
            node => remove_copy(client, name, node).await,
        };
        match removed {
            Err(Failure::NotFound(_)) if args.force => {}
            removed => {
                if several.note(removed).is_some() {
                    output::line(name);
                }
            }
        }
    }
    several.finish()
}

/// Removes a volume of the cluster, or an anonymous one, which only its nodes know.
pub(super) async fn remove(client: &Client, name: &str, force: bool) -> Outcome {
    let request = RemoveVolumeRequest { reference: name.to_owned(), force, node: String::new() };
    match client.control().remove_volume(request).await.map_err(Failure::from) {
        Ok(answer) => {
            output::warnings(&answer.into_inner().warnings);
            Ok(())
        }
        Err(Failure::NotFound(_)) => remove_from_nodes(client, name).await,
        Err(failure) => Err(failure),
    }
}

async fn remove_copy(client: &Client, name: &str, node: &str) -> Outcome {
    let request = RemoveVolumeRequest { reference: name.to_owned(), force: false, node: node.to_owned() };
    output::warnings(&client.control().remove_volume(request).await?.into_inner().warnings);
    Ok(())
}

async fn remove_from_nodes(client: &Client, name: &str) -> Outcome {
    let nodes = node::ask(client).await?;
    let has_it = |node: &&NodeVolumes| {
        node.volumes.as_ref().is_ok_and(|volumes| volumes.iter().any(|volume| volume.name == name))
    };
    let mut is_removed = false;
    for node in nodes.iter().filter(has_it) {
        remove_own(client, &node.id, name).await?;
        is_removed = true;
    }
    match is_removed {
        true => Ok(()),
        false => Err(Failure::NotFound(format!("no such volume: {name}"))),
    }
}

/// Removes the copy of a volume on one node.
pub(super) async fn remove_own(client: &Client, node: &str, name: &str) -> Outcome {
    let request = RemoveOwnVolumeRequest { name: name.to_owned(), generation: 0 };
    client.node_api(node).remove_own_volume(request).await.map(drop).map_err(Failure::from)
}
