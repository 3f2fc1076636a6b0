//! Pinned services: the move of a volume whose service has a constraint for the old node.
//!
//! Reads:   services, their volumes, nodes.
//! Writes:  the current release: a paused update continues.
//! Never:   starts the new release before the move has ended: its constraints would bar the way back.
//! Start:   [`steps`], [`loosen`], [`resume_updates`].

use std::sync::Arc;

use swarm_types::id::NodeId;
use swarm_types::service::{Service, UpdateState, UpdateStatus};
use swarm_types::task::TaskSpec;
use swarm_types::task::volume::{Owner, volumes};

use crate::scheduler::feasibility::no_room_for;
use crate::shell::quoted;
use crate::store::{Draft, View};

/// Returns the steps by which a service gets to a node that its constraints exclude. They work with any update policy.
pub(super) fn steps(view: &View, service: &str, to: &NodeId) -> String {
    let constraints =
        view.service_by_name(service).into_iter().flat_map(|one| &one.spec.task.placement.constraints);
    let broken = constraints.filter(|constraint| view.node(to).is_some_and(|to| !constraint.matches(to)));
    let flags: Vec<String> =
        broken.map(|one| format!("--constraint-rm {}", quoted(&one.to_string()))).collect();
    if flags.is_empty() {
        return "its image does not support the platform of that node".to_owned();
    }
    format!(
        "run `swarmctl service update {} {service}`, which restarts no task, and repeat this command. Then set the new \
         constraints, also in a stack file",
        flags.join(" ")
    )
}

/// Returns an earlier template without the constraints that the service has dropped since, if a volume decides on the node
/// anyway. Its tasks can then follow the volume in both directions.
pub(crate) fn loosen(view: &View, service: &Service, slot: u64, earlier: &Arc<TaskSpec>) -> Arc<TaskSpec> {
    let current = &service.spec.task.placement.constraints;
    let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot };
    let has_data = |name: &str| view.volume_by_name(name).is_some_and(|volume| volume.newest().is_some());
    let has_dropped = earlier.placement.constraints.iter().any(|one| !current.contains(one));
    let follows_data =
        || volumes(earlier, owner).any(|volume| volume.mount.follow.waits() && has_data(&volume.name));
    let mut spec = Arc::clone(earlier);
    if slot != 0 && has_dropped && follows_data() {
        Arc::make_mut(&mut spec).placement.constraints.retain(|one| current.contains(one));
    }
    spec
}

/// Continues the updates that have paused because their constraints exclude the node which a volume has now left.
pub(super) fn resume_updates(draft: &mut Draft, volume: &str, from: &NodeId) {
    let Some(from) = draft.node(from) else { return };
    let has_waited = |service: &&Arc<Service>| {
        service.is_paused()
            && service.spec.uses_volume(&service.id, volume)
            && !service.spec.task.placement.allows(from, 0)
            && no_room_for(draft, service).is_none()
    };
    let services: Vec<Service> = draft.services().filter(has_waited).map(|one| Service::clone(one)).collect();
    for mut service in services {
        if let Some(paused) = service.update_status().filter(|status| status.state == UpdateState::Paused) {
            let status =
                UpdateStatus { state: UpdateState::Updating, message: "update in progress".into(), ..paused };
            service.releases.current.set_status(Some(status));
            draft.put_service(service);
        }
    }
}
