//! Runs every short sequence of releases, scales, rollbacks and drains, and checks after each commit that none makes a
//! failed release worse.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{ServiceId, TaskId};
use swarm_types::node::Availability;
use swarm_types::service::{Mode, Service, ServiceSpec, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::policy::{FailureAction, UpdateOrder};
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::time::Timestamp;

use crate::control::{self, Denied};
use crate::slot::state::key_of;
use crate::store::{Draft, SlotKey, View};
use crate::testbed::{Testbed, runs};

const SECOND: Duration = Duration::from_secs(1);
/// The default monitoring period.
const MONITOR: Duration = Duration::from_secs(5);
/// Time for which a task of the image `late` runs.
const LATE: Duration = Duration::from_secs(3);
/// Time that a task of the image `slow` needs to start.
const SLOW: Duration = Duration::from_secs(13);
/// Seconds between two steps: a slow release is still in progress, and a task that fails late runs for the second time.
const STEP_SECONDS: u32 = 9;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The name of the image says how its tasks behave.
    Release(&'static str),
    ScaleUp,
    ScaleDown,
    Label,
    Rollback,
    Drain,
}

const STEPS: [Step; 9] = [
    Step::Release("good"),
    Step::Release("fails"),
    Step::Release("late"),
    Step::Release("slow"),
    Step::ScaleUp,
    Step::ScaleDown,
    Step::Label,
    Step::Rollback,
    Step::Drain,
];

fn image(spec: &ServiceSpec) -> &str {
    &spec.task.container.image
}

fn is_sound(image: &str) -> bool {
    image.starts_with("good") || image.starts_with("slow")
}

fn is_healthy(task: &Task) -> bool {
    runs(task) && is_sound(&task.spec.container.image)
}

/// A service with the parallelism 1, and what an observer knows of it.
#[derive(Clone)]
struct Run {
    world: Testbed,
    id: ServiceId,
    steps: Vec<Step>,
    /// Times at which slow tasks began to start.
    starting: BTreeMap<TaskId, Timestamp>,
    /// Slots in which a task has failed since a healthy one ran.
    failed: BTreeSet<SlotKey>,
    /// Slots whose healthy task an update has stopped, and in which none has run since.
    stopped: BTreeSet<SlotKey>,
    /// Images that have worked, the last one last.
    worked: Vec<String>,
    /// Spec before the last command, if that one worked.
    before: Option<ServiceSpec>,
    /// Scale that the user has asked for.
    mode: Mode,
}

impl Run {
    fn new(mode: Mode, order: UpdateOrder, action: FailureAction) -> Run {
        let mut spec = ServiceSpec { mode, ..testing::service("web").image("good").build() };
        (spec.update.order, spec.update.failure_action) = (order, action);
        let mut world = Testbed::new(&["w1", "w2", "w3"]);
        let id = world.service(spec);
        world.settle(2 * MONITOR);
        let (failed, stopped, worked) = (BTreeSet::new(), BTreeSet::new(), vec!["good".to_owned()]);
        Run {
            world,
            id,
            steps: Vec::new(),
            starting: BTreeMap::new(),
            failed,
            stopped,
            worked,
            before: None,
            mode,
        }
    }

    fn service(&self) -> Arc<Service> {
        self.world.view().service(&self.id).unwrap().clone()
    }

    fn check(&self, holds: bool, rule: &str) {
        let describe = || {
            let (spec, status) = (&self.service().spec, self.world.update_of(&self.id));
            let policy = (spec.mode, spec.update.order, spec.update.failure_action);
            format!(
                "{:?} with {policy:?}\n{} {status}\n{}",
                self.steps,
                image(spec),
                self.world.tasks(&self.id)
            )
        };
        assert!(holds, "{rule}: {}", describe());
    }

    fn command(&mut self, run: impl FnOnce(&mut Draft, u64) -> Result<(), Denied>) -> bool {
        let mut draft = Draft::new(self.world.view(), self.world.now);
        let is_accepted = run(&mut draft, self.service().meta.version).is_ok();
        if is_accepted {
            self.world.commit(&draft.into_transaction());
        }
        is_accepted
    }

    fn has_worked(&self, spec: &ServiceSpec) -> bool {
        self.worked.iter().any(|worked| worked == image(spec))
    }

    fn update(&mut self, change: impl FnOnce(&mut ServiceSpec)) {
        let (id, old) = (self.id, self.service().spec.clone());
        let mut spec = old.clone();
        change(&mut spec);
        self.command(|draft, version| control::service::update(draft, &id, version, spec.clone()));
        self.check(self.service().spec == spec, "a change takes effect");
        self.mode = spec.mode;
        self.before = Some(old).filter(|old| self.has_worked(old));
    }

    fn roll_back(&mut self) {
        let (id, old) = (self.id, self.service().spec.clone());
        let is_accepted = self.command(|draft, version| control::service::rollback(draft, &id, version));
        let new = self.service().spec.clone();
        if !self.has_worked(&old) {
            self.check(
                self.worked.last().unwrap() == image(&new),
                "a rollback returns to the last spec that worked",
            );
        } else if let Some(before) = &self.before {
            self.check(*before == new, "a rollback undoes a successful change");
        }
        self.check(self.has_worked(&new), "a rollback deploys no release that has not worked");
        if is_accepted {
            self.mode = new.mode;
            self.worked.push(image(&new).to_owned());
            self.before = Some(old).filter(|old| self.has_worked(old));
        }
    }

    /// Runs the command of a step. Returns false if the step does not apply.
    fn take(&mut self, step: Step) -> bool {
        self.steps.push(step);
        let number = self.steps.len();
        match (step, self.mode) {
            (Step::Release(kind), _) => {
                self.update(|spec| {
                    Arc::make_mut(&mut spec.task).container.image = format!("{kind}:{number}")
                });
            }
            (Step::ScaleUp, Mode::Replicated { replicas }) => {
                self.update(|spec| spec.mode = Mode::Replicated { replicas: replicas + 1 });
            }
            (Step::ScaleDown, Mode::Replicated { replicas: replicas @ 2.. }) => {
                self.update(|spec| spec.mode = Mode::Replicated { replicas: replicas - 1 });
            }
            (Step::ScaleUp | Step::ScaleDown, _) => return false,
            (Step::Label, _) => {
                self.update(|spec| drop(spec.annotations.labels.insert("n".into(), number.to_string())))
            }
            (Step::Rollback, _) => self.roll_back(),
            (Step::Drain, _) => {
                let view = self.world.view();
                let Some(node) =
                    ["w1", "w2"].into_iter().find(|node| view.node(&(*node).into()).unwrap().takes_tasks())
                else {
                    return false;
                };
                self.world.edit_node(node, |node| node.spec.availability = Availability::Drain);
            }
        }
        true
    }

    /// Returns the state that the agent of a task reports now.
    fn report(&mut self, task: &Task) -> Option<TaskState> {
        let (state, now) = (task.status.state, self.world.now);
        let is = |kind: &str| task.spec.container.image.starts_with(kind);
        match task.desired_state {
            _ if state < TaskState::Assigned || state.is_terminal() => None,
            TaskState::Running if state == TaskState::Running => {
                (is("late") && now.since(task.status.running_since) >= LATE).then_some(TaskState::Failed)
            }
            TaskState::Running if is("fails") => Some(TaskState::Failed),
            TaskState::Running
                if is("slow") && now.since(*self.starting.entry(task.id).or_insert(now)) < SLOW =>
            {
                None
            }
            desired => Some(desired.min(TaskState::Shutdown)).filter(|next| *next > state),
        }
    }

    fn second(&mut self) {
        loop {
            let (before, old) = (self.world.view(), self.service());
            if self.world.pass() {
                self.observe(&before, &old);
                continue;
            }
            let reports = before.tasks().filter_map(|task| Some((task, self.report(task)?)));
            let reports: Vec<_> = reports.collect();
            if reports.is_empty() {
                break;
            }
            for (task, state) in reports {
                self.world.set_task(task, state);
                if state == TaskState::Failed {
                    self.failed.insert(key_of(task));
                }
            }
        }
        self.world.now = self.world.now.plus(SECOND);
        self.note_success();
    }

    /// Checks the changes of a plan.
    fn observe(&mut self, before: &View, old: &Service) {
        let (view, new) = (self.world.view(), self.service());
        if old.spec != new.spec {
            self.check(
                self.worked.last().unwrap() == image(&new.spec),
                "an automatic rollback returns to the last spec that worked",
            );
            self.before = None;
        }
        self.check(new.spec.mode == self.mode, "the scale stays");
        let slots = |holds: fn(&Task) -> bool| {
            view.tasks().filter(|task| holds(task)).map(|task| key_of(task)).collect()
        };
        let [filled, running, healthy]: [BTreeSet<SlotKey>; 3] =
            [Task::is_wanted, runs, is_healthy].map(slots);
        self.failed.retain(|slot| filled.contains(slot) && !healthy.contains(slot));
        self.stopped.retain(|slot| filled.contains(slot) && !running.contains(slot));
        // This action tells the update to continue in spite of failures.
        let continues =
            new.spec.update.failure_action == FailureAction::Continue && !is_sound(image(&new.spec));
        for task in before.tasks().filter(|task| is_healthy(task) && !healthy.contains(&key_of(task))) {
            let is_drained = !view.node(&task.node).unwrap().takes_tasks();
            if !is_drained && filled.contains(&key_of(task)) {
                let has_budget = self.failed.is_empty() && self.stopped.is_empty();
                self.check(has_budget || continues, "no healthy task stops while another slot is broken");
                self.stopped.extend(Some(key_of(task)).filter(|slot| !running.contains(slot)));
            }
        }
    }

    fn is_completed(&self) -> bool {
        self.service().update_state() == Some(UpdateState::Completed)
    }

    fn note_success(&mut self) {
        let (view, service) = (self.world.view(), self.service());
        let has_lasted = |task: &Arc<Task>| {
            task.spec == service.spec.task
                && runs(task)
                && self.world.now.since(task.status.running_since) >= MONITOR
        };
        let works = self.is_completed() || view.tasks().filter(|task| task.is_wanted()).all(has_lasted);
        if works && !self.has_worked(&service.spec) && is_sound(image(&service.spec)) {
            self.worked.push(image(&service.spec).to_owned());
        }
    }

    fn a_good_release_completes(mut self) {
        self.take(Step::Release("good"));
        for _ in 0..60 {
            self.second();
            if self.is_completed() {
                break;
            }
        }
        let wanted = match self.mode {
            Mode::Replicated { replicas } => usize::try_from(replicas).unwrap(),
            Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => {
                self.world.view().nodes().filter(|node| node.takes_tasks()).count()
            }
        };
        let running = self.world.running(&self.id, image(&self.service().spec));
        self.check(self.is_completed() && running == wanted, "a good release completes");
    }

    /// Continues with every sequence of up to `steps` steps. Returns their number.
    fn explore(self, steps: u32) -> usize {
        let mut count = 1;
        for step in STEPS.into_iter().filter(|_| steps > 0) {
            let mut next = self.clone();
            if next.take(step) {
                (0..STEP_SECONDS).for_each(|_| next.second());
                count += next.explore(steps - 1);
            }
        }
        self.a_good_release_completes();
        count
    }
}

fn explore(steps: u32) {
    for mode in [Mode::Replicated { replicas: 3 }, Mode::Global] {
        for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
            for action in [FailureAction::Pause, FailureAction::Rollback, FailureAction::Continue] {
                let count = Run::new(mode, order, action).explore(steps);
                assert!(count > 7_usize.pow(steps), "only {count} sequences");
            }
        }
    }
}

#[test]
fn no_three_steps_make_a_failed_release_worse() {
    explore(3);
}

#[test]
#[ignore = "takes minutes: cargo xtask prove updates"]
fn no_four_steps_make_a_failed_release_worse() {
    explore(4);
}
