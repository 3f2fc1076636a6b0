//! Release: records whether the template of a service is held and whether it has worked.
//!
//! Reads:   a service, its tasks, the services that it depends on.
//! Writes:  Service.release, Service.is_unproven, the numbers of releases.
//! Never:   takes a record back because tasks have crashed or were scaled away.
//! Start:   [`settle`], [`number`].
//!
//! A new release is held until its dependencies are ready, and unproven until it has passed the monitoring period. Commands
//! begin both states, and the update loop ends them. `record.rs` stores each release with its phase.

pub(crate) mod record;

use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::release::ReleaseFlags;
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;

use super::dependency;
use super::template::has_started;
use crate::control_loop::Wake;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::versions;
use crate::slot::proof::{self, Monitor};
use crate::slot::state::{self as slot, Slot};
use crate::store::{Draft, View};
use crate::task::dirty::is_dirty;

/// Numbers the templates of a changed service. One that the service or one of its tasks has had keeps its number, so that a
/// return to it replaces no task that still has it.
pub(crate) fn number(draft: &mut Draft, id: &ServiceId) {
    let Some(new) = draft.service(id) else { return };
    let old = draft.base().service(id);
    let stored = |template: &Arc<TaskSpec>| {
        let old = old?;
        let is_previous = old.previous_spec.as_ref().is_some_and(|spec| spec.task == *template);
        (old.spec.task == *template)
            .then_some(old.release_number)
            .or(is_previous.then_some(old.previous_release_number))
    };
    let of_tasks = || {
        let (old, mut tasks) = (old?, draft.tasks_of_service(id));
        let is_earlier = |task: &Task| {
            ![0, old.release_number, old.previous_release_number].contains(&task.release_number)
        };
        Some(tasks.find(|task| is_earlier(task) && task.spec == new.spec.task)?.release_number)
    };
    let release_number = stored(&new.spec.task).or_else(of_tasks).unwrap_or(new.spec_version);
    let previous_release_number = new.previous_spec.as_ref().and_then(|spec| stored(&spec.task)).unwrap_or(0);
    if (release_number, previous_release_number) != (new.release_number, new.previous_release_number) {
        draft.put_service(Service { release_number, previous_release_number, ..Service::clone(new) });
    }
}

/// Lets the template wait for the versions that the dependencies of the service have at this time.
pub(crate) fn hold_from(service: &mut Service, since: Timestamp) {
    let since = if service.spec.depends_on.is_empty() { Timestamp::ZERO } else { since };
    service.release.get_or_insert_default().held_since = since;
}

/// Records that a release may start, or has worked. Returns none if both are so, or else when to check without an event.
pub(super) fn settle(plan: &mut Plan, id: &ServiceId, now: Timestamp) -> Option<Wake> {
    let is_open = |service: &Service| service.is_unproven || service.release != Some(ReleaseFlags::default());
    let stored = plan.service(id).filter(|service| is_open(service) && !service.is_unreleased())?.clone();
    let mut service = Service::clone(&stored);
    adopt(plan, &mut service);
    if service.held_since().is_some()
        && (dependency::not_ready(plan, &service).is_none() || is_rolled_out(plan, &service))
    {
        hold_from(&mut service, Timestamp::ZERO);
        // Tasks that failed while a dependency was down do not count against the update.
        if let Some(status) =
            service.update_status.as_mut().filter(|status| status.state == UpdateState::Updating)
            && stored.release.is_some()
        {
            status.started_at = now;
        }
    }
    service.is_unproven = service.is_unproven && !proof::works(plan, &service, now);
    if !service.is_unproven && service.held_since().is_none() {
        service.release = Some(ReleaseFlags::default());
    }
    let monitor = Monitor::of(plan, &service);
    let monitored =
        plan.tasks_of_service(id).filter(|task| task.is_live()).filter_map(|task| monitor.ends_at(task));
    let wake =
        is_open(&service).then(|| monitored.filter(|at| *at > now).min().map_or(Wake::Never, Wake::At));
    // An upgrade does not rewrite the services that are at rest.
    let flags = |service: &Service| (service.is_unproven, service.release.unwrap_or_default());
    if flags(&service) != flags(&stored) {
        record::put(plan, service, Reason::ReleaseRecorded);
    }
    wake
}

/// True if the template has run, and no slot has another: nothing is left to hold.
fn is_rolled_out(view: &View, service: &Service) -> bool {
    let is_current =
        |slot: Slot| slot.wanted().chain(slot.spent()).all(|task| !is_dirty(view, task, service));
    has_started(view, service, service.template()) && slot::of_service(view, &service.id).all(is_current)
}

/// Derives the records of a service that an older manager has written from its status and its tasks.
pub(super) fn adopt(view: &View, service: &mut Service) {
    if service.release.is_some() {
        return;
    }
    let state = service.update_status.as_ref().map(|status| status.state);
    let tasks = || view.tasks_of_service(&service.id);
    let is_unfinished = service.is_paused() || state == Some(UpdateState::Updating);
    let previous = service.rollback_spec().map(|spec| &spec.task).filter(|task| **task != service.spec.task);
    let is_unproven = service.is_unproven || is_unfinished && previous.is_some();
    let old = tasks().find(|task| is_unproven && previous == Some(&task.spec));
    let fallback_version = old.map_or(0, |task| task.spec_version);
    let is_first_start = tasks().next().is_some() && tasks().all(|task| task.status.running_since.is_zero());
    let may_wait = state == Some(UpdateState::Updating) || state.is_none() && (is_unproven || is_first_start);
    let since = versions::first_at(service, |task| task.is_same_release(&service.spec.task));
    (service.is_unproven, service.release) =
        (is_unproven, Some(ReleaseFlags { fallback_version, ..ReleaseFlags::default() }));
    if may_wait {
        hold_from(service, since);
    }
}

#[cfg(test)]
pub(crate) mod tests;
