//! Records: small files for the communication between supervisor and daemon.
//!
//! Each is replaced atomically, so a reader gets the complete old or new content.

use std::fmt::Display;
use std::io;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_sys::file;

use crate::exec::reason;
pub use swarm_sys::file::Durability;
use swarm_sys::process::{Stat, boot_id};

/// Identifies a process even if its process id is used again later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct Process {
    /// Process id in the host's pid namespace.
    pub pid: i32,
    /// Clock ticks between boot and its start (field 22 of `/proc/PID/stat`).
    pub start_time: u64,
    /// Id of the machine's boot, because process ids and start times begin again with each boot.
    pub boot: u64,
}

impl Process {
    /// Returns the process that currently has this process id.
    pub fn find(pid: i32) -> io::Result<Self> {
        Ok(Self { pid, start_time: Stat::read(pid)?.start_ticks, boot: boot()? })
    }

    /// True if the process still exists, possibly as a zombie.
    pub fn is_present(self) -> bool {
        Self::find(self.pid).is_ok_and(|now| now == self)
    }

    /// Formats the process as `pid start_time boot`, for the lock file.
    pub fn to_line(self) -> String {
        format!("{} {} {}\n", self.pid, self.start_time, self.boot)
    }

    /// Parses the format of [`Process::to_line`].
    pub fn from_line(line: &str) -> Option<Self> {
        let mut fields = line.strip_suffix('\n')?.split(' ');
        let pid = fields.next()?.parse().ok()?;
        let [start_time, boot] = [fields.next()?.parse().ok()?, fields.next()?.parse().ok()?];
        Some(Self { pid, start_time, boot })
    }
}

/// Returns the first half of the kernel's boot id, a random number.
///
/// # Errors
/// The boot id cannot be read.
pub fn boot() -> io::Result<u64> {
    let digits: String = boot_id()?.chars().filter(char::is_ascii_hexdigit).take(16).collect();
    u64::from_str_radix(&digits, 16).map_err(io::Error::other)
}

/// Record of a container whose first process runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct Started {
    /// The container's first process.
    pub init: Process,
    /// Supervisor of the container.
    pub supervisor: Process,
    /// Start time in milliseconds since 1970.
    pub started_at_ms: u64,
}

/// Reason why a container did not start, or was killed. The message beside it is for users, and may change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The stored record has only the message.
    #[default]
    Unrecorded,
    /// No reason, or one on which nothing depends.
    Other,
    /// The program, or another file that the start needs, does not exist.
    NotFound,
    /// Such a file has the wrong permissions, or is a directory.
    NotPermitted,
    /// The container may no longer write to a volume with a standby copy.
    LeaseEnded,
    /// The supervisor was killed.
    SupervisorLost,
    /// The daemon stopped the container because the host was shutting down.
    HostShutDown,
    /// The container ended with its node, without being stopped first.
    NodeStopped,
}

impl Cause {
    /// Returns the cause for the error of a system call.
    pub(crate) fn of(error: &io::Error) -> Cause {
        match error.raw_os_error() {
            Some(libc::ENOENT) => Cause::NotFound,
            Some(libc::EACCES | libc::EISDIR) => Cause::NotPermitted,
            _ => Cause::Other,
        }
    }
}

/// Record of a container that never ran.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct StartFailure {
    /// Docker's exit codes: 127 if the program was not found, 126 if it cannot be executed, 125 for any other error.
    pub code: i32,
    /// Failed step and its cause.
    pub message: String,
    /// Kind of the failure.
    #[serde(default)]
    pub cause: Cause,
    /// Time of the failure in milliseconds since 1970.
    #[serde(default)]
    pub failed_at_ms: u64,
}

impl StartFailure {
    /// Creates the record for a failure in the setup of the container.
    pub fn setup(message: impl Into<String>) -> Self {
        Self { code: 125, message: message.into(), cause: Cause::Other, failed_at_ms: 0 }
    }

    /// Same as [`StartFailure::setup`], for a step that has failed with the error of a system call.
    pub(crate) fn of(step: impl Display, error: &io::Error) -> Self {
        Self::setup(format!("{step}: {}", reason(error))).because(Cause::of(error))
    }

    pub(crate) fn because(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }
}

/// Record of a container that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, serde::Deserialize)]
pub struct Exit {
    /// Exit code; 128 + signal if a signal ended it.
    pub code: i32,
    /// Signal that ended the program, if any.
    pub signal: Option<i32>,
    /// True if the OOM killer has killed a process of the container.
    pub oom_killed: bool,
    /// Time of the end in milliseconds since 1970.
    pub finished_at_ms: u64,
    /// Reason if the program did not end by itself: it never started, its supervisor was lost, or its lease has ended.
    pub error: Option<String>,
    /// Kind of `error`.
    #[serde(default)]
    pub cause: Cause,
}

/// Replaces a record atomically.
pub fn write<T: Serialize>(path: &Path, record: &T, durability: Durability) -> io::Result<()> {
    file::replace(path, &serde_json::to_vec(record).map_err(io::Error::other)?, durability)
}

/// File that reserves disk space for the last record of a bundle, in case the disk is full by then.
const RESERVE: &str = "exit.reserve";

/// Reserves disk space for the last record in the folder of `path`, see [`write_last`].
pub fn reserve(path: &Path) -> io::Result<()> {
    const BYTES: usize = 4096;
    file::reserve(&path.with_file_name(RESERVE), BYTES)
}

/// Same as [`write()`], but on a full disk it uses the space from [`reserve`].
pub fn write_last<T: Serialize>(path: &Path, record: &T, durability: Durability) -> io::Result<()> {
    let text = serde_json::to_vec(record).map_err(io::Error::other)?;
    file::replace_with(path, &text, durability, &path.with_file_name(RESERVE))
}

/// Reads a record; `None` if it does not exist, or is incomplete after a power failure.
pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    Ok(file::if_exists(std::fs::read(path))?.and_then(|text| serde_json::from_slice(&text).ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_itself_and_no_other() {
        let me = Process::find(i32::try_from(std::process::id()).expect("pid")).expect("found");
        assert!(me.is_present());
        assert!(!Process { start_time: me.start_time + 1, ..me }.is_present());
        assert!(!Process { boot: me.boot ^ 1, ..me }.is_present());
        assert_eq!(Process::from_line(&me.to_line()), Some(me));
        assert_eq!(Process::from_line("12"), None);
        assert_eq!(Process::from_line("12 13 14"), None, "torn");
    }

    #[test]
    fn torn_records_count_as_none() {
        let dir = tempfile::tempdir().expect("temp dir");
        let path = dir.path().join("exit.json");
        assert_eq!(read::<Exit>(&path).expect("readable"), None);
        let exit = Exit {
            code: 3,
            signal: None,
            oom_killed: false,
            finished_at_ms: 9,
            error: Some("x".into()),
            cause: Cause::Other,
        };
        write(&path, &exit, Durability::Synced).expect("written");
        assert_eq!(read::<Exit>(&path).expect("readable"), Some(exit));
        std::fs::write(&path, b"{\"code\":").expect("torn");
        assert_eq!(read::<Exit>(&path).expect("readable"), None);
    }
}
