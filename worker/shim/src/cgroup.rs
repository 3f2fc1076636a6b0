//! CgroupPlan: the cgroups of a container, and the values that are written to their files.
//!
//! The runtime knows the machine's cgroup hierarchies (version 1, 2 or both) and creates the plan; the
//! supervisor only applies it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// Cgroups of one container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CgroupPlan {
    /// Cgroups, one per hierarchy.
    pub groups: Vec<Group>,
    /// File whose `oom_kill` line counts the processes killed by the OOM killer.
    pub oom_file: Option<PathBuf>,
    /// Mounts below `/sys/fs/cgroup` in the container.
    pub views: Vec<View>,
}

/// Cgroup in one hierarchy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Absolute path of its directory. The runtime manages the parent directory.
    pub dir: PathBuf,
    /// Control files and their values, in the order in which they are written.
    #[serde(default)]
    pub writes: Vec<(String, String)>,
}

/// Open files through which processes enter the container's cgroups.
///
/// To move a process by its process id, the kernel waits until all CPUs have passed an RCU quiescent state,
/// which takes some ten milliseconds. Creating a process in the cgroup (version 2) avoids that wait, and so
/// does a single thread that moves itself (version 1).
#[derive(Debug, Default)]
pub struct CgroupEntry {
    /// Files `tasks` of the version 1 cgroups.
    tasks: Vec<fs::File>,
    /// Directory of the version 2 cgroup; new processes are created in it.
    pub(crate) clone_into_dir: Option<fs::File>,
}

impl CgroupEntry {
    /// Moves the calling process, which must have one thread, into the version 1 groups.
    pub(crate) fn enter(self) -> io::Result<()> {
        use std::io::Write;
        self.tasks.into_iter().try_for_each(|mut tasks| tasks.write_all(b"0"))
    }
}

/// Mount of a hierarchy in the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Directory below `/sys/fs/cgroup`; empty: that directory itself.
    pub name: String,
    /// `cgroup` or `cgroup2`.
    pub fstype: String,
    /// Mount options, for example `memory` or `nsdelegate`.
    pub options: String,
}

impl CgroupPlan {
    /// Creates the cgroups and sets the limits. The result also works for a process that can no longer access
    /// their directories.
    ///
    /// # Errors
    /// The failed step and its cause.
    pub fn make(&self) -> Result<CgroupEntry, String> {
        for group in &self.groups {
            make(&group.dir).map_err(|e| format!("create cgroup {}: {e}", group.dir.display()))?;
            for (file, value) in &group.writes {
                put(&group.dir.join(file), value)
                    .map_err(|e| format!("write {value} to {}: {e}", group.dir.join(file).display()))?;
            }
        }
        self.open(None)
    }

    /// Opens the existing cgroups, so that a process can enter them. `first`: the container's first process, if it runs.
    ///
    /// In version 2 that is the cgroup of `first`: a privileged container may have moved it to a child cgroup and
    /// enabled controllers, after which the kernel admits no process to the parent.
    ///
    /// # Errors
    /// The failed step and its cause.
    pub fn open(&self, first: Option<i32>) -> Result<CgroupEntry, String> {
        let mut cgroup_entry = CgroupEntry::default();
        for group in &self.groups {
            let open = |e| format!("open cgroup {}: {e}", group.dir.display());
            match fs::OpenOptions::new().write(true).open(group.dir.join("tasks")) {
                Ok(tasks) => cgroup_entry.tasks.push(tasks),
                Err(e) if e.kind() == io::ErrorKind::NotFound => {
                    let moved_to = first.and_then(|pid| descendant_with(&group.dir, pid));
                    cgroup_entry.clone_into_dir =
                        Some(fs::File::open(moved_to.as_ref().unwrap_or(&group.dir)).map_err(open)?);
                }
                Err(e) => return Err(open(e)),
            }
        }
        Ok(cgroup_entry)
    }

    /// True if the OOM killer has killed a process of the container.
    pub fn oom_killed(&self) -> bool {
        self.oom_file.as_ref().is_some_and(|file| {
            fs::read_to_string(file).is_ok_and(|text| {
                text.lines()
                    .filter_map(|line| line.strip_prefix("oom_kill "))
                    .any(|count| count.trim() != "0")
            })
        })
    }

    /// Lists the processes in all of the cgroups.
    pub fn processes(&self) -> Vec<i32> {
        let mut pids: Vec<i32> = self.groups.iter().flat_map(|g| processes(&g.dir)).collect();
        pids.sort_unstable();
        pids.dedup();
        pids
    }

    /// Removes the empty cgroups; true if none is left.
    pub fn remove(&self) -> bool {
        self.groups.iter().filter(|g| !remove_tree(&g.dir)).count() == 0
    }
}

/// Lists the processes in one cgroup and those below it.
pub fn processes(dir: &Path) -> Vec<i32> {
    let mut pids = members(dir);
    pids.extend(below(dir).iter().flat_map(|d| processes(d)));
    pids
}

/// Lists the processes in one cgroup.
fn members(dir: &Path) -> Vec<i32> {
    let text = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    text.lines().filter_map(|l| l.parse().ok()).filter(|p| *p > 0).collect()
}

/// Returns the cgroup below `dir` that has a process.
fn descendant_with(dir: &Path, pid: i32) -> Option<PathBuf> {
    let find = |child: PathBuf| {
        if members(&child).contains(&pid) { Some(child) } else { descendant_with(&child, pid) }
    };
    below(dir).into_iter().find_map(find)
}

/// Removes a cgroup and those that the container created below it; true if it no longer exists.
pub fn remove_tree(dir: &Path) -> bool {
    match fs::remove_dir(dir) {
        Ok(()) => true,
        Err(e) if e.kind() == io::ErrorKind::NotFound => true,
        Err(_) => {
            let children = below(dir);
            !children.is_empty() && children.iter().all(|d| remove_tree(d)) && fs::remove_dir(dir).is_ok()
        }
    }
}

/// Lists the cgroups directly below `dir`.
pub fn below(dir: &Path) -> Vec<PathBuf> {
    // The link count of a directory is 2 plus the number of its subdirectories. Most cgroups have none, and
    // reading the names of all their files takes longer than all other operations on them.
    if fs::metadata(dir).is_ok_and(|about| about.nlink() == 2) {
        return Vec::new();
    }
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    entries.flatten().filter(|e| e.file_type().is_ok_and(|t| t.is_dir())).map(|e| e.path()).collect()
}

fn make(dir: &Path) -> io::Result<()> {
    match fs::create_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => fs::create_dir_all(dir),
        other => other,
    }
}

/// Writes a value to a control file, which must not be created or truncated and takes only one write.
fn put(file: &Path, value: &str) -> io::Result<()> {
    use std::io::Write;
    fs::OpenOptions::new().write(true).open(file)?.write_all(value.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_oom_counter_of_both_versions() {
        let dir = tempfile::tempdir().expect("temp dir");
        let file = dir.path().join("events");
        let plan = CgroupPlan { oom_file: Some(file.clone()), ..Default::default() };
        assert!(!plan.oom_killed());
        fs::write(&file, "oom_kill_disable 0\nunder_oom 0\noom_kill 0\n").expect("write");
        assert!(!plan.oom_killed());
        fs::write(&file, "low 0\noom 1\noom_kill 1\noom_group_kill 0\n").expect("write");
        assert!(plan.oom_killed());
    }

    #[test]
    fn removes_what_the_container_made_below() {
        let dir = tempfile::tempdir().expect("temp dir");
        let group = dir.path().join("c");
        fs::create_dir_all(group.join("a/b")).expect("mkdir");
        assert!(remove_tree(&group));
        assert!(remove_tree(&group), "gone already");
    }

    #[test]
    fn a_failure_names_the_file() {
        let dir = tempfile::tempdir().expect("temp dir");
        let group = Group { dir: dir.path().join("g"), writes: vec![("cpu.max".into(), "1 2".into())] };
        let plan = CgroupPlan { groups: vec![group], ..Default::default() };
        let error = plan.make().expect_err("no such control file");
        assert!(error.contains("cpu.max"), "{error}");
    }
}
