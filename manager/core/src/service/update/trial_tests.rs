//! Which updates have a trial, and how long it takes. The stack model in `tests/sim` has the sequences of commands.

use std::time::Duration;

use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::container::{Mount, MountKind, Propagation, VolumeMount};
use swarm_types::service::release::TrialPhase;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::{FailureAction, RestartCondition, UpdateOrder};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::{ContainerStatus, TaskStatus};
use swarm_types::testing;

use super::*;
use crate::control::{self, history};
use crate::node::dispatcher::with_times;
use crate::service::rollout::{self, Since};
use crate::testbed::{Testbed, runs};

/// A service whose first image is `old`.
struct Web {
    world: Testbed,
    id: ServiceId,
}

impl Web {
    fn new(replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) -> Web {
        let mut spec = testing::service("web").replicas(replicas).image("old").build();
        edit(&mut spec);
        let mut world = Testbed::new(&["w1", "w2", "w3"]);
        let id = world.service(spec);
        let mut web = Web { world, id };
        web.wait(60);
        web
    }

    fn service(&self) -> Arc<Service> {
        self.world.view().service(&self.id).unwrap().clone()
    }

    fn wait(&mut self, seconds: u64) {
        self.world.settle(Duration::from_secs(seconds));
    }

    fn update(&mut self, edit: impl FnOnce(&mut ServiceSpec)) {
        let old = self.service();
        let mut spec = old.spec.clone();
        edit(&mut spec);
        self.world.change(|draft| {
            control::service::update(draft, &old.id, old.meta.version, spec).unwrap();
            history::record(draft, &Default::default(), |_| 0);
        });
        self.wait(0);
    }

    fn release(&mut self, image: &str) {
        self.update(|spec| Arc::make_mut(&mut spec.task).container.image = image.into());
    }

    fn scale(&mut self, replicas: u64) {
        self.update(|spec| spec.mode = Mode::Replicated { replicas });
    }

    /// Returns the numbers of running tasks with the images `old` and `new`.
    fn running(&self) -> [usize; 2] {
        ["old", "new"].map(|image| self.world.running(&self.id, image))
    }

    fn state(&self) -> UpdateState {
        self.service().update_status().unwrap().state
    }

    fn result(&self) -> Rollout {
        let service = self.service();
        rollout::read(&self.world.view(), &service, Since::change_of(&service), self.world.now).0
    }

    fn phase(&self) -> Option<TrialPhase> {
        trial_phase(&self.world.view(), &self.service(), self.world.now)
    }

    /// Changes the status of the youngest running task with the image `new`, as its node does.
    fn report(&mut self, edit: impl FnOnce(&mut TaskStatus)) {
        let view = self.world.view();
        let new = view.tasks().filter(|task| runs(task) && task.spec.container.image == "new");
        let task = new.max_by_key(|task| task.status.running_since).unwrap();
        let mut reported = task.status.clone();
        edit(&mut reported);
        let status = with_times(&task.status, reported, self.world.now);
        self.world.change(|draft| assert!(draft.put_task(Task { status, ..Task::clone(task) })));
        self.wait(0);
    }

    fn check(&mut self, state: HealthState, is_provisional: bool) {
        let health = Some(HealthStatus { state, is_provisional, ..HealthStatus::default() });
        self.report(|status| {
            status.container = Some(ContainerStatus { health, ..ContainerStatus::default() })
        });
    }

    fn end(&mut self, state: TaskState) {
        self.report(|status| status.state = state);
    }
}

fn start_first(spec: &mut ServiceSpec) {
    spec.update.order = UpdateOrder::StartFirst;
}

#[test]
fn only_the_first_batch_waits_for_the_monitoring_period() {
    let mut web = Web::new(6, |spec| spec.update.parallelism = 2);
    web.release("new");
    web.wait(4);
    assert_eq!((web.running(), web.phase()), ([4, 2], Some(TrialPhase::Monitoring)));
    web.wait(1);
    assert_eq!((web.running(), web.phase()), ([0, 6], None));
    web.wait(5);
    assert_eq!(web.result(), Rollout::Succeeded);
}

#[test]
fn the_whole_batch_must_pass() {
    let mut web = Web::new(4, |spec| spec.update.parallelism = 2);
    web.release("new");
    web.check(HealthState::Healthy, true);
    web.wait(30);
    assert_eq!((web.running(), web.phase()), ([2, 2], Some(TrialPhase::Confirming)));
    assert_eq!(web.result(), Rollout::InProgress);
    web.check(HealthState::Healthy, false);
    web.wait(4);
    assert_eq!(web.running(), [2, 2]);
    web.wait(1);
    assert_eq!(web.running(), [0, 4]);
}

#[test]
fn a_release_that_has_finished_has_passed() {
    let mut web =
        Web::new(3, |spec| Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::OnFailure);
    web.release("new");
    web.end(TaskState::Complete);
    assert_eq!(web.running(), [0, 2]);
}

#[test]
fn a_worker_that_exits_with_0_before_its_confirmation_has_passed() {
    let mut web = Web::new(3, |_| ());
    web.release("new");
    web.check(HealthState::Healthy, true);
    web.wait(20);
    web.end(TaskState::Complete);
    web.wait(20);
    assert_eq!((web.running(), web.result()), ([0, 3], Rollout::Succeeded));
}

#[test]
fn a_task_that_turns_unhealthy_in_time_fails_however_slowly_it_stops() {
    for replicas in [1, 3] {
        let mut web = Web::new(replicas, |_| ());
        web.release("new");
        web.wait(4);
        web.check(HealthState::Unhealthy, false);
        web.wait(10);
        assert_eq!((web.running()[1], web.result()), (1, Rollout::InProgress));
        web.end(TaskState::Failed);
        assert_eq!(web.state(), UpdateState::Paused);
    }
}

#[test]
fn a_task_that_its_host_stops_early_has_not_passed() {
    let mut web = Web::new(1, |_| ());
    web.release("new");
    web.wait(3);
    web.end(TaskState::Shutdown);
    web.wait(3);
    assert_eq!((web.running(), web.state()), ([0, 1], UpdateState::Updating));
    web.end(TaskState::Failed);
    assert_eq!(web.state(), UpdateState::Paused);
}

#[test]
fn the_confirmation_is_awaited_only_where_it_can_save_something() {
    let rolls_back = |spec: &mut ServiceSpec| spec.update.failure_action = FailureAction::Rollback;
    let awaits = |replicas, edit: &dyn Fn(&mut ServiceSpec)| {
        let mut web = Web::new(replicas, edit);
        web.release("new");
        web.check(HealthState::Healthy, true);
        web.wait(20);
        web.result() == Rollout::InProgress
    };
    assert!(awaits(2, &|_| ()), "a later batch");
    assert!(awaits(1, &start_first), "an old task");
    assert!(awaits(1, &rolls_back), "a rollback");
    let delayed = |spec: &mut ServiceSpec| {
        rolls_back(spec);
        spec.update.delay = Duration::from_secs(10);
    };
    assert!(awaits(1, &delayed), "a rollback, with a delay");
    assert!(!awaits(1, &|_| ()));
    assert!(!awaits(2, &|spec| spec.update.parallelism = 2));
    assert!(!awaits(3, &|spec| spec.update.failure_action = FailureAction::Continue));
    let all_at_once = |spec: &mut ServiceSpec| {
        rolls_back(spec);
        spec.update.parallelism = 0;
    };
    assert!(!awaits(3, &all_at_once));
}

#[test]
fn an_old_task_stays_unless_both_write_to_one_place() {
    let volume = || MountKind::Volume(VolumeMount::default());
    let bind = || MountKind::Bind {
        propagation: Propagation::default(),
        recursive: true,
        writable_below: false,
        make_source: false,
        follow: Default::default(),
    };
    for (kind, source, read_only, stays) in [
        (volume(), "data", false, false),
        (volume(), "data", true, true),
        (volume(), "", false, true),
        (bind(), "/srv/data", false, false),
        (bind(), "/srv/data", true, true),
        (bind(), "/var/run/docker.sock", false, true),
    ] {
        let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only };
        let mut web = Web::new(1, |spec| {
            start_first(spec);
            Arc::make_mut(&mut spec.task).container.mounts = vec![mount.clone()];
        });
        web.release("new");
        assert_eq!(web.running(), [usize::from(stays), 1], "{mount:?}");
        web.wait(5);
        assert_eq!((web.running(), web.result()), ([0, 1], Rollout::Succeeded), "{mount:?}");
    }
}

#[test]
fn restarts_and_returns_to_a_spec_that_has_worked_have_no_trial() {
    let mut web = Web::new(3, |_| ());
    for image in ["new", "third"] {
        web.release(image);
        web.wait(60);
    }
    web.release("new");
    assert_eq!(web.running(), [0, 3]);
    web.wait(60);
    web.update(|spec| Arc::make_mut(&mut spec.task).force_update += 1);
    let view = web.world.view();
    assert_eq!(view.tasks().filter(|task| runs(task) && task.spec.force_update == 1).count(), 3);
}

#[test]
fn a_restart_or_a_return_does_not_spare_a_failed_release_its_trial() {
    let mut web = Web::new(3, start_first);
    web.release("new");
    web.end(TaskState::Failed);
    web.update(|spec| Arc::make_mut(&mut spec.task).force_update += 1);
    assert_eq!(web.running(), [3, 1]);
    web.end(TaskState::Failed);
    web.release("third");
    web.wait(60);
    web.release("new");
    assert_eq!(web.running(), [0, 1]);
}

#[test]
fn scaling_leaves_a_release_paused_until_one_of_its_replicas_has_worked() {
    let mut web = Web::new(3, |_| ());
    web.release("new");
    web.end(TaskState::Failed);
    for replicas in [2, 1, 3] {
        web.scale(replicas);
        web.wait(60);
        assert_eq!(
            (web.running(), web.state()),
            ([usize::try_from(replicas).unwrap(), 0], UpdateState::Paused)
        );
    }
    web.update(|_| ());
    assert_eq!(web.running(), [2, 1], "the repeated deploy begins a trial");
    web.end(TaskState::Failed);
    web.wait(60);
    web.scale(4);
    web.wait(60);
    assert_eq!((web.running(), web.state()), ([0, 4], UpdateState::Completed));
}

#[test]
fn a_repeated_deploy_has_a_new_trial_although_the_first_one_has_passed() {
    let mut web = Web::new(4, |spec| {
        start_first(spec);
        spec.update.delay = Duration::from_secs(6);
    });
    web.release("new");
    web.wait(7);
    web.end(TaskState::Failed);
    web.wait(60);
    assert_eq!((web.running(), web.state()), ([2, 2], UpdateState::Paused));
    web.update(|spec| spec.update.delay = Duration::ZERO);
    web.wait(4);
    assert_eq!(web.running(), [2, 3]);
    web.wait(1);
    assert_eq!(web.running(), [0, 4]);
}

#[test]
fn a_tolerated_failure_moves_the_trial_to_the_next_slot() {
    let mut web = Web::new(4, |spec| {
        spec.update.max_failure_permille = 250;
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::None;
    });
    web.release("new");
    web.end(TaskState::Failed);
    web.wait(60);
    assert_eq!((web.running(), web.state()), ([0, 3], UpdateState::Completed));
}

#[test]
fn a_node_without_a_directory_does_not_end_the_trial() {
    let mut web = Web::new(3, |_| ());
    let mut spec = web.service().spec.clone();
    Arc::make_mut(&mut spec.task).container.image = "new".into();
    web.world.service(spec);
    web.world.passes();
    let view = web.world.view();
    let mut rejected = Task::clone(view.tasks().find(|task| !runs(task)).unwrap());
    (rejected.status.state, rejected.status.reason) = (TaskState::Rejected, TaskReason::NoBindSource);
    web.world.change(|draft| assert!(draft.put_task(rejected)));
    web.wait(4);
    assert_eq!(web.running(), [2, 1]);
}

#[test]
fn an_update_without_a_record_of_its_trial_ends_correctly() {
    for (end, state) in [(None, UpdateState::Completed), (Some(TaskState::Failed), UpdateState::Paused)] {
        let mut web = Web::new(4, |spec| spec.update.delay = Duration::from_secs(10));
        web.release("new");
        web.wait(11);
        let mut service = Service::clone(&web.service());
        service.releases.current.note(phase::Event::Began(phase::Proof::Due));
        web.world.change(|draft| assert!(draft.put_service(service)));
        web.wait(0);
        if let Some(end) = end {
            web.end(end);
        }
        web.wait(60);
        assert_eq!(web.state(), state);
    }
}
