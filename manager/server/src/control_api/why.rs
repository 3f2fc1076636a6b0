//! Verdicts of services, and reasons for the state of a service, a task or a node.

use std::sync::Arc;

use swarm_manager_core::control::resolve;
use swarm_manager_core::monitoring::verdict::{Health, Verdict, judge};
use swarm_manager_core::monitoring::why::{Action, Finding, Kind, Query, Remedy};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::service::Service;
use swarm_types::task::Task;
use tokio::sync::Semaphore;
use tonic::Status;

use crate::call::status::denied;
use crate::call::user_rights;
use crate::shared::Shared;

/// Most problems of a list that get their findings: each may try all nodes.
const MOST_EXPLAINED: usize = 50;

pub(super) async fn get(
    shared: &Arc<Shared>,
    view: View,
    request: v1::GetReasonsRequest,
) -> Result<v1::GetReasonsResponse, Status> {
    with_query(shared, view, move |query| reasons(query, &request)).await?
}

pub(super) async fn verdicts(shared: &Arc<Shared>, view: View) -> Result<v1::ListVerdictsResponse, Status> {
    let stacks = user_rights::stacks();
    let list = move |query: &Query<'_>| {
        let is_own = |service: &&Arc<Service>| {
            stacks.as_ref().is_none_or(|rights| rights.owns(&service.spec.annotations.labels))
        };
        let mut problems = 0;
        let verdict = |service: &Arc<Service>| {
            let (verdict, findings) = if problems < MOST_EXPLAINED {
                query.diagnose(service)
            } else {
                (judge(query, service), Vec::new())
            };
            problems += usize::from(verdict.problem.is_some());
            v1::Verdict {
                findings: findings.into_iter().map(to_wire).collect(),
                ..verdict_to_wire(service, verdict)
            }
        };
        v1::ListVerdictsResponse { verdicts: query.view.services().filter(is_own).map(verdict).collect() }
    };
    with_query(shared, view, list).await
}

/// Runs `work` on a thread of its own: a trial on many nodes must not hold up heartbeats.
pub(super) async fn with_query<T: Send + 'static>(
    shared: &Arc<Shared>,
    view: View,
    work: impl FnOnce(&Query<'_>) -> T + Send + 'static,
) -> Result<T, Status> {
    let (permits, shared) = (Arc::clone(&shared.reason_threads), Arc::clone(shared));
    on_thread(permits, move || {
        let reported = |task: &Task| shared.passing.overlay(task);
        let problems = shared.network_problems.of_tasks(&view);
        work(&Query { view: &view, now: shared.now(), reported: &reported, problems: &problems })
    })
    .await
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

fn reasons(query: &Query<'_>, request: &v1::GetReasonsRequest) -> Result<v1::GetReasonsResponse, Status> {
    let kind = match request.kind.as_str() {
        "" => Kind::Any,
        "service" => Kind::Service,
        "task" => Kind::Task,
        "node" => Kind::Node,
        other => return Err(Status::invalid_argument(format!("kind: {other} is not service, task or node"))),
    };
    let findings = query.about(kind, &request.reference).map_err(|e| denied(&e))?;
    let service = resolve::service(query.view, &request.reference).ok();
    let service = service.filter(|_| matches!(kind, Kind::Any | Kind::Service));
    let verdict = service.map(|service| verdict_to_wire(service, judge(query, service)));
    Ok(v1::GetReasonsResponse { findings: findings.into_iter().map(to_wire).collect(), verdict })
}

fn verdict_to_wire(service: &Service, Verdict { health, running, wanted, problem }: Verdict) -> v1::Verdict {
    let health = match health {
        Health::Healthy => v1::verdict::Health::Healthy,
        Health::Changing => v1::verdict::Health::Changing,
        Health::Degraded => v1::verdict::Health::Degraded,
        Health::Failed => v1::verdict::Health::Failed,
    };
    let problem = problem.unwrap_or_default();
    v1::Verdict {
        service_id: service.id.to_string(),
        service_name: service.spec.annotations.name.clone(),
        health: health.into(),
        running_tasks: running,
        wanted_tasks: wanted,
        cause: problem.cause,
        since_ms: problem.since.0,
        failed_task_id: problem.failed_task.to_string(),
        findings: Vec::new(),
    }
}

fn to_wire(finding: Finding) -> v1::Finding {
    let is_problem = finding.is_problem();
    let Finding { topic, subject, text, details, remedies, .. } = finding;
    let remedies = remedies.into_iter().map(remedy_to_wire).collect();
    v1::Finding { topic: topic.as_str().to_owned(), is_problem, subject, text, details, remedies }
}

fn remedy_to_wire(Remedy { steps, effect }: Remedy) -> v1::Remedy {
    let command = |step: &Action| match step {
        Action::Command(arguments) => v1::RemedyCommand { arguments: arguments.clone() },
        Action::Instruction(_) => v1::RemedyCommand::default(),
    };
    v1::Remedy {
        steps: steps.iter().map(ToString::to_string).collect(),
        effect,
        commands: steps.iter().map(command).collect(),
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
