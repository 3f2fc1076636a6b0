//! Leases, standby copies, failovers, moves and restores of a leader, driven like in `manager/server`.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_manager_codec as codec;
use swarm_manager_core::store::{Draft, View};
use swarm_manager_core::volume;
use swarm_manager_core::volume::backup::Restore;
use swarm_manager_core::volume::moving::Action;
use swarm_manager_core::volume::standby::lease::Leases;
use swarm_manager_core::volume::standby::removal::removable;
use swarm_manager_core::volume::standby::{self, failover, previous};
use swarm_types::id::{NodeId, SessionId, SnapshotId, TaskId};
use swarm_types::volume::snapshot::VolumeSnapshot;
use swarm_types::volume::standby::{COPY_EVERY, FAILOVER_MAX};
use swarm_types::volume::{MoveStep, Purpose};

use super::Waiter;
use crate::sim::Sim;
use crate::sim::event::Body;
use crate::sim::net::Host;

/// Offset that separates the read numbers of renewals from those of sessions.
const RENEWAL: u64 = 1 << 62;

/// Hosts of the nodes that a leader can call.
type Reachable = BTreeMap<NodeId, Host>;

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

    fn leases_of(&mut self, host: Host) -> Option<&mut Leases> {
        Some(&mut self.running(host)?.leading.as_mut()?.leases)
    }

    fn reachable_from(&mut self, leader: Host) -> Reachable {
        let mut reachable = Reachable::new();
        for host in 0..self.hosts.len() {
            let has_session = self.session_of(host).is_some_and(|(manager, ..)| manager == leader);
            let state = &self.hosts[host];
            if has_session
                && !state.paused
                && self.net.reaches(leader, host)
                && self.net.reaches(host, leader)
            {
                reachable.insert(state.node, host);
            }
        }
        reachable
    }

    /// Lets a manager that leads take its next step for volumes with standby copies.
    pub fn drive_standby(&mut self, host: Host) {
        let now = self.manager_now(host);
        let skipped = if self.leases.skips_wait { FAILOVER_MAX } else { Duration::ZERO };
        let uptime = Duration::from_millis(self.now_ms) + skipped;
        let leader = self.running(host).filter(|running| running.leading.is_some());
        let Some(view) = leader.map(|running| running.store.view()) else { return };
        let mut draft = Draft::new(view.clone(), now);
        let Some(leases) = self.leases_of(host) else { return };
        leases.maintain(&mut draft, uptime);
        let reachable = self.reachable_from(host);
        // One step for each draft, because the leases rely on the stored version of a volume.
        for copy in previous::unverified(&view) {
            if let Some(&on) = reachable.get(&copy.node).filter(|_| draft.is_empty()) {
                previous::verify(&mut draft, &copy, &self.contents.on(on).holdings().snapshots);
            }
        }
        for job in failover::due(&view) {
            if let Some(&to) = reachable.get(&job.to)
                && draft.is_empty()
                && self.leases_of(host).is_some_and(|leases| leases.fail_over(&mut draft, &job, uptime))
                && !self.contents.restore(to, job.snapshot, now)
            {
                self.broken(
                    "newest_copy_is_kept",
                    format!("host {to} lacks the recorded copy {}", job.snapshot),
                );
            }
        }
        for data in failover::returned(&view) {
            if let Some(&on) = reachable.get(&data.node).filter(|_| draft.is_empty()) {
                self.contents.replace(on, None);
                failover::set_aside(&mut draft, &data, "kept");
            }
        }
        self.drive_moves(&view, &mut draft, &reachable);
        self.drive_copies(&view, &mut draft, &reachable);
        self.propose_draft(host, draft);
    }

    fn drive_moves(&mut self, view: &View, draft: &mut Draft, reachable: &Reachable) {
        for volume in view.volumes() {
            let Some(moving) = volume.moving.filter(|_| draft.is_empty()) else { continue };
            if moving.purpose == Purpose::Restore {
                let is_unused = volume::backup::running_users(view, &volume.spec.annotations.name).is_empty();
                if let Some(&to) = reachable.get(&moving.to).filter(|_| is_unused) {
                    self.contents.restore_chosen(to, draft.now());
                    let restore =
                        Restore { id: volume.id, moving, is_new: false, generation: volume.generation };
                    volume::backup::restored(draft, &restore).expect("it is in progress");
                }
                continue;
            }
            let hosts = reachable.get(&moving.from).zip(reachable.get(&moving.to));
            // A refused step is taken again at the next tick.
            match (volume::moving::next(view, volume, &moving, draft.now()), hosts) {
                (Action::Copy, Some(_)) if moving.step == MoveStep::Copying => {
                    drop(volume::moving::stop(draft, &volume.id, &moving));
                }
                (Action::Copy, Some((from, to))) => {
                    let data = self.contents.on(*from).data.clone();
                    self.contents.replace(*to, data);
                    drop(volume::moving::arrive(draft, &volume.id, &moving));
                }
                (Action::GoBack(_), _) => drop(volume::moving::go_back(draft, &volume.id, &moving)),
                (Action::GiveUp(_) | Action::End, _) => volume::moving::end(draft, &volume.id, &moving),
                (Action::Copy | Action::Wait(_), _) => {}
            }
        }
    }

    /// Removes the snapshots that may go, and makes the copies that are due.
    fn drive_copies(&mut self, view: &View, draft: &mut Draft, reachable: &Reachable) {
        for volume in view.volumes() {
            for (node, host) in reachable {
                if self.contents.on(*host).snapshots.is_empty() {
                    continue;
                }
                let snapshots = self.contents.on(*host).holdings().snapshots;
                for id in removable(view, &volume.spec.annotations.name, node, &snapshots) {
                    self.remove_snapshot(*host, id);
                }
            }
        }
        let now = draft.now();
        for job in standby::due(view) {
            let Some((&from, &to)) = reachable.get(&job.from).zip(reachable.get(&job.to)) else { continue };
            // Not the recorded copy: the real driver waits for the record before it makes the next one.
            let last = self.contents.on(to).snapshots.first().map(|(about, _)| about.taken_at);
            let pause = if job.is_final { COPY_EVERY / 8 } else { COPY_EVERY };
            if last.is_some_and(|last| now.since(last) < pause) || !draft.is_empty() {
                continue;
            }
            let id = SnapshotId::new(format!("s{}", self.now_ms));
            if self.contents.copy(
                from,
                to,
                job.base,
                VolumeSnapshot { id, taken_at: now, ..VolumeSnapshot::default() },
            ) {
                // A refused copy is made again later.
                drop(standby::copied(draft, &job, id, now));
            } else if self.contents.on(from).is_full || self.contents.on(to).is_full {
                standby::copy_failed(draft, &job, "the pool is full");
            }
        }
    }
}
