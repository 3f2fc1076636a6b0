//! Tests of the steps and limits of dry runs. `leader/forecasts.rs` compares them with real runs.
//!
//! Reads:   everything.
//! Writes:  nothing.
//! Never:   is part of a build.
//! Start:   [`forecast`].

use swarm_types::job::schedule::JobSchedule;
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::{RestartCondition, UpdateOrder};
use swarm_types::testing::service;
use swarm_types::time::schedule::Schedule;

use super::*;
use crate::testbed::Testbed;
use crate::{control, job};

const HOUR: Duration = Duration::from_secs(3600);

/// Returns two nodes with a task of `web` each.
fn world() -> (Testbed, ServiceId) {
    let mut world = Testbed::new(&["w1", "w2"]);
    let web = world.service(service("web").replicas(2).image("web:1").build());
    world.settle(HOUR);
    (world, web)
}

fn update(draft: &mut Draft, id: &ServiceId, spec: ServiceSpec) -> Result<(), Denied> {
    let version = draft.service(id).unwrap().meta.version;
    control::service::update(draft, id, version, spec)
}

/// Returns the steps of a command, one line each.
fn forecast(world: &Testbed, command: impl FnOnce(&mut Draft) -> Result<(), Denied>) -> Vec<String> {
    let mut run = DryRun::new(world.view(), world.now, Seed(9));
    run.write(|draft, _| command(draft)).unwrap();
    let forecast = run.finish(&|| true);
    assert!(forecast.is_complete, "{forecast:?}");
    let line = |step: &Step| {
        let Step { number, action, node, image, reason, .. } = step;
        format!("{number} {} {} {node} {image}: {reason}", action.as_str(), step.name())
    };
    forecast.steps.iter().map(line).collect()
}

#[test]
fn an_update_shows_tasks_nodes_order_and_reasons_beyond_its_delay() {
    let (world, web) = world();
    let spec = service("web").replicas(2).image("web:2").with(|spec, _| spec.update.delay = 24 * HOUR);
    let expected = [
        "1 stop web.1 w1 web:1: spec changed",
        "2 start web.1 w1 web:2: spec changed",
        "3 stop web.2 w2 web:1: spec changed",
        "4 start web.2 w2 web:2: spec changed",
    ];
    assert_eq!(forecast(&world, |draft| update(draft, &web, spec.build())), expected);
}

#[test]
fn a_pre_deploy_step_is_a_job_before_the_update() {
    let (world, web) = world();
    let mut spec = service("web").replicas(2).image("web:2").build();
    spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()])));
    let lines = forecast(&world, |draft| update(draft, &web, spec));
    let starts = ["1 start web.pre-deploy ", "2 complete web.pre-deploy ", "3 stop web.1 ", "4 start web.1 "];
    assert_eq!(lines.len(), 6, "{lines:#?}");
    assert!(lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)), "{lines:#?}");
}

#[test]
fn a_requested_run_is_shown_and_the_next_one_of_its_schedule_is_not() {
    let mut world = Testbed::new(&["w1"]);
    let mut spec = service("job").with(|_, task| task.restart.condition = RestartCondition::None).build();
    spec.mode = Mode::ReplicatedJob { completions: 1, concurrent: 1 };
    spec.schedule = Some(Box::new(JobSchedule::new(Schedule::parse("hourly").unwrap())));
    let job = world.service(spec);
    world.settle_now();
    let lines = forecast(&world, |draft| job::control::request(draft, &job).map(drop));
    assert_eq!(lines.len(), 2, "{lines:#?}");
    assert!(lines[0].starts_with("1 start job.") && lines[1].starts_with("2 complete job."), "{lines:#?}");
}

#[test]
fn a_task_on_a_silent_node_does_not_stop() {
    let (mut world, web) = world();
    world.set_state("w2", NodeState::Unknown);
    let expected = [
        "1 stop web.1 w1 web:1: service removed",
        "2 wait web.2 w2 web:1: stops when its node is back, which is unknown",
    ];
    assert_eq!(forecast(&world, |draft| control::service::remove(draft, &web)), expected);
}

#[test]
fn an_upgrade_starts_and_stops_no_task() {
    let (mut world, _) = world();
    world.edit_node("w1", |node| node.description.version = swarm_types::cluster::version::Version::PREVIOUS);
    assert_eq!(forecast(&world, |draft| upgrade_node(draft, &"w1".into())), [""; 0]);
}

#[test]
fn a_denied_command_is_denied() {
    let (world, web) = world();
    let mut run = DryRun::new(world.view(), world.now, Seed(9));
    let renamed = run.write(|draft, _| update(draft, &web, service("other").build()));
    assert_eq!(renamed, Err(Denied::Unsupported("renaming services is not supported")));
}

#[test]
fn a_dry_run_ends_when_its_time_is_over() {
    let (world, web) = world();
    let mut run = DryRun::new(world.view(), world.now, Seed(9));
    run.write(|draft, _| control::service::remove(draft, &web)).unwrap();
    assert_eq!(
        run.finish(&|| false),
        Forecast { steps: Vec::new(), outages: Vec::new(), is_complete: false }
    );
}

#[test]
fn a_dry_run_ends_at_its_limit_of_steps() {
    let (world, web) = world();
    let mut run = DryRun::new(world.view(), world.now, Seed(9));
    let spec = service("web").replicas(10_100).image("web:1").build();
    run.write(|draft, _| update(draft, &web, spec)).unwrap();
    let forecast = run.finish(&|| true);
    assert_eq!((forecast.steps.len(), forecast.is_complete), (MOST_STEPS, false));
}

#[test]
fn a_drain_warns_of_the_services_that_will_be_down() {
    let mut world = Testbed::new(&["w1"]);
    world.service(service("pair").replicas(2).build());
    world.service(service("single").build());
    world.service(service("first").with(|spec, _| spec.update.order = UpdateOrder::StartFirst).build());
    world.service(service("tied").constraint("node.hostname==w1").build());
    world.settle(HOUR);
    world.node(swarm_types::testing::node("w2"));
    let mut run = DryRun::new(world.view(), world.now, Seed(9));
    let mut drained = Node::clone(world.view().node(&"w1".into()).unwrap());
    drained.spec.availability = Availability::Drain;
    run.write(|draft, _| Ok(draft.put_node(drained))).unwrap();
    let mut texts = Vec::from_iter(run.finish(&|| true).outages.into_iter().map(|outage| outage.text));
    texts.sort();
    let expected = [
        "service single will be down until its next task runs: all of its tasks stop before that",
        "service tied will be down: no other node takes its tasks",
    ];
    assert_eq!(texts, expected);
}
