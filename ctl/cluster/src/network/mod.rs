//! `swarmctl network …`: manages networks.

mod check;
pub(crate) mod closed_port;
mod connect;
mod create;
mod disconnect;
mod exec;
pub mod firewall;
mod inspect;
mod ls;
mod prune;
pub mod rm;
mod trace;
pub(crate) mod unanswered;

use std::collections::BTreeMap;

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_gateway_model::node_network::unfit_for_services;
use swarm_proto::convert::Malformed;
use swarm_proto::v1::{GetNetworkRequest, GetNetworkResponse, ListNetworksRequest};
use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::{Network, NetworkDriver};

#[derive(Debug, Subcommand)]
pub enum NetworkCommand {
    /// Compare the expected network state of every node with the state of its kernel
    Check(check::Args),
    /// Connect a standalone container to an attachable network
    Connect(connect::Args),
    /// Create a network
    Create(Box<create::Args>),
    /// Disconnect a standalone container from a network
    Disconnect(disconnect::Args),
    /// Run a local program on an attachable network
    Exec(exec::Args),
    /// Show the details of networks
    Inspect(inspect::Args),
    /// List networks
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// Remove all networks not used by a service
    Prune(prune::Args),
    /// Remove networks
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
    /// Show which nodes and tasks receive connections to a published port or service name
    Trace(trace::Args),
}

pub async fn run(command: NetworkCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        NetworkCommand::Check(args) => check::run(args, &client).await,
        NetworkCommand::Connect(args) => connect::run(args, &client, globals).await,
        NetworkCommand::Create(args) => create::run(*args, &client).await,
        NetworkCommand::Disconnect(args) => disconnect::run(args, &client, globals).await,
        NetworkCommand::Exec(args) => exec::run(args, &client).await,
        NetworkCommand::Inspect(args) => inspect::run(args, &client).await,
        NetworkCommand::Ls(args) => ls::run(args, &client).await,
        NetworkCommand::Prune(args) => prune::run(args, &client).await,
        NetworkCommand::Rm(args) => rm::run(args, &client).await,
        NetworkCommand::Trace(args) => trace::run(args, &client).await,
    }
}

/// Returns all networks of the cluster.
pub(crate) async fn list(client: &Client) -> Outcome<Vec<Network>> {
    let networks = client.control().list_networks(ListNetworksRequest {}).await?.into_inner().networks;
    Ok(networks.into_iter().map(Network::try_from).collect::<Result<_, _>>()?)
}

/// Returns the network with this id, name or prefix of an id, and the objects that use it.
async fn get(client: &Client, reference: &str) -> Outcome<(Network, GetNetworkResponse)> {
    let request = GetNetworkRequest { reference: reference.to_owned() };
    let answer = client.control().get_network(request).await.map_err(|status| match Failure::from(status) {
        Failure::NotFound(_) => Failure::NotFound(format!("network {reference} not found")),
        failure => failure,
    });
    let mut answer = answer?.into_inner();
    let missing = Malformed { field: "network".into(), problem: "missing".into() };
    let network = Network::try_from(answer.network.take().ok_or(missing)?)?;
    Ok((network, answer))
}

/// Returns the ids of networks by name, id or prefix. Leaves out predefined networks.
pub(crate) async fn resolve<'a>(
    client: &Client,
    references: impl Iterator<Item = &'a str>,
) -> Outcome<BTreeMap<String, NetworkId>> {
    let mut known = BTreeMap::new();
    for reference in references.filter(|reference| ContainerNetwork::predefined(reference).is_none()) {
        let (network, _) = match get(client, reference).await {
            Err(Failure::NotFound(missing)) => {
                let reason = unfit_for_services(&client.networks_of_node().await, reference)?;
                return Err(Failure::NotFound(reason.unwrap_or(missing)));
            }
            found => found?,
        };
        if network.spec.ingress {
            // Same message as in Docker Swarm.
            let name = &network.spec.annotations.name;
            return Err(Failure::Refused(format!(
                "Service cannot be explicitly attached to the ingress network \"{name}\""
            )));
        }
        known.insert(reference.to_owned(), network.id);
    }
    Ok(known)
}

/// Returns the id that [`resolve`] found for a reference.
pub(crate) fn id(known: &BTreeMap<String, NetworkId>, reference: &str) -> Result<NetworkId, String> {
    known.get(reference).copied().ok_or_else(|| format!("network {reference} not found"))
}

/// Returns Docker's name of the network's scope.
fn scope(driver: NetworkDriver) -> &'static str {
    match driver {
        NetworkDriver::Overlay | NetworkDriver::Bridge | NetworkDriver::Macvlan => "swarm",
    }
}
