//! Writes a volume into an archive, while containers may change it. Names are opened one by one in open directories,
//! and links are never followed: no file outside of the volume can get into the archive.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, readlinkat};
use nix::sys::stat::{Mode, major, minor};
use nix::unistd::{Whence, lseek};
use swarm_worker_executor::volume::VolumeContent;

use super::attributes::Attributes;
use super::base::{Base, NewFile};
use super::delta::Selection;
use super::digest::{Digest, FileDigest, PAGE};
use super::entry::{self, Entry, Kind, Segment};
use super::sent::Sent;

/// Size in bytes of the pieces in which files are read and written. Larger ones do not stay in a processor's cache while they
/// are encrypted and copied.
pub(super) const PIECE: usize = 64 << 10;

/// Writes an archive of `root`, with its attributes and all its content, to `out`. Sockets are left out, as they are
/// useless without their programs, and so are files that are deleted meanwhile. `sent`: files that the receiver has.
pub(super) fn pack(root: &Path, out: &mut impl Write, sent: Option<&mut Sent>) -> io::Result<VolumeContent> {
    walk(root, out, sent, None, None)
}

/// Does the same as [`pack`] for a receiver that has the snapshot `base`. What is the same there is not read, so the digest
/// covers only the data in the archive.
pub(super) fn pack_against(
    root: &Path,
    out: &mut impl Write,
    base: Option<Base>,
) -> io::Result<VolumeContent> {
    walk(root, out, None, base, None)
}

/// Does the same as [`pack_against`] for some of the entries.
pub(super) fn pack_selection(
    root: &Path,
    out: &mut impl Write,
    base: Base,
    selection: Selection,
) -> io::Result<VolumeContent> {
    walk(root, out, None, Some(base), Some(selection))
}

fn walk(
    root: &Path,
    out: &mut impl Write,
    sent: Option<&mut Sent>,
    base: Option<Base>,
    selection: Option<Selection>,
) -> io::Result<VolumeContent> {
    let (links, digest) = (BTreeMap::new(), Digest::default());
    let mut packer = Packer { out, sent, base, selection, links, digest, buffer: vec![0; PIECE] };
    let mut open = vec![packer.enter(File::open(root)?, Vec::new())?];
    while let Some(folder) = open.last_mut() {
        let Some(name) = folder.names.pop() else {
            packer.digest.other(&folder.path, &folder.meta, b"");
            open.pop();
            continue;
        };
        let path = below(&folder.path, name.as_bytes());
        let added = packer.add(&folder.file, &name, path.clone());
        let added = added.map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", shown(&path))));
        open.extend(added?);
    }
    entry::end(packer.out)?;
    packer.out.flush()?;
    Ok(packer.digest.finish())
}

struct Packer<'a, W> {
    out: &'a mut W,
    sent: Option<&'a mut Sent>,
    base: Option<Base>,
    /// None: all entries.
    selection: Option<Selection>,
    /// Files with several hard links, by device and inode number, with their first path.
    links: BTreeMap<(u64, u64), Vec<u8>>,
    digest: Digest,
    buffer: Vec<u8>,
}

/// A directory that is being read.
struct Folder {
    file: File,
    path: Vec<u8>,
    meta: Metadata,
    /// Remaining names, the next one last. They are sorted, so that a copy is read in the same order.
    names: Vec<OsString>,
}

pub(super) fn below(folder: &[u8], name: &[u8]) -> Vec<u8> {
    if folder.is_empty() { name.to_vec() } else { [folder, b"/", name].concat() }
}

pub(super) fn shown(path: &[u8]) -> String {
    String::from_utf8_lossy(path).into_owned()
}

/// Opens a handle to the file itself, which stays valid if the name is reused.
pub(super) fn look(folder: &File, name: &[u8]) -> io::Result<File> {
    let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    Ok(openat(folder, name, flags, Mode::empty())?.into())
}

/// Opens a file found by [`look`] for reading.
pub(super) fn open(found: &File) -> io::Result<File> {
    let quietly = libc::O_NOATIME | libc::O_NONBLOCK;
    File::options().read(true).custom_flags(quietly).open(itself(found))
}

/// Returns a path by which a file found by [`look`] can be opened.
pub(super) fn itself(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

impl<W: Write> Packer<'_, W> {
    fn enter(&mut self, file: File, path: Vec<u8>) -> io::Result<Folder> {
        let meta = file.metadata()?;
        let attributes = Attributes::of(&meta).with_extended(&file)?;
        Entry { path: path.clone(), kind: Kind::Folder, attributes }.write(self.out)?;
        let mut names: Vec<OsString> = match &mut self.selection {
            Some(selection) => selection.remove(&path).into_iter().flatten().collect(),
            None => {
                let names = fs::read_dir(itself(&file))?.map(|entry| entry.map(|entry| entry.file_name()));
                names.collect::<io::Result<_>>()?
            }
        };
        names.sort_unstable_by(|a, b| b.cmp(a));
        Ok(Folder { file, path, meta, names })
    }

    /// Adds the entry `name`. Returns it if it is a directory, whose content must be read next.
    fn add(&mut self, folder: &File, name: &OsString, path: Vec<u8>) -> io::Result<Option<Folder>> {
        let found = match look(folder, name.as_bytes()) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found?,
        };
        let meta = found.metadata()?;
        let kind = meta.file_type();
        if kind.is_dir() {
            return self.enter(open(&found)?, path).map(Some);
        }
        if kind.is_socket() {
            return Ok(None);
        }
        let number = (meta.dev(), meta.ino());
        if let Some(first) = self.links.get(&number) {
            self.digest.hard_link(&path, &meta, first);
            let kind = Kind::HardLink(first.clone());
            return Entry { path, kind, attributes: Attributes::of(&meta) }.write(self.out).map(|()| None);
        }
        if meta.nlink() > 1 {
            self.links.insert(number, path.clone());
        }
        if kind.is_file() {
            if self.sent.as_mut().is_some_and(|sent| sent.has(&path, &meta)) {
                self.digest.file(&path, &meta, FileDigest::default());
                let kind = Kind::Unchanged { size: meta.len() };
                return Entry { path, kind, attributes: Attributes::of(&meta) }
                    .write(self.out)
                    .map(|()| None);
            }
            return self.add_file(&open(&found)?, path).map(|()| None);
        }
        let device = || -> io::Result<(u32, u32)> {
            let number = |number: u64| u32::try_from(number).map_err(io::Error::other);
            Ok((number(major(meta.rdev()))?, number(minor(meta.rdev()))?))
        };
        let mut target = Vec::new();
        let kind = if kind.is_symlink() {
            target = readlinkat(&found, "")?.into_vec();
            Kind::Symlink(target.clone())
        } else if kind.is_fifo() {
            Kind::Fifo
        } else if kind.is_char_device() {
            device().map(|(major, minor)| Kind::CharDevice(major, minor))?
        } else {
            device().map(|(major, minor)| Kind::BlockDevice(major, minor))?
        };
        self.digest.other(&path, &meta, &target);
        Entry { path, kind, attributes: Attributes::of(&meta) }.write(self.out).map(|()| None)
    }

    fn add_file(&mut self, file: &File, path: Vec<u8>) -> io::Result<()> {
        let meta = file.metadata()?;
        let size = meta.len();
        let mut sent = self.sent.as_mut().map(|sent| sent.open(&path, file, &meta));
        let data = data(file, &meta)?;
        let attributes = Attributes::of(&meta).with_extended(file)?;
        let has_holes = data.iter().map(|segment| segment.length).sum::<u64>() < size;
        let threads = self.sent.as_ref().map_or(1, |sent| sent.threads());
        let changes = match &sent {
            Some(sent) if !has_holes => sent.changes(file, size, threads)?,
            _ => None,
        };
        let difference = match &mut self.base {
            Some(base) => base.difference(&NewFile {
                path: &path,
                file,
                meta: &meta,
                attributes: &attributes,
                data: &data,
            })?,
            None => changes.map(|data| Kind::Changed { size, data, former: Vec::new() }),
        };
        let kind = difference.unwrap_or(Kind::File { size, data });
        let data = match &kind {
            Kind::File { data, .. } | Kind::Changed { data, .. } => data.clone(),
            _ => Vec::new(),
        };
        if let Some(sent) = &mut sent {
            sent.resize(size, has_holes);
        }
        Entry { path: path.clone(), kind, attributes }.write(self.out)?;
        let (mut digest, mut stored) = (FileDigest::default(), 0);
        for Segment { offset, length } in data {
            let mut done = 0;
            while done < length {
                let wanted = usize::try_from(length - done).unwrap_or(PIECE).min(PIECE);
                let piece = &mut self.buffer[..wanted];
                // The header contains the length: data that is cut off meanwhile is replaced by zeros.
                let read = read_at(file, piece, offset + done)?;
                piece[read..].fill(0);
                digest.add(offset + done, piece);
                if let Some(sent) = &mut sent {
                    sent.add(offset + done, piece);
                }
                self.out.write_all(piece)?;
                done += wanted as u64;
            }
            stored += length;
        }
        self.out.write_all(&[0; 512][..entry::padding(stored)])?;
        self.digest.file(&path, &meta, digest);
        if let (Some(all), Some(sent)) = (&mut self.sent, sent) {
            all.close(path, sent);
        }
        Ok(())
    }
}

/// Fills the buffer as far as the file has data, and returns the number of bytes read.
pub(super) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut read = 0;
    while read < buffer.len() {
        match file.read_at(&mut buffer[read..], offset + read as u64) {
            Ok(0) => break,
            Ok(more) => read += more,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(read)
}

/// Returns the parts of a file that have data, in whole pages.
fn data(file: &File, meta: &Metadata) -> io::Result<Vec<Segment>> {
    let size = meta.len();
    if meta.blocks().saturating_mul(512) >= size {
        return Ok(vec![Segment { offset: 0, length: size }]);
    }
    let seek = |from: u64, whence| -> io::Result<Option<u64>> {
        match lseek(file, i64::try_from(from).map_err(io::Error::other)?, whence) {
            // There is no more data.
            Err(Errno::ENXIO) => Ok(None),
            found => Ok(u64::try_from(found?).ok()),
        }
    };
    let (mut data, mut at): (Vec<Segment>, u64) = (Vec::new(), 0);
    while at < size
        && let Some(start) = seek(at, Whence::SeekData)?
    {
        let end = seek(start, Whence::SeekHole)?.unwrap_or(size);
        let start = (start - start % PAGE).max(at);
        at = end.next_multiple_of(PAGE).min(size);
        match data.last_mut() {
            Some(last) if last.offset + last.length == start => last.length = at - last.offset,
            _ => data.push(Segment { offset: start, length: at.saturating_sub(start) }),
        }
    }
    Ok(data)
}
