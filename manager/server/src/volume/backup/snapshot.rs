//! The restore of a volume from a snapshot on a node, where that is nearer than a backup.

use std::sync::Arc;

use swarm_manager_core::volume::backup::Restore;
use swarm_manager_core::volume::snapshot::{Located, chosen};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::time::Timestamp;
use tonic::{Code, Status};

use super::{repository, restore};
use crate::call::status::denied;
use crate::shared::Shared;
use crate::volume::snapshot::{listed, restore_on};

/// Length of an id as tables show it. No backup begins with as many characters of a snapshot's id.
const SHORT_ID: usize = 12;

/// Data that a restore brings back.
pub(super) enum Source {
    Backup(Box<v1::SavedVolume>),
    Snapshot(Located),
}

impl Source {
    /// Returns the value of `--id` that selects it.
    pub(super) fn id(&self) -> &str {
        match self {
            Source::Backup(backup) => &backup.snapshot_id,
            Source::Snapshot((_, snapshot)) => snapshot.id.as_str(),
        }
    }
}

/// Returns the snapshot or backup that a request means, and a warning for each place that may have a nearer one. `node`: the
/// one that the user has named.
pub(super) async fn find(
    shared: &Arc<Shared>,
    request: &v1::RestoreVolumeRequest,
    node: Option<NodeId>,
) -> Result<(Source, Vec<String>), Status> {
    let (name, id, until) = (&request.volume, &request.snapshot_id, Timestamp(request.until_ms));
    let volume = shared.state.view().volume_by_name(name).cloned();
    let Some(volume) = volume.filter(|_| request.snapshots && !(id.is_empty() && until.is_zero())) else {
        return Ok((Source::Backup(Box::new(restore::find(shared, request).await?)), Vec::new()));
    };
    let (mut snapshots, mut warnings) = listed(shared, &volume).await;
    snapshots.retain(|(holder, _)| !id.is_empty() || node.is_none_or(|node| node == *holder));
    let snapshot = chosen(&snapshots, id, until).map_err(|e| denied(&e))?.cloned();
    let has_target = repository(&shared.state.view()).is_ok();
    let Some(snapshot) = snapshot else {
        return match restore::find(shared, request).await {
            Ok(backup) => Ok((Source::Backup(Box::new(backup)), warnings)),
            Err(e) => {
                let first = format!(
                    "volume {name} has no such snapshot (`swarmctl volume history {name}` lists them)"
                );
                warnings.insert(0, format!("{first}, and {}", e.message()));
                Err(Status::new(e.code(), warnings.join("; ")))
            }
        };
    };
    if has_target && id.len() < SHORT_ID {
        match restore::find(shared, request).await {
            Ok(_) if !id.is_empty() => {
                return Err(Status::invalid_argument(format!(
                    "{id} matches both a snapshot and a backup: use a longer ID"
                )));
            }
            Ok(backup) if is_nearer(&backup, &snapshot, request) => {
                return Ok((Source::Backup(Box::new(backup)), warnings));
            }
            Err(e) if e.code() != Code::NotFound => {
                warnings
                    .push(format!("volume {name} may have a backup closer to that time: {}", e.message()));
            }
            Ok(_) | Err(_) => {}
        }
    }
    if node.is_some_and(|node| node != snapshot.0) {
        let holder = shared.state.view().node_name(&snapshot.0);
        return Err(Status::failed_precondition(format!(
            "snapshot {id} is on node {holder}: restore it there, and then use `swarmctl volume move`"
        )));
    }
    let newest = volume.newest().map(|(node, _)| node);
    if let Some(newest) = newest.filter(|node| *node != snapshot.0 && request.new_name.is_empty()) {
        let view = shared.state.view();
        let is_ready = view.node(&newest).is_some_and(|node| node.status.state == NodeState::Ready);
        let (holder, newest) = (view.node_name(&snapshot.0), view.node_name(&newest));
        warnings.push(on_other_node(name, &holder, &newest, is_ready).map_err(Status::failed_precondition)?);
    }
    Ok((Source::Snapshot(snapshot), warnings))
}

/// Refuses a snapshot on another node than the newest data, because `holder` would keep its own older copy as what was
/// replaced. Returns a warning instead if the node `newest` is not ready, so that its data cannot be moved.
fn on_other_node(name: &str, holder: &str, newest: &str, is_ready: bool) -> Result<String, String> {
    let places =
        format!("the snapshot is on node {holder}, and the newest data of volume {name} on {newest}");
    if is_ready {
        return Err(format!(
            "{places}: run `swarmctl volume move {name} {holder}` first, so that the restore keeps what it \
             replaces, or create a new volume with `--as NEW`"
        ));
    }
    Ok(format!("{places}, which is not ready: that data stays only there, as an older copy"))
}

/// True if a backup is later than a snapshot, and can be restored: the output of a command only becomes a new volume.
fn is_nearer(backup: &v1::SavedVolume, (_, snapshot): &Located, request: &v1::RestoreVolumeRequest) -> bool {
    let fits = backup.method() != v1::SaveMethod::Dumped || !request.new_name.is_empty();
    fits && backup.taken_at_ms > snapshot.taken_at.0
}

/// Lets the node restore the snapshot into the volume `name`. Returns the fields of the last message.
pub(super) async fn put_back(
    shared: &Shared,
    restore: &Restore,
    name: &str,
    (node, snapshot): &Located,
    replaced_id: &str,
) -> Result<v1::VolumeBackupProgress, Status> {
    let labels = shared.state.view().volume(&restore.id).map(|volume| volume.spec.annotations.labels.clone());
    let request = v1::RestoreOwnSnapshotRequest {
        volume: snapshot.volume.clone(),
        snapshot_id: snapshot.id.to_string(),
        name: name.to_owned(),
        labels: labels.unwrap_or_default(),
        generation: restore.generation,
        replaced_id: replaced_id.to_owned(),
        replaced_at_ms: shared.now().0,
    };
    // From here on without the caller: whether the node has replaced the data must be known.
    let answer = restore_on(shared, *node, request).await?;
    Ok(v1::VolumeBackupProgress {
        snapshot: Some(snapshot.into()),
        replaced: answer.replaced_volume,
        replaced_snapshot_id: answer.replaced.map(|one| one.id).unwrap_or_default(),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use swarm_types::volume::snapshot::VolumeSnapshot;

    use super::*;

    #[test]
    fn a_snapshot_on_a_former_node_needs_a_move_unless_the_newest_data_is_away() {
        let refusal = on_other_node("data", "w2", "w1", true).unwrap_err();
        assert!(refusal.contains("`swarmctl volume move data w2` first"), "{refusal}");
        let warning = on_other_node("data", "w2", "w1", false).unwrap();
        assert!(warning.contains("on w1, which is not ready"), "{warning}");
    }

    #[test]
    fn a_backup_is_nearer_if_it_is_later_and_has_the_files() {
        let snapshot =
            (NodeId::new("w1"), VolumeSnapshot { taken_at: Timestamp(10), ..VolumeSnapshot::default() });
        let request =
            |new_name: &str| v1::RestoreVolumeRequest { new_name: new_name.into(), ..Default::default() };
        let files = |taken_at_ms| v1::SavedVolume { taken_at_ms, ..Default::default() };
        let dump = v1::SavedVolume { method: v1::SaveMethod::Dumped.into(), ..files(11) };
        assert!(
            is_nearer(&files(11), &snapshot, &request("")) && !is_nearer(&files(10), &snapshot, &request(""))
        );
        assert!(is_nearer(&dump, &snapshot, &request("new")) && !is_nearer(&dump, &snapshot, &request("")));
    }
}
