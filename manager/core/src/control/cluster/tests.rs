use super::*;
use crate::control::DeniedKind;
use crate::store::View;
use swarm_types::cluster::adoption;
use swarm_types::network::published_ports::PublishedPorts;
use swarm_types::time::Timestamp;

fn founded() -> Draft {
    let mut draft = Draft::new(View::default(), Timestamp(1000));
    let founding = Founding {
        cluster: "c".into(),
        node: "m1".into(),
        join_tokens: JoinTokens { worker: "w".into(), manager: "m".into() },
        availability: Availability::Drain,
        membership: ManagerMembership { raft_id: 1, addr: "h:2377".into() },
        ..Founding::default()
    };
    found(&mut draft, founding).unwrap();
    draft
}

#[test]
fn a_cluster_is_founded_once() {
    let mut draft = founded();
    let node = draft.node(&"m1".into()).unwrap();
    assert_eq!((node.role, node.spec.role), (Role::Manager, Role::Manager));
    assert_eq!(node.spec.availability, Availability::Drain);
    assert_eq!(node.manager.as_ref().unwrap().raft_id, 1);
    let again = found(&mut draft, Founding::default()).unwrap_err();
    assert_eq!(again.to_string(), "cluster default already exists");
}

#[test]
fn a_join_may_be_repeated_but_not_in_another_role() {
    let mut draft = founded();
    let joining = Joining { node: "n".into(), role: Role::Worker, ..Joining::default() };
    join(&mut draft, &joining).unwrap();
    let writes = draft.len();
    join(&mut draft, &joining).unwrap();
    assert_eq!(draft.len(), writes);
    let other = Joining { role: Role::Manager, ..joining };
    assert_eq!(join(&mut draft, &other).unwrap_err().kind(), DeniedKind::AlreadyExists);
}

#[test]
fn a_removed_node_does_not_come_back() {
    let mut draft = founded();
    let joining = Joining { node: "n".into(), ..Joining::default() };
    join(&mut draft, &joining).unwrap();
    crate::control::node::remove(&mut draft, &"n".into(), false).unwrap();
    assert_eq!(join(&mut draft, &joining).unwrap_err().to_string(), "node n was removed from the cluster");
}

#[test]
fn settings_change_and_tokens_stay() {
    let mut draft = founded();
    let cluster = draft.cluster().unwrap().clone();
    let spec = ClusterSpec { task_history_limit: 1, ..cluster.spec.clone() };
    update(&mut draft, cluster.meta.version, spec).unwrap();
    let now = draft.cluster().unwrap().clone();
    assert_eq!((now.spec.task_history_limit, &now.join_tokens), (1, &cluster.join_tokens));
    assert_eq!(update(&mut draft, 99, now.spec.clone()), Err(Denied::OutOfSequence));
    let short = ClusterSpec { cert_expiry: std::time::Duration::from_secs(60), ..now.spec.clone() };
    assert_eq!(update(&mut draft, now.meta.version, short).unwrap_err().kind(), DeniedKind::InvalidArgument);
}

#[test]
fn the_mode_of_ports_is_a_default_until_a_user_sets_one() {
    let mut draft = founded();
    let mut set = |published_ports, published_ports_origin| {
        let cluster = draft.cluster().unwrap().clone();
        let spec = ClusterSpec { published_ports, published_ports_origin, ..cluster.spec.clone() };
        update(&mut draft, cluster.meta.version, spec).unwrap();
        draft.cluster().unwrap().spec.published_ports_origin
    };
    assert_eq!(set(PublishedPorts::Strict, None), Some(ModeOrigin::Default));
    assert_eq!(set(PublishedPorts::Open, Some(ModeOrigin::Default)), Some(ModeOrigin::User));
    assert_eq!(set(PublishedPorts::Open, None), Some(ModeOrigin::User));
}

#[test]
fn adopted_ports_outlast_other_updates() {
    let mut draft = founded();
    let set = |draft: &mut Draft, adoption| {
        let cluster = draft.cluster().unwrap().clone();
        update(draft, cluster.meta.version, ClusterSpec { adoption, ..cluster.spec.clone() })?;
        Ok::<_, Denied>(draft.cluster().unwrap().spec.adoption.clone())
    };
    let with =
        |port: &str| Some(adoption::Adoption { ports: [port.parse().unwrap()].into(), ..Default::default() });
    assert_eq!(set(&mut draft, with("8081")), Ok(with("8081")));
    assert_eq!(set(&mut draft, None), Ok(with("8081")), "a client need not send the field");
    assert_eq!(set(&mut draft, Some(adoption::Adoption::default())), Ok(None));
}

#[test]
fn one_token_is_rotated() {
    let mut draft = founded();
    rotate_tokens(&mut draft, Some("w2".into()), None).unwrap();
    let tokens = draft.cluster().unwrap().join_tokens.clone();
    assert_eq!((tokens.worker.as_str(), tokens.manager.as_str()), ("w2", "m"));
}

#[test]
fn revoked_admins_are_remembered() {
    let mut draft = founded();
    revoke_admin(&mut draft, "alice".into()).unwrap();
    let now = draft.now();
    assert_eq!(draft.cluster().unwrap().revoked_admins, [("alice".into(), now)].into());
}

#[test]
fn the_authority_changes_when_all_nodes_trust_the_next_one() {
    let mut draft = founded();
    for id in ["m1", "w1", "w2"] {
        let mut node = draft.node(&id.into()).map(|node| Node::clone(node)).unwrap_or_default();
        node.id = id.into();
        draft.put_node(node);
    }
    let root = |name: &str| RootCa { cert_pem: name.into(), key_pem: String::new() };
    let next = |name: &str| NextRoot { ca: root(name), ..NextRoot::default() };
    rotate_root(&mut draft, next("b")).unwrap();
    rotate_root(&mut draft, next("c")).unwrap();
    assert_eq!(
        draft.cluster().unwrap().next_root,
        Some(next("b")),
        "the second command goes on with the first"
    );
    for (node, cert) in [("m1", "b"), ("m1", "b"), ("w1", "b"), ("w2", "a")] {
        trust_root(&mut draft, node.into(), cert).unwrap();
        assert_eq!(draft.cluster().unwrap().root_ca, RootCa::default(), "{node} {cert}");
    }
    // The last node that is waited for may also go.
    crate::control::node::remove(&mut draft, &"w2".into(), true).unwrap();
    let cluster = draft.cluster().unwrap();
    assert_eq!((&cluster.root_ca, cluster.trusted_roots().as_str()), (&root("b"), "b"));
    assert!(cluster.next_root.is_none());
}

#[test]
fn a_change_without_the_volume_pool_keeps_it() {
    let mut draft = founded();
    for (given, expected) in
        [(None, None), (Some(true), Some(true)), (None, Some(true)), (Some(false), Some(false))]
    {
        let version = draft.cluster().unwrap().meta.version;
        update(&mut draft, version, ClusterSpec { volume_pool: given, ..ClusterSpec::default() }).unwrap();
        assert_eq!(draft.cluster().unwrap().spec.volume_pool, expected);
    }
}
