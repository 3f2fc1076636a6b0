//! Timetable: the schedule by which a volume is saved, which is the user's or the cluster's default.
//!
//! Reads:   a volume, the backup target, the services that mount the volume.
//! Writes:  nothing: the default is not stored in volumes, so it never passes for a user's decision.
//! Never:   applies the default to a cache, or to a volume that is set to `off`.
//! Start:   [`Timetable::of`].

use std::time::Duration;

use swarm_types::task::volume::{Owner, mounts_of, volumes};
use swarm_types::time::Timestamp;
use swarm_types::time::schedule::Schedule;
use swarm_types::volume::Volume;
use swarm_types::volume::backup::Keep;

use crate::store::View;

/// Longest time for which the default freezes a task.
pub const DEFAULT_FREEZE: Duration = Duration::from_secs(2);
/// Time after 03:00 in which the default repeats a failed backup: each attempt may pause the tasks.
const DEFAULT_RETRIES: Duration = Duration::from_hours(3);

/// When a volume is saved, and which copies stay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timetable {
    pub schedule: Schedule,
    pub keep: Keep,
    pub basis: Basis,
}

/// Reason why a volume has a [`Timetable`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Basis {
    /// A user has set the schedule.
    Chosen,
    /// The cluster's default.
    Default {
        /// Time since which it applies to the volume.
        since: Timestamp,
    },
}

impl Timetable {
    /// Returns the timetable of a volume; none if it is saved only on request.
    pub fn of(view: &View, volume: &Volume) -> Option<Timetable> {
        let policy = volume.spec.backup.as_ref();
        let keep = policy.map(|policy| policy.keep).unwrap_or_default();
        if let Some(schedule) = policy.and_then(|policy| policy.schedule.clone()) {
            return Some(Timetable { schedule, keep, basis: Basis::Chosen });
        }
        let target = &view.cluster()?.backup_target;
        if target.url.is_empty() || target.default_since.is_zero() || !is_undecided(view, volume) {
            return None;
        }
        let basis = Basis::Default { since: target.default_since.max(volume.meta.created_at) };
        Some(Timetable { schedule: Schedule::parse("daily").ok()?, keep, basis })
    }

    /// Returns the time of the volume's newest copy, or without one the time since which it should get one.
    pub fn last(&self, volume: &Volume) -> Timestamp {
        let backups = &volume.backups;
        match self.basis {
            Basis::Default { since } => backups.newest.max(backups.since).max(since),
            Basis::Chosen if backups.newest.is_zero() => backups.since,
            Basis::Chosen => backups.newest,
        }
    }

    /// Returns the time from which a backup is due. The first one of a chosen schedule is due at once.
    pub fn due_at(&self, volume: &Volume) -> Timestamp {
        match self.basis {
            Basis::Chosen if volume.backups.newest.is_zero() => self.last(volume),
            Basis::Chosen | Basis::Default { .. } => self.schedule.next(self.last(volume)),
        }
    }

    /// Returns the time of the next attempt, which may be in the past.
    pub fn next(&self, volume: &Volume, now: Timestamp) -> Timestamp {
        match self.basis {
            Basis::Default { .. } if !volume.backups.error.is_empty() => {
                let window = Timestamp(now.0.saturating_sub(DEFAULT_RETRIES.as_secs() * 1000));
                self.schedule.next(window).max(self.due_at(volume))
            }
            // A clock was wrong.
            _ if self.last(volume) > now => now,
            _ => self.due_at(volume),
        }
    }
}

/// True for a volume that can be backed up and is no cache, if no user has set a schedule or `off`.
pub fn is_undecided(view: &View, volume: &Volume) -> bool {
    volume.spec.backup.as_ref().is_none_or(|policy| policy.has_default_schedule)
        && volume.spec.options.is_empty()
        && volume.newest().is_some()
        && !is_cache(view, volume)
}

/// True if services mount the volume, and none of them waits for its data.
pub fn is_cache(view: &View, volume: &Volume) -> bool {
    let name = &volume.spec.annotations.name;
    // Spares most volumes the search through all services.
    let writer = volume.newest().and_then(|(_, copy)| view.task(&copy.task)).filter(|task| task.is_wanted());
    if writer.is_some_and(|task| {
        volumes(&task.spec, Owner::of(task)).any(|own| own.name == *name && own.mount.follow.waits())
    }) {
        return false;
    }
    let mut mounts =
        view.services().flat_map(|service| mounts_of(&service.spec, &service.id, name)).peekable();
    mounts.peek().is_some() && mounts.all(|mount| !mount.follow.waits())
}
