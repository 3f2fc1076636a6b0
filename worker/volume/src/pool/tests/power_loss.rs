//! Cuts the power after and during the changes of volumes. What was reported as done is there afterwards; all else is as before
//! its step, or as after it.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use swarm_sys::file::{RESERVE, if_exists};
use swarm_types::id::{IdSource, Seed, SnapshotId};
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_executor::snapshot::RestoreSnapshot;
use swarm_worker_executor::volume::VolumeStart;

use super::MIB;
use super::machine::{BTRFS, EXT4, FileSystem, Machine, XFS, has_btrfs, run, send_standby_copy};
use crate::Reason;
use crate::pack::pack;
use crate::pool::{is_pooled, space};
use crate::{Record, Volumes};

const PAGE: usize = 4096;
const FILES: usize = 6;
const PAGES_IN_FILE: usize = 4;

/// A volume or a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Data {
    /// The byte with which each page of its files is filled.
    pages: Vec<u8>,
    has_reflinks: bool,
}

/// Volumes by `NAME`, and snapshots by `NAME@ID`.
type State = BTreeMap<String, Data>;

/// A change of the volume `db`, unless it names another.
#[derive(Debug, Clone, Copy)]
enum Step {
    /// Creates the volume `empty`, with reflinks.
    Create,
    /// Receives the volume as in a move, with this byte in all pages, and removes the replaced data. True: it needs reflinks.
    Receive(u8, bool),
    EnterPool,
    GrowPool,
    /// Fills a page with a byte, and syncs it.
    Write(usize, u8),
    /// Does the same without the sync, and takes a snapshot.
    Snapshot(usize, u8, SnapshotId),
    /// Restores the first snapshot; the second gets the replaced data.
    Restore(SnapshotId, SnapshotId),
    /// Copies a snapshot to the volume `copy`, as differences to another one.
    Standby(SnapshotId, Option<SnapshotId>),
    RemoveSnapshot(&'static str, SnapshotId),
    Remove(&'static str),
}

fn key(name: &str, id: SnapshotId) -> String {
    format!("{name}@{id}")
}

fn write_page(volumes: &Volumes, page: usize, byte: u8) -> std::io::Result<File> {
    let file =
        File::options().write(true).open(volumes.data("db").join((page / PAGES_IN_FILE).to_string()))?;
    file.write_all_at(&[byte; PAGE], (page % PAGES_IN_FILE * PAGE) as u64)?;
    Ok(file)
}

fn receive(volumes: &Volumes, byte: u8, needs_reflinks: bool) -> Result<crate::Arriving, Box<dyn Error>> {
    let (source, mut archive) = (tempfile::tempdir()?, Vec::new());
    for file in 0..FILES {
        fs::write(source.path().join(file.to_string()), vec![byte; PAGES_IN_FILE * PAGE])?;
    }
    let content = pack(source.path(), &mut archive, None)?;
    let start = VolumeStart { name: "db".into(), needs_reflinks, ..VolumeStart::default() };
    let mut arriving = volumes.arriving();
    arriving.pass(&start, &archive[..], |_, copy| Ok(*copy == content))?;
    Ok(arriving)
}

impl Step {
    fn run(self, volumes: &Volumes) -> Result<(), Box<dyn Error>> {
        match self {
            Step::Create => volumes.make("empty", &Record { needs_reflinks: true, ..Record::default() })?,
            Step::Receive(byte, needs_reflinks) => {
                if let Some(kept) = receive(volumes, byte, needs_reflinks)?.put()? {
                    volumes.delete(&kept, Reason::Requested)?;
                }
            }
            Step::EnterPool => volumes.give_reflinks("db")?,
            Step::GrowPool => {
                // A pool keeps 1 GiB free.
                let free = volumes.room(true, 0)?;
                volumes.room(true, free.saturating_sub(1000 * MIB))?;
            }
            Step::Write(page, byte) => write_page(volumes, page, byte)?.sync_data()?,
            Step::Snapshot(page, byte, id) => {
                write_page(volumes, page, byte)?;
                volumes.take_snapshot("db", id, SnapshotKind::Requested, Timestamp(1))?;
            }
            Step::Restore(id, replaced_id) => {
                let (volume, name) = ("db".to_owned(), "db".to_owned());
                let restore = RestoreSnapshot { volume, id, name, replaced_id, ..RestoreSnapshot::default() };
                volumes.restore_snapshot(&restore)?.ok_or("no such snapshot")?;
            }
            Step::Standby(id, base) => {
                send_standby_copy(volumes, id, base)?;
            }
            Step::RemoveSnapshot(name, id) => volumes.delete_snapshot(name, &id, Reason::Requested)?,
            Step::Remove(name) => volumes.delete(name, Reason::Requested)?,
        }
        Ok(())
    }

    /// Returns the state after this step. `is_pool_needed`: the disk has no reflinks.
    fn apply(self, before: &State, is_pool_needed: bool) -> State {
        let mut state = before.clone();
        let db = || before["db"].clone();
        let written = |page: usize, byte: u8| {
            let mut data = db();
            data.pages[page] = byte;
            data
        };
        let changes: Vec<(String, Data)> = match self {
            Step::Create => vec![("empty".into(), Data { pages: Vec::new(), has_reflinks: true })],
            Step::Receive(byte, needs_reflinks) => {
                let has_reflinks = needs_reflinks || !is_pool_needed;
                vec![("db".into(), Data { pages: vec![byte; FILES * PAGES_IN_FILE], has_reflinks })]
            }
            Step::EnterPool => vec![("db".into(), Data { has_reflinks: true, ..db() })],
            Step::GrowPool => Vec::new(),
            Step::Write(page, byte) => vec![("db".into(), written(page, byte))],
            Step::Snapshot(page, byte, id) => {
                vec![("db".into(), written(page, byte)), (key("db", id), written(page, byte))]
            }
            Step::Restore(id, replaced) => {
                vec![("db".into(), before[&key("db", id)].clone()), (key("db", replaced), db())]
            }
            Step::Standby(id, _) => vec![(key("copy", id), before[&key("db", id)].clone())],
            Step::RemoveSnapshot(name, id) => {
                state.remove(&key(name, id));
                Vec::new()
            }
            Step::Remove(name) => {
                state.retain(|known, _| known.split('@').next() != Some(name));
                Vec::new()
            }
        };
        state.extend(changes);
        state
    }

    /// Returns a random step that is possible in this state.
    fn choose(state: &State, random: &mut IdSource) -> Step {
        let new = SnapshotId::new(random.next_id());
        let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
        let (page, byte) = (below(FILES * PAGES_IN_FILE), u8::try_from(1 + below(250)).unwrap());
        match state.get("db") {
            None => return Step::Receive(byte, below(2) == 0),
            Some(db) if !db.has_reflinks => return Step::EnterPool,
            Some(_) => {}
        }
        let mut any_of = |prefix: &str| {
            let ids: Vec<&str> = state.keys().filter_map(|known| known.strip_prefix(prefix)).collect();
            ids.get(below(ids.len())).map(SnapshotId::new)
        };
        let (own, copy) = (any_of("db@"), any_of("copy@"));
        match (below(16), own, copy) {
            (0, ..) if state.contains_key("empty") => Step::Remove("empty"),
            (0, ..) => Step::Create,
            (1, ..) => Step::Remove("db"),
            (2, ..) => Step::Receive(byte, below(2) == 0),
            (3, ..) => Step::GrowPool,
            (4, ..) => Step::Write(page, byte),
            (5..=7, Some(id), _) => Step::Restore(id, new),
            (8..=10, Some(id), _) => {
                Step::Standby(id, copy.filter(|base| state.contains_key(&key("db", *base))))
            }
            (11, Some(id), _) => Step::RemoveSnapshot("db", id),
            (12, _, Some(id)) => Step::RemoveSnapshot("copy", id),
            _ => Step::Snapshot(page, byte, new),
        }
    }
}

/// Returns the names in a directory, which may not exist.
fn names(dir: &Path) -> BTreeSet<String> {
    let entries = if_exists(fs::read_dir(dir)).unwrap().into_iter().flatten();
    entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name != RESERVE)
        .collect()
}

fn read_pages(dir: &Path) -> Vec<u8> {
    assert!(dir.is_dir(), "{} is missing", dir.display());
    let mut pages = Vec::new();
    for name in names(dir) {
        for page in fs::read(dir.join(&name)).unwrap().chunks(PAGE) {
            assert!(*page == [page[0]; PAGE], "{name} in {} has a torn page", dir.display());
            pages.push(page[0]);
        }
    }
    pages
}

/// Returns what a new daemon finds, and checks that nothing else takes space once it has cleaned.
fn recover(machine: &Machine, volumes: &Volumes) -> State {
    volumes.measure().unwrap();
    volumes.clean(false).unwrap();
    let mut state = State::new();
    for (name, _) in volumes.list().unwrap() {
        let data =
            Data { pages: read_pages(&volumes.data(&name)), has_reflinks: volumes.has_reflinks(&name) };
        state.insert(name, data);
    }
    assert_eq!(
        names(&volumes.dir).into_iter().filter(|name| name != ".snapshots").collect::<BTreeSet<_>>(),
        state.keys().cloned().collect::<BTreeSet<_>>()
    );
    let links = state.keys().filter(|name| is_pooled(&volumes.dir.join(name))).count();
    let in_pool = names(&machine.path("state/pool"));
    assert_eq!(in_pool.iter().filter(|name| *name != ".snapshots").count(), links, "{in_pool:?}");
    assert!(!machine.path("state/pool.new").exists());
    if let Some(pool) = volumes.pool_state() {
        let image = fs::metadata(machine.path("state/pool.img")).unwrap();
        assert!(pool.error.is_empty() && image.blocks() * 512 >= image.len(), "{pool:?} {image:?}");
    }
    let Some(root) = volumes.existing_reflink_root().unwrap() else { return state };
    for name in names(&root.join(".snapshots")) {
        for id in names(&root.join(".snapshots").join(&name)).iter().map(SnapshotId::new) {
            let pinned = volumes.pin_snapshot(&name, &id).unwrap().expect("only snapshots have directories");
            state.insert(key(&name, id), Data { pages: read_pages(pinned.data()), has_reflinks: true });
        }
    }
    state
}

/// Returns the size of the file system in the pool; 0 if there is none.
fn pool_bytes(volumes: &Volumes) -> u64 {
    volumes.pool.mounted().unwrap().map_or(0, |root| space(&root).unwrap().size_bytes)
}

/// Cuts the power after each step.
fn cut_after(file_system: FileSystem, is_pool_needed: bool, steps: &[Step]) {
    let machine = Machine::new(file_system);
    let (mut volumes, mut state) = (machine.open(), State::new());
    for step in steps {
        let before = pool_bytes(&volumes);
        step.run(&volumes).unwrap_or_else(|e| panic!("{step:?}: {e:?}"));
        state = step.apply(&state, is_pool_needed);
        let size = pool_bytes(&volumes);
        assert!(size > before || !matches!(step, Step::GrowPool), "the pool has not grown");
        machine.cut_power();
        volumes = machine.boot();
        assert_eq!(pool_bytes(&volumes), size, "{step:?}");
        assert_eq!(recover(&machine, &volumes), state, "{step:?}");
    }
}

fn steps_of_snapshots() -> Vec<Step> {
    let [one, two, replaced] = ["one", "two", "replaced"].map(SnapshotId::new);
    vec![
        Step::Create,
        Step::Receive(2, true),
        Step::Snapshot(0, 3, one),
        Step::Standby(one, None),
        Step::Snapshot(9, 4, two),
        Step::Standby(two, Some(one)),
        Step::Restore(one, replaced),
        Step::RemoveSnapshot("copy", one),
        Step::Remove("db"),
    ]
}

pub(super) fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

/// Runs random steps, and cuts the power at random times.
fn cut_during(file_system: FileSystem, is_pool_needed: bool) {
    const CUTS_OF_A_MACHINE: u64 = 5;
    let first = setting("SWARM_TEST_POWER_SEED", 0);
    // A pool is created only once on each machine.
    for seed in first..first + setting("SWARM_TEST_POWER_CUTS", 5).div_ceil(CUTS_OF_A_MACHINE) {
        let (machine, mut random) = (Machine::new(file_system), IdSource::new(Seed(seed)));
        let (mut volumes, mut state) = (machine.open(), State::new());
        for _ in 0..CUTS_OF_A_MACHINE {
            let delay = Duration::from_micros(random.below(300_000));
            let step = thread::scope(|scope| {
                let cutting = scope.spawn(|| {
                    thread::sleep(delay);
                    machine.cut_power();
                });
                loop {
                    let step = Step::choose(&state, &mut random);
                    let result = step.run(&volumes);
                    if cutting.is_finished() || !machine.has_power() {
                        return step;
                    }
                    result.unwrap_or_else(|e| panic!("seed {seed}, {step:?}: {e:?}"));
                    state = step.apply(&state, is_pool_needed);
                }
            });
            eprintln!("seed {seed}: power cut in {step:?}");
            volumes = machine.boot();
            let (mut found, after) = (recover(&machine, &volumes), step.apply(&state, is_pool_needed));
            for (kept, _) in volumes.kept().unwrap() {
                let data = found.remove(&kept);
                let is_either = [state.get("db"), after.get("db")].contains(&data.as_ref());
                assert!(matches!(step, Step::Receive(..)) && is_either, "{kept} is {data:?}");
                volumes.delete(&kept, Reason::Requested).unwrap();
            }
            for name in state.keys().chain(after.keys()).chain(found.keys()) {
                let (now, allowed) = (found.get(name), [state.get(name), after.get(name)]);
                assert!(allowed.contains(&now), "{name} is {now:?}, and none of {allowed:?}");
            }
            if let Step::Restore(_, replaced) = step {
                assert!(
                    found["db"] == state["db"] || found.contains_key(&key("db", replaced)),
                    "the replaced data is lost"
                );
            }
            state = found;
        }
    }
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn a_new_pool_and_its_growth_survive() {
    cut_after(EXT4, true, &[Step::Receive(1, false), Step::EnterPool, Step::GrowPool, Step::Write(5, 2)]);
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn two_growths_in_a_row_survive() {
    let machine = Machine::new(EXT4);
    let volumes = machine.open();
    let first = Step::Receive(1, true);
    first.run(&volumes).unwrap();
    // Empties the journal: older records would keep that of the first growth in it.
    for option in ["--freeze", "--unfreeze"] {
        run(Command::new("fsfreeze").arg(option).arg(machine.path("state/pool")));
    }
    let mut state = first.apply(&State::new(), true);
    for step in [Step::GrowPool, Step::GrowPool, Step::Write(0, 2), Step::Write(1, 3), Step::Create] {
        step.run(&volumes).unwrap();
        state = step.apply(&state, true);
    }
    machine.cut_power();
    assert_eq!(recover(&machine, &machine.boot()), state);
}

/// Lengthens the file of the pool, as a growth does first.
fn lengthen(machine: &Machine, bytes: u64) {
    let image = File::options().write(true).open(machine.path("state/pool.img")).unwrap();
    image.set_len(image.metadata().unwrap().len() + bytes).unwrap();
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn a_growth_past_a_short_allocation_group_survives() {
    let machine = Machine::new(EXT4);
    let volumes = machine.open();
    let first = Step::Receive(1, true);
    first.run(&volumes).unwrap();
    let group_bytes = fs::metadata(machine.path("state/pool.img")).unwrap().len() / 2;
    for bytes in [64 * MIB, group_bytes] {
        let before = pool_bytes(&volumes);
        lengthen(&machine, bytes);
        volumes.measure().unwrap();
        assert!(pool_bytes(&volumes) > before, "the pool has not grown");
        // New directories go to all allocation groups in turn, so the journal gets records of the short one.
        let dirs: Vec<_> = (0..8).map(|number| volumes.data("db").join(format!("dir{number}"))).collect();
        dirs.iter().for_each(|dir| fs::create_dir(dir).unwrap());
        dirs.iter().for_each(|dir| fs::remove_dir(dir).unwrap());
        File::open(volumes.data("db")).unwrap().sync_all().unwrap();
    }
    machine.cut_power();
    assert_eq!(recover(&machine, &machine.boot()), first.apply(&State::new(), true));
}

/// All processes of the daemon were killed while a growth emptied the journal.
#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn an_interrupted_growth_does_not_leave_the_pool_frozen() {
    let machine = Machine::new(EXT4);
    Step::Receive(1, true).run(&machine.open()).unwrap();
    lengthen(&machine, 64 * MIB);
    let fsfreeze =
        |option| Command::new("fsfreeze").arg(option).arg(machine.path("state/pool")).output().unwrap();
    assert!(fsfreeze("--freeze").status.success());
    let (sender, measured) = std::sync::mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| sender.send(machine.open().measure().is_ok()));
        let result = measured.recv_timeout(Duration::from_secs(30));
        let was_frozen = fsfreeze("--unfreeze").status.success();
        assert_eq!((result, was_frozen), (Ok(true), false));
    });
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn finished_steps_survive_in_the_pool() {
    cut_after(EXT4, true, &steps_of_snapshots());
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn finished_steps_survive_on_xfs() {
    cut_after(XFS, false, &steps_of_snapshots());
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn finished_steps_survive_on_btrfs() {
    if has_btrfs() {
        cut_after(BTRFS, false, &steps_of_snapshots());
    }
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn interrupted_steps_are_complete_or_absent_in_the_pool() {
    cut_during(EXT4, true);
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn interrupted_steps_are_complete_or_absent_on_xfs() {
    cut_during(XFS, false);
}

#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn interrupted_steps_are_complete_or_absent_on_btrfs() {
    if has_btrfs() {
        cut_during(BTRFS, false);
    }
}

/// Records are in the pool, and the links that are renamed beside it.
#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn renamed_volumes_keep_their_records() {
    let machine = Machine::new(EXT4);
    let reboot = || {
        machine.cut_power();
        machine.boot()
    };
    let volumes = machine.open();
    Step::Receive(1, true).run(&volumes).unwrap();
    let mut arriving = receive(&volumes, 2, true).unwrap();
    let former = arriving.put().unwrap().unwrap();
    drop(arriving);
    let volumes = reboot();
    assert!(volumes.record(&former).unwrap().kept_until_ms > 0);

    // Without a volume to replace, no later sync of the pool covers the record.
    volumes.delete("db", Reason::Requested).unwrap();
    volumes.put_back("db", &former, Labels::new(), 7).unwrap();
    let volumes = reboot();
    let record = volumes.record("db").unwrap();
    assert_eq!((record.kept_until_ms, record.generation), (0, Some(7)));

    let kept_as = volumes.set_aside("db", Timestamp(5000)).unwrap().unwrap();
    let volumes = reboot();
    assert!(volumes.record(&kept_as).unwrap().is_local);
    assert_eq!(read_pages(&volumes.data(&kept_as)), [1; FILES * PAGES_IN_FILE]);
}

/// Without this, the tests above could pass on a disk that loses nothing.
#[test]
#[ignore = "needs root, mkfs.xfs, mkfs.ext4, mkfs.btrfs"]
fn a_power_cut_drops_what_is_not_synced() {
    let machine = Machine::new(EXT4);
    let volumes = machine.open();
    Step::Receive(1, true).run(&volumes).unwrap();
    write_page(&volumes, 0, 2).unwrap();
    machine.cut_power();
    assert_eq!(read_pages(&machine.boot().data("db")), [1; FILES * PAGES_IN_FILE]);
}
