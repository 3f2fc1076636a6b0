//! Tests of rebalancing.
//!
//! Reads:   everything.
//! Writes:  a testbed.
//! Never:   is part of a build.
//! Start:   [`crowded`].

use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::id::Seed;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::{AttachmentSpec, NetworkSpec, SubnetSpec};
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::Mode;
use swarm_types::task::placement::Subject;
use swarm_types::task::policy::{RestartCondition, UpdateOrder};
use swarm_types::task::state::TaskState;
use swarm_types::testing::{SpecBuilder, node, service};

use super::*;
use crate::dry_run::DryRun;
use crate::monitoring::event::describe;
use crate::properties::check_loop;
use crate::testbed::{Testbed, runs};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn web(replicas: u64) -> SpecBuilder {
    service("web").image("web:1").replicas(replicas)
}

fn starting_first(spec: SpecBuilder) -> SpecBuilder {
    spec.with(|spec, _| spec.update.order = UpdateOrder::StartFirst)
}

/// Returns a cluster whose tasks all run on `w1`, and which `w2` and `w3` have just joined.
fn crowded(specs: impl IntoIterator<Item = SpecBuilder>) -> (Testbed, Vec<ServiceId>) {
    let mut world = Testbed::new(&["w1"]);
    world.change(|draft| {
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        // It has five addresses.
        let subnet = "192.168.0.0/29".parse().unwrap();
        let subnets = vec![SubnetSpec { subnet, gateway: None, range: None, reserved: Default::default() }];
        let mut spec = NetworkSpec { subnets, internal: true, ..NetworkSpec::default() };
        spec.annotations.name = "small".into();
        let network = crate::allocator::subnet::network(draft, "small".into(), spec, None).unwrap();
        draft.put_network(network);
    });
    let ids = specs.into_iter().map(|spec| world.service(spec.build())).collect();
    world.settle(MINUTE);
    for name in ["w2", "w3"] {
        world.node(node(name));
        world.set_state(name, NodeState::Ready);
    }
    world.settle(SECOND);
    (world, ids)
}

fn request(world: &mut Testbed, names: &[&str]) {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    world.change(|draft| assert!(control::request(draft, &names).is_ok()));
}

fn automate(world: &mut Testbed) {
    let mut cluster = Cluster::clone(world.view().cluster().unwrap());
    cluster.spec.auto_rebalance = true;
    world.change(|draft| assert!(draft.put_cluster(cluster)));
}

/// Lets time pass, and compares each plan with that of a new leader. Returns the fewest running tasks at any moment.
fn run(world: &mut Testbed, time: Duration) -> usize {
    let (end, mut fewest) = (world.now.plus(time), usize::MAX);
    for _ in 0..10_000 {
        check_loop("slots", &world.loops.slots, world);
        let has_worked = world.pass() || world.agents();
        fewest = fewest.min(world.view().tasks().filter(|task| runs(task)).count());
        if !has_worked && world.now >= end {
            return fewest;
        } else if !has_worked {
            world.now = world.now.plus(SECOND);
        }
    }
    panic!("rebalancing does not end: {}", world.last_plan);
}

fn is_requested(world: &Testbed) -> bool {
    world.view().cluster().unwrap().rebalancing.is_requested
}

fn moves(world: &Testbed) -> usize {
    world.view().tasks().filter(|task| is_move(task)).count()
}

fn totals(world: &Testbed) -> [usize; 3] {
    ["w1", "w2", "w3"].map(|id| world.view().tasks_on_node(&id.into()).filter(|task| runs(task)).count())
}

fn failure(world: &Testbed, id: &ServiceId) -> String {
    control::failure(&world.view(), id, world.now).map(|failure| failure.text.clone()).unwrap_or_default()
}

#[test]
fn a_request_spreads_a_service_in_its_update_order() {
    for (spec, fewest) in [(web(7), 6), (starting_first(web(7)), 7)] {
        let (mut world, ids) = crowded([spec]);
        world.settle(60 * MINUTE);
        assert_eq!(world.spread(&ids[0]), "w1:7 w2:0 w3:0", "nothing moves unless it is requested");
        request(&mut world, &[]);
        assert_eq!(run(&mut world, MINUTE), fewest);
        assert_eq!((world.spread(&ids[0]).as_str(), moves(&world)), ("w1:3 w2:2 w3:2", 4));
        assert!(!is_requested(&world));
    }
}

#[test]
fn moves_of_a_service_keep_its_update_delay() {
    let (mut world, _) = crowded([web(6).with(|spec, _| spec.update.delay = MINUTE)]);
    request(&mut world, &[]);
    run(&mut world, 59 * SECOND);
    assert_eq!((moves(&world), is_requested(&world)), (1, true));
    run(&mut world, SECOND);
    assert_eq!(moves(&world), 2);
}

#[test]
fn only_the_named_services_move_and_few_at_a_time() {
    let (mut world, ids) = crowded((0..7).map(|n| service(&format!("s{n}")).replicas(3)));
    request(&mut world, &["s1"]);
    run(&mut world, MINUTE);
    assert_eq!((world.spread(&ids[1]).as_str(), moves(&world)), ("w1:1 w2:1 w3:1", 2));
    request(&mut world, &[]);
    world.passes();
    assert_eq!(moves(&world), 2 + AT_ONCE);
    run(&mut world, MINUTE);
    assert_eq!((totals(&world), moves(&world)), ([7, 7, 7], 14));
}

#[test]
fn single_replicas_even_out_the_nodes_if_they_start_first() {
    let single = |n: u32| service(&format!("s{n}"));
    let (mut world, _) = crowded((0..6).map(|n| starting_first(single(n))));
    request(&mut world, &[]);
    assert_eq!(run(&mut world, MINUTE), 6);
    assert_eq!((totals(&world), moves(&world)), ([2, 2, 2], 4));
}

#[test]
fn tasks_of_jobs_push_no_task_away() {
    let job =
        service("job").with(|spec, _| spec.mode = Mode::ReplicatedJob { completions: 4, concurrent: 4 });
    let (mut world, _) = crowded([starting_first(web(1)), job]);
    request(&mut world, &[]);
    run(&mut world, MINUTE);
    assert_eq!((totals(&world), moves(&world)), ([5, 0, 0], 0));
}

#[test]
fn some_tasks_never_move() {
    let mounted = |kind| {
        let mount = Mount { kind, source: "data".into(), target: "/data".into(), read_only: false };
        web(3).with(|_, task| task.container.mounts.push(mount))
    };
    let cache = VolumeMount { follow: swarm_types::container::Follow::Prefer, ..VolumeMount::default() };
    let port = Port { target: 80, mode: PublishMode::Host, ..Port::default() };
    for (spec, why) in [
        (mounted(MountKind::Volume(cache)), "local volume"),
        (web(3).with(|spec, _| spec.endpoint.ports.push(port)), "ports of its hosts"),
        (web(3).with(|_, task| task.restart.condition = RestartCondition::None), "restart policy"),
        (web(1), "only replica"),
    ] {
        let (mut world, _) = crowded([spec, service("a"), service("b")]);
        request(&mut world, &[]);
        run(&mut world, MINUTE);
        assert_eq!((moves(&world), is_requested(&world)), (0, false), "{why}");
        world.change(|draft| {
            let denied = control::request(draft, &["web".into()]).unwrap_err().to_string();
            assert!(denied.contains(why), "{denied}");
        });
    }
}

#[test]
fn a_paused_update_and_a_paused_node_keep_their_tasks() {
    let (mut world, ids) = crowded([web(4)]);
    world.edit_node("w1", |node| node.spec.availability = Availability::Pause);
    request(&mut world, &[]);
    run(&mut world, MINUTE);
    world.edit_node("w1", |node| node.spec.availability = Availability::Active);
    world.broken.push("web:2".into());
    world.service(web(4).image("web:2").build());
    request(&mut world, &[]);
    run(&mut world, MINUTE);
    assert_eq!((world.spread(&ids[0]).as_str(), moves(&world)), ("w1:4 w2:0 w3:0", 0));
    let uneven = control::uneven(&world.view(), world.now);
    assert_eq!((uneven[0].tasks, uneven[0].obstacle), (4, Some("its update is paused")));
}

#[test]
fn constraints_and_preferences_hold() {
    let zoned = web(4)
        .with(|_, task| task.placement.spread = vec![Subject::parse_label("node.labels.zone").unwrap()]);
    let (mut world, ids) = crowded([zoned, service("api").replicas(4).constraint("node.hostname!=w3")]);
    for (name, zone) in [("w1", "a"), ("w2", "a"), ("w3", "b")] {
        world.edit_node(name, |node| drop(node.spec.annotations.labels.insert("zone".into(), zone.into())));
    }
    request(&mut world, &[]);
    run(&mut world, MINUTE);
    assert_eq!([world.spread(&ids[0]), world.spread(&ids[1])], ["w1:1 w2:1 w3:2", "w1:2 w2:2 w3:0"]);
    assert_eq!(control::uneven(&world.view(), world.now), []);
}

#[test]
fn automatic_moves_wait_until_the_node_has_been_ready_for_five_minutes() {
    let (mut world, ids) = crowded([web(3)]);
    automate(&mut world);
    run(&mut world, 298 * SECOND);
    assert_eq!(moves(&world), 0);
    // Only timers wake the loops here.
    world.settle(MINUTE);
    assert_eq!(world.spread(&ids[0]), "w1:1 w2:1 w3:1");
    assert_eq!(world.loops.slots.rebalancer.due, None, "a balanced cluster needs no rounds");
}

#[test]
fn a_move_that_fails_keeps_the_old_task_and_pauses_for_an_hour() {
    let (mut world, ids) = crowded([web(3)]);
    automate(&mut world);
    request(&mut world, &[]);
    world.passes();
    let new = world.view().tasks().find(|task| is_move(task)).cloned().unwrap();
    world.set_task(&new, TaskState::Rejected);
    assert_eq!(run(&mut world, 59 * MINUTE), 3);
    assert_eq!((moves(&world), is_requested(&world)), (1, false));
    assert!(failure(&world, &ids[0]).starts_with("the move of web.3 to w2 failed"));
    world.settle(2 * MINUTE);
    assert_eq!(world.spread(&ids[0]), "w1:1 w2:1 w3:1");
}

#[test]
fn a_move_is_given_up_if_its_task_does_not_start() {
    let (mut world, ids) = crowded([web(3)]);
    request(&mut world, &[]);
    world.passes();
    world.now = world.now.plus(30 * MINUTE);
    world.passes();
    assert_eq!(run(&mut world, MINUTE), 3);
    assert!(failure(&world, &ids[0]).ends_with("within 30 minutes") && !is_requested(&world));
    request(&mut world, &["web"]);
    run(&mut world, MINUTE);
    assert_eq!((world.spread(&ids[0]).as_str(), failure(&world, &ids[0]).as_str()), ("w1:1 w2:1 w3:1", ""));
}

#[test]
fn a_full_network_stops_no_task() {
    let small = AttachmentSpec { network: "small".into(), ..AttachmentSpec::default() };
    let (mut world, ids) = crowded([web(4).with(|_, task| task.networks.push(small))]);
    request(&mut world, &[]);
    assert_eq!(run(&mut world, MINUTE), 4);
    assert!(failure(&world, &ids[0]).contains("no available IPv4 addresses") && !is_requested(&world));
}

#[test]
fn a_moved_task_stays_until_a_change_or_a_request() {
    let (mut world, ids) = crowded((0..6).map(|n| starting_first(service(&format!("s{n}")))));
    automate(&mut world);
    world.settle(10 * MINUTE);
    let on_w1 = |id: &&ServiceId| world.spread(id).starts_with("w1:1");
    for id in ids.iter().filter(on_w1).collect::<Vec<_>>() {
        world.change(|draft| crate::control::service::remove(draft, id).unwrap());
    }
    world.settle(10 * MINUTE);
    assert_eq!(totals(&world), [0, 2, 2]);
    request(&mut world, &[]);
    run(&mut world, MINUTE);
    assert_eq!(totals(&world)[0], 1);
}

#[test]
fn zones_that_differ_by_one_task_are_balanced() {
    let zone = Subject::parse_label("node.labels.zone").unwrap();
    let (mut world, ids) = crowded([web(5).with(|_, task| task.placement.spread = vec![zone])]);
    for (name, zone) in [("w1", "a"), ("w2", "a"), ("w3", "b")] {
        world.edit_node(name, |node| drop(node.spec.annotations.labels.insert("zone".into(), zone.into())));
    }
    for _ in 0..2 {
        request(&mut world, &[]);
        run(&mut world, MINUTE);
        assert_eq!((world.spread(&ids[0]).as_str(), moves(&world)), ("w1:2 w2:1 w3:2", 3));
        assert_eq!(failure(&world, &ids[0]), "", "no further move was tried");
    }
}

#[test]
fn no_task_stops_while_another_replica_is_down() {
    let (mut world, ids) = crowded([web(3)]);
    request(&mut world, &[]);
    world.passes();
    let other = world.view().tasks().find(|task| task.slot == 1).cloned().unwrap();
    world.set_task(&other, TaskState::Failed);
    world.agents();
    assert_eq!(run(&mut world, 4 * SECOND), 2);
    assert_eq!((moves(&world), failure(&world, &ids[0]).as_str()), (0, ""));
}

#[test]
fn the_dry_run_and_the_events_name_the_cause() {
    let (mut world, _) = crowded([starting_first(web(3))]);
    let mut dry = DryRun::new(world.view(), world.now, Seed(9));
    dry.write(|draft, _| control::request(draft, &[])).unwrap();
    let forecast = dry.finish(&|| true);
    let steps = forecast
        .steps
        .iter()
        .map(|step| format!("{} {} {}: {}", step.action.as_str(), step.name(), step.node, step.reason));
    assert_eq!(
        steps.collect::<Vec<_>>(),
        [
            "start web.3 w2: rebalancing",
            "stop web.3 w1: rebalancing",
            "start web.2 w3: rebalancing",
            "stop web.2 w1: rebalancing"
        ]
    );
    world.events = Some(Vec::new());
    request(&mut world, &[]);
    world.settle(MINUTE);
    let events = world.events.iter().flatten().filter_map(describe).filter(|event| event.action == "create");
    assert_eq!(events.map(|event| event.attributes["cause"].clone()).collect::<Vec<_>>(), ["rebalancing"; 2]);
}
