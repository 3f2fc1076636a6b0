//! [`LayerClient`]: reads layers from another node.

use bytes::Bytes;
use futures::future::BoxFuture;
use swarm_proto::{MAX_MESSAGE_BYTES, v1};
use swarm_types::id::NodeId;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::layer::{LayerReader, LayerStream};
use tonic::Status;
use tonic::transport::Channel;
use v1::layers_client::LayersClient;

use crate::dial::Dialer;

/// Client on a connection of its own, which ends with the client and its streams.
pub(crate) struct LayerClient(LayersClient<Channel>);

impl LayerClient {
    /// Connects to the node that the leader has named, and to no other.
    pub(crate) async fn connect(dialer: &dyn Dialer, source: v1::SourceNode) -> Result<Self, ExecError> {
        let v1::SourceNode { node_id, addr } = source;
        let channel = dialer.dial_node(NodeId::new(&node_id), addr.clone()).await;
        let channel =
            channel.map_err(|e| ExecError::Temporary(format!("connect to node {node_id} at {addr}: {e}")))?;
        Ok(LayerClient(LayersClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)))
    }
}

fn failed(status: Status) -> ExecError {
    ExecError::Temporary(status.message().to_owned())
}

impl LayerReader for LayerClient {
    fn manifests(&self, request: v1::GetManifestsRequest) -> BoxFuture<'_, Result<Vec<Bytes>, ExecError>> {
        let mut client = self.0.clone();
        Box::pin(async move {
            client
                .get_manifests(request)
                .await
                .map(|response| response.into_inner().documents)
                .map_err(failed)
        })
    }

    fn read_layer(&self, request: v1::ReadLayerRequest) -> LayerStream {
        let mut client = self.0.clone();
        Box::pin(async_stream::try_stream! {
            let mut chunks = client.read_layer(request).await.map_err(failed)?.into_inner();
            while let Some(chunk) = chunks.message().await.map_err(failed)? {
                yield chunk;
            }
        })
    }
}
