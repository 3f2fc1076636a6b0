//! Scheduler: chooses a node for every task that waits for one.
//!
//! Reads:   tasks, nodes.
//! Writes:  Task.node; Task.status PENDING -> ASSIGNED, or its message if no node fits.
//! Never:   creates or removes tasks; looks at time except for recent failures and reboots.
//! Start:   [`Scheduler::plan`].
//!
//! Tasks with the same template wait in one group, and the nodes are filtered once for the group: each decision is then
//! one step in a heap. A group without a node keeps the filter that each node failed; a node is checked again only
//! after it or its totals have changed.

pub(crate) mod advice;
mod cache;
pub mod choose;
pub mod feasibility;
pub mod filter;
mod named_resource;
pub mod needs;
pub mod node_info;
pub(crate) mod placement;
pub(crate) mod reboot;
pub(crate) mod relocation;
pub mod score;
pub mod spread;
mod volume;
mod volume_event;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId, TaskId};
use swarm_types::service::release::Template;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::differ_by_slot;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::volume::directory::is_tracked;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::dependency::Waiting;
use crate::service::template;
use crate::slot::succession::may_be_needless;
use crate::store::{Event, Object, View};
use crate::task::rules::starts_first;
use crate::volume::control::note_nodes;
use crate::volume::directory::survey;
use filter::{Kind, Summary, check};
use needs::Needs;
use node_info::NodeTable;
use placement::Placement;

pub use feasibility::explain;

/// Number of tasks of a group whose wait reason is updated when it changes; the others keep their first one. A full
/// cluster must not rewrite a million tasks each time a node changes.
const MOST_REWRITTEN: usize = if cfg!(test) { 3 } else { 100 };

/// Key of tasks that are equal for the scheduler: one service, one template.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupKey {
    /// The service.
    pub service: ServiceId,
    /// Version of the template.
    pub spec_version: u64,
    /// The slot, if each slot has volumes of its own; otherwise 0.
    pub slot: u64,
    /// The slot of a waiting task with bind mounts, which has a home of its own; otherwise 0.
    pub home_slot: u64,
    /// The task whose place on its node a waiting task may take; mostly none.
    pub predecessor: TaskId,
}

impl GroupKey {
    /// Returns the group of a task.
    pub fn of(task: &Task) -> GroupKey {
        let slot = if differ_by_slot(&task.spec) { task.slot } else { 0 };
        GroupKey {
            service: task.service,
            spec_version: task.spec_version,
            slot,
            home_slot: 0,
            predecessor: TaskId::default(),
        }
    }

    /// Returns the group in which a task waits for a node. The successor of a running task has one of its own, because
    /// only it may use the place of that task.
    pub fn waiting(task: &Task) -> GroupKey {
        let predecessor = if task.start_after.is_zero() { TaskId::default() } else { task.relieves };
        let home_slot = if is_tracked(task) { task.slot } else { 0 };
        GroupKey { predecessor, home_slot, ..GroupKey::of(task) }
    }
}

/// Tasks of one group without a node.
#[derive(Debug, Clone)]
struct Group {
    spec: Arc<TaskSpec>,
    release_number: u64,
    /// Requirements of networks and volumes; none if they must be determined again.
    needs: Option<Needs>,
    /// Waiting tasks, by slot, so that low numbers are placed first.
    tasks: BTreeSet<(u64, TaskId)>,
    /// Waiting tasks that do not show a reason yet.
    unexplained: BTreeSet<(u64, TaskId)>,
    blocked: Option<Blocked>,
    /// Unmet dependency on another service, if that is why the tasks have no node; otherwise empty.
    unmet: String,
}

impl Group {
    fn new(task: &Task) -> Group {
        let (spec, release_number) = (Arc::clone(&task.spec), task.release_number);
        let (tasks, unexplained) = (BTreeSet::new(), BTreeSet::new());
        Group { spec, release_number, needs: None, tasks, unexplained, blocked: None, unmet: String::new() }
    }

    fn template(&self, key: GroupKey) -> Template<'_> {
        Template { spec: &self.spec, version: key.spec_version, release_number: self.release_number }
    }

    fn remove(&mut self, task: &Task) {
        self.tasks.remove(&(task.slot, task.id));
        self.unexplained.remove(&(task.slot, task.id));
    }
}

/// Filter that each node failed.
#[derive(Debug, Clone)]
struct Blocked {
    kinds: BTreeMap<NodeId, Kind>,
    summary: Summary,
}

/// The control loop. Keeps the totals of nodes and the waiting tasks; `restore` computes both from the store.
#[derive(Debug, Clone, Default)]
pub struct Scheduler {
    table: NodeTable,
    waiting: BTreeMap<GroupKey, Group>,
    /// Groups to place: a task was added, or a node now fits.
    retry: BTreeSet<GroupKey>,
    /// Groups with tasks that [may be needless](may_be_needless) or wait for a [`reboot`] or a [`survey`], and the end of that wait. Each pass
    /// checks them, because a report decides soon.
    undecided: BTreeMap<GroupKey, Wake>,
    /// Groups whose tasks may show an outdated wait reason.
    changed: BTreeSet<GroupKey>,
    /// Tasks of global services, by the node that they wait for.
    preassigned: BTreeMap<NodeId, BTreeSet<TaskId>>,
    retry_on: BTreeSet<NodeId>,
    /// Groups, and nodes with tasks of global services, that wait for other services.
    dependent: Waiting<GroupKey>,
    dependent_on: Waiting<NodeId>,
}

impl ControlLoop for Scheduler {
    fn restore(view: &View) -> Self {
        let mut this = Self::default();
        view.nodes().for_each(|n| this.table.put_node(n));
        view.tasks().for_each(|t| this.notice(t));
        this
    }

    fn observe(&mut self, event: &Event) {
        self.retry.extend(self.dependent.woken(event));
        self.retry_on.extend(self.dependent_on.woken(event));
        match event {
            Event::Created(Object::Task(t)) | Event::Updated { new: Object::Task(t), .. } => self.notice(t),
            Event::Deleted(Object::Task(t)) => {
                self.table.delete_task(&t.id);
                self.forget(t);
            }
            Event::Created(Object::Node(n)) | Event::Updated { new: Object::Node(n), .. } => {
                self.table.put_node(n)
            }
            Event::Deleted(Object::Node(n)) => self.table.delete_node(&n.id),
            // A different ingress network may have other requirements.
            Event::Created(Object::Network(n)) | Event::Deleted(Object::Network(n)) if n.spec.ingress => {
                self.retry.extend(self.waiting.keys());
                self.waiting.values_mut().for_each(|group| group.needs = None);
                self.retry_on.extend(self.preassigned.keys());
            }
            // The service may wait for other services now, or no longer.
            Event::Updated { old: Object::Service(old), new: Object::Service(new) }
                if old.spec.depends_on != new.spec.depends_on =>
            {
                self.retry.extend(self.waiting.keys().filter(|key| key.service == new.id));
                self.retry_on.extend(self.preassigned.keys());
            }
            // The data may be on other nodes than before.
            Event::Created(Object::Volume(_))
            | Event::Updated { new: Object::Volume(_), .. }
            | Event::Deleted(Object::Volume(_)) => self.look_at_volumes_again(),
            Event::Created(_) | Event::Updated { .. } | Event::Deleted(_) => {}
        }
        if volume_event::concerns_volumes(event) {
            self.look_at_volumes_again();
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.look_where_touched();
        self.retry.extend(std::mem::take(&mut self.undecided).into_keys());
        let mut overlapped = BTreeMap::new();
        // Placing one group changes why others wait. Reasons are written after all placements: in a plan with little
        // room, their order must not depend on which groups were checked before.
        while !self.retry.is_empty() || !self.retry_on.is_empty() {
            while let Some(node) = self.retry_on.pop_first() {
                if plan.is_full() || !self.place_preassigned(plan, ctx, node) {
                    self.retry_on.insert(node);
                    return Wake::Now;
                }
            }
            while let Some(key) = self.retry.pop_first() {
                if plan.is_full() || !self.place_group(plan, ctx, key, &mut overlapped) {
                    self.retry.insert(key);
                    return Wake::Now;
                }
            }
            self.look_where_touched();
        }
        while let Some(key) = self.changed.pop_first() {
            let Some(group) = self.waiting.get(&key) else { continue };
            // Such a group was not placed, so its reason would be that of an earlier pass.
            let is_undecided = || {
                let tasks = next_waiting(plan, group);
                awaited_report(plan, &tasks, ctx).is_some()
                    || tasks.first().is_some_and(|task| reboot::share(plan, task, ctx.now).is_some())
            };
            if group.unmet.is_empty() && (self.undecided.contains_key(&key) || is_undecided()) {
                self.undecided.entry(key).or_insert(Wake::Never);
                continue;
            }
            if plan.is_full() || !set_wait_reasons(plan, group) {
                self.changed.insert(key);
                return Wake::Now;
            }
        }
        self.undecided.values().fold(Wake::Never, |first, wake| first.min(*wake))
    }
}

/// Returns the end of the wait if the placement of tasks depends on a report of a node that is still to come.
fn awaited_report(view: &View, tasks: &[Arc<Task>], ctx: &Context<'_>) -> Option<Wake> {
    if tasks.iter().any(|task| may_be_needless(view, task)) {
        return Some(Wake::Never);
    }
    tasks.iter().find_map(|task| survey::awaited_until(view, task, ctx.now)).map(Wake::At)
}

/// Returns the tasks of a service whose successors are starting beside them.
fn overlapped_tasks(view: &View, service: &ServiceId) -> BTreeSet<TaskId> {
    let starts = |task: &&Arc<Task>| task.desired_state == TaskState::Running && task.is_live();
    let relieved = view.tasks_of_service(service).filter(starts).filter_map(|task| view.task(&task.relieves));
    relieved.filter(|old| old.is_wanted()).map(|old| old.id).collect()
}

/// True if the task is only prepared for now. One that starts immediately cannot use the resources of its predecessor.
fn is_held(task: &Task) -> bool {
    task.desired_state == TaskState::Ready
}

fn waits(task: &Task) -> bool {
    task.status.state == TaskState::Pending && task.is_wanted()
}

impl Scheduler {
    /// Places tasks with volumes again: data may have moved, or a new volume may be created on another node.
    fn look_at_volumes_again(&mut self) {
        for (key, group) in &mut self.waiting {
            if volume_event::has_data(&group.spec) {
                group.needs = None;
                self.retry.insert(*key);
            }
        }
        self.retry_on.extend(self.preassigned.keys());
    }

    fn notice(&mut self, task: &Arc<Task>) {
        self.table.put_task(task);
        if !waits(task) {
            self.forget(task);
        } else if task.node.is_empty() {
            let key = GroupKey::waiting(task);
            let group = self.waiting.entry(key).or_insert_with(|| Group::new(task));
            let place = (task.slot, task.id);
            if task.status.wait().is_none() {
                group.unexplained.insert(place);
            } else {
                group.unexplained.remove(&place);
            }
            if group.tasks.insert(place) {
                self.retry.insert(key);
            }
        } else if self.preassigned.entry(task.node).or_default().insert(task.id) {
            self.retry_on.insert(task.node);
        }
    }

    /// Removes a task that does not wait (any more).
    fn forget(&mut self, task: &Task) {
        let key = GroupKey::waiting(task);
        if let Some(group) = self.waiting.get_mut(&key) {
            group.remove(task);
            if group.tasks.is_empty() {
                self.waiting.remove(&key);
            } else if group.tasks.len() >= MOST_REWRITTEN {
                // Another task is now among the first, whose reason is kept up to date.
                self.changed.insert(key);
            }
        }
        if let Some(tasks) = self.preassigned.get_mut(&task.node) {
            tasks.remove(&task.id);
            if tasks.is_empty() {
                self.preassigned.remove(&task.node);
            }
        }
    }

    /// Checks the changed nodes again for the groups that found no node.
    fn look_where_touched(&mut self) {
        for id in self.table.take_touched() {
            if self.preassigned.contains_key(&id) {
                self.retry_on.insert(id);
            }
            let index = self.table.index(&id);
            for (key, group) in &mut self.waiting {
                let Some(blocked) = &mut group.blocked else { continue };
                if self.table.node_of(&key.predecessor) == Some(id) {
                    self.retry.insert(*key);
                    continue;
                }
                let info = index.map(|i| &self.table.infos()[i]).filter(|info| info.node().is_some());
                let needs = group.needs.as_ref().unwrap_or(&needs::NONE);
                let reason = info.map(|info| check(&group.spec, needs, &key.service, info).map(|r| r.kind()));
                if reason == Some(None) || needs.has_cache_on(&id) {
                    self.retry.insert(*key);
                } else if blocked.put(id, reason.flatten()) {
                    self.changed.insert(*key);
                }
            }
        }
    }

    /// Does the same as [`Scheduler::place_equal`]. The successor of a running task may also take its place: it is only
    /// prepared until that task has ended. With start-first, a place beside the old task comes first.
    /// `overlapped`: results of [`overlapped_tasks`] in this pass.
    fn place_group(
        &mut self,
        plan: &mut Plan,
        ctx: &Context<'_>,
        key: GroupKey,
        overlapped: &mut BTreeMap<ServiceId, BTreeSet<TaskId>>,
    ) -> bool {
        let is_prepared_only = self.waiting.get(&key).is_some_and(|group| {
            group.tasks.iter().all(|(_, id)| plan.task(id).is_some_and(|task| is_held(task)))
        });
        let Some(old) = plan.task(&key.predecessor).filter(|old| is_prepared_only && old.is_live()).cloned()
        else {
            return self.place_equal(plan, ctx, key);
        };
        if starts_first(plan, &old) {
            // Tasks that are about to stop must not push their successors to nodes that have a replica already.
            let others =
                overlapped.entry(key.service).or_insert_with(|| overlapped_tasks(plan, &key.service));
            let nodes = self.table.mark_departing(&others.iter().copied().chain([old.id]).collect());
            let has_ended = self.place_equal(plan, ctx, key);
            self.table.unmark_departing(&nodes);
            if !has_ended || !self.waiting.contains_key(&key) {
                return has_ended;
            }
        }
        self.table.set_aside(&old);
        let has_ended = self.place_equal(plan, ctx, key);
        self.table.put_back(&old);
        has_ended
    }

    /// Places as many tasks of a group as fit, and determines why the others wait; returns false if the plan was full
    /// before the end.
    fn place_equal(&mut self, plan: &mut Plan, ctx: &Context<'_>, key: GroupKey) -> bool {
        let Some(group) = self.waiting.get_mut(&key) else { return true };
        if let Some(service) = plan.service(&key.service).cloned() {
            self.dependent.add(&service, key);
            group.unmet = template::hold(plan, &service, group.template(key)).unwrap_or_default();
            if !group.unmet.is_empty() {
                group.blocked = None;
                self.changed.insert(key);
                return true;
            }
        }
        let mut tasks = next_waiting(plan, group);
        if let Some(wake) = awaited_report(plan, &tasks, ctx) {
            self.undecided.insert(key, wake);
            return true;
        }
        if let Some((share, until)) = tasks.first().and_then(|task| reboot::share(plan, task, ctx.now)) {
            self.undecided.insert(key, Wake::At(until));
            tasks.truncate(share);
            if share == 0 {
                return true;
            }
        }
        // Determined again: an earlier group may have been placed with the same volume.
        let Placement { needs, nodes, is_first } =
            placement::find(plan, &mut self.table, &group.spec, &key, &tasks, ctx.now);
        let mut placed: Vec<_> = tasks.into_iter().zip(nodes).collect();
        for (task, _) in &placed {
            group.remove(task);
        }
        // In the order of the store, so that neighbours are written one after the other.
        placed.sort_unstable_by_key(|(task, _)| task.id);
        let mut data = BTreeMap::new();
        for (task, (index, choice)) in placed {
            let node = self.table.infos()[index].id();
            let mut task = assign(plan, &task, node, ctx);
            task.origin.choice = choice;
            task.notice = needs.notice(plan, &node);
            needs.directories.forbid_creation(&mut task);
            for volume in needs.volumes_new_on(node) {
                let (_, nodes) =
                    data.entry(volume.name.as_str()).or_insert_with(|| (&volume.mount, BTreeSet::new()));
                nodes.insert(node);
            }
            self.table.record(&task);
            plan.put_task(task, Reason::Placed);
        }
        for (name, (mount, nodes)) in data {
            note_nodes(plan, name, mount, nodes);
        }
        group.needs = Some(needs);
        if plan.is_full() && !group.tasks.is_empty() {
            return false;
        }
        if group.tasks.is_empty() {
            self.waiting.remove(&key);
            return true;
        }
        if is_first {
            // The other tasks of the group are placed next.
            self.retry.insert(key);
            return true;
        }
        group.blocked = Some(Blocked::read(&self.table, group, &key));
        self.changed.insert(key);
        true
    }

    /// Places the tasks of global services on their node if it passes the filters.
    fn place_preassigned(&mut self, plan: &mut Plan, ctx: &Context<'_>, node: NodeId) -> bool {
        let ids: Vec<TaskId> = self.preassigned.get(&node).into_iter().flatten().copied().collect();
        for id in ids {
            if plan.is_full() {
                return false;
            }
            let Some(task) = plan.task(&id).filter(|t| waits(t)).cloned() else { continue };
            if let Some(service) = plan.service(&task.service).cloned() {
                self.dependent_on.add(&service, node);
                if let Some(why) = template::hold(plan, &service, task.template()) {
                    set_wait_reason(plan, &task, TaskReason::WaitsForService, &why);
                    continue;
                }
            }
            let index = self.table.index(&node);
            let reason = match index {
                Some(i) => self.obstacle(plan, &task, i),
                None => Some(Kind::NotReady),
            };
            match (reason, index) {
                (None, Some(index)) => {
                    let needs = Needs::of(plan, &task);
                    for volume in needs.volumes_new_on(node) {
                        note_nodes(plan, &volume.name, &volume.mount, [node].into());
                    }
                    let task = assign(plan, &task, node, ctx);
                    self.forget(&task);
                    self.table.reserve(index, &task.spec, &task.service);
                    self.table.record(&task);
                    plan.put_task(task, Reason::Placed);
                }
                (reason, _) => {
                    let text = reason.into_iter().collect::<Summary>().to_string();
                    set_wait_reason(plan, &task, TaskReason::WaitsForNode, &text);
                }
            }
        }
        true
    }
}

impl Scheduler {
    /// Returns the filter that a node fails for a task of a global service, which may take the place of its predecessor.
    fn obstacle(&mut self, view: &View, task: &Task, index: usize) -> Option<Kind> {
        let needs = Needs::of(view, task);
        let old = view.task(&GroupKey::waiting(task).predecessor);
        let old = old.filter(|old| is_held(task) && old.is_live()).cloned();
        old.iter().for_each(|old| self.table.set_aside(old));
        let reason = check(&task.spec, &needs, &task.service, &self.table.infos()[index]);
        old.iter().for_each(|old| self.table.put_back(old));
        reason.map(|reason| reason.kind())
    }
}

impl Blocked {
    fn read(table: &NodeTable, group: &Group, key: &GroupKey) -> Blocked {
        let nodes = table.infos().iter().filter(|info| info.node().is_some());
        let needs = group.needs.as_ref().unwrap_or(&needs::NONE);
        let kind = |info| Some(check(&group.spec, needs, &key.service, info)?.kind());
        let kinds: BTreeMap<NodeId, Kind> = nodes.filter_map(|info| Some((info.id(), kind(info)?))).collect();
        Blocked { summary: kinds.values().copied().collect(), kinds }
    }

    /// Sets the filter that a node failed; none if the node does not exist. Returns true if the filter changed.
    fn put(&mut self, node: NodeId, reason: Option<Kind>) -> bool {
        let before = match reason {
            Some(kind) => self.kinds.insert(node, kind),
            None => self.kinds.remove(&node),
        };
        if let Some(kind) = before {
            self.summary.remove(kind);
        }
        if let Some(kind) = reason {
            self.summary.add(kind);
        }
        before != reason
    }
}

/// Returns the first tasks of a group, as many as the plan has room for. Events have already removed the tasks that do
/// not wait any more.
fn next_waiting(plan: &Plan, group: &Group) -> Vec<Arc<Task>> {
    let mut ids: Vec<TaskId> = group.tasks.iter().map(|(_, id)| *id).take(plan.room()).collect();
    // Read in the order of the store, which is fast, then sorted by slot again.
    ids.sort_unstable();
    let tasks = ids.iter().filter_map(|id| plan.task(id));
    let mut tasks: Vec<Arc<Task>> = tasks.filter(|t| waits(t)).cloned().collect();
    tasks.sort_unstable_by_key(|task| (task.slot, task.id));
    tasks
}

fn assign(view: &View, task: &Task, node: NodeId, ctx: &Context<'_>) -> Task {
    let predecessor = GroupKey::waiting(task).predecessor;
    let mut task = task.clone();
    task.node = node;
    task.assigned_at = ctx.now;
    task.named_resources = named_resource::choose(view, &task, predecessor);
    if task.spec.container.log.name.is_empty() {
        task.default_log = view.cluster().and_then(|cluster| cluster.spec.log_driver.clone()).map(Arc::new);
    }
    task.status.state = TaskState::Assigned;
    task.status.at = ctx.now;
    task.status.applied_at = ctx.now;
    task.status.message = "scheduler assigned task to node".into();
    task.status.set_err(TaskReason::Other, "");
    task
}

/// Writes the wait reason to the tasks of a group; returns false if the plan was full before the last. Tasks that keep
/// their first reason, of which there may be a million, are not read.
fn set_wait_reasons(plan: &mut Plan, group: &Group) -> bool {
    let (reason, text) = match &group.blocked {
        Some(blocked) => match group.needs.as_ref().and_then(|needs| advice::of(plan, needs)) {
            Some(advice) => (TaskReason::WaitsForData, format!("{}: {advice}", blocked.summary)),
            None => (TaskReason::WaitsForNode, blocked.summary.to_string()),
        },
        None => (TaskReason::WaitsForService, group.unmet.clone()),
    };
    let anew = group.tasks.iter().take(MOST_REWRITTEN).map(|(_, id)| (id, true));
    for (id, anew) in anew.chain(group.unexplained.iter().map(|(_, id)| (id, false))) {
        if plan.is_full() {
            return false;
        }
        if let Some(task) = plan.task(id).filter(|task| anew || task.status.wait().is_none()).cloned() {
            set_wait_reason(plan, &task, reason, &text);
        }
    }
    true
}

fn set_wait_reason(plan: &mut Plan, task: &Task, reason: TaskReason, text: &str) {
    if !waits(task) || task.status.err == text {
        return;
    }
    let mut task = task.clone();
    task.status.message = "pending task scheduling".into();
    task.status.set_err(reason, text);
    plan.put_task(task, Reason::NoNodeFits);
}
