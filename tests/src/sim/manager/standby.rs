//! Leases, standby copies and failovers of a leader, driven like in `manager/server`. Data needs no time to be copied.

use std::time::Duration;

use swarm_manager_core::control::standby::{self, failover};
use swarm_manager_core::store::Draft;
use swarm_manager_server::codec;
use swarm_types::id::{NodeId, SessionId, SnapshotId, TaskId};
use swarm_types::standby::{COPY_EVERY, FAILOVER_MAX};

use super::Waiter;
use crate::sim::Sim;
use crate::sim::event::Body;
use crate::sim::net::Host;

/// Offset that separates the read numbers of renewals from those of sessions.
const RENEWAL: u64 = 1 << 62;

/// Request for leases that waits until a majority has confirmed the leader.
#[derive(Debug)]
pub(super) struct Renewal {
    from: Host,
    sent_ms: u64,
    tasks: Vec<TaskId>,
    /// Index that must be applied before the answer; none: the read is not confirmed yet.
    pub(super) index: Option<u64>,
}

impl Sim {
    /// A request for leases arrives at a manager.
    pub fn take_renewal(
        &mut self,
        host: Host,
        from: Host,
        (conn, session, sent_ms): (u64, SessionId, u64),
        tasks: Vec<TaskId>,
    ) {
        if !self.session_is_current(host, from, conn, session) {
            return;
        }
        let read = self.new_conn() | RENEWAL;
        let Some(running) = self.running(host) else { return };
        if let Some(leading) = &mut running.leading
            && running.core.read_index(read)
        {
            leading.renewals.insert(read, Renewal { from, sent_ms, tasks, index: None });
        }
        self.pump(host);
    }

    /// Answers the renewals for which the leader has confirmed that it leads.
    pub(super) fn grant_leases(&mut self, host: Host) {
        let Some(running) = self.running(host) else { return };
        let applied = running.core.applied();
        let Some(leading) = &running.leading else { return };
        let confirmed =
            leading.renewals.iter().filter(|(_, r)| r.index.is_some_and(|index| index <= applied));
        let reads: Vec<u64> = confirmed.map(|(read, _)| *read).collect();
        for read in reads {
            self.answer_renewal(host, read);
        }
    }

    fn answer_renewal(&mut self, host: Host, read: u64) {
        let (now, uptime) = (self.manager_now(host), Duration::from_millis(self.now_ms));
        let nodes: Vec<NodeId> = self.hosts.iter().map(|state| state.node).collect();
        let Some(running) = self.running(host) else { return };
        let view = running.store.view();
        let Some(leading) = &mut running.leading else { return };
        let Some(Renewal { from, sent_ms, tasks, .. }) = leading.renewals.remove(&read) else { return };
        let renew =
            |task: TaskId| Some((task, leading.leases.renew(&view, &nodes[from], &task, now, uptime)?));
        let leases = tasks.into_iter().filter_map(renew).collect();
        self.send(host, from, Body::LeasesRenewed { sent_ms, leases });
    }

    /// Lets a manager that leads propose a change whose outcome no caller waits for.
    pub fn propose_change(&mut self, host: Host, change: impl FnOnce(&mut Draft)) {
        let now = self.manager_now(host);
        let Some(running) = self.running(host).filter(|running| running.leading.is_some()) else { return };
        let mut draft = Draft::new(running.store.view(), now);
        change(&mut draft);
        self.propose_draft(host, draft);
    }

    fn propose_draft(&mut self, host: Host, draft: Draft) {
        if let Some(running) = self.running(host).filter(|_| !draft.is_empty()) {
            running.batch.push((codec::encode(&draft.into_transaction()).into(), Waiter::Driver));
            self.pump(host);
        }
    }

    /// Lets a manager that leads take its next step for volumes with standby copies.
    pub fn drive_standby(&mut self, host: Host) {
        let now = self.manager_now(host);
        let skipped = if self.leases.skips_wait { FAILOVER_MAX } else { Duration::ZERO };
        let uptime = Duration::from_millis(self.now_ms) + skipped;
        let snapshot = SnapshotId::new(format!("s{}", self.now_ms));
        let answers = |to: &Host| {
            let state = &self.hosts[*to];
            state.up && !state.paused && self.net.reaches(host, *to) && self.net.reaches(*to, host)
        };
        let reachable: Vec<NodeId> =
            (0..self.hosts.len()).filter(answers).map(|to| self.hosts[to].node).collect();
        let Some(running) = self.running(host) else { return };
        let view = running.store.view();
        let Some(leading) = &mut running.leading else { return };
        let mut draft = Draft::new(view.clone(), now);
        leading.leases.maintain(&mut draft, uptime);
        // One step for each draft, because the leases rely on the stored version of a volume.
        for job in failover::due(&view) {
            if draft.is_empty() && reachable.contains(&job.to) {
                leading.leases.fail_over(&mut draft, &job, uptime);
            }
        }
        for data in failover::returned(&view) {
            if draft.is_empty() && reachable.contains(&data.node) {
                failover::set_aside(&mut draft, &data, "kept");
            }
        }
        for job in standby::due(&view) {
            let copy = view.volume_by_name(&job.volumes[0]).and_then(|volume| volume.standby.as_ref()?.copy);
            let is_due = copy.is_none_or(|copy| now.since(copy.taken_at) >= COPY_EVERY);
            if is_due && draft.is_empty() && reachable.contains(&job.from) && reachable.contains(&job.to) {
                // A refused copy is made again at the next tick.
                drop(standby::copied(&mut draft, &job, snapshot, now));
            }
        }
        self.propose_draft(host, draft);
    }
}
