//! Setting: turns snapshots and the standby copy of a volume on or off.
//!
//! Reads:   the volume, the services and tasks that use it, nodes.
//! Writes:  Volume: `spec.snapshots`, `spec.standby`, whether it has a `standby`.
//! Never:   replaces tasks: the control loop does that.
//! Start:   [`update`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::VolumeId;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::text::duration;
use swarm_types::valid;
use swarm_types::volume::Volume;
use swarm_types::volume::standby::{Standby, lease_for};

use super::group::Group;
use super::{failover_time, longest_needed, name_of, newest_node, removal, unfit_service};
use crate::control::Denied;
use crate::store::{Draft, View};
use crate::volume::control::users;
use crate::volume::standby::control_loop::is_replaceable;

/// Change of a volume's spec; none: as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Settings {
    /// See [`VolumeSpec::snapshots`](swarm_types::volume::VolumeSpec::snapshots).
    pub snapshots: Option<bool>,
    /// See [`VolumeSpec::standby`](swarm_types::volume::VolumeSpec::standby).
    pub standby: Option<u32>,
}

/// Changes the settings of a volume, and returns the consequences that users should know beforehand.
///
/// # Errors
/// Fails if there is no such volume, the result is invalid, a manager or the node with the data is too old, or a service
/// uses a volume that is to get a standby copy on each node, or by a name that depends on the node.
pub fn update(draft: &mut Draft, id: &VolumeId, settings: Settings) -> Result<Vec<String>, Denied> {
    let before = draft.volume(id).cloned().ok_or_else(|| Denied::not_found("volume", id))?;
    let mut volume = Volume::clone(&before);
    volume.spec.snapshots = settings.snapshots.unwrap_or(before.spec.snapshots);
    volume.spec.standby = settings.standby.unwrap_or(before.spec.standby);
    if volume.spec == before.spec {
        return Ok(Vec::new());
    }
    valid::volume(&volume.spec)?;
    let mut warnings = Vec::new();
    if volume.spec.standby == 0 {
        removal::check_data_survives(draft, &before)?;
        volume.standby = None;
    } else if volume.standby.is_none() {
        unfit_service::check_volume(draft, name_of(&before))?;
        warnings = consequences(draft, &volume);
        volume.standby = Some(Box::new(Standby { since: draft.now(), ..Standby::default() }));
    }
    draft.put_volume(volume);
    Ok(warnings)
}

/// Returns what a standby copy changes for the tasks of a volume, and what would keep it from helping.
fn consequences(view: &View, volume: &Volume) -> Vec<String> {
    let name = name_of(volume);
    let services = || view.services().filter(|service| service.spec.uses_volume(&service.id, name));
    let shortest = services().map(|service| failover_time(&service.spec.annotations.labels)).min();
    let lease = duration::format(lease_for(shortest.unwrap_or_else(|| longest_needed(view, name))));
    let mut warnings = vec![format!(
        "the tasks of volume {name} stop when the managers are unreachable for more than {lease}"
    )];
    for task in users(view, name).iter().filter(|task| task.is_wanted()) {
        warnings.push(match is_replaceable(task) {
            true => format!("task {} is replaced by one that runs with a lease", task.name()),
            false => format!("no copy is made until task {} has ended: it runs without a lease", task.name()),
        });
    }
    let holder = newest_node(volume);
    let alone = Group { holder: holder.unwrap_or_default(), volumes: vec![Arc::new(volume.clone())] };
    let others = view.nodes().filter(|node| alone.fits(view, node));
    // A volume without data needs a node for that too.
    if others.count() < if holder.is_some() { 1 } else { 2 } {
        warnings.push(format!("no second node can hold the standby copy of volume {name} at the moment"));
    }
    let mut lacking = BTreeSet::new();
    for service in services() {
        let (restart, service_name) = (&service.spec.task.restart, &service.spec.annotations.name);
        if !service.spec.mode.is_job() {
            if restart.condition == RestartCondition::None {
                warnings.push(format!(
                    "service {service_name} has the restart condition none: its tasks do not fail over, and \
                     stay stopped after their lease has expired"
                ));
            } else if restart.max_attempts > 0 {
                warnings.push(format!(
                    "service {service_name} limits restart attempts: each lease expiry counts as one"
                ));
            }
        }
        let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 0 };
        for other in volumes(&service.spec.task, owner).filter(|other| other.mount.follow.waits()) {
            let known = view.volume_by_name(&other.name).filter(|known| known.id != volume.id);
            if known.is_some_and(|known| known.standby.is_none() && !known.spec.is_shared()) {
                lacking.insert(format!(
                    "service {} also waits for volume {}: there is no failover until that has a standby copy too",
                    service.spec.annotations.name, other.name
                ));
            }
        }
    }
    warnings.extend(lacking);
    warnings
}
