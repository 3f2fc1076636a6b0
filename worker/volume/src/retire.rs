//! The only code that deletes or replaces the data of volumes; `tests/tests/tidy/code.rs` checks that. All functions block.
//!
//! A node cannot know whether an order is stale or wrong. So a deletion needs a [`Reason`], and all other data that is in the way
//! is kept as the volume `NAME.before-TIME` (`replace.rs`).

mod carry;
mod replace;

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use swarm_sys::error::chain;
use swarm_sys::walk::Walk;
use swarm_sys::{file, tree};
use swarm_types::container::volume::DATA_DIR;
use swarm_types::id::SnapshotId;
use swarm_types::volume::replaced::replaced_at;
use swarm_types::volume::snapshot::SnapshotKind;

use super::mount::{is_mounted, unmount};
use super::pool::{DIR, is_pooled};
use super::{MAKING, Record, VolumeError, Volumes, disk};

/// Reason why data may be deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A user has removed it, on this node or in the cluster.
    Requested,
    /// Its documented retention has ended.
    Expired,
    /// It was only needed for a container or a transfer, or has no files.
    Temporary,
    /// A verified copy of it stays.
    Duplicate,
}

/// The ctime of a file, in seconds and nanoseconds.
pub type ChangeTime = (i64, i64);

fn changed_at(about: &fs::Metadata) -> ChangeTime {
    (about.ctime(), about.ctime_nsec())
}

impl Volumes {
    /// Deletes a volume and its snapshots, except standby copies; of data that is mounted from elsewhere, only the mount. Succeeds
    /// if there is none.
    ///
    /// # Errors
    /// If its files cannot be removed.
    pub fn delete(&self, name: &str, reason: Reason) -> Result<(), VolumeError> {
        let own = self.record(name).ok().and_then(|record| record.generation);
        self.delete_up_to(name, own.unwrap_or(0), reason)
    }

    /// Same as [`delete`](Self::delete), but the snapshots of later generations than `up_to` stay. 0: there are none.
    pub fn delete_up_to(&self, name: &str, up_to: u64, reason: Reason) -> Result<(), VolumeError> {
        let is_its = |kind, generation| kind != SnapshotKind::Standby && (up_to == 0 || generation <= up_to);
        match self.remove_snapshots_if(name, is_its) {
            Err(e) if self.has_reflinks(name) => return Err(disk("remove the snapshots of", name, e)),
            // A pool that does not mount must not keep the volumes outside of it.
            _ => {}
        }
        self.delete_directory(name, reason).map_err(|source| disk("remove", name, source))
    }

    fn delete_directory(&self, name: &str, reason: Reason) -> io::Result<()> {
        if !self.exists(name)? {
            return Ok(());
        }
        unmount(&self.data(name))?;
        // Renamed first, so that the rest is not taken for a volume if this is interrupted.
        let going = self.aside(name);
        fs::rename(self.dir.join(name), &going)?;
        file::sync_dir(&self.dir)?;
        if reason != Reason::Temporary {
            tracing::info!(volume.name = name, ?reason, "volume data deleted");
        }
        discard(&going)
    }

    /// Deletes what else the node has of a volume that a user has removed: its snapshots up to a generation, and its data if a
    /// later volume of that name came first. 0: only this node's data was removed, so a standby copy stays for the managers.
    pub fn delete_remains(&self, name: &str, up_to: u64) -> Result<(), VolumeError> {
        let is_removed = |record: &Record| {
            record.displaced.as_ref().is_some_and(|one| one.name == name && one.removals.contains(&up_to))
        };
        self.delete_kept_if(is_removed, Reason::Requested)?;
        let deleted = self.remove_snapshots_if(name, |kind, generation| match up_to {
            0 => kind != SnapshotKind::Standby,
            _ => generation <= up_to,
        });
        deleted.map_err(|source| disk("remove the snapshots of", name, source))
    }

    /// Deletes a snapshot, if it exists. The files of a pinned one go with its last pin.
    pub fn delete_snapshot(&self, name: &str, id: &SnapshotId, reason: Reason) -> Result<(), VolumeError> {
        tracing::debug!(volume.name = name, snapshot.id = %id, ?reason, "deleting a snapshot");
        self.remove_snapshot(name, id).map_err(|source| disk("remove a snapshot of", name, source))
    }

    /// Deletes the replaced data whose retention has ended.
    pub(crate) fn delete_expired(&self) {
        let now_ms = self.clock.wall().0;
        let is_over = |record: &Record| (1..=now_ms).contains(&record.kept_until_ms);
        if let Err(e) = self.delete_kept_if(is_over, Reason::Expired) {
            tracing::warn!(error = chain(&e), "expired data of a volume cannot be removed yet");
        }
    }

    /// Returns the change time that a file would get now. The file system's clock lags behind the wall clock.
    pub fn change_time(&self) -> io::Result<ChangeTime> {
        Ok(changed_at(&tempfile::tempfile_in(&self.dir)?.metadata()?))
    }

    /// Deletes the replaced data `kept`, of which a verified copy began at `copied_at`, unless it has changed since.
    pub fn delete_if_unchanged(&self, kept: &str, copied_at: ChangeTime) -> Result<(), VolumeError> {
        let data = self.data(kept);
        let last_change = || {
            let root = changed_at(&fs::metadata(&data)?);
            Walk::new(&data)?.try_fold(root, |last, entry| Ok(last.max(changed_at(&entry?.about))))
        };
        if last_change().map_err(|source| disk("read", kept, source))? >= copied_at {
            return Ok(());
        }
        self.delete_if(kept, |record| record.kept_until_ms > 0, Reason::Duplicate)
    }

    /// Returns the volumes with data that was replaced or set aside, except those in a pool that does not mount.
    pub(super) fn kept(&self) -> io::Result<Vec<(String, Record)>> {
        self.list_where(|name| replaced_at(name).is_some() && self.dir.join(name).exists())
    }

    fn delete_kept_if(&self, goes: impl Fn(&Record) -> bool, reason: Reason) -> Result<(), VolumeError> {
        let mut kept = self.kept().map_err(|source| disk("read", "records", source))?;
        kept.retain(|(_, record)| goes(record));
        kept.iter().try_for_each(|(name, _)| self.delete_if(name, &goes, reason))
    }

    /// Checks the record under the volume's lock: a container or a restore may have claimed the data meanwhile.
    fn delete_if(
        &self,
        name: &str,
        goes: impl Fn(&Record) -> bool,
        reason: Reason,
    ) -> Result<(), VolumeError> {
        let _turn = self.hold_for_copy(name)?;
        let record = self.record(name).map_err(|source| disk("read", name, source))?;
        if goes(&record) { self.delete(name, reason) } else { Ok(()) }
    }

    /// Deletes the temporary directories of an earlier daemon.
    pub(super) fn delete_unfinished(&self) -> io::Result<()> {
        let entries = fs::read_dir(&self.dir)?.flatten();
        let unfinished = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(MAKING));
        unfinished.for_each(|entry| drop(Temporary(entry.path())));
        Ok(())
    }

    /// Returns an unused path for a volume that is being created.
    pub(super) fn temporary(&self, name: &str, needs_reflinks: bool) -> io::Result<Temporary> {
        Ok(Temporary(if needs_reflinks { self.aside_with_reflinks(name)? } else { self.aside(name) }))
    }
}

/// Directory of a volume under a temporary name; deleted when this is dropped, unless it was renamed.
pub(super) struct Temporary(PathBuf);

impl Temporary {
    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn data(&self) -> PathBuf {
        self.0.join(DATA_DIR)
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if self.0.symlink_metadata().is_ok()
            && let Err(error) = discard(&self.0)
        {
            tracing::warn!(path = %self.0.display(), %error, "an unfinished volume cannot be removed yet");
        }
    }
}

/// Removes the directory of a volume, also behind a link into the pool; of data that is mounted from elsewhere, only the
/// mount.
fn discard(dir: &Path) -> io::Result<()> {
    if !is_pooled(dir) {
        return unmount_and_remove(dir);
    }
    let volumes = dir.parent().unwrap_or(dir);
    let root = volumes.with_file_name(DIR);
    if !is_mounted(&root).unwrap_or(false) {
        return Err(io::Error::other("the pool is not mounted"));
    }
    // Otherwise a power loss could bring back the link under its former name, with a part of the data.
    file::sync_dir(volumes)?;
    unmount_and_remove(&volumes.join(fs::read_link(dir)?))?;
    file::sync_dir(&root)?;
    fs::remove_file(dir)
}

fn unmount_and_remove(dir: &Path) -> io::Result<()> {
    unmount(&dir.join(DATA_DIR))?;
    tree::remove_if_exists(dir)
}
