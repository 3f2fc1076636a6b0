//! Volumes left: the effects on services when a node with the newest data of their volumes is drained or removed.
//!
//! Reads:   volumes, the services and tasks that use them.
//! Writes:  Volume: `left_at`; `moving`, for caches that come along with their tasks.
//! Never:   decides where a task starts: the scheduler does, also for [`effects`].
//! Start:   [`take_along`], [`effects`], [`suggested_moves`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId, VolumeId};
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::{Volume, VolumeMove};

use crate::scheduler::advice::about;
use crate::scheduler::placement::{Outlook, Place};
use crate::slot::action::stop_for_data;
use crate::store::{Draft, View};
use crate::volume::control::{services_with, users};
use crate::volume::moving::{begin, destination};
use crate::volume::standby::group::{self, Group};
use crate::volume::standby::switchover;

/// Change after which tasks cannot use the data of a node any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The node is drained. Its data can still be copied.
    Drain,
    /// The node is removed from the cluster, with its data.
    Removal,
}

/// Returns the volumes in use whose newest data is on a node, with the services that use them.
pub fn left_behind(view: &View, node: &NodeId) -> Vec<(Arc<Volume>, Vec<String>)> {
    let is_there = |volume: &&Arc<Volume>| volume.newest().is_some_and(|(newest, _)| newest == *node);
    let volumes = view.volumes().filter(is_there).cloned();
    let with_services = volumes.map(|volume| {
        let services = services_with(view, &volume.spec.annotations.name);
        (volume, services)
    });
    with_services.filter(|(_, services)| !services.is_empty()).collect()
}

/// Records that a node with the newest data of volumes is drained or removed.
pub(crate) fn leave_behind(draft: &mut Draft, node: &NodeId) {
    for (volume, _) in left_behind(draft, node) {
        let left_at = draft.now();
        draft.put_volume(Volume { left_at, ..Volume::clone(&volume) });
    }
}

/// Removes the copies of a node that is being removed, which no task can use any more. A copy that is the newest, or may
/// be, stays on record with the time of its last use: tasks do not start with older data unless a user decides so.
pub(crate) fn lose_copies(draft: &mut Draft, id: &NodeId) {
    let node = draft.node(id).cloned();
    let is_there = |volume: &&Arc<Volume>| volume.nodes.contains(id) || volume.copies.contains_key(id);
    let volumes: Vec<Volume> = draft.volumes().filter(is_there).map(|volume| Volume::clone(volume)).collect();
    for mut volume in volumes {
        match volume.newest() {
            Some((newest, _)) if newest != *id => {
                volume.copies.remove(id);
                volume.nodes.remove(id);
            }
            Some(_) | None => {
                if let Some(copy) = volume.copies.get_mut(id) {
                    copy.ended_at = copy.last_used(node.as_deref()).unwrap_or(draft.now());
                }
            }
        }
        draft.put_volume(volume);
    }
}

/// Removes the copies of removed nodes from the record, except the newest one.
pub(crate) fn drop_lost(view: &View, volume: &mut Volume) {
    let Some((newest, _)) = volume.newest() else { return };
    let is_kept = |node: &NodeId| *node == newest || view.node(node).is_some();
    volume.copies.retain(|node, _| is_kept(node));
    volume.nodes.retain(is_kept);
}

/// Begins to move the caches of a node that was just drained: their tasks would start elsewhere without the newest data.
/// Other tasks wait for theirs, until a user moves it.
pub fn take_along(draft: &mut Draft, node: &NodeId) -> Vec<(VolumeId, VolumeMove)> {
    let view = View::clone(draft);
    let mut outlook = Outlook::new(&view, draft.now());
    let mut places: BTreeMap<ServiceId, Option<Place>> = BTreeMap::new();
    let mut moves = Vec::new();
    for (volume, services) in left_behind(&view, node) {
        let name = &volume.spec.annotations.name;
        // Tasks on other nodes have copies of their own, which a move would replace.
        if users(&view, name).iter().any(|task| task.node != *node) {
            continue;
        }
        let mut services = services.iter().filter_map(|service| view.service_by_name(service));
        let Some(service) = services.find(|service| !service.spec.mode.is_per_node()) else { continue };
        let place = places.entry(service.id).or_insert_with(|| outlook.next(service, name));
        if let Some(place) = place.as_ref().filter(|place| place.node != *node && !place.notice.is_empty())
            && let Ok(moving) = begin(draft, &volume.id, place.node)
        {
            moves.push((volume.id, moving));
        }
    }
    moves
}

/// Returns a sentence for each volume that has its newest data on the node: what a change does to the services that use
/// it. `before`: the view without the change.
pub fn effects(before: &View, node: &NodeId, change: Change, now: Timestamp) -> Vec<String> {
    let left = left_behind(before, node);
    let Some(known) = before.node(node) else { return Vec::new() };
    let is_standby = |group: &Group| group.node() == Some(*node);
    let standby_for: Vec<Group> = group::all(before).into_iter().filter(is_standby).collect();
    let has_directories = before.cluster().is_some_and(|cluster| !cluster.directories.is_empty());
    if left.is_empty() && standby_for.is_empty() && !has_directories {
        return Vec::new();
    }
    let draft = after(before, known, change, now);
    let mut outlook = Outlook::new(&draft, now);
    let mut effects: Vec<String> = standby_for.iter().map(|group| standby_effect(&draft, group)).collect();
    for (volume, services) in left {
        match takeover(&draft, &volume, &services) {
            Some(takeover) => effects.push(takeover),
            None => effects.extend(effect(&draft, &mut outlook, &volume.id, &services)),
        }
    }
    effects.extend(super::directory::choice::effects(before, &draft, node));
    // A removed node has no name any more.
    let name = before.node_name(node);
    effects.into_iter().map(|effect| effect.replace(node.as_str(), &name)).collect()
}

/// Returns the state after the change, in which the tasks of the node are stopping.
fn after(before: &View, node: &Node, change: Change, now: Timestamp) -> Draft {
    let mut draft = Draft::new(before.clone(), now);
    match change {
        Change::Drain => {
            let mut drained = node.clone();
            drained.spec.availability = Availability::Drain;
            draft.put_node(drained);
            take_along(&mut draft, &node.id);
        }
        Change::Removal => drop(draft.delete_node(&node.id)),
    }
    let tasks: Vec<_> = draft.tasks_on_node(&node.id).filter(|task| task.is_wanted()).cloned().collect();
    tasks.iter().for_each(|task| stop_for_data(&mut draft, task));
    draft
}

/// Returns the volumes for which services would wait after a drain of the node, each with a node that it can move to.
/// Volumes that are connected by services get the same node.
///
/// # Errors
/// Names a volume for which there is no such node.
pub fn suggested_moves(
    before: &View,
    node: &NodeId,
    now: Timestamp,
) -> Result<Vec<(String, NodeId)>, String> {
    let Some(known) = before.node(node) else { return Ok(Vec::new()) };
    let draft = after(before, known, Change::Drain, now);
    let mut outlook = Outlook::new(&draft, now);
    let mut left = left_behind(before, node);
    left.retain(|(volume, services)| {
        let mut users = services.iter().filter_map(|service| draft.service_by_name(service));
        let name = &volume.spec.annotations.name;
        takeover(&draft, volume, services).is_none()
            && draft.volume(&volume.id).is_some_and(|volume| volume.moving.is_none())
            && users.any(|user| {
                !user.spec.mode.is_per_node()
                    && outlook.next(user, name).is_none_or(|place| place.node == *node)
            })
    });
    // A standby node has most of the data already, so it decides for the other volumes.
    left.sort_by_key(|(volume, _)| volume.standby.is_none());
    let mut moves = Vec::new();
    while !left.is_empty() {
        let (first, mut services) = left.remove(0);
        let name = &first.spec.annotations.name;
        let to = destination(&draft, name, node).ok_or_else(|| name.clone())?;
        moves.push((name.clone(), to));
        while let Some(at) = left.iter().position(|(_, its)| its.iter().any(|one| services.contains(one))) {
            let (volume, its) = left.remove(at);
            services.extend(its);
            moves.push((volume.spec.annotations.name.clone(), to));
        }
    }
    Ok(moves)
}

/// Returns the node with the newest data, or the standby node if a user has requested a failover to it.
fn next_node(volume: &Volume) -> Option<NodeId> {
    let (newest, _) = volume.newest()?;
    let requested = volume.standby.as_deref().filter(|standby| {
        standby.holder == newest && standby.absence.is_some_and(|absence| absence.request.is_some())
    });
    Some(requested.map_or(newest, |standby| standby.node))
}

/// Returns a warning if a service follows the volume and another one whose newest data is on a different node.
pub fn split(view: &View, name: &str) -> Option<String> {
    let node = next_node(view.volume_by_name(name)?)?;
    view.services().filter(|service| !service.spec.mode.is_per_node()).find_map(|service| {
        let owner = Owner { service: &service.id, annotations: &service.spec.annotations, slot: 1 };
        let followed = volumes(&service.spec.task, owner).filter(|volume| volume.mount.follow.waits());
        let names: Vec<String> = followed.map(|volume| volume.name.into_owned()).collect();
        if !names.iter().any(|one| one == name) {
            return None;
        }
        let mut homes = names.iter().filter_map(|other| Some((other, next_node(view.volume_by_name(other)?)?)));
        let (other, home) = homes.find(|(_, home)| *home != node)?;
        let (service, node, home) = (&service.spec.annotations.name, view.node_name(&node), view.node_name(&home));
        Some(format!(
            "service {service} also uses volume {other}, whose data is on {home}, so its tasks wait: choose the same node \
             with `swarmctl volume use --node {node} {other}`. Moving one of the volumes instead can combine data from \
             different times"
        ))
    })
}

/// Returns the effect for a group whose standby node is drained or removed.
fn standby_effect(after: &View, group: &Group) -> String {
    let (names, next) = (group.names().collect::<Vec<_>>().join(", "), group.choose_node(after));
    if group.copy().is_some()
        && after.node(&group.holder).is_none_or(|node| node.status.state != NodeState::Ready)
    {
        return format!(
            "the standby copy of volume {names} on this node may be its last copy, because the volume's node is not \
             ready: fail over first with `swarmctl volume use --node NODE VOLUME`"
        );
    }
    match next.is_empty() || Some(next) == group.node() {
        true => format!("volume {names} cannot fail over: no other node can take its standby copy"),
        false => format!(
            "volume {names} cannot fail over until it has a new standby copy on {}",
            after.node_name(&next)
        ),
    }
}

/// Returns the effect for the services of a volume whose standby copy takes over.
fn takeover(after: &View, volume: &Volume, services: &[String]) -> Option<String> {
    let standby = volume.standby.as_deref().filter(|standby| standby.obstacle.is_empty())?;
    let (name, services) = (&volume.spec.annotations.name, services.join(", "));
    let to = after.node(&standby.node).filter(|_| volume.moving.is_none())?.display_name();
    match after.node(&standby.holder) {
        Some(node) if node.status.state == NodeState::Ready => {
            let text = format!("service {services} switches over to {to} with all data of volume {name}");
            Some(match (switchover::held_on(volume), standby.error.as_str()) {
                (None, _) => format!("{text}, unless a standalone container can write to that volume"),
                (Some(_), "") => {
                    format!("{text} once a standby copy has succeeded, and keeps running until then")
                }
                (Some(_), _) => format!(
                    "service {services} keeps running on {}, because {}",
                    node.display_name(),
                    switchover::hold_reason(volume)
                ),
            })
        }
        Some(_) | None => standby.copy.map(|copy| {
            let time = copy.taken_at;
            format!(
                "service {services} fails over to {to}, and loses the writes to volume {name} after {time}"
            )
        }),
    }
}

/// Returns the effects for the services that use one volume.
fn effect(after: &View, outlook: &mut Outlook<'_>, id: &VolumeId, services: &[String]) -> Vec<String> {
    let Some(volume) = after.volume(id) else { return Vec::new() };
    let name = &volume.spec.annotations.name;
    if let Some(moving) = volume.moving {
        let (from, to, services) =
            (after.node_name(&moving.from), after.node_name(&moving.to), services.join(", "));
        return vec![format!(
            "the data of volume {name} moves from {from} to {to}, and service {services} with it"
        )];
    }
    let (mut effects, mut waiting) = (Vec::new(), Vec::new());
    let services = services.iter().filter_map(|name| after.service_by_name(name));
    for service in services.filter(|service| !service.spec.mode.is_per_node()) {
        if let Some(effect) = stay(after, volume, service) {
            effects.push(effect);
            continue;
        }
        match outlook.next(service, name) {
            Some(Place { node, notice }) if !notice.is_empty() => {
                let (service, node) = (&service.spec.annotations.name, after.node_name(&node));
                effects
                    .push(format!("service {service} continues on {node} without its newest data: {notice}"));
            }
            Some(_) => {}
            None => waiting.push(&**service),
        }
    }
    effects.extend(wait(after, volume, &waiting));
    effects
}

/// Returns the effect for a service that one of its volumes keeps on the drained node with the data of `volume`.
fn stay(after: &View, volume: &Volume, service: &Service) -> Option<String> {
    let node = volume.newest().map(|(node, _)| node).filter(|node| switchover::is_leaving(after, node))?;
    let held = after.volumes().find(|one| {
        switchover::held_on(one) == Some(node)
            && service.spec.uses_volume(&service.id, &one.spec.annotations.name)
    })?;
    let to = destination(after, &held.spec.annotations.name, &node);
    Some(format!(
        "service {} keeps running on {}, because {}; you can move the data with `swarmctl volume move {} {}`",
        service.spec.annotations.name,
        after.node_name(&node),
        switchover::hold_reason(held),
        volume.spec.annotations.name,
        to.map_or_else(|| "NODE".into(), |to| after.node_name(&to))
    ))
}

/// Returns the effect for services that wait for a volume, with the commands that help.
fn wait(after: &View, volume: &Volume, services: &[&Service]) -> Option<String> {
    let names: Vec<&str> = services.iter().map(|service| service.spec.annotations.name.as_str()).collect();
    let (name, names) = (&volume.spec.annotations.name, names.join(", "));
    let (node, _) = volume.newest().filter(|_| !services.is_empty())?;
    if after.node(&node).is_none() {
        // It is too late to move the data.
        return Some(format!("service {names} waits: {}", about(after, volume)?));
    }
    // The volumes of a service must move to the same node, and one with a standby copy decides.
    let is_used = |other: &&str| services.iter().any(|service| service.spec.uses_volume(&service.id, other));
    let is_here = |other: &&Arc<Volume>| other.standby.as_ref().is_some_and(|standby| standby.holder == node);
    let first =
        after.volumes().filter(is_here).map(|other| other.spec.annotations.name.as_str()).find(is_used);
    let to = destination(after, first.unwrap_or(name.as_str()), &node)
        .map_or_else(|| "NODE".into(), |to| after.node_name(&to));
    let place = after.node_name(&node);
    Some(format!(
        "the data of volume {name} stays on {place}, and service {names} waits for it: move it with `swarmctl volume move \
         {name} {to}`"
    ))
}

#[cfg(test)]
mod tests;
