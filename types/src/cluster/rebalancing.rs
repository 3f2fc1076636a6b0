//! State of the rebalancing of tasks that cannot be read from the tasks.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::ServiceId;
use crate::time::Timestamp;

/// Request to rebalance, and the moves that have failed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rebalancing {
    /// True from a user's request until nothing is left to move.
    pub is_requested: bool,
    /// Time of the last request; zero: never.
    pub requested_at: Timestamp,
    /// Services of the open request; empty: all.
    pub services: BTreeSet<ServiceId>,
    /// Last failed move of each service, which pauses its rebalancing.
    pub failures: BTreeMap<ServiceId, FailedMove>,
}

/// A move of a task that was given up, or whose new task ended early.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FailedMove {
    /// Time of the failure.
    pub at: Timestamp,
    /// The task and the reason, for users.
    pub text: String,
}
