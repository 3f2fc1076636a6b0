//! [`ClusterImages`]: finds the sources of images with the leader, connects to them, and fetches registry logins.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_proto::v1;
use swarm_types::id::SessionId;
use swarm_worker_executor::layer::LayerReader;
use swarm_worker_executor::{ArchiveStream, ExecError, OtherNodes, RegistryAuth};
use tokio::time::timeout;
use tonic::transport::Channel;
use v1::dispatcher_client::DispatcherClient;

use crate::commands::{bulk, bytes};
use crate::dial::Dialer;
use crate::layer_client::LayerClient;

/// Timeout for an image: transfers to other nodes may come first, and each may take long.
const PATIENCE: Duration = Duration::from_secs(300);
/// Timeout for data that the manager has in memory.
const MEMORY_PATIENCE: Duration = Duration::from_secs(5);
/// Timeout for a source: the leader calls other nodes first.
const SOURCE_PATIENCE: Duration = Duration::from_secs(15);

/// A session, with the address of its manager and its own connection.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) session: SessionId,
    pub(crate) addr: String,
    pub(crate) client: DispatcherClient<Channel>,
}

/// Client of the manager that this node has a session with.
pub(crate) struct ClusterImages {
    dialer: Arc<dyn Dialer>,
    session: Mutex<Option<Link>>,
}

impl ClusterImages {
    pub(crate) fn new(dialer: Arc<dyn Dialer>) -> Self {
        ClusterImages { dialer, session: Mutex::default() }
    }

    /// Sets the current session.
    pub(crate) fn set_session(&self, session: Option<Link>) {
        *self.session.lock().unwrap_or_else(PoisonError::into_inner) = session;
    }

    fn link(&self) -> Result<Link, ExecError> {
        let link = self.session.lock().unwrap_or_else(PoisonError::into_inner).clone();
        link.ok_or_else(|| ExecError::Temporary("no manager is reachable from this node".into()))
    }

    async fn dial(&self) -> Result<(SessionId, DispatcherClient<Channel>), ExecError> {
        let Link { session, addr, .. } = self.link()?;
        Ok((session, bulk(Arc::clone(&self.dialer), addr).await?))
    }
}

impl OtherNodes for ClusterImages {
    fn find_source(
        &self,
        request: v1::FindImageSourceRequest,
    ) -> BoxFuture<'_, Result<v1::FindImageSourceResponse, ExecError>> {
        Box::pin(async move {
            let Link { session, mut client, .. } = self.link()?;
            let request = v1::FindImageSourceRequest { session_id: session.to_string(), ..request };
            match timeout(SOURCE_PATIENCE, client.find_image_source(request)).await {
                Ok(Ok(answer)) => Ok(answer.into_inner()),
                Ok(Err(status)) => Err(ExecError::Temporary(status.message().to_owned())),
                Err(_) => Err(ExecError::Temporary("the manager is not responding".into())),
            }
        })
    }

    fn find_build_step(&self, step: String) -> BoxFuture<'_, Result<v1::FindBuildStepResponse, ExecError>> {
        Box::pin(async move {
            let Link { session, mut client, .. } = self.link()?;
            let request = v1::FindBuildStepRequest { session_id: session.to_string(), step };
            match timeout(SOURCE_PATIENCE, client.find_build_step(request)).await {
                Ok(Ok(answer)) => Ok(answer.into_inner()),
                Ok(Err(status)) => Err(ExecError::Temporary(status.message().to_owned())),
                Err(_) => Err(ExecError::Temporary("the manager is not responding".into())),
            }
        })
    }

    fn connect(&self, source: v1::SourceNode) -> BoxFuture<'_, Result<Box<dyn LayerReader>, ExecError>> {
        Box::pin(async move {
            let client: Box<dyn LayerReader> = Box::new(LayerClient::connect(&*self.dialer, source).await?);
            Ok(client)
        })
    }

    fn fetch_image(&self, image: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
        Box::pin(async move {
            let (session, mut manager) = self.dial().await?;
            let request = v1::FetchImageRequest { session_id: session.to_string(), image };
            match timeout(PATIENCE, manager.fetch_image(request)).await {
                Ok(Ok(chunks)) => Ok(bytes(chunks.into_inner())),
                Ok(Err(status)) => Err(ExecError::Temporary(status.message().to_owned())),
                Err(_) => Err(ExecError::Temporary("the other nodes are busy sending images".into())),
            }
        })
    }

    fn registry_login(&self, image: String) -> BoxFuture<'_, Result<Option<RegistryAuth>, ExecError>> {
        Box::pin(async move {
            let (session, mut manager) = self.dial().await?;
            let request = v1::GetRegistryLoginRequest { session_id: session.to_string(), image };
            let login = |v1::RegistryAuth { username, password }| RegistryAuth { username, password };
            match timeout(MEMORY_PATIENCE, manager.get_registry_login(request)).await {
                Ok(Ok(answer)) => Ok(answer.into_inner().auth.map(login)),
                Ok(Err(status)) => Err(ExecError::Temporary(status.message().to_owned())),
                Err(_) => Err(ExecError::Temporary("the manager is not responding".into())),
            }
        })
    }

    fn service_images(&self) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
        Box::pin(async move {
            let (session, mut manager) = self.dial().await?;
            let request = v1::ListServiceImagesRequest { session_id: session.to_string() };
            match timeout(MEMORY_PATIENCE, manager.list_service_images(request)).await {
                Ok(Ok(answer)) => Ok(answer.into_inner().images),
                Ok(Err(status)) => Err(ExecError::Temporary(status.message().to_owned())),
                Err(_) => Err(ExecError::Temporary("the manager is not responding".into())),
            }
        })
    }
}
