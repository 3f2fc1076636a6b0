//! Record: adds a deploy to its stack, and decides whether the return point moves.
//!
//! Reads:   the services of a stack before and after the commands of a deploy.
//! Writes:  Stack.
//! Never:   moves the return point past a deploy that has not worked.
//! Start:   [`begin`], [`complete`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::image::name::without_digest;
use swarm_types::service::Service;
use swarm_types::service::version::Author;
use swarm_types::stack::{
    Deploy, DeployState, DeployedService, KEPT_DEPLOYS, Removal, RemovalKind, RemovedService, ReturnPoint,
    Stack,
};
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::DeploySnapshot;

use super::control::Intent;
use super::{is_in, outcome, record_of, services_of, unrecorded};
use crate::control::Denied;
use crate::control::apply::{Command, spec_of};
use crate::service::versions;
use crate::store::{Change, Draft, View};
use crate::volume::stack_data::replaces_tasks;

/// Returns the record with the deploy of `intent` as its last one. That is running, unless the commands only touch up one
/// that has ended. `view` is the state before them.
pub(super) fn begin(view: &View, intent: &Intent, commands: &[Command], now: Timestamp) -> Stack {
    let mut stack = match record_of(view, &intent.stack) {
        Some(stored) => Stack::clone(stored),
        None => unrecorded::adopt(view, &intent.stack, intent.number, &unrecorded::Pruned::default()),
    };
    let has_number = commands.iter().filter_map(spec_of).any(|named| named.spec.revision() == intent.number);
    let mut deploy = match stack.deploys.pop_if(|last| last.number == intent.number) {
        Some(repeated) => repeated,
        None => {
            close_last(view, &mut stack, intent.number, now);
            Deploy { number: intent.number, started_at: now, ..Deploy::default() }
        }
    };
    let runs = match deploy.state {
        DeployState::Running | DeployState::Failed => true,
        DeployState::Undone | DeployState::Superseded => has_number,
        DeployState::Succeeded => false,
    };
    if runs {
        (deploy.attempted_at, deploy.attempted_after) = (now, view.version());
        (deploy.state, deploy.ended_at, deploy.cause) =
            (DeployState::Running, Timestamp::ZERO, String::new());
    }
    stack.deploys.push(deploy);
    trim(&mut stack.deploys);
    stack
}

/// Ends the last deploy before the one with the number `next`.
fn close_last(view: &View, stack: &mut Stack, next: u64, now: Timestamp) {
    let Some(last) = stack.deploys.last_mut() else { return };
    if matches!(last.state, DeployState::Running | DeployState::Failed) {
        // The loop may not have seen the result yet. Removals that still wait are left to the next deploy, which knows the files.
        let judged = outcome::judge(view, &stack.name, last, now).deploy;
        if judged.state != DeployState::Succeeded || judged.removals.iter().all(|one| one.is_done) {
            *last = judged;
        }
    }
    let has_worked =
        matches!(last.state, DeployState::Succeeded | DeployState::Undone) || outcome::has_worked(view, last);
    if last.state == DeployState::Running {
        (last.state, last.ended_at) = (DeployState::Superseded, now);
    }
    last.removals.retain(|one| one.is_done);
    if has_worked || stack.return_point.is_none() {
        stack.return_point = Some(ReturnPoint { deploy: next - 1, ..ReturnPoint::default() });
    }
}

fn trim(deploys: &mut Vec<Deploy>) {
    let succeeded = deploys.iter().rfind(|one| one.state == DeployState::Succeeded).map(|one| one.number);
    let recent = deploys.split_off(deploys.len().saturating_sub(KEPT_DEPLOYS));
    deploys.retain(|one| Some(one.number) == succeeded);
    deploys.extend(recent);
}

/// Adds the services to a running deploy, after its commands.
///
/// # Errors
/// Fails if one that the client has found unchanged was removed since.
pub(super) fn complete(draft: &Draft, stack: &mut Stack, intent: &Intent) -> Result<(), Denied> {
    let Some(deploy) = stack.deploys.last_mut().filter(|one| one.state == DeployState::Running) else {
        return Ok(());
    };
    let own = |name: &String| {
        draft.service_by_name(name).filter(|one| is_in(&one.spec.annotations.labels, &stack.name))
    };
    let services: Vec<&Arc<Service>> =
        intent.services.iter().map(own).collect::<Option<_>>().ok_or(Denied::OutOfSequence)?;
    let member = |service: &Arc<Service>| {
        let spec = versions::requested(service);
        DeployedService {
            id: service.id,
            name: spec.annotations.name.clone(),
            version: 0,
            image: without_digest(&spec.task.container.image).to_owned(),
            is_changed: spec.revision() == deploy.number,
            has_succeeded: false,
        }
    };
    deploy.services = services.into_iter().map(member).collect();
    deploy.services.sort_by(|a, b| a.name.cmp(&b.name));
    let mut all = services_of(draft.base(), &stack.name).chain(services_of(draft, &stack.name));
    let has_replaced = all.any(|one| replaces_tasks(draft.base().service(&one.id), draft.service(&one.id)));
    if let Some(point) =
        stack.return_point.as_mut().filter(|point| point.snapshots_before == 0 && has_replaced)
    {
        point.snapshots_before = deploy.number;
    }
    Ok(())
}

/// Adds a removal to the last deploy, or updates it. `before` is a state that still has the object.
pub(super) fn note_removal(before: &View, stack: &mut Stack, removal: Removal) {
    let Some(deploy) = stack.deploys.last_mut() else { return };
    if let Some(point) =
        stack.return_point.as_mut().filter(|_| removal.is_done && removal.kind == RemovalKind::Service)
        && point.services.iter().all(|one| one.spec.annotations.name != removal.name)
    {
        point.services.extend(as_at(before, &ServiceId::new(&removal.id), point.deploy, deploy.number));
    }
    match deploy.removals.iter_mut().find(|one| one.id == removal.id) {
        Some(known) => *known = removal,
        None => deploy.removals.push(removal),
    }
}

/// Returns a service as it was after the deploy `good`; none if it did not run then. `number`: the deploy that removes it.
fn as_at(view: &View, id: &ServiceId, good: u64, number: u64) -> Option<RemovedService> {
    let stored = view.service(id).filter(|service| !service.is_unreleased())?;
    let service = Service { versions: versions::list(view, stored), ..Service::clone(stored) };
    let spec = match service.spec.revision() <= good {
        true => &service.spec,
        false if service.is_newer_than(good) => return None,
        false => service.version_at(good).map_or(&service.spec, |version| &version.spec),
    };
    let name = |id| {
        view.network(&id).map_or_else(|| id.to_string(), |network| network.spec.annotations.name.clone())
    };
    Some(RemovedService {
        deploy: number,
        spec: spec.clone(),
        networks: spec.task.networks.iter().map(|attachment| name(attachment.network)).collect(),
        is_stack_scoped: service.is_stack_scoped,
        login_routes: service.login_routes.clone(),
    })
}

/// Stores the snapshots from before the last deploy, if that has this number.
pub(crate) fn note_snapshots(
    draft: &mut Draft,
    name: &str,
    number: u64,
    taken: &BTreeMap<String, DeploySnapshot>,
) {
    let Some(mut stack) = draft.stack_by_name(name).map(|stack| Stack::clone(stack)) else { return };
    let Some(deploy) = stack.deploys.last_mut().filter(|deploy| deploy.number == number) else { return };
    deploy.snapshots.clone_from(taken);
    if let Some(point) = stack.return_point.as_mut().filter(|point| point.snapshots_before == number) {
        point.snapshots.clone_from(taken);
    }
    draft.put_stack(stack);
}

/// Takes the snapshot of a volume out of the return point: a second restore would discard what was written after the first.
pub(crate) fn note_restored(draft: &mut Draft, name: &str, volume: &str) {
    let Some(mut stack) = draft.stack_by_name(name).map(|stack| Stack::clone(stack)) else { return };
    stack.return_point.iter_mut().for_each(|point| drop(point.snapshots.remove(volume)));
    draft.put_stack(stack);
}

/// Adds the author and the versions of the services to the deploys that a command has attempted. Both are known only after it.
pub(crate) fn sign(draft: &mut Draft, author: &Author) {
    let written = |change: &Change| {
        if let Change::PutStack(stack) = change { draft.stack(&stack.id).cloned() } else { None }
    };
    for stack in Vec::from_iter(draft.changes().iter().filter_map(written)) {
        let mut stack = Arc::unwrap_or_clone(stack);
        let is_attempted = |deploy: &&mut Deploy| deploy.attempted_after == draft.base().version();
        let Some(deploy) = stack.deploys.last_mut().filter(is_attempted) else { continue };
        if deploy.author == Author::default() {
            deploy.author = author.clone();
        }
        for member in &mut deploy.services {
            let versions =
                draft.service(&member.id).map(|service| versions::complete(service)).unwrap_or_default();
            member.version = versions.last().map_or(0, |version| version.number);
        }
        draft.put_stack(stack);
    }
}
