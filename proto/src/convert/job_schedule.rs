//! Schedules of jobs, and their runs.

use std::time::Duration;

use swarm_types::job::run::{Run, RunResult, Runs};
use swarm_types::job::schedule::{JobSchedule, Overlap};
use swarm_types::time::Timestamp;
use swarm_types::time::schedule::Schedule;

use super::{Malformed, ms};
use crate::v1;
use v1::{job_run::State as WireResult, job_schedule::Overlap as WireOverlap};

impl From<&JobSchedule> for v1::JobSchedule {
    fn from(s: &JobSchedule) -> Self {
        let overlap = match s.overlap {
            Overlap::Skip => WireOverlap::Skip,
            Overlap::Allow => WireOverlap::Allow,
            Overlap::Replace => WireOverlap::Replace,
        };
        v1::JobSchedule {
            times: s.times.to_string(),
            overlap: overlap.into(),
            deadline_ms: ms(s.deadline),
            jitter_ms: ms(s.jitter),
            history: s.history,
            timeout_ms: ms(s.timeout),
            from_labels: s.is_from_labels,
        }
    }
}

impl TryFrom<v1::JobSchedule> for JobSchedule {
    type Error = Malformed;
    fn try_from(s: v1::JobSchedule) -> Result<Self, Malformed> {
        Ok(JobSchedule {
            times: Schedule::parse(&s.times).map_err(|e| Malformed::new("schedule.times", e))?,
            overlap: match WireOverlap::try_from(s.overlap)
                .map_err(|e| Malformed::new("schedule.overlap", e))?
            {
                WireOverlap::Skip => Overlap::Skip,
                WireOverlap::Allow => Overlap::Allow,
                WireOverlap::Replace => Overlap::Replace,
            },
            deadline: Duration::from_millis(s.deadline_ms),
            jitter: Duration::from_millis(s.jitter_ms),
            history: s.history,
            timeout: Duration::from_millis(s.timeout_ms),
            is_from_labels: s.from_labels,
        })
    }
}

impl From<&Runs> for v1::JobRuns {
    fn from(r: &Runs) -> Self {
        v1::JobRuns {
            times: r.times.clone(),
            since_ms: r.since.0,
            decided_until_ms: r.decided_until.0,
            spec_version: r.spec_version,
            missed: r.missed,
            skipped: r.skipped,
            skipped_in_a_row: r.skipped_in_a_row,
            is_last_missed: r.is_last_missed,
            all: r.all.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::JobRuns> for Runs {
    type Error = Malformed;
    fn try_from(r: v1::JobRuns) -> Result<Self, Malformed> {
        Ok(Runs {
            times: r.times,
            since: Timestamp(r.since_ms),
            decided_until: Timestamp(r.decided_until_ms),
            spec_version: r.spec_version,
            missed: r.missed,
            skipped: r.skipped,
            skipped_in_a_row: r.skipped_in_a_row,
            is_last_missed: r.is_last_missed,
            all: r.all.into_iter().map(Run::try_from).collect::<Result<_, _>>()?,
        })
    }
}

impl From<&Run> for v1::JobRun {
    fn from(r: &Run) -> Self {
        let result = match r.result {
            RunResult::Running => WireResult::Running,
            RunResult::Succeeded => WireResult::Succeeded,
            RunResult::Failed => WireResult::Failed,
            RunResult::TimedOut => WireResult::TimedOut,
            RunResult::Replaced => WireResult::Replaced,
        };
        v1::JobRun {
            due_ms: r.due.0,
            is_requested: r.is_requested,
            started_at_ms: r.started_at.0,
            ended_at_ms: r.ended_at.0,
            slot_offset: r.slot_offset,
            tasks: r.tasks,
            begun: r.begun,
            result: result.into(),
            exit_code: r.exit_code,
            message: r.message.clone(),
        }
    }
}

impl TryFrom<v1::JobRun> for Run {
    type Error = Malformed;
    fn try_from(r: v1::JobRun) -> Result<Self, Malformed> {
        Ok(Run {
            due: Timestamp(r.due_ms),
            is_requested: r.is_requested,
            started_at: Timestamp(r.started_at_ms),
            ended_at: Timestamp(r.ended_at_ms),
            slot_offset: r.slot_offset,
            tasks: r.tasks,
            begun: r.begun,
            result: match WireResult::try_from(r.result).map_err(|e| Malformed::new("runs.result", e))? {
                WireResult::Running => RunResult::Running,
                WireResult::Succeeded => RunResult::Succeeded,
                WireResult::Failed => RunResult::Failed,
                WireResult::TimedOut => RunResult::TimedOut,
                WireResult::Replaced => RunResult::Replaced,
            },
            exit_code: r.exit_code,
            message: r.message,
        })
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::service::Service;

    use super::*;

    #[test]
    fn a_job_keeps_its_schedule_and_its_runs() {
        let [deadline, jitter, timeout] = [1, 2, 3].map(Duration::from_secs);
        let times = Schedule::parse("CRON_TZ=America/Nuuk 30 2 * * friL").unwrap();
        let overlap = Overlap::Replace;
        let schedule =
            JobSchedule { times, overlap, deadline, jitter, history: 4, timeout, is_from_labels: true };
        let run = Run {
            due: Timestamp(1),
            is_requested: true,
            started_at: Timestamp(2),
            ended_at: Timestamp(3),
            slot_offset: 4,
            tasks: 5,
            begun: 6,
            result: RunResult::TimedOut,
            exit_code: 7,
            message: "stopped".into(),
        };
        let runs = Runs {
            times: "hourly".into(),
            since: Timestamp(1),
            decided_until: Timestamp(2),
            spec_version: 3,
            missed: 4,
            skipped: 5,
            skipped_in_a_row: 6,
            is_last_missed: true,
            all: vec![run],
        };
        let mut service = Service { runs: Some(Box::new(runs)), ..Service::default() };
        service.spec.schedule = Some(Box::new(schedule));
        let read = Service::try_from(v1::Service::from(&service)).unwrap();
        assert_eq!((read.spec.schedule, read.runs), (service.spec.schedule, service.runs));
    }
}
