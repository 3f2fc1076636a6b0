//! [`UsageHistory`]: what the tasks of this node, and the node itself, used in the last day.

use std::collections::BTreeMap;
use std::io;

use swarm_types::id::TaskId;
use swarm_types::time::Timestamp;

/// Usage of the last day, minute by minute. Its methods block on the disk.
pub trait UsageHistory: Send + Sync {
    /// Stores a minute.
    ///
    /// # Errors
    /// The file cannot be written. The other minutes stay.
    fn add(&self, minute: &Minute) -> io::Result<()>;

    /// Returns the use since a time, in steps that are multiples of `step_ms` since 1970, each with its end. Only series for
    /// which `is_wanted` is true.
    ///
    /// # Errors
    /// A file cannot be read.
    fn read(
        &self,
        since: Timestamp,
        step_ms: u64,
        is_wanted: &dyn Fn(&Series) -> bool,
    ) -> io::Result<BTreeMap<Series, BTreeMap<Timestamp, Used>>>;
}

/// Counters of a series: memory is that of the moment, the rest grows from its start on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// CPU time in nanoseconds.
    pub cpu_ns: u64,
    /// Memory usage.
    pub memory_bytes: u64,
    /// Bytes received from networks.
    pub received_bytes: u64,
    /// Bytes sent to networks.
    pub sent_bytes: u64,
    /// Bytes read from disks.
    pub read_bytes: u64,
    /// Bytes written to disks.
    pub written_bytes: u64,
}

impl Counters {
    /// Returns what was used since an earlier reading. A counter that is lower than before has begun again at 0.
    pub fn since(&self, earlier: &Counters) -> Used {
        let grown = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now);
        Used {
            length_ms: 0,
            cpu_ms: grown(self.cpu_ns, earlier.cpu_ns) / 1_000_000,
            memory_bytes: self.memory_bytes,
            received_bytes: grown(self.received_bytes, earlier.received_bytes),
            sent_bytes: grown(self.sent_bytes, earlier.sent_bytes),
            read_bytes: grown(self.read_bytes, earlier.read_bytes),
            written_bytes: grown(self.written_bytes, earlier.written_bytes),
        }
    }
}

/// Series of values: of a task, or of the node.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    /// Id of the task; empty for the node.
    pub task: TaskId,
    /// Name of its service; empty for a container of `docker run`, and for the node.
    pub service: String,
    /// Name of the task.
    pub name: String,
}

/// Use of resources over some time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Used {
    /// Time in which it was used, in milliseconds.
    pub length_ms: u64,
    /// CPU time in milliseconds.
    pub cpu_ms: u64,
    /// Highest memory usage.
    pub memory_bytes: u64,
    /// Bytes received from networks.
    pub received_bytes: u64,
    /// Bytes sent to networks.
    pub sent_bytes: u64,
    /// Bytes read from disks.
    pub read_bytes: u64,
    /// Bytes written to disks.
    pub written_bytes: u64,
}

impl Used {
    /// Adds what was used at another time.
    pub fn add(&mut self, other: &Used) {
        self.length_ms += other.length_ms;
        self.cpu_ms += other.cpu_ms;
        self.memory_bytes = self.memory_bytes.max(other.memory_bytes);
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.read_bytes += other.read_bytes;
        self.written_bytes += other.written_bytes;
    }
}

/// Use of resources in a minute.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Minute {
    /// End of the minute.
    pub at: Timestamp,
    /// Length of the minute in milliseconds: longer if the machine was suspended.
    pub length_ms: u64,
    /// Use of each series.
    pub used: Vec<(Series, Used)>,
}
