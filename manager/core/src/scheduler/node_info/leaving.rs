//! Leaving: tasks that run only until their successor is prepared.
//!
//! Reads:   tasks that relieve others.
//! Writes:  the totals of nodes: such a task keeps its resources, but is no longer counted as one that stays.
//! Never:   releases the place of a task to any other than its successor.
//! Start:   [`NodeTable::set_aside`], [`NodeTable::note_successor`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::{NodeTable, take_one};

/// Running tasks with a successor that is being prepared.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Leaving {
    /// Number of successors that have a node.
    tasks: BTreeMap<TaskId, u32>,
    /// The running task of each successor.
    by_successor: BTreeMap<TaskId, TaskId>,
}

impl Leaving {
    pub(super) fn contains(&self, task: &TaskId) -> bool {
        !self.tasks.is_empty() && self.tasks.contains_key(task)
    }
}

impl NodeTable {
    /// Subtracts a task for a moment, while a place for its successor is looked for.
    pub fn set_aside(&mut self, old: &Arc<Task>) {
        self.uncount(&old.id);
    }

    /// Adds a task again after [`NodeTable::set_aside`].
    pub fn put_back(&mut self, old: &Arc<Task>) {
        if super::counts(old) {
            self.count(old);
        }
    }

    /// Leaves these tasks of one service out of the ranking of nodes, and returns the indexes of their nodes. They still count for
    /// the filters, because they run beside their successors.
    pub fn mark_departing(&mut self, tasks: &BTreeSet<TaskId>) -> Vec<usize> {
        let counted = tasks.iter().filter_map(|id| self.counted.get(id));
        let staying = counted.filter(|counted| counted.is_wanted() && counted.state.consumes_resources());
        let nodes: Vec<usize> = staying.filter_map(|counted| self.index(&counted.node)).collect();
        nodes.iter().for_each(|index| self.infos[*index].departing += 1);
        nodes
    }

    /// Undoes [`NodeTable::mark_departing`], which has returned `nodes`.
    pub fn unmark_departing(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|index| self.infos[*index].departing = 0);
    }

    /// Records whether the task is a successor that has a node, and waits for the end of another task.
    pub(super) fn note_successor(&mut self, task: &Task) {
        if task.relieves.is_empty() {
            return;
        }
        let is_successor = task.desired_state == TaskState::Ready
            && !task.node.is_empty()
            && task.status.state.consumes_resources();
        if !is_successor {
            self.forget_successor(&task.id);
        } else if self.leaving.by_successor.insert(task.id, task.relieves).is_none() {
            *self.leaving.tasks.entry(task.relieves).or_default() += 1;
            self.recount(&task.relieves);
        }
    }

    pub(super) fn forget_successor(&mut self, successor: &TaskId) {
        if !self.leaving.by_successor.is_empty()
            && let Some(old) = self.leaving.by_successor.remove(successor)
        {
            take_one(&mut self.leaving.tasks, &old);
            self.recount(&old);
        }
    }

    /// Updates whether a task counts as one that stays on its node.
    fn recount(&mut self, id: &TaskId) {
        let is_leaving = self.leaving.contains(id);
        let Some(counted) = self.counted.get_mut(id).filter(|counted| counted.is_leaving != is_leaving)
        else {
            return;
        };
        let before = counted.is_wanted();
        counted.is_leaving = is_leaving;
        let (now, counted) = (counted.is_wanted(), *counted);
        if before == now || !counted.state.consumes_resources() {
            return;
        }
        let Some(index) = self.index(&counted.node) else { return };
        let info = &mut self.infos[index];
        if now {
            info.tasks += 1;
            *info.by_service.entry(counted.group.service).or_default() += 1;
        } else {
            info.tasks -= 1;
            take_one(&mut info.by_service, &counted.group.service);
        }
        self.touched.insert(counted.node);
    }
}
