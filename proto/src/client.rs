//! Clients of the daemon's services, for `swarmctl` and Docker's API.

use tonic::client::GrpcService;
use tonic::codegen::{Body, Bytes, Service, StdError, http};
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use crate::v1::control_client::ControlClient;
use crate::v1::node_api_client::NodeApiClient;
use crate::v1::standalone_client::StandaloneClient;
use crate::v1::{ListTasksRequest, ListTasksResponse};
use crate::{NODE_METADATA, STALE_METADATA};

/// Client of the managers' services.
pub type Control<T = Channel> = ControlClient<InterceptedService<T, Mark>>;
/// Client of a node's services.
pub type NodeApi<T = Channel> = NodeApiClient<InterceptedService<T, ToNode>>;

/// Maximum size of an answer in bytes, large enough for the list of all tasks of a large cluster.
const MAX_ANSWER_BYTES: usize = 512 << 20;

/// Most tasks in an answer: a manager sends this many without a pause that the others would notice.
const TASKS: u32 = 5000;

/// Adds the metadata that allow a manager to answer from its own, possibly outdated state.
#[derive(Debug, Clone, Copy)]
pub struct Mark {
    stale: bool,
}

impl Interceptor for Mark {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if self.stale {
            request.metadata_mut().insert(STALE_METADATA, MetadataValue::from_static("1"));
        }
        Ok(request)
    }
}

/// Adds the id of the node for which a call is meant.
#[derive(Debug, Clone)]
pub struct ToNode(Option<MetadataValue<Ascii>>);

impl Interceptor for ToNode {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(node) = &self.0 {
            request.metadata_mut().insert(NODE_METADATA, node.clone());
        }
        Ok(request)
    }
}

/// Returns a client of the managers' services. `stale`: managers may answer from their own, possibly outdated state.
pub fn control<T>(channel: T, stale: bool) -> Control<T>
where
    T: Service<http::Request<tonic::body::Body>, Response = http::Response<tonic::body::Body>>,
    T::Error: Into<StdError> + Send + Sync,
{
    ControlClient::with_interceptor(channel, Mark { stale }).max_decoding_message_size(MAX_ANSWER_BYTES)
}

/// Returns a client of the services of the node with this id, or of the connected node without an id.
pub fn node_api<T>(channel: T, node: Option<MetadataValue<Ascii>>) -> NodeApi<T>
where
    T: Service<http::Request<tonic::body::Body>, Response = http::Response<tonic::body::Body>>,
    T::Error: Into<StdError> + Send + Sync,
{
    NodeApiClient::with_interceptor(channel, ToNode(node)).max_decoding_message_size(MAX_ANSWER_BYTES)
}

/// Returns a client of the service for standalone containers of the connected node.
pub fn standalone(channel: Channel) -> StandaloneClient<Channel> {
    StandaloneClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES)
}

/// Returns the tasks of services and of nodes, given by name or id, or all tasks if there are none of either. They are requested
/// in parts.
///
/// # Errors
/// The manager does not answer, or does not have one of the services or nodes.
pub async fn tasks<T>(
    mut client: ControlClient<T>,
    services: Vec<String>,
    nodes: Vec<String>,
) -> Result<ListTasksResponse, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::Error: Into<StdError>,
    T::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError> + Send,
{
    let mut all = ListTasksResponse::default();
    let mut request = ListTasksRequest { services, nodes, most: TASKS, after: String::new() };
    loop {
        let part = client.list_tasks(request.clone()).await?.into_inner();
        all.tasks.extend(part.tasks);
        all.node_names.extend(part.node_names);
        if part.next.is_empty() {
            return Ok(all);
        }
        request.after = part.next;
    }
}
