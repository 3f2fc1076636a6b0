//! [`Stats`]: resource usage of a container, read from files of its control groups that stay open between readings.

use std::fs::File;
use std::io;
use std::path::Path;

use super::{Controllers, Version, group};
use crate::kernel_text::Text;

/// Values of memory limits from this one on mean "none" in version 1.
const NO_LIMIT: u64 = 1 << 62;

/// Resource usage of a container. Values whose controller is missing are 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Processor time in nanoseconds.
    pub cpu_nanos: u64,
    /// Number of periods in which the container wanted processor time, if it has a limit of it.
    pub cpu_periods: u64,
    /// Number of those periods in which it reached the limit.
    pub throttled_periods: u64,
    /// Memory in bytes, without page cache that the kernel can drop at once.
    pub memory_bytes: u64,
    /// Memory in bytes with all page cache.
    pub memory_and_cache_bytes: u64,
    /// Page cache in bytes.
    pub cache_bytes: u64,
    /// Memory in bytes that belongs to no file.
    pub anonymous_bytes: u64,
    /// Memory limit in bytes; 0 if there is none.
    pub memory_limit_bytes: u64,
    /// Number of processes that were killed for lack of memory.
    pub oom_kills: u64,
    /// Number of processes and threads.
    pub pids: u64,
    /// Use of disks; `None` if no controller counts it (always in version 1).
    pub disks: Option<DiskStats>,
}

/// Use of all disks by a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskStats {
    /// Bytes read.
    pub read_bytes: u64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Number of read operations.
    pub reads: u64,
    /// Number of write operations.
    pub writes: u64,
}

/// Open files of a container's control groups. To open a file of the kernel costs several times what it costs to read it.
pub(crate) struct UsageFiles {
    /// Total processor time; in version 2 `cpu.stat`, which also has the periods.
    cpu: Option<(File, Version)>,
    /// Periods, in version 1.
    cpu_periods: Option<File>,
    memory: Option<MemoryFiles>,
    pids: Option<File>,
    disks: Option<File>,
}

struct MemoryFiles {
    version: Version,
    usage: File,
    details: File,
    limit: File,
    events: File,
}

impl Controllers {
    /// Returns the resource usage of the container `id`.
    pub fn stats(&self, parent: &str, id: &str) -> Stats {
        self.usage_files(parent, id).read(None).unwrap_or_default()
    }

    /// Opens the files of the container `id`; those that do not exist are left out.
    pub(crate) fn usage_files(&self, parent: &str, id: &str) -> UsageFiles {
        let open = |controller: &str, name: &str| {
            let hierarchy = self.with(controller)?;
            let file = File::open(group(&hierarchy.mount, parent, id).join(name)).ok()?;
            Some((file, hierarchy.version))
        };
        let cpu = open("cpuacct", "cpuacct.usage").or_else(|| open("cpu", "cpu.stat"));
        // Version 1 has the processor time in another controller than the limit.
        let is_v1 = cpu.as_ref().is_some_and(|(_, version)| *version == Version::V1);
        UsageFiles {
            cpu_periods: is_v1.then(|| open("cpu", "cpu.stat")).flatten().map(|(file, _)| file),
            cpu,
            memory: self.with("memory").and_then(|hierarchy| {
                MemoryFiles::open(&group(&hierarchy.mount, parent, id), hierarchy.version).ok()
            }),
            pids: open("pids", "pids.current").map(|(file, _)| file),
            disks: open("io", "io.stat").map(|(file, _)| file),
        }
    }
}

impl MemoryFiles {
    fn open(group: &Path, version: Version) -> io::Result<Self> {
        let [usage, limit, events] = match version {
            Version::V1 => ["memory.usage_in_bytes", "memory.limit_in_bytes", "memory.oom_control"],
            Version::V2 => ["memory.current", "memory.max", "memory.events"],
        };
        let open = |name: &str| File::open(group.join(name));
        Ok(Self {
            version,
            usage: open(usage)?,
            details: open("memory.stat")?,
            limit: open(limit)?,
            events: open(events)?,
        })
    }
}

impl UsageFiles {
    /// Reads all files. With an `earlier` reading, those whose values have probably not changed since then are left out: all of
    /// them if no process of the container has run, and the limits otherwise.
    ///
    /// # Errors
    /// The container has ended: its control groups are empty or were removed.
    pub(crate) fn read(&self, earlier: Option<&Stats>) -> io::Result<Stats> {
        let mut stats = earlier.copied().unwrap_or_default();
        let mut text = Text::default();
        if let Some((file, version)) = &self.cpu {
            let cpu = text.read(file)?;
            match version {
                Version::V1 => stats.cpu_nanos = cpu.number(),
                Version::V2 => {
                    stats.cpu_nanos = cpu.field("usage_usec").saturating_mul(1000);
                    (stats.cpu_periods, stats.throttled_periods) = periods(cpu);
                }
            }
            if earlier.is_some_and(|earlier| earlier.cpu_nanos == stats.cpu_nanos) {
                return Ok(stats);
            }
        }
        if let Some(pids) = &self.pids {
            stats.pids = text.read(pids)?.number();
            if stats.pids == 0 {
                return Err(io::Error::new(io::ErrorKind::NotFound, "the container has no processes"));
            }
        }
        // Without a limit there are no periods.
        if let Some(file) = &self.cpu_periods
            && earlier.is_none_or(|earlier| earlier.cpu_periods > 0)
        {
            (stats.cpu_periods, stats.throttled_periods) = periods(text.read(file)?);
        }
        if let Some(memory) = &self.memory {
            memory.read(&mut text, &mut stats, earlier)?;
        }
        stats.disks = self.disks.as_ref().map(|file| text.read(file).map(disks)).transpose()?;
        Ok(stats)
    }
}

fn periods(cpu: &Text) -> (u64, u64) {
    (cpu.field("nr_periods"), cpu.field("nr_throttled"))
}

impl MemoryFiles {
    fn read(&self, text: &mut Text, stats: &mut Stats, earlier: Option<&Stats>) -> io::Result<()> {
        stats.memory_and_cache_bytes = text.read(&self.usage)?.number();
        let is_same = |earlier: &Stats| earlier.memory_and_cache_bytes == stats.memory_and_cache_bytes;
        if earlier.is_some_and(is_same) {
            return Ok(());
        }
        let [droppable, cache, anonymous] = match self.version {
            Version::V1 => ["total_inactive_file", "total_cache", "total_rss"],
            Version::V2 => ["inactive_file", "file", "anon"],
        };
        let details = text.read(&self.details)?;
        stats.memory_bytes = stats.memory_and_cache_bytes.saturating_sub(details.field(droppable));
        (stats.cache_bytes, stats.anonymous_bytes) = (details.field(cache), details.field(anonymous));
        if earlier.is_none() {
            let limit = text.read(&self.limit)?.number();
            stats.memory_limit_bytes = if limit >= NO_LIMIT { 0 } else { limit };
            stats.oom_kills = text.read(&self.events)?.field("oom_kill");
        }
        Ok(())
    }
}

/// Adds up the lines of `io.stat`, one for each disk.
fn disks(text: &Text) -> DiskStats {
    let mut sum = DiskStats::default();
    for (key, value) in text.as_str().split_whitespace().filter_map(|word| word.split_once('=')) {
        let value = value.parse().unwrap_or(0);
        match key {
            "rbytes" => sum.read_bytes += value,
            "wbytes" => sum.written_bytes += value,
            "rios" => sum.reads += value,
            "wios" => sum.writes += value,
            _ => {}
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::Hierarchy;
    use super::*;

    /// Returns the controllers of a folder that stands for a hierarchy, with these files in the group of container `c`.
    fn machine(dir: &Path, version: Version, controllers: &[&str], files: &[(&str, &str)]) -> Controllers {
        let group = dir.join("p/c");
        std::fs::create_dir_all(&group).unwrap();
        for (name, text) in files {
            std::fs::write(group.join(name), text).unwrap();
        }
        let controllers = controllers.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
        Controllers {
            hierarchies: vec![Hierarchy {
                mount: dir.to_owned(),
                version,
                controllers,
                options: String::new(),
            }],
        }
    }

    #[test]
    fn version_2_counts_disks_and_periods() {
        let dir = tempfile::tempdir().unwrap();
        let files = [
            ("cpu.stat", "usage_usec 5\nuser_usec 3\nnr_periods 7\nnr_throttled 2\n"),
            ("memory.current", "1000\n"),
            ("memory.stat", "anon 600\nfile 300\ninactive_file 100\n"),
            ("memory.max", "max\n"),
            ("memory.events", "low 0\noom 3\noom_kill 1\n"),
            ("pids.current", "4\n"),
            ("io.stat", "8:0 rbytes=1 wbytes=2 rios=3 wios=4 dbytes=0 dios=0\n8:16 rbytes=10 wbytes=20\n"),
        ];
        let controllers = machine(dir.path(), Version::V2, &["cpu", "io", "memory", "pids"], &files);
        let expected = Stats {
            cpu_nanos: 5000,
            cpu_periods: 7,
            throttled_periods: 2,
            memory_bytes: 900,
            memory_and_cache_bytes: 1000,
            cache_bytes: 300,
            anonymous_bytes: 600,
            memory_limit_bytes: 0,
            oom_kills: 1,
            pids: 4,
            disks: Some(DiskStats { read_bytes: 11, written_bytes: 22, reads: 3, writes: 4 }),
        };
        assert_eq!(controllers.stats("/p", "c"), expected);
    }

    #[test]
    fn version_1_has_other_files() {
        let dir = tempfile::tempdir().unwrap();
        let files = [
            ("cpuacct.usage", "5000\n"),
            ("cpu.stat", "nr_periods 7\nnr_throttled 2\nthrottled_time 1\n"),
            ("memory.usage_in_bytes", "1000\n"),
            ("memory.stat", "cache 1\ntotal_cache 300\ntotal_rss 600\ntotal_inactive_file 100\n"),
            ("memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory.oom_control", "oom_kill_disable 0\nunder_oom 0\noom_kill 1\n"),
        ];
        let controllers = machine(dir.path(), Version::V1, &["cpu", "cpuacct", "memory"], &files);
        let stats = controllers.stats("/p", "c");
        assert_eq!((stats.cpu_nanos, stats.cpu_periods, stats.throttled_periods), (5000, 7, 2));
        assert_eq!((stats.memory_bytes, stats.memory_limit_bytes, stats.oom_kills), (900, 0, 1));
        assert_eq!((stats.cache_bytes, stats.anonymous_bytes, stats.disks), (300, 600, None));
        assert_eq!(controllers.stats("/p", "other"), Stats::default());
    }

    #[test]
    fn open_files_show_the_newest_values() {
        let dir = tempfile::tempdir().unwrap();
        let controllers = machine(dir.path(), Version::V2, &["pids"], &[("pids.current", "4\n")]);
        let files = controllers.usage_files("/p", "c");
        assert_eq!(files.read(None).unwrap().pids, 4);
        std::fs::write(dir.path().join("p/c/pids.current"), "12\n").unwrap();
        assert_eq!(files.read(None).unwrap().pids, 12);
    }

    #[test]
    fn a_later_reading_has_what_running_processes_change() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join("p/c").join(name), text).unwrap();
        let files = [
            ("cpu.stat", "usage_usec 5\nnr_periods 0\n"),
            ("memory.current", "1000\n"),
            ("memory.stat", "anon 600\nfile 300\ninactive_file 100\n"),
            ("memory.max", "5000\n"),
            ("memory.events", "oom_kill 0\n"),
            ("pids.current", "4\n"),
            ("io.stat", "8:0 rbytes=1 wbytes=2 rios=3 wios=4\n"),
        ];
        let controllers = machine(dir.path(), Version::V2, &["cpu", "io", "memory", "pids"], &files);
        let files = controllers.usage_files("/p", "c");
        let first = files.read(None).unwrap();
        write("memory.current", "3000\n");
        assert_eq!(files.read(Some(&first)).unwrap(), first, "no process has run");
        write("cpu.stat", "usage_usec 9\nnr_periods 0\n");
        write("memory.stat", "anon 2600\nfile 300\ninactive_file 200\n");
        write("io.stat", "8:0 rbytes=1 wbytes=8 rios=3 wios=5\n");
        let second = files.read(Some(&first)).unwrap();
        assert_eq!((second.cpu_nanos, second.memory_bytes, second.anonymous_bytes), (9000, 2800, 2600));
        assert_eq!((second.disks.unwrap().written_bytes, second.memory_limit_bytes), (8, 5000));
        write("cpu.stat", "usage_usec 10\nnr_periods 0\n");
        write("pids.current", "0\n");
        assert!(files.read(Some(&second)).is_err(), "it has ended");
    }
}
