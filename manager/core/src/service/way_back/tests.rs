use swarm_types::service::Mode;
use swarm_types::task::policy::FailureAction;
use swarm_types::testing;

use super::*;
use crate::control::service::{self, To};
use crate::service::release::tests::{command, deploy, update};
use crate::testbed::Testbed;

fn world(image: &str, action: FailureAction) -> Testbed {
    let mut spec = testing::service("web").replicas(2).image(image).build();
    spec.update.failure_action = action;
    let mut world = Testbed::new(&["w1"]);
    world.crashing.push("bad".into());
    deploy(&mut world, &[spec]);
    world
}

fn web(world: &Testbed) -> Arc<Service> {
    world.view().service_by_name("web").unwrap().clone()
}

fn release(world: &mut Testbed, image: &str) {
    update(world, "web", |spec| Arc::make_mut(&mut spec.task).container.image = image.into());
}

fn restart(world: &mut Testbed) {
    update(world, "web", |spec| Arc::make_mut(&mut spec.task).force_update += 1);
}

/// Returns the image after the rollback, or the refusal.
fn roll_back(world: &mut Testbed, to: To) -> String {
    let (old, mut result) = (web(world), Ok(()));
    command(world, |draft| result = service::roll_back(draft, &old.id, old.meta.version, to));
    result.map_or_else(|denied| denied.to_string(), |()| web(world).spec.task.container.image.clone())
}

#[test]
fn any_number_of_restarts_is_skipped_except_by_docker() {
    for (restarts, to, image) in
        [(1, To::LastGood, "v1"), (25, To::LastGood, "v1"), (1, To::Previous, "buggy")]
    {
        let mut world = world("v1", FailureAction::Pause);
        release(&mut world, "buggy");
        (0..restarts).for_each(|_| restart(&mut world));
        assert_eq!(roll_back(&mut world, to), image, "{restarts} {to:?}");
        assert_eq!(world.running(&web(&world).id, image), 2);
    }
}

#[test]
fn a_scale_before_a_restart_is_undone_without_new_tasks() {
    let mut world = world("v1", FailureAction::Pause);
    update(&mut world, "web", |spec| spec.mode = Mode::Replicated { replicas: 3 });
    restart(&mut world);
    let version = web(&world).spec_version;
    roll_back(&mut world, To::LastGood);
    assert_eq!(
        (web(&world).spec.mode, web(&world).spec_version),
        (Mode::Replicated { replicas: 2 }, version)
    );
}

#[test]
fn a_restart_that_has_failed_is_undone() {
    let mut world = world("v1", FailureAction::Pause);
    release(&mut world, "v2");
    world.crashing.push("v2".into());
    restart(&mut world);
    assert_eq!((web(&world).is_paused(), find(&world.view(), &web(&world))), (true, WayBack::Previous));
}

#[test]
fn without_an_earlier_release_that_worked_only_docker_returns() {
    let refusal = "service web has no earlier release that is known to work";
    let mut restarted = world("v1", FailureAction::Pause);
    restart(&mut restarted);
    assert!(roll_back(&mut restarted, To::LastGood).starts_with(refusal));
    let mut repaired = world("bad", FailureAction::Pause);
    release(&mut repaired, "v2");
    assert!(roll_back(&mut repaired, To::LastGood).starts_with(refusal));
    assert_eq!(roll_back(&mut repaired, To::Previous), "bad");
    assert_eq!(repaired.running(&web(&repaired).id, "v2"), 1, "it has a trial");
}

#[test]
fn a_release_that_is_undone_already_stays_so() {
    for action in [FailureAction::Pause, FailureAction::Rollback] {
        let mut world = world("v1", action);
        release(&mut world, "v2");
        release(&mut world, "bad");
        assert_eq!(roll_back(&mut world, To::LastGood), "v2", "{action:?}");
        let before = web(&world);
        assert_eq!((roll_back(&mut world, To::LastGood).as_str(), web(&world)), ("v2", before), "{action:?}");
    }
}
