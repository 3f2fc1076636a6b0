//! Cache: when a task may start without the newest data of a volume that holds a cache (`volume-follow=prefer`).
//!
//! Reads:   the node with the newest data, its tasks, services that share the volume.
//! Writes:  nothing.
//! Never:   lets a task start elsewhere because its predecessor still stops on the node.
//! Start:   [`takes`].

use swarm_types::defaults;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::task::Task;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;

use super::GroupKey;
use super::feasibility::info;
use super::filter::check;
use super::needs::Needs;
use super::score::window_ms;
use crate::store::View;

/// True if the node with the newest data of the cache `name` can take the task, now or when others have stopped there. A
/// copy serves one task of a service, so that the others are spread over the nodes; and a node on which the task has
/// failed again and again is avoided, as without a volume. `needs`: the requirements of the task except for volumes.
pub(super) fn takes(view: &View, node: &NodeId, task: &Task, name: &str, needs: &Needs) -> bool {
    let Some(node) = view.node(node) else { return false };
    let in_use = |other: &Task| {
        other.service == task.service
            && other.slot != task.slot
            && volumes(&other.spec, Owner::of(other)).any(|volume| volume.name == name)
    };
    let mut wanted = view.tasks_on_node(&node.id).filter(|other| other.is_wanted() && other.is_live());
    if wanted.any(|other| in_use(other)) {
        return false;
    }
    let info = info(view, node, |other| other.id != task.id && (other.is_wanted() || !other.is_live()));
    let since = Timestamp(view.newest_time().0.saturating_sub(window_ms()));
    check(&task.spec, needs, &task.service, &info).is_none()
        && info.failures_since(&GroupKey::of(task), since) < defaults::MAX_FAILURES
}

/// True if a replicated service other than `own` waits for the newest data of the volume: then it is no cache.
pub(super) fn is_data_of_others(view: &View, own: &ServiceId, name: &str) -> bool {
    let mut others = view.services().filter(|service| service.id != *own);
    others.any(|service| service.spec.waits_for_volume(&service.id, name))
}
