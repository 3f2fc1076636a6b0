//! The schedule of a job in words.

use swarm_types::job::schedule::JobSchedule;
use swarm_types::service::Service;
use swarm_types::time::Timestamp;

/// Returns the start of the next run, in the zone of the schedule.
pub fn next_run(service: &Service, schedule: &JobSchedule, now: Timestamp) -> String {
    let delay = schedule.delay(&service.id);
    let runs = service.runs.as_ref().map_or(Timestamp::ZERO, |runs| runs.decided_until);
    match schedule.times.next(now.minus(delay).max(runs)).plus(delay) {
        Timestamp::MAX => "never".to_owned(),
        next => schedule.times.zone().format(next),
    }
}

/// Returns when a job runs: `runs at 02:30 (UTC), next 2026-12-28 02:30:00 UTC`.
pub fn in_words(service: &Service, now: Timestamp) -> String {
    match &service.spec.schedule {
        Some(schedule) => {
            format!("runs {}, next {}", schedule.times.in_words(), next_run(service, schedule, now))
        }
        None => "runs on request, and after its next change".to_owned(),
    }
}
