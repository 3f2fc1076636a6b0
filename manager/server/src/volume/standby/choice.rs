//! Lets a user continue with a standby copy: requests a failover, or restores a copy that the store does not name. Keeps
//! the copy if the user continues with other data.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use swarm_manager_core::control::{Denied, resolve};
use swarm_manager_core::store::Draft;
use swarm_manager_core::volume::control::Choice;
use swarm_manager_core::volume::moving::may_be_unrecorded;
use swarm_manager_core::volume::snapshot::{Located, check_node};
use swarm_manager_core::volume::standby::absence;
use swarm_manager_core::volume::standby::unrecorded::{self, Holdings};
use swarm_proto::v1;
use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_types::volume::standby::{FAILOVER_AFTER, FailoverRequest};
use swarm_types::volume::{self, Volume};
use tonic::Status;

use crate::call::status::denied;
use crate::control_api::find_volume_on;
use crate::shared::Shared;
use crate::volume::snapshot::{list_on, on_node, restore_on};
use crate::volume::standby::copy::removal::confirm_holder;

/// Longest wait for a node to describe its data of a volume.
const LOOKUP_WITHIN: Duration = Duration::from_secs(5);

/// Lets the tasks of a volume continue with the standby copy on a node, and returns a notice for the user. None, and no
/// change: the node has no standby copy that could take the place of the data.
pub(crate) async fn take(
    shared: &Shared,
    volume: &Volume,
    node: NodeId,
    request: FailoverRequest,
) -> Result<Option<String>, Status> {
    let notice = shared.write(|draft, _| absence::request(draft, &volume.id, &node, request)).await?;
    if notice.is_some() || request == FailoverRequest::Immediately {
        return Ok(notice);
    }
    let view = shared.state.view();
    if check_node(&view, &node).is_err() {
        return Ok(None);
    }
    let mut holdings = Vec::new();
    for name in unrecorded::candidates(&view, volume) {
        let own = holdings_on(shared, node, &name).await?;
        holdings.push(unrecorded::without_outdated(&view, &name, &node, own));
    }
    let chosen = unrecorded::choose(&holdings);
    let Some(first) = chosen.first() else { return Ok(None) };
    // Before any data is replaced.
    use_all(&mut Draft::new(shared.state.view(), shared.now()), &chosen, node).map_err(|e| denied(&e))?;
    let mut notices = Vec::new();
    if chosen.len() < holdings.len() {
        notices.push("that copy was not taken together with the task's other volumes, whose data may be from another time".to_owned());
    }
    for snapshot in &chosen {
        notices.extend(Box::pin(keep_last_copy(shared, &snapshot.volume, Some(snapshot.taken_at))).await?);
    }
    let names: Vec<String> = chosen.iter().map(|one| one.volume.clone()).collect();
    restore(shared, node, &names, first.id).await?;
    shared.write(|draft, _| use_all(draft, &chosen, node)).await?;
    let names = names.join(", ");
    let (time, node) = (first.taken_at, view.node_name(&node));
    notices.insert(0, format!("volume {names} continues with the standby copy of {time} on {node}"));
    Ok(Some(notices.join("; ")))
}

/// Keeps the standby copy as a separate volume before a user continues with other data, if it may be the last copy: the next
/// standby copy replaces it. Returns warnings for the user. `chosen_at`: see [`unrecorded::last_copy`].
pub(crate) async fn keep_last_copy(
    shared: &Shared,
    name: &str,
    chosen_at: Option<Timestamp>,
) -> Result<Vec<String>, Status> {
    let (view, mut warnings) = (shared.state.view(), Vec::new());
    let Some(volume) = view.volume_by_name(name) else { return Ok(warnings) };
    let Some(standby) = volume.standby.as_deref() else { return Ok(warnings) };
    if unrecorded::candidates(&view, volume).is_empty()
        && Box::pin(confirm_holder(shared, name, NodeId::default())).await.is_ok()
    {
        return Ok(warnings);
    }
    let leases_end_at = standby.absence.map(|absence| absence.leases_end_at);
    if let Some(end) = leases_end_at.filter(|end| end.since(shared.now()) > FAILOVER_AFTER) {
        warnings.push(format!(
            "the tasks of volume {name} wait until {end} for the leases of node {}: if it is powered off, start them with \
             `swarmctl volume use --node NODE --force {name}`, where NODE is their new node",
            view.node_name(&standby.holder)
        ));
    }
    let copies = Box::pin(newest_copies(shared, name)).await;
    if standby.copy.is_some() && copies.iter().all(|(node, _)| *node != standby.node) {
        warnings.push(format!(
            "node {} with the standby copy of volume {name} is not responding: if it returns, look for that copy with \
             `swarmctl volume ls --size`. It is not kept if you remove the volume's former node first",
            view.node_name(&standby.node)
        ));
    }
    let Some((node, snapshot)) = unrecorded::last_copy(&copies, chosen_at) else { return Ok(warnings) };
    let (place, time) = (view.node_name(node), snapshot.taken_at);
    let kept = Box::pin(set_aside(shared, *node, snapshot)).await.map_err(|e| {
        Status::failed_precondition(format!(
            "keep the standby copy of volume {name}, which may be its last copy: {}; try again, or continue with that copy \
             with `swarmctl volume use --node {place} {name}`",
            on_node(shared, *node, &e)
        ))
    })?;
    warnings.push(format!(
        "the standby copy of volume {name} from {time} is kept on {place} as volume {kept} until you remove it: restore it \
         with `swarmctl volume restore --node {place} --id {kept} {name}`"
    ));
    Ok(warnings)
}

/// Same as [`keep_last_copy`], before a user continues with the data on `node`, or with none.
pub(crate) async fn keep_unless_on(
    shared: &Shared,
    volume: &Volume,
    node: Option<NodeId>,
) -> Result<Vec<String>, Status> {
    let name = &volume.spec.annotations.name;
    let chosen_at = match node {
        Some(node) if check_node(&shared.state.view(), &node).is_ok() => {
            let holdings = Box::pin(holdings_on(shared, node, name)).await.unwrap_or_default();
            unrecorded::data_time(&shared.state.view(), volume, &node, &holdings)
        }
        // The tasks wait for that node, and no copy is replaced until it is back.
        Some(node) if volume.newest().is_some_and(|(newest, _)| newest == node) => return Ok(Vec::new()),
        Some(_) | None => None,
    };
    Box::pin(keep_last_copy(shared, name, chosen_at)).await
}

/// Lets a node make a separate volume of a standby snapshot, and returns its name. A second call returns the same.
pub(crate) async fn set_aside(
    shared: &Shared,
    node: NodeId,
    snapshot: &VolumeSnapshot,
) -> Result<String, Status> {
    let name = volume::replaced::name(&snapshot.volume, snapshot.taken_at);
    if find_volume_on(shared, node, &name).await?.is_none() {
        let request = v1::RestoreOwnSnapshotRequest {
            volume: snapshot.volume.clone(),
            snapshot_id: snapshot.id.to_string(),
            name: name.clone(),
            ..Default::default()
        };
        restore_on(shared, node, request).await?;
        tracing::info!(volume.name = snapshot.volume, node.id = %node, kept_as = name, "standby copy is kept as another volume");
    }
    Ok(name)
}

fn use_all(draft: &mut Draft, snapshots: &[VolumeSnapshot], node: NodeId) -> Result<(), Denied> {
    snapshots.iter().try_for_each(|snapshot| {
        let id = resolve::volume(draft, &snapshot.volume)?.id;
        swarm_manager_core::volume::control::found_data(draft, &id, node);
        swarm_manager_core::volume::control::use_copy(draft, &id, Choice::Of(node))
    })
}

/// Lets a node make volumes of their standby snapshot `id`. The data that this replaces stays as snapshots.
pub(crate) async fn restore(
    shared: &Shared,
    node: NodeId,
    names: &[String],
    id: SnapshotId,
) -> Result<(), Status> {
    let (view, now) = (shared.state.view(), shared.now());
    let mut calls = Vec::new();
    for name in names {
        let volume = view
            .volume_by_name(name)
            .ok_or_else(|| Status::not_found(format!("volume {name} was removed")))?;
        let request = restore_request(name, node, id, now);
        let (labels, generation) = (volume.spec.annotations.labels.clone(), volume.generation);
        calls.push(Box::pin(restore_one(
            shared,
            node,
            v1::RestoreOwnSnapshotRequest { labels, generation, ..request },
        )));
    }
    drop(view);
    try_join_all(calls).await.map(drop)
}

async fn restore_one(
    shared: &Shared,
    node: NodeId,
    request: v1::RestoreOwnSnapshotRequest,
) -> Result<(), Status> {
    let mut client = shared.node_api(node).await?;
    client.restore_own_snapshot(request).await.map(drop)
}

/// Snapshots with one id count as saved together. The id of the replaced data therefore depends only on the standby snapshot and
/// the node: it is the same for all volumes, also if an attempt restores only some of them and is repeated.
fn restore_request(
    name: &str,
    node: NodeId,
    id: SnapshotId,
    now: Timestamp,
) -> v1::RestoreOwnSnapshotRequest {
    let mut hasher = DefaultHasher::new();
    (id, node).hash(&mut hasher);
    // Users select snapshots by a prefix, so it must not begin like the standby snapshot.
    let replaced_id = SnapshotId::new(format!("{:016x}{id}", hasher.finish()));
    v1::RestoreOwnSnapshotRequest {
        volume: name.to_owned(),
        snapshot_id: id.to_string(),
        name: name.to_owned(),
        replaced_id: replaced_id.to_string(),
        replaced_at_ms: now.as_millis(),
        ..Default::default()
    }
}

async fn holdings_on(shared: &Shared, node: NodeId, name: &str) -> Result<Holdings, Status> {
    let written_at = find_volume_on(shared, node, name)
        .await?
        .map(|own| if is_open(&own) { unrecorded::UNKNOWN_END } else { Timestamp(own.written_at_ms) });
    let (snapshots, _) = list_on(shared, node, name, None).await.map_err(Status::failed_precondition)?;
    Ok(Holdings { written_at, snapshots })
}

/// Returns a line for each node with a standby copy that a user can continue with.
pub(crate) async fn offers(shared: &Shared, volume: &Volume) -> Vec<String> {
    let (view, name) = (shared.state.view(), &volume.spec.annotations.name);
    if volume.standby.is_none() || unrecorded::candidates(&view, volume).is_empty() {
        return Vec::new();
    }
    let copies = Box::pin(newest_copies(shared, name)).await;
    let offer = |(node, newest): &Located| {
        let (node, time) = (view.node_name(node), newest.taken_at);
        format!(
            "node {node} has a standby copy of {time}: continue with it with `swarmctl volume use --node {node} {name}`"
        )
    };
    let mut offers: Vec<String> = copies.iter().map(offer).collect();
    for (node, failover) in volume.failovers.iter().filter(|(node, _)| view.node(node).is_some()) {
        if let Some(kept) = failover.kept_as.as_deref().filter(|kept| !kept.is_empty()) {
            let (node, time) = (view.node_name(node), failover.at);
            offers.push(format!(
                "node {node} has all data up to the failover of {time}, unless you removed it: restore it with `swarmctl \
                 volume restore --id {kept} {name}`"
            ));
        }
    }
    offers
}

/// Returns a line for each node of a restored cluster with data that may be newer than the store shows, the newest first.
pub(crate) async fn unrecorded_data(shared: &Shared, volume: &Volume) -> Vec<String> {
    let (view, name) = (shared.state.view(), &volume.spec.annotations.name);
    let newest = volume.newest().map(|(node, _)| node);
    let is_unrecorded = |node: &NodeId| {
        newest.is_some_and(|newest| newest != *node)
            && may_be_unrecorded(&view, volume, node)
            && check_node(&view, node).is_ok()
    };
    let nodes: Vec<NodeId> = view.nodes().map(|node| node.id).filter(is_unrecorded).collect();
    let calls: Vec<_> = nodes
        .iter()
        .map(|node| tokio::time::timeout(LOOKUP_WITHIN, find_volume_on(shared, *node, name)))
        .collect();
    let answers = join_all(calls).await;
    let mut found = Vec::new();
    for (node, answer) in nodes.iter().zip(answers) {
        if let Ok(Ok(Some(own))) = answer {
            found.push((own.written_at_ms, unrecorded_line(&view.node_name(node), &own)));
        }
    }
    found.sort();
    found.into_iter().rev().map(|(_, line)| line).collect()
}

/// True if a container that can write still runs, or ran until the host lost power: only its start is recorded.
fn is_open(own: &v1::OwnVolume) -> bool {
    own.last_use.as_ref().is_some_and(|last| last.writable && last.ended_at_ms == 0)
}

fn unrecorded_line(node: &str, own: &v1::OwnVolume) -> String {
    let (name, time) = (&own.name, Timestamp(own.written_at_ms));
    let written = match is_open(own) {
        true => {
            format!("was written from {time} until an unknown time, so it may be newer than any standby copy")
        }
        false => format!("was last written at {time}, which may be newer than the restored cluster knows"),
    };
    format!(
        "node {node} has data of the volume that {written}: continue with it with `swarmctl volume use --node {node} {name}`"
    )
}

/// Returns the newest standby snapshot of a volume on each node that responds.
async fn newest_copies(shared: &Shared, name: &str) -> Vec<Located> {
    let nodes: Vec<NodeId> = shared.state.view().nodes().map(|node| node.id).collect();
    let calls: Vec<_> = nodes.iter().map(|node| list_on(shared, *node, name, None)).collect();
    let answers = join_all(calls).await;
    let mut copies = Vec::new();
    for (node, answer) in nodes.into_iter().zip(answers) {
        let (snapshots, _) = answer.unwrap_or_default();
        copies.extend(
            snapshots.into_iter().find(|one| one.kind == SnapshotKind::Standby).map(|one| (node, one)),
        );
    }
    copies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_of_a_use_without_an_end_is_not_shown_as_the_last_write() {
        let line = |ended_at_ms: u64| {
            let last_use = Some(v1::VolumeUse { writable: true, ended_at_ms, ..Default::default() });
            unrecorded_line("w2", &v1::OwnVolume { name: "p1".into(), last_use, ..Default::default() })
        };
        let (open, ended) = (line(0), line(5));
        assert!(open.contains("newer than any standby copy") && !open.contains("last written"), "{open}");
        assert!(ended.contains("last written at") && ended.contains("--node w2 p1"), "{ended}");
    }

    #[test]
    fn the_data_that_one_standby_copy_replaces_has_one_id() {
        let id = |name: &str, node: &str, copy: &str, now: u64| {
            restore_request(name, NodeId::new(node), SnapshotId::new(copy), Timestamp(now)).replaced_id
        };
        let first = id("p1", "w1", "s1", 1);
        assert_eq!(first, id("p2", "w1", "s1", 2), "another volume, in a later attempt");
        assert_ne!(first, id("p1", "w2", "s1", 1));
        assert_ne!(first, id("p1", "w1", "s2", 1));
        swarm_types::volume::snapshot::check_id(&SnapshotId::new(first)).unwrap();
    }
}
