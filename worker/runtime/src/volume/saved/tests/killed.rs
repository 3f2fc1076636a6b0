//! `swarmd --repository` is killed at each step of its work.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_types::id::NodeId;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::saved_volume::{Repository, SaveMethod};
use tokio::time::timeout;

use super::{Node, Now, PASSWORD, noise, save};
use crate::cgroup::JobCgroups;
use crate::container::{Containers, Settings};
use crate::volume::saved::{Message, Saving, Work};
use crate::volume::sys::set_priority;

const DEADLINE: Duration = Duration::from_secs(120);

/// Returns the path of the daemon, which is built if needed.
fn daemon() -> PathBuf {
    if let Some(dir) = std::env::var_os("SWARM_BIN_DIR") {
        return Path::new(&dir).join("swarmd");
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--quiet", "-p", "swarm-node", "--bin", "swarmd"]);
    assert!(cargo.status().unwrap().success(), "building failed");
    let test = std::env::current_exe().unwrap();
    test.parent().and_then(Path::parent).unwrap().join("swarmd")
}

/// True if a process has lowered its priority, which it does before it reads its request.
fn is_in_background(pid: i32) -> bool {
    const NICE_FIELD: usize = 19;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The first field behind the name is field 3.
    stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(NICE_FIELD - 3)) == Some("19")
}

/// Starts processes for the repository of a node, in control groups of this test.
struct Daemon {
    saving: Saving,
    containers: Containers,
    cgroups: JobCgroups,
    repository: Repository,
}

impl Daemon {
    fn new(node: &Node) -> Daemon {
        let cgroup_parent = format!("/swarmd-test-{}-backups", std::process::id());
        let root = node.dir.path().join("containers");
        let settings = Settings { root, cgroup_parent: cgroup_parent.clone(), shim: "/none".into() };
        let containers = Containers::open(settings, Arc::new(Now)).unwrap();
        let cgroups = JobCgroups { controllers: containers.controllers().clone(), parent: cgroup_parent };
        let saving = Saving {
            node: Arc::new(RwLock::new(NodeId::new("n1"))),
            program: daemon(),
            hostname: "node1".into(),
            dir: node.dir.path().to_owned(),
            cgroups: Arc::new(cgroups.clone()),
            next: Arc::default(),
        };
        let url = node.repository().display().to_string();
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
                let _slower = set_priority(pid.into(), 0, 0); // it would wait for all other tests
                return pid;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn a_killed_process_leaves_no_copy_and_no_lock_that_holds() {
    let node = Node::new();
    let daemon = Daemon::new(&node);
    assert!(node.copies(Work::List { creates: true }).is_empty());
    let data = node.volume("db").await;
    fs::write(data.join("table"), noise(300_000)).unwrap();
    let frozen = || save(vec![("db".to_owned(), data.clone())], SaveMethod::Frozen);

    // At its start, and when the data is sent and it waits for the freeze.
    daemon.kill_after(frozen(), Stdio::null(), None).await;
    daemon.kill_after(frozen(), Stdio::null(), Some(|message| matches!(message, Message::Prepared))).await;
    let saved = node.save("db", SaveMethod::Stopped);
    let listed = node.copies(Work::List { creates: false });
    assert_eq!(listed.iter().map(|copy| &copy.snapshot_id).collect::<Vec<_>>(), [&saved.snapshot_id]);

    // During a restore: the archive is larger than the pipe, which is not read.
    let (_archive, output) = std::io::pipe().unwrap();
    let restore = Work::Restore { snapshot: saved.snapshot_id.clone() };
    daemon.kill_after(restore, output.into(), Some(|message| matches!(message, Message::Copy(_)))).await;
    node.restore(&saved.snapshot_id, "restored");
    assert!(fs::read(node.volumes.data("restored").join("table")).unwrap() == noise(300_000));

    // A removal excludes all other work, and takes the locks of this node's ended processes away.
    let locks = || fs::read_dir(node.repository().join("locks")).unwrap().count();
    assert_ne!(locks(), 0, "the killed processes have left theirs");
    assert!(node.copies(Work::Remove { snapshots: vec![saved.snapshot_id], backups: Vec::new() }).is_empty());
    assert_eq!(locks(), 0);
}
