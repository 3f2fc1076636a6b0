//! Lists the processes of a container, from `/proc`.

use std::collections::BTreeSet;
use std::fs;

use swarm_sys::process::Stat;
use swarm_worker_executor::task_access::Process;

/// Clock ticks per second in the kernel's files, the same on all supported machines.
const TICKS: u64 = 100;

/// Returns those of the processes that still exist, ordered by PID.
pub(super) fn list(pids: &BTreeSet<i32>) -> Vec<Process> {
    let booted = boot_time();
    pids.iter().filter_map(|pid| read(*pid, booted)).collect()
}

fn boot_time() -> u64 {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    stat.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok()).unwrap_or(0)
}

fn read(pid: i32, booted: u64) -> Option<Process> {
    let file = |name: &str| fs::read(format!("/proc/{pid}/{name}")).ok();
    let stat = Stat::read(pid).ok()?;
    let status = String::from_utf8_lossy(&file("status")?).into_owned();
    let command = file("cmdline").unwrap_or_default();
    let id_map = String::from_utf8_lossy(&file("uid_map").unwrap_or_default()).into_owned();
    Some(described(pid, &stat, &status, &id_map, &command, booted))
}

fn described(pid: i32, stat: &Stat, status: &str, id_map: &str, command: &[u8], booted: u64) -> Process {
    let of_status =
        |name: &str| status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    let words: Vec<_> = command.split(|byte| *byte == 0).map(String::from_utf8_lossy).collect();
    let command = words.join(" ").trim_end().to_owned();
    Process {
        pid,
        parent_pid: stat.parent,
        user: of_status("Uid:")
            .and_then(|id| id.parse().ok())
            .map_or_else(|| "?".to_owned(), |id| user(id_map, id)),
        started_at_ms: booted * 1000 + stat.start_ticks * 1000 / TICKS,
        cpu_ms: stat.cpu_ticks.iter().sum::<u64>() * 1000 / TICKS,
        memory_bytes: of_status("VmRSS:").and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) * 1024,
        terminal: terminal(stat.terminal.cast_unsigned()),
        command: if command.is_empty() { format!("[{}]", stat.name) } else { command },
    }
}

/// Returns the id that a user of the host has in its container.
fn user(id_map: &str, host_id: u64) -> String {
    let numbers: Vec<u64> = id_map.split_whitespace().filter_map(|number| number.parse().ok()).collect();
    let run = numbers.as_chunks::<3>().0.iter().find(|run| (run[1]..run[1] + run[2]).contains(&host_id));
    run.map_or(host_id, |run| run[0] + host_id - run[1]).to_string()
}

/// Returns the name of a terminal, such as `pts/3`, from its device number.
fn terminal(device: u32) -> String {
    let (major, minor) = ((device >> 8) & 0xfff, (device & 0xff) | ((device >> 12) & 0xf_ff00));
    match major {
        0 => "?".into(),
        4 => format!("tty{minor}"),
        136..=143 => format!("pts/{}", (major - 136) * 256 + minor),
        _ => format!("{major}:{minor}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_in_milliseconds_and_sizes_in_bytes() {
        let stat = "17 (a) b (c) S 3 17 17 34818 17 0 0 0 0 0 150 50 0 0 20 0 1 0 500 0 0";
        let stat = Stat::parse(stat).unwrap();
        let status = "Name:\tx\nUid:\t1000\t1000\t1000\t1000\nVmRSS:\t     8 kB\n";
        let process = described(17, &stat, status, "", b"sh\0-c\0sleep 1\0", 1000);
        let expected = Process {
            pid: 17,
            parent_pid: 3,
            user: "1000".into(),
            started_at_ms: 1_005_000,
            cpu_ms: 2000,
            memory_bytes: 8192,
            terminal: "pts/2".into(),
            command: "sh -c sleep 1".into(),
        };
        assert_eq!(process, expected);
        assert_eq!(described(17, &stat, status, "", b"", 0).command, "[a) b (c]");
        assert_eq!(described(17, &stat, status, "0 2000 10\n70000 999 2\n", b"", 0).user, "70001");
    }

    #[test]
    fn this_process_is_found() {
        let pid = i32::try_from(std::process::id()).unwrap();
        let found = list(&BTreeSet::from([pid]));
        assert_eq!(found.len(), 1);
        assert!(found[0].memory_bytes > 0 && found[0].started_at_ms > 0, "{found:?}");
    }
}
