//! Names the source of an image to a node, and makes that source offer the image. The layers go directly from one node to
//! the other (ADR 47).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use swarm_manager_core::image;
use swarm_manager_core::image::transfer::{Assignment, ImageKey, Report, State, Transfers};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};
use v1::find_image_source_request::State as WireState;
use v1::node_api_client::NodeApiClient;

use crate::image::relay::check_need;
use crate::shared::Shared;

/// Time limit for a node to look something up. A node that has just lost its power delays a pull by this time.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for an offer, for which the node may have to open its port.
pub(crate) const OFFER_TIMEOUT: Duration = Duration::from_secs(5);
/// Most sources that are tried for one request.
const OFFERS_MAX: usize = 4;
/// Longest time that the leader's own node leaves to others to begin with the registry, and the interval of its checks.
const HEAD_START: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);
/// Length of `sha256:` and 64 digits.
pub(crate) const DIGEST_BYTES: usize = 71;

/// State of the transfers, in the leader's memory.
#[derive(Default)]
pub(crate) struct ImageTransfers {
    transfers: Mutex<Transfers>,
    /// Held during a search on all nodes, so that concurrent requests wait for its result.
    search: tokio::sync::Mutex<()>,
}

/// Records the report of `node`, and returns its source.
pub(crate) async fn find(
    shared: &Arc<Shared>,
    node: NodeId,
    request: &v1::FindImageSourceRequest,
) -> Result<v1::FindImageSourceResponse, Status> {
    let view = shared.state.view();
    check_need(&view, node, &request.image)?;
    let state = state_of(&view, request)?;
    let platform = view.node(&node).map(|known| &known.description.platform);
    let platform = platform.map(|p| format!("{}/{}", p.os, p.architecture)).unwrap_or_default();
    let lookup =
        Lookup { shared, view: &view, node, key: ImageKey { image: request.image.clone(), platform } };
    let digest = match (request.image.rsplit_once('@'), state) {
        (Some((_, digest)), State::Searching) => {
            lookup.find_likely_holders(digest, request.may_pull).await;
            digest.to_owned()
        }
        (Some((_, digest)), _) => digest.to_owned(),
        (None, State::Searching) => match lookup.resolve_tag().await {
            Some(digest) => digest,
            None => return Ok(v1::FindImageSourceResponse::default()),
        },
        (None, _) if request.digest.len() == DIGEST_BYTES => request.digest.clone(),
        (None, _) => return Err(Status::invalid_argument("digest: malformed")),
    };
    let (received_bytes, size_bytes) = (request.received_bytes, request.size_bytes);
    let mut report = Report { node, digest, state, received_bytes, size_bytes, may_pull: request.may_pull };
    let source = Box::pin(lookup.assign(&mut report)).await;
    Ok(v1::FindImageSourceResponse { digest: report.digest, source })
}

fn state_of(view: &View, request: &v1::FindImageSourceRequest) -> Result<State, Status> {
    let source = request.source_id.parse::<NodeId>().ok().filter(|id| view.node(id).is_some());
    let state = WireState::try_from(request.state).map_err(|_| Status::invalid_argument("state: unknown"))?;
    Ok(match state {
        WireState::Searching => State::Searching,
        WireState::Pulling => State::Pulling,
        WireState::Complete => State::Complete,
        WireState::Ended => State::Ended,
        // The source may have been removed from the cluster.
        WireState::Fetching => source.map_or(State::Searching, State::Fetching),
        WireState::Broken => source.map_or(State::Searching, State::Broken),
        WireState::Unreachable => source.map_or(State::Searching, State::Unreachable),
    })
}

/// One request of a node.
struct Lookup<'a> {
    shared: &'a Arc<Shared>,
    view: &'a View,
    node: NodeId,
    key: ImageKey,
}

impl Lookup<'_> {
    fn transfers(&self) -> MutexGuard<'_, Transfers> {
        let now = self.shared.now();
        let mut transfers =
            self.shared.image_transfers.transfers.lock().unwrap_or_else(PoisonError::into_inner);
        transfers.expire(now);
        transfers
    }

    fn has_source(&self) -> bool {
        self.transfers().has_source(&self.key, &self.node)
    }

    async fn find_likely_holders(&self, digest: &str, may_pull: bool) {
        if self.has_source() {
            return;
        }
        let image = &self.key.image;
        let found = self.look_up(image::source::likely_sources(self.view, &self.node, image)).await;
        self.add_holders(&found, digest);
        // The leader gets its tasks first, and would be the source of all others.
        if may_pull
            && self.node == self.shared.node
            && image::source::starts_elsewhere(self.view, &self.node, image)
        {
            let until = Instant::now() + HEAD_START;
            while !self.has_source() && Instant::now() < until {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Returns the digest that the first of the managers has for the tag.
    async fn resolve_tag(&self) -> Option<String> {
        let found = self.look_up(image::source::sources(self.view, &self.node, &self.key.image)).await;
        let digest = found.first()?.1.clone();
        self.add_holders(&found, &digest);
        Some(digest)
    }

    async fn search_all_nodes(&self, digest: &str) {
        let _turn = self.shared.image_transfers.search.lock().await;
        let is_due = self.transfers().begin_search(&self.key, self.shared.now());
        if is_due {
            let all = image::source::all_sources(self.view, &self.node, &self.key.image);
            let all: Vec<NodeId> = all.into_iter().map(|node| node.id).collect();
            let found = self.look_up(all).await;
            self.add_holders(&found, digest);
        }
    }

    /// Returns those of `nodes` that have the image, each with its digest.
    async fn look_up(&self, nodes: Vec<NodeId>) -> Vec<(NodeId, String)> {
        let each = nodes.into_iter().map(|node| async move {
            let response = timeout(LOOKUP_TIMEOUT, self.call(node, String::new())).await.ok()?.ok()?;
            (response.digest.len() == DIGEST_BYTES).then_some((node, response.digest))
        });
        futures::future::join_all(each).await.into_iter().flatten().collect()
    }

    fn add_holders(&self, found: &[(NodeId, String)], digest: &str) {
        let now = self.shared.now();
        let mut transfers = self.transfers();
        for (node, _) in found.iter().filter(|(_, theirs)| theirs == digest) {
            transfers.add_holder(&self.key, *node, digest, now);
        }
    }

    fn record(&self, report: &Report) -> Option<Assignment> {
        let now = self.shared.now();
        self.transfers().report(&self.key, report, self.shared.node, now)
    }

    /// Returns the first source that the core assigns and that offers the image.
    async fn assign(&self, report: &mut Report) -> Option<v1::SourceNode> {
        let needs_source = !matches!(report.state, State::Complete | State::Ended);
        let mut may_search = needs_source && self.key.image.contains('@');
        for _ in 0..OFFERS_MAX {
            report.state = match self.record(report) {
                Some(Assignment::Unchanged(source)) => {
                    return Some(v1::SourceNode { node_id: source.to_string(), addr: String::new() });
                }
                Some(Assignment::Offer(source)) => match self.offer(source).await {
                    Ok(addr) => return Some(v1::SourceNode { node_id: source.to_string(), addr }),
                    Err(failure) => failure,
                },
                None if may_search => {
                    may_search = false;
                    self.search_all_nodes(&report.digest).await;
                    State::Searching
                }
                Some(Assignment::Registry) | None => return None,
            };
        }
        // Records the last failure. The node will not fetch from the source that this assigns.
        self.record(report);
        report.state = State::Ended;
        self.record(report);
        None
    }

    /// Makes `source` offer the image, and returns its address; otherwise the state in which that leaves the node.
    async fn offer(&self, source: NodeId) -> Result<String, State> {
        let addr = match timeout(OFFER_TIMEOUT, self.call(source, self.node.to_string())).await {
            Ok(Ok(response)) => response.addr,
            // It cannot open its port.
            Ok(Err(status)) if status.code() == Code::FailedPrecondition => {
                return Err(State::Unreachable(source));
            }
            Ok(Err(_)) | Err(_) => return Err(State::Broken(source)),
        };
        let addr = self.view.node(&source).and_then(|node| image::source::address(node, &addr));
        let addr = addr.ok_or(State::Broken(source))?;
        tracing::debug!(image = self.key.image, node.id = %self.node, source.id = %source, "image offered");
        Ok(addr.to_string())
    }

    async fn call(&self, source: NodeId, node_id: String) -> Result<v1::OfferImageResponse, Status> {
        let request = v1::OfferImageRequest { image: self.key.image.clone(), node_id };
        Ok(client(self.shared, source).await?.offer_image(request).await?.into_inner())
    }
}

/// Returns a client for the offers of a node.
pub(crate) async fn client(shared: &Shared, node: NodeId) -> Result<NodeApiClient<Channel>, Status> {
    shared.commands.check_connected(node).map_err(|e| Status::unavailable(e.to_string()))?;
    shared.node_api(node).await
}
