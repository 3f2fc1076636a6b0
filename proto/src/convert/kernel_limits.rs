//! Limits of standalone containers that not every kernel has.

use swarm_types::standalone::kernel_limits::{DeviceValue, KernelLimits};

use crate::v1;
use v1::kernel_limits::Device;

fn devices(all: &[DeviceValue]) -> Vec<Device> {
    all.iter().map(|one| Device { path: one.path.clone(), value: one.value }).collect()
}

fn from_devices(all: Vec<Device>) -> Vec<DeviceValue> {
    all.into_iter().map(|one| DeviceValue { path: one.path, value: one.value }).collect()
}

impl From<&KernelLimits> for v1::KernelLimits {
    fn from(l: &KernelLimits) -> Self {
        v1::KernelLimits {
            io_weight: l.io_weight,
            io_weights: devices(&l.io_weights),
            read_bytes: devices(&l.read_bytes),
            write_bytes: devices(&l.write_bytes),
            read_operations: devices(&l.read_operations),
            write_operations: devices(&l.write_operations),
            swappiness: l.swappiness,
            no_oom_kill: l.no_oom_kill,
            real_time_period_us: l.real_time_period_us,
            real_time_runtime_us: l.real_time_runtime_us,
        }
    }
}

impl From<v1::KernelLimits> for KernelLimits {
    fn from(l: v1::KernelLimits) -> Self {
        KernelLimits {
            io_weight: l.io_weight,
            io_weights: from_devices(l.io_weights),
            read_bytes: from_devices(l.read_bytes),
            write_bytes: from_devices(l.write_bytes),
            read_operations: from_devices(l.read_operations),
            write_operations: from_devices(l.write_operations),
            swappiness: l.swappiness,
            no_oom_kill: l.no_oom_kill,
            real_time_period_us: l.real_time_period_us,
            real_time_runtime_us: l.real_time_runtime_us,
        }
    }
}
