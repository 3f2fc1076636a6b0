//! Flags with one value for the container settings of `swarm_types::container::setting`, shared by `run`, `service create`
//! and `service update`. A missing flag leaves the setting unchanged.

use swarm_types::container::ContainerSpec;

use super::size;

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct SettingFlags {
    /// OOM score adjustment of the container, -1000 (never kill) to 1000
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    oom_score_adj: Option<i32>,
    /// Size of /dev/shm [default: 64m]
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true, value_parser = size::parse)]
    shm_size: Option<u64>,
}

impl SettingFlags {
    /// Applies the given flags to `spec`.
    pub(crate) fn apply(&self, spec: &mut ContainerSpec) {
        spec.oom_score_adj = self.oom_score_adj.unwrap_or(spec.oom_score_adj);
        spec.shm_bytes = self.shm_size.unwrap_or(spec.shm_bytes);
    }
}
