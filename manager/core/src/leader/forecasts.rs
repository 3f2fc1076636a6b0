//! Forecasts: a dry run, and the real run after it by a leader with sessions, agree on each kind of change.
//!
//! Reads:   everything.
//! Writes:  nothing.
//! Never:   is part of a build.
//! Start:   [`compare`].

mod cases;

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::{Seed, TaskId};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::testing::service;
use swarm_types::volume::{MoveStep, Purpose};

use super::Proposal;
use super::tests::Cluster;
use crate::context::Context;
use crate::control::Denied;
use crate::dry_run::{Action, DryRun, Step};
use crate::reason::Reason;
use crate::store::{Change, Draft, Key, View};
use crate::volume;
use crate::volume::backup::Restore;

const NODES: [&str; 3] = ["w1", "w2", "w3"];

type Command = fn(&mut Draft, &mut Context<'_>) -> Result<(), Denied>;

/// Name of a case; the commands before it; the change; its numbers of starts, stops and waiting tasks.
type Case = (&'static str, &'static [Command], Command, [usize; 3]);

/// Lets a minute pass. Each second, jobs succeed and the volumes get one step further.
fn settle(cluster: &mut Cluster) {
    for _ in 0..60 {
        cluster.pass_time(1, &NODES);
        let view = cluster.store.view();
        for task in view.tasks().filter(|task| task.spec.job && task.status.state == TaskState::Running) {
            cluster.report(task.node.as_str(), task.id, TaskState::Complete);
        }
        for volume in view.volumes() {
            let (id, Some(moving)) = (volume.id, volume.moving) else { continue };
            cluster.command(|draft, _| match moving.step {
                _ if moving.purpose == Purpose::Restore => {
                    volume::backup::restored(draft, &Restore { id, moving, is_new: false, generation: 0 })
                }
                MoveStep::Copying => volume::moving::stop(draft, &id, &moving).map(|_| ()),
                MoveStep::Stopped => volume::moving::arrive(draft, &id, &moving).map(|_| ()),
                MoveStep::Starting | MoveStep::Returning => {
                    volume::moving::end(draft, &id, &moving);
                    Ok(())
                }
            });
        }
    }
}

fn step(number: u32, action: Action, task: &Task) -> Step {
    Step {
        number,
        action,
        object: task.service_annotations.name.clone(),
        slot: task.slot,
        node: task.node.to_string(),
        image: task.spec.container.image.clone(),
        reason: String::new(),
    }
}

/// Returns what has happened according to the log, numbered by its entries, and the tasks that still wait.
fn real_steps(before: &View, proposals: &[Proposal], after: &View) -> Vec<Step> {
    let running = before.tasks().filter(|task| task.status.state == TaskState::Running);
    let mut running: BTreeMap<TaskId, Arc<Task>> = running.map(|task| (task.id, task.clone())).collect();
    let mut steps = Vec::new();
    for (number, proposal) in (1..).zip(proposals) {
        for change in &proposal.transaction.changes {
            let Key::Task(id) = change.key() else { continue };
            let task = if let Change::PutTask(task, _) = change { Some(task) } else { None };
            if let Some(task) = task.filter(|task| task.status.state == TaskState::Running) {
                if running.insert(id, task.clone()).is_none() {
                    steps.push(step(number, Action::Start, task));
                }
            } else if let Some(old) = running.remove(&id) {
                let is_complete = task.is_some_and(|task| task.status.state == TaskState::Complete);
                steps.push(step(number, if is_complete { Action::Complete } else { Action::Stop }, &old));
            }
        }
        for (key, reason) in &proposal.reasons {
            let Key::Service(id) = key else { continue };
            let failures =
                [(Reason::UpdatePaused, Action::Pause), (Reason::RollbackStarted, Action::RollBack)];
            if let Some((_, action)) = failures.into_iter().find(|(failure, _)| failure == reason) {
                let object = after.service(id).unwrap().spec.annotations.name.clone();
                steps.push(Step { object, ..step(number, action, &Task::default()) });
            }
        }
    }
    let waiting = after.tasks().filter(|task| task.is_wanted() && task.status.state < TaskState::Running);
    steps.extend(waiting.map(|task| step(u32::MAX, Action::Wait, task)));
    steps
}

/// Returns the actions in each slot, in order, with nodes and images. The slot of a global task is its node.
fn by_slot(steps: &[Step]) -> BTreeMap<String, Vec<String>> {
    let mut slots: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for step in steps.iter().filter(|step| !matches!(step.action, Action::Move | Action::Restore)) {
        let slot = if step.slot == 0 { format!("{}@{}", step.object, step.node) } else { step.name() };
        slots.entry(slot).or_default().push(format!("{:?} {} {}", step.action, step.node, step.image));
    }
    slots
}

/// Fails if a task has started after one that the dry run starts later.
fn assert_order_of_starts(name: &str, dry: &[Step], real: &[Step]) {
    let really_at = |step: &Step| {
        let is_it = |other: &&Step| {
            other.action == Action::Start && other.name() == step.name() && other.node == step.node
        };
        real.iter().find(is_it).unwrap().number
    };
    let starts: Vec<&Step> = dry.iter().filter(|step| step.action == Action::Start).collect();
    for first in &starts {
        for later in starts.iter().filter(|later| later.number > first.number) {
            assert!(really_at(first) <= really_at(later), "{name}: {first:?} is after {later:?}: {real:#?}");
        }
    }
}

fn compare(&(name, setup, change, counts): &Case) {
    let mut cluster = Cluster::new(&NODES);
    cluster.create(service("web").replicas(3).image("web:1").build());
    settle(&mut cluster);
    for command in setup {
        cluster.command(*command);
        settle(&mut cluster);
    }
    let before = cluster.store.view();
    // Another seed than those of the cluster: no result may depend on new ids.
    let mut run = DryRun::new(before.clone(), cluster.now, Seed(99));
    run.write(change).unwrap_or_else(|denied| panic!("{name}: {denied}"));
    let forecast = run.finish(&|| true);
    let dry = forecast.steps;
    assert!(forecast.is_complete, "{name}: {dry:#?}");

    cluster.proposals.clear();
    cluster.command(change);
    settle(&mut cluster);
    let real = real_steps(&before, &cluster.proposals, &cluster.store.view());
    assert_eq!(by_slot(&dry), by_slot(&real), "{name}");
    assert_order_of_starts(name, &dry, &real);
    let count = |action: Action| dry.iter().filter(|step| step.action == action).count();
    assert_eq!([Action::Start, Action::Stop, Action::Wait].map(count), counts, "{name}: {dry:#?}");
    assert!(dry.iter().all(|step| !step.reason.is_empty()), "{name}: {dry:#?}");
}

#[test]
fn new_services_are_as_in_their_dry_runs() {
    cases::CREATIONS.iter().for_each(compare);
}

#[test]
fn changes_of_services_are_as_in_their_dry_runs() {
    cases::UPDATES.iter().for_each(compare);
}

#[test]
fn changes_of_nodes_are_as_in_their_dry_runs() {
    cases::NODE_CHANGES.iter().for_each(compare);
}

#[test]
fn changes_of_volumes_are_as_in_their_dry_runs() {
    cases::VOLUME_CHANGES.iter().for_each(compare);
}
