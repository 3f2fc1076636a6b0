use super::*;
use crate::store::Draft;
use proptest::prelude::*;
use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::id::{IdSource, Seed};
use swarm_types::task::ContainerStatus;

fn world() -> View {
    let mut draft = Draft::new(View::default(), Timestamp(1));
    let mut task = Task { id: "t".into(), node: "n".into(), ..Task::default() };
    task.status.state = TaskState::Assigned;
    draft.put_task(task);
    View::clone(&draft)
}

fn reported(state: TaskState) -> TaskStatus {
    TaskStatus { state, ..TaskStatus::default() }
}

fn take(statuses: &mut Statuses, view: &View, status: TaskStatus) -> Verdict {
    statuses.take(view, &"n".into(), "t".into(), status, Timestamp(9))
}

fn commit(statuses: &mut Statuses, view: &mut View) -> usize {
    let mut plan = Plan::new(view.clone(), Timestamp(9));
    statuses.plan(&mut plan, &mut Context { now: Timestamp(9), ids: &mut IdSource::new(Seed(1)) });
    plan.fresh().iter().for_each(|event| statuses.observe(event));
    *view = View::clone(&plan);
    plan.len()
}

#[test]
fn passing_states_stay_in_memory() {
    let (mut statuses, mut view) = (Statuses::default(), world());
    assert_eq!(take(&mut statuses, &view, reported(TaskState::Preparing)), Verdict::Passing);
    assert_eq!(commit(&mut statuses, &mut view), 0);
    assert_eq!(statuses.newer(&"t".into()).unwrap().state, TaskState::Preparing);
    assert_eq!(take(&mut statuses, &view, reported(TaskState::Accepted)), Verdict::Ignored);
    assert_eq!(take(&mut statuses, &view, reported(TaskState::Running)), Verdict::Commit);
    assert_eq!(commit(&mut statuses, &mut view), 1);
    let status = &view.task(&"t".into()).unwrap().status;
    assert_eq!((status.state, status.applied_at), (TaskState::Running, Timestamp(9)));
    assert_eq!(statuses.newer(&"t".into()), None, "the store says it now");
    assert_eq!(take(&mut statuses, &view, reported(TaskState::Running)), Verdict::Ignored);
}

#[test]
fn the_times_of_the_confirmation_and_of_the_loss_of_health_are_stored() {
    use HealthState::{Healthy, Unhealthy};
    let (mut statuses, mut view) = (Statuses::default(), world());
    let mut report = |at, task_state, state, is_provisional| {
        let health = Some(HealthStatus { state, is_provisional, ..HealthStatus::default() });
        let container = Some(ContainerStatus { health, ..ContainerStatus::default() });
        let status = TaskStatus { container, ..reported(task_state) };
        statuses.take(&view, &"n".into(), "t".into(), status, Timestamp(at));
        commit(&mut statuses, &mut view);
        let status = &view.task(&"t".into()).unwrap().status;
        ([status.running_since.0, status.confirmed_at.0, status.unhealthy_since.0], status.is_provisional())
    };
    assert_eq!(report(10, TaskState::Running, Healthy, true), ([10, 0, 0], true));
    assert_eq!(report(20, TaskState::Running, Healthy, false), ([10, 20, 0], false));
    assert_eq!(report(30, TaskState::Running, Unhealthy, false), ([10, 20, 30], false));
    // The daemon restarts before it has stopped the container.
    assert_eq!(report(40, TaskState::Running, Healthy, true), ([10, 20, 0], false));
    assert_eq!(report(50, TaskState::Running, Unhealthy, true), ([10, 20, 50], false));
    assert_eq!(report(60, TaskState::Failed, Unhealthy, true), ([10, 20, 50], false));
}

/// Regression: a node returned after a power failure without the request to stop the task, and its report caused the
/// rollback of an update.
#[test]
fn a_task_that_was_to_stop_did_not_end_by_itself() {
    let (mut statuses, mut view) = (Statuses::default(), world());
    take(&mut statuses, &view, reported(TaskState::Running));
    commit(&mut statuses, &mut view);
    let mut draft = Draft::new(view.clone(), Timestamp(9));
    let mut task = Task::clone(view.task(&"t".into()).unwrap());
    task.desired_state = TaskState::Shutdown;
    draft.put_task(task);
    let mut view = View::clone(&draft);
    let lost = TaskStatus { err: "supervisor lost".into(), ..reported(TaskState::Failed) };
    assert_eq!(take(&mut statuses, &view, lost), Verdict::Commit);
    assert_eq!(commit(&mut statuses, &mut view), 1);
    let status = &view.task(&"t".into()).unwrap().status;
    assert_eq!((status.state, status.err.as_str()), (TaskState::Shutdown, "supervisor lost"));
    assert_eq!(status.running_since, Timestamp(9), "it is known how long it ran");
}

#[test]
fn only_the_owner_speaks_and_only_of_what_is_there() {
    let (mut statuses, view) = (Statuses::default(), world());
    let running = reported(TaskState::Running);
    let other = statuses.take(&view, &"m".into(), "t".into(), running.clone(), Timestamp(9));
    assert_eq!(other, Verdict::Ignored);
    let gone = statuses.take(&view, &"n".into(), "x".into(), running, Timestamp(9));
    assert_eq!(gone, Verdict::NoSuchTask);
    for state in [TaskState::Remove, TaskState::Orphaned, TaskState::Assigned] {
        assert_eq!(take(&mut statuses, &view, reported(state)), Verdict::Ignored, "{state}");
    }
}

#[test]
fn a_running_task_may_get_another_container_status() {
    let (mut statuses, mut view) = (Statuses::default(), world());
    take(&mut statuses, &view, reported(TaskState::Running));
    commit(&mut statuses, &mut view);
    let container = Some(ContainerStatus { pid: 7, ..ContainerStatus::default() });
    let with = TaskStatus { container, ..reported(TaskState::Running) };
    assert_eq!(take(&mut statuses, &view, with.clone()), Verdict::Commit);
    assert_eq!(commit(&mut statuses, &mut view), 1);
    let words = TaskStatus { message: "still".into(), ..with };
    assert_eq!(take(&mut statuses, &view, words), Verdict::Passing);
}

#[test]
fn a_lost_plan_is_made_again() {
    let (mut statuses, mut view) = (Statuses::default(), world());
    take(&mut statuses, &view, reported(TaskState::Failed));
    let before = view.clone();
    let mut ids = IdSource::new(Seed(1));
    let mut lost = Plan::new(before, Timestamp(9));
    statuses.plan(&mut lost, &mut Context { now: Timestamp(9), ids: &mut ids });
    assert_eq!((lost.len(), commit(&mut statuses, &mut view)), (1, 0));
    statuses.replan();
    assert_eq!(commit(&mut statuses, &mut view), 1);
}

proptest! {
    #[test]
    fn states_only_grow_and_the_first_end_stands(
        states in proptest::collection::vec(0..TaskState::ALL.len(), 0..12),
        commits in proptest::collection::vec(any::<bool>(), 12),
    ) {
        let (mut statuses, mut view) = (Statuses::default(), world());
        for (state, now) in states.into_iter().zip(commits) {
            let before = view.task(&"t".into()).unwrap().status.clone();
            take(&mut statuses, &view, reported(TaskState::ALL[state]));
            if now {
                commit(&mut statuses, &mut view);
            }
            let after = view.task(&"t".into()).unwrap().status.clone();
            prop_assert!(after.state >= before.state);
            prop_assert!(!before.state.is_terminal() || after == before);
        }
    }
}

#[test]
fn what_ended_while_its_node_was_down_did_not_end_by_itself() {
    let (mut statuses, mut view) = (Statuses::default(), world());
    take(&mut statuses, &view, reported(TaskState::Running));
    commit(&mut statuses, &mut view);
    let mut draft = Draft::new(view.clone(), Timestamp(9));
    let mut task = Task::clone(view.task(&"t".into()).unwrap());
    task.desired_state = TaskState::Running;
    task.status.set_err(TaskReason::NodeDown, crate::node::absence::NODE_DOWN);
    draft.put_task(task);
    let mut view = View::clone(&draft);
    take(&mut statuses, &view, reported(TaskState::Failed));
    commit(&mut statuses, &mut view);
    assert_eq!(view.task(&"t".into()).unwrap().status.state, TaskState::Shutdown);
}

#[test]
fn a_missing_folder_is_missing_on_a_node() {
    let (mut statuses, mut view) = (Statuses::default(), world());
    let mut draft = Draft::new(view.clone(), Timestamp(1));
    draft.put_node(swarm_types::testing::node("n"));
    view = View::clone(&draft);
    let err = "invalid mount config for type \"bind\": bind source path does not exist: /srv/data";
    let reason = TaskReason::NoBindSource;
    take(&mut statuses, &view, TaskStatus { reason, err: err.into(), ..reported(TaskState::Rejected) });
    commit(&mut statuses, &mut view);
    let task = view.task(&"t".into()).unwrap();
    assert_eq!(task.status.err, format!("node n: {err}"));
    assert!(task.lacks_folder());
}

/// A running task may be reported any number of times, each time with another text.
#[test]
fn repeated_reports_of_one_state_are_written_now_and_then() {
    let (mut statuses, mut view) = (Statuses::default(), world());
    let err = |n: usize| format!("{n}{}", "x".repeat(60_000));
    let mut written = 0;
    for n in 0..100 {
        take(&mut statuses, &view, TaskStatus { err: err(n), ..reported(TaskState::Running) });
        written += commit(&mut statuses, &mut view);
    }
    assert_eq!(written, 18, "the first, and a megabyte");
    take(&mut statuses, &view, reported(TaskState::Failed));
    assert_eq!(commit(&mut statuses, &mut view), 1, "that it has ended does not wait");
}

#[test]
fn the_stored_reason_for_a_missing_user_namespace_stays() {
    let mut draft = Draft::new(world(), Timestamp(9));
    let mut task = Task::clone(draft.task(&"t".into()).unwrap());
    std::sync::Arc::make_mut(&mut task.spec).container.privileges.userns =
        swarm_types::container::user_namespace::Userns::Private;
    draft.put_task(task);
    let running = |why: &str| {
        let container = ContainerStatus { without_userns: why.into(), ..ContainerStatus::default() };
        TaskStatus { container: Some(container), ..reported(TaskState::Running) }
    };
    let (mut statuses, mut view) = (Statuses::default(), View::clone(&draft));
    assert_eq!(take(&mut statuses, &view, running("it was started by an older swarmd")), Verdict::Commit);
    commit(&mut statuses, &mut view);
    assert_eq!(take(&mut statuses, &view, running("")), Verdict::Ignored);
}
