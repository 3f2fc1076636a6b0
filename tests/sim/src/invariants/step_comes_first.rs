//! The step before a release gets one task, and the release neither takes effect nor gets a task before that one has
//! ended with exit code 0. No connection goes to the task of a step.

use swarm_manager_core::store::{Event, Object, View};
use swarm_types::network::set::TaskEndpoint;
use swarm_types::service::Service;
use swarm_types::service::pre_deploy::{RunState, Step};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::reach;

/// Checks one event of a transaction that has changed `before` to `view`.
///
/// # Errors
/// Fails for a second task of a run, a release without a successful step, or a step that gets connections.
pub fn check(before: &View, view: &View, event: &Event) -> Result<(), String> {
    match event {
        Event::Created(Object::Task(task)) => created(before, view, task),
        Event::Updated { new: Object::Task(task), .. } => check_unreachable(view, task),
        Event::Updated { old: Object::Service(old), new: Object::Service(new) } => released(view, old, new),
        _ => Ok(()),
    }
}

fn created(before: &View, view: &View, task: &Task) -> Result<(), String> {
    if view.service(&task.service).is_some_and(|service| service.is_unreleased()) {
        return Err(format!("{} was created before the step of its service", task.name()));
    }
    if Step::of(&task.service) != Some(Step::PreDeploy) {
        return Ok(());
    }
    let run = |view: &View| {
        let service = view.service_by_name(&task.service_annotations.name)?;
        service.pending().map(|pending| (pending.run.state, pending.run.task))
    };
    reach::met();
    match (run(before), run(view)) {
        (Some((RunState::Waiting, none)), Some((RunState::Running, id)))
            if none.is_empty() && id == task.id =>
        {
            Ok(())
        }
        runs => Err(format!("task {} of {} is not the first of its run: {runs:?}", task.id, task.name())),
    }
}

fn released(view: &View, old: &Service, new: &Service) -> Result<(), String> {
    let Some(pending) = old.pending().filter(|p| p.has_step && p.is_open()) else { return Ok(()) };
    let has_succeeded = pending.run.state == RunState::Succeeded
        || view.task(&pending.run.task).is_some_and(|task| task.status.state == TaskState::Complete);
    reach::met_if(new.pending().is_none());
    match new.pending().is_none() && !has_succeeded {
        true => {
            Err(format!("{} was released without its step: {:?}", new.spec.annotations.name, pending.run))
        }
        false => Ok(()),
    }
}

fn check_unreachable(view: &View, task: &Task) -> Result<(), String> {
    if Step::of(&task.service).is_none() {
        return Ok(());
    }
    reach::met_if(!task.attachments.is_empty());
    let node = view.node(&task.node).map(|node| &**node);
    let networks = task.attachments.iter().filter_map(|attachment| view.network(&attachment.network));
    let mut endpoints = networks.filter_map(|network| TaskEndpoint::of(task, None, node, network));
    match endpoints.any(|endpoint| endpoint.serving || view.service(&endpoint.service).is_some()) {
        true => Err(format!("{} gets connections and names", task.name())),
        false => Ok(()),
    }
}
