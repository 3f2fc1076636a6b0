//! Settings that only standalone containers have (`docker run`), besides those that they share with tasks.

use crate::standalone::isolation::Isolation;
use crate::standalone::kernel_limits::KernelLimits;

/// Longest domain name that the kernel accepts, in bytes.
const DOMAIN_NAME_MAX: usize = 64;

/// Smallest limit of a container's files: a lower one would not even hold what every container gets in `/etc`.
const DISK_BYTES_MIN: u64 = 1 << 20;

/// Settings of a standalone container that services lack. Empty and 0: the default.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StandaloneSettings {
    /// Domain name that belongs to the host name (`--domainname`).
    pub domain_name: String,
    /// Share of the processor time when several containers need it (`--cpu-shares`). The default is 1024.
    pub cpu_shares: u64,
    /// Processors that the container may use, such as `0-2,4` (`--cpuset-cpus`).
    pub cpus: String,
    /// Memory nodes that the container may use, in the same format (`--cpuset-mems`).
    pub memory_nodes: String,
    /// Bytes of memory that the kernel leaves to the container while others have some to give (`--memory-reservation`).
    pub memory_reservation_bytes: u64,
    /// Maximum bytes of memory and swap together (`--memory-swap`); -1: unlimited. The default is twice the memory limit.
    pub memory_and_swap_bytes: i64,
    /// Isolation from the node and from other containers.
    pub isolation: Isolation,
    /// Limits that not every kernel has.
    pub kernel_limits: KernelLimits,
    /// Most bytes that the container adds to the files of its image (`--storage-opt size=`).
    pub disk_bytes: u64,
}

impl StandaloneSettings {
    /// Checks the settings of a container with this memory limit (0: none), as Docker does.
    ///
    /// # Errors
    /// The reason, for the user.
    pub fn check(&self, memory_bytes: u64) -> Result<(), &'static str> {
        let both = u64::try_from(self.memory_and_swap_bytes).unwrap_or(0);
        match () {
            () if (1..DISK_BYTES_MIN).contains(&self.disk_bytes) => {
                Err("the container's storage limit is below 1 MiB: use a higher one")
            }
            () if self.domain_name.len() > DOMAIN_NAME_MAX => {
                Err("the domain name is longer than 64 bytes: use a shorter one")
            }
            () if self.memory_and_swap_bytes < -1 => Err("the memory+swap limit is less than -1"),
            () if both > 0 && memory_bytes == 0 => {
                Err("a memory+swap limit requires a memory limit: set both")
            }
            () if both > 0 && both < memory_bytes => {
                Err("the memory+swap limit is less than the memory limit: set both at the same time")
            }
            () if memory_bytes > 0 && self.memory_reservation_bytes > memory_bytes => {
                Err("the memory limit is less than the memory reservation: set both at the same time")
            }
            () => self.kernel_limits.check(),
        }
    }

    /// Returns the settings with those of `change` that are not the default.
    #[must_use]
    pub fn with(&self, change: &StandaloneSettings) -> StandaloneSettings {
        fn newer<T: Clone + Default + PartialEq>(change: &T, now: &T) -> T {
            if *change == T::default() { now.clone() } else { change.clone() }
        }
        let StandaloneSettings {
            domain_name,
            cpu_shares,
            cpus,
            memory_nodes,
            memory_reservation_bytes,
            memory_and_swap_bytes,
            isolation: _,
            kernel_limits,
            disk_bytes: _,
        } = change;
        StandaloneSettings {
            domain_name: newer(domain_name, &self.domain_name),
            cpu_shares: newer(cpu_shares, &self.cpu_shares),
            cpus: newer(cpus, &self.cpus),
            memory_nodes: newer(memory_nodes, &self.memory_nodes),
            memory_reservation_bytes: newer(memory_reservation_bytes, &self.memory_reservation_bytes),
            memory_and_swap_bytes: newer(memory_and_swap_bytes, &self.memory_and_swap_bytes),
            // Fixed when the container is created.
            isolation: self.isolation.clone(),
            kernel_limits: self.kernel_limits.with(kernel_limits),
            disk_bytes: self.disk_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_of_memory_fit_together() {
        for (memory, reservation, both, fits) in [
            (0, 0, 0, true),
            (0, 5, -1, true),
            (0, 0, 9, false),
            (10, 5, 10, true),
            (10, 5, 9, false),
            (10, 11, 0, false),
            (10, 0, -2, false),
        ] {
            let settings = StandaloneSettings {
                memory_reservation_bytes: reservation,
                memory_and_swap_bytes: both,
                ..StandaloneSettings::default()
            };
            assert_eq!(settings.check(memory).is_ok(), fits, "{memory} {reservation} {both}");
        }
    }

    #[test]
    fn a_change_keeps_the_other_settings() {
        let now = StandaloneSettings { cpu_shares: 512, cpus: "0".into(), ..StandaloneSettings::default() };
        let change = StandaloneSettings { cpus: "1".into(), ..StandaloneSettings::default() };
        assert_eq!(now.with(&change), StandaloneSettings { cpu_shares: 512, ..change });
        let limits = |io_weight, swappiness| StandaloneSettings {
            kernel_limits: KernelLimits { io_weight, swappiness, ..KernelLimits::default() },
            ..StandaloneSettings::default()
        };
        assert_eq!(limits(100, Some(5)).with(&limits(300, None)), limits(300, Some(5)));
    }
}
