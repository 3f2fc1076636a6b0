//! Reasons of tasks' statuses on which managers, nodes or clients act.

/// Reason of a [`TaskStatus`](crate::task::TaskStatus). Its text for users, which may change, is in `err`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TaskReason {
    /// No reason, or one on which nothing depends.
    #[default]
    Other,
    /// The source of a bind mount does not exist on the node. Another node may have it.
    NoBindSource,
    /// The node went down while the task was running there.
    NodeDown,
    /// The program ended with an exit code other than 0, which is in the status of the container.
    ExitCode,
    /// The task waits for an address, a port or a network.
    WaitsForNetwork,
    /// No node is suitable for the task.
    WaitsForNode,
    /// The task starts once another service is ready (`depends_on`).
    WaitsForService,
    /// The task starts once an earlier one on its node has ceased to write to the same volume.
    WaitsForVolume,
    /// The task waits for the node with the newest data of a volume or directory, or for a user who chooses another copy.
    WaitsForData,
    /// The task is prepared once its node has the device of a GPU that it reserves.
    WaitsForGpu,
    /// The task was to stop, and was killed because it did not exit within its grace period.
    Killed,
}

/// What a task waits for before it is assigned to a node. It may wait forever.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// An address, a port or a network.
    Network,
    /// A service on which its own depends.
    Service,
    /// The node with the newest data of a volume or directory.
    Data,
    /// A suitable node.
    Node,
}
