//! Service `Node`: access to this node's tasks, images and volumes, over a connection that this agent opens
//! to the manager.

mod build;
mod containers;
mod docker;
mod exec;
mod files;
mod images;
mod log;
mod machine;
mod networks;
mod paths;
mod port;
mod saved_volumes;
pub(crate) mod snapshots;
mod standby_copy;
mod usage;
mod volume_import;
pub(crate) mod volumes;

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use swarm_proto::refusal::Refusal;
use swarm_proto::{COMMAND_METADATA, MAX_MESSAGE_BYTES, byte_stream, v1};
use swarm_types::id::TaskId;
use swarm_worker_executor::{ExecError, Executor, RemoveVolume};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status, Streaming};

use v1::node_api_server::{NodeApi as NodeApiService, NodeApiServer};

use crate::commands::Context;
use crate::dial::Dialer;
use crate::layer_api::LayerApi;
use crate::task_containers::TaskContainers;
use crate::task_states::TaskStates;

/// Number of messages that may wait for the manager.
const WINDOW: usize = 8;

/// Opens the connection that the manager's command `id` requests, and answers calls over it until it breaks.
pub(crate) async fn serve(context: &Context, id: &str) -> Result<(), Status> {
    let mut manager = context.bulk().await.map_err(status)?;
    let (ours, wire) = tokio::io::duplex(byte_stream::WINDOW);
    let (up, ups) = mpsc::channel(WINDOW);
    let mut request = Request::new(ReceiverStream::new(ups));
    let id = id.parse().map_err(|_| Status::invalid_argument("malformed command ID"))?;
    request.metadata_mut().insert(COMMAND_METADATA, id);
    let refused = |s: Status| Status::unavailable(format!("open a connection for calls: {}", s.message()));
    let from_manager = manager.serve(request).await.map_err(refused)?.into_inner();
    let carried = async {
        let to_manager = byte_stream::carry(wire, from_manager);
        tokio::pin!(to_manager);
        while let Some(message) = to_manager.next().await {
            if up.send(message).await.is_err() {
                return;
            }
        }
    };
    let api = service(NodeApi {
        executor: Arc::clone(&context.executor),
        states: Arc::clone(&context.states),
        dialer: Some(Arc::clone(&context.manager.0)),
        layers: context.layers.clone(),
        containers: context.containers.clone(),
    });
    // The stream of connections has one element and does not end, because the server would stop at its end.
    let incoming = stream::once(std::future::ready(Ok::<_, std::io::Error>(ours))).chain(stream::pending());
    let span = |request: &tonic::codegen::http::Request<()>| {
        tracing::info_span!("call", method = request.uri().path().trim_start_matches("/swarm.v1."))
    };
    let mut server = Server::builder().trace_fn(span);
    tokio::select! {
        () = carried => Ok(()),
        ended = server.add_service(api).serve_with_incoming(incoming) => {
            ended.map_err(|e| Status::unavailable(format!("answer calls: {e}")))
        }
    }
}

/// Returns the service, for clients on this machine.
pub fn node_api(
    executor: Arc<dyn Executor>,
    containers: Arc<TaskContainers>,
) -> NodeApiServer<impl NodeApiService> {
    service(NodeApi {
        executor,
        states: Arc::default(),
        dialer: None,
        layers: None,
        containers: Some(containers),
    })
}

fn service(api: NodeApi) -> NodeApiServer<impl NodeApiService> {
    NodeApiServer::new(api)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

type Answers<T> = BoxStream<'static, Result<T, Status>>;

struct NodeApi {
    executor: Arc<dyn Executor>,
    /// Lets a log that is followed begin when its task has started.
    states: Arc<TaskStates>,
    /// Has the node's certificate. `None` for clients on this machine, which use `Info`.
    dialer: Option<Arc<dyn Dialer>>,
    /// `None` for clients on this machine: only the leader makes offers.
    layers: Option<LayerApi>,
    containers: Option<Arc<TaskContainers>>,
}

impl NodeApi {
    fn containers(&self) -> Result<&TaskContainers, Status> {
        self.containers.as_deref().ok_or_else(|| Status::unavailable("the node is leaving the cluster"))
    }

    fn layers(&self) -> Result<&LayerApi, Status> {
        self.layers
            .as_ref()
            .ok_or_else(|| Status::permission_denied("only the leader offers layers to nodes"))
    }
}

pub(crate) fn status(error: ExecError) -> Status {
    let code = if error.is_temporary() { Code::Unavailable } else { Code::FailedPrecondition };
    let status = Status::new(code, shortened(error.to_string()));
    if error.lacks_image() { Refusal::NoSuchImage.mark(status) } else { status }
}

/// Removes the middle of a long text. The text of a status is sent as an HTTP/2 header, and responses with
/// large headers fail. An error may contain a line of a Dockerfile, of any length.
fn shortened(text: String) -> String {
    const HALF: usize = 1000;
    let (start, end) = (text.char_indices().nth(HALF), text.char_indices().nth_back(HALF));
    match (start, end) {
        (Some((start, _)), Some((end, _))) if start < end => format!("{}…{}", &text[..start], &text[end..]),
        _ => text,
    }
}

#[tonic::async_trait]
impl NodeApiService for NodeApi {
    type ExecStream = Answers<v1::ExecResponse>;
    type OpenPortStream = Answers<v1::OpenPortResponse>;
    type ReadFilesStream = Answers<v1::ReadFilesResponse>;
    type ListChangedFilesStream = Answers<v1::ListChangedFilesResponse>;
    type SaveImagesStream = Answers<v1::SaveImagesResponse>;
    type PushImageStream = Answers<v1::PushImageResponse>;
    type FollowPullStream = Answers<v1::FollowPullResponse>;
    type BuildImageStream = Answers<v1::BuildImageResponse>;
    type ReadRequestsStream = Answers<v1::LogLine>;
    type ReadLogStream = Answers<v1::LogLine>;
    type ReadOwnVolumeStream = Answers<v1::ReadOwnVolumeResponse>;
    type WriteOwnVolumeStream = Answers<v1::WriteOwnVolumeResponse>;
    type ImportOwnVolumeStream = Answers<v1::ImportOwnVolumeResponse>;
    type ConnectDockerStream = Answers<v1::ConnectDockerResponse>;
    type TakeOwnSnapshotsStream = Answers<v1::TakeOwnSnapshotsResponse>;
    type SaveVolumesStream = Answers<v1::SaveVolumesResponse>;
    type RestoreSavedVolumeStream = Answers<v1::SaveProgress>;
    type CheckSavedVolumeStream = Answers<v1::SaveProgress>;
    type ReadLogsStream = Answers<v1::ReadLogsResponse>;
    type CopyImageStream = Answers<v1::CopyImageResponse>;

    async fn exec(
        &self,
        r: Request<Streaming<v1::ExecRequest>>,
    ) -> Result<Response<Self::ExecStream>, Status> {
        exec::run(self.executor.as_ref(), r.into_inner()).await.map(Response::new)
    }
    async fn open_port(
        &self,
        r: Request<Streaming<v1::OpenPortRequest>>,
    ) -> Result<Response<Self::OpenPortStream>, Status> {
        port::open(self.executor.tasks(), r.into_inner()).await.map(Response::new)
    }
    async fn read_files(
        &self,
        r: Request<v1::ReadFilesRequest>,
    ) -> Result<Response<Self::ReadFilesStream>, Status> {
        files::read(self.executor.tasks(), r.into_inner()).await.map(Response::new)
    }
    async fn write_files(
        &self,
        r: Request<Streaming<v1::WriteFilesRequest>>,
    ) -> Result<Response<v1::WriteFilesResponse>, Status> {
        files::write(self.executor.tasks(), r.into_inner()).await.map(Response::new)
    }
    async fn list_changed_files(
        &self,
        r: Request<v1::ListChangedFilesRequest>,
    ) -> Result<Response<Self::ListChangedFilesStream>, Status> {
        files::changed(self.executor.tasks(), r.get_ref()).await.map(Response::new)
    }
    async fn list_processes(
        &self,
        r: Request<v1::ListProcessesRequest>,
    ) -> Result<Response<v1::ListProcessesResponse>, Status> {
        usage::processes(self.executor.tasks(), r.into_inner()).await.map(Response::new)
    }
    async fn list_task_containers(
        &self,
        r: Request<v1::ListTaskContainersRequest>,
    ) -> Result<Response<v1::ListTaskContainersResponse>, Status> {
        containers::list(self.containers()?, r.get_ref()).await.map(Response::new)
    }
    async fn signal_task_container(
        &self,
        r: Request<v1::SignalTaskContainerRequest>,
    ) -> Result<Response<v1::SignalTaskContainerResponse>, Status> {
        self.containers()?.signal(task(&r.get_ref().task_id)?, r.get_ref().signal)?;
        Ok(Response::new(v1::SignalTaskContainerResponse {}))
    }
    async fn remove_task_container(
        &self,
        r: Request<v1::RemoveTaskContainerRequest>,
    ) -> Result<Response<v1::RemoveTaskContainerResponse>, Status> {
        self.containers()?.remove(task(&r.get_ref().task_id)?).await?;
        Ok(Response::new(v1::RemoveTaskContainerResponse {}))
    }
    async fn get_usage(
        &self,
        _: Request<v1::GetUsageRequest>,
    ) -> Result<Response<v1::GetUsageResponse>, Status> {
        usage::of_node(self.executor.tasks()).await.map(Response::new)
    }

    async fn get_usage_history(
        &self,
        request: Request<v1::GetUsageHistoryRequest>,
    ) -> Result<Response<v1::GetUsageHistoryResponse>, Status> {
        usage::history(&self.executor, request.into_inner()).await.map(Response::new)
    }

    async fn get_machine_state(
        &self,
        _: Request<v1::GetMachineStateRequest>,
    ) -> Result<Response<v1::GetMachineStateResponse>, Status> {
        machine::state(self.executor.as_ref(), self.dialer.as_deref()).await.map(Response::new)
    }

    async fn read_log(
        &self,
        r: Request<v1::ReadLogRequest>,
    ) -> Result<Response<Self::ReadLogStream>, Status> {
        log::read(self.executor.as_ref(), r.into_inner()).map(Response::new)
    }
    async fn read_logs(
        &self,
        r: Request<v1::ReadLogsRequest>,
    ) -> Result<Response<Self::ReadLogsStream>, Status> {
        log::read_all(self, r.get_ref()).map(Response::new)
    }

    async fn check_own_networks(
        &self,
        r: Request<v1::CheckOwnNetworksRequest>,
    ) -> Result<Response<v1::CheckOwnNetworksResponse>, Status> {
        networks::check(self.executor.networks(), &r.get_ref().network_id).await.map(Response::new)
    }

    async fn check_firewall(
        &self,
        r: Request<v1::CheckFirewallRequest>,
    ) -> Result<Response<v1::CheckFirewallResponse>, Status> {
        networks::check_firewall(self.executor.networks(), r.into_inner()).await.map(Response::new)
    }

    async fn find_closed_ports(
        &self,
        r: Request<v1::FindClosedPortsRequest>,
    ) -> Result<Response<v1::FindClosedPortsResponse>, Status> {
        networks::closed_ports(self.executor.networks(), r.into_inner()).await.map(Response::new)
    }

    async fn list_served_domains(
        &self,
        _: Request<v1::ListServedDomainsRequest>,
    ) -> Result<Response<v1::ListServedDomainsResponse>, Status> {
        networks::served(self.executor.networks()).await.map(Response::new)
    }

    async fn probe_address(
        &self,
        r: Request<v1::ProbeAddressRequest>,
    ) -> Result<Response<v1::ProbeAddressResponse>, Status> {
        networks::probe(self.executor.networks(), &r.get_ref().address).await.map(Response::new)
    }

    async fn survey_paths(
        &self,
        r: Request<v1::SurveyPathsRequest>,
    ) -> Result<Response<v1::SurveyPathsResponse>, Status> {
        Ok(Response::new(paths::survey(&*self.executor, r.into_inner().paths).await))
    }

    async fn read_requests(
        &self,
        r: Request<v1::ReadRequestsRequest>,
    ) -> Result<Response<Self::ReadRequestsStream>, Status> {
        Ok(Response::new(log::requests(self.executor.as_ref(), r.into_inner())))
    }

    async fn list_own_volumes(
        &self,
        request: Request<v1::ListOwnVolumesRequest>,
    ) -> Result<Response<v1::ListOwnVolumesResponse>, Status> {
        volumes::list(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn remove_own_volume(
        &self,
        request: Request<v1::RemoveOwnVolumeRequest>,
    ) -> Result<Response<v1::RemoveOwnVolumeResponse>, Status> {
        let v1::RemoveOwnVolumeRequest { name, generation } = request.into_inner();
        let volume = RemoveVolume { name, generation };
        self.executor.volumes().remove(volume).await.map_err(status)?;
        Ok(Response::new(v1::RemoveOwnVolumeResponse {}))
    }
    async fn read_own_volume(
        &self,
        request: Request<Streaming<v1::ReadOwnVolumeRequest>>,
    ) -> Result<Response<Self::ReadOwnVolumeStream>, Status> {
        Ok(Response::new(volumes::read(Arc::clone(&self.executor), request.into_inner())))
    }
    async fn write_own_volume(
        &self,
        request: Request<Streaming<v1::WriteOwnVolumeRequest>>,
    ) -> Result<Response<Self::WriteOwnVolumeStream>, Status> {
        Ok(Response::new(volumes::write(Arc::clone(&self.executor), request.into_inner())))
    }
    async fn import_own_volume(
        &self,
        request: Request<Streaming<v1::ImportOwnVolumeRequest>>,
    ) -> Result<Response<Self::ImportOwnVolumeStream>, Status> {
        Ok(Response::new(volume_import::run(Arc::clone(&self.executor), request.into_inner())))
    }
    async fn measure_directories(
        &self,
        request: Request<v1::MeasureDirectoriesRequest>,
    ) -> Result<Response<v1::MeasureDirectoriesResponse>, Status> {
        volume_import::measure(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn connect_docker(
        &self,
        request: Request<Streaming<v1::ConnectDockerRequest>>,
    ) -> Result<Response<Self::ConnectDockerStream>, Status> {
        docker::connect(request.into_inner()).await.map(Response::new)
    }
    async fn digest_own_volume(
        &self,
        request: Request<v1::DigestOwnVolumeRequest>,
    ) -> Result<Response<v1::DigestOwnVolumeResponse>, Status> {
        volumes::digest(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn set_own_volume_aside(
        &self,
        request: Request<v1::SetOwnVolumeAsideRequest>,
    ) -> Result<Response<v1::SetOwnVolumeAsideResponse>, Status> {
        snapshots::set_aside(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn take_own_snapshots(
        &self,
        request: Request<Streaming<v1::TakeOwnSnapshotsRequest>>,
    ) -> Result<Response<Self::TakeOwnSnapshotsStream>, Status> {
        Ok(Response::new(snapshots::take(Arc::clone(&self.executor), request.into_inner())))
    }
    async fn list_own_snapshots(
        &self,
        request: Request<v1::ListOwnSnapshotsRequest>,
    ) -> Result<Response<v1::ListOwnSnapshotsResponse>, Status> {
        snapshots::list(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn compare_own_snapshots(
        &self,
        request: Request<v1::CompareOwnSnapshotsRequest>,
    ) -> Result<Response<v1::CompareOwnSnapshotsResponse>, Status> {
        snapshots::compare(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn offer_snapshot(
        &self,
        request: Request<v1::OfferSnapshotRequest>,
    ) -> Result<Response<v1::OfferSnapshotResponse>, Status> {
        self.layers()?.offer_snapshot(request.into_inner()).await.map(Response::new)
    }
    async fn fetch_snapshot(
        &self,
        request: Request<v1::FetchSnapshotRequest>,
    ) -> Result<Response<v1::FetchSnapshotResponse>, Status> {
        let (executor, dialer) = (self.executor.as_ref(), self.dialer.as_deref());
        standby_copy::fetch(executor, dialer, request.into_inner()).await.map(Response::new)
    }
    async fn restore_own_snapshot(
        &self,
        request: Request<v1::RestoreOwnSnapshotRequest>,
    ) -> Result<Response<v1::RestoreOwnSnapshotResponse>, Status> {
        snapshots::restore(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn remove_own_snapshots(
        &self,
        request: Request<v1::RemoveOwnSnapshotsRequest>,
    ) -> Result<Response<v1::RemoveOwnSnapshotsResponse>, Status> {
        snapshots::remove(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn save_volumes(
        &self,
        request: Request<v1::SaveVolumesRequest>,
    ) -> Result<Response<Self::SaveVolumesStream>, Status> {
        saved_volumes::save(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn save_cluster_backup(
        &self,
        request: Request<Streaming<v1::SaveClusterBackupRequest>>,
    ) -> Result<Response<v1::SaveClusterBackupResponse>, Status> {
        saved_volumes::put_backup(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn restore_saved_volume(
        &self,
        request: Request<v1::RestoreSavedVolumeRequest>,
    ) -> Result<Response<Self::RestoreSavedVolumeStream>, Status> {
        saved_volumes::restore(self.executor.as_ref(), request.into_inner()).map(Response::new)
    }
    async fn list_saved_volumes(
        &self,
        request: Request<v1::ListSavedVolumesRequest>,
    ) -> Result<Response<v1::ListSavedVolumesResponse>, Status> {
        saved_volumes::list(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn check_saved_volume(
        &self,
        request: Request<v1::CheckSavedVolumeRequest>,
    ) -> Result<Response<Self::CheckSavedVolumeStream>, Status> {
        saved_volumes::check(self.executor.as_ref(), request.into_inner()).map(Response::new)
    }
    async fn remove_saved_volumes(
        &self,
        request: Request<v1::RemoveSavedVolumesRequest>,
    ) -> Result<Response<v1::RemoveSavedVolumesResponse>, Status> {
        saved_volumes::remove(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
    async fn unlock_repository(
        &self,
        request: Request<v1::UnlockRepositoryRequest>,
    ) -> Result<Response<v1::UnlockRepositoryResponse>, Status> {
        saved_volumes::unlock(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn load_own_images(
        &self,
        request: Request<Streaming<v1::LoadOwnImagesRequest>>,
    ) -> Result<Response<v1::LoadOwnImagesResponse>, Status> {
        images::load(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn pull_own_image(
        &self,
        request: Request<v1::PullOwnImageRequest>,
    ) -> Result<Response<v1::PullOwnImageResponse>, Status> {
        images::pull(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn follow_pull(
        &self,
        request: Request<v1::PullOwnImageRequest>,
    ) -> Result<Response<Self::FollowPullStream>, Status> {
        Ok(Response::new(images::follow_pull(self.executor.as_ref(), request.into_inner())))
    }

    async fn remove_own_image(
        &self,
        request: Request<v1::RemoveOwnImageRequest>,
    ) -> Result<Response<v1::RemoveOwnImageResponse>, Status> {
        let v1::RemoveOwnImageRequest { image, force } = request.into_inner();
        let removed = self.executor.images().remove(image, force).await.map_err(status)?;
        Ok(Response::new(v1::RemoveOwnImageResponse { removed }))
    }

    async fn list_own_images(
        &self,
        _: Request<v1::ListOwnImagesRequest>,
    ) -> Result<Response<v1::ListOwnImagesResponse>, Status> {
        images::list(self.executor.as_ref()).await.map(Response::new)
    }

    async fn find_image(
        &self,
        request: Request<v1::FindImageRequest>,
    ) -> Result<Response<v1::FindImageResponse>, Status> {
        images::find(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn copy_image(
        &self,
        request: Request<v1::CopyImageRequest>,
    ) -> Result<Response<Self::CopyImageStream>, Status> {
        images::copy(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn offer_image(
        &self,
        request: Request<v1::OfferImageRequest>,
    ) -> Result<Response<v1::OfferImageResponse>, Status> {
        self.layers()?.offer_image(request.into_inner()).await.map(Response::new)
    }

    async fn offer_build_step(
        &self,
        request: Request<v1::OfferBuildStepRequest>,
    ) -> Result<Response<v1::OfferBuildStepResponse>, Status> {
        self.layers()?.offer_build_step(request.into_inner()).await.map(Response::new)
    }

    async fn check_login(
        &self,
        request: Request<v1::CheckLoginRequest>,
    ) -> Result<Response<v1::CheckLoginResponse>, Status> {
        images::check_login(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn search_images(
        &self,
        request: Request<v1::SearchImagesRequest>,
    ) -> Result<Response<v1::SearchImagesResponse>, Status> {
        images::search(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn tag_image(
        &self,
        request: Request<v1::TagImageRequest>,
    ) -> Result<Response<v1::TagImageResponse>, Status> {
        images::tag_image(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn commit_container(
        &self,
        request: Request<v1::CommitContainerRequest>,
    ) -> Result<Response<v1::CommitContainerResponse>, Status> {
        images::commit_container(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn get_image(
        &self,
        request: Request<v1::GetImageRequest>,
    ) -> Result<Response<v1::GetImageResponse>, Status> {
        images::get_image(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn prune_images(
        &self,
        request: Request<v1::PruneImagesRequest>,
    ) -> Result<Response<v1::PruneImagesResponse>, Status> {
        images::prune_images(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn get_disk_usage(
        &self,
        request: Request<v1::GetDiskUsageRequest>,
    ) -> Result<Response<v1::GetDiskUsageResponse>, Status> {
        images::get_disk_usage(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn save_images(
        &self,
        request: Request<v1::SaveImagesRequest>,
    ) -> Result<Response<Self::SaveImagesStream>, Status> {
        images::save_images(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }

    async fn push_image(
        &self,
        request: Request<v1::PushImageRequest>,
    ) -> Result<Response<Self::PushImageStream>, Status> {
        Ok(Response::new(images::push_image(self.executor.as_ref(), request.into_inner())))
    }

    async fn build_image(
        &self,
        request: Request<Streaming<v1::BuildImageRequest>>,
    ) -> Result<Response<Self::BuildImageStream>, Status> {
        build::build_image(self.executor.as_ref(), request.into_inner()).await.map(Response::new)
    }
}

fn task(id: &str) -> Result<TaskId, Status> {
    id.parse().map_err(|_| Status::invalid_argument("task_id: malformed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_errors_keep_their_ends() {
        let long = format!("RUN {}: exit code: 3", "ä".repeat(100_000));
        let short = status(ExecError::Fatal(long)).message().to_owned();
        assert!(short.starts_with("RUN ä") && short.ends_with("ä: exit code: 3"), "{short}");
        assert_eq!(short.chars().count(), 2002);
        assert_eq!(shortened("x".repeat(2000)), "x".repeat(2000));
    }
}
