//! `swarmctl inspect`: shows objects of any kind by name or id.

use serde_json::{Value, json};
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::output;
use swarm_proto::convert::Malformed;
use swarm_proto::v1::{
    DataKind, GetDataRequest, GetNetworkRequest, GetNodeRequest, GetServiceRequest, GetTaskRequest,
    GetVolumeRequest, ListNodesRequest,
};
use swarm_types::data::DataObject;
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::volume::Volume;

use crate::network;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: InspectFlags,
    /// Only objects of this kind
    #[arg(long = "type", value_name = "KIND", value_enum)]
    kind: Option<Kind>,
    /// Names or IDs
    #[arg(required = true, value_name = "NAME|ID")]
    pub(crate) references: Vec<String>,
}

/// The kinds of objects, in the order in which a name is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    Service,
    Task,
    Node,
    Network,
    Volume,
    Secret,
    Config,
}

const KINDS: [Kind; 7] =
    [Kind::Service, Kind::Task, Kind::Node, Kind::Network, Kind::Volume, Kind::Secret, Kind::Config];

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut found = Found::new("object");
    for reference in &args.references {
        let object = match args.kind {
            Some(kind) => get(client, kind, reference).await,
            None => any(client, reference).await,
        };
        if let Some(object) = found.note(reference, object)? {
            found.object(object);
        }
    }
    found.print(&args.flags, false)
}

async fn any(client: &Client, reference: &str) -> Outcome<Value> {
    for kind in KINDS {
        match get(client, kind, reference).await {
            Err(Failure::NotFound(_)) => {}
            other => return other,
        }
    }
    Err(Failure::NotFound(format!("no such object: {reference}")))
}

fn there<T>(field: &str, value: Option<T>) -> Outcome<T> {
    Ok(value.ok_or_else(|| Malformed { field: field.into(), problem: "missing".into() })?)
}

async fn get(client: &Client, kind: Kind, reference: &str) -> Outcome<Value> {
    let (mut control, reference) = (client.control(), reference.to_owned());
    match kind {
        Kind::Service => {
            let entry = control.get_service(GetServiceRequest { reference }).await?.into_inner().entry;
            let service = Service::try_from(there("service", entry.and_then(|entry| entry.service))?)?;
            Ok(output::inspect::service(&service, &network::list(client).await?))
        }
        Kind::Task => {
            let answer = control.get_task(GetTaskRequest { reference }).await?.into_inner();
            let task = Task::try_from(there("task", answer.task)?)?;
            Ok(output::inspect::task(&task, &answer.unfit_nodes, &network::list(client).await?))
        }
        Kind::Node => {
            let reference = client.node_reference(&reference).await?;
            let entry = control.get_node(GetNodeRequest { reference }).await?.into_inner().entry;
            let entry = there("node", entry)?;
            let node = Node::try_from(there("node", entry.node)?)?;
            Ok(output::inspect::node(&node, entry.manager.as_ref(), &entry.network_problems))
        }
        Kind::Network => {
            let answer = control.get_network(GetNetworkRequest { reference }).await?.into_inner();
            let network = Network::try_from(there("network", answer.network)?)?;
            let scope = if network.spec.driver == NetworkDriver::Overlay { "swarm" } else { "local" };
            Ok(json!(output::network::network(&network, scope)))
        }
        Kind::Volume => {
            let entry = control.get_volume(GetVolumeRequest { reference }).await?.into_inner().entry;
            let volume = Volume::try_from(there("volume", entry.and_then(|entry| entry.volume))?)?;
            let nodes = control.list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
            let nodes = nodes.into_iter().filter_map(|entry| entry.node).map(Node::try_from);
            Ok(json!(swarm_gateway_model::volume(&volume, &nodes.collect::<Result<Vec<_>, _>>()?)))
        }
        Kind::Secret => data(client, DataKind::Secret, reference).await,
        Kind::Config => data(client, DataKind::Config, reference).await,
    }
}

async fn data(client: &Client, kind: DataKind, reference: String) -> Outcome<Value> {
    let request = GetDataRequest { kind: kind.into(), reference };
    let entry = client.control().get_data(request).await?.into_inner().entry;
    let object = DataObject::try_from(there("object", entry.and_then(|entry| entry.object))?)?;
    Ok(swarm_gateway_model::data(&object))
}
