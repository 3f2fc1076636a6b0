//! Build source: nodes from whose build cache another node may take the results of steps.
//!
//! Reads:   nodes, with the labels that admins have set.
//! Writes:  nothing.
//! Never:   trusts `engine.labels`, which a node reports itself.
//! Start:   [`sources`].

use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState, Role};

use crate::store::View;

/// Label of a node whose steps other nodes use, if its value is `true`. No digest proves the result of a step, so such a node
/// can put anything into the images that the others build.
pub const LABEL: &str = "swarm.builder";

fn is_builder(node: &Node) -> bool {
    node.spec.annotations.labels.get(LABEL).is_some_and(|value| value == "true")
}

/// Returns the nodes whose steps `to` may use, always in the same order, so that a build stays with one of them. Only
/// managers and builders get any: a result may contain private files, or what a step has made of a secret.
pub fn sources(view: &View, to: &NodeId) -> Vec<NodeId> {
    let Some(to) = view.node(to).filter(|to| to.role == Role::Manager || is_builder(to)) else {
        return Vec::new();
    };
    let may_send = |node: &Node| {
        node.id != to.id
            && is_builder(node)
            && node.status.state == NodeState::Ready
            && node.description.platform == to.description.platform
    };
    view.nodes().filter(|node| may_send(node)).map(|node| node.id).collect()
}

#[cfg(test)]
mod tests {
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::store::{Draft, Store};

    #[test]
    fn steps_come_from_marked_nodes_and_go_to_them_and_to_managers() {
        let mut store = Store::default();
        let mut draft = Draft::new(store.view(), Timestamp(1));
        for (id, role, label, state, architecture) in [
            ("m1", Role::Manager, None, NodeState::Ready, "amd64"),
            ("w1", Role::Worker, Some("true"), NodeState::Ready, "amd64"),
            ("w2", Role::Worker, Some("true"), NodeState::Ready, "amd64"),
            ("w3", Role::Worker, Some("true"), NodeState::Down, "amd64"),
            ("w4", Role::Worker, Some("true"), NodeState::Ready, "arm64"),
            ("w5", Role::Worker, Some("false"), NodeState::Ready, "amd64"),
            ("w6", Role::Worker, None, NodeState::Ready, "amd64"),
        ] {
            let mut node = Node { id: id.into(), role, ..Node::default() };
            node.status.state = state;
            node.description.platform.architecture = architecture.into();
            node.description.engine_labels.insert(LABEL.into(), "true".into());
            node.spec.annotations.labels.extend(label.map(|value| (LABEL.to_owned(), value.to_owned())));
            draft.put_node(node);
        }
        store.apply(1, &draft.into_transaction()).expect("valid");
        let of = |node: &str| sources(&store.view(), &node.into());
        assert_eq!(of("m1"), ["w1".into(), "w2".into()]);
        assert_eq!(of("w1"), ["w2".into()]);
        for node in ["w4", "w5", "w6", "unknown"] {
            assert!(of(node).is_empty(), "{node}");
        }
    }
}
