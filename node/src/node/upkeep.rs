//! Maintenance by the node itself: renews its certificate, follows its assigned role and its address, restarts a failed manager.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_identity::renewal;
use swarm_types::node::Role;
use swarm_types::time::Timestamp;
use tokio::sync::watch;

use super::{Node, Phase};
use crate::manager_role::Outside;
use crate::member::{Member, MemberError, not_running};
use crate::state_dir::NodeRecord;
use crate::{address_change, entropy};
use swarm_sys::error::chain;

/// Pause after a failure; longer after several.
const RETRY: Duration = Duration::from_secs(1);
const LONGEST_SLEEP: Duration = Duration::from_secs(2);
/// Failures in a row, within ten seconds, that are no trouble yet if the managers did not answer: they may be electing a
/// leader.
const ELECTION: u32 = 4;
/// Shortest time between two checks of the host's address.
const ADDRESS_PERIOD: Duration = Duration::from_secs(5);

impl Node {
    /// Renews the certificate in time, follows the role that the managers assign, and restarts a manager whose log
    /// failed. Runs until the daemon stops.
    pub(crate) async fn keep_up(self: Arc<Self>) {
        let mut failures = 0;
        let jitter = entropy::seed().map(|s| s.0).unwrap_or_default();
        let mut checked_at = None::<tokio::time::Instant>;
        loop {
            if checked_at.is_none_or(|at| at.elapsed() >= ADDRESS_PERIOD) && self.check_address().await {
                checked_at = Some(tokio::time::Instant::now());
            }
            // Created before the check, so that changes during the check are not missed.
            let news = self.news().await;
            match self.upkeep(jitter).await {
                Ok(()) => failures = 0,
                Err(e) => {
                    failures += 1;
                    self.note_trouble(&e).await;
                    let error = chain(&e);
                    let may_pass = failures <= ELECTION && e.is_about_managers();
                    if may_pass || self.stop.is_cancelled() {
                        tracing::info!(error, failures, "node maintenance has not succeeded yet");
                    } else {
                        tracing::warn!(error, failures, "node maintenance failed, will retry");
                    }
                }
            }
            tokio::select! {
                () = self.stop.cancelled() => return,
                () = self.something_to_do(news, jitter, failures) => {}
            }
        }
    }

    /// Stops the node's roles if its host has got another address: upkeep starts them again. False outside a cluster.
    async fn check_address(&self) -> bool {
        let mut phase = self.phase.lock().await;
        let Phase::Member(active) = &*phase else { return false };
        if address_change::detect(&self.machine.state, &active.record).is_some()
            && let Phase::Member(active) =
                std::mem::replace(&mut *phase, Phase::Failed("its address has changed".into()))
        {
            active.pause(&self.machine).await;
        }
        true
    }

    /// Returns the record with the present address of the host, and stores it if that has changed.
    pub(super) fn follow_address(&self, record: NodeRecord) -> Result<NodeRecord, MemberError> {
        let state = &self.machine.state;
        let Some(moved) = address_change::detect(state, &record) else { return Ok(record) };
        tracing::info!(
            old = record.advertise_addr,
            new = moved.advertise_addr,
            "address of this node has changed"
        );
        address_change::set_moved(state);
        state.save(&moved)?;
        // Records the interface with its new address, so that a change before the next check is noticed too.
        let _next_change = address_change::detect(state, &moved);
        Ok(moved)
    }

    /// Makes a manager that does not run answer with the reason, instead of the text for workers.
    async fn note_trouble(&self, error: &MemberError) {
        let Phase::Member(active) = &*self.phase.lock().await else { return };
        if active.role() == Role::Manager && active.manager.is_none() {
            self.machine.manager_calls.set_trouble(Some(not_running(&chain(error))));
        }
    }

    /// Returns a future that completes at the next change reported by the agent or the manager.
    async fn news(&self) -> BoxFuture<'static, ()> {
        let Phase::Member(active) = &*self.phase.lock().await else {
            return Box::pin(std::future::pending());
        };
        let mut agent = Some(active.agent.status());
        let mut raft = active.manager.as_ref().map(|m| m.manager.raft().watch());
        let mut unlock_key = active.manager.as_ref().map(|m| m.manager.unlock_key());
        let version = active.manager.as_ref().map(|m| m.manager.state().watch_version());
        // An offer waits until the port for other nodes is open.
        let offers = Some(active.agent.layers().offers());
        // A cloned receiver counts the present value as unseen, and would report it as a change again and again.
        agent.iter_mut().for_each(watch::Receiver::mark_unchanged);
        raft.iter_mut().for_each(watch::Receiver::mark_unchanged);
        unlock_key.iter_mut().for_each(watch::Receiver::mark_unchanged);
        Box::pin(async move {
            tokio::select! {
                () = changed(agent) => {}
                () = changed(offers) => {}
                () = changed(raft) => {}
                () = changed(unlock_key) => {}
                () = changed(version) => {}
            }
        })
    }

    /// Returns when the certificate is due for renewal or the state of the agent or the manager has changed; after
    /// failures, after a pause.
    async fn something_to_do(&self, news: BoxFuture<'static, ()>, jitter: u64, failures: u32) {
        if failures > 0 {
            return tokio::time::sleep(RETRY * failures.min(10)).await;
        }
        let now = self.machine.clock.wall();
        let due = match &*self.phase.lock().await {
            Phase::Member(active) => renewal_due(active, now, jitter),
            Phase::Inactive | Phase::Pending(_) | Phase::Locked(_) | Phase::Failed(_) => Timestamp::MAX,
        };
        // Checked again from time to time, because the clock may be set.
        let wait = due.since(now).min(LONGEST_SLEEP);
        tokio::select! {
            () = self.moved.notified() => {}
            () = tokio::time::sleep(wait) => {}
            () = news => {}
        }
    }

    /// Checks whether this manager was removed from the Raft group. The request is sent without holding the lock: a
    /// frozen manager answers late, and users of this node must not wait for it.
    async fn is_outside(&self) -> Option<Outside> {
        let question = match &*self.phase.lock().await {
            Phase::Member(active) => active.is_outside()?,
            Phase::Inactive | Phase::Pending(_) | Phase::Locked(_) | Phase::Failed(_) => return None,
        };
        question.await
    }

    async fn upkeep(&self, jitter: u64) -> Result<(), MemberError> {
        let outside = self.is_outside().await;
        let mut phase = self.phase.lock().await;
        if matches!(&*phase, Phase::Failed(_)) {
            return self.try_again(&mut phase).await;
        }
        let Phase::Member(active) = &mut *phase else { return Ok(()) };
        active.follow_election();
        let is_removed = active.agent.status().borrow().removed;
        if let Some(role) = active.manager.as_ref().filter(|_| is_removed) {
            role.manager.set_removed();
        }
        let encrypted = active.follow_unlock_key();
        active.give_way(&self.machine).await?;
        let wanted = active.agent.status().borrow().node.as_ref().map(|n| n.role);
        let now = self.machine.clock.wall();
        let mut renewed = Ok(());
        if wanted.is_some_and(|role| role != active.role()) || renewal_due(active, now, jitter) <= now {
            // The only manager may be the one that is restarted below: then no other can renew the certificate.
            renewed = active.renew(now).await;
        }
        if renewed.is_ok() {
            renewed = active.follow_authorities(now).await;
        }
        active.follow_role(&self.machine).await?;
        if let Some(outside) = outside {
            active.rejoin(&self.machine, outside).await?;
        }
        let status = active.manager.as_ref().map(|m| m.manager.raft().status());
        if let Some(status) = status.filter(|s| s.stopped && !s.removed) {
            let why = status.failure.unwrap_or_default();
            tracing::error!(error = why, "manager's raft log failed: restarting the manager");
            active.restart_manager(&self.machine).await?;
        }
        active.follow_version(&self.machine)?;
        encrypted?;
        renewed?;
        self.machine.manager_calls.set_trouble(None);
        Ok(())
    }

    /// Tries again to start a node that failed at the daemon's start: the disk was full, or an address was missing.
    async fn try_again(&self, phase: &mut Phase) -> Result<(), MemberError> {
        match self.try_resume().await {
            Ok(resumed) => {
                tracing::info!("node has resumed its role in the cluster");
                if !matches!(resumed, Phase::Locked(_)) {
                    self.machine.manager_calls.set_trouble(None);
                }
                *phase = resumed;
                Ok(())
            }
            Err(e) => {
                *phase = Phase::Failed(chain(&e));
                Err(e)
            }
        }
    }
}

/// Returns when the value changes; never, if there is none or its sender is gone.
async fn changed<T>(watched: Option<watch::Receiver<T>>) {
    let Some(mut watched) = watched else { return std::future::pending().await };
    if watched.changed().await.is_err() {
        std::future::pending().await
    }
}

fn renewal_due(active: &Member, now: Timestamp, jitter: u64) -> Timestamp {
    let own = active.identity.own();
    renewal::renew_at(own.not_before, own.expires, now, jitter)
}
