//! Flags for the schedule of a job, shared by `service create` and `service update`.

use std::time::Duration;

use swarm_ctl_base::output;
use swarm_types::job::schedule::{JobSchedule, Overlap};
use swarm_types::service::ServiceSpec;
use swarm_types::time::schedule::Schedule;
use swarm_types::time::zone::TimeZone;

use super::{decimal, duration};

/// Flags for the schedule of a job.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct ScheduleFlags {
    /// Run as a job on a cron schedule, such as "30 2 * * mon-fri" or @hourly; off: only on request
    #[arg(long, value_name = "SCHEDULE")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", value_parser = TimeZone::parse)]
    time_zone: Option<TimeZone>,
    /// Action when a run is due before the last one has ended: skip, allow or replace [default: skip]
    #[arg(long, value_name = "ACTION", value_parser = Overlap::parse)]
    schedule_overlap: Option<Overlap>,
    /// How late a run may start after an outage [default: half the time to the next run, at most 1h]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse_with_days)]
    schedule_deadline: Option<Duration>,
    /// Delay all runs by the same random offset, up to this duration [default: 0s]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse_with_days)]
    schedule_jitter: Option<Duration>,
    /// Number of finished runs whose logs are kept [default: 5]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    schedule_history: Option<u64>,
    /// Time after which a scheduled run is stopped (0: never)
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse_with_days)]
    timeout: Option<Duration>,
}

impl ScheduleFlags {
    /// True if the flags set the times of a schedule.
    pub(crate) fn has_times(&self) -> bool {
        self.schedule.as_ref().is_some_and(|text| !is_off(text))
    }

    fn has_settings(&self) -> bool {
        self.time_zone.is_some()
            || self.schedule_overlap.is_some()
            || self.schedule_deadline.is_some()
            || self.schedule_jitter.is_some()
            || self.schedule_history.is_some()
            || self.timeout.is_some()
    }

    /// Applies the given flags to `spec`.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        if self.schedule.is_none() && !self.has_settings() {
            return Ok(());
        }
        if !self.has_times() && spec.schedule.as_ref().is_some_and(|schedule| schedule.is_from_labels) {
            return Err(
                "the schedule comes from the `swarm.cronjob.*` labels: change them with --label-add".into()
            );
        }
        let before = spec.schedule.take().map(|schedule| *schedule);
        let schedule = match self.schedule.as_deref() {
            None => before,
            Some(text) if is_off(text) => None,
            Some(text) => {
                let zone = before.as_ref().map(|schedule| schedule.times.zone().clone()).unwrap_or_default();
                let times = Schedule::parse_as_cron(text, &zone)?;
                Some(match before {
                    Some(before) => JobSchedule { times, is_from_labels: false, ..before },
                    None => JobSchedule::new(times),
                })
            }
        };
        if schedule.is_none() && self.has_settings() {
            return Err("--time-zone, --timeout and --schedule-* need a schedule: add --schedule".into());
        }
        spec.schedule = schedule.map(|schedule| Box::new(self.with_settings(schedule)));
        let given = spec.schedule.as_ref().filter(|_| self.has_times());
        output::warnings(given.and_then(|schedule| schedule.times.warning()).as_slice());
        Ok(())
    }

    fn with_settings(&self, old: JobSchedule) -> JobSchedule {
        let zone = self.time_zone.clone().unwrap_or_else(|| old.times.zone().clone());
        JobSchedule {
            times: old.times.in_zone(zone),
            overlap: self.schedule_overlap.unwrap_or(old.overlap),
            deadline: self.schedule_deadline.unwrap_or(old.deadline),
            jitter: self.schedule_jitter.unwrap_or(old.jitter),
            history: self.schedule_history.unwrap_or(old.history),
            timeout: self.timeout.unwrap_or(old.timeout),
            is_from_labels: old.is_from_labels,
        }
    }
}

fn is_off(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("off")
}
