//! Log of a container, and further destinations of its output.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Destination of a container's output.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum LogTarget {
    /// Container's log only.
    #[default]
    File,
    /// No destination; not even a log is written.
    Nowhere,
    /// Container's log with [positions](crate::log::Position), from which the daemon sends the lines to a collector.
    Forward(Box<Forwarding>),
    /// Container's log and the host's journal, to which the supervisor itself writes. Only stored configurations have it.
    Journald {},
    /// Container's log and a syslog server, to which such a supervisor writes.
    Syslog {},
}

/// Settings with which the daemon sends the lines of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarding {
    /// Number of this start of the container, from 1.
    pub run: u32,
    /// Name of the log driver.
    pub driver: String,
    /// Options of the log driver.
    pub options: BTreeMap<String, String>,
    /// Host name of the node.
    pub host: String,
    /// Expanded option `tag`.
    pub tag: String,
    /// Fields that all records have.
    pub fields: BTreeMap<String, String>,
}

impl LogTarget {
    /// Returns the number of this start of the container, if its lines are sent to a collector.
    pub fn run(&self) -> Option<u32> {
        if let LogTarget::Forward(forwarding) = self { Some(forwarding.run) } else { None }
    }
    pub(super) fn is_file(&self) -> bool {
        *self == LogTarget::File
    }
}

/// Size limits of the log: at most `max_size × max_files` bytes are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSettings {
    /// Size in bytes after which a new file begins.
    pub max_size: u64,
    /// Number of files, including the current one.
    pub max_files: u32,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self { max_size: 10 << 20, max_files: 3 }
    }
}
