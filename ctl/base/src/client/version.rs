//! Keeps requests from a cluster that is older than they are. Its managers would drop the newer fields in silence.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use swarm_proto::refusal::Refusal;
use swarm_proto::{VERSION_METADATA, client, rights, stamps, v1};
use swarm_types::cluster::version::{self, Version};
use swarm_types::node::Node;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::{Channel, Error};
use tower::{Service, ServiceExt};

/// A connection that checks each request against the cluster version.
#[derive(Debug, Clone)]
pub struct Checked {
    channel: Channel,
    /// Highest version that a response has shown. It never falls, so it saves most commands a call.
    known: Arc<AtomicU32>,
}

impl Checked {
    pub(super) fn new(channel: Channel) -> Checked {
        Checked { channel, known: Arc::default() }
    }

    /// Fails if the cluster is below the version that `what` needs.
    pub(super) async fn require(&self, needed: Version, what: &str) -> Result<(), Status> {
        if self.known.load(Ordering::Relaxed) >= needed.0 {
            return Ok(());
        }
        let mut control = client::control(self.channel.clone(), true);
        let cluster = match control.get_cluster(v1::GetClusterRequest {}).await {
            Ok(response) => version_in(response),
            // A worker passes no request on.
            Err(status) if Refusal::of(&status) == Some(Refusal::NotAManager) => return Ok(()),
            Err(status) => return Err(status),
        };
        self.known.fetch_max(cluster.0, Ordering::Relaxed);
        if cluster >= needed {
            return Ok(());
        }
        let previous = Version::PREVIOUS;
        if cluster < previous {
            return Err(Status::failed_precondition(format!(
                "a manager runs a swarmd older than {previous}, whose cluster this swarmctl cannot change: upgrade the \
                 cluster to {previous} first, or use the swarmctl of its release"
            )));
        }
        let entries = control.list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
        let nodes = Vec::from_iter(entries.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok()));
        Err(Status::failed_precondition(version::too_early(what, &nodes)))
    }

    async fn admit(&self, request: Request<Body>) -> Result<Request<Body>, Status> {
        let (request, stamp) = stamps::of_request(request).await?;
        let path = request.uri().path();
        match stamp {
            Some(stamp) => self.require(stamp.version.effective(), stamp.name).await?,
            // A node answers these also outside of a cluster.
            None if path.starts_with("/swarm.v1.NodeApi/") => {}
            None if rights::is_writing(path) => self.require(Version::PREVIOUS, path).await?,
            None => {}
        }
        Ok(request)
    }
}

fn version_header(headers: &HeaderMap) -> Option<Version> {
    headers.get(VERSION_METADATA)?.to_str().ok()?.parse().ok().map(Version)
}

/// Returns the cluster version. A manager of 0.6.0 has none, and the release of the oldest manager stands for it.
fn version_in(response: tonic::Response<v1::GetClusterResponse>) -> Version {
    let (metadata, answer, _) = response.into_parts();
    let own = answer.cluster.and_then(|cluster| cluster.spec).map_or(0, |spec| spec.sender_level);
    let others = answer.level.into_iter().flat_map(|level| level.older_managers).map(|older| older.level);
    version_header(metadata.as_ref()).unwrap_or_else(|| Version(others.fold(own, u32::min)))
}

impl Service<Request<Body>> for Checked {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let checked = self.clone();
        Box::pin(async move {
            let request = match checked.admit(request).await {
                Ok(request) => request,
                Err(refusal) => return Ok(refusal.into_http()),
            };
            let response = checked.channel.oneshot(request).await?;
            let shown = version_header(response.headers()).unwrap_or_default();
            checked.known.fetch_max(shown.0, Ordering::Relaxed);
            Ok(response)
        })
    }
}
