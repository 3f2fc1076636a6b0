//! Labels of swarm-cronjob, a program that runs as a service and starts other services by the clock.

use crate::defaults::MAX_REPLICAS;
use crate::image::name::ImageName;
use crate::job::schedule::{JobSchedule, Overlap};
use crate::service::{Mode, ServiceSpec};
use crate::time::schedule::Schedule;
use crate::time::zone::TimeZone;

const ENABLE: &str = "swarm.cronjob.enable";
const SCHEDULE: &str = "swarm.cronjob.schedule";
const SKIP_RUNNING: &str = "swarm.cronjob.skip-running";
const REPLICAS: &str = "swarm.cronjob.replicas";

/// True if the service runs swarm-cronjob itself, which is recognized by the name of its image.
pub fn is_program(spec: &ServiceSpec) -> bool {
    has_image(spec) && spec.mode != (Mode::Replicated { replicas: 0 })
}

/// True if the service has the image of swarm-cronjob, also without replicas.
pub fn has_image(spec: &ServiceSpec) -> bool {
    ImageName::split(&spec.task.container.image).base_name() == "swarm-cronjob"
}

/// Returns the zone in which this service of swarm-cronjob reads schedules.
pub fn zone_of(program: &ServiceSpec) -> TimeZone {
    let name = program.task.container.env.iter().rev().find_map(|variable| variable.strip_prefix("TZ="));
    name.and_then(|name| TimeZone::parse(name).ok()).unwrap_or_default()
}

/// Returns the schedule in the labels of a service; none unless they enable it. The error is a message for the user.
pub fn read(spec: &ServiceSpec, zone: &TimeZone) -> Option<Result<JobSchedule, String>> {
    is_set(spec, ENABLE).then(|| {
        let text = spec
            .annotations
            .labels
            .get(SCHEDULE)
            .ok_or_else(|| format!("the label {SCHEDULE} is missing"))?;
        let times = Schedule::parse_as_cron(text, zone).map_err(|why| format!("label {SCHEDULE}: {why}"))?;
        // swarm-cronjob updates the service, which stops the task that runs.
        let overlap = if is_set(spec, SKIP_RUNNING) { Overlap::Skip } else { Overlap::Replace };
        Ok(JobSchedule { overlap, is_from_labels: true, ..JobSchedule::new(times) })
    })
}

/// Returns the number of tasks in a run of a replicated service. As in swarm-cronjob, it is 1 if the label is invalid.
pub fn replicas(spec: &ServiceSpec) -> u64 {
    let count = spec.annotations.labels.get(REPLICAS).and_then(|text| text.parse::<u64>().ok());
    count.filter(|count| (1..=MAX_REPLICAS).contains(count)).unwrap_or(1)
}

/// True if the label has a value that Go's `ParseBool` reads as true.
fn is_set(spec: &ServiceSpec, label: &str) -> bool {
    let value = spec.annotations.labels.get(label).map(String::as_str);
    matches!(value, Some("1" | "t" | "T" | "true" | "TRUE" | "True"))
}
