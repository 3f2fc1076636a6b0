//! Restores volumes from their backups and snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_manager_core::context::Context;
use swarm_manager_core::control::{Denied, resolve};
use swarm_manager_core::store::Draft;
use swarm_manager_core::volume;
use swarm_manager_core::volume::backup::Restore;
use swarm_manager_core::volume::backup::schedule::{Found, NotChosen, chosen};
use swarm_manager_core::volume::stack_data::failed::keeps_stopped;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::time::Timestamp;
use swarm_types::volume::VolumeMove;
use swarm_types::volume::replaced::replaced_at;
use tonic::Status;
use v1::volume_backup_progress::Step;

use super::snapshot::{self, Source};
use super::{BackupStream, Report, copies, followed, message, next, repository, unused};
use crate::call::status::denied;
use crate::control_api::find_volume_on;
use crate::shared::Shared;
use crate::volume::moving::{AGAIN, connect, lost};
use crate::volume::stack_data::try_out;
use crate::volume::standby::choice::keep_last_copy;

/// Restores volumes with one stop of their tasks, and returns the progress. If the caller disconnects before the data of a single
/// volume is there, nothing changes.
pub(crate) async fn start(
    shared: &Arc<Shared>,
    request: v1::RestoreVolumeRequest,
) -> Result<BackupStream, Status> {
    let mut checked = Box::pin(super::together::check(shared, request)).await?;
    try_out(shared, |draft, _| begin(draft, &checked))?;
    for one in &mut checked {
        let kept = Box::pin(keep_last_copy(shared, &one.name, None)).await?;
        one.warnings.extend(kept);
    }
    let view = shared.state.view();
    let is_retry =
        checked.iter().filter_map(|one| view.volume_by_name(&one.name)).any(|volume| keeps_stopped(volume));
    let restores = shared.write(|draft, _| begin(draft, &checked)).await?;
    let parts = checked.into_iter().zip(restores).collect();
    Ok(followed(shared, move |shared, report| Box::pin(run(shared, report, parts, is_retry))))
}

fn begin(draft: &mut Draft, checked: &[CheckedRestore]) -> Result<Vec<Restore>, Denied> {
    checked.iter().map(|one| volume::backup::begin_restore(draft, &one.name, one.node, one.is_new)).collect()
}

/// A restore whose backup or snapshot exists, and fits on the node.
pub(crate) struct CheckedRestore {
    /// Name of the volume that gets the data.
    pub(crate) name: String,
    /// Node that the user has named, or that has the snapshot.
    pub(crate) node: Option<NodeId>,
    /// True if the volume must not exist yet.
    pub(crate) is_new: bool,
    pub(super) source: Source,
    /// Places that may have nearer data and do not answer, and volumes that keep their data.
    pub(crate) warnings: Vec<String>,
}

impl CheckedRestore {
    /// Returns the kind, id and time of the data, for users.
    pub(crate) fn describe(&self) -> String {
        match &self.source {
            Source::Backup(copy) => {
                // As `volume history` lists it. The name of kept data has no short form.
                let length = if replaced_at(&copy.snapshot_id).is_some() { usize::MAX } else { 8 };
                let id: String = copy.snapshot_id.chars().take(length).collect();
                format!("backup {id} of {}", Timestamp(copy.taken_at_ms))
            }
            Source::Snapshot((_, one)) => format!("snapshot {} of {}", one.id, one.taken_at),
        }
    }
}

/// Finds the backup or snapshot of one volume, and checks that it can be restored. Changes nothing.
pub(super) async fn check(
    shared: &Arc<Shared>,
    request: v1::RestoreVolumeRequest,
) -> Result<CheckedRestore, Status> {
    let node = match request.node.as_str() {
        "" => None,
        node => Some(resolve::node(&shared.state.view(), node).map_err(|e| denied(&e))?.id),
    };
    let node = match replaced_at(&request.snapshot_id) {
        Some(_) if request.new_name.is_empty() => {
            Some(Box::pin(node_with_replaced(shared, &request, node)).await?)
        }
        Some(_) | None => node,
    };
    let (source, warnings) = Box::pin(snapshot::find(shared, &request, node)).await?;
    let (name, is_new) = match request.new_name.is_empty() {
        true => (request.volume, false),
        false => (request.new_name, true),
    };
    let copy = match source {
        Source::Backup(copy) => copy,
        Source::Snapshot((node, _)) => {
            return Ok(CheckedRestore { name, node: Some(node), is_new, source, warnings });
        }
    };
    if copy.method() == v1::SaveMethod::Dumped
        && !is_new
        && shared.state.view().volume_by_name(&name).is_some()
    {
        return Err(Status::failed_precondition(format!(
            "the backup of volume {name} is the output of a command, not its files: restore it to a new \
             volume with `--as NEW`, and load it into the database"
        )));
    }
    has_room(shared, &name, node, &copy).await?;
    Ok(CheckedRestore { name, node, is_new, source: Source::Backup(copy), warnings })
}

/// Returns the node that has the data which was replaced or set aside. `wanted`: the one that the user has named.
async fn node_with_replaced(
    shared: &Shared,
    request: &v1::RestoreVolumeRequest,
    wanted: Option<NodeId>,
) -> Result<NodeId, Status> {
    let (view, name, kept) = (shared.state.view(), &request.volume, &request.snapshot_id);
    let lost = view.volume_by_name(name).and_then(|volume| {
        volume
            .failovers
            .iter()
            .find(|(_, failover)| failover.kept_as.as_ref() == Some(kept))
            .map(|(node, _)| *node)
    });
    let mut holder = wanted.or(lost);
    if holder.is_none() {
        let (found, _) = crate::volume::kept::find(shared, name).await;
        let newest = view.volume_by_name(name).and_then(|volume| Some(volume.newest()?.0));
        let nodes = found.into_iter().filter(|(_, own)| own.name == *kept).map(|(node, _)| node);
        holder = nodes.max_by_key(|node| Some(*node) == newest);
    }
    let node = volume::backup::place(&view, name, holder).map_err(|e| denied(&e))?;
    // If the node does not answer, the restore reports that.
    if matches!(find_volume_on(shared, node, kept).await, Ok(None)) {
        return Err(Status::not_found(format!(
            "node {} has no volume {kept}: `swarmctl volume ls --size` lists the volumes of all nodes",
            view.node_name(&node)
        )));
    }
    Ok(node)
}

/// Returns the copy that a user has named, or the newest one of this cluster.
pub(super) async fn find(
    shared: &Arc<Shared>,
    request: &v1::RestoreVolumeRequest,
) -> Result<v1::SavedVolume, Status> {
    let v1::RestoreVolumeRequest { volume, snapshot_id, until_ms, new_name, .. } = request;
    if let Some(at) = replaced_at(snapshot_id) {
        if !new_name.is_empty() {
            let why = format!("{snapshot_id} is already a volume: mount it directly");
            return Err(Status::failed_precondition(why));
        }
        let (snapshot_id, volume) = (snapshot_id.clone(), volume.clone());
        return Ok(v1::SavedVolume { snapshot_id, volume, taken_at_ms: at.0, ..Default::default() });
    }
    let mut copies = copies(shared).await?.volumes;
    copies.retain(|copy| copy.volume == *volume);
    let view = shared.state.view();
    let found: Vec<Found> = copies.iter().map(|copy| super::found(&view, copy)).collect();
    let chosen = chosen(&found, snapshot_id, Timestamp(*until_ms)).map_err(|why| match why {
        NotChosen::Missing => Status::not_found(format!(
            "there is no such backup of volume {volume}: `swarmctl backup ls --volumes` lists the available \
             backups"
        )),
        NotChosen::OfOthers => Status::not_found(format!(
            "this cluster has made no such backup of volume {volume}, but others have: `swarmctl backup ls {volume}` lists them. Choose one \
             with `--id ID`, or the newest one of a cluster with `--cluster CLUSTER`"
        )),
        NotChosen::Unknown => Status::failed_precondition(format!(
            "the newest backup of volume {volume} has no cluster name, because another program created it: \
             choose one of `swarmctl backup ls {volume}` with `--id ID`"
        )),
    })?;
    let copy = copies.into_iter().find(|copy| copy.snapshot_id == chosen);
    copy.ok_or_else(|| Status::internal("the chosen copy is gone"))
}

/// Checks that the node has room for the copy beside the present data, before any task is stopped for it.
async fn has_room(
    shared: &Arc<Shared>,
    name: &str,
    node: Option<NodeId>,
    copy: &v1::SavedVolume,
) -> Result<(), Status> {
    let view = shared.state.view();
    let node = volume::backup::place(&view, name, node).map_err(|e| denied(&e))?;
    let mut client = shared.node_api(node).await?;
    let request = v1::ListOwnVolumesRequest { name: name.to_owned(), without_sizes: true };
    // The node checks it again when it writes the data, and older ones do so only then.
    let Ok(found) = client.list_own_volumes(request).await else { return Ok(()) };
    let by_default = view.cluster().is_some_and(|cluster| cluster.spec.volume_pool == Some(true));
    let needs_reflinks =
        view.volume_by_name(name).map_or(by_default, |volume| volume.spec.needs_reflinks(by_default));
    let (found, mut pool) = (found.into_inner(), None);
    // A restore takes no volume out of the pool.
    if needs_reflinks || found.volumes.iter().any(|volume| volume.reflinks) {
        let Ok(state) = Box::pin(client.get_machine_state(v1::GetMachineStateRequest {})).await else {
            return Ok(());
        };
        pool = state.into_inner().pool;
    }
    let wanted = copy.size_bytes;
    let Some(free) = free_bytes(found.free_bytes, pool).filter(|free| *free < wanted) else { return Ok(()) };
    let (node, megabytes) = (view.node_name(&node), |bytes: u64| bytes.div_ceil(1_000_000));
    Err(Status::failed_precondition(format!(
        "restore volume {name}: the backup is {} MB, and node {node} has {} MB left. The replaced data is \
         kept for 7 days, so there must be space for both: free up space, choose another node with \
         `--node`, or remove the current volume first",
        megabytes(wanted),
        megabytes(free)
    )))
}

/// Returns the room in the pool, if the data goes there, or else on the disk; none if it is not known.
fn free_bytes(disk_bytes: u64, pool: Option<v1::PoolState>) -> Option<u64> {
    match pool {
        Some(pool) => pool.error.is_empty().then_some(pool.free_bytes),
        None => (disk_bytes > 0).then_some(disk_bytes),
    }
}

/// `is_retry`: an earlier restore has left data of different times, so the tasks must not start if this one fails.
async fn run(shared: Arc<Shared>, report: Report, parts: Vec<(CheckedRestore, Restore)>, is_retry: bool) {
    let names: Vec<String> = parts.iter().map(|(one, _)| one.name.clone()).collect();
    let mut place = String::new();
    for (one, restore) in &parts {
        place = shared.state.view().node_name(&restore.moving.to);
        for warning in one.warnings.iter().cloned() {
            // The tasks are stopping, and must not wait for a caller that does not read.
            report.progress(v1::VolumeBackupProgress { warning, node: place.clone(), ..Default::default() });
        }
        if !volume::backup::running_users(&shared.state.view(), &one.name).is_empty() {
            report.step(Step::Stopping, &one.name, &place);
        }
    }
    let (e, is_mixed) = match report.unless_left(unused(&shared, &names)).await {
        Ok(()) => match Box::pin(replace_all(&shared, &report, &parts)).await {
            Ok(()) => return,
            Err(e) => (e, is_retry || parts.len() > 1),
        },
        Err(e) => (e, is_retry),
    };
    let (names, why) = (names.join(", "), e.message());
    let give_up = |draft: &mut Draft, _: &mut Context<'_>| {
        for (_, restore) in &parts {
            match is_mixed {
                true => volume::backup::interrupted(draft, &restore.id, &restore.moving, why),
                false => volume::backup::not_restored(draft, restore),
            }
        }
        Ok(())
    };
    // The tasks depend on it.
    while let Err(e) = shared.write(give_up).await {
        tracing::info!(error = e.message(), "tasks cannot start again after a restore yet, will retry");
        tokio::time::sleep(AGAIN).await;
    }
    tracing::info!(volume.name = names, error = why, "volume not restored");
    let mut text = format!("restore volume {names} on node {place}: {why}");
    if is_mixed {
        text += ". The tasks stay stopped, because the restore may be partial: repeat the command, or accept \
             the current data with `swarmctl volume use --node NODE VOLUME` for each volume";
    }
    report.send(Err(Status::failed_precondition(text))).await;
}

/// Replaces the data of the volumes, which no task uses, and lets the tasks of all of them start at the same time.
async fn replace_all(
    shared: &Arc<Shared>,
    report: &Report,
    parts: &[(CheckedRestore, Restore)],
) -> Result<(), Status> {
    // With one id, the replaced data counts as saved together.
    let (replaced_id, mut results) = (shared.new_id(), Vec::new());
    for (CheckedRestore { name, source, .. }, restore) in parts {
        let node = shared.state.view().node_name(&restore.moving.to);
        let done = match source {
            Source::Backup(copy) => {
                let replaced = fetch(shared, report, restore, name, copy, &node).await?;
                let backup = Some(message(shared, v1::SavedVolume::clone(copy), &BTreeMap::new()));
                v1::VolumeBackupProgress { backup, replaced, ..Default::default() }
            }
            Source::Snapshot(one) => snapshot::put_back(shared, restore, name, one, &replaced_id).await?,
        };
        results.push(v1::VolumeBackupProgress {
            step: Step::Done.into(),
            volume: name.clone(),
            node,
            ..with_true_undo(done, &restore.moving)
        });
    }
    shared
        .write(|draft, _| parts.iter().try_for_each(|(_, one)| volume::backup::restored(draft, one)))
        .await?;
    for ((one, restore), done) in parts.iter().zip(results) {
        tracing::info!(volume.name = one.name, node.id = %restore.moving.to, source = one.describe(), "volume restored");
        let view = shared.state.view();
        let former = view.node(&restore.moving.from).filter(|node| node.id != restore.moving.to);
        if let Some(former) = former.filter(|node| node.status.state == NodeState::Ready) {
            let (name, former) = (&one.name, former.display_name());
            let warning = format!(
                "the previous data of volume {name} stays on {former} as an older copy: to return to it, stop the tasks \
                 and run `swarmctl volume use --node {former} {name}`"
            );
            report.warning(warning, &done.node).await;
        }
        report.send(Ok(done)).await;
    }
    Ok(())
}

/// Omits the replaced data of a restore on another node: that was an older copy, and restoring it does not undo anything.
fn with_true_undo(mut done: v1::VolumeBackupProgress, moving: &VolumeMove) -> v1::VolumeBackupProgress {
    if moving.from != moving.to {
        done.replaced.clear();
        done.replaced_snapshot_id.clear();
    }
    done
}

/// Lets the node fetch the copy. Returns the volume of the node that has the replaced data.
async fn fetch(
    shared: &Arc<Shared>,
    report: &Report,
    restore: &Restore,
    name: &str,
    copy: &v1::SavedVolume,
    place: &str,
) -> Result<String, Status> {
    let view = shared.state.view();
    let labels = view.volume(&restore.id).map(|volume| volume.spec.annotations.labels.clone());
    let by_default = view.cluster().is_some_and(|cluster| cluster.spec.volume_pool == Some(true));
    let request = v1::RestoreSavedVolumeRequest {
        // Data that was set aside is on the node already.
        repository: Some(match replaced_at(&copy.snapshot_id) {
            Some(_) => v1::Repository::default(),
            None => repository(&view)?,
        }),
        snapshot_id: copy.snapshot_id.clone(),
        name: name.to_owned(),
        labels: labels.unwrap_or_default(),
        generation: restore.generation,
        needs_reflinks: view.volume(&restore.id).is_some_and(|volume| volume.spec.needs_reflinks(by_default)),
    };
    let work = async {
        let (mut node, _open) = connect(shared, restore.moving.to).await?;
        report.step(Step::Copying, name, place);
        let answers = node.restore_saved_volume(request).await;
        let answers = answers.map_err(lost);
        let mut answers = answers?.into_inner();
        let mut replaced = String::new();
        while let Some(progress) = next(&mut answers).await? {
            replaced.clone_from(&progress.replaced);
            // The node reports the name of the saved volume, which may be another one.
            report.copying(v1::SaveProgress { volume: name.to_owned(), ..progress }, place);
        }
        Ok(replaced)
    };
    report.unless_left(work).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_copy_on_another_node_is_not_offered_as_the_previous_data() {
        for (to, expected) in [("w1", "vs"), ("w2", "")] {
            let (replaced, replaced_snapshot_id) = ("v".to_owned(), "s".to_owned());
            let done = v1::VolumeBackupProgress { replaced, replaced_snapshot_id, ..Default::default() };
            let moving = VolumeMove { from: "w1".into(), to: to.into(), ..VolumeMove::default() };
            let done = with_true_undo(done, &moving);
            assert_eq!(done.replaced + &done.replaced_snapshot_id, expected);
        }
    }

    #[test]
    fn the_room_of_a_pool_counts_instead_of_that_of_its_disk() {
        let pool = |free_bytes: u64, error: &str| {
            Some(v1::PoolState { used_bytes: 1, free_bytes, error: error.into() })
        };
        assert_eq!(free_bytes(5, None), Some(5));
        assert_eq!(free_bytes(0, None), None, "unknown");
        assert_eq!(free_bytes(5, pool(90, "")), Some(90));
        assert_eq!(free_bytes(5, pool(0, "")), Some(0));
        assert_eq!(free_bytes(5, pool(0, "it is not mounted yet")), None);
    }
}
