//! Limits and weights of standalone containers that not every kernel has.

/// Limits and weights of a standalone container (`docker run`). 0, `None` and empty lists: the kernel's default.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KernelLimits {
    /// Weight of the container's reads and writes of disks, 10 to 1000 (`--blkio-weight`).
    pub io_weight: u64,
    /// Weights on single disks (`--blkio-weight-device`).
    pub io_weights: Vec<DeviceValue>,
    /// Bytes that the container may read from a disk per second (`--device-read-bps`).
    pub read_bytes: Vec<DeviceValue>,
    /// Bytes that it may write per second (`--device-write-bps`).
    pub write_bytes: Vec<DeviceValue>,
    /// Read operations per second (`--device-read-iops`).
    pub read_operations: Vec<DeviceValue>,
    /// Write operations per second (`--device-write-iops`).
    pub write_operations: Vec<DeviceValue>,
    /// Tendency of the kernel to swap the container's memory out, 0 to 100 (`--memory-swappiness`).
    pub swappiness: Option<u64>,
    /// True if the container waits for memory instead of being killed when it reaches its limit (`--oom-kill-disable`).
    pub no_oom_kill: bool,
    /// Period for real-time processes in microseconds (`--cpu-rt-period`).
    pub real_time_period_us: u64,
    /// Processor time of real-time processes per period in microseconds (`--cpu-rt-runtime`).
    pub real_time_runtime_us: u64,
}

/// Value for one block device of the node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DeviceValue {
    /// Path of the device on the node, such as `/dev/sda`.
    pub path: String,
    /// Weight, or number per second.
    pub value: u64,
}

/// The kernel's period for real-time processes in microseconds.
pub const REAL_TIME_PERIOD_US: u64 = 1_000_000;

impl KernelLimits {
    /// Returns the limits with those of `change` that a container can get later (`docker update`) and that are not 0.
    #[must_use]
    pub fn with(&self, change: &KernelLimits) -> KernelLimits {
        let newer = |change: u64, now: u64| if change == 0 { now } else { change };
        KernelLimits {
            io_weight: newer(change.io_weight, self.io_weight),
            real_time_period_us: newer(change.real_time_period_us, self.real_time_period_us),
            real_time_runtime_us: newer(change.real_time_runtime_us, self.real_time_runtime_us),
            ..self.clone()
        }
    }

    /// Checks the values as Docker does.
    ///
    /// # Errors
    /// The reason, for the user.
    pub fn check(&self) -> Result<(), &'static str> {
        let is_weight = |weight: u64| weight == 0 || (10..=1000).contains(&weight);
        let period =
            if self.real_time_period_us == 0 { REAL_TIME_PERIOD_US } else { self.real_time_period_us };
        match () {
            () if !is_weight(self.io_weight) || self.io_weights.iter().any(|one| !is_weight(one.value)) => {
                Err("the block I/O weight must be between 10 and 1000")
            }
            () if self.swappiness.is_some_and(|percent| percent > 100) => {
                Err("memory swappiness must be between 0 and 100")
            }
            () if self.real_time_runtime_us > period => {
                Err("the real-time runtime is longer than its period: set both")
            }
            () => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_dockers_ranges() {
        let limits = KernelLimits::default;
        let device = |value| vec![DeviceValue { path: "/dev/sda".into(), value }];
        for (limits, is_valid) in [
            (limits(), true),
            (KernelLimits { io_weight: 10, swappiness: Some(0), ..limits() }, true),
            (KernelLimits { io_weight: 9, ..limits() }, false),
            (KernelLimits { io_weights: device(1001), ..limits() }, false),
            (KernelLimits { swappiness: Some(101), ..limits() }, false),
            (KernelLimits { real_time_runtime_us: 950_000, ..limits() }, true),
            (KernelLimits { real_time_runtime_us: 5, real_time_period_us: 4, ..limits() }, false),
        ] {
            assert_eq!(limits.check().is_ok(), is_valid, "{limits:?}");
        }
    }
}
