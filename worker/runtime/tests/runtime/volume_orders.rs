//! A node gets random orders between writes, with stale and repeated ones among them. Every write stays recoverable, unless a user
//! has removed its volume or the retention that the node has stated is over.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::id::{IdSource, Seed, SnapshotId};
use swarm_types::time::{Clock, Timestamp};
use swarm_types::volume::VolumeSpec;
use swarm_types::volume::replaced::{KEPT_FOR, is_of};
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_worker_executor::saved_volume::RestoreVolume;
use swarm_worker_executor::snapshot::{RestoreSnapshot, TakeSnapshots};
use swarm_worker_executor::volume::VolumeStart;
use swarm_worker_executor::{Executor, RemoveVolume, VolumeInfo};
use swarm_worker_runtime::executor::RuntimeExecutor;

use crate::container_snapshot::Mounted;
use crate::container_task::{daemon, run, task};
use crate::support::{Place, SystemClock, within};

const STEPS: usize = 80;
/// Volume whose data arrives in moves and standby copies.
const SOURCE: &str = "source";

/// An order for the volume under test. Numbers are generations.
#[derive(Debug, Clone)]
enum Order {
    /// `docker volume create`, in a release that marks the volume as new, and a write to its Mountpoint.
    Create,
    /// A task runs, with or without `volume-nocopy`.
    Run(u64, bool),
    /// Data arrives from a move, or in the same way from a backup.
    Move(u64),
    StandbyCopy(u64, SnapshotId),
    Snapshot(SnapshotId),
    /// Restores the first snapshot; the second gets the replaced data.
    Restore(u64, SnapshotId, SnapshotId),
    SetAside(Timestamp),
    PutBack(u64, String),
    /// The cluster has recorded a removal.
    Remove(u64),
}

/// A clock that stands still, so that a seed always gives kept data the same order of names.
struct At(Timestamp);

impl Clock for At {
    fn now(&self) -> Timestamp {
        self.0
    }
}

struct World<'a> {
    place: &'a Place,
    executor: RuntimeExecutor,
    name: String,
    random: IdSource,
    now: Timestamp,
    /// Generation that the managers have now.
    generation: u64,
    /// All orders so far, and removals that are under way.
    orders: Vec<Order>,
    snapshots: Vec<SnapshotId>,
    /// Files that must be recoverable, each with the generation of the volume to which it was written.
    writes: BTreeMap<String, u64>,
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

fn files(data: &Path) -> impl Iterator<Item = String> + use<> {
    entries(data).into_iter().map(|path| path.file_name().unwrap().to_str().unwrap().to_owned())
}

impl World<'_> {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.below(bound as u64)).unwrap()
    }

    fn dir(&self) -> PathBuf {
        self.place.path("volumes").join(&self.name)
    }

    /// Returns the generation in the node's record; none if it does not have the volume.
    fn stored_generation(&self) -> Option<u64> {
        let record = fs::read(self.dir().join("volume.json")).ok()?;
        serde_json::from_slice::<serde_json::Value>(&record).unwrap()["generation"].as_u64()
    }

    async fn kept(&self) -> Vec<VolumeInfo> {
        let all = self.executor.volumes().list(None, false).await.unwrap();
        all.into_iter().filter(|one| is_of(&one.name, &self.name)).collect()
    }

    /// Returns the files of the volume, its snapshots, and its kept data that does not expire before `until`.
    async fn recoverable(&self, until: Timestamp) -> BTreeSet<String> {
        let kept =
            self.kept().await.into_iter().filter(|one| one.kept_until.is_zero() || one.kept_until > until);
        let mut dirs = entries(&self.place.path("volumes/.snapshots").join(&self.name));
        dirs.retain(|dir| dir.join("snapshot.json").exists());
        dirs.push(self.dir());
        let all = dirs.iter().map(|dir| dir.join("_data")).chain(kept.map(|one| one.path));
        all.flat_map(|data| files(&data)).collect()
    }

    fn write(&mut self) {
        if let Some(generation) = self.stored_generation() {
            let file = format!("write-{}", self.random.next_id());
            fs::write(self.dir().join("_data").join(&file), "confirmed").unwrap();
            self.writes.insert(file, generation);
        }
    }

    async fn choose(&mut self) -> Order {
        let (generation, id) = (self.generation, SnapshotId::new(self.random.next_id()));
        let (kept, any) = (self.kept().await, self.below(1000));
        let order = match self.below(13) {
            0..9 if !self.dir().exists() => Order::Create,
            0..4 if !self.orders.is_empty() => return self.orders[any % self.orders.len()].clone(),
            4 | 5 => Order::Move(generation),
            6 => Order::StandbyCopy(generation, id),
            7 => Order::Snapshot(id),
            8 if !self.snapshots.is_empty() => {
                Order::Restore(generation, self.snapshots[any % self.snapshots.len()], id)
            }
            9 => Order::SetAside(self.now),
            10 if !kept.is_empty() => Order::PutBack(generation, kept[any % kept.len()].name.clone()),
            _ => Order::Run(generation, any.is_multiple_of(3)),
        };
        self.orders.push(order.clone());
        order
    }

    async fn receive(&self, generation: u64, snapshot: Option<VolumeSnapshot>) {
        let volumes = self.executor.volumes();
        let reading = volumes.reader(SOURCE.into()).pass(false).await.unwrap().unwrap();
        let mut writer = volumes.writer();
        let start = VolumeStart { name: self.name.clone(), generation, snapshot, ..reading.start };
        writer.pass(start, reading.data).await.unwrap();
        writer.put().await.unwrap();
    }

    async fn run_task(&mut self, generation: u64, no_copy: bool) {
        let is_recreated = self.stored_generation().is_some_and(|stored| (1..generation).contains(&stored));
        let kind = MountKind::Volume(VolumeMount { generation, no_copy, ..VolumeMount::default() });
        let mount = Mount { kind, source: self.name.clone(), target: "/data".into(), read_only: false };
        let task = task(&self.random.next_id(), "ls /data", |spec| spec.container.mounts = vec![mount]);
        let (code, listed) = run(&self.executor, &task).await;
        self.executor.remove(task.id).await.unwrap();
        assert_eq!(code, 0);
        assert!(!is_recreated || listed == if no_copy { "" } else { "seed" }, "a new volume has {listed}");
    }

    async fn send(&mut self, order: Order) {
        let (name, volumes) = (self.name.clone(), self.executor.volumes());
        let snapshots = volumes.snapshots().unwrap();
        match order {
            Order::Create if self.dir().exists() => {}
            Order::Create => {
                create(&self.executor, &name);
                self.write();
            }
            Order::Run(generation, no_copy) => self.run_task(generation, no_copy).await,
            Order::Move(generation) => self.receive(generation, None).await,
            Order::StandbyCopy(generation, id) => {
                let about = VolumeSnapshot { id, kind: SnapshotKind::Standby, ..VolumeSnapshot::default() };
                self.receive(generation, Some(about)).await;
                self.snapshots.push(id);
            }
            Order::Snapshot(id) => {
                let take = TakeSnapshots { volumes: vec![name], id, ..TakeSnapshots::default() };
                let events = snapshots.take_together(take, futures::stream::iter([()]).boxed());
                events.for_each(async |event| drop(event.unwrap())).await;
                self.snapshots.push(id);
            }
            Order::Restore(generation, id, replaced_id) => {
                let volume = name.clone();
                let restore =
                    RestoreSnapshot { volume, id, name, generation, replaced_id, ..Default::default() };
                let restored = snapshots.restore_from(restore).await;
                // A repeated order is refused if its snapshot of the replaced data is of an earlier generation.
                assert!(restored.is_ok() || self.snapshots.contains(&replaced_id), "{restored:?}");
                self.snapshots.push(replaced_id);
            }
            Order::SetAside(at) => {
                snapshots.set_aside(name, at).await.unwrap();
                assert!(!self.dir().exists(), "the managers rely on it");
            }
            Order::PutBack(generation, snapshot) => {
                let expected: BTreeSet<String> =
                    files(&self.dir().with_file_name(&snapshot).join("_data")).collect();
                let is_kept = self.dir().with_file_name(&snapshot).exists();
                let (repository, labels) = Default::default();
                let restore =
                    RestoreVolume { repository, snapshot, name, labels, generation, needs_reflinks: false };
                assert_eq!(volumes.saved().restore(restore).next().await.unwrap().is_ok(), is_kept);
                assert!(!is_kept || files(&self.dir().join("_data")).collect::<BTreeSet<_>>() == expected);
            }
            Order::Remove(generation) => {
                volumes.remove(RemoveVolume { name, generation }).await.unwrap();
                assert!(self.stored_generation().is_none_or(|stored| stored > generation));
                self.writes.retain(|_, written_in| *written_in > generation);
            }
        }
    }

    /// Defines the volume again. Either a user has removed it and the order is under way, or the managers have lost its record.
    fn recreate(&mut self) {
        if self.below(2) == 0 {
            self.orders.push(Order::Remove(self.generation + 1));
        }
        self.generation += 2;
    }

    /// Restarts the daemon after half of the retention.
    async fn wait_for_days(mut self) -> Self {
        self.now = self.now.plus(KEPT_FOR / 2);
        let staying = self.recoverable(self.now).await;
        self.writes.retain(|file, _| staying.contains(file));
        drop(self.executor);
        World { executor: self.place.executor_with(Arc::new(At(self.now))), ..self }
    }
}

fn create(executor: &RuntimeExecutor, name: &str) {
    let mut spec = VolumeSpec::default();
    spec.annotations.name = name.into();
    executor.volumes().create(spec).unwrap();
}

async fn play(seed: u64) {
    let place = Place::default();
    let _mounted = Mounted::new(&place);
    fs::create_dir(place.path("image/data")).unwrap();
    fs::write(place.path("image/data/seed"), "").unwrap();
    drop(daemon(&place).await);
    let now = SystemClock.now();
    let executor = place.executor_with(Arc::new(At(now)));
    create(&executor, SOURCE);
    fs::write(place.path("volumes/source/_data/moved"), "").unwrap();
    let (orders, snapshots, writes) = Default::default();
    let (name, random) = ("db".to_owned(), IdSource::new(Seed(seed)));
    let mut world =
        World { place: &place, executor, name, random, now, generation: 2, orders, snapshots, writes };
    let mut checked = 0;
    for _ in 0..STEPS {
        match world.below(20) {
            0 | 1 => world.recreate(),
            2 => world = world.wait_for_days().await,
            3..16 => world.write(),
            _ => {}
        }
        let order = world.choose().await;
        eprintln!("seed {seed}: {order:?}");
        world.send(order).await;
        let found = world.recoverable(Timestamp::ZERO).await;
        let lost: Vec<_> = world.writes.keys().filter(|file| !found.contains(*file)).collect();
        assert!(lost.is_empty(), "seed {seed}: writes are lost: {lost:?}");
        checked += world.writes.len();
    }
    assert!(checked > STEPS, "seed {seed} has checked too few writes");
}

#[tokio::test]
async fn every_write_stays_recoverable_whatever_the_orders() {
    let setting =
        |name: &str, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = setting("SWARM_TEST_ORDER_SEED", 0);
    for seed in first..first + setting("SWARM_TEST_ORDER_SEEDS", 5) {
        play(seed).await;
    }
}

#[tokio::test]
async fn a_move_within_the_node_keeps_no_duplicate() {
    let place = Place::default();
    let executor = place.executor();
    create(&executor, "db");
    fs::write(place.path("volumes/db/_data/row"), "1").unwrap();
    // A change in the same tick of the file system's clock as the final pass would count as a later one.
    let modified =
        || tempfile::tempfile_in(place.dir.path()).unwrap().metadata().unwrap().modified().unwrap();
    let written_at = modified();
    while modified() <= written_at {}
    let volumes = executor.volumes();
    let (mut reader, mut writer) = (volumes.reader("db".into()), volumes.writer());
    for in_use in [true, false] {
        let reading = reader.pass(in_use).await.unwrap().unwrap();
        writer.pass(reading.start, reading.data).await.unwrap();
    }
    writer.put().await.unwrap();
    within(async {
        while volumes.list(None, false).await.unwrap().len() > 1 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    assert!(place.path("volumes/db/_data/row").exists());
}
