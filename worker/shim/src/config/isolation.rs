//! Namespaces and devices of a container, as far as they differ from the default.

use serde::{Deserialize, Serialize};

use crate::record::Process;

/// See [`swarm_types::standalone::isolation::Isolation`]. Other containers are given by their first processes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Isolation {
    /// Container whose PID namespace this one joins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pid_of: Option<Process>,
    /// Container whose IPC namespace and `/dev/shm` this one joins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ipc_of: Option<Process>,
    /// True if other containers may join the IPC namespace.
    pub shareable_ipc: bool,
    /// True to have no `/dev/shm` and no `/dev/mqueue`.
    pub no_shared_memory: bool,
    /// True to use the host's UTS namespace.
    pub host_uts: bool,
    /// True to use the host's cgroup namespace.
    pub host_cgroups: bool,
    /// Devices that the container may use besides its own, as `c 1:3 rwm`.
    pub device_rules: Vec<String>,
    /// System call filter in Docker's format; empty: the default one, unless the container has none.
    pub seccomp_profile: String,
    /// Control group below which that of the container is; empty: that of all containers.
    pub cgroup_parent: String,
}

impl Isolation {
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
