//! Obstacle: the reason why a group would not fail over, which users see before its node is lost.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  nothing.
//! Never:   reports a late copy of a ready holder: that depends on the time, and is an alert.
//! Start:   [`of`].

use super::fit::misfit;
use super::group::Group;
use super::{failover, is_ready, restored};
use crate::store::View;

/// Most nodes whose reasons are listed.
const MOST_LISTED: usize = 3;

/// Returns the reason why the group gets no copy, or would not fail over.
pub(crate) fn of(view: &View, group: &Group) -> Option<String> {
    if let Some(advice) = group.volumes.iter().find_map(|volume| restored::advice(view, volume)) {
        return Some(advice);
    }
    if !is_ready(view, &group.holder)
        && let Some(job) = failover::job(view, group)
    {
        return job
            .err()
            .map(|why| format!("no failover from node {}: {why}", view.node_name(&group.holder)));
    }
    if let Some(task) = group.states().flat_map(|standby| &standby.unleased).find_map(|id| view.task(id)) {
        return Some(format!(
            "no copy is made until task {} has ended: it runs without a lease",
            task.name()
        ));
    }
    let Some(to) = group.node() else { return Some(no_node(view, group)) };
    let tasks = failover::waiting_tasks(view, group);
    failover::blocker(view, group, &to, &tasks).or_else(|| {
        if group.copy().is_none() && group.states().all(|standby| standby.copy.is_some()) {
            return Some("the volumes of its task have not been copied together yet".to_owned());
        }
        let mut running = view.tasks_on_node(&group.holder).filter(|task| task.is_wanted() && task.is_live());
        let task = running.find(|task| tasks.is_empty() && !task.spec.job && group.is_used_by(task))?;
        Some(format!("task {} has the restart condition none", task.name()))
    })
}

fn no_node(view: &View, group: &Group) -> String {
    let others = view.nodes().filter(|node| node.id != group.holder);
    let reasons =
        others.filter_map(|node| Some(format!("{}: {}", node.display_name(), misfit(view, group, node)?)));
    match reasons.take(MOST_LISTED).collect::<Vec<_>>().join("; ").as_str() {
        "" => "there is no other node for the standby copy".to_owned(),
        reasons => format!("no other node can take its tasks ({reasons})"),
    }
}
