//! Nodes, tasks and keys come and go at random, several in one commit. Each node's set is compared with one that is computed
//! from the store alone.

use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::{IdSource, Seed};
use swarm_types::network::endpoint::Port;
use swarm_types::network::set::NetworkSet;
use swarm_types::network::{Attachment, Network};
use swarm_types::node::{Node, Role};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::testing;

use super::*;
use crate::plan::Plan;
use crate::reason::Reason;

pub(super) const WHY: Reason = Reason::KeysDue;
/// More than fit into one word of a [`PeerSet`].
const NODES: u64 = 90;
const NETWORKS: u64 = 12;
const TASKS: u64 = 150;

#[derive(Default)]
pub(super) struct World {
    pub(super) view: View,
    pub(super) networks: Networks,
    pub(super) sets: BTreeMap<NodeId, NetworkSet>,
    pub(super) now: Timestamp,
}

impl World {
    pub(super) fn commit(&mut self, change: impl FnOnce(&mut Plan)) {
        self.now = self.now.plus(Duration::from_secs(2));
        let mut plan = Plan::new(self.view.clone(), self.now);
        change(&mut plan);
        plan.fresh().iter().for_each(|event| self.networks.observe(event));
        self.view = View::clone(&plan);
        let mut deliveries = self.networks.flush(&self.view, self.now);
        deliveries.extend(self.networks.take_due(self.now));
        self.receive(deliveries);
    }

    pub(super) fn register(&mut self, node: NodeId) {
        let complete = self.networks.register(&self.view, node, "s".into());
        self.receive(vec![complete]);
    }

    fn confirm(&mut self, node: NodeId) {
        self.networks.applied(&node, "s".into(), self.sets[&node].version, Vec::new(), self.now);
        let deliveries = self.networks.confirm_keys(&self.view, self.now);
        self.receive(deliveries);
    }

    pub(super) fn receive(&mut self, deliveries: Vec<NetworksDelivery>) {
        deliveries.iter().for_each(|one| self.sets.entry(one.node).or_default().take(&one.message));
    }

    fn keys_of(&self, node: &str) -> &[String] {
        &self.sets[&node.into()].own.as_ref().unwrap().keys
    }
}

pub(super) fn put_node(plan: &mut Plan, name: &str, index: u16, key: &str) {
    let mut node = testing::node(name);
    (node.index, node.status.addr) = (index, "192.0.2.1".into());
    node.description.network.keys = vec![key.to_owned()];
    plan.put_node(node, WHY);
}

fn delete_task(plan: &mut Plan, id: &swarm_types::id::TaskId) -> bool {
    let stopped = plan.task(id).map(|task| Task { desired_state: TaskState::Remove, ..Task::clone(task) });
    stopped.is_some_and(|task| plan.put_task(task, WHY) && plan.delete_task(id, WHY))
}

fn put_task(plan: &mut Plan, id: &str, node: &str, network: &str) {
    let mut task =
        Task { id: id.into(), node: node.into(), desired_state: TaskState::Running, ..Task::default() };
    (task.service, task.status.state) = (id.into(), TaskState::Running);
    let addrs = vec!["10.0.0.2".parse().unwrap()];
    task.attachments = vec![Attachment { network: network.into(), addrs, aliases: Vec::new() }];
    plan.put_task(task, WHY);
}

pub(super) fn world() -> World {
    let mut world = World::default();
    world.commit(|plan| {
        plan.put_cluster(Cluster { id: "c".into(), ..Cluster::default() }, WHY);
        for n in 0..NETWORKS {
            plan.put_network(Network { id: NetworkId::new(format!("net{n}")), ..Network::default() }, WHY);
        }
    });
    world
}

fn change(plan: &mut Plan, dice: &mut IdSource) {
    let (node, task) = (format!("n{}", dice.below(NODES)), format!("t{}", dice.below(TASKS)));
    match dice.below(10) {
        0 => drop(plan.delete_node(&NodeId::new(&node), WHY)),
        1 => put_node(plan, &node, 0, "unnumbered"),
        2..6 => put_node(plan, &node, 1, &dice.below(3).to_string()),
        // As in a cluster, a task never changes its node, and its id is not used again.
        _ => {
            let old = plan.tasks().map(|old| old.id).find(|id| id.as_str().starts_with(&format!("{task}-")));
            match old {
                Some(old) => drop(delete_task(plan, &old)),
                None => put_task(
                    plan,
                    &format!("{task}-{}", dice.below(1 << 40)),
                    &node,
                    &format!("net{}", dice.below(NETWORKS)),
                ),
            }
        }
    }
}

#[test]
fn each_node_has_exactly_the_peers_that_share_a_network() {
    let (mut world, mut dice, mut compared) = (world(), IdSource::new(Seed(1)), 0);
    (0..NODES).for_each(|n| world.register(NodeId::new(format!("n{n}"))));
    for round in 0..200 {
        world.commit(|plan| (0..=dice.below(12)).for_each(|_| change(plan, &mut dice)));
        world.register(NodeId::new(format!("n{}", dice.below(NODES))));
        for (node, set) in &world.sets {
            let network = |task: &Arc<Task>| task.attachments[0].network;
            let own: BTreeSet<NetworkId> = world.view.tasks_on_node(node).map(network).collect();
            let others = world.view.tasks().filter(|task| task.node != *node && own.contains(&network(task)));
            let peers = others
                .filter_map(|task| Some((task.node, Arc::new(part::peer(world.view.node(&task.node)?)?))));
            assert_eq!(set.peers, peers.collect(), "{node} in round {round}");
            assert!(set.networks.keys().eq(&own), "{node} in round {round}");
            compared += set.peers.len();
        }
    }
    assert!(compared > 10_000, "{compared}");
}

#[test]
fn a_new_key_is_confirmed_when_each_peer_has_it_or_is_gone() {
    let mut world = world();
    world.commit(|plan| {
        for (index, name) in (1..).zip(["a", "b", "c", "d"]) {
            put_node(plan, name, index, "old");
            put_task(plan, name, name, "net0");
        }
    });
    ["a", "b", "c", "d"].into_iter().for_each(|name| world.register(name.into()));
    world.confirm("a".into());
    world.commit(|plan| put_node(plan, "a", 1, "new"));
    world.confirm("b".into());
    world.networks.ended(&"c".into(), "s".into());
    world.register("d".into());
    world.confirm("a".into());
    assert_eq!(world.keys_of("a"), ["old"], "d has not applied the set of its new session");
    world.confirm("d".into());
    assert_eq!(world.keys_of("a"), ["new"]);
}

#[test]
fn workers_of_a_large_cluster_are_no_peers_for_their_outbound_access() {
    let mut world = world();
    let put = |plan: &mut Plan, name: &str| {
        put_node(plan, name, 1, "key");
        put_task(plan, name, name, "ingress");
    };
    let promote = |plan: &mut Plan, name: &str| {
        let node = Node { role: Role::Manager, ..Node::clone(plan.node(&name.into()).unwrap()) };
        plan.put_node(node, WHY);
    };
    world.commit(|plan| {
        let mut ingress = Network { id: "ingress".into(), ..Network::default() };
        ingress.spec.ingress = true;
        plan.put_network(ingress, WHY);
        (0..size::LARGE).for_each(|n| put(plan, &format!("n{n}")));
        promote(plan, "n0");
        put_task(plan, "a", "n1", "net0");
        put_task(plan, "b", "n2", "net0");
    });
    ["n0", "n1"].into_iter().for_each(|name| world.register(name.into()));
    let peers = |world: &World, name: &str| {
        Vec::from_iter(world.sets[&name.into()].peers.keys().map(NodeId::to_string))
    };
    assert_eq!(peers(&world, "n1").len(), size::LARGE - 1);
    world.commit(|plan| put(plan, "more"));
    assert_eq!(peers(&world, "n1"), ["n0", "n2"]);
    assert_eq!(peers(&world, "n0").len(), size::LARGE);
    world.commit(|plan| promote(plan, "n7"));
    assert_eq!(peers(&world, "n1"), ["n0", "n2", "n7"]);
    world.commit(|plan| {
        let mut service = Service { id: "web".into(), ..Service::default() };
        service.endpoint.ports.push(Port { target: 80, published: 80, ..Port::default() });
        plan.put_service(service, WHY);
    });
    assert_eq!(peers(&world, "n1").len(), size::LARGE, "each node forwards the port");
}
