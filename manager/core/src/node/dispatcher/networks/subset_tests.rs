//! The tasks of a published service that each node has, in small and large clusters.

use std::ops::RangeInclusive;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::{IdSource, Seed, TaskId};
use swarm_types::network::endpoint::{Balance, Port};
use swarm_types::network::floating::FloatingAddress;
use swarm_types::network::set::TaskEndpoint;
use swarm_types::network::{Attachment, Network};
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::churn_tests::{WHY, World, put_node, world};
use super::subset::LEAST;
use super::*;
use crate::plan::Plan;

const LARGE: u16 = 224;

fn node(index: u64) -> NodeId {
    NodeId::new(format!("n{index}"))
}

fn published(nodes: u16, balance: Balance) -> World {
    let mut world = world();
    world.commit(|plan| {
        let mut ingress = Network { id: "ingress".into(), ..Network::default() };
        ingress.spec.ingress = true;
        plan.put_network(ingress, WHY);
        (1..=nodes).for_each(|index| put_node(plan, &format!("n{index}"), index, "key"));
        let mut service = Service { id: "web".into(), ..Service::default() };
        service.endpoint.ports.push(Port { target: 80, published: 80, ..Port::default() });
        service.spec.endpoint.balance = balance;
        plan.put_service(service, WHY);
    });
    (1..=nodes).for_each(|index| world.register(node(index.into())));
    world
}

fn put_task(plan: &mut Plan, id: &str, slot: u64, node: NodeId, state: TaskState, now: Timestamp) {
    let (service, desired_state) = ("web".into(), TaskState::Running);
    let mut task = Task { id: id.into(), service, slot, node, desired_state, ..Task::default() };
    (task.status.state, task.status.running_since) = (state, now);
    let addrs = vec!["10.0.0.2".parse().unwrap()];
    task.attachments = vec![Attachment { network: "ingress".into(), addrs, aliases: Vec::new() }];
    plan.put_task(task, WHY);
}

fn change_task(plan: &mut Plan, id: &TaskId, change: impl FnOnce(&mut Task)) {
    let mut task = Task::clone(plan.task(id).unwrap());
    change(&mut task);
    plan.put_task(task, WHY);
}

fn change_node(plan: &mut Plan, id: &NodeId, change: impl FnOnce(&mut Node)) {
    let mut node = Node::clone(plan.node(id).unwrap());
    change(&mut node);
    plan.put_node(node, WHY);
}

impl World {
    /// Starts the task of each slot on the node with that number.
    fn start(&mut self, slots: RangeInclusive<u64>) {
        let now = self.now;
        self.commit(|plan| {
            slots.for_each(|slot| {
                put_task(plan, &format!("t{slot}"), slot, node(slot), TaskState::Running, now)
            });
        });
    }

    /// Commits a change while all nodes are busy, so that only urgent messages are sent.
    fn commit_while_busy(&mut self, change: impl FnOnce(&mut Plan)) -> usize {
        let nodes: Vec<NodeId> = self.sets.keys().copied().collect();
        let deliveries = nodes.into_iter().filter_map(|id| self.networks.deliver(id, self.now)).collect();
        self.receive(deliveries);
        let mut plan = Plan::new(self.view.clone(), self.now);
        change(&mut plan);
        plan.fresh().iter().for_each(|event| self.networks.observe(event));
        self.view = View::clone(&plan);
        let deliveries = self.networks.flush(&self.view, self.now);
        let count = deliveries.len();
        self.receive(deliveries);
        count
    }

    fn tasks_on(&self, node: &NodeId) -> &BTreeMap<TaskId, Arc<TaskEndpoint>> {
        &self.sets[node].ingress().unwrap().endpoints
    }

    fn serving_on(&self, node: &NodeId) -> Vec<TaskId> {
        self.tasks_on(node).values().filter(|task| task.serving).map(|task| task.task).collect()
    }

    fn change_leader(&mut self) {
        self.networks = Networks::new(&self.view, self.now);
        Vec::from_iter(self.sets.keys().copied()).into_iter().for_each(|id| self.register(id));
    }

    /// Asserts that each node still has those of its former tasks that exist.
    fn assert_kept(&self, before: &BTreeMap<NodeId, swarm_types::network::set::NetworkSet>) {
        for (id, set) in before {
            let had = set.ingress().unwrap().endpoints.keys().filter(|task| self.view.task(task).is_some());
            had.for_each(|task| assert!(self.tasks_on(id).contains_key(task), "{id} has lost {task}"));
        }
    }
}

#[test]
fn each_task_serves_on_the_same_number_of_nodes() {
    let mut world = published(LARGE, Balance::Random);
    world.start(1..=64);
    let mut nodes_of = BTreeMap::<TaskId, usize>::new();
    for id in world.sets.keys() {
        assert_eq!(world.tasks_on(id).len(), LEAST, "{id}");
        world.serving_on(id).into_iter().for_each(|task| *nodes_of.entry(task).or_default() += 1);
    }
    assert_eq!(Vec::from_iter(nodes_of.into_values()), [14; 64]);
}

#[test]
fn small_clusters_and_sticky_services_have_no_subsets() {
    for (nodes, balance) in [(200, Balance::Random), (LARGE, Balance::Sticky)] {
        let mut world = published(nodes, balance);
        world.start(1..=64);
        assert!(world.sets.keys().all(|id| world.serving_on(id).len() == 64), "{nodes}");
    }
}

#[test]
fn the_holder_of_a_floating_address_uses_all_tasks() {
    let mut world = published(LARGE, Balance::Random);
    world.start(1..=64);
    world.commit(|plan| {
        let mut cluster = Cluster::clone(plan.cluster().unwrap());
        let address = FloatingAddress { holder: node(2), ..FloatingAddress::default() };
        cluster.addresses.insert("192.0.2.50".parse().unwrap(), address);
        plan.put_cluster(cluster, WHY);
    });
    assert_eq!([2, 3].map(|index| world.serving_on(&node(index)).len()), [64, LEAST]);
}

#[test]
fn nodes_keep_their_tasks_when_the_service_grows_and_the_leader_changes() {
    let mut world = published(LARGE, Balance::Random);
    for slots in [1..=6, 7..=20, 21..=100] {
        let before = world.sets.clone();
        world.start(slots);
        world.assert_kept(&before);
    }
    let before = world.sets.clone();
    world.change_leader();
    world.assert_kept(&before);
    assert_eq!(world.serving_on(&node(LARGE.into())).len(), 6);
    assert!(world.tasks_on(&node(LARGE.into())).len() < 25);
}

#[test]
fn a_stop_is_sent_at_once_but_only_to_the_nodes_that_have_the_task() {
    let mut world = published(LARGE, Balance::Random);
    world.start(1..=96);
    let id = TaskId::from("t5");
    let messages = world
        .commit_while_busy(|plan| change_task(plan, &id, |task| task.desired_state = TaskState::Shutdown));
    assert_eq!(messages, 14);
    assert!(world.networks.is_kept_back(&id));
    assert!(world.sets.keys().all(|node| !world.serving_on(node).contains(&id)));
}

#[test]
fn a_new_peer_waits_for_the_next_batch() {
    let mut world = published(LARGE, Balance::Random);
    let messages = world.commit_while_busy(|plan| put_node(plan, "new", LARGE + 1, "key"));
    assert_eq!(messages, 0);
    let deliveries = world.networks.take_due(world.now.plus(Duration::from_secs(2)));
    world.receive(deliveries);
    assert!(world.sets.values().all(|set| set.peers.contains_key(&NodeId::new("new"))));
}

#[test]
fn a_lost_node_and_a_new_service_wait_for_the_next_batch() {
    let mut world = published(LARGE, Balance::Random);
    world.start(1..=6);
    let messages = world.commit_while_busy(|plan| {
        change_node(plan, &node(5), |node| node.status.state = NodeState::Down);
        let mut service = Service { id: "new".into(), ..Service::default() };
        service.endpoint.ports.push(Port { target: 80, published: 81, ..Port::default() });
        plan.put_service(service, WHY);
    });
    assert_eq!(messages, 0);
    let deliveries = world.networks.take_due(world.now.plus(Duration::from_secs(2)));
    world.receive(deliveries);
    assert_eq!(world.serving_on(&node(1)).len(), 5);
    assert_eq!(world.sets[&node(1)].ingress().unwrap().services.len(), 2);
}

/// Moves a task one step further in its life, or creates one.
fn advance(plan: &mut Plan, dice: &mut IdSource, now: Timestamp) {
    let slot = 1 + dice.below(60);
    let Some(task) = plan.tasks().find(|task| task.slot == slot).cloned() else {
        let (id, node) = (format!("t{}", dice.below(1 << 40)), node(1 + dice.below(LARGE.into())));
        return put_task(plan, &id, slot, node, TaskState::Starting, now);
    };
    match (task.status.state, task.desired_state) {
        (TaskState::Starting, _) => {
            change_task(plan, &task.id, |task| task.status.state = TaskState::Running)
        }
        (_, TaskState::Shutdown) => drop(plan.delete_task(&task.id, WHY)),
        _ if dice.below(4) == 0 => {
            change_task(plan, &task.id, |task| task.desired_state = TaskState::Shutdown)
        }
        _ => {}
    }
}

#[test]
fn each_node_has_enough_serving_tasks_while_they_come_and_go() {
    let (mut world, mut dice, mut smaller) = (published(LARGE, Balance::Random), IdSource::new(Seed(1)), 0);
    for round in 0..60 {
        let (before, now) = (world.sets.clone(), world.now);
        world.commit(|plan| (0..=dice.below(20)).for_each(|_| advance(plan, &mut dice, now)));
        world.assert_kept(&before);
        let serves = |task: &&Arc<Task>| task.status.state == TaskState::Running && !task.is_stopping();
        let serving: BTreeSet<TaskId> = world.view.tasks().filter(serves).map(|task| task.id).collect();
        for id in world.sets.keys() {
            let here = world.serving_on(id);
            assert!(here.len() >= LEAST.min(serving.len()), "{id} in round {round}");
            assert!(here.iter().all(|task| serving.contains(task)), "{id} in round {round}");
            assert!(world.tasks_on(id).keys().all(|task| world.view.task(task).is_some()));
            for own in world.view.tasks_on_node(id) {
                assert_eq!(world.tasks_on(id)[&own.id].serving, serving.contains(&own.id));
            }
            smaller += usize::from(here.len() < serving.len());
        }
        let (id, before) = (node(1 + dice.below(LARGE.into())), world.sets.clone());
        world.register(id);
        assert_eq!(world.tasks_on(&id), &before[&id].ingress().unwrap().endpoints, "{id} in round {round}");
    }
    assert!(smaller > 5000, "{smaller}");
}
