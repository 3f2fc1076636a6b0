//! Objects stay the same when they are converted to messages and back; errors contain the name of the invalid field.

mod networks;
mod samples;

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use prost::Message;
use swarm_types::cluster::{Cluster, ClusterSpec};
use swarm_types::data::{DataKind, DataObject};
use swarm_types::defaults;
use swarm_types::network::Network;
use swarm_types::network::set::{NetworkDifference, NetworkProblem, NetworksMessage};
use swarm_types::node::{Node, NodeReason};
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::assignment::{AssignmentChange, AssignmentsKind, AssignmentsMessage};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskStatus};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use crate::v1;
use networks::{full_network, network_changes};
use samples::{full_data, full_node, full_service, full_task, full_volume};

#[test]
fn networks_come_back_the_same() {
    let network = full_network();
    assert_eq!(Network::try_from(v1::Network::from(&network)).unwrap(), network);
    for kind in [AssignmentsKind::Complete, AssignmentsKind::Incremental { applies_to: 3 }] {
        let message = NetworksMessage { kind, results_in: 4, changes: network_changes() };
        assert_eq!(NetworksMessage::try_from(v1::Networks::from(&message)).unwrap(), message);
    }
    let problem = NetworkProblem { subject: "port 80/tcp".into(), text: "taken".into(), target: None };
    assert_eq!(NetworkProblem::from(v1::NetworkProblem::from(&problem)), problem);
    let [place, what, how] = ["host", "route", "missing"].map(String::from);
    let difference = NetworkDifference { place, what, how };
    assert_eq!(NetworkDifference::from(v1::NetworkDifference::from(&difference)), difference);
}

#[test]
fn broken_networks_are_named() {
    let broken = |change: fn(&mut v1::Network)| {
        let mut wire = v1::Network::from(&full_network());
        change(&mut wire);
        Network::try_from(wire).unwrap_err().field
    };
    assert_eq!(broken(|n| n.spec.as_mut().unwrap().driver = 9), "spec.driver");
    assert_eq!(broken(|n| n.spec.as_mut().unwrap().subnets[0].subnet = "10.1".into()), "spec.subnets.subnet");
    assert_eq!(broken(|n| n.subnets[0].gateway = "x".into()), "subnets.gateway");
    assert_eq!(broken(|n| n.released = [("x".into(), 1)].into()), "released");
    let broken = |change: fn(&mut v1::Port)| {
        let mut wire = v1::Service::from(&full_service());
        change(&mut wire.spec.as_mut().unwrap().endpoint.as_mut().unwrap().ports[0]);
        Service::try_from(wire).unwrap_err().field
    };
    assert_eq!(broken(|p| p.published = 65_536), "spec.endpoint.ports.published");
    assert_eq!(broken(|p| p.protocol = 9), "spec.endpoint.ports.protocol");
    assert_eq!(broken(|p| p.host_ip = "x".into()), "spec.endpoint.ports.host_ip");
}

#[test]
fn a_status_without_a_reason_has_that_of_its_text() {
    let status =
        TaskStatus { state: TaskState::Running, err: "node is down".into(), ..TaskStatus::default() };
    let sent = v1::TaskStatus::from(&status);
    assert_eq!(
        TaskStatus::try_from(sent.clone()).unwrap().reason,
        TaskReason::Other,
        "the text does not count"
    );
    let released = v1::TaskStatus { reason: 0, ..sent };
    assert_eq!(TaskStatus::try_from(released).unwrap().reason, TaskReason::NodeDown);
    let newer = v1::TaskStatus { reason: 99, ..v1::TaskStatus::from(&status) };
    assert_eq!(TaskStatus::try_from(newer).unwrap().reason, TaskReason::Other);
    let mut node = v1::Node::from(&full_node());
    let status = node.status.as_mut().unwrap();
    (status.reason, status.message) = (0, "node said good-bye".into());
    assert_eq!(Node::try_from(node).unwrap().status.reason, NodeReason::Left);
}

#[test]
fn objects_come_back_the_same() {
    let task = full_task();
    assert_eq!(Task::try_from(v1::Task::from(&task)).unwrap(), task);
    let service = full_service();
    assert_eq!(Service::try_from(v1::Service::from(&service)).unwrap(), service);
    let node = full_node();
    assert_eq!(Node::try_from(v1::Node::from(&node)).unwrap(), node);
    let mut cluster = Cluster { id: "c".into(), spec: ClusterSpec::default(), ..Cluster::default() };
    cluster.root_ca.key_pem = "key".into();
    cluster.join_tokens.worker = "w".into();
    cluster.removed_nodes.insert("n".into(), Timestamp(5));
    cluster.revoked_admins.insert("alice".into(), Timestamp(6));
    cluster.admin_certificates.insert("5a".into(), samples::admin_certificate());
    cluster.web = samples::web_access();
    (cluster.key_epoch, cluster.key_epoch_at) = (3, Timestamp(9));
    cluster.acme = Some(samples::full_account());
    cluster.certificates.insert("a.example".into(), samples::full_order());
    cluster.backup_keys.0 = vec!["new".into(), "old".into()];
    (cluster.backup_key_shown, cluster.restored_at) = (true, Timestamp(12));
    (cluster.managers_admitted, cluster.old_certs_until) = (4, Timestamp(11));
    cluster.backup_target = swarm_types::volume::backup::BackupTarget {
        url: "/backups".into(),
        password: "p".into(),
        login: [("SSH_KEY".into(), "k".into())].into(),
        is_refused: true,
        default_since: swarm_types::time::Timestamp(5),
    };
    cluster.spec.address_pools = vec!["20.20.0.0/16".parse().unwrap(), "20.21.0.0/16".parse().unwrap()];
    (cluster.spec.subnet_size, cluster.spec.data_path_port) = (25, 7777);
    cluster.spec.key_rotation = Duration::from_secs(77);
    cluster.spec.node_down_grace = Duration::ZERO;
    cluster.middlewares.0.insert("traefik.http.middlewares.a.compress".into(), "true".into());
    cluster.spec.force_rotate = 3;
    cluster.spec.auto_rebalance = true;
    cluster.rebalancing = samples::full_rebalancing();
    cluster.directories = [("/srv".into(), samples::full_directory())].into();
    cluster.addresses.insert("2001:db8::50".parse().unwrap(), networks::full_address());
    cluster.spec.restart_max_delay = Duration::from_secs(78);
    cluster.spec.autolock = true;
    cluster.spec.user_namespaces = Some(true);
    let options = [("tag".into(), "x".into())].into();
    cluster.spec.log_driver = Some(swarm_types::container::LogDriver { name: "fluentd".into(), options });
    cluster.spec.user_namespaces_required = Some(true);
    cluster.unlock_key = swarm_types::cluster::UnlockKey { text: "SWMKEY-1-x".into(), version: 2 };
    cluster.spec.trusted_proxies = vec!["192.0.2.0/24,sends=proxy-protocol".parse().unwrap()];
    assert_eq!(Cluster::try_from(v1::Cluster::from(&cluster)).unwrap(), cluster);
    let public = v1::Cluster::public(&cluster);
    assert!(
        public.root_key_pem.is_empty() && public.worker_token.is_empty() && public.backup_keys.is_empty()
    );
    assert!(public.backup_target.is_none() && public.unlock_key.is_empty());
    let mut stored_before = v1::ClusterSpec::from(&cluster.spec);
    stored_before.node_down_grace_ms = None;
    assert_eq!(ClusterSpec::try_from(stored_before).unwrap().node_down_grace, defaults::NODE_DOWN_GRACE);
    let message = AssignmentsMessage {
        kind: AssignmentsKind::Incremental { applies_to: 3 },
        results_in: 4,
        changes: vec![AssignmentChange::Update(Arc::new(task)), AssignmentChange::Remove("x".into())],
        put_data: vec![Arc::new(full_data())],
        remove_data: vec!["e".into()],
    };
    assert_eq!(AssignmentsMessage::try_from(v1::Assignments::from(&message)).unwrap(), message);
}

#[test]
fn data_and_volumes_come_back_the_same() {
    let data = full_data();
    assert_eq!(DataObject::try_from(v1::DataObject::from(&data)).unwrap(), data);
    let volume = full_volume();
    assert_eq!(Volume::try_from(v1::Volume::from(&volume)).unwrap(), volume);
    for mode in [Mode::ReplicatedJob { completions: 9, concurrent: 2 }, Mode::GlobalJob] {
        let spec = ServiceSpec { mode, ..full_service().spec };
        assert_eq!(ServiceSpec::try_from(v1::ServiceSpec::from(&spec)).unwrap(), spec);
    }
}

#[test]
fn the_content_of_a_secret_is_not_shown() {
    let config = full_data();
    assert!(!v1::DataObject::public(&config).spec.unwrap().content.is_empty());
    let secret = DataObject { kind: DataKind::Secret, ..config };
    let shown = v1::DataObject::public(&secret).spec.unwrap();
    assert!(shown.content.is_empty() && shown.annotations.unwrap().name == "db");
}

#[test]
fn a_spec_can_be_left_out() {
    let task = full_task();
    let wire = v1::Task::without_spec(&task);
    assert!(wire.spec.is_none());
    assert_eq!(wire.with_spec(task.spec.clone()).unwrap(), task);
}

#[test]
fn secrets_do_not_leave() {
    let mut cluster = Cluster::default();
    cluster.root_ca.key_pem = "KEY".into();
    cluster.join_tokens.worker = "TOKEN".into();
    cluster.join_tokens.manager = "TOKEN".into();
    let (mut account, mut order) = (samples::full_account(), samples::full_order());
    (account.credentials, order.key) = ("KEY".into(), b"KEY".to_vec().into());
    cluster.acme = Some(account);
    cluster.certificates.insert("a.example".into(), order);
    let public = format!("{:?}", v1::Cluster::public(&cluster));
    assert!(!public.contains("KEY") && !public.contains("TOKEN"), "{public}");
}

#[test]
fn broken_fields_are_named() {
    let broken = |change: fn(&mut v1::Task)| {
        let mut wire = v1::Task::from(&full_task());
        change(&mut wire);
        Task::try_from(wire).unwrap_err().field
    };
    assert_eq!(broken(|t| t.id = "x".repeat(99)), "id");
    assert_eq!(broken(|t| t.spec = None), "spec");
    assert_eq!(broken(|t| t.desired_state = 7), "desired_state");
    assert_eq!(broken(|t| t.status.as_mut().unwrap().state = 7), "status.state");
    assert_eq!(
        broken(|t| t.spec.as_mut().unwrap().placement.as_mut().unwrap().constraints = vec!["x".into()]),
        "spec.placement.constraints"
    );
    assert_eq!(
        broken(|t| t.spec.as_mut().unwrap().container.as_mut().unwrap().mounts[0].kind = None),
        "spec.container.mounts.kind"
    );
}

proptest! {
    /// Random bytes are rejected or converted to an object, without a panic.
    #[test]
    fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        if let Ok(m) = v1::Task::decode(&bytes[..]) { drop(Task::try_from(m)); }
        if let Ok(m) = v1::Service::decode(&bytes[..]) { drop(Service::try_from(m)); }
        if let Ok(m) = v1::Assignments::decode(&bytes[..]) { drop(AssignmentsMessage::try_from(m)); }
        if let Ok(m) = v1::Network::decode(&bytes[..]) { drop(Network::try_from(m)); }
        if let Ok(m) = v1::Networks::decode(&bytes[..]) { drop(NetworksMessage::try_from(m)); }
    }

    /// A message with one changed bit is rejected or converted to an object, without a panic.
    #[test]
    fn a_flipped_byte_never_panics(at in 0usize..2000, bit in 0u8..8) {
        let mut bytes = v1::Service::from(&full_service()).encode_to_vec();
        let at = at % bytes.len();
        bytes[at] ^= 1 << bit;
        if let Ok(m) = v1::Service::decode(&bytes[..]) { drop(Service::try_from(m)); }
    }
}

#[test]
fn alerts_are_stored_with_their_receivers_and_shown_without() {
    let cluster = Cluster { id: "c".into(), alerts: samples::full_alerts(), ..Cluster::default() };
    assert_eq!(Cluster::try_from(v1::Cluster::from(&cluster)).unwrap(), cluster);
    assert_eq!(v1::Cluster::public(&cluster).alerts, None, "addresses of receivers are secret");
}

#[test]
fn a_cluster_of_a_release_keeps_its_ports_open() {
    let new = v1::ClusterSpec::from(&ClusterSpec::default());
    assert_eq!((new.published_ports.as_str(), new.published_ports_chosen), ("strict", Some(false)));
    let with =
        |text: &str| ClusterSpec::try_from(v1::ClusterSpec { published_ports: text.into(), ..new.clone() });
    assert_eq!(with("").unwrap().published_ports.as_str(), "open");
    assert_eq!(with("strict").unwrap().published_ports.as_str(), "strict");
    assert_eq!(with("closed").unwrap_err().field, "published_ports");
}

#[test]
fn stored_domains_with_their_rules_in_other_fields_keep_them() {
    use swarm_types::domain::Domain;

    let closed = ",user=closed:{SHA}upgrade-this-node";
    let stored =
        v1::Domain { rules: closed.into(), all_rules: ",from=10.0.0.0/8".into(), ..Default::default() };
    let read = Domain::try_from(stored).unwrap();
    assert_eq!(read.rules.to_string(), ",from=10.0.0.0/8");
    assert_eq!(v1::Domain::from(&read).rules, ",from=10.0.0.0/8");
}
