//! Changes of the settings of volumes. A deploy turns snapshots and standby copies on, never off.

use swarm_types::container::{Follow, MountKind};
use swarm_types::service::Service;
use swarm_types::volume::backup::{BackupMethod, BackupPolicy};
use swarm_types::volume::standby::{FAILOVER_AFTER, FAILOVER_LABEL, lease_for};
use swarm_types::volume::{Volume, VolumeSpec};

use super::fields::{self, Difference};
use super::{Cluster, Step};
use crate::extension::Extension;
use crate::specs::{NAMESPACE_LABEL, StackSpec};

/// Returns the step that gives an existing volume the settings of the files. Those that the files lack stay.
pub(super) fn update(old: &VolumeSpec, new: &VolumeSpec) -> Option<Step> {
    let mut spec = old.clone();
    let mut differences = Vec::new();
    // `volume create --backup` leaves the method to the labels of containers, and files without those have `Freeze`.
    let is_set = |backup: &BackupPolicy| {
        let labelled = BackupPolicy { method: BackupMethod::Labelled, ..backup.clone() };
        old.backup
            .as_ref()
            .is_some_and(|old| old == backup || backup.method == BackupMethod::Freeze && *old == labelled)
    };
    if let Some(backup) = new.backup.as_ref().filter(|backup| !is_set(backup)) {
        differences = fields::backup(old.backup.as_ref(), backup);
        spec.backup = Some(backup.clone());
    }
    let added =
        |key: Extension, new: String| Difference { field: key.name().into(), old: String::new(), new };
    if new.snapshots && !old.snapshots {
        spec.snapshots = true;
        differences.push(added(Extension::Snapshots, "true".into()));
    }
    if new.standby > old.standby {
        spec.standby = new.standby;
        differences.push(added(Extension::Standby, new.standby.to_string()));
    }
    (spec != *old).then_some(Step::UpdateVolume(spec, differences))
}

/// Returns the consequences of the settings that a deploy turns on. `old`: none for a new volume.
pub(super) fn notes(old: Option<&Volume>, new: &VolumeSpec) -> Vec<String> {
    let name = &new.annotations.name;
    let mut notes = Vec::new();
    if new.standby > old.map_or(0, |old| old.spec.standby) {
        notes.push(standby_note(name));
    }
    let has_plain_data = old.is_some_and(|old| old.newest().is_some() && !old.spec.needs_reflinks(false));
    if has_plain_data && new.needs_reflinks(false) {
        notes.push(format!(
            "the data of volume {name} stays where it is: on a file system without reflinks it has no snapshots \
             until `swarmctl volume move {name} NODE` moves it into a pool (NODE can be its current node)"
        ));
    }
    notes
}

/// Returns a warning for each volume without a standby copy that keeps a service from failing over.
pub(super) fn failover_notes(stack: &StackSpec, cluster: &Cluster) -> Vec<String> {
    let specs = |name: &str| {
        let declared = stack.volumes.iter().find(|spec| spec.annotations.name == name);
        [declared, cluster.volume_named(name).map(|volume| &volume.spec)].into_iter().flatten()
    };
    let has_standby = |name: &str| specs(name).any(|spec| spec.standby > 0);
    let mut notes = Vec::new();
    for service in stack.services.iter().map(|service| &service.spec) {
        let mounts = || {
            service.task.container.mounts.iter().filter_map(|mount| match &mount.kind {
                MountKind::Volume(volume) if !mount.source.is_empty() => {
                    Some((mount.source.as_str(), volume.follow))
                }
                _ => None,
            })
        };
        if !mounts().any(|(name, _)| has_standby(name)) {
            continue;
        }
        // Managers let new mounts wait for their data by default.
        for (name, _) in mounts().filter(|(_, follow)| follow.waits() || *follow == Follow::Unset) {
            if !has_standby(name) && !specs(name).any(VolumeSpec::is_shared) {
                notes.push(format!(
                    "service {} cannot fail over, because it also uses volume {name}, which has no standby copy: set \
                     `x-standby: 1` there too",
                    service.annotations.name
                ));
            }
        }
    }
    notes
}

/// Returns the warning that precedes the standby copy of a volume.
pub fn standby_note(volume: &str) -> String {
    format!(
        "with a standby copy, the tasks of volume {volume} stop when the managers are unreachable for \
         more than {}s; the label {FAILOVER_LABEL} of their service changes that time",
        lease_for(FAILOVER_AFTER).as_secs()
    )
}

/// Returns the refusal of a volume such as `shop_eu_data` that the stack `shop` has created before `shop_eu` first uses it.
pub(super) fn of_shorter_stack(new: &VolumeSpec, stack: &str, cluster: &Cluster) -> Option<String> {
    let name = &new.annotations.name;
    let other = cluster.volume_named(name)?.spec.annotations.labels.get(NAMESPACE_LABEL)?;
    let is_own = |service: &&Service| {
        service.spec.annotations.labels.get(NAMESPACE_LABEL).is_some_and(|of| of == stack)
    };
    let is_used =
        cluster.services.iter().filter(is_own).any(|service| service.spec.uses_volume(&service.id, name));
    let is_taken = stack.starts_with(&format!("{other}_")) && name.starts_with(&format!("{stack}_"));
    (is_taken && !is_used).then(|| {
        format!("volume {name} already belongs to stack {other}: give it another `name`, or declare it `external` to share it")
    })
}
