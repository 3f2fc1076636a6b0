//! States of a task, in the order in which a task passes through them.
//!
//! States and their numbers are Docker Swarm's. A task never returns to an earlier state, so the greater
//! of two reported states is the newer one: statuses may arrive late, twice or out of order.

use std::fmt;

macro_rules! states {
    ($($(#[$doc:meta])* $name:ident = $n:literal $word:literal),+ $(,)?) => {
        /// State of a task.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub enum TaskState {
            #[default]
            $($(#[$doc])* $name = $n),+
        }
        impl TaskState {
            /// All states in order.
            pub const ALL: &'static [TaskState] = &[$(TaskState::$name),+];
            /// Returns the number used in messages.
            pub fn number(self) -> u32 {
                self as u32
            }
            /// Returns the state with this number.
            pub fn from_number(n: u32) -> Option<TaskState> {
                Self::ALL.iter().copied().find(|s| s.number() == n)
            }
            /// Docker's name of the state, in lower case.
            pub fn as_str(self) -> &'static str {
                match self { $(TaskState::$name => $word),+ }
            }
        }
    };
}

states! {
    /// Created.
    New = 0 "new",
    /// Ready for the scheduler: everything but a node is assigned.
    Pending = 64 "pending",
    /// Assigned to a node.
    Assigned = 192 "assigned",
    /// Accepted by the agent.
    Accepted = 256 "accepted",
    /// Image, mounts and networks are being prepared.
    Preparing = 320 "preparing",
    /// Prepared, waiting for the managers to start it.
    Ready = 384 "ready",
    /// Being started.
    Starting = 448 "starting",
    /// Running (and healthy, if it has a health check).
    Running = 512 "running",
    /// Ended by itself with exit code 0.
    Complete = 576 "complete",
    /// Stopped on request.
    Shutdown = 640 "shutdown",
    /// Ended by itself with another exit code, or could not be started.
    Failed = 704 "failed",
    /// Rejected because it could not be prepared.
    Rejected = 768 "rejected",
    /// To be deleted after it has stopped. Only used as a desired state.
    Remove = 800 "remove",
    /// Given up: its node has been away for so long that the real state is unknown.
    Orphaned = 832 "orphaned",
}

impl TaskState {
    /// True if the task has ended or was given up: none of its processes is expected to run.
    pub fn is_terminal(self) -> bool {
        self > TaskState::Running
    }
    /// True if the task uses resources of its node.
    pub fn consumes_resources(self) -> bool {
        self >= TaskState::Assigned && self <= TaskState::Running
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_is_the_order_of_life() {
        assert!(TaskState::ALL.windows(2).all(|w| w[0] < w[1] && w[0].number() < w[1].number()));
        for &s in TaskState::ALL {
            assert_eq!(TaskState::from_number(s.number()), Some(s));
        }
        assert_eq!(TaskState::from_number(1), None);
    }

    #[test]
    fn what_runs_is_not_over() {
        assert!(!TaskState::Running.is_terminal() && TaskState::Complete.is_terminal());
        assert!(!TaskState::Pending.consumes_resources() && TaskState::Assigned.consumes_resources());
        assert!(!TaskState::Shutdown.consumes_resources());
    }
}
