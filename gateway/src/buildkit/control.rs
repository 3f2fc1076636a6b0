//! The service `Control`: builds of a client from start to end, their progress, and the builder itself.

use std::net::IpAddr;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use proto::moby::buildkit::v1 as api;
use proto::moby::buildkit::v1::control_server::Control;
use proto::moby::buildkit::v1::types::{BuildkitVersion, WorkerRecord};
use proto::pb::Platform;
use swarm_proto::{byte_stream, v1};
use swarm_types::container::HOST_GATEWAY;
use swarm_types::task::placement::go_architecture;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use super::build::{Build, Running};
use super::export::{export, outputs};
use super::session::About;
use super::{Client, proto};

/// Release of BuildKit whose protocol this is. Clients choose what they request by it.
const VERSION: &str = concat!("v0.25.1+swarmd.", env!("CARGO_PKG_VERSION"));
/// Metadata from which clients correct their clock in the progress. It also answers the call before the first step.
const NOW: &str = "buildkit-current-timestamp";
/// Label with the address that clients send for `host-gateway`, and the placeholder for it. The node knows the address.
const HOST: (&str, IpAddr) = ("org.mobyproject.buildkit.worker.moby.host-gateway-ip", HOST_GATEWAY);

/// Permission for steps that use the network of the node.
const HOST_NETWORK: &str = "network.host";

fn version() -> BuildkitVersion {
    let package = "github.com/moby/buildkit".to_owned();
    BuildkitVersion { package, version: VERSION.into(), ..BuildkitVersion::default() }
}

impl Client {
    /// Returns the description of the node as a builder.
    pub(super) async fn worker(&self) -> Result<WorkerRecord, Status> {
        let info = self.daemon.local().info(v1::InfoRequest {}).await?.into_inner();
        let architecture = go_architecture(&info.architecture).to_owned();
        Ok(WorkerRecord {
            id: if info.node_id.is_empty() { "swarmd".into() } else { info.node_id },
            labels: [(HOST.0.to_owned(), HOST.1.to_string())].into(),
            platforms: vec![Platform { architecture, os: "linux".into(), ..Platform::default() }],
            buildkit_version: Some(version()),
            ..WorkerRecord::default()
        })
    }

    async fn run(&self, request: api::SolveRequest) -> Result<api::SolveResponse, Status> {
        if let Some(name) = request.entitlements.iter().find(|name| *name != HOST_NETWORK) {
            return Err(Status::permission_denied(format!(
                "{name} is not allowed: build steps are confined like tasks"
            )));
        }
        let outputs = outputs(&request)?;
        let allows_host_network = !request.entitlements.is_empty();
        let caches = request.cache.map(|cache| cache.exports).unwrap_or_default();
        if let Some(other) = caches.iter().find(|cache| cache.r#type != "inline") {
            return Err(Status::invalid_argument(format!(
                "--cache-to type={}: the node manages its own cache; use type=inline to share it",
                other.r#type
            )));
        }
        let mut build = Build::new(request.r#ref, request.session, outputs, allows_host_network);
        build.lists_steps = !caches.is_empty();
        let Running(build) = &self.builds.begin(build)?;
        let result = match request.frontend.as_str() {
            // The client runs the front end itself, with `LLBBridge`.
            "" => build.returned().await?,
            name => {
                self.solve_frontend(build, name, request.frontend_attrs, request.frontend_inputs).await?.id
            }
        };
        // Reports have no result.
        if build.outputs.is_empty() || result.is_empty() {
            return Ok(api::SolveResponse::default());
        }
        let built = self.builds.take_result(&result);
        let built = built.ok_or_else(|| Status::invalid_argument("export the build: it has no result"))?;
        let exporter_response = Box::pin(export(&self.daemon, build, built)).await?;
        Ok(api::SolveResponse { exporter_response })
    }
}

#[tonic::async_trait]
impl Control for Client {
    async fn solve(
        &self,
        request: Request<api::SolveRequest>,
    ) -> Result<Response<api::SolveResponse>, Status> {
        Box::pin(self.run(request.into_inner())).await.map(Response::new)
    }

    type StatusStream = BoxStream<'static, Result<api::StatusResponse, Status>>;

    async fn status(
        &self,
        request: Request<api::StatusRequest>,
    ) -> Result<Response<Self::StatusStream>, Status> {
        let build = self.builds.find(&request.into_inner().r#ref).await?;
        let messages = build.log.read();
        let messages = messages
            .ok_or_else(|| Status::failed_precondition("another call is already reading the progress"))?;
        let mut response = Response::new(ReceiverStream::new(messages).map(Ok).boxed());
        if let Ok(now) = MetadataValue::try_from(self.daemon.now().to_string()) {
            response.metadata_mut().insert(NOW, now);
        }
        Ok(response)
    }

    type SessionStream = BoxStream<'static, Result<api::BytesMessage, Status>>;

    async fn session(
        &self,
        request: Request<Streaming<api::BytesMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let about = About::read(&request.metadata().clone().into_headers());
        let (near, far) = tokio::io::duplex(byte_stream::WINDOW);
        let opened = self.daemon.build_sessions.open(about, near).await?;
        let received = request
            .into_inner()
            .map(|message| message.map(|m| v1::ServeBytes { data: m.data.into() }))
            .boxed();
        let sent = byte_stream::carry(far, received).map(move |message| {
            let _open = &opened;
            Ok(api::BytesMessage { data: message.data.to_vec() })
        });
        Ok(Response::new(sent.boxed()))
    }

    async fn list_workers(
        &self,
        _: Request<api::ListWorkersRequest>,
    ) -> Result<Response<api::ListWorkersResponse>, Status> {
        Ok(Response::new(api::ListWorkersResponse { record: vec![self.worker().await?] }))
    }

    async fn info(&self, _: Request<api::InfoRequest>) -> Result<Response<api::InfoResponse>, Status> {
        Ok(Response::new(api::InfoResponse { buildkit_version: Some(version()) }))
    }

    async fn disk_usage(
        &self,
        _: Request<api::DiskUsageRequest>,
    ) -> Result<Response<api::DiskUsageResponse>, Status> {
        let usage = self.daemon.own_node().get_disk_usage(v1::GetDiskUsageRequest {}).await?.into_inner();
        let size = usage.build_cache.map_or(0, |cache| cache.size_bytes);
        Ok(Response::new(api::DiskUsageResponse { record: vec![record(size)] }))
    }

    type PruneStream = stream::Iter<std::vec::IntoIter<Result<api::UsageRecord, Status>>>;

    async fn prune(
        &self,
        request: Request<api::PruneRequest>,
    ) -> Result<Response<Self::PruneStream>, Status> {
        let request = request.into_inner();
        let until_ms = until_ms(&request, self.daemon.now().as_millis())?;
        let wanted = v1::PruneImagesRequest {
            build_cache: true,
            only_build_cache: true,
            until_ms,
            keep_cache_bytes: keep_bytes(&request)?,
            ..Default::default()
        };
        let pruned = self.daemon.own_node().prune_images(wanted).await?.into_inner();
        let records =
            if pruned.reclaimed_bytes > 0 { vec![Ok(record(pruned.reclaimed_bytes))] } else { Vec::new() };
        Ok(Response::new(stream::iter(records)))
    }

    type ListenBuildHistoryStream = stream::Empty<Result<api::BuildHistoryEvent, Status>>;

    async fn listen_build_history(
        &self,
        _: Request<api::BuildHistoryRequest>,
    ) -> Result<Response<Self::ListenBuildHistoryStream>, Status> {
        Err(Status::unimplemented("build history is not supported"))
    }

    async fn update_build_history(
        &self,
        _: Request<api::UpdateBuildHistoryRequest>,
    ) -> Result<Response<api::UpdateBuildHistoryResponse>, Status> {
        Err(Status::unimplemented("build history is not supported"))
    }
}

/// Returns the build cache as one entry.
fn record(size: u64) -> api::UsageRecord {
    api::UsageRecord {
        id: "build-cache".into(),
        mutable: true,
        size: i64::try_from(size).unwrap_or(i64::MAX),
        description: "steps, caches of RUN --mount and files of contexts".into(),
        record_type: "regular".into(),
        ..api::UsageRecord::default()
    }
}

/// Returns the time since which a step must be unused to be removed; 0 for all steps.
fn until_ms(request: &api::PruneRequest, now_ms: u64) -> Result<u64, Status> {
    if let Some(filter) = request.filter.iter().find(|filter| !filter.is_empty()) {
        return Err(Status::invalid_argument(format!(
            "filter {filter}: the build cache can only be pruned by age (until=24h)"
        )));
    }
    let keep_ms = u64::try_from(request.keep_duration).unwrap_or(0) / 1_000_000;
    Ok(if keep_ms == 0 { 0 } else { now_ms.saturating_sub(keep_ms) })
}

/// Returns the size of the cache that stays. With both limits, the builder keeps as much as one of them allows.
fn keep_bytes(request: &api::PruneRequest) -> Result<u64, Status> {
    if request.min_free_space > 0 {
        return Err(Status::invalid_argument(
            "--min-free-space is not supported: specify how much cache to keep (--max-used-space 10GB)",
        ));
    }
    Ok(u64::try_from(request.reserved_space.max(request.max_used_space)).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_pruned_by_age_and_size() {
        let request = |filter: &str, keep_duration, max_used_space| api::PruneRequest {
            filter: vec![filter.to_owned()],
            keep_duration,
            max_used_space,
            ..api::PruneRequest::default()
        };
        assert_eq!(until_ms(&request("", 0, 0), 5000).unwrap(), 0);
        assert_eq!(until_ms(&request("", 2_000_000_000, 0), 5000).unwrap(), 3000);
        assert!(until_ms(&request("type==regular", 0, 0), 5000).is_err());
        assert_eq!(keep_bytes(&request("", 0, 7)).unwrap(), 7);
        let free = api::PruneRequest { min_free_space: 1, ..request("", 0, 0) };
        assert!(keep_bytes(&free).is_err());
    }
}
