//! Commands for tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_manager_core::control::resolve;
use swarm_manager_core::scheduler::{self, GroupKey};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::id::{NodeId, TaskId};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskStatus};
use swarm_types::time::Timestamp;
use tonic::Status;

use crate::call::status::denied;
use crate::node::logs::Selection;
use crate::shared::Shared;

/// Most tasks in the store for which a list is made in the caller's thread.
const FEW_TASKS: usize = 128;

/// Returns a task with its transient state, as users see it.
pub(super) fn shown(shared: &Shared, task: &Arc<Task>) -> v1::Task {
    match shared.passing.overlay(task) {
        Some(newer) => (&newer).into(),
        None => task.as_ref().into(),
    }
}

/// Lists tasks, many of them on a thread of its own: heartbeats and messages between managers must not wait for a long list.
pub(super) async fn list(
    shared: &Arc<Shared>,
    view: View,
    request: v1::ListTasksRequest,
) -> Result<v1::ListTasksResponse, Status> {
    // Each reference of a request adds its tasks, also a repeated one.
    let lists = (request.services.len() + request.nodes.len()).max(1);
    if view.task_count().max(1).saturating_mul(lists) <= FEW_TASKS {
        return listed(shared, &view, &request);
    }
    let shared = Arc::clone(shared);
    let listing = tokio::task::spawn_blocking(move || listed(&shared, &view, &request));
    listing.await.map_err(|e| Status::internal(format!("list tasks: {e}")))?
}

fn listed(
    shared: &Shared,
    view: &View,
    request: &v1::ListTasksRequest,
) -> Result<v1::ListTasksResponse, Status> {
    let mut tasks: Vec<&Arc<Task>> = Vec::new();
    for reference in &request.services {
        let service = resolve::service(view, reference).map_err(|e| denied(&e))?;
        tasks.extend(view.tasks_of_service(&service.id));
    }
    for reference in &request.nodes {
        let node = resolve::node(view, reference).map_err(|e| denied(&e))?;
        tasks.extend(view.tasks_on_node(&node.id));
    }
    if request.services.is_empty() && request.nodes.is_empty() {
        tasks.extend(view.tasks());
    }
    let reasons = reasons(&tasks);
    let next = match usize::try_from(request.most).unwrap_or(usize::MAX) {
        0 => String::new(),
        most => cut(&mut tasks, &request.after, most)?,
    };
    let ids: BTreeSet<NodeId> = tasks.iter().map(|t| t.node).filter(|n| !n.is_empty()).collect();
    let name = |id: &NodeId| view.node(id).map(|n| (id.to_string(), n.display_name().to_owned()));
    let node_names: BTreeMap<_, _> = ids.iter().filter_map(name).collect();
    let to_wire = |task: &&Arc<Task>| {
        let mut wire = shown(shared, task);
        if let (true, Some(status)) = (waits(task), wire.status.as_mut()) {
            let first = reasons[&GroupKey::of(task)];
            status.err.clone_from(&first.err);
            status.reason = v1::task_status::Reason::from(first.reason).into();
        }
        wire
    };
    Ok(v1::ListTasksResponse { tasks: tasks.iter().map(to_wire).collect(), node_names, next })
}

/// Keeps the first `most` tasks after the id `after`, in the order of their ids. Returns the last id if there are more tasks.
fn cut(tasks: &mut Vec<&Arc<Task>>, after: &str, most: usize) -> Result<String, Status> {
    if !after.is_empty() {
        let after: TaskId = after.parse().map_err(|_| Status::invalid_argument("after: malformed"))?;
        tasks.retain(|task| task.id > after);
    }
    // Sorting all of them for each part would take longer than the part.
    let is_cut = tasks.len() > most;
    if is_cut {
        tasks.select_nth_unstable_by_key(most - 1, |task| task.id);
        tasks.truncate(most);
    }
    tasks.sort_unstable_by_key(|task| task.id);
    Ok(tasks.last().filter(|_| is_cut).map(|last| last.id.to_string()).unwrap_or_default())
}

fn waits(task: &Task) -> bool {
    task.status.state == TaskState::Pending && task.node.is_empty()
}

/// Returns the statuses with the reasons for which tasks wait. Tasks with the same template have the same reason, and the scheduler
/// updates it only for the first of them.
fn reasons<'a>(tasks: &[&'a Arc<Task>]) -> BTreeMap<GroupKey, &'a TaskStatus> {
    let mut first: BTreeMap<GroupKey, &Arc<Task>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| waits(task)) {
        let known = first.entry(GroupKey::of(task)).or_insert(task);
        if (task.slot, task.id) < (known.slot, known.id) {
            *known = task;
        }
    }
    first.into_iter().map(|(group, task)| (group, &task.status)).collect()
}

pub(super) fn get(
    shared: &Shared,
    view: &View,
    request: &v1::GetTaskRequest,
) -> Result<v1::GetTaskResponse, Status> {
    let task = resolve::task(view, &request.reference).map_err(|e| denied(&e))?;
    let waits = task.status.state <= TaskState::Pending && task.desired_state <= TaskState::Running;
    let unfit = if waits { scheduler::explain(view, task) } else { Vec::new() };
    let unfit_nodes = unfit.into_iter().map(|(node, why)| v1::NodeReason {
        node_id: node.to_string(),
        node_name: view.node(&node).map(|n| n.display_name().to_owned()).unwrap_or_default(),
        reason: why.to_string(),
    });
    Ok(v1::GetTaskResponse { task: Some(shown(shared, task)), unfit_nodes: unfit_nodes.collect() })
}

/// Converts a request for logs.
pub(super) fn selection(
    view: &View,
    requested_at: Timestamp,
    request: v1::LogsRequest,
) -> Result<Selection, Status> {
    let service = |r: &String| resolve::service(view, r).map(|s| s.id).map_err(|e| denied(&e));
    let task = |r: &String| resolve::task(view, r).map(|t| t.id).map_err(|e| denied(&e));
    let options = request.options.ok_or_else(|| Status::invalid_argument("options: missing"))?;
    Ok(Selection {
        services: request.services.iter().map(service).collect::<Result<_, _>>()?,
        tasks: request.tasks.iter().map(task).collect::<Result<_, _>>()?,
        options,
        grep: request.grep,
        grep_any_case: request.grep_any_case,
        requested_at,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_tasks_of_a_group_wait_for_what_the_first_one_waits_for() {
        let task = |slot, state, err: &str| {
            let mut task = Task { id: format!("t{slot}").into(), slot, ..Task::default() };
            (task.status.state, task.status.err) = (state, err.into());
            Arc::new(task)
        };
        let all = [
            task(200, TaskState::Pending, "of yesterday"),
            task(1, TaskState::Running, "no reason"),
            task(2, TaskState::Pending, "of today"),
        ];
        let reasons = reasons(&all.iter().collect::<Vec<_>>());
        assert_eq!(reasons.into_values().map(|status| &status.err).collect::<Vec<_>>(), ["of today"]);
    }

    #[test]
    fn parts_of_a_list_have_each_task_once() {
        let all: Vec<_> = (0..10_u32)
            .map(|n| Arc::new(Task { id: format!("t{}", n * 7 % 10).into(), ..Task::default() }))
            .collect();
        let (mut found, mut after) = (Vec::new(), String::new());
        loop {
            let mut part: Vec<_> = all.iter().collect();
            after = cut(&mut part, &after, 4).unwrap();
            found.extend(part.iter().map(|task| task.id.to_string()));
            if after.is_empty() {
                break;
            }
        }
        assert_eq!(found, (0..10).map(|n| format!("t{n}")).collect::<Vec<_>>());
        assert_eq!(cut(&mut all.iter().collect(), "", 10).unwrap(), "", "no empty part at the end");
    }
}
