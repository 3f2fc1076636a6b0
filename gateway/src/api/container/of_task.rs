//! Containers of tasks. The node that runs one describes it; a manager falls back on the task for those of other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use http::StatusCode;
use swarm_gateway_model::inspect::container_status;
use swarm_proto::v1;
use swarm_types::id::{NodeId, TaskId};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use tokio::time::Instant;

use super::{Found, NODE_LIMIT};
use crate::api::all as read;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};

/// Time limit for the other nodes in a list. A client may poll it.
pub(super) const LIST_LIMIT: Duration = Duration::from_secs(1);
/// Most nodes that are called at the same time.
const CONCURRENT_CALLS: usize = 32;
/// Longest wait for the start of a container, and the time between two looks at it.
const START_LIMIT: Duration = Duration::from_secs(5);
const START_PAUSE: Duration = Duration::from_millis(20);
const SIGKILL: i32 = 9;

/// Returns the containers of this node's tasks, and on a manager also those of the other nodes.
pub(super) async fn all(daemon: &Daemon, is_manager: bool) -> Outcome<Vec<Found>> {
    let own = async {
        let listed = daemon.own_node().list_task_containers(v1::ListTaskContainersRequest::default()).await?;
        read::<_, Task>(listed.into_inner().containers)
    };
    let others = async {
        if !is_manager || daemon.has_node_scope {
            return Ok(Vec::new());
        }
        let (info, mut tasks) = tokio::try_join!(daemon.info(), crate::api::task::stored(daemon))?;
        tasks.retain(|task| task.node.as_str() != info.node_id);
        Ok(tasks)
    };
    let (own, others) = tokio::try_join!(own, others)?;
    let all = own.into_iter().chain(others.into_iter().map(as_process));
    Ok(all.filter_map(|task| found(task, is_manager)).collect())
}

/// Gives a stored task the status of its process, which runs before the task is healthy.
fn as_process(mut task: Task) -> Task {
    let status = &mut task.status;
    if status.state == TaskState::Starting && status.container.as_ref().is_some_and(|one| one.pid != 0) {
        (status.state, status.running_since) = (TaskState::Running, status.at);
    }
    task
}

/// A manager also passes calls for its own node through the leader, which audits them.
fn found(task: Task, is_manager: bool) -> Option<Found> {
    let container =
        container_status(&task).filter(|container| !container.container_id.is_empty())?.into_owned();
    let route = if is_manager { task.node } else { NodeId::default() };
    Some(Found { task, container, standalone: None, route })
}

/// Waits until the node has started the container of a task, which a client may know from a task that is `starting`. Returns it as
/// it is if that takes too long.
pub(in crate::api) async fn started(daemon: &Daemon, mut found: Found) -> Found {
    let deadline = Instant::now() + START_LIMIT;
    let is_created =
        |found: &Found| found.standalone.is_none() && found.task.status.state < TaskState::Running;
    while is_created(&found) && Instant::now() < deadline {
        tokio::time::sleep(START_PAUSE).await;
        let id = found.task.id;
        let listed = tokio::time::timeout_at(deadline, of_node(daemon, found.route, vec![id])).await;
        found = listed.ok().flatten().and_then(|mut listed| listed.remove(&id)?).unwrap_or(found);
    }
    found
}

/// Replaces the selected containers of other nodes by the description of their node, and drops those that it has removed.
/// A container stays as it is if its node does not respond within `limit`.
pub(super) async fn describe(
    daemon: &Daemon,
    all: &mut Vec<Found>,
    is_selected: impl Fn(&Found) -> bool,
    limit: Duration,
) -> Outcome<()> {
    let mut by_node = BTreeMap::<NodeId, Vec<TaskId>>::new();
    for found in all.iter().filter(|found| !found.route.is_empty() && is_selected(found)) {
        by_node.entry(found.route).or_default().push(found.task.id);
    }
    if by_node.is_empty() {
        return Ok(());
    }
    let own = daemon.info().await?.node_id;
    by_node.retain(|node, _| node.as_str() != own);
    let calls = futures::stream::iter(by_node).map(|(node, tasks)| of_node(daemon, node, tasks));
    let responses = calls.buffer_unordered(CONCURRENT_CALLS).take_until(tokio::time::sleep(limit));
    let responses: Vec<_> = responses.collect().await;
    let mut described: BTreeMap<TaskId, Option<Found>> = responses.into_iter().flatten().flatten().collect();
    let now = |found: Found| described.remove(&found.task.id).unwrap_or(Some(found));
    *all = std::mem::take(all).into_iter().filter_map(now).collect();
    Ok(())
}

/// Returns the container of each task, if the node has one. An empty id stands for this node.
async fn of_node(
    daemon: &Daemon,
    node: NodeId,
    tasks: Vec<TaskId>,
) -> Option<BTreeMap<TaskId, Option<Found>>> {
    let task_ids = tasks.iter().map(ToString::to_string).collect();
    let request = v1::ListTaskContainersRequest { task_ids, only_networks: false };
    let listed = daemon.node(node.as_str()).ok()?.list_task_containers(request).await.ok()?.into_inner();
    let mut all: BTreeMap<_, _> = tasks.into_iter().map(|id| (id, None)).collect();
    for task in read::<_, Task>(listed.containers).ok()? {
        // A node describes only its own tasks.
        if let Some(place) = all.get_mut(&task.id).filter(|_| node.is_empty() || task.node == node) {
            *place = found(task, !node.is_empty());
        }
    }
    Some(all)
}

/// Returns the container as its node describes it.
pub(super) async fn described(daemon: &Daemon, found: Found) -> Outcome<Found> {
    let missing = Problem::missing(format!("No such container: {}", found.container.container_id));
    let mut all = vec![found];
    describe(daemon, &mut all, |_| true, NODE_LIMIT).await?;
    all.pop().ok_or(missing)
}

/// Sends a signal to a task's container.
pub(in crate::api) async fn signal(daemon: &Daemon, found: &Found, signal: i32) -> Outcome<()> {
    let (node, name) = (found.route.as_str(), found.task.full_name());
    // On a manager, `docker kill $(docker ps -q)` would otherwise end the whole cluster.
    if signal == SIGKILL && !node.is_empty() && node != daemon.info().await?.node_id {
        let service = &found.task.service_annotations.name;
        let remedy = format!("kill it there, or replace all tasks with `service update --force {service}`");
        return Err(Problem::new(
            StatusCode::CONFLICT,
            format!("container {name} is on another node: {remedy}"),
        ));
    }
    let request = v1::SignalTaskContainerRequest { task_id: found.task.id.to_string(), signal };
    daemon.node(node)?.signal_task_container(request).await?;
    Ok(())
}

/// Removes a task's container that has exited.
pub(in crate::api) async fn remove(daemon: &Daemon, found: &Found) -> Outcome<()> {
    let request = v1::RemoveTaskContainerRequest { task_id: found.task.id.to_string() };
    daemon.node(found.route.as_str())?.remove_task_container(request).await?;
    Ok(())
}
