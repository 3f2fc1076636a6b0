//! Backups of a volume in a real pool, whose loop device counts what is read: the files of a new snapshot are in no cache.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{major, minor};
use swarm_types::container::VolumeMount;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_executor::saved_volume::{SaveMethod, SavedVolume};

use super::super::Bases;
use super::super::message::{Marks, Work};
use super::{Node, Now, noise};
use crate::Volumes;

const SIZE: u64 = 32 << 20;

/// A tmpfs, in a mount namespace of the test's thread.
struct Disk(tempfile::TempDir);

impl Disk {
    fn new() -> Disk {
        let none = None::<&str>;
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
        let disk = Disk(tempfile::tempdir().unwrap());
        mount(Some("tmpfs"), disk.0.path(), Some("tmpfs"), MsFlags::empty(), Some("size=560m")).unwrap();
        disk
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _unmounted = umount2(self.0.path(), MntFlags::MNT_DETACH);
    }
}

fn take(node: &Node, number: u64) -> Bases {
    let id = SnapshotId::new(format!("s{number}"));
    let pinned = node.volumes.take_snapshot("db", id, SnapshotKind::Base, Timestamp(number)).unwrap();
    Bases::new(node.volumes.clone(), vec![pinned])
}

fn kept(node: &Node) -> Vec<String> {
    node.volumes.snapshots("db").unwrap().iter().map(|about| about.id.to_string()).collect()
}

/// Makes a backup as the daemon does. Returns it, and the bytes that it has read from the pool.
fn back_up(node: &Node, number: u64) -> (SavedVolume, u64) {
    let device = fs::metadata(node.volumes.data("db")).unwrap().dev();
    let read = || {
        let text = fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device)));
        text.unwrap().split_whitespace().nth(2).unwrap().parse::<u64>().unwrap() * 512
    };
    let (bases, before) = (take(node, number), read());
    let mut copies = node.copies(Work::Save {
        volumes: bases.sources(),
        method: SaveMethod::Frozen,
        cluster: "shop".into(),
        cluster_id: "c1".into(),
        marks: Marks::default(),
        origins: bases.origins().unwrap(),
    });
    bases.keep();
    (copies.remove(0), read() - before)
}

#[tokio::test]
#[ignore = "needs root, mkfs.xfs, restic"]
async fn of_a_large_file_only_the_changed_parts_are_read() {
    let disk = Disk::new();
    let volumes = Volumes::open(disk.0.path().join("volumes"), "/none".into(), Arc::new(Now)).unwrap();
    let node = Node { dir: tempfile::tempdir().unwrap(), volumes };
    let pooled = VolumeMount { needs_reflinks: true, no_copy: true, ..VolumeMount::default() };
    let data = node.volumes.ready("db", &pooled, "").await.unwrap();
    node.copies(Work::List { creates: true });
    // Zeros end a blob, whatever the polynomial of the repository is.
    let mut block = noise(1 << 20);
    block[..128].fill(0);
    fs::create_dir(data.join("base")).unwrap();
    fs::write(data.join("base/table"), block.repeat(32)).unwrap();
    let table = File::options().write(true).open(data.join("base/table")).unwrap();
    let (_, read) = back_up(&node, 1);
    assert!(read >= SIZE, "{read}");

    // The changes before a backup that fails, and before one whose daemon is killed, belong to the next one.
    table.write_all_at(b"first", SIZE - 9000).unwrap();
    drop(take(&node, 2));
    node.volumes.take_snapshot("db", SnapshotId::new("s3"), SnapshotKind::Base, Timestamp(3)).unwrap();
    assert_eq!(kept(&node), ["s3", "s1"]);
    table.write_all_at(b"second", 5_000_000).unwrap();
    table.write_all_at(b"after a hole", SIZE + 100_000).unwrap();
    fs::write(data.join("small"), "new").unwrap();
    let (copy, read) = back_up(&node, 4);
    assert!(read < SIZE / 2, "{read}");
    assert_eq!((copy.size_bytes, copy.files), (SIZE + 100_015, 2));
    assert_eq!(kept(&node), ["s4"]);
    let target = node.dir.path().join("restored");
    node.restic(&["restore", &copy.snapshot_id, "--target", target.to_str().unwrap()]);
    for name in ["base/table", "small"] {
        assert!(
            fs::read(target.join("db").join(name)).unwrap() == fs::read(data.join(name)).unwrap(),
            "{name}"
        );
    }

    // The target has no copy of the snapshot that the node has.
    node.restic(&["forget", &copy.snapshot_id]);
    table.set_len(6 << 20).unwrap();
    let (_, read) = back_up(&node, 5);
    assert!(read >= 6 << 20, "{read}");

    table.set_len(1000).unwrap();
    back_up(&node, 6);
    assert!(kept(&node).is_empty());
}
