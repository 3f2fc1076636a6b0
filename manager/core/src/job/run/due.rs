//! Due: which due time of a schedule gets a run.
//!
//! Reads:   a service, its runs and tasks.
//! Writes:  the given runs.
//! Never:   makes up for more than the newest due time.
//! Start:   [`decide`], [`begin`].

use swarm_types::job::cronjob_label;
use swarm_types::job::run::{Run, Runs};
use swarm_types::job::schedule::Overlap;
use swarm_types::service::{Mode, Service};
use swarm_types::time::Timestamp;

use crate::job::task::may_run;
use crate::store::View;

/// Most missed times that are counted after one outage, so that a long one costs no more than a short one.
const MOST_COUNTED: usize = 1000;
/// Most runs beside each other. Those that hang or find no node would let the service grow without end.
const MOST_OPEN: usize = 100;

/// Begins, skips or gives up the newest due time, and returns the time at which the next one is to start.
pub(super) fn decide(view: &View, service: &Service, runs: &mut Runs, now: Timestamp) -> Option<Timestamp> {
    let Some(schedule) = service.spec.schedule.as_deref() else {
        runs.times.clear();
        return None;
    };
    let (times, delay) = (&schedule.times, schedule.delay(&service.id));
    runs.spec_version = service.spec_version;
    let text = times.to_string();
    if runs.times != text {
        (runs.times, runs.since) = (text, service.meta.updated_at);
        runs.decided_until = runs.decided_until.max(runs.since);
        (runs.skipped_in_a_row, runs.is_last_missed) = (0, false);
    }
    if let Some(due) = times.last(runs.decided_until, now.minus(delay)) {
        let all = std::iter::successors(Some(times.next(runs.decided_until)), |at| Some(times.next(*at)));
        runs.missed += all.take(MOST_COUNTED).take_while(|at| *at < due).count() as u64;
        runs.decided_until = due;
        if now.since(due.plus(delay)) > schedule.deadline_of(due) {
            (runs.missed, runs.is_last_missed) = (runs.missed + 1, true);
        } else if is_skipped(view, service, runs, schedule.overlap) {
            (runs.skipped, runs.skipped_in_a_row) = (runs.skipped + 1, runs.skipped_in_a_row + 1);
        } else {
            begin(service, runs, Run { due, started_at: now, ..Run::default() });
        }
    }
    Some(times.next(runs.decided_until).plus(delay)).filter(|at| *at < Timestamp::MAX)
}

/// True if a time of the schedule has come that [`decide`] has not seen yet.
pub(super) fn is_due(service: &Service, runs: &Runs, now: Timestamp) -> bool {
    let Some(schedule) = service.spec.schedule.as_deref() else { return false };
    let is_followed = runs.times == schedule.times.to_string();
    is_followed && schedule.times.last(runs.decided_until, now.minus(schedule.delay(&service.id))).is_some()
}

/// True if earlier runs prevent the next one.
fn is_skipped(view: &View, service: &Service, runs: &Runs, overlap: Overlap) -> bool {
    match overlap {
        Overlap::Skip => is_busy(view, service, runs),
        Overlap::Allow => runs.open().count() >= MOST_OPEN,
        Overlap::Replace => false,
    }
}

/// True if a run has not ended, or a task from before the schedule.
pub(crate) fn is_busy(view: &View, service: &Service, runs: &Runs) -> bool {
    runs.open().next().is_some() || view.tasks_of_service(&service.id).any(|task| may_run(view, task))
}

/// Adds a run, in the lowest slots that no other open run has.
pub(crate) fn begin(service: &Service, runs: &mut Runs, run: Run) {
    let tasks = match service.spec.mode {
        Mode::ReplicatedJob { completions, concurrent: _ } => completions,
        Mode::Replicated { .. } => cronjob_label::replicas(&service.spec),
        Mode::Global | Mode::GlobalJob => 0,
    };
    let mut slot_offset = 0;
    if service.spec.schedule.as_ref().is_some_and(|schedule| schedule.overlap == Overlap::Allow) {
        let mut taken: Vec<(u64, u64)> = runs.open().map(|run| (run.slot_offset, run.tasks)).collect();
        taken.sort_unstable();
        for (offset, count) in taken {
            if offset < slot_offset + tasks {
                slot_offset = slot_offset.max(offset + count);
            }
        }
    }
    runs.all.push(Run { slot_offset, tasks, ..run });
    (runs.skipped_in_a_row, runs.is_last_missed) = (0, false);
}
