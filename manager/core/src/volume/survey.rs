//! Survey: compares the data that the nodes of a restored cluster report with the records from the backup.
//!
//! Reads:   Cluster: `restored_at`; volumes, the services that use them, nodes; the data that nodes have listed.
//! Writes:  Volume: older copies that had no record; `moving` and `restore_error`, which stop the tasks until a user decides.
//! Never:   chooses another copy; lets tasks wait for a node that has not reported.
//! Start:   [`Survey`], [`record`], [`stop_open_operations`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NodeId, TaskId};
use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::{MoveStep, Purpose, Volume, VolumeCopy, VolumeMove};

use crate::store::{Draft, View};
use crate::volume::stack_data::failed::keeps_stopped;

/// Time after a restore in which nodes are checked. Later, the copy in use has probably more writes than it lacks.
const LASTS: Duration = Duration::from_secs(24 * 3600);

/// Last use of a volume's data, as its node reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LastUse {
    /// Task that had the data last.
    pub task: TaskId,
    /// Start of that task.
    pub started_at: Timestamp,
    /// Last start or end of a task that could write.
    pub written_at: Timestamp,
    /// True if the task is still running.
    pub is_running: bool,
}

impl LastUse {
    fn last_write(&self) -> Timestamp {
        if self.is_running { Timestamp(u64::MAX) } else { self.written_at }
    }
}

/// Data that was used between the backup and the restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// Name of the volume.
    pub name: String,
    /// Node that has the data.
    pub node: NodeId,
    used: LastUse,
    /// True unless the copy with which tasks continue is known to be newer.
    may_be_newer: bool,
}

/// The first report of each node: a task that starts after the restore hides how old its data was.
#[derive(Debug, Default)]
pub struct Survey {
    reports: BTreeMap<NodeId, BTreeMap<String, LastUse>>,
    recorded: BTreeSet<(NodeId, String)>,
}

/// Returns the time of the cluster's restore, as long as nodes are checked.
pub fn restored_at(view: &View, now: Timestamp) -> Option<Timestamp> {
    view.cluster().map(|cluster| cluster.restored_at).filter(|at| !at.is_zero() && now.since(*at) < LASTS)
}

impl Survey {
    /// Returns the ready nodes that have not reported.
    pub fn unreported(&self, view: &View) -> Vec<NodeId> {
        let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready);
        ready.map(|node| node.id).filter(|node| !self.reports.contains_key(node)).collect()
    }

    /// Adds the report of a node, by the name of the volume.
    pub fn add(&mut self, node: NodeId, report: BTreeMap<String, LastUse>) {
        self.reports.insert(node, report);
    }

    /// Marks a finding as stored, so that it does not come back when a user removes that copy.
    pub fn close(&mut self, finding: Finding) {
        self.recorded.insert((finding.node, finding.name));
    }

    /// Returns the data that can be recorded now.
    pub fn findings(&self, view: &View, restored_at: Timestamp) -> Vec<Finding> {
        let mut found = Vec::new();
        for (node, report) in &self.reports {
            for (name, used) in report.iter().filter(|(_, used)| used.started_at < restored_at) {
                let volume = view.volume_by_name(name).filter(|volume| {
                    volume.meta.created_at < restored_at && is_unrecorded(view, volume, node, used)
                });
                if let Some(current) = volume.and_then(|volume| self.current(view, volume, restored_at))
                    && !self.recorded.contains(&(*node, name.clone()))
                {
                    let may_be_newer = used.last_write() > current;
                    found.push(Finding { name: name.clone(), node: *node, used: *used, may_be_newer });
                }
            }
        }
        found
    }

    /// Returns the last write before the restore to the copy with which tasks continue; zero: unknown. None: its node may
    /// still report.
    fn current(&self, view: &View, volume: &Volume, restored_at: Timestamp) -> Option<Timestamp> {
        let (node, _) = volume.newest()?;
        let Some(report) = self.reports.get(&node) else {
            let is_lost = view.node(&node).is_none_or(|node| node.status.state == NodeState::Down);
            return is_lost.then_some(Timestamp::ZERO);
        };
        let used = report.get(&volume.spec.annotations.name).filter(|used| used.started_at < restored_at);
        Some(used.map_or(Timestamp::ZERO, LastUse::last_write))
    }
}

/// True if no record shows this use of the data on another node than that of the newest copy, and it can be added now.
fn is_unrecorded(view: &View, volume: &Volume, node: &NodeId, used: &LastUse) -> bool {
    let is_earlier =
        |copy: &VolumeCopy| copy.task != used.task && copy.started_at.max(copy.ended_at) < used.written_at;
    !used.written_at.is_zero()
        && !volume.spec.is_shared()
        && (volume.moving.is_none() || awaits_choice(volume))
        && volume.newest().is_some_and(|(newest, _)| newest != *node)
        && view.node(node).is_some()
        && view.task(&used.task).is_none()
        && volume.copies.get(node).is_none_or(is_earlier)
}

/// Records data as an older copy. If it may be the newer one, the tasks of the volume stop until a user chooses.
pub fn record(draft: &mut Draft, finding: &Finding) {
    let Finding { name, node, used, may_be_newer } = finding;
    let known = draft.volume_by_name(name).filter(|volume| is_unrecorded(draft, volume, node, used));
    let Some(mut volume) = known.map(|volume| Volume::clone(volume)) else { return };
    let Some((holder, newest)) = volume.newest().map(|(holder, copy)| (holder, copy.started_at)) else {
        return;
    };
    let started_at = used.started_at.min(Timestamp(newest.0.saturating_sub(1)));
    let now = draft.now();
    let ended_at = if used.is_running { now } else { used.written_at };
    volume.copies.insert(*node, VolumeCopy { task: used.task, started_at, ended_at });
    volume.nodes.insert(*node);
    // The tasks of a volume with a standby copy have waited for a user since the restore.
    if *may_be_newer && volume.standby.is_none() && volume.moving.is_none() && is_followed(draft, name) {
        let (step, purpose) = (MoveStep::Stopped, Purpose::Save);
        volume.moving =
            Some(VolumeMove { from: holder, to: holder, began_at: now, step, step_at: now, purpose });
        volume.restore_error =
            format!("node {} has data that was written after the cluster backup", draft.node_name(node));
    }
    draft.put_volume(volume);
}

/// Ends the moves, restores and rollbacks in a state that may be outdated, and stops their tasks until a user chooses the data. They
/// may have finished since, and would then replace newer data if they ran again.
pub fn stop_open_operations(draft: &mut Draft) {
    let open: Vec<Arc<Volume>> = draft.volumes().filter(|volume| !keeps_stopped(volume)).cloned().collect();
    for volume in open {
        let Some(moving) = volume.moving.filter(|moving| moving.purpose != Purpose::Save) else { continue };
        let mut volume = Volume { moving: None, ..Arc::unwrap_or_clone(volume) };
        if let Some(snapshot) = &mut volume.deploy_snapshot {
            snapshot.restoring = None;
        }
        if is_followed(draft, &volume.spec.annotations.name) {
            let (step, purpose) = (MoveStep::Stopped, Purpose::Save);
            volume.moving = Some(VolumeMove { step, step_at: draft.now(), purpose, ..moving });
            volume.restore_error = format!(
                "it was being {} to node {} in the recovered state of the cluster, and that may have finished",
                moving.purpose.as_str(),
                draft.node_name(&moving.to)
            );
        }
        draft.put_volume(volume);
    }
}

/// False if the volume is only a cache, or each node has its own copy.
fn is_followed(view: &View, name: &str) -> bool {
    let waits = |service: &&Arc<Service>| {
        let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 1 };
        !service.spec.mode.is_per_node()
            && volumes(&service.spec.task, owner).any(|volume| volume.mount.follow.waits())
    };
    let users: Vec<&Arc<Service>> =
        view.services().filter(|service| service.spec.uses_volume(&service.id, name)).collect();
    users.is_empty() || users.iter().any(waits)
}

/// True if [`record`] or [`stop_open_operations`] has stopped the tasks of the volume. A backup that stops them never leaves an error.
pub(crate) fn awaits_choice(volume: &Volume) -> bool {
    !volume.restore_error.is_empty() && volume.moving.is_some_and(|moving| moving.purpose == Purpose::Save)
}
