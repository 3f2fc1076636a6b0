//! Numbers of deploys, and the changes that undo the last one and the failed ones directly before it.

use swarm_types::meta::revision;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::version::ServiceVersion;
use swarm_types::service::{Service, ServiceSpec};

use super::{Cluster, removed};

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
    let specs = cluster.services_of(stack).flat_map(|service| {
        let pending = service.pending.as_ref().map(|pending| &pending.spec);
        [Some(&service.spec), service.previous_spec.as_deref(), pending, withdrawn(service)]
    });
    let record = removed::find(stack, cluster).map(|record| &record.spec.annotations);
    let all = specs.flatten().map(|spec| &spec.annotations).chain(record);
    let stored = cluster.services_of(stack).map(|service| service.last_deploy);
    all.map(|annotations| revision(&annotations.labels)).chain(stored).max().unwrap_or_default()
}

/// Returns the number of the deploy to which a rollback of deploy `number` returns: the last one before it that has not failed.
pub fn last_good(stack: &str, cluster: &Cluster, number: u64) -> u64 {
    let has_failed = |deploy: &u64| {
        cluster.services_of(stack).any(|service| {
            // A deploy also fails by a broken service that it leaves unchanged.
            let kept =
                service.versions.iter().map(|version| version.spec.revision()).rfind(|own| own <= deploy);
            has_never_worked(service, *deploy) || kept.is_some_and(|kept| has_never_worked(service, kept))
        })
    };
    let good = (1..number).rfind(|deploy| !has_failed(deploy)).unwrap_or(number.saturating_sub(1));
    // The record has the removals of one deploy. Those of earlier ones cannot be undone.
    let recorded =
        removed::find(stack, cluster).map_or(0, |record| revision(&record.spec.annotations.labels));
    good.max(recorded.saturating_sub(1))
}

/// True if a deploy has changed the service, and no retry or change by hand has made that work.
fn has_never_worked(service: &Service, deploy: u64) -> bool {
    let mut own = service.versions.iter().filter(|version| version.spec.revision() == deploy).peekable();
    own.peek().is_some() && own.all(|version| version.is_unproven)
}

/// Returns the last version of a service that has worked, and is not from a deploy after `good`.
pub(super) fn version_at(service: &Service, good: u64) -> Option<&ServiceVersion> {
    service
        .versions
        .iter()
        .map(|version| &**version)
        .rfind(|version| version.spec.revision() <= good && !version.is_unproven)
}

/// Returns the spec that the managers have rolled back, if that was the last change of the service.
pub(super) fn withdrawn(service: &Service) -> Option<&ServiceSpec> {
    let mut specs = service.versions.iter().map(|version| &version.spec);
    specs.rfind(|spec| spec.task != service.spec.task).filter(|_| service.is_rolled_back_automatically())
}

/// Returns the spec of a release that waits for a pre-deploy step, or has failed with it.
fn pending(service: &Service) -> Option<&ServiceSpec> {
    service
        .pending
        .as_deref()
        .filter(|pending| pending.run.state != RunState::Cancelled)
        .map(|pending| &pending.spec)
}

/// Returns the services that are as a deploy after `good` has requested, whether or not that has taken effect.
fn changed_after<'a>(stack: &'a str, cluster: &'a Cluster, good: u64) -> impl Iterator<Item = &'a Service> {
    cluster
        .services_of(stack)
        .filter(move |service| pending(service).unwrap_or(&service.spec).revision() > good)
}

/// True if nothing is left of the deploys after `good`.
pub fn is_undone(stack: &str, cluster: &Cluster, good: u64) -> bool {
    removed::find(stack, cluster).and_then(removed::to_restore).is_none_or(|deploy| deploy <= good)
        && changed_after(stack, cluster, good).next().is_none()
}

/// Returns the changes that undo the deploys after `good`, except for their removals.
///
/// # Errors
/// They are already undone, or a service was changed by hand since. The error is a message for the user.
pub fn way_back<'a>(stack: &'a str, cluster: &'a Cluster, good: u64) -> Result<Vec<Return<'a>>, String> {
    let last = last_deploy(stack, cluster);
    if is_undone(stack, cluster, good) {
        let why = match last {
            0 => "was not deployed by `swarmctl stack deploy`",
            _ => "was already rolled back to the state before its last deploy",
        };
        return Err(format!(
            "stack {stack} {why}: there is nothing to roll back; deploy the files you want instead"
        ));
    }
    let way: Result<Vec<_>, _> =
        changed_after(stack, cluster, good).map(|service| step(service, good)).collect();
    // Docker's client or `service create` may have made the stack before its first deploy.
    let removed = way.iter().flatten().filter(|step| matches!(step, Return::Remove(_))).count();
    let is_older = way.is_ok()
        && (removed < cluster.services_of(stack).count() || removed::find(stack, cluster).is_some());
    if last == 1 && !is_older {
        return Err(format!(
            "stack {stack} was deployed only once: there is nothing to roll back to; `stack rm` removes it"
        ));
    }
    way
}

fn step(service: &Service, good: u64) -> Result<Return<'_>, String> {
    let name = &service.spec.annotations.name;
    let is_new = match service.versions.first() {
        Some(first) => first.number == 1 && !first.at.is_zero() && first.spec.revision() > good,
        None => service.previous_spec.is_none() && !service.is_rolled_back_automatically(),
    };
    // A plain rollback only cancels a pending release.
    let plain = if pending(service).is_some() { Some(&service.spec) } else { service.rollback_spec() };
    if !service.is_unreleased() && plain.is_some_and(|spec| spec.revision() <= good) {
        return Ok(Return::RollBack(service));
    }
    if service.is_unreleased() || is_new {
        return Ok(Return::Remove(service));
    }
    let Some(target) = version_at(service, good) else {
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
