//! Unpacks an archive into a new volume. Each file is created in an open directory that was created before it: no name
//! in an archive leads out of the volume.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{
    AtFlags, FallocateFlags, OFlag, OpenHow, ResolveFlag, fallocate, openat, openat2, renameat,
};
use nix::sys::stat::{
    FchmodatFlags, Mode, SFlag, UtimensatFlags, fchmodat, makedev, mkdirat, mknodat, utimensat,
};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, fchownat, linkat, symlinkat};
use swarm_worker_executor::volume::VolumeContent;

use super::attributes::{Attributes, remove_default_acl};
use super::digest::{Digest, FileDigest};
use super::entry::{self, Entry, Kind, Segment, invalid};
use super::pack::{PIECE, below, itself, look, shown};
use crate::sys::begin_write_back;

/// Number of bytes of a file after which the disk begins to write them, while more arrive.
const CACHED: usize = 16 << 20;

/// Writes data into a file at an offset.
type WriteAt = fn(&File, &[u8], u64) -> io::Result<()>;

/// Unpacks an archive of [`super::pack::pack`] into the empty directory `root`. The attributes for the digest are read
/// back from the disk, but not the content. `former`: directory of the pass before, from which files that are not in the
/// archive are taken.
pub(super) fn unpack(from: &mut impl Read, root: &Path, former: Option<&Path>) -> io::Result<VolumeContent> {
    unpack_into(from, root, former, false)
}

/// Does the same as [`unpack`] for a `root` that has other entries, and may have the directories of the archive.
pub(super) fn merge(from: &mut impl Read, root: &Path, former: &Path) -> io::Result<VolumeContent> {
    unpack_into(from, root, Some(former), true)
}

fn unpack_into(
    from: &mut impl Read,
    root: &Path,
    former: Option<&Path>,
    merges: bool,
) -> io::Result<VolumeContent> {
    let first = Entry::read(from)?.filter(|first| first.path.is_empty() && first.kind == Kind::Folder);
    let first = first.ok_or_else(|| invalid("the archive does not begin with the volume's root"))?;
    let root = Folder { file: File::open(root)?, path: Vec::new(), attributes: first.attributes };
    let former = former.map(File::open).transpose()?;
    let mut unpacker = Unpacker {
        from,
        former,
        merges,
        open: Vec::new(),
        digest: Digest::default(),
        buffer: vec![0; PIECE],
    };
    unpacker.enter(root)?;
    while let Some(entry) = Entry::read(unpacker.from)? {
        let path = entry.path.clone();
        unpacker.add(entry).map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", shown(&path))))?;
    }
    while let Some(folder) = unpacker.open.pop() {
        unpacker.leave(folder)?;
    }
    Ok(unpacker.digest.finish())
}

struct Unpacker<'a, R> {
    from: &'a mut R,
    former: Option<File>,
    /// True if directories may exist.
    merges: bool,
    /// The directory that is being filled and its parents, the root first.
    open: Vec<Folder>,
    digest: Digest,
    buffer: Vec<u8>,
}

struct Folder {
    file: File,
    path: Vec<u8>,
    /// Attributes that are set when the directory is full: its time changes with each file, and it may be read-only.
    attributes: Attributes,
}

impl<R: Read> Unpacker<'_, R> {
    fn enter(&mut self, folder: Folder) -> io::Result<()> {
        if self.merges {
            remove_default_acl(&folder.file)?;
        }
        self.open.push(folder);
        Ok(())
    }

    fn leave(&mut self, folder: Folder) -> io::Result<()> {
        match self.merges {
            true => folder.attributes.replace(&folder.file)?,
            false => folder.attributes.apply(&folder.file)?,
        }
        self.digest.other(&folder.path, &folder.file.metadata()?, b"");
        Ok(())
    }

    fn add(&mut self, entry: Entry) -> io::Result<()> {
        let Entry { path, kind, attributes } = entry;
        let (parent, name) = match path.iter().rposition(|byte| *byte == b'/') {
            Some(slash) => (&path[..slash], &path[slash + 1..]),
            None => (&path[..0], &path[..]),
        };
        if matches!(name, b"" | b"." | b"..") || below(parent, name) != path {
            return Err(invalid("invalid file name"));
        }
        while self.open.last().is_some_and(|folder| folder.path != parent) {
            let full = self.open.pop();
            full.map_or(Ok(()), |folder| self.leave(folder))?;
        }
        let Some(folder) = self.open.last() else {
            return Err(invalid("its parent directory does not precede it"));
        };
        let new = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        match kind {
            Kind::Folder => {
                let file = self.create_folder(name)?;
                self.enter(Folder { file, path, attributes })?;
            }
            Kind::File { size, data } => {
                let file = openat(&folder.file, name, new | OFlag::O_WRONLY, Mode::S_IRUSR | Mode::S_IWUSR)?;
                let file = File::from(file);
                let digest = self.fill(&file, size, &data, File::write_all_at)?;
                attributes.apply(&file)?;
                self.digest.file(&path, &file.metadata()?, digest);
            }
            Kind::Unchanged { size } => {
                let made = self.take(&path, name)?.metadata()?;
                if made.len() != size {
                    return Err(invalid("the file had a different size in the previous pass"));
                }
                self.digest.file(&path, &made, FileDigest::default());
            }
            Kind::Changed { size, data, former } => {
                let found = self.take(if former.is_empty() { &path } else { &former }, name)?;
                let file = File::options().read(true).write(true).open(itself(&found))?;
                let digest = self.fill(&file, size, &data, overwrite)?;
                attributes.replace(&file)?;
                self.digest.file(&path, &file.metadata()?, digest);
            }
            Kind::HardLink(first) => {
                self.link(&first, name)?;
                let made = self.made(name)?;
                self.digest.hard_link(&path, &made, &first);
            }
            Kind::Symlink(target) => {
                symlinkat(&target[..], &folder.file, name)?;
                let made = self.finish(name, &attributes, true)?;
                self.digest.other(&path, &made, &target);
            }
            Kind::Fifo | Kind::CharDevice(..) | Kind::BlockDevice(..) => {
                let (kind, device) = match kind {
                    Kind::CharDevice(major, minor) => (SFlag::S_IFCHR, makedev(major.into(), minor.into())),
                    Kind::BlockDevice(major, minor) => (SFlag::S_IFBLK, makedev(major.into(), minor.into())),
                    _ => (SFlag::S_IFIFO, 0),
                };
                mknodat(&folder.file, name, kind, Mode::empty(), device)?;
                let made = self.finish(name, &attributes, false)?;
                self.digest.other(&path, &made, b"");
            }
        }
        Ok(())
    }

    /// Creates a directory in the innermost one, and opens it.
    fn create_folder(&self, name: &[u8]) -> io::Result<File> {
        match mkdirat(self.folder()?, name, Mode::S_IRWXU) {
            Err(Errno::EEXIST) if self.merges => {}
            created => created?,
        }
        let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        Ok(openat(self.folder()?, name, flags, Mode::empty())?.into())
    }

    /// Writes a file's data at its offsets; the gaps stay holes.
    fn fill(&mut self, file: &File, size: u64, data: &[Segment], write: WriteAt) -> io::Result<FileDigest> {
        let (mut digest, mut stored, mut cached) = (FileDigest::default(), 0, 0);
        for Segment { offset, length } in data {
            let mut done = 0;
            while done < *length {
                let wanted = usize::try_from(length - done).unwrap_or(PIECE).min(PIECE);
                let piece = &mut self.buffer[..wanted];
                self.from.read_exact(piece)?;
                write(file, piece, offset + done)?;
                digest.add(offset + done, piece);
                done += wanted as u64;
                cached += wanted;
                if cached >= CACHED {
                    // The end of the pass waits for the disk, so an error here changes nothing.
                    let _later = begin_write_back(file.as_fd());
                    cached = 0;
                }
            }
            stored += length;
        }
        self.from.read_exact(&mut [0; 512][..entry::padding(stored)])?;
        file.set_len(size)?;
        Ok(digest)
    }

    /// Moves a file from the pass before to the innermost directory.
    fn take(&self, path: &[u8], name: &[u8]) -> io::Result<File> {
        let former = self.former.as_ref().ok_or_else(|| invalid("there was no previous pass"))?;
        let (parent, former_name) = parent_of(former, path)?;
        renameat(&parent, former_name, self.folder()?, name)?;
        let found = look(self.folder()?, name)?;
        match found.metadata()?.is_file() {
            true => Ok(found),
            false => Err(invalid("the previous pass has no file with this name")),
        }
    }

    fn folder(&self) -> io::Result<&File> {
        self.open.last().map(|folder| &folder.file).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Returns the metadata of an entry that was just created in the innermost directory.
    fn made(&self, name: &[u8]) -> io::Result<Metadata> {
        look(self.folder()?, name)?.metadata()
    }

    fn link(&self, first: &[u8], name: &[u8]) -> io::Result<()> {
        let root = self.open.first().ok_or(io::ErrorKind::NotFound)?;
        let (parent, target) = parent_of(&root.file, first)?;
        linkat(parent, target, self.folder()?, name, AtFlags::empty()).map_err(Into::into)
    }

    /// Sets owner, permissions and times of an entry that cannot be opened.
    fn finish(&self, name: &[u8], attributes: &Attributes, is_link: bool) -> io::Result<Metadata> {
        let folder = self.folder()?;
        let owner = (Some(Uid::from_raw(attributes.uid)), Some(Gid::from_raw(attributes.gid)));
        fchownat(folder, name, owner.0, owner.1, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        if !is_link {
            // Just created here, so it is not a link.
            let mode = Mode::from_bits_truncate(attributes.mode);
            fchmodat(folder, name, mode, FchmodatFlags::FollowSymlink)?;
        }
        let (read, modified) = (TimeSpec::UTIME_OMIT, attributes.modified());
        utimensat(folder, name, &read, &modified, UtimensatFlags::NoFollowSymlink)?;
        self.made(name)
    }
}

/// Replaces a part of a file. New holes arrive as zeros, and become holes again where the file system can punch them.
fn overwrite(file: &File, piece: &[u8], offset: u64) -> io::Result<()> {
    let punch = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    if piece.iter().all(|byte| *byte == 0)
        && let (Ok(offset), Ok(length)) = (i64::try_from(offset), i64::try_from(piece.len()))
        && fallocate(file, punch, offset, length).is_ok()
    {
        return Ok(());
    }
    file.write_all_at(piece, offset)
}

/// Opens the directory of a path below `root`, without following links, and returns it with the last name.
pub(super) fn parent_of<'a>(root: &File, path: &'a [u8]) -> io::Result<(OwnedFd, &'a [u8])> {
    let (parent, name) = match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (&b"."[..], path),
    };
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS);
    Ok((openat2(root, parent, how)?, name))
}
