//! Commands that containers run before and after a backup of their volumes ([`swarm_types::volume::backup_command`]).
//!
//! The volumes of a backup that has begun ([`Begun`]) are in a file, so that the commands after it are run even if its call or the
//! daemon ends early. The removal of outdated copies has commands of its own, and works the same way.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_sys::file::{remove_if_exists, sync_dir};
use swarm_sys::lock;
use swarm_types::volume::backup_command::{BackupCommand, Moment, SELECTION, commands};
use swarm_worker_executor::ExecError;
use swarm_worker_shim::config::Mount;
use swarm_worker_shim::enter::ExecConfig;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::super::{health, temporary};
use super::NodeVolumes;
use super::frozen::FROZEN_MAX;
use crate::container::State;

/// Start of the names of files of backups that have begun.
const BEGUN: &str = "commands-";
/// Start of the names of these files while the commands after the backup are run.
const ENDING: &str = "ending-";
/// Longest time for a command. A dump of a large database takes hours.
const COMMAND_MAX: Duration = Duration::from_secs(4 * 3600);
/// Time for tasks to run again after a backup that has stopped them, and for the second part of such a backup to begin.
const RETURN_MAX: Duration = Duration::from_secs(600);
const LOOK: Duration = Duration::from_millis(200);
/// Length in bytes of a command's output in a message.
const WORDS_MAX: usize = 1000;

/// Volumes, each with the value of the label [`SELECTION`] that its containers must have; empty: any.
pub(super) type Selection = BTreeMap<String, String>;

/// Operation on the copies of volumes, around which commands are run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Operation {
    #[default]
    Backup,
    /// Removal of outdated copies.
    Removal,
}

/// Content of the file of an operation that has begun.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    /// Earlier releases recorded only backups.
    #[serde(default)]
    operation: Operation,
    volumes: Selection,
    /// True if commands are run before the backup.
    is_prepared: bool,
}

/// Command in a running container.
struct Task {
    id: String,
    container: String,
    command: BackupCommand,
}

/// An operation that has begun. The commands after it are run when this is dropped.
pub(super) struct Begun {
    volumes: NodeVolumes,
    record: PathBuf,
    pub(super) is_prepared: bool,
    /// Pause before the commands after the backup. None: they were run.
    pause: Option<Duration>,
}

impl Operation {
    fn first(self) -> Moment {
        match self {
            Operation::Backup => Moment::BeforeBackup,
            Operation::Removal => Moment::BeforeRemoval,
        }
    }

    fn last(self) -> Moment {
        match self {
            Operation::Backup => Moment::AfterBackup,
            Operation::Removal => Moment::AfterRemoval,
        }
    }
}

fn failed(e: io::Error) -> ExecError {
    ExecError::Temporary(format!("record the backup commands on this node's disk: {e}"))
}

fn read(path: &Path) -> Option<Record> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Returns the end of a command's output.
fn shortened(output: &str) -> &str {
    let output = output.trim();
    let start = output.len().saturating_sub(WORDS_MAX);
    let start = (start..output.len()).find(|at| output.is_char_boundary(*at)).unwrap_or(0);
    if output.is_empty() { "it printed nothing" } else { &output[start..] }
}

impl NodeVolumes {
    /// Returns the commands of running containers that have one of these volumes; none if no container runs with them.
    fn commands(&self, volumes: &Selection, moment: Moment) -> Result<Option<Vec<Task>>, ExecError> {
        if volumes.is_empty() {
            return Ok(None);
        }
        let data: Vec<_> = volumes.iter().map(|(name, value)| (self.store.data(name), value)).collect();
        let mut found = None;
        for containers in self.containers.all() {
            for (id, state) in containers.list().map_err(temporary)? {
                let Some(config) = containers.config(&id).filter(|_| matches!(state, State::Running(_)))
                else {
                    continue;
                };
                let own = config.labels.get(SELECTION).map_or("", |value| value.trim());
                let is_selected = |mount: &Mount| {
                    let Mount::Bind { source, .. } = mount else { return false };
                    data.iter()
                        .any(|(data, value)| data == source && (value.is_empty() || value.trim() == own))
                };
                if !config.mounts.iter().any(is_selected) {
                    continue;
                }
                let name = config.labels.get("com.docker.swarm.task.name").unwrap_or(&config.hostname);
                let own = commands(&config.labels, moment);
                let own =
                    own.map_err(|why| ExecError::Fatal(format!("save the volumes of {name}: {why}")))?;
                let task = |command| Task { id: id.clone(), container: name.clone(), command };
                found.get_or_insert_with(Vec::new).extend(own.into_iter().map(task));
            }
        }
        Ok(found)
    }

    async fn run(&self, task: &Task, limit: Duration) -> Result<(), ExecError> {
        let Task { id, container, command } = task;
        let failed = |why: &str| {
            let label = &command.label;
            ExecError::Fatal(format!("run the command of the label {label} in {container}: {why}"))
        };
        let containers = self.containers.with(id);
        // Another backup may have frozen it, which does not take longer.
        let until = Instant::now() + FROZEN_MAX;
        while containers.is_frozen(id) {
            if Instant::now() > until {
                return Err(failed("it is paused"));
            }
            sleep(LOOK).await;
        }
        tracing::info!(task.id = id, label = command.label, "running a backup command from a label");
        let (args, user) = (command.args.clone(), command.user.clone());
        let program = ExecConfig { args, user, ends_whole: true, ..ExecConfig::default() };
        let ran = health::run(containers, id, &program, limit).await;
        let output = shortened(&ran.output);
        match ran.exit_code {
            Some(0) => Ok(()),
            Some(code) => Err(failed(&format!("exit code {code}: {output}"))),
            None => Err(failed(output)),
        }
    }

    /// Runs the commands of a moment one after the other, until one fails.
    async fn run_all(&self, volumes: &Selection, moment: Moment) -> Result<(), ExecError> {
        for task in self.commands(volumes, moment)?.unwrap_or_default() {
            self.run(&task, COMMAND_MAX).await?;
        }
        Ok(())
    }

    fn records(&self, start: &str) -> Vec<(PathBuf, Record)> {
        let entries = fs::read_dir(&self.saving.dir).into_iter().flatten().flatten();
        let named = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(start));
        named.filter_map(|entry| Some((entry.path(), read(&entry.path())?))).collect()
    }

    /// Returns the records of an operation that have one of these volumes.
    fn records_of(&self, start: &str, operation: Operation, volumes: &Selection) -> Vec<(PathBuf, Record)> {
        let mut records = self.records(start);
        records.retain(|(_, record)| {
            record.operation == operation && record.volumes.keys().any(|name| volumes.contains_key(name))
        });
        records
    }

    /// Records an operation, together with earlier ones of its kind and volumes whose last commands were not run yet.
    fn note(&self, mut record: Record) -> Result<Begun, ExecError> {
        let earlier = self.records_of(BEGUN, record.operation, &record.volumes);
        for (_, earlier) in &earlier {
            record.is_prepared |= earlier.is_prepared;
            for (name, value) in &earlier.volumes {
                record.volumes.entry(name.clone()).or_insert_with(|| value.clone());
            }
        }
        let write = || -> io::Result<PathBuf> {
            let mut file = tempfile::Builder::new().prefix(BEGUN).tempfile_in(&self.saving.dir)?;
            file.write_all(&serde_json::to_vec(&record)?)?;
            file.as_file().sync_all()?;
            let (_, path) = file.keep().map_err(|e| e.error)?;
            sync_dir(&self.saving.dir)?;
            Ok(path)
        };
        let path = write().map_err(failed)?;
        let (volumes, is_prepared) = (self.clone(), record.is_prepared);
        let begun = Begun { volumes, record: path, is_prepared, pause: Some(Duration::ZERO) };
        for (path, _) in earlier {
            // Its last commands may have begun meanwhile.
            remove_if_exists(&path).map_err(failed)?;
        }
        Ok(begun)
    }

    /// Runs the commands before an operation. Returns none if its containers have no commands.
    pub(super) async fn begin(
        &self,
        operation: Operation,
        volumes: &Selection,
    ) -> Result<Option<Begun>, ExecError> {
        let has_commands = |moment| Ok(self.commands(volumes, moment)?.is_some_and(|all| !all.is_empty()));
        // If those after the operation cannot be read, those before it must not run.
        let (is_prepared, has_last) = (has_commands(operation.first())?, has_commands(operation.last())?);
        if !is_prepared && !has_last {
            return Ok(None);
        }
        let begun = self.note(Record { operation, volumes: volumes.clone(), is_prepared })?;
        // From here on, the last commands of an earlier operation either run already, or are left to this one.
        while !self.records_of(ENDING, operation, volumes).is_empty() {
            sleep(LOOK).await;
        }
        self.run_all(volumes, operation.first()).await?;
        Ok(Some(begun))
    }

    /// Continues a backup whose containers were stopped after its first part.
    pub(super) fn continue_begun(&self, volumes: &Selection) -> Result<Option<Begun>, ExecError> {
        let operation = Operation::Backup;
        if self.records_of(BEGUN, operation, volumes).is_empty() {
            return Ok(None);
        }
        self.note(Record { operation, volumes: volumes.clone(), is_prepared: false }).map(Some)
    }

    /// Runs the commands after an operation when containers run with its volumes. Returns the errors.
    async fn finish(&self, record: &Path) -> Vec<String> {
        let until = Instant::now() + RETURN_MAX;
        // Without the file, a later operation runs them.
        while let Some(Record { operation, volumes, .. }) = read(record) {
            let tasks = match self.commands(&volumes, operation.last()) {
                Ok(None) | Err(ExecError::Temporary(_)) if Instant::now() < until => {
                    sleep(LOOK).await;
                    continue;
                }
                tasks => tasks,
            };
            let name = record.file_name().unwrap_or_default().to_string_lossy().replacen(BEGUN, ENDING, 1);
            let ending = record.with_file_name(name);
            if fs::rename(record, &ending).is_err() {
                break;
            }
            let mut errors = Vec::new();
            match tasks {
                Ok(tasks) => {
                    for task in tasks.into_iter().flatten() {
                        errors.extend(self.run(&task, COMMAND_MAX).await.err().map(|e| e.to_string()));
                    }
                }
                Err(e) => errors.push(e.to_string()),
            }
            if let Err(error) = fs::remove_file(&ending) {
                tracing::warn!(path = %ending.display(), %error, "the record of a backup cannot be removed");
            }
            for error in &errors {
                tracing::warn!(error, "a post-backup command failed");
            }
            return errors;
        }
        Vec::new()
    }

    /// Starts [`finish`](Self::finish), which goes on without the caller.
    fn start_finish(&self, record: PathBuf, pause: Duration) -> oneshot::Receiver<Vec<String>> {
        let (errors, result) = oneshot::channel();
        // While the daemon ends there is none, and the next one runs the commands.
        if let Ok(runtime) = Handle::try_current() {
            let volumes = self.clone();
            let mut endings = lock(&self.endings);
            while endings.try_join_next().is_some() {}
            let work = async move {
                sleep(pause).await;
                // The caller may have gone.
                let _gone = errors.send(volumes.finish(&record).await);
            };
            endings.spawn_on(work, &runtime);
        }
        result
    }

    /// Runs the commands after the operations that an earlier daemon has not finished.
    pub(in crate::executor) fn finish_left_over(&self) {
        for (path, _) in self.records(ENDING) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().replacen(ENDING, BEGUN, 1);
            if let Err(error) = fs::rename(&path, path.with_file_name(name)) {
                tracing::warn!(path = %path.display(), %error, "cannot run the post-backup commands of an earlier backup");
            }
        }
        for (path, _) in self.records(BEGUN) {
            drop(self.start_finish(path, Duration::ZERO));
        }
    }
}

impl Begun {
    /// Runs the commands after the operation, and returns the errors. If no container runs with the volumes now, as one restarts, they
    /// are run later, without the caller.
    pub(super) async fn end(mut self) -> Vec<String> {
        let Record { operation, volumes, .. } = read(&self.record).unwrap_or_default();
        if matches!(self.volumes.commands(&volumes, operation.last()), Ok(None)) {
            return Vec::new();
        }
        self.pause = None;
        let errors = self.volumes.start_finish(self.record.clone(), Duration::ZERO);
        errors.await.unwrap_or_default()
    }

    /// Leaves the commands after the backup to its second part. If there is none, they are run all the same.
    pub(super) fn leave(mut self) {
        self.pause = Some(RETURN_MAX);
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        if let Some(pause) = self.pause {
            drop(self.volumes.start_finish(self.record.clone(), pause));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_a_long_output_is_shown() {
        assert_eq!(shortened(" \n"), "it printed nothing");
        assert_eq!(shortened("no such database\n"), "no such database");
        let long = format!("{}ä{}", "x".repeat(5000), "y".repeat(WORDS_MAX - 1));
        assert_eq!(shortened(&long), "y".repeat(WORDS_MAX - 1));
    }
}
