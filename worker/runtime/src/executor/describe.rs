//! Describes this machine and its resources.

use swarm_sys::machine::memory;
use swarm_types::cluster::version::Version;
use swarm_types::node::NodeDescription;
use swarm_types::task::placement::Platform;
use swarm_types::task::resources::{NANO_CPU, Resources};

use super::Settings;
use crate::cgroup::Controllers;

/// Returns the description of this node for the managers.
pub(super) fn describe(settings: &Settings, controllers: &Controllers) -> NodeDescription {
    let missing = ["cpu", "memory", "pids"].into_iter().filter(|c| !controllers.has(c));
    NodeDescription {
        hostname: settings.hostname.clone(),
        platform: Platform { os: "linux".into(), architecture: std::env::consts::ARCH.into() },
        resources: machine_resources(),
        engine_version: settings.version.clone(),
        engine_build: swarm_sys::build::get().to_owned(),
        engine_labels: settings.engine_labels.clone(),
        missing_controllers: missing.map(str::to_owned).collect(),
        version: Version::CURRENT,
        allows_host_access: settings.allow_host_access,
        generic: settings.generic_resources.counts.clone(),
        named_resources: settings.generic_resources.named.clone(),
        ..NodeDescription::default()
    }
}

/// Returns the CPUs and the memory of this machine.
pub fn machine_resources() -> Resources {
    Resources { nano_cpus: cpus() * NANO_CPU, memory_bytes: memory().0 }
}

fn cpus() -> u64 {
    let n = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    u64::try_from(n).unwrap_or(1)
}
