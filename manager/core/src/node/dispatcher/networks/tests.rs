use swarm_types::cluster::Cluster;
use swarm_types::network::endpoint::{Listener, Protocol};
use swarm_types::node::{Node, NodeState};
use swarm_types::testing;

use super::*;
use crate::plan::Plan;
use crate::reason::Reason;

const NOW: Timestamp = Timestamp(1000);

fn with_mtu(name: &str, mtu: u32) -> Node {
    let mut node = testing::node(name);
    node.description.network.mtu = mtu;
    node
}

/// Returns the MTU that each node gets with these messages.
fn mtus(deliveries: &[NetworksDelivery]) -> BTreeMap<String, u32> {
    let own = deliveries.iter().flat_map(|delivery| {
        delivery.message.changes.iter().filter_map(|change| match change {
            NetworkChange::PutSelf(own) => Some((delivery.node.to_string(), own.mtu)),
            _ => None,
        })
    });
    own.collect()
}

/// Tasks can reach a node by its addresses, and the programs that listen there.
#[test]
fn peers_get_the_addresses_of_a_node_s_host() {
    let mut node = testing::node("a");
    (node.index, node.status.addr) = (1, "192.0.2.1".into());
    let ssh = Listener { protocol: Protocol::Tcp, port: 22, addr: "0.0.0.0".parse().unwrap() };
    node.description.network.listeners = [ssh].into();
    node.description.network.host_addrs = vec!["192.0.2.1".parse().unwrap(), "2001:db8::1".parse().unwrap()];
    let peer = part::peer(&node).unwrap();
    assert_eq!((peer.host_addrs.len(), peer.listeners), (2, [ssh].into()));
    node.status.state = NodeState::Down;
    assert!(part::peer(&node).unwrap().host_addrs.is_empty(), "somebody else may have its address");
}

/// Also between nodes that share no network: they may do so later, and different MTUs would lose packets.
#[test]
fn every_node_gets_the_smallest_mtu() {
    let mut plan = Plan::new(View::default(), NOW);
    plan.put_cluster(Cluster { id: "c".into(), ..Cluster::default() }, Reason::KeysDue);
    for (name, mtu) in [("a", 9000), ("b", 9000), ("old", 0)] {
        plan.put_node(with_mtu(name, mtu), Reason::KeysDue);
    }
    let mut view = View::clone(&plan);
    let mut networks = Networks::new(&view, NOW);
    let first: Vec<_> =
        ["a", "b", "old"].map(|node| networks.register(&view, node.into(), "s".into())).into();
    assert_eq!(mtus(&first), [("a", 9000), ("b", 9000), ("old", 9000)].map(|(n, m)| (n.into(), m)).into());

    let mut change = |change: &dyn Fn(&mut Plan) -> bool| {
        let mut plan = Plan::new(view.clone(), NOW);
        change(&mut plan);
        plan.fresh().iter().for_each(|event| networks.observe(event));
        view = View::clone(&plan);
        mtus(&networks.flush(&view, NOW))
    };
    let narrow = change(&|plan| plan.put_node(with_mtu("narrow", 1400), Reason::KeysDue));
    assert_eq!(narrow, [("a", 1400), ("b", 1400), ("old", 1400)].map(|(n, m)| (n.into(), m)).into());
    let same = change(&|plan| plan.put_node(with_mtu("c", 1500), Reason::KeysDue));
    assert_eq!(same, BTreeMap::new(), "nothing is new to anybody");
    let wide = change(&|plan| plan.delete_node(&"narrow".into(), Reason::KeysDue));
    assert_eq!(wide.values().copied().collect::<Vec<_>>(), [1500; 3]);
}

#[test]
fn only_settings_of_the_cluster_concern_every_node() {
    let mut plan = Plan::new(View::default(), NOW);
    plan.put_cluster(Cluster { id: "c".into(), ..Cluster::default() }, Reason::KeysDue);
    for name in ["a", "b"] {
        plan.put_node(testing::node(name), Reason::KeysDue);
    }
    let view = View::clone(&plan);
    let concerned = |change: fn(&mut Cluster)| {
        let mut topology = Topology::restore(&view);
        let mut plan = Plan::new(view.clone(), NOW);
        let mut cluster = Cluster::clone(plan.cluster().unwrap());
        change(&mut cluster);
        assert!(plan.put_cluster(cluster, Reason::KeysDue));
        plan.fresh().iter().for_each(|event| topology.observe(event));
        topology.refresh(&plan).nodes.len()
    };
    assert_eq!(concerned(|cluster| cluster.alerts.silences = [("web".into(), NOW)].into()), 0);
    assert_eq!(concerned(|cluster| cluster.key_epoch += 1), 2);
    assert_eq!(concerned(|cluster| cluster.spec.trusted_proxies = vec!["10.0.0.0/8".parse().unwrap()]), 2);
}

#[test]
fn another_authority_for_domains_concerns_every_node() {
    let mut plan = Plan::new(View::default(), NOW);
    plan.put_cluster(Cluster { id: "c".into(), ..Cluster::default() }, Reason::KeysDue);
    for name in ["a", "b"] {
        plan.put_node(testing::node(name), Reason::KeysDue);
    }
    let view = View::clone(&plan);
    let mut networks = Networks::new(&view, NOW);
    for node in ["a", "b"] {
        networks.register(&view, node.into(), "s".into());
    }
    let mut change = |view: &View, change: &dyn Fn(&mut Plan)| {
        let mut plan = Plan::new(view.clone(), NOW);
        change(&mut plan);
        plan.fresh().iter().for_each(|event| networks.observe(event));
        let view = View::clone(&plan);
        let changes = networks.flush(&view, NOW).into_iter().flat_map(|delivery| delivery.message.changes);
        let own = changes.filter_map(|change| match change {
            NetworkChange::PutSelf(own) => Some(own.certificates.issuer.clone()),
            _ => None,
        });
        let issuers: Vec<String> = own.collect();
        (view, issuers)
    };
    let mut service = swarm_types::service::Service { id: "web".into(), ..Default::default() };
    service.spec.domains = vec!["a.example".parse().unwrap()];
    let (view, before) = change(&view, &|plan| assert!(plan.put_service(service.clone(), Reason::KeysDue)));
    let (_, after) = change(&view, &|plan| {
        let mut cluster = Cluster::clone(plan.cluster().unwrap());
        cluster.root_ca.cert_pem = "another".into();
        plan.put_cluster(cluster, Reason::KeysDue);
    });
    assert_eq!((before.len(), after.len()), (2, 2), "{before:?} {after:?}");
    assert!(before[0] == before[1] && after[0] != before[0], "{before:?} {after:?}");
}
