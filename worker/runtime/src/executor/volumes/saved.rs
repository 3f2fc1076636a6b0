//! Copies of volumes in a repository ([`SavedVolumes`]): restores, lists, tests and removes them. `save.rs` makes them.

use std::io::Read;
use std::process::Stdio;
use std::sync::mpsc;

use async_stream::{stream, try_stream};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use swarm_types::volume::replaced::replaced_at;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::saved_volume::{
    BackupFile, Contents, RemoveCopies, Repository, RestoreVolume, SaveEvent, SaveMethod, SaveProgress,
    SaveVolumes, SavedVolumes,
};
use swarm_worker_executor::volume::{VolumeContent, VolumeStart};
use swarm_worker_volume::saved::{Message, Work};
use tokio::task::JoinSet;

use super::NodeVolumes;
use super::commands::Operation;
use super::copy::{Users, blocking, refused};

/// Number of events that wait for their reader.
const EVENTS_MAX: usize = 16;

fn stopped_early() -> ExecError {
    ExecError::Temporary("restore a volume: the copy ended early".into())
}

pub(super) fn progress(message: Message) -> Option<SaveProgress> {
    match message {
        Message::Progress { volume, done_bytes, total_bytes } => {
            Some(SaveProgress { volume, done_bytes, total_bytes, ..SaveProgress::default() })
        }
        _ => None,
    }
}

/// Returns the last message of a restore. `former`: the volume that has the replaced data.
fn replaced(former: Option<String>) -> SaveProgress {
    SaveProgress { replaced: former.unwrap_or_default(), ..SaveProgress::default() }
}

impl NodeVolumes {
    fn restore_one(self, restore: RestoreVolume) -> BoxStream<'static, Result<SaveProgress, ExecError>> {
        Box::pin(try_stream! {
            let name = restore.name;
            let exists = self.store.start_of_copy(&name).map_err(refused)?.is_some();
            self.refuse_used(&name, Users::All, false)?;
            let failed = |e: std::io::Error| ExecError::Temporary(format!("restore volume {name}: {e}"));
            let (archive, output) = std::io::pipe().map_err(failed)?;
            let work = Work::Restore { snapshot: restore.snapshot };
            let mut process = self.saving.start(restore.repository, work, output.into()).await?;
            let (sizes, size) = mpsc::channel::<(u64, u64)>();
            let (mut archive, mut size, mut writing) = (Some(archive), Some(size), None);
            while let Some(message) = process.next().await? {
                match message {
                    Message::Copy(copy) => {
                        if copy.method() == SaveMethod::Dumped && exists {
                            Err(ExecError::Fatal(format!(
                                "restore volume {name}: the copy contains a command's output, not the \
                                 volume's files: restore it as a new volume, and load it into the database"
                            )))?;
                        }
                        let start = VolumeStart {
                            name: name.clone(),
                            labels: restore.labels.clone(),
                            size_bytes: copy.size_bytes,
                            generation: restore.generation,
                            // A restore takes no volume out of the pool.
                            needs_reflinks: restore.needs_reflinks || (exists && self.store.has_reflinks(&name)),
                            written: self.store.written_now(),
                            ..VolumeStart::default()
                        };
                        let (archive, size) = (archive.take().ok_or_else(stopped_early)?, size.take());
                        let mut arriving = self.store.arriving();
                        writing = Some(tokio::task::spawn_blocking(move || {
                            let is_whole = |_, content: &VolumeContent| {
                                let expected = size.and_then(|size| size.recv().ok());
                                Ok(expected == Some((content.files, content.bytes)))
                            };
                            arriving.pass(&start, archive, is_whole).map(|_| arriving).map_err(refused)
                        }));
                    }
                    Message::Archived { files, bytes } => drop(sizes.send((files, bytes))),
                    other => {
                        if let Some(progress) = progress(other) {
                            yield progress;
                        }
                    }
                }
            }
            drop(sizes);
            let written = writing.ok_or_else(stopped_early)?.await;
            let mut arrived = written.map_err(|e| failed(std::io::Error::other(e)))??;
            let volumes = self.clone();
            let put = move || {
                let _turn = volumes.store.hold_for_copy(arrived.name()).map_err(refused)?;
                volumes.refuse_used(arrived.name(), Users::All, false)?;
                arrived.put().map_err(refused)
            };
            yield replaced(blocking(put).await?);
        })
    }

    /// Brings back the data that a restore has replaced. What is there now stays in the same way.
    async fn put_back(self, restore: RestoreVolume) -> Result<SaveProgress, ExecError> {
        let put = move || {
            let RestoreVolume { snapshot: former, name, .. } = &restore;
            let _turn = self.store.hold_for_copy(name).map_err(refused)?;
            let _former = self.store.hold_for_copy(former).map_err(refused)?;
            let is_there = self.store.start_of_copy(former).map_err(refused)?.is_some();
            if !is_there {
                let why = "this node no longer has that data: it is kept for 7 days";
                return Err(ExecError::Fatal(format!("restore volume {name} from {former}: {why}")));
            }
            for name in [name, former] {
                self.refuse_used(name, Users::All, false)?;
            }
            if restore.needs_reflinks {
                self.store.give_reflinks(former).map_err(refused)?;
            }
            let (labels, generation) = (restore.labels.clone(), restore.generation);
            self.store.put_back(name, former, labels, generation).map_err(refused)
        };
        Ok(replaced(blocking(put).await?))
    }
}

impl SavedVolumes for NodeVolumes {
    fn save(&self, save: SaveVolumes) -> BoxStream<'static, Result<SaveEvent, ExecError>> {
        let mut events = self.clone().save_all(save);
        let (sender, mut receiver) = tokio::sync::mpsc::channel(EVENTS_MAX);
        let mut work = JoinSet::new();
        // Goes on while the reader of the stream stands still, which would keep containers frozen otherwise.
        work.spawn(async move {
            while let Some(event) = events.next().await {
                match event {
                    // The next one has the same bytes and more.
                    Ok(SaveEvent::Progress(_)) => drop(sender.try_send(event)),
                    Ok(SaveEvent::Saved(_) | SaveEvent::Warning(_)) => drop(sender.send(event).await),
                    Err(_) => {
                        drop(events); // lets the containers continue
                        return drop(sender.send(event).await);
                    }
                }
            }
        });
        Box::pin(stream! {
            while let Some(event) = receiver.recv().await {
                yield event;
            }
            drop(work); // ends with this stream
        })
    }

    fn restore(&self, restore: RestoreVolume) -> BoxStream<'static, Result<SaveProgress, ExecError>> {
        match replaced_at(&restore.snapshot) {
            Some(_) => stream::once(self.clone().put_back(restore)).boxed(),
            None => self.clone().restore_one(restore),
        }
    }

    fn check(
        &self,
        repository: Repository,
        snapshot: String,
    ) -> BoxStream<'static, Result<SaveProgress, ExecError>> {
        let volumes = self.clone();
        Box::pin(try_stream! {
            let list = SavedVolumes::list(&volumes, repository.clone(), false).await;
            // Once the repository is open, only errors of the copy are permanent.
            list.map_err(|e| ExecError::Temporary(e.to_string()))?;
            let mut process = volumes.saving.start(repository, Work::Check { snapshot }, Stdio::null()).await?;
            while let Some(message) = process.next().await? {
                if let Some(progress) = progress(message) {
                    yield progress;
                }
            }
        })
    }

    fn list(&self, repository: Repository, creates: bool) -> BoxFuture<'_, Result<Contents, ExecError>> {
        Box::pin(async move {
            let mut process = self.saving.start(repository, Work::List { creates }, Stdio::null()).await?;
            let mut found = Contents::default();
            while let Some(message) = process.next().await? {
                match message {
                    Message::Copy(copy) => found.volumes.push(copy),
                    Message::Backup { name, size_bytes } => found.backups.push((name, size_bytes)),
                    Message::HostKeys(keys) => found.host_keys = keys,
                    Message::Unlisted(why) => found
                        .warnings
                        .push(format!("cannot list the cluster backups in the backup target: {why}")),
                    _ => {}
                }
            }
            Ok(found)
        })
    }

    fn remove(&self, copies: RemoveCopies) -> BoxFuture<'_, Result<u64, ExecError>> {
        Box::pin(async move {
            let RemoveCopies { repository, snapshots, backups, commands } = copies;
            // If this ends early, dropping `begun` runs the commands after the removal.
            let begun = self.begin(Operation::Removal, &commands).await?;
            let removed = async {
                let work = Work::Remove { snapshots, backups };
                let mut process = self.saving.start(repository, work, Stdio::null()).await?;
                let mut freed = 0;
                while let Some(message) = process.next().await? {
                    if let Message::Freed(bytes) = message {
                        freed = bytes;
                    }
                }
                Ok(freed)
            };
            let removed = removed.await;
            if let Some(begun) = begun {
                let _logged = begun.end().await;
            }
            removed
        })
    }

    fn unlock(&self, repository: Repository) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
        Box::pin(async move {
            let mut process = self.saving.start(repository, Work::Unlock, Stdio::null()).await?;
            let mut owners = Vec::new();
            while let Some(message) = process.next().await? {
                if let Message::Unlocked(owner) = message {
                    owners.push(owner);
                }
            }
            Ok(owners)
        })
    }

    fn put_backup(&self, repository: Repository, file: BackupFile) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move {
            let work = Work::PutBackup { name: file.name, data: STANDARD.encode(&file.data) };
            let mut process = self.saving.start(repository, work, Stdio::null()).await?;
            while process.next().await?.is_some() {}
            Ok(())
        })
    }

    fn fetch_backup(
        &self,
        repository: Repository,
        name: Option<String>,
    ) -> BoxFuture<'_, Result<BackupFile, ExecError>> {
        Box::pin(async move {
            let failed = |e: std::io::Error| ExecError::Temporary(format!("read a backup: {e}"));
            let (mut input, output) = std::io::pipe().map_err(failed)?;
            let mut process =
                self.saving.start(repository, Work::FetchBackup { name }, output.into()).await?;
            let content = tokio::task::spawn_blocking(move || {
                let mut data = Vec::new();
                input.read_to_end(&mut data).map(|_| data)
            });
            let mut found = None;
            while let Some(message) = process.next().await? {
                if let Message::Backup { name, size_bytes } = message {
                    found = Some((name, size_bytes));
                }
            }
            drop(process);
            let data = content.await.map_err(std::io::Error::other).flatten().map_err(failed)?;
            let whole = found.filter(|(_, size_bytes)| *size_bytes == data.len() as u64);
            let (name, _) = whole.ok_or_else(|| failed(std::io::ErrorKind::UnexpectedEof.into()))?;
            Ok(BackupFile { name, data: data.into() })
        })
    }
}
