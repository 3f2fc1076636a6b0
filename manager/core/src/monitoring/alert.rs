//! Alerts: what is wrong in the cluster for long enough that a person should know of it.
//!
//! Reads:   cluster, nodes, services, tasks; what the leader measures on the nodes.
//! Writes:  nothing: `control::alert` stores the changes.
//! Never:   sends a message; warns of use alone: busy is not broken.
//! Start:   [`Watcher::look`] for notifications, [`current()`] for lists.

mod address;
mod admin_certificate;
mod backup;
mod cause;
mod certificate;
pub mod control_loop;
mod current;
mod data;
pub(super) mod job_run;
mod log_collector;
mod machine;
mod manager;
mod missing;
mod network;
pub mod outage;
mod remedy;
mod request;
mod rule;
mod service;
mod standby;
#[cfg(test)]
mod tests;
mod volume_backup;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::alert::{Alert, AlertKey, AlertKind};
use swarm_types::id::{NodeId, TaskId};
use swarm_types::network::set::NetworkProblem;
use swarm_types::time::Timestamp;

use super::why::Query;
use crate::control::alert::Changes;
use crate::node::dispatcher::Overload;
use crate::store::View;
use cause::Explained;
pub use certificate::{OwnCertificate, Served, outdated};
pub use current::{Current, current};
pub use missing::wanted;
pub use request::Answers;
use request::Requests;
use rule::Condition;

/// Time for which a condition must be absent before its alert is over: one that comes and goes is one alert.
const CALM: Duration = Duration::from_secs(60);
/// The same for a failed control loop. Its manager is not chosen as a successor meanwhile, which limits the elections.
const CALM_AFTER_PANIC: Duration = Duration::from_secs(600);
/// Time between two measurements of a disk that are compared, and number of measurements that are kept.
const DISK_PERIOD: Duration = Duration::from_secs(300);
const DISK_MEASUREMENTS: usize = 13;

/// Measurements of the leader, beside the store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Measured {
    /// State of each machine that answers.
    pub machines: BTreeMap<NodeId, Machine>,
    /// All managers, each with true if it answers the leader.
    pub managers: BTreeMap<NodeId, bool>,
    /// Usual duration of the recent writes to the Raft log, for each manager that answers.
    pub log_syncs: BTreeMap<NodeId, Duration>,
    /// Tasks that are starting, each with the reason why it does not run yet. The store does not contain this state.
    pub starting: BTreeMap<TaskId, String>,
    /// Requests to domains that each node has answered, by the name of the service.
    pub requests: BTreeMap<NodeId, BTreeMap<String, Answers>>,
    /// Certificates that users provide, by the name of the domain.
    pub own_certificates: BTreeMap<String, OwnCertificate>,
    /// Certificates with which each node serves domains, by the name of the domain.
    pub served: BTreeMap<NodeId, BTreeMap<String, Served>>,
    /// Problems of their networks that nodes report.
    pub network_problems: BTreeMap<NodeId, Vec<NetworkProblem>>,
    /// Reason why the last backup of the cluster was not made, or not copied to the place for backups.
    pub backup_error: Option<String>,
    /// Pool of volumes of each machine that answers and has one.
    pub pools: BTreeMap<NodeId, Pool>,
    /// Reasons why nodes cannot send to log collectors, by the address of the collector.
    pub log_errors: BTreeMap<String, BTreeMap<NodeId, String>>,
    /// The leader and the names of its control loops that have panicked; none if all of them run.
    pub failed_loops: Option<(NodeId, Vec<String>)>,
    /// Signs that the leader or the network is overloaded.
    pub overload: Option<Overload>,
    /// Nodes whose identity a second machine has, each with the address of that.
    pub copies: BTreeMap<NodeId, String>,
}

/// State of the pool of volumes on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pool {
    /// Bytes in use.
    pub used_bytes: u64,
    /// Free bytes, with those by which it can still grow.
    pub free_bytes: u64,
    /// Reason why it is not mounted; empty: it is.
    pub error: String,
}

/// State of a machine. A value of 0 is not known.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Machine {
    /// Size of the disk with the node's state.
    pub disk_bytes: u64,
    /// Unused part of the disk.
    pub free_disk_bytes: u64,
    /// Most files that the disk can hold.
    pub files: u64,
    /// Files that it can still hold.
    pub free_files: u64,
    /// Size of the memory.
    pub memory_bytes: u64,
    /// Memory that programs can get.
    pub free_memory_bytes: u64,
    /// Difference of the clock from that of the leader, without the time that the answer took.
    pub clock_off: Duration,
    /// End of the node's certificate.
    pub cert_ends: Timestamp,
    /// Time from the issue of that certificate to its end.
    pub cert_life: Duration,
}

/// Follows the conditions of alerts while a manager leads. The alerts themselves are in the store, so a new leader sends no
/// second message; it only waits again for conditions that have to last.
#[derive(Debug, Clone, Default)]
pub struct Watcher {
    /// Time since which a condition is met.
    met: BTreeMap<AlertKey, Timestamp>,
    /// Time since which the condition of an alert is not met.
    unmet: BTreeMap<AlertKey, Timestamp>,
    /// Free bytes of each disk, the oldest first.
    disks: BTreeMap<NodeId, Vec<(Timestamp, u64)>>,
    /// Size of each disk when its measurements began.
    disk_sizes: BTreeMap<NodeId, u64>,
    /// Time since which a task is starting.
    starting: BTreeMap<TaskId, Timestamp>,
    /// Requests of the last minutes.
    requests: Requests,
    /// Conditions that are effects of another alert.
    explained: Explained,
    /// Time of the first look.
    began: Option<Timestamp>,
}

impl Watcher {
    /// Returns which alerts begin and end.
    pub fn look(&mut self, view: &View, measured: &Measured, now: Timestamp) -> Changes {
        self.follow_disks(measured, now);
        self.requests.follow(measured, now);
        self.starting.retain(|task, _| measured.starting.contains_key(task));
        for task in measured.starting.keys() {
            self.starting.entry(*task).or_insert(now);
        }
        let known = view.cluster().map(|cluster| &cluster.alerts.all);
        let lasting =
            |key: &AlertKey| known.and_then(|all| all.get(key)).filter(|alert| alert.ended.is_zero());
        let lasts = |key: &AlertKey| lasting(key).is_some();
        let found: BTreeMap<AlertKey, Condition> = rule::all(view, measured, self, now);
        self.met.retain(|key, _| found.contains_key(key));
        self.explained.retain(|key| found.contains_key(key));
        let mut changes = Changes::default();
        let mut due = Vec::new();
        for (key, condition) in found {
            self.unmet.remove(&key);
            let since = *self.met.entry(key.clone()).or_insert(now);
            if now.since(since) >= condition.patience && !lasts(&key) {
                due.push((key, condition));
            }
        }
        due.sort_by_key(|(key, _)| cause::rank(key.kind));
        let began = *self.began.get_or_insert(now);
        for (key, condition) in due {
            let since = |cause: &AlertKey| match lasting(cause) {
                Some(alert) => Some(alert.since),
                None => changes.begun.contains_key(cause).then_some(now),
            };
            // A new leader does not know which effects there were, and takes those of its first minutes for them.
            let cause = cause::causes(&key, measured).iter().filter_map(since).max();
            if !self.explained.covers((&key, &condition), cause.map(|since| since.max(began)), now) {
                changes.begun.insert(key, (condition.name, condition.text));
            }
        }
        remedy::add(&Query { view, now, reported: &|_| None, problems: &[] }, &mut changes.begun);
        let unmet =
            |(key, alert): &(&AlertKey, &Alert)| alert.ended.is_zero() && !self.met.contains_key(*key);
        for (key, _) in known.into_iter().flatten().filter(unmet) {
            if !rule::is_judged(key, view, measured) {
                self.unmet.remove(key);
                continue;
            }
            let since = *self.unmet.entry(key.clone()).or_insert(now);
            let calm = if key.kind == AlertKind::ControlLoopFailed { CALM_AFTER_PANIC } else { CALM };
            if now.since(since) >= calm {
                changes.over.push(key.clone());
            }
        }
        self.unmet.retain(|key, _| lasts(key) && !changes.over.contains(key));
        changes
    }

    /// Returns the alerts whose condition was not met at the last look. They end if that lasts. A failed control loop is
    /// not among them: another leader does not fix its bug.
    pub fn calming(&self) -> BTreeSet<AlertKey> {
        self.unmet.keys().filter(|key| key.kind != AlertKind::ControlLoopFailed).cloned().collect()
    }

    fn follow_disks(&mut self, measured: &Measured, now: Timestamp) {
        self.disks.retain(|node, _| measured.machines.contains_key(node));
        for (node, machine) in &measured.machines {
            let disk = self.disks.entry(*node).or_default();
            let size = self.disk_sizes.entry(*node).or_insert(machine.disk_bytes);
            // Another disk, which may have less room from the beginning. The size of some file systems varies a little.
            if size.abs_diff(machine.disk_bytes) > *size / 10 {
                disk.clear();
                *size = machine.disk_bytes;
            }
            if disk.last().is_none_or(|(at, _)| now.since(*at) >= DISK_PERIOD) {
                disk.push((now, machine.free_disk_bytes));
                let surplus = disk.len().saturating_sub(DISK_MEASUREMENTS);
                disk.drain(..surplus);
            }
        }
    }
}
