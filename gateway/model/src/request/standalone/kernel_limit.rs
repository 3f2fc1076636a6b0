//! Limits in requests of `docker run` that not every kernel has.

use swarm_types::standalone::kernel_limits::{DeviceValue, KernelLimits};

use crate::request::create::{Host, OfDevice};

fn rates(devices: &[OfDevice]) -> Vec<DeviceValue> {
    devices.iter().map(|one| DeviceValue { path: one.path.clone(), value: one.rate }).collect()
}

fn weights(devices: &[OfDevice]) -> Vec<DeviceValue> {
    devices.iter().map(|one| DeviceValue { path: one.path.clone(), value: one.weight }).collect()
}

impl Host {
    pub(super) fn kernel_limits(&self) -> KernelLimits {
        KernelLimits {
            io_weight: self.blkio_weight.unwrap_or_default(),
            io_weights: weights(&self.blkio_weight_device),
            read_bytes: rates(&self.blkio_device_read_bps),
            write_bytes: rates(&self.blkio_device_write_bps),
            read_operations: rates(&self.blkio_device_read_iops),
            write_operations: rates(&self.blkio_device_write_iops),
            // -1: not set.
            swappiness: self.memory_swappiness.and_then(|percent| u64::try_from(percent).ok()),
            no_oom_kill: self.oom_kill_disable,
            real_time_period_us: self.cpu_realtime_period.unwrap_or_default(),
            real_time_runtime_us: self.cpu_realtime_runtime.unwrap_or_default(),
        }
    }
}
