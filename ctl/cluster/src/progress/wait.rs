//! The change of a service that a command waits for.

use std::time::Duration;

use swarm_types::service::releases::ReleaseId;
use swarm_types::service::{Service, UpdateStatus};
use swarm_types::time::Timestamp;

/// The change to wait for.
#[derive(Debug, Clone, Default)]
pub struct Wait {
    /// Release that the command has begun or repeated; none: it follows the service, whatever changes that.
    pub release: Option<ReleaseId>,
    /// True if the command has created the service.
    pub is_new: bool,
    /// Least time for which the tasks of a new service may keep ending, once the other services have settled.
    pub patience: Duration,
    /// True if the change belongs to a deploy, which advises `stack rollback` if it fails.
    pub is_undone_with_stack: bool,
    /// True if the command has started a rollback.
    pub rollback: bool,
    /// Status of the previous update, which must not be mistaken for this one's.
    pub before: Option<UpdateStatus>,
    /// Time, by this machine's clock, at which the command found that the service needs no change; none if it changes
    /// the service.
    pub unchanged_at: Option<Timestamp>,
}

impl Wait {
    /// Returns the wait for a service that the command has created.
    pub fn created() -> Wait {
        Wait { release: Some(ReleaseId::FIRST), is_new: true, ..Wait::default() }
    }

    /// Returns the wait for a service that the command leaves as it is. Only its tasks count, unless some are missing
    /// because its last update is paused.
    pub(crate) fn unchanged(service: &Service, now: Timestamp) -> Wait {
        let before = service.update_status().filter(|_| !service.is_paused());
        Wait { release: service.releases.in_progress(), before, unchanged_at: Some(now), ..Wait::default() }
    }
}
