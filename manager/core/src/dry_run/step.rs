//! Step: an effect of a dry run that a user would notice, with its reason.
//!
//! Reads:   the plans of a dry run, and its last view.
//! Writes:  nothing: collects plain values.
//! Never:   contains the id of a task: the real ones get others.
//! Start:   [`Step`], [`Steps::add_plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_types::id::{NodeId, ServiceId, TaskId};
use swarm_types::node::NodeState;
use swarm_types::service::{Service, pre_deploy};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::is_updating;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Event, Object, View};

/// Kind of a step. Steps of the same moment are listed in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// A task of a job succeeds.
    Complete,
    /// A running task stops.
    Stop,
    /// A task begins to run.
    Start,
    /// An update pauses.
    Pause,
    /// An update is rolled back.
    RollBack,
    /// The data of a volume, or a floating address, arrives on a node.
    Move,
    /// A backup replaces the data of a volume.
    Restore,
    /// The move of a volume fails, or a floating address loses its last holder.
    GiveUp,
    /// A task or an update still waits at the end.
    Wait,
}

impl Action {
    /// Returns the verb for users.
    pub fn as_str(self) -> &'static str {
        match self {
            Action::Complete => "complete",
            Action::Stop => "stop",
            Action::Start => "start",
            Action::Pause => "pause",
            Action::RollBack => "roll back",
            Action::Move => "move",
            Action::Restore => "restore",
            Action::GiveUp => "give up",
            Action::Wait => "wait",
        }
    }
}

/// An effect on a task, a service, a volume or a floating address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Step {
    /// Position in the order, from 1. Steps with the same number happen at the same time.
    pub number: u32,
    /// Kind of the effect.
    pub action: Action,
    /// Name of the service or volume; that of the task for a pre-deploy step, such as `web.pre-deploy`.
    pub object: String,
    /// Slot of a task in a replicated service or job; otherwise 0.
    pub slot: u64,
    /// Name of the node; empty if there is none.
    pub node: String,
    /// Image of a task; otherwise empty.
    pub image: String,
    /// Reason for users.
    pub reason: String,
}

impl Step {
    pub(super) fn new(action: Action, object: &str, reason: String) -> Step {
        let (node, image) = (String::new(), String::new());
        Step { number: 0, action, object: object.to_owned(), slot: 0, node, image, reason }
    }

    /// Returns the name for users: that of the service or volume, with the slot if there is one.
    pub fn name(&self) -> String {
        if self.slot == 0 { self.object.clone() } else { format!("{}.{}", self.object, self.slot) }
    }
}

/// Steps of a dry run so far.
pub(super) struct Steps {
    /// View before the dry run, which has the names of removed nodes too.
    before: View,
    list: Vec<Step>,
    /// Tasks that the loops have changed, each with the reason to start or to stop it, if they have decided that.
    tasks: BTreeMap<TaskId, Option<Reason>>,
}

impl Steps {
    pub(super) fn new(before: View) -> Steps {
        Steps { before, list: Vec::new(), tasks: BTreeMap::new() }
    }

    pub(super) fn count(&self) -> usize {
        self.list.len()
    }

    pub(super) fn into_list(self) -> Vec<Step> {
        self.list
    }

    /// Adds steps that happen at the same time.
    pub(super) fn add(&mut self, mut steps: Vec<Step>) {
        let number = self.list.last().map_or(1, |last| last.number + 1);
        steps.sort_unstable();
        self.list.extend(steps.into_iter().map(|step| Step { number, ..step }));
    }

    /// Adds the effects of a pass.
    pub(super) fn add_plan(&mut self, plan: &Plan) {
        let mut steps = Vec::new();
        for (event, (_, reason)) in plan.fresh().iter().zip(plan.reasons()) {
            if let Event::Created(Object::Task(task)) = event {
                self.tasks.insert(task.id, Some(*reason));
            } else if let Event::Updated { old: Object::Task(old), new: Object::Task(new) } = event {
                steps.extend(self.of_change(old, new, *reason));
            } else if let Event::Updated { old: Object::Cluster(old), new: Object::Cluster(new) } = event {
                for (addr, address) in &new.addresses {
                    let former = old.addresses.get(addr).filter(|old| old.holder != address.holder);
                    steps.extend(
                        former.map(|old| self.of_address(*addr, old.holder, address.holder, *reason)),
                    );
                }
            } else if let Some(Object::Service(service)) = event.now() {
                steps.extend(of_update(service, *reason));
            }
        }
        self.add(steps);
    }

    fn of_address(&self, addr: IpAddr, from: NodeId, to: NodeId, reason: Reason) -> Step {
        let origin =
            if from.is_empty() { String::new() } else { format!(" of {}", self.before.node_name(&from)) };
        let (action, rest) =
            if to.is_empty() { (Action::GiveUp, "; no node can hold it") } else { (Action::Move, "") };
        let step = Step::new(action, &addr.to_string(), format!("floating address{origin}: {reason}{rest}"));
        Step { node: self.before.node_name(&to), ..step }
    }

    fn of_change(&mut self, old: &Task, new: &Task, reason: Reason) -> Option<Step> {
        let known = self.tasks.entry(new.id).or_default();
        if old.is_wanted() && !new.is_wanted() {
            *known = Some(reason);
        } else if known.is_none() && reason == Reason::Placed {
            *known = Some(Reason::NodeFits);
        }
        let why = known.map_or("already under way", Reason::as_str);
        let (was_running, runs) =
            (old.status.state == TaskState::Running, new.status.state == TaskState::Running);
        let (action, why) = match (was_running, runs) {
            (false, true) if new.notice.is_empty() => (Action::Start, why.to_owned()),
            (false, true) => (Action::Start, format!("{why}; {}", new.notice)),
            (true, false) if new.status.state == TaskState::Complete => {
                (Action::Complete, "if it succeeds".to_owned())
            }
            (true, false) => (Action::Stop, why.to_owned()),
            (true, true) | (false, false) => return None,
        };
        Some(self.of_task(action, new, why))
    }

    fn of_task(&self, action: Action, task: &Task, reason: String) -> Step {
        let (object, slot) = match pre_deploy::Step::of(&task.service) {
            Some(_) => (task.name(), 0),
            None => (task.service_annotations.name.clone(), task.slot),
        };
        Step {
            slot,
            node: if task.node.is_empty() { String::new() } else { self.before.node_name(&task.node) },
            image: task.spec.container.image.clone(),
            ..Step::new(action, &object, reason)
        }
    }

    /// Adds the changed tasks that have not reached their desired state in the last view, and the updates of `services`
    /// that wait for something else.
    pub(super) fn add_waiting(&mut self, view: &View, services: &BTreeSet<ServiceId>) {
        let (mut steps, mut explained) = (Vec::new(), BTreeSet::new());
        for task in self.tasks.keys().filter_map(|id| view.task(id)) {
            if let Some(why) = wait_reason(view, task) {
                steps.push(self.of_task(Action::Wait, task, why));
                explained.insert(task.service);
            }
        }
        let others = services.difference(&explained).filter_map(|id| view.service(id));
        let open = others.filter(|service| is_updating(service) || service.has_open_release());
        steps.extend(open.map(|service| of_service(Action::Wait, service)));
        self.add(steps);
    }
}

/// Returns the step for an update that fails.
fn of_update(service: &Service, reason: Reason) -> Option<Step> {
    if reason == Reason::RollbackStarted {
        return Some(of_service(Action::RollBack, service));
    }
    matches!(reason, Reason::UpdatePaused | Reason::RollbackPaused)
        .then(|| of_service(Action::Pause, service))
}

fn of_service(action: Action, service: &Service) -> Step {
    let pending = service.pending().filter(|pending| action == Action::Wait && pending.is_open());
    let of_release = pending.map(|pending| pending.run.message.clone());
    let message = of_release.or_else(|| service.update_status().map(|status| status.message.clone()));
    Step::new(action, &service.spec.annotations.name, message.unwrap_or_default())
}

/// Returns why a task has not started or stopped; none if it has.
fn wait_reason(view: &View, task: &Task) -> Option<String> {
    let absent =
        view.node(&task.node).map(|node| node.status.state).filter(|state| *state != NodeState::Ready);
    if !task.is_wanted() {
        let state = absent.filter(|_| task.status.state == TaskState::Running)?;
        return Some(format!("stops when its node is back, which is {}", state.as_str()));
    }
    if task.status.state >= TaskState::Running {
        return None;
    }
    Some(match absent {
        _ if !task.status.err.is_empty() => task.status.err.clone(),
        Some(state) => format!("starts when its node is back, which is {}", state.as_str()),
        None => "starts when its predecessor has stopped".to_owned(),
    })
}
