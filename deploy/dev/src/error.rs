//! Errors of the operations on a local cluster: one enum per operation.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// A program failed, or a file could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum SystemError {
    #[error("run `{command}`")]
    Run {
        command: String,
        #[source]
        source: io::Error,
    },
    #[error("run `{command}`: {output}")]
    Failed { command: String, output: String },
    #[error("run `{command}`: timed out after {seconds} s")]
    Slow { command: String, seconds: u64 },
    #[error("{action} {}", path.display())]
    File {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("read {}", path.display())]
    Record {
        path: PathBuf,
        #[source]
        source: serde_json::Error,
    },
}

impl SystemError {
    pub(crate) fn file(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> SystemError {
        let path = path.into();
        move |source| SystemError::File { action, path, source }
    }
}

/// Errors while a cluster is started.
#[derive(Debug, thiserror::Error)]
pub enum UpError {
    #[error("invalid cluster name `{0}`: use 1 to 8 characters from a-z and 0-9")]
    Name(String),
    #[error(
        "cannot create {managers} managers and {workers} workers: use 1 to 7 managers and at most 100 workers"
    )]
    Size { managers: usize, workers: usize },
    #[error("create cluster `{0}`: it already exists; remove it with `swarmctl dev down --name {0}`")]
    Exists(String),
    #[error("create network namespaces: root is required")]
    NotRoot,
    #[error("find the program `{program}`: install the Debian package {package}")]
    Missing { program: &'static str, package: &'static str },
    #[error("find a free address block: 250 clusters are up")]
    NoBlock,
    #[error("find the cgroup v2 hierarchy: not mounted at or below /sys/fs/cgroup")]
    NoCgroup,
    #[error(transparent)]
    System(#[from] SystemError),
    #[error("start the daemon of {host}: no response on its socket after {waited:?}; last log lines:\n{log}")]
    Silent { host: String, waited: Duration, log: String },
    #[error("start the daemon of {host}: it exited; last log lines:\n{log}")]
    Ended { host: String, log: String },
    // part of the text instead of a source, because a cause printed after the log would be overlooked
    #[error("{step} on {host}: {}; last log lines of its daemon:\n{log}", swarm_sys::error::chain(cause))]
    Form { step: &'static str, host: String, log: String, cause: SystemError },
    #[error(
        "wait for every node to be Ready: {missing} not ready after {waited:?}; last log lines of {host}:\n{log}"
    )]
    NotReady { missing: String, waited: Duration, host: String, log: String },
    #[error("bring cluster `{0}` up: interrupted")]
    Cancelled(String),
    #[error("clean up after a failure: {undo}; the failure")]
    Undo {
        undo: DownError,
        #[source]
        source: Box<UpError>,
    },
}

/// Errors while a cluster is opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("open cluster `{0}`: no such cluster")]
    Unknown(String),
    #[error("open a cluster: no cluster is running; create one with `swarmctl dev up`")]
    None,
    #[error("open a cluster: choose one with --name ({})", .0.join(", "))]
    Which(Vec<String>),
    #[error(transparent)]
    System(#[from] SystemError),
}

impl OpenError {
    /// Returns the error for a missing name when these clusters exist.
    pub fn unnamed(names: Vec<String>) -> OpenError {
        if names.is_empty() { OpenError::None } else { OpenError::Which(names) }
    }
}

/// Errors of an operation on one host.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    #[error("find host `{host}`: cluster `{cluster}` has {known}")]
    Unknown { host: String, cluster: String, known: String },
    #[error("{action} {host}: it is not running")]
    Stopped { action: &'static str, host: String },
    #[error("start {host}: it is already running")]
    Running { host: String },
    #[error("{action} {host}: it has no daemon")]
    NoDaemon { action: &'static str, host: String },
    #[error("start {host}: no response on its socket after {waited:?}; last log lines:\n{log}")]
    Silent { host: String, waited: Duration, log: String },
    #[error("start {host}: its daemon exited; last log lines:\n{log}")]
    Ended { host: String, log: String },
    #[error("run `{program}` on {host}")]
    Exec {
        program: String,
        host: String,
        #[source]
        source: io::Error,
    },
    #[error("forward port {local} of this machine to port {port} of {host}")]
    Forward {
        local: u16,
        port: u16,
        host: String,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    System(#[from] SystemError),
}

/// Errors while a cluster is removed.
#[derive(Debug, thiserror::Error)]
pub enum DownError {
    #[error("invalid cluster name `{0}`: use 1 to 8 characters from a-z and 0-9")]
    Name(String),
    #[error("remove cluster `{name}`: still there: {}", left.join(", "))]
    Left { name: String, left: Vec<String> },
    #[error(transparent)]
    System(#[from] SystemError),
}
