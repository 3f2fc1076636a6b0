//! The stored releases of a service agree with its flags, from which a manager infers them after a leader of 0.6.0. A result
//! stays as it is once another release has followed.
//!
//! Intended exceptions:
//! - The flags do not show whether a first release, a rollback or a job has worked yet.
//! - A good release stays good while a restart is in progress, or has failed.
//! - A first release that has failed stays so when it is cancelled.
//! - A pending change that only amends the current release is no release.

use swarm_manager_core::store::{Event, Object};
use swarm_types::service::Service;
use swarm_types::service::releases::{Phase, Releases};

use crate::reach;

/// Checks the change of a service.
///
/// # Errors
/// Fails if the releases and the flags disagree, or an earlier result has changed.
pub fn check(event: &Event) -> Result<(), String> {
    let Some(Object::Service(service)) = event.now() else { return Ok(()) };
    let (stored, inferred) = (&service.releases, Releases::inferred(service));
    reach::met_if(!stored.ended.is_empty());
    let current_agrees = match (stored.current.phase, inferred.current.phase) {
        (Phase::Rolling, Phase::Good) | (Phase::Good, _) | (Phase::Failed, Phase::Undone) => true,
        (stored, inferred) => stored == inferred,
    };
    let next_agrees =
        stored.next.is_none_or(|next| inferred.next.is_some_and(|other| other.phase == next.phase));
    let name = &service.spec.annotations.name;
    if !current_agrees || !next_agrees || stored.ended.iter().any(|release| release.phase.is_in_progress()) {
        return Err(format!("service {name} has the releases {stored:?}, but its flags say {inferred:?}"));
    }
    match event.before() {
        Some(Object::Service(old)) if !keeps_results(old, service) => {
            Err(format!("service {name} had the releases {:?}, and has {stored:?}", old.releases))
        }
        Some(_) | None => Ok(()),
    }
}

fn keeps_results(old: &Service, new: &Service) -> bool {
    let is_good = old.releases.current.phase == Phase::Good;
    let mut results = old.releases.ended.iter().chain(is_good.then_some(&old.releases.current));
    results.all(|before| new.releases.all().all(|release| release.id != before.id || release == before))
}
