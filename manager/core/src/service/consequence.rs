//! Consequence: what follows from any change of services, whether a command or a control loop has made it.
//!
//! Reads:   the services before and after a change.
//! Writes:  finished slots; the confinement of stack-limited users; the numbers of releases, and the end of those without
//!          tasks; domains and schedules that come from labels.
//! Never:   lets the caller choose among these steps.
//! Start:   [`with_consequences`].

use swarm_types::id::ServiceId;

use super::release;
use super::rotation::{self, Trigger};
use crate::control::{Denied, stack_limit};
use crate::domain::label_domain;
use crate::job::cronjob;
use crate::store::Draft;

/// Makes a change, and then everything that follows from it. `deployed`: the existing services that it updates or rolls
/// back; others change only because they follow a secret or config.
///
/// Calls may be nested, as the commands of one deploy are. Only the outermost one derives the consequences, because the states
/// in between are never stored.
///
/// # Errors
/// Returns the error of `change`. The draft must be discarded then.
pub(crate) fn with_consequences<T>(
    draft: &mut Draft,
    deployed: &[ServiceId],
    change: impl FnOnce(&mut Draft) -> Result<T, Denied>,
) -> Result<T, Denied> {
    let start = draft.len();
    let is_nested = std::mem::replace(&mut draft.defers_consequences, true);
    let result = change(draft);
    draft.defers_consequences = is_nested;
    if result.is_ok() && !is_nested {
        derive(draft, start, deployed);
    }
    result
}

/// `start`: the number of changes that the draft had before.
fn derive(draft: &mut Draft, start: usize, deployed: &[ServiceId]) {
    for id in draft.services_changed_since(start) {
        let trigger = if deployed.contains(&id) { Trigger::Deploy } else { Trigger::Data };
        rotation::keep_finished(draft, &id, trigger);
    }
    // It may change a template, and the labels of a confined service refer only to its own stack.
    stack_limit::mark(draft);
    for id in draft.services_changed_since(start) {
        release::number(draft, &id);
    }
    label_domain::follow(draft);
    cronjob::follow(draft);
    for id in draft.services_changed_since(start) {
        release::note_scale(draft, &id);
    }
}

#[cfg(test)]
mod tests;
