//! Rules: the conditions for alerts, each a function of the cluster's state. Each kind of rule has a file of its own.
//!
//! Reads:   cluster, nodes, services, tasks; measurements.
//! Writes:  nothing.
//! Never:   remembers anything.
//! Start:   [`all`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::{
    Measured, Watcher, backup, certificate, data, machine, manager, missing, network, service, volume_backup,
};
use crate::store::View;

/// A condition that is met.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Condition {
    /// Name of the service or node; empty for the cluster.
    pub(super) name: String,
    /// Description for users.
    pub(super) text: String,
    /// Time for which it has to last.
    pub(super) patience: Duration,
    /// Number of tasks that it concerns, if more of them make it worse.
    pub(super) tasks: u64,
}

pub(super) type Found = BTreeMap<AlertKey, Condition>;

/// Adds a condition of one object: its kind, the time for which it has to last, and its description.
pub(in crate::monitoring) type Add<'a> = &'a mut dyn FnMut(AlertKind, Duration, String);

/// Returns all conditions that are met. `watcher`: earlier measurements.
pub(super) fn all(view: &View, measured: &Measured, watcher: &Watcher, now: Timestamp) -> Found {
    let mut found = Found::new();
    found.extend(volume_backup::conditions(view, now));
    found.extend(super::standby::conditions(view, measured, now));
    found.extend(super::address::conditions(view));
    found.extend(backup::condition(measured));
    found.extend(super::log_collector::conditions(view, measured));
    found.extend(super::control_loop::condition(view, measured));
    found.extend(super::admin_certificate::conditions(view, now));
    found.extend(certificate::conditions(view, measured, now));
    found.extend(manager::of_overload(measured));
    found.extend(manager::of_disks(view, measured));
    manager::conditions(view, measured, &mut found);
    for node in view.nodes() {
        let mut add = |kind, patience, text: String| {
            let key = AlertKey { kind, subject: node.id.to_string() };
            found.insert(key, Condition { name: node.display_name().to_owned(), text, patience, tasks: 0 });
        };
        manager::of_node(view, node, &mut add);
        machine::conditions(view, node, measured, watcher, now, &mut add);
        network::condition(node, measured, &mut add);
    }
    for service in view.services() {
        let key = |kind| AlertKey { kind, subject: service.id.to_string() };
        let mut add = |kind, patience, text: String| {
            let name = service.spec.annotations.name.clone();
            found.insert(key(kind), Condition { name, text, patience, tasks: 0 });
        };
        service::conditions(view, service, now, &mut add);
        super::job_run::conditions(view, service, now, &mut add);
        service::unhealthy(view, service, measured, watcher, now, &mut add);
        if let Some(text) = watcher.requests.fault(&service.spec.annotations.name) {
            add(AlertKind::ServerErrors, Duration::ZERO, text);
        }
        data::condition(view, service, &mut add);
        if let Some(condition) = missing::condition(view, service, measured, now) {
            found.insert(key(AlertKind::TasksMissing), condition);
        }
    }
    found
}

/// True if it is known whether the condition is met: a machine that does not answer has not got more room on its disk.
pub(super) fn is_judged(key: &AlertKey, view: &View, measured: &Measured) -> bool {
    match key.kind {
        AlertKind::DiskFull
        | AlertKind::DiskFullSoon
        | AlertKind::FewFilesLeft
        | AlertKind::VolumePool
        | AlertKind::MemoryLow
        | AlertKind::ClockDiffers
        | AlertKind::CertificateEnds => {
            let node = NodeId::new(&key.subject);
            view.node(&node).is_none() || measured.machines.contains_key(&node)
        }
        // A host that is lost as well has not got its daemon back.
        AlertKind::DaemonSilent => {
            view.node(&NodeId::new(&key.subject)).is_none_or(|node| node.status.state != NodeState::Down)
        }
        // A task that has replaced an unhealthy one is not healthy either until it runs.
        AlertKind::Unhealthy => {
            let starts = |task: &Arc<Task>| task.is_wanted() && measured.starting.contains_key(&task.id);
            !view.tasks_of_service(&ServiceId::new(&key.subject)).any(starts)
        }
        // While it fails on this leader, the alerts of the former ones keep them from being its successors.
        AlertKind::ControlLoopFailed => measured.failed_loops.is_none(),
        AlertKind::QuorumAtRisk
        | AlertKind::QuorumLost
        | AlertKind::HeartbeatsLate
        | AlertKind::RaftDiskSlow
        | AlertKind::DiskErrors
        | AlertKind::DuplicateNode
        | AlertKind::DiskPressure
        | AlertKind::ManagerAway
        | AlertKind::NodeDown
        | AlertKind::TasksMissing
        | AlertKind::TasksRestart
        | AlertKind::BackupLate
        | AlertKind::RunFailed
        | AlertKind::RunLate
        | AlertKind::RunsSkipped
        | AlertKind::NoBackupTarget
        | AlertKind::AdminCertificateEnds
        | AlertKind::ClusterBackup
        | AlertKind::StandbyLate
        | AlertKind::Failover
        | AlertKind::WaitsForData
        | AlertKind::NetworkProblem
        | AlertKind::LogCollector
        | AlertKind::FloatingAddress
        | AlertKind::OutOfMemory
        | AlertKind::UpdateFailed
        | AlertKind::ServerErrors => true,
    }
}
