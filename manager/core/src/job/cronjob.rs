//! Cronjob: schedules from the labels of swarm-cronjob, which count only while that program does not run.
//!
//! Reads:   services, the versions of the managers.
//! Writes:  `ServiceSpec.schedule`, unless a user has set it.
//! Never:   acts without a command of a user, so an upgrade alone starts no run.
//! Start:   [`admit`], [`follow`].

use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::job::cronjob_label::{is_program, read, zone_of};
use swarm_types::job::schedule::JobSchedule;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::time::zone::TimeZone;

use crate::store::{Change, Draft, Object, View};

/// Returns the service that runs swarm-cronjob.
fn program(view: &View) -> Option<&Arc<Service>> {
    view.services().find(|service| is_program(&service.spec))
}

fn has_own_schedule(spec: &ServiceSpec) -> bool {
    spec.schedule.as_ref().is_some_and(|schedule| !schedule.is_from_labels)
}

fn of_labels(view: &View, spec: &ServiceSpec, zone: &TimeZone) -> Option<Box<JobSchedule>> {
    let schedule = read(spec, zone)?.ok()?;
    program(view).is_none().then(|| Box::new(schedule))
}

/// Reads the labels of a service that is created or updated. It keeps the zone that it has got from swarm-cronjob.
pub(crate) fn admit(view: &View, id: &ServiceId, spec: &mut ServiceSpec) {
    if has_own_schedule(spec) {
        return;
    }
    let stored = view.service(id).map(|service| &service.spec);
    let before =
        stored.and_then(|stored| stored.schedule.as_ref()).filter(|schedule| schedule.is_from_labels);
    // swarm-cronjob starts a run in this way, also from a container or an image with another name.
    let is_forced = stored.is_some_and(|stored| stored.task.force_update != spec.task.force_update);
    let zone = before.map(|schedule| schedule.times.zone().clone()).unwrap_or_default();
    spec.schedule = of_labels(view, spec, &zone).filter(|_| before.is_some() || !is_forced);
}

/// True if the draft writes or removes a service that runs swarm-cronjob, before or after the change.
fn changes_program(draft: &Draft) -> bool {
    let was = |old: &Option<Object>| matches!(old, Some(Object::Service(old)) if is_program(&old.spec));
    let is = |change: &Change| matches!(change, Change::PutService(new, _) if is_program(&new.spec));
    draft.before().iter().any(was) || draft.changes().iter().any(is)
}

/// Takes over all labelled services if the draft removes swarm-cronjob or scales it to 0, and returns them if it starts it.
pub(crate) fn follow(draft: &mut Draft) {
    // Most commands end here, so that their time does not grow with the number of services.
    if !changes_program(draft) {
        return;
    }
    let before = program(draft.base()).map(|service| zone_of(&service.spec));
    let has_switched = before.is_some() != program(draft).is_some();
    // Otherwise only the services of this draft: they were admitted before it had come to its last state.
    let changed = draft.services_changed_since(0);
    let is_due =
        |one: &&Arc<Service>| !has_own_schedule(&one.spec) && (has_switched || changed.contains(&one.id));
    let zone = before.unwrap_or_default();
    let services: Vec<Arc<Service>> = draft.services().filter(is_due).cloned().collect();
    for service in services {
        let schedule = of_labels(draft, &service.spec, &zone);
        if schedule != service.spec.schedule {
            let mut service = Arc::unwrap_or_clone(service);
            service.spec.schedule = schedule;
            draft.put_service(service);
        }
    }
}

/// Returns a warning if the labels of a service are invalid.
pub(crate) fn warning(spec: &ServiceSpec) -> Option<String> {
    let why = read(spec, &TimeZone::default())?.err()?;
    (!has_own_schedule(spec)).then(|| format!("the labels of swarm-cronjob have no effect: {why}"))
}

#[cfg(test)]
mod tests {
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;

    #[test]
    fn only_changes_of_swarm_cronjob_cause_a_search_of_all_services() {
        let service = |name: &str, image: &str, replicas: u64| Service {
            id: ServiceId::new(name),
            spec: testing::service(name).image(image).replicas(replicas).build(),
            ..Service::default()
        };
        let cron = |replicas: u64| service("cron", "crazymax/swarm-cronjob:1.14", replicas);
        let mut first = Draft::new(View::default(), Timestamp(1));
        first.put_service(cron(1));
        assert!(changes_program(&first));
        let is_searched = |change: &dyn Fn(&mut Draft) -> bool| {
            let mut draft = Draft::new(View::clone(&first), Timestamp(2));
            assert!(change(&mut draft));
            changes_program(&draft)
        };
        assert!(!is_searched(&|draft| draft.put_service(service("web", "web:1", 1))));
        assert!(is_searched(&|draft| draft.put_service(cron(0))));
        assert!(is_searched(&|draft| draft.delete_service(&ServiceId::new("cron"))));
    }
}
