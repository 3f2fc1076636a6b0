//! Placement: the nodes for the next tasks of a group, and with which copies of their volumes they start.
//!
//! Reads:   the totals of nodes, the volumes of the tasks.
//! Writes:  the totals, as if the tasks were placed.
//! Never:   writes to the store, so that the effects of a command can be shown before it.
//! Start:   [`find`], [`Outlook::next`].

use std::sync::Arc;

use swarm_types::id::{NodeId, TaskId};
use swarm_types::service::Service;
use swarm_types::task::origin::Choice;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;

use super::GroupKey;
use super::choose::choose;
use super::needs::{self, Needs};
use super::node_info::NodeTable;
use crate::store::View;

/// Nodes for the first tasks of a group.
#[derive(Debug)]
pub(super) struct Placement {
    pub(super) needs: Needs,
    /// Indexes into [`NodeTable::infos`] with their reasons, in the order of the tasks; fewer than tasks if no node fits any more.
    pub(super) nodes: Vec<(usize, Choice)>,
    /// True if only the first task was placed, because its node determines where the others may run.
    pub(super) is_first: bool,
}

/// Chooses nodes for tasks of one group.
pub(super) fn find(
    view: &View,
    table: &mut NodeTable,
    spec: &TaskSpec,
    key: &GroupKey,
    tasks: &[Arc<Task>],
    now: Timestamp,
) -> Placement {
    let mut needs = tasks.first().map_or_else(|| needs::NONE.clone(), |first| Needs::of(view, first));
    let decides = needs.decides_for_others();
    let count = if decides { 1 } else { tasks.len() };
    if decides {
        needs = needs.with_company(view);
    }
    let mut nodes = choose(table, spec, &needs, key, count, now);
    while nodes.is_empty() && needs.relax() {
        nodes = choose(table, spec, &needs, key, count, now);
    }
    Placement { is_first: decides && !nodes.is_empty(), needs, nodes }
}

/// Placement of tasks that do not exist yet.
pub(crate) struct Outlook<'a> {
    view: &'a View,
    table: NodeTable,
    now: Timestamp,
}

/// Node of a task that does not exist yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) node: NodeId,
    /// The copy with which the task starts, if that is not the newest one; otherwise empty.
    pub(crate) notice: String,
}

impl Outlook<'_> {
    pub(crate) fn new(view: &View, now: Timestamp) -> Outlook<'_> {
        let mut table = NodeTable::default();
        view.nodes().for_each(|node| table.put_node(node));
        view.tasks().for_each(|task| table.put_task(task));
        Outlook { view, table, now }
    }

    /// Returns the place where the scheduler would put the next task of a service with the volume `name`; none if the task
    /// would wait.
    pub(crate) fn next(&mut self, service: &Service, name: &str) -> Option<Place> {
        let task = Arc::new(next_task(self.view, service, name));
        let key = GroupKey::of(&task);
        let tasks = std::slice::from_ref(&task);
        let placement = find(self.view, &mut self.table, &task.spec, &key, tasks, self.now);
        let node = self.table.infos()[placement.nodes.first()?.0].id();
        Some(Place { node, notice: placement.needs.notice(self.view, &node) })
    }
}

/// Returns a waiting task in the slot that has the volume.
fn next_task(view: &View, service: &Service, name: &str) -> Task {
    let task = |slot| Task {
        id: TaskId::default(),
        service: service.id,
        service_annotations: Arc::new(service.spec.annotations.clone()),
        spec: service.spec.task.clone(),
        spec_version: service.spec_version,
        slot,
        desired_state: TaskState::Running,
        ..Task::default()
    };
    let has_it = |task: &Task| volumes(&task.spec, Owner::of(task)).any(|volume| volume.name == name);
    let mut known = view.tasks_of_service(&service.id).filter(|task| task.slot != 0 && has_it(task));
    task(known.next().map_or(1, |task| task.slot))
}
