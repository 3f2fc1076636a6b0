//! Image source: nodes from which another node may fetch an image.
//!
//! Reads:   nodes, the tasks on them, and volumes that are being moved or have a standby copy.
//! Writes:  nothing.
//! Never:   checks which node has an image: the requested node reports that itself.
//! Start:   [`may_have`], [`likely_sources`].

use std::net::SocketAddr;
use std::sync::Arc;

use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState, Role};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::volume::Volume;

use crate::store::View;
use crate::volume::control::users;

/// Most nodes that are returned.
const SOURCES_MAX: usize = 8;

/// True if the node has a task with this image, or gets the volume of one or its standby copy. Other images may be private.
pub fn may_have(view: &View, node: &NodeId, image: &str) -> bool {
    let has_it = |task: &Arc<Task>| task.is_wanted() && task.spec.container.image == image;
    let comes = |volume: &&Arc<Volume>| {
        volume.moving.is_some_and(|moving| moving.to == *node)
            || volume.standby.as_ref().is_some_and(|standby| standby.node == *node)
    };
    view.tasks_on_node(node).any(has_it)
        || view
            .volumes()
            .filter(comes)
            .any(|volume| users(view, &volume.spec.annotations.name).iter().any(has_it))
}

/// Returns the nodes that may send the image to `to`. A digest verifies the image from any node; without one only managers
/// are trusted to resolve the name.
pub fn all_sources<'a>(view: &'a View, to: &NodeId, image: &str) -> Vec<&'a Node> {
    let Some(to) = view.node(to) else { return Vec::new() };
    let has_digest = image.contains('@');
    let may_send = |node: &&Node| {
        node.id != to.id
            && node.status.state == NodeState::Ready
            && node.description.platform == to.description.platform
            && (has_digest || node.role == Role::Manager)
            && !crate::image::outdated_tag::is_outdated(node, image)
    };
    view.nodes().map(|node| &**node).filter(may_send).collect()
}

/// Returns a few of [`all_sources`]: first those that have run the image, then managers, then workers.
pub fn sources(view: &View, to: &NodeId, image: &str) -> Vec<NodeId> {
    let mut all = all_sources(view, to, image);
    all.sort_by_cached_key(|node| (!has_run(view, node, image), node.role != Role::Manager, node.id));
    all.into_iter().take(SOURCES_MAX).map(|node| node.id).collect()
}

/// Returns the [`sources`] that are worth a call before the registry is tried: those that have run the image, and managers,
/// which build.
pub fn likely_sources(view: &View, to: &NodeId, image: &str) -> Vec<NodeId> {
    let is_likely = |id: &NodeId| {
        view.node(id).is_some_and(|node| node.role == Role::Manager || has_run(view, node, image))
    };
    sources(view, to, image).into_iter().filter(is_likely).collect()
}

fn has_run(view: &View, node: &Node, image: &str) -> bool {
    let ran = |state: TaskState| state >= TaskState::Running && state != TaskState::Rejected;
    view.tasks_on_node(&node.id).any(|task| ran(task.status.state) && task.spec.container.image == image)
}

/// True if a task with this image is about to start on another node than `but`.
pub fn starts_elsewhere(view: &View, but: &NodeId, image: &str) -> bool {
    let starts = |task: &Arc<Task>| {
        task.is_wanted() && task.status.state < TaskState::Running && task.spec.container.image == image
    };
    all_sources(view, but, image).iter().any(|node| view.tasks_on_node(&node.id).any(starts))
}

/// Returns the address at which other nodes connect to `node`, which has `reported` one. A node cannot direct them to
/// another host: an address that is not its own is replaced by the one that it connects from.
pub fn address(node: &Node, reported: &str) -> Option<SocketAddr> {
    let addr: SocketAddr = reported.parse().ok()?;
    if node.has_addr(addr.ip()) || node.manager.as_ref().is_some_and(|manager| manager.addr == reported) {
        return Some(addr);
    }
    Some(SocketAddr::new(node.status.addr.parse().ok()?, addr.port()))
}

#[cfg(test)]
mod tests {
    use swarm_types::task::TaskSpec;
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::store::{Draft, Store};

    const PINNED: &str = "web:1@sha256:aa";

    fn view() -> View {
        let mut store = Store::default();
        let mut draft = Draft::new(store.view(), Timestamp(1));
        for (id, role, state, architecture) in [
            ("m1", Role::Manager, NodeState::Ready, "amd64"),
            ("w1", Role::Worker, NodeState::Ready, "amd64"),
            ("w2", Role::Worker, NodeState::Ready, "amd64"),
            ("w3", Role::Worker, NodeState::Down, "amd64"),
            ("w4", Role::Worker, NodeState::Ready, "arm64"),
        ] {
            let mut node = Node { id: id.into(), role, ..Node::default() };
            node.status.state = state;
            node.description.platform.architecture = architecture.into();
            draft.put_node(node);
        }
        for (id, node, image, state) in [
            ("t1", "w2", PINNED, TaskState::Shutdown),
            ("t2", "w1", PINNED, TaskState::Preparing),
            ("t3", "w1", "own:1", TaskState::Preparing),
        ] {
            let mut spec = TaskSpec::default();
            spec.container.image = image.into();
            let mut task = Task { id: id.into(), node: node.into(), spec: Arc::new(spec), ..Task::default() };
            task.status.state = state;
            task.desired_state = TaskState::Running;
            draft.put_task(task);
        }
        store.apply(1, &draft.into_transaction()).expect("valid");
        store.view()
    }

    #[test]
    fn nodes_that_ran_it_come_first_and_for_a_mere_tag_only_managers() {
        let view = view();
        let sources_of = |image| sources(&view, &"w1".into(), image);
        assert_eq!(sources_of(PINNED), ["w2".into(), "m1".into()]);
        assert_eq!(sources_of("own:1"), ["m1".into()]);
        assert_eq!(sources(&view, &"w4".into(), PINNED), []);
    }

    #[test]
    fn workers_that_never_ran_it_are_not_called_before_the_registry() {
        let view = view();
        assert_eq!(sources(&view, &"w2".into(), PINNED), ["m1".into(), "w1".into()]);
        assert_eq!(likely_sources(&view, &"w2".into(), PINNED), ["m1".into()]);
        assert!(starts_elsewhere(&view, &"m1".into(), PINNED));
        assert!(!starts_elsewhere(&view, &"w1".into(), PINNED), "the task on w2 has ended");
    }

    #[test]
    fn a_node_names_only_its_own_address() {
        let mut node = Node::default();
        node.status.addr = "192.0.2.7".into();
        let of = |reported: &str| address(&node, reported).map(|addr| addr.to_string());
        assert_eq!(of("192.0.2.7:2378").as_deref(), Some("192.0.2.7:2378"));
        assert_eq!(of("198.51.100.1:2378").as_deref(), Some("192.0.2.7:2378"));
        assert_eq!(of("w1.example:2378"), None);
    }

    #[test]
    fn a_node_gets_the_images_of_its_own_tasks() {
        let view = view();
        assert!(may_have(&view, &"w1".into(), "own:1"));
        assert!(!may_have(&view, &"w2".into(), "own:1"));
    }
}
