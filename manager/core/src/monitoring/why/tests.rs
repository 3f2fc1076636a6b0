//! Plants faults, carries out each printed remedy word by word, and lets the control loops show that it helps.

mod case;

use std::sync::Arc;

use swarm_types::id::{IdSource, NodeId, Seed};
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::service::{Mode, ServiceSpec, UpdateState};
use swarm_types::task::placement::{Constraint, Platform, Subject};
use swarm_types::task::state::TaskState;
use swarm_types::testing::{self, SpecBuilder};
use swarm_types::text::{decimal, size, words};

use super::*;
use crate::monitoring::alert::wanted;
use crate::slot::condition::runs;
use crate::testbed::Testbed;
use crate::{control, volume};

const SETTLE: Duration = Duration::from_secs(10);
/// Memory that the program of the tests needs.
const PROGRAM_BYTES: u64 = 100 << 20;

fn web() -> SpecBuilder {
    testing::service("web")
}

fn run(world: &mut Testbed, spec: SpecBuilder) {
    world.service(spec.build());
    world.settle(SETTLE);
}

fn drain(world: &mut Testbed, node: &str) {
    world.edit_node(node, |node| node.spec.availability = Availability::Drain);
    world.settle(SETTLE);
}

fn label(world: &mut Testbed, node: &str, key: &str, value: &str) {
    world.edit_node(node, |node| drop(node.spec.annotations.labels.insert(key.into(), value.into())));
}

/// Lets the running task of `web` fail a second later.
fn fail(world: &mut Testbed, is_out_of_memory: bool) {
    world.settle(Duration::from_secs(1));
    let view = world.view();
    let id = view.service_by_name("web").unwrap().id;
    let mut task = Task::clone(view.tasks_of_service(&id).find(|task| runs(task)).unwrap());
    (task.status.state, task.status.applied_at) = (TaskState::Failed, world.now);
    task.status.err = "task: non-zero exit (137)".into();
    task.status.container.get_or_insert_default().oom_killed = is_out_of_memory;
    world.change(|draft| assert!(draft.put_task(task)));
    world.settle_now();
}

fn findings(world: &Testbed, reference: &str) -> Vec<Finding> {
    Query { view: &world.view(), now: world.now, reported: &|_| None, problems: &[] }
        .about(Kind::Any, reference)
        .unwrap()
}

fn printed(world: &Testbed, reference: &str) -> String {
    let mut lines = Vec::new();
    for finding in findings(world, reference) {
        lines.push(format!("{}: {}", finding.subject, finding.text));
        lines.extend(finding.details);
        lines.extend(finding.remedies.iter().map(ToString::to_string));
    }
    lines.join("\n")
}

fn assert_prints(world: &Testbed, reference: &str, parts: &[&str]) {
    let text = printed(world, reference);
    parts.iter().for_each(|part| assert!(text.contains(part), "no `{part}` in:\n{text}"));
}

/// True if all tasks of `web` run with enough memory, and no update has stopped.
fn is_healthy(world: &Testbed) -> bool {
    let view = world.view();
    let service = view.service_by_name("web").unwrap();
    let tasks: Vec<&Arc<Task>> = view.tasks_of_service(&service.id).filter(|task| task.is_wanted()).collect();
    let has_memory = |task: &Task| !(1..PROGRAM_BYTES).contains(&task.spec.resources.limits.memory_bytes);
    let state = service.update_state();
    matches!(state, None | Some(UpdateState::Completed | UpdateState::RollbackCompleted))
        && !tasks.is_empty()
        && tasks.len() as u64 == wanted(&view, service)
        && tasks.iter().all(|task| runs(task) && has_memory(task))
}

/// Carries out one step of a remedy, with the functions that answer the commands of users.
fn carry_out(world: &mut Testbed, step: &str) {
    let words = words::split(step).unwrap();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["swarmctl", "node", "update", flag, value, node] => update_node(world, node, flag, value),
        ["swarmctl", "service", "update", ref flags @ .., name] => update_service(world, name, flags),
        ["swarmctl", "service", "scale", pair] => {
            let (name, replicas) = pair.split_once('=').unwrap();
            update_service(world, name, &["--replicas", replicas]);
        }
        ["swarmctl", "service", "restart", name] => update_service(world, name, &["--force"]),
        ["swarmctl", "service", "rollback", name] => {
            let service = world.view().service_by_name(name).unwrap().clone();
            world.change(|draft| {
                control::service::rollback(draft, &service.id, service.meta.version).unwrap()
            });
        }
        ["swarmctl", "volume", "move", "--to", node, name] => move_volume(world, name, node.into()),
        ["on", node, "start", ..] => world.set_state(node.trim_end_matches(':'), NodeState::Ready),
        ["on", node, .., "--allow-host-access"] => {
            world.edit_node(node.trim_end_matches(':'), |node| node.description.allows_host_access = true);
        }
        ["join", number, ref rest @ ..] => join(world, number.parse().unwrap(), rest),
        _ => panic!("unknown step: {step}"),
    }
}

fn update_node(world: &mut Testbed, name: &str, flag: &str, value: &str) {
    let node = world.view().node(&name.into()).unwrap().clone();
    let mut spec = node.spec.clone();
    match (flag, value.split_once('=')) {
        ("--availability", None) if value == "active" => spec.availability = Availability::Active,
        ("--label-add", Some((key, value))) => drop(spec.annotations.labels.insert(key.into(), value.into())),
        _ => panic!("unknown flag: {flag} {value}"),
    }
    world.change(|draft| control::node::update(draft, &node.id, node.meta.version, spec, &[]).unwrap());
}

fn update_service(world: &mut Testbed, name: &str, flags: &[&str]) {
    let service = world.view().service_by_name(name).unwrap().clone();
    let mut spec = service.spec.clone();
    if flags == ["--force"] {
        Arc::make_mut(&mut spec.task).force_update += 1;
    } else {
        flags.chunks(2).for_each(|pair| set_flag(&mut spec, pair[0], pair[1]));
    }
    world.change(|draft| control::service::update(draft, &service.id, service.meta.version, spec).unwrap());
}

fn set_flag(spec: &mut ServiceSpec, flag: &str, value: &str) {
    let task = Arc::make_mut(&mut spec.task);
    let port = || {
        let number =
            |key: &str| value.split(',').find_map(|field| field.strip_prefix(key)?.parse::<u16>().ok());
        let (published, target) = (number("published=").unwrap_or(0), number("target=").unwrap());
        Port { published, target, mode: PublishMode::Host, ..Port::default() }
    };
    match flag {
        "--replicas" => spec.mode = Mode::Replicated { replicas: value.parse().unwrap() },
        "--reserve-cpu" => task.resources.reservations.nano_cpus = decimal::cpus(value).unwrap(),
        "--reserve-memory" => task.resources.reservations.memory_bytes = size::parse(value).unwrap(),
        "--limit-memory" => task.resources.limits.memory_bytes = size::parse(value).unwrap(),
        "--replicas-max-per-node" => task.placement.max_replicas_per_node = value.parse().unwrap(),
        "--constraint-rm" => {
            task.placement.constraints.retain(|one| *one != Constraint::parse(value).unwrap())
        }
        "--restart-delay" => task.restart.delay = duration::parse(value, duration::Units::Go).unwrap(),
        "--generic-resource-rm" => task.generic.retain(|kind, _| kind != value),
        "--generic-resource-add" => {
            let (kind, number) = value.split_once('=').unwrap();
            task.generic.insert(kind.into(), number.parse().unwrap());
        }
        "--publish-rm" => spec.endpoint.ports.retain(|one| *one != port()),
        "--publish-add" => spec.endpoint.ports.push(port()),
        _ => panic!("unknown flag: {flag}"),
    }
}

fn move_volume(world: &mut Testbed, name: &str, to: NodeId) {
    let id = world.view().volume_by_name(name).unwrap().id;
    let moving = |world: &Testbed| world.view().volume(&id).unwrap().moving.unwrap();
    world.change(|draft| assert_eq!(volume::moving::begin(draft, &id, to).err(), None));
    for step in [volume::moving::stop, volume::moving::arrive] {
        world.settle(SETTLE);
        let now = moving(world);
        world.change(|draft| assert_eq!(step(draft, &id, &now).err(), None));
    }
    world.settle(SETTLE);
    let now = moving(world);
    world.change(|draft| volume::moving::end(draft, &id, &now));
}

/// Adds nodes that have no more than the text demands.
fn join(world: &mut Testbed, number: u32, words: &[&str]) {
    let before = |unit: &str| words.windows(2).find(|pair| pair[1].starts_with(unit)).map(|pair| pair[0]);
    let platform = words.iter().find_map(|word| word.trim_end_matches(':').split_once('/'));
    for index in 0..number {
        let mut node = testing::node(&format!("new{index}"));
        node.description.resources.nano_cpus = decimal::cpus(before("CPUs").unwrap_or("0")).unwrap();
        node.description.resources.memory_bytes = before("MiB").unwrap_or("0").parse::<u64>().unwrap() << 20;
        if let Some((os, architecture)) = platform {
            node.description.platform = Platform { os: os.into(), architecture: architecture.into() };
        }
        world.node(node);
    }
}

#[test]
fn each_remedy_helps_in_each_planted_case() {
    let cases: Vec<&case::Case> = case::ALL.iter().flat_map(|cases| cases.iter()).collect();
    assert!(cases.len() >= 50, "{}", cases.len());
    let mut failures = Vec::new();
    for (number, (reason, remedy, plant)) in cases.into_iter().enumerate() {
        let planted = || {
            let mut world = Testbed::new(&["w1", "w2"]);
            plant(&mut world);
            world
        };
        let world = planted();
        let text = printed(&world, "web");
        let problems = findings(&world, "web").into_iter().filter(Finding::is_problem);
        let remedies: Vec<Remedy> = problems.flat_map(|finding| finding.remedies).collect();
        let is_proposed = remedies.iter().any(|one| one.to_string().contains(*remedy));
        if is_healthy(&world) || !text.contains(*reason) || !is_proposed {
            failures.push(format!("case {number}: expected a fault with `{reason}` and `{remedy}`:\n{text}"));
        }
        for remedy in remedies {
            let mut world = planted();
            remedy.steps.iter().for_each(|step| carry_out(&mut world, &step.to_string()));
            world.settle(Duration::from_secs(120));
            if !is_healthy(&world) {
                failures.push(format!("case {number}: no help from `{remedy}`:\n{}", printed(&world, "web")));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn a_wrong_port_gets_the_open_one_unless_that_would_drop_rules() {
    const WHY: &str = "where nothing listens; it listens on 80: use that port";
    let closed =
        |task: &str| swarm_types::network::set::ClosedTarget { task: task.into(), open_port: Some(80) };
    let steps = |domains: &[&str], is_restricted: bool| {
        let world = Testbed::new(&[]);
        let mut service = Service { spec: web().build(), ..Service::default() };
        service.spec.domains = domains.iter().map(|text| text.parse().unwrap()).collect();
        service.spec.endpoint.ports =
            vec![Port { published: 8000, target: 81, is_restricted, ..Port::default() }];
        let of_task = |task| match service.spec.domains.first() {
            Some(domain) => NetworkProblem::of_domain(domain, 81, closed(task), WHY),
            None => NetworkProblem::of_target("8000/tcp", 81, closed(task), WHY),
        };
        let problems = ["web.1", "web.2"].map(of_task);
        let query = Query { view: &world.view(), now: world.now, reported: &|_| None, problems: &problems };
        let remedies = query.service(&service).into_iter().flat_map(|finding| finding.remedies);
        remedies.flat_map(|remedy| remedy.steps).map(|step| step.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(
        steps(&["a.example:81", "*.b.example/api:81", "c.example:82"], false),
        ["swarmctl service update --domain-add a.example:80 --domain-add '*.b.example/api:80' web"]
    );
    let flags = "--publish-rm published=8000,target=81,protocol=tcp --publish-add published=8000,target=80,protocol=tcp";
    assert_eq!(steps(&[], false), [format!("swarmctl service update {flags} web")]);
    assert_eq!(steps(&["a.example:81", "b.example:81,compress"], false), [""; 0]);
    assert_eq!(steps(&[], true), [""; 0]);
}

#[test]
fn no_remedy_gives_up_data_or_takes_it_from_another_service() {
    let mut world = Testbed::new(&["w1", "w2"]);
    run(&mut world, case::with_data(web()));
    run(&mut world, case::with_data(testing::service("reader")));
    drain(&mut world, "w1");
    let remedies: Vec<Remedy> = findings(&world, "web").into_iter().flat_map(|one| one.remedies).collect();
    let expected = Remedy::new(
        Action::command(&["node", "update", "--availability", "active", "w1"]),
        "the task starts",
    );
    assert_eq!(remedies, [expected]);
    assert!(!printed(&world, "web").contains("reader"));
}

#[test]
fn the_reason_for_a_node_is_that_of_the_time_of_the_placement() {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    run(&mut world, testing::service("busy").replicas(2).constraint("node.hostname==w1"));
    run(&mut world, web().replicas(3));
    run(&mut world, testing::service("later").replicas(9));
    assert_prints(
        &world,
        "busy.1",
        &["placed on w1: no other node qualified", "constraint: node.hostname==w1"],
    );
    assert_prints(&world, "web.1", &["placed on w2: of 3 nodes that qualified, it had the lowest ID"]);
    assert_prints(&world, "web.2", &["placed on w3", "the fewest tasks (0; the next had 2)"]);
    assert_prints(&world, "web.3", &["placed on w1", "the fewest tasks of the service (0; the next had 1)"]);
}

#[test]
fn a_placement_preference_is_named() {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    for (node, zone) in [("w1", "a"), ("w2", "a"), ("w3", "b")] {
        label(&mut world, node, "zone", zone);
    }
    let spread = vec![Subject::NodeLabel("zone".into())];
    run(&mut world, web().replicas(2).with(|_, task| task.placement.spread = spread));
    assert_prints(&world, "web.2", &["placed on w3", "placement preference (0; the next had 1)"]);
}

#[test]
fn a_replacement_names_its_cause() {
    let mut world = Testbed::new(&["w1", "w2"]);
    run(&mut world, web());
    assert!(!printed(&world, "web").contains("replaced"));
    let first = world.view().tasks().next().unwrap().id;
    drain(&mut world, "w1");
    assert_prints(
        &world,
        "web.1",
        &[format!("replaced task {}", first.short()).as_str(), "node w1 was drained"],
    );
    assert_prints(&world, first.as_str(), &["stopped: node w1 was drained", "replaced by task"]);
    run(&mut world, web().image("image:2").with(|_, task| task.container.env = vec!["KEY=secret".into()]));
    assert_prints(&world, "web.1", &["the service changed: image image:1 to image:2, environment"]);
    assert!(!printed(&world, "web").contains("secret"));
    fail(&mut world, false);
    let parts = ["failed on w2 after ", "non-zero exit (137)", "restart 1", "after the restart delay of 5s"];
    assert_prints(&world, "web", &parts);
}

#[test]
fn a_node_shows_its_reservations_and_what_cannot_come() {
    let mut world = Testbed::new(&["w1", "w2"]);
    drain(&mut world, "w2");
    run(&mut world, web().replicas(2).reserve(1, 6144));
    let parts = [
        "w1: 1 task; reserved: 1 of 4 CPUs, 6 GiB of 8 GiB",
        "web: 1 task, 1 CPUs, 6 GiB",
        "w1: insufficient memory: needs 6 GiB, 2 GiB free",
    ];
    assert_prints(&world, "w1", &parts);
    assert!(!printed(&world, "w1").contains("active w2"));
    assert_prints(&world, "w2", &["accepts no tasks: its availability is drain", "--availability active w2"]);
    let view = world.view();
    let query = Query { view: &view, now: world.now, reported: &|_| None, problems: &[] };
    assert_eq!(
        query.about(Kind::Any, "nothing").unwrap_err().to_string(),
        "service, task or node nothing not found"
    );
    assert!(query.about(Kind::Node, "web").is_err());
}

#[test]
fn a_release_that_waits_for_its_step_is_explained() {
    let mut world = Testbed::new(&["w1"]);
    let mut spec = web().constraint("node.labels.disk==ssd").build();
    spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()])));
    let (mut ids, now) = (IdSource::new(Seed(7)), world.now);
    let mut draft = crate::store::Draft::new(world.view(), now);
    control::service::create(&mut draft, spec, &mut crate::context::Context { now, ids: &mut ids }).unwrap();
    world.commit(&draft.into_transaction());
    world.settle(SETTLE);
    assert_prints(&world, "web", &["web: the pre-deploy step runs before the release", "web.pre-deploy: "]);
    let step = world.view().tasks().next().unwrap().id;
    assert_prints(&world, step.as_str(), &["web.pre-deploy: ", "no suitable node"]);
}

#[test]
fn the_example_of_the_page_has_the_real_findings() {
    let page = include_str!("../../../../../docs/why.md");
    let (_, example) = page.split_once("$ swarmctl why web\n").unwrap();
    let lines = example.lines().take_while(|line| *line != "```");
    let lines: Vec<&str> = lines.map(|line| line.trim_start().trim_start_matches("remedy: ")).collect();
    let mut world = Testbed::new(&["m1", "w1", "w2"]);
    drain(&mut world, "w2");
    // 2026-11-21 03:41 UTC
    world.now = Timestamp(1_795_232_460_000);
    // From the registry's answer about the image.
    let platform = Platform { os: "linux".into(), architecture: "amd64".into() };
    let spec = web().replicas(3).reserve(0, 6144).with(|_, task| task.placement.platforms = vec![platform]);
    run(&mut world, spec);
    // `swarmctl` prints the effect of a remedy on a line of its own.
    assert_eq!(printed(&world, "web"), lines.join("\n").replace("\n(", " ("));
}
