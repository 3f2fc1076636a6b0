//! The cgroups of a cluster. `swarm-dev/N/HOST` contains all processes of a host, so that they can be killed together.
//!
//! Processes are in the v2 hierarchy (on a hybrid machine the one at `/sys/fs/cgroup/unified`). Daemons may create
//! cgroups of the same path in v1 hierarchies for limits; these are removed here as well.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_sys::mount;

use crate::error::SystemError;

/// Top-level cgroup of all local clusters.
pub(crate) const PARENT: &str = "swarm-dev";
const LIMIT: Duration = Duration::from_secs(10);

/// Returns the mount points of the cgroup hierarchies: the v2 one, and the v1 ones.
fn hierarchies() -> (Option<PathBuf>, Vec<PathBuf>) {
    let mut v2 = None;
    let mut v1 = Vec::new();
    for mount in mount::list().unwrap_or_default() {
        match mount.kind.as_str() {
            "cgroup2" => v2 = v2.or_else(|| Some(PathBuf::from(mount.point))),
            "cgroup" => v1.push(PathBuf::from(mount.point)),
            _ => {}
        }
    }
    (v2, v1)
}

pub(crate) fn has_v2() -> bool {
    hierarchies().0.is_some()
}

/// Creates the cgroup of a host and returns the directory for its processes.
///
/// On a pure v2 machine, controllers are enabled down to `swarm-dev/N/HOST`. Processes are in the child `host`, because
/// a v2 cgroup contains either processes or children with controllers.
pub(crate) fn make(cluster: &str, host: &str) -> Result<PathBuf, SystemError> {
    let (v2, _) = hierarchies();
    let mut at = v2.unwrap_or_else(|| PathBuf::from("/sys/fs/cgroup"));
    hand_down(&at);
    for part in [PARENT, cluster, host] {
        at.push(part);
        make_dir(&at)?;
        hand_down(&at);
    }
    at.push("host");
    make_dir(&at)?;
    Ok(at)
}

fn make_dir(path: &Path) -> Result<(), SystemError> {
    std::fs::create_dir_all(path).map_err(SystemError::file("create the cgroup", path))
}

fn hand_down(path: &Path) {
    let controllers = std::fs::read_to_string(path.join("cgroup.controllers")).unwrap_or_default();
    for controller in controllers.split_ascii_whitespace() {
        // fails if the parent contains processes; the daemon then runs without this controller
        std::fs::write(path.join("cgroup.subtree_control"), format!("+{controller}")).ok();
    }
}

/// Kills every process in the cgroup (`N` or `N/HOST`), waits until all have ended, then removes the cgroup from every
/// hierarchy.
pub(crate) fn end(path: &str) -> Result<(), SystemError> {
    let (v2, v1) = hierarchies();
    let relative = Path::new(PARENT).join(path);
    for root in v2.iter().chain(&v1) {
        let dir = root.join(&relative);
        if dir.is_dir() {
            kill_all(&dir);
            remove_tree(&dir)?;
        }
    }
    Ok(())
}

/// Removes `swarm-dev` if no cluster is left in it.
pub(crate) fn tidy() {
    let (v2, v1) = hierarchies();
    for root in v2.iter().chain(&v1) {
        std::fs::remove_dir(root.join(PARENT)).ok();
    }
}

/// Returns the existing cgroup directories of a cluster, in all hierarchies.
pub(crate) fn directories(cluster: &str) -> Vec<PathBuf> {
    let (v2, v1) = hierarchies();
    v2.iter().chain(&v1).map(|root| root.join(PARENT).join(cluster)).filter(|dir| dir.is_dir()).collect()
}

/// Returns the processes in a cgroup and its descendants.
pub(crate) fn processes(dir: &Path) -> Vec<i32> {
    let text = std::fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    let mut pids: Vec<i32> = text.lines().filter_map(|line| line.parse().ok()).collect();
    pids.extend(children(dir).iter().flat_map(|child| processes(child)));
    pids
}

fn kill_all(dir: &Path) {
    let end = Instant::now() + LIMIT;
    while Instant::now() < end {
        // cgroup.kill (Linux 5.14) kills all at once; older kernels need a signal for each process, repeated until none
        // is left
        if std::fs::write(dir.join("cgroup.kill"), "1").is_err() {
            for pid in processes(dir) {
                kill(Pid::from_raw(pid), Signal::SIGKILL).ok();
            }
        }
        if processes(dir).is_empty() {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}

fn children(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|t| t.is_dir())).map(|entry| entry.path()).collect()
}

/// Removes a tree of cgroups. Retries, because the kernel reports a cgroup as busy for a moment after its last process
/// ended.
fn remove_tree(dir: &Path) -> Result<(), SystemError> {
    for child in children(dir) {
        remove_tree(&child)?;
    }
    let end = Instant::now() + LIMIT;
    loop {
        match std::fs::remove_dir(dir) {
            Ok(()) => return Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) if Instant::now() >= end => {
                return Err(SystemError::file("remove the cgroup", dir)(error));
            }
            Err(_) => std::thread::sleep(Duration::from_millis(5)),
        }
    }
}
