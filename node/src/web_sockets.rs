//! The two sockets of the web interface's container. They grant nothing without a login, and do not depend on the host's firewall.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use swarm_manager_server::{Calls, Peer, serve_connection};
use swarm_sys::file::remove_if_exists;
use swarm_types::web::{API_SOCKET, LOGIN_SOCKET};
use swarm_worker_runtime::executor::web_sockets;
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::task::JoinSet;

use crate::api_router::{ApiRouter, ManagerCalls};

/// Most connections at a time. Further ones wait, so that the container cannot use up the daemon's files.
const MOST_CONNECTIONS: usize = 4096;

/// Opens the sockets beside the daemon's `own`, and serves them. The node runs without them if that fails.
pub(crate) fn open(own: &Path, manager: ManagerCalls, parts: &mut JoinSet<()>) {
    let directory = web_sockets(own);
    match bind(&directory) {
        Ok(listeners) => drop(parts.spawn(serve(listeners, manager))),
        Err(e) => {
            tracing::warn!(path = %directory.display(), error = %e, "cannot open the sockets of the web interface");
        }
    }
}

/// The directory stays when the daemon stops, because the container has mounted it. Its parent keeps the host's users out.
fn bind(directory: &Path) -> io::Result<[UnixListener; 2]> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    let bind = |name| {
        let path = directory.join(name);
        remove_if_exists(&path)?;
        let listener = UnixListener::bind(&path)?;
        fs::set_permissions(&path, Permissions::from_mode(0o666)).map(|()| listener)
    };
    Ok([bind(LOGIN_SOCKET)?, bind(API_SOCKET)?])
}

async fn serve([login, api]: [UnixListener; 2], manager: ManagerCalls) {
    let calls = swarm_manager_server::call::serve::calls(ApiRouter { local: None, manager: manager.clone() });
    let mut connections = JoinSet::new();
    loop {
        let has_room = connections.len() < MOST_CONNECTIONS;
        let accepted = tokio::select! {
            Some(_) = connections.join_next() => continue,
            accepted = login.accept(), if has_room => {
                accepted.map(|(stream, _)| connections.spawn(serve_logins(stream, calls.clone())))
            }
            accepted = api.accept(), if has_room => {
                accepted.map(|(stream, _)| connections.spawn(relay(stream, manager.clone())))
            }
        };
        if let Err(e) = accepted {
            crate::listen::pause(&e).await;
        }
    }
}

async fn serve_logins(stream: UnixStream, calls: Calls) {
    if let Err(e) = serve_connection(stream, Peer::web_server(), calls).await {
        tracing::debug!(error = %e, "connection of the web interface failed");
    }
}

/// Passes a connection on to this manager's port, which checks its certificate like any other.
async fn relay(mut stream: UnixStream, manager: ManagerCalls) {
    let Some(addr) = manager.listen_addr() else { return };
    let relayed = async {
        let mut port = TcpStream::connect(addr).await?;
        port.set_nodelay(true)?;
        tokio::io::copy_bidirectional(&mut stream, &mut port).await
    };
    if let Err(e) = relayed.await {
        tracing::debug!(error = %e, "connection of the web interface failed");
    }
}
