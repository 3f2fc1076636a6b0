//! The listeners of a node: the local socket, always open, and the port for other nodes. The port is open while the node
//! is a manager, and at times on a worker ([`crate::worker_port`]).
//!
//! Both answer gRPC, which uses HTTP/2, and Docker's API, which uses HTTP/1.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use nix::sys::socket::{Backlog, listen, setsockopt, sockopt};
use swarm_gateway::HasUnread;
use swarm_identity::handshake;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::call::author::calls_of_local_user;
use swarm_manager_server::raft::transport::raft_runtime;
use swarm_manager_server::{Calls, Peer, serve_connection};
use swarm_proto::callers::Caller;
use swarm_sys::error::chain;
use swarm_sys::essential;
use swarm_sys::file::remove_if_exists;
use swarm_sys::unix_socket;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::runtime::{Handle, Runtime};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use crate::api_router::ManagerCalls;
use crate::connection_limit::ConnectionLimit;
use crate::docker_api::{LocalDockerApi, RemoteDockerApi};
use crate::revocation::Client;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Most connections in the TLS handshake.
const MAX_HANDSHAKES: usize = 256;
/// While they are that many, others wait in the kernel's queue for this long after a client has shown a certificate. Thousands
/// of nodes would otherwise cancel each other's handshakes after an election.
const HANDSHAKE_PROGRESS: Duration = Duration::from_millis(500);
/// Most connections without a client certificate: they may only request to join.
const MAX_STRANGERS: usize = 64;
/// Time limit for such a connection: longer than a join waits for an election.
const STRANGERS_TIME: Duration = Duration::from_secs(30);
/// Pause after an error of `accept` (mostly too many open files).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Maximum segment size (MSS) of all connections to this port, in bytes. Packets of this size fit the smallest MTU that
/// IPv6 allows, also on a path that silently drops larger ones.
const SEGMENT: u32 = 1280 - 40 - 20;

/// Services that answer calls; may be exchanged while connections are open.
pub(crate) type SharedCalls = Arc<ArcSwap<Calls>>;

/// The listener on the port for other nodes.
pub(crate) struct ClusterListener {
    task: JoinHandle<()>,
    stop: CancellationToken,
}

impl ClusterListener {
    /// Opens the port at `addr`.
    pub(crate) async fn open(
        addr: &str,
        identity: Arc<TlsIdentity>,
        calls: SharedCalls,
        docker: RemoteDockerApi,
        manager: ManagerCalls,
    ) -> io::Result<ClusterListener> {
        let addr: SocketAddr = addr.parse().map_err(io::Error::other)?;
        let listener = TcpListener::bind(addr).await?;
        listen(&listener, Backlog::MAXALLOWABLE).map_err(io::Error::from)?;
        setsockopt(&listener, sockopt::TcpMaxSeg, &SEGMENT).map_err(io::Error::from)?;
        let stop = CancellationToken::new();
        // The task belongs to the `ClusterListener`, which waits for it.
        #[allow(clippy::disallowed_methods)]
        let task = tokio::spawn(essential::task(
            "the cluster port",
            serve_remote(listener, identity, calls, docker, manager, stop.clone()),
        ));
        Ok(ClusterListener { task, stop })
    }

    /// Closes the port and all connections to it.
    pub(crate) async fn close(self) {
        self.stop.cancel();
        // Cancelled only when the async runtime shuts down, which is no error.
        if let Err(e) = self.task.await
            && !e.is_cancelled()
        {
            tracing::error!(error = %e, "cluster port server failed");
        }
    }
}

/// Opens the local socket, for root and `group`.
pub(crate) fn bind_local(path: &Path, group: &str) -> io::Result<UnixListener> {
    if let Some(parent) = path.parent() {
        std::fs::create_dir_all(parent)?;
    }
    remove_if_exists(path)?;
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
    if let Ok(Some(group)) = nix::unistd::Group::from_name(group) {
        nix::unistd::chown(path, None, Some(group.gid))?;
    }
    Ok(listener)
}

/// Serves a local socket until `stop`.
pub(crate) async fn serve_local(
    listener: UnixListener,
    calls: SharedCalls,
    docker: LocalDockerApi,
    stop: CancellationToken,
) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    let calls = calls.load().as_ref().clone();
                    connections.spawn(local_connection(stream, calls, docker.clone()));
                }
                Err(e) => pause(&e).await,
            },
        }
    }
}

/// First letters of an HTTP/2 connection, `PRI * HTTP/2.0` (RFC 9113, section 3.4). No method of HTTP/1 begins with them.
const HTTP2: &[u8; 3] = b"PRI";

/// Serves a client of a local socket until it disconnects.
async fn local_connection(stream: UnixStream, calls: Calls, docker: LocalDockerApi) {
    let user = crate::local_user::name(&stream).await;
    let calls = calls_of_local_user(user, calls);
    let pid = stream.peer_cred().ok().and_then(|client| client.pid());
    let (mut from_client, to_client) = stream.into_split();
    let mut first = [0; HTTP2.len()];
    if from_client.read_exact(&mut first).await.is_err() {
        return;
    }
    let has_unread = (first != *HTTP2).then(|| unread_check(to_client.as_ref()));
    let stream = tokio::io::join(io::Cursor::new(first).chain(from_client), to_client);
    if let Some(has_unread) = has_unread {
        let docker = docker.for_client(pid, calls).await;
        // Boxed, because gRPC connections would reserve memory for it otherwise.
        Box::pin(swarm_gateway::serve_local_connection(stream, docker, has_unread)).await;
    } else if let Err(e) = serve_connection(stream, Peer::local(), calls).await {
        tracing::debug!(error = %e, "local connection failed");
    }
}

/// Returns the check for data that a client has not read. It reports none if the process has no file descriptor left.
fn unread_check(stream: &UnixStream) -> HasUnread {
    let socket = stream.as_fd().try_clone_to_owned().ok();
    Box::new(move || socket.as_ref().is_some_and(|socket| unix_socket::has_unread(socket.as_fd())))
}

/// Serves the port for other nodes until `stop`.
///
/// Connections without a verified certificate are limited in number and time: see [`ConnectionLimit`].
async fn serve_remote(
    listener: TcpListener,
    identity: Arc<TlsIdentity>,
    calls: SharedCalls,
    docker: RemoteDockerApi,
    manager: ManagerCalls,
    stop: CancellationToken,
) {
    let mut handshakes: ConnectionLimit<Option<(TlsStream<TcpStream>, Peer)>> =
        ConnectionLimit::new(MAX_HANDSHAKES);
    let mut strangers = ConnectionLimit::new(MAX_STRANGERS);
    let (mut connections, mut queues_until) = (JoinSet::new(), Instant::now());
    loop {
        let queues = handshakes.is_full() && Instant::now() < queues_until;
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep_until(queues_until), if queues => {}
            Some(_) = connections.join_next() => {}
            Some(_) = strangers.next() => {}
            Some(known) = handshakes.next() => {
                // The handshake failed, or was cancelled because there were too many.
                let Ok(Some((stream, peer))) = known else { continue };
                let calls = calls.load().as_ref().clone();
                if matches!(peer.caller, Caller::Worker | Caller::Manager) {
                    queues_until = Instant::now() + HANDSHAKE_PROGRESS;
                }
                if peer.caller == Caller::Anyone {
                    strangers.push(short_connection(stream, peer, calls));
                } else if peer.caller == Caller::Expired {
                    connections.spawn(short_connection(stream, peer, calls));
                } else if peer.caller == Caller::Admin && !handshake::speaks_http2(&stream) {
                    let client = Client::of(&stream, &peer, &identity, &manager);
                    let docker = docker.clone();
                    connections.spawn(client.serve_while_valid(async move { docker.serve(stream, peer).await }));
                } else if peer.caller == Caller::Manager && handshake::is_for_raft(&stream) {
                    let client = Client::of(&stream, &peer, &identity, &manager);
                    let serve = client.serve_while_valid(moved_connection(stream, peer, calls));
                    connections.spawn_on(serve, &raft_runtime());
                } else if peer.caller == Caller::Worker && manager.members().is_some_and(|members| members.is_large()) {
                    let client = Client::of(&stream, &peer, &identity, &manager);
                    let serve = client.serve_while_valid(moved_connection(stream, peer, calls));
                    connections.spawn_on(serve, &worker_runtime());
                } else {
                    let client = Client::of(&stream, &peer, &identity, &manager);
                    connections.spawn(client.serve_while_valid(connection(stream, peer, calls)));
                }
            }
            accepted = listener.accept(), if !queues => match accepted {
                Ok((stream, addr)) => handshakes.push(greet(stream, addr, identity.clone())),
                Err(e) => pause(&e).await,
            },
        }
    }
}

/// Returns the runtime for the workers of a large cluster, or the current one if no thread can be started. On the runtime of
/// the API, the call of a user would wait behind those of thousands of nodes.
fn worker_runtime() -> Handle {
    static RUNTIME: OnceLock<anyhow::Result<Runtime>> = OnceLock::new();
    let runtime = RUNTIME.get_or_init(|| crate::run::runtime("swarmd-workers"));
    runtime.as_ref().map_or_else(|_| Handle::current(), |runtime| runtime.handle().clone())
}

/// Performs the TLS handshake and returns the identity of the client.
async fn greet(
    stream: TcpStream,
    addr: SocketAddr,
    identity: Arc<TlsIdentity>,
) -> Option<(TlsStream<TcpStream>, Peer)> {
    if let Err(e) = stream.set_nodelay(true) {
        tracing::debug!(error = %e, "connection was closed before the TLS handshake");
        return None;
    }
    let stream = match handshake::accept(stream, &identity, HANDSHAKE_TIMEOUT).await {
        Ok(stream) => stream,
        Err(e) => {
            tracing::debug!(peer.addr = %addr, error = %chain(&e), "connection refused");
            return None;
        }
    };
    match handshake::client_of(&stream) {
        Ok(peer) => Some((stream, Peer::remote(addr, peer, identity.now()))),
        Err(e) => {
            tracing::warn!(peer.addr = %addr, error = %e, "connection refused: client certificate cannot be read");
            None
        }
    }
}

async fn connection(stream: TlsStream<TcpStream>, peer: Peer, calls: Calls) {
    let addr = peer.remote;
    if let Err(e) = serve_connection(stream, peer, calls).await {
        tracing::debug!(peer.addr = ?addr, error = %e, "connection broke");
    }
}

/// Serves a connection that another runtime has accepted. The events of a socket come from the runtime at which it was
/// registered, so a copy of it is registered at this one.
async fn moved_connection(mut stream: TlsStream<TcpStream>, peer: Peer, calls: Calls) {
    let socket = stream.get_mut().0;
    match socket.as_fd().try_clone_to_owned().and_then(|copy| TcpStream::from_std(copy.into())) {
        Ok(copy) => *socket = copy,
        Err(e) => tracing::debug!(error = %e, "socket remains on the API runtime"),
    }
    connection(stream, peer, calls).await;
}

/// Serves a client that requests a certificate: it connects again once it has one.
async fn short_connection(stream: TlsStream<TcpStream>, peer: Peer, calls: Calls) {
    if tokio::time::timeout(STRANGERS_TIME, connection(stream, peer, calls)).await.is_err() {
        tracing::debug!("connection without a valid certificate timed out");
    }
}

pub(crate) async fn pause(error: &io::Error) {
    tracing::warn!(error = %error, "cannot accept connection, will retry");
    tokio::time::sleep(ACCEPT_PAUSE).await;
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use nix::unistd::Group;

    use super::*;

    #[tokio::test]
    #[ignore = "needs root"]
    async fn the_local_socket_is_for_root_and_its_group() {
        // Only root can give a file to a group of which it is not a member.
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let daemon = Group::from_name("daemon").unwrap().expect("every Linux has it").gid.as_raw();
        for (group, gid) in [("daemon", daemon), ("no-such-group", nix::unistd::getegid().as_raw())] {
            let _socket = bind_local(&path, group).unwrap();
            let found = std::fs::metadata(&path).unwrap();
            assert_eq!((found.uid(), found.gid(), found.mode() & 0o777), (0, gid, 0o660), "{group}");
        }
    }
}
