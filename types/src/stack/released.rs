//! Stacks without a [record](super::Stack), whose last deploy was made before all managers ran 0.6.0. Their deploys are
//! inferred from the labels and the histories of their services, and from the config [`removal_record`].

use crate::meta::{Labels, STACK_LABEL};
use crate::service::Service;

/// Label of the config [`removal_record`] after a rollback has restored its objects.
pub const RESTORED_LABEL: &str = "swarmd.stack.restored";

/// Returns the name of the config with the services that the last deploy of a stack has removed.
pub fn removal_record(stack: &str) -> String {
    format!("{stack}.removed")
}

/// Returns the stack whose [`removal_record`] has this name and these labels.
pub fn stack_of_removal_record<'a>(name: &str, labels: &'a Labels) -> Option<&'a str> {
    labels.get(STACK_LABEL).map(String::as_str).filter(|stack| name == removal_record(stack))
}

/// Returns the highest number of a deploy that these services show, even if it was rolled back since.
pub fn last_deploy<'a>(services: impl Iterator<Item = &'a Service>) -> u64 {
    let of = |service: &Service| {
        let pending = service.pending.as_ref().map(|pending| &pending.spec);
        let specs =
            [Some(&service.spec), service.previous_spec.as_deref(), pending, service.withdrawn_spec()];
        specs.into_iter().flatten().map(|spec| spec.revision()).fold(service.last_deploy, u64::max)
    };
    services.map(of).max().unwrap_or_default()
}

/// Returns the number of the last deploy before `number` that has not failed. `recorded`: the number in the [`removal_record`],
/// or 0. That has the removals of one deploy, so those of earlier ones cannot be undone.
pub fn last_good(services: &[&Service], number: u64, recorded: u64) -> u64 {
    let has_failed = |deploy: &u64| {
        services.iter().any(|service| {
            // A deploy also fails by a broken service that it leaves unchanged.
            let kept =
                service.versions.iter().map(|version| version.spec.revision()).rfind(|own| own <= deploy);
            has_never_worked(service, *deploy) || kept.is_some_and(|kept| has_never_worked(service, kept))
        })
    };
    let good = (1..number).rfind(|deploy| !has_failed(deploy)).unwrap_or(number.saturating_sub(1));
    good.max(recorded.saturating_sub(1))
}

/// True if a deploy has changed the service, and no retry or change by hand has made that work.
fn has_never_worked(service: &Service, deploy: u64) -> bool {
    let mut own = service.versions.iter().filter(|version| version.spec.revision() == deploy).peekable();
    own.peek().is_some() && own.all(|version| version.is_unproven)
}
