//! Changes that control loops make have the same consequences as commands.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::data::{Content, DataKind, DataReference, DataSpec};
use swarm_types::id::{IdSource, Seed};
use swarm_types::meta::{Annotations, Labels};
use swarm_types::service::pre_deploy::{PreDeploy, RunState, Step};
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;
use swarm_types::testing;

use crate::context::Context;
use crate::control::apply::{Command, NamedNetworks, Safeguards, apply};
use crate::service::release::tests::{command, deploy};
use crate::testbed::{Testbed, runs};

const PROGRAM: &str = "swarm-cronjob:1";

fn stored(world: &Testbed, name: &str) -> Arc<Service> {
    world.view().service_by_name(name).unwrap().clone()
}

fn with_step(mut spec: ServiceSpec) -> ServiceSpec {
    spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["up".into()])));
    spec
}

fn server(name: &str, image: &str) -> ServiceSpec {
    testing::service(name)
        .image(image)
        .with(|spec, _| spec.update.failure_action = FailureAction::Rollback)
        .build()
}

/// Completes the running tasks of pre-deploy steps and jobs.
fn complete(world: &mut Testbed) {
    for task in world.view().tasks().filter(|task| runs(task)) {
        if task.spec.job || Step::of(&task.service).is_some() {
            world.set_task(task, TaskState::Complete);
        }
    }
    world.settle(Duration::from_secs(60));
}

fn submit(world: &mut Testbed, commands: &[Command]) {
    command(world, |draft| {
        let now = draft.now();
        apply(draft, commands, &mut Context { now, ids: &mut IdSource::new(Seed(now.0)) }).unwrap();
    });
}

/// Returns a cluster in which swarm-cronjob runs the service `job`.
fn with_program() -> Testbed {
    let mut world = Testbed::new(&["w1"]);
    let mut job = testing::service("job").replicas(0).build();
    let labels = [("swarm.cronjob.enable", "true"), ("swarm.cronjob.schedule", "0 3 * * *")];
    job.annotations.labels = labels.map(|(name, value)| (name.into(), value.into())).into();
    deploy(&mut world, &[server("cron", PROGRAM), job]);
    assert!(!stored(&world, "job").is_scheduled());
    world
}

#[test]
fn an_automatic_rollback_returns_the_jobs_to_swarm_cronjob() {
    let mut world = with_program();
    world.crashing.push("other:1".into());
    deploy(&mut world, &[server("cron", "other:1")]);
    assert!(stored(&world, "cron").is_rolled_back_automatically());
    assert_eq!(stored(&world, "job").spec.schedule, None);
}

#[test]
fn a_release_after_a_step_takes_over_the_jobs_of_swarm_cronjob() {
    let mut world = with_program();
    deploy(&mut world, &[with_step(server("cron", "other:1"))]);
    assert!(!stored(&world, "job").is_scheduled());
    complete(&mut world);
    assert!(stored(&world, "job").is_scheduled());
}

#[test]
fn a_rotation_that_waits_for_a_step_repeats_no_finished_job() {
    let mut world = Testbed::new(&["w1"]);
    let annotations = Annotations { name: "key".into(), ..Annotations::default() };
    let secret = DataSpec { annotations, content: Content::from(b"1".to_vec()), is_template: false };
    submit(&mut world, &[Command::CreateData(DataKind::Secret, secret)]);
    let job = testing::service("job").with(|spec, task| {
        spec.mode = Mode::ReplicatedJob { completions: 1, concurrent: 1 };
        let (name, target) = ("key".into(), "key".into());
        task.container.data = vec![DataReference { name, target, mode: 0o444, ..DataReference::default() }];
    });
    let job = job.build();
    deploy(&mut world, &[job.clone(), server("web", "web:1")]);
    complete(&mut world);
    let update = |spec: ServiceSpec| {
        let old = stored(&world, &spec.annotations.name);
        let spec = NamedNetworks { spec, networks: Vec::new(), safeguards: Safeguards::default() };
        Command::UpdateService { id: old.id, version: old.meta.version, spec }
    };
    let rotate = Command::UpdateData {
        kind: DataKind::Secret,
        name: "key".into(),
        content: Some(Content::from(b"2".to_vec())),
        put_labels: Labels::new(),
        remove_labels: Vec::new(),
    };
    let commands = [rotate, update(job), update(with_step(server("web", "web:2")))];
    submit(&mut world, &commands);
    assert!(stored(&world, "job").has_open_release());
    complete(&mut world);
    let job = stored(&world, "job");
    assert_eq!((job.spec_version, world.view().tasks_of_service(&job.id).count()), (2, 1));
}

#[test]
fn a_rollback_to_a_version_fails_the_releases_that_await_its_step() {
    let mut world = Testbed::new(&["w1"]);
    deploy(&mut world, &[server("web", "web:1"), server("api", "api:1")]);
    deploy(&mut world, &[with_step(server("web", "web:2")), server("api", "api:2")]);
    let web = stored(&world, "web");
    submit(
        &mut world,
        &[Command::RollBackService {
            id: web.id,
            version: web.meta.version,
            to: crate::control::service::To::Version(1),
        }],
    );
    let api = stored(&world, "api");
    assert_eq!(api.spec.task.container.image, "api:1", "its migration has not run");
    assert_eq!(api.pending().map(|pending| pending.run.state), Some(RunState::Failed));
}
