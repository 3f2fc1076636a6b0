//! Cause: why a slot should change.
//!
//! Reads:   nothing.
//! Writes:  nothing.
//! Never:   is stored: its source derives it again in each pass.
//! Start:   [`Cause`].

use swarm_types::id::TaskId;
use swarm_types::task::Attempt;
use swarm_types::time::Timestamp;

use crate::reason::Reason;
use crate::task::rules::Unfit;

/// Why a slot should change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Nothing outside the slot: only restarts and starts may be due.
    None,
    /// The service needs this slot.
    Added,
    /// The slot is no longer needed.
    Removed(Reason),
    /// The node of its running task is down. The task may still serve there, and cannot be stopped.
    Lost,
    /// Its task must leave a node that is reachable, and may wait for a successor.
    Drained(Unfit),
    /// This task must stop now.
    Evicted(TaskId, Unfit),
    /// The update has reached the slot. `retry`: the start and the counter of a successor after an earlier one has failed.
    Outdated { urgency: Urgency, retry: Option<(Timestamp, Attempt)> },
    /// The update lets its new task take over when that can.
    Updating,
    /// The replica should move to a better node.
    Rebalance,
    /// The update or the rebalancer gives up the successor.
    Withdrawn(Reason),
    /// The successor can only get the address of the old task.
    AddressNeeded,
}

/// What an update risks in an outdated slot. It takes the slots in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// The slot serves no clients, so it is updated regardless of the parallelism.
    Idle,
    /// The slot is about to serve again with a template that works, as after a reboot.
    Recovering,
    /// The slot serves, or has ended without a fault.
    Serving,
}
