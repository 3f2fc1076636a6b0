//! Runs the command `OpenCalls` of a session, which makes this agent answer a manager's calls.
//!
//! A command is cancelled when its session ends; the manager reports that to the client.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::FutureExt;
use swarm_proto::{MAX_MESSAGE_BYTES, Traffic, v1};
use swarm_types::id::SessionId;
use swarm_worker_executor::{ArchiveStream, ExecError, Executor};
use tokio::time::{Instant, timeout};
use tonic::Streaming;
use tonic::transport::Channel;
use tracing::debug;
use v1::dispatcher_client::DispatcherClient;

use crate::dial::Dialer;
use crate::layer_api::LayerApi;
use crate::node_api;
use crate::task_states::TaskStates;

/// Timeout for one attempt to open a bulk connection: the network may be busy with other transfers.
const BULK_DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for repeated attempts with [`BULK_PAUSE`] between them, because a manager that all nodes dial at once
/// refuses some of them. Shorter than a client waits for logs.
const BULK_PATIENCE: Duration = Duration::from_secs(6);
const BULK_PAUSE: Duration = Duration::from_millis(300);

/// Dependencies of a command.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) client: DispatcherClient<Channel>,
    /// Dialer and address of the same manager, for bulk connections.
    pub(crate) manager: (Arc<dyn Dialer>, String),
    pub(crate) session: SessionId,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) states: Arc<TaskStates>,
    pub(crate) layers: Option<LayerApi>,
    pub(crate) containers: Option<Arc<crate::task_containers::TaskContainers>>,
}

/// Opens a separate connection for images and logs, so that they do not delay the heartbeats.
pub(crate) async fn bulk(
    dialer: Arc<dyn Dialer>,
    addr: String,
) -> Result<DispatcherClient<Channel>, ExecError> {
    let failed = |why: String| ExecError::Temporary(format!("dial manager {addr}: {why}"));
    let until = Instant::now() + BULK_PATIENCE;
    let channel = loop {
        let refusal = match timeout(BULK_DIAL_TIMEOUT, dialer.dial(addr.clone(), Traffic::Bulk)).await {
            Ok(Ok(channel)) => break channel,
            Ok(Err(e)) => e.to_string(),
            Err(_) => "timed out".into(),
        };
        if Instant::now() > until {
            return Err(failed(refusal));
        }
        tokio::time::sleep(BULK_PAUSE).await;
    };
    let client = DispatcherClient::new(channel);
    Ok(client.max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES))
}

impl Context {
    pub(crate) async fn bulk(&self) -> Result<DispatcherClient<Channel>, ExecError> {
        bulk(Arc::clone(&self.manager.0), self.manager.1.clone()).await
    }
}

/// Answers calls for the command `id`, and reports its end to the manager.
pub(crate) async fn open_calls(mut context: Context, id: String) {
    let error = match std::panic::AssertUnwindSafe(node_api::serve(&context, &id)).catch_unwind().await {
        Ok(Ok(())) => String::new(),
        Ok(Err(status)) => status.message().to_owned(),
        Err(_) => "the command panicked".to_owned(),
    };
    let report =
        v1::ReportCommandRequest { session_id: context.session.to_string(), command_id: id.clone(), error };
    if let Err(status) = context.client.report_command(report).await {
        debug!(command.id = id, error = %status, "cannot report the result of a command");
    }
}

/// Returns the bytes of an archive that a manager sends.
pub(crate) fn bytes(chunks: Streaming<v1::ArchiveChunk>) -> ArchiveStream {
    let bytes = |chunk: Result<v1::ArchiveChunk, tonic::Status>| match chunk {
        Ok(chunk) => Ok(chunk.data),
        Err(status) => Err(std::io::Error::other(format!("fetch archive: {}", status.message()))),
    };
    chunks.map(bytes).boxed()
}
