//! Errors of container operations, one enum for each operation.

use std::io;
use std::path::PathBuf;

use super::{Cause, StartFailure};
use crate::cgroup::PrepareError;

/// Failure to open the directory of the containers.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("create container directory {}", path.display())]
    Root {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("look for cgroup controllers")]
    Probe(#[source] io::Error),
    #[error(transparent)]
    Parent(#[from] PrepareError),
}

/// Failure to create a container.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    #[error("invalid container id `{0}`")]
    Id(String),
    #[error("container {0} already exists")]
    Exists(String),
    /// The container needs a device that the host does not have.
    #[error("{}", .0.message)]
    Device(StartFailure),
    #[error(transparent)]
    Groups(#[from] PrepareError),
    #[error("write bundle {}", path.display())]
    Bundle {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// Failure to start a container.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("no such container: {0}")]
    NotFound(String),
    #[error("container {0} was already started")]
    AlreadyStarted(String),
    #[error("run supervisor of container {id}")]
    Supervisor {
        id: String,
        #[source]
        source: io::Error,
    },
    #[error("supervisor of container {id} died: {last_words}")]
    SupervisorDied { id: String, last_words: String },
    /// Message and exit code as in Docker: 127 not found, 126 not executable, 125 for all other failures.
    #[error("{message}")]
    Failed { code: i32, message: String, cause: Cause },
}

/// Failure to wait for the end of a container.
#[derive(Debug, thiserror::Error)]
pub enum WaitError {
    #[error("no such container: {0}")]
    NotFound(String),
    #[error("container {0} was not started")]
    NotStarted(String),
    #[error("watch container {id}")]
    Watch {
        id: String,
        #[source]
        source: io::Error,
    },
}

/// Failure to send a signal to a container.
#[derive(Debug, thiserror::Error)]
pub enum SignalError {
    #[error("no such container: {0}")]
    NotFound(String),
    #[error("container {0} is not running")]
    NotRunning(String),
    #[error("send signal {signal} to container {id}")]
    Send {
        id: String,
        signal: i32,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Wait(#[from] WaitError),
}

/// Failure to remove a container.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    #[error("end container {id}")]
    End {
        id: String,
        #[source]
        source: WaitError,
    },
    #[error("remove bundle {}", path.display())]
    Bundle {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("remove cgroups of container {0}: still in use")]
    Cgroups(String),
}

/// Failure to read a container's log.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    #[error("no such container: {0}")]
    NotFound(String),
    #[error("read log of container {id}")]
    Read {
        id: String,
        #[source]
        source: io::Error,
    },
}
