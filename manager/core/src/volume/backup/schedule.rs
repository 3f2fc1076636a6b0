//! Schedule of the backups of volumes: which volumes are saved next and together, which copies no longer stay, which copy is
//! tested, and what is late.
//!
//! Reads:   volumes with their policies and backups, the tasks that use them, nodes.
//! Writes:  nothing: `volume::backup` stores the results.
//! Never:   calls a node.
//! Start:   [`due`], [`outdated`], [`test_due`], [`late_since`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::hash::fnv;
use swarm_types::id::{NodeId, VolumeId};
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::backup::BackupMethod;
use swarm_types::volume::backup_command::is_stopped;

use crate::store::View;
use crate::volume::anonymous;
use crate::volume::backup::Saved;
use crate::volume::backup::timetable::{Basis, DEFAULT_FREEZE, Timetable};
use crate::volume::control::users;

/// Least time for which a copy stays that a user has requested.
const REQUESTED_STAY: Duration = Duration::from_secs(7 * 24 * 3600);
/// Time between two tests of copies.
const TEST_PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);
/// Time for a backup that was due to be made before it is late.
const MARGIN: Duration = Duration::from_secs(600);
/// First and longest pause after a failure.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);

/// Volumes that are saved at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// Node that has the newest data of all of them.
    pub node: NodeId,
    /// Ids of the volumes, in order.
    pub volumes: Vec<VolumeId>,
    /// Never [`BackupMethod::Labelled`].
    pub method: BackupMethod,
    /// Longest freeze; none: a user has asked for the backup, so the node's own limit applies.
    pub freeze_limit: Option<Duration>,
}

/// Returns the backups that are due: at most one job for each volume. Volumes of one task are saved together, so that the data
/// and the log of a database fit.
pub fn due(view: &View, now: Timestamp) -> Vec<Job> {
    if view.cluster().is_none_or(|cluster| cluster.backup_target.url.is_empty()) {
        return Vec::new();
    }
    let mut due: Vec<(Basis, &Arc<Volume>)> = Vec::new();
    for volume in view.volumes() {
        let timetable = Timetable::of(view, volume).filter(|timetable| timetable.next(volume, now) <= now);
        due.extend(timetable.map(|timetable| (timetable.basis, volume)));
    }
    // A chosen schedule decides on the method of its companions.
    due.sort_by_key(|(basis, _)| *basis != Basis::Chosen);
    let mut known = BTreeSet::new();
    let mut jobs = Vec::new();
    for (basis, volume) in due {
        let Some(node) = source(view, volume).filter(|_| !known.contains(&volume.id)) else { continue };
        let method = match (basis, &volume.spec.backup) {
            // The default stops no task for a label that was written for another program.
            (Basis::Default { .. }, None) => BackupMethod::Freeze,
            _ => method(view, volume),
        };
        let mut volumes = companions(view, volume, node, &method);
        volumes.retain(|id| known.insert(*id));
        let freeze_limit = (basis != Basis::Chosen).then_some(DEFAULT_FREEZE);
        jobs.push(Job { node, volumes: volumes.into_iter().collect(), method, freeze_limit });
    }
    jobs
}

/// Returns the jobs for volumes that a user names, each with its node. Those of one node are saved at one moment, unless by a dump.
pub fn requested(view: &View, volumes: &[(&Volume, NodeId)]) -> Vec<Job> {
    let mut jobs: BTreeMap<(NodeId, Option<VolumeId>), Job> = BTreeMap::new();
    for &(volume, node) in volumes {
        let method = method(view, volume);
        let alone = matches!(method, BackupMethod::Dump(_)).then_some(volume.id);
        let new = || Job { node, volumes: Vec::new(), method: method.clone(), freeze_limit: None };
        let job = jobs.entry((node, alone)).or_insert_with(new);
        if method == BackupMethod::Stop {
            job.method = method;
        }
        if !job.volumes.contains(&volume.id) {
            job.volumes.push(volume.id);
        }
    }
    jobs.into_values().collect()
}

/// Returns the node from which a volume can be saved now.
fn source(view: &View, volume: &Volume) -> Option<NodeId> {
    let (node, _) = volume.newest().filter(|_| volume.moving.is_none() && volume.spec.options.is_empty())?;
    let is_ready = view.node(&node).is_some_and(|node| node.status.state == NodeState::Ready);
    is_ready.then_some(node)
}

/// Returns a volume with the scheduled volumes of its tasks that can be saved by the `wanted` method.
fn companions(view: &View, volume: &Volume, node: NodeId, wanted: &BackupMethod) -> BTreeSet<VolumeId> {
    let mut found = BTreeSet::from([volume.id]);
    if matches!(wanted, BackupMethod::Dump(_)) {
        return found;
    }
    for task in users(view, &volume.spec.annotations.name).iter().filter(|task| task.node == node) {
        let of_task = volumes(&task.spec, Owner::of(task)).filter_map(|used| view.volume_by_name(&used.name));
        let fits = |other: &&Arc<Volume>| {
            Timetable::of(view, other).is_some()
                && (other.spec.backup.is_none() || method(view, other) == *wanted)
                && source(view, other) == Some(node)
        };
        found.extend(of_task.filter(fits).map(|other| other.id));
    }
    found
}

/// Returns how a volume is saved. Never [`BackupMethod::Labelled`].
pub fn method(view: &View, volume: &Volume) -> BackupMethod {
    let wants_stop = || {
        let users = users(view, &volume.spec.annotations.name);
        users.iter().any(|task| {
            is_stopped(&task.spec.container.labels) || is_stopped(&task.service_annotations.labels)
        })
    };
    match volume.spec.backup.as_ref().map(|policy| policy.method.clone()).unwrap_or_default() {
        // The replacement of a stopped task would lose the data that was meant for this volume.
        BackupMethod::Labelled | BackupMethod::Stop
            if !anonymous::of_volume(view, &volume.spec.annotations.name).is_empty() =>
        {
            BackupMethod::Freeze
        }
        BackupMethod::Labelled if wants_stop() => BackupMethod::Stop,
        BackupMethod::Labelled => BackupMethod::Freeze,
        method => method,
    }
}

/// Returns the running task on a node in which the command of a dump is run.
pub fn dumping_task(view: &View, name: &str, node: &NodeId) -> Option<Arc<Task>> {
    let runs = |task: &Arc<Task>| task.node == *node && task.status.state == TaskState::Running;
    users(view, name).into_iter().find(runs)
}

/// Cluster that has made a copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Origin {
    /// This one.
    Own,
    /// Another one.
    Other,
    /// The copy does not have it, because another program has made it.
    #[default]
    Unknown,
}

/// A copy of a volume in the repository.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Found {
    /// Id of its snapshot.
    pub id: String,
    /// Time of its data.
    pub at: Timestamp,
    /// Cluster that has made it.
    pub origin: Origin,
    /// True if a user has requested it.
    pub is_requested: bool,
}

/// Returns the cluster that has made a copy. `cluster`: its id in the copy; empty: it has none.
pub fn origin(view: &View, cluster: &str, volume: &str, snapshot: &str) -> Origin {
    if cluster.is_empty() {
        let volume = view.volume_by_name(volume);
        let is_known = volume.is_some_and(|volume| volume.backups.copies.contains_key(snapshot));
        return if is_known { Origin::Own } else { Origin::Unknown };
    }
    let is_own = view.cluster().is_some_and(|own| own.id.as_str() == cluster);
    if is_own { Origin::Own } else { Origin::Other }
}

/// Reason why no copy is chosen without its id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotChosen {
    /// No copy fits.
    Missing,
    /// All that fit are of other clusters.
    OfOthers,
    /// The newest one that fits may be of another cluster.
    Unknown,
}

/// Returns the id of the newest copy of this cluster that is not later than `until` (zero: any). With the beginning of an id, the
/// copy with that one, whichever cluster has made it.
///
/// # Errors
/// No copy fits, or it is not certain that it is of this cluster.
pub fn chosen(copies: &[Found], id: &str, until: Timestamp) -> Result<String, NotChosen> {
    let newest = |origins: &[Origin]| {
        let fits = |copy: &&Found| {
            origins.contains(&copy.origin) && copy.id.starts_with(id) && (until.is_zero() || copy.at <= until)
        };
        copies.iter().filter(fits).max_by_key(|copy| copy.at)
    };
    let (own, unknown, other) =
        (newest(&[Origin::Own]), newest(&[Origin::Unknown]), newest(&[Origin::Other]));
    let found = match (own, unknown) {
        _ if !id.is_empty() => own.or(unknown).or(other),
        (own, Some(unknown)) if own.is_none_or(|own| own.at < unknown.at) => return Err(NotChosen::Unknown),
        (own, _) => own,
    };
    let missing = if other.is_some() { NotChosen::OfOthers } else { NotChosen::Missing };
    found.map(|copy| copy.id.clone()).ok_or(missing)
}

/// Returns the ids of the copies that no longer stay. Only copies that this cluster has made are considered: others may use the
/// same repository. `new`: the copy that was just made, which stays even if the clock of its node is wrong.
///
/// A copy neither goes nor counts while it is younger than the shortest period of the policy, or than a week if a user has
/// requested it: the newest one of a day may have what was just broken. The default deletes only the copies that it has made.
pub fn outdated(view: &View, volume: &Volume, found: &[Found], new: &str, now: Timestamp) -> Vec<String> {
    // Without a schedule each copy was requested by a user.
    let Some(Timetable { keep, basis, .. }) = Timetable::of(view, volume) else { return Vec::new() };
    let is_of_schedule = |copy: &&Found| match basis {
        Basis::Chosen => true,
        Basis::Default { since } => !copy.is_requested && copy.at >= since,
    };
    let is_counted = |copy: &&Found| {
        let least = if copy.is_requested { keep.step().max(REQUESTED_STAY) } else { keep.step() };
        copy.id != new && volume.backups.copies.contains_key(&copy.id) && copy.at.plus(least) <= now
    };
    let own: Vec<&Found> = found.iter().filter(is_of_schedule).filter(is_counted).collect();
    let outdated = keep.outdated(&own.iter().map(|copy| copy.at).collect::<Vec<_>>());
    own.into_iter().filter(|copy| outdated.contains(&copy.at)).map(|copy| copy.id.clone()).collect()
}

/// Returns the copy that is read back now; none if one was within the last week. Each week it is another one.
pub fn test_due(view: &View, now: Timestamp) -> Option<Saved> {
    view.cluster().filter(|cluster| !cluster.backup_target.url.is_empty())?;
    let copies = || {
        view.volumes()
            .flat_map(|volume| volume.backups.copies.iter().map(move |(copy, at)| (volume.id, copy, *at)))
    };
    let last = copies().map(|(_, _, at)| at).max()?;
    if !last.is_zero() && last <= now && now.since(last) < TEST_PERIOD {
        return None;
    }
    let week = now.0 / u64::try_from(TEST_PERIOD.as_millis()).unwrap_or(u64::MAX);
    let chosen = copies().min_by_key(|(_, copy, _)| fnv(format!("{week} {copy}").as_bytes()));
    chosen.map(|(id, copy, _)| (id, copy.clone()))
}

/// Returns the time of the newest copy of a volume if it is older than two periods of its schedule. Without a copy, the time
/// since which there should be one.
pub fn late_since(view: &View, volume: &Volume, now: Timestamp) -> Option<Timestamp> {
    let timetable = Timetable::of(view, volume).filter(|_| volume.newest().is_some())?;
    let (schedule, last) = (&timetable.schedule, timetable.last(volume));
    let is_late = schedule.next(schedule.next(last)).plus(MARGIN) <= now;
    is_late.then_some(last)
}

/// Pauses after failures. Kept by the leader: the next one tries at once.
#[derive(Debug, Clone, Default)]
pub struct Pauses(BTreeMap<VolumeId, (Timestamp, Duration)>);

impl Pauses {
    /// True if no volume of the job has to wait.
    pub fn allow(&self, volumes: &[VolumeId], now: Timestamp) -> bool {
        volumes.iter().all(|id| self.0.get(id).is_none_or(|(next, _)| *next <= now))
    }

    /// Records the end of a job. The pause doubles with each failure.
    pub fn note(&mut self, volumes: &[VolumeId], is_done: bool, now: Timestamp) {
        for id in volumes {
            let pause = self.0.get(id).map_or(FIRST_PAUSE, |(_, pause)| (*pause * 2).min(LONGEST_PAUSE));
            if is_done {
                self.0.remove(id);
            } else {
                self.0.insert(*id, (now.plus(pause), pause));
            }
        }
    }
}

#[cfg(test)]
mod tests;
