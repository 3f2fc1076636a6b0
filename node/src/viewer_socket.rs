//! A second local socket, whose clients have the rights of a viewer: for services that read the cluster, such as Traefik.

use std::sync::Arc;

use arc_swap::ArcSwap;
use swarm_manager_server::Calls;
use swarm_manager_server::call::user_rights;
use swarm_sys::file::remove_if_exists;
use swarm_worker_runtime::executor::viewer_socket;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::docker_api::DockerApi;
use crate::listen::{bind_local, serve_local};
use crate::settings::Settings;

/// Opens the socket, and serves it with the part of `calls` that a viewer may use. The node runs without it if it cannot be
/// opened: a container that mounted the path before the upgrade may have left a directory there.
pub(crate) fn open(
    settings: &Settings,
    calls: Calls,
    docker: &DockerApi,
    parts: &mut JoinSet<()>,
    stop: CancellationToken,
) {
    let path = viewer_socket(&settings.socket);
    match bind_local(&path, &settings.socket_group) {
        Ok(listener) => {
            let calls = user_rights::as_viewer(calls);
            let daemon = docker.for_viewers(calls.clone());
            parts.spawn(serve_local(listener, Arc::new(ArcSwap::from_pointee(calls)), daemon, stop));
        }
        Err(e) => {
            tracing::warn!(path = %path.display(), error = %e, "cannot open the viewer socket")
        }
    }
}

/// Removes the socket's file.
pub(crate) fn remove(settings: &Settings) {
    if let Err(e) = remove_if_exists(&viewer_socket(&settings.socket)) {
        tracing::debug!(error = %e, "cannot remove the viewer socket");
    }
}
