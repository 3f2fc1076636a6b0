//! Renews the leases of tasks whose volumes have standby copies, for as long as a session lasts.

use std::sync::Arc;
use std::time::Duration;

use swarm_proto::v1;
use swarm_types::id::{SessionId, TaskId};
use swarm_types::volume::standby::{Lease, RENEW_EVERY};
use swarm_worker_executor::{Executor, LeaseService};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::transport::Channel;
use tracing::warn;
use v1::dispatcher_client::DispatcherClient;

use super::SessionError;
use super::call::refused;

/// Timeout of a renewal. It ends the session: with long periods of heartbeats, a lease would end before a lost leader
/// is noticed.
const RENEW_TIMEOUT: Duration = Duration::from_secs(3);

/// State of the request of a daemon that stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Extension {
    #[default]
    None,
    /// The containers keep running, and need longer leases.
    Requested,
    /// The host shuts down, and waits until its volumes have reached their standby nodes.
    AwaitsSwitchover,
    Answered,
}

/// Renewals in one session.
pub(super) struct Renewals {
    pub(super) client: DispatcherClient<Channel>,
    pub(super) session: SessionId,
    pub(super) addr: String,
    pub(super) extension: watch::Sender<Extension>,
}

impl Renewals {
    /// Renews the leases, one request at a time, until another manager has to be dialled. Returns the reason.
    pub(super) async fn run(mut self, executor: Arc<dyn Executor>) -> SessionError {
        let Some(leases) = executor.leases() else { return std::future::pending().await };
        let (mut leased, mut extension) = (leases.tasks(), self.extension.subscribe());
        let mut has_failed = false;
        loop {
            let tasks: Vec<TaskId> = leased.borrow_and_update().iter().copied().collect();
            let state = *extension.borrow_and_update();
            let is_idle = tasks.is_empty() && state != Extension::AwaitsSwitchover;
            let next = Instant::now() + RENEW_EVERY;
            let is_stopping = state == Extension::Requested;
            let renewed = if is_idle { Ok(false) } else { self.renew(leases, &tasks, is_stopping).await };
            match renewed {
                Ok(is_pending) => {
                    has_failed = false;
                    if is_stopping || (state == Extension::AwaitsSwitchover && !is_pending) {
                        self.extension.send_replace(Extension::Answered);
                    }
                }
                // Also from a manager without this call. The leases run out unless a later request is answered.
                Err(error @ SessionError::Call { .. }) => {
                    if !std::mem::replace(&mut has_failed, true) {
                        warn!(%error, "leases cannot be renewed, trying again");
                    }
                }
                Err(error) => return error,
            }
            tokio::select! {
                () = sleep_until(next), if !is_idle => {}
                Ok(()) = leased.changed() => {}
                Ok(()) = extension.changed() => {}
            }
        }
    }

    /// Returns true if a switchover from this node is pending.
    async fn renew(
        &mut self,
        leases: &dyn LeaseService,
        tasks: &[TaskId],
        is_stopping: bool,
    ) -> Result<bool, SessionError> {
        let call = "renew leases";
        let request = v1::RenewLeasesRequest {
            session_id: self.session.to_string(),
            task_ids: tasks.iter().map(ToString::to_string).collect(),
            stopping: is_stopping,
        };
        // Before the request, so that a late answer does not end later than the leader assumes.
        let requested_at = leases.now();
        let mut response = match timeout(RENEW_TIMEOUT, self.client.renew_leases(request)).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return Err(refused(call, &self.addr, status)),
            Err(_) => return Err(SessionError::CallTimeout { call, addr: self.addr.clone() }),
        };
        let answers: Vec<(TaskId, Lease)> = tasks
            .iter()
            .filter_map(|task| Some((*task, response.leases.remove(task.as_str())?.into())))
            .collect();
        leases.store(requested_at, answers).await;
        Ok(response.switchover_pending)
    }
}
