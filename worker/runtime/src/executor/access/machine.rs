//! Resource usage of the whole machine, from files of the kernel.

use swarm_sys::machine::memory_in;
use swarm_worker_executor::usage::Counters;

use super::usage::network;

/// Nanoseconds of a clock tick in `/proc/stat`. User space sees 100 ticks a second on every architecture of ours.
const TICK_NS: u64 = 10_000_000;
/// Size of a sector in `/proc/diskstats`.
const SECTOR_BYTES: u64 = 512;
/// Prefixes of devices whose traffic also passes another one: those of containers, networks and tunnels.
const INNER: [&str; 8] = ["lo", "sw", "veth", "docker", "br-", "virbr", "tun", "tap"];
/// Types of devices that are made of others, which count the same traffic.
const MADE: [&str; 8] = ["bridge", "vlan", "bond", "macvlan", "ipvlan", "vxlan", "geneve", "wireguard"];

/// Returns the usage since the boot. `read` returns the text of a file.
pub(super) fn usage(read: &dyn Fn(&str) -> String) -> Counters {
    let is_made = |device: &str| {
        let description = read(&format!("/sys/class/net/{device}/uevent"));
        let kind = description.lines().find_map(|line| line.strip_prefix("DEVTYPE="));
        kind.is_some_and(|kind| MADE.contains(&kind))
    };
    let is_outer = |device: &str| !INNER.iter().any(|prefix| device.starts_with(prefix)) && !is_made(device);
    let (received_bytes, sent_bytes) = network(&read("/proc/net/dev"), is_outer);
    let (memory_bytes, free_memory_bytes) = memory_in(&read("/proc/meminfo"));
    let (read_bytes, written_bytes) = disks(&read("/proc/diskstats"));
    Counters {
        cpu_ns: busy_ticks(&read("/proc/stat")).saturating_mul(TICK_NS),
        memory_bytes: memory_bytes.saturating_sub(free_memory_bytes),
        received_bytes,
        sent_bytes,
        read_bytes,
        written_bytes,
    }
}

/// Adds up all modes of the first line but `idle` and `iowait`. The time of guests is contained in the others.
fn busy_ticks(stat: &str) -> u64 {
    let ticks = stat.lines().next().into_iter().flat_map(|line| line.split_whitespace().skip(1).take(8));
    let busy = ticks.enumerate().filter(|(mode, _)| ![3, 4].contains(mode));
    busy.filter_map(|(_, ticks)| ticks.parse::<u64>().ok()).sum()
}

/// Adds up the disks, without their partitions and the devices that are made of them.
fn disks(table: &str) -> (u64, u64) {
    let (mut sum, mut last) = ((0, 0), "");
    for line in table.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (Some(name), Some(read), Some(written)) = (words.get(2), words.get(5), words.get(9)) else {
            continue;
        };
        let is_part = !last.is_empty() && name.starts_with(last);
        let is_made = ["loop", "ram", "zram", "dm-", "md", "sr"].iter().any(|kind| name.starts_with(kind));
        if !is_part && !is_made {
            last = name;
            let bytes = |sectors: &str| sectors.parse::<u64>().unwrap_or(0).saturating_mul(SECTOR_BYTES);
            sum = (sum.0 + bytes(read), sum.1 + bytes(written));
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_count_once() {
        let read = |path: &str| {
            let text = match path {
                "/proc/stat" => "cpu  100 10 50 1000 500 1 2 3 77 0\ncpu0 1 1 1 1\n",
                "/proc/meminfo" => "MemTotal: 100 kB\nMemFree: 10 kB\nMemAvailable: 60 kB\n",
                "/proc/net/dev" => {
                    "h|\nh|\n lo: 9 0 0 0 0 0 0 0 9 0\n eth0: 5 0 0 0 0 0 0 0 7 0\nsw-1: 3 0 0 0 0 0 0 0 3 0\n\
                     lan: 4 0 0 0 0 0 0 0 4 0\neth0.7: 2 0 0 0 0 0 0 0 2 0\n"
                }
                "/sys/class/net/lan/uevent" => "DEVTYPE=bridge\nINTERFACE=lan\n",
                "/sys/class/net/eth0.7/uevent" => "DEVTYPE=vlan\nINTERFACE=eth0.7\n",
                "/sys/class/net/eth0/uevent" => "INTERFACE=eth0\nIFINDEX=2\n",
                "/proc/diskstats" => {
                    "8 0 sda 1 0 4 0 1 0 6 0 0 0 0\n8 1 sda1 1 0 4 0 1 0 6 0 0 0 0\n253 0 dm-0 1 0 4 0 1 0 6 0 0 0 0\n8 16 sdb 1 0 1 0 1 0 1 0 0 0 0\n"
                }
                _ => "",
            };
            text.to_owned()
        };
        let expected = Counters {
            cpu_ns: 166 * TICK_NS,
            memory_bytes: 40 * 1024,
            received_bytes: 5,
            sent_bytes: 7,
            read_bytes: 5 * 512,
            written_bytes: 7 * 512,
        };
        assert_eq!(usage(&read), expected);
        assert_eq!(usage(&|_| String::new()), Counters::default());
    }
}
