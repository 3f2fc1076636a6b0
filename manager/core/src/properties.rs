//! Property tests: invariants that hold for every control loop, checked on random clusters.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use swarm_types::id::{IdSource, NodeId, Seed};
use swarm_types::network::endpoint::{EndpointMode, Port, PublishMode};
use swarm_types::network::{AttachmentSpec, NetworkSpec, SubnetSpec};
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::{Dependency, Mode, ServiceSpec};
use swarm_types::standalone::StandaloneRequest;
use swarm_types::task::policy::{RestartCondition, UpdateOrder};
use swarm_types::task::resources::Resources;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::testing::{node, service};

use crate::allocator::subnet;
use crate::allocator::tests::History;
use crate::context::Context;
use crate::control;
use crate::control::cluster::Founding;
use crate::control_loop::ControlLoop;
use crate::pass::LOOPS;
use crate::plan::Plan;
use crate::scheduler::Scheduler;
use crate::service::rebalance;
use crate::slot::state::{Slot, numbered};
use crate::store::{Change, Event, View};
use crate::testbed::{Loops, Testbed};

mod commands;
mod data;
mod found;

/// Names of the loops that have planned a change while they were checked, and of the invariants that have met their subject.
type Reached = BTreeSet<&'static str>;

#[derive(Debug, Clone)]
enum Op {
    Service { name: u8, replicas: u8, image: u8, shape: u8, reach: u8 },
    RemoveService(u8),
    Node { name: u8, label: bool },
    NodeState(u8, u8),
    Availability(u8, u8),
    ShuttingDown(u8, bool),
    RemoveNode(u8),
    Container { node: u8, nth: u8, there: bool },
    End { nth: u8, state: u8 },
    Rebalance { is_auto: bool },
    Agents,
    Pass,
    Wait(u16),
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        3 => (0u8..3, 0u8..6, 0u8..3, 0u8..8, 0u8..64).prop_map(|(name, replicas, image, shape, reach)| {
            Op::Service { name, replicas, image, shape, reach }
        }),
        1 => (0u8..3).prop_map(Op::RemoveService),
        2 => (0u8..4, any::<bool>()).prop_map(|(name, label)| Op::Node { name, label }),
        2 => (0u8..4, 0u8..3).prop_map(|(n, s)| Op::NodeState(n, s)),
        2 => (0u8..4, 0u8..3).prop_map(|(n, s)| Op::Availability(n, s)),
        1 => (0u8..4, any::<bool>()).prop_map(|(n, on)| Op::ShuttingDown(n, on)),
        1 => (0u8..4).prop_map(Op::RemoveNode),
        2 => (0u8..4, 0u8..4, any::<bool>()).prop_map(|(node, nth, there)| Op::Container { node, nth, there }),
        3 => (any::<u8>(), 0u8..3).prop_map(|(nth, state)| Op::End { nth, state }),
        1 => any::<bool>().prop_map(|is_auto| Op::Rebalance { is_auto }),
        4 => Just(Op::Agents),
        5 => Just(Op::Pass),
        2 => (0u16..20_000).prop_map(Op::Wait),
    ]
}

fn name(n: u8) -> String {
    format!("n{n}")
}

fn spec(n: u8, replicas: u8, image: u8, shape: u8, reach: u8) -> swarm_types::service::ServiceSpec {
    let mut builder = service(&format!("s{n}")).image(&format!("i{image}"));
    // The mode of a service never changes.
    builder = if n == 2 { builder.global() } else { builder.replicas(replicas.into()) };
    if shape & 1 != 0 {
        builder = builder.reserve(1, 1024);
    }
    if shape & 2 != 0 {
        builder = builder.constraint("node.labels.x==y");
    }
    builder
        .with(|spec, task| {
            if shape & 1 != 0 && image > 0 {
                task.generic.insert("gpu".into(), image.into());
            }
            reaches(spec, task, reach);
            // `s0` and `s1` may depend on each other: then none of their tasks runs, and the loops must still come to
            // rest.
            if reach & 32 != 0 {
                let service = format!("s{}", (n + 1) % 3);
                spec.depends_on = vec![Dependency { service, ..Dependency::default() }];
            }
            if shape & 4 != 0 {
                spec.update.order = UpdateOrder::StartFirst;
                task.placement.max_replicas_per_node = 2;
                task.restart.condition = RestartCondition::OnFailure;
                task.restart.max_attempts = 2;
            }
        })
        .build()
}

/// Adds no, one or two networks, of which the first is soon full, and ports that other services want too.
fn reaches(spec: &mut ServiceSpec, task: &mut TaskSpec, reach: u8) {
    for (bit, network) in [(1, "small"), (2, "large")] {
        if reach & bit != 0 {
            task.networks.push(AttachmentSpec { network: network.into(), ..AttachmentSpec::default() });
        }
    }
    let port = |published, mode| Port { published, mode, target: 80, ..Port::default() };
    match reach >> 2 & 3 {
        0 => {}
        1 => spec.endpoint.ports = vec![port(8080, PublishMode::Ingress), port(0, PublishMode::Ingress)],
        2 => spec.endpoint.ports = vec![port(0, PublishMode::Ingress); 2],
        _ => spec.endpoint.ports = vec![port(8081, PublishMode::Host)],
    }
    if reach & 16 != 0 && reach >> 2 & 3 != 1 && reach >> 2 & 3 != 2 {
        spec.endpoint.mode = EndpointMode::Dnsrr;
    }
}

/// Creates a cluster with an ingress network, a network of five addresses and a large one.
fn world(nodes: &[&str]) -> Testbed {
    let mut world = Testbed::new(&[]);
    world.change(|d| {
        control::cluster::found(d, Founding { cluster: "c".into(), node: "m".into(), ..Founding::default() })
            .unwrap();
        for (id, net) in [("small", "192.168.0.0/29"), ("large", "192.168.8.0/22")] {
            let requested = SubnetSpec {
                subnet: net.parse().unwrap(),
                gateway: None,
                range: None,
                reserved: BTreeMap::new(),
            };
            let mut spec =
                NetworkSpec { subnets: vec![requested], attachable: true, ..NetworkSpec::default() };
            spec.annotations.name = id.into();
            let network = subnet::network(d, id.into(), spec, None).unwrap();
            d.put_network(network);
        }
        d.delete_node(&"m".into());
    });
    nodes.iter().for_each(|n| world.node(with_gpus(node(n))));
    world
}

fn with_gpus(mut node: swarm_types::node::Node) -> swarm_types::node::Node {
    let gpus =
        swarm_types::task::generic::Declared::of(&["a", "b", "c"].map(|name| ("gpu".into(), name.into())))
            .unwrap();
    (node.description.generic, node.description.named_resources) = (gpus.counts, gpus.named);
    node
}

fn perform(world: &mut Testbed, op: &Op) {
    match *op {
        Op::Service { name, replicas, image, shape, reach } => {
            world.service(spec(name, replicas, image, shape, reach));
        }
        Op::RemoveService(n) => {
            if let Some(id) = world.view().service_by_name(&format!("s{n}")).map(|s| s.id) {
                world.change(|d| control::service::remove(d, &id).unwrap());
            }
        }
        Op::Node { name: n, label } => {
            if world.view().node(&name(n).into()).is_none() {
                let mut node = with_gpus(node(&name(n)));
                if label {
                    node.spec.annotations.labels.insert("x".into(), "y".into());
                }
                world.node(node);
            }
        }
        Op::NodeState(n, state) => {
            let states = [NodeState::Ready, NodeState::Down, NodeState::Unknown];
            world.set_state(&name(n), states[usize::from(state)]);
        }
        Op::Availability(n, to) => {
            let all = [Availability::Active, Availability::Pause, Availability::Drain];
            world.edit_node(&name(n), |node| node.spec.availability = all[usize::from(to)]);
        }
        Op::ShuttingDown(n, on) => {
            let now = world.now;
            world.edit_node(&name(n), |node| {
                if node.description.is_shutting_down != on {
                    (node.description.is_shutting_down, node.status.since) = (on, now);
                }
            });
        }
        Op::RemoveNode(n) => world.change(|d| {
            let _not_there = control::node::remove(d, &name(n).into(), true);
        }),
        Op::Container { node, nth, there } => container(world, &name(node), nth, there),
        Op::End { nth, state } => end(world, nth, state),
        Op::Rebalance { is_auto: false } => world.change(|d| {
            rebalance::control::request(d, &[]).unwrap();
        }),
        Op::Rebalance { is_auto: true } => world.change(|d| {
            let mut cluster = control::cluster::get(d).unwrap();
            cluster.spec.auto_rebalance ^= true;
            d.put_cluster(cluster);
        }),
        Op::Agents => {
            world.agents();
        }
        Op::Pass => {
            world.pass();
        }
        Op::Wait(ms) => world.now = world.now.plus(Duration::from_millis(ms.into())),
    }
}

/// Adds or removes a standalone container in a node's report. Its request follows from its id.
fn container(world: &mut Testbed, node: &str, nth: u8, there: bool) {
    let network = if nth & 1 == 0 { "small" } else { "large" };
    let addrs = if nth & 2 == 0 { vec![] } else { vec!["192.168.0.3".parse().unwrap()] };
    let name = format!("c{nth}");
    let id = format!("{node}-{name}").into();
    let request = StandaloneRequest { id, name, network: network.into(), addrs, aliases: vec![] };
    world.edit_node(node, |node| {
        let requests = &mut node.description.network.standalone;
        requests.retain(|other| other.id != request.id);
        requests.extend(there.then_some(request));
    });
}

fn end(world: &mut Testbed, nth: u8, state: u8) {
    let view = world.view();
    let running: Vec<_> = view.tasks().filter(|t| t.status.state.consumes_resources()).collect();
    if let Some(task) = running.get(usize::from(nth) % running.len().max(1)) {
        let states = [TaskState::Complete, TaskState::Failed, TaskState::Rejected];
        world.set_task(task, states[usize::from(state)]);
    }
}

/// Returns the changes that a loop plans on a view, and their reasons.
fn plan_of(mut looped: impl ControlLoop, world: &Testbed) -> (String, Vec<Change>) {
    let mut plan = Plan::new(world.view(), world.now).with_room_for(world.room);
    let mut ids = IdSource::new(Seed(9));
    looped.plan(&mut plan, &mut Context { now: world.now, ids: &mut ids });
    (plan.to_string(), plan.into_parts().0.changes)
}

/// Checks one loop with the state that it has in `world`: the same input gives the same plan, a loop restored from the
/// store plans the same, and repeated events change nothing. Returns `which` if the loop has planned a change.
pub(crate) fn check_loop<L: ControlLoop + Clone>(
    which: &'static str,
    grown: &L,
    world: &Testbed,
) -> Option<&'static str> {
    let view = world.view();
    let (restored, changes) = plan_of(L::restore(&view), world);
    let check = |looped: L, law| {
        let planned = plan_of(looped, world);
        assert_eq!(planned.0, restored, "{which}: {law}");
        assert_eq!(planned.1, changes, "{which}: {law}");
    };
    check(L::restore(&view), "same in, same out");
    check(grown.clone(), "grown equals restored");
    let mut repeated = grown.clone();
    let events = latest(&view, &world.last_events);
    events.iter().chain(events.iter().rev()).for_each(|e| repeated.observe(e));
    check(repeated, "deaf to repetition");
    (!changes.is_empty()).then_some(which)
}

/// Returns the events that still match the current objects.
fn latest(view: &View, events: &[Event]) -> Vec<Event> {
    let mut last = BTreeMap::new();
    events.iter().for_each(|e| {
        last.insert(e.key(), e.clone());
    });
    last.into_values().filter(|e| view.get(&e.key()).as_ref() == e.now()).collect()
}

fn check_loops(world: &Testbed) -> Reached {
    let loops = &world.loops;
    let planned: [_; LOOPS.len()] = [
        check_loop("copies", &loops.copies, world),
        check_loop("homes", &loops.homes, world),
        check_loop("standby", &loops.standbys, world),
        check_loop("exposure", &loops.exposure, world),
        check_loop("logins", &loops.logins, world),
        check_loop("deploys", &loops.deploys, world),
        check_loop("pre-deploy", &loops.steps, world),
        check_loop("slots", &loops.slots, world),
        check_loop("job runs", &loops.job_runs, world),
        check_loop("allocator", &loops.allocator, world),
        check_loop("scheduler", &loops.scheduler, world),
        check_loop("reaper", &loops.reaper, world),
    ];
    let reasons = SLOT_REASONS.into_iter().filter(|reason| world.last_plan.contains(reason));
    planned.into_iter().flatten().chain(reasons).collect()
}

/// Checks that there are never more tasks than the specs allow, after a pass that was not cut short.
fn check_bounds(world: &Testbed) -> Reached {
    let (view, mut reached) = (world.view(), Reached::new());
    for service in view.services() {
        let tasks: Vec<_> = view.tasks_of_service(&service.id).collect();
        if let Mode::Replicated { replicas } = service.spec.mode {
            let mut slots: Vec<_> = tasks.iter().map(|t| t.slot).collect();
            slots.dedup();
            let active =
                slots.iter().filter(|&&s| Slot::read(&view, &service.id, numbered(s)).is_active()).count();
            assert_eq!(active as u64, replicas, "active slots of {}", service.id);
            reached.extend((replicas > 0).then_some("replicas"));
        }
    }
    for node in view.nodes() {
        let used = reserved(&view, &node.id);
        assert!(node.description.resources.covers(used), "{} has too little for {used:?}", node.id);
        let mut taken = BTreeSet::new();
        for task in holders(&view, &node.id) {
            assert_eq!(
                task.named_resources.len() as u64,
                task.spec.generic.values().sum::<u64>(),
                "{}",
                task.id
            );
            assert!(task.named_resources.iter().all(|one| taken.insert(one)), "{} shares a GPU", task.id);
        }
        reached.extend((used != Resources::default()).then_some("reservations"));
        reached.extend((taken.len() > 1).then_some("GPUs"));
    }
    reached
}

/// Returns the tasks that hold resources of a node, without those that only start when their predecessor has ended.
fn holders<'a>(view: &'a View, node: &NodeId) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
    view.tasks_on_node(node).filter(move |t| {
        t.status.state.consumes_resources() && !crate::slot::succession::takes_place(view, t)
    })
}

fn reserved(view: &View, node: &NodeId) -> Resources {
    holders(view, node).fold(Resources::default(), |sum, t| sum.plus(t.spec.resources.reservations))
}

/// Does the same as the scheduler, but without a heap, cache or state.
fn dumb_twin(view: &View, now: swarm_types::time::Timestamp) -> Vec<(String, String)> {
    use crate::scheduler::{GroupKey, filter, needs::Needs, node_info::NodeInfo, score::Score};
    let waits = |t: &&Arc<Task>| t.status.state == TaskState::Pending && t.is_wanted();
    let may_start = |t: &&Arc<Task>| {
        view.service(&t.service)
            .is_none_or(|service| crate::service::template::hold(view, service, t.template()).is_none())
    };
    let mut waiting: Vec<Arc<Task>> = view.tasks().filter(waits).filter(may_start).cloned().collect();
    // A group waits while the node of a task that it replaces has returned, but not reported yet.
    let undecided =
        waiting.iter().filter(|t| t.node.is_empty() && crate::slot::succession::may_be_needless(view, t));
    let undecided: BTreeSet<GroupKey> = undecided.map(|t| GroupKey::waiting(t)).collect();
    waiting.retain(|t| !t.node.is_empty() || !undecided.contains(&GroupKey::waiting(t)));
    // First the tasks of global services, by node; then group by group, slot by slot.
    waiting.sort_by_key(|t| (t.node.is_empty(), t.node, GroupKey::waiting(t), t.slot, t.id));
    waiting.sort_by_key(|t| if t.node.is_empty() { None } else { Some((t.node, t.id)) });
    waiting.sort_by_key(|t| t.node.is_empty());
    let placed_before = view.tasks().filter(|t| t.status.state != TaskState::Pending && !t.node.is_empty());
    let mut tasks: Vec<Arc<Task>> = placed_before.cloned().collect();
    let mut placed = Vec::new();
    for task in &waiting {
        let first = waiting.iter().find(|t| GroupKey::waiting(t) == GroupKey::waiting(task)).unwrap();
        let own = tasks[tasks.len() - placed.len()..].iter().filter(|t| t.service == task.service).count();
        if crate::scheduler::reboot::share(view, first, now).is_some_and(|(share, _)| own >= share) {
            continue;
        }
        let task = Arc::clone(task);
        let needs = Needs::of(view, &task);
        // A task that is to run at once needs a place of its own.
        let is_held = task.desired_state == TaskState::Ready;
        let old = view.task(&GroupKey::waiting(&task).predecessor).filter(|old| is_held && old.is_live());
        let starts_first = old.is_some_and(|old| crate::task::rules::starts_first(view, old));
        let best = |without: Option<&Arc<Task>>| {
            let infos = totals(view, &tasks, without);
            let fits = |(_, info): &(usize, &NodeInfo)| {
                (task.node.is_empty() || task.node == info.id())
                    && filter::check(&task.spec, &needs, &task.service, info).is_none()
            };
            let score = |(i, info): (usize, &NodeInfo)| Score::of(info, i, &GroupKey::of(&task), &needs, now);
            let best = infos.iter().enumerate().filter(fits).map(score).min();
            best.map(|best| infos[best.node].id())
        };
        let beside = if old.is_none() || starts_first { best(None) } else { None };
        if let Some(node) = beside.or_else(|| best(Some(old?))) {
            let mut done = Task::clone(&task);
            (done.node, done.status.state) = (node, TaskState::Assigned);
            tasks.push(Arc::new(done));
            placed.push((task.id.to_string(), node.to_string()));
        }
    }
    placed.sort();
    placed
}

/// Returns the totals of all nodes without one task. Tasks whose successor is being prepared do not count as tasks that
/// stay.
fn totals(
    view: &View,
    tasks: &[Arc<Task>],
    without: Option<&Arc<Task>>,
) -> Vec<crate::scheduler::node_info::NodeInfo> {
    let mut infos: Vec<_> =
        view.nodes().map(|n| crate::scheduler::node_info::NodeInfo::new(n.clone())).collect();
    let is_successor =
        |t: &&Arc<Task>| t.desired_state == TaskState::Ready && t.status.state.consumes_resources();
    let leaving: BTreeSet<_> = tasks.iter().filter(is_successor).map(|t| t.relieves).collect();
    for task in tasks.iter().filter(|t| without.is_none_or(|old| old.id != t.id)) {
        let mut task = Task::clone(task);
        if leaving.contains(&task.id) {
            task.desired_state = task.desired_state.max(TaskState::Shutdown);
        }
        if let Some(info) = infos.iter_mut().find(|info| info.id() == task.node) {
            info.add(&task);
        }
    }
    infos
}

fn scheduler_of(world: &Testbed) -> Vec<(String, String)> {
    let view = world.view();
    let mut plan = Plan::new(view.clone(), world.now);
    let mut ids = IdSource::new(Seed(9));
    Scheduler::restore(&view).plan(&mut plan, &mut Context { now: world.now, ids: &mut ids });
    let assigned = |t: &&Arc<Task>| {
        t.status.state == TaskState::Assigned && view.task(&t.id).unwrap().status.state == TaskState::Pending
    };
    let mut placed: Vec<_> =
        plan.tasks().filter(assigned).map(|t| (t.id.to_string(), t.node.to_string())).collect();
    placed.sort();
    placed
}

/// Replaces assigned tasks by waiting ones, so that only the scheduler has work to do.
fn unplace(world: &mut Testbed) {
    let tasks: Vec<_> =
        world.view().tasks().filter(|t| t.status.state == TaskState::Assigned).cloned().collect();
    world.change(|d| {
        for task in tasks {
            let mut again = Task::clone(&task);
            again.id = format!("again-{}", task.id.short()).into();
            again.status.state = TaskState::Pending;
            again.node = if again.slot == 0 { task.node } else { NodeId::default() };
            d.put_task(again);
        }
    });
}

/// Checks all invariants of the loops after each operation. `room` is the number of changes that fit into a plan.
fn obey(ops: &[Op], room: usize) -> Reached {
    let mut world = world(&["n0", "n1"]);
    let (mut history, mut reached) = (History::default(), Reached::new());
    world.room = room;
    for op in ops {
        perform(&mut world, op);
        reached.extend(check_loops(&world));
        history.check(&world.view(), world.now);
        if matches!(op, Op::Pass) && room == 20_000 {
            reached.extend(check_bounds(&world));
        }
    }
    check_rest(&mut world, Duration::from_secs(3 * 24 * 3600));
    check_bounds(&world);
    reached
}

/// With time and agents the loops come to rest, and then plan nothing.
fn check_rest(world: &mut Testbed, time: Duration) {
    world.settle(time);
    check_loops(world);
    assert!(!world.pass(), "not idle at rest: {}", world.last_plan);
    world.loops = Loops::restore(&world.view());
    assert!(!world.pass(), "a new leader is not idle: {}", world.last_plan);
}

/// Limit on the steps that make a failing case smaller: half an hour of shrinking would delay all other tests.
const SHRINKS: u32 = 500;
/// The same limit in milliseconds, for loops that do not come to rest.
const SHRINK_MS: u32 = 60_000;

/// Runs a test with random input, and fails if its cases together have not reached all `claims`.
fn check_cases<S: Strategy>(
    cases: u32,
    input: S,
    claims: &[&'static str],
    test: impl Fn(S::Value) -> Reached,
) {
    let config = ProptestConfig {
        cases,
        max_shrink_iters: SHRINKS,
        max_shrink_time: SHRINK_MS,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let reached = RefCell::new(Reached::new());
    proptest!(config, |(case in input)| reached.borrow_mut().extend(test(case)));
    let missed = Vec::from_iter(claims.iter().filter(|claim| !reached.borrow().contains(*claim)));
    assert!(missed.is_empty(), "no input has reached {missed:?}");
}

/// A reason for each cause on which the loop `slots` acts.
const SLOT_REASONS: [&str; 6] =
    ["scaled up", "task ended", "node drained", "node down", "spec changed", "rebalancing"];
/// Loops that get their input from `data.rs`.
const DATA_LOOPS: [&str; 2] = ["copies", "homes"];
/// Loops that get their input from `commands.rs`.
const COMMAND_LOOPS: [&str; 6] = ["standby", "exposure", "logins", "deploys", "pre-deploy", "job runs"];

fn room() -> impl Strategy<Value = usize> {
    prop_oneof![Just(20_000usize), 3usize..12]
}

#[test]
fn loops_obey() {
    // A new loop counts here until it is listed above.
    let own = LOOPS
        .iter()
        .map(|(name, _)| *name)
        .filter(|name| !DATA_LOOPS.contains(name) && !COMMAND_LOOPS.contains(name));
    let claims = Vec::from_iter(own.chain(SLOT_REASONS).chain(["replicas", "reservations", "GPUs"]));
    check_cases(192, (prop::collection::vec(op(), 1..60), room()), &claims, |(ops, room)| obey(&ops, room));
}

#[test]
fn scheduler_agrees_with_its_dumb_twin() {
    check_cases(192, prop::collection::vec(op(), 1..40), &["placement"], |ops| {
        let mut world = world(&["n0", "n1", "n2"]);
        for op in &ops {
            perform(&mut world, op);
        }
        world.pass();
        unplace(&mut world);
        let placed = scheduler_of(&world);
        assert_eq!(placed, dumb_twin(&world.view(), world.now));
        Reached::from_iter(placed.first().map(|_| "placement"))
    });
}

#[test]
fn a_successor_that_is_to_run_does_not_take_the_place_of_the_old_task() {
    let service = |replicas, shape| Op::Service { name: 0, replicas, image: 0, shape, reach: 0 };
    let mut world = world(&["n0", "n1", "n2"]);
    for op in [Op::NodeState(0, 1), service(1, 0), Op::Pass, Op::Agents, service(2, 4), Op::Pass, Op::Pass] {
        perform(&mut world, &op);
    }
    unplace(&mut world);
    let placed = scheduler_of(&world);
    assert_eq!(placed.len(), 1, "one of four places is free");
    assert_eq!(placed, dumb_twin(&world.view(), world.now));
}

#[test]
fn a_global_task_that_starts_first_needs_its_own_resources() {
    let service = |reach| Op::Service { name: 2, replicas: 0, image: 0, shape: 4, reach };
    for passes in 1..=2 {
        let mut world = world(&["n0", "n1", "n2"]);
        for op in [service(0), Op::Pass, Op::Agents, service(1), Op::Pass] {
            perform(&mut world, &op);
        }
        (0..passes).for_each(|_| perform(&mut world, &Op::Pass));
        unplace(&mut world);
        assert_eq!(scheduler_of(&world), dumb_twin(&world.view(), world.now));
    }
}

#[test]
fn replacements_wait_for_the_report_of_a_node_that_has_returned() {
    let mut world = world(&["n0"]);
    let service = Op::Service { name: 0, replicas: 2, image: 0, shape: 0, reach: 0 };
    for op in [service, Op::Pass, Op::Agents, Op::NodeState(0, 1), Op::Pass, Op::NodeState(0, 0), Op::Pass] {
        perform(&mut world, &op);
    }
    assert!(world.view().tasks().any(|task| task.status.state == TaskState::Pending));
    assert_eq!(scheduler_of(&world), []);
    assert_eq!(dumb_twin(&world.view(), world.now), []);
}

/// The update order changes while a task waits for the one that it relieves.
#[test]
fn a_new_update_order_counts_for_tasks_that_wait() {
    let service = |replicas, shape| Op::Service { name: 0, replicas, image: 0, shape, reach: 0 };
    let mut world = world(&["n0", "n1"]);
    world.room = 20_000;
    let drained = Op::Availability(0, 2);
    for op in [service(1, 0), Op::Pass, Op::Agents, drained, Op::Pass, Op::Pass, service(0, 4)] {
        perform(&mut world, &op);
        check_loops(&world);
    }
}

/// A task was kept after a change of constraints, because its node satisfied them; now the node is removed.
#[test]
fn a_task_that_kept_its_old_spec_is_updated_when_its_node_is_removed() {
    let service = |shape| Op::Service { name: 1, replicas: 1, image: 0, shape, reach: 58 };
    let mut world = world(&["n0", "n1"]);
    world.room = 20_000;
    let labelled = Op::Node { name: 2, label: true };
    for op in [labelled, service(3), Op::Pass, service(1), Op::Pass, Op::RemoveNode(2)] {
        perform(&mut world, &op);
        check_loops(&world);
    }
}

/// Found by the check of bounds: a pass replaces a task in the millisecond in which it was created.
#[test]
fn a_task_that_is_replaced_at_once_is_the_older_one() {
    let mut world = world(&["n0", "n1"]);
    for n in 0..20 {
        let once = service(&format!("once{n}")).replicas(1).with(|_, task| {
            task.restart.condition = RestartCondition::OnFailure;
        });
        world.service(once.build());
        world.pass();
        let view = world.view();
        let id = view.service_by_name(&format!("once{n}")).expect("made").id;
        let wanted = |view: &View| view.tasks_of_service(&id).find(|task| task.is_wanted()).cloned();
        let task = wanted(&view).expect("a task");
        let node_name = task.node.to_string();
        world.change(|d| drop(control::node::remove(d, &task.node, true)));
        world.pass();
        world.node(node(&node_name));
        let view = world.view();
        let newest = wanted(&view).expect("another");
        let slot = Slot::read(&view, &task.service, numbered(1));
        assert_eq!(slot.newest().map(|task| task.id), Some(newest.id), "made in one millisecond");
    }
}

/// A node is drained while an update pauses: the reliever of a task that must leave is stopped and deleted in the same
/// plan, so no event reports it.
#[test]
fn who_was_to_be_relieved_by_one_that_never_was_is_not_forgotten() {
    let mut world = world(&["n0", "n1"]);
    let service = |name, replicas, shape| Op::Service { name, replicas, image: 0, shape, reach: 0 };
    for op in [
        Op::Node { name: 3, label: true },
        service(0, 5, 0),
        Op::Pass,
        Op::End { nth: 17, state: 0 },
        Op::Pass,
        Op::Agents,
        Op::End { nth: 110, state: 0 },
        service(0, 4, 4),
        service(1, 0, 0),
        Op::Pass,
        Op::End { nth: 149, state: 0 },
        Op::Availability(0, 2),
    ] {
        perform(&mut world, &op);
    }
    world.settle(Duration::from_secs(3600));
    check_loops(&world);
    assert!(!world.view().tasks_on_node(&"n0".into()).any(|task| task.is_wanted()), "n0 is drained");
}

/// A task with the new spec was the reliever of one whose node was drained. The node takes tasks again before the
/// reliever runs, so the old task stays, and must be updated.
#[test]
fn a_task_that_is_not_relieved_after_all_is_updated() {
    let service = |replicas, reach| Op::Service { name: 1, replicas, image: 0, shape: 4, reach };
    let mut world = world(&["n0", "n1"]);
    world.room = 20_000;
    let (drained, active) = (Op::Availability(1, 2), Op::Availability(1, 0));
    let ops = [service(2, 0), Op::Pass, Op::RemoveNode(0), service(1, 1), drained, Op::Agents];
    for op in ops.into_iter().chain([Op::Node { name: 2, label: false }, Op::Pass, active]) {
        perform(&mut world, &op);
    }
    world.settle(Duration::from_secs(3600));
    check_loops(&world);
    let view = world.view();
    let service = view.service_by_name("s1").unwrap();
    let outdated = |task: &&Arc<Task>| task.is_wanted() && task.spec != service.spec.task;
    assert_eq!(view.tasks_of_service(&service.id).filter(outdated).count(), 0);
}

/// An update was paused because its task beside the old one had failed; then the old one ended for good.
#[test]
fn a_task_that_was_given_up_does_not_speak_for_its_slot() {
    let service = |replicas, reach| Op::Service { name: 1, replicas, image: 0, shape: 4, reach };
    let mut world = world(&["n0", "n1"]);
    world.room = 20_000;
    let end = |nth, state| Op::End { nth, state };
    let begun =
        [service(5, 2), Op::Pass, service(1, 35), Op::RemoveService(2), Op::Agents, Op::NodeState(0, 1)];
    let ended = [end(4, 0), end(145, 0), Op::Pass, end(136, 1), Op::Pass, end(20, 0), Op::Pass];
    let global = Op::Service { name: 2, replicas: 0, image: 0, shape: 2, reach: 0 };
    for op in std::iter::once(global).chain(begun).chain(ended) {
        perform(&mut world, &op);
        check_loops(&world);
    }
    check_bounds(&world);
}

/// A waiting reliever also counts in the history of its slot.
#[test]
fn a_slots_history_is_as_long_as_its_limit_while_a_task_waits() {
    let service = |replicas, shape, reach| Op::Service { name: 1, replicas, image: 0, shape, reach };
    let labelled = |label| Op::Node { name: 1, label };
    let mut world = world(&["n0", "n1"]);
    world.room = 20_000;
    for op in [
        service(3, 0, 16),
        Op::Pass,
        Op::RemoveNode(1),
        labelled(true),
        Op::NodeState(0, 1),
        Op::Pass,
        service(1, 0, 2),
        Op::Pass,
        service(1, 0, 0),
        Op::RemoveNode(0),
        service(2, 0, 3),
        labelled(false),
        Op::Pass,
        Op::Agents,
        Op::End { nth: 13, state: 0 },
        Op::Pass,
        Op::Wait(5000),
        Op::Pass,
        service(2, 4, 0),
        Op::Agents,
    ] {
        perform(&mut world, &op);
        check_loops(&world);
    }
    world.settle(Duration::from_secs(3 * 24 * 3600));
    check_loops(&world);
}
