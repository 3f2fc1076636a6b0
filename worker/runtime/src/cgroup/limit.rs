//! Files of a container's control group that enforce its limits, with their values.

use swarm_worker_shim::config::Limits;

use super::{Hierarchy, Version};

const PERIOD_US: u64 = 100_000;
const LONGEST_PERIOD_US: u64 = 1_000_000;
const SHORTEST_QUOTA_US: u64 = 1_000;
const MEMORY_AND_SWAP_V1: &str = "memory.memsw.limit_in_bytes";
const SWAP_V2: &str = "memory.swap.max";

/// Returns the values for one hierarchy. `has_file`: true for the files that its groups have.
pub(super) fn writes(
    hierarchy: &Hierarchy,
    limits: &Limits,
    has_file: impl Fn(&str) -> bool,
) -> Vec<(String, String)> {
    let has_cpu = limits.nano_cpus > 0;
    let (period, quota) = cpu_quota(limits.nano_cpus);
    let (memory, reservation) = (limits.memory_bytes, limits.memory_reservation_bytes);
    let swap = limits.swap_bytes.unwrap_or(memory);
    let shares = limits.cpu_shares;
    let mut all = match hierarchy.version {
        Version::V1 => vec![
            ("cpu", has_cpu, "cpu.cfs_period_us", period.to_string()),
            ("cpu", has_cpu, "cpu.cfs_quota_us", quota.to_string()),
            ("cpu", shares > 0, "cpu.shares", shares.to_string()),
            ("memory", memory > 0, "memory.limit_in_bytes", memory.to_string()),
            (
                "memory",
                memory > 0 && has_file(MEMORY_AND_SWAP_V1),
                MEMORY_AND_SWAP_V1,
                memory.saturating_add(swap).to_string(),
            ),
            ("memory", reservation > 0, "memory.soft_limit_in_bytes", reservation.to_string()),
        ],
        Version::V2 => vec![
            ("cpu", has_cpu, "cpu.max", format!("{quota} {period}")),
            ("cpu", shares > 0, "cpu.weight", weight(shares).to_string()),
            ("cpuset", !limits.cpus.is_empty(), "cpuset.cpus", limits.cpus.clone()),
            ("cpuset", !limits.memory_nodes.is_empty(), "cpuset.mems", limits.memory_nodes.clone()),
            ("memory", memory > 0, "memory.max", memory.to_string()),
            ("memory", memory > 0 && has_file(SWAP_V2), SWAP_V2, swap.to_string()),
            ("memory", reservation > 0, "memory.low", reservation.to_string()),
        ],
    };
    all.push(("pids", limits.pids > 0, "pids.max", limits.pids.to_string()));
    let here = |(controller, is_set, ..): &(&str, bool, &str, String)| {
        *is_set && hierarchy.controllers.contains(*controller)
    };
    let all = all.into_iter().filter(here).map(|(_, _, file, value)| (file.to_owned(), value));
    let more = limits.files.iter().filter(|more| hierarchy.controllers.contains(&more.controller));
    all.chain(more.map(|more| (more.file.clone(), more.value.clone()))).collect()
}

/// Returns period and quota in microseconds. The kernel rejects a quota below 1 ms, so a small share gets a longer
/// period.
fn cpu_quota(nano_cpus: u64) -> (u64, u64) {
    let share = |period: u64| nano_cpus.saturating_mul(period) / 1_000_000_000;
    let period = if share(PERIOD_US) < SHORTEST_QUOTA_US { LONGEST_PERIOD_US } else { PERIOD_US };
    (period, share(period).max(SHORTEST_QUOTA_US))
}

/// Converts shares of version 1 to a weight of version 2, as systemd does. The default of both, 1024 and 100, is the same,
/// so containers with and without shares compete as in version 1.
fn weight(shares: u64) -> u64 {
    (shares.saturating_mul(100) / 1024).clamp(1, 10_000)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn hierarchy(version: Version, controllers: &[&str]) -> Hierarchy {
        let controllers = controllers.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
        Hierarchy { mount: "/m".into(), version, controllers, options: String::new() }
    }

    #[test]
    fn a_limit_of_memory_leaves_as_much_swap() {
        for (version, memory, file, value) in [
            (Version::V1, "memory.limit_in_bytes", MEMORY_AND_SWAP_V1, ["8192", "4096", "5096"]),
            (Version::V2, "memory.max", SWAP_V2, ["4096", "0", "1000"]),
        ] {
            let hierarchy = hierarchy(version, &["memory"]);
            for (swap_bytes, value) in [None, Some(0), Some(1000)].into_iter().zip(value) {
                let limits = Limits { memory_bytes: 4096, swap_bytes, ..Limits::default() };
                let expected = [(memory, "4096"), (file, value)].map(|(f, v)| (f.to_owned(), v.to_owned()));
                assert_eq!(writes(&hierarchy, &limits, |name| name == file), expected);
                assert_eq!(writes(&hierarchy, &limits, |_| false), expected[..1], "no swap is accounted for");
            }
            assert!(writes(&hierarchy, &Limits::default(), |_| true).is_empty(), "no limit at all");
        }
    }

    #[test]
    fn shares_and_reservations_have_files_in_both_versions() {
        let limits = Limits {
            cpu_shares: 512,
            cpus: "0-1".into(),
            memory_reservation_bytes: 4096,
            ..Limits::default()
        };
        for (version, expected) in [
            (Version::V1, "cpu.shares=512 memory.soft_limit_in_bytes=4096"),
            (Version::V2, "cpu.weight=50 cpuset.cpus=0-1 memory.low=4096"),
        ] {
            let hierarchy = hierarchy(version, &["cpu", "cpuset", "memory"]);
            let written = writes(&hierarchy, &limits, |_| true);
            let written: Vec<String> =
                written.iter().map(|(file, value)| format!("{file}={value}")).collect();
            assert_eq!(written.join(" "), expected);
        }
    }

    #[test]
    fn small_shares_get_a_longer_period() {
        assert_eq!(cpu_quota(500_000_000), (100_000, 50_000));
        assert_eq!(cpu_quota(5_000_000), (1_000_000, 5_000));
        assert_eq!(cpu_quota(1), (1_000_000, 1_000));
    }

    #[test]
    fn weights_keep_the_ratio_of_shares() {
        assert_eq!([2, 512, 1024, 2048, 262_144].map(weight), [1, 50, 100, 200, 10_000]);
    }
}
