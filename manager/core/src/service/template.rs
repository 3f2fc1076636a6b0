//! Template: which template a new task gets, and whether it may start.
//!
//! Reads:   a service, its tasks, the services that it depends on.
//! Writes:  nothing.
//! Never:   changes the state of a release: `release.rs` does.
//! Start:   [`choose`], [`hold`].

use super::dependency;
use crate::service::versions;
use crate::slot::state::Slot;
use crate::store::{SlotKey, View};
use crate::task::dirty::is_dirty;
use crate::task::rules::fits_forever;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::service::release::Template;
use swarm_types::stack::writer::EarlierWriter;
use swarm_types::task::Task;

/// Purpose of a new task.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// The rollout has reached its slot.
    Rollout,
    /// It replaces this task, which has ended or must leave its node.
    Replace(&'a Task),
    /// It belongs to the same scheduled run as this task.
    Join(&'a Task),
    /// It fills a slot without a task.
    Fill,
    /// It belongs to the [`held_run`] of a job.
    Finish,
}

/// Returns the template of a new task.
pub(crate) fn choose<'a>(
    view: &View,
    service: &'a Service,
    key: SlotKey,
    purpose: Purpose<'a>,
) -> Template<'a> {
    let is_blocked = || service.is_paused() || dependency::not_ready(view, service).is_some();
    let earlier = match purpose {
        Purpose::Rollout => None,
        Purpose::Join(other) => Some(other.template()),
        Purpose::Finish => fallback(view, service),
        Purpose::Replace(old) => {
            // A scheduled job has no rollout, so its next attempt gets a correction.
            let is_retry = service.is_scheduled() && !old.is_live();
            (is_dirty(view, old, service) && !is_retry || is_blocked()).then_some(old.template())
        }
        // With the earlier template, the new run of a job would repeat finished work.
        Purpose::Fill if service.spec.mode.is_job() && !service.is_scheduled() => None,
        Purpose::Fill => fallback(view, service).filter(|earlier| {
            let spec = earlier.spec;
            // The slot of a global service is empty while its node is drained or reboots.
            let is_unreached = || {
                key.slot == 0
                    && !service.is_scheduled()
                    && Slot::read(view, &service.id, key)
                        .newest()
                        .is_some_and(|last| last.template().matches(*earlier))
            };
            // A drained node may take only the present template. The task would be stopped and created without end.
            let takes =
                |node: &Node| node.takes(&spec.container) || !node.takes(&service.spec.task.container);
            view.node(&key.node).is_none_or(|node| fits_forever(spec, node) && takes(node))
                && (is_blocked() || is_unreached())
        }),
    };
    earlier.unwrap_or(service.template())
}

/// Returns the last template that worked, if new tasks may get it.
fn fallback<'a>(view: &View, service: &'a Service) -> Option<Template<'a>> {
    let template = service.proven_template().filter(|template| template.version != 0)?;
    versions::missing(view, service.proven_spec()?).is_empty().then_some(template)
}

/// Returns the version of the run that a job continues while its next one is held.
pub(crate) fn held_run(view: &View, service: &Service) -> Option<u64> {
    let version = fallback(view, service).filter(|_| service.is_held())?.version;
    // A template that only had scheduled runs has none to continue.
    view.tasks_of_service(&service.id)
        .any(|task| task.spec_version == version && task.run.is_zero())
        .then_some(version)
}

/// Returns the reason why tasks with this template may not start yet; none if they may.
pub(crate) fn hold(view: &View, service: &Service, template: Template<'_>) -> Option<String> {
    let why = service
        .releases
        .current
        .writers
        .first()
        .map(waits_for)
        .or_else(|| dependency::not_ready(view, service))?;
    let is_proven = service.proven_template().is_some_and(|proven| proven.matches(template));
    (!is_proven && !has_started(view, service, template)).then_some(why)
}

/// True if a task has run with the template. For a job, each version is another run.
pub(super) fn has_started(view: &View, service: &Service, template: Template<'_>) -> bool {
    view.tasks_of_service(&service.id).any(|task| {
        let has_run = !task.status.running_since.is_zero();
        let continues = !template.spec.job && task.is_wanted() && task.template().matches(template);
        has_run && (task.spec_version == template.version || continues)
    })
}

/// Returns what a service waits for, as text that follows its name.
pub(crate) fn waits_for(writer: &EarlierWriter) -> String {
    format!("waits for service {} to stop writing to {}", writer.name, writer.place)
}
