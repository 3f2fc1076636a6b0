//! Resolve: finds the object that a user means by a name, an id, or the beginning of an id.
//!
//! Reads:   services, networks, nodes, tasks.
//! Writes:  nothing.
//! Never:   guesses: an ambiguous name is refused.
//! Start:   [`service`], [`node`], [`task`].
//!
//! A full id takes precedence over a name, and a name over the beginning of an id (Docker's order). Unlike in Docker, a
//! beginning needs [`MIN_PREFIX`] characters: otherwise, `service rm db` run twice would remove the service whose id
//! begins with `db`.

use std::sync::Arc;

use swarm_types::data::{DataKind, DataObject};
use swarm_types::id::MIN_PREFIX;
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::volume::Volume;

use super::Denied;
use crate::store::{SlotKey, View};

/// Finds a service. Names of services ignore case.
///
/// # Errors
/// [`Denied::NotFound`], [`Denied::Ambiguous`].
pub fn service<'a>(view: &'a View, name: &'a str) -> Result<&'a Arc<Service>, Denied> {
    let exact = full(name).and_then(|id| view.service(&id.into())).or_else(|| view.service_by_name(name));
    match exact {
        Some(service) => Ok(service),
        None => by_prefix("service", name, view.services_by_prefix(name)),
    }
}

/// Finds a network.
///
/// # Errors
/// [`Denied::NotFound`], [`Denied::Ambiguous`].
pub fn network<'a>(view: &'a View, name: &'a str) -> Result<&'a Arc<Network>, Denied> {
    let exact = full(name).and_then(|id| view.network(&id.into())).or_else(|| view.network_by_name(name));
    match exact {
        Some(network) => Ok(network),
        None => by_prefix("network", name, view.networks_by_prefix(name)),
    }
}

/// Finds the newest version of a secret or config by its name, or any version by its id.
///
/// # Errors
/// [`Denied::NotFound`], [`Denied::Ambiguous`].
pub fn data<'a>(view: &'a View, kind: DataKind, name: &'a str) -> Result<&'a Arc<DataObject>, Denied> {
    let by_id = full(name).and_then(|id| view.data_object(&id.into())).filter(|data| data.kind == kind);
    match by_id.or_else(|| view.data_by_name(kind, name)) {
        Some(data) => Ok(data),
        None => by_prefix(kind.as_str(), name, view.data_by_prefix(kind, name)),
    }
}

/// Finds a volume. Only its name is accepted, as in Docker.
///
/// # Errors
/// [`Denied::NotFound`].
pub fn volume<'a>(view: &'a View, name: &str) -> Result<&'a Arc<Volume>, Denied> {
    view.volume_by_name(name).ok_or_else(|| Denied::not_found("volume", name))
}

/// Finds a node, also by its host name.
///
/// # Errors
/// [`Denied::NotFound`], [`Denied::Ambiguous`]: host names need not be unique.
pub fn node<'a>(view: &'a View, name: &'a str) -> Result<&'a Arc<Node>, Denied> {
    if let Some(node) = full(name).and_then(|id| view.node(&id.into())) {
        return Ok(node);
    }
    let named = |node: &&Arc<Node>| {
        !name.is_empty() && (node.description.hostname == name || node.spec.annotations.name == name)
    };
    match view.nodes().filter(named).count() {
        0 => by_prefix("node", name, view.nodes_by_prefix(name)),
        _ => only("node", name, view.nodes().filter(named))
            .map_err(|denied| with_ids(denied, view.nodes().filter(named))),
    }
}

/// Adds the ids of nodes that share a name, as a machine and its successor do.
fn with_ids<'a>(mut denied: Denied, nodes: impl Iterator<Item = &'a Arc<Node>>) -> Denied {
    if let Denied::Ambiguous { choice, .. } = &mut denied {
        let ids = nodes.map(|node| format!("{} ({})", node.id.short(), node.status.state.as_str()));
        *choice = format!(": use the ID, {}", ids.collect::<Vec<_>>().join(" or "));
    }
    denied
}

/// Finds a task: besides ids, `service.slot` (`service.node` in a global service) stands for the newest task of that
/// slot.
///
/// # Errors
/// [`Denied::NotFound`], [`Denied::Ambiguous`].
pub fn task<'a>(view: &'a View, name: &'a str) -> Result<&'a Arc<Task>, Denied> {
    let exact = full(name).and_then(|id| view.task(&id.into())).or_else(|| in_place(view, name));
    match exact {
        Some(task) => Ok(task),
        None => by_prefix("task", name, view.tasks_by_prefix(name)),
    }
}

fn in_place<'a>(view: &'a View, name: &str) -> Option<&'a Arc<Task>> {
    let (service, place) = name.rsplit_once('.')?;
    let service = view.service_by_name(service)?;
    let key = match place.parse::<u64>() {
        Ok(slot) if slot > 0 => SlotKey { slot, ..SlotKey::default() },
        // Tables show the name of the node, tasks themselves contain its id.
        _ => SlotKey { slot: 0, node: node(view, place).ok()?.id },
    };
    view.tasks_of_slot(&service.id, key).max_by_key(|task| (task.is_wanted(), task.meta.created_at, task.id))
}

/// Returns the text if it can be a full id. Longer text would be cut off when converted.
fn full(name: &str) -> Option<&str> {
    let good = !name.is_empty() && name.len() <= swarm_types::id::MAX_ID_BYTES;
    (good && name.bytes().all(|b| b.is_ascii_graphic())).then_some(name)
}

fn by_prefix<'a, T>(
    kind: &'static str,
    name: &str,
    found: impl Iterator<Item = &'a Arc<T>>,
) -> Result<&'a Arc<T>, Denied>
where
    T: 'a,
{
    let good = full(name).is_some();
    let found = only(kind, name, found.take_while(move |_| good))?;
    if name.len() < MIN_PREFIX { Err(Denied::not_found(kind, name)) } else { Ok(found) }
}

fn only<'a, T>(
    kind: &'static str,
    name: &str,
    mut found: impl Iterator<Item = &'a Arc<T>>,
) -> Result<&'a Arc<T>, Denied> {
    let first = found.next().ok_or_else(|| Denied::not_found(kind, name))?;
    match found.count() {
        0 => Ok(first),
        more => {
            Err(Denied::Ambiguous { kind, name: name.to_owned(), matches: more + 1, choice: String::new() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Draft;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    fn world() -> Draft {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        for (id, name) in [("abc1", "Web"), ("abd2", "db"), ("x", "abc1"), ("dbdb11", "p"), ("dbdb2", "q")] {
            let spec = testing::service(name).build();
            draft.put_service(Service { id: id.into(), spec, ..Service::default() });
        }
        for (id, host) in [("node1", "alpha"), ("node2", "beta"), ("node3", "beta")] {
            let mut node = testing::node(id);
            node.description.hostname = host.into();
            draft.put_node(node);
        }
        for (id, slot) in [("task1", 1), ("task2", 1), ("task3", 2)] {
            let (service, slot) = ("abd2".into(), slot);
            draft.put_task(Task { id: id.into(), service, slot, ..Task::default() });
        }
        draft
    }

    #[test]
    fn id_then_name_then_prefix() {
        let world = world();
        let id = |name| service(&world, name).map(|s| s.id.to_string());
        assert_eq!(id("abc1"), Ok("abc1".into()), "not the service that is called so");
        assert_eq!(id("wEB"), Ok("abc1".into()));
        assert_eq!(id("dbdb1"), Ok("dbdb11".into()), "the beginning of an id");
        assert_eq!(id("dbdb").unwrap_err().to_string(), "service dbdb is ambiguous (2 matches found)");
        assert_eq!(
            id("abd").unwrap_err().to_string(),
            "service abd not found",
            "it may be the name of one that is gone"
        );
        assert_eq!(id("nope").unwrap_err().to_string(), "service nope not found");
        assert_eq!(id("").unwrap_err().to_string(), "service  not found");
    }

    #[test]
    fn text_that_is_no_id_finds_nothing() {
        let world = world();
        for name in ["abc1 ", "ä", "abc1abc1abc1abc1abc1abc1abc1"] {
            assert!(matches!(service(&world, name), Err(Denied::NotFound { .. })), "{name}");
        }
    }

    #[test]
    fn host_names_may_be_ambiguous() {
        let world = world();
        assert_eq!(node(&world, "alpha").unwrap().id, "node1".into());
        assert_eq!(
            node(&world, "beta").unwrap_err().to_string(),
            "node beta is ambiguous (2 matches found): use the ID, node2 (ready) or node3 (ready)"
        );
        assert!(matches!(node(&world, "node"), Err(Denied::Ambiguous { matches: 3, .. })));
    }

    #[test]
    fn a_task_is_known_by_its_place() {
        let world = world();
        assert_eq!(task(&world, "db.1").unwrap().id, "task2".into());
        assert_eq!(task(&world, "task3").unwrap().id, "task3".into());
        assert!(matches!(task(&world, "db.7"), Err(Denied::NotFound { .. })));
        assert!(matches!(task(&world, "task"), Err(Denied::Ambiguous { .. })));
    }
}
