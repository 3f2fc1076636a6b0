//! Cases that the stack model in `tests/sim` does not have: global services, stopped dependencies, data of older managers.

use std::time::Duration;

use swarm_types::id::{IdSource, Seed};
use swarm_types::job::schedule::JobSchedule;
use swarm_types::node::Availability;
use swarm_types::service::pre_deploy::{PreDeploy, RunState};
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Dependency, Mode, ServiceSpec};
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::time::schedule::Schedule;

use super::*;
use crate::context::Context;
use crate::control::apply::{Command, NamedNetworks, Safeguards, apply};
use crate::control::history;
use crate::control::service;
use crate::service::rollout::{self, Since};
use crate::store::Draft;
use crate::testbed::{Loops, Testbed, runs};

const MINUTE: Duration = Duration::from_secs(60);

/// Runs a command as a manager does, and lets a minute pass.
pub(crate) fn command(world: &mut Testbed, run: impl FnOnce(&mut Draft)) {
    world.change(|draft| {
        run(draft);
        history::record(draft, &Default::default(), |_| 0);
    });
    world.settle(MINUTE);
}

pub(crate) fn deploy(world: &mut Testbed, specs: &[ServiceSpec]) {
    submit(world, specs);
    world.settle(MINUTE);
}

/// Does the same as [`deploy`], and lets no time pass.
fn submit(world: &mut Testbed, specs: &[ServiceSpec]) {
    world.change(|draft| {
        let commands = specs.iter().map(|spec| {
            let old = draft.service_by_name(&spec.annotations.name);
            let spec =
                NamedNetworks { spec: spec.clone(), networks: Vec::new(), safeguards: Safeguards::default() };
            match old {
                Some(old) => Command::UpdateService { id: old.id, version: old.meta.version, spec },
                None => Command::CreateService(spec),
            }
        });
        let (commands, now): (Vec<Command>, _) = (commands.collect(), draft.now());
        apply(draft, &commands, &mut Context { now, ids: &mut IdSource::new(Seed(now.0)) }).unwrap();
        history::record(draft, &Default::default(), |_| 0);
    });
}

fn stored(world: &Testbed, name: &str) -> Arc<Service> {
    world.view().service_by_name(name).unwrap().clone()
}

pub(crate) fn update(world: &mut Testbed, name: &str, edit: impl FnOnce(&mut ServiceSpec)) {
    let old = stored(world, name);
    let mut spec = old.spec.clone();
    edit(&mut spec);
    command(world, |draft| service::update(draft, &old.id, old.meta.version, spec).unwrap());
}

fn scale(world: &mut Testbed, name: &str, replicas: u64) {
    update(world, name, |spec| spec.mode = Mode::Replicated { replicas });
}

fn set_image(world: &mut Testbed, name: &str, image: &str) {
    update(world, name, |spec| Arc::make_mut(&mut spec.task).container.image = image.into());
}

fn roll_back(world: &mut Testbed, name: &str) {
    let old = stored(world, name);
    command(world, |draft| service::rollback(draft, &old.id, old.meta.version).unwrap());
}

fn db(image: &str) -> ServiceSpec {
    testing::service("db").image(image).build()
}

fn web(image: &str, mode: Mode) -> ServiceSpec {
    let depends_on = vec![Dependency { service: "db".into(), ..Dependency::default() }];
    ServiceSpec { mode, depends_on, ..testing::service("web").image(image).build() }
}

const TWO: Mode = Mode::Replicated { replicas: 2 };

fn world(mode: Mode) -> Testbed {
    let mut world = Testbed::new(&["w1", "w2"]);
    world.crashing.push("bad".into());
    deploy(&mut world, &[db("db:1"), web("v1", mode)]);
    world
}

/// Returns the images of the running tasks of `web`.
fn serves(world: &Testbed) -> String {
    let view = world.view();
    let running = view.tasks_of_service(&stored(world, "web").id).filter(|task| runs(task));
    running.map(|task| task.spec.container.image.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn nodes_that_return_or_join_get_the_last_template_that_worked() {
    for (database, image) in [("bad", "v2"), ("db:1", "bad")] {
        let mut world = world(Mode::Global);
        deploy(&mut world, &[db(database), web(image, Mode::Global)]);
        for availability in [Availability::Drain, Availability::Active] {
            ["w1", "w2"]
                .iter()
                .for_each(|name| world.edit_node(name, |node| node.spec.availability = availability));
            world.settle(MINUTE);
        }
        world.node(testing::node("w3"));
        world.settle(MINUTE);
        assert_eq!(serves(&world), "v1 v1 v1", "{image}");
    }
}

#[test]
fn only_a_new_version_of_the_dependency_ends_the_hold() {
    let mut world = world(TWO);
    deploy(&mut world, &[db("bad"), web("v2", TWO)]);
    scale(&mut world, "db", 0);
    scale(&mut world, "db", 1);
    set_image(&mut world, "db", "db:1");
    update(&mut world, "db", |spec| Arc::make_mut(&mut spec.task).force_update += 1);
    set_image(&mut world, "web", "v3");
    scale(&mut world, "web", 0);
    scale(&mut world, "web", 3);
    assert_eq!(serves(&world), "v1 v1 v1");
    set_image(&mut world, "db", "db:2");
    assert_eq!(serves(&world), "v3 v3 v3");
}

#[test]
fn a_service_that_was_stopped_for_a_release_never_starts_the_old_one() {
    let mut world = world(TWO);
    scale(&mut world, "web", 0);
    deploy(&mut world, &[db("bad"), web("v2", TWO)]);
    assert_eq!(serves(&world), "");
    set_image(&mut world, "db", "db:2");
    assert_eq!(serves(&world), "v2 v2");
}

#[test]
fn scaling_forgets_neither_success_nor_failure() {
    let mut world = world(TWO);
    for image in ["v2", "bad"] {
        scale(&mut world, "web", 0);
        set_image(&mut world, "web", image);
        scale(&mut world, "web", 2);
        assert_eq!(stored(&world, "web").is_unproven(), image == "bad");
    }
    roll_back(&mut world, "web");
    assert_eq!(serves(&world), "v2 v2");
}

#[test]
fn a_first_release_that_was_held_is_no_target_of_a_rollback() {
    let mut world = Testbed::new(&["w1"]);
    world.crashing.push("bad".into());
    deploy(&mut world, &[db("bad"), web("v1", TWO)]);
    scale(&mut world, "web", 3);
    roll_back(&mut world, "web");
    set_image(&mut world, "web", "v2");
    assert_eq!((serves(&world).as_str(), stored(&world, "web").rollback_spec()), ("", None));
}

#[test]
fn a_release_that_is_replaced_by_hand_fails_those_that_awaited_its_step() {
    let mut world = world(TWO);
    let worker = |image| testing::service("worker").image(image).build();
    deploy(&mut world, &[worker("v1")]);
    let pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()])));
    deploy(&mut world, &[db("bad"), ServiceSpec { pre_deploy, ..web("v2", TWO) }, worker("v2")]);
    set_image(&mut world, "web", "v1.1");
    let worker = stored(&world, "worker");
    assert_eq!(world.running(&worker.id, "v1"), 1);
    assert_eq!(worker.pending().unwrap().run.state, RunState::Failed);
}

#[test]
fn a_release_that_awaits_a_running_step_has_not_failed() {
    let mut world = world(TWO);
    let worker = |image| testing::service("worker").image(image).build();
    deploy(&mut world, &[worker("v1")]);
    let pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()])));
    submit(&mut world, &[ServiceSpec { pre_deploy, ..web("v2", TWO) }, worker("v2")]);
    let result = |world: &Testbed| {
        let worker = stored(world, "worker");
        rollout::read(&world.view(), &worker, Since::change_of(&worker), world.now).0
    };
    assert_eq!(result(&world), Rollout::InProgress);
    world.settle(MINUTE);
    assert_eq!(result(&world), Rollout::InProgress);
}

#[test]
fn the_updates_of_an_older_manager_continue() {
    let mut world = world(TWO);
    deploy(&mut world, &[db("bad"), web("v2", TWO)]);
    let mut old = Service::clone(&stored(&world, "web"));
    old.releases.current.dependencies.as_mut().unwrap().needs = None;
    (old.releases.current.number, old.releases.previous.as_mut().unwrap().number) = (0, 0);
    world.change(|draft| assert!(draft.put_service(old)));
    world.loops = Loops::restore(&world.view());
    for task in world.view().tasks().filter(|task| runs(task)) {
        world.set_task(task, TaskState::Failed);
    }
    world.settle(MINUTE);
    scale(&mut world, "web", 3);
    roll_back(&mut world, "db");
    assert_eq!(serves(&world), "v1 v1 v1");
    deploy(&mut world, &[web("v2", TWO)]);
    assert_eq!(serves(&world), "v2 v2");
}

/// Ends the running tasks of `web`, and lets a minute pass.
fn end(world: &mut Testbed, state: TaskState) {
    for task in world.view().tasks_of_service(&stored(world, "web").id).filter(|task| runs(task)) {
        world.set_task(task, state);
    }
    world.settle(MINUTE);
}

#[test]
fn a_held_job_keeps_its_schedule() {
    let hourly = |image| {
        let schedule = Some(Box::new(JobSchedule::new(Schedule::parse("hourly").unwrap())));
        ServiceSpec { schedule, ..web(image, Mode::ReplicatedJob { completions: 1, concurrent: 1 }) }
    };
    let mut world = Testbed::new(&["w1"]);
    world.crashing.push("bad".into());
    deploy(&mut world, &[db("db:1"), hourly("v1")]);
    deploy(&mut world, &[db("bad"), hourly("v2")]);
    for _ in 0..2 {
        world.settle(60 * MINUTE);
        assert_eq!(serves(&world), "v1");
        end(&mut world, TaskState::Complete);
    }
    set_image(&mut world, "db", "db:2");
    world.settle(60 * MINUTE);
    assert_eq!(serves(&world), "v2");
}

#[test]
fn a_held_job_finishes_its_run_and_repeats_nothing() {
    let mode = Mode::ReplicatedJob { completions: 3, concurrent: 1 };
    let mut world = world(mode);
    end(&mut world, TaskState::Complete);
    deploy(&mut world, &[db("bad"), web("v2", mode)]);
    for state in [TaskState::Failed, TaskState::Complete, TaskState::Complete] {
        assert_eq!(serves(&world), "v1");
        end(&mut world, state);
    }
    assert_eq!(serves(&world), "");
    set_image(&mut world, "db", "db:2");
    assert_eq!(serves(&world), "v2");
}

#[test]
fn a_held_global_job_continues_also_on_a_new_node() {
    let mut world = world(Mode::GlobalJob);
    deploy(&mut world, &[db("bad"), web("v2", Mode::GlobalJob)]);
    world.node(testing::node("w3"));
    world.settle(MINUTE);
    assert_eq!(serves(&world), "v1 v1 v1");
    end(&mut world, TaskState::Complete);
    assert_eq!(serves(&world), "");
    set_image(&mut world, "db", "db:2");
    assert_eq!(serves(&world), "v2 v2 v2");
}

#[test]
fn a_held_service_keeps_its_limit_of_restarts() {
    let limited = |image| {
        let mut spec = web(image, Mode::Replicated { replicas: 1 });
        Arc::make_mut(&mut spec.task).restart.max_attempts = 2;
        spec
    };
    let mut world = Testbed::new(&["w1"]);
    world.crashing.push("bad".into());
    deploy(&mut world, &[db("db:1"), limited("v1")]);
    deploy(&mut world, &[db("bad"), limited("v2")]);
    for expected in ["v1", "v1", ""] {
        end(&mut world, TaskState::Failed);
        assert_eq!(serves(&world), expected);
    }
}

#[test]
fn a_template_that_returns_gets_its_number_again() {
    let mut world = world(TWO);
    let numbers = |world: &Testbed| {
        let web = stored(world, "web");
        (web.releases.current.number, web.releases.previous.as_ref().unwrap().number)
    };
    set_image(&mut world, "web", "v2");
    scale(&mut world, "web", 3);
    assert_eq!(numbers(&world), (2, 2));
    set_image(&mut world, "web", "bad");
    assert_eq!(numbers(&world), (3, 2));
    roll_back(&mut world, "web");
    assert_eq!(numbers(&world), (2, 3));
    // Only the task history still has this template.
    set_image(&mut world, "web", "v1");
    assert_eq!(numbers(&world), (1, 2));
    let (view, web) = (world.view(), stored(&world, "web"));
    assert_eq!(
        Vec::from_iter(
            view.tasks_of_service(&web.id).filter(|task| runs(task)).map(|task| task.release_number)
        ),
        [1; 3]
    );
}
