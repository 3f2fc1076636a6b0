//! Rule about the backups of the cluster itself.
//!
//! Reads:   what the leader measures.
//! Writes:  nothing.
//! Never:   judges the backups of volumes: see `volume_backup`.
//! Start:   [`condition`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};

use super::Measured;
use super::rule::Condition;

/// Returns the condition that the last backup was not made, or not copied.
pub(super) fn condition(measured: &Measured) -> Option<(AlertKey, Condition)> {
    let text = measured.backup_error.clone().filter(|text| !text.is_empty())?;
    let key = AlertKey { kind: AlertKind::ClusterBackup, subject: String::new() };
    Some((key, Condition { text, patience: Duration::ZERO, ..Condition::default() }))
}
