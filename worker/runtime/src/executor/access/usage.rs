//! [`UsageMeter`]: resource usage of the running containers, from their control groups, network devices and processes.
//!
//! Every client of `stats` requests it once a second, and so does each program that collects metrics. So files stay open
//! between readings, requests that come together get the same reading, and most files of a container are read only if one of
//! its processes has run since the last reading.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use swarm_sys::lock;
use swarm_types::id::TaskId;
use swarm_types::time::Timestamp;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::task_access::{NodeUsage, TaskUsage, UsageDetails};

use super::super::temporary;
use crate::cgroup::{DiskStats, Stats, UsageFiles};
use crate::container::{Containers, Started};
use crate::kernel_text::Text;

/// Time for which a reading is returned again. Clients that request one every second get a new one each time.
const FRESH: Duration = Duration::from_millis(400);
/// Time between two readings of all files. Between them, a container whose processes do not run keeps its values, even if it
/// receives packets; and limits, which seldom change, are not read.
const WHOLE: Duration = Duration::from_secs(10);

/// Resource usage of the running containers.
#[derive(Default)]
pub(in super::super) struct UsageMeter(Mutex<Meter>);

#[derive(Default)]
struct Meter {
    last: Option<(Instant, NodeUsage)>,
    /// Running containers by id.
    known: BTreeMap<String, OpenFiles>,
}

/// Open files of a running container. Those below `/proc` fail once their process has ended, even if its pid is used again.
struct OpenFiles {
    started: Started,
    groups: UsageFiles,
    /// `/proc/PID/io` of its processes, if no controller counts the use of disks.
    processes: BTreeMap<i32, File>,
    last: Option<LastReading>,
}

struct LastReading {
    stats: Stats,
    usage: TaskUsage,
    /// Time at which all files were read.
    whole: Instant,
}

impl UsageMeter {
    /// Reads the usage of all running containers.
    pub(in super::super) fn read(
        &self,
        all: [&Containers; 2],
        memory_bytes: u64,
    ) -> Result<NodeUsage, ExecError> {
        let mut meter = lock(&self.0);
        let now = Instant::now();
        if let Some((at, usage)) = &meter.last
            && now.duration_since(*at) < FRESH
        {
            return Ok(usage.clone());
        }
        let (mut known, mut tasks) = (std::mem::take(&mut meter.known), Vec::new());
        for containers in all {
            for id in containers.ids().map_err(temporary)? {
                let open = known.remove(&id).and_then(|open| open.read(containers, &id, now));
                // A standalone container may run again after its end.
                let open = open.or_else(|| OpenFiles::open(containers, &id)?.read(containers, &id, now));
                if let Some((usage, open)) = open {
                    tasks.push(usage);
                    meter.known.insert(id, open);
                }
            }
        }
        let usage = NodeUsage { at_ns: uptime_ns(), memory_bytes, tasks };
        meter.last = Some((now, usage.clone()));
        Ok(usage)
    }

    /// Makes the next request read again, because another container runs now.
    pub(in super::super) fn expire(&self) {
        lock(&self.0).last = None;
    }

    /// Makes the next request read all files of a container, because its limits have changed.
    pub(in super::super) fn forget(&self, id: &str) {
        let mut meter = lock(&self.0);
        meter.last = None;
        meter.known.remove(id);
    }
}

impl OpenFiles {
    fn open(containers: &Containers, id: &str) -> Option<OpenFiles> {
        let (started, groups) = (containers.started(id)?, containers.usage_files(id));
        Some(OpenFiles { started, groups, processes: BTreeMap::new(), last: None })
    }

    /// Returns the usage, and the files for the next reading; `None` if the container has ended.
    fn read(mut self, containers: &Containers, id: &str, now: Instant) -> Option<(TaskUsage, OpenFiles)> {
        let last = self.last.take().filter(|last| now.duration_since(last.whole) < WHOLE);
        let stats = self.groups.read(last.as_ref().map(|last| &last.stats)).ok()?;
        let (usage, whole) = match last {
            Some(last) if last.stats == stats => (last.usage, last.whole),
            last => {
                let whole = last.map_or(now, |last| last.whole);
                (self.measure(containers, id, &stats, whole == now)?, whole)
            }
        };
        self.last = Some(LastReading { stats, usage: usage.clone(), whole });
        Some((usage, self))
    }

    /// Reads what is not in the control groups. `is_whole`: also looks which processes the container has.
    fn measure(
        &mut self,
        containers: &Containers,
        id: &str,
        stats: &Stats,
        is_whole: bool,
    ) -> Option<TaskUsage> {
        let mut devices = Text::default();
        // This file is opened anew each time: an open one would keep the container's network after its end.
        devices.read(&File::open(format!("/proc/{}/net/dev", self.started.init.pid)).ok()?).ok()?;
        let disks = match stats.disks {
            Some(disks) => disks,
            None => {
                if is_whole {
                    self.find_processes(containers, id);
                }
                // Kernels without accounting of tasks have no such file.
                if let Some(first) = self.processes.get(&self.started.init.pid) {
                    read_processes(first)?;
                }
                sum(self.processes.values().filter_map(read_processes))
            }
        };
        Some(usage(id, &self.started, stats, devices.as_str(), disks))
    }

    fn find_processes(&mut self, containers: &Containers, id: &str) {
        let pids = containers.running_processes(id);
        self.processes.retain(|pid, _| pids.contains(pid));
        for pid in pids {
            if !self.processes.contains_key(&pid)
                && let Ok(file) = File::open(format!("/proc/{pid}/io"))
            {
                self.processes.insert(pid, file);
            }
        }
    }
}

fn usage(id: &str, started: &Started, stats: &Stats, devices: &str, disks: DiskStats) -> TaskUsage {
    let (received_bytes, sent_bytes) = network(devices, |device| device != "lo");
    TaskUsage {
        task: TaskId::new(id),
        cpu_ns: stats.cpu_nanos,
        memory_bytes: stats.memory_bytes,
        memory_limit_bytes: stats.memory_limit_bytes,
        processes: stats.pids,
        received_bytes,
        sent_bytes,
        read_bytes: disks.read_bytes,
        written_bytes: disks.written_bytes,
        details: UsageDetails {
            started: Timestamp(started.started_at_ms),
            memory_and_cache_bytes: stats.memory_and_cache_bytes,
            cache_bytes: stats.cache_bytes,
            anonymous_bytes: stats.anonymous_bytes,
            oom_kills: stats.oom_kills,
            cpu_periods: stats.cpu_periods,
            throttled_periods: stats.throttled_periods,
            disk_operations: stats.disks.map(|disks| (disks.reads, disks.writes)),
        },
    }
}

fn uptime_ns() -> u64 {
    let time = nix::time::clock_gettime(nix::time::ClockId::CLOCK_MONOTONIC);
    let duration = time.map(Duration::from).unwrap_or_default();
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the bytes received and sent by the network devices that count.
pub(super) fn network(table: &str, counts: impl Fn(&str) -> bool) -> (u64, u64) {
    let mut sum = (0, 0);
    for line in table.lines() {
        let Some((device, counters)) = line.split_once(':') else { continue };
        let mut counters = counters.split_ascii_whitespace().map(|number| number.parse::<u64>().unwrap_or(0));
        if counts(device.trim())
            && let (Some(received), Some(sent)) = (counters.next(), counters.nth(7))
        {
            sum = (sum.0 + received, sum.1 + sent);
        }
    }
    sum
}

/// Returns the bytes that a process has read from disks and written to them; `None` if it has ended.
fn read_processes(file: &File) -> Option<DiskStats> {
    let mut text = Text::default();
    let text = text.read(file).ok()?;
    // An ended process has an empty file.
    let is_whole = text.as_str().contains("\nwrite_bytes:");
    let (read_bytes, written_bytes) = (text.field("read_bytes:"), text.field("write_bytes:"));
    is_whole.then(|| DiskStats { read_bytes, written_bytes, ..DiskStats::default() })
}

fn sum(all: impl Iterator<Item = DiskStats>) -> DiskStats {
    all.fold(DiskStats::default(), |sum, one| DiskStats {
        read_bytes: sum.read_bytes + one.read_bytes,
        written_bytes: sum.written_bytes + one.written_bytes,
        ..sum
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_does_not_count() {
        let table = "Inter-|   Receive |  Transmit\n face |bytes packets\n    lo: 9 1 0 0 0 0 0 0 9 1 0 0 0 0 0 0\n  \
                     eth0: 100 1 0 0 0 0 0 0 20 1 0 0 0 0 0 0\neth1:1 1 0 0 0 0 0 0 2 1 0 0 0 0 0 0\n";
        assert_eq!(network(table, |device| device != "lo"), (101, 22));
    }

    #[test]
    fn an_ended_process_has_no_values() {
        let mut child = std::process::Command::new("sleep").arg("100").spawn().unwrap();
        let file = File::open(format!("/proc/{}/io", child.id())).unwrap();
        assert!(read_processes(&file).is_some());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(read_processes(&file).is_none());
    }
}
