//! JSON of the settings of a service that Docker does not have. They stand beside `Spec`, because Docker's API cannot
//! change them.

use serde_json::{Map, Value, json};
use swarm_types::service::ServiceSpec;
use swarm_types::time::zone::TimeZone;

use crate::inspect::nanos;

/// Adds `Schedule` and `PreDeploy`, if the spec has them.
pub(crate) fn add(out: &mut Map<String, Value>, spec: &ServiceSpec) {
    if let Some(schedule) = &spec.schedule {
        let value = json!({
            "Cron": schedule.times.clone().in_zone(TimeZone::default()).to_string(),
            "TimeZone": schedule.times.zone().name(),
            "Overlap": schedule.overlap.as_str(),
            "Deadline": nanos(schedule.deadline),
            "Jitter": nanos(schedule.jitter),
            "History": schedule.history,
            "Timeout": nanos(schedule.timeout),
            "FromLabels": schedule.is_from_labels,
        });
        out.insert("Schedule".into(), value);
    }
    if let Some(step) = &spec.pre_deploy {
        let value =
            json!({"Command": step.command, "Timeout": nanos(step.timeout), "OnRollback": step.on_rollback});
        out.insert("PreDeploy".into(), value);
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::job::schedule::JobSchedule;
    use swarm_types::service::Service;
    use swarm_types::service::pre_deploy::PreDeploy;
    use swarm_types::time::schedule::Schedule;

    use super::*;
    use crate::inspect;

    #[test]
    fn a_service_shows_its_schedule_and_its_step() {
        let mut service = Service::default();
        let plain = inspect::service(&service, &[]);
        assert_eq!((plain.get("Schedule"), plain.get("PreDeploy")), (None, None));
        let times = Schedule::parse("CRON_TZ=Europe/Berlin 30 2 * * mon-fri").unwrap();
        service.spec.schedule = Some(Box::new(JobSchedule::new(times)));
        service.spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()])));
        let shown = inspect::service(&service, &[]);
        let schedule = json!({
            "Cron": "30 2 * * mon-fri", "TimeZone": "Europe/Berlin", "Overlap": "skip", "Deadline": 0, "Jitter": 0,
            "History": 5, "Timeout": 0, "FromLabels": false,
        });
        assert_eq!(shown["Schedule"], schedule);
        let step = json!({"Command": ["migrate"], "Timeout": 300_000_000_000_u64, "OnRollback": []});
        assert_eq!(shown["PreDeploy"], step);
        assert_eq!(shown["Spec"], plain["Spec"]);
    }
}
