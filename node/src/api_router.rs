//! Routes API calls: to the node's own API (local socket only), or to that of the manager, if this node currently is
//! one.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use swarm_manager_server::call::authorize::{self, Membership};
use swarm_manager_server::call::user_rights;
use swarm_manager_server::{Calls, Peer};
use swarm_proto::callers::{self, Caller};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1::layers_server::LayersServer;
use swarm_proto::{LEADER_METADATA, NODE_METADATA};
use swarm_worker_agent::{CallingNode, Handle, LayerApi, Status};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::{Service, ServiceExt};

/// Docker's error texts, because scripts look for them.
const NOT_A_MANAGER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster \
     state. Please run this command on a manager node or promote the current node to a manager.";
const NOT_IN_A_SWARM: &str = "This node is not a swarm manager. Use \"swarmctl init\" or \"swarmctl join\" to connect \
     this node to swarm and try again.";

const RESTARTING: &str = "the daemon is starting or shutting down";

/// Time limit for calls of this machine's clients that come while the daemon starts.
const START_LIMIT: Duration = Duration::from_secs(10);

type Response = Result<http::Response<Body>, Infallible>;

/// The manager's API while this node has a manager.
#[derive(Clone, Default)]
pub(crate) struct ManagerCalls {
    /// True once the node has resumed its role in the cluster after the start of the daemon.
    is_started: Arc<watch::Sender<bool>>,
    api: Arc<ArcSwapOption<ManagerApi>>,
    place: Arc<ArcSwapOption<Place>>,
    trouble: Arc<ArcSwapOption<tonic::Status>>,
    own: FromAfar,
}

/// The services of a manager, and the check of its callers.
pub(crate) struct ManagerApi {
    pub(crate) calls: Calls,
    pub(crate) members: Arc<dyn Membership>,
    /// Address to which its port is bound.
    pub(crate) listen_addr: String,
}

/// Membership of this node in a cluster.
pub(crate) struct Place {
    /// Status of the node's agent.
    agent: watch::Receiver<Status>,
    /// `host:port` at which other nodes reach this node.
    addr: String,
    layers: LayerApi,
}

impl ManagerCalls {
    pub(crate) fn set(&self, api: Option<ManagerApi>) {
        self.api.store(api.map(Arc::new));
    }
    /// Returns the members of the cluster while this node is a manager.
    pub(crate) fn members(&self) -> Option<Arc<dyn Membership>> {
        self.api.load().as_ref().map(|api| Arc::clone(&api.members))
    }
    /// Returns the address of the port for other nodes while this node is a manager.
    pub(crate) fn listen_addr(&self) -> Option<String> {
        self.api.load().as_ref().map(|api| api.listen_addr.clone())
    }
    /// Called with true when the node has resumed its role after the start of the daemon, or has none; with false while a
    /// locked manager starts.
    pub(crate) fn set_started(&self, is_started: bool) {
        self.is_started.send_replace(is_started);
    }
    /// Waits until the role of the node is known, so that a client which calls a restarted manager again is not refused.
    async fn until_started(&self) {
        let mut started = self.is_started.subscribe();
        let _timeout = tokio::time::timeout(START_LIMIT, started.wait_for(|is_started| *is_started)).await;
    }
    /// Makes the node's own API available to remote callers that may use it, as long as `calls` exists.
    pub(crate) fn set_own(&self, calls: &Arc<Calls>) {
        // The node owns these calls, and they refer to the node: a second value would be the same.
        let _same = self.own.0.set(Arc::downgrade(calls));
    }
    /// Returns the service that the manager's API includes for remote callers.
    pub(crate) fn own(&self) -> FromAfar {
        self.own.clone()
    }
    /// Called when this node has joined a cluster, or left it (`None`).
    pub(crate) fn set_place(&self, place: Option<Place>) {
        self.place.store(place.map(Arc::new));
    }
    /// Sets the reason why this node cannot fulfil its role in the cluster, as a sentence; `None` if it can.
    pub(crate) fn set_trouble(&self, why: Option<String>) {
        self.trouble.store(why.map(|why| Arc::new(tonic::Status::failed_precondition(why))));
    }
    /// Sets the answer to all calls for the manager.
    pub(crate) fn set_refusal(&self, status: tonic::Status) {
        self.trouble.store(Some(Arc::new(status)));
    }
    /// Called before the manager stops with the daemon, so that callers do not take this node for a worker.
    pub(crate) fn set_stopping(&self) {
        self.set_refusal(restarting());
    }
    pub(crate) fn trouble(&self) -> Option<Arc<tonic::Status>> {
        self.trouble.load_full()
    }
    /// Passes on the call of a remote client (of Docker's API) to this machine's own API `local`, for which it needs the same
    /// permission as for that of the managers.
    async fn call_from_afar(self, local: Calls, request: http::Request<Body>) -> Response {
        let Some(members) = self.members() else { return Ok(self.refusal().into_http()) };
        members.caught_up().await;
        let admitted = authorize::admit(&request, members.as_ref());
        match admitted {
            Ok(()) => user_rights::confined(local, request, Some(members)).await,
            Err(status) => Ok(status.into_http()),
        }
    }
    /// Returns the answer of a node that is not a manager. Nodes that were away still call a former manager, and may
    /// know no other: the answer contains the address of a manager.
    fn refusal(&self) -> tonic::Status {
        let trouble = self.trouble();
        let refused = |usual: &str| match &trouble {
            Some(why) => tonic::Status::clone(why),
            None if !*self.is_started.borrow() => restarting(),
            None => Refusal::NotAManager.mark(tonic::Status::failed_precondition(usual)),
        };
        let Some(place) = self.place.load_full() else { return refused(NOT_IN_A_SWARM) };
        let mut status = refused(NOT_A_MANAGER);
        if let Some(manager) = place.manager().and_then(|addr| addr.parse().ok()) {
            status.metadata_mut().insert(LEADER_METADATA, manager);
        }
        status
    }
}

fn restarting() -> tonic::Status {
    Refusal::NoLeader.mark(tonic::Status::unavailable(RESTARTING))
}

impl Place {
    pub(crate) fn new(agent: &Handle, addr: &str) -> Self {
        Place { agent: agent.status(), addr: addr.to_owned(), layers: agent.layers().clone() }
    }

    /// Returns the manager with which this node's agent has a session. Without a session it returns none: two former
    /// managers could otherwise refer a caller to each other for ever.
    fn manager(&self) -> Option<String> {
        self.agent.borrow().manager.clone().filter(|addr| *addr != self.addr)
    }
}

/// Call with which the manager of a restored cluster names itself to a node that has lost its managers.
const FOLLOW_MANAGERS: &str = "/swarm.v1.LocalNode/FollowManagers";
/// Calls of the node's own API that are open to other machines. The rest is reserved for this machine.
const FROM_AFAR: [&str; 3] = ["/swarm.v1.LocalNode/Info", "/swarm.v1.LocalNode/ListBackups", FOLLOW_MANAGERS];

/// The part of the node's own API that other machines may call.
#[derive(Clone, Default)]
pub(crate) struct FromAfar(Arc<OnceLock<Weak<Calls>>>);

impl NamedService for FromAfar {
    const NAME: &'static str = "swarm.v1.LocalNode";
}

impl Service<http::Request<Body>> for FromAfar {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let own = self.0.get().and_then(Weak::upgrade);
        let own = own.filter(|_| FROM_AFAR.contains(&request.uri().path()));
        match own {
            Some(own) => Box::pin(own.as_ref().clone().oneshot(request)),
            None => Box::pin(async { Ok(tonic::Status::unimplemented("").into_http()) }),
        }
    }
}

/// Routes each call to the API that it belongs to.
#[derive(Clone)]
pub(crate) struct ApiRouter {
    /// The node's own API; `None` on the port for other nodes (see [`FromAfar`]).
    pub(crate) local: Option<Calls>,
    pub(crate) manager: ManagerCalls,
}

/// True for calls that this machine answers itself. Calls of the node API are for this machine if they name no node.
fn is_own(request: &http::Request<Body>) -> bool {
    let path = request.uri().path();
    path.starts_with("/swarm.v1.LocalNode/")
        || path.starts_with("/swarm.v1.Standalone/")
        || path.starts_with("/swarm.v1.NodeApi/") && !request.headers().contains_key(NODE_METADATA)
}

/// Returns the caller if it is a node that reads layers. Whether it may read these is decided by the leader's offers, for which
/// a worker needs no state of the cluster.
fn reader_of_layers(request: &http::Request<Body>) -> Option<CallingNode> {
    let (path, peer) = (request.uri().path(), request.extensions().get::<Peer>()?);
    let is_allowed = path.starts_with("/swarm.v1.Layers/") && callers::allowed(path, peer.caller);
    peer.identity.as_ref().filter(|_| is_allowed).map(|identity| CallingNode(identity.node))
}

impl Service<http::Request<Body>> for ApiRouter {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        if let Some(reader) = reader_of_layers(&request)
            && let Some(place) = self.manager.place.load_full()
        {
            request.extensions_mut().insert(reader);
            return Box::pin(LayersServer::new(place.layers.clone()).oneshot(request));
        }
        if let Some(local) = self.local.clone().filter(|_| is_own(&request)) {
            let peer = request.extensions().get::<Peer>();
            return match peer.is_some_and(|peer| peer.remote.is_some()) {
                true => Box::pin(self.manager.clone().call_from_afar(local, request)),
                false => Box::pin(local.oneshot(request)),
            };
        }
        if let Some(api) = self.manager.api.load_full() {
            return Box::pin(api.calls.clone().oneshot(request));
        }
        // The authorization of managers needs the cluster's state, which this node does not have. The TLS handshake has
        // verified that the caller belongs to the same cluster.
        let peer = request.extensions().get::<Peer>();
        if request.uri().path() == FOLLOW_MANAGERS && peer.is_some_and(|peer| peer.caller == Caller::Manager)
        {
            return self.manager.own().call(request);
        }
        let (manager, is_local) = (self.manager.clone(), self.local.is_some());
        Box::pin(async move {
            if is_local {
                manager.until_started().await;
            }
            match manager.api.load_full() {
                Some(api) => api.calls.clone().oneshot(request).await,
                None => Ok(manager.refusal().into_http()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_starts_or_stops_does_not_deny_its_role() {
        let calls = ManagerCalls::default();
        assert_eq!(Refusal::of(&calls.refusal()), Some(Refusal::NoLeader));
        calls.set_started(true);
        assert_eq!(Refusal::of(&calls.refusal()), Some(Refusal::NotAManager));
        calls.set_stopping();
        assert_eq!(Refusal::of(&calls.refusal()), Some(Refusal::NoLeader));
    }
}
