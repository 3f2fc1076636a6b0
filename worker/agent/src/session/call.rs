//! Reports of a session, and the time limits and errors of its calls.

use std::time::Duration;

use swarm_proto::{LEADER_METADATA, v1};
use swarm_types::defaults;
use swarm_types::id::TaskId;
use swarm_types::network::set::NetworkReport;
use swarm_types::task::TaskStatus;
use swarm_types::task::state::TaskState;
use swarm_worker_core::backoff::PATIENCE;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::Status;
use tonic::transport::Channel;
use v1::dispatcher_client::DispatcherClient;

use super::SessionError;

/// Returns the time limit of a call, which is longer until the time in `patient_until`.
pub(super) fn limit(usual: Duration, patient_until: &watch::Receiver<Instant>) -> Duration {
    if Instant::now() < *patient_until.borrow() { usual * PATIENCE } else { usual }
}

pub(super) fn period(ms: u64) -> Duration {
    if ms == 0 { defaults::HEARTBEAT_PERIOD } else { Duration::from_millis(ms) }
}

/// Converts an error status: a redirect if it names another manager as the leader.
pub(super) fn refused(call: &'static str, addr: &str, status: Status) -> SessionError {
    let leader = status.metadata().get(LEADER_METADATA).and_then(|v| v.to_str().ok());
    match leader.filter(|l| !l.is_empty() && *l != addr) {
        Some(leader) => SessionError::Redirected { addr: addr.into(), leader: leader.into() },
        None => SessionError::Call { call, addr: addr.into(), status: Box::new(status) },
    }
}

pub(super) async fn report(
    mut client: DispatcherClient<Channel>,
    session_id: String,
    addr: String,
    statuses: Vec<(TaskId, TaskStatus)>,
    limit: Duration,
) -> Result<Vec<(TaskId, TaskState)>, SessionError> {
    let call = "report statuses";
    let update = |(id, status): &(TaskId, TaskStatus)| v1::TaskStatusUpdate {
        task_id: id.to_string(),
        status: Some(status.into()),
    };
    let updates = statuses.iter().map(update).collect();
    let request = v1::UpdateTaskStatusRequest { session_id, updates };
    match timeout(limit, client.update_task_status(request)).await {
        Ok(Ok(_)) => Ok(statuses.into_iter().map(|(id, status)| (id, status.state)).collect()),
        Ok(Err(status)) => Err(refused(call, &addr, status)),
        Err(_) => Err(SessionError::CallTimeout { call, addr }),
    }
}

pub(super) async fn report_networks(
    mut client: DispatcherClient<Channel>,
    session_id: String,
    addr: String,
    report: NetworkReport,
    limit: Duration,
) -> Result<(), SessionError> {
    let call = "report networks";
    let request = v1::UpdateNetworkStatusRequest {
        session_id,
        applied: report.applied,
        problems: report.problems.iter().map(Into::into).collect(),
        description: report.description.as_ref().map(Into::into),
    };
    match timeout(limit, client.update_network_status(request)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(refused(call, &addr, status)),
        Err(_) => Err(SessionError::CallTimeout { call, addr }),
    }
}
