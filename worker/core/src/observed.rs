//! Observed: the state of containers on the node: which ones exist, and how one ended.
//!
//! Reads:   nothing; plain values.
//! Writes:  nothing.
//! Never:   depends on how a runtime creates a container.
//! Start:   [`Found`], [`Exit`].

use std::time::Duration;

use swarm_types::container::health::HealthStatus;
use swarm_types::task::ContainerStatus;
use swarm_types::time::Timestamp;

/// Exit code after SIGKILL.
pub const KILLED: i32 = 128 + 9;

/// Result of a container that ended.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exit {
    /// Exit code; 128 + n if signal n killed the program.
    pub code: i32,
    /// True if the kernel killed it for exceeding its memory limit.
    pub oom_killed: bool,
    /// Reason, for the user, if the program did not end by itself: its node went down, or its supervisor was killed.
    pub interrupted: Option<String>,
    /// True if the daemon stopped the program because the host was shutting down. That is not a failure of the task.
    pub is_host_shutdown: bool,
    /// The grace period, if the program was killed because it did not exit within it.
    pub killed_after: Option<Duration>,
    /// Result of the health checks, if the container had any.
    pub health: Option<HealthStatus>,
    /// Time of the end by the node's clock; zero if unknown.
    pub at: Timestamp,
    /// See [`ContainerStatus::changed_mounts`].
    pub changed_mounts: Vec<String>,
}

/// A container that exists on the node, found after a restart of the daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// Container id, and the pid if it runs.
    pub container: ContainerStatus,
    /// Current state.
    pub state: FoundState,
}

/// State of a container found on the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FoundState {
    /// Created and never started.
    Created,
    /// Running.
    Running,
    /// Ended.
    Exited(Exit),
}
