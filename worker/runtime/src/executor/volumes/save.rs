//! Saves volumes into a repository: the commands of their containers, a first pass while these run, and the rest at one moment.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use async_stream::{stream, try_stream};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::saved_volume::{SaveEvent, SaveMethod, SaveProgress, SaveVolumes};
use swarm_worker_volume::Turn;
use swarm_worker_volume::saved::{Bases, Marks, Message, Origin, Process, Work};
use tokio::time::{Instant, timeout, timeout_at};

use super::super::temporary;
use super::NodeVolumes;
use super::commands::Operation;
use super::copy::{Users, blocking, refused};
use super::dump::Dump;
use super::frozen::{FROZEN_MAX, THAW, Writers};
use super::saved::progress;

/// Interval of messages while commands of containers are run, so that the manager goes on waiting.
const SIGN: Duration = Duration::from_secs(30);
/// Length of a freeze from which the user gets a warning.
const FROZEN_LONG: Duration = Duration::from_secs(2);

/// Name and directory of a volume.
type Source = (String, PathBuf);
type Events = BoxStream<'static, Result<SaveEvent, ExecError>>;

/// Returns `None` at intervals until the work is done, and then its result.
fn with_signs<T: Send>(work: impl Future<Output = T> + Send) -> impl Stream<Item = Option<T>> + Send {
    Box::pin(stream! {
        let mut work = Box::pin(work);
        loop {
            match timeout(SIGN, &mut work).await {
                Err(_) => yield None,
                Ok(done) => {
                    yield Some(done);
                    break;
                }
            }
        }
    })
}

/// Snapshots that are saved instead of their volumes.
struct Snapshots {
    origins: Vec<Origin>,
    /// [`SaveMethod::Stopped`] if no container ran.
    method: SaveMethod,
    bases: Bases,
}

/// Start of a freeze, and the reason for which it may be long.
struct Freeze {
    limit: Duration,
    /// None: no container is frozen.
    since: Option<Instant>,
    advice: Option<String>,
}

impl Freeze {
    /// Waits for the next message of the process; while containers are frozen, for a limited time.
    async fn next(&self, process: &mut Process) -> Result<Option<Message>, ExecError> {
        let Some(since) = self.since else { return process.next().await };
        timeout_at(since + self.limit.saturating_sub(THAW), process.next())
            .await
            .map_err(|_| self.too_long())?
    }

    fn too_long(&self) -> ExecError {
        let limit = self.limit.as_secs();
        let advice = self.advice.as_deref().unwrap_or("try again, or use --backup-method stop");
        ExecError::Temporary(format!(
            "save volumes: the remaining changes were not saved within {limit} s, so their tasks were \
             resumed: {advice}"
        ))
    }

    /// Records the thaw. Returns a warning if the freeze was long, and there is a remedy.
    fn end(&mut self) -> Option<String> {
        let time = self.since.take()?.elapsed();
        let advice = self.advice.take().filter(|_| time >= FROZEN_LONG);
        tracing::info!(
            frozen_ms = time.as_millis(),
            advice = advice.as_deref(),
            "tasks thawed after a backup"
        );
        Some(format!("the tasks were frozen for {} s: {}", time.as_secs(), advice?))
    }
}

impl NodeVolumes {
    /// Saves volumes, and runs the commands of their containers before and after it.
    pub(super) fn save_all(self, save: SaveVolumes) -> Events {
        Box::pin(try_stream! {
            let (method, is_continued, commands) = (save.method, save.is_continued, save.commands.clone());
            let sign = SaveProgress { volume: save.volumes.first().cloned().unwrap_or_default(), ..SaveProgress::default() };
            let mut begun = None;
            if method == SaveMethod::Stopped {
                begun = self.continue_begun(&commands)?;
            } else {
                for await done in with_signs(self.begin(Operation::Backup, &commands)) {
                    match done {
                        Some(done) => begun = done?,
                        None => yield SaveEvent::Progress(sign.clone()),
                    }
                }
            }
            // If this fails, dropping `begun` runs the commands after the backup.
            let mut events = self.clone().save_files(save, begun.as_ref().is_some_and(|begun| begun.is_prepared));
            while let Some(event) = events.next().await {
                yield event?;
            }
            drop(events);
            let ended = match begun {
                Some(begun) if is_continued => {
                    begun.leave();
                    None
                }
                // When this is dropped, they wait for the tasks, which start again when the manager has the answer.
                Some(_) if method == SaveMethod::Stopped => None,
                begun => begun,
            };
            if let Some(begun) = ended {
                for await errors in with_signs(begun.end()) {
                    if errors.is_none() {
                        yield SaveEvent::Progress(sign.clone());
                    }
                    for error in errors.into_iter().flatten() {
                        yield SaveEvent::Warning(error);
                    }
                }
            }
        })
    }

    /// Returns the directories of volumes, after checks that all exist here. With [`SaveMethod::Stopped`], no container
    /// can start with them while the locks exist.
    fn sources(&self, save: &SaveVolumes) -> Result<(Vec<Source>, Vec<Turn>), ExecError> {
        let (mut sources, mut turns) = (Vec::new(), Vec::new());
        for name in &save.volumes {
            if self.store.start_of_copy(name).map_err(refused)?.is_none() {
                return Err(ExecError::Fatal(format!("save volume {name}: no such volume on this node")));
            }
            if save.method == SaveMethod::Stopped {
                turns.push(self.store.hold_for_copy(name).map_err(refused)?);
                self.refuse_used(name, Users::All, true)?;
            }
            sources.push((name.clone(), self.store.data(name)));
        }
        Ok((sources, turns))
    }

    /// Takes snapshots for a backup that would freeze containers. None: the volumes themselves are saved.
    async fn snapshots_to_save(
        &self,
        names: &[String],
        method: SaveMethod,
        limit: Duration,
    ) -> Option<Snapshots> {
        if method != SaveMethod::Frozen || !names.iter().all(|name| self.store.has_reflinks(name)) {
            return None;
        }
        let taken = Box::pin(self.take_for_backup(names, limit)).await;
        taken.inspect_err(|error| tracing::warn!(%error, "volumes are saved without snapshots")).ok()
    }

    async fn take_for_backup(&self, names: &[String], limit: Duration) -> Result<Snapshots, ExecError> {
        let (pins, frozen) =
            self.take_snapshots(names, SnapshotKind::Base, limit.saturating_sub(THAW)).await?;
        let method = if frozen.is_zero() { SaveMethod::Stopped } else { SaveMethod::Frozen };
        if method == SaveMethod::Frozen {
            tracing::info!(frozen_ms = frozen.as_millis(), "tasks thawed after a backup");
        }
        let bases = Bases::new(self.store.clone(), pins);
        blocking(move || Ok(Snapshots { origins: bases.origins().map_err(temporary)?, method, bases })).await
    }

    fn save_files(self, mut save: SaveVolumes, is_prepared: bool) -> Events {
        Box::pin(try_stream! {
            let (mut volumes, turns) = self.sources(&save)?;
            let mut dump = None;
            if let (Some(mut output), Some((name, path))) = (save.dump.take(), volumes.first_mut()) {
                let mut file = Dump::create(&self.saving.dir)?;
                while let Some(data) = output.next().await {
                    if file.add(data?).await? {
                        let (volume, done_bytes) = (name.clone(), file.bytes);
                        yield SaveEvent::Progress(SaveProgress { volume, done_bytes, ..SaveProgress::default() });
                    }
                }
                *path = file.end().await?;
                dump = Some(file);
            }
            let limit = save.freeze_limit.map_or(FROZEN_MAX, |limit| limit.min(FROZEN_MAX));
            let (volumes, origins, method, bases) = match self.snapshots_to_save(&save.volumes, save.method, limit).await {
                Some(taken) => (taken.bases.sources(), taken.origins, taken.method, Some(taken.bases)),
                None => (volumes, Vec::new(), save.method, None),
            };
            let (cluster, cluster_id) = (save.cluster, save.cluster_id);
            let (is_requested, is_unfinished) = (save.is_requested, save.is_continued);
            let marks = Marks { is_prepared, is_requested, is_unfinished };
            let work = Work::Save { volumes, method, cluster, cluster_id, marks, origins };
            let mut process = self.saving.start(save.repository, work, Stdio::null()).await?;
            let (mut frozen, mut freeze) = (None, Freeze { limit, since: None, advice: None });
            while let Some(message) = freeze.next(&mut process).await? {
                frozen.as_ref().map_or(Ok(()), Writers::check)?;
                match message {
                    Message::Prepared => {
                        let writers = self.freeze(&save.volumes, Some(&mut process)).await?;
                        let method = match &writers {
                            Writers::Frozen(frozen) => {
                                freeze.since = Some(frozen.since);
                                SaveMethod::Frozen
                            }
                            Writers::Stopped(_) => SaveMethod::Stopped,
                            Writers::Running => {
                                process.set_freezers(&[]).await;
                                SaveMethod::Running
                            }
                        };
                        frozen = Some(writers);
                        process.send(method.name()).await;
                    }
                    Message::Read => {
                        drop(frozen.take());
                        process.set_freezers(&[]).await;
                        if let Some(warning) = freeze.end() {
                            yield SaveEvent::Warning(warning);
                        }
                    }
                    Message::Advice(advice) => freeze.advice = Some(advice),
                    Message::Copy(copy) => yield SaveEvent::Saved(copy),
                    other => {
                        if let Some(progress) = progress(other) {
                            yield SaveEvent::Progress(progress);
                        }
                    }
                }
            }
            drop((frozen, turns, dump));
            let keep = move || {
                bases.into_iter().for_each(Bases::keep);
                Ok(())
            };
            blocking(keep).await?;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_freeze_is_reported_with_its_remedy() {
        let freeze =
            || Freeze { limit: FROZEN_MAX, since: Some(Instant::now()), advice: Some("use XFS".into()) };
        assert_eq!(freeze().end(), None);
        let mut long = freeze();
        tokio::time::advance(Duration::from_secs(4)).await;
        assert!(long.too_long().to_string().ends_with("were resumed: use XFS"));
        assert_eq!(long.end().as_deref(), Some("the tasks were frozen for 4 s: use XFS"));
        assert_eq!(long.since, None, "the rest has no limit");
    }
}
