//! Asks the nodes what they have at the sources of bind mounts.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::control::resolve;
use swarm_manager_core::store::Object;
use swarm_manager_core::volume::directory::choice;
use swarm_manager_core::volume::directory::survey::{Reports, Survey, is_unplaced};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::task::Task;
use swarm_types::volume::directory::normalize;
use tokio::sync::broadcast::Receiver;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::call::status::denied;
use crate::monitoring::watch::Notification;
use crate::shared::Shared;

/// Interval at which files are noticed that a user has provided for a waiting task.
const PERIOD: Duration = Duration::from_secs(5);
/// Shortest time between two surveys.
const PAUSE: Duration = Duration::from_millis(100);
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Runs the surveys that are due, while this manager leads. Never returns.
pub(crate) async fn run(shared: Arc<Shared>) {
    loop {
        let (view, notifications) = shared.state.watch();
        let survey = Survey::due(&view, shared.now());
        drop(view);
        if let Err(e) = conduct(&shared, &survey).await {
            tracing::info!(error = e.message(), "reports on directories are not stored yet, will retry");
        }
        sleep(PAUSE).await;
        let _due = timeout(PERIOD, until_task_needs_reports(notifications)).await;
    }
}

/// Also returns if notifications were lost.
async fn until_task_needs_reports(mut notifications: Receiver<Notification>) {
    while let Ok(notification) = notifications.recv().await {
        if let Notification::Committed(event) = notification
            && matches!(event.now(), Some(Object::Task(task)) if is_unplaced(task) || has_written(task))
        {
            return;
        }
    }
}

/// True if a task may have filled a directory.
fn has_written(task: &Task) -> bool {
    task.status.container.as_ref().is_some_and(|container| !container.changed_mounts.is_empty())
}

async fn conduct(shared: &Shared, survey: &Survey) -> Result<(), Status> {
    if survey.questions.is_empty() {
        return Ok(());
    }
    let mut calls = Vec::new();
    for (&node, paths) in &survey.questions {
        let call = timeout(ANSWER_WITHIN, reports_of(shared, node, paths.iter().cloned().collect()));
        calls.push(async move { Some((node, call.await.ok()?.ok()?)) });
    }
    let answers = join_all(calls).await.into_iter().flatten().collect();
    let written = shared.write(|draft, _| {
        survey.record(draft, &answers);
        Ok(())
    });
    written.await
}

pub(super) async fn reports_of(shared: &Shared, node: NodeId, paths: Vec<String>) -> Result<Reports, Status> {
    let answer = shared.node_api(node).await?.survey_paths(v1::SurveyPathsRequest { paths }).await?;
    Ok(answer.into_inner().reports.into_iter().map(|(path, report)| (path, report.into())).collect())
}

/// Serves `volume use` for a path.
pub(crate) async fn choose(
    shared: &Shared,
    request: &v1::UseVolumeRequest,
) -> Result<v1::UseVolumeResponse, Status> {
    if request.holder_powered_off {
        return Err(Status::failed_precondition("--force applies only to the failover of a volume"));
    }
    if !request.reference.starts_with('/') {
        return Err(Status::invalid_argument(
            "a directory needs its absolute path, which `swarmctl why SERVICE` shows",
        ));
    }
    let (view, path) = (shared.state.view(), normalize(&request.reference));
    let node = match request.node.as_str() {
        "" => None,
        reference => Some(resolve::node(&view, reference).map_err(|e| denied(&e))?.id),
    };
    conduct(shared, &Survey::of_path(&view, &path)).await?;
    shared.write(|draft, _| choice::choose(draft, &path, node)).await?;
    tracing::info!(path, node.name = request.node, "directory selected for its tasks");
    let is_used = view
        .cluster()
        .and_then(|cluster| cluster.directories.get(&path))
        .is_some_and(|known| !known.homes.is_empty());
    let notice = if is_used {
        String::new()
    } else {
        format!("no task has used {path} yet: the first one may start empty")
    };
    Ok(v1::UseVolumeResponse { notice })
}
