//! Stacks without a [record](super::Stack): Docker's client has made them, or their services were restored from a backup. Their
//! deploys are inferred from the labels and the histories of their services.

use crate::service::Service;

/// Returns the highest number of a deploy that these services show, even if it was rolled back since.
pub fn last_deploy<'a>(services: impl Iterator<Item = &'a Service>) -> u64 {
    let of = |service: &Service| {
        let pending = service.pending().map(|pending| &pending.spec);
        let specs = [Some(&service.spec), service.previous_spec(), pending, service.withdrawn_spec()];
        specs.into_iter().flatten().map(|spec| spec.revision()).fold(service.last_deploy, u64::max)
    };
    services.map(of).max().unwrap_or_default()
}

/// Returns the number of the last deploy before `number` that has not failed.
pub fn last_good(services: &[&Service], number: u64) -> u64 {
    let has_failed = |deploy: &u64| {
        services.iter().any(|service| {
            // A deploy also fails by a broken service that it leaves unchanged.
            let kept =
                service.versions.iter().map(|version| version.spec.revision()).rfind(|own| own <= deploy);
            has_never_worked(service, *deploy) || kept.is_some_and(|kept| has_never_worked(service, kept))
        })
    };
    (1..number).rfind(|deploy| !has_failed(deploy)).unwrap_or(number.saturating_sub(1))
}

/// True if a deploy has changed the service, and no retry or change by hand has made that work.
fn has_never_worked(service: &Service, deploy: u64) -> bool {
    let mut own = service.versions.iter().filter(|version| version.spec.revision() == deploy).peekable();
    own.peek().is_some() && own.all(|version| version.is_unproven)
}
