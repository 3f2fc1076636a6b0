//! Schedule of a job: `x-schedule: "30 2 * * *"`, or a mapping with `cron` and the other settings.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::job::schedule::{JobSchedule, Overlap};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::RestartCondition;
use swarm_types::text::duration::{self, Units};
use swarm_types::time::schedule::Schedule;
use swarm_types::time::zone::TimeZone;

use crate::extension::Extension;
use crate::model::Service;
use crate::node::Node;
use crate::value::Context;

const KEY: &str = Extension::Schedule.name();
const KEYS: [&str; 7] = ["cron", "time_zone", "overlap", "deadline", "jitter", "history", "timeout"];

/// Adds the schedule to the spec, and makes the service a job.
pub(super) fn add(service: &Service, spec: &mut ServiceSpec, context: &mut Context<'_>) {
    let Some(node) = service.extensions.node(Extension::Schedule) else { return };
    match read(node) {
        Ok(schedule) => {
            if let Some(warning) = schedule.times.warning() {
                context.warning(service.at, format!("{KEY}: {warning}"));
            }
            spec.schedule = Some(Box::new(schedule));
        }
        Err(why) => return context.error(service.at, format!("{KEY}: {why}")),
    }
    spec.mode = match spec.mode {
        Mode::Replicated { replicas } => Mode::ReplicatedJob { completions: replicas, concurrent: replicas },
        Mode::Global => Mode::GlobalJob,
        job @ (Mode::ReplicatedJob { .. } | Mode::GlobalJob) => job,
    };
    if matches!(spec.mode, Mode::ReplicatedJob { completions: 0, .. }) {
        context.warning(
            service.at,
            format!("{KEY}: with `replicas: 0` its runs have no task: remove `replicas`"),
        );
    }
    spec.rollback = None;
    // A run that is retried without end would make all later ones skip.
    if service.deploy.as_ref().is_none_or(|deploy| deploy.restart_policy.is_none()) {
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::None;
    }
}

fn read(node: &Node) -> Result<JobSchedule, String> {
    let times = |text: &str| Schedule::parse_as_cron(text, &TimeZone::default());
    if let Some(text) = node.as_text() {
        return times(text).map(JobSchedule::new);
    }
    let entries = node.as_map().ok_or("expected a schedule, or a mapping")?;
    if let Some(odd) = entries.keys().find(|key| !KEYS.contains(&key.as_str())) {
        return Err(format!("unknown key `{odd}`: valid keys are {}", KEYS.join(", ")));
    }
    let mut times = value(node, "cron", times)?.ok_or("`cron` is missing")?;
    if let Some(zone) = value(node, "time_zone", TimeZone::parse)? {
        times = times.in_zone(zone);
    }
    let count = |text: &str| text.parse::<u64>().map_err(|_| "expected a number".to_owned());
    let default = JobSchedule::new(times);
    Ok(JobSchedule {
        overlap: value(node, "overlap", Overlap::parse)?.unwrap_or_default(),
        deadline: value(node, "deadline", time)?.unwrap_or_default(),
        jitter: value(node, "jitter", time)?.unwrap_or_default(),
        history: value(node, "history", count)?.unwrap_or(default.history),
        timeout: value(node, "timeout", time)?.unwrap_or_default(),
        ..default
    })
}

fn value<T>(node: &Node, key: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    let Some(value) = node.get(key) else { return Ok(None) };
    let text = value.as_text().ok_or_else(|| format!("{key}: expected a string"))?;
    parse(text).map(Some).map_err(|why| format!("{key}: {why}"))
}

fn time(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text, Units::Compose).map(duration::whole_millis);
    time.map_err(|_| "expected a duration such as 1h30m".to_owned())
}
