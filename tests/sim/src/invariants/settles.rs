//! Without faults the cluster comes to rest: each service has its tasks or an error that explains why not, and a
//! result of its last change, each container belongs to a task that is to run there, the Raft group consists of the managers, and no loop plans
//! anything.
//!
//! Intended exceptions:
//! - Services whose tasks always end by themselves ([`restless`]) never come to rest. They must not disturb
//!   other services.
//! - An update that is paused, or waits for resources, may have an old and a new task in one slot.
//! - The successor of a global task waits while its node is paused.
//! - A release stays held while a dependency is not ready.
//! - Tasks that can run nowhere else stay on a node that is down: those of global services, and those that run
//!   once.
//! - A node cannot find the cluster if all managers that it knew have left ([`Sim::can_ask`]).

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_manager_core::node::absence::is_lost;
use swarm_manager_core::service::dependency;
use swarm_manager_core::service::rollout::{self, Since};
use swarm_manager_core::slot::state::Slot;
use swarm_manager_core::store::{SlotKey, View};
use swarm_manager_core::task::rules::belongs_on;
use swarm_manager_raft::MemberRole;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::{Availability, NodeState, Role};
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::policy::{FailureAction, RestartCondition};
use swarm_types::task::state::TaskState;

use crate::reach;
use crate::sim::Sim;
use crate::sim::user::Fate;

/// Returns the services whose tasks end by themselves: with the current spec, or with the previous one after a
/// paused update.
pub fn restless(view: &View) -> BTreeSet<ServiceId> {
    let ends = |image: &str| ["crash", "once", "missing"].iter().any(|bad| image.starts_with(bad));
    let of_specs = view.services().filter(|s| ends(&s.spec.task.container.image)).map(|s| s.id);
    let of_tasks = view.tasks().filter(|t| t.is_wanted() && ends(&t.spec.container.image)).map(|t| t.service);
    of_specs.chain(of_tasks).collect()
}

/// Checks that the cluster is at rest.
///
/// # Errors
/// Names the part that is not at rest.
pub fn check(sim: &Sim) -> Result<(), String> {
    group(sim, leader(sim)?)?;
    if sim.user.asked.values().any(|a| a.fate == Fate::Open) {
        return Err("a user waits for an answer".into());
    }
    let view = sim.view();
    if view.cluster().is_some_and(|cluster| cluster.rebalancing.is_requested) {
        return Err("rebalancing has not ended".into());
    }
    let has_owner = |task: &Task| view.service(&task.service).is_some() || Step::of(&task.service).is_some();
    if let Some(task) = view.tasks().find(|task| task.is_wanted() && !has_owner(task)) {
        return Err(format!("{} is wanted, and its service is removed", task.name()));
    }
    let restless = restless(view);
    for task in view.tasks().filter(|t| t.is_live() && !restless.contains(&t.service)) {
        self::task(view, task)?;
    }
    for service in view.services().filter(|s| !restless.contains(&s.id)) {
        reach::met();
        self::service(view, service)?;
        has_result(view, service)?;
    }
    super::told_the_truth::check(sim)?;
    super::one_holder_per_address::check(sim)?;
    (0..sim.hosts.len()).try_for_each(|host| node(sim, host, &restless))
}

fn task(view: &View, task: &Task) -> Result<(), String> {
    let node_down = view.node(&task.node).is_some_and(|n| n.status.state == NodeState::Down);
    let state = task.status.state;
    let name = task.name();
    if task.desired_state > TaskState::Running && !node_down {
        return Err(format!("{name} is to be {} and is {state}", task.desired_state));
    }
    let waits = state <= TaskState::Pending && !task.status.err.is_empty();
    // A task stays until its node is back if it has no replacement, or no node has room for the replacement.
    let is_without_room = |other: &Task| {
        let waits = other.status.state <= TaskState::Pending && !other.status.err.is_empty();
        other.slot == task.slot && other.is_wanted() && waits
    };
    let alone = task.slot == 0 || task.spec.restart.condition == RestartCondition::None;
    let waits_for_node =
        is_lost(task) && (alone || view.tasks_of_service(&task.service).any(|other| is_without_room(other)));
    if task.is_wanted() && !waits && !waits_for_node && (state != TaskState::Running || node_down) {
        return Err(format!("{name} is {state}, desired {}, node down: {node_down}", task.desired_state));
    }
    Ok(())
}

fn service(view: &View, service: &Service) -> Result<(), String> {
    let name = &service.spec.annotations.name;
    let tasks = || view.tasks_of_service(&service.id).filter(|t| t.is_wanted() && t.is_live());
    let update = service.update_state();
    let waits = tasks().any(|t| t.status.state <= TaskState::Pending)
        || dependency::not_ready(view, service).is_some();
    if matches!(update, Some(UpdateState::Updating | UpdateState::RollbackStarted)) && !waits {
        return Err(format!("{name} is being updated"));
    }
    // With the failure action `continue`, or if the old task is lost, a successor waits for a node as long as it takes.
    let lacks_node = |t: &Task| {
        let is_paused = view.node(&t.node).is_some_and(|node| node.spec.availability == Availability::Pause);
        let continues = service.spec.update.failure_action == FailureAction::Continue;
        let may_wait = |old: &Task| continues || is_lost(old) || (t.slot == 0 && is_paused);
        t.status.state == TaskState::Pending
            && !t.status.err.is_empty()
            && tasks().any(|old| old.id == t.relieves && old.spec_version != t.spec_version && may_wait(old))
    };
    if let Some(task) = tasks().find(|t| t.desired_state < TaskState::Running && !lacks_node(t)) {
        return Err(format!("{} is still to wait", task.name()));
    }
    let in_between =
        update.is_some_and(|u| !matches!(u, UpdateState::Completed | UpdateState::RollbackCompleted));
    // A task of a lost node stays beside a replacement that waits for resources.
    let present = || tasks().filter(|t| !is_lost(t));
    let wanted: BTreeSet<SlotKey> = present().map(|t| SlotKey::of(t)).collect();
    if !in_between && wanted.len() != present().count() {
        return Err(format!("{name} has {} tasks in {} slots", present().count(), wanted.len()));
    }
    // A slot is filled by a task that runs or waits, or by an ended one that is not to be replaced.
    let all: BTreeSet<SlotKey> = view.tasks_of_service(&service.id).map(|t| SlotKey::of(t)).collect();
    let filled: BTreeSet<SlotKey> =
        all.into_iter().filter(|key| Slot::read(view, &service.id, *key).is_active()).collect();
    match service.spec.mode {
        Mode::Replicated { replicas } if filled.len() as u64 != replicas => {
            Err(format!("{name} has {} of {replicas} slots filled", filled.len()))
        }
        Mode::Replicated { .. } | Mode::ReplicatedJob { .. } | Mode::GlobalJob => Ok(()),
        Mode::Global => {
            let mut missing = view.nodes().filter(|n| belongs_on(service, n));
            match missing.find(|n| !filled.iter().any(|key| key.node == n.id)) {
                Some(node) => Err(format!("{name} is not on {}", node.id)),
                None => Ok(()),
            }
        }
    }
}

/// Checks that a client which waits for the last change of a service gets a result.
fn has_result(view: &View, service: &Service) -> Result<(), String> {
    let later = view.newest_time().plus(Duration::from_secs(3600));
    match rollout::read(view, service, Since::change_of(service), later).0 {
        Rollout::Succeeded | Rollout::Failed(_) => Ok(()),
        Rollout::InProgress => {
            let line =
                |t: &Task| format!("{} v{} {}/{}", t.name(), t.spec_version, t.desired_state, t.status.state);
            let tasks: Vec<String> = view.tasks_of_service(&service.id).map(|task| line(task)).collect();
            Err(format!("the last change has no result: {:?} {tasks:?}", service.update_status()))
        }
    }
}

/// Returns the leader.
///
/// # Errors
/// Fails unless there is exactly one.
pub fn leader(sim: &Sim) -> Result<usize, String> {
    let leads = |h: &usize| sim.hosts[*h].manager.as_ref().is_some_and(|m| m.leading().is_some());
    let leaders: Vec<usize> = (0..sim.hosts.len()).filter(leads).collect();
    match leaders[..] {
        [leader] => Ok(leader),
        _ => Err(format!("{} managers lead", leaders.len())),
    }
}

/// Checks that the members of the group are the managers in the store, and that all of them vote.
fn group(sim: &Sim, leader: usize) -> Result<(), String> {
    let Some(running) = sim.hosts[leader].manager.as_ref().and_then(|m| m.running.as_ref()) else {
        return Err("the leader does not run".into());
    };
    let (members, view) = (running.core.members(), sim.view());
    if let Some(member) =
        members.iter().find(|m| view.node(&m.node_id).is_none_or(|n| n.role != Role::Manager))
    {
        return Err(format!("{} is in the group and no manager", member.node_id));
    }
    if let Some(node) = view.nodes().find(|n| n.role != n.spec.role) {
        return Err(format!(
            "{} is a {} and is to be a {}",
            node.id,
            node.role.as_str(),
            node.spec.role.as_str()
        ));
    }
    let here =
        |id: NodeId| sim.hosts.iter().position(|h| h.node == id && h.up).is_some_and(|h| sim.can_ask(h));
    // A learner whose machine left during its join needs an operator.
    if let Some(learner) = members.iter().find(|m| m.role == MemberRole::Learner && here(m.node_id)) {
        return Err(format!("manager {} does not vote", learner.node_id));
    }
    if let Some(node) = view.nodes().find(|n| n.status.state != NodeState::Down && !here(n.id)) {
        return Err(format!("no host is node {}, and the node is not down", node.id));
    }
    let outside = |n: &swarm_types::node::Node| n.role == Role::Manager && members.by_node(&n.id).is_none();
    match view.nodes().find(|n| outside(n) && here(n.id)) {
        Some(node) => Err(format!("{} is a manager and not in the group", node.id)),
        None => Ok(()),
    }
}

fn node(sim: &Sim, n: usize, restless: &BTreeSet<ServiceId>) -> Result<(), String> {
    let host = &sim.hosts[n];
    let Some(known) = sim.view().node(&host.node).filter(|_| host.up && sim.can_ask(n)) else {
        return Ok(());
    };
    if known.status.state != NodeState::Ready {
        return Err(format!("{} is not ready", host.name));
    }
    if host.worker.running.as_ref().is_none_or(|w| w.agent.session().is_none()) {
        return Err(format!("{} has no session", host.name));
    }
    for id in host.worker.containers.running() {
        let task = sim.view().task(id);
        if task.is_some_and(|t| restless.contains(&t.service)) {
            continue;
        }
        if !task.is_some_and(|t| t.node == host.node && t.is_wanted()) {
            return Err(format!("container {} runs on {} and should not", id.short(), host.name));
        }
    }
    let said =
        |t: &&std::sync::Arc<Task>| t.status.state == TaskState::Running && !restless.contains(&t.service);
    for task in sim.view().tasks_on_node(&host.node).filter(said) {
        if !sim.is_running(n, &task.id) {
            return Err(format!("{} runs on {} for the managers, but not there", task.name(), host.name));
        }
        if sim.is_being_stopped(n, &task.id) {
            return Err(format!("{} is to run on {} and is being stopped", task.name(), host.name));
        }
    }
    Ok(())
}
