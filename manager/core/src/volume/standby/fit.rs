//! Fit: whether a node could run the tasks of a group after a failover, by the scheduler's own filters.
//!
//! Reads:   volumes, the services and tasks that use them, a node and its tasks.
//! Writes:  nothing.
//! Never:   reserves resources: groups that have the same standby node are checked one by one.
//! Start:   [`misfit`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::volume::{Owner, volumes};

use super::failover::awaits_return;
use super::group::Group;
use crate::scheduler::needs::Needs;
use crate::scheduler::{feasibility, filter};
use crate::store::View;
use crate::volume::moving::excluded;

/// Returns the reason why a node cannot get a standby copy of the group, or could not run its tasks.
pub(crate) fn misfit(view: &View, group: &Group, node: &Arc<Node>) -> Option<String> {
    if let Some(reason) = filter::ready(node) {
        return Some(reason.to_string());
    }
    if group.volumes.iter().any(|volume| awaits_return(volume, &node.id)) {
        return Some("its data from before a failover has not been set aside yet".into());
    }
    if let Some(service) = group.names().find_map(|name| excluded(view, name, &node.id)) {
        return Some(format!("excluded by the constraints of service {service}"));
    }
    // Tasks that are stopping release their resources soon.
    let mut info = feasibility::info(view, node, |task| task.is_wanted() && !group.is_used_by(task));
    for (service, count) in demand(view, group) {
        let (spec, mut needs) = (&service.spec.task, Needs::of_service(view, service));
        // A volume that stays behind prevents the failover on every node, and is no reason to stop copying.
        let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 0 };
        volumes(spec, owner).for_each(|volume| needs.assume_data_on(&volume.name, node.id));
        for _ in 0..count {
            if let Some(reason) = filter::check(spec, &needs, &service.id, &info) {
                return Some(format!("service {}: {reason}", service.spec.annotations.name));
            }
            info.hold(spec, &service.id);
        }
    }
    None
}

/// Returns the services with tasks that would move, each with their number. Jobs count only if there is nothing else: a
/// backup job must not prevent the failover of its database.
fn demand<'a>(view: &'a View, group: &Group) -> Vec<(&'a Arc<Service>, usize)> {
    let mut demand = Vec::new();
    for service in group.services(view) {
        let tasks = view.tasks_of_service(&service.id).filter(|task| task.is_wanted() && task.is_live());
        let slots: BTreeSet<u64> =
            tasks.filter(|task| group.is_used_by(task)).map(|task| task.slot).collect();
        demand.extend((!slots.is_empty()).then_some((service, slots.len())));
    }
    if demand.iter().any(|(service, _)| !service.spec.mode.is_job()) {
        demand.retain(|(service, _)| !service.spec.mode.is_job());
    }
    demand
}
