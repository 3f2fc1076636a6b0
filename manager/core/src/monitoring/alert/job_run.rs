//! Rules about the runs of a job with a schedule.
//!
//! Reads:   a service, its runs and tasks.
//! Writes:  nothing.
//! Never:   warns of a run that a user has requested and seen fail.
//! Start:   [`conditions`].

use std::time::Duration;

use swarm_types::alert::AlertKind;
use swarm_types::job::run::{Run, RunResult, Runs};
use swarm_types::job::schedule::JobSchedule;
use swarm_types::service::Service;
use swarm_types::time::Timestamp;

use super::rule::Add;
use crate::store::View;

/// Number of due times in a row that are skipped before that is an alert.
const MOST_SKIPPED: u64 = 3;
/// Time that a task may take to start, however short the deadline is.
const STARTS_WITHIN: Duration = Duration::from_secs(120);

/// Adds the conditions that are met.
pub(in crate::monitoring) fn conditions(view: &View, service: &Service, now: Timestamp, add: Add<'_>) {
    let (Some(schedule), Some(runs)) = (service.spec.schedule.as_deref(), service.runs.as_deref()) else {
        return;
    };
    let zone = schedule.times.zone();
    let counts = |run: &&Run| match run.result {
        RunResult::Succeeded => true,
        RunResult::Failed | RunResult::TimedOut => !run.is_requested,
        RunResult::Running | RunResult::Replaced => false,
    };
    if let Some(run) = runs.all.iter().rfind(counts).filter(|run| run.result != RunResult::Succeeded) {
        add(
            AlertKind::RunFailed,
            Duration::ZERO,
            format!("its run of {} {}", zone.format(run.due), run.outcome()),
        );
    }
    if let Some(run) = runs.open().next().filter(|_| runs.skipped_in_a_row >= MOST_SKIPPED) {
        let text = format!(
            "{} runs were skipped: the run of {} has not finished",
            runs.skipped_in_a_row,
            zone.format(run.due)
        );
        add(AlertKind::RunsSkipped, Duration::ZERO, text);
    }
    if let Some(text) = late(view, service, (schedule, runs), now) {
        add(AlertKind::RunLate, Duration::ZERO, text);
    }
}

fn late(
    view: &View,
    service: &Service,
    (schedule, runs): (&JobSchedule, &Runs),
    now: Timestamp,
) -> Option<String> {
    let (times, zone) = (&schedule.times, schedule.times.zone());
    if runs.is_last_missed {
        return Some(format!(
            "its run of {} was missed: the cluster had no leader at the time",
            zone.format(runs.decided_until)
        ));
    }
    for run in
        runs.open().filter(|run| now.since(run.started_at) > schedule.deadline_of(run.due).max(STARTS_WITHIN))
    {
        let tasks = || view.tasks_of_service(&service.id).filter(|task| task.run == run.due);
        if tasks().all(|task| task.is_live() && task.status.running_since.is_zero()) {
            let why =
                tasks().find(|task| !task.status.err.is_empty()).map(|task| format!(": {}", task.status.err));
            return Some(format!(
                "its run of {} has not started{}",
                zone.format(run.due),
                why.unwrap_or_default()
            ));
        }
    }
    let last = runs.all.iter().map(|run| run.ended_at).fold(runs.since, Timestamp::max);
    let second = times.next(times.next(last)).plus(schedule.delay(&service.id)).plus(STARTS_WITHIN);
    (runs.open().next().is_none() && second < now)
        .then(|| format!("it has not run since {}", zone.format(last)))
}
