//! Job run: a run that a user requests.
//!
//! Reads:   the job, its tasks.
//! Writes:  `Service.runs`.
//! Never:   creates tasks, or changes the due times.
//! Start:   [`request`].

use std::time::Duration;

use swarm_types::id::ServiceId;
use swarm_types::job::run::Run;
use swarm_types::job::schedule::Overlap;
use swarm_types::service::Service;
use swarm_types::time::Timestamp;

use crate::control::Denied;
use crate::job::run::{begin, is_busy};
use crate::store::Draft;

/// Begins a run now, and returns the time that names it.
///
/// # Errors
/// Fails if there is no such job with a schedule, or an earlier run has not ended and the job skips runs then.
pub fn request(draft: &mut Draft, id: &ServiceId) -> Result<Timestamp, Denied> {
    let service = draft.service(id).cloned().ok_or_else(|| Denied::not_found("service", id))?;
    let name = &service.spec.annotations.name;
    if !service.is_scheduled() {
        return Err(Denied::Precondition(format!("service {name} has no schedule")));
    }
    let mut runs = service.runs.clone().unwrap_or_default();
    let skips = service.spec.schedule.as_ref().is_none_or(|schedule| schedule.overlap == Overlap::Skip);
    if skips && is_busy(draft, &service, &runs) {
        return Err(Denied::Precondition(format!(
            "run {name}: an earlier run has not finished: wait for it, or choose `--schedule-overlap allow` \
             or `replace`"
        )));
    }
    let mut due = draft.now();
    // Whole seconds are the names of due runs.
    while due.0.is_multiple_of(1000) || runs.get(due).is_some() {
        due = due.plus(Duration::from_millis(1));
    }
    begin(&service, &mut runs, Run { due, is_requested: true, started_at: draft.now(), ..Run::default() });
    draft.put_service(Service { runs: Some(runs), ..Service::clone(&service) });
    Ok(due)
}
