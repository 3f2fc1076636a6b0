//! Reads volumes for other nodes, and creates copies of volumes from other nodes.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use nix::unistd::syncfs;
use swarm_sys::file::sync_dir;
use swarm_types::container::volume::DATA_DIR;
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;
use swarm_types::volume;
use swarm_types::volume::replaced::KEPT_FOR;
use swarm_types::volume::snapshot::VolumeSnapshot;
use swarm_worker_agent::executor::volume::{VolumeContent, VolumeStart};
use swarm_worker_shim::fill::is_empty;

use super::entry::invalid;
use super::pack::{PIECE, pack};
use super::sent::Sent;
use super::snapshot::{Mirror, clone_tree};
use super::unpack::unpack;
use super::{Record, VolumeError, Volumes, discard, disk};
use crate::sys::exchange;

const MEGABYTE: u64 = 1_000_000;

impl Volumes {
    /// Returns the description with which a copy begins, without the size; none if the volume does not exist.
    ///
    /// # Errors
    /// If the data is not in the volume's directory, or its files cannot be read.
    pub(crate) fn start_of_copy(&self, name: &str) -> Result<Option<VolumeStart>, VolumeError> {
        self.place(name)?;
        if !self.exists(name).map_err(|source| disk("read", name, source))? {
            return Ok(None);
        }
        let record = self.record(name).map_err(|source| disk("read", name, source))?;
        is_own(name, &record.options)?;
        Ok(Some(VolumeStart {
            name: name.to_owned(),
            labels: record.labels,
            options: record.options,
            size_bytes: 0,
            is_new: is_empty(&self.data(name)).unwrap_or(false),
            written: Timestamp(record.written_at_ms),
            generation: record.generation.unwrap_or(0),
            ..VolumeStart::default()
        }))
    }

    /// Writes a volume's data to `out` as an archive. `sent`: files that the receiver has. `threads`: most threads that
    /// compare a file with what was sent. Blocks.
    ///
    /// # Errors
    /// If the data cannot be read, or `out` cannot be written.
    pub(crate) fn read_all(
        &self,
        name: &str,
        out: impl Write,
        mut sent: Option<&mut Sent>,
        threads: usize,
    ) -> Result<VolumeContent, VolumeError> {
        if let Some(sent) = &mut sent {
            sent.begin(self.clock.wall().0, threads);
        }
        let read = pack(&self.data(name), &mut BufWriter::with_capacity(PIECE, out), sent);
        read.map_err(|source| disk("read", name, source))
    }

    /// Prepares a copy of a volume from another node.
    pub(crate) fn arriving(&self) -> Arriving {
        Arriving {
            volumes: self.clone(),
            name: String::new(),
            needs_reflinks: false,
            snapshot: None,
            base: None,
            mirror: None,
            copy: None,
            former: None,
        }
    }

    /// Returns the current time, as the time at which a restored copy was written: it is the newest one.
    pub(crate) fn written_now(&self) -> Timestamp {
        self.clock.wall()
    }

    /// Returns the free space for volumes in bytes.
    pub(crate) fn free_bytes(&self) -> io::Result<u64> {
        let disk = statvfs(&self.dir)?;
        Ok(disk.blocks_available().saturating_mul(disk.fragment_size()))
    }

    /// True if a volume has what a restore has replaced long ago.
    pub(crate) fn is_over(&self, record: &Record) -> bool {
        record.kept_until_ms > 0 && record.kept_until_ms <= self.clock.wall().0
    }

    /// Puts the folder `from` in the place of a volume, whose data stays as another volume for some days. Returns its name.
    /// Removes nothing if it fails. After an interruption, that other volume has the new data or the former, and does not expire:
    /// it may be all that is left of either.
    pub(super) fn replace(&self, name: &str, from: &Path) -> Result<String, VolumeError> {
        let now = self.clock.wall();
        let mut seconds =
            (0..).map(|second| volume::replaced::name(name, now.plus(Duration::from_secs(second))));
        let former =
            seconds.find(|former| self.dir.join(former).symlink_metadata().is_err()).unwrap_or_default();
        let replace = || -> io::Result<()> {
            // First under the name of the former data, so that a power failure between these steps loses neither.
            let beside = self.dir.join(&former);
            fs::rename(from, &beside)?;
            if let Err(e) = put_in_place(&beside, &self.dir.join(name)) {
                if let Err(error) = fs::rename(&beside, from) {
                    tracing::warn!(volume.name = former, %error, "restored data was left in a separate volume");
                }
                return Err(e);
            }
            sync_dir(&self.dir)
        };
        replace().map_err(|source| disk("write", name, source))?;
        self.commit_change(&former, |record| {
            (record.is_local, record.kept_until_ms) = (true, now.plus(KEPT_FOR).0);
        })?;
        Ok(former)
    }

    /// Brings back data that was replaced, and keeps what is there now in the same way. Returns the name of the volume that has it.
    ///
    /// # Errors
    /// If the folders cannot be changed; both volumes are as before then.
    pub(crate) fn put_back(
        &self,
        name: &str,
        former: &str,
        labels: Labels,
        generation: u64,
    ) -> Result<Option<String>, VolumeError> {
        let (from, written_at_ms) = (self.place(former)?, self.clock.wall().0);
        let place = self.place(name)?;
        let before = self.record(former).map_err(|source| disk("read", former, source))?;
        self.commit_change(former, |record| {
            (record.labels, record.generation) = (labels, Some(generation));
            (record.is_local, record.kept_until_ms, record.written_at_ms) = (false, 0, written_at_ms);
        })?;
        let put = if place.exists() {
            self.replace(name, &from).map(Some)
        } else {
            let renamed = fs::rename(&from, &place).and_then(|()| sync_dir(&self.dir));
            renamed.map(|()| None).map_err(|source| disk("write", name, source))
        };
        if put.is_err() {
            // If this fails too, the data only does not expire.
            let _kept = self.change(former, |record| *record = before);
        }
        put
    }

    fn has_room(&self, start: &VolumeStart, needs_reflinks: bool) -> Result<(), VolumeError> {
        let free = self.room(needs_reflinks, start.size_bytes).map_err(|e| disk("write", &start.name, e))?;
        match start.size_bytes <= free {
            true => Ok(()),
            false => Err(VolumeError::NoRoom {
                name: start.name.clone(),
                dir: self.dir.clone(),
                wanted: start.size_bytes.div_ceil(MEGABYTE),
                free: free / MEGABYTE,
            }),
        }
    }

    /// Returns the directory of a volume. Fails for an invalid name, which could lead elsewhere.
    fn place(&self, name: &str) -> Result<PathBuf, VolumeError> {
        match swarm_types::valid::volume_name(name) {
            Ok(()) => Ok(self.dir.join(name)),
            Err(e) => Err(disk("read", name, io::Error::new(io::ErrorKind::InvalidInput, e))),
        }
    }
}

fn is_own(name: &str, options: &std::collections::BTreeMap<String, String>) -> Result<(), VolumeError> {
    let device = options.get("device").or_else(|| options.get("type")).cloned().unwrap_or_default();
    match options.is_empty() {
        true => Ok(()),
        false => Err(VolumeError::Elsewhere { name: name.to_owned(), device }),
    }
}

/// Copy of a volume that arrives in passes, in a directory beside the volumes.
pub(crate) struct Arriving {
    volumes: Volumes,
    name: String,
    /// True once a pass has needed them: files are renamed from one pass to the next, so all are on one file system.
    needs_reflinks: bool,
    /// Snapshot that the copy becomes, with the generation of its volume; none: it becomes the volume.
    snapshot: Option<(VolumeSnapshot, u64)>,
    /// Clone of the snapshot to which the next archive has the differences.
    base: Option<Making>,
    /// Takes the place of `base` and `copy` for a delta.
    mirror: Option<Mirror>,
    /// None: no pass is complete.
    copy: Option<Making>,
    /// Rest of the pass before, whose removal may take long.
    former: Option<Making>,
}

impl Arriving {
    /// Clones the snapshot that `start` names as the base of its archive. Returns false if this node lacks it. Blocks.
    ///
    /// # Errors
    /// If the snapshot cannot be cloned.
    pub(crate) fn clone_base(&mut self, start: &VolumeStart) -> Result<bool, VolumeError> {
        let (name, volumes) = (&start.name, &self.volumes);
        volumes.place(name)?;
        let Some(id) = &start.base else { return Ok(true) };
        let Some(snapshot) = volumes.pin_snapshot(name, id)? else { return Ok(false) };
        if start.is_delta {
            self.mirror = Some(volumes.mirror_of(&snapshot).map_err(|source| disk("write", name, source))?);
            return Ok(true);
        }
        let clone = || -> io::Result<Making> {
            let base = Making(volumes.prepare(name, &Record { needs_reflinks: true, ..Record::default() })?);
            clone_tree(snapshot.data(), &base.0.join(DATA_DIR))?;
            Ok(base)
        };
        self.base = Some(clone().map_err(|source| disk("write", name, source))?);
        self.needs_reflinks = true;
        Ok(true)
    }

    /// Writes an archive to the disk: the first one has all data, the others what has changed. `is_whole` checks the
    /// copy, with the rest of the stream. Blocks.
    ///
    /// # Errors
    /// If any step fails. The copy is removed then; an existing volume is unchanged.
    pub(crate) fn pass<R: Read>(
        &mut self,
        start: &VolumeStart,
        mut from: R,
        is_whole: impl FnOnce(R, &VolumeContent) -> io::Result<bool>,
    ) -> Result<VolumeContent, VolumeError> {
        drop(self.former.take());
        self.name.clone_from(&start.name);
        self.needs_reflinks |= start.needs_reflinks || start.snapshot.is_some();
        let about =
            start.snapshot.clone().map(|about| VolumeSnapshot { volume: start.name.clone(), ..about });
        self.snapshot = about.map(|about| (about, start.generation));
        let (name, volumes) = (&start.name, &self.volumes);
        volumes.place(name)?;
        is_own(name, &start.options)?;
        is_own(name, &volumes.record(name).map_err(|source| disk("read", name, source))?.options)?;
        volumes.has_room(start, self.needs_reflinks)?;
        let mirror = self.mirror.take();
        if start.is_delta {
            let apply = || -> io::Result<Option<(Mirror, VolumeContent)>> {
                let mirror = mirror.filter(|_| start.snapshot.is_some());
                let (mirror, content) =
                    mirror.ok_or_else(|| invalid("a delta has no base"))?.apply(&mut from)?;
                Ok(is_whole(from, &content)?.then_some((mirror, content)))
            };
            let applied = apply().map_err(|source| disk("write", name, source))?;
            let (mirror, content) = applied.ok_or_else(|| VolumeError::Differs(name.clone()))?;
            self.mirror = Some(mirror);
            return Ok(content);
        }
        let record = Record {
            labels: start.labels.clone(),
            created_at_ms: volumes.clock.wall().0,
            written_at_ms: start.written.0,
            generation: Some(start.generation),
            needs_reflinks: self.needs_reflinks,
            ..Record::default()
        };
        let former = self.base.take().or(self.copy.take());
        let write = || -> io::Result<Option<(Making, Option<Making>, VolumeContent)>> {
            let copy = Making(volumes.prepare(name, &record)?);
            let data = copy.0.join(DATA_DIR);
            let former_data = former.as_ref().map(|former| former.0.join(DATA_DIR));
            let content = unpack(&mut from, &data, former_data.as_deref())?;
            if !is_whole(from, &content)? {
                return Ok(None);
            }
            syncfs(File::open(&data)?)?;
            Ok(Some((copy, former, content)))
        };
        let written = write().map_err(|source| disk("write", name, source))?;
        let (copy, former, content) = written.ok_or_else(|| VolumeError::Differs(name.clone()))?;
        (self.copy, self.former) = (Some(copy), former);
        Ok(content)
    }

    /// Returns the name of the volume.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// True if the copy becomes a snapshot, and the volume stays as it is.
    pub(crate) fn is_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Creates a volume of the copy, and replaces an existing one of that name. The copy of a snapshot becomes a snapshot.
    ///
    /// # Errors
    /// If no pass is complete, or the directory cannot be replaced; an existing volume is unchanged then.
    pub(crate) fn put(&mut self) -> Result<(), VolumeError> {
        let name = &self.name;
        let place = self.volumes.place(name)?;
        if let Some((mirror, (about, generation))) = self.mirror.take().zip(self.snapshot.as_ref()) {
            return self.volumes.store_mirror(mirror, about, *generation);
        }
        let copy = self.copy.as_ref().ok_or_else(|| disk("write", name, invalid("no data has arrived")))?;
        if let Some((about, generation)) = &self.snapshot {
            return self.volumes.store_snapshot(about, *generation, &copy.0.join(DATA_DIR));
        }
        let put = || -> io::Result<()> {
            put_in_place(&copy.0, &place)?;
            sync_dir(&self.volumes.dir)
        };
        put().map_err(|source| disk("write", name, source))
    }

    /// Same as [`put`](Self::put), but the data of an existing volume stays as another volume of this node, whose name is returned.
    ///
    /// # Errors
    /// As `put`.
    pub(crate) fn put_beside(&mut self) -> Result<Option<String>, VolumeError> {
        let place = self.volumes.place(&self.name)?;
        if !place.exists() || is_empty(&place.join(DATA_DIR)).unwrap_or(false) {
            return self.put().map(|()| None);
        }
        let copy =
            self.copy.as_ref().ok_or_else(|| disk("write", &self.name, invalid("no data has arrived")))?;
        self.volumes.replace(&self.name, &copy.0).map(Some)
    }
}

/// Moves the directory of a volume to `place`, in one step even if another one exists there. That one is at `from` then.
fn put_in_place(from: &Path, place: &Path) -> io::Result<()> {
    match place.exists() {
        true => exchange(from, place).map_err(|e| {
            let why = "the file system cannot swap directories atomically: remove the volume first";
            if e.kind() == io::ErrorKind::InvalidInput { io::Error::other(why) } else { e }
        }),
        false => fs::rename(from, place),
    }
}

/// Directory of a volume that is unfinished, or was replaced; removed when this is dropped.
struct Making(PathBuf);

impl Drop for Making {
    fn drop(&mut self) {
        match discard(&self.0) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(path = %self.0.display(), error = %e, "an old copy of a volume cannot be removed yet");
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests;
