//! Control groups of this machine: the controllers of each hierarchy, the limits that they can enforce, and the groups
//! of containers.
//!
//! Machines use either version, or both at once ("hybrid": controllers in version 1, and a version 2 hierarchy without
//! any). A limit that no controller can enforce is dropped with a warning.

mod cpuset;
mod devices;
mod job;
mod kernel_limit;
mod limit;
mod usage;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use swarm_sys::mount::{self, Mount};
use swarm_worker_shim::cgroup::{CgroupPlan, Group, View, below, processes, remove_tree};
use swarm_worker_shim::config::Limits;

use crate::device_filter;
use devices::restrict_devices;
pub(crate) use devices::with_devices;
pub use job::JobCgroups;
use limit::writes;
pub(crate) use usage::UsageFiles;
pub use usage::{DiskStats, Stats};

/// Version of a hierarchy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// One hierarchy for each controller, or for a few.
    V1,
    /// One hierarchy for all controllers.
    V2,
}

/// One mounted hierarchy: of version 1 with controllers that swarmd uses, or of version 2.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hierarchy {
    /// Mount point.
    pub mount: PathBuf,
    /// Version of the hierarchy.
    pub version: Version,
    /// Controllers of the hierarchy that swarmd uses.
    pub controllers: BTreeSet<String>,
    /// Mount options of a version 2 hierarchy, such as `nsdelegate`.
    pub options: String,
}

/// Hierarchies of this machine. Plain data, from which the capabilities reported to the cluster are read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Controllers {
    /// Hierarchies, each controller in at most one of them.
    pub hierarchies: Vec<Hierarchy>,
}

/// Failure to prepare the parent group.
#[derive(Debug, thiserror::Error)]
#[error("prepare cgroup {}", path.display())]
pub struct PrepareError {
    /// Path of the group or file.
    pub path: PathBuf,
    /// The cause.
    #[source]
    pub source: io::Error,
}

const USED: [&str; 8] = ["cpu", "cpuacct", "cpuset", "memory", "pids", "devices", "blkio", "io"];

impl Controllers {
    /// Detects the hierarchies of this machine.
    ///
    /// # Errors
    /// If the mount table cannot be read.
    pub fn probe() -> io::Result<Self> {
        Ok(Self::from_mounts(mount::list()?, |root| {
            fs::read_to_string(root.join("cgroup.controllers")).unwrap_or_default()
        }))
    }

    /// Finds the hierarchies among the mounts of this machine. `available` returns the controllers of a version 2
    /// hierarchy.
    fn from_mounts(mounts: Vec<Mount>, available: impl Fn(&Path) -> String) -> Self {
        let mut found = Self::default();
        for mount in mounts.into_iter().filter(|mount| mount.root == "/") {
            let point = PathBuf::from(mount.point);
            let (version, names) = match mount.kind.as_str() {
                "cgroup" => (Version::V1, mount.options.replace(',', " ")),
                "cgroup2" => (Version::V2, available(&point)),
                _ => continue,
            };
            found.add(point, version, &names, &mount.options);
        }
        // Last, because not all containers have a group there.
        found.hierarchies.sort_by_key(|hierarchy| hierarchy.is_cpuset() || hierarchy.is_block_io());
        found
    }

    fn add(&mut self, mount: PathBuf, version: Version, names: &str, options: &str) {
        let known: BTreeSet<String> =
            self.hierarchies.iter().flat_map(|h| h.controllers.iter().cloned()).collect();
        let mut controllers: BTreeSet<String> = names
            .split_whitespace()
            .filter(|name| USED.contains(name) && !known.contains(*name))
            .map(str::to_owned)
            .collect();
        if version == Version::V1 && controllers.len() > 1 {
            // Its files have to be filled for every container, also for those without such a limit.
            controllers.remove("cpuset");
        }
        // A version 2 hierarchy without controllers is still useful: it groups the processes of each container.
        if !controllers.is_empty() || version == Version::V2 {
            let is_own = |option: &&str| version == Version::V2 && !["rw", "ro", "seclabel"].contains(option);
            let options = options.split(',').filter(is_own).collect::<Vec<_>>().join(",");
            self.hierarchies.push(Hierarchy { mount, version, controllers, options });
        }
    }

    fn with(&self, controller: &str) -> Option<&Hierarchy> {
        self.hierarchies.iter().find(|h| h.controllers.contains(controller))
    }

    /// Returns the first hierarchy in which no group can be created, as it is mounted read-only.
    pub fn read_only(&self) -> Option<&Path> {
        let may_write = |path: &Path| nix::unistd::access(path, nix::unistd::AccessFlags::W_OK).is_ok();
        self.hierarchies.iter().map(|hierarchy| &*hierarchy.mount).find(|mount| !may_write(mount))
    }

    /// True if limits on `cpu`, `memory` or `pids` can be enforced here.
    pub fn has(&self, controller: &str) -> bool {
        self.with(controller).is_some()
    }

    /// Returns `1`, `2`, `hybrid` (controllers in version 1, version 2 without; Docker reports that as 1), or an empty
    /// string if there are no control groups.
    pub fn version(&self) -> &'static str {
        let any = |version| self.hierarchies.iter().any(|h| h.version == version);
        match (any(Version::V1), any(Version::V2)) {
            (true, true) => "hybrid",
            (true, false) => "1",
            (false, true) => "2",
            (false, false) => "",
        }
    }

    /// Creates the parent group of all containers, in every hierarchy.
    ///
    /// # Errors
    /// If a group cannot be created or configured.
    pub fn prepare_parent(&self, parent: &str) -> Result<(), PrepareError> {
        for (hierarchy, dir) in self.make_parent(parent)? {
            let restricted = if hierarchy.version == Version::V2 && !self.has("devices") {
                device_filter::attach(&dir, &[])
            } else if hierarchy.version == Version::V1 && hierarchy.controllers.contains("devices") {
                restrict_devices(&dir)
            } else {
                Ok(())
            };
            restricted.map_err(|source| PrepareError { path: dir, source })?;
        }
        Ok(())
    }

    /// Creates a group for groups of containers, in every hierarchy. Returns it for those of which each container has a
    /// group.
    fn make_parent(&self, parent: &str) -> Result<Vec<(&Hierarchy, PathBuf)>, PrepareError> {
        let mut made = Vec::new();
        for hierarchy in &self.hierarchies {
            let dir = within(&hierarchy.mount, parent);
            if hierarchy.is_cpuset() {
                cpuset::make_parent(hierarchy, &dir);
            } else if !hierarchy.is_block_io() {
                fs::create_dir_all(&dir).map_err(|source| PrepareError { path: dir.clone(), source })?;
                if hierarchy.version == Version::V2 {
                    delegate(hierarchy, &dir);
                }
                made.push((hierarchy, dir));
            }
        }
        Ok(made)
    }

    /// Returns the groups of one container with the limits to write into them, and a warning for each limit that is
    /// dropped because no controller of this machine can enforce it.
    pub fn plan(&self, parent: &str, id: &str, limits: &Limits) -> (CgroupPlan, Vec<String>) {
        let mut plan = CgroupPlan::default();
        for hierarchy in &self.hierarchies {
            let dir = within(&hierarchy.mount, parent).join(id);
            if hierarchy.controllers.contains("memory") {
                plan.oom_file = Some(dir.join(match hierarchy.version {
                    Version::V1 => "memory.oom_control",
                    Version::V2 => "memory.events",
                }));
            }
            // Children lack the files that their parent lacks: some kernels do not account for swap.
            let above = within(&hierarchy.mount, parent);
            let writes = match hierarchy.is_cpuset() {
                true => cpuset::writes(&above, limits).or_else(|| cpuset::unrestricted(&above, limits)),
                false => Some(writes(hierarchy, limits, |name| above.join(name).exists())),
            };
            let Some(writes) = writes else { continue };
            if hierarchy.is_block_io() && writes.is_empty() {
                continue;
            }
            plan.groups.push(Group { dir, writes });
            plan.views.extend(view(hierarchy));
        }
        let asked = [
            ("cpu", limits.nano_cpus > 0 || limits.cpu_shares > 0),
            ("cpuset", !limits.cpus.is_empty() || !limits.memory_nodes.is_empty()),
            ("memory", limits.memory_bytes > 0 || limits.memory_reservation_bytes > 0),
            ("pids", limits.pids > 0),
        ];
        let dropped = asked.iter().filter(|(name, is_asked)| *is_asked && !self.has(name));
        let warnings = dropped.map(|(name, _)| format!("{name} limit dropped: no {name} controller here"));
        (plan, warnings.collect())
    }

    /// Changes the limits of the running container `id`. Returns a group that it had to create for them.
    ///
    /// # Errors
    /// If the kernel rejects a limit.
    pub fn limit(&self, parent: &str, id: &str, limits: &Limits) -> io::Result<Option<Group>> {
        let mut created = None;
        for hierarchy in &self.hierarchies {
            let dir = group(&hierarchy.mount, parent, id);
            if hierarchy.is_cpuset() && !dir.exists() {
                if let Some(writes) = cpuset::writes(&within(&hierarchy.mount, parent), limits) {
                    let group = Group { dir, writes };
                    cpuset::enter(&group, || self.processes(parent, id))?;
                    created = Some(group);
                }
                continue;
            }
            let writes = match hierarchy.is_cpuset() {
                true => cpuset::writes(&within(&hierarchy.mount, parent), limits).unwrap_or_default(),
                false => writes(hierarchy, limits, |name| dir.join(name).exists()),
            };
            if hierarchy.is_block_io() && !writes.is_empty() && !dir.exists() {
                return Err(io::Error::other(
                    "the container was started without block I/O limits: stop it before setting them",
                ));
            }
            let write = |(file, value): &(String, String)| {
                fs::write(dir.join(file), value)
                    .map_err(|e| io::Error::new(e.kind(), format!("set {file} to {value}: {e}")))
            };
            // The memory limit must not exceed that of memory with swap: raising and lowering need opposite orders.
            if writes.iter().try_for_each(write).is_err() {
                writes.iter().rev().try_for_each(write)?;
                writes.iter().try_for_each(write)?;
            }
        }
        Ok(created)
    }

    /// Returns the names of all groups below `parent`, in any hierarchy.
    pub fn ids(&self, parent: &str) -> BTreeSet<String> {
        let parents = [parent.to_owned(), with_devices(parent)];
        let dirs =
            self.hierarchies.iter().flat_map(|h| parents.iter().flat_map(|p| below(&within(&h.mount, p))));
        dirs.filter_map(|d| Some(d.file_name()?.to_str()?.to_owned())).collect()
    }

    /// Returns the PIDs of the container `id`, from all hierarchies.
    pub fn processes(&self, parent: &str, id: &str) -> BTreeSet<i32> {
        self.hierarchies.iter().flat_map(|h| processes(&group(&h.mount, parent, id))).collect()
    }

    /// Returns the PIDs of a running container from one hierarchy, which is enough: each has all of its processes.
    pub fn running_processes(&self, parent: &str, id: &str) -> Vec<i32> {
        self.hierarchies.first().map(|h| processes(&group(&h.mount, parent, id))).unwrap_or_default()
    }

    /// Freezes the processes of the container `id`, or thaws them.
    ///
    /// # Errors
    /// If this machine has no control groups of version 2, or the kernel rejects the change.
    pub fn freeze(&self, parent: &str, id: &str, frozen: bool) -> io::Result<()> {
        let file = self.freezer(parent, id);
        let file = file.ok_or_else(|| io::Error::other("cgroup v2 is not available on this host"))?;
        fs::write(file, if frozen { "1" } else { "0" })
    }

    /// True if the processes of `id` are frozen, or about to be.
    pub fn is_frozen(&self, parent: &str, id: &str) -> bool {
        self.freezer(parent, id)
            .and_then(|file| fs::read_to_string(file).ok())
            .is_some_and(|text| text.trim() == "1")
    }

    /// True if all processes of the frozen container `id` have stopped, or none is left.
    pub(crate) fn stands_still(&self, parent: &str, id: &str) -> bool {
        let events = self.freezer(parent, id).map(|file| file.with_file_name("cgroup.events"));
        let text = events.and_then(|file| fs::read_to_string(file).ok());
        text.is_none_or(|text| text.lines().any(|line| line == "frozen 1" || line == "populated 0"))
    }

    /// Returns the file that freezes and thaws the container `id`.
    pub(crate) fn freezer(&self, parent: &str, id: &str) -> Option<PathBuf> {
        let hierarchy = self.hierarchies.iter().find(|h| h.version == Version::V2)?;
        Some(group(&hierarchy.mount, parent, id).join("cgroup.freeze"))
    }

    /// Removes the groups of `id`; true if none is left.
    pub fn remove(&self, parent: &str, id: &str) -> bool {
        self.hierarchies.iter().filter(|h| !remove_tree(&group(&h.mount, parent, id))).count() == 0
    }

    /// Removes the parent groups if they are empty.
    pub fn remove_parent(&self, parent: &str) {
        for hierarchy in &self.hierarchies {
            // Other daemons may have groups below it.
            for parent in [parent, &with_devices(parent)] {
                let _removed = fs::remove_dir(within(&hierarchy.mount, parent));
            }
        }
    }
}

/// Returns the group of a container, below the parent for containers with devices if it exists there.
fn group(mount: &Path, parent: &str, id: &str) -> PathBuf {
    let open = within(mount, &with_devices(parent)).join(id);
    if open.exists() { open } else { within(mount, parent).join(id) }
}

fn within(mount: &Path, group: &str) -> PathBuf {
    mount.join(group.trim_start_matches('/'))
}

fn view(hierarchy: &Hierarchy) -> Option<View> {
    match hierarchy.version {
        Version::V2 if hierarchy.controllers.is_empty() => None,
        Version::V2 => {
            // A mount in the host's cgroup namespace replaces the options of the whole hierarchy, for the host too.
            Some(View {
                name: String::new(),
                fstype: "cgroup2".to_owned(),
                options: hierarchy.options.clone(),
            })
        }
        Version::V1 => {
            // Programs in containers read their limits from these hierarchies, but not their devices.
            if hierarchy.controllers.iter().all(|c| c == "devices") {
                return None;
            }
            let options = hierarchy.controllers.iter().cloned().collect::<Vec<_>>().join(",");
            let name = hierarchy.mount.file_name()?.to_str()?.to_owned();
            Some(View { name, fstype: "cgroup".to_owned(), options })
        }
    }
}

/// Enables the controllers in all groups from the root to `dir`. If one cannot be enabled, writing a limit fails later,
/// with the name of its file.
fn delegate(hierarchy: &Hierarchy, dir: &Path) {
    let chain: Vec<&Path> = dir.ancestors().take_while(|d| d.starts_with(&hierarchy.mount)).collect();
    for group in chain.into_iter().rev() {
        for controller in &hierarchy.controllers {
            let _enabled = fs::write(group.join("cgroup.subtree_control"), format!("+{controller}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HYBRID: &str = "\
22 27 0:21 / /proc rw - proc proc rw
32 31 0:29 / /sys/fs/cgroup/cpu,cpuacct rw,relatime shared:9 - cgroup cgroup rw,cpu,cpuacct
35 31 0:32 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory
36 31 0:33 / /sys/fs/cgroup/devices rw,relatime - cgroup cgroup rw,devices
37 31 0:34 / /sys/fs/cgroup/freezer rw,relatime - cgroup cgroup rw,freezer
39 31 0:36 /x /elsewhere rw,relatime - cgroup cgroup rw,pids
41 31 0:38 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw
";

    fn limits() -> Limits {
        Limits { nano_cpus: 1_500_000_000, memory_bytes: 4096, pids: 7, ..Limits::default() }
    }

    #[test]
    fn hybrid_uses_version_1_and_drops_what_is_missing() {
        let found = Controllers::from_mounts(mount::parse(HYBRID), |_| "hugetlb\n".to_owned());
        assert_eq!((found.hierarchies.len(), found.version()), (4, "hybrid"));
        let (plan, warnings) = found.plan("/swarmd", "c1", &limits());
        assert_eq!(warnings, ["pids limit dropped: no pids controller here"]);
        assert_eq!(plan.groups[0].dir, Path::new("/sys/fs/cgroup/cpu,cpuacct/swarmd/c1"));
        assert_eq!(plan.groups[0].writes[1], ("cpu.cfs_quota_us".into(), "150000".into()));
        assert_eq!(
            plan.oom_file.as_deref(),
            Some(Path::new("/sys/fs/cgroup/memory/swarmd/c1/memory.oom_control"))
        );
        let views: Vec<_> = plan.views.iter().map(|v| (v.name.as_str(), v.options.as_str())).collect();
        assert_eq!(plan.groups[3].dir, Path::new("/sys/fs/cgroup/unified/swarmd/c1"), "apart in both");
        assert_eq!(views, [("cpu,cpuacct", "cpu,cpuacct"), ("memory", "memory")]);
    }

    #[test]
    fn version_2_has_one_group_with_all_limits() {
        let line =
            "41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,seclabel,nsdelegate,memory_recursiveprot\n";
        let found =
            Controllers::from_mounts(mount::parse(line), |_| "cpuset cpu io memory pids\n".to_owned());
        let (plan, warnings) = found.plan("/a/b", "c1", &limits());
        assert!(warnings.is_empty());
        assert_eq!((plan.groups.len(), found.version()), (1, "2"));
        assert_eq!(plan.groups[0].dir, Path::new("/sys/fs/cgroup/a/b/c1"));
        let writes: Vec<_> = plan.groups[0].writes.iter().map(|(f, v)| format!("{f}={v}")).collect();
        assert_eq!(writes, ["cpu.max=150000 100000", "memory.max=4096", "pids.max=7"]);
        assert_eq!(plan.views[0].options, "nsdelegate,memory_recursiveprot");
    }

    #[test]
    fn without_control_groups_every_limit_is_dropped() {
        let (plan, warnings) = Controllers::default().plan("/p", "c", &limits());
        assert_eq!((plan, warnings.len()), (CgroupPlan::default(), 3));
        assert_eq!(Controllers::default().version(), "");
        let old: String =
            HYBRID.lines().filter(|l| !l.contains("cgroup2")).map(|l| format!("{l}\n")).collect();
        assert_eq!(Controllers::from_mounts(mount::parse(&old), |_| String::new()).version(), "1");
    }
}
