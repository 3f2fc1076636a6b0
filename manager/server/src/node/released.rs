//! Calls to nodes of the releases 80a0fc7 and 207b6d1. They answer commands of their session instead of the calls of
//! `NodeApi` that [`NodeClient`] makes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use futures::future::{BoxFuture, FutureExt};
use futures::stream::StreamExt;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};
use v1::command::Command;

use crate::node::client::{Failure, ImageCall, Messages, NodeClient, done};
use crate::node::commands::Answer;
use crate::shared::Shared;

/// Most chunks of an image that wait for a slow receiver; beyond that the sender has to wait.
const WINDOW: usize = 8;

/// Node of a released version.
pub(crate) struct ReleasedNode {
    pub(crate) shared: Arc<Shared>,
    pub(crate) node: NodeId,
}

impl ReleasedNode {
    /// Runs a command and returns all answers of the node; an error of the node is the last one.
    fn run(&self, command: Command) -> Messages<Answer> {
        let running = self.shared.commands.run(self.node, command);
        Box::pin(async_stream::stream! {
            if let Ok(mut running) = running {
                while let Some(answer) = running.next().await {
                    match answer {
                        Answer::Report(report) if !report.error.is_empty() => {
                            yield Err(tonic::Status::failed_precondition(report.error).into());
                            return;
                        }
                        Answer::Report(_) | Answer::Logs(_) => yield Ok(answer),
                    }
                }
            }
            yield Err(Failure::Gone);
        })
    }

    /// Runs a command and returns its result.
    fn result(&self, command: Command) -> BoxFuture<'static, Result<v1::ReportCommandRequest, Failure>> {
        let mut answers = self.run(command);
        Box::pin(async move {
            while let Some(answer) = answers.next().await {
                if let Answer::Report(report) = answer?
                    && report.done
                {
                    return Ok(report);
                }
            }
            Err(Failure::Gone)
        })
    }
}

impl NodeClient for ReleasedNode {
    fn image(&self, call: ImageCall) -> Messages<v1::ImageProgress> {
        let command = match call {
            ImageCall::Load { transfer: transfer_id, .. } => {
                Command::LoadImage(v1::LoadImage { transfer_id })
            }
            ImageCall::Pull(v1::PullOwnImageRequest { image, auth, .. }) => {
                Command::PullImage(v1::PullImage { image, auth, only_look: false })
            }
            ImageCall::Find(v1::FindImageRequest { image, auth, .. }) => {
                Command::PullImage(v1::PullImage { image, auth, only_look: true })
            }
            ImageCall::Remove(v1::RemoveOwnImageRequest { image, force }) => {
                Command::RemoveImage(v1::RemoveNodeImage { image, force })
            }
        };
        let progress = |answer| match answer {
            Ok(Answer::Report(v1::ReportCommandRequest {
                message, done: is_done, names, platforms, ..
            })) => Some(Ok(v1::ImageProgress { message, done: is_done, platforms, ..done(names) })),
            Ok(Answer::Logs(_)) => None,
            Err(e) => Some(Err(e)),
        };
        self.run(command).filter_map(move |answer| std::future::ready(progress(answer))).boxed()
    }

    fn list_images(&self) -> BoxFuture<'static, Result<Vec<v1::ImageInfo>, Failure>> {
        let listed = self.result(Command::ListImages(v1::ListNodeImages {}));
        listed.map(|report| report.map(|report| report.images)).boxed()
    }

    fn copy_image(&self, image: String) -> Messages<v1::CopyImageResponse> {
        let transfer_id = self.shared.new_id();
        let (sender, mut pieces) = mpsc::channel(WINDOW);
        self.shared.sent_images.expect(transfer_id.clone(), self.node, sender);
        let mut answers = self.run(Command::SendImage(v1::SendImage { image, transfer_id }));
        Box::pin(async_stream::stream! {
            loop {
                let piece = tokio::select! {
                    biased;
                    piece = pieces.recv() => piece,
                    () = until_refused(&mut answers) => None,
                };
                match piece {
                    Some(Piece::Bytes(data)) => yield Ok(v1::CopyImageResponse { data }),
                    Some(Piece::End) => return,
                    None => {
                        yield Err(Failure::Gone);
                        return;
                    }
                }
            }
        })
    }

    fn check_networks(
        &self,
        request: v1::CheckOwnNetworksRequest,
    ) -> BoxFuture<'static, Result<v1::CheckOwnNetworksResponse, Failure>> {
        let v1::CheckOwnNetworksRequest { network_id } = request;
        let checked = self.result(Command::CheckNetworks(v1::CheckNodeNetworks { network_id }));
        let found = |v1::ReportCommandRequest { differences, problems, .. }| v1::CheckOwnNetworksResponse {
            differences,
            problems,
        };
        checked.map(move |report| report.map(found)).boxed()
    }

    fn read_logs(&self, request: v1::ReadLogsRequest) -> Messages<v1::ReadLogsResponse> {
        let v1::ReadLogsRequest { task_ids, options, grep: _, grep_any_case: _ } = request;
        let mut answers = self.run(Command::StreamLogs(v1::StreamLogs { task_ids, options }));
        Box::pin(async_stream::try_stream! {
            while let Some(answer) = answers.next().await {
                // The report of success may arrive before the last lines.
                let Answer::Logs(v1::PublishLogsRequest { lines, warnings, end, .. }) = answer? else { continue };
                yield v1::ReadLogsResponse { lines, warnings };
                if end {
                    return;
                }
            }
        })
    }
}

/// Returns when the node reports an error or disconnects. A report of success is ignored, because it follows the last
/// chunk.
async fn until_refused(answers: &mut Messages<Answer>) {
    while let Some(Ok(_)) = answers.next().await {}
}

/// Part of an archive.
#[derive(Debug)]
enum Piece {
    Bytes(bytes::Bytes),
    End,
}

/// Receivers of images by transfer id, each with the node that sends.
type Waiting = BTreeMap<String, (NodeId, mpsc::Sender<Piece>)>;

/// The images that nodes send because of a `SendImage` command.
#[derive(Default)]
pub(crate) struct SentImages(Mutex<Waiting>);

impl SentImages {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().expect("no code panics while it holds the list")
    }

    fn expect(&self, transfer: String, from: NodeId, to: mpsc::Sender<Piece>) {
        let mut waiting = self.lock();
        waiting.retain(|_, (_, to)| !to.is_closed());
        waiting.insert(transfer, (from, to));
    }

    /// Passes the chunks that `node` sends to the receiver.
    pub(crate) async fn take(
        &self,
        node: NodeId,
        mut messages: Streaming<v1::SendArchiveRequest>,
    ) -> Result<(), Status> {
        let unwanted = || Status::cancelled("the image is no longer needed");
        let mut to = None;
        while let Some(message) = messages.message().await? {
            if to.is_none() {
                let mut waiting = self.lock();
                if waiting.get(&message.transfer_id).is_some_and(|(from, _)| *from == node) {
                    to = waiting.remove(&message.transfer_id).map(|(_, to)| to);
                }
            }
            let piece = if message.end { Piece::End } else { Piece::Bytes(message.data) };
            to.as_ref().ok_or_else(unwanted)?.send(piece).await.map_err(|_| unwanted())?;
        }
        Ok(())
    }
}
