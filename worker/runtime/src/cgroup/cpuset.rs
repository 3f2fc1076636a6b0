//! Processors and memory nodes that a container may use (`--cpuset-cpus`, `--cpuset-mems`).
//!
//! Version 1 has a hierarchy for them. A new group there can hold no process until both of its files are filled, so only
//! containers with such a limit, or one on memory or CPU time, have a group in it.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use swarm_worker_shim::cgroup::Group;
use swarm_worker_shim::config::Limits;

use super::{Controllers, Hierarchy, Version, within};

const CPUS: &str = "cpuset.cpus";
const MEMORY_NODES: &str = "cpuset.mems";
/// Number above which no processor or memory node exists.
const HIGHEST: u32 = 8191;
/// Number of attempts to move all processes of a container, which may start others meanwhile.
const ROUNDS: usize = 10;

impl Hierarchy {
    /// True for the hierarchy of version 1 that has only this controller.
    pub(super) fn is_cpuset(&self) -> bool {
        self.version == Version::V1 && self.controllers.contains("cpuset")
    }
}

impl Controllers {
    /// Checks that this machine has the processors and memory nodes of `limits`.
    ///
    /// # Errors
    /// The reason, for the user.
    pub fn check_cpuset(&self, parent: &str, limits: &Limits) -> Result<(), String> {
        let Some(hierarchy) = self.with("cpuset") else { return Ok(()) };
        let dir = within(&hierarchy.mount, parent);
        for (file, wanted, what) in
            [(CPUS, &limits.cpus, "CPUs"), (MEMORY_NODES, &limits.memory_nodes, "memory nodes")]
        {
            if wanted.is_empty() {
                continue;
            }
            let asked = numbers(wanted).ok_or_else(|| {
                format!("`{wanted}` is not a list of {what}: use numbers and ranges, such as 0-2,4")
            })?;
            // In version 2 the first file is empty if there is no limit.
            let [effective, own] = [format!("{file}.effective"), file.to_owned()].map(|f| read(&dir.join(f)));
            let available = if effective.is_empty() { own } else { effective };
            let here = numbers(&available).unwrap_or_default();
            if !here.is_empty() && !asked.is_subset(&here) {
                return Err(format!(
                    "Requested {what} are not available - requested {wanted}, available: {available}"
                ));
            }
        }
        Ok(())
    }
}

/// Parses a list of numbers and ranges: `0-2,4`.
fn numbers(text: &str) -> Option<BTreeSet<u32>> {
    let mut all = BTreeSet::new();
    for part in text.trim().split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last) = (first.trim().parse::<u32>().ok()?, last.trim().parse::<u32>().ok()?);
        if first > last || last > HIGHEST {
            return None;
        }
        all.extend(first..=last);
    }
    Some(all)
}

fn read(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_default().trim().to_owned()
}

/// Creates a parent group of containers in the hierarchy of version 1, with all that its own parent may use. If that fails,
/// the start of a container with such a limit fails later, with the name of the file.
pub(super) fn make_parent(hierarchy: &Hierarchy, dir: &Path) {
    let _made = fs::create_dir_all(dir);
    let groups = dir.ancestors().take_while(|group| *group != hierarchy.mount);
    for group in groups.collect::<Vec<_>>().into_iter().rev() {
        let Some(parent) = group.parent() else { continue };
        for file in [CPUS, MEMORY_NODES] {
            if read(&group.join(file)).is_empty() {
                let _filled = fs::write(group.join(file), read(&parent.join(file)));
            }
        }
    }
}

/// Returns the values for a container's group below `parent` in the hierarchy of version 1; `None` if it needs no group.
pub(super) fn writes(parent: &Path, limits: &Limits) -> Option<Vec<(String, String)>> {
    let wanted = [(CPUS, &limits.cpus), (MEMORY_NODES, &limits.memory_nodes)];
    if wanted.iter().all(|(_, value)| value.is_empty()) {
        return None;
    }
    let value =
        |file: &str, own: &String| if own.is_empty() { read(&parent.join(file)) } else { own.clone() };
    Some(wanted.map(|(file, own)| (file.to_owned(), value(file, own))).into())
}

/// Returns the values for a group that restricts nothing, if a container has other limits: without this hierarchy, a JVM
/// ignores all of them.
pub(super) fn unrestricted(parent: &Path, limits: &Limits) -> Option<Vec<(String, String)>> {
    let all = (limits.memory_bytes > 0 || limits.nano_cpus > 0)
        .then(|| [CPUS, MEMORY_NODES].map(|file| (file.to_owned(), read(&parent.join(file)))))?;
    all.iter().all(|(_, value)| !value.is_empty()).then(|| all.into())
}

/// Creates the group of a container that runs, and moves its processes there.
pub(super) fn enter(group: &Group, processes: impl Fn() -> BTreeSet<i32>) -> io::Result<()> {
    fs::create_dir(&group.dir)?;
    for (file, value) in &group.writes {
        fs::write(group.dir.join(file), value)
            .map_err(|e| io::Error::new(e.kind(), format!("set {file} to {value}: {e}")))?;
    }
    let mut moved = BTreeSet::new();
    for _ in 0..ROUNDS {
        let others: Vec<i32> = processes().difference(&moved).copied().collect();
        if others.is_empty() {
            break;
        }
        for pid in others {
            // A process that has ended meanwhile cannot be moved.
            let _moved = fs::write(group.dir.join("cgroup.procs"), pid.to_string());
            moved.insert(pid);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_processors_are_read() {
        assert_eq!(numbers("0-2,4"), Some([0, 1, 2, 4].into()));
        assert_eq!(numbers(" 3 "), Some([3].into()));
        for wrong in ["", "a", "2-1", "0-", "0-4000000000", "1,,2"] {
            assert_eq!(numbers(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_group_gets_what_its_parent_may_use() {
        let dir = tempfile::tempdir().unwrap();
        let hierarchy = Hierarchy {
            options: String::new(),
            mount: dir.path().to_owned(),
            version: Version::V1,
            controllers: ["cpuset".to_owned()].into(),
        };
        fs::write(dir.path().join(CPUS), "0-3\n").unwrap();
        fs::write(dir.path().join(MEMORY_NODES), "0\n").unwrap();
        let parent = dir.path().join("swarmd/containers");
        make_parent(&hierarchy, &parent);
        let limits = Limits { cpus: "1".into(), ..Limits::default() };
        let expected = [(CPUS, "1"), (MEMORY_NODES, "0")].map(|(f, v)| (f.to_owned(), v.to_owned()));
        assert_eq!(writes(&parent, &limits), Some(expected.into()));
        assert_eq!(writes(&parent, &Limits::default()), None);
        let controllers = Controllers { hierarchies: vec![hierarchy] };
        let (plan, _) =
            controllers.plan("/swarmd/containers", "jvm", &Limits { memory_bytes: 1, ..Limits::default() });
        assert_eq!((plan.views.len(), plan.groups[0].writes[0].1.as_str()), (1, "0-3"));
        assert_eq!(controllers.check_cpuset("/swarmd/containers", &limits), Ok(()));
        let refused =
            controllers.check_cpuset("/swarmd/containers", &Limits { cpus: "3-4".into(), ..limits });
        assert!(refused.unwrap_err().ends_with("available: 0-3"));
    }
}
