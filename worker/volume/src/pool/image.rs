//! The file of the pool: its file system, and the loop device on which that is mounted.
//!
//! The file is never sparse: XFS shuts down if it cannot write its journal, which a full disk would cause.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::MsFlags;
use swarm_sys::file;
use swarm_worker_core::pool::UNIT_BYTES;

use super::failed;
use crate::sys;

const LOOP_CONTROL: &str = "/dev/loop-control";
const BLOCK_BYTES: u64 = 4096;
/// `-K`: no discard, which would punch holes. Each growth adds allocation groups of the first ones' size, so these are
/// as large as possible. Snapshots need an inode for each file, so inodes may take all space.
const MKFS_OPTIONS: &str =
    "-q -K -b size=4096 -s size=4096 -m reflink=1 -d agcount=2 -l size=64m -i maxpct=100";
const LABEL: &str = "swarm-pool";
/// Attempts to get a loop device, and the time between them.
const ATTEMPTS: (u32, Duration) = (100, Duration::from_millis(20));

/// Returns what this machine lacks for a pool, each with the remedy.
pub fn missing_for_pool() -> Vec<String> {
    let missing = [xfsprogs("mkfs.xfs").err(), loop_control().err(), kernel_has_xfs().err()];
    missing.into_iter().flatten().map(|e| e.to_string()).collect()
}

fn xfsprogs(name: &str) -> io::Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    let dirs = std::env::split_paths(&path).filter(|dir| dir.is_absolute()).chain(usual);
    let found = dirs.map(|dir| dir.join(name)).find(|program| program.is_file());
    found.ok_or_else(|| io::Error::other(format!("{name} is missing: install the package xfsprogs")))
}

fn loop_control() -> io::Result<File> {
    File::open(LOOP_CONTROL).map_err(|e| {
        io::Error::other(format!("open {LOOP_CONTROL}: {e}: load the kernel module with `modprobe loop`"))
    })
}

fn kernel_has_xfs() -> io::Result<()> {
    sys::open_file_system(c"xfs")
        .map(drop)
        .map_err(|e| io::Error::other(format!("use XFS: {e}: load the kernel module with `modprobe xfs`")))
}

/// Returns the path of the file while it has no complete file system.
pub(super) fn unfinished(image: &Path) -> PathBuf {
    image.with_extension("new")
}

/// Creates the file with an empty file system. After a power loss it is complete or absent.
pub(super) fn create(image: &Path, bytes: u64) -> io::Result<()> {
    let missing = missing_for_pool();
    if !missing.is_empty() {
        return Err(io::Error::other(missing.join("; ")));
    }
    let new = unfinished(image);
    let created = format_file(&new, bytes).and_then(|()| fs::rename(&new, image));
    if created.is_err() {
        file::remove_if_exists(&new)?;
    }
    created?;
    file::sync_dir(image.parent().unwrap_or(image))
}

fn format_file(path: &Path, bytes: u64) -> io::Result<()> {
    file::remove_if_exists(path)?;
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    allocate(&file, bytes)?;
    let output = Command::new(xfsprogs("mkfs.xfs")?)
        .args(MKFS_OPTIONS.split(' '))
        .args(["-L", LABEL])
        .arg(path)
        .stdin(Stdio::null())
        .output()?;
    if !output.status.success() {
        // The usage follows the first line.
        let errors = String::from_utf8_lossy(&output.stderr);
        let why = errors.lines().next().unwrap_or_default();
        return Err(io::Error::other(format!("run mkfs.xfs ({}): {why}", output.status)));
    }
    file.sync_all()?;
    // ZFS accepts the allocation, and reserves nothing.
    if file.metadata()?.blocks().saturating_mul(512) < bytes {
        return Err(io::Error::other(
            "its disk cannot reserve space: put the state directory on ext4, XFS or Btrfs",
        ));
    }
    Ok(())
}

/// Allocates the first `bytes` of a file. If that fails, the file keeps its length.
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    let before = file.metadata()?.len();
    let length = i64::try_from(bytes).map_err(io::Error::other)?;
    if let Err(errno) = fallocate(file, FallocateFlags::empty(), 0, length) {
        // ext4 keeps the part that it could allocate, which would fill the disk.
        file.set_len(before)?;
        return Err(failed(&format!("allocate {} MiB", bytes >> 20), &errno.into()));
    }
    file.sync_all()
}

/// Mounts the file. Repairs nothing but what the journal has.
pub(super) fn mount(image: &Path, dir: &Path) -> io::Result<()> {
    // Open until the mount has it: the kernel detaches the device when its last user is gone.
    let (path, _device) = attach(image)?;
    fs::create_dir_all(dir)?;
    // `nouuid`: hosts that share a kernel may have copies of one pool.
    nix::mount::mount(Some(path.as_path()), dir, Some("xfs"), MsFlags::empty(), Some("nouuid,nodiscard"))
        .map_err(|errno| kernel_has_xfs().err().unwrap_or_else(|| damaged(image, &errno.into())))?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o711)).map_err(|e| damaged(image, &e))
}

fn damaged(image: &Path, error: &io::Error) -> io::Error {
    let image = image.display();
    io::Error::other(format!(
        "{error}: see `dmesg`; if it is damaged, stop the containers with its volumes, copy the file, and run \
         `flock {image} xfs_repair {image}`"
    ))
}

/// Returns the loop device of the file, which is attached if there is none. Two devices would destroy the file system,
/// and containers may still use the one of an earlier mount.
fn attach(image: &Path) -> io::Result<(PathBuf, File)> {
    for _ in 0..ATTEMPTS.0 {
        if let Some(found) = attached(image)? {
            return Ok(found);
        }
        if let Some(new) = attach_new(image)? {
            return Ok(new);
        }
        std::thread::sleep(ATTEMPTS.1);
    }
    Err(io::Error::other("another program has locked the file"))
}

/// Attaches a free device; none if the file is locked, or another program has taken the device first.
fn attach_new(image: &Path) -> io::Result<Option<(PathBuf, File)>> {
    let file = File::options().read(true).write(true).open(image)?;
    // The device keeps the file open, and with it this lock.
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => return Ok(None),
        Err(TryLockError::Error(e)) => return Err(e),
    }
    let number = sys::free_loop_device(loop_control()?.as_fd())?;
    let path = PathBuf::from(format!("/dev/loop{number}"));
    let device = File::options().read(true).write(true).open(&path);
    let configured =
        device.and_then(|device| sys::configure_loop(device.as_fd(), file.as_fd()).map(|()| device));
    match configured {
        Ok(device) => Ok(Some((path, device))),
        Err(e) if matches!(e.raw_os_error(), Some(libc::EBUSY | libc::ENXIO)) => Ok(None),
        Err(e) => Err(failed(&format!("attach {}", path.display()), &e)),
    }
}

/// Returns the loop device that has the file.
pub(super) fn attached(image: &Path) -> io::Result<Option<(PathBuf, File)>> {
    let about = fs::metadata(image)?;
    for entry in fs::read_dir("/sys/block")? {
        let entry = entry?;
        // The folders of that path are those of another mount namespace, perhaps.
        let Ok(backing) = fs::read_to_string(entry.path().join("loop/backing_file")) else { continue };
        if Path::new(backing.trim_end()).file_name() != image.file_name() {
            continue;
        }
        let path = Path::new("/dev").join(entry.file_name());
        // A device that cannot be examined is being detached, or is not this host's. The lock covers both.
        let Ok(device) = File::open(&path) else { continue };
        if sys::loop_file(device.as_fd()).is_ok_and(|id| id == (about.dev(), about.ino())) {
            return Ok(Some((path, device)));
        }
    }
    Ok(None)
}

/// Makes the file at least `bytes` long, and lets the file system at `dir` use all of it. Completes a growth that was
/// interrupted, and fills the holes that `fstrim` has punched. Only reads if nothing is to do.
pub(super) fn extend(image: &Path, dir: &Path, bytes: u64) -> io::Result<()> {
    let about = fs::metadata(image)?;
    let bytes = bytes.max(about.len());
    if bytes > about.len() || about.blocks().saturating_mul(512) < bytes {
        allocate(&File::options().write(true).open(image)?, bytes)?;
    }
    let root = File::open(dir)?;
    let blocks = usable_blocks(bytes);
    let (before, group) = sys::xfs_blocks(root.as_fd())?;
    if before >= blocks {
        return Ok(());
    }
    // An earlier daemon may have ended before the new length was on the disk.
    File::open(image)?.sync_all()?;
    let (device_path, device) =
        attached(image)?.ok_or_else(|| io::Error::other("the file is not attached to a loop device"))?;
    sys::resize_loop(device.as_fd())?;
    // Only the last allocation group may be short. `grow` writes the superblock ahead of older records in the journal, and
    // recovery rejects those that still have the short length of a group that is no longer the last one.
    let whole_groups = before.next_multiple_of(group);
    if blocks > whole_groups {
        if whole_groups > before {
            grow(&root, whole_groups)?;
        }
        with_few_retries(&device_path, || empty_journal(dir, &root))?;
    }
    grow(&root, blocks)
}

fn usable_blocks(bytes: u64) -> u64 {
    bytes / UNIT_BYTES * UNIT_BYTES / BLOCK_BYTES
}

fn grow(root: &File, blocks: u64) -> io::Result<()> {
    // XFS records a growth only in its journal, and the next change of the superblock moves that record behind those of
    // the new blocks. Recovery then finds blocks beyond the end, and the mount fails. Setting the label writes the superblock.
    sys::set_label(root.as_fd(), LABEL)?;
    sys::grow_xfs(root.as_fd(), blocks)?;
    sys::set_label(root.as_fd(), LABEL)
}

/// Runs `work` while the XFS on `device` shuts down after a few failed writes of metadata. By default it retries without end, and
/// a freeze on a failing disk would never return.
fn with_few_retries<T>(device: &Path, work: impl FnOnce() -> T) -> T {
    let settings =
        Path::new("/sys/fs/xfs").join(device.file_name().unwrap_or_default()).join("error/metadata");
    // Where sysfs is read-only, the pool must still grow.
    let limit = |error: &str| {
        let path = settings.join(error).join("max_retries");
        let before = fs::read(&path).ok()?;
        fs::write(&path, "3").ok().map(|()| (path, before))
    };
    let changed = ["EIO", "ENOSPC", "default"].map(limit);
    let result = work();
    for (path, before) in changed.into_iter().flatten() {
        fs::write(path, before).ok();
    }
    result
}

/// Writes all metadata to its place, which XFS does on request only when it is frozen. The sync before keeps that short. Another
/// process does it, so that the pool is thawed even if the daemon ends meanwhile.
fn empty_journal(dir: &Path, root: &File) -> io::Result<()> {
    let commands = ["-x", "-c", "syncfs", "-c", "freeze", "-c", "thaw"];
    let output = Command::new(xfsprogs("xfs_io")?).args(commands).arg(dir).stdin(Stdio::null()).output()?;
    // Older versions exit with 0 after a command has failed.
    if output.status.success() && output.stderr.is_empty() {
        return Ok(());
    }
    sys::thaw_file_system(root.as_fd())?;
    let errors = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("run xfs_io ({}): {}", output.status, errors.trim())))
}

/// Thaws the pool at `dir` if its growth was interrupted: [`empty_journal`] may have been killed together with the daemon.
pub(super) fn thaw_if_growing(image: &Path, dir: &Path) -> io::Result<()> {
    let root = File::open(dir)?;
    if sys::xfs_blocks(root.as_fd())?.0 < usable_blocks(fs::metadata(image)?.len()) {
        sys::thaw_file_system(root.as_fd())?;
    }
    Ok(())
}
