//! `swarmd --repository` is killed at each step of its work.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_types::container::VolumeMount;
use swarm_types::id::NodeId;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::saved_volume::{Repository, SaveMethod, SavedVolume};
use swarm_worker_executor::volume::{VolumeContent, VolumeStart};
use swarm_worker_runtime::cgroup::JobCgroups;
use swarm_worker_runtime::container::{Containers, Settings};
use swarm_worker_volume::Volumes;
use swarm_worker_volume::saved::{Marks, Message, Saving, Work};
use tokio::time::timeout;

use crate::support::{SystemClock, daemon};

const DEADLINE: Duration = Duration::from_secs(120);
const PASSWORD: &str = "a password";

/// True if a process has lowered its priority, which it does before it reads its request.
fn is_in_background(pid: i32) -> bool {
    const NICE_FIELD: usize = 19;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The first field behind the name is field 3.
    stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(NICE_FIELD - 3)) == Some("19")
}

/// Starts processes for a repository in a folder, in control groups of this test.
struct Daemon {
    saving: Saving,
    containers: Containers,
    cgroups: JobCgroups,
    repository: Repository,
}

impl Daemon {
    fn new(dir: &Path) -> Daemon {
        let cgroup_parent = format!("/swarmd-test-{}-backups", std::process::id());
        let root = dir.join("containers");
        let settings = Settings { root, cgroup_parent: cgroup_parent.clone(), shim: "/none".into() };
        let containers = Containers::open(settings, Arc::new(SystemClock)).unwrap();
        let cgroups = JobCgroups { controllers: containers.controllers().clone(), parent: cgroup_parent };
        let saving = Saving {
            node: Arc::new(RwLock::new(NodeId::new("n1"))),
            program: daemon(),
            hostname: "node1".into(),
            dir: dir.to_owned(),
            cgroups: Arc::new(cgroups.clone()),
            next: Arc::default(),
        };
        let url = dir.join("copies").display().to_string();
        Daemon {
            saving,
            containers,
            cgroups,
            repository: Repository { url, password: PASSWORD.into(), ..Repository::default() },
        }
    }

    /// Waits until a process has entered its control group, and returns it.
    async fn pid(&self, group: &str) -> i32 {
        loop {
            let pids = self.cgroups.controllers.processes(&self.cgroups.parent, group);
            if let Some(pid) = pids.into_iter().find(|pid| is_in_background(*pid)) {
                // It would wait for all other tests. This fails if it has ended.
                let renice = Command::new("renice").args(["0", "-p", &pid.to_string()]).output();
                renice.expect("renice is installed");
                return pid;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Runs work to its end, and returns its messages.
    async fn run(&self, work: Work, output: Stdio) -> Vec<Message> {
        let group = format!("backup-{}", self.saving.next.load(Ordering::Relaxed));
        let mut process = self.saving.start(self.repository.clone(), work, output).await.unwrap();
        let mut messages = Vec::new();
        let read = async {
            while let Some(message) = process.next().await.unwrap() {
                messages.push(message);
            }
        };
        let raise_priority = async {
            self.pid(&group).await;
            std::future::pending().await
        };
        tokio::select! {
            done = timeout(DEADLINE, read) => done.expect("the work ends"),
            () = raise_priority => {}
        }
        drop(process);
        // The process may still be exiting, and its control group is then removed in the background.
        let removed = async {
            while self.cgroups.controllers.ids(&self.cgroups.parent).contains(&group) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(DEADLINE, removed).await.expect("the control group is removed");
        messages
    }

    /// Runs work to its end, and returns the copies that it names.
    async fn copies(&self, work: Work) -> Vec<SavedVolume> {
        let messages = self.run(work, Stdio::null()).await.into_iter();
        messages
            .filter_map(|message| if let Message::Copy(copy) = message { Some(copy) } else { None })
            .collect()
    }

    /// Restores a copy as the volume `name`.
    async fn restore(&self, snapshot: &str, volumes: &Volumes, name: &str) {
        let path = self.saving.dir.join("archive");
        let archive = fs::File::create(&path).unwrap();
        let messages = self.run(Work::Restore { snapshot: snapshot.into() }, archive.into()).await;
        let is_whole = |_, content: &VolumeContent| {
            Ok(messages.iter().any(|message| matches!(message, Message::Archived { files, bytes } if *files == content.files && *bytes == content.bytes)))
        };
        let mut arriving = volumes.arriving();
        let start = VolumeStart { name: name.into(), ..VolumeStart::default() };
        arriving.pass(&start, fs::File::open(path).unwrap(), is_whole).unwrap();
        arriving.put().unwrap();
    }

    /// Starts work, and kills its process after the first message for which `is_last` holds, or else at once.
    async fn kill_after(&self, work: Work, output: Stdio, is_last: Option<fn(&Message) -> bool>) {
        let group = format!("backup-{}", self.saving.next.load(Ordering::Relaxed));
        let mut process = self.saving.start(self.repository.clone(), work, output).await.unwrap();
        let pid = timeout(DEADLINE, self.pid(&group)).await.expect("the process starts");
        let mut next = async || timeout(DEADLINE, process.next()).await.expect("a message, or the end");
        if let Some(is_last) = is_last {
            while !is_last(&next().await.unwrap().expect("the work is not done")) {}
        }
        kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
        let error = loop {
            match next().await {
                Ok(message) => assert!(message.is_some(), "{group} has done its work"),
                Err(error) => break error,
            }
        };
        let expected = "the backup process ended early, signal: 9";
        assert!(matches!(&error, ExecError::Temporary(why) if why.starts_with(expected)), "{error:?}");
        drop(process);
        assert!(!self.cgroups.controllers.ids(&self.cgroups.parent).contains(&group));
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let containers = &self.containers;
        for parent in [containers.cgroup_parent(), self.cgroups.parent.as_str()] {
            containers.controllers().remove_parent(parent);
        }
    }
}

/// Returns the work that saves the volume `db`.
fn save(data: &Path, method: SaveMethod) -> Work {
    let is_prepared = method == SaveMethod::Frozen;
    Work::Save {
        volumes: vec![("db".to_owned(), data.to_owned())],
        method,
        cluster: "shop".into(),
        cluster_id: "c1".into(),
        marks: Marks { is_prepared, is_requested: !is_prepared, is_unfinished: false },
        origins: Vec::new(),
    }
}

/// Bytes that cannot be compressed.
fn noise(length: usize) -> Vec<u8> {
    let mut state = 7u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state.to_be_bytes()[0]
    };
    (0..length).map(|_| next()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_process_leaves_no_copy_and_no_lock_that_holds() {
    let dir = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(dir.path().join("volumes"), "/none".into(), Arc::new(SystemClock)).unwrap();
    let daemon = Daemon::new(dir.path());
    assert!(daemon.copies(Work::List { creates: true }).await.is_empty());
    let data =
        volumes.ready("db", &VolumeMount { no_copy: true, ..VolumeMount::default() }, "").await.unwrap();
    fs::write(data.join("table"), noise(300_000)).unwrap();
    let frozen = || save(&data, SaveMethod::Frozen);

    // At its start, and when the data is sent and it waits for the freeze.
    daemon.kill_after(frozen(), Stdio::null(), None).await;
    daemon.kill_after(frozen(), Stdio::null(), Some(|message| matches!(message, Message::Prepared))).await;
    let saved = daemon.copies(save(&data, SaveMethod::Stopped)).await.remove(0);
    let listed = daemon.copies(Work::List { creates: false }).await;
    assert_eq!(listed.iter().map(|copy| &copy.snapshot_id).collect::<Vec<_>>(), [&saved.snapshot_id]);

    // During a restore: the archive is larger than the pipe, which is not read.
    let (_archive, output) = std::io::pipe().unwrap();
    let restore = Work::Restore { snapshot: saved.snapshot_id.clone() };
    daemon.kill_after(restore, output.into(), Some(|message| matches!(message, Message::Copy(_)))).await;
    daemon.restore(&saved.snapshot_id, &volumes, "restored").await;
    assert!(fs::read(volumes.data("restored").join("table")).unwrap() == noise(300_000));

    // A removal excludes all other work, and takes the locks of this node's ended processes away.
    let locks = || fs::read_dir(dir.path().join("copies/locks")).unwrap().count();
    assert_ne!(locks(), 0, "the killed processes have left theirs");
    assert!(
        daemon
            .copies(Work::Remove { snapshots: vec![saved.snapshot_id], backups: Vec::new() })
            .await
            .is_empty()
    );
    assert_eq!(locks(), 0);
}
