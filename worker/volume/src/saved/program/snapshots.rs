//! Saves snapshots of volumes: first the changed parts of large files, then all entries.

use std::path::PathBuf;
use std::sync::Arc;

use swarm_sys::walk::size;
use swarm_worker_executor::saved_volume::SaveMethod;
use swarm_worker_repository::{Kind, RepositoryError, Writer};

use super::super::message::{Message, describe};
use super::super::snapshot::{Origin, SnapshotSource, snapshot_tag};
use super::{Job, path, source_of};

impl Job {
    pub(super) fn save_snapshots(
        &self,
        mut writer: Writer,
        volumes: &[(String, PathBuf)],
        origins: &[Origin],
        method: SaveMethod,
        tags: &[String],
    ) -> Result<(), RepositoryError> {
        let (began, mut prepared) = (self.now(), Vec::with_capacity(volumes.len()));
        for ((volume, data), origin) in volumes.iter().zip(origins) {
            let (path, total_bytes) = (path(volume, method), size(data));
            self.progress.begin(volume, total_bytes);
            let files = origin.changed_files(data, &path, began);
            let parent = match &origin.changes {
                Some(changes) if !files.is_empty() => {
                    writer.save_changes(&path, &snapshot_tag(&changes.since), &files)?
                }
                _ => None,
            };
            prepared.push((path, total_bytes, parent));
        }
        let mut saved = Vec::with_capacity(volumes.len());
        for (((volume, data), origin), (path, total_bytes, parent)) in
            volumes.iter().zip(origins).zip(prepared)
        {
            self.progress.begin(volume, total_bytes);
            let mut snapshot = self.snapshot(volume, method, tags, origin.taken_at().unwrap_or(began));
            snapshot.tags.add(snapshot_tag(&origin.id));
            let files = source_of(&writer, volume, data, self.pass_after(began));
            let source =
                SnapshotSource { files, path: path.clone().into(), origin: Arc::new(origin.clone()), began };
            saved.push(writer.save(&source, &path, snapshot, parent.as_ref(), Kind::Final)?);
        }
        writer.confirm(&saved)?;
        saved.iter().for_each(|snapshot| self.send(Message::Copy(describe(snapshot))));
        Ok(())
    }
}
