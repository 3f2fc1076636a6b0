//! Obstacle: settings with which a volume gets no scheduled backups, although no user has turned them off.
//!
//! Reads:   a volume, the services that mount it, the backup target.
//! Writes:  nothing.
//! Never:   reports a fault that passes, such as a node that is down.
//! Start:   [`of`].

use std::fmt;
use std::sync::Arc;

use swarm_types::service::Service;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::volume::Volume;
use swarm_types::volume::backup::BackupMethod;

use super::timetable::{Basis, DEFAULT_FREEZE, Timetable, is_undecided};
use crate::store::View;

/// Reason why a volume gets no scheduled backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The cluster has no backup target.
    NoTarget,
    /// The volume has data and no schedule, in a cluster without the default.
    Undecided,
    /// The volume is a mount of a device or a file server.
    HasOptions,
    /// Only global services and readers mount it, so no copy is the newest.
    NoWriter,
    /// Only jobs mount it, and its dump needs a running task.
    NoTask,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Obstacle::NoTarget => "is not backed up until a backup target is set: `swarmctl backup target set URL`",
            Obstacle::Undecided => {
                "has data and is not backed up: set a schedule with `swarmctl volume update --backup daily VOLUME` or `x-backup: daily`"
            }
            Obstacle::HasOptions => "is not backed up, because it is mounted with options: back up its storage, and turn the schedule off",
            Obstacle::NoWriter => {
                "is not backed up until a task of a replicated service writes to it: the copies of global services are not backed up"
            }
            Obstacle::NoTask => "is not backed up, because its dump needs a running task and only jobs mount it: use the method freeze",
        })
    }
}

/// Returns why `check` fails for the backups of a volume, as text that follows its name. No user has chosen the default, so its
/// failure counts at once.
pub fn text(view: &View, volume: &Volume) -> Option<String> {
    let failure = || {
        let error = Some(&volume.backups.error).filter(|error| !error.is_empty())?;
        Timetable::of(view, volume).filter(|timetable| timetable.basis != Basis::Chosen)?;
        Some(format!(
            "has no current backup: {error}. Without a schedule, a backup pauses tasks for at most {} s. If that is too short, \
             use `swarmctl volume update --snapshots`, or allow more with `--backup daily`",
            DEFAULT_FREEZE.as_secs()
        ))
    };
    of(view, volume).map(|obstacle| obstacle.to_string()).or_else(failure)
}

/// Returns the obstacle of a volume.
pub fn of(view: &View, volume: &Volume) -> Option<Obstacle> {
    let (name, target) = (&volume.spec.annotations.name, &view.cluster()?.backup_target);
    let Some(policy) = volume.spec.backup.as_ref().filter(|policy| policy.schedule.is_some()) else {
        let lacks_default = !target.url.is_empty() && target.default_since.is_zero();
        return (lacks_default && is_undecided(view, volume)).then_some(Obstacle::Undecided);
    };
    if target.url.is_empty() {
        return Some(Obstacle::NoTarget);
    }
    if !volume.spec.options.is_empty() {
        return Some(Obstacle::HasOptions);
    }
    let services: Vec<&Arc<Service>> =
        view.services().filter(|one| one.newest_spec().uses_volume(&one.id, name)).collect();
    if services.is_empty() {
        return None;
    }
    if volume.newest().is_none() && !services.iter().any(|service| may_write(service, name)) {
        return Some(Obstacle::NoWriter);
    }
    let are_jobs = services.iter().all(|service| service.spec.mode.is_job() || service.is_scheduled());
    (are_jobs && matches!(policy.method, BackupMethod::Dump(_))).then_some(Obstacle::NoTask)
}

/// True if the tasks of a service that mounts a volume make their copy the newest.
fn may_write(service: &Service, name: &str) -> bool {
    let spec = service.newest_spec();
    let owner = Owner { service: &service.id, annotations: &spec.annotations, slot: 1 };
    let mut mounts = volumes(&spec.task, owner).filter(|volume| volume.name == name).peekable();
    // Without a mount in the first slot, it is the volume of another one.
    !spec.mode.is_per_node() && (mounts.peek().is_none() || mounts.any(|volume| !volume.read_only))
}

#[cfg(test)]
mod tests {
    use swarm_types::cluster::Cluster;
    use swarm_types::container::{Mount, MountKind, VolumeMount};
    use swarm_types::service::Mode;
    use swarm_types::testing::service;
    use swarm_types::time::schedule::Schedule;
    use swarm_types::volume::backup::BackupPolicy;

    use super::*;
    use crate::testbed::Testbed;

    #[test]
    fn settings_that_prevent_every_backup_are_found_before_a_task_runs() {
        let (replica, job) =
            (Mode::Replicated { replicas: 1 }, Mode::ReplicatedJob { completions: 1, concurrent: 1 });
        let dump = || BackupMethod::Dump("pg_dump".into());
        for (url, mode, read_only, method, expected) in [
            ("/b", replica, false, dump(), None),
            ("/b", job, false, BackupMethod::Freeze, None),
            ("", replica, false, BackupMethod::Freeze, Some(Obstacle::NoTarget)),
            ("/b", replica, true, BackupMethod::Freeze, Some(Obstacle::NoWriter)),
            ("/b", Mode::Global, false, BackupMethod::Freeze, Some(Obstacle::NoWriter)),
            ("/b", job, false, dump(), Some(Obstacle::NoTask)),
        ] {
            let mut world = Testbed::new(&[]);
            let mut cluster = Cluster { id: "c".into(), ..Cluster::default() };
            cluster.backup_target.url = url.into();
            world.change(|draft| assert!(draft.put_cluster(cluster)));
            let kind = MountKind::Volume(VolumeMount::default());
            let mount = Mount { kind, source: "data".into(), target: "/d".into(), read_only };
            world.service(
                service("db")
                    .with(|spec, task| (spec.mode, task.container.mounts) = (mode, vec![mount]))
                    .build(),
            );
            let mut volume = Volume::default();
            volume.spec.annotations.name = "data".into();
            assert_eq!(of(&world.view(), &volume), None, "it has no schedule");
            volume.spec.backup = Some(BackupPolicy {
                schedule: Schedule::parse("daily").ok(),
                method,
                ..BackupPolicy::default()
            });
            assert_eq!(of(&world.view(), &volume), expected, "{mode:?}");
            volume.spec.options.insert("type".into(), "nfs".into());
            assert!(of(&world.view(), &volume).is_some());
        }
    }
}
