//! Tests of the cycles of a standby copy. One disk has both sides: the volume `db`, and its copy under the name `copy`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::stat::Mode;
use nix::time::{ClockId, clock_gettime};
use swarm_sys::walk::Walk;
use swarm_types::id::{IdSource, Seed, SnapshotId};
use swarm_types::time::{Clock, Timestamp};
use swarm_types::volume::snapshot::SnapshotKind;

use super::MIB;
use super::machine::{BTRFS, EXT4, FileSystem, Machine, XFS, has_btrfs, run, send_standby_copy};
use super::power_loss::setting;
use crate::Reason;
use crate::{Record, VolumeError, Volumes};

/// Time after which a change is settled by [`Ahead`]: longer than a step of the kernel's clock.
const SETTLING: Duration = Duration::from_millis(25);
/// Default ACL with an entry for user 70, as the kernel stores it.
const ACL: &[u8] =
    b"\x02\0\0\0\x01\0\x07\0\xff\xff\xff\xff\x02\0\x07\0\x46\0\0\0\x04\0\x05\0\xff\xff\xff\xff\
                     \x10\0\x07\0\xff\xff\xff\xff\x20\0\x05\0\xff\xff\xff\xff";

/// The real time, so far ahead that changes settle after [`SETTLING`] instead of 3 s.
struct Ahead;
impl Clock for Ahead {
    fn now(&self) -> Timestamp {
        let now = Duration::from(clock_gettime(ClockId::CLOCK_REALTIME).unwrap());
        Timestamp::ZERO.plus(now + Duration::from_secs(3) - SETTLING)
    }
}

/// Description of each entry of a tree, by path.
type Content = BTreeMap<PathBuf, String>;

/// Reads a tree without the code that copies it.
fn content(root: &Path) -> io::Result<Content> {
    let mut paths = vec![PathBuf::new()];
    for entry in Walk::new(root)? {
        paths.push(entry?.path);
    }
    let (mut all, mut first_links) = (Content::new(), BTreeMap::new());
    for path in paths {
        let real = root.join(&path);
        let meta = fs::symlink_metadata(&real)?;
        let mut attributes = BTreeMap::new();
        if meta.is_file() || meta.is_dir() {
            for name in xattr::list(&real)? {
                attributes.insert(name.clone(), xattr::get(&real, name)?);
            }
        }
        let mut data = std::hash::DefaultHasher::new();
        std::hash::Hasher::write(&mut data, &if meta.is_file() { fs::read(&real)? } else { Vec::new() });
        let first = first_links.entry(meta.ino()).or_insert(path.clone());
        let about = (meta.mode(), meta.uid(), meta.gid(), meta.modified()?, attributes, first);
        all.insert(
            path,
            format!("{about:?} {:?} {}", fs::read_link(&real).ok(), std::hash::Hasher::finish(&data)),
        );
    }
    Ok(all)
}

/// Plays the leader.
struct Pair {
    volumes: Volumes,
    /// The recorded copy.
    base: Option<SnapshotId>,
}

impl Pair {
    fn open(machine: &Machine, base: Option<SnapshotId>) -> Pair {
        let volumes = Volumes::open(machine.path("state/volumes"), "/none".into(), Arc::new(Ahead)).unwrap();
        if !volumes.exists("db").unwrap() {
            volumes.make("db", &Record { needs_reflinks: true, ..Record::default() }).unwrap();
        }
        Pair { volumes, base }
    }

    fn data(&self) -> PathBuf {
        self.volumes.data("db")
    }

    fn is_unchanged(&self) -> bool {
        self.base.is_some_and(|base| self.volumes.is_unchanged("db", &base))
    }

    /// Takes a snapshot, with `meanwhile` before the pass of the freeze, and sends it. Returns its id and the bytes sent.
    fn send(&self, meanwhile: impl FnOnce()) -> Result<(SnapshotId, usize), VolumeError> {
        let id = self.volumes.new_snapshot_id();
        let mut taking = self.volumes.begin_snapshot("db", id, SnapshotKind::Standby, Timestamp(1))?;
        taking.pass(None)?;
        taking.prepare()?;
        meanwhile();
        taking.pass(None)?;
        taking.finish(Duration::ZERO)?;
        Ok((id, send_standby_copy(&self.volumes, id, self.base)?))
    }

    fn record(&mut self, id: SnapshotId) -> Result<(), VolumeError> {
        self.base = Some(id);
        for name in ["db", "copy"] {
            for old in self.volumes.snapshots(name)?.iter().filter(|one| one.id != id) {
                self.volumes.delete_snapshot(name, &old.id, Reason::Requested)?;
            }
        }
        Ok(())
    }

    /// Copies the volume when all changes are settled. Returns the bytes sent.
    fn cycle(&mut self) -> usize {
        thread::sleep(SETTLING * 2);
        let (id, bytes) = self.send(|| ()).unwrap();
        self.record(id).unwrap();
        assert_eq!(self.stored("copy", id), content(&self.data()).unwrap());
        bytes
    }

    fn files(&self, name: &str, id: SnapshotId) -> PathBuf {
        self.volumes.pin_snapshot(name, &id).unwrap().expect("the snapshot exists").data().to_owned()
    }

    fn stored(&self, name: &str, id: SnapshotId) -> Content {
        content(&self.files(name, id)).unwrap()
    }
}

/// Makes a random change. Many fail, as their paths do not fit.
fn change(data: &Path, random: &mut IdSource) -> io::Result<()> {
    const PATHS: [&str; 12] = ["a", "b", "c", "d", "e", "d/a", "d/b", "d/d", "e/a", "e/d", "d/d/a", "e/d/a"];
    let mut path = || data.join(PATHS[usize::try_from(random.below(12)).unwrap()]);
    let (one, other) = (path(), path());
    // Only large files are found again after a rename.
    let (offset, length) = (random.below(2) * MIB + random.below(40_000), 1 + random.below(12_000));
    let (number, range) = (u32::try_from(length).unwrap(), (offset.cast_signed(), length.cast_signed()));
    // A FIFO would block.
    let open = || match fs::symlink_metadata(&one) {
        Ok(meta) if !meta.is_file() => Err(io::Error::other("not a file")),
        _ => File::options().write(true).create(true).truncate(false).open(&one),
    };
    let allocate = |flags| -> io::Result<()> { Ok(fallocate(open()?, flags, range.0, range.1)?) };
    let text = format!("{offset} ").repeat(number as usize / 5);
    match random.below(24) {
        0..=4 => open()?.write_all_at(text.as_bytes(), offset),
        5 => open()?.set_len(offset),
        6 => allocate(FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE),
        7 => allocate(FallocateFlags::empty()),
        8..=10 => fs::rename(&one, other),
        11 => crate::sys::exchange(&one, &other),
        12 | 13 => fs::hard_link(&one, other),
        14 | 15 => fs::create_dir_all(&one),
        16 if number % 2 == 0 => symlink("nowhere/at/all", &one),
        16 => Ok(nix::unistd::mkfifo(&one, Mode::S_IRUSR)?),
        17 => lchown(&one, Some(number), Some(number)),
        18 => fs::set_permissions(&one, fs::Permissions::from_mode(number & 0o7777)),
        19 if number % 3 == 0 => xattr::remove(&one, "user.note"),
        19 => xattr::set(&one, "user.note", &number.to_le_bytes()),
        20 => xattr::set(&one, "system.posix_acl_default", ACL),
        21 => {
            let file = open()?;
            let modified = file.metadata()?.modified()?;
            file.write_all_at(b"same size and mtime", 0).and_then(|()| file.set_modified(modified))
        }
        _ => fs::remove_file(&one).or_else(|_| fs::remove_dir_all(&one)),
    }
}

fn change_some(data: &Path, random: &mut IdSource, most: u64) {
    for _ in 0..random.below(most + 1) {
        let _unfit = change(data, random);
    }
}

fn copies_equal_their_source(file_system: FileSystem) {
    let first = setting("SWARM_TEST_COPY_SEED", 0);
    for seed in first..first + setting("SWARM_TEST_COPY_SEEDS", 1) {
        let (machine, mut random) = (Machine::new(file_system), IdSource::new(Seed(seed)));
        let (mut pair, mut confirmed) = (Pair::open(&machine, None), 0);
        let (data, mut recorded) = (pair.data(), Content::new());
        for cycle in 0..80 {
            let most = [0, 2, 6, 20][usize::try_from(random.below(4)).unwrap()];
            change_some(&data, &mut random, most);
            match random.below(24) {
                0 => pair = Pair::open(&machine, pair.base),
                1 => drop(pair.volumes.remove_spares().unwrap()),
                2..=5 => {}
                _ => thread::sleep(SETTLING * 2),
            }
            if pair.is_unchanged() {
                assert_eq!(
                    content(&data).unwrap(),
                    recorded,
                    "seed {seed}, cycle {cycle}: a change was missed"
                );
                confirmed += 1;
                continue;
            }
            let most = random.below(2) * 4;
            let sent = pair.send(|| change_some(&data, &mut random, most));
            let (id, _) = sent.unwrap_or_else(|e| panic!("seed {seed}, cycle {cycle}: {e:?}"));
            let now = content(&data).unwrap();
            for name in ["db", "copy"] {
                assert_eq!(pair.stored(name, id), now, "seed {seed}, cycle {cycle}: {name}");
                let base = pair.base.map_or_else(Content::new, |base| pair.stored(name, base));
                assert_eq!(base, recorded, "seed {seed}, cycle {cycle}: the recorded {name} has changed");
            }
            // Otherwise the leader was lost before it recorded the copy.
            if random.below(10) > 0 {
                pair.record(id).unwrap();
                recorded = now;
            }
        }
        assert!(confirmed > 0, "seed {seed}: the volume was never confirmed as unchanged");
    }
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn after_random_changes_the_copy_equals_the_volume_on_xfs() {
    copies_equal_their_source(XFS);
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn after_random_changes_the_copy_equals_the_volume_on_btrfs() {
    if has_btrfs() {
        copies_equal_their_source(BTRFS);
    }
}

fn notices_each_kind_of_change(file_system: FileSystem) {
    let machine = Machine::new(file_system);
    let mut pair = Pair::open(&machine, None);
    let data = pair.data();
    let (table, outside) = (data.join("dir/table"), data.with_file_name("link"));
    fs::create_dir(data.join("dir")).unwrap();
    fs::write(&table, vec![1; 2 << 20]).unwrap();
    fs::hard_link(&table, &outside).unwrap();
    fs::hard_link(&table, data.join("twin")).unwrap();
    let open = File::options().read(true).write(true).open(&table).unwrap();
    let mut mapper =
        Command::new("xfs_io").arg(&table).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let commands = mapper.stdin.take().unwrap();
    writeln!(&commands, "mmap -rw 0 1m").unwrap();
    let write_mapped = |byte: u8| {
        writeln!(&commands, "mwrite -S {byte} 8192 1").unwrap();
        let (began, mut found) = (Instant::now(), [0]);
        while found != [byte] {
            assert!(began.elapsed() < Duration::from_secs(60), "xfs_io has not written");
            thread::sleep(Duration::from_millis(1));
            open.read_exact_at(&mut found, 8192).unwrap();
        }
    };
    let changes: [(&str, &dyn Fn()); 10] = [
        ("mapping", &|| write_mapped(2)),
        ("the same page of that mapping", &|| write_mapped(3)),
        ("that mapping, with a reused tree", &|| write_mapped(4)),
        ("open file", &|| open.write_all_at(b"row", 70_000).unwrap()),
        ("direct I/O", &|| run(Command::new("xfs_io").args(["-d", "-c", "pwrite 4096 4096"]).arg(&table))),
        ("link outside", &|| File::options().write(true).open(&outside).unwrap().write_all(b"row").unwrap()),
        ("attribute", &|| xattr::set(&table, "user.note", b"1").unwrap()),
        ("owner of the root", &|| lchown(&data, Some(70), None).unwrap()),
        ("directory with one of two links", &|| fs::rename(data.join("dir"), data.join("z")).unwrap()),
        ("removal", &|| fs::remove_file(data.join("twin")).unwrap()),
    ];
    pair.cycle();
    for (what, change) in changes {
        fs::read(&outside).unwrap();
        assert!(pair.is_unchanged(), "before: {what}");
        change();
        assert!(!pair.is_unchanged(), "{what}");
        let bytes = pair.cycle();
        // A write to a mapping dirties a whole folio, which may be the whole file.
        assert!(bytes < 100_000 || what.contains("mapping"), "{what}: {bytes}");
    }
    assert!(!Pair::open(&machine, pair.base).is_unchanged(), "a new daemon cannot know");
    drop(commands);
    mapper.wait().unwrap();
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn each_kind_of_change_is_noticed() {
    notices_each_kind_of_change(XFS);
    if has_btrfs() {
        notices_each_kind_of_change(BTRFS);
    }
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn unchanged_files_are_neither_cloned_nor_sent_and_nothing_is_left() {
    let machine = Machine::new(XFS);
    let mut pair = Pair::open(&machine, None);
    let data = pair.data();
    for file in 0..300 {
        fs::write(data.join(file.to_string()), "row").unwrap();
    }
    pair.cycle();
    let mut copies = Vec::new();
    for round in 0..7 {
        fs::write(data.join("7"), round.to_string()).unwrap();
        let bytes = pair.cycle();
        assert!(bytes < 8000, "{bytes}");
        let state = |name| fs::metadata(pair.files(name, pair.base.unwrap()).join("8")).unwrap();
        copies.push(["db", "copy"].map(state).map(|meta| (meta.ino(), meta.ctime(), meta.ctime_nsec())));
    }
    assert_eq!(copies[6], copies[4], "two trees take turns");

    let read = pair.volumes.pin_snapshot("db", &pair.base.unwrap()).unwrap().unwrap();
    let before = content(read.data()).unwrap();
    for round in ["a", "b", "c"] {
        fs::write(data.join("7"), round).unwrap();
        pair.cycle();
    }
    assert_eq!(content(read.data()).unwrap(), before, "a tree that is being read is not reused");
    drop(read);

    let snapshots = pair.volumes.dir.join(".snapshots");
    let trees = || ["db", "copy"].map(|name| fs::read_dir(snapshots.join(name)).unwrap().count());
    assert_eq!(trees(), [2, 3]);
    pair.volumes.clean(true).unwrap();
    assert_eq!(trees(), [1, 2], "spares go when space is short");
    pair.cycle();
    for name in ["db", "copy"] {
        pair.volumes.delete_snapshot(name, &pair.base.unwrap(), Reason::Requested).unwrap();
    }
    assert!(!snapshots.exists());
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn a_power_cut_leaves_the_recorded_copy_and_no_partial_one() {
    let mut random = IdSource::new(Seed(setting("SWARM_TEST_POWER_SEED", 0)));
    let machine = Machine::new(EXT4);
    let (mut pair, mut contents) = (Pair::open(&machine, None), BTreeMap::new());
    for cut in 0..setting("SWARM_TEST_POWER_CUTS", 5) {
        let data = pair.data();
        let mut cycle = |pair: &mut Pair, random: &mut IdSource| -> Option<()> {
            change_some(&data, random, 10);
            let (id, now) = (pair.volumes.new_snapshot_id(), content(&data).ok()?);
            contents.insert(id, now);
            pair.volumes.take_snapshot("db", id, SnapshotKind::Standby, Timestamp(1)).ok()?;
            send_standby_copy(&pair.volumes, id, pair.base).ok()?;
            pair.record(id).ok()
        };
        // From then on both sides reuse their trees.
        for _ in 0..4 {
            cycle(&mut pair, &mut random).unwrap();
        }
        let delay = Duration::from_micros(random.below(200_000));
        thread::scope(|scope| {
            let cutting = scope.spawn(|| {
                thread::sleep(delay);
                machine.cut_power();
            });
            while !cutting.is_finished() && cycle(&mut pair, &mut random).is_some() {}
        });
        drop(machine.boot());
        // A killed daemon removes nothing.
        let base = pair.base;
        std::mem::forget(std::mem::replace(&mut pair, Pair::open(&machine, base)));
        pair.volumes.clean(false).unwrap();
        for name in ["db", "copy"] {
            let ids: Vec<SnapshotId> =
                pair.volumes.snapshots(name).unwrap().iter().map(|one| one.id).collect();
            assert!(ids.contains(&base.unwrap()), "cut {cut}: {name} has lost the recorded snapshot");
            for id in &ids {
                assert_eq!(pair.stored(name, *id), contents[id], "cut {cut}: {name}");
            }
            let trees = fs::read_dir(machine.path("state/pool/.snapshots").join(name)).unwrap().count();
            assert_eq!(trees, ids.len(), "cut {cut}: {name}");
        }
    }
}
