//! Numbers of deploys, and the changes that undo the last one and the failed ones directly before it.

use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::stack::{DeployState, Stack, unrecorded};

use super::{Cluster, Step};

/// Change that returns a service to its state before the last deploy.
#[derive(Debug, Clone, Copy)]
pub enum Return<'a> {
    /// Roll back to the previous spec.
    RollBack(&'a Service),
    /// Roll back to the version with this number.
    Restore(&'a Service, u64),
    /// Remove the service: it did not exist.
    Remove(&'a Service),
}

/// Returns the number of the last deploy of a stack, even if it was rolled back since.
pub fn last_deploy(stack: &str, cluster: &Cluster) -> u64 {
    let recorded = cluster.record.as_ref().map_or(0, Stack::last_number);
    recorded.max(unrecorded::last_deploy(cluster.services_of(stack)))
}

/// Returns the number of the deploy to which a rollback of deploy `number` returns, which is the last one or the next. For the
/// next, the managers may choose a later one.
pub fn return_point(stack: &str, cluster: &Cluster, number: u64) -> u64 {
    let Some(record) = &cluster.record else {
        return unrecorded::last_good(&Vec::from_iter(cluster.services_of(stack)), number);
    };
    let has_ended_well = |state| matches!(state, DeployState::Succeeded | DeployState::Undone);
    let moves = record.deploys.last().is_some_and(|last| number > last.number && has_ended_well(last.state));
    record.return_point.as_ref().filter(|_| !moves).map_or(number.saturating_sub(1), |point| point.deploy)
}

/// Returns the spec of a release that waits for a pre-deploy step, or has failed with it.
fn pending(service: &Service) -> Option<&ServiceSpec> {
    service.pending().filter(|pending| pending.run.state != RunState::Cancelled).map(|pending| &pending.spec)
}

/// Returns the services that are as a deploy after `good` has requested, whether or not that has taken effect.
fn changed_after<'a>(stack: &'a str, cluster: &'a Cluster, good: u64) -> impl Iterator<Item = &'a Service> {
    cluster
        .services_of(stack)
        .filter(move |service| pending(service).unwrap_or(&service.spec).revision() > good)
}

/// True if nothing is left of the deploys after `good`.
pub fn is_undone(stack: &str, cluster: &Cluster, good: u64) -> bool {
    cluster.record.iter().flat_map(Stack::removed_services).all(|removed| removed.deploy <= good)
        && changed_after(stack, cluster, good).next().is_none()
}

/// True if the last deploy has failed, nothing is left of it, and the files no longer request it. They are a new deploy then,
/// although no service changes: otherwise that failure would remain the result of the stack.
pub(super) fn accepts_failure(stack: &str, cluster: &Cluster, steps: &[Step]) -> bool {
    let Some(last) = cluster.record.as_ref().and_then(|record| record.deploys.last()) else { return false };
    last.state == DeployState::Failed
        && last.services.iter().any(|service| service.is_changed)
        && is_undone(stack, cluster, last.number.saturating_sub(1))
        && !steps.iter().any(|step| matches!(step, Step::UpdateService { .. }))
}

/// Returns the changes that undo the deploys after `good`, except for their removals.
///
/// # Errors
/// They are already undone, or a service was changed by hand since. The error is a message for the user.
pub fn way_back<'a>(stack: &'a str, cluster: &'a Cluster, good: u64) -> Result<Vec<Return<'a>>, String> {
    let nothing = |why: &str| {
        Err(format!("stack {stack} {why}: there is nothing to roll back; deploy the files you want instead"))
    };
    let Some(record) = &cluster.record else { return nothing("was not deployed by `swarmctl stack deploy`") };
    if is_undone(stack, cluster, good) {
        return nothing("was already rolled back to the state before its last deploy");
    }
    if record.return_point.is_none() {
        return Err(format!(
            "stack {stack} was deployed only once: there is nothing to roll back to; `stack rm` removes it"
        ));
    }
    changed_after(stack, cluster, good).map(|service| step(service, good)).collect()
}

fn step(service: &Service, good: u64) -> Result<Return<'_>, String> {
    let name = &service.spec.annotations.name;
    // A plain rollback only cancels a pending release.
    let plain = if pending(service).is_some() { Some(&service.spec) } else { service.rollback_spec() };
    if !service.is_unreleased() && plain.is_some_and(|spec| spec.revision() <= good) {
        return Ok(Return::RollBack(service));
    }
    if service.is_unreleased() || service.is_newer_than(good) {
        return Ok(Return::Remove(service));
    }
    let Some(target) = service.version_at(good) else {
        return Err(format!(
            "service {name} has no earlier version that is known to work: deploy the files you want instead"
        ));
    };
    match service
        .versions
        .iter()
        .find(|one| one.number > target.number && one.spec.revision() == service.spec.revision())
    {
        Some(deployed) if !is_as_deployed(&service.spec, &deployed.spec, &target.spec) => Err(format!(
            "service {name} was changed since the last deploy: undo that first (`swarmctl service rollback --to {} {name}`), \
             or deploy the files you want instead",
            deployed.number
        )),
        Some(_) | None => Ok(Return::Restore(service, target.number)),
    }
}

/// True if a return to `target` loses no change since the deploy. Restarts do not count, and managers keep the scale and
/// rotated secrets.
fn is_as_deployed(spec: &ServiceSpec, deployed: &ServiceSpec, target: &ServiceSpec) -> bool {
    let rest = |of: &ServiceSpec| {
        let mut rest = ServiceSpec {
            task: deployed.task.clone(),
            mode: deployed.mode,
            sent: String::new(),
            ..of.clone()
        };
        rest.domains.retain(|one| {
            !one.is_from_label && (deployed.domains.contains(one) || !target.domains.contains(one))
        });
        rest
    };
    spec.task.is_same_release(&deployed.task) && rest(spec) == rest(deployed)
}
