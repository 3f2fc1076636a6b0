//! Reads volumes for other nodes, and creates copies of volumes from other nodes.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use nix::sys::statvfs::statvfs;
use nix::unistd::syncfs;
use swarm_types::time::Timestamp;
use swarm_types::volume::replaced::is_of;
use swarm_types::volume::snapshot::VolumeSnapshot;
use swarm_worker_executor::volume::{VolumeContent, VolumeStart};
use swarm_worker_shim::fill::is_empty;

use super::entry::invalid;
use super::pack::{PIECE, pack};
use super::retire::Temporary;
use super::sent::Sent;
use super::snapshot::{Mirror, clone_tree};
use super::unpack::unpack;
use super::{Record, VolumeError, Volumes, disk};

const MEGABYTE: u64 = 1_000_000;

impl Volumes {
    /// Returns the description with which a copy begins, without the size; none if the volume does not exist.
    ///
    /// # Errors
    /// If the data is not in the volume's directory, or its files cannot be read.
    pub fn start_of_copy(&self, name: &str) -> Result<Option<VolumeStart>, VolumeError> {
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
    pub fn read_all(
        &self,
        name: &str,
        out: impl Write,
        sent: Option<&mut Sent>,
        threads: usize,
    ) -> Result<VolumeContent, VolumeError> {
        self.read_directory(&self.data(name), out, sent, threads).map_err(|source| disk("read", name, source))
    }

    /// Does the same as [`Volumes::read_all`] for any directory.
    pub fn read_directory(
        &self,
        directory: &Path,
        out: impl Write,
        mut sent: Option<&mut Sent>,
        threads: usize,
    ) -> io::Result<VolumeContent> {
        if let Some(sent) = &mut sent {
            sent.begin(self.clock.wall().0, threads);
        }
        pack(directory, &mut BufWriter::with_capacity(PIECE, out), sent)
    }

    /// Prepares a copy of a volume from another node.
    pub fn arriving(&self) -> Arriving {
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
    pub fn written_now(&self) -> Timestamp {
        self.clock.wall()
    }

    /// Returns the free space for volumes in bytes.
    pub fn free_bytes(&self) -> io::Result<u64> {
        let disk = statvfs(&self.dir)?;
        Ok(disk.blocks_available().saturating_mul(disk.fragment_size()))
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
                kept: self.advice_on_kept(&start.name),
            }),
        }
    }

    /// Names the replaced data of a volume. The node does not delete it for space, as it may be the only copy.
    fn advice_on_kept(&self, name: &str) -> String {
        let kept = self.kept().unwrap_or_default().into_iter().map(|(kept, _)| kept);
        match kept.filter(|kept| is_of(kept, name)).collect::<Vec<_>>().join(" ").as_str() {
            "" => String::new(),
            names => format!(". If you no longer need its replaced data, run `swarmctl volume rm {names}`"),
        }
    }

    /// Returns the directory of a volume. Fails for an invalid name, which could lead elsewhere.
    pub(super) fn place(&self, name: &str) -> Result<PathBuf, VolumeError> {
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
pub struct Arriving {
    volumes: Volumes,
    name: String,
    /// True once a pass has needed them: files are renamed from one pass to the next, so all are on one file system.
    needs_reflinks: bool,
    /// Snapshot that the copy becomes, with the generation of its volume; none: it becomes the volume.
    snapshot: Option<(VolumeSnapshot, u64)>,
    /// Clone of the snapshot to which the next archive has the differences.
    base: Option<Temporary>,
    /// Takes the place of `base` and `copy` for a delta.
    mirror: Option<Mirror>,
    /// None: no pass is complete.
    copy: Option<Temporary>,
    /// Rest of the pass before, whose removal may take long.
    former: Option<Temporary>,
}

impl Arriving {
    /// Clones the snapshot that `start` names as the base of its archive. Returns false if this node lacks it. Blocks.
    ///
    /// # Errors
    /// If the snapshot cannot be cloned.
    pub fn clone_base(&mut self, start: &VolumeStart) -> Result<bool, VolumeError> {
        let (name, volumes) = (&start.name, &self.volumes);
        volumes.place(name)?;
        let Some(id) = &start.base else { return Ok(true) };
        let Some(snapshot) = volumes.pin_snapshot(name, id)? else { return Ok(false) };
        if start.is_delta {
            self.mirror = Some(volumes.mirror_of(&snapshot).map_err(|source| disk("write", name, source))?);
            return Ok(true);
        }
        let clone = || -> io::Result<Temporary> {
            let base = volumes.prepare(name, &Record { needs_reflinks: true, ..Record::default() })?;
            clone_tree(snapshot.data(), &base.data())?;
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
    pub fn pass<R: Read>(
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
        let write = || -> io::Result<Option<(Temporary, Option<Temporary>, VolumeContent)>> {
            let copy = volumes.prepare(name, &record)?;
            let data = copy.data();
            let former_data = former.as_ref().map(Temporary::data);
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
    pub fn name(&self) -> &str {
        &self.name
    }

    /// True if the copy becomes a snapshot, and the volume stays as it is.
    pub fn is_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Creates a volume of the copy. Returns the volume that has the replaced files, if there were any. The copy of a snapshot
    /// becomes a snapshot.
    ///
    /// # Errors
    /// If no pass is complete, or the directory cannot be replaced; an existing volume is unchanged then.
    pub fn put(&mut self) -> Result<Option<String>, VolumeError> {
        let Some((about, generation)) = &self.snapshot else {
            return self.volumes.install(&self.name, self.arrived()?);
        };
        match self.mirror.take() {
            Some(mirror) => self.volumes.store_mirror(mirror, about, *generation)?,
            None => self.volumes.store_snapshot(about, *generation, &self.arrived()?.data())?,
        }
        Ok(None)
    }

    /// Same as [`put`](Self::put) for a verified copy of the volume itself, which is therefore not kept.
    pub(super) fn put_duplicate(&self) -> Result<(), VolumeError> {
        self.volumes.install_duplicate(&self.name, self.arrived()?)
    }

    fn arrived(&self) -> Result<&Temporary, VolumeError> {
        self.copy.as_ref().ok_or_else(|| disk("write", &self.name, invalid("no data has arrived")))
    }
}

#[cfg(test)]
mod tests;
