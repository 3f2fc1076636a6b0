//! Rules about the backups of volumes.
//!
//! Reads:   the cluster's place for backups; volumes and the times of their copies.
//! Writes:  nothing.
//! Never:   wants a place while volumes without a schedule are only being tried out.
//! Start:   [`conditions`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::rule::Condition;
use crate::store::View;
use crate::volume::backup::obstacle::{self, Obstacle};
use crate::volume::backup::schedule::late_since;
use crate::volume::backup::timetable::Timetable;
use crate::volume::control::services_with;

/// Time for which a backup fails before that is an alert: it is tried again and again.
const FAILING: Duration = Duration::from_secs(1800);
/// Age of a volume from which on its data counts.
const TRIED_OUT: Duration = Duration::from_secs(24 * 3600);

/// Returns the conditions that are met.
pub(super) fn conditions(view: &View, now: Timestamp) -> Vec<(AlertKey, Condition)> {
    let mut found = Vec::new();
    let mut add = |kind, subject: String, name: &str, text| {
        let condition = Condition { name: name.to_owned(), text, ..Condition::default() };
        found.push((AlertKey { kind, subject }, condition));
    };
    let Some(target) = view.cluster().map(|cluster| &cluster.backup_target) else { return found };
    if target.url.is_empty() && !target.is_refused {
        let has_data = |volume: &Volume| {
            let age = now.since(volume.meta.created_at);
            volume.newest().is_some() && volume.spec.options.is_empty() && age >= TRIED_OUT
                || obstacle::of(view, volume).is_some()
        };
        let count = view.volumes().filter(|volume| has_data(volume)).count();
        if count > 0 {
            let risk = match count {
                1 => "1 volume has data that would be lost with its node".to_owned(),
                _ => format!("{count} volumes have data that would be lost with their node"),
            };
            let text = format!(
                "{risk}: set a backup target with `swarmctl backup target set URL`, or opt out with \
                 `swarmctl backup target none`"
            );
            add(AlertKind::NoBackupTarget, String::new(), "", text);
        }
        return found;
    }
    for volume in view.volumes() {
        let name = &volume.spec.annotations.name;
        let is_due = |obstacle: &Obstacle| {
            *obstacle != Obstacle::Undecided || now.since(volume.meta.created_at) >= TRIED_OUT
        };
        if let Some(obstacle) =
            obstacle::of(view, volume).filter(is_due).or_else(|| without_service(view, volume, now))
        {
            add(AlertKind::BackupLate, volume.id.to_string(), name, format!("it {obstacle}"));
            continue;
        }
        if late_since(view, volume, now).is_none() && !is_failing(view, volume, now) {
            continue;
        }
        let backups = &volume.backups;
        let newest = match backups.newest.is_zero() {
            true => "it has no backup".to_owned(),
            false => format!("its newest backup is from {}", backups.newest),
        };
        let why = if backups.error.is_empty() { String::new() } else { format!(": {}", backups.error) };
        add(AlertKind::BackupLate, volume.id.to_string(), name, format!("{newest}{why}"));
    }
    found
}

/// Finds a scheduled volume that has got no service in time. Standalone containers may write to it, which is not recorded.
fn without_service(view: &View, volume: &Volume, now: Timestamp) -> Option<Obstacle> {
    volume.spec.backup.as_ref()?.schedule.as_ref()?;
    let is_overdue = volume.newest().is_none() && now.since(volume.backups.since) >= TRIED_OUT;
    (is_overdue && services_with(view, &volume.spec.annotations.name).is_empty())
        .then_some(Obstacle::NoWriter)
}

/// True if a backup was due and fails: a month may pass until it is late.
fn is_failing(view: &View, volume: &Volume, now: Timestamp) -> bool {
    !volume.backups.error.is_empty()
        && Timetable::of(view, volume).is_some_and(|timetable| timetable.due_at(volume).plus(FAILING) <= now)
}

#[cfg(test)]
mod tests {
    use swarm_types::cluster::Cluster;
    use swarm_types::time::schedule::Schedule;
    use swarm_types::volume::VolumeCopy;
    use swarm_types::volume::backup::BackupPolicy;

    use super::*;
    use crate::store::Draft;

    const HOUR: Duration = Duration::from_secs(3600);
    const START: Timestamp = Timestamp(1_795_000_000_000);

    /// Returns the alerts after this time for a volume that was saved hourly until the start.
    fn alerts(url: &str, is_refused: bool, after: Duration) -> Vec<(AlertKind, String)> {
        alerts_of("hourly", "disk full", (url, is_refused), after)
    }

    fn alerts_of(
        schedule: &str,
        error: &str,
        (url, is_refused): (&str, bool),
        after: Duration,
    ) -> Vec<(AlertKind, String)> {
        let mut draft = Draft::new(View::default(), START);
        let mut cluster = Cluster { id: "c".into(), ..Cluster::default() };
        (cluster.backup_target.url, cluster.backup_target.is_refused) = (url.into(), is_refused);
        draft.put_cluster(cluster);
        let mut volume = Volume { id: "v".into(), ..Volume::default() };
        volume.meta.created_at = START;
        volume.spec.annotations.name = "data".into();
        let schedule = (!schedule.is_empty()).then(|| Schedule::parse(schedule).unwrap());
        volume.spec.backup = Some(BackupPolicy { schedule, ..BackupPolicy::default() });
        volume.copies.insert("n".into(), VolumeCopy { started_at: START, ..VolumeCopy::default() });
        (volume.backups.newest, volume.backups.error) = (START, error.into());
        draft.put_volume(volume);
        let found = conditions(&draft, START.plus(after));
        found.into_iter().map(|(key, condition)| (key.kind, condition.text)).collect()
    }

    #[test]
    fn a_backup_is_late_after_two_periods() {
        assert_eq!(alerts("/b", false, HOUR), []);
        let text = format!("its newest backup is from {START}: disk full");
        assert_eq!(alerts("/b", false, HOUR * 3), [(AlertKind::BackupLate, text)]);
    }

    #[test]
    fn a_schedule_that_cannot_run_is_an_alert() {
        let mut draft = Draft::new(View::default(), START);
        let mut cluster = Cluster { id: "c".into(), ..Cluster::default() };
        cluster.backup_target.url = "/b".into();
        draft.put_cluster(cluster);
        let mut volume = Volume { id: "v".into(), ..Volume::default() };
        volume.spec.backup =
            Some(BackupPolicy { schedule: Schedule::parse("monthly").ok(), ..BackupPolicy::default() });
        volume.backups.since = START;
        draft.put_volume(volume.clone());
        assert_eq!([HOUR, TRIED_OUT].map(|after| conditions(&draft, START.plus(after)).len()), [0, 1]);
        volume.spec.options.insert("type".into(), "nfs".into());
        draft.put_volume(volume);
        assert!(conditions(&draft, START)[0].1.text.contains("mounted with options"));
    }

    #[test]
    fn a_monthly_backup_that_fails_is_an_alert_on_the_same_day() {
        let due = Schedule::parse("monthly").unwrap().next(START).since(START);
        let after = |error, time| alerts_of("monthly", error, ("/b", false), due + time).len();
        assert_eq!(after("disk full", Duration::from_secs(60)), 0, "it is tried again");
        assert_eq!(after("disk full", HOUR), 1);
        assert_eq!(after("", HOUR), 0, "it may be under way");
    }

    #[test]
    fn a_missing_place_is_reported_until_a_user_decides() {
        let unscheduled = |after| alerts_of("", "", ("", false), after);
        assert_eq!(unscheduled(HOUR), [], "the cluster is being tried out");
        assert_eq!(alerts("", false, Duration::ZERO), unscheduled(HOUR * 25), "a schedule needs it at once");
        let [(AlertKind::NoBackupTarget, text)] = &alerts("", false, HOUR * 25)[..] else {
            panic!("one alert")
        };
        assert!(text.starts_with("1 volume has data"), "{text}");
        assert_eq!(alerts_of("", "", ("", true), HOUR * 25), []);
        let [(AlertKind::BackupLate, text)] = &alerts("", true, Duration::ZERO)[..] else {
            panic!("one alert")
        };
        assert!(text.contains("until a backup target is set"), "a schedule still cannot run: {text}");
    }
}
