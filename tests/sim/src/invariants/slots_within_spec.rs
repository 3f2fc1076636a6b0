//! A new task fills a slot of the spec, and no slot has more wanted tasks than the update order allows: one, or
//! two while one starts before the other stops.
//!
//! Intended exceptions:
//! - A plan made before the last change of the spec (`base` is older than the service) may fill slots that the
//!   new spec lacks; the next plan removes them. If the store refused such plans, a user who changes one
//!   service without pause would keep the leader from planning for all others.
//! - The same applies to a plan made before the removal of the service. The store refuses it only if its tasks
//!   have the service's current template. `settles` checks that the others are removed.
//! - A task that is only prepared does not count, because it does not run.
//! - A task whose node is down does not count: another task runs beside it until its state is known.
//! - If the update order changed during an update, a slot may keep more wanted tasks than the new order allows
//!   until the update reaches it. It must not get more.

use std::collections::BTreeMap;

use swarm_manager_core::node::absence::is_lost;
use swarm_manager_core::store::View;
use swarm_types::id::NodeId;
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::policy::UpdateOrder;
use swarm_types::task::state::TaskState;

use crate::reach;

/// Checks the slots of a service that just got a task. `before` is the store without the task, `base` the
/// version of the store that the plan was made from, and `removal` the one that removed the service.
///
/// # Errors
/// Fails if the task added a slot that the spec lacks, or a slot has too many tasks.
pub fn check(
    before: &View,
    view: &View,
    made: &Task,
    base: Option<u64>,
    removal: Option<u64>,
) -> Result<(), String> {
    // Steps fill no slot: `step_comes_first` checks them.
    if Step::of(&made.service).is_some() {
        return Ok(());
    }
    let Some(base) = base else { return Err(format!("task {} is of no plan", made.id)) };
    if removal.is_some_and(|removal| removal > base) {
        return Ok(());
    }
    let Some(service) = view.service(&made.service) else {
        return Err(format!("task {} was made for no service", made.id));
    };
    // The plan itself may have changed the service: compare with the service before it.
    let overtaken = before.service(&made.service).is_some_and(|s| s.meta.version > base);
    let name = &service.spec.annotations.name;
    let (old, new) = (slots(before, service), slots(view, service));
    if let Mode::Replicated { replicas } = service.spec.mode
        && new.len() > old.len()
        // A replacement in a surplus slot adds no slot, also if its predecessor has ended.
        && !before.tasks_of_service(&service.id).any(|task| task.slot == made.slot && task.is_wanted())
        && !overtaken
        && new.len() as u64 > replicas
    {
        return Err(format!("{name} has {} slots and {replicas} replicas", new.len()));
    }
    let most = match service.spec.update.order {
        UpdateOrder::StopFirst if !overtaken => 1,
        UpdateOrder::StopFirst | UpdateOrder::StartFirst => 2,
    };
    let key = (made.slot, if made.slot == 0 { made.node } else { NodeId::MIN });
    let (had, has) = (old.get(&key).copied().unwrap_or(0), new.get(&key).copied().unwrap_or(0));
    reach::met();
    if has > most.max(had) {
        return Err(format!("{name}.{} has {has} wanted tasks, {had} before", made.slot));
    }
    Ok(())
}

/// Returns the number of tasks that may run in each slot.
fn slots(view: &View, service: &Service) -> BTreeMap<(u64, NodeId), usize> {
    let mut slots = BTreeMap::new();
    for task in view.tasks_of_service(&service.id).filter(|t| t.is_wanted() && t.is_live()) {
        let node = if task.slot == 0 { task.node } else { NodeId::MIN };
        let may_run = task.desired_state == TaskState::Running && !is_lost(task);
        *slots.entry((task.slot, node)).or_default() += usize::from(may_run);
    }
    slots
}
