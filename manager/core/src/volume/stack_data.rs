//! Data of a stack: the deploys before which its volumes get snapshots, and the records of these.
//!
//! Reads:   the services and the record of a stack before and after a transaction; volumes.
//! Writes:  Volume.deploy_snapshot; the snapshots in the record of the stack.
//! Never:   stops a deploy because a volume has no snapshot.
//! Start:   [`deploys`], [`record`].

pub mod failed;
pub mod rollback;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::container::Follow;
use swarm_types::id::VolumeId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::stack::{DeployState, Stack};
use swarm_types::task::volume::mounts_of;
use swarm_types::volume::Volume;
use swarm_types::volume::snapshot::DeploySnapshot;

use crate::control::apply::Command;
use crate::control::{Denied, resolve};
use crate::stack;
use crate::store::{Draft, Key, View};

/// A deploy of a stack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deploy {
    /// Name of the stack.
    pub stack: String,
    /// Number of the deploy.
    pub revision: u64,
    /// Volumes that get a snapshot before it; none if it replaces no task.
    pub volumes: Vec<Arc<Volume>>,
}

fn services_of(view: &View, stack: &str) -> Vec<Arc<Service>> {
    stack::services_of(view, stack).cloned().collect()
}

/// Returns the volumes to which the services of a stack can write, except for caches.
fn volumes_of(view: &View, stack: &str) -> Vec<Arc<Volume>> {
    let mut found: BTreeMap<VolumeId, Arc<Volume>> = BTreeMap::new();
    for service in services_of(view, stack) {
        if service.spec.task.container.mounts.is_empty() {
            continue;
        }
        let mut spec = service.spec.clone();
        Arc::make_mut(&mut spec.task).container.mounts.retain(|mount| !mount.read_only);
        for volume in view.volumes() {
            let name = &volume.spec.annotations.name;
            if mounts_of(&spec, &service.id, name).any(|mount| mount.follow != Follow::Prefer) {
                found.insert(volume.id, Arc::clone(volume));
            }
        }
    }
    found.into_values().collect()
}

/// True if one node has the data of a volume.
fn has_data(volume: &Volume) -> bool {
    volume.spec.options.is_empty() && volume.newest().is_some()
}

/// True if a change of a service starts or ends tasks of a template, or a step.
pub(crate) fn replaces_tasks(before: Option<&Arc<Service>>, after: Option<&Arc<Service>>) -> bool {
    let (Some(before), Some(after)) = (before, after) else { return true };
    before.newest_spec().task != after.newest_spec().task
        || (after.has_open_release() && !before.has_open_release())
}

/// False if [`deploys`] could lead to no snapshot or record for these commands, so that they need not be tried first.
pub fn may_concern_data(view: &View, commands: &[Command]) -> bool {
    let stack_of = |spec: &ServiceSpec| spec.annotations.labels.get(STACK_LABEL).cloned();
    let mut stacks: BTreeSet<String> = BTreeSet::new();
    for command in commands {
        stacks.extend(match command {
            Command::CreateService(named) | Command::UpdateService { spec: named, .. } => {
                stack_of(&named.spec)
            }
            Command::RemoveService(name) => {
                resolve::service(view, name).ok().and_then(|one| stack_of(&one.spec))
            }
            Command::CreateData(_, spec) => spec.annotations.labels.get(STACK_LABEL).cloned(),
            Command::UpdateData { put_labels, .. } => put_labels.get(STACK_LABEL).cloned(),
            Command::CreateNetwork(_)
            | Command::CreateVolume(_)
            | Command::RollBackService { .. }
            | Command::RemoveData(..)
            | Command::RemoveNetwork(_) => None,
        });
    }
    let mut snapshots = view.volumes().filter_map(|volume| volume.deploy_snapshot.as_deref());
    snapshots.any(|one| stacks.contains(&one.stack))
        || stacks.iter().any(|stack| volumes_of(view, stack).iter().any(|volume| has_data(volume)))
}

/// True if a setting of a volume of the deploy, or of the cluster, requests snapshots. Otherwise the deploy takes those that
/// it gets at once, and prints nothing about them.
pub fn is_requested(view: &View, deploy: &Deploy) -> bool {
    deploy.volumes.iter().any(|volume| crate::volume::moving::needs_reflinks(view, volume))
}

/// Returns the deploys in a draft: the stacks that get a higher number. A rollback is none.
pub fn deploys(draft: &Draft) -> Vec<Deploy> {
    let base = draft.base();
    let mut changed: BTreeSet<&String> = BTreeSet::new();
    let mut replacing: BTreeSet<&String> = BTreeSet::new();
    for change in draft.changes() {
        let Key::Service(id) = change.key() else { continue };
        let (before, after) = (base.service(&id), draft.service(&id));
        let stack = before.or(after).and_then(|service| service.spec.annotations.labels.get(STACK_LABEL));
        changed.extend(stack);
        replacing.extend(stack.filter(|_| replaces_tasks(before, after)));
    }
    let mut found = Vec::new();
    for stack in changed {
        let revision = stack::last_deploy(draft, stack);
        if revision <= stack::last_deploy(base, stack) {
            continue;
        }
        let mut volumes = if replacing.contains(stack) { volumes_of(base, stack) } else { Vec::new() };
        volumes.retain(|volume| has_data(volume));
        found.push(Deploy { stack: stack.clone(), revision, volumes });
    }
    found
}

/// Stores the snapshots from before a deploy, by the name of the volume. Returns those of the former deploy that they
/// replace, which nodes are to remove.
///
/// # Errors
/// Fails while the data of one of these volumes is being rolled back.
pub fn record(
    draft: &mut Draft,
    deploy: &Deploy,
    taken: &BTreeMap<String, DeploySnapshot>,
) -> Result<Vec<(String, DeploySnapshot)>, Denied> {
    let mut outdated = Vec::new();
    let volumes: Vec<Arc<Volume>> = draft.volumes().cloned().collect();
    for volume in volumes {
        let name = &volume.spec.annotations.name;
        let former = volume.deploy_snapshot.as_deref().filter(|former| former.stack == deploy.stack);
        // The number is used again after a rollback that has removed services, and after `stack rm`.
        let is_over = former.is_some_and(|former| !taken.is_empty() || former.revision >= deploy.revision);
        let new = taken.get(name);
        if new.is_none() && !is_over {
            continue;
        }
        if let Some(advice) = failed::advice(draft, &volume) {
            return Err(Denied::Precondition(advice));
        }
        if rollback::target(&volume).is_some() {
            return Err(Denied::Precondition(format!(
                "the data of volume {name} is being rolled back: deploy when that is done"
            )));
        }
        if new.is_some_and(|new| new.error.is_empty()) {
            let former = former.filter(|former| former.error.is_empty() && !precedes_failure(draft, former));
            outdated.extend(former.map(|former| (name.clone(), former.clone())));
        }
        draft.put_volume(Volume { deploy_snapshot: new.cloned().map(Box::new), ..Volume::clone(&volume) });
    }
    stack::record::note_snapshots(draft, &deploy.stack, deploy.revision, taken);
    Ok(outdated)
}

/// True if a snapshot is the last one from before deploys that did not succeed, and may have damaged the data.
fn precedes_failure(draft: &Draft, snapshot: &DeploySnapshot) -> bool {
    let is_of_point = |stack: &Arc<Stack>| {
        stack.return_point.as_ref().is_some_and(|point| point.snapshots_before == snapshot.revision)
    };
    match stack::record_of(draft.base(), &snapshot.stack) {
        Some(stack) => {
            is_of_point(stack)
                && stack.deploys.last().is_some_and(|last| last.state != DeployState::Succeeded)
        }
        None => draft.stack_by_name(&snapshot.stack).is_some_and(is_of_point),
    }
}

/// Returns a warning for each volume without a snapshot. A stack that has requested none gets no warning.
pub fn warnings(view: &View, deploy: &Deploy, taken: &BTreeMap<String, DeploySnapshot>) -> Vec<String> {
    if !is_requested(view, deploy) {
        return Vec::new();
    }
    let warning = |volume: &Arc<Volume>| {
        let (name, stack) = (&volume.spec.annotations.name, &deploy.stack);
        let why = &taken.get(name).filter(|snapshot| !snapshot.error.is_empty())?.error;
        Some(format!(
            "`stack rollback --data {stack}` cannot undo this deploy, because volume {name} has no snapshot: {why}"
        ))
    };
    deploy.volumes.iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests;
