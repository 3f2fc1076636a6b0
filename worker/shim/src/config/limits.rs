//! Limits of a container, as its supervisor takes them.

use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::resources;

use super::Limits;

/// Returns the limits of a container, or of a build's step.
pub fn container_limits(limits: resources::Limits, settings: &StandaloneSettings) -> Limits {
    let resources::Limits { nano_cpus, memory_bytes, pids } = limits;
    let swap_bytes = match settings.memory_and_swap_bytes {
        0 => None,
        both => Some(u64::try_from(both).map_or(u64::MAX, |both| both.saturating_sub(memory_bytes))),
    };
    Limits {
        nano_cpus,
        memory_bytes,
        pids,
        swap_bytes,
        cpu_shares: settings.cpu_shares,
        cpus: settings.cpus.clone(),
        memory_nodes: settings.memory_nodes.clone(),
        memory_reservation_bytes: settings.memory_reservation_bytes,
        disk_bytes: settings.disk_bytes,
        // These depend on the kernel.
        files: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_swap_is_without_memory() {
        let swap = |memory_and_swap_bytes| {
            let settings = StandaloneSettings { memory_and_swap_bytes, ..StandaloneSettings::default() };
            let limits_of_memory = resources::Limits { memory_bytes: 100, ..resources::Limits::default() };
            container_limits(limits_of_memory, &settings).swap_bytes
        };
        assert_eq!([0, 100, 150, -1].map(swap), [None, Some(0), Some(50), Some(u64::MAX)]);
    }
}
