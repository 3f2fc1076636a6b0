//! Jobs with a schedule, as users see them.

use std::time::Duration;

use swarm_types::alert::AlertKind;
use swarm_types::job::run::RunResult::{self, Failed, Replaced, Running, Succeeded, TimedOut};
use swarm_types::job::run::Runs;
use swarm_types::job::schedule::{JobSchedule, Overlap};
use swarm_types::node::NodeState;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::RestartCondition;
use swarm_types::testing;
use swarm_types::time::schedule::Schedule;

use super::*;
use crate::control;
use crate::monitoring::alert::{Measured, Watcher};
use crate::monitoring::why::{Kind, Query};
use crate::testbed::{Loops, Testbed};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// Returns an hourly job. The testbed begins at 00:16:40.
fn job(change: impl FnOnce(&mut JobSchedule)) -> ServiceSpec {
    let mut schedule = JobSchedule::new(Schedule::parse("hourly").unwrap());
    change(&mut schedule);
    let mut spec =
        testing::service("job").with(|_, task| task.restart.condition = RestartCondition::None).build();
    (spec.mode, spec.schedule) =
        (Mode::ReplicatedJob { completions: 1, concurrent: 1 }, Some(Box::new(schedule)));
    spec
}

fn start(spec: ServiceSpec) -> (Testbed, ServiceId) {
    let mut world = Testbed::new(&["a", "b"]);
    let id = world.service(spec);
    world.settle_now();
    (world, id)
}

fn runs(world: &Testbed, id: &ServiceId) -> Runs {
    world.view().service(id).unwrap().runs.as_deref().cloned().unwrap()
}

/// Returns the hour and the result of each run.
fn results(world: &Testbed, id: &ServiceId) -> Vec<(u64, RunResult)> {
    runs(world, id).all.iter().map(|run| (run.due.0 / 3_600_000, run.result)).collect()
}

fn running(world: &Testbed) -> Vec<Arc<Task>> {
    world.view().tasks().filter(|task| task.status.state == TaskState::Running).cloned().collect()
}

fn end(world: &mut Testbed, state: TaskState) {
    running(world).iter().for_each(|task| world.set_task(task, state));
    world.settle_now();
}

fn alerts(world: &Testbed) -> Vec<AlertKind> {
    let changes = Watcher::default().look(&world.view(), &Measured::default(), world.now);
    changes.begun.into_keys().map(|key| key.kind).collect()
}

/// Lets a new leader begin at this minute.
fn take_over(world: &mut Testbed, minute: u64) {
    (world.now, world.loops) = (Timestamp(minute * 60_000), Loops::restore(&world.view()));
    world.settle_now();
}

#[test]
fn a_job_runs_when_it_is_due_and_not_after_a_change() {
    let (mut world, id) = start(job(|_| {}));
    assert_eq!(world.view().task_count(), 0);
    let before = world.view();
    world.settle(HOUR);
    assert_eq!(running(&world)[0].spec.container.env, ["SWARM_SCHEDULED_AT=1970-01-01T01:00:00Z"]);
    let event = describe(before.service(&id).unwrap(), world.view().service(&id).unwrap()).unwrap();
    assert_eq!(event["reason"], "scheduled by hourly");
    let mut changed = job(|_| {});
    Arc::make_mut(&mut changed.task).container.image = "image:2".into();
    world.service(changed);
    world.settle_now();
    assert_eq!((world.running(&id, "image:1"), world.view().task_count()), (1, 1));
    end(&mut world, TaskState::Failed);
    assert_eq!(alerts(&world), [AlertKind::RunFailed]);
    world.settle(HOUR);
    assert_eq!(world.running(&id, "image:2"), 1);
    end(&mut world, TaskState::Complete);
    assert_eq!((results(&world, &id), alerts(&world)), (vec![(1, Failed), (2, Succeeded)], vec![]));
}

#[test]
fn after_an_outage_only_the_newest_time_is_made_up_and_only_within_its_deadline() {
    let (mut world, id) = start(job(|_| {}));
    take_over(&mut world, 3 * 60 + 29);
    end(&mut world, TaskState::Complete);
    take_over(&mut world, 3 * 60 + 29);
    assert_eq!((results(&world, &id), runs(&world, &id).missed), (vec![(3, Succeeded)], 2));
    take_over(&mut world, 4 * 60 + 31);
    assert_eq!((runs(&world, &id).missed, alerts(&world)), (3, vec![AlertKind::RunLate]));
    take_over(&mut world, 10_000 * 60);
    assert_eq!(results(&world, &id), [(3, Succeeded), (10_000, Running)]);
}

#[test]
fn runs_overlap_as_the_user_has_chosen() {
    for (overlap, expected, slots) in [
        (Overlap::Skip, vec![(1, Running)], vec![1]),
        (Overlap::Allow, vec![(1, Running), (2, Running), (3, Running), (4, Running)], vec![1, 2, 3, 4]),
        (Overlap::Replace, vec![(1, Replaced), (2, Replaced), (3, Replaced), (4, Running)], vec![1]),
    ] {
        let (mut world, id) = start(job(|schedule| schedule.overlap = overlap));
        world.settle(4 * HOUR);
        let mut used: Vec<u64> = running(&world).iter().map(|task| task.slot).collect();
        used.sort_unstable();
        assert_eq!((results(&world, &id), used), (expected, slots));
        assert_eq!(alerts(&world).contains(&AlertKind::RunsSkipped), overlap == Overlap::Skip);
    }
}

#[test]
fn runs_that_never_end_are_limited() {
    let (world, id) = start(job(|schedule| schedule.overlap = Overlap::Allow));
    let (view, mut state) = (world.view(), runs(&world, &id));
    for hour in 1..=102 {
        due::decide(&view, view.service(&id).unwrap(), &mut state, Timestamp(hour * 3_600_000));
    }
    assert_eq!((state.all.len(), state.skipped_in_a_row), (100, 2));
}

#[test]
fn a_timeout_ends_a_run_and_the_history_keeps_its_task() {
    let (mut world, id) = start(job(|schedule| (schedule.timeout, schedule.history) = (MINUTE, 7)));
    world.settle(9 * HOUR);
    assert_eq!(results(&world, &id), (3..=9).map(|hour| (hour, TimedOut)).collect::<Vec<_>>());
    assert_eq!((world.view().task_count(), running(&world).len()), (7, 0));
}

#[test]
fn jitter_delays_the_start_and_not_the_due_time() {
    let spec = job(|schedule| schedule.jitter = 10 * MINUTE);
    let (mut world, id) = start(spec.clone());
    world.settle(HOUR);
    let (run, delay) = (runs(&world, &id).all[0].clone(), spec.schedule.unwrap().delay(&id));
    assert!(!delay.is_zero() && delay < 10 * MINUTE);
    assert_eq!((run.due, run.started_at.since(run.due)), (Timestamp(3_600_000), delay));
}

#[test]
fn a_run_has_all_tasks_of_its_job_and_retries_stay_in_it() {
    for (mode, widths) in
        [(Mode::ReplicatedJob { completions: 3, concurrent: 2 }, [2, 1]), (Mode::GlobalJob, [2, 0])]
    {
        let mut spec = ServiceSpec { mode, ..job(|_| {}) };
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::OnFailure;
        let (mut world, id) = start(spec);
        world.settle(HOUR);
        end(&mut world, TaskState::Failed);
        world.settle(MINUTE);
        for width in widths {
            assert_eq!(
                running(&world).iter().filter(|task| task.spec.container.env.len() == 1).count(),
                width
            );
            end(&mut world, TaskState::Complete);
        }
        assert_eq!(results(&world, &id), [(1, Succeeded)]);
    }
}

#[test]
fn a_job_without_its_schedule_runs_only_on_request() {
    let (mut world, id) = start(job(|_| {}));
    world.service(ServiceSpec { schedule: None, ..job(|_| {}) });
    world.settle(2 * HOUR);
    assert_eq!(world.view().task_count(), 0);
    world.change(|draft| {
        crate::job::control::request(draft, &id).unwrap();
        assert!(
            crate::job::control::request(draft, &id).unwrap_err().to_string().contains("has not finished")
        );
    });
    world.settle_now();
    end(&mut world, TaskState::Complete);
    assert_eq!(results(&world, &id), [(2, Succeeded)]);
}

#[test]
fn a_rollback_starts_no_run_and_does_not_stay_open() {
    let (mut world, id) = start(job(|_| {}));
    world.service(job(|schedule| schedule.timeout = MINUTE));
    world.settle_now();
    let version = world.view().service(&id).unwrap().meta.version;
    world.change(|draft| control::service::rollback(draft, &id, version).unwrap());
    world.settle_now();
    assert_eq!((world.update_of(&id).as_str(), world.view().task_count()), ("none", 0));
}

fn labelled() -> ServiceSpec {
    let labels = [("enable", "true"), ("schedule", "0 0 * * * *"), ("replicas", "2")];
    let mut spec = testing::service("dump").replicas(0).build();
    spec.annotations.labels =
        labels.map(|(key, value)| (format!("swarm.cronjob.{key}"), value.to_owned())).into();
    spec
}

#[test]
fn labels_of_swarm_cronjob_count_once_it_is_removed_and_have_its_zone() {
    let program = testing::service("cron").image("crazymax/swarm-cronjob:1.14");
    let (mut world, program) =
        start(program.with(|_, task| task.container.env = vec!["TZ=Asia/Tokyo".into()]).build());
    let id = world.service(labelled());
    world.settle(HOUR);
    assert_eq!(world.view().task_count_of_service(&id), 0);
    world.change(|draft| control::service::remove(draft, &program).unwrap());
    world.settle(HOUR);
    assert_eq!(running(&world).len(), 2);
    end(&mut world, TaskState::Complete);
    world.service(labelled());
    world.settle(MINUTE);
    assert_eq!((results(&world, &id), running(&world).len()), (vec![(2, Succeeded)], 0));
    assert_eq!(runs(&world, &id).times, "CRON_TZ=Asia/Tokyo 0 0 * * * *");
}

#[test]
fn labels_that_a_release_has_stored_count_after_an_update() {
    let mut world = Testbed::new(&["a"]);
    world.change(|draft| {
        draft.put_service(Service {
            id: "dump".into(),
            spec: labelled(),
            spec_version: 1,
            ..Service::default()
        });
    });
    world.settle(HOUR);
    assert_eq!(world.view().task_count(), 0);
    world.service(labelled());
    world.settle(HOUR);
    assert_eq!(running(&world).len(), 2);
}

/// Returns a job with one task on `a`, and one on each node; each without and with retries.
fn jobs_on_a(times: &str) -> Vec<ServiceSpec> {
    let mut all = Vec::new();
    for condition in [RestartCondition::None, RestartCondition::OnFailure] {
        let mut spec = job(|schedule| schedule.times = Schedule::parse(times).unwrap());
        Arc::make_mut(&mut spec.task).restart.condition = condition;
        all.push(ServiceSpec { mode: Mode::GlobalJob, ..spec.clone() });
        Arc::make_mut(&mut spec.task).placement.constraints = vec![Constraint::parse("node.id==a").unwrap()];
        all.push(spec);
    }
    all
}

/// Starts the first run, and lets its task on `b` complete while `a` goes down.
fn lose_a(spec: &ServiceSpec) -> (Testbed, ServiceId) {
    let (mut world, id) = start(spec.clone());
    while running(&world).is_empty() {
        world.settle(Duration::from_secs(10));
    }
    world.set_state("a", NodeState::Down);
    for task in running(&world).iter().filter(|task| task.node.as_str() == "b") {
        world.set_task(task, TaskState::Complete);
    }
    world.settle_now();
    (world, id)
}

#[test]
fn a_run_on_a_lost_node_ends_as_lost_and_later_runs_start() {
    // The first is given up after five minutes, the second when the next run is due.
    for (times, lost_after, next_after) in
        [("hourly", 5 * MINUTE, HOUR), ("* * * * *", MINUTE, Duration::ZERO)]
    {
        for mut spec in jobs_on_a(times) {
            let (mut world, id) = lose_a(&spec);
            Arc::make_mut(&mut spec.task).placement.constraints.clear();
            world.service(spec.clone());
            world.settle(lost_after);
            assert_eq!(
                runs(&world, &id).all[0].outcome(),
                "failed: lost with node a, which is down",
                "{spec:?}"
            );
            assert!(alerts(&world).contains(&AlertKind::RunFailed));
            world.settle(next_after);
            assert!(world.spread(&id).ends_with("a:0 b:1"), "{}", world.tasks(&id));
            assert_eq!(runs(&world, &id).skipped, 0);
            world.set_state("a", NodeState::Ready);
            world.settle_now();
            assert!(running(&world).iter().all(|task| task.node.as_str() == "b"), "the lost task is stopped");
        }
    }
}

#[test]
fn a_run_survives_a_short_absence_of_its_node() {
    for spec in jobs_on_a("hourly") {
        let (mut world, id) = lose_a(&spec);
        world.settle(4 * MINUTE);
        world.set_state("a", NodeState::Ready);
        world.settle(10 * MINUTE);
        end(&mut world, TaskState::Complete);
        assert_eq!(results(&world, &id), [(1, Succeeded)], "{spec:?}");
    }
}

#[test]
fn a_run_that_waits_for_a_lost_node_does_not_block_the_updated_job() {
    let mut pinned = job(|_| {});
    Arc::make_mut(&mut pinned.task).placement.constraints = vec![Constraint::parse("node.id==a").unwrap()];
    let (mut world, id) = start(pinned);
    world.set_state("a", NodeState::Down);
    world.settle(2 * HOUR);
    assert_eq!(results(&world, &id), [(1, Running)], "its node may return");
    world.service(job(|_| {}));
    world.settle(HOUR);
    assert_eq!(results(&world, &id), [(1, Failed), (3, Running)]);
    assert_eq!(world.spread(&id), "a:0 b:1");
}

#[test]
fn a_run_keeps_its_spec() {
    let mut spec = ServiceSpec { mode: Mode::ReplicatedJob { completions: 3, concurrent: 1 }, ..job(|_| {}) };
    let (mut world, id) = start(spec.clone());
    world.settle(HOUR);
    Arc::make_mut(&mut spec.task).container.image = "image:2".into();
    world.service(spec);
    for _ in 0..3 {
        assert_eq!(world.running(&id, "image:1"), 1);
        end(&mut world, TaskState::Complete);
    }
    world.settle(HOUR);
    assert_eq!(world.running(&id, "image:2"), 1);
}

#[test]
fn the_remedy_for_a_failed_run_is_another_run() {
    let (mut world, _) = start(job(|_| {}));
    world.settle(HOUR);
    end(&mut world, TaskState::Failed);
    let query = Query { view: &world.view(), now: world.now, reported: &|_| None, problems: &[] };
    let findings = query.about(Kind::Any, "job").unwrap();
    let steps: Vec<_> = findings
        .into_iter()
        .flat_map(|one| one.remedies)
        .flat_map(|one| one.steps)
        .map(|step| step.to_string())
        .collect();
    assert_eq!(steps, ["swarmctl service run job"]);
}
