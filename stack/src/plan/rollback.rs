//! Numbers of deploys, and the changes that undo the last one.

use swarm_types::meta::Labels;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::{Service, ServiceSpec};

use super::{Cluster, removed};
use crate::specs::REVISION_LABEL;

/// Change that returns a service to its state before the last deploy.
#[derive(Debug, Clone, Copy)]
pub enum Return<'a> {
    /// Roll back to the previous spec.
    RollBack(&'a Service),
    /// Remove the service: it did not exist.
    Remove(&'a Service),
}

/// Returns the number of the deploy that created a spec.
pub fn revision(labels: &Labels) -> u64 {
    labels.get(REVISION_LABEL).and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Returns the number of the last deploy of a stack, even if it was rolled back since.
pub fn last_deploy(stack: &str, cluster: &Cluster) -> u64 {
    let specs = cluster.services_of(stack).flat_map(|service| {
        let pending = service.pending.as_ref().map(|pending| &pending.spec);
        [Some(&service.spec), service.previous_spec.as_deref(), pending, withdrawn(service)]
    });
    let record = removed::find(stack, cluster).map(|record| &record.spec.annotations);
    let all = specs.flatten().map(|spec| &spec.annotations).chain(record);
    all.map(|annotations| revision(&annotations.labels)).max().unwrap_or_default()
}

/// Returns the spec that the managers have rolled back, if that was the last change of the service.
pub(super) fn withdrawn(service: &Service) -> Option<&ServiceSpec> {
    let mut specs = service.versions.iter().map(|version| &version.spec);
    specs.rfind(|spec| spec.task != service.spec.task).filter(|_| service.is_rolled_back_automatically())
}

/// Returns the services that are as the deploy with this number has requested, whether or not that has taken effect.
fn changed_by<'a>(stack: &'a str, cluster: &'a Cluster, number: u64) -> impl Iterator<Item = &'a Service> {
    cluster.services_of(stack).filter(move |service| {
        let pending = service.pending.as_deref().filter(|pending| pending.run.state != RunState::Cancelled);
        let spec = pending.map_or(&service.spec, |pending| &pending.spec);
        number > 0 && revision(&spec.annotations.labels) == number
    })
}

/// True if the services of a stack are as before its last deploy.
pub fn is_undone(stack: &str, cluster: &Cluster) -> bool {
    let last = last_deploy(stack, cluster);
    removed::find(stack, cluster).and_then(removed::to_restore) != Some(last)
        && changed_by(stack, cluster, last).next().is_none()
}

/// Returns the changes that undo the last deploy of a stack, except for its removals.
///
/// # Errors
/// The deploy is already undone, or a service was changed since, so that its previous spec is not the one from before
/// the deploy. The error is a message for the user.
pub fn way_back<'a>(stack: &'a str, cluster: &'a Cluster) -> Result<Vec<Return<'a>>, String> {
    let last = last_deploy(stack, cluster);
    if is_undone(stack, cluster) {
        let why = match last {
            0 => "was not deployed by `swarmctl stack deploy`",
            _ => "was already rolled back to the state before its last deploy",
        };
        return Err(format!(
            "stack {stack} {why}: there is nothing to roll back; deploy the files you want instead"
        ));
    }
    if last == 1 {
        return Err(format!(
            "stack {stack} was deployed only once: there is nothing to roll back to; `stack rm` removes it"
        ));
    }
    let step = |service: &'a Service| match service.previous_spec.as_deref() {
        _ if service.is_unreleased() => Ok(Return::Remove(service)),
        // Cancels the pending release.
        _ if revision(&service.spec.annotations.labels) < last => Ok(Return::RollBack(service)),
        None if service.is_rolled_back_automatically() => Err(format!(
            "service {} was already rolled back after a later change, and has no previous spec: deploy the files \
             you want instead",
            service.spec.annotations.name
        )),
        None => Ok(Return::Remove(service)),
        Some(before) if revision(&before.annotations.labels) < last => Ok(Return::RollBack(service)),
        Some(_) => Err(format!(
            "service {} was changed since the last deploy: undo that first (`swarmctl service rollback`), \
             or deploy the files you want instead",
            service.spec.annotations.name
        )),
    };
    changed_by(stack, cluster, last).map(step).collect()
}
