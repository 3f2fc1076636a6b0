//! Snapshots of volumes to which a task writes.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;

use futures::StreamExt;
use futures::channel::mpsc;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::id::SnapshotId;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_executor::snapshot::{
    Replaced, RestoreSnapshot, SnapshotService, TakeEvent, TakeSnapshots, TakenSnapshots,
};
use swarm_worker_executor::{ExecError, Executor};

use crate::support::{Place, within};

/// XFS in a sparse file, as the directory of the volumes.
pub(crate) struct Mounted(PathBuf);

impl Mounted {
    pub(crate) fn new(place: &Place) -> Mounted {
        let (image, dir) = (place.path("disk"), place.path("volumes"));
        File::create(&image).and_then(|image| image.set_len(320 << 20)).expect("make a disk");
        fs::create_dir_all(&dir).expect("mkdir");
        let run = |command: &mut Command| assert!(command.status().expect("start").success(), "{command:?}");
        run(Command::new("mkfs.xfs").args(["-q", "-m", "reflink=1"]).arg(&image));
        run(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&dir));
        Mounted(dir)
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _unmounted = nix::mount::umount2(&self.0, nix::mount::MntFlags::MNT_DETACH);
    }
}

/// Returns a task that appends a line to a file of `one`, then to one of `two`, and so on.
fn writer() -> Task {
    let mount = |name: &str| Mount {
        kind: MountKind::Volume(VolumeMount::default()),
        source: name.into(),
        target: format!("/{name}"),
        read_only: false,
    };
    let script = "trap 'exit 0' TERM; add() { echo >> /one/log; echo >> /two/log; }; add; echo up; while :; do add; sleep 0.01; done";
    let mut spec = TaskSpec::default();
    spec.container.image = "test:1".into();
    spec.container.args = ["sh", "-c", script].map(str::to_owned).to_vec();
    spec.container.mounts = vec![mount("one"), mount("two")];
    Task { id: "t1".into(), slot: 1, spec: Arc::new(spec), ..Task::default() }
}

/// Takes snapshots as the leader does. `frozen` is called before the containers may continue.
async fn take(
    snapshots: &dyn SnapshotService,
    id: &str,
    kind: SnapshotKind,
    frozen: impl FnOnce(),
) -> Result<TakenSnapshots, ExecError> {
    let volumes = ["one", "none", "two"].map(str::to_owned).to_vec();
    let take = TakeSnapshots { volumes, id: SnapshotId::new(id), kind, ..TakeSnapshots::default() };
    let (steps, receiver) = mpsc::unbounded();
    let mut events = snapshots.take_together(take, receiver.boxed());
    assert_eq!(within(events.next()).await.expect("event").expect("prepare"), TakeEvent::Prepared);
    steps.unbounded_send(()).expect("send");
    assert_eq!(within(events.next()).await.expect("event").expect("freeze"), TakeEvent::Frozen);
    frozen();
    drop(steps);
    match within(events.next()).await.expect("event")? {
        TakeEvent::Taken(taken) => Ok(taken),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn snapshots_have_the_frozen_state_of_all_volumes() {
    let place = Place::default();
    let _mounted = Mounted::new(&place);
    let executor = place.executor();
    let archive = crate::support::archive(&place.path("image"), "test:1");
    executor.images().load(futures::stream::once(async { Ok(archive.into()) }).boxed()).await.expect("load");
    let (writer, snapshots) = (writer(), executor.volumes().snapshots().expect("snapshots"));
    within(executor.start(&writer)).await.expect("start");
    place.until_written("t1", "up").await;
    let lines = || {
        ["one", "two"]
            .map(|name| fs::read(place.path("volumes").join(name).join("_data/log")).expect("read").len())
    };

    let watchdogs = || crate::support::processes_naming(&format!("{}/", place.parent));
    let mut at_freeze = [0; 2];
    let taken = take(snapshots, "first", SnapshotKind::Requested, || {
        assert!(place.containers.is_frozen("t1"));
        at_freeze = lines();
        // The arguments of a process appear shortly after its start.
        let began = std::time::Instant::now();
        while watchdogs().is_empty() {
            assert!(began.elapsed() < crate::support::DEADLINE, "no process would thaw it");
        }
    })
    .await
    .expect("take");
    assert!(!place.containers.is_frozen("t1") && !taken.frozen.is_zero());
    assert_eq!(taken.snapshots.iter().map(|about| about.volume.as_str()).collect::<Vec<_>>(), ["one", "two"]);
    assert!(taken.refused["none"].contains("no volume of that name"), "{taken:?}");
    within(async {
        while !watchdogs().is_empty() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    })
    .await;
    executor.pause(writer.id, true).expect("pause");
    take(snapshots, "paused", SnapshotKind::Requested, || assert!(watchdogs().is_empty()))
        .await
        .expect("take");
    assert!(place.containers.is_frozen("t1"), "a user has paused it");
    let unpause = || executor.pause(writer.id, false).expect("unpause");
    let torn = take(snapshots, "torn", SnapshotKind::Requested, unpause).await.expect_err("t1 has written");
    assert!(torn.to_string().contains("t1 was unpaused"), "{torn}");
    let standby = take(snapshots, "copy", SnapshotKind::Standby, || ()).await.expect("take");
    assert!(
        standby.snapshots.is_empty() && standby.refused["one"].contains("without a lease"),
        "{standby:?}"
    );

    let restore = |name: &str| {
        let (volume, name, id) = (name.to_owned(), name.to_owned(), SnapshotId::new("first"));
        snapshots.restore_from(RestoreSnapshot { volume, id, name, ..RestoreSnapshot::default() })
    };
    let in_use = restore("one").await.expect_err("t1 runs");
    assert!(in_use.to_string().contains("in use by"), "{in_use}");
    fs::write(place.path("volumes/one/_data/later"), "").expect("write");
    within(executor.shutdown(writer.id)).await.expect("shutdown");
    for name in ["one", "two"] {
        let replaced = restore(name).await.expect("restore");
        assert!(matches!(replaced, Some(Replaced::Snapshot(_))), "{replaced:?}");
    }
    assert_eq!(lines(), at_freeze);
    assert!(!place.path("volumes/one/_data/later").exists());
    executor.remove(writer.id).await.expect("remove");
}

#[test]
fn the_watchdog_thaws_containers_when_its_input_ends() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (removed, freezer) = (dir.path().join("removed/cgroup.freeze"), dir.path().join("cgroup.freeze"));
    fs::write(&freezer, "1").expect("write");
    let mut command = Command::new(crate::support::shim());
    command.arg(swarm_worker_shim::thaw::ARGUMENT).args([&removed, &freezer]).stdin(Stdio::piped());
    let mut watchdog = command.spawn().expect("start");
    drop(watchdog.stdin.take());
    assert!(watchdog.wait().expect("wait").success());
    assert_eq!(fs::read_to_string(freezer).expect("read"), "0");
}
