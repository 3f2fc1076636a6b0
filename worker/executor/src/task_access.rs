//! [`TaskAccess`]: access to the containers of running tasks: files, ports, processes, usage.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
pub use swarm_proto::v1::{FileInfo, Process};
use swarm_types::id::TaskId;
use swarm_types::time::Timestamp;
use tokio::net::{TcpStream, UdpSocket};

use super::usage::{Counters, UsageHistory};
use super::{ArchiveStream, ExecError};

/// Operations in running containers.
pub trait TaskAccess: Send + Sync {
    /// Connects to a port in the task's network namespace: on the loopback address, or else on one of the task's own.
    fn open_port(
        &self,
        task: TaskId,
        port: u16,
        is_udp: bool,
    ) -> BoxFuture<'_, Result<PortConnection, ExecError>>;

    /// Returns the file or folder at a path of the container, with an archive of it; `None` if the path does
    /// not exist.
    fn read_files(
        &self,
        task: TaskId,
        what: ReadFiles,
    ) -> BoxFuture<'_, Result<Option<FoundFiles>, ExecError>>;

    /// Unpacks an archive into a folder of the container; returns false if the folder does not exist.
    fn write_files(
        &self,
        task: TaskId,
        to: WriteFiles,
        archive: ArchiveStream,
    ) -> BoxFuture<'_, Result<bool, ExecError>>;

    /// Lists the files that differ from the image's, sorted by path.
    fn changed_files(&self, task: TaskId) -> BoxFuture<'_, Result<Vec<ChangedFile>, ExecError>>;

    /// Lists the container's processes, sorted by pid.
    fn processes(&self, task: TaskId) -> BoxFuture<'_, Result<Vec<Process>, ExecError>>;

    /// Returns the output of the node's `ps` with these arguments, for the container's processes only.
    fn process_table(
        &self,
        task: TaskId,
        ps_args: Vec<String>,
    ) -> BoxFuture<'_, Result<ProcessTable, ExecError>>;

    /// Returns the resource usage of the tasks that run on this node.
    fn usage(&self) -> BoxFuture<'_, Result<NodeUsage, ExecError>>;

    /// Returns the resource usage of the whole machine.
    fn machine_usage(&self) -> BoxFuture<'_, Result<Counters, ExecError>>;

    /// Returns the usage of the last day, if this node keeps it.
    fn history(&self) -> Option<&dyn UsageHistory>;

    /// Returns the number of operations since the start of the daemon.
    fn work(&self) -> Work;
}

/// Connection to a program in a container.
#[derive(Debug)]
pub enum PortConnection {
    /// TCP stream.
    Tcp(TcpStream),
    /// UDP socket connected to one port.
    Udp(UdpSocket),
}

/// Request for files of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadFiles {
    /// Path in the container.
    pub path: String,
    /// True to return only the info, without an archive.
    pub only_look: bool,
    /// Name of the file or folder in the archive; empty: its own name; `.`: no name.
    pub name: String,
    /// True to follow a symbolic link at the end of the path.
    pub follow: bool,
    /// True for all files of the container without those of mounts, instead of the ones at `path`.
    pub without_mounts: bool,
}

/// Place for files in a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriteFiles {
    /// Folder in the container.
    pub path: String,
    /// True to give the files to the user of the container, instead of the owners in the archive.
    pub owned_by_user: bool,
}

/// File or folder found in a container.
pub struct FoundFiles {
    /// Properties of the file or folder.
    pub info: FileInfo,
    /// Tar archive in pieces; empty if only the info was requested.
    pub archive: BoxStream<'static, Result<Bytes, ExecError>>,
}

/// File that differs from the image.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangedFile {
    /// Path in the container.
    pub path: String,
    /// Kind of the difference.
    pub change: FileChange,
}

/// Difference of a file from the image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileChange {
    Changed,
    Added,
    Deleted,
}

/// Resource usage of the tasks on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeUsage {
    /// Time of the measurement, in nanoseconds on a monotonic clock.
    pub at_ns: u64,
    /// Total memory of the node.
    pub memory_bytes: u64,
    /// Usage of each running task.
    pub tasks: Vec<TaskUsage>,
}

/// Output of `ps`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ProcessTable {
    /// Titles of the columns.
    pub titles: Vec<String>,
    /// Values of each process, one for each title.
    pub rows: Vec<Vec<String>>,
}

/// Resource usage of a task: current memory and processes, and totals since its container started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskUsage {
    /// Task id.
    pub task: TaskId,
    /// CPU time in nanoseconds.
    pub cpu_ns: u64,
    /// Memory usage without page cache that the kernel can drop immediately.
    pub memory_bytes: u64,
    /// Memory limit; 0: none.
    pub memory_limit_bytes: u64,
    /// Number of processes and threads.
    pub processes: u64,
    /// Bytes received from its networks.
    pub received_bytes: u64,
    /// Bytes sent to its networks.
    pub sent_bytes: u64,
    /// Bytes read from disks.
    pub read_bytes: u64,
    /// Bytes written to disks.
    pub written_bytes: u64,
    /// Values that are only exported as metrics.
    pub details: UsageDetails,
}

/// Further values of a task's resource usage; 0 if the kernel does not count them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UsageDetails {
    /// Start of the container.
    pub started: Timestamp,
    /// Memory with all page cache.
    pub memory_and_cache_bytes: u64,
    /// Page cache.
    pub cache_bytes: u64,
    /// Memory that belongs to no file.
    pub anonymous_bytes: u64,
    /// Number of processes that were killed for lack of memory.
    pub oom_kills: u64,
    /// Number of periods in which the task wanted CPU time, if it has a CPU limit.
    pub cpu_periods: u64,
    /// Number of those periods in which it reached the limit.
    pub throttled_periods: u64,
    /// Number of read and write operations on disks, if the kernel counts them.
    pub disk_operations: Option<(u64, u64)>,
}

/// Number and total duration of one kind of operation since the start of the daemon.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OperationCount {
    /// Docker's name of the operation.
    pub name: &'static str,
    /// Number of operations that succeeded.
    pub count: u64,
    /// Total time that they took.
    pub total: Duration,
}

/// Work of the daemon since its start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Work {
    /// Operations on containers.
    pub containers: Vec<OperationCount>,
    /// Operations on network connections of containers.
    pub networks: Vec<OperationCount>,
    /// Number of health checks.
    pub health_checks: u64,
    /// Number of health checks that failed.
    pub failed_health_checks: u64,
}
