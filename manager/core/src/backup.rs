//! Backup: the backups that each manager makes by itself, and how long it keeps them.
//!
//! Reads:   the times of the backups that a manager has; the cluster, its services, secrets, configs and volumes.
//! Writes:  nothing: the caller writes and removes files.
//! Never:   gives up the newest backup.
//! Start:   [`due`], [`Changes`], [`outdated`].
//!
//! Files in reading order: `key.rs`, `restore.rs`. In other crates: `types/src/cluster/backup_file.rs`,
//! `manager/server/src/backup.rs`.

pub mod key;
pub mod restore;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::defaults::FIRST_BACKUP;
use swarm_types::time::Timestamp;

use crate::store::View;

/// Longest time between two backups.
pub const PERIOD: Duration = Duration::from_secs(12 * 3600);
/// Time from a change to its backup, in which the rest of a deploy mostly follows.
const AFTER_CHANGE: Duration = Duration::from_secs(45);
/// Number of earlier weeks from which the newest backup is kept.
pub const WEEKS: usize = 8;

const HOUR: Duration = Duration::from_hours(1);
const WEEK: Duration = Duration::from_hours(7 * 24);
/// Up to each age, the newest backup of each period is kept.
const RETENTION: [(Duration, Duration); 3] =
    [(HOUR, Duration::from_millis(1)), (Duration::from_hours(24), HOUR), (WEEK, PERIOD)];

/// Notices the changes that a restore should not miss. Tasks and nodes come and go without them.
#[derive(Debug, Default)]
pub struct Changes {
    /// Digest of the state in the last backup; none: it is unknown, as after a start.
    saved: Option<u64>,
    /// Version of the store that was compared last.
    compared: u64,
    noticed_at: Option<Timestamp>,
}

impl Changes {
    /// True if the state has differed from the last backup for long enough.
    pub fn is_due(&mut self, view: &View, now: Timestamp) -> bool {
        let is_new = std::mem::replace(&mut self.compared, view.version()) != view.version();
        if self.noticed_at.is_none() && is_new && self.saved != Some(digest(view)) {
            self.noticed_at = Some(now);
        }
        self.noticed_at.is_some_and(|at| now < at || now.since(at) >= AFTER_CHANGE)
    }

    /// Records a backup of this state, or of a later one.
    pub fn saved(&mut self, view: &View) {
        *self = Changes { saved: Some(digest(view)), compared: view.version(), noticed_at: None };
    }
}

fn digest(view: &View) -> u64 {
    let mut hasher = DefaultHasher::new();
    for service in view.services() {
        (service.id, service.spec_version, service.spec_at).hash(&mut hasher);
    }
    // The certificates of domains are secrets.
    for data in view.data() {
        (data.id, data.meta.version).hash(&mut hasher);
    }
    for volume in view.volumes() {
        let holder = volume.newest().map(|(node, _)| node);
        (volume.generation, holder, format!("{:?}", volume.spec)).hash(&mut hasher);
    }
    if let Some(cluster) = view.cluster() {
        format!("{:?}", (&cluster.admin_certificates, &cluster.revoked_admins)).hash(&mut hasher);
    }
    hasher.finish()
}

/// Returns the time of the next backup. `newest`: time of the newest one of this manager, if there is one. `has_place`: there is a
/// place for copies, so the first one is made at once.
pub fn due(newest: Option<Timestamp>, founded: Timestamp, has_place: bool, now: Timestamp) -> Timestamp {
    match newest {
        // The clock was wrong when that one was made.
        Some(newest) if newest > now => now,
        Some(newest) => newest.plus(PERIOD),
        None if has_place => now,
        None => founded.plus(FIRST_BACKUP),
    }
}

/// True if there are backups, and no user has seen the key that opens them: it would be lost with the cluster.
pub fn is_key_unseen(cluster: &Cluster, now: Timestamp) -> bool {
    let is_due = cluster.meta.created_at.plus(FIRST_BACKUP) <= now;
    // There is no key, and no backup, while a manager is too old to keep it.
    is_due && !cluster.backup_key_shown && !cluster.backup_keys.0.is_empty()
}

/// Returns the times of the backups that are no longer kept, of those with these times. Ages count from the newest one, so a
/// manager that was off for a month keeps its history.
pub fn outdated(made: &[Timestamp]) -> Vec<Timestamp> {
    let mut newest_first = made.to_vec();
    newest_first.sort_unstable_by(|a, b| b.cmp(a));
    let newest = newest_first.first().copied().unwrap_or_default();
    let (mut periods, mut weeks) = (BTreeSet::new(), BTreeSet::new());
    let number = |at: &Timestamp, period: Duration| u128::from(at.0) / period.as_millis();
    let mut is_kept = |at: &Timestamp| match RETENTION.iter().find(|(age, _)| newest.since(*at) < *age) {
        Some((_, period)) => periods.insert((*period, number(at, *period))),
        None => weeks.len() < WEEKS && weeks.insert(number(at, WEEK)),
    };
    newest_first.into_iter().filter(|at| !is_kept(at)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Number of regular backups in a week.
    const NEWEST: usize = 14;
    const START: Timestamp = Timestamp(1_795_000_000_000);

    #[test]
    fn a_backup_is_due_every_half_day() {
        let now = START.plus(PERIOD * 5);
        assert_eq!(due(None, START, false, now), START.plus(FIRST_BACKUP), "at once after an upgrade");
        assert_eq!(due(None, now, false, now), now.plus(FIRST_BACKUP));
        assert_eq!(due(None, now, true, now), now);
        let newest = now.minus(Duration::from_secs(60));
        assert_eq!(due(Some(newest), START, true, now), newest.plus(PERIOD));
        assert_eq!(due(Some(now.plus(PERIOD * 700)), START, false, now), now, "a clock was a year ahead");
    }

    #[test]
    fn a_key_is_missed_from_the_first_backup_on() {
        let mut cluster = Cluster::default();
        cluster.meta.created_at = START;
        assert!(!is_key_unseen(&cluster, START.plus(FIRST_BACKUP)), "there is none yet");
        cluster.backup_keys.0.push("key".into());
        assert!(!is_key_unseen(&cluster, START));
        assert!(is_key_unseen(&cluster, START.plus(FIRST_BACKUP)));
        cluster.backup_key_shown = true;
        assert!(!is_key_unseen(&cluster, START.plus(PERIOD)));
    }

    #[test]
    fn a_week_is_kept_whole_and_then_one_of_each_week() {
        let mut kept: Vec<Timestamp> = Vec::new();
        for number in 0..400 {
            let now = START.plus(PERIOD * number);
            kept.push(now);
            let outdated = outdated(&kept);
            assert!(!outdated.contains(&now), "the newest backup was given up");
            kept.retain(|at| !outdated.contains(at));
            assert!(kept.len() <= NEWEST + WEEKS, "{} are kept", kept.len());
        }
        assert_eq!(kept.len(), NEWEST + WEEKS);
        let newest = START.plus(PERIOD * 399);
        for days in 0..7 {
            let day = newest.minus(Duration::from_secs(days * 24 * 3600));
            assert!(kept.contains(&day), "{days} days ago");
        }
        let oldest = newest.since(kept[0]);
        assert!(oldest >= WEEK * 7, "the oldest one is of {oldest:?} ago");
        assert!(outdated(&kept).is_empty() && outdated(&[]).is_empty());
    }

    #[test]
    fn a_day_of_changes_does_not_displace_older_backups() {
        let regular = (0..40).map(|number| START.plus(PERIOD * number));
        let busy_from = START.plus(PERIOD * 40);
        let mut kept = Vec::new();
        for now in regular.chain((0..24 * 60).map(|minute| busy_from.plus(Duration::from_mins(minute)))) {
            kept.push(now);
            let outdated = outdated(&kept);
            kept.retain(|at| !outdated.contains(at));
        }
        let newest = *kept.last().unwrap();
        let count = |from, to| kept.iter().filter(|at| (from..to).contains(&newest.since(**at))).count();
        assert_eq!(count(Duration::ZERO, HOUR), 60);
        assert!((1..24).all(|hours| (1..=2).contains(&count(HOUR * hours, HOUR * (hours + 1)))), "{kept:?}");
        assert!(count(HOUR * 24, WEEK) >= 11 && count(WEEK, WEEK * 9) >= 2, "{kept:?}");
    }

    #[test]
    fn a_change_of_services_is_saved_within_a_minute_and_one_of_tasks_is_not() {
        let mut bed = crate::testbed::Testbed::new(&["a", "b"]);
        let web = swarm_types::testing::service("web").build();
        let mut changes = Changes::default();
        let mut is_due_soon = |view: &View| {
            let due = [0, 60].map(|seconds| changes.is_due(view, START.plus(Duration::from_secs(seconds))));
            changes.saved(view);
            assert!(!due[0], "more changes may follow");
            due[1]
        };
        assert!(is_due_soon(&bed.view()), "the last backup before a start may lack anything");
        let id = bed.service(web);
        assert!(is_due_soon(&bed.view()));
        bed.settle(HOUR);
        bed.set_state("a", swarm_types::node::NodeState::Down);
        bed.settle(HOUR);
        assert!(!is_due_soon(&bed.view()));
        bed.change(|draft| assert!(draft.delete_service(&id)));
        assert!(is_due_soon(&bed.view()));
    }
}
