//! Output of a container ([`Executor::logs`](super::Executor::logs)).

use bytes::Bytes;
use swarm_types::time::Timestamp;

/// Selection of log lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOptions {
    /// Number of lines to return, counted from the end of the existing ones; `None`: all.
    pub tail: Option<u64>,
    /// Time of the oldest line to return; zero: no limit.
    pub since: Timestamp,
    /// True to continue with new lines.
    pub follow: bool,
    /// True to include standard output.
    pub stdout: bool,
    /// True to include standard error.
    pub stderr: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { tail: None, since: Timestamp::ZERO, follow: false, stdout: true, stderr: true }
    }
}

/// Line of a container's output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// Time by the node's clock, in nanoseconds since 1970.
    pub at_ns: u64,
    /// Stream that the container wrote to.
    pub stream: LogStream,
    /// Bytes of the line, without its end of line. Not necessarily UTF-8.
    pub data: Bytes,
    /// True if the line was too long and continues in the next one of this stream.
    pub partial: bool,
}

/// Output stream of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogStream {
    Stdout,
    Stderr,
}
