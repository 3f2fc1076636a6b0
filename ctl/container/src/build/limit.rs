//! Limits of the build steps.

use swarm_ctl_flags::standalone::limit::swap;
use swarm_ctl_flags::{size, ulimit};
use swarm_gateway_model::request::standalone::cpu_limit;
use swarm_proto::v1::{BuildHeader, Isolation, StandaloneSettings, Ulimit as WireUlimit};
use swarm_types::container::Ulimit;

#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Limits for each build step")]
pub(super) struct LimitFlags {
    /// Process resource limit, e.g. nofile=1024:4096
    #[arg(long, value_name = "NAME=SOFT[:HARD]", value_parser = ulimit::parse)]
    ulimit: Vec<Ulimit>,
    /// Size of /dev/shm [default: 64m]
    #[arg(long, value_name = "BYTES", value_parser = size::parse)]
    shm_size: Option<u64>,
    /// Memory limit, e.g. 512m
    #[arg(short, long, value_name = "BYTES", value_parser = size::parse)]
    memory: Option<u64>,
    /// Limit on memory plus swap; -1 for unlimited swap
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true, value_parser = swap)]
    memory_swap: Option<i64>,
    /// CPU shares: weight relative to containers under load [default: 1024]
    #[arg(short, long, value_name = "N")]
    cpu_shares: Option<u64>,
    /// Period of --cpu-quota in microseconds [default: 100000]
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<u64>,
    /// CPU time per period, in microseconds
    #[arg(long, value_name = "MICROSECONDS", allow_hyphen_values = true)]
    cpu_quota: Option<i64>,
    /// CPUs to use, e.g. 0-3 or 0,1
    #[arg(long, value_name = "LIST", default_value = "", hide_default_value = true)]
    cpuset_cpus: String,
    /// Memory nodes to use, e.g. 0-1
    #[arg(long, value_name = "LIST", default_value = "", hide_default_value = true)]
    cpuset_mems: String,
    /// Parent cgroup for the build steps [default: the cgroup for builds]
    #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
    cgroup_parent: String,
}

impl LimitFlags {
    pub(super) fn apply(&self, header: &mut BuildHeader) {
        let ulimit =
            |limit: &Ulimit| WireUlimit { name: limit.name.clone(), soft: limit.soft, hard: limit.hard };
        header.ulimits = self.ulimit.iter().map(ulimit).collect();
        header.shm_bytes = self.shm_size.unwrap_or_default();
        header.memory_bytes = self.memory.unwrap_or_default();
        // As in Docker, a negative quota is no limit.
        let quota = u64::try_from(self.cpu_quota.unwrap_or_default()).unwrap_or_default();
        header.nano_cpus = cpu_limit(self.cpu_period.unwrap_or_default(), quota);
        let parent = self.cgroup_parent.clone();
        let isolation = Isolation { cgroup_parent: parent, ..Isolation::default() };
        let settings = StandaloneSettings {
            cpu_shares: self.cpu_shares.unwrap_or_default(),
            cpus: self.cpuset_cpus.clone(),
            memory_nodes: self.cpuset_mems.clone(),
            memory_and_swap_bytes: self.memory_swap.unwrap_or_default(),
            isolation: Some(isolation).filter(|isolation| *isolation != Isolation::default()),
            ..StandaloneSettings::default()
        };
        header.step_settings = Some(settings).filter(|settings| *settings != StandaloneSettings::default());
    }
}
