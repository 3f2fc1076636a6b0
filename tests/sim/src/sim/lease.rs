//! Leases on simulated nodes: agents renew them, and the supervisor of a container kills it when its lease has ended.

use std::collections::BTreeMap;

use swarm_types::container::MountKind;
use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::volume::standby::Lease;
use swarm_worker_core::observed::Exit;

use super::Sim;
use super::event::{Body, What};
use super::net::Host;
use crate::invariants::one_node_per_standby_volume;

/// Period of [`What::LeaseTick`] in milliseconds.
pub const TICK_MS: u64 = 100;
/// Ticks between two renewals, as shipped.
const RENEW_TICKS: u64 = 5;

/// Deadline of a container that needs a lease.
#[derive(Debug, Clone)]
pub struct Supervised {
    /// Names of its volumes with a standby copy.
    pub volumes: Vec<String>,
    /// True time at which its lease ends. The clock of a supervisor is not set, and goes on during a suspension.
    pub until_ms: u64,
}

/// Leases of all hosts. They are renewed and end from the first [`What::LeaseTick`] on.
#[derive(Debug, Default)]
pub struct NodeLeases {
    pub tasks: BTreeMap<(Host, TaskId), Supervised>,
    /// Number of containers that were killed at the end of their lease.
    pub kills: u64,
    /// Defect on purpose: leaders act as if all leases had ended.
    pub skips_wait: bool,
    ticks: u64,
}

impl Sim {
    /// An agent works on a task: it has no lease at first if it needs one.
    pub(super) fn supervise(&mut self, host: Host, task: &Task) {
        let mounts = task.spec.container.mounts.iter();
        let leased = mounts.filter(|mount| matches!(&mount.kind, MountKind::Volume(v) if v.needs_lease));
        let volumes: Vec<String> = leased.map(|mount| mount.source.clone()).collect();
        if !volumes.is_empty() && !self.hosts[host].worker.containers.all.contains_key(&task.id) {
            self.leases.tasks.entry((host, task.id)).or_insert(Supervised { volumes, until_ms: 0 });
        }
    }

    /// True if the container of a task needs a lease, and has none.
    pub(super) fn lacks_lease(&self, host: Host, task: TaskId) -> bool {
        self.leases.tasks.get(&(host, task)).is_some_and(|lease| lease.until_ms <= self.now_ms)
    }

    /// Lets supervisors, agents and leaders do their periodic work.
    pub(super) fn lease_tick(&mut self) {
        self.after(TICK_MS, What::LeaseTick);
        self.leases.ticks += 1;
        if let Err(text) = one_node_per_standby_volume::check(self) {
            self.broken("one_node_per_standby_volume", text);
        }
        let all: Vec<(Host, TaskId)> = self.leases.tasks.keys().copied().collect();
        for (host, task) in all {
            if self.lacks_lease(host, task) && self.is_running(host, &task) {
                self.note(|| format!("{host} kills {}: its lease has ended", task.short()));
                self.leases.kills += 1;
                self.container_exits(host, task, Exit { code: 137, ..Exit::default() });
            } else if self.is_running(host, &task) && !self.hosts[host].asleep {
                self.write_data(host);
            }
        }
        for host in 0..self.hosts.len() {
            if !self.hosts[host].up || self.hosts[host].paused {
                continue;
            }
            if self.leases.ticks.is_multiple_of(RENEW_TICKS) {
                self.renew_leases(host);
            }
            self.drive_standby(host);
        }
    }

    fn renew_leases(&mut self, host: Host) {
        let own = self
            .leases
            .tasks
            .keys()
            .filter(|(on, task)| *on == host && self.unended_on(host, task).is_some());
        let tasks: Vec<TaskId> = own.map(|(_, task)| *task).collect();
        if let Some((manager, conn, session)) = self.session_of(host).filter(|_| !tasks.is_empty()) {
            let body = Body::RenewLeases { conn, session, sent_ms: self.now_ms, tasks };
            self.send(host, manager, body);
        }
    }

    /// An agent gets the answer to the renewal that it sent at `sent_ms`.
    pub(super) fn leases_renewed(&mut self, host: Host, sent_ms: u64, leases: Vec<(TaskId, Lease)>) {
        for (task, lease) in leases {
            let Some(own) = self.leases.tasks.get_mut(&(host, task)) else { continue };
            match lease {
                Lease::For(time) => {
                    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
                    own.until_ms = own.until_ms.max(sent_ms.saturating_add(ms));
                }
                Lease::Refused => own.until_ms = 0,
                Lease::Unlimited => {
                    self.leases.tasks.remove(&(host, task));
                }
            }
        }
    }
}
