//! The cluster version rises with the last node, and no order of events blocks an upgrade or admits an older node.

use swarm_types::cluster::version::Version;
use swarm_types::node::{Node, NodeSpec, NodeState, Role};

use super::tests::Cluster;
use super::{Effect, Input, SessionInput};
use crate::backup::restore::{Restoring, restore};
use crate::control;
use crate::node::dispatcher::CloseReason;
use crate::node::version;
use crate::store::Draft;

const OLD: Version = Version::PREVIOUS;
const NEW: Version = Version::CURRENT;

/// Returns a cluster whose leader is upgraded, unlike `a` and `b`. `stored` is the version in its state.
fn upgrading(stored: Version) -> Cluster {
    let mut cluster = Cluster::new(&["a", "b"]);
    cluster.command(|draft, _| {
        for name in ["a", "b"] {
            let mut node = Node::clone(draft.node(&name.into()).unwrap());
            node.description.version = OLD;
            draft.put_node(node);
        }
        let lowered = swarm_types::cluster::Cluster { version: stored, ..control::cluster::get(draft)? };
        Ok(draft.put_cluster(lowered))
    });
    for name in ["a", "b"] {
        cluster.register_as(name, OLD);
    }
    cluster
}

fn version(cluster: &Cluster) -> Version {
    version::of(&cluster.store.view())
}

fn closed(cluster: &Cluster, node: &str) -> Option<CloseReason> {
    cluster.agents[&node.into()].closed
}

#[test]
fn the_version_rises_with_the_last_node_whatever_was_stored() {
    for stored in [Version(0), Version(3), OLD] {
        let mut cluster = upgrading(stored);
        cluster.register("a");
        cluster.pass_time(30, &["a", "b"]);
        assert_eq!((version(&cluster), closed(&cluster, "b")), (OLD, None));
        let refusal = version::require(&cluster.store.view(), "x").unwrap_err().to_string();
        assert_eq!(refusal, format!("x needs swarmd {NEW} on all nodes: upgrade or remove b"));
        cluster.register("b");
        assert_eq!(version(&cluster), NEW);
    }
}

#[test]
fn a_node_from_before_the_previous_release_is_refused_at_once() {
    let mut cluster = upgrading(Version(3));
    cluster.register_as("a", Version(OLD.0 - 1));
    assert_eq!(closed(&cluster, "a"), Some(CloseReason::TooOld));
}

#[test]
fn a_worker_that_is_down_blocks_nothing_and_returns_upgraded() {
    let mut cluster = upgrading(OLD);
    cluster.register("a");
    cluster.pass_time(120, &["a"]);
    assert_eq!((cluster.node_state("b"), version(&cluster)), (NodeState::Down, NEW));
    cluster.register_as("b", OLD);
    assert_eq!(
        (cluster.node_state("b"), closed(&cluster, "b")),
        (NodeState::Down, Some(CloseReason::TooOld))
    );
    cluster.register("b");
    assert_eq!(cluster.node_state("b"), NodeState::Ready);
}

#[test]
fn a_manager_that_is_down_holds_the_version_until_its_demotion() {
    let mut cluster = upgrading(OLD);
    let set_role = |cluster: &mut Cluster, role| {
        cluster.command(|draft, _| {
            let mut node = Node::clone(draft.node(&"b".into()).unwrap());
            (node.role, node.spec.role) = (role, role);
            Ok(draft.put_node(node))
        })
    };
    set_role(&mut cluster, Role::Manager);
    cluster.register("a");
    cluster.pass_time(120, &["a"]);
    assert_eq!((cluster.node_state("b"), version(&cluster)), (NodeState::Down, OLD));
    set_role(&mut cluster, Role::Worker);
    assert_eq!(version(&cluster), NEW);
}

#[test]
fn an_older_worker_is_not_promoted() {
    let cluster = upgrading(OLD);
    let mut draft = Draft::new(cluster.store.view(), cluster.now);
    let stored = draft.node(&"a".into()).unwrap().meta.version;
    let spec = NodeSpec { role: Role::Manager, ..NodeSpec::default() };
    let refusal = control::node::update(&mut draft, &"a".into(), stored, spec, &[]).unwrap_err();
    assert_eq!(
        refusal.to_string(),
        format!("node a runs swarmd {OLD}, but a new manager needs {NEW}: upgrade it first")
    );
}

#[test]
fn a_session_that_begins_during_the_rise_is_closed_by_it() {
    let mut cluster = upgrading(OLD);
    cluster.pass_time(120, &["a"]);
    let registration = |name: &str, version| {
        let description =
            swarm_types::node::NodeDescription { version, ..swarm_types::testing::node(name).description };
        let input = SessionInput::Registered {
            session: name.into(),
            description: Box::new(description),
            addr: String::new(),
        };
        Input::Session(name.into(), input)
    };
    let view = cluster.store.view();
    let effects = cluster.leader.handle(&view, registration("a", NEW), cluster.now);
    let rise = effects.into_iter().find_map(|effect| match effect {
        Effect::Propose(proposal) => Some(proposal.transaction),
        _ => None,
    });
    let is_close = |effect: &Effect| matches!(effect, Effect::Close(_, _, CloseReason::TooOld));
    assert!(!cluster.leader.handle(&view, registration("b", OLD), cluster.now).iter().any(is_close));
    let events = cluster.store.apply(cluster.version + 1, &rise.unwrap()).unwrap();
    let effects =
        cluster.leader.handle(&cluster.store.view(), Input::Committed { events, own: true }, cluster.now);
    assert_eq!(version(&cluster), NEW);
    assert!(effects.iter().any(is_close), "{effects:?}");
}

#[test]
fn a_restored_cluster_waits_for_its_nodes_even_if_the_backup_shows_them_upgraded() {
    let mut cluster = upgrading(OLD);
    cluster.register("a");
    cluster.deposed = true;
    cluster.command(|draft, _| {
        draft.delete_node(&"b".into());
        let description = swarm_types::testing::node("new").description;
        restore(draft, Restoring { node: "new".into(), description, ..Restoring::default() })
    });
    cluster.agents.clear();
    cluster.elect();
    ["new", "m"].iter().for_each(|name| _ = cluster.register(name));
    assert_eq!((cluster.node_state("a"), version(&cluster)), (NodeState::Unknown, OLD));
    cluster.register_as("a", OLD);
    assert_eq!((cluster.node_state("a"), version(&cluster)), (NodeState::Ready, OLD));
}
