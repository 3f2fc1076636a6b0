//! Backup: the backups that each manager makes by itself, and how long it keeps them.
//!
//! Reads:   the times of the backups that a manager has; the cluster.
//! Writes:  nothing: the caller writes and removes files.
//! Never:   gives up the newest backup.
//! Start:   [`due`], [`outdated`].
//!
//! Files in reading order: `key.rs`, `restore.rs`. In other crates: `types/src/cluster/backup_file.rs`,
//! `manager/server/src/backup.rs`.

pub mod key;
pub mod restore;

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::defaults::FIRST_BACKUP;
use swarm_types::time::Timestamp;

/// Time between two backups.
pub const PERIOD: Duration = Duration::from_secs(12 * 3600);
/// Number of the newest backups that are kept: a week.
pub const NEWEST: usize = 14;
/// Number of earlier weeks from which the newest backup is kept.
pub const WEEKS: usize = 8;

const WEEK_MS: u64 = 7 * 24 * 3600 * 1000;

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

/// Returns the times of the backups that are no longer kept, of those with these times.
pub fn outdated(made: &[Timestamp]) -> Vec<Timestamp> {
    let mut newest_first = made.to_vec();
    newest_first.sort_unstable_by(|a, b| b.cmp(a));
    let older = newest_first.split_off(newest_first.len().min(NEWEST));
    let mut weeks = BTreeSet::new();
    let is_kept = |at: &Timestamp| {
        let is_newest = !weeks.contains(&(at.0 / WEEK_MS));
        is_newest && weeks.len() < WEEKS && weeks.insert(at.0 / WEEK_MS)
    };
    let (_kept, outdated) = older.into_iter().partition::<Vec<_>, _>(is_kept);
    outdated
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(oldest >= Duration::from_millis(7 * WEEK_MS), "the oldest one is of {oldest:?} ago");
        assert!(outdated(&kept).is_empty() && outdated(&[]).is_empty());
    }
}
