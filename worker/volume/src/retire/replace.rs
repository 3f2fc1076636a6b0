//! Gives the name of a volume to other data, and keeps the data that had it. Callers hold the volume's turn for a copy, and no
//! container runs with it.

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use swarm_sys::file::sync_dir;
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;
use swarm_types::volume::replaced::{self, KEPT_FOR};
use swarm_worker_shim::fill::is_empty;

use super::super::mount::unmount;
use super::super::record::Displaced;
use super::super::snapshot::Pinned;
use super::super::{Record, VolumeError, Volumes, disk};
use super::{Reason, Temporary};

impl Volumes {
    /// Makes `new` the volume `name`. If that has files, they are kept for [`KEPT_FOR`] as another volume, whose name is returned.
    pub(crate) fn install(&self, name: &str, new: &Temporary) -> Result<Option<String>, VolumeError> {
        if self.exists(name).map_err(|source| disk("read", name, source))? && self.has_files(name) {
            return self.replace(name, new.path()).map(Some);
        }
        self.exchange(name, new.path()).map(|()| None)
    }

    /// Makes `new` the volume of which `snapshot` has just saved the present data.
    pub(crate) fn install_after(&self, snapshot: &Pinned, new: &Temporary) -> Result<(), VolumeError> {
        self.exchange(&snapshot.about().volume, new.path())
    }

    /// Makes `new` the volume `name`, of which it is a verified copy ([`Reason::Duplicate`]).
    pub(crate) fn install_duplicate(&self, name: &str, new: &Temporary) -> Result<(), VolumeError> {
        self.exchange(name, new.path())
    }

    /// Brings back data that was replaced, and keeps what is there now in the same way. Returns the name of the volume that has it.
    ///
    /// # Errors
    /// If the folders cannot be changed; both volumes are as before then.
    pub fn put_back(
        &self,
        name: &str,
        former: &str,
        labels: Labels,
        generation: u64,
    ) -> Result<Option<String>, VolumeError> {
        let (from, written_at_ms) = (self.place(former)?, self.clock.wall().0);
        self.place(name)?;
        let exists = self.exists(name).map_err(|source| disk("read", name, source))?;
        let before = self.record(former).map_err(|source| disk("read", former, source))?;
        self.commit_change(former, |record| {
            // Never lower, or a stale removal would apply to this data.
            record.generation = record.generation.max(Some(generation));
            (record.labels, record.displaced) = (labels, None);
            (record.is_local, record.kept_until_ms, record.written_at_ms) = (false, 0, written_at_ms);
        })?;
        let put = if exists {
            self.replace(name, &from).map(Some)
        } else {
            self.exchange(name, &from).map(|()| None)
        };
        if put.is_err() {
            // If this fails too, the data only does not expire.
            let _kept = self.change(former, |record| *record = before);
        }
        put
    }

    /// Renames a volume to one that stays until a user removes it, and returns that name. Without such a volume, returns the name
    /// from an earlier call with the same time, if there was one.
    pub fn set_aside(&self, name: &str, at: Timestamp) -> Result<Option<String>, VolumeError> {
        self.place(name)?;
        let kept_as = match self.exists(name).map_err(|source| disk("rename", name, source))? {
            true => Some(self.rename_aside(name, at)?),
            false => {
                let taken = names_from(name, at).take_while(|kept| self.is_taken(kept));
                // Data that was replaced in the same second has such a name too.
                taken.filter(|kept| self.record(kept).is_ok_and(|record| record.kept_until_ms == 0)).last()
            }
        };
        kept_as.iter().try_for_each(|kept| self.commit_change(kept, detach))?;
        Ok(kept_as)
    }

    /// Frees the name of an [outdated](Self::outdated) directory for the volume of this generation. A lower generation does not
    /// prove a removal, so files are set aside until [`delete_remains`](Self::delete_remains) brings the cluster's record of it.
    pub fn displace(&self, name: &str, generation: u64) -> Result<(), VolumeError> {
        let record = self.record(name).map_err(|source| disk("read", name, source))?;
        if record.is_removed {
            return self.delete(name, Reason::Requested);
        }
        // A mounted file system may hide files in the directory.
        unmount(&self.data(name)).map_err(|source| disk("unmount", name, source))?;
        if !self.has_files(name) {
            return self.delete_directory(name, Reason::Temporary).map_err(|e| disk("remove", name, e));
        }
        let removals = record.generation.unwrap_or(0).max(1)..generation;
        self.commit_change(&self.rename_aside(name, self.clock.wall())?, |record| {
            detach(record);
            record.options.clear();
            record.displaced = Some(Displaced { name: name.to_owned(), removals });
        })
    }

    /// True in any doubt.
    fn has_files(&self, name: &str) -> bool {
        !is_empty(&self.data(name)).unwrap_or(false)
    }

    fn is_taken(&self, name: &str) -> bool {
        self.dir.join(name).symlink_metadata().is_ok()
    }

    fn unused_name(&self, name: &str, at: Timestamp) -> String {
        names_from(name, at).find(|kept| !self.is_taken(kept)).unwrap_or_default()
    }

    fn rename_aside(&self, name: &str, at: Timestamp) -> Result<String, VolumeError> {
        let kept_as = self.unused_name(name, at);
        let renamed = fs::rename(self.dir.join(name), self.dir.join(&kept_as));
        renamed.and_then(|()| sync_dir(&self.dir)).map_err(|source| disk("rename", name, source))?;
        tracing::info!(volume.name = name, kept_as, "volume data set aside");
        Ok(kept_as)
    }

    /// Puts the folder `from` in the place of a volume, whose data stays as another volume for some days. Returns its name.
    /// Removes nothing if it fails. After an interruption, that other volume has the new data or the former, and does not expire:
    /// it may be all that is left of either.
    fn replace(&self, name: &str, from: &Path) -> Result<String, VolumeError> {
        let now = self.clock.wall();
        let kept_as = self.unused_name(name, now);
        let replace = || -> io::Result<()> {
            // First under the name of the former data, so that a power failure between these steps loses neither.
            let beside = self.dir.join(&kept_as);
            fs::rename(from, &beside)?;
            if let Err(e) = put_in_place(&beside, &self.dir.join(name)) {
                if let Err(error) = fs::rename(&beside, from) {
                    tracing::warn!(volume.name = kept_as, %error, "restored data was left in a separate volume");
                }
                return Err(e);
            }
            sync_dir(&self.dir)
        };
        replace().map_err(|source| disk("write", name, source))?;
        self.commit_change(&kept_as, |record| {
            detach(record);
            record.kept_until_ms = now.plus(KEPT_FOR).0;
        })?;
        tracing::info!(volume.name = name, kept_as, "replaced volume data is kept");
        Ok(kept_as)
    }

    fn exchange(&self, name: &str, from: &Path) -> Result<(), VolumeError> {
        let put = put_in_place(from, &self.dir.join(name));
        put.and_then(|()| sync_dir(&self.dir)).map_err(|source| disk("write", name, source))
    }
}

/// Returns the names for data of a volume that is kept at this time or in the seconds after it.
fn names_from(name: &str, at: Timestamp) -> impl Iterator<Item = String> {
    (0..).map(move |second| replaced::name(name, at.plus(Duration::from_secs(second))))
}

/// Makes a volume one of this node's users, to which no container has a claim.
fn detach(record: &mut Record) {
    (record.is_local, record.is_removed, record.kept_until_ms) = (true, false, 0);
    record.owner.clear();
}

/// Moves the directory of a volume to `place`, in one step even if another one exists there. That one is at `from` then.
fn put_in_place(from: &Path, place: &Path) -> io::Result<()> {
    match place.exists() {
        true => crate::sys::exchange(from, place).map_err(|e| {
            let why = "the file system cannot swap directories atomically: remove the volume first";
            if e.kind() == io::ErrorKind::InvalidInput { io::Error::other(why) } else { e }
        }),
        false => fs::rename(from, place),
    }
}
