//! Hands the tasks of this node over to other nodes before the host shuts down.
//!
//! The managers decide what happens to each task, as for a drain. This only waits for them, and never without a limit:
//! whatever still runs afterwards is stopped by [`crate::shutdown`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults::{SHUTDOWN_HANDOVER, STOP_GRACE_PERIOD, WITHDRAW_TIMEOUT};
use swarm_types::id::ServiceId;
use swarm_types::network::floating::FloatingStatus;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_worker_agent::Status;
use tokio::time::{sleep, timeout};

use super::lease::is_needed_for_quorum;
use super::{Machine, Member};
use crate::manager_role::ManagerRole;

/// Time for the managers to confirm the announcement, or to record a status. It outlasts the election of a leader.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the confirmation if the node has a session. It must open another one, which is slow on a busy host.
const CONNECTED_TIMEOUT: Duration = Duration::from_secs(15);
/// Longest time that a manager without which there is no quorum waits for the replacements of its tasks.
const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest wait for the final copies of volumes, and for their switchover to the standby nodes.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest wait until other nodes have taken over the floating addresses, which may need a hook.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(30);
const LEADER_DELAY: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Member {
    /// Announces the shutdown, and waits until the managers have taken the tasks out of the load balancers and stopped
    /// them, and until volumes with a standby copy have switched over. The agent and the manager must still run.
    pub(crate) async fn hand_over_tasks(&self, machine: &Machine) {
        self.try_hand_over(machine).await;
    }

    /// Returns false if no manager has confirmed the shutdown, or the end of the switchovers.
    async fn try_hand_over(&self, machine: &Machine) -> bool {
        let services: BTreeSet<ServiceId> = self.live_tasks().iter().map(|task| task.service).collect();
        let mut status = self.agent.status();
        let limit = if status.borrow().session.is_some() { CONNECTED_TIMEOUT } else { MANAGER_TIMEOUT };
        self.agent.announce_shutdown();
        let is_confirmed =
            |status: &Status| status.node.as_ref().is_some_and(|n| n.description.is_shutting_down);
        if !timeout(limit, status.wait_for(is_confirmed)).await.is_ok_and(|seen| seen.is_ok()) {
            tracing::info!("no manager confirmed the shutdown: tasks are stopped without a handover");
            return false;
        }
        tracing::info!("system is shutting down: moving tasks to other nodes");
        let tasks = || self.live_tasks();
        let limit = SHUTDOWN_HANDOVER + WITHDRAW_TIMEOUT + MANAGER_TIMEOUT;
        // Without a session, as when the other managers shut down too, no further decision can arrive.
        let mut connected_at = tokio::time::Instant::now();
        let mut is_cut_off = || {
            if status.borrow().session.is_some() {
                connected_at = tokio::time::Instant::now();
            }
            connected_at.elapsed() > MANAGER_TIMEOUT
        };
        wait_until(limit, || is_cut_off() || !tasks().iter().any(|task| task.is_wanted())).await;
        let grace = |task: &Arc<Task>| task.spec.container.stop_grace_period.unwrap_or(STOP_GRACE_PERIOD);
        let longest = tasks().iter().map(grace).max().unwrap_or_default();
        wait_until(longest + MANAGER_TIMEOUT, || tasks().iter().all(|task| task.is_wanted())).await;
        wait_until(MANAGER_TIMEOUT, || status.borrow().owed == 0 || status.borrow().session.is_none()).await;
        let mut is_complete = true;
        if machine.executor.leases().is_some() {
            tokio::select! {
                () = self.agent.until_switched_over() => {}
                () = wait_until(SWITCHOVER_TIMEOUT, is_cut_off) => {
                    tracing::info!("no manager confirmed that all standby copies are up to date");
                    is_complete = false;
                }
            }
        }
        wait_for_addresses(machine).await;
        if let Some(role) = self.manager.as_ref().filter(|role| is_needed_for_quorum(role)) {
            wait_for_replacements(role, &services, machine).await;
        }
        is_complete
    }

    /// Hands the tasks over as for a shutdown if one of them has a volume with a standby copy: a failover would lose its last
    /// writes. Returns false if that did not finish; the tasks then start on this node again.
    pub(crate) async fn switch_over_volumes(&self, machine: &Machine) -> bool {
        let has_leases = machine.executor.leases().is_some_and(|leases| !leases.tasks().borrow().is_empty());
        let status = self.agent.status();
        let is_removed = status.borrow().removed;
        // The tasks that a failed attempt has stopped may not have their leases yet.
        let is_needed = !is_removed && (has_leases || self.agent.has_announced_shutdown());
        if !is_needed || self.try_hand_over(machine).await {
            return true;
        }
        self.agent.cancel_shutdown();
        // Otherwise the next attempt could take this confirmation for its own.
        wait_until(CONNECTED_TIMEOUT, || {
            status.borrow().node.as_ref().is_none_or(|node| !node.description.is_shutting_down)
        })
        .await;
        false
    }

    fn live_tasks(&self) -> Vec<Arc<Task>> {
        let mut tasks = self.agent.tasks();
        tasks.retain(|task| task.is_live());
        tasks
    }
}

/// Serves the floating addresses until their new holders do. One without a successor stays here.
async fn wait_for_addresses(machine: &Machine) {
    let status = machine.executor.networks().status();
    let any = |test: fn(&FloatingStatus) -> bool| status.borrow().description.floating.values().any(test);
    // The new holder is chosen together with the confirmation of the shutdown, but sent in another message.
    wait_until(LEADER_DELAY * 2, || !any(|address| address.is_held)).await;
    wait_until(ADDRESS_TIMEOUT, || !any(|address| address.is_releasing)).await;
}

/// Keeps the quorum until the new tasks of these services run: only a leader can add them to the load balancers.
async fn wait_for_replacements(role: &ManagerRole, services: &BTreeSet<ServiceId>, machine: &Machine) {
    let is_starting = |task: &Arc<Task>| {
        let is_due = task.is_wanted() && task.start_after <= machine.clock.now();
        is_due && (TaskState::Assigned..TaskState::Running).contains(&task.status.state)
    };
    // The leader needs a moment to act on a status: before this wait, to place a replacement, and after it, to send the
    // new backends to the nodes.
    sleep(LEADER_DELAY).await;
    wait_until(REPLACEMENT_TIMEOUT, || {
        let view = role.manager.state().view();
        !services.iter().any(|service| view.tasks_of_service(service).any(is_starting))
    })
    .await;
    sleep(LEADER_DELAY).await;
}

/// Waits until the condition holds or the time is over.
async fn wait_until(limit: Duration, mut condition: impl FnMut() -> bool) {
    let end = tokio::time::Instant::now() + limit;
    while !condition() && tokio::time::Instant::now() < end {
        sleep(POLL_INTERVAL).await;
    }
}
