//! Unpacks the tar archive of a layer into a directory that overlayfs can use as a lower directory.
//!
//! Sources of the rules: OCI image-spec v1 `layer.md`; kernel `overlayfs.rst` for the form of a whiteout on disk (a
//! character device 0:0, and `trusted.overlay.opaque=y` on a directory that hides everything below).

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{FileStat, Mode, SFlag, UtimensatFlags, fstatat, makedev, mkdirat, mknodat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{linkat, symlinkat};
use tar::EntryType;

use super::beneath::{Components, Outside, Root, components, through};
use super::compression::decoder;
use super::digest::{Digest, Hashing};
use super::tar_reader::{Entry, Piece, TarReader};

mod place;

use place::{Place, dress_path, set_time};

const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";
const AUFS: &[u8] = b".wh..wh.";
/// Number of zero bytes in a row that are stored as a hole.
const HOLE: usize = 16 * 1024;
pub(crate) const OPAQUE_XATTR: &str = "trusted.overlay.opaque";

/// Size limit in bytes of all directory names of a layer, which are kept in memory until the last entry.
const DIRECTORY_BYTES_MAX: u64 = 128 << 20;
/// Length limit in characters of a name in an error.
const SHOWN_MAX: usize = 200;

/// Limits for layers and archives, against archives that are made to fill a disk.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Uncompressed bytes of one layer, and of its files with all their holes.
    pub layer_bytes: u64,
    /// Number of entries in one layer, or in one archive.
    pub entries: u64,
    /// Bytes of one whole archive, with its own compression removed.
    pub archive_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { layer_bytes: 64 << 30, entries: 4_000_000, archive_bytes: 256 << 30 }
    }
}

/// Reason why a layer was not unpacked, with the name of the entry.
#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    /// The name of an entry leads out of the layer.
    #[error("refuse entry `{entry}`: it leads out of the layer")]
    Outside { entry: String },
    /// The name of an entry is not valid on Linux.
    #[error("refuse entry `{entry}`: its name has a NUL in it, or is longer than Linux allows")]
    Name { entry: String },
    /// The path of an entry goes through a file, or a link that leads to no directory of the layer.
    #[error(
        "refuse entry `{entry}`: its path goes through a file, or a link that leads to no directory of the layer"
    )]
    ThroughLink { entry: String },
    /// The target of a hard link is not in this layer.
    #[error("refuse hard link `{entry}`: its target `{target}` is not a file of this layer")]
    HardLink { entry: String, target: String },
    /// The type of an entry does not exist in layers.
    #[error("refuse entry `{entry}`: unknown kind {kind:#04x}")]
    Kind { entry: String, kind: u8 },
    /// The name of a whiteout contains no name to hide.
    #[error("refuse whiteout `{entry}`: it names nothing")]
    Whiteout { entry: String },
    /// The layer exceeds a limit.
    #[error("refuse layer: more than {limit} {what}")]
    TooLarge { what: &'static str, limit: u64 },
    /// The stream is not a tar archive, or it is damaged or truncated.
    #[error("read layer")]
    Read {
        #[source]
        source: io::Error,
    },
    /// The kernel has rejected an operation.
    #[error("create `{entry}`")]
    Create {
        entry: String,
        #[source]
        source: io::Error,
    },
    /// The digest of the uncompressed layer is not the one in the configuration.
    #[error("layer has diff id {actual}, want {wanted}")]
    DiffId { wanted: Digest, actual: Digest },
}

impl UnpackError {
    /// True if the disk is full or over quota: the same layer may be unpacked later.
    pub fn is_disk_full(&self) -> bool {
        match self {
            UnpackError::Create { source, .. } | UnpackError::Read { source } => is_disk_full(source),
            _ => false,
        }
    }
}

pub(crate) fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOSPC | libc::EDQUOT))
}

/// Result of unpacking a layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unpacked {
    /// Size in bytes of the uncompressed stream.
    pub bytes: u64,
    /// Directories that the layer needs but does not list: their attributes come from the layers below.
    pub implied: BTreeSet<PathBuf>,
}

/// Unpacks `packed` (uncompressed, gzip or zstd) into the empty directory `target`, and fails if its diff ID is not
/// `wanted`. Blocks. After an error, the caller must remove the content of `target`.
pub fn unpack_layer(
    packed: impl Read + Send,
    target: &Path,
    wanted: &Digest,
    limits: &Limits,
) -> Result<Unpacked, UnpackError> {
    let (_, plain) = decoder(packed).map_err(read_error)?;
    let mut archive = TarReader::new(Hashing::new(plain.take(limits.layer_bytes.saturating_add(1))));
    let mut layer = Layer::new(target, limits, limits.layer_bytes, true)?;
    layer.unpack_all(&mut archive)?;
    layer.finish_directories()?;
    // the padding after the last entry is part of the diff ID
    let mut rest = archive.into_inner();
    io::copy(&mut rest, &mut io::sink()).map_err(read_error)?;
    let (actual, bytes) = rest.finish();
    if bytes > limits.layer_bytes {
        return Err(UnpackError::TooLarge { what: "bytes", limit: limits.layer_bytes });
    }
    if actual != *wanted {
        return Err(UnpackError::DiffId { wanted: wanted.clone(), actual });
    }
    Ok(Unpacked { bytes, implied: layer.root.into_implied() })
}

/// Unpacks any archive (uncompressed, gzip or zstd) into the empty directory `target`. Names that are whiteouts in a
/// layer have no special meaning here. Blocks.
pub fn unpack_files(packed: impl Read + Send, target: &Path, limits: &Limits) -> Result<(), UnpackError> {
    let (_, plain) = decoder(packed).map_err(read_error)?;
    let mut archive = TarReader::new(plain.take(limits.archive_bytes));
    let mut layer = Layer::new(target, limits, limits.archive_bytes, false)?;
    layer.unpack_all(&mut archive)?;
    // The sender waits until the whole stream has been read.
    io::copy(&mut archive.into_inner(), &mut io::sink()).map_err(read_error)?;
    layer.finish_directories()
}

struct Layer {
    has_whiteouts: bool,
    root: Root,
    /// Directories with their times, which are set last: creating an entry in a directory changes its time.
    directories: Vec<(PathBuf, TimeSpec)>,
    /// Size in bytes of their names.
    directory_bytes: usize,
    entries: u64,
    entries_max: u64,
    /// Size of all files, with their holes.
    bytes: u64,
    bytes_max: u64,
    buffer: Vec<u8>,
}

impl Layer {
    fn new(target: &Path, limits: &Limits, bytes_max: u64, has_whiteouts: bool) -> Result<Self, UnpackError> {
        Ok(Layer {
            has_whiteouts,
            root: Root::open(target).map_err(|e| create_error("/", e))?,
            directories: Vec::new(),
            directory_bytes: 0,
            entries: 0,
            entries_max: limits.entries,
            bytes: 0,
            bytes_max,
            buffer: vec![0; 128 * 1024],
        })
    }

    fn unpack_all<R: Read>(&mut self, archive: &mut TarReader<R>) -> Result<(), UnpackError> {
        while let Some(entry) = archive.next_entry().map_err(read_error)? {
            self.entries += 1;
            self.bytes = self.bytes.saturating_add(entry.size);
            self.check_size()?;
            self.unpack_entry(&entry, archive)?;
        }
        self.check_size()
    }

    fn check_size(&self) -> Result<(), UnpackError> {
        let names = (self.directory_bytes + self.root.implied_bytes()) as u64;
        for (what, is, limit) in [
            ("entries", self.entries, self.entries_max),
            ("bytes", self.bytes, self.bytes_max),
            ("bytes of names of directories", names, DIRECTORY_BYTES_MAX),
        ] {
            if is > limit {
                return Err(UnpackError::TooLarge { what, limit });
            }
        }
        Ok(())
    }

    fn unpack_entry<R: Read>(
        &mut self,
        entry: &Entry,
        content: &mut TarReader<R>,
    ) -> Result<(), UnpackError> {
        let name = shown(&entry.name);
        let parts = components(&entry.name).map_err(|e| outside(e, &name))?;
        let Some((file, parent)) = parts.split_last() else {
            return self.root_entry(entry, name);
        };
        if self.has_whiteouts && file.as_bytes().starts_with(WHITEOUT) {
            return self.whiteout(&name, parent, file.as_bytes());
        }
        let place = Place::new(entry, parent.to_vec(), file.clone());
        match entry.kind {
            EntryType::Directory => self.directory(place),
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                self.regular(entry, content, &place)
            }
            EntryType::Link => self.hard_link(&entry.link, &place),
            EntryType::Symlink => self.symlink(&entry.link, &place),
            EntryType::Char | EntryType::Block | EntryType::Fifo => self.node(entry, &place),
            other => Err(UnpackError::Kind { entry: place.name, kind: other.as_byte() }),
        }
    }

    /// Applies the entry of the layer's own root, `./`.
    fn root_entry(&mut self, entry: &Entry, name: String) -> Result<(), UnpackError> {
        if entry.kind != EntryType::Directory {
            return Err(UnpackError::Outside { entry: name });
        }
        let place = Place::new(entry, Vec::new(), OsString::from("."));
        let dir = self.parent(&place)?;
        dress_path(dir, &place)?;
        self.directories.push((PathBuf::new(), place.time));
        Ok(())
    }

    fn directory(&mut self, place: Place) -> Result<(), UnpackError> {
        let there = self.existing(&place)?;
        let dir = self.parent(&place)?;
        if !there.is_some_and(|s| is_kind(&s, SFlag::S_IFDIR)) {
            let hides = there.is_some_and(|s| is_kind(&s, SFlag::S_IFCHR) && s.st_rdev == 0);
            self.clear(&place, there)?;
            let dir = self.parent(&place)?;
            mkdirat(dir, place.file.as_os_str(), Mode::from_bits_truncate(0o700))
                .map_err(|e| create_error(&place.name, e))?;
            if hides {
                make_opaque(&through(dir, &place.file), &place.name)?;
            }
            dress_path(dir, &place)?;
        } else {
            dress_path(dir, &place)?;
            self.root
                .no_more_implied(&place.parent, &place.file, false)
                .map_err(|e| walk_error(&place.name, e))?;
        }
        let path: PathBuf = place.parent.iter().chain([&place.file]).collect();
        self.directory_bytes += path.as_os_str().len();
        self.directories.push((path, place.time));
        Ok(())
    }

    fn regular<R: Read>(
        &mut self,
        entry: &Entry,
        content: &mut TarReader<R>,
        place: &Place,
    ) -> Result<(), UnpackError> {
        let there = self.existing(place)?;
        self.clear(place, there)?;
        let dir = self.parent(place)?;
        let flags = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let fd = openat(dir, place.file.as_os_str(), flags, Mode::from_bits_truncate(0o600))
            .map_err(|e| create_error(&place.name, e))?;
        copy_content(content, &mut File::from(fd), entry, &mut self.buffer)?;
        let dir = self.parent(place)?;
        dress_path(dir, place)?;
        set_time(dir, place)
    }

    /// Creates a hard link. Its target is resolved like any other name, and must exist already.
    fn hard_link(&mut self, link: &[u8], place: &Place) -> Result<(), UnpackError> {
        let refused = || UnpackError::HardLink { entry: place.name.clone(), target: shown(link) };
        let parts = components(link).map_err(|_| refused())?;
        let (target, target_parent) = parts.split_last().ok_or_else(refused)?;
        if target_parent == place.parent.as_slice() && *target == place.file {
            return Err(refused());
        }
        let from = self
            .root
            .directory(target_parent, false)
            .and_then(|fd| fd.try_clone().map_err(|_| Errno::EMFILE));
        let from = from.map_err(|_| refused())?;
        let there =
            fstatat(&from, target.as_os_str(), AtFlags::AT_SYMLINK_NOFOLLOW).map_err(|_| refused())?;
        if is_kind(&there, SFlag::S_IFDIR) {
            return Err(refused());
        }
        let old = self.existing(place)?;
        self.clear(place, old)?;
        let dir = self.parent(place)?;
        linkat(&from, target.as_os_str(), dir, place.file.as_os_str(), AtFlags::empty())
            .map_err(|e| create_error(&place.name, e))
    }

    fn symlink(&mut self, target: &[u8], place: &Place) -> Result<(), UnpackError> {
        let there = self.existing(place)?;
        self.clear(place, there)?;
        let dir = self.parent(place)?;
        symlinkat(OsStr::from_bytes(target), dir, place.file.as_os_str())
            .map_err(|e| create_error(&place.name, e))?;
        dress_path(dir, place)?;
        set_time(dir, place)
    }

    fn node(&mut self, entry: &Entry, place: &Place) -> Result<(), UnpackError> {
        let device = makedev(entry.device.0, entry.device.1);
        let (flag, device) = match entry.kind {
            EntryType::Char => (SFlag::S_IFCHR, device),
            EntryType::Block => (SFlag::S_IFBLK, device),
            _ => (SFlag::S_IFIFO, 0),
        };
        let there = self.existing(place)?;
        self.clear(place, there)?;
        let dir = self.parent(place)?;
        mknodat(dir, place.file.as_os_str(), flag, Mode::from_bits_truncate(0o600), device)
            .map_err(|e| create_error(&place.name, e))?;
        dress_path(dir, place)?;
        set_time(dir, place)
    }

    /// Applies a whiteout: `.wh.x` hides `x` of the layers below; `.wh..wh..opq` hides all lower content.
    fn whiteout(&mut self, name: &str, parent: &[OsString], file: &[u8]) -> Result<(), UnpackError> {
        let dir = self.root.directory(parent, true).map_err(|e| walk_error(name, e))?;
        if file == OPAQUE {
            return make_opaque(&through(dir, OsStr::new(".")), name);
        }
        if file.starts_with(AUFS) {
            return Ok(()); // metadata of aufs, which is no longer used
        }
        let hidden = OsStr::from_bytes(&file[WHITEOUT.len()..]);
        if matches!(hidden.as_bytes(), b"" | b"." | b"..") {
            return Err(UnpackError::Whiteout { entry: name.to_string() });
        }
        match fstatat(dir, hidden, AtFlags::AT_SYMLINK_NOFOLLOW) {
            // this layer's own directory is kept, and hides the one below
            Ok(there) if is_kind(&there, SFlag::S_IFDIR) => make_opaque(&through(dir, hidden), name),
            Ok(_) => Ok(()), // this layer's own file hides the one below anyway
            Err(Errno::ENOENT) => {
                mknodat(dir, hidden, SFlag::S_IFCHR, Mode::empty(), 0).map_err(|e| create_error(name, e))
            }
            Err(e) => Err(create_error(name, e)),
        }
    }

    fn parent(&mut self, place: &Place) -> Result<&OwnedFd, UnpackError> {
        self.root.directory(&place.parent, true).map_err(|e| walk_error(&place.name, e))
    }

    fn existing(&mut self, place: &Place) -> Result<Option<FileStat>, UnpackError> {
        let dir = self.parent(place)?;
        match fstatat(dir, place.file.as_os_str(), AtFlags::AT_SYMLINK_NOFOLLOW) {
            Ok(stat) => Ok(Some(stat)),
            Err(Errno::ENOENT) => Ok(None),
            Err(e) => Err(create_error(&place.name, e)),
        }
    }

    /// Removes an earlier entry of the same name.
    fn clear(&mut self, place: &Place, there: Option<FileStat>) -> Result<(), UnpackError> {
        let Some(stat) = there else { return Ok(()) };
        let is_dir = is_kind(&stat, SFlag::S_IFDIR);
        if is_dir {
            self.root
                .no_more_implied(&place.parent, &place.file, true)
                .map_err(|e| walk_error(&place.name, e))?;
        }
        let path = through(self.parent(place)?, &place.file);
        let done = match is_dir {
            true => swarm_sys::tree::remove(&path),
            false => std::fs::remove_file(&path),
        };
        self.root.forget();
        done.map_err(|source| UnpackError::Create { entry: place.name.clone(), source })
    }

    fn finish_directories(&mut self) -> Result<(), UnpackError> {
        for (path, time) in std::mem::take(&mut self.directories).iter() {
            let (parts, shown): (Components, _) =
                (path.iter().map(OsStr::to_owned).collect(), shown(path.as_os_str().as_bytes()));
            let dir = match self.root.directory(&parts, false) {
                // A later entry has replaced it.
                Err(Errno::ENOENT | Errno::ENOTDIR) => continue,
                dir => dir.map_err(|e| walk_error(&shown, e))?,
            };
            utimensat(dir, ".", time, time, UtimensatFlags::NoFollowSymlink)
                .map_err(|e| create_error(&shown, e))?;
        }
        Ok(())
    }
}

fn copy_content<R: Read>(
    content: &mut TarReader<R>,
    file: &mut File,
    entry: &Entry,
    buffer: &mut [u8],
) -> Result<(), UnpackError> {
    let failed = |source| UnpackError::Create { entry: shown(&entry.name), source };
    let mut has_holes = false;
    loop {
        // Holes are kept: a file of several terabytes may have only a few bytes of data.
        let hole = match content.next_piece(buffer).map_err(read_error)? {
            Piece::Data(0) => break,
            Piece::Hole(bytes) => bytes,
            Piece::Data(n) if n >= HOLE && buffer[..n].iter().all(|b| *b == 0) => n as u64,
            Piece::Data(n) => {
                io::Write::write_all(file, &buffer[..n]).map_err(failed)?;
                continue;
            }
        };
        has_holes = true;
        file.seek_relative(i64::try_from(hole).unwrap_or(i64::MAX)).map_err(failed)?;
    }
    if has_holes { file.set_len(entry.size).map_err(failed) } else { Ok(()) }
}

fn make_opaque(path: &Path, name: &str) -> Result<(), UnpackError> {
    xattr::set(path, OPAQUE_XATTR, b"y")
        .map_err(|source| UnpackError::Create { entry: name.to_string(), source })
}

fn is_kind(stat: &FileStat, kind: SFlag) -> bool {
    stat.st_mode & SFlag::S_IFMT.bits() == kind.bits()
}

fn outside(why: Outside, name: &str) -> UnpackError {
    match why {
        Outside::DotDot => UnpackError::Outside { entry: name.to_string() },
        Outside::Malformed => UnpackError::Name { entry: name.to_string() },
    }
}

/// Shortens a name from an archive for an error.
fn shown(name: &[u8]) -> String {
    let text = String::from_utf8_lossy(name);
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into_owned(),
    }
}

fn walk_error(name: &str, error: Errno) -> UnpackError {
    match error {
        Errno::ENOTDIR | Errno::ELOOP => UnpackError::ThroughLink { entry: name.to_string() },
        other => create_error(name, other),
    }
}

fn create_error(name: &str, error: Errno) -> UnpackError {
    UnpackError::Create { entry: name.to_string(), source: io::Error::from(error) }
}

fn read_error(source: io::Error) -> UnpackError {
    UnpackError::Read { source }
}

#[cfg(test)]
mod tests;
