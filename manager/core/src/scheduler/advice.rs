//! Advice: commands by which a user starts a task that waits for the data of a volume.
//!
//! Reads:   volumes, the nodes that have copies.
//! Writes:  nothing.
//! Never:   executes a command.
//! Start:   [`of`].

use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::time::Timestamp;
use swarm_types::volume::{Purpose, Volume};

use super::needs::Needs;
use super::volume::{Home, home};
use crate::control::resolve;
use crate::node::absence::has_left;
use crate::store::View;
use crate::volume::stack_data::failed;
use crate::volume::standby::{absence, restored};

const MINUTE: Duration = Duration::from_secs(60);

/// Returns the location of the data that a task waits for, and the commands that let it start; none if it waits for
/// something else.
pub(super) fn of(view: &View, needs: &Needs) -> Option<String> {
    let volumes = || needs.followed().filter_map(|name| view.volume_by_name(name));
    // The task cannot start anywhere while one of its volumes is being worked on.
    let mut volumes = volumes().filter(|volume| volume.moving.is_some()).chain(volumes());
    let of_volume = volumes.find_map(|volume| about(view, volume));
    let all: Vec<String> = of_volume.into_iter().chain(needs.directories.advice(view)).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

/// Returns the location of a volume's data, and the commands that let tasks start; none if they can start anywhere.
pub(crate) fn about(view: &View, volume: &Volume) -> Option<String> {
    let name = &volume.spec.annotations.name;
    if let Some(advice) = failed::advice(view, volume) {
        return Some(advice);
    }
    if let Some(moving) = volume.moving {
        if moving.purpose != Purpose::Move {
            return Some(format!("volume {name} is being {}", moving.purpose.as_str()));
        }
        let (from, to) = (view.node_name(&moving.from), view.node_name(&moving.to));
        return Some(format!("volume {name} is being moved from {from} to {to}"));
    }
    if let Some(advice) = restored::advice(view, volume).or_else(|| absence::advice(view, volume)) {
        return Some(advice);
    }
    match home(view, volume) {
        Home::Anywhere => None,
        Home::On(nodes) => {
            let node = nodes.first()?;
            let place = format!("{}{}{}", view.node_name(node), state(view, node), last_use(view, volume));
            Some(format!("the data of volume {name} is on {place}: {}", remedy(view, volume, node)))
        }
        Home::NotOn(_) => Some(format!(
            "volume {name} is set to start empty, and these nodes have older copies: remove one with \
             `swarmctl volume rm --node NODE {name}`"
        )),
        Home::Unknown(nodes) => {
            let choice = |node: &NodeId| match volume.copies.get(node) {
                Some(copy) => format!("{} (last used {})", reference(view, node), minute(copy.used_at())),
                None => reference(view, node),
            };
            let nodes: Vec<String> = nodes.iter().map(choice).collect();
            Some(format!(
                "the newest copy of volume {name} is unknown: choose {} with `swarmctl volume use --node \
                 NODE {name}`",
                nodes.join(" or ")
            ))
        }
    }
}

/// Returns the last use of the newest copy, such as `, last used 2026-11-21 03:41 UTC`.
fn last_use(view: &View, volume: &Volume) -> String {
    match volume.newest().map(|(node, copy)| copy.last_used(view.node(&node).map(|node| &**node))) {
        Some(Some(time)) => format!(", last used {}", minute(time)),
        Some(None) => ", in use now".to_owned(),
        None => String::new(),
    }
}

/// Returns how tasks can continue with a volume whose data is on `node`. Other data is offered only for a node that is lost,
/// and an empty volume only if no data is left.
fn remedy(view: &View, volume: &Volume, node: &NodeId) -> String {
    let name = &volume.spec.annotations.name;
    let others = other_data(view, volume, node).join(", or ");
    let place = view.node_name(node);
    let rejoin = "if that machine still has the data, join it to the cluster again; otherwise";
    match view.node(node).filter(|node| !has_left(node)) {
        Some(node) if node.status.state == NodeState::Ready && !node.description.is_shutting_down => {
            format!("move it with `swarmctl volume move --to NODE {name}`")
        }
        Some(_) if others.is_empty() => format!("wait for {place}"),
        Some(_) => format!("wait for {place}; if it is permanently lost, {others}"),
        None if others.is_empty() => {
            format!("{rejoin} start empty with `swarmctl volume use --empty {name}`")
        }
        None => format!("{rejoin} {others}"),
    }
}

/// Returns the commands by which tasks can continue with older data than that on `node`.
fn other_data(view: &View, volume: &Volume, node: &NodeId) -> Vec<String> {
    let name = &volume.spec.annotations.name;
    let is_ready = |node: &NodeId| view.node(node).is_some_and(|node| node.status.state == NodeState::Ready);
    let mut remedies = Vec::new();
    let saved = volume.backups.newest;
    if !saved.is_zero() {
        let used = volume.newest().and_then(|(id, copy)| copy.last_used(view.node(&id).map(|node| &**node)));
        let lacks = used.map(|used| used.since(saved)).filter(|lacks| *lacks >= MINUTE);
        let lacks =
            lacks.map_or_else(String::new, |lacks| format!(", which lacks the last {},", span(lacks)));
        remedies.push(format!(
            "restore its backup of {}{lacks} with `swarmctl volume restore {name}`",
            minute(saved)
        ));
    }
    if let Some((older, copy)) =
        volume.older().into_iter().find(|(older, _)| older != node && is_ready(older))
    {
        let (place, time) = (reference(view, &older), minute(copy.used_at()));
        remedies
            .push(format!("use the older copy of {time} with `swarmctl volume use --node {place} {name}`"));
    }
    remedies
}

/// Returns the name of a node for a command, or its ID if the machine also has an earlier entry of that name.
fn reference(view: &View, node: &NodeId) -> String {
    let name = view.node_name(node);
    if resolve::node(view, &name).is_ok_and(|found| found.id == *node) { name } else { node.to_string() }
}

/// Formats a duration of at least a minute, such as `9 min`. Rounded up.
fn span(time: Duration) -> String {
    match time.as_secs().div_ceil(60) {
        minutes @ 0..120 => format!("{minutes} min"),
        minutes @ 120..2880 => format!("{} h", minutes.div_ceil(60)),
        minutes => format!("{} days", minutes.div_ceil(1440)),
    }
}

/// Returns the reason why no task starts on the node, such as ` (drained)`; empty if tasks can start there.
pub(crate) fn state(view: &View, id: &NodeId) -> &'static str {
    let Some(node) = view.node(id) else { return " (removed from the cluster)" };
    match (node.status.state, node.spec.availability) {
        _ if has_left(node) => " (left the cluster)",
        _ if node.description.is_shutting_down => " (shutting down)",
        (NodeState::Ready, Availability::Active) => "",
        (NodeState::Ready, Availability::Pause) => " (paused)",
        (NodeState::Ready, Availability::Drain) => " (drained)",
        _ => " (not ready)",
    }
}

/// Formats a time as `2026-11-21 03:41 UTC`.
pub(crate) fn minute(time: Timestamp) -> String {
    let text = time.to_string();
    format!("{} {} UTC", &text[..10], &text[11..16])
}
