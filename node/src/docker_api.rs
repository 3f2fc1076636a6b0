//! Docker's API: on the local sockets, and on the port for other nodes for admins with a certificate.

use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};

use anyhow::Context;
use swarm_gateway::Daemon;
use swarm_manager_server::call::access::calls_of;
use swarm_manager_server::{Calls, Peer, serve_connection};
use swarm_types::rights::Rights;
use swarm_types::time::Clock;
use swarm_worker_agent::task_containers::TaskContainers;
use tokio::io::DuplexStream;
use tokio::net::{TcpStream, UnixListener};
use tokio_rustls::server::TlsStream;

use crate::listen::bind_local;
use crate::settings::Settings;

/// Size of the buffer between a client's connection and the daemon's own services.
const PIPE_BYTES: usize = 64 << 10;

/// The server of Docker's API.
pub(crate) struct DockerApi {
    daemon: Arc<Daemon>,
    containers: Arc<TaskContainers>,
    /// The services of the local socket. Each call of a remote client is checked, see [`crate::api_router`].
    calls: Calls,
}

impl DockerApi {
    pub(crate) fn new(
        settings: &Settings,
        clock: Arc<dyn Clock>,
        calls: Calls,
        containers: Arc<TaskContainers>,
    ) -> anyhow::Result<DockerApi> {
        let seed = crate::entropy::seed().context("read random numbers")?;
        let own = calls_of(Peer::local(), calls.clone());
        let daemon = Arc::new(Daemon::at(settings.socket.clone(), own, seed, clock));
        Ok(DockerApi { daemon, containers, calls })
    }

    /// Returns the server for the local sockets of admins.
    pub(crate) fn local(&self) -> LocalDockerApi {
        LocalDockerApi { daemon: self.daemon.clone(), containers: self.containers.clone() }
    }

    /// Returns the server for the local socket of viewers, whose services are `calls`.
    pub(crate) fn for_viewers(&self, calls: Calls) -> LocalDockerApi {
        let daemon = Arc::new(self.reached_by(Peer::local(), calls).with_rights(Rights::viewer()));
        LocalDockerApi { daemon, ..self.local() }
    }

    /// Returns the server for a client whose requests become `calls` of `peer`.
    fn reached_by(&self, peer: Peer, calls: Calls) -> Daemon {
        let own = calls_of(peer.clone(), calls.clone());
        let rights = peer.identity.as_ref().map(|identity| identity.rights.clone()).unwrap_or_default();
        self.daemon.reached_by(own, move || connect(peer.clone(), calls.clone())).with_rights(rights)
    }
}

/// Opens an additional socket at a path where Docker's clients look for it. Its clients have the same rights as those of
/// the local socket.
pub(crate) fn open(path: &Path, group: &str) -> anyhow::Result<UnixListener> {
    // Opening it would take it away from a Docker daemon that runs on this machine.
    anyhow::ensure!(
        std::os::unix::net::UnixStream::connect(path).is_err(),
        "open the Docker API socket {}: another process is listening on it; choose another path with --docker-socket",
        path.display()
    );
    bind_local(path, group).with_context(|| format!("open the Docker API socket {}", path.display()))
}

/// Access to Docker's API for the port for other nodes, set at the end of the start.
#[derive(Clone, Default)]
pub(crate) struct RemoteDockerApi(Arc<OnceLock<Weak<DockerApi>>>);

impl RemoteDockerApi {
    pub(crate) fn set(&self, api: &Arc<DockerApi>) {
        // Each daemon has only one.
        let _same = self.0.set(Arc::downgrade(api));
    }

    /// Serves a client until it disconnects.
    pub(crate) async fn serve(&self, stream: TlsStream<TcpStream>, peer: Peer) {
        let Some(api) = self.0.get().and_then(Weak::upgrade) else {
            tracing::debug!(peer.addr = ?peer.remote, "Docker API client rejected: swarmd is still starting");
            return;
        };
        let daemon = api.reached_by(peer, api.calls.clone());
        drop(api);
        swarm_gateway::serve_connection(stream, Arc::new(daemon)).await;
    }
}

/// The server of Docker's API on a local socket.
#[derive(Clone)]
pub(crate) struct LocalDockerApi {
    daemon: Arc<Daemon>,
    containers: Arc<TaskContainers>,
}

impl LocalDockerApi {
    /// Returns the server for the client with this process id, whose services are `calls`.
    pub(crate) async fn for_client(&self, pid: Option<i32>, calls: Calls) -> Arc<Daemon> {
        let own = calls_of(Peer::local(), calls.clone());
        let daemon = self.daemon.reached_by(own, move || connect(Peer::local(), calls.clone()));
        let scoped = self.containers.with_node_scope().await;
        // The control groups of a container are named after its task.
        let groups = pid.filter(|_| !scoped.is_empty()).map(|pid| format!("/proc/{pid}/cgroup"));
        let groups = groups.and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default();
        Arc::new(daemon.with_node_scope(scoped.iter().any(|task| groups.contains(task.as_str()))))
    }
}

/// Opens an internal connection whose calls count as those of `peer`.
fn connect(peer: Peer, calls: Calls) -> DuplexStream {
    let (near, far) = tokio::io::duplex(PIPE_BYTES);
    // The task ends when the other end is closed.
    #[allow(clippy::disallowed_methods)]
    tokio::spawn(async move {
        if let Err(e) = serve_connection(far, peer, calls).await {
            tracing::debug!(error = %e, "Docker API client connection failed");
        }
    });
    near
}
