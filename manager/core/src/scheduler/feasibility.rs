//! Feasibility: whether any node could run a service's new template if its old tasks were stopped.
//!
//! Reads:   nodes and their tasks.
//! Writes:  nothing.
//! Never:   chooses a node.
//! Start:   [`no_room_for`], [`explain`].

use std::sync::Arc;

use swarm_types::id::NodeId;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::Task;

use super::GroupKey;
use super::filter::{self, FilterReason, Summary};
use super::needs::Needs;
use super::node_info::NodeInfo;
use crate::store::View;

/// Returns the reason why no node could run a task of the service's current template, even if all its tasks there were
/// stopped first; none if one could.
pub fn no_room_for(view: &View, service: &Service) -> Option<String> {
    let spec = &service.spec.task;
    let needs = Needs::of_service(view, service);
    let mut summary = Summary::default();
    for node in view.nodes() {
        // The cheap filters first: adding up the tasks of a node is expensive.
        let forever = filter::placement(spec, node)
            .or_else(|| needs.missing(node))
            .or_else(|| filter::host_addrs(spec, node));
        let reason = filter::ready_for(node, spec, &needs).or(forever).or_else(|| {
            // Tasks that are stopping release their resources soon.
            let others = info(view, node, |t| t.service != service.id && t.is_wanted());
            filter::check_totals(spec, &service.id, &others)
        });
        summary.add(reason?.kind());
    }
    Some(summary.to_string())
}

/// Returns the reason for each node on which `task` may not run. Nodes that fit are left out.
pub fn explain(view: &View, task: &Task) -> Vec<(NodeId, FilterReason)> {
    let (only, needs) = (task.node, Needs::of(view, task));
    let nodes = view.nodes().filter(|n| only.is_empty() || n.id == only);
    // The successor of a running task may take its place.
    let predecessor = GroupKey::waiting(task).predecessor;
    let reason = |node: &Arc<Node>| {
        let info = info(view, node, |t| t.id != task.id && t.id != predecessor);
        filter::check(&task.spec, &needs, &task.service, &info).map(|reason| (node.id, reason))
    };
    nodes.filter_map(reason).collect()
}

/// True if the other tasks of a node leave enough resources and ports to `task`.
pub(crate) fn has_room_for(view: &View, task: &Task, node: &Arc<Node>) -> bool {
    filter::check_totals(&task.spec, &task.service, &info(view, node, |t| t.id != task.id)).is_none()
}

/// Returns the totals of the tasks on a node for which `counts` is true.
pub(crate) fn info(view: &View, node: &Arc<Node>, counts: impl Fn(&Task) -> bool) -> NodeInfo {
    let mut info = NodeInfo::new(node.clone());
    view.tasks_on_node(&node.id).filter(|t| counts(t)).for_each(|t| info.add(t));
    info
}
