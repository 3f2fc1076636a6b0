//! Commands of managers of the releases 80a0fc7 and 207b6d1. Newer managers call `NodeApi` instead: each command does what
//! a call does, and sends the answer in the messages of those releases.

use std::sync::Arc;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::Stream;
use swarm_proto::v1;
use swarm_worker_executor::ArchiveStream;
use tonic::Status;
use tracing::warn;
use v1::command::Command;

use super::{images, networks, status};
use crate::commands::{Context, bytes};
use crate::logs;

type Report = v1::ReportCommandRequest;

pub(crate) async fn run(context: &Context, id: &str, command: Command) -> Result<Report, Status> {
    let executor = context.executor.as_ref();
    let report = |names| Report { names, ..Report::default() };
    match command {
        Command::LoadImage(load) => {
            let archive = fetch(context, load.transfer_id).await?;
            let loaded = executor.images().load(archive).await.map_err(status)?;
            let loaded = loaded.iter().map(v1::ImageInfo::from);
            Ok(report(loaded.flat_map(v1::ImageInfo::into_tags).collect()))
        }
        Command::PullImage(v1::PullImage { image, auth, only_look: true }) => {
            let found =
                images::find(executor, v1::FindImageRequest { image, auth, only_tags: false }).await?;
            let digest = Some(found.digest).filter(|digest| !digest.is_empty());
            Ok(Report { platforms: found.platforms, ..report(digest.into_iter().collect()) })
        }
        Command::PullImage(v1::PullImage { image, auth, only_look: false }) => {
            let pulled =
                images::pull(executor, v1::PullOwnImageRequest { image, auth, ..Default::default() }).await?;
            Ok(report(pulled.image.into_iter().map(v1::ImageInfo::into_name).collect()))
        }
        Command::RemoveImage(v1::RemoveNodeImage { image, force }) => {
            Ok(report(executor.images().remove(image, force).await.map_err(status)?))
        }
        Command::ListImages(v1::ListNodeImages {}) => {
            Ok(Report { images: images::list(executor).await?.images, ..Report::default() })
        }
        Command::CheckNetworks(v1::CheckNodeNetworks { network_id }) => {
            let found = networks::check(executor.networks(), &network_id).await?;
            let v1::CheckOwnNetworksResponse { differences, problems } = found;
            Ok(Report { differences, problems, ..Report::default() })
        }
        Command::SendImage(send) => send_image(context.clone(), send).await.map(|()| Report::default()),
        Command::StreamLogs(request) => stream_logs(context, id, request).await.map(|()| Report::default()),
        Command::OpenCalls(_) | Command::Cancel(_) => {
            Err(Status::internal("command sent to the wrong handler"))
        }
    }
}

/// Fetches the archive that the manager holds under this id.
async fn fetch(context: &Context, transfer_id: String) -> Result<ArchiveStream, Status> {
    let request = v1::FetchArchiveRequest { session_id: context.session.to_string(), transfer_id };
    let chunks = context.bulk().await.map_err(status)?.fetch_archive(request).await;
    let chunks = chunks.map_err(|s| Status::unavailable(format!("fetch archive: {}", s.message())))?;
    Ok(bytes(chunks.into_inner()))
}

/// Sends an image of this node to the leader, which forwards it to the node that needs it.
fn send_image(context: Context, send: v1::SendImage) -> BoxFuture<'static, Result<(), Status>> {
    Box::pin(async move {
        let archive = context.executor.images().export(send.image).await.map_err(status)?;
        let mut manager = context.bulk().await.map_err(status)?;
        let sent = manager.send_archive(archive_messages(archive, send.transfer_id)).await;
        sent.map(|_| ()).map_err(|s| Status::unavailable(format!("send image: {}", s.message())))
    })
}

fn archive_messages(
    mut archive: ArchiveStream,
    transfer_id: String,
) -> impl Stream<Item = v1::SendArchiveRequest> + Send + 'static {
    async_stream::stream! {
        while let Some(piece) = archive.next().await {
            match piece {
                Ok(data) => yield v1::SendArchiveRequest { transfer_id: transfer_id.clone(), data, end: false },
                // A stream of requests cannot contain an error. Without the message with `end`, the archive
                // counts as incomplete.
                Err(e) => {
                    warn!(error = %e, "cannot read an image for another node");
                    return;
                }
            }
        }
        yield v1::SendArchiveRequest { transfer_id, end: true, ..Default::default() };
    }
}

/// Sends log lines until there are no more, or the manager ends the call.
async fn stream_logs(context: &Context, id: &str, request: v1::StreamLogs) -> Result<(), Status> {
    let mut client = context.bulk().await.map_err(status)?;
    let sent = client.publish_logs(log_messages(context, id, &request)).await;
    sent.map(|_| ()).map_err(|s| Status::unavailable(format!("send logs: {}", s.message())))
}

fn log_messages(
    context: &Context,
    id: &str,
    request: &v1::StreamLogs,
) -> impl Stream<Item = v1::PublishLogsRequest> + Send + 'static + use<> {
    let tasks = request.task_ids.iter().filter_map(|t| t.parse().ok()).collect();
    let (executor, states) = (Arc::clone(&context.executor), Arc::clone(&context.states));
    let mut batches =
        logs::batches(executor, states, tasks, &logs::options(request.options), Default::default());
    let (session_id, command_id) = (context.session.to_string(), id.to_owned());
    let empty = v1::PublishLogsRequest { session_id, command_id, ..v1::PublishLogsRequest::default() };
    let node_id = context.node.to_string();
    async_stream::stream! {
        while let Some(v1::ReadLogsResponse { mut lines, warnings }) = batches.next().await {
            lines.iter_mut().for_each(|line| line.node_id.clone_from(&node_id));
            yield v1::PublishLogsRequest { lines, warnings, ..empty.clone() };
        }
        yield v1::PublishLogsRequest { end: true, ..empty };
    }
}
