//! Every state of a slot, with every cause and both update orders.

use std::collections::BTreeMap;
use std::fmt::Write;

use expect_test::expect_file;
use swarm_types::id::{IdSource, Seed};
use swarm_types::task::origin;
use swarm_types::task::policy::UpdateOrder;
use swarm_types::testing;

use super::*;
use crate::context::Context;
use crate::plan::Plan;
use crate::slot::change;
use crate::slot::state::numbered;
use crate::store::Draft;

const NOW: Timestamp = Timestamp(100_000);
const ORDERS: [UpdateOrder; 2] = [UpdateOrder::StopFirst, UpdateOrder::StartFirst];

fn causes() -> [(&'static str, Cause); 12] {
    [
        ("none", Cause::None),
        ("added", Cause::Added),
        ("removed", Cause::Removed(Reason::ScaledDown)),
        ("lost", Cause::Lost),
        ("drained", Cause::Drained(Unfit::Drained)),
        ("evicted", Cause::Evicted("old".into(), Unfit::Resources)),
        ("outdated", Cause::Outdated { urgency: Urgency::Serving, retry: None }),
        ("idle", Cause::Outdated { urgency: Urgency::Idle, retry: None }),
        ("updating", Cause::Updating),
        ("rebalance", Cause::Rebalance),
        ("withdrawn", Cause::Withdrawn(Reason::UpdatePaused)),
        ("address", Cause::AddressNeeded),
    ]
}

fn task(id: &str, node: &str, desired_state: TaskState, state: TaskState) -> Task {
    let spec = testing::service("web").build().task;
    let (id, service, node) = (id.into(), "web".into(), node.into());
    let mut task =
        Task { id, service, slot: 1, node, spec, spec_version: 1, desired_state, ..Task::default() };
    (task.status.state, task.status.applied_at) = (state, NOW);
    task
}

/// Returns the tasks of each state. `old` is on `n1`, and `new` on `n2`.
fn slots() -> Vec<Vec<Task>> {
    use TaskState::{Assigned, Failed, Pending, Ready, Running, Shutdown};
    let old = |desired, state| task("old", "n1", desired, state);
    let mut finished = old(Shutdown, Failed);
    Arc::make_mut(&mut finished.spec).restart.condition = RestartCondition::None;
    let mut all = vec![
        vec![],
        vec![old(Ready, Ready)],
        vec![old(Running, Running)],
        vec![old(Running, Failed)],
        vec![finished],
    ];
    let stages = [
        (Running, Ready, Pending),
        (Running, Ready, Assigned),
        (Running, Ready, Ready),
        (Running, Running, Running),
        (Running, Running, Failed),
        (Failed, Running, Running),
        (Failed, Running, Failed),
    ];
    for cause in [origin::Cause::SpecChanged, origin::Cause::NodeDrained, origin::Cause::Rebalanced] {
        for (old_state, desired, state) in stages {
            let mut new = Task { relieves: "old".into(), ..task("new", "n2", desired, state) };
            new.origin.cause = cause;
            if cause == origin::Cause::SpecChanged {
                new.spec_version = 2;
                Arc::make_mut(&mut new.spec).force_update = 1;
            }
            if state == Pending {
                new.node = NodeId::default();
                new.status.set_err(TaskReason::WaitsForNode, "no suitable node");
            }
            all.push(vec![old(Running, old_state), new]);
        }
    }
    all
}

fn view(tasks: &[Task], cause: Cause, order: UpdateOrder) -> View {
    let mut draft = Draft::new(View::default(), NOW);
    let mut spec = testing::service("web").build();
    spec.update.order = order;
    draft.put_service(Service { id: "web".into(), spec, spec_version: 1, ..Service::default() });
    for node in ["n1", "n2"] {
        draft.put_node(testing::node(node));
    }
    for mut task in tasks.iter().cloned() {
        if cause == Cause::Lost && task.id == "old".into() {
            task.status.reason = TaskReason::NodeDown;
        }
        draft.put_task(task);
    }
    View::clone(&draft)
}

fn name(state: State<'_>) -> String {
    match state {
        State::Empty => "empty".into(),
        State::Starting(_) => "starting".into(),
        State::Serving(_) => "serving".into(),
        State::Ended(_) => "ended".into(),
        State::Finished(_) => "finished".into(),
        State::Handover(Handover { why, stage, .. }) => format!("handover: {why:?}, {stage:?}"),
    }
}

fn words(action: &Action) -> String {
    match action {
        Action::Wait(_) => "wait".into(),
        Action::Fill(..) => "fill".into(),
        Action::Clear(_) => "clear".into(),
        Action::Start(task) => format!("start {}", task.id),
        Action::Stop(task, _) => format!("stop {}", task.id),
        Action::Finish(task, _) => format!("finish {}", task.id),
        Action::Dismiss(task, _) => format!("dismiss {}", task.id),
        Action::Replace(Succession { old, .. }) => format!("replace {}", old.id),
        Action::Relieve(Succession { old, .. }) => format!("relieve {}", old.id),
        Action::MakeWay { old, claim, .. } => format!("stop {} within the budget ({claim:?})", old.id),
        Action::FreeAddress { old, .. } => format!("stop {} for its address", old.id),
    }
}

/// Returns the next action, after a check that carrying it out keeps the invariants and the promise of this module.
fn checked(view: &View, cause: Cause) -> Action {
    let (service, key) = (view.service(&"web".into()).unwrap(), numbered(1));
    let slot = Slot::read(view, &service.id, key);
    let action = next(&Situation { view, service: Some(service), key, slot: &slot, now: NOW }, cause);
    let (mut plan, mut ids) = (Plan::new(view.clone(), NOW), IdSource::new(Seed(1)));
    change(&mut plan, &mut Context { now: NOW, ids: &mut ids }, (service.id, key), cause);
    let serves = |view: &View| view.tasks().any(|task| task.is_up());
    let is_forced = matches!(
        cause,
        Cause::Removed(_)
            | Cause::Evicted(..)
            | Cause::AddressNeeded
            | Cause::Outdated { urgency: Urgency::Idle, .. }
    );
    let is_budgeted = matches!(action, Action::MakeWay { .. });
    assert!(
        !serves(view) || serves(&plan) || is_forced || is_budgeted,
        "{cause:?} stops a replica: {action:?}"
    );
    assert!(Slot::read(&plan, &service.id, key).wanted().count() <= 2, "{cause:?}: {action:?}");
    action
}

#[test]
fn each_state_cause_and_order_has_its_action() {
    let mut table = String::from("Causes that are not listed wait.\n");
    for tasks in slots() {
        let mut rows: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (cause_name, cause) in causes() {
            let [stop_first, start_first] =
                ORDERS.map(|order| words(&checked(&view(&tasks, cause, order), cause)));
            let row = if stop_first == start_first {
                stop_first
            } else {
                format!("{stop_first}; start-first: {start_first}")
            };
            rows.entry(row).or_default().push(cause_name);
        }
        rows.remove("wait");
        let slot = Slot::of(tasks.into_iter().map(Arc::new).collect());
        writeln!(table, "\n{}", name(slot.state())).unwrap();
        for (row, causes) in rows {
            writeln!(table, "  {}: {row}", causes.join(", ")).unwrap();
        }
    }
    expect_file!["table.txt"].assert_eq(&table);
}
