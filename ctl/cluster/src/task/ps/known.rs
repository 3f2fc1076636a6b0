//! [`Known`]: the objects that tasks and the filters of `ps` refer to.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::container::Images;
use swarm_gateway_model::image::exposed;
use swarm_gateway_model::task_container::TaskContainer;
use swarm_proto::v1::{GetImageRequest, ListImagesRequest};
use swarm_types::id::NodeId;
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::{ContainerStatus, Task};

use crate::{network, service};

/// Time limit for a node's answer about an image. Without an answer, only the ports of the task itself count as exposed.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Known {
    /// Names of nodes by id.
    pub(super) node_names: BTreeMap<String, String>,
    nodes: BTreeMap<NodeId, Node>,
    pub(super) networks: Vec<Network>,
    services: Vec<Service>,
    pub(super) images: Images,
    /// Status of tasks without a container.
    no_container: ContainerStatus,
}

impl Known {
    pub(super) fn new(node_names: BTreeMap<String, String>) -> Known {
        let node = |(id, name): (&String, &String)| {
            let mut node = Node { id: NodeId::new(id), ..Node::default() };
            node.description.hostname.clone_from(name);
            (node.id, node)
        };
        Known { nodes: node_names.iter().map(node).collect(), node_names, ..Known::default() }
    }

    /// Reads the objects that the filters need. Workers do not know networks and services.
    pub(super) async fn read(
        client: &Client,
        tasks: &[Task],
        node_names: BTreeMap<String, String>,
        filters: &Filters,
    ) -> Outcome<Known> {
        let mut known = Known::new(node_names);
        if filters.has("network") && !client.is_worker() {
            known.networks = network::list(client).await?;
        }
        if (filters.has("publish") || filters.has("expose")) && !client.is_worker() {
            known.services = service::list(client).await?;
        }
        if filters.values("ancestor").any(may_be_id) {
            // Without an answer, the values are compared with the names of images only.
            let answer = client.control().list_images(ListImagesRequest::default()).await;
            let nodes = answer.map(|answer| answer.into_inner().nodes).unwrap_or_default();
            known.images.known = nodes.into_iter().flat_map(|node| node.images).collect();
        }
        if filters.has("expose") {
            known.images.exposed = exposed_ports(client, tasks).await;
        }
        Ok(known)
    }

    /// Returns a task as a container for the filters.
    pub(super) fn container<'a>(&'a self, task: &'a Task) -> TaskContainer<'a> {
        TaskContainer {
            task,
            container: task.status.container.as_ref().unwrap_or(&self.no_container),
            node: self.nodes.get(&task.node),
            service: self.services.iter().find(|service| service.id == task.service),
            networks: &self.networks,
            standalone: None,
        }
    }
}

/// True if the text may be the id of an image or the beginning of one.
fn may_be_id(text: &str) -> bool {
    let id = text.strip_prefix("sha256:").unwrap_or(text);
    id.len() >= 4 && id.bytes().all(|b| b.is_ascii_hexdigit())
}

/// Returns the exposed ports of the tasks' images by name of the image. Requests each image from one node.
async fn exposed_ports(client: &Client, tasks: &[Task]) -> BTreeMap<String, Vec<String>> {
    let placed = tasks.iter().filter(|task| !task.node.is_empty());
    let by_image: BTreeMap<&str, &Task> =
        placed.map(|task| (task.spec.container.image.as_str(), task)).collect();
    let ports = by_image.into_iter().map(|(image, task)| async move {
        let mut node = client.node_api(task.node.as_str());
        let request = node.get_image(GetImageRequest { image: image.to_owned() });
        let ports = match tokio::time::timeout(PATIENCE, request).await {
            Ok(Ok(answer)) => exposed(&answer.into_inner().config),
            Ok(Err(_)) | Err(_) => Vec::new(),
        };
        (image.to_owned(), ports)
    });
    join_all(ports).await.into_iter().collect()
}
