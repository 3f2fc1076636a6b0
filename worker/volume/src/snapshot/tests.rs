//! Tests with volumes on a real XFS.

use std::io::Write;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::process::Command;
use std::sync::Arc;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use swarm_sys::error::chain;
use swarm_types::meta::Labels;
use swarm_types::time::Clock;
use swarm_worker_executor::snapshot::{Replaced, RestoreSnapshot};
use swarm_worker_executor::volume::VolumeContent;

use super::super::extent::{ExtentMap, changed_ranges};
use super::super::pack::pack;
use super::*;
use crate::Reason;

/// By this clock, no change of a file is settled.
const EARLY: u64 = 12;
/// By this one, all are.
const LATE: u64 = 1 << 50;

struct At(u64);
impl Clock for At {
    fn now(&self) -> Timestamp {
        Timestamp(self.0)
    }
}

/// XFS in a sparse file, in a mount namespace of the test's thread.
struct Disk(tempfile::TempDir);

impl Disk {
    fn new() -> Disk {
        let none = None::<&str>;
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
        let disk = Disk(tempfile::tempdir().unwrap());
        let (image, root) = (disk.0.path().join("image"), disk.0.path().join("root"));
        File::create(&image).unwrap().set_len(320 << 20).unwrap();
        fs::create_dir(&root).unwrap();
        assert!(
            Command::new("mkfs.xfs").args(["-q", "-m", "reflink=1"]).arg(&image).status().unwrap().success()
        );
        assert!(
            Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&root).status().unwrap().success()
        );
        disk
    }

    /// Opens the volumes, with one that is called `db`. Returns the directory of its data too.
    fn open(&self, now_ms: u64) -> (Volumes, PathBuf) {
        let dir = self.0.path().join("root/volumes");
        let volumes = Volumes::open(dir, "/none".into(), Arc::new(At(now_ms))).unwrap();
        volumes.create("db", &BTreeMap::new(), &Labels::new()).unwrap();
        let data = volumes.data("db");
        (volumes, data)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _unmounted = umount2(&self.0.path().join("root"), MntFlags::MNT_DETACH);
    }
}

fn content(root: &Path) -> VolumeContent {
    pack(root, &mut io::sink(), None).unwrap()
}

fn take(volumes: &Volumes, id: &str, kind: SnapshotKind, at: u64) -> Pinned {
    volumes.take_snapshot("db", SnapshotId::new(id), kind, Timestamp(at)).unwrap()
}

fn ids(volumes: &Volumes, name: &str) -> Vec<String> {
    volumes.snapshots(name).unwrap().iter().map(|about| about.id.to_string()).collect()
}

/// Creates an entry of each kind.
fn fill(data: &Path) {
    fs::create_dir(data.join("base")).unwrap();
    fs::write(data.join("base/table"), vec![7; 100_000]).unwrap();
    fs::hard_link(data.join("base/table"), data.join("twin")).unwrap();
    fs::write(data.join("empty"), "").unwrap();
    let sparse = File::create(data.join("sparse")).unwrap();
    sparse.write_all_at(b"far", 40 << 20).unwrap();
    fs::write(data.join("a tool"), "run").unwrap();
    lchown(data.join("a tool"), Some(70), Some(71)).unwrap();
    fs::set_permissions(data.join("a tool"), fs::Permissions::from_mode(0o4750)).unwrap();
    xattr::set(data.join("a tool"), "user.kind", b"tool").unwrap();
    symlink("/etc", data.join("link")).unwrap();
    mknod(&data.join("pipe"), SFlag::S_IFIFO, Mode::S_IRUSR, 0).unwrap();
    mknod(&data.join("null"), SFlag::S_IFCHR, Mode::S_IRUSR, makedev(1, 3)).unwrap();
    mknod(&data.join("socket"), SFlag::S_IFSOCK, Mode::S_IRUSR, 0).unwrap();
    lchown(data, Some(70), Some(70)).unwrap();
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn a_snapshot_has_each_kind_of_entry_and_is_restored() {
    let disk = Disk::new();
    let (volumes, data) = disk.open(LATE);
    fill(&data);
    let before = content(&data);
    let one = take(&volumes, "one", SnapshotKind::Requested, 1);
    assert_eq!(content(one.data()), before);
    assert_eq!(one.about().kept_until, Timestamp(LATE + 24 * 3_600_000));
    assert!(one.about().size_bytes >= 100_000);
    let meta = |root: &Path, name: &str| fs::symlink_metadata(root.join(name)).unwrap();
    for name in ["base", "twin", "link", "pipe"] {
        assert_eq!(
            meta(one.data(), name).modified().unwrap(),
            meta(&data, name).modified().unwrap(),
            "{name}"
        );
    }
    assert!(meta(one.data(), "sparse").blocks() < 100 && !one.data().join("socket").exists());
    assert_eq!(meta(one.data(), "null").rdev(), makedev(1, 3));
    assert_eq!(xattr::get(one.data().join("a tool"), "user.kind").unwrap().unwrap(), b"tool");
    let tool = meta(&data, "a tool");
    assert_eq!(one.states().unwrap()[b"a tool".as_slice()], (tool.ino(), tool.ctime(), tool.ctime_nsec()));
    assert_eq!(volumes.changed_bytes(&one).unwrap(), 0);

    let table = File::options().write(true).open(data.join("base/table")).unwrap();
    table.write_all_at(b"row", 9000).unwrap();
    fs::write(data.join("new"), "12345").unwrap();
    let changed = changed_ranges(&File::open(one.data().join("twin")).unwrap(), &table).unwrap();
    assert!(changed.len() == 1 && changed[0].contains(&9000) && changed[0].start >= 4096, "{changed:?}");
    assert_eq!(volumes.changed_bytes(&one).unwrap(), changed[0].end - changed[0].start + 5);
    assert_eq!(content(one.data()), before);

    let after = content(&data);
    let restore = RestoreSnapshot {
        volume: "db".into(),
        id: SnapshotId::new("one"),
        name: "db".into(),
        replaced_id: SnapshotId::new("two"),
        replaced_at: Timestamp(2),
        ..RestoreSnapshot::default()
    };
    for call in ["first", "repeated"] {
        let replaced = volumes.restore_snapshot(&restore).unwrap();
        let two = volumes.pin_snapshot("db", &restore.replaced_id).unwrap().unwrap();
        assert_eq!(replaced, Some(Replaced::Snapshot(two.about().clone())), "{call}");
        assert_eq!((content(&data), content(two.data())), (before.clone(), after.clone()), "{call}");
    }
    assert_eq!(ids(&volumes, "db").len(), 3, "each call saves the data");
    volumes.note_start("db", "task", true, crate::ContainerKind::Task).unwrap();
    fs::write(data.join("between"), "row").unwrap();
    let between = content(&data);
    let Some(Replaced::Snapshot(again)) = volumes.restore_snapshot(&restore).unwrap() else {
        panic!("the replaced data is no snapshot");
    };
    let saved = |id: &SnapshotId| content(volumes.pin_snapshot("db", id).unwrap().unwrap().data());
    assert_eq!((saved(&again.id), saved(&restore.replaced_id)), (between, after));
    assert!(!data.with_file_name("new").exists(), "no image fills it");
    let beside = RestoreSnapshot { name: "other".into(), ..restore.clone() };
    assert_eq!(volumes.restore_snapshot(&beside).unwrap(), Some(Replaced::Nothing));
    assert_eq!(content(&volumes.data("other")), before);
    let unknown = RestoreSnapshot { id: SnapshotId::new("none"), ..restore.clone() };
    assert_eq!(volumes.restore_snapshot(&unknown).unwrap(), None);
    volumes.restore_snapshot(&RestoreSnapshot { name: "../db".into(), ..restore }).unwrap_err();
    let left = children(&volumes.dir).unwrap();
    assert!(left.iter().all(|path| !path.to_string_lossy().contains(".making-")), "{left:?}");
}

/// Changes a volume at random. Many of the changes fail, as their paths do not fit. Files change from the offset `from` on.
fn change(data: &Path, from: u64, random: &mut IdSource) -> io::Result<()> {
    const PATHS: [&str; 7] = ["a", "b", "c", "d", "d/a", "d/b", "d/b/a"];
    let mut path = || data.join(PATHS[usize::try_from(random.below(7)).unwrap()]);
    let (one, other) = (path(), path());
    let (offset, length) = (from + random.below(40_000), 1 + random.below(12_000));
    let open = || File::options().write(true).create(true).truncate(false).open(&one);
    let range = (i64::try_from(offset).unwrap(), i64::try_from(length).unwrap());
    let allocate = |flags| -> io::Result<()> { Ok(fallocate(open()?, flags, range.0, range.1)?) };
    match random.below(12) {
        0..=2 => open()?.write_all_at(
            format!("{offset} ").repeat(usize::try_from(length / 5).unwrap()).as_bytes(),
            offset,
        ),
        3 => open()?.set_len(offset),
        4 => allocate(FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE),
        5 => allocate(FallocateFlags::empty()),
        6 => fs::rename(&one, other),
        7 => fs::hard_link(&one, other),
        8 => fs::create_dir_all(&one),
        9 => symlink("nowhere/at/all", &one),
        10 => lchown(&one, u32::try_from(length).ok(), None),
        _ => fs::remove_file(&one).or_else(|_| fs::remove_dir_all(&one)),
    }
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn each_pass_brings_the_copy_up_to_date() {
    let disk = Disk::new();
    let (volumes, data) = disk.open(EARLY);
    for seed in 0..4 {
        let (mut random, id) = (IdSource::new(Seed(seed)), volumes.new_snapshot_id());
        let mut taking = volumes.begin_snapshot("db", id, SnapshotKind::Base, Timestamp(seed)).unwrap();
        let copy = snapshot_dir(&volumes.dir, "db", &id).unwrap().join(DATA_DIR);
        // With the second, files become large and small again.
        let from = [0, large::LARGE - 10_000][usize::from(seed >= 2)];
        for pass in 0..25 {
            for _ in 0..5 {
                let _unfit = change(&data, from, &mut random);
            }
            taking.pass(None).unwrap();
            taking.prepare().unwrap();
            assert_eq!(content(&copy), content(&data), "seed {seed}, pass {pass}");
        }
        assert!(taking.finish(Duration::ZERO).unwrap().states().unwrap().is_empty(), "nothing is settled");
    }
    assert_eq!(ids(&volumes, "db").len(), 4);
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn a_later_pass_touches_only_what_has_changed() {
    let disk = Disk::new();
    let (volumes, data) = disk.open(LATE);
    fill(&data);
    let id = SnapshotId::new("one");
    let mut taking = volumes.begin_snapshot("db", id, SnapshotKind::Base, Timestamp(1)).unwrap();
    taking.pass(None).unwrap();
    let copy = snapshot_dir(&volumes.dir, "db", &id).unwrap().join(DATA_DIR);
    // A pass that copies this file again would undo this.
    xattr::set(copy.join("a tool"), "user.mark", b"1").unwrap();
    let ctime = || fs::metadata(data.join("twin")).map(|meta| (meta.ctime(), meta.ctime_nsec())).unwrap();
    let (before, mut table) = (ctime(), File::options().append(true).open(data.join("twin")).unwrap());
    // Until the file system's clock has made a step, as the clock of the test is far ahead.
    while ctime() == before {
        table.write_all(b"row").unwrap();
    }
    taking.pass(None).unwrap();
    assert_eq!(fs::read(copy.join("base/table")).unwrap(), fs::read(data.join("twin")).unwrap());
    assert!(xattr::get(copy.join("a tool"), "user.mark").unwrap().is_some());

    let late = taking.pass(Some(std::time::Instant::now())).unwrap_err();
    assert!(chain(&late).contains("frozen for too long"), "{late:?}");
    drop(taking);
    assert!(!volumes.dir.join(DIR).exists(), "nothing is left");
}

/// Creates a large file with 512 extents, and begins a snapshot with a first pass.
fn fragmented(volumes: &Volumes, path: &Path) -> (File, Taking) {
    let file = File::create(path).unwrap();
    file.set_len(512 * 8192).unwrap();
    for block in 0..512 {
        file.write_all_at(&[7; 4096], block * 8192).unwrap();
    }
    let id = SnapshotId::new("one");
    let mut taking = volumes.begin_snapshot("db", id, SnapshotKind::Base, Timestamp(1)).unwrap();
    taking.pass(None).unwrap();
    (file, taking)
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn a_prepared_pass_reads_one_map_and_clones_only_the_changes_also_after_a_rename() {
    let disk = Disk::new();
    let (volumes, data) = disk.open(EARLY);
    fs::create_dir(data.join("base")).unwrap();
    let (file, mut taking) = fragmented(&volumes, &data.join("m"));
    // A pass finds the new name before the old one, after it, and in a renamed directory.
    for (block, from, to) in [(1, "m", "m"), (2, "m", "z"), (3, "z", "base/a"), (4, "base", "other")] {
        taking.prepare().unwrap();
        file.write_all_at(b"row", block * 81_920).unwrap();
        fs::rename(data.join(from), data.join(to)).unwrap();
        taking.pass(None).unwrap();
        let (work, extents) = (taking.work(), ExtentMap::of(&file).unwrap().count());
        assert!(extents >= 512, "{extents}");
        assert_eq!((work.extents, work.ranges, work.cloned_bytes), (extents, 1, 4096), "{to}");
    }
    let one = taking.finish(Duration::ZERO).unwrap();
    assert_eq!(content(one.data()), content(&data));
    assert_eq!(fs::metadata(one.data().join("other/a")).unwrap().nlink(), 1);
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn cached_changes_are_written_before_the_next_pass() {
    const DELAYED: u32 = 0x4;
    let disk = Disk::new();
    let (volumes, data) = disk.open(EARLY);
    let (file, mut taking) = fragmented(&volumes, &data.join("table"));
    file.write_all_at(b"row", 4096).unwrap();
    taking.prepare().unwrap();
    // From this offset on, the call itself writes nothing.
    let hole = crate::sys::fiemap(file.as_fd(), 4096).unwrap()[0];
    assert!(hole.logical <= 4096 && hole.flags & DELAYED == 0, "{:x}", hole.flags);
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn snapshots_go_with_their_last_pin_and_their_volume() {
    let disk = Disk::new();
    let (volumes, data) = disk.open(EARLY);
    fs::write(data.join("row"), "1").unwrap();
    let read = take(&volumes, "read", SnapshotKind::Base, 1);
    assert!(volumes.unpinned_snapshots().unwrap().is_empty());
    volumes.delete_snapshot("db", &read.about().id, Reason::Requested).unwrap();
    let killed = volumes.dir.join(".snapshots/db/killed");
    fs::create_dir_all(killed.join(DATA_DIR)).unwrap();
    assert!(ids(&volumes, "db").is_empty());
    volumes.remove_unfinished_snapshots().unwrap();
    let row = read.data().join("row");
    assert!(row.exists() && !killed.exists());
    drop(read);
    assert!(!row.exists());
    volumes.delete_snapshot("db", &SnapshotId::new(".."), Reason::Requested).unwrap_err();

    let store = |id: &str, generation: u64| {
        let (id, kind) = (SnapshotId::new(id), SnapshotKind::Standby);
        let about = VolumeSnapshot { id, volume: "db".into(), kind, ..VolumeSnapshot::default() };
        let arrived = volumes.dir.join(".arrived");
        fs::create_dir(&arrived).unwrap();
        volumes.store_snapshot(&about, generation, &arrived).unwrap();
    };
    store("old", 5);
    store("copy", 9);
    drop(take(&volumes, "kept", SnapshotKind::Deploy, 2));
    assert_eq!(ids(&volumes, "db"), ["kept", "old", "copy"], "a higher generation proves no removal");
    volumes.delete_snapshot("db", &SnapshotId::new("old"), Reason::Requested).unwrap();
    let copies = volumes.standby_snapshots().unwrap();
    assert_eq!(
        copies.iter().map(|one| (one.volume.as_str(), one.id.as_str())).collect::<Vec<_>>(),
        [("db", "copy")]
    );
    volumes.delete("db", Reason::Requested).unwrap();
    volumes.delete_remains("db", 8).unwrap();
    assert_eq!(ids(&volumes, "db"), ["copy"], "the managers rely on it");
    let (volume, name, id) = ("db".to_owned(), "db".to_owned(), SnapshotId::new("copy"));
    let later = RestoreSnapshot { volume, id, name, generation: 10, ..RestoreSnapshot::default() };
    assert_eq!(volumes.restore_snapshot(&later).unwrap(), None, "it is of a removed volume");
    volumes.delete_remains("db", 9).unwrap();
    assert!(!volumes.dir.join(DIR).exists());
}

#[test]
#[ignore = "needs root, mkfs.xfs"]
fn a_stale_removal_leaves_the_snapshots_of_a_later_volume() {
    let disk = Disk::new();
    let (volumes, _) = disk.open(EARLY);
    for (id, generation) in [("earlier", 4), ("later", 6)] {
        volumes.change("db", |record| record.generation = Some(generation)).unwrap();
        drop(take(&volumes, id, SnapshotKind::Replaced, 1));
    }
    volumes.clear_generations().unwrap();
    volumes.delete_up_to("db", 5, Reason::Requested).unwrap();
    assert_eq!(ids(&volumes, "db"), ["later"]);
}

#[test]
fn a_volume_is_set_aside_even_if_the_name_is_taken() {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let volumes = Volumes::open(dir.path().join("volumes"), "/none".into(), Arc::new(At(EARLY))).unwrap();
    let at = Timestamp(1_795_232_523_007);
    assert_eq!(volumes.set_aside("db", at).unwrap(), None);
    for (row, time) in [("newer", "034203"), ("later", "034204")] {
        volumes.create("db", &BTreeMap::new(), &Labels::new()).unwrap();
        fs::write(volumes.data("db").join("row"), row).unwrap();
        let kept_as = volumes.set_aside("db", at).unwrap().unwrap();
        assert_eq!(kept_as, format!("db.before-2026-11-21T{time}Z"));
        assert_eq!(fs::read_to_string(volumes.data(&kept_as).join("row")).unwrap(), row);
        assert_eq!(volumes.set_aside("db", at).unwrap(), Some(kept_as), "a repeated order");
    }
    volumes.create("db", &BTreeMap::new(), &Labels::new()).unwrap();
    let refused =
        volumes.take_snapshot("db", SnapshotId::new("one"), SnapshotKind::Requested, at).unwrap_err();
    assert!(chain(&refused).contains("volume update --snapshots db"), "{refused:?}");
}
