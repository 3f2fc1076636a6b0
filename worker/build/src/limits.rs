//! [`StepLimits`]: limits of the container of each step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_types::task::resources;
use swarm_worker_executor::build::Build;
use swarm_worker_shim::config::container_limits;
use swarm_worker_shim::config::{Limits, Rlimit};

use super::disk::is_full;
use super::runtime::Ended;

/// Limits of the container of each step.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StepLimits {
    pub(super) processes: Vec<Rlimit>,
    /// Size of `/dev/shm`; 0 for the default.
    pub(super) shm_bytes: u64,
    pub(super) resources: Limits,
    /// Control group below which those of the steps are created; empty: that of builds.
    pub(super) cgroup_parent: String,
}

impl StepLimits {
    pub(super) fn of(build: &Build) -> StepLimits {
        StepLimits {
            processes: build.ulimits.iter().map(Rlimit::of).collect(),
            shm_bytes: build.shm_bytes,
            resources: container_limits(
                resources::Limits { nano_cpus: build.nano_cpus, memory_bytes: build.memory_bytes, pids: 0 },
                &build.step_settings,
            ),
            cgroup_parent: build.step_settings.isolation.cgroup_parent.clone(),
        }
    }

    /// Returns the cause of a failure that the exit code does not show. Empty if there is none.
    pub(super) fn cause(&self, ended: &Ended) -> String {
        match (ended.oom_killed, self.resources.memory_bytes >> 20) {
            (true, 0) => ": the node is out of memory".to_owned(),
            (true, limit) => format!(": out of memory, its limit is {limit} MiB"),
            // The output of the step may be lost, too.
            (false, _) if is_full(&ended.changes) => ": the disk of the node is full".to_owned(),
            (false, _) => String::new(),
        }
    }

    /// Returns the limits and additional hosts that can change the result of a step, for its digest. Empty by default. A
    /// step that needs more memory than allowed fails, which no cache keeps.
    pub(super) fn key(&self, hosts: &BTreeMap<String, String>) -> String {
        match (self.processes.as_slice(), self.shm_bytes, hosts.is_empty()) {
            ([], 0, true) => String::new(),
            (processes, shm_bytes, _) => format!("{processes:?}\0{shm_bytes}\0{hosts:?}\0"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn limits_and_hosts_are_part_of_a_step() {
        let key = |nofile: &[u64], shm_bytes, hosts: &[(&str, &str)]| {
            let limit = |soft: &u64| Rlimit { name: "nofile".into(), soft: *soft, hard: 4096 };
            let processes = nofile.iter().map(limit).collect();
            let hosts = hosts.iter().map(|(name, address)| ((*name).to_owned(), (*address).to_owned()));
            let resources = Limits { memory_bytes: 1 << 20, ..Limits::default() };
            StepLimits { processes, shm_bytes, resources, cgroup_parent: String::new() }.key(&hosts.collect())
        };
        assert_eq!(key(&[], 0, &[]), "", "steps that were cached without limits stay known");
        let keys = [
            key(&[], 0, &[]),
            key(&[1024], 0, &[]),
            key(&[1025], 0, &[]),
            key(&[], 1 << 20, &[]),
            key(&[], 0, &[("db", "10.0.0.1")]),
            key(&[], 0, &[("db", "10.0.0.2")]),
        ];
        assert_eq!(BTreeSet::from(keys).len(), 6);
    }

    #[test]
    fn failures_name_what_the_node_lacks() {
        let limits = |memory_bytes| {
            StepLimits::of(&Build { memory_bytes, nano_cpus: 500_000_000, ..Build::default() })
        };
        assert_eq!(limits(0).resources.nano_cpus, 500_000_000);
        let ended = |oom_killed, changes: &str| Ended { code: 1, oom_killed, changes: changes.into() };
        assert_eq!(limits(0).cause(&ended(false, "/nothing")), "");
        assert_eq!(limits(0).cause(&ended(false, "/proc")), ": the disk of the node is full");
        assert_eq!(limits(0).cause(&ended(true, "/proc")), ": the node is out of memory");
        assert!(limits(50 << 20).cause(&ended(true, "")).ends_with("its limit is 50 MiB"));
    }
}
