//! [`Known`]: the objects that tasks and the filters of `ps` refer to.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::container::Images;
use swarm_gateway_model::image::{exposed, parsed};
use swarm_gateway_model::task_container::TaskContainer;
use swarm_proto::v1::{GetImageRequest, ListImagesRequest};
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task};

use crate::{network, service};

/// Time limit for a node's answer about an image. Without an answer, a task has only the command and the ports of its spec.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Known {
    /// Names of nodes by id.
    pub(super) node_names: BTreeMap<String, String>,
    nodes: BTreeMap<NodeId, Node>,
    pub(super) networks: Vec<Network>,
    /// None until they are read.
    pub(super) services: Option<BTreeMap<ServiceId, Service>>,
    /// By the name of the image; null if its node did not answer.
    pub(super) image_configs: BTreeMap<String, Value>,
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
        if filters.has("publish") || filters.has("expose") {
            known.read_services(client).await?;
        }
        if filters.values("ancestor").any(may_be_id) {
            // Without an answer, the values are compared with the names of images only.
            let answer = client.control().list_images(ListImagesRequest::default()).await;
            let nodes = answer.map(|answer| answer.into_inner().nodes).unwrap_or_default();
            known.images.known = nodes.into_iter().flat_map(|node| node.images).collect();
        }
        if filters.has("expose") {
            known.read_images(client, tasks).await;
        }
        Ok(known)
    }

    /// Reads what the commands and ports of these tasks come from, besides their specs.
    pub(super) async fn read_for_rows(&mut self, client: &Client, tasks: &[Task]) -> Outcome {
        if !tasks.is_empty() {
            self.read_services(client).await?;
            self.read_images(client, tasks).await;
        }
        Ok(())
    }

    async fn read_services(&mut self, client: &Client) -> Outcome {
        if self.services.is_none() && !client.is_worker() {
            let services = service::list(client).await?;
            self.services = Some(services.into_iter().map(|service| (service.id, service)).collect());
        }
        Ok(())
    }

    /// Requests each image from one node, if possible from one that runs it.
    async fn read_images(&mut self, client: &Client, tasks: &[Task]) {
        let mut sources: BTreeMap<&str, &Task> = BTreeMap::new();
        for task in tasks.iter().filter(|task| !task.node.is_empty()) {
            let source = sources.entry(&task.spec.container.image).or_insert(task);
            if task.status.state == TaskState::Running && task.desired_state == TaskState::Running {
                *source = task;
            }
        }
        sources.retain(|image, _| !self.image_configs.contains_key(*image));
        let configs = sources.into_iter().map(|(image, task)| async move {
            let mut node = client.node_api(task.node.as_str());
            let request = node.get_image(GetImageRequest { image: image.to_owned() });
            let config = match tokio::time::timeout(PATIENCE, request).await {
                Ok(Ok(answer)) => answer.into_inner().config,
                Ok(Err(_)) | Err(_) => Default::default(),
            };
            (image, config)
        });
        for (image, config) in join_all(configs).await {
            self.images.exposed.insert(image.to_owned(), exposed(&config));
            self.image_configs.insert(image.to_owned(), parsed(&config));
        }
    }

    pub(super) fn image_config(&self, task: &Task) -> &Value {
        self.image_configs.get(&task.spec.container.image).unwrap_or(&Value::Null)
    }

    /// Returns a task as a container, for the filters and its row.
    pub(super) fn container<'a>(&'a self, task: &'a Task) -> TaskContainer<'a> {
        TaskContainer {
            task,
            container: task.status.container.as_ref().unwrap_or(&self.no_container),
            node: self.nodes.get(&task.node),
            service: self.services.as_ref().and_then(|all| all.get(&task.service)),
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
