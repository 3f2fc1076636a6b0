//! The feature level of the cluster: no manager is below it, and no setting is above the oldest manager.

use std::sync::Arc;

use swarm_manager_core::control::Denied;
use swarm_manager_core::store::{Change, Draft, Event, Object, View, records};
use swarm_proto::level::{self, CURRENT, Kind, LAST_UNREPORTED, release};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::network::port_source;
use swarm_types::node::{Node, Role};
use swarm_types::service::Service;
use swarm_types::stack;
use swarm_types::time::Timestamp;
use tonic::Status;

use crate::codec::SnapshotWriter;

fn oldest_manager(view: &View) -> Option<(&Node, u32)> {
    level::oldest_manager(view.nodes().map(AsRef::as_ref))
}

/// Returns the highest level that all managers support.
pub(crate) fn supported(view: &View) -> u32 {
    oldest_manager(view).map_or(CURRENT, |(_, level)| level)
}

/// Denies changes that begin to use a setting which a manager would lose. Settings up to `needed`, the level of the cluster, are
/// always accepted: a manager below it cannot take part anyway.
pub(crate) fn check_changes(draft: &Draft, needed: u32) -> Result<(), Denied> {
    let Some((manager, level)) = oldest_manager(draft).filter(|(_, level)| *level < CURRENT) else {
        return Ok(());
    };
    for change in draft.changes() {
        // The settings of a task are those of its service.
        let Some(after) = change.object().filter(|object| !matches!(object, Object::Task(_))) else {
            continue;
        };
        let before = draft.base().get(&change.key());
        let mut added = level::added(before.as_ref().map(encode).as_ref(), &encode(&after));
        added.retain(|row| row.level > needed);
        level::check(&added, manager, level)
            .map_err(|advice| with_demotions(draft.base(), needed, Denied::Precondition(advice)))?;
    }
    Ok(())
}

/// Returns the level that the cluster would have at least after these changes.
pub(crate) fn after_changes(draft: &Draft) -> u32 {
    let objects = draft.changes().iter().filter_map(|change| change.object());
    let rows = objects.flat_map(|object| level::added(None, &encode(&object)));
    rows.map(|row| row.level).max().unwrap_or(0).min(supported(draft))
}

/// True if nobody needs a warning that a draft raises the level: it records a deploy, as every first one does, in a cluster
/// that began with such a release.
pub(crate) fn is_expected(draft: &Draft) -> bool {
    draft.changes().iter().any(|change| matches!(change, Change::PutStack(_)))
        && draft.cluster().is_some_and(|cluster| cluster.founder_level >= stack::LEVEL)
}

/// Adds to a refusal the managers that have to be demoted before their upgrade: many refusals advise an upgrade. `needed`, the
/// level of the cluster, is lower than that of the settings if a released leader has admitted such a manager.
pub(crate) fn with_demotions(view: &View, needed: u32, denied: Denied) -> Denied {
    match denied {
        Denied::Precondition(advice) if supported(view) < CURRENT => {
            let objects =
                records(view).map(|record| record.object).filter(|object| !matches!(object, Object::Task(_)));
            let rows = objects.flat_map(|object| level::added(None, &encode(&object)));
            let stored = rows.map(|row| row.level).fold(needed, u32::max);
            let managers = view.nodes().filter(|node| node.role == Role::Manager);
            Denied::Precondition(managers.fold(advice, |advice, node| {
                level::with_demotion(
                    advice,
                    node.display_name(),
                    level::of_node(node).unwrap_or(CURRENT),
                    stored,
                )
            }))
        }
        other => other,
    }
}

fn encode(object: &Object) -> v1::Object {
    SnapshotWriter::default().object(object)
}

/// Renames a service for a backup if the `swarmctl restore service` of a release would drop one of its settings.
pub(crate) fn hide_from_releases(mut object: Object) -> Object {
    if let Object::Service(service) = &mut object {
        let used = level::added(None, &v1::ServiceSpec::from(&service.spec));
        let is_newer = used.iter().any(|row| row.kind == Kind::Setting && row.level >= LAST_UNREPORTED);
        // Releases restore only the spec, which has neither the confinement to a stack nor the login routes.
        if is_newer || service.is_stack_scoped || !service.login_routes.is_empty() {
            Arc::make_mut(service).spec.annotations.name += swarm_backup::NEWER_SERVICE_SUFFIX;
        }
    }
    object
}

/// Returns the level that enforces the labels of a service. A 0.1.0 leader stores port sources as labels only.
///
/// They have no row in the table, because such a manager loses nothing and needs no demotion before its upgrade.
pub(crate) fn of_labels(service: &Service) -> u32 {
    let mut names = service.spec.annotations.labels.keys();
    if names.any(|name| name.starts_with(port_source::LABEL_PREFIX)) { port_source::LEVEL } else { 0 }
}

/// Returns the level of a node that an event makes a manager with a known level. Leaders up to 0.2.0 admitted any.
pub(crate) fn of_new_manager(event: &Event) -> Option<u32> {
    let as_manager = |object: Option<&Object>| match object? {
        Object::Node(node) if node.role == Role::Manager => level::of_node(node),
        _ => None,
    };
    as_manager(event.now()).filter(|_| as_manager(event.before()).is_none())
}

/// Refuses a node as a manager of a cluster at the level `needed`. `reported` is the level in its request.
pub(crate) fn check_peer(view: &View, needed: u32, node: &NodeId, reported: u32) -> Result<(), Status> {
    let level = match reported {
        // The description of a node that was downgraded is too high until it registers again.
        0 => view.node(node).and_then(|node| level::of_node(node)).unwrap_or(CURRENT).min(LAST_UNREPORTED),
        level => level,
    };
    check_node(&format!("node {}", view.node_name(node)), level, needed)
}

/// Refuses the promotion of a node that is too old.
pub(crate) fn check_promotion(node: &Node, needed: u32) -> Result<(), Status> {
    let level = level::of_node(node).filter(|_| node.spec.role == Role::Worker);
    level.map_or(Ok(()), |level| check_node(&format!("node {}", node.display_name()), level, needed))
}

fn check_node(name: &str, level: u32, needed: u32) -> Result<(), Status> {
    level::check_manager(name, level, needed).map_err(Status::failed_precondition)
}

/// Returns the first role of a node that joins with the token of managers and reports the level `reported`.
///
/// The releases that report none cannot be told apart before they register. While one of them is a manager, the cluster
/// is being upgraded and the node is likely to be new enough: it begins as a worker, and its promotion follows.
pub(crate) fn first_role(view: &View, needed: u32, reported: u32) -> Result<Role, Status> {
    if reported > 0 || needed == 0 {
        return check_node("this node", reported, needed).map(|()| Role::Manager);
    }
    if supported(view) <= LAST_UNREPORTED {
        return Ok(Role::Worker);
    }
    let or = if needed <= LAST_UNREPORTED { ", or join it as a worker and promote it" } else { "" };
    Err(Status::failed_precondition(format!(
        "this node cannot join as a manager: it runs swarmd {} or earlier, and the cluster has settings that need {}: \
         upgrade it first{or}",
        level::RELEASES[LAST_UNREPORTED as usize],
        release(needed)
    )))
}

/// Returns `view` without the promotions of nodes that are not known to support the level `needed`.
pub(crate) fn without_early_promotions(view: &View, needed: u32) -> Draft {
    let mut draft = Draft::new(view.clone(), Timestamp::ZERO);
    for node in view.nodes().filter(|node| node.spec.role == Role::Manager && node.role == Role::Worker) {
        if level::of_node(node).unwrap_or(0) < needed {
            let mut node = Node::clone(node);
            node.spec.role = Role::Worker;
            draft.put_node(node);
        }
    }
    draft
}

/// Returns the level of the cluster, with the managers that are older than this one.
pub(crate) fn describe(view: &View, needed: u32) -> v1::ClusterLevel {
    let managers = view.nodes().filter(|node| node.spec.role == Role::Manager || node.role == Role::Manager);
    let older = managers.filter_map(|node| {
        let level = level::of_node(node).filter(|level| *level < CURRENT)?;
        Some(v1::OlderManager { name: node.display_name().to_owned(), level })
    });
    v1::ClusterLevel { level: needed, older_managers: older.collect() }
}

#[cfg(test)]
mod tests;
