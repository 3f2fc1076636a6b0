//! Tests of the passes of a move from a file system with reflinks.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::process::Command;

use swarm_types::meta::Labels;
use swarm_worker_executor::volume::{ReadSnapshots, VolumeStart};

use super::MIB;
use super::machine::{BTRFS, Machine, XFS, has_btrfs, run};
use crate::outgoing::Outgoing;
use crate::pack::pack;
use crate::pool::SNAPSHOTS;

/// Moves a volume whose files change before each pass. Returns the number of snapshots that the last pass has taken.
fn snapshots_of_last_pass(machine: &Machine, has_subvolume: bool) -> usize {
    let volumes = machine.open();
    volumes.create("db", &BTreeMap::new(), &Labels::new()).unwrap();
    let tables = volumes.data("db").join("tables");
    if has_subvolume {
        run(Command::new("btrfs").args(["subvolume", "create"]).arg(&tables));
    } else {
        fs::create_dir(&tables).unwrap();
    }
    fs::write(tables.join("rows"), vec![7; 2 << 20]).unwrap();
    let rows = File::options().write(true).open(tables.join("rows")).unwrap();
    let snapshots = || fs::read_dir(volumes.dir.join(SNAPSHOTS).join("db")).map_or(0, Iterator::count);
    let (mut outgoing, mut arriving) = (Outgoing::new(volumes.clone(), "db".into()), volumes.arriving());
    let mut taken = 0;
    for (round, in_use) in [(1, true), (2, true), (3, false)] {
        // Not synced: a task that is stopped leaves its last writes in the page cache.
        rows.write_all_at(b"row", round * 100_000).unwrap();
        rows.write_all_at(b"end", 2 * MIB + round * 5000).unwrap();
        fs::write(tables.join("round"), round.to_string()).unwrap();
        let (start, before) = (VolumeStart { name: "copy".into(), ..VolumeStart::default() }, snapshots());
        let start = outgoing.begin(start, ReadSnapshots::default(), in_use).unwrap().unwrap();
        taken = snapshots() - before;
        let mut archive = Vec::new();
        let content = outgoing.read(&mut archive, 1).unwrap();
        assert!(round == 1 || archive.len() < 100_000, "pass {round}: {}", archive.len());
        arriving.pass(&start, &archive[..], |_, copy| Ok(*copy == content)).unwrap();
    }
    arriving.put().unwrap();
    let content = |name: &str| pack(&volumes.data(name), &mut io::sink(), None).unwrap();
    assert_eq!(content("copy"), content("db"));
    drop(outgoing);
    assert_eq!(snapshots(), 0);
    taken
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn the_last_pass_sends_the_changes_without_a_snapshot() {
    assert_eq!(snapshots_of_last_pass(&Machine::new(XFS), false), 0);
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn on_btrfs_the_last_pass_takes_a_snapshot_only_of_subvolumes() {
    if has_btrfs() {
        assert_eq!(snapshots_of_last_pass(&Machine::new(BTRFS), false), 0);
        assert_eq!(snapshots_of_last_pass(&Machine::new(BTRFS), true), 1);
    }
}
