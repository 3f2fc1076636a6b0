//! Tests with the state folder on Btrfs, which needs no pool.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use swarm_types::id::SnapshotId;
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_executor::snapshot::{Replaced, RestoreSnapshot};
use swarm_worker_executor::volume::VolumeContent;

use super::MIB;
use super::machine::{BTRFS, COMPRESSED_BTRFS, FileSystem, Machine, has_btrfs, run, send_standby_copy};
use crate::Reason;
use crate::pack::pack;

fn content(root: &Path) -> VolumeContent {
    pack(root, &mut io::sink(), None).unwrap()
}

fn write_at(path: &Path, text: &str, offset: u64) {
    let file = File::options().write(true).create(true).truncate(false).open(path).unwrap();
    file.write_all_at(text.as_bytes(), offset).unwrap();
}

/// Gives the file `part` 64 KiB of `table`. If that is compressed, offsets in one extent have the same place on the disk.
fn clone_part(data: &Path, offset: u64) {
    let reflink = format!("reflink -q table {offset} 0 65536");
    run(Command::new("xfs_io").current_dir(data).args(["-f", "-c", &reflink, "part"]));
    assert_eq!(fs::metadata(data.join("part")).unwrap().len(), 65_536);
}

/// Creates the kinds of files that only Btrfs has.
fn fill(data: &Path) {
    let rows: String = (0..65_536).map(|row| format!("{row:07}\n")).collect();
    fs::write(data.join("table"), &rows).unwrap();
    clone_part(data, 0);
    fs::write(data.join("inline"), "first").unwrap();
    fs::create_dir(data.join("nocow")).unwrap();
    run(Command::new("chattr").arg("+C").arg(data.join("nocow")));
    fs::write(data.join("nocow/table"), &rows).unwrap();
    fs::write(data.join("nocow/empty"), "").unwrap();
    // Large files are cloned by ranges.
    for name in ["large", "nocow/large"] {
        write_at(&data.join(name), &rows[..10_000], 20 * MIB);
    }
    // It has a device number of its own.
    run(Command::new("btrfs").args(["subvolume", "create"]).arg(data.join("subvolume")));
    fs::write(data.join("subvolume/table"), &rows[..10_000]).unwrap();
}

/// Changes each file, and keeps its length.
fn change(data: &Path, round: u64) {
    let row = format!("row {round}");
    for name in ["table", "nocow/table", "subvolume/table"] {
        write_at(&data.join(name), &row, 9000);
    }
    for name in ["large", "nocow/large"] {
        write_at(&data.join(name), &row, 20 * MIB);
    }
    write_at(&data.join("inline"), &row, 0);
    clone_part(data, round * 16_384);
}

/// Takes, sends and restores snapshots. Returns the bytes of the differences between two of them.
fn use_snapshots(file_system: FileSystem) -> usize {
    let machine = Machine::new(file_system);
    let volumes = machine.open();
    volumes.create("db", &BTreeMap::new(), &Labels::new()).unwrap();
    let data = volumes.data("db");
    fill(&data);
    let [one, two] = ["one", "two"].map(SnapshotId::new);
    let stored =
        |name: &str, id: SnapshotId| content(volumes.pin_snapshot(name, &id).unwrap().unwrap().data());

    let mut taking = volumes.begin_snapshot("db", one, SnapshotKind::Requested, Timestamp(1)).unwrap();
    taking.pass(None).unwrap();
    change(&data, 2);
    taking.pass(None).unwrap();
    drop(taking.finish(Duration::ZERO).unwrap());
    let first = content(&data);
    change(&data, 3);
    let second = content(&data);
    assert_ne!(first, second);
    assert_eq!(stored("db", one), first, "also files that are overwritten in place");

    drop(volumes.take_snapshot("db", two, SnapshotKind::Requested, Timestamp(2)).unwrap());
    assert!(send_standby_copy(&volumes, one, None).unwrap() > 1_000_000);
    let differences = send_standby_copy(&volumes, two, Some(one)).unwrap();
    assert_eq!((stored("copy", one), stored("copy", two)), (first.clone(), second.clone()));

    let restore =
        RestoreSnapshot { volume: "db".into(), id: one, name: "db".into(), ..RestoreSnapshot::default() };
    let Some(Replaced::Snapshot(replaced)) = volumes.restore_snapshot(&restore).unwrap() else {
        panic!("the replaced data is no snapshot");
    };
    assert_eq!((content(&data), stored("db", replaced.id)), (first, second));
    assert_eq!(volumes.pool_state(), None);
    volumes.delete("db", Reason::Requested).unwrap();
    volumes.delete_remains("copy", 1).unwrap();
    let left = fs::read_dir(&volumes.dir).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(left.collect::<Vec<_>>(), [swarm_sys::file::RESERVE]);
    differences
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn snapshots_are_exact_and_only_changes_are_sent() {
    if has_btrfs() {
        let sent = use_snapshots(BTRFS);
        assert!(sent < 200_000, "{sent}");
    }
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn snapshots_of_compressed_files_are_exact() {
    if has_btrfs() {
        use_snapshots(COMPRESSED_BTRFS);
    }
}
