//! API for containers that users start on this machine: `docker run`, over the local socket.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use swarm_proto::convert::Malformed;
use swarm_proto::v1;
use swarm_types::container::user_namespace::Userns;
use swarm_types::time::Timestamp;
use swarm_worker_agent::event_log::{Event, Subject};
use swarm_worker_agent::standalone::{Container, StandaloneContainers, Until, restart_in};
use swarm_worker_executor::image::ImageEvent;
use tokio::sync::broadcast::{self, error::RecvError};
use tonic::{Request, Response, Status};

use crate::node::Node;

/// Implements [`v1::standalone_server::Standalone`].
pub(crate) struct StandaloneApi {
    pub(crate) containers: StandaloneContainers,
    pub(crate) node: Arc<Node>,
}

fn malformed(error: Malformed) -> Status {
    Status::invalid_argument(error.to_string())
}

fn event_out(event: Event) -> v1::ContainerEvent {
    let out = v1::ContainerEvent { at_ms: event.at.0, action: event.action.to_owned(), ..Default::default() };
    match event.subject {
        Subject::Container(container) => v1::ContainerEvent { container: Some((&*container).into()), ..out },
        Subject::Signal(container, signal) => {
            v1::ContainerEvent { container: Some((&*container).into()), signal, ..out }
        }
        Subject::Network { network, container_id } => v1::ContainerEvent {
            network_id: network.id.to_string(),
            network_name: network.spec.annotations.name.clone(),
            network_driver: network.spec.driver.as_str().to_owned(),
            network_container_id: container_id,
            ..out
        },
        Subject::Image(ImageEvent { image, name, .. }) => {
            v1::ContainerEvent { image_id: image, image_name: name, ..out }
        }
    }
}

#[tonic::async_trait]
impl v1::standalone_server::Standalone for StandaloneApi {
    type WaitContainerStream = Pin<Box<dyn Stream<Item = Result<v1::WaitContainerResponse, Status>> + Send>>;
    type WatchContainersStream = Pin<Box<dyn Stream<Item = Result<v1::ContainerEvent, Status>> + Send>>;

    async fn create_container(
        &self,
        request: Request<v1::CreateContainerRequest>,
    ) -> Result<Response<v1::CreateContainerResponse>, Status> {
        let v1::CreateContainerRequest { container } = request.into_inner();
        let container = container.ok_or_else(|| Status::invalid_argument("container: missing"))?;
        let mut container = Container::try_from(container).map_err(malformed)?;
        let userns = &mut Arc::make_mut(&mut container.task.spec).container.privileges.userns;
        if *userns == Userns::Unset {
            *userns = Userns::of_setting(self.node.has_user_namespaces());
        }
        let mut warnings = self.containers.unsupported(&container);
        warnings.extend(self.containers.closed_ports(&container).await);
        let container_id = self.containers.create(container).await?;
        Ok(Response::new(v1::CreateContainerResponse { container_id, warnings }))
    }

    async fn list_containers(
        &self,
        request: Request<v1::ListContainersRequest>,
    ) -> Result<Response<v1::ListContainersResponse>, Status> {
        let containers = self.containers.list().await.iter().map(Into::into).collect();
        let tasks = match request.get_ref().without_tasks {
            true => Vec::new(),
            false => self.node.tasks().await.iter().map(|task| task.as_ref().into()).collect(),
        };
        Ok(Response::new(v1::ListContainersResponse { containers, tasks }))
    }

    async fn start_container(
        &self,
        request: Request<v1::StartContainerRequest>,
    ) -> Result<Response<v1::StartContainerResponse>, Status> {
        let v1::StartContainerRequest { container_id, is_restart } = request.into_inner();
        let started = self.containers.start(&container_id).await?;
        if is_restart {
            self.containers.send_restart(&container_id);
        }
        Ok(Response::new(v1::StartContainerResponse { unchanged: !started }))
    }

    async fn stop_container(
        &self,
        request: Request<v1::StopContainerRequest>,
    ) -> Result<Response<v1::StopContainerResponse>, Status> {
        let v1::StopContainerRequest { container_id, grace_ms, signal } = request.into_inner();
        let signal = i32::try_from(signal).ok().filter(|signal| *signal > 0);
        let grace = grace_ms.map(Duration::from_millis);
        let stopped = self.containers.stop(&container_id, signal, grace).await?;
        Ok(Response::new(v1::StopContainerResponse { unchanged: !stopped }))
    }

    async fn signal_container(
        &self,
        request: Request<v1::SignalContainerRequest>,
    ) -> Result<Response<v1::SignalContainerResponse>, Status> {
        let v1::SignalContainerRequest { container_id, signal } = request.into_inner();
        let signal = i32::try_from(signal)
            .map_err(|_| Status::invalid_argument(format!("invalid signal: {signal}")))?;
        self.containers.signal(&container_id, signal).await?;
        Ok(Response::new(v1::SignalContainerResponse {}))
    }

    async fn pause_container(
        &self,
        request: Request<v1::PauseContainerRequest>,
    ) -> Result<Response<v1::PauseContainerResponse>, Status> {
        let v1::PauseContainerRequest { container_id, paused } = request.into_inner();
        self.containers.pause(&container_id, paused).await?;
        Ok(Response::new(v1::PauseContainerResponse {}))
    }

    async fn change_container(
        &self,
        request: Request<v1::ChangeContainerRequest>,
    ) -> Result<Response<v1::ChangeContainerResponse>, Status> {
        let request = request.into_inner();
        let restart = request.restart.map(|_| restart_in(request.restart(), request.max_restarts));
        let name = Some(request.name).filter(|name| !name.is_empty());
        if name.is_some() || restart.is_some() {
            self.containers.change(&request.container_id, name, restart).await?;
        }
        if request.way_out {
            self.containers.give_way_out(&request.container_id).await?;
        }
        if request.limits.is_some() || request.settings.is_some() {
            let limits = request.limits.map(Into::into).unwrap_or_default();
            let settings = request.settings.unwrap_or_default().try_into().map_err(malformed)?;
            self.containers.limit(&request.container_id, limits, &settings).await?;
        }
        if !request.leave.is_empty() {
            let network =
                request.leave.parse().map_err(|e| Status::invalid_argument(format!("leave: {e}")))?;
            self.containers.leave(&request.container_id, network).await?;
        }
        if let Some(place) = request.join {
            let place = place.try_into().map_err(malformed)?;
            self.containers.join(&request.container_id, place).await?;
        }
        if !request.links.is_empty() {
            let links = request.links.into_iter().map(Into::into).collect();
            self.containers.link(&request.container_id, links).await?;
        }
        if !request.unlink.is_empty() {
            self.containers.unlink(&request.container_id, &request.unlink).await?;
        }
        Ok(Response::new(v1::ChangeContainerResponse {}))
    }

    async fn remove_container(
        &self,
        request: Request<v1::RemoveContainerRequest>,
    ) -> Result<Response<v1::RemoveContainerResponse>, Status> {
        let v1::RemoveContainerRequest { container_id, force, volumes } = request.into_inner();
        self.containers.remove(&container_id, force, volumes).await?;
        Ok(Response::new(v1::RemoveContainerResponse {}))
    }

    async fn create_network(
        &self,
        request: Request<v1::CreateNetworkRequest>,
    ) -> Result<Response<v1::CreateNetworkResponse>, Status> {
        let spec = request.into_inner().spec.unwrap_or_default().try_into().map_err(malformed)?;
        let network_id = self.containers.create_network(spec).await?.to_string();
        Ok(Response::new(v1::CreateNetworkResponse { network_id, warnings: Vec::new() }))
    }

    async fn list_networks(
        &self,
        _: Request<v1::ListNetworksRequest>,
    ) -> Result<Response<v1::ListNetworksResponse>, Status> {
        let networks = self.containers.networks();
        let networks = networks.values().map(|network| network.as_ref().into()).collect();
        Ok(Response::new(v1::ListNetworksResponse { networks }))
    }

    async fn remove_network(
        &self,
        request: Request<v1::RemoveNetworkRequest>,
    ) -> Result<Response<v1::RemoveNetworkResponse>, Status> {
        let network_id = request.into_inner().reference;
        let network = network_id.parse().map_err(|e| Status::invalid_argument(format!("reference: {e}")))?;
        self.containers.remove_network(network).await?;
        Ok(Response::new(v1::RemoveNetworkResponse { network_id }))
    }

    async fn create_volume(
        &self,
        request: Request<v1::CreateVolumeRequest>,
    ) -> Result<Response<v1::CreateVolumeResponse>, Status> {
        let spec = request.into_inner().spec.unwrap_or_default().try_into().map_err(malformed)?;
        let volume_id = self.containers.create_volume(spec)?;
        Ok(Response::new(v1::CreateVolumeResponse { volume_id }))
    }

    async fn wait_container(
        &self,
        request: Request<v1::WaitContainerRequest>,
    ) -> Result<Response<Self::WaitContainerStream>, Status> {
        use v1::wait_container_request::Until as Wire;

        let request = request.into_inner();
        let until = match request.until() {
            Wire::NotRunning => Until::NotRunning,
            Wire::NextExit => Until::NextExit,
            Wire::Removed => Until::Removed,
        };
        let ended = self.containers.wait(&request.container_id, until).await?;
        let last = async move {
            let ended = ended.await;
            Ok(v1::WaitContainerResponse { ended: true, exit_code: ended.exit_code, error: ended.error })
        };
        let waits = stream::iter([Ok(v1::WaitContainerResponse::default())]);
        Ok(Response::new(waits.chain(stream::once(last)).boxed()))
    }

    async fn watch_containers(
        &self,
        request: Request<v1::WatchContainersRequest>,
    ) -> Result<Response<Self::WatchContainersStream>, Status> {
        let next = |mut events: broadcast::Receiver<Event>| async move {
            loop {
                match events.recv().await {
                    Ok(event) => return Some((Ok(event_out(event)), events)),
                    // A client that reads too slowly misses some events.
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return None,
                }
            }
        };
        let v1::WatchContainersRequest { since_ms, only_past } = request.into_inner();
        if since_ms == 0 {
            return Ok(Response::new(stream::unfold(self.containers.events().subscribe(), next).boxed()));
        }
        let (past, events) = self.containers.events().since(Timestamp(since_ms));
        let past = past.into_iter().map(|event| Ok(event_out(event)));
        if only_past {
            return Ok(Response::new(stream::iter(past).boxed()));
        }
        let past = past.chain([Ok(v1::ContainerEvent::default())]);
        Ok(Response::new(stream::iter(past).chain(stream::unfold(events, next)).boxed()))
    }
}
