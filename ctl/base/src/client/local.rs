//! Selects a manager among several daemons of this machine (a local cluster). Checked for each connection, because
//! nodes change their role, stop and start while a command runs.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hyper_util::rt::TokioIo;
use swarm_proto::v1;
use swarm_proto::v1::local_node_client::LocalNodeClient;
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Endpoint;

/// Time limit for a daemon's answer. One that does not answer, for example because it is paused, is skipped.
const LIMIT: Duration = Duration::from_secs(2);
/// Additional time for earlier daemons in the list after the first suitable answer.
const HEAD_START: Duration = Duration::from_millis(50);

/// Returns the first manager that is connected to the leader, or else any manager. Sends the requests to all daemons at
/// once.
pub(super) async fn manager(sockets: Vec<(usize, PathBuf)>) -> Option<usize> {
    let ask = |(place, socket)| async move { Some((is_in_touch(socket).await?, Reverse(place))) };
    let mut asked: FuturesUnordered<_> = sockets.into_iter().map(ask).collect();
    let mut best = None;
    let mut until = Instant::now() + LIMIT;
    while let Ok(Some(answer)) = timeout_at(until, asked.next()).await {
        best = best.max(answer);
        if let Some((true, _)) = best {
            until = until.min(Instant::now() + HEAD_START);
        }
    }
    best.map(|(_, Reverse(place))| place)
}

/// Returns whether the manager at this socket is connected to the leader, or `None` if the daemon is not a manager.
async fn is_in_touch(socket: PathBuf) -> Option<bool> {
    let connector = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    let channel = Endpoint::from_static("http://swarmd").connect_with_connector(connector).await.ok()?;
    let info = LocalNodeClient::new(channel).info(v1::InfoRequest {}).await.ok()?.into_inner();
    info.is_manager.then_some(info.error.is_empty())
}
