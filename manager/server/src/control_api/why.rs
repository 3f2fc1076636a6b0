//! Reasons for the state of a service, a task or a node.

use std::sync::Arc;

use swarm_manager_core::monitoring::why::{Finding, Kind, Query, Remedy};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::task::Task;
use tokio::sync::Semaphore;
use tonic::Status;

use crate::call::status::denied;
use crate::shared::Shared;

/// Finds the reasons on a thread of its own: a trial on many nodes must not hold up heartbeats.
pub(super) async fn get(
    shared: &Arc<Shared>,
    view: View,
    request: v1::GetReasonsRequest,
) -> Result<v1::GetReasonsResponse, Status> {
    let (permits, shared) = (Arc::clone(&shared.reason_threads), Arc::clone(shared));
    on_thread(permits, move || reasons(&shared, &view, &request)).await?
}

/// Runs `work` on a thread once there is a permit. The thread holds it, because it goes on if the caller disconnects.
async fn on_thread<T: Send + 'static>(
    permits: Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let permit =
        permits.acquire_owned().await.map_err(|_| Status::unavailable("this manager is stopping"))?;
    let working = tokio::task::spawn_blocking(move || {
        let result = work();
        drop(permit);
        result
    });
    working.await.map_err(|e| Status::internal(format!("find reasons: {e}")))
}

fn reasons(
    shared: &Shared,
    view: &View,
    request: &v1::GetReasonsRequest,
) -> Result<v1::GetReasonsResponse, Status> {
    let kind = match request.kind.as_str() {
        "" => Kind::Any,
        "service" => Kind::Service,
        "task" => Kind::Task,
        "node" => Kind::Node,
        other => return Err(Status::invalid_argument(format!("kind: {other} is not service, task or node"))),
    };
    let reported = |task: &Task| shared.passing.overlay(task);
    let problems = shared.network_problems.of_tasks(view);
    let query = Query { view, now: shared.now(), reported: &reported, problems: &problems };
    let findings = query.about(kind, &request.reference).map_err(|e| denied(&e))?;
    Ok(v1::GetReasonsResponse { findings: findings.into_iter().map(to_wire).collect() })
}

fn to_wire(finding: Finding) -> v1::Finding {
    let Finding { topic, subject, text, details, remedies } = finding;
    let remedies =
        remedies.into_iter().map(|Remedy { steps, effect }| v1::Remedy { steps, effect }).collect();
    v1::Finding {
        topic: topic.as_str().to_owned(),
        is_problem: topic.is_problem(),
        subject,
        text,
        details,
        remedies,
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_thread_keeps_its_permit_after_its_caller_has_left() {
        let permits = Arc::new(Semaphore::new(1));
        let (release, released) = std::sync::mpsc::channel::<()>();
        let abandoned = on_thread(Arc::clone(&permits), move || released.recv().is_ok());
        assert!(abandoned.now_or_never().is_none());
        assert_eq!(permits.available_permits(), 0);
        release.send(()).unwrap();
        assert_eq!(on_thread(Arc::clone(&permits), || 7).await.unwrap(), 7);
        assert_eq!(permits.available_permits(), 1);
    }
}
