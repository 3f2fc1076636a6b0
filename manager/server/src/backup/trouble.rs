//! [`BackupTrouble`]: why the backups of the cluster are not made, or not copied to the backup target, for alerts.

use std::sync::Mutex;

use swarm_sys::lock;

/// Reasons for the last failures of this manager; empty: there was none.
#[derive(Debug, Default)]
pub(crate) struct BackupTrouble {
    making: Mutex<String>,
    copying: Mutex<String>,
}

impl BackupTrouble {
    /// Records the end of an attempt to make a backup; `None`: it was made, or none was due.
    pub(crate) fn note_making(&self, error: Option<String>) {
        *lock(&self.making) = error.unwrap_or_default();
    }

    /// Records whether the backup target has the newest one; `None`: it has, or this manager does not copy any.
    pub(crate) fn note_copying(&self, error: Option<String>) {
        *lock(&self.copying) = error.unwrap_or_default();
    }

    /// Describes what is wrong.
    pub(crate) fn text(&self) -> Option<String> {
        let (making, copying) = (lock(&self.making).clone(), lock(&self.copying).clone());
        let reasons: Vec<String> = [making, copying].into_iter().filter(|text| !text.is_empty()).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }
}
