//! A slot that has done its work does not become outdated by a new version of a secret.

use swarm_manager_core::slot::state::{Slot, key_of};
use swarm_manager_core::store::View;
use swarm_manager_core::task::dirty::is_dirty;
use swarm_manager_core::task::rules::has_succeeded;
use swarm_types::data::DataObject;

use crate::reach;

/// Checks the transaction that has created a version.
///
/// # Errors
/// Names a task that would run again.
pub fn check(before: &View, view: &View, data: &DataObject) -> Result<(), String> {
    for new in view.services().filter(|service| service.spec.uses_data(&data.id)) {
        let Some(old) = before.service(&new.id) else { continue };
        let slots = before.tasks_of_service(&old.id).map(|task| Slot::read(before, &old.id, key_of(task)));
        for slot in slots.filter(|slot| slot.wanted().next().is_none()) {
            let done = slot.newest().filter(|task| has_succeeded(task) && !is_dirty(before, task, old));
            let task = done.and_then(|task| view.task(&task.id));
            reach::met_if(task.is_some());
            if let Some(task) = task.filter(|task| is_dirty(view, task, new)) {
                return Err(format!(
                    "{} has finished, and runs again for version {}",
                    task.name(),
                    data.revision
                ));
            }
        }
    }
    Ok(())
}
