use std::sync::Arc;
use std::time::Duration;

use swarm_types::service::Mode;
use swarm_types::service::phase::Phase;
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::task::policy::FailureAction;
use swarm_types::testing;

use super::*;
use crate::control::{history, service};
use crate::service::release::tests::deploy;
use crate::testbed::Testbed;

const GOOD: Phase = Phase::Ended(Outcome::Good);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// A cluster with the service `web`. Commands let no time pass.
struct Web(Testbed);

impl Web {
    fn new(edit: impl FnOnce(&mut ServiceSpec)) -> Web {
        let mut spec = testing::service("web").replicas(2).image("v1").build();
        edit(&mut spec);
        let mut world = Testbed::new(&["w1"]);
        world.crashing.push("bad".into());
        deploy(&mut world, &[spec]);
        Web(world)
    }

    fn stored(&self) -> Arc<Service> {
        self.0.view().service_by_name("web").unwrap().clone()
    }

    fn update(&mut self, edit: impl FnOnce(&mut ServiceSpec)) {
        let old = self.stored();
        let mut spec = old.newest_spec().clone();
        edit(&mut spec);
        self.0.change(|draft| {
            service::update(draft, &old.id, old.meta.version, spec).unwrap();
            history::record(draft, &Author::default(), |_| 0);
        });
    }

    fn release(&mut self, image: &str) -> ReleaseId {
        self.update(|spec| Arc::make_mut(&mut spec.task).container.image = image.into());
        self.stored().releases.in_progress().unwrap()
    }

    fn roll_back(&mut self) {
        let old = self.stored();
        self.0.change(|draft| service::rollback(draft, &old.id, old.meta.version).unwrap());
    }

    fn phases(&self) -> Vec<Phase> {
        let releases = &self.stored().releases;
        let ended = releases.ended.iter().map(|ended| Phase::Ended(ended.outcome));
        let next = releases.next.iter().map(|next| next.release().phase());
        ended.chain([releases.current.phase()]).chain(next).collect()
    }
}

fn by_version(version: u64) -> Outcome {
    Outcome::Superseded(Successor { version, deploy: 0 })
}

#[test]
fn a_release_passes_its_trial_and_stays_good() {
    let mut web = Web::new(|_| ());
    let id = web.release("v2");
    assert_eq!(web.phases(), [GOOD, Phase::Trial]);
    web.0.settle(7 * SECOND);
    assert_eq!(web.phases(), [GOOD, Phase::Rolling]);
    web.0.settle(MINUTE);
    assert_eq!((web.phases(), web.stored().result_of(id)), (vec![GOOD; 2], None));
    web.roll_back();
    assert_eq!(web.phases(), [GOOD, GOOD, Phase::Rolling]);
    assert_eq!(web.stored().result_of(id), Some(Outcome::Good));
    web.0.settle(MINUTE);
    assert_eq!(web.phases(), [GOOD; 3]);
}

#[test]
fn a_release_that_is_replaced_or_rolled_back_keeps_that_result() {
    let mut web = Web::new(|_| ());
    let [second, third] = ["v2", "v3"].map(|image| web.release(image));
    web.roll_back();
    web.0.settle(MINUTE);
    let results = [second, third].map(|id| web.stored().result_of(id));
    assert_eq!(results, [Some(by_version(3)), Some(Outcome::Undone)]);
}

#[test]
fn scaling_a_label_a_restart_and_the_same_spec_supersede_nothing() {
    let mut web = Web::new(|_| ());
    let id = web.release("v2");
    web.update(|spec| spec.mode = Mode::Replicated { replicas: 3 });
    web.update(|spec| spec.annotations.labels.extend([("team".into(), "a".into())]));
    web.update(|spec| Arc::make_mut(&mut spec.task).force_update += 1);
    web.update(|_| ());
    assert_eq!(web.stored().releases.in_progress(), Some(id));
    web.0.settle(MINUTE);
    web.update(|spec| Arc::make_mut(&mut spec.task).force_update += 1);
    assert_eq!((web.phases(), web.stored().releases.current.base), (vec![GOOD, GOOD, Phase::Rolling], id));
}

#[test]
fn a_failure_remains_when_a_later_change_succeeds() {
    for action in [FailureAction::Pause, FailureAction::Rollback] {
        let mut web = Web::new(|spec| spec.update.failure_action = action);
        let id = web.release("bad");
        web.0.settle(MINUTE);
        assert_eq!((web.phases()[1], web.stored().result_of(id)), (Phase::Ended(Outcome::Failed), None));
        match action {
            FailureAction::Rollback => web.update(|spec| spec.mode = Mode::Replicated { replicas: 3 }),
            _ => web.roll_back(),
        }
        assert_eq!(web.stored().result_of(id), Some(Outcome::Failed));
    }
}

#[test]
fn a_first_release_is_good_only_if_it_has_worked() {
    assert_eq!(
        Web::new(|spec| Arc::make_mut(&mut spec.task).container.image = "bad".into()).phases(),
        [Phase::Rolling]
    );
    let mut web = Web::new(|spec| spec.mode = Mode::Replicated { replicas: 0 });
    assert_eq!(web.phases(), [Phase::Ended(Outcome::Untried)]);
    web.update(|spec| spec.mode = Mode::Replicated { replicas: 1 });
    assert_eq!(web.phases(), [Phase::Rolling]);
    web.0.settle(MINUTE);
    assert_eq!(web.phases(), [GOOD]);
}

#[test]
fn a_first_release_that_never_worked_has_a_trial_when_it_returns() {
    for (first, phase) in [("bad", Phase::Trial), ("v1", Phase::Rolling)] {
        let mut web = Web::new(|spec| Arc::make_mut(&mut spec.task).container.image = first.into());
        web.release("v2");
        web.0.settle(MINUTE);
        web.release(first);
        assert_eq!(web.stored().releases.current.phase(), phase, "{first}");
    }
}

#[test]
fn a_release_that_waits_for_its_step_ends_without_the_current_one() {
    let mut web = Web::new(|_| ());
    web.update(|spec| spec.pre_deploy = Some(Box::new(PreDeploy::new(vec!["migrate".into()]))));
    web.release("v2");
    web.release("v3");
    assert_eq!(web.phases(), [Phase::Ended(by_version(4)), GOOD, Phase::Waiting]);
    web.roll_back();
    assert_eq!(web.phases(), [Phase::Ended(by_version(4)), GOOD, Phase::Ended(Outcome::Undone)]);
}

#[test]
fn a_release_that_was_forgotten_is_no_success() {
    let mut web = Web::new(|_| ());
    let ids = Vec::from_iter((2..20).map(|number| web.release(&format!("v{number}"))));
    assert_eq!((web.phases().len(), web.stored().result_of(ids[0])), (11, Some(by_version(0))));
}

#[test]
fn no_automatic_rollback_returns_to_a_release_that_never_worked() {
    let mut web = Web::new(|spec| {
        Arc::make_mut(&mut spec.task).container.image = "bad".into();
        spec.update.failure_action = FailureAction::Rollback;
    });
    web.0.crashing.push("worse".into());
    web.release("worse");
    web.0.settle(MINUTE);
    assert_eq!((web.stored().spec.task.container.image.as_str(), web.stored().is_paused()), ("worse", true));
}
