//! [`JobSchedule`]: the times at which a job runs, and the rules for runs that are late, overlap or hang.

use std::time::Duration;

use crate::hash::fnv;
use crate::id::ServiceId;
use crate::service::{Mode, ServiceSpec};
use crate::time::Timestamp;
use crate::time::schedule::Schedule;

/// Number of ended runs that stay, unless the user chooses another.
const HISTORY: u64 = 5;
/// Most ended runs that stay: they are written with each change of the service.
const MOST_HISTORY: u64 = 100;
/// Longest deadline, unless the user chooses another.
const LONGEST_DEADLINE: Duration = Duration::from_secs(3600);

/// Schedule of a job, as the user specifies it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobSchedule {
    /// Due times.
    pub times: Schedule,
    /// Treatment of a due time while an earlier run has not ended.
    pub overlap: Overlap,
    /// Time by which a run may start late; zero: half the time to the next one, at most an hour.
    pub deadline: Duration,
    /// Upper limit of the [delay](JobSchedule::delay).
    pub jitter: Duration,
    /// Number of ended runs whose tasks and logs stay.
    pub history: u64,
    /// Time after which a run is stopped; zero: never.
    pub timeout: Duration,
    /// True if managers have read it from the labels of swarm-cronjob.
    pub is_from_labels: bool,
}

/// Treatment of a due time while an earlier run has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Overlap {
    /// There is no run for this time.
    #[default]
    Skip,
    /// Both run.
    Allow,
    /// The earlier run is stopped, then the new one starts.
    Replace,
}

impl Overlap {
    /// Returns the value of `--schedule-overlap`.
    pub fn as_str(self) -> &'static str {
        match self {
            Overlap::Skip => "skip",
            Overlap::Allow => "allow",
            Overlap::Replace => "replace",
        }
    }

    /// Parses the value of `--schedule-overlap`.
    ///
    /// # Errors
    /// It is another word. The error is a message for the user.
    pub fn parse(text: &str) -> Result<Overlap, String> {
        let all = [Overlap::Skip, Overlap::Allow, Overlap::Replace];
        all.into_iter()
            .find(|one| one.as_str() == text)
            .ok_or_else(|| "expected skip, allow or replace".to_owned())
    }
}

impl JobSchedule {
    /// Returns a schedule with the default settings.
    pub fn new(times: Schedule) -> JobSchedule {
        JobSchedule {
            times,
            overlap: Overlap::default(),
            deadline: Duration::ZERO,
            jitter: Duration::ZERO,
            history: HISTORY,
            timeout: Duration::ZERO,
            is_from_labels: false,
        }
    }

    /// Returns the time by which the run for `due` may start late.
    pub fn deadline_of(&self, due: Timestamp) -> Duration {
        match self.deadline.is_zero() {
            true => (self.times.next(due).since(due) / 2).min(LONGEST_DEADLINE),
            false => self.deadline,
        }
    }

    /// Returns the time between a due time and the start of its run. It is the same for all runs of a service, so they keep
    /// their distance and every leader computes it alike.
    pub fn delay(&self, service: &ServiceId) -> Duration {
        let jitter_ms = u64::try_from(self.jitter.as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(fnv(service.as_str().as_bytes()).checked_rem(jitter_ms).unwrap_or(0))
    }
}

/// Checks the schedule of a service. The error is a message for the user.
pub(crate) fn check(spec: &ServiceSpec) -> Result<(), String> {
    // Managers read the labels again.
    let Some(schedule) = spec.schedule.as_ref().filter(|schedule| !schedule.is_from_labels) else {
        return Ok(());
    };
    if !spec.mode.is_job() {
        return Err(
            "only jobs can have a schedule: create the service with the mode replicated-job or global-job"
                .into(),
        );
    }
    if spec.mode == Mode::GlobalJob && schedule.overlap == Overlap::Allow {
        return Err(
            "a global job has one task on each node, so its runs cannot overlap: use skip or replace".into(),
        );
    }
    match (1..=MOST_HISTORY).contains(&schedule.history) {
        true => Ok(()),
        false => Err(format!("the history must have 1 to {MOST_HISTORY} runs")),
    }
}
