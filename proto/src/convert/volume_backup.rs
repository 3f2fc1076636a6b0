//! Backups of volumes: their place, the policy of a volume, and its copies.

use swarm_types::time::Timestamp;
use swarm_types::time::schedule::Schedule;
use swarm_types::volume::backup::{BackupMethod, BackupPolicy, BackupTarget, Keep, VolumeBackups};

use super::Malformed;
use crate::v1;

impl From<&BackupTarget> for v1::BackupTarget {
    fn from(t: &BackupTarget) -> Self {
        v1::BackupTarget {
            url: t.url.clone(),
            password: t.password.clone(),
            login: t.login.clone(),
            refused: t.is_refused,
            default_since_ms: t.default_since.0,
        }
    }
}

impl From<v1::BackupTarget> for BackupTarget {
    fn from(t: v1::BackupTarget) -> Self {
        BackupTarget {
            url: t.url,
            password: t.password,
            login: t.login,
            is_refused: t.refused,
            default_since: Timestamp(t.default_since_ms),
        }
    }
}

impl From<&BackupPolicy> for v1::VolumeBackupPolicy {
    fn from(p: &BackupPolicy) -> Self {
        v1::VolumeBackupPolicy {
            schedule: p.schedule.as_ref().map(ToString::to_string).unwrap_or_default(),
            extended_schedule: String::new(),
            has_default_schedule: p.has_default_schedule,
            keep: p.keep.to_string(),
            method: match &p.method {
                BackupMethod::Labelled => String::new(),
                method => method.as_str().to_owned(),
            },
            dump: match &p.method {
                BackupMethod::Dump(command) => command.clone(),
                BackupMethod::Labelled | BackupMethod::Freeze | BackupMethod::Stop => String::new(),
            },
        }
    }
}

impl TryFrom<v1::VolumeBackupPolicy> for BackupPolicy {
    type Error = Malformed;
    fn try_from(p: v1::VolumeBackupPolicy) -> Result<Self, Malformed> {
        let times = [&p.schedule, &p.extended_schedule].into_iter().find(|text| !text.is_empty());
        let schedule = times.map(|text| Schedule::parse(text)).transpose();
        let keep = if p.keep.is_empty() { Ok(Keep::default()) } else { Keep::parse(&p.keep) };
        Ok(BackupPolicy {
            has_default_schedule: p.has_default_schedule && times.is_none(),
            schedule: schedule.map_err(|e| Malformed::new("backup.schedule", e))?,
            keep: keep.map_err(|e| Malformed::new("backup.keep", e))?,
            method: BackupMethod::parse(&p.method, &p.dump)
                .map_err(|e| Malformed::new("backup.method", e))?,
        })
    }
}

impl From<&VolumeBackups> for v1::VolumeBackups {
    fn from(b: &VolumeBackups) -> Self {
        v1::VolumeBackups {
            since_ms: b.since.0,
            newest_ms: b.newest.0,
            error: b.error.clone(),
            copies: b.copies.iter().map(|(id, tested)| (id.clone(), tested.0)).collect(),
        }
    }
}

impl From<v1::VolumeBackups> for VolumeBackups {
    fn from(b: v1::VolumeBackups) -> Self {
        VolumeBackups {
            since: Timestamp(b.since_ms),
            newest: Timestamp(b.newest_ms),
            error: b.error,
            copies: b.copies.into_iter().map(|(id, tested)| (id, Timestamp(tested))).collect(),
        }
    }
}
