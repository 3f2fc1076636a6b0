//! Writers: lets a service wait for the one whose volume or directory it takes over, and refuses it if that one stays.
//!
//! Reads:   services before and after a transaction; the tasks of earlier writers.
//! Writes:  the earlier writers of the current release.
//! Never:   orders services that shared their data before, or that both stay in a deploy.
//! Start:   [`check_leftovers`], [`order`], [`is_writing`].
//!
//! A node orders its own tasks (`worker/core/src/writer.rs`). It cannot do that for a volume on a file server, for a
//! pre-deploy step, or for a writer that a rollback has yet to stop.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::stack::writer::{EarlierWriter, taken_over, writes_to};
use swarm_types::volume::directory::{DirectoryCopy, Origin};

use super::control::Intent;
use super::services_of;
use crate::control::apply::{Command, spec_of};
use crate::control::{Denied, resolve};
use crate::service::pre_deploy::is_alive;
use crate::store::{Draft, View};
use crate::volume::directory::may_have_changed;

/// Returns the spec with which a service has tasks.
fn running_spec(service: &Service) -> Option<&ServiceSpec> {
    (!service.is_unreleased()).then_some(&service.spec)
}

/// Returns those of the removed services whose data gets a new writer from the commands.
pub(super) fn replaced<'a>(
    view: &View,
    commands: &[Command],
    removed: impl Iterator<Item = &'a Arc<Service>>,
) -> BTreeSet<ServiceId> {
    let is_replaced = |giver: &&Arc<Service>| {
        commands.iter().filter_map(spec_of).any(|new| {
            let old = view.service_by_name(&new.spec.annotations.name).and_then(|old| running_spec(old));
            !taken_over(&giver.spec, old, &new.spec).is_empty()
        })
    };
    removed.filter(is_replaced).map(|giver| giver.id).collect()
}

/// Refuses a deploy that gives the data of a service a second writer, although that service has left the files. `view`: the
/// state before it.
///
/// # Errors
/// Fails unless the commands remove such a service.
pub(super) fn check_leftovers(view: &View, commands: &[Command], intent: &Intent) -> Result<(), Denied> {
    let removes = |command: &Command, id: ServiceId| matches!(command, Command::RemoveService(name) if resolve::service(view, name).is_ok_and(|one| one.id == id));
    let is_leftover = |service: &&Arc<Service>| {
        let is_named = |name: &String| name.eq_ignore_ascii_case(&service.spec.annotations.name);
        let runs = view.tasks_of_service(&service.id).any(|task| task.is_wanted() && task.is_live());
        (runs || service.is_scheduled())
            && !intent.services.iter().any(is_named)
            && !commands.iter().any(|command| removes(command, service.id))
    };
    for giver in services_of(view, &intent.stack).filter(is_leftover) {
        let mut spec = giver.spec.clone();
        Arc::make_mut(&mut spec.task).container.mounts.retain(|mount| !mount.is_cache());
        for new in commands.iter().filter_map(spec_of).map(|named| &named.spec) {
            let old = view.service_by_name(&new.annotations.name).and_then(|old| running_spec(old));
            if let Some(place) =
                taken_over(&spec, old, new).into_iter().find(|place| holds_data(view, giver, place))
            {
                let (giver, taker) = (&spec.annotations.name, &new.annotations.name);
                return Err(Denied::Precondition(format!(
                    "service {taker} would write to {place} beside service {giver}, which is no longer in the files: add \
                     --prune to replace that service. If they can share the data, deploy files that have both"
                )));
            }
        }
    }
    Ok(())
}

/// False for a directory that is in memory, or whose files the service only reads, such as `/etc/localtime`.
fn holds_data(view: &View, service: &Service, place: &str) -> bool {
    let is_harmless = |copy: &DirectoryCopy| {
        copy.report.is_volatile || copy.origin == Origin::Provided && !may_have_changed(view, service, place)
    };
    let mut nodes = view.tasks_of_service(&service.id).filter_map(|task| view.node(&task.node)).peekable();
    nodes.peek().is_none() || !nodes.all(|node| node.directories.get(place).is_some_and(is_harmless))
}

/// Lets the new writers in a draft, and its pre-deploy steps, wait for the services that the commands have removed. A service
/// that a rollback creates also waits for those that it rolls back.
pub(super) fn order(draft: &mut Draft, commands: &[Command]) {
    let (base, view) = (draft.base().clone(), View::clone(draft));
    let giver = |command: &Command| match command {
        Command::RemoveService(name) => {
            resolve::service(&base, name).ok().filter(|one| view.service(&one.id).is_none()).cloned()
        }
        Command::RollBackService { id, .. } => base.service(id).cloned(),
        _ => None,
    };
    let changed: Vec<&Arc<Service>> =
        draft.services_changed_since(0).iter().filter_map(|id| view.service(id)).collect();
    for giver in commands.iter().filter_map(giver) {
        let rest = view.service(&giver.id).map(|rest| &rest.spec);
        for taker in &changed {
            let old = base.service(&taker.id);
            // Two services that both stay could each wait for the other.
            if rest.is_some() && old.is_some() {
                continue;
            }
            let mut places =
                taken_over(&giver.spec, old.and_then(|old| running_spec(old)), taker.newest_spec());
            places.retain(|place| !rest.is_some_and(|rest| writes_to(&rest.task, &rest.annotations, place)));
            let has_step = |one: &Service| one.pending().is_some_and(|it| it.has_step && it.is_open());
            let waiting =
                || changed.iter().filter(|one| one.id == taker.id || rest.is_none() && has_step(one));
            for place in places {
                // The giver may still be waiting for its own predecessor.
                let mut writers = giver.releases.current.writers.clone();
                writers.retain(|earlier| earlier.place == place && view.service(&earlier.service).is_none());
                writers.push(EarlierWriter {
                    service: giver.id,
                    name: giver.spec.annotations.name.clone(),
                    place,
                });
                for writer in &writers {
                    waiting().for_each(|service| add(draft, &service.id, writer));
                }
            }
        }
    }
}

fn add(draft: &mut Draft, id: &ServiceId, writer: &EarlierWriter) {
    let Some(stored) = draft.service(id).filter(|stored| !stored.releases.current.writers.contains(writer))
    else {
        return;
    };
    let mut service = Service::clone(stored);
    service.releases.current.writers.push(writer.clone());
    draft.put_service(service);
}

/// True if a task or a step of the earlier writer may still write to the place. One on a node that is down does not count, as
/// for any replacement of a task.
pub(super) fn is_writing(view: &View, writer: &EarlierWriter) -> bool {
    let steps = Step::ALL.map(|step| step.service_id(&writer.service));
    let mut tasks = steps.iter().chain([&writer.service]).flat_map(|id| view.tasks_of_service(id));
    tasks.any(|task| is_alive(view, task) && writes_to(&task.spec, &task.service_annotations, &writer.place))
}
