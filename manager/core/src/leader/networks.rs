//! Tests of network configuration on nodes, and of tasks that are withdrawn from it before they stop.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::id::{NetworkId, ServiceId};
use swarm_types::network::endpoint::EndpointMode;
use swarm_types::network::set::NetworkSet;
use swarm_types::network::{Attachment, AttachmentSpec, Network};
use swarm_types::standalone::{StandalonePlace, StandalonePlaces, StandaloneRequest};
use swarm_types::task::Task;
use swarm_types::task::listening::Listening;
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::time::Timestamp;

use super::tests::Cluster;
use crate::control;
use crate::node::dispatcher::Networks;

const NET: &str = "back";

/// A service of two running tasks on `back`, one on each node; all nodes know it.
fn served() -> (Cluster, ServiceId) {
    served_as(EndpointMode::Vip)
}

fn served_as(mode: EndpointMode) -> (Cluster, ServiceId) {
    let mut cluster = Cluster::new(&["n1", "n2"]);
    let id = NetworkId::new(NET);
    let spec = testing::service("web").replicas(2).with(|service, task| {
        service.endpoint.mode = mode;
        // Nodes know more about a service that is on the network than the addresses of its tasks.
        let on = AttachmentSpec { network: id, ..AttachmentSpec::default() };
        task.networks.extend((mode == EndpointMode::Dnsrr).then_some(on));
    });
    cluster.command(|draft, _| {
        draft.put_network(Network { id, ..Network::default() });
        Ok(())
    });
    let web = cluster.create(spec.build());
    attach(&mut cluster, web);
    (cluster, web)
}

/// Gives each task of a service an address on `back`.
fn attach(cluster: &mut Cluster, service: ServiceId) {
    let id = NetworkId::new(NET);
    cluster.command(|draft, _| {
        let tasks: Vec<_> = draft.tasks_of_service(&service).cloned().collect();
        for (n, task) in tasks.into_iter().enumerate() {
            let mut task = Arc::unwrap_or_clone(task);
            let addrs = vec![std::net::Ipv4Addr::new(10, 0, 0, u8::try_from(n).unwrap() + 2).into()];
            task.attachments = vec![Attachment { network: id, addrs, aliases: Vec::new() }];
            draft.put_task(task);
        }
        Ok(())
    });
}

/// Returns the addresses to which a node sends new connections.
fn sends_to(cluster: &Cluster, node: &str) -> Vec<String> {
    let set = &cluster.agents[&node.into()].networks;
    let endpoints = set.networks.values().flat_map(|entry| entry.endpoints.values());
    endpoints.filter(|e| e.serving).map(|e| e.addrs[0].to_string()).collect()
}

/// Returns the number of tasks that the agents have been requested to stop.
fn stopping(cluster: &Cluster) -> usize {
    let tasks = cluster.agents.values().flat_map(|agent| agent.tasks.values());
    tasks.filter(|task| !task.is_wanted()).count()
}

fn scale_down(cluster: &mut Cluster, service: ServiceId) {
    cluster.command(|draft, _| {
        let stored = draft.service(&service).unwrap().clone();
        let mut spec = stored.spec.clone();
        spec.mode = swarm_types::service::Mode::Replicated { replicas: 1 };
        control::service::update(draft, &service, stored.meta.version, spec)
    });
}

fn agree(cluster: &mut Cluster, node: &str) {
    let input = cluster.agrees(node.into());
    cluster.input(input);
}

#[test]
fn nodes_of_a_network_know_its_tasks_and_each_other() {
    let (cluster, _) = served();
    for (node, other) in [("n1", "n2"), ("n2", "n1")] {
        assert_eq!(sends_to(&cluster, node).len(), 2);
        let set = &cluster.agents[&node.into()].networks;
        assert_eq!(set.own.as_ref().unwrap().node, node.into());
        // The allocator assigns the numbers of the peers.
        assert!(set.peers.keys().all(|peer| *peer == other.into()));
    }
    let manager = &cluster.agents[&"m".into()].networks;
    assert!(manager.networks.is_empty(), "it takes part in none");
}

#[test]
fn differences_make_the_same_set_as_a_complete_one() {
    let (mut cluster, web) = served();
    scale_down(&mut cluster, web);
    cluster.pass_time(3, &["n1", "n2"]);
    for node in ["n1", "n2", "m"] {
        let view = cluster.store.view();
        let session = cluster.agents[&node.into()].session;
        let mut complete = NetworkSet::default();
        complete.take(&Networks::new(&view, Timestamp(0)).register(&view, node.into(), session).message);
        let received = &cluster.agents[&node.into()].networks;
        complete.version = received.version;
        assert_eq!(complete, *received, "{node}");
    }
}

#[test]
fn a_task_is_stopped_when_every_node_has_taken_it_out() {
    let (mut cluster, web) = served();
    (cluster.kernels, cluster.obedient) = (false, false);
    scale_down(&mut cluster, web);
    assert_eq!(sends_to(&cluster, "n1").len(), 1, "told at once");
    assert_eq!(sends_to(&cluster, "n2").len(), 1, "told at once");
    assert_eq!(stopping(&cluster), 0);
    agree(&mut cluster, "n1");
    assert_eq!(stopping(&cluster), 0, "n2 may still send to it");
    agree(&mut cluster, "n2");
    assert_eq!(stopping(&cluster), 0, "what was sent to it before is under way");
    cluster.pass_time(1, &["n1", "n2"]);
    assert_eq!(stopping(&cluster), 1);
}

#[test]
fn the_node_of_an_unhealthy_task_learns_when_every_node_has_taken_it_out() {
    let (mut cluster, web) = served();
    (cluster.kernels, cluster.obedient) = (false, false);
    cluster.command(|draft, ctx| {
        let mut task = Arc::unwrap_or_clone(draft.tasks_of_service(&web).next().unwrap().clone());
        let health = HealthStatus { state: HealthState::Unhealthy, ..HealthStatus::default() };
        task.status.container.get_or_insert_default().health = Some(health);
        task.status.unhealthy_since = ctx.now;
        draft.put_task(task);
        Ok(())
    });
    let confirmed = |cluster: &Cluster| {
        let tasks = cluster.agents.values().flat_map(|agent| agent.tasks.values());
        tasks.filter(|task| !task.status.unhealthy_since.is_zero()).count()
    };
    assert_eq!([sends_to(&cluster, "n1").len(), sends_to(&cluster, "n2").len()], [1, 1]);
    agree(&mut cluster, "n1");
    cluster.pass_time(1, &["n1", "n2"]);
    assert_eq!(confirmed(&cluster), 0, "n2 may still send to it");
    agree(&mut cluster, "n2");
    cluster.pass_time(1, &["n1", "n2"]);
    assert_eq!(confirmed(&cluster), 1);
}

#[test]
fn a_task_that_does_not_listen_gets_no_connections_while_another_does() {
    let (mut cluster, web) = served();
    let mut report = |slot: u64, change: &dyn Fn(&mut Task)| {
        cluster.command(|draft, _| {
            let mut task = Task::clone(draft.tasks_of_service(&web).find(|task| task.slot == slot).unwrap());
            change(&mut task);
            draft.put_task(task);
            Ok(())
        });
        cluster.pass_time(1, &["n1", "n2"]);
        sends_to(&cluster, "n1").into_iter().collect::<BTreeSet<_>>()
    };
    let listens = |is_open| {
        let listening = Some(Box::new(Listening { is_open, ..Listening::default() }));
        move |task: &mut Task| task.status.container.get_or_insert_default().listening.clone_from(&listening)
    };
    assert_eq!(report(1, &listens(false)).len(), 2, "nothing is known of the other");
    assert_eq!(report(2, &listens(false)).len(), 2, "none listens");
    assert_eq!(report(2, &listens(true)), ["10.0.0.3".to_owned()].into());
    assert_eq!(report(2, &|task| task.status.state = TaskState::Failed), ["10.0.0.2".to_owned()].into());
}

#[test]
fn a_node_that_sends_nothing_to_the_task_is_not_waited_for() {
    let (mut cluster, web) = served();
    let port = swarm_types::network::endpoint::Port { target: 80, published: 80, ..Default::default() };
    cluster
        .create(testing::service("site").replicas(0).with(|spec, _| spec.endpoint.ports.push(port)).build());
    // The tasks use the ingress network only for outbound access.
    cluster.command(|draft, _| {
        let network = draft.ingress_network().unwrap().id;
        for (n, task) in (200..).zip(draft.tasks_of_service(&web).cloned().collect::<Vec<_>>()) {
            let mut task = Arc::unwrap_or_clone(task);
            let addrs = vec![std::net::Ipv4Addr::new(10, 255, 0, n).into()];
            task.attachments.push(Attachment { network, addrs, aliases: Vec::new() });
            draft.put_task(task);
        }
        Ok(())
    });
    assert_eq!(cluster.agents[&"m".into()].networks.networks.len(), 1, "only the ingress network");
    (cluster.kernels, cluster.obedient) = (false, false);
    scale_down(&mut cluster, web);
    agree(&mut cluster, "n1");
    agree(&mut cluster, "n2");
    cluster.pass_time(1, &["n1", "n2", "m"]);
    assert_eq!(stopping(&cluster), 1);
}

#[test]
fn who_is_found_by_name_goes_on_for_as_long_as_an_answer_is_kept() {
    let (mut cluster, web) = served_as(EndpointMode::Dnsrr);
    (cluster.kernels, cluster.obedient) = (false, false);
    scale_down(&mut cluster, web);
    agree(&mut cluster, "n1");
    agree(&mut cluster, "n2");
    cluster.pass_time(1, &["n1", "n2"]);
    assert_eq!(stopping(&cluster), 0, "who asked for its name before may still call it");
    cluster.pass_time(1, &["n1", "n2"]);
    assert_eq!(stopping(&cluster), 1);
}

#[test]
fn a_node_that_confirms_nothing_is_waited_for_five_seconds() {
    let (mut cluster, web) = served();
    (cluster.kernels, cluster.obedient) = (false, false);
    scale_down(&mut cluster, web);
    cluster.pass_time(5, &["n1", "n2"]);
    assert_eq!(stopping(&cluster), 0);
    cluster.pass_time(1, &["n1", "n2"]);
    assert_eq!(stopping(&cluster), 1);
}

#[test]
fn a_node_whose_session_breaks_is_waited_for_two_seconds() {
    let (mut cluster, web) = served();
    (cluster.kernels, cluster.obedient) = (false, false);
    let view = cluster.store.view();
    let slot = |n| view.tasks_of_service(&web).find(|t| t.slot == n).unwrap().node;
    scale_down(&mut cluster, web);
    // Slot 2 is removed; the session of the other node ends.
    let (stays, goes) = (slot(1), slot(2));
    agree(&mut cluster, goes.as_str());
    assert_eq!(stopping(&cluster), 0);
    let session = cluster.agents[&stays].session;
    let ended = super::SessionInput::Ended { session, goodbye: false };
    cluster.input(super::Input::Session(stays, ended));
    cluster.pass_time(1, &[goes.as_str()]);
    assert_eq!(stopping(&cluster), 0, "its rules still lead to the task");
    cluster.pass_time(2, &[goes.as_str()]);
    assert_eq!(stopping(&cluster), 1);
}

#[test]
fn another_leader_waits_anew() {
    let (mut cluster, web) = served();
    (cluster.kernels, cluster.obedient) = (false, false);
    scale_down(&mut cluster, web);
    cluster.elect();
    assert_eq!(stopping(&cluster), 0, "complete sets keep it back too");
    for node in ["n1", "n2", "m"] {
        agree(&mut cluster, node);
    }
    cluster.pass_time(1, &["n1", "n2", "m"]);
    assert_eq!(stopping(&cluster), 1);
}

/// Creates a service with one task on n1 that mounts a volume.
fn create_with_volume(cluster: &mut Cluster, name: &str, source: &str, read_only: bool) -> ServiceId {
    let kind = MountKind::Volume(VolumeMount::default());
    let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only };
    let spec = testing::service(name).constraint("node.hostname==n1");
    cluster.create(spec.with(|_, task| task.container.mounts = vec![mount]).build())
}

#[test]
fn a_task_starts_only_when_its_node_knows_that_the_earlier_writer_must_stop() {
    for (source, read_only, is_elected, expected) in [
        ("data", false, false, TaskState::Ready),
        ("data", false, true, TaskState::Ready),
        ("{{.Service.Name}}", false, false, TaskState::Ready),
        ("data", true, false, TaskState::Running),
        ("other", false, false, TaskState::Running),
    ] {
        let case = format!("{source}, read-only: {read_only}, new leader: {is_elected}");
        let mut cluster = Cluster::new(&["n1", "n2"]);
        cluster.command(|draft, _| {
            draft.put_network(Network { id: NetworkId::new(NET), ..Network::default() });
            Ok(())
        });
        let old = create_with_volume(&mut cluster, "data", "data", false);
        attach(&mut cluster, old);
        (cluster.kernels, cluster.obedient) = (false, false);
        cluster.command(|draft, _| control::service::remove(draft, &old));
        let new = create_with_volume(&mut cluster, "data", source, read_only);
        if is_elected {
            cluster.elect();
        }
        let desired = |cluster: &Cluster| {
            let mut tasks = cluster.agents[&"n1".into()].tasks.values();
            tasks.find(|task| task.service == new).unwrap().desired_state
        };
        assert_eq!((stopping(&cluster), desired(&cluster)), (0, expected), "{case}");
        cluster.pass_time(7, &["n1", "n2", "m"]);
        assert_eq!((stopping(&cluster), desired(&cluster)), (1, TaskState::Running), "{case}");
    }
}

#[test]
fn a_task_that_ends_by_itself_is_not_waited_for() {
    let (mut cluster, web) = served();
    (cluster.kernels, cluster.obedient) = (false, false);
    scale_down(&mut cluster, web);
    let view = cluster.store.view();
    let task = view.tasks_of_service(&web).find(|task| !task.is_wanted()).unwrap();
    cluster.report(task.node.as_str(), task.id, TaskState::Failed);
    let known = cluster.agents[&task.node].tasks.get(&task.id);
    assert!(known.is_none_or(|task| !task.is_wanted()), "told at once, or told to forget it");
}

#[test]
fn tasks_without_networks_are_stopped_at_once() {
    let mut cluster = Cluster::new(&["n1", "n2"]);
    (cluster.kernels, cluster.obedient) = (false, false);
    let web = cluster.create(testing::service("web").replicas(2).build());
    scale_down(&mut cluster, web);
    assert_eq!(stopping(&cluster), 1);
}

#[test]
fn the_dead_are_not_served() {
    let (mut cluster, _) = served();
    cluster.pass_time(5, &["n1"]);
    let sent = sends_to(&cluster, "n1");
    let view = cluster.store.view();
    let on_n1 = view.tasks_on_node(&"n1".into()).filter_map(|t| t.attachments.first());
    let alive: Vec<String> = on_n1.map(|a| a.addrs[0].to_string()).collect();
    assert_eq!(sent, alive);
}

/// A container outside of any service is resolved like a service, and its node gets its address.
#[test]
fn standalone_containers_are_published_while_their_node_reports_them() {
    let (mut cluster, _) = served();
    let place = StandalonePlace {
        name: "tool".into(),
        network: NET.into(),
        addrs: vec![[10, 0, 0, 99].into()],
        refused: String::new(),
        aliases: vec!["also".into()],
    };
    let put = |cluster: &mut Cluster, places: StandalonePlaces| {
        cluster.command(|draft, _| {
            let mut node = Arc::unwrap_or_clone(draft.node(&"m".into()).unwrap().clone());
            let request = |(id, p): (&_, &StandalonePlace)| StandaloneRequest {
                id: *id,
                name: p.name.clone(),
                network: NET.into(),
                addrs: vec![],
                aliases: vec![],
            };
            node.description.network.standalone = places.iter().map(request).collect();
            node.standalone = places.clone();
            draft.put_node(node);
            Ok(())
        });
    };
    put(&mut cluster, [("c1".into(), place.clone())].into());
    for node in ["n1", "n2", "m"] {
        assert!(sends_to(&cluster, node).contains(&"10.0.0.99".to_owned()), "{node}");
        let set = &cluster.agents[&node.into()].networks;
        let service = &set.networks[&NET.into()].services[&"c1".into()];
        assert_eq!((service.name.as_str(), service.vips.len()), ("tool", 0), "{node}");
        assert_eq!(service.aliases, ["also"], "{node}");
    }
    let own = |cluster: &Cluster| cluster.agents[&"m".into()].networks.own.clone().unwrap();
    assert_eq!(own(&cluster).standalone[&"c1".into()], place, "it takes part by its container alone");
    put(&mut cluster, StandalonePlaces::new());
    for node in ["n1", "n2"] {
        assert_eq!(sends_to(&cluster, node).len(), 2, "{node}");
        assert!(
            !cluster.agents[&node.into()].networks.networks[&NET.into()].services.contains_key(&"c1".into())
        );
    }
    assert!(own(&cluster).standalone.is_empty());
    assert!(cluster.agents[&"m".into()].networks.networks.is_empty());
}

/// Lets `n1` learn of a new task on another node while it is busy, in a cluster of 24 nodes.
fn busy_with_a_new_task() -> (Cluster, ServiceId) {
    let (mut cluster, web) = served();
    for n in 3..24 {
        let (node, availability) = (format!("n{n}"), swarm_types::node::Availability::Drain);
        let joining =
            control::cluster::Joining { node: node.as_str().into(), availability, ..Default::default() };
        cluster.command(|draft, _| control::cluster::join(draft, &joining));
        cluster.register(&node);
    }
    (cluster.kernels, cluster.obedient) = (false, false);
    for host in [10, 11, 12] {
        cluster.command(|draft, _| {
            let model = draft.tasks_of_service(&web).find(|task| task.node == "n2".into()).unwrap();
            let mut task = swarm_types::task::Task::clone(model);
            (task.id, task.service) = (format!("t{host}").as_str().into(), web);
            task.slot = u64::from(host);
            task.attachments[0].addrs = vec![std::net::Ipv4Addr::new(10, 0, 0, host).into()];
            let mut service = swarm_types::service::Service::clone(draft.service(&web).unwrap());
            service.spec.mode = swarm_types::service::Mode::Replicated { replicas: u64::from(host) - 7 };
            draft.put_service(service);
            draft.put_task(task);
            Ok(())
        });
    }
    assert_eq!([sends_to(&cluster, "n1").len(), sends_to(&cluster, "n2").len()], [3, 5], "n2 has the tasks");
    (cluster, web)
}

fn tick_after(cluster: &mut Cluster, ms: u64) {
    cluster.now = Timestamp(cluster.now.0 + ms);
    cluster.input(super::Input::Tick);
}

#[test]
fn a_busy_node_gets_the_starts_on_other_nodes_in_batches() {
    // 10 ms for each node beyond the first four, or four times the time that the node took.
    for (takes, waits) in [(None, 200), (Some(10), 40), (Some(80), 200)] {
        let (mut cluster, _) = busy_with_a_new_task();
        let due = Timestamp(cluster.now.0 + waits);
        if let Some(ms) = takes {
            tick_after(&mut cluster, ms);
            agree(&mut cluster, "n1");
        }
        assert_eq!(cluster.wake, Some(due));
        tick_after(&mut cluster, waits - takes.unwrap_or(0) - 1);
        assert_eq!(sends_to(&cluster, "n1").len(), 3);
        tick_after(&mut cluster, 1);
        assert_eq!(sends_to(&cluster, "n1").len(), 5);
    }
}

#[test]
fn the_end_of_a_task_waits_for_no_batch() {
    let (mut cluster, _) = busy_with_a_new_task();
    cluster.command(|draft, _| {
        let mut task = swarm_types::task::Task::clone(draft.task(&"t10".into()).unwrap());
        task.status.state = TaskState::Failed;
        draft.put_task(task);
        Ok(())
    });
    let addrs = sends_to(&cluster, "n1");
    assert!(addrs.len() == 4 && !addrs.contains(&"10.0.0.10".to_owned()), "{addrs:?}");
}
