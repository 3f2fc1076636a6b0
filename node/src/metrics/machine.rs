//! Metrics of this machine, under the names of node_exporter.
//!
//! They come from texts of the kernel, which `read` returns by path; a file that this kernel lacks is an empty text.

mod disk;
mod network;
mod processor;
mod raid;

use std::time::Duration;

use swarm_types::time::Timestamp;
use swarm_worker_runtime::clock_state::ClockState;

use super::exposition::{Kind, Labels, Page, as_name};
pub(super) use disk::{FileSystem, file_systems};

/// Returns the text of a file below `/proc` or `/sys`.
pub(super) type Read<'a> = &'a dyn Fn(&str) -> String;

/// Adds the metrics that are read from files.
pub(super) fn add(page: &mut Page, read: Read<'_>) {
    processor::add(page, read);
    add_memory(page, &read("/proc/meminfo"));
    disk::add(page, &read("/proc/diskstats"));
    raid::add(page, &read("/proc/mdstat"));
    network::add(page, read);
    add_limits(page, read);
}

/// Adds the file systems.
pub(super) fn add_file_systems(page: &mut Page, all: &[FileSystem]) {
    disk::add_file_systems(page, all);
}

/// Adds the names of the kernel and the machine, and the state of its clock.
pub(super) fn add_identity(page: &mut Page, now: Timestamp, clock: Option<ClockState>) {
    if let Ok(uname) = nix::sys::utsname::uname() {
        let text = |part: &std::ffi::OsStr| part.to_string_lossy().into_owned();
        let labels = Labels::default()
            .with("sysname", &text(uname.sysname()))
            .with("release", &text(uname.release()))
            .with("version", &text(uname.version()))
            .with("machine", &text(uname.machine()))
            .with("nodename", &text(uname.nodename()))
            .with("domainname", &text(uname.domainname()));
        page.family("node_uname_info", Kind::Gauge, "Names of the kernel and the machine.").add(&labels, 1);
    }
    let now = Duration::from_millis(now.as_millis()).as_secs_f64();
    page.single("node_time_seconds", Kind::Gauge, "System time.", now);
    let Some(clock) = clock else { return };
    let offset = clock.offset.as_secs_f64() * if clock.is_ahead { -1.0 } else { 1.0 };
    for (name, help, value) in [
        ("offset", "Clock offset from the time server.", offset),
        ("maxerror", "Maximum clock error.", clock.max_error.as_secs_f64()),
        ("estimated_error", "Estimated error of the clock.", clock.estimated_error.as_secs_f64()),
    ] {
        page.single(&format!("node_timex_{name}_seconds"), Kind::Gauge, help, value);
    }
    let is_synchronized = u8::from(clock.is_synchronized);
    page.single(
        "node_timex_sync_status",
        Kind::Gauge,
        "1 if the clock is synchronized with a time server.",
        is_synchronized,
    );
}

/// Adds each line of `/proc/meminfo`: `Active(anon):  12 kB` is `node_memory_Active_anon_bytes 12288`.
fn add_memory(page: &mut Page, text: &str) {
    for line in text.lines() {
        let Some((name, value)) = line.split_once(':') else { continue };
        let name = as_name(name.trim_end_matches(')'));
        let (number, unit) = value.trim().split_once(' ').unwrap_or((value.trim(), ""));
        let Ok(number) = number.parse::<u64>() else { continue };
        let help = format!("Field {name} of /proc/meminfo.");
        match unit {
            "kB" => page.single(&format!("node_memory_{name}_bytes"), Kind::Gauge, &help, number * 1024),
            _ => page.single(&format!("node_memory_{name}"), Kind::Gauge, &help, number),
        }
    }
}

/// Adds the numbers of open files and tracked connections, with their limits.
fn add_limits(page: &mut Page, read: Read<'_>) {
    let files = read("/proc/sys/fs/file-nr");
    let mut files = files.split_whitespace();
    let conntrack = |name: &str| read(&format!("/proc/sys/net/netfilter/nf_conntrack_{name}"));
    let (tracked, most_tracked) = (conntrack("count"), conntrack("max"));
    for (name, help, value) in [
        ("node_filefd_allocated", "Open files.", files.next()),
        ("node_filefd_maximum", "Maximum number of open files.", files.nth(1)),
        ("node_nf_conntrack_entries", "Tracked connections.", Some(tracked.trim())),
        (
            "node_nf_conntrack_entries_limit",
            "Maximum number of tracked connections.",
            Some(most_tracked.trim()),
        ),
    ] {
        if let Some(value) = value.and_then(|value| value.parse::<u64>().ok()) {
            page.single(name, Kind::Gauge, help, value);
        }
    }
}

/// Adds a family for each column of a table whose lines begin with a device.
fn add_columns(
    page: &mut Page,
    label: &str,
    columns: &[(usize, &str, Kind, f64, &str)],
    lines: &[(String, Vec<u64>)],
) {
    for (column, name, kind, factor, help) in columns {
        let mut family = page.family(name, *kind, help);
        for (device, numbers) in lines {
            let Some(number) = numbers.get(*column) else { continue };
            family.add(&Labels::of(&[(label, device)]), scaled(*number, *factor));
        }
    }
}

#[allow(clippy::cast_precision_loss)] // the format has floating-point numbers only
fn scaled(number: u64, factor: f64) -> f64 {
    number as f64 * factor
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Files of a machine.
    const FILES: &[(&str, &str)] = &[
        (
            "/proc/meminfo",
            "MemTotal:  2048 kB\nMemAvailable:  1024 kB\nActive(anon):  1 kB\nHugePages_Total:       3\n",
        ),
        (
            "/proc/stat",
            "cpu  9 9 9\ncpu0 100 0 50 1000 5 0 0 0 0 0\nctxt 7\nbtime 1700000000\nprocs_running 2\n",
        ),
        ("/proc/loadavg", "0.50 1.25 2.00 1/234 5\n"),
        ("/proc/pressure/io", "some avg10=0.00 avg60=0.00 avg300=0.00 total=2500000\n"),
        ("/proc/vmstat", "nr_free_pages 5\noom_kill 3\n"),
        (
            "/proc/diskstats",
            "254 0 vda 10 0 2 0 20 0 4 500 0 250 0\n254 1 vda1 1 1 1 1 1 1 1 1 1 1 1\n7 0 loop0 0 0 0 0 0 0 0 0 0 0 0\n",
        ),
        (
            "/proc/net/dev",
            "Inter-|\n face |\n  eth0: 100 1 2 3 0 0 0 0 20 4 5 6 0 0 0 0\n sw-1f: 1 1 1 1 1 1 1 1 1 1 1 1\n",
        ),
        ("/sys/class/net/eth0/operstate", "up\n"),
        ("/proc/net/snmp", "Tcp: MaxConn CurrEstab\nTcp: -1 12\n"),
        ("/proc/sys/fs/file-nr", "1024\t0\t9999\n"),
    ];

    fn read_from(files: &[(&str, &str)], path: &str) -> String {
        files.iter().find(|(name, _)| *name == path).map(|(_, text)| (*text).to_owned()).unwrap_or_default()
    }

    /// Returns a file of a usual machine.
    pub(in super::super) fn read(path: &str) -> String {
        read_from(FILES, path)
    }

    fn page(read: Read<'_>) -> String {
        let mut page = Page::default();
        add(&mut page, read);
        page.into_text()
    }

    #[test]
    fn names_are_those_of_node_exporter() {
        let text = page(&read);
        for line in [
            "node_memory_MemTotal_bytes 2097152",
            "node_memory_Active_anon_bytes 1024",
            "node_memory_HugePages_Total 3",
            "node_cpu_seconds_total{cpu=\"0\",mode=\"idle\"} 10",
            "machine_cpu_cores 1",
            "node_context_switches_total 7",
            "node_boot_time_seconds 1700000000",
            "node_load5 1.25",
            "node_pressure_io_waiting_seconds_total 2.5",
            "node_vmstat_oom_kill 3",
            "node_disk_read_bytes_total{device=\"vda\"} 1024",
            "node_disk_io_time_seconds_total{device=\"vda\"} 0.25",
            "node_network_transmit_bytes_total{device=\"eth0\"} 20",
            "node_network_up{device=\"eth0\"} 1",
            "node_netstat_Tcp_CurrEstab 12",
            "node_filefd_maximum 9999",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
        }
        for absent in ["vda1", "loop0", "sw-1f", "nf_conntrack", "free_pages"] {
            assert!(!text.contains(absent), "{absent} is in:\n{text}");
        }
    }

    #[test]
    fn unknown_texts_are_left_out() {
        assert_eq!(page(&|_| String::new()), "");
        let odd = [
            ("/proc/stat", "cpu0\ncpux a b\n\n"),
            ("/proc/net/dev", ":::\n"),
            ("/proc/meminfo", "a:b:c"),
            ("/proc/net/snmp", "Tcp: A\n"),
        ];
        assert_eq!(page(&|path| read_from(&odd, path)), "");
    }
}
