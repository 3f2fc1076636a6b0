//! Finds the data for a restore of several volumes, and keeps a task from starting with data of two different times.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_manager_core::volume::backup::place;
use swarm_manager_core::volume::snapshot::written_with;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::volume;
use swarm_types::volume::replaced::replaced_at;
use tonic::Status;

use super::copies;
use super::restore::{self, CheckedRestore};
use super::snapshot::Source;
use crate::call::status::denied;
use crate::shared::Shared;
use crate::volume::snapshot::listed;

/// Finds the backup or snapshot of each volume, and checks that they can be restored. Changes nothing.
pub(crate) async fn check(
    shared: &Arc<Shared>,
    mut request: v1::RestoreVolumeRequest,
) -> Result<Vec<CheckedRestore>, Status> {
    let sources = sources(&mut request)?;
    shared.barrier().await?;
    let mut checked: Vec<CheckedRestore> = Vec::new();
    for v1::RestoreSource { volume, snapshot_id } in sources {
        let mut one = v1::RestoreVolumeRequest { volume, snapshot_id, ..request.clone() };
        if let Some(first) = checked.first_mut() {
            Box::pin(follow(shared, first, &mut one)).await?;
        }
        checked.push(Box::pin(restore::check(shared, one)).await?);
    }
    if request.together {
        Box::pin(add_others(shared, &request, &mut checked)).await?;
    }
    let names: Vec<String> = checked.iter().map(|one| one.name.clone()).collect();
    for one in &mut checked {
        if !one.is_new {
            Box::pin(check_others(shared, &request, one, &names)).await?;
        }
    }
    Ok(checked)
}

/// Adds the volumes that are written and were saved together with one of `checked`, and in turn those of the added ones.
async fn add_others(
    shared: &Arc<Shared>,
    request: &v1::RestoreVolumeRequest,
    checked: &mut Vec<CheckedRestore>,
) -> Result<(), Status> {
    let mut at = 0;
    while at < checked.len() && !checked[at].is_new {
        for volume in written_with(&shared.state.view(), &checked[at].name) {
            if checked.iter().any(|one| one.name == volume)
                || saved_with(shared, &checked[at], &volume).await?.is_none()
            {
                continue;
            }
            let mut other = v1::RestoreVolumeRequest { volume, ..request.clone() };
            Box::pin(follow(shared, &mut checked[at], &mut other)).await?;
            checked.push(Box::pin(restore::check(shared, other)).await?);
        }
        at += 1;
    }
    Ok(())
}

/// Takes the volumes out of a request.
fn sources(request: &mut v1::RestoreVolumeRequest) -> Result<Vec<v1::RestoreSource>, Status> {
    let sources = std::mem::take(&mut request.volumes);
    let (volume, snapshot_id) =
        (std::mem::take(&mut request.volume), std::mem::take(&mut request.snapshot_id));
    if sources.is_empty() {
        return Ok(vec![v1::RestoreSource { volume, snapshot_id }]);
    }
    if [&volume, &snapshot_id, &request.new_name].iter().any(|text| !text.is_empty()) {
        return Err(Status::invalid_argument(
            "volumes: cannot be combined with volume, snapshot_id or new_name",
        ));
    }
    let mut names = BTreeSet::new();
    if let Some(twice) = sources.iter().find(|source| !names.insert(source.volume.clone())) {
        return Err(Status::invalid_argument(format!("volume {} is specified twice", twice.volume)));
    }
    Ok(sources)
}

/// Completes the request for a further volume: its data is what was saved with the first, and goes to the same node.
async fn follow(
    shared: &Arc<Shared>,
    first: &mut CheckedRestore,
    request: &mut v1::RestoreVolumeRequest,
) -> Result<(), Status> {
    if request.snapshot_id.is_empty() {
        let Some(id) = saved_with(shared, first, &request.volume).await? else {
            return Err(Status::not_found(format!(
                "volume {} was not saved together with {} of volume {}: pass --id once for each volume",
                request.volume,
                first.describe(),
                first.name
            )));
        };
        (request.snapshot_id, request.until_ms) = (id, 0);
        if let Some(node) = kept_on(first) {
            request.node = node.to_string();
        }
    }
    let view = shared.state.view();
    let newest = view.volume_by_name(&request.volume).and_then(|volume| view.node(&volume.newest()?.0));
    let needs_node =
        request.node.is_empty() && newest.is_none_or(|node| node.status.state != NodeState::Ready);
    if needs_node && matches!(first.source, Source::Backup(_)) {
        let node = place(&view, &first.name, first.node).map_err(|e| denied(&e))?;
        (first.node, request.node) = (Some(node), node.to_string());
    }
    Ok(())
}

/// Returns the node of a source that is kept as a separate volume. It need not be the node with the newest data.
fn kept_on(one: &CheckedRestore) -> Option<NodeId> {
    one.node.filter(|_| replaced_at(one.source.id()).is_some())
}

/// Returns the id of the data of the volume `name` that is from the same moment as the source of `first`.
async fn saved_with(
    shared: &Arc<Shared>,
    first: &CheckedRestore,
    name: &str,
) -> Result<Option<String>, Status> {
    let volume = shared.state.view().volume_by_name(name).cloned();
    let backup = match (&first.source, &volume) {
        (Source::Backup(backup), _) => backup,
        (Source::Snapshot(_), None) => return Ok(None),
        (Source::Snapshot((_, snapshot)), Some(volume)) => {
            let (snapshots, _) = listed(shared, volume).await;
            return Ok(snapshots
                .iter()
                .any(|(_, one)| one.id == snapshot.id)
                .then(|| snapshot.id.to_string()));
        }
    };
    if let Some(at) = replaced_at(&backup.snapshot_id) {
        let kept = Some(volume::replaced::name(name, at));
        let Some(volume) = volume else { return Ok(None) };
        if volume.failovers.values().any(|one| one.kept_as == kept) {
            return Ok(kept);
        }
        let Some(node) = kept_on(first) else { return Ok(None) };
        let request = v1::ListOwnVolumesRequest { name: String::new(), without_sizes: true };
        let list = async { shared.node_api(node).await?.list_own_volumes(request).await };
        // If the node does not answer, the restore reports that.
        let all = Box::pin(list).await.map(|answer| answer.into_inner().volumes).unwrap_or_default();
        return Ok(replaced_with(&all, &backup.snapshot_id, name));
    }
    let is_with_it = |other: &v1::SavedVolume| {
        other.volume == name && other.taken_at_ms == backup.taken_at_ms && other.hostname == backup.hostname
    };
    Ok(copies(shared).await?.volumes.into_iter().find(is_with_it).map(|other| other.snapshot_id))
}

/// Returns the kept data of the volume `name` that belongs to the kept data `first`. It has the same time in its name, as the
/// standby copies of one cycle have, unless different tasks wrote to the two. Otherwise the same task used both last: a restore
/// replaces one volume after the other, so the times can differ.
fn replaced_with(all: &[v1::OwnVolume], first: &str, name: &str) -> Option<String> {
    let first = all.iter().find(|own| own.name == first)?;
    let writer =
        |own: &v1::OwnVolume| own.last_use.clone().filter(|last| last.writable).map(|last| last.task_id);
    let same_time = volume::replaced::name(name, replaced_at(&first.name)?);
    if let Some(own) = all.iter().find(|own| own.name == same_time)
        && writer(first).zip(writer(own)).is_none_or(|(one, other)| one == other)
    {
        return Some(same_time);
    }
    let task = &first.last_use.as_ref()?.task_id;
    let is_with_it = |own: &&v1::OwnVolume| {
        volume::replaced::is_of(&own.name, name)
            && own.last_use.as_ref().is_some_and(|last| last.task_id == *task)
    };
    all.iter().find(is_with_it).map(|own| own.name.clone())
}

/// Refuses to leave out another volume of the same tasks. Only warns if the user has accepted that, or it cannot be restored.
async fn check_others(
    shared: &Arc<Shared>,
    request: &v1::RestoreVolumeRequest,
    one: &mut CheckedRestore,
    names: &[String],
) -> Result<(), Status> {
    let (view, name) = (shared.state.view(), one.name.clone());
    for other in written_with(&view, &name).into_iter().filter(|other| !names.contains(other)) {
        let has_data = view
            .volume_by_name(&other)
            .is_some_and(|own| own.newest().is_some() && own.spec.options.is_empty());
        // `together` has added all that were saved at the same moment.
        if request.separately || request.together || !has_data {
            one.warnings.push(format!(
                "the tasks of {name} also write to volume {other}, which keeps its current data"
            ));
            continue;
        }
        let remedy = match saved_with(shared, one, &other).await? {
            Some(_) => "add --together to restore both".to_owned(),
            None => format!(
                "{other} was not saved with it, so --together cannot help: name both volumes with an --id for each"
            ),
        };
        return Err(Status::failed_precondition(format!(
            "the tasks of volume {name} would start with an old {name} and a new {other}: {remedy}, or add --separately to \
             accept that"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_data_belongs_together_if_the_same_task_used_it_last() {
        let own = |name: &str, second: u8, task: &str| v1::OwnVolume {
            name: format!("{name}.before-2026-11-21T03420{second}Z"),
            last_use: Some(v1::VolumeUse { task_id: task.into(), writable: true, ..Default::default() }),
            ..Default::default()
        };
        let all = [own("a", 1, "t2"), own("b", 1, "t1"), own("b", 2, "t2"), own("c", 1, "t1")];
        assert_eq!(replaced_with(&all, &all[0].name, "b").as_ref(), Some(&all[2].name));
        assert_eq!(replaced_with(&all, &all[0].name, "c"), None);
    }

    #[test]
    fn kept_standby_copies_of_one_cycle_belong_together() {
        let own = |name: &str, second: u8| v1::OwnVolume {
            name: format!("{name}.before-2026-11-21T03420{second}Z"),
            ..Default::default()
        };
        let mut all = [own("a", 5), own("b", 1), own("b", 5), own("c", 1)];
        assert_eq!(replaced_with(&all, &all[0].name, "b").as_ref(), Some(&all[2].name));
        assert_eq!(replaced_with(&all, &all[0].name, "c"), None);
        // A user has looked at each with another container.
        for (own, reader) in all.iter_mut().zip(["r1", "r2", "r3", "r4"]) {
            own.last_use = Some(v1::VolumeUse { task_id: reader.into(), ..Default::default() });
        }
        assert_eq!(replaced_with(&all, &all[0].name, "b").as_ref(), Some(&all[2].name));
    }

    #[test]
    fn a_request_names_one_volume_or_a_list_of_different_ones() {
        let count = |volume: &str, new_name: &str, list: &[&str]| {
            let source = |name: &&str| v1::RestoreSource { volume: (*name).into(), ..Default::default() };
            let (volume, new_name, volumes) =
                (volume.into(), new_name.into(), list.iter().map(source).collect());
            let mut request = v1::RestoreVolumeRequest { volume, new_name, volumes, ..Default::default() };
            sources(&mut request).ok().map(|sources| sources.len())
        };
        assert_eq!([count("a", "new", &[]), count("", "", &["a", "b"])], [Some(1), Some(2)]);
        assert_eq!(
            [count("a", "", &["b"]), count("", "new", &["a", "b"]), count("", "", &["a", "a"])],
            [None; 3]
        );
    }
}
