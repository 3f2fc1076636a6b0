//! The backup target: the place of the repository, and its password.
//!
//! Reads:   the cluster, the levels of the managers.
//! Writes:  `Cluster.backup_target`; `Volume.backups` when the place changes.
//! Never:   forgets a password without getting another one.
//! Start:   [`set_target`].

use std::sync::Arc;

use swarm_types::cluster::version::Version;
use swarm_types::volume::Volume;
use swarm_types::volume::backup::{BackupTarget, VolumeBackups};

use crate::control::{Denied, cluster};
use crate::node::version;
use crate::store::Draft;

/// Stores the place for backups. An empty password keeps the present one. A cluster that had no place saves its volumes by default
/// from now on.
///
/// # Errors
/// Fails if there is no cluster.
pub fn set_target(draft: &mut Draft, target: &BackupTarget) -> Result<(), Denied> {
    let mut cluster = cluster::get(draft)?;
    let before = std::mem::replace(&mut cluster.backup_target, target.clone());
    if cluster.backup_target.password.is_empty() {
        cluster.backup_target.password = before.password;
    }
    // Older nodes would not limit the freeze.
    let is_first = before.url.is_empty() && !target.url.is_empty() && version::of(draft) >= Version::CURRENT;
    cluster.backup_target.default_since = if is_first { draft.now() } else { before.default_since };
    draft.put_cluster(cluster);
    if before.url != target.url {
        // The new place has no copies yet.
        let since = draft.now();
        let volumes: Vec<Arc<Volume>> = draft.volumes().cloned().collect();
        for volume in volumes.into_iter().filter(|volume| volume.backups != VolumeBackups::default()) {
            let backups = VolumeBackups { since, ..VolumeBackups::default() };
            draft.put_volume(Volume { backups, ..Volume::clone(&volume) });
        }
    }
    Ok(())
}

/// Returns the cluster's password for repositories. If it has none yet, stores `new`.
///
/// # Errors
/// Fails if there is no cluster.
pub fn ensure_password(draft: &mut Draft, new: &str) -> Result<String, Denied> {
    let mut cluster = cluster::get(draft)?;
    if !cluster.backup_target.password.is_empty() {
        return Ok(cluster.backup_target.password);
    }
    new.clone_into(&mut cluster.backup_target.password);
    draft.put_cluster(cluster);
    Ok(new.to_owned())
}
