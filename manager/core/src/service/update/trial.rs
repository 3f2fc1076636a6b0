//! Trial: the first batch of an update must prove the new template before the update goes further.
//!
//! Reads:   a service, its tasks, nodes.
//! Writes:  nothing.
//! Never:   decides whether there is a trial: [`is_open`] does.
//! Start:   [`Batch::add`].
//!
//! The batch consists of the slots that have a task with the new template. It passes when each of them has run for the
//! monitoring period after its health was confirmed, or has finished. The update loop then stores [`Trial::Passed`].

use swarm_types::service::release::TrialPhase;
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::Progress;
use super::standing::Reading;
use crate::node::absence::is_away;
use crate::slot::state::Slot;
use crate::slot::state::runs;
use crate::slot::trial::{is_open, may_stay, proof};
use crate::store::View;
use crate::task::dirty::is_dirty;
use crate::task::rules::waits_for_period;

/// Returns the phase of the trial, if one is open.
pub fn phase(view: &View, service: &Service, now: Timestamp) -> Option<TrialPhase> {
    let status = service.update_status.as_ref().filter(|status| status.state == UpdateState::Updating)?;
    if !is_open(view, service) {
        return None;
    }
    Progress::read(view, service, status.started_at, now).batch.phase.or(Some(TrialPhase::Starting))
}

/// The slots of an open trial.
#[derive(Debug, Default)]
pub(super) struct Batch {
    has_passed_slot: bool,
    /// True if a slot has no result yet.
    has_open_slot: bool,
    /// The longest wait of a running task without a result.
    pub(super) phase: Option<TrialPhase>,
    /// The next end of a monitoring period.
    pub(super) next: Option<Timestamp>,
}

impl Batch {
    /// Adds a slot. True if it belongs to the batch.
    pub(super) fn add(&mut self, reading: &Reading<'_>, slot: &Slot) -> bool {
        let &Reading { view, service, monitor, started, now } = reading;
        let current = || slot.tasks.iter().filter(|task| !is_dirty(view, task, service));
        let passed_at = |task: &Task| proof(view, task, monitor, now);
        if current().filter_map(|task| passed_at(task)).any(|at| at >= started) {
            self.has_passed_slot = true;
            return true;
        }
        let Some(new) = current().rfind(|task| task.is_wanted()) else { return false };
        let keeps_old = slot.wanted().any(|old| is_dirty(view, old, service) && may_stay(view, old, new));
        // The update tolerates this failure, or it is about to end.
        let has_failed = reading.failures(slot).next().is_some();
        let lacks_place = new.status.wait().is_some();
        // A repeated deploy needs a new result.
        let has_passed_before = passed_at(new).is_some();
        let is_absent =
            lacks_place || waits_for_period(new) || !keeps_old && (has_failed || is_away(view, new));
        if has_passed_before || is_absent {
            return false;
        }
        self.has_open_slot = true;
        if runs(new) {
            let phase =
                if new.status.is_provisional() { TrialPhase::Confirming } else { TrialPhase::Monitoring };
            self.phase = self.phase.max(Some(phase));
            self.next = self.next.into_iter().chain(monitor.ends_at(new).filter(|at| *at > now)).min();
        }
        true
    }

    /// True if the trial is over.
    pub(super) fn has_passed(&self) -> bool {
        self.has_passed_slot && !self.has_open_slot
    }
}
