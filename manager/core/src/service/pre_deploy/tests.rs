//! Tests of releases with a step.

use std::time::Duration;

use swarm_types::data::{Content, DataKind, DataReference, DataSpec};
use swarm_types::id::{IdSource, Seed};
use swarm_types::meta::{Annotations, Labels};
use swarm_types::service::ServiceSpec;
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Dependency, Mode};
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;
use swarm_types::testing;

use super::*;
use crate::control::apply::{Command, NamedNetworks, apply};
use crate::control::{self, Denied};
use crate::service::rollout::{self, Since};
use crate::store::Draft;
use crate::testbed::{Loops, Testbed};

const MINUTE: Duration = Duration::from_secs(60);

fn plain(name: &str, image: &str) -> ServiceSpec {
    testing::service(name).image(image).replicas(2).build()
}

fn web(image: &str) -> ServiceSpec {
    let step = PreDeploy { on_rollback: vec!["down".into()], ..PreDeploy::new(vec!["up".into()]) };
    let mut spec = ServiceSpec { pre_deploy: Some(Box::new(step)), ..plain("web", image) };
    spec.update.failure_action = FailureAction::Rollback;
    spec
}

fn stored(world: &Testbed, name: &str) -> Arc<Service> {
    world.view().service_by_name(name).unwrap().clone()
}

/// Creates or updates the services in one transaction, and lets a minute pass.
fn deploy(world: &mut Testbed, specs: Vec<ServiceSpec>) -> Result<(), Denied> {
    let view = world.view();
    let command = |spec: ServiceSpec| {
        let old = view.service_by_name(&spec.annotations.name).map(|old| (old.id, old.meta.version));
        let spec = NamedNetworks { safeguards: Default::default(), spec, networks: Vec::new() };
        match old {
            Some((id, version)) => Command::UpdateService { id, version, spec },
            None => Command::CreateService(spec),
        }
    };
    let commands: Vec<Command> = specs.into_iter().map(command).collect();
    submit(world, &commands)
}

/// Runs the commands in one transaction, and lets a minute pass.
fn submit(world: &mut Testbed, commands: &[Command]) -> Result<(), Denied> {
    let (mut draft, mut ids) = (Draft::new(world.view(), world.now), IdSource::new(Seed(world.now.0)));
    apply(&mut draft, commands, &mut Context { now: world.now, ids: &mut ids })?;
    world.commit(&draft.into_transaction());
    world.settle(MINUTE);
    Ok(())
}

fn roll_back(world: &mut Testbed) {
    let service = stored(world, "web");
    world.change(|draft| control::service::rollback(draft, &service.id, service.meta.version).unwrap());
    world.settle(MINUTE);
}

fn live_steps(world: &Testbed) -> Vec<Arc<Task>> {
    world.view().tasks().filter(|task| Step::of(&task.service).is_some() && task.is_live()).cloned().collect()
}

/// Ends the only step that runs, and returns its name, image and command.
fn end_step(world: &mut Testbed, state: TaskState) -> String {
    let steps = live_steps(world);
    assert_eq!(steps.len(), 1, "{steps:?}");
    world.set_task(&steps[0], state);
    world.settle(MINUTE);
    let container = &steps[0].spec.container;
    format!("{} {} {}", steps[0].name(), container.image, container.args.join(" "))
}

fn running(world: &Testbed, name: &str, image: &str) -> usize {
    world.running(&stored(world, name).id, image)
}

fn result(world: &Testbed, name: &str) -> String {
    let service = stored(world, name);
    match rollout::read(&world.view(), &service, Since::change_of(&service), world.now).0 {
        Rollout::Failed(failure) => format!("{}: {}", failure.cause.as_str(), failure.message),
        other @ (Rollout::InProgress | Rollout::Succeeded) => other.as_str().to_owned(),
    }
}

/// Returns a cluster on which `web:1` runs.
fn released() -> Testbed {
    let mut world = Testbed::new(&["a", "b"]);
    deploy(&mut world, vec![web("web:1")]).unwrap();
    assert_eq!(world.tasks(&stored(&world, "web").id), "", "a new service waits for its step");
    assert_eq!(end_step(&mut world, TaskState::Complete), "web.pre-deploy web:1 up");
    assert_eq!(running(&world, "web", "web:1"), 2);
    world
}

#[test]
fn tasks_are_replaced_after_one_run_whatever_the_leader() {
    let mut world = released();
    deploy(&mut world, vec![web("web:2")]).unwrap();
    assert_eq!(stored(&world, "web").newest_spec().task.container.image, "web:2");
    let step = live_steps(&world)[0].id;
    world.loops = Loops::restore(&world.view());
    deploy(&mut world, vec![web("web:2")]).unwrap();
    assert_eq!(live_steps(&world).iter().map(|task| task.id).collect::<Vec<_>>(), [step]);
    assert_eq!((running(&world, "web", "web:1"), result(&world, "web").as_str()), (2, "in_progress"));
    assert_eq!(end_step(&mut world, TaskState::Complete), "web.pre-deploy web:2 up");
    world.loops = Loops::restore(&world.view());
    world.settle(MINUTE);
    assert_eq!((running(&world, "web", "web:2"), result(&world, "web").as_str()), (2, "succeeded"));
    assert!(live_steps(&world).is_empty());
}

#[test]
fn a_failure_changes_no_service_of_the_deploy() {
    let mut world = released();
    deploy(&mut world, vec![plain("worker", "web:1")]).unwrap();
    let before = [stored(&world, "web"), stored(&world, "worker")];
    let next = || vec![web("web:2"), plain("worker", "web:2")];
    deploy(&mut world, next()).unwrap();
    end_step(&mut world, TaskState::Failed);
    for old in &before {
        let name = &old.spec.annotations.name;
        let new = stored(&world, name);
        assert_eq!((&new.spec, new.previous_spec()), (&old.spec, old.previous_spec()));
        assert_eq!(running(&world, name, "web:1"), 2);
        assert!(result(&world, name).starts_with("pre_deploy: "), "{}", result(&world, name));
        assert_eq!(report::failure(&new).is_some(), name == "web", "one alert");
    }
    let attributes = report::changes(&before[0], &stored(&world, "web"));
    assert_eq!(attributes[0], ("predeploy".to_owned(), "failed".to_owned()));
    deploy(&mut world, next()).unwrap();
    end_step(&mut world, TaskState::Complete);
    assert_eq!((running(&world, "web", "web:2"), running(&world, "worker", "web:2")), (2, 2));
}

#[test]
fn what_the_step_depends_on_is_updated_first() {
    let mut world = released();
    deploy(&mut world, vec![plain("db", "db:1")]).unwrap();
    let depends_on = vec![Dependency { service: "db".into(), ..Dependency::default() }];
    deploy(&mut world, vec![ServiceSpec { depends_on, ..web("web:2") }, plain("db", "db:2")]).unwrap();
    assert_eq!((running(&world, "db", "db:2"), running(&world, "web", "web:1")), (2, 2));
    assert!(live_steps(&world)[0].meta.created_at >= stored(&world, "db").meta.updated_at);
}

#[test]
fn a_step_that_hangs_is_stopped() {
    let mut world = released();
    deploy(&mut world, vec![web("web:2")]).unwrap();
    world.settle(5 * MINUTE);
    assert!(result(&world, "web").contains("did not finish within 5m"), "{}", result(&world, "web"));
    assert_eq!((live_steps(&world).len(), running(&world, "web", "web:1")), (0, 2));
}

#[test]
fn a_pending_release_allows_scaling_and_a_rollback_cancels_it() {
    let mut world = released();
    deploy(&mut world, vec![web("web:2")]).unwrap();
    for image in ["web:3", "web:1"] {
        let denied = deploy(&mut world, vec![web(image)]).unwrap_err().to_string();
        assert!(denied.contains("has a pending release"), "{denied}");
    }
    deploy(&mut world, vec![ServiceSpec { mode: Mode::Replicated { replicas: 3 }, ..web("web:1") }]).unwrap();
    assert_eq!((live_steps(&world).len(), running(&world, "web", "web:1")), (1, 3));
    roll_back(&mut world);
    assert_eq!((live_steps(&world).len(), running(&world, "web", "web:1")), (0, 3));
    assert_eq!(report::failure(&stored(&world, "web")), None);
}

#[test]
fn a_rollback_reports_the_migration_and_runs_its_command() {
    let mut world = released();
    deploy(&mut world, vec![web("web:2")]).unwrap();
    world.broken.push("web:2".into());
    let migrated = format!("the pre-deploy step has migrated the data at {}", world.now);
    let step = live_steps(&world).remove(0);
    world.set_task(&step, TaskState::Complete);
    // The image is rejected for the tasks of the service only.
    let limit = world.now.plus(MINUTE);
    while stored(&world, "web").undo_run().is_none() {
        assert!(world.now < limit, "no rollback:\n{}", world.tasks(&stored(&world, "web").id));
        world.pass();
        world.agents();
        world.now = world.now.plus(Duration::from_millis(100));
    }
    world.broken.clear();
    world.settle(MINUTE);
    assert_eq!(
        world.update_of(&stored(&world, "web").id),
        format!("rollback_completed: rollback completed; {migrated}")
    );
    assert_eq!(result(&world, "web"), "in_progress");
    assert_eq!(end_step(&mut world, TaskState::Failed), "web.on-rollback web:2 down");
    assert!(result(&world, "web").contains(&format!("{migrated}; on_rollback failed")));
    assert!(report::failure(&stored(&world, "web")).is_some());
    assert_eq!(running(&world, "web", "web:1"), 2);
}

#[test]
fn the_return_to_an_undone_release_runs_its_step_again() {
    let mut world = released();
    deploy(&mut world, vec![web("web:2")]).unwrap();
    end_step(&mut world, TaskState::Complete);
    roll_back(&mut world);
    assert_eq!(end_step(&mut world, TaskState::Complete), "web.on-rollback web:2 down");
    roll_back(&mut world);
    assert_eq!(running(&world, "web", "web:1"), 2);
    assert_eq!(end_step(&mut world, TaskState::Complete), "web.pre-deploy web:2 up");
    assert_eq!(running(&world, "web", "web:2"), 2);
}

#[test]
fn the_step_is_removed_with_its_service() {
    let mut world = released();
    deploy(&mut world, vec![web("web:2")]).unwrap();
    let id = stored(&world, "web").id;
    world.change(|draft| control::service::remove(draft, &id).unwrap());
    world.loops = Loops::restore(&world.view());
    world.settle(MINUTE);
    assert_eq!(world.view().tasks().count(), 0);
}

#[test]
fn on_rollback_does_not_follow_the_step_of_a_later_release() {
    let mut world = released();
    deploy(&mut world, vec![web("web:2")]).unwrap();
    end_step(&mut world, TaskState::Complete);
    let mut service = Service::clone(&stored(&world, "web"));
    service.releases.migration.as_mut().unwrap().undo = Some(Run::default());
    for (state, is_due) in
        [(RunState::Succeeded, false), (RunState::Waiting, false), (RunState::Failed, true)]
    {
        let run = Run { state, ..Run::default() };
        service.releases.next =
            Some(Box::new(PendingRelease { has_step: true, run, ..PendingRelease::default() }));
        assert_eq!(is_undo_due(&world.view(), &service), is_due, "{state:?}");
    }
}

#[test]
fn a_first_release_that_has_failed_is_no_previous_spec() {
    let mut world = Testbed::new(&["a", "b"]);
    deploy(&mut world, vec![web("web:0")]).unwrap();
    end_step(&mut world, TaskState::Failed);
    deploy(&mut world, vec![web("web:1")]).unwrap();
    end_step(&mut world, TaskState::Complete);
    assert_eq!(running(&world, "web", "web:1"), 2);
    assert_eq!(stored(&world, "web").previous_spec(), None);
}

#[test]
fn a_new_secret_after_a_failed_step_has_a_result_of_its_own() {
    let mut world = Testbed::new(&["a", "b"]);
    let annotations = Annotations { name: "key".into(), ..Annotations::default() };
    let key = DataSpec { annotations, content: Content::from(b"one".to_vec()), is_template: false };
    submit(&mut world, &[Command::CreateData(DataKind::Secret, key)]).unwrap();
    for (image, end) in [("web:1", TaskState::Complete), ("web:2", TaskState::Failed)] {
        let mut spec = web(image);
        let reference =
            DataReference { name: "key".into(), target: "key".into(), ..DataReference::default() };
        Arc::make_mut(&mut spec.task).container.data = vec![reference];
        deploy(&mut world, vec![spec]).unwrap();
        end_step(&mut world, end);
    }
    let update = Command::UpdateData {
        kind: DataKind::Secret,
        name: "key".into(),
        content: Some(Content::from(b"two".to_vec())),
        put_labels: Labels::new(),
        remove_labels: Vec::new(),
    };
    submit(&mut world, &[update]).unwrap();
    assert_eq!((running(&world, "web", "web:1"), result(&world, "web").as_str()), (2, "succeeded"));
}

#[test]
fn a_failure_in_the_deploy_counts_after_its_service_is_changed_again() {
    let mut world = released();
    deploy(&mut world, vec![plain("api", "api:1")]).unwrap();
    let api = ServiceSpec { pre_deploy: web("web:2").pre_deploy, ..plain("api", "api:2") };
    deploy(&mut world, vec![web("web:2"), api]).unwrap();
    let step = live_steps(&world).into_iter().find(|task| task.name() == "api.pre-deploy").unwrap();
    world.set_task(&step, TaskState::Failed);
    world.settle_now();
    deploy(&mut world, vec![plain("api", "api:1")]).unwrap();
    assert_eq!(stored(&world, "api").pending(), None);
    assert_eq!(end_step(&mut world, TaskState::Complete), "web.pre-deploy web:2 up");
    assert_eq!(running(&world, "web", "web:1"), 2);
    assert_eq!(end_step(&mut world, TaskState::Complete), "web.on-rollback web:2 down");
}

#[test]
fn a_change_during_a_pending_release_is_rejected_or_outlasts_its_failure() {
    let labelled = |image: &str, name: &str| {
        let mut spec = web(image);
        spec.annotations.labels.insert(name.into(), "2".into());
        spec
    };
    let scaled = ServiceSpec { mode: Mode::Replicated { replicas: 3 }, ..web("web:1") };
    for (change, remains) in [
        (labelled("web:2", "swarmd.stack.revision"), Some(web("web:1"))),
        (scaled.clone(), Some(scaled)),
        (labelled("web:2", "note"), None),
        (labelled("web:1", "note"), None),
        (web("web:1"), None),
        (web("web:3"), None),
    ] {
        let mut world = released();
        deploy(&mut world, vec![web("web:2")]).unwrap();
        let is_accepted = deploy(&mut world, vec![change.clone()]).is_ok();
        end_step(&mut world, TaskState::Failed);
        assert_eq!(is_accepted.then(|| stored(&world, "web").spec.clone()), remains, "{change:?}");
    }
}
