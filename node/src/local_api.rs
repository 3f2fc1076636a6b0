//! The local API of a daemon: init, join, leave, info, backups, networks of the machine's own containers.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use swarm_proto::{CHUNK_BYTES, v1};
use swarm_types::cluster::backup_file;
use swarm_types::network::NetworkConfig;
use swarm_types::volume::backup::BackupTarget;
use swarm_worker_executor::saved_volume::Repository;
use swarm_worker_executor::{Connect, ExecError};
use tonic::{Request, Response, Status, Streaming};

use crate::node::{Node, restoring};

/// Implements [`v1::local_node_server::LocalNode`].
pub(crate) struct LocalApi(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl v1::local_node_server::LocalNode for LocalApi {
    async fn info(&self, _: Request<v1::InfoRequest>) -> Result<Response<v1::InfoResponse>, Status> {
        Ok(Response::new(self.0.info().await))
    }

    async fn init(&self, request: Request<v1::InitRequest>) -> Result<Response<v1::InitResponse>, Status> {
        let node = self.0.clone();
        finish(async move { node.init(request.into_inner()).await }).await
    }

    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinResponse>, Status> {
        let node = self.0.clone();
        finish(async move { node.join(request.into_inner()).await }).await
    }

    async fn leave(&self, request: Request<v1::LeaveRequest>) -> Result<Response<v1::LeaveResponse>, Status> {
        let node = self.0.clone();
        finish(async move { node.leave(request.into_inner()).await }).await
    }

    async fn unlock(
        &self,
        request: Request<v1::UnlockRequest>,
    ) -> Result<Response<v1::UnlockResponse>, Status> {
        let node = self.0.clone();
        let unlock = Box::pin(async move { node.unlock(&request.into_inner().unlock_key).await });
        finish(async move { unlock.await.map(|()| v1::UnlockResponse {}) }).await
    }

    async fn list_own_images(
        &self,
        _: Request<v1::ListOwnImagesRequest>,
    ) -> Result<Response<v1::ListOwnImagesResponse>, Status> {
        let images = self.0.executor().images().list().await.map_err(refused)?;
        let hostname = self.0.hostname().to_owned();
        let images = images.iter().map(Into::into).collect();
        Ok(Response::new(v1::ListOwnImagesResponse { hostname, images }))
    }

    async fn connect_container(
        &self,
        request: Request<v1::ConnectContainerRequest>,
    ) -> Result<Response<v1::ConnectContainerResponse>, Status> {
        let v1::ConnectContainerRequest { network, name, namespace, addrs, aliases } = request.into_inner();
        let addrs = addrs.iter().map(|addr| addr.parse()).collect::<Result<_, _>>();
        let addrs = addrs.map_err(|e| Status::invalid_argument(format!("addrs: {e}")))?;
        let container = Connect { network, name, namespace: namespace.into(), addrs, aliases };
        // Cancelled if the caller disconnects: the caller could not learn that the container is connected.
        let connected = self.0.networks().await?.connect(container).await.map_err(refused)?;
        Ok(Response::new(v1::ConnectContainerResponse {
            id: connected.id.to_string(),
            network_id: connected.network.to_string(),
            addrs: connected.addrs.iter().map(ToString::to_string).collect(),
            device: connected.device,
            resolvers: connected.resolvers.iter().map(ToString::to_string).collect(),
        }))
    }

    async fn disconnect_container(
        &self,
        request: Request<v1::DisconnectContainerRequest>,
    ) -> Result<Response<v1::DisconnectContainerResponse>, Status> {
        let v1::DisconnectContainerRequest { network, container } = request.into_inner();
        let networks = self.0.networks().await?;
        networks.disconnect(network, container).await.map_err(refused)?;
        Ok(Response::new(v1::DisconnectContainerResponse {}))
    }

    async fn put_network_config(
        &self,
        request: Request<v1::PutNetworkConfigRequest>,
    ) -> Result<Response<v1::PutNetworkConfigResponse>, Status> {
        let v1::PutNetworkConfigRequest { name, config } = request.into_inner();
        let config = config.ok_or_else(|| Status::invalid_argument("config: missing"))?;
        let config = NetworkConfig::try_from(config).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let valid = swarm_types::valid::network_config(&name, &config);
        valid.map_err(|e| Status::invalid_argument(e.to_string()))?;
        self.0.executor().networks().configure(name, Some(config)).await.map_err(refused)?;
        Ok(Response::new(v1::PutNetworkConfigResponse {}))
    }

    async fn remove_network_config(
        &self,
        request: Request<v1::RemoveNetworkConfigRequest>,
    ) -> Result<Response<v1::RemoveNetworkConfigResponse>, Status> {
        let name = request.into_inner().name;
        self.0.executor().networks().configure(name, None).await.map_err(refused)?;
        Ok(Response::new(v1::RemoveNetworkConfigResponse {}))
    }

    async fn list_backups(
        &self,
        _: Request<v1::ListBackupsRequest>,
    ) -> Result<Response<v1::ListBackupsResponse>, Status> {
        self.0.backups().map(|backups| Response::new(v1::ListBackupsResponse { backups }))
    }

    type FetchBackupStream = BoxStream<'static, Result<v1::FetchBackupResponse, Status>>;
    async fn fetch_backup(
        &self,
        request: Request<v1::FetchBackupRequest>,
    ) -> Result<Response<Self::FetchBackupStream>, Status> {
        let v1::FetchBackupRequest { url, login } = request.into_inner();
        let (place, name) = backup_file::split(&url);
        let place = BackupTarget::read_url(place).map_err(Status::invalid_argument)?;
        let repository = Repository { url: place.clone(), login, password: String::new() };
        let saved = self.0.executor().volumes().saved();
        let file = saved.fetch_backup(repository, name.map(str::to_owned)).await.map_err(refused)?;
        let url = format!("{place}/{}/{}", backup_file::FOLDER, file.name);
        let mut parts = vec![v1::FetchBackupResponse { url, ..Default::default() }];
        let part = |part: &[u8]| v1::FetchBackupResponse { data: part.to_vec().into(), ..Default::default() };
        parts.extend(file.data.chunks(CHUNK_BYTES).map(part));
        Ok(Response::new(stream::iter(parts.into_iter().map(Ok)).boxed()))
    }

    async fn restore(
        &self,
        request: Request<Streaming<v1::RestoreRequest>>,
    ) -> Result<Response<v1::RestoreResponse>, Status> {
        let (start, file) = restoring::receive(request.into_inner()).await?;
        let node = self.0.clone();
        finish(async move { node.restore(start, file).await }).await
    }

    async fn follow_managers(
        &self,
        request: Request<v1::FollowManagersRequest>,
    ) -> Result<Response<v1::FollowManagersResponse>, Status> {
        self.0.follow_managers(request.into_inner());
        Ok(Response::new(v1::FollowManagersResponse {}))
    }
}

/// Converts the error of an operation on this machine.
fn refused(error: ExecError) -> Status {
    match error.is_temporary() {
        true => Status::unavailable(error.to_string()),
        false => Status::failed_precondition(error.to_string()),
    }
}

/// Runs a command to its end even if the caller disconnects: no command may stop halfway.
async fn finish<T: Send + 'static>(
    command: impl Future<Output = Result<T, Status>> + Send + 'static,
) -> Result<Response<T>, Status> {
    // Not owned by the caller's connection on purpose.
    #[allow(clippy::disallowed_methods)]
    let running = tokio::spawn(command);
    running.await.map_err(|e| Status::internal(format!("the command failed: {e}")))?.map(Response::new)
}
