//! Saves volumes: on the request of a user ([`start`]), or by schedule ([`save`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::context::Context;
use swarm_manager_core::control::{Denied, resolve};
use swarm_manager_core::store::Draft;
use swarm_manager_core::volume;
use swarm_manager_core::volume::backup::schedule::{Found, Job};
use swarm_manager_core::volume::backup::{self, Saved, running_users};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::meta::Annotations;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::backup::BackupMethod;
use swarm_types::volume::backup_command::SELECTION;
use tonic::{Code, Status};
use v1::save_volumes_response::Message;
use v1::volume_backup_progress::Step;

use super::{BackupStream, Report, followed, list_on, message, next, own_copies, repository, unused};
use crate::call::status::denied;
use crate::shared::Shared;
use crate::volume::moving::{AGAIN, connect, lost};

/// Time after which the first copy of a backup with stopped tasks is certainly not needed any more.
const UNFINISHED_STAY: Duration = Duration::from_secs(24 * 3600);

/// Saves volumes now, and returns the progress. If the caller disconnects, copies that are not complete are given up.
pub(crate) async fn start(
    shared: &Arc<Shared>,
    request: v1::SaveVolumesNowRequest,
) -> Result<BackupStream, Status> {
    shared.barrier().await?;
    repository(&shared.state.view())?;
    let jobs = jobs(shared, &request.volumes).map_err(|e| denied(&e))?;
    Ok(followed(shared, move |shared, report| async move {
        for job in jobs {
            if let Err(e) = save(&shared, &job, &report).await {
                report.send(Err(e)).await;
                return;
            }
        }
    }))
}

fn jobs(shared: &Shared, references: &[String]) -> Result<Vec<Job>, Denied> {
    let draft = Draft::new(shared.state.view(), shared.now());
    let mut volumes = Vec::new();
    for reference in references {
        let volume = resolve::volume(&draft, reference)?;
        volumes.push((volume.as_ref(), backup::source(&draft, &volume.id)?));
    }
    Ok(backup::schedule::requested(&draft, &volumes))
}

/// Saves the volumes of a job and records the result.
pub(super) async fn save(shared: &Arc<Shared>, job: &Job, report: &Report) -> Result<(), Status> {
    let began = shared.now();
    let view = shared.state.view();
    let known = job.volumes.iter().filter_map(|id| view.volume(id)).cloned();
    let known: Vec<_> = known.collect();
    let names: Vec<String> = known.iter().map(|volume| volume.spec.annotations.name.clone()).collect();
    if known.is_empty() {
        return Err(Status::not_found("the volume was removed"));
    }
    let place = view.node_name(&job.node);
    for warning in names.iter().flat_map(|name| volume::anonymous::of_volume(&view, name)) {
        tracing::warn!(warning, "backup of a volume is incomplete");
        report.send(Ok(v1::VolumeBackupProgress { warning, ..Default::default() })).await;
    }
    // The default runs no commands of labels, which may be meant for another program.
    let with_hooks = known.iter().filter(|volume| job.freeze_limit.is_none() || volume.spec.backup.is_some());
    let commands = with_hooks.map(|volume| commands(volume)).collect();
    let work = Work { shared, job, names: &names, place: &place, report, commands };
    let saved = match job.method.clone() {
        BackupMethod::Labelled | BackupMethod::Freeze => work.call(v1::SaveMethod::Frozen, None, false).await,
        BackupMethod::Stop => work.stopped().await,
        BackupMethod::Dump(command) => work.dumped(command).await,
    };
    let saved = match saved {
        Ok(saved) => saved,
        Err(e) => {
            let text = format!("save volume {} on node {place}: {}", names.join(", "), e.message());
            let failed = |draft: &mut Draft, _: &mut Context<'_>| {
                volume::backup::failed(draft, &job.volumes, &text);
                Ok(())
            };
            // If this fails, another manager leads, and tries again.
            if e.code() != Code::Cancelled {
                let _lost = shared.write(failed).await;
            }
            return Err(Status::new(e.code(), text));
        }
    };
    let (copies, times): (Vec<Saved>, Vec<Timestamp>) = known
        .iter()
        .filter_map(|volume| {
            let copy = saved.iter().find(|copy| copy.volume == volume.spec.annotations.name)?;
            let at = backup::recorded_time(Timestamp(copy.taken_at_ms), began, shared.now());
            Some(((volume.id, copy.snapshot_id.clone()), at))
        })
        .collect();
    shared
        .write(|draft, _| {
            for (copy, at) in copies.iter().zip(&times) {
                backup::saved(draft, std::slice::from_ref(copy), *at);
            }
            Ok(())
        })
        .await?;
    for copy in saved {
        let (volume, bytes) = (copy.volume.clone(), copy.added_bytes);
        tracing::info!(volume.name = volume, node.id = %job.node, new_bytes = bytes, "volume saved");
        let backup = Some(message(shared, copy, &BTreeMap::new()));
        let (step, node) = (Step::Done.into(), place.clone());
        report.send(Ok(v1::VolumeBackupProgress { step, volume, node, backup, ..Default::default() })).await;
    }
    if let Err(e) = remove_outdated(shared, job.node, &copies).await {
        tracing::warn!(error = e.message(), "remove outdated copies of volumes");
    }
    Ok(())
}

/// Returns a volume with the value of the label `exec-label` that containers must have whose commands are run for its backups.
fn commands(volume: &Volume) -> (String, String) {
    let Annotations { name, labels } = &volume.spec.annotations;
    (name.clone(), labels.get(SELECTION).cloned().unwrap_or_default())
}

/// A job that is being carried out.
struct Work<'a> {
    shared: &'a Arc<Shared>,
    job: &'a Job,
    /// Names of the volumes.
    names: &'a [String],
    /// Name of the node.
    place: &'a str,
    report: &'a Report,
    /// Volumes whose containers run commands, as in the request.
    commands: BTreeMap<String, String>,
}

impl Work<'_> {
    /// Lets the node save the volumes. Returns what it has found in the repository afterwards. `continued`: another call follows.
    async fn call(
        &self,
        method: v1::SaveMethod,
        dump: Option<v1::VolumeDump>,
        continued: bool,
    ) -> Result<Vec<v1::SavedVolume>, Status> {
        Box::pin(super::target::ensure_host_keys(self.shared, self.job.node)).await?;
        let view = self.shared.state.view();
        let repository = Some(repository(&view)?);
        let cluster = view.cluster().map(|cluster| cluster.spec.annotations.name.clone()).unwrap_or_default();
        // A dump is the output of a command already.
        let commands = if dump.is_some() { BTreeMap::new() } else { self.commands.clone() };
        let request = v1::SaveVolumesRequest {
            repository,
            volumes: self.names.to_vec(),
            method: method.into(),
            dump,
            cluster,
            commands,
            continued,
            cluster_id: self.shared.cluster.to_string(),
            requested: self.report.is_followed(),
            freeze_limit_ms: self.job.freeze_limit.map_or(0, |limit| limit.as_secs() * 1000),
        };
        let work = async {
            let (mut node, _open) = connect(self.shared, self.job.node).await?;
            let answers = node.save_volumes(request).await;
            let answers = answers.map_err(lost);
            let (mut answers, mut saved) = (answers?.into_inner(), Vec::new());
            while let Some(answer) = next(&mut answers).await? {
                match answer.message {
                    Some(Message::Progress(progress)) => self.report.copying(progress, self.place),
                    Some(Message::Saved(copy)) => saved.push(copy),
                    Some(Message::Warning(text)) => self.report.warning(text, self.place).await,
                    None => {}
                }
            }
            Ok(saved)
        };
        let saved: Vec<v1::SavedVolume> = self.report.unless_left(work).await?;
        match self.names.iter().find(|name| saved.iter().all(|copy| copy.volume != **name)) {
            Some(name) => Err(Status::data_loss(format!("there is no copy of {name} in the repository"))),
            None => Ok(saved),
        }
    }

    async fn dumped(&self, command: String) -> Result<Vec<v1::SavedVolume>, Status> {
        let task = self
            .names
            .first()
            .and_then(|name| backup::schedule::dumping_task(&self.shared.state.view(), name, &self.job.node));
        let task = task.ok_or_else(|| {
            Status::failed_precondition(
                "its backup is the output of a command in a task, and no task is running",
            )
        })?;
        let command = ["/bin/sh", "-c"].map(str::to_owned).into_iter().chain([command]).collect();
        let dump = v1::VolumeDump { task_id: task.id.to_string(), command };
        self.call(v1::SaveMethod::Dumped, Some(dump), false).await
    }

    /// Saves the volumes while their tasks run, and stops these only for the rest.
    async fn stopped(&self) -> Result<Vec<v1::SavedVolume>, Status> {
        let view = self.shared.state.view();
        let is_used = self.names.iter().any(|name| !running_users(&view, name).is_empty());
        let first = if is_used { self.call(v1::SaveMethod::Running, None, true).await? } else { Vec::new() };
        let saved = self.rest(is_used).await;
        let unfinished: Vec<String> = first.into_iter().map(|copy| copy.snapshot_id).collect();
        if !unfinished.is_empty()
            && let Err(e) = remove(self.shared, self.job.node, snapshots(unfinished)).await
        {
            tracing::info!(error = e.message(), "first copy of running tasks stays in the repository");
        }
        saved
    }

    /// Saves the volumes while their tasks are stopped.
    async fn rest(&self, is_used: bool) -> Result<Vec<v1::SavedVolume>, Status> {
        let (volumes, node) = (&self.job.volumes, self.job.node);
        let held = self.shared.write(|draft, _| volume::backup::hold(draft, volumes, node)).await?;
        for name in self.names.iter().filter(|_| is_used) {
            self.report.step(Step::Stopping, name, self.place);
        }
        let rest = async {
            self.report.unless_left(unused(self.shared, self.names)).await?;
            self.call(v1::SaveMethod::Stopped, None, false).await
        };
        let saved = rest.await;
        let release = |draft: &mut Draft, _: &mut Context<'_>| {
            volume::backup::release(draft, &held);
            Ok(())
        };
        // The tasks depend on it.
        while let Err(e) = self.shared.write(release).await {
            tracing::info!(error = e.message(), "tasks cannot start again after a backup yet, will retry");
            tokio::time::sleep(AGAIN).await;
        }
        saved
    }
}

/// Removes copies of volumes, or backups of the cluster.
pub(super) async fn remove(
    shared: &Arc<Shared>,
    node: NodeId,
    copies: v1::RemoveSavedVolumesRequest,
) -> Result<(), Status> {
    let repository = Some(repository(&shared.state.view())?);
    let mut client = shared.node_api(node).await?;
    client.remove_saved_volumes(v1::RemoveSavedVolumesRequest { repository, ..copies }).await.map(drop)
}

fn snapshots(snapshot_ids: Vec<String>) -> v1::RemoveSavedVolumesRequest {
    v1::RemoveSavedVolumesRequest { snapshot_ids, ..Default::default() }
}

/// Returns the copies of running tasks that should have been removed once the tasks were stopped for the rest.
fn unfinished(shared: &Shared, found: &[v1::SavedVolume], volume: &str) -> Vec<String> {
    let now = shared.now();
    let is_left = |copy: &&v1::SavedVolume| {
        let is_own = copy.cluster_id == shared.cluster.as_str() && copy.volume == volume;
        is_own && copy.unfinished && Timestamp(copy.taken_at_ms).plus(UNFINISHED_STAY) <= now
    };
    found.iter().filter(is_left).map(|copy| copy.snapshot_id.clone()).collect()
}

/// Removes the copies that the policies of the volumes no longer keep, now that there are `new` ones.
pub(super) async fn remove_outdated(shared: &Arc<Shared>, node: NodeId, new: &[Saved]) -> Result<(), Status> {
    let found = list_on(shared, node).await?.volumes;
    let own = own_copies(shared, &found);
    if volume::backup::has_unknown(&shared.state.view(), &own) {
        shared
            .write(|draft, _| {
                volume::backup::know(draft, &own);
                Ok(())
            })
            .await?;
    }
    let view = shared.state.view();
    for (volume, new) in new.iter().filter_map(|(id, new)| Some((view.volume(id)?, new))) {
        let own = found.iter().filter(|copy| copy.volume == volume.spec.annotations.name);
        let own: Vec<Found> = own.map(|copy| super::found(&view, copy)).collect();
        let mut outdated = backup::schedule::outdated(&view, volume, &own, new, shared.now());
        outdated.extend(unfinished(shared, &found, &volume.spec.annotations.name));
        if !outdated.is_empty() {
            let commands = volume.spec.backup.iter().map(|_| commands(volume)).collect();
            remove(shared, node, v1::RemoveSavedVolumesRequest { commands, ..snapshots(outdated.clone()) })
                .await?;
            shared
                .write(|draft, _| {
                    volume::backup::forget(draft, &volume.id, &outdated);
                    Ok(())
                })
                .await?;
        }
    }
    Ok(())
}
