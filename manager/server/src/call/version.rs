//! Refuses requests that are newer than the cluster version, before they can reach a leader or a node that would drop a part of
//! them. Tells every caller that version, so that a client can do the same without a call of its own.

use std::sync::Arc;

use swarm_manager_core::node::version;
use swarm_proto::{VERSION_METADATA, stamps};
use swarm_types::cluster::version::Version;
use tonic::Status;
use tower::Service;

use crate::call::gate::{Keeper, Request, Response};
use crate::shared::Shared;

/// Checks requests against the version of the cluster.
#[derive(Clone)]
pub(crate) struct CheckVersion(pub(crate) Arc<Shared>);

impl CheckVersion {
    async fn admit(&self, request: Request) -> Result<Request, Status> {
        let state = &self.0.state;
        if state.version() >= Version::CURRENT {
            return Ok(request);
        }
        let (request, stamp) = stamps::of_request(request).await?;
        let Some(stamp) = stamp.filter(|stamp| stamp.version > state.version()) else { return Ok(request) };
        Err(Status::failed_precondition(version::too_early(&state.view(), stamp.name)))
    }
}

impl Keeper for CheckVersion {
    async fn answer<S>(self, mut service: S, request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        let mut response = match self.admit(request).await {
            Ok(request) => service.call(request).await?,
            Err(refusal) => refusal.into_http(),
        };
        response.headers_mut().insert(VERSION_METADATA, self.0.state.version().0.into());
        Ok(response)
    }
}
