//! Invariants of addresses and ports, and common cases.

mod crash_loop;
mod ports;
mod standalone;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use swarm_types::cluster::ClusterSpec;
use swarm_types::container::ContainerNetwork;
use swarm_types::defaults;
use swarm_types::id::{NetworkId, ServiceId};
use swarm_types::network::endpoint::{EndpointMode, Port, Protocol, PublishMode};
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::network::{AttachmentSpec, NetworkConfig, NetworkDriver, NetworkSpec, SubnetSpec};
use swarm_types::node::NodeState;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::standalone::StandaloneRequest;
use swarm_types::task::Task;
use swarm_types::task::policy::UpdateOrder;
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::time::Timestamp;

use crate::control;
use crate::control::cluster::Founding;
use crate::store::{Draft, Refused, View};
use crate::testbed::Testbed;

/// Owners of addresses over time: detects an address with two owners, or one that is reused too soon. Tasks of one
/// service may have it one after the other. A standalone container may request one that was not released by a service
/// or task.
#[derive(Debug, Default)]
pub(crate) struct History {
    holders: BTreeMap<(NetworkId, IpAddr), (Holder, Timestamp)>,
}

/// Name of the owner, and the service if it is a task or a service.
type Holder = (String, Option<ServiceId>);

/// Returns all addresses with their owners.
fn holders(view: &View) -> Vec<(NetworkId, IpAddr, Holder)> {
    let mut all = Vec::new();
    for task in view.tasks().filter(|t| t.is_live()) {
        for attachment in &task.attachments {
            let mine = |addr: &IpAddr| {
                (attachment.network, *addr, (format!("task {}", task.id), Some(task.service)))
            };
            all.extend(attachment.addrs.iter().map(mine));
        }
    }
    for service in view.services() {
        for (network, addrs) in &service.endpoint.vips {
            let who = (format!("service {}", service.id), Some(service.id));
            all.extend(addrs.iter().map(|addr| (*network, *addr, who.clone())));
        }
    }
    for (node, (id, place)) in view.nodes().flat_map(|n| n.standalone.iter().map(move |place| (n, place))) {
        let who = (format!("container {id} of {}", node.id), None);
        all.extend(place.addrs.iter().map(|addr| (place.network, *addr, who.clone())));
    }
    if let Some(ingress) = view.ingress_network() {
        for node in view.nodes() {
            all.extend(
                node.entry.iter().map(|addr| (ingress.id, *addr, (format!("node {}", node.id), None))),
            );
        }
    }
    all
}

/// True if the owner is a standalone container that has requested the address.
fn is_requested(view: &View, who: &Holder, addr: IpAddr) -> bool {
    view.nodes().any(|node| {
        let mut requests =
            node.description.network.standalone.iter().filter(|request| request.addrs.contains(&addr));
        requests.any(|request| who.0 == format!("container {} of {}", request.id, node.id))
    })
}

impl History {
    /// Panics if an address, a node's number or a port violates an invariant.
    pub(crate) fn check(&mut self, view: &View, now: Timestamp) {
        let mut seen = BTreeMap::new();
        for (network, addr, who) in holders(view) {
            if let Some(other) = seen.insert((network, addr), who.clone()) {
                panic!("{who:?} and {other:?} have {addr} on {network}");
            }
            let net = view.network(&network).expect("a network that is in use is there");
            let inside = |s: &swarm_types::network::Subnet| {
                s.range.contains(&addr)
                    && s.gateway != addr
                    && !s.reserved.contains(&addr)
                    && addr != s.net.network()
                    && (addr.is_ipv6() || addr != s.net.broadcast())
            };
            assert!(net.subnets.iter().any(inside), "{who:?} has {addr}");
            let before = self.holders.insert((network, addr), (who.clone(), now));
            let same = |other: &Holder| *other == who || (who.1.is_some() && other.1 == who.1);
            let may_request = |other: &Holder| other.1.is_none() && is_requested(view, &who, addr);
            if let Some((other, until)) = before.filter(|(other, _)| !same(other) && !may_request(other)) {
                assert!(
                    now.since(until) >= defaults::ADDRESS_QUARANTINE,
                    "{who:?} has {addr} {:?} after {other:?}",
                    now.since(until)
                );
            }
        }
        let mut indexes: Vec<u16> = view.nodes().map(|n| n.index).filter(|i| *i != 0).collect();
        indexes.sort_unstable();
        assert!(indexes.windows(2).all(|w| w[0] != w[1]), "two nodes have one number");
        ports_are_unique(view);
    }
}

fn ports_are_unique(view: &View) {
    let mut all: Vec<(Port, ServiceId)> = Vec::new();
    for service in view.services() {
        for port in service.endpoint.ports.iter().filter(|p| p.mode == PublishMode::Ingress) {
            let clash = all.iter().find(|(other, _)| other.collides_with(port));
            assert!(clash.is_none(), "{port:?} of {} and {clash:?}", service.id);
            assert_ne!(port.published, 0);
            all.push((*port, service.id));
        }
    }
}

/// A cluster with an ingress network and `nodes`.
fn cluster(spec: ClusterSpec, nodes: &[&str]) -> Testbed {
    let mut world = Testbed::new(&[]);
    world.change(|d| {
        let founding = Founding { cluster: "c".into(), node: "m".into(), spec, ..Founding::default() };
        control::cluster::found(d, founding).unwrap();
        d.delete_node(&"m".into());
    });
    nodes.iter().for_each(|n| world.node(testing::node(n)));
    world
}

fn network(world: &mut Testbed, name: &str, change: impl FnOnce(&mut NetworkSpec)) -> NetworkId {
    let mut spec = NetworkSpec::default();
    spec.annotations.name = name.into();
    change(&mut spec);
    let mut ids = world.ids.clone();
    let mut id = NetworkId::default();
    let now = world.now;
    world.change(|d| {
        let mut ctx = crate::context::Context { now, ids: &mut ids };
        id = control::network::create(d, spec, &mut ctx).unwrap();
    });
    world.ids = ids;
    id
}

fn subnet(net: &str) -> SubnetSpec {
    SubnetSpec { subnet: net.parse().unwrap(), gateway: None, range: None, reserved: BTreeMap::new() }
}

fn on(name: &str, replicas: u64, networks: &[NetworkId]) -> ServiceSpec {
    let attach =
        |id: &NetworkId| AttachmentSpec { network: *id, aliases: vec!["al".into()], ..Default::default() };
    let networks = networks.iter().map(attach).collect();
    testing::service(name).replicas(replicas).with(|_, task| task.networks = networks).build()
}

fn publishing(name: &str, ports: &[Port]) -> ServiceSpec {
    testing::service(name).replicas(2).with(|spec, _| spec.endpoint.ports = ports.to_vec()).build()
}

fn port(published: u16, mode: PublishMode) -> Port {
    Port { published, target: 80, mode, ..Port::default() }
}

fn live(world: &Testbed, service: &ServiceId) -> Vec<Task> {
    world
        .view()
        .tasks_of_service(service)
        .filter(|t| t.is_live() && t.is_wanted())
        .map(|t| Task::clone(t))
        .collect()
}

fn addrs(task: &Task) -> Vec<String> {
    task.attachments.iter().flat_map(|a| &a.addrs).map(ToString::to_string).collect()
}

const SECOND: Duration = Duration::from_secs(1);

/// Creates another test cluster with the same store.
fn world_of(view: &View, now: Timestamp) -> Testbed {
    let mut world = Testbed::new(&[]);
    world.now = now;
    world.change(|d| {
        if let Some(cluster) = view.cluster() {
            d.put_cluster(swarm_types::cluster::Cluster::clone(cluster));
        }
        for network in view.networks() {
            d.put_network(swarm_types::network::Network::clone(network));
        }
        for node in view.nodes() {
            d.put_node(swarm_types::node::Node::clone(node));
        }
        for service in view.services() {
            d.put_service(swarm_types::service::Service::clone(service));
        }
        for task in view.tasks() {
            d.put_task(Task::clone(task));
        }
    });
    world
}

#[test]
fn a_task_has_its_networks_and_the_ingress_network_last() {
    let mut world = cluster(ClusterSpec::default(), &["n1"]);
    let a = network(&mut world, "a", |s| (s.subnets, s.ipv6) = (vec![subnet("10.1.0.0/24")], true));
    let b = network(&mut world, "b", |s| s.internal = true);
    let id = world.service(on("web", 1, &[b, a]));
    let inside = world.service(on("inside", 1, &[b]));
    world.settle(SECOND);
    let view = world.view();
    let ingress = view.ingress_network().unwrap().id;
    let task = &live(&world, &id)[0];
    let order: Vec<_> = task.attachments.iter().map(|x| x.network).collect();
    assert_eq!(order, [b, a, ingress]);
    assert_eq!(task.attachments[1].aliases, ["al"]);
    assert!(task.attachments[2].aliases.is_empty());
    let got = &task.attachments[1].addrs;
    assert!(got.len() == 2 && got[0].is_ipv4() && got[1].is_ipv6(), "both families: {got:?}");
    let service = view.service(&id).unwrap();
    assert_eq!(
        service.endpoint.vips.keys().copied().collect::<Vec<_>>().len(),
        2,
        "none on the ingress network"
    );
    assert_eq!(service.endpoint.vips[&a][0].to_string(), "10.1.0.2", "the first after the gateway");
    let task = &live(&world, &inside)[0];
    assert_eq!(task.attachments.len(), 1, "an internal network has no way out");
    let node = view.node(&"n1".into()).unwrap();
    assert_eq!((node.index, node.entry.len()), (1, 2), "an entry of both families");
}

#[test]
fn containers_without_networks_get_nothing_and_bridge_a_way_out() {
    let mut world = cluster(ClusterSpec::default(), &["n1"]);
    let with =
        |name: &str, network| testing::service(name).with(|_, t| t.container.network = network).build();
    let host = world.service(with("host", ContainerNetwork::Host));
    let none = world.service(with("none", ContainerNetwork::Loopback));
    let bridge = world.service(with("bridge", ContainerNetwork::Bridge));
    world.settle(SECOND);
    let ingress = world.view().ingress_network().unwrap().id;
    let on = |id| live(&world, id)[0].attachments.iter().map(|a| a.network).collect::<Vec<_>>();
    assert_eq!(
        (on(&host), on(&none), on(&bridge)),
        (vec![], vec![], vec![ingress]),
        "only a bridge needs the ingress network"
    );
}

/// A released address is given out again after its quarantine.
#[test]
fn a_full_network_makes_tasks_wait_until_an_address_is_free_again() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
    let a = network(&mut world, "a", |s| s.subnets = vec![subnet("10.1.0.0/29")]);
    let mut history = History::default();
    // Six addresses, minus those of the gateway and the service.
    let id = world.service(on("web", 6, &[a]));
    world.settle(SECOND);
    history.check(&world.view(), world.now);
    let states = |world: &Testbed, state| live(world, &id).iter().filter(|t| t.status.state == state).count();
    assert_eq!((states(&world, TaskState::Running), states(&world, TaskState::New)), (4, 2));
    let waits = live(&world, &id).into_iter().find(|t| t.status.state == TaskState::New).unwrap();
    assert_eq!(waits.status.err, "no available IPv4 addresses on network a (10.1.0.0/29)");
    // After scaling down and up, a new task gets the address of an ended task of its service at once.
    world.service(on("web", 3, &[a]));
    world.settle(SECOND);
    world.service(on("web", 5, &[a]));
    world.settle_now();
    assert_eq!(
        (states(&world, TaskState::Running), states(&world, TaskState::New)),
        (4, 1),
        "its own is had again at once"
    );
    world.settle(60 * SECOND);
    history.check(&world.view(), world.now);
    assert_eq!((states(&world, TaskState::Running), states(&world, TaskState::New)), (4, 1));
    assert!(world.view().network(&a).unwrap().released.is_empty(), "forgotten when it is free");
}

#[test]
fn three_thousand_services_come_and_go_without_a_leak() {
    let mut world = cluster(ClusterSpec::default(), &["n1"]);
    let a = network(&mut world, "a", |s| (s.subnets, s.ipv6) = (vec![subnet("10.1.0.0/25")], true));
    let ingress = world.view().ingress_network().unwrap().id;
    let held = world.loops.allocator.addresses.owners();
    // More than there are addresses, and ports that managers choose.
    let count = 3000;
    for n in 0..count {
        let mut spec = on(&format!("s{n}"), 1, &[a]);
        spec.endpoint.ports = vec![port(0, PublishMode::Ingress)];
        let id = world.service(spec);
        world.settle_now();
        if n % 500 == 0 {
            assert_eq!(live(&world, &id)[0].status.state, TaskState::Running, "{n}");
        }
        world.change(|d| control::service::remove(d, &id).unwrap());
        world.settle_now();
        world.now = world.now.plus(SECOND);
    }
    world.settle(60 * SECOND);
    let view = world.view();
    assert_eq!(view.task_count(), 0);
    for id in [a, ingress] {
        assert!(view.network(&id).unwrap().released.is_empty());
    }
    assert_eq!(world.loops.allocator.addresses.owners(), held + 1, "the node's entry");
    // 125 addresses, minus that of the gateway; each service takes the next two.
    let given = &view.network(&a).unwrap().last_given;
    assert_eq!(given[0].to_string(), format!("10.1.0.{}", 2 + (2 * count - 1) % 125));
}

/// Clients keep resolved addresses: they must not reach another service there.
#[test]
fn an_address_is_free_since_the_end_of_its_last_task() {
    let mut world = cluster(ClusterSpec::default(), &["n1"]);
    let a = network(&mut world, "a", |_| {});
    let addr = "10.0.9.9".parse().unwrap();
    let view = world.view();
    let free_since = |times: &[u64]| {
        let mut releases = super::address::Releases::default();
        times.iter().for_each(|at| releases.add(a, &[addr], Timestamp(*at)));
        releases.networks(&view, Timestamp(5000)).remove(0).released[&addr]
    };
    assert_eq!(free_since(&[2000, 4000, 3000]), Timestamp(4000));
}

#[test]
fn an_address_is_given_again_when_all_others_have_been() {
    let mut world = cluster(ClusterSpec::default(), &["n1"]);
    let a = network(&mut world, "a", |s| (s.subnets, s.ipv6) = (vec![subnet("10.1.0.0/27")], true));
    let mut had = BTreeMap::<IpAddr, u32>::new();
    // 30 addresses, minus that of the gateway; each service takes two.
    for n in 0..28 {
        let id = world.service(on(&format!("s{n}"), 1, &[a]));
        world.settle(SECOND);
        let vip = world.view().service(&id).unwrap().endpoint.vips[&a].clone();
        for addr in vip.iter().chain(&live(&world, &id)[0].attachments[0].addrs) {
            *had.entry(*addr).or_default() += 1;
        }
        world.change(|d| control::service::remove(d, &id).unwrap());
        // Longer than any quarantine, followed by a new leader that has only the store.
        world.settle(120 * SECOND);
        let ids = world.ids.clone();
        world = Testbed { ids, ..world_of(&world.view(), world.now) };
        let lately = if n < 14 { 1 } else { 2 };
        assert!(had.values().all(|times| *times <= lately), "{n}: {had:?}");
    }
    assert!(had.keys().filter(|addr| addr.is_ipv4()).count() == 29, "{had:?}");
}

/// Regression: such a service was never updated with start-first, or only after ten seconds for each task.
#[test]
fn a_service_that_fills_its_network_is_updated() {
    for (order, replicas) in [
        (UpdateOrder::StopFirst, 4),
        (UpdateOrder::StartFirst, 4),
        // One address more than tasks: two tasks of a slot may run at the same time.
        (UpdateOrder::StartFirst, 3),
    ] {
        let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
        let small = network(&mut world, "small", |s| s.subnets = vec![subnet("10.1.0.0/29")]);
        let mut history = History::default();
        let mut spec = on("web", replicas, &[small]);
        (spec.update.order, spec.update.monitor) = (order, Duration::ZERO);
        let id = world.service(spec.clone());
        world.settle(SECOND);
        for version in 1..4 {
            let before: Vec<_> = live(&world, &id).iter().map(|t| t.id).collect();
            std::sync::Arc::make_mut(&mut spec.task).force_update = version;
            world.service(spec.clone());
            for _ in 0..40 {
                world.settle(SECOND / 4);
                history.check(&world.view(), world.now);
                let running =
                    live(&world, &id).iter().filter(|t| t.status.state == TaskState::Running).count();
                assert_eq!(running, before.len(), "{order:?}: one waits for time\n{}", world.tasks(&id));
            }
            assert_eq!(world.update_of(&id), "completed: update completed", "{}", world.tasks(&id));
            let after = live(&world, &id);
            assert_eq!(after.len(), before.len());
            assert!(after.iter().all(|t| !before.contains(&t.id) && t.status.state == TaskState::Running));
        }
    }
}

/// Without an ingress network, services with published ports wait; nodes' addresses follow the network.
#[test]
fn another_ingress_network() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
    world.passes();
    let old = world.view().ingress_network().unwrap().id;
    world.change(|d| control::network::remove(d, &old).unwrap());
    world.passes();
    assert!(world.view().nodes().all(|n| n.entry.is_empty()));
    // Created at the moment when the network was removed: accepted, but has to wait.
    let id = world.service(publishing("web", &[port(8080, PublishMode::Ingress)]));
    world.settle(SECOND);
    assert_eq!(
        live(&world, &id)[0].status.err,
        "published ports and domains need an ingress network, and there is none"
    );
    let bridge =
        testing::service("out").replicas(1).with(|_, t| t.container.network = ContainerNetwork::Bridge);
    let bridge = world.service(bridge.build());
    world.settle(SECOND);
    let waits = live(&world, &bridge)[0].status.clone();
    assert!(waits.state < TaskState::Pending && waits.err.contains("and there is none"), "{waits:?}");
    network(&mut world, "mesh", |s| (s.ingress, s.subnets) = (true, vec![subnet("10.9.0.0/24")]));
    world.settle(SECOND);
    assert!(addrs(&live(&world, &bridge)[0])[0].starts_with("10.9.0."));
    let mesh = world.view().ingress_network().unwrap().id;
    world.change(|d| {
        let refused = control::network::remove(d, &mesh).unwrap_err().to_string();
        assert!(refused.contains("service web depends on it"), "{refused}");
    });
    let mut entries: Vec<String> =
        world.view().nodes().flat_map(|n| n.entry.clone()).map(|a| a.to_string()).collect();
    entries.sort();
    assert_eq!(entries, ["10.9.0.2", "10.9.0.3"]);
    assert!(live(&world, &id).iter().all(|t| t.status.state == TaskState::Running));
}

#[test]
fn an_older_cluster_gets_its_ingress_network_once() {
    let mut world = Testbed::new(&["n1"]);
    world.change(|d| {
        d.put_cluster(swarm_types::cluster::Cluster { id: "c".into(), ..Default::default() });
    });
    world.passes();
    let view = world.view();
    let ingress = view.ingress_network().unwrap();
    assert!(ingress.vni >= 4096 && ingress.spec.annotations.name == "ingress");
    assert_eq!(view.cluster().unwrap().key_epoch, 1);
    assert_eq!(view.node(&"n1".into()).unwrap().index, 1);
    let id = ingress.id;
    world.change(|d| control::network::remove(d, &id).unwrap());
    world.settle(3 * defaults::KEY_ROTATION);
    assert!(world.view().ingress_network().is_none(), "a user removed it");
    assert_eq!(world.view().cluster().unwrap().key_epoch, 4, "keys are counted on");
}

#[test]
fn the_number_of_a_node_that_left_is_not_soon_anothers() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2", "n3"]);
    world.passes();
    world.set_state("n2", NodeState::Down);
    let entry = world.view().node(&"n2".into()).unwrap().entry.clone();
    world.change(|d| control::node::remove(d, &"n2".into(), false).unwrap());
    world.node(testing::node("n4"));
    world.passes();
    let view = world.view();
    let n4 = view.node(&"n4".into()).unwrap();
    assert_eq!(n4.index, 4);
    assert!(n4.entry.iter().all(|addr| !entry.contains(addr)), "in quarantine");
}

#[test]
fn what_cannot_encrypt_gets_nothing_that_must_be() {
    let mut world = cluster(ClusterSpec::default(), &["n1", "n2"]);
    world.edit_node("n1", |n| n.description.network.encryption.clear());
    let (a, b) = (
        network(&mut world, "a", |s| s.internal = true),
        network(&mut world, "b", |s| {
            (s.encrypted, s.internal) = (false, true);
        }),
    );
    let (secret, open) = (world.service(on("secret", 2, &[a])), world.service(on("open", 2, &[b])));
    world.settle(SECOND);
    assert_eq!((world.spread(&secret), world.spread(&open)), ("n1:0 n2:2".into(), "n1:1 n2:1".into()));
    world.edit_node("n2", |n| n.description.network.encryption.clear());
    world.service(on("secret", 3, &[a]));
    world.settle(SECOND);
    let waits = live(&world, &secret).into_iter().find(|t| t.status.state == TaskState::Pending).unwrap();
    assert_eq!(waits.status.err, "no suitable node (encryption not available on 2 nodes)");
}
