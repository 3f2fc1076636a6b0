//! Connections to a Docker daemon: that of this host, or that of another node, through its swarmd.

use std::io;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::{SinkExt, StreamExt, TryStreamExt, stream};
use swarm_proto::v1::ConnectDockerRequest;
use tokio::net::UnixStream;
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};

use crate::client::NodeApi;
use crate::client::Stream;
use crate::error::{Failure, Outcome};

/// Most pieces of a request that wait for the node.
const WINDOW: usize = 4;

pub struct Dockerd {
    pub socket: String,
    /// None: this host.
    pub node: Option<NodeApi>,
    /// True if the node must not let systemd start the daemon for the connection.
    pub only_if_running: bool,
}

impl Dockerd {
    pub(super) async fn dial(&self) -> Outcome<Box<dyn Stream>> {
        let Some(mut node) = self.node.clone() else {
            let failed = |e| {
                Failure::Refused(format!(
                    "connect to Docker at {}: {e}. Run this command as root on a manager of the Docker swarm, or set --docker-socket",
                    self.socket
                ))
            };
            return Ok(Box::new(UnixStream::connect(&self.socket).await.map_err(failed)?));
        };
        let first = ConnectDockerRequest {
            socket: self.socket.clone(),
            data: Bytes::new(),
            only_if_running: self.only_if_running,
        };
        let (sender, pieces) = mpsc::channel(WINDOW);
        let pieces = pieces.map(|data| ConnectDockerRequest { data, ..ConnectDockerRequest::default() });
        let responses = node.connect_docker(stream::iter([first]).chain(pieces)).await?;
        let responses = responses.into_inner().map_ok(|response| response.data);
        let reader =
            StreamReader::new(responses.map_err(|e| io::Error::other(e.message().to_owned())).boxed());
        let writer = SinkWriter::new(CopyToBytes::new(sender.sink_map_err(io::Error::other)));
        Ok(Box::new(tokio::io::join(reader, writer)))
    }
}
