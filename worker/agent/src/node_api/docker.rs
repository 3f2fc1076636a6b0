//! Connects an admin to the Docker daemon on this host, for `swarmctl adopt`.

use std::path::Path;

use futures::{StreamExt, stream};
use swarm_proto::v1;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio_util::io::ReaderStream;
use tonic::{Status, Streaming};

use super::Answers;

/// File name of Docker's socket. The call reaches no other service of the host.
const SOCKET: &str = "docker.sock";

/// Answers `NodeApi.ConnectDocker`. The connection ends with either side's stream.
pub(super) async fn connect(
    mut requests: Streaming<v1::ConnectDockerRequest>,
) -> Result<Answers<v1::ConnectDockerResponse>, Status> {
    let v1::ConnectDockerRequest { socket, only_if_running, .. } =
        requests.message().await?.unwrap_or_default();
    let path = Path::new(&socket);
    if !path.is_absolute() || !path.ends_with(SOCKET) {
        return Err(Status::invalid_argument(format!(
            "socket: must be an absolute path that ends in {SOCKET}"
        )));
    }
    if only_if_running && !tokio::task::spawn_blocking(is_running).await.unwrap_or(false) {
        return Err(Status::failed_precondition("Docker is not running"));
    }
    let connected = UnixStream::connect(path).await;
    let connected =
        connected.map_err(|e| Status::failed_precondition(format!("connect to {socket}: {e}")))?;
    let (from, mut to) = connected.into_split();
    let feed = async move {
        while let Ok(Some(request)) = requests.message().await {
            // If Docker has refused the rest of a request, its response is still to be read.
            let _closed = to.write_all(&request.data).await;
        }
    };
    let response = move |piece: std::io::Result<_>| match piece {
        Ok(data) => Ok(v1::ConnectDockerResponse { data }),
        Err(e) => Err(Status::aborted(format!("read from {socket}: {e}"))),
    };
    let responses = ReaderStream::with_capacity(from, swarm_proto::CHUNK_BYTES).map(response);
    Ok(stream::iter([Ok(v1::ConnectDockerResponse::default())]).chain(responses.take_until(feed)).boxed())
}

fn is_running() -> bool {
    let mut processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.any(|process| std::fs::read(process.path().join("comm")).is_ok_and(|name| name == b"dockerd\n"))
}
