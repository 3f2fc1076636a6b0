//! Backups of volumes: calls the nodes that save, test and restore them, as `core::volume::backup::schedule` and
//! `core::volume::backup` decide.

mod cluster;
mod restore;
mod save;
mod schedule;
mod snapshot;
mod target;
mod together;

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_manager_core::store::View;
use swarm_manager_core::volume::backup::schedule::{Found, Origin, origin};
use swarm_manager_core::volume::backup::{OwnCopy, running_users};
use swarm_proto::v1;
use swarm_types::cluster::backup_file::FOLDER;
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::time::Timestamp;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use v1::volume_backup_progress::Step;

use crate::shared::Shared;
use crate::volume::moving::lost;

pub(crate) use cluster::Copies;
pub(crate) use restore::{CheckedRestore, start as restore};
pub(crate) use save::start as save;
pub(crate) use schedule::run;
pub(crate) use target::{get as target, set as set_target, unlock};
pub(crate) use together::check as check_restore;

/// Most messages that wait for a slow receiver.
const WINDOW: usize = 8;
/// Longest silence of a node: it may have to read many files, or wait for a slow place.
const PATIENCE: Duration = Duration::from_secs(600);
/// Time for tasks to stop.
const STOPS_WITHIN: Duration = Duration::from_secs(300);
/// Most nodes that are called for the list of copies.
const MOST_CALLED: usize = 3;

pub(crate) type BackupStream = BoxStream<'static, Result<v1::VolumeBackupProgress, Status>>;

/// Receiver of the progress; none for backups by schedule.
struct Report(Option<mpsc::Sender<Result<v1::VolumeBackupProgress, Status>>>);

impl Report {
    /// True if a user has requested the work.
    fn is_followed(&self) -> bool {
        self.0.is_some()
    }

    async fn send(&self, message: Result<v1::VolumeBackupProgress, Status>) {
        if let Report(Some(caller)) = self {
            // The caller may have disconnected.
            let _gone = caller.send(message).await;
        }
    }

    /// Sends progress, unless earlier messages still wait: stopped tasks must not wait for a caller that does not read.
    fn progress(&self, message: v1::VolumeBackupProgress) {
        if let Report(Some(caller)) = self {
            let _skipped = caller.try_send(Ok(message));
        }
    }

    fn step(&self, step: Step, volume: &str, node: &str) {
        let (volume, node) = (volume.to_owned(), node.to_owned());
        self.progress(v1::VolumeBackupProgress { step: step.into(), volume, node, ..Default::default() });
    }

    fn copying(&self, progress: v1::SaveProgress, node: &str) {
        let v1::SaveProgress { volume, done_bytes, total_bytes, .. } = progress;
        let (step, node) = (Step::Copying.into(), node.to_owned());
        self.progress(v1::VolumeBackupProgress {
            step,
            volume,
            node,
            done_bytes,
            total_bytes,
            ..Default::default()
        });
    }

    /// Sends the error of a command after a backup that counts.
    async fn warning(&self, warning: String, node: &str) {
        let node = node.to_owned();
        self.send(Ok(v1::VolumeBackupProgress { warning, node, ..Default::default() })).await;
    }

    /// Waits for a call to a node, unless the caller disconnects.
    async fn unless_left<T>(&self, work: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let left = async {
            match self {
                Report(Some(caller)) => caller.closed().await,
                Report(None) => pending().await,
            }
        };
        tokio::select! {
            done = work => done,
            () = left => Err(Status::cancelled("it was interrupted")),
        }
    }
}

/// Runs `work` until it has ended or this manager no longer leads, and returns its progress. It does not end with the caller's
/// connection: the tasks that it stops must start again.
fn followed<F>(shared: &Arc<Shared>, work: impl FnOnce(Arc<Shared>, Report) -> F) -> BackupStream
where
    F: Future<Output = ()> + Send + 'static,
{
    let (progress, messages) = mpsc::channel(WINDOW);
    let (over, work) = (shared.leader.over(), work(Arc::clone(shared), Report(Some(progress))));
    #[allow(clippy::disallowed_methods)]
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = over => {}
            () = work => {}
        }
    });
    ReceiverStream::new(messages).boxed()
}

/// Returns the repository with its secrets.
fn repository(view: &View) -> Result<v1::Repository, Status> {
    let target = view.cluster().map(|cluster| &cluster.backup_target).filter(|target| !target.url.is_empty());
    let target = target.ok_or_else(|| {
        Status::failed_precondition(
            "no backup target is set for volumes: set one with `swarmctl backup target set URL`",
        )
    })?;
    let (url, password, login) = (target.url.clone(), target.password.clone(), target.login.clone());
    Ok(v1::Repository { url, password, login })
}

/// Returns the next message of a node.
async fn next<T>(messages: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let silent =
        |_| Status::deadline_exceeded(format!("the node did not respond for {} s", PATIENCE.as_secs()));
    timeout(PATIENCE, messages.message()).await.map_err(silent)?.map_err(lost)
}

/// Waits until no task uses the volumes.
async fn unused(shared: &Shared, names: &[String]) -> Result<(), Status> {
    let (mut view, mut notifications) = shared.state.watch();
    let waiting = async {
        while names.iter().any(|name| !running_users(&view, name).is_empty()) {
            if matches!(notifications.recv().await, Err(RecvError::Closed)) {
                return Err(Status::unavailable("this manager is stopping"));
            }
            view = shared.state.view();
        }
        Ok(())
    };
    let late = |_| {
        let (names, seconds) = (names.join(", "), STOPS_WITHIN.as_secs());
        Status::deadline_exceeded(format!("the tasks that use {names} did not stop within {seconds} s"))
    };
    timeout(STOPS_WITHIN, waiting).await.map_err(late)?
}

/// Returns what is in the repository, as a node finds it.
async fn list_on(shared: &Arc<Shared>, node: NodeId) -> Result<v1::ListSavedVolumesResponse, Status> {
    let repository = Some(repository(&shared.state.view())?);
    let mut client = shared.node_api(node).await?;
    let request = v1::ListSavedVolumesRequest { repository, create: false };
    let answer = timeout(PATIENCE, client.list_saved_volumes(request)).await;
    let answer = answer.map_err(|_| Status::deadline_exceeded("the node did not respond in time"))?;
    Ok(answer.map_err(lost)?.into_inner())
}

/// Returns the nodes that can reach the repository, this one first. Drained nodes have no volumes in use: they need no place for
/// backups, so they are called only if there are no others.
fn ready_nodes(shared: &Shared) -> Vec<NodeId> {
    let view = shared.state.view();
    let mut ready: Vec<_> = view.nodes().filter(|node| node.status.state == NodeState::Ready).collect();
    let is_drained = |node: &Arc<Node>| node.spec.availability == Availability::Drain;
    if !ready.iter().all(|node| is_drained(node)) {
        ready.retain(|node| !is_drained(node));
    }
    let order = |node: &Arc<Node>| (node.id != shared.node, node.id);
    let mut nodes: Vec<_> = ready.into_iter().map(order).collect();
    nodes.sort_unstable();
    nodes.into_iter().map(|(_, node)| node).collect()
}

/// Returns what is in the repository, the newest first.
async fn copies(shared: &Arc<Shared>) -> Result<v1::ListSavedVolumesResponse, Status> {
    repository(&shared.state.view())?;
    let mut last = Status::unavailable("no node is ready");
    for node in ready_nodes(shared).into_iter().take(MOST_CALLED) {
        match list_on(shared, node).await {
            Ok(mut found) => {
                found.volumes.sort_by(|a, b| (b.taken_at_ms, &a.volume).cmp(&(a.taken_at_ms, &b.volume)));
                found.cluster_backups.sort_by_key(|backup| std::cmp::Reverse(backup.made_at_ms));
                return Ok(found);
            }
            // Another node may reach the place, or be of a newer release.
            Err(e) => last = e,
        }
    }
    Err(last)
}

/// Returns the copies that this cluster has made.
fn own_copies(shared: &Shared, found: &[v1::SavedVolume]) -> Vec<OwnCopy> {
    let own = found.iter().filter(|copy| copy.cluster_id == shared.cluster.as_str());
    own.map(|copy| (copy.volume.clone(), copy.snapshot_id.clone(), Timestamp(copy.taken_at_ms))).collect()
}

/// Describes a copy for the decisions about it.
fn found(view: &View, copy: &v1::SavedVolume) -> Found {
    Found {
        id: copy.snapshot_id.clone(),
        at: Timestamp(copy.taken_at_ms),
        origin: origin(view, &copy.cluster_id, &copy.volume, &copy.snapshot_id),
        is_requested: copy.requested,
    }
}

fn message(shared: &Shared, copy: v1::SavedVolume, tested: &BTreeMap<String, u64>) -> v1::VolumeBackup {
    let own = found(&shared.state.view(), &copy).origin == Origin::Own;
    let method = copy.method().name();
    v1::VolumeBackup {
        tested_at_ms: tested.get(&copy.snapshot_id).copied().unwrap_or_default(),
        snapshot_id: copy.snapshot_id,
        volume: copy.volume,
        taken_at_ms: copy.taken_at_ms,
        size_bytes: copy.size_bytes,
        added_bytes: copy.added_bytes,
        files: copy.files,
        method: method.to_owned(),
        hostname: copy.hostname,
        prepared: copy.prepared,
        cluster_id: if own { shared.cluster.to_string() } else { copy.cluster_id },
        own,
    }
}

/// Returns the copies in the repository for users, the newest first.
pub(crate) async fn list(shared: &Arc<Shared>) -> Result<v1::ListVolumeBackupsResponse, Status> {
    shared.barrier().await?;
    let found = copies(shared).await?;
    let view = shared.state.view();
    let url = view.cluster().map(|cluster| cluster.backup_target.url.clone()).unwrap_or_default();
    let tested = view.volumes().flat_map(|volume| &volume.backups.copies);
    let tested = tested.map(|(id, at)| (id.clone(), at.0)).collect();
    let backups = found.volumes.into_iter().map(|copy| message(shared, copy, &tested)).collect();
    let own = found.cluster_backups.into_iter().filter(|backup| backup.cluster_id == shared.cluster.as_str());
    let named =
        |backup: v1::OwnBackup| v1::OwnBackup { path: format!("{url}/{FOLDER}/{}", backup.path), ..backup };
    Ok(v1::ListVolumeBackupsResponse {
        backups,
        cluster_backups: own.map(named).collect(),
        warnings: found.warnings,
    })
}
