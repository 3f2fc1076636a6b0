//! Calls of a session outside of its stream.

use std::time::Duration;

use swarm_proto::{LEADER_METADATA, v1};
use swarm_types::defaults;
use swarm_types::id::{SessionId, TaskId};
use swarm_types::network::set::NetworkReport;
use swarm_types::task::TaskStatus;
use swarm_types::task::state::TaskState;
use swarm_worker_core::backoff::PATIENCE;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};
use v1::dispatcher_client::DispatcherClient;

use super::SessionError;

/// Shortest timeout of a heartbeat; otherwise it is two periods. A timeout ends the session.
const MIN_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);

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

/// Sends heartbeats until one fails, and returns the error. They carry changes of the disk pressure, because a new
/// registration would interrupt the calls that free space, such as the move of a volume.
pub(super) async fn heart(
    mut client: DispatcherClient<Channel>,
    session: SessionId,
    addr: String,
    mut period_watch: watch::Receiver<Duration>,
    patient_until: watch::Receiver<Instant>,
    mut pressure: watch::Receiver<String>,
) -> SessionError {
    let call = "heartbeat";
    let mut every = *period_watch.borrow_and_update();
    let mut next = Instant::now() + every;
    loop {
        let disk_pressure = tokio::select! {
            () = tokio::time::sleep_until(next) => None,
            Ok(()) = pressure.changed() => Some(pressure.borrow_and_update().clone()),
            Ok(()) = period_watch.changed() => {
                every = *period_watch.borrow_and_update();
                next = next.min(Instant::now() + every);
                continue;
            }
        };
        next = Instant::now() + every;
        let request = v1::HeartbeatRequest { session_id: session.to_string(), disk_pressure };
        let patience = limit((every * 2).max(MIN_HEARTBEAT_TIMEOUT), &patient_until);
        match timeout(patience, client.heartbeat(request)).await {
            Ok(Ok(answer)) => {
                let ms = answer.into_inner().period_ms;
                if ms > 0 {
                    every = period(ms);
                }
            }
            Ok(Err(status)) => return refused(call, &addr, status),
            Err(_) => return SessionError::CallTimeout { call, addr },
        }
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
        // Managers of versions without networks do not have this call.
        Ok(Err(status)) if status.code() == Code::Unimplemented => Ok(()),
        Ok(Err(status)) => Err(refused(call, &addr, status)),
        Err(_) => Err(SessionError::CallTimeout { call, addr }),
    }
}
