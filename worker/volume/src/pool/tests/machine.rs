//! [`Machine`]: a state folder on a disk whose power a test can cut.
//!
//! ```text
//! lower.img        ext4, mounted at lower/
//! lower/disk.img   the disk, mounted at state/
//! ```
//!
//! The page cache of `disk.img` is the write cache of that disk. A shutdown of `lower/` drops it, so that what was written without a
//! flush is lost too, and not only what was never written.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{major, minor};
use nix::unistd::syncfs;
use swarm_types::id::SnapshotId;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_worker_executor::volume::{ReadSnapshots, VolumeStart};

use super::{MIB, NONE, Noon};
use crate::outgoing::Outgoing;
use crate::{VolumeError, Volumes};

/// Command that creates a file system, its size, and its mount options.
#[derive(Clone, Copy)]
pub(super) struct FileSystem {
    mkfs: &'static str,
    mib: u64,
    options: &'static str,
}

/// No commit by the clock hides a missing sync. Large enough for a pool to grow; the file is sparse.
pub(super) const EXT4: FileSystem = FileSystem {
    mkfs: "mkfs.ext4 -q -b 4096 -m 0 -N 1024 -J size=4 -E nodiscard,lazy_itable_init=1,lazy_journal_init=1",
    mib: 8192,
    options: "loop,commit=600,noinit_itable",
};
pub(super) const XFS: FileSystem = FileSystem { mkfs: "mkfs.xfs -q -m reflink=1", mib: 640, options: "loop" };
pub(super) const BTRFS: FileSystem = FileSystem { mkfs: "mkfs.btrfs -q", mib: 640, options: "loop" };
pub(super) const COMPRESSED_BTRFS: FileSystem = FileSystem { options: "loop,compress=zstd", ..BTRFS };
const LOWER: FileSystem = FileSystem { mib: 1024, ..EXT4 };

impl FileSystem {
    fn create(self, image: &Path) {
        File::create(image).unwrap().set_len(self.mib * MIB).unwrap();
        let (program, options) = self.mkfs.split_once(' ').unwrap();
        run(Command::new(program).args(options.split(' ')).arg(image));
    }

    fn mount(self, image: &Path, dir: &Path) {
        fs::create_dir_all(dir).unwrap();
        run(Command::new("mount").args(["-o", self.options]).arg(image).arg(dir));
    }
}

pub(super) fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// True if the kernel has Btrfs. Prints the reason if not.
pub(super) fn has_btrfs() -> bool {
    let is_missing =
        crate::sys::open_file_system(c"btrfs").is_err_and(|e| e.raw_os_error() == Some(libc::ENODEV));
    if is_missing {
        swarm_sys::testing::skip("this kernel has no Btrfs");
    }
    !is_missing
}

/// Its mounts are in a mount namespace of the test's thread.
pub(super) struct Machine {
    dir: tempfile::TempDir,
    file_system: FileSystem,
}

impl Machine {
    pub(super) fn new(file_system: FileSystem) -> Machine {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE).unwrap();
        let machine = Machine { dir: tempfile::tempdir().unwrap(), file_system };
        LOWER.create(&machine.path("lower.img"));
        LOWER.mount(&machine.path("lower.img"), &machine.path("lower"));
        file_system.create(&machine.path("lower/disk.img"));
        syncfs(File::open(machine.path("lower")).unwrap()).unwrap();
        file_system.mount(&machine.path("lower/disk.img"), &machine.path("state"));
        machine
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn open(&self) -> Volumes {
        Volumes::open(self.path("state/volumes"), "/none".into(), Arc::new(Noon)).unwrap()
    }

    /// True if the block device with this directory in `/sys` is the loop device of `lower.img`.
    fn is_lower(&self, device: &Path) -> bool {
        let own = Path::new(self.dir.path().file_name().unwrap()).join("lower.img");
        fs::read_to_string(device.join("loop/backing_file"))
            .is_ok_and(|file| Path::new(file.trim_end()).ends_with(own))
    }

    /// Drops all writes that are not flushed, and refuses further ones.
    pub(super) fn cut_power(&self) {
        let lower = self.path("lower");
        let device = fs::metadata(&lower).unwrap().dev();
        let device = format!("/sys/dev/block/{}:{}", major(device), minor(device));
        // Without the mount, this would shut down the disk of the machine that runs the test.
        assert!(self.is_lower(Path::new(&device)), "{} is not the mount of this test", lower.display());
        run(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(&lower));
        assert!(!self.has_power());
    }

    pub(super) fn has_power(&self) -> bool {
        File::options().write(true).open(self.path("lower/disk.img")).is_ok()
    }

    /// Mounts what has reached the disk, and opens the volumes as a new daemon does.
    pub(super) fn boot(&self) -> Volumes {
        for dir in ["state", "lower"] {
            umount2(&self.path(dir), MntFlags::MNT_DETACH).unwrap();
        }
        // Each layer holds the one below, so the last loop device goes after all caches.
        let began = Instant::now();
        while fs::read_dir("/sys/block").unwrap().any(|device| self.is_lower(&device.unwrap().path())) {
            assert!(began.elapsed() < Duration::from_secs(60), "a file system is still in use");
            std::thread::sleep(Duration::from_millis(5));
        }
        LOWER.mount(&self.path("lower.img"), &self.path("lower"));
        self.file_system.mount(&self.path("lower/disk.img"), &self.path("state"));
        self.open()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for dir in ["state", "lower"] {
            umount2(&self.path(dir), MntFlags::MNT_DETACH).ok();
        }
    }
}

/// Sends a snapshot of the volume `db`, and receives it as a standby copy of `copy`. Returns the bytes that were sent.
pub(super) fn send_standby_copy(
    volumes: &Volumes,
    id: SnapshotId,
    base: Option<SnapshotId>,
) -> Result<usize, VolumeError> {
    let mut outgoing = Outgoing::new(volumes.clone(), "db".into());
    let start = VolumeStart { name: "copy".into(), ..VolumeStart::default() };
    // Only a disk without power hides the snapshot.
    let start =
        outgoing.begin(start, ReadSnapshots { snapshot: Some(id), base, accepts_delta: true }, true)?;
    let mut start = start.ok_or_else(|| VolumeError::Differs("db".into()))?;
    start.snapshot = start.snapshot.map(|about| VolumeSnapshot { kind: SnapshotKind::Standby, ..about });
    let mut archive = Vec::new();
    let content = outgoing.read(&mut archive, 1)?;
    let mut arriving = volumes.arriving();
    if start.base != base || !arriving.clone_base(&start)? {
        return Err(VolumeError::Differs("copy".into()));
    }
    arriving.pass(&start, &archive[..], |_, copy| Ok(*copy == content))?;
    arriving.put().map(|_| archive.len())
}
