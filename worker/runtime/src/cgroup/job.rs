//! Control groups of the daemon's own jobs: builds, and work on repositories.

use std::path::PathBuf;

use swarm_worker_process::job::{self, Cgroup, Cgroups};
use swarm_worker_shim::cgroup::CgroupPlan;
use swarm_worker_shim::config::Limits;

use super::Controllers;

/// The control groups of jobs below one parent.
#[derive(Debug, Clone)]
pub struct JobCgroups {
    /// Controllers of this machine.
    pub controllers: Controllers,
    /// Parent of the groups. Its children have all controllers.
    pub parent: String,
}

impl Cgroups for JobCgroups {
    fn create(
        &self,
        id: &str,
        job::Limits { memory_bytes, pids }: job::Limits,
    ) -> Result<Box<dyn Cgroup>, String> {
        let limits = Limits { memory_bytes, pids, ..Limits::default() };
        let (mut plan, _) = self.controllers.plan(&self.parent, id, &limits);
        plan.groups.retain(|group| !group.writes.is_empty());
        plan.make()?;
        Ok(Box::new(JobCgroup { plan, memory_bytes }))
    }
}

/// The control group of a job, in the hierarchies that have one of its limits.
struct JobCgroup {
    plan: CgroupPlan,
    memory_bytes: u64,
}

impl Cgroup for JobCgroup {
    fn dirs(&self) -> Vec<PathBuf> {
        self.plan.groups.iter().map(|group| group.dir.clone()).collect()
    }

    fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    fn oom_killed(&self) -> bool {
        self.plan.oom_killed()
    }

    fn processes(&self) -> Vec<i32> {
        self.plan.processes()
    }

    fn remove(&self) -> bool {
        self.plan.remove()
    }
}
