//! Reads and writes files of a container, in a process that has entered it: no path leads out of the container.
//!
//! A read writes to standard output: a [`Found`] as a line of JSON, then a tar archive. A write reads an
//! archive from standard input.

use std::fs;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, umask};
use serde::{Deserialize, Serialize};

use crate::config::IdMap;
use crate::exec::reason;
use crate::id_mapping::IdMapping;
use crate::{init, root, sys};

/// Exit code if the path does not exist, or is not a folder for a write.
pub const MISSING: i32 = 44;

/// Operation on files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileWork {
    /// Write an archive to standard output.
    Read {
        /// Path in the container.
        path: String,
        /// True to write only the [`Found`], without an archive.
        only_look: bool,
        /// Name of the file or folder in the archive; empty: its own name; `.`: no name.
        name: String,
        /// True to follow a symbolic link at the end of the path.
        follow: bool,
    },
    /// Write an archive of all files to standard output, without those of volumes and other mounts.
    Export,
    /// Unpack an archive from standard input.
    Write {
        /// Folder in the container.
        path: String,
        /// User that gets the files, as in `ContainerConfig::user`. Absent: the owners in the archive.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<String>,
    },
}

/// Properties of the file or folder at a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    /// The last part of the path.
    pub name: String,
    /// Length in bytes.
    pub size: u64,
    /// File type and permissions, as `st_mode` in stat(2).
    pub mode: u32,
    /// Time of the last change of the content, in milliseconds since 1970.
    pub modified_ms: u64,
    /// Target of a symbolic link.
    pub link_target: String,
    /// True if the path is a folder, or a symbolic link to one.
    pub leads_to_folder: bool,
}

/// Performs the operation in the container that this process has entered, and returns the exit code. Owners are those of its
/// user namespace.
pub(crate) fn run(work: &FileWork, mapping: Option<IdMapping>) -> i32 {
    // Links to `/proc/self/fd` must not lead to descriptors of the host.
    match &mapping {
        Some(mapping) => sys::close_from_except(3, mapping.descriptor()),
        None => sys::close_from(3),
    }
    let ids = mapping.as_ref().map(IdMapping::ids);
    let enter = move || mapping.map_or(Ok(()), IdMapping::enter_as_root);
    umask(Mode::empty());
    let done = confine().and_then(|()| match work {
        FileWork::Read { path, only_look, name, follow } => {
            enter().and_then(|()| read(path, *only_look, name, *follow))
        }
        FileWork::Export => export(enter),
        FileWork::Write { path, owner } => enter().and_then(|()| write(path, owner.as_deref(), ids.as_ref())),
    });
    match done {
        Ok(()) => 0,
        Err(e) if e.kind() == io::ErrorKind::NotFound => MISSING,
        // The reader has closed the pipe.
        Err(e) if e.kind() == io::ErrorKind::BrokenPipe => 1,
        Err(e) => {
            eprintln!("{}", reason(&e));
            1
        }
    }
}

/// Disables devices and write access to the kernel's files for this process. It has more rights than the
/// container's programs, and one of them could replace a file by a link to such a file at any moment.
fn confine() -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    sys::forbid_devices(root::find(Path::new("/"))?.as_fd())?;
    for path in ["/proc", "/sys"] {
        // Fails in a container that does not run, because nothing is mounted there.
        let _read_only =
            root::find(Path::new(path)).and_then(|at| sys::make_tree_read_only(at.as_fd(), true));
    }
    Ok(())
}

/// `enter` enters the user namespace, in which no mount can be copied.
fn export(enter: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // A copy of only the root's mount shows the directories below other mounts.
    let root = sys::open_tree_of(root::find(Path::new("/"))?.as_fd(), false)?;
    nix::unistd::fchdir(&root)?;
    enter()?;
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, &look(Path::new("/"), Path::new("."), false)?)?;
    out.write_all(b"\n")?;
    swarm_worker_archive::pack(Path::new("."), Path::new("."), false, out).map(drop)
}

fn read(path: &str, only_look: bool, name: &str, follow: bool) -> io::Result<()> {
    let follow = follow || path.ends_with('/') || path.ends_with("/.");
    let path = Path::new("/").join(path);
    let (folder, file) = match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) => (parent, PathBuf::from(name)),
        _ => (path.as_path(), PathBuf::from(".")),
    };
    nix::unistd::fchdir(open_folder(folder)?)?;
    let found = look(&path, &file, follow)?;
    let mut out = io::stdout().lock();
    serde_json::to_writer(&mut out, &found)?;
    out.write_all(b"\n")?;
    out.flush()?;
    if only_look {
        return Ok(());
    }
    let name = match name {
        "" if found.name == "/" => Path::new("."),
        "" => Path::new(&found.name),
        name => Path::new(name),
    };
    // From here on, a file that disappears must not be reported as a missing path.
    let packed = swarm_worker_archive::pack(&file, name, follow, out);
    packed.map(drop).map_err(|e| match e.kind() {
        io::ErrorKind::NotFound => io::Error::other(e.to_string()),
        _ => e,
    })
}

fn look(path: &Path, file: &Path, follow: bool) -> io::Result<Found> {
    let meta = if follow { fs::metadata(file)? } else { fs::symlink_metadata(file)? };
    let link = if meta.is_symlink() { fs::read_link(file)? } else { PathBuf::new() };
    let name = path.file_name().map_or("/".into(), |name| name.to_string_lossy());
    Ok(Found {
        name: name.into_owned(),
        size: meta.len(),
        mode: meta.mode(),
        modified_ms: u64::try_from(meta.mtime()).unwrap_or(0).saturating_mul(1000),
        link_target: link.to_string_lossy().into_owned(),
        leads_to_folder: fs::metadata(file).is_ok_and(|end| end.is_dir()),
    })
}

fn write(path: &str, owner: Option<&str>, ids: Option<&IdMap>) -> io::Result<()> {
    let user = owner.map(|owner| init::find_user(owner, &[])).transpose();
    let user = user.map_err(|failure| io::Error::other(failure.message))?;
    let owner = user.map(|user| (user.uid, user.gid));
    let folder = open_folder(&Path::new("/").join(path)).map_err(|e| match e.kind() {
        io::ErrorKind::NotADirectory => io::ErrorKind::NotFound.into(),
        _ => e,
    })?;
    nix::unistd::fchdir(folder)?;
    let is_mapped = |id| ids.is_none_or(|ids| ids.to_host(id).is_some());
    swarm_worker_archive::unpack_as(io::stdin().lock(), Path::new("."), owner, is_mapped).map_err(|e| match e
        .kind()
    {
        io::ErrorKind::NotFound => io::Error::other(e.to_string()),
        _ => e,
    })
}

/// Opens a folder and follows links, except the links of `/proc` to open files of processes.
fn open_folder(path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let how = OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_NO_MAGICLINKS);
    openat2(AT_FDCWD, path, how).map_err(Into::into)
}
