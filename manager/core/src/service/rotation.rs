//! Rotation: another version of a secret or config replaces the tasks that run, and repeats no finished work.
//!
//! Reads:   services before and after a command, their tasks.
//! Writes:  Service.spec, Service.releases; Task.spec_version of finished slots.
//! Never:   creates or stops tasks; changes the template of a task.
//! Start:   [`follow`], [`keep_finished`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::data::{DataKind, DataObject, DataReference};
use swarm_types::id::ServiceId;
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::{Task, TaskSpec};

use super::change::replace_spec;
use super::{gate, release};
use crate::slot::state::{self as slot, Slot};
use crate::store::{Draft, Key, View};
use crate::task::dirty::is_current;
use crate::task::rules::has_succeeded;

/// Reason why the template of a service has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trigger {
    /// A secret or config that it follows was updated.
    Data,
    /// The service itself was deployed or rolled back. That repeats failed work, and a config is part of the release.
    Deploy,
}

fn is_behind(data: &DataReference, newest: &DataObject) -> bool {
    data.kind == newest.kind
        && !data.is_pinned
        && data.id != newest.id
        && data.name.eq_ignore_ascii_case(&newest.spec.annotations.name)
}

fn has_older(task: &TaskSpec, newest: &DataObject) -> bool {
    task.container.data.iter().any(|data| is_behind(data, newest))
}

fn refresh(task: &mut Arc<TaskSpec>, newest: &DataObject) {
    let data = Arc::make_mut(task).container.data.iter_mut();
    data.filter(|data| is_behind(data, newest)).for_each(|data| data.id = newest.id);
}

fn services(view: &View, is_wanted: impl Fn(&Service) -> bool) -> Vec<Service> {
    view.services().filter(|service| is_wanted(service)).map(|service| Service::clone(service)).collect()
}

/// Gives the newest version to the services that follow its name.
pub(crate) fn follow(draft: &mut Draft, newest: &DataObject) {
    let users = services(draft, |service| has_older(&service.spec.task, newest));
    let ids: BTreeSet<ServiceId> = users.iter().map(|service| service.id).collect();
    for mut service in users {
        let mut spec = service.spec.clone();
        refresh(&mut spec.task, newest);
        // The result of this change is not that of an earlier release whose step has failed.
        if !service.has_open_release() && !service.is_unreleased() {
            release::drop_next(&mut service, &spec);
        }
        replace_spec(draft, &mut service, spec, None);
        // A database gets a new password before its clients.
        let mut dependencies =
            service.spec.depends_on.iter().filter_map(|one| draft.service_by_name(&one.service));
        if !service.is_held() && dependencies.any(|other| ids.contains(&other.id)) {
            gate::hold(draft, &mut service);
        }
        draft.put_service(service);
    }
}

/// Repeats a rotation that was rolled back or has stopped.
pub(crate) fn repeat(draft: &mut Draft, newest: &DataObject) {
    follow(draft, newest);
    for mut service in services(draft, |service| service.spec.uses_data(&newest.id)) {
        let is_updating = service.update_state() == Some(UpdateState::Updating);
        if !is_updating && is_incomplete(draft, &service, newest) {
            service.releases.current.set_status(None);
        }
        // A pending release is updated automatically only to versions that are newer than its admission.
        if let Some(pending) = service.releases.next.as_mut().filter(|pending| pending.is_open()) {
            refresh(&mut pending.spec.task, newest);
        }
        draft.put_service(service);
    }
}

/// True if a task has an older version, or the update from one is paused.
fn is_incomplete(view: &View, service: &Service, newest: &DataObject) -> bool {
    let mut running = view.tasks_of_service(&service.id).filter(|task| task.is_wanted() && task.is_live());
    let previous =
        service.previous_spec().filter(|_| service.is_paused() && service.spec.uses_data(&newest.id));
    previous.is_some_and(|spec| has_older(&spec.task, newest))
        || running.any(|task| has_older(&task.spec, newest))
}

/// Returns the services that have yet to get the newest version, in their spec or in a task.
pub(crate) fn affected(view: &View, newest: &DataObject) -> Vec<ServiceId> {
    let is_affected = |service: &&Arc<Service>| {
        has_older(&service.spec.task, newest) || is_incomplete(view, service, newest)
    };
    view.services().filter(is_affected).map(|service| service.id).collect()
}

/// If a command has changed only versions in the template of a service, lets its finished slots count for the new template.
pub(crate) fn keep_finished(draft: &mut Draft, id: &ServiceId, trigger: Trigger) {
    let base = draft.base().clone();
    let Some((old, new)) = base.service(id).zip(draft.service(id).cloned()) else { return };
    if old.spec_version == new.spec_version || !is_rotation(&old.spec.task, &new.spec.task, trigger) {
        return;
    }
    if old.is_scheduled() {
        // A job whose schedule was removed would run at once.
        let mut new = Service::clone(&new);
        if let Some(runs) = &mut new.runs {
            runs.spec_version = new.spec_version;
        }
        draft.put_service(new);
        return;
    }
    let (finished, open): (Vec<Slot>, Vec<Slot>) =
        slot::of_service(&base, id).partition(|slot| is_finished(&base, old, slot, trigger));
    for task in finished.iter().flat_map(|slot| &slot.tasks).filter(|task| is_current(&base, task, old)) {
        draft.put_task(Task { spec_version: new.spec_version, ..Task::clone(task) });
    }
    // A task that finishes before the transaction is stored must not be missed.
    let may_finish =
        |task: &&Arc<Task>| task.spec.restart.condition != RestartCondition::Any || task.spec.job;
    for task in open.iter().flat_map(Slot::wanted).filter(may_finish) {
        draft.require_unchanged(Key::Task(task.id));
    }
}

/// True if [`keep_finished`] has kept all slots of a service, so that no task gets the new version.
pub(crate) fn has_only_finished_slots(draft: &Draft, id: &ServiceId) -> bool {
    let Some((old, new)) = draft.base().service(id).zip(draft.service(id)) else { return false };
    let is_kept = |slot: Slot| slot.newest().is_some_and(|last| last.spec_version == new.spec_version);
    let mut slots = slot::of_service(draft, id).peekable();
    old.spec_version != new.spec_version && slots.peek().is_some() && slots.all(is_kept)
}

pub(super) fn is_rotation(old: &TaskSpec, new: &TaskSpec, trigger: Trigger) -> bool {
    let mut same = new.clone();
    for (data, before) in same.container.data.iter_mut().zip(&old.container.data) {
        if trigger == Trigger::Data || data.kind == DataKind::Secret {
            data.id = before.id;
        }
    }
    same == *old
}

fn is_finished(view: &View, service: &Service, slot: &Slot, trigger: Trigger) -> bool {
    let Some(last) = slot.newest().filter(|task| is_current(view, task, service)) else { return false };
    // A server that has failed, perhaps for a wrong value, is started again.
    let runs_once = service.spec.mode.is_job()
        || last.spec.restart.condition == RestartCondition::None && !service.is_paused();
    !slot.wanted().any(|task| task.is_live())
        && (has_succeeded(last) || trigger == Trigger::Data && runs_once && slot.spent().is_some())
}

#[cfg(test)]
mod tests;
