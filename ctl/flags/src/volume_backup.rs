//! Flags for the backups of a volume, shared by `volume create` and `volume update`.

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_types::volume::backup::{BackupPolicy, PolicyChange};

#[derive(Debug, Clone, Default, clap::Args)]
pub struct BackupFlags {
    /// Back up the volume hourly, daily, weekly, monthly, or on a cron schedule such as "30 2 * * *"; in UTC, or as in
    /// "CRON_TZ=Europe/Berlin daily"; off: only on request [default: daily, if the cluster has a backup target]
    #[arg(long, value_name = "SCHEDULE")]
    pub backup: Option<String>,
    /// Backups to keep: the latest one for each of the given number of hours, days, weeks, months or years; or all [default: 7d,4w,6m]
    #[arg(long, value_name = "7d,4w,6m")]
    pub keep: Option<String>,
    /// What to do with the tasks while the last changes are read: freeze or stop [default: freeze]
    #[arg(long, value_name = "METHOD")]
    pub backup_method: Option<String>,
    /// Shell command to run in a task; its output is the backup
    #[arg(long, value_name = "COMMAND", conflicts_with = "backup_method")]
    pub dump: Option<String>,
}

impl BackupFlags {
    /// Returns the policy of a new volume; none if no flag was given.
    pub fn policy(self) -> Outcome<Option<BackupPolicy>> {
        let BackupFlags { backup, keep, backup_method, dump } = self;
        if [&backup, &keep, &backup_method, &dump].into_iter().all(Option::is_none) {
            return Ok(None);
        }
        let change = PolicyChange::read(backup, keep, backup_method, dump).map_err(Failure::Usage)?;
        Ok(Some(change.of(BackupPolicy::undecided())))
    }
}
