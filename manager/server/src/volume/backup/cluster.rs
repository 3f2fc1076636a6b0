//! Copies the backups of the cluster to the place for those of volumes, so that they survive the managers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use swarm_manager_core::backup::outdated;
use swarm_proto::{CHUNK_BYTES, v1};
use swarm_types::cluster::backup_file;
use swarm_types::id::NodeId;
use tokio::time::{Instant, timeout};
use tonic::Status;
use v1::save_cluster_backup_request::Message;

use super::save::remove;
use super::{MOST_CALLED, PATIENCE, list_on, lost, ready_nodes, repository};
use crate::shared::Shared;

/// First and longest pause after a failure.
const FIRST_PAUSE: Duration = Duration::from_secs(30);
const LONGEST_PAUSE: Duration = Duration::from_secs(1800);

/// Time after which the place is looked at again: it may be gone before the next backup is due.
const LOOK_EVERY: Duration = Duration::from_secs(1800);

/// Last copy that this manager made.
pub(crate) struct Copies {
    /// The file, and the URL of the place.
    done: Option<(PathBuf, String)>,
    /// Time at which the place must still have that copy.
    look_at: Instant,
    pause: Duration,
    next: Instant,
}

impl Default for Copies {
    fn default() -> Self {
        Copies { done: None, look_at: Instant::now(), pause: FIRST_PAUSE, next: Instant::now() }
    }
}

impl Copies {
    /// Copies the newest backup of this manager, if it leads, there is a place, and the copy is not there.
    pub(crate) async fn copy(&mut self, shared: &Arc<Shared>, newest: &Path) {
        let view = shared.state.view();
        let url = view.cluster().map(|cluster| cluster.backup_target.url.clone()).unwrap_or_default();
        if url.is_empty() || !shared.raft.status().is_leader() {
            return shared.backup_trouble.note_copying(None);
        }
        let is_done = self.done.as_ref().is_some_and(|(path, at)| path == newest && *at == url);
        let due = if is_done { self.look_at } else { self.next };
        if Instant::now() < due {
            return;
        }
        let copied = match is_done && has_copy(shared, newest).await.unwrap_or(false) {
            true => Ok(()),
            false => copy(shared, newest).await.inspect(|()| {
                tracing::info!(file = %newest.display(), url, "cluster backup copied");
            }),
        };
        match copied {
            Ok(()) => {
                (self.done, self.pause) = (Some((newest.to_owned(), url)), FIRST_PAUSE);
                self.look_at = Instant::now() + LOOK_EVERY;
                shared.backup_trouble.note_copying(None);
            }
            Err(e) => {
                let why = e.message();
                tracing::warn!(url, error = why, "cluster backup cannot be copied, will retry");
                // Without a node that is ready, nothing is known of the place. Nor is it while nodes connect to a new leader.
                let ready = ready_nodes(shared);
                let is_early =
                    self.pause == FIRST_PAUSE && ready.iter().any(|node| shared.node_client(*node).is_err());
                if !ready.is_empty() && !is_early {
                    let text = format!(
                        "the cluster backup is not in the backup target, {url}, and would be lost with the \
                         managers: {why}"
                    );
                    shared.backup_trouble.note_copying(Some(text));
                }
                (self.done, self.next) = (None, Instant::now() + self.pause);
                self.pause = (self.pause * 2).min(LONGEST_PAUSE);
            }
        }
    }
}

/// True if the place has the copy of a backup.
async fn has_copy(shared: &Arc<Shared>, path: &Path) -> Result<bool, Status> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let found = super::copies(shared).await?.cluster_backups;
    Ok(found.iter().any(|backup| backup.path == name))
}

/// Limits the time of a call to a node, whose file server may hang: the next backup of this manager waits for it.
async fn limited(call: impl Future<Output = Result<(), Status>>) -> Result<(), Status> {
    let late = |_| Status::deadline_exceeded(format!("no response within {} s", PATIENCE.as_secs()));
    timeout(PATIENCE, call).await.map_err(late)?
}

async fn copy(shared: &Arc<Shared>, path: &Path) -> Result<(), Status> {
    let data = tokio::fs::read(path).await;
    let data = data.map_err(|e| Status::internal(format!("read {}: {e}", path.display())))?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut last = Status::unavailable("no node is ready");
    for node in ready_nodes(shared).into_iter().take(MOST_CALLED) {
        match limited(send(shared, node, &name, &data)).await {
            Ok(()) => return limited(remove_outdated(shared, node)).await,
            // Another node may reach the place, or be of a newer release.
            Err(e) => last = lost(e),
        }
    }
    Err(last)
}

async fn send(shared: &Arc<Shared>, node: NodeId, name: &str, data: &[u8]) -> Result<(), Status> {
    Box::pin(super::target::ensure_host_keys(shared, node)).await?;
    let repository = Some(repository(&shared.state.view())?);
    let start = Message::Start(v1::SaveClusterBackupStart { repository, name: name.to_owned() });
    let mut messages = vec![start];
    messages.extend(data.chunks(CHUNK_BYTES).map(|part| Message::Data(part.to_vec().into())));
    let messages =
        messages.into_iter().map(|message| v1::SaveClusterBackupRequest { message: Some(message) });
    let mut client = shared.node_api(node).await?;
    client.save_cluster_backup(stream::iter(messages)).await.map(drop)
}

/// Removes the copies that are no longer kept, by the rule for the backups of a manager.
async fn remove_outdated(shared: &Arc<Shared>, node: NodeId) -> Result<(), Status> {
    let found = list_on(shared, node).await?.cluster_backups;
    let names = found.into_iter().map(|backup| backup.path);
    let own = names.filter_map(|name| Some((backup_file::read(&name)?, name)));
    let own: Vec<_> = own.filter(|((cluster, _), _)| *cluster == shared.cluster).collect();
    let outdated = outdated(&own.iter().map(|((_, made_at), _)| *made_at).collect::<Vec<_>>());
    let is_outdated = |((_, made_at), name)| outdated.contains(&made_at).then_some(name);
    let cluster_backups: Vec<String> = own.into_iter().filter_map(is_outdated).collect();
    if cluster_backups.is_empty() {
        return Ok(());
    }
    remove(shared, node, v1::RemoveSavedVolumesRequest { cluster_backups, ..Default::default() }).await
}
