//! Tests with a real pool. Its disk is a tmpfs, which has no reflinks on any machine, and a size that a test can change.

mod btrfs;
mod machine;
mod moves;
mod power_loss;
mod standby;

use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::sync::Arc;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use swarm_sys::error::chain;
use swarm_types::container::VolumeMount;
use swarm_types::id::SnapshotId;
use swarm_types::time::{Clock, Timestamp};
use swarm_types::volume::snapshot::SnapshotKind;

use super::*;
use crate::Reason;
use crate::{Record, Volumes};

const MIB: u64 = 1 << 20;
const NONE: Option<&str> = None;

struct Noon;
impl Clock for Noon {
    fn now(&self) -> Timestamp {
        Timestamp(12)
    }
}

/// State folder, in a mount namespace of the test's thread.
struct Disk(tempfile::TempDir);

impl Disk {
    fn new(mib: u64) -> Disk {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE).unwrap();
        let disk = Disk(tempfile::tempdir().unwrap());
        disk.mount(MsFlags::empty(), mib);
        disk
    }

    fn mount(&self, flags: MsFlags, mib: u64) {
        mount(Some("tmpfs"), self.0.path(), Some("tmpfs"), flags, Some(&*format!("size={mib}m"))).unwrap();
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn open(&self) -> Volumes {
        Volumes::open(self.path("volumes"), "/none".into(), Arc::new(Noon)).unwrap()
    }

    /// Unmounts the pool, and waits until its loop device is detached.
    fn unmount_pool(&self) {
        umount2(&self.path(DIR), MntFlags::MNT_DETACH).unwrap();
        File::open(self.path(IMAGE)).unwrap().lock().unwrap();
    }

    fn directories(&self) -> usize {
        let names = fs::read_dir(self.path(DIR)).unwrap().map(|entry| entry.unwrap().file_name());
        names.filter(|name| !name.to_string_lossy().starts_with('.')).count()
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        umount2(self.0.path(), MntFlags::MNT_DETACH).ok();
    }
}

fn pooled() -> VolumeMount {
    VolumeMount { needs_reflinks: true, ..VolumeMount::default() }
}

#[tokio::test]
#[ignore = "needs root, mkfs.xfs"]
async fn a_pool_comes_with_its_first_volume_and_goes_with_its_last() {
    let disk = Disk::new(400);
    let volumes = disk.open();
    volumes.ready("plain", &VolumeMount::default(), "").await.unwrap();
    assert_eq!((volumes.pool_state(), volumes.existing_reflink_root().unwrap()), (None, None));
    let refused = chain(&volumes.ready("db", &pooled(), "").await.unwrap_err());
    assert!(refused.contains("it needs 512 MiB"), "{refused}");

    disk.mount(MsFlags::MS_REMOUNT, 560);
    let ready = volumes.ready("db", &pooled(), "").await.unwrap();
    fs::write(ready.join("row"), "1").unwrap();
    volumes.make("db", &Record { needs_reflinks: true, ..Record::default() }).unwrap();
    assert!(ready.join("row").exists(), "a second task that creates it gets the first one");
    volumes.ready("plain", &pooled(), "").await.unwrap();
    assert_eq!(["db", "plain", "none"].map(|name| volumes.has_reflinks(name)), [true, false, false]);

    // A daemon has ended in the middle of a copy. A directory without a link is not known to be useless.
    std::mem::forget(volumes.prepare("half", &Record { needs_reflinks: true, ..Record::default() }).unwrap());
    symlink("../pool/never-created", disk.path("volumes/.making-9-early")).unwrap();
    fs::create_dir(disk.path("pool/unknown")).unwrap();
    assert_eq!(disk.directories(), 3);
    // A container has the file system, while its mount is gone.
    let held = File::open(ready.join("row")).unwrap();
    umount2(&disk.path(DIR), MntFlags::MNT_DETACH).unwrap();
    let volumes = disk.open();
    assert_eq!(fs::metadata(&ready).unwrap().dev(), held.metadata().unwrap().dev(), "one device");
    assert_eq!(disk.directories(), 2);
    assert!(!disk.path("volumes/.making-9-early").is_symlink());
    drop(held);

    volumes.take_snapshot("db", SnapshotId::new("one"), SnapshotKind::Requested, Timestamp(1)).unwrap();
    volumes.delete("db", Reason::Requested).unwrap();
    assert!(volumes.snapshots("db").unwrap().is_empty());
    volumes.pool.remove_if_empty(Duration::ZERO).unwrap();
    fs::remove_dir(disk.path("pool/unknown")).unwrap();
    volumes.reflink_root().unwrap();
    volumes.pool.remove_if_empty(Duration::from_secs(3600)).unwrap();
    assert!(disk.path(IMAGE).exists(), "a volume is about to be created");
    volumes.pool.remove_if_empty(Duration::ZERO).unwrap();
    assert!(!disk.path(IMAGE).exists() && !disk.path(DIR).exists());
}

#[tokio::test]
#[ignore = "needs root, mkfs.xfs"]
async fn the_holder_of_a_full_pool_gives_up_the_base_of_its_standby_copy() {
    let disk = Disk::new(560);
    let volumes = disk.open();
    let data = volumes.ready("db", &pooled(), "").await.unwrap();
    let has_base = |at: u64| {
        // It may fail for lack of space.
        drop(volumes.begin_snapshot(
            "db",
            SnapshotId::new(format!("next{at}")),
            SnapshotKind::Standby,
            Timestamp(at),
        ));
        volumes.snapshots("db").unwrap().iter().any(|one| one.id.as_str() == "base")
    };
    volumes.take_snapshot("db", SnapshotId::new("base"), SnapshotKind::Standby, Timestamp(0)).unwrap();
    assert!(has_base(60_000), "there is space");
    let (table, mut end) = (File::create(data.join("table")).unwrap(), 0);
    while fallocate(&table, FallocateFlags::empty(), end, 1 << 20).is_ok() {
        end += 1 << 20;
    }
    assert!(has_base(4000), "the next copy has not failed yet");
    assert!(!has_base(8000));
}

#[tokio::test]
#[ignore = "needs root, mkfs.xfs"]
async fn a_pool_grows_and_a_full_one_loses_its_oldest_snapshot() {
    let disk = Disk::new(560);
    let volumes = disk.open();
    let data = volumes.ready("db", &pooled(), "").await.unwrap();
    for (id, kind, at) in [
        ("copy", SnapshotKind::Standby, 1),
        ("read", SnapshotKind::Base, 2),
        ("old", SnapshotKind::Deploy, 3),
        ("new", SnapshotKind::Requested, 4),
    ] {
        volumes.take_snapshot("db", SnapshotId::new(id), kind, Timestamp(at)).unwrap();
    }
    let _read = volumes.pin_snapshot("db", &SnapshotId::new("read")).unwrap();
    assert_eq!(volumes.measure().unwrap(), Some(false));

    let (table, mut end) = (File::create(data.join("table")).unwrap(), 0);
    for piece in [1 << 24, 1 << 18, 1 << 12] {
        while fallocate(&table, FallocateFlags::empty(), end, piece).is_ok() {
            end += piece;
        }
    }
    assert_eq!(volumes.measure().unwrap(), Some(true), "{:?}", volumes.pool_state());
    volumes.clean(true).unwrap();
    let left: Vec<String> = volumes.snapshots("db").unwrap().iter().map(|one| one.id.to_string()).collect();
    assert_eq!(left, ["new", "read", "copy"]);

    // The disk cannot allocate a file of this length, so each growth fails.
    let image = File::options().write(true).open(disk.path(IMAGE)).unwrap();
    let length = image.metadata().unwrap().len();
    image.set_len(2048 * MIB).unwrap();
    assert_eq!(volumes.measure().unwrap(), Some(true));
    let error = volumes.pool_state().unwrap().error;
    assert!(error.starts_with("extend the pool"), "{error}");
    image.set_len(length).unwrap();
    volumes.measure().unwrap();
    assert_eq!(volumes.pool_state().unwrap().error, "");

    // A daemon has ended after it has made the file longer, with a hole as `fstrim` leaves them.
    disk.mount(MsFlags::MS_REMOUNT, 630);
    image.set_len(576 * MIB).unwrap();
    let free = volumes.room(true, 0).unwrap();
    assert!((48 * MIB..80 * MIB).contains(&free), "{free}");
    assert!(image.metadata().unwrap().blocks() * 512 >= 576 * MIB, "never sparse");

    disk.mount(MsFlags::MS_REMOUNT, 700);
    assert!(volumes.room(true, u64::MAX).unwrap() < 200 * MIB);
    assert_eq!(image.metadata().unwrap().len(), 576 * MIB, "no growth for what cannot fit");
    assert_eq!(volumes.measure().unwrap(), Some(false));
    assert_eq!(image.metadata().unwrap().len(), 640 * MIB);
    fallocate(&table, FallocateFlags::empty(), end, 80 << 20).unwrap();
}

#[tokio::test]
#[ignore = "needs root, mkfs.xfs"]
async fn a_pool_that_does_not_mount_gives_no_empty_volume() {
    let disk = Disk::new(560);
    let volumes = disk.open();
    fs::write(volumes.ready("db", &pooled(), "").await.unwrap().join("row"), "1").unwrap();
    volumes.ready("plain", &VolumeMount::default(), "task").await.unwrap();
    disk.unmount_pool();
    let image = File::options().write(true).open(disk.path(IMAGE)).unwrap();
    image.write_all_at(b"none", 0).unwrap();

    let volumes = disk.open();
    let [(_, db), (_, plain)]: [_; 2] = volumes.records(|_| true).unwrap().try_into().unwrap();
    assert_eq!(plain.unwrap().owner, "task");
    let errors = [
        chain(&db.unwrap_err()),
        chain(&volumes.ready("db", &pooled(), "").await.unwrap_err()),
        chain(&volumes.ready("other", &pooled(), "").await.unwrap_err()),
        chain(&volumes.outdated("db", &pooled()).unwrap_err()),
        chain(&volumes.delete("db", Reason::Requested).unwrap_err()),
        chain(&volumes.list().unwrap_err()),
        volumes.pool_state().unwrap().error,
    ];
    assert!(errors.iter().all(|error| error.contains("xfs_repair")), "{errors:?}");
    assert_eq!(volumes.of("task").unwrap(), ["plain"], "other containers can be removed");
    volumes.delete("plain", Reason::Requested).unwrap();

    fs::rename(disk.path(IMAGE), disk.path("away")).unwrap();
    let missing = chain(&volumes.ready("db", &pooled(), "").await.unwrap_err());
    assert!(missing.contains("is missing") && !disk.path(IMAGE).exists(), "{missing}");
    fs::rename(disk.path("away"), disk.path(IMAGE)).unwrap();

    image.write_all_at(b"XFSB", 0).unwrap();
    // As when the time for the next attempt has come.
    lock(&volumes.pool.state).failure = None;
    let data = volumes.ready("db", &pooled(), "").await.unwrap();
    assert_eq!(fs::read_to_string(data.join("row")).unwrap(), "1");
    assert_eq!(volumes.pool_state().unwrap().error, "");
}

#[test]
fn only_links_into_the_pool_are_followed_by_a_removal() {
    let dir = tempfile::tempdir().unwrap();
    let targets = ["../pool/12-0", "/mnt/pool/db", "../pool", "../pool/..", "../pool/a/b"];
    for (number, target) in targets.into_iter().enumerate() {
        let link = dir.path().join(number.to_string());
        symlink(target, &link).unwrap();
        assert_eq!(is_pooled(&link), number == 0, "{target}");
    }
}

#[tokio::test]
#[ignore = "needs root, mkfs.xfs"]
async fn replaced_data_from_outside_the_pool_returns_into_it() {
    const FORMER: &str = "db.before-2026-11-21T034203Z";
    let disk = Disk::new(400);
    let volumes = disk.open();
    let data = volumes.ready(FORMER, &VolumeMount::default(), "").await.unwrap();
    // Larger than the buffer of a pipe.
    let rows = vec![7; 300_000];
    fs::write(data.join("rows"), &rows).unwrap();
    let refused = chain(&volumes.give_reflinks(FORMER).unwrap_err());
    assert!(refused.contains("it needs 512 MiB"), "{refused}");

    disk.mount(MsFlags::MS_REMOUNT, 560);
    volumes.ready("db", &pooled(), "").await.unwrap();
    volumes.give_reflinks(FORMER).unwrap();
    volumes.put_back("db", FORMER, swarm_types::meta::Labels::new(), 0).unwrap();
    assert!(volumes.has_reflinks("db"));
    assert_eq!(fs::read(volumes.data("db").join("rows")).unwrap(), rows);
}
