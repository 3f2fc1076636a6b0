//! CPU and memory that nodes have, and that tasks reserve or are limited to. Integers only.

/// One CPU, in the unit of [`Resources::nano_cpus`].
pub const NANO_CPU: u64 = 1_000_000_000;

/// CPU and memory that a node offers or a task reserves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Bytes of memory.
    pub memory_bytes: u64,
}

impl Resources {
    /// Returns the sum with `other`, saturating.
    pub fn plus(self, other: Resources) -> Resources {
        Resources {
            nano_cpus: self.nano_cpus.saturating_add(other.nano_cpus),
            memory_bytes: self.memory_bytes.saturating_add(other.memory_bytes),
        }
    }
    /// Returns the difference to `other`, at least zero.
    pub fn minus(self, other: Resources) -> Resources {
        Resources {
            nano_cpus: self.nano_cpus.saturating_sub(other.nano_cpus),
            memory_bytes: self.memory_bytes.saturating_sub(other.memory_bytes),
        }
    }
    /// True if `wanted` does not exceed any of the amounts.
    pub fn covers(self, wanted: Resources) -> bool {
        wanted.nano_cpus <= self.nano_cpus && wanted.memory_bytes <= self.memory_bytes
    }
}

/// Maximum resources of a task; 0: unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Limits {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Bytes of memory. A task that exceeds them is killed (OOM).
    pub memory_bytes: u64,
    /// Number of processes and threads.
    pub pids: u64,
}

impl Limits {
    /// True if a limit needs this cgroup controller.
    pub fn needs(&self, controller: &str) -> bool {
        let limits = [("cpu", self.nano_cpus), ("memory", self.memory_bytes), ("pids", self.pids)];
        limits.iter().any(|(name, limit)| *name == controller && *limit > 0)
    }
}

/// Returns the warning that `hosts` lack a cgroup controller.
pub fn unenforced(controller: &str, hosts: &str) -> String {
    let remedy = match controller {
        "memory" => "; add cgroup_enable=memory to the kernel command line, and reboot",
        _ => "",
    };
    format!(
        "{controller} limits have no effect on {hosts}: the {controller} cgroup controller is not available{remedy}"
    )
}

/// Resource limits and reservations of a task's spec.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Requirements {
    /// Limits, which the container runtime enforces.
    pub limits: Limits,
    /// Reservations, which the scheduler counts against the resources of a node.
    pub reservations: Resources,
}
