//! Only the rollout gives a slot another program, and it does not while the release is held.
//!
//! Intended exceptions:
//! - Jobs have runs instead of a rollout.
//! - A plan cannot know the changes after the version that it was made from.

use swarm_manager_core::store::{SlotKey, View};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;

use crate::reach;

/// Checks a new task. `before` is the store without it, `base` the version of the store that the plan was made from.
///
/// # Errors
/// Fails if a replacement has a template that its slot did not have, or the rollout of a held release has created it.
pub fn check(before: &View, view: &View, made: &Task, base: Option<u64>) -> Result<(), String> {
    let service = view.service(&made.service).filter(|service| !service.spec.mode.is_job());
    let Some(service) = service.filter(|_| base == Some(before.version())) else { return Ok(()) };
    let mut slot = before.tasks_of_slot(&made.service, SlotKey::of(made)).filter(|old| old.is_wanted());
    reach::met_if(service.is_held());
    reach::met_if(
        !matches!(made.origin.cause, Cause::SpecChanged | Cause::EmptySlot)
            && made.spec_version != service.spec_version,
    );
    match made.origin.cause {
        Cause::SpecChanged if service.is_held() => Err(format!("{} has a release that is held", made.name())),
        Cause::SpecChanged | Cause::EmptySlot => Ok(()),
        _ if slot.any(|old| old.spec.runs_as(&made.spec)) => Ok(()),
        cause => Err(format!("{} has another template, with the cause {cause:?}", made.name())),
    }
}
