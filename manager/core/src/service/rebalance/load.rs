//! Load: the numbers of tasks that stay on each node, and the nodes that have too many.
//!
//! Reads:   nodes and tasks, as they change.
//! Writes:  its own totals.
//! Never:   counts tasks of jobs, or a task beside its reliever: both are about to end, and moves for them would be undone.
//! Start:   [`Load::counts`], [`Counts::sources`].

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::defaults::FAILURE_WINDOW;
use swarm_types::id::ServiceId;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::scheduler::node_info::{NodeInfo, NodeTable};
use crate::scheduler::relocation::{Better, Relocation};
use crate::slot::state::{Handover, Slot, State, key_of};
use crate::store::{Event, Object, SlotKey, View};
use crate::task::rules::fits_forever;

/// The scheduler's totals, with what is needed to correct them.
#[derive(Debug, Clone, Default)]
pub(super) struct Load {
    table: NodeTable,
    /// Slots in which two tasks may run.
    handovers: BTreeSet<(ServiceId, SlotKey)>,
    /// Times at which failures cease to keep tasks away from a node.
    expiries: BTreeSet<Timestamp>,
}

/// Nodes of a service in order, each with its number of the service's tasks.
type Spread = Vec<(usize, u32)>;

/// Numbers of tasks at one moment. Nodes are indexes into `infos`.
pub(super) struct Counts<'a> {
    pub(super) infos: &'a [NodeInfo],
    pub(super) now: Timestamp,
    /// Services other than jobs, by id.
    pub(super) services: Vec<(Arc<Service>, Spread)>,
    totals: Vec<u32>,
    /// Nodes that take tasks, the emptiest first.
    open: Vec<usize>,
}

impl Load {
    pub(super) fn read(view: &View) -> Load {
        let mut load = Load::default();
        view.nodes().for_each(|node| load.table.put_node(node));
        view.tasks().for_each(|task| load.put_task(task));
        load
    }

    pub(super) fn observe(&mut self, event: &Event) {
        match (event.latest(), event.now()) {
            (Object::Task(task), Some(_)) => self.put_task(task),
            (Object::Task(task), None) => self.table.delete_task(&task.id),
            (Object::Node(node), Some(_)) => self.table.put_node(node),
            (Object::Node(node), None) => self.table.delete_node(&node.id),
            _ => {}
        }
    }

    fn put_task(&mut self, task: &Arc<Task>) {
        self.table.put_task(task);
        if matches!(task.status.state, TaskState::Failed | TaskState::Rejected) {
            self.expiries.insert(task.status.applied_at.plus(FAILURE_WINDOW));
        } else if task.origin.cause != Cause::EmptySlot && task.desired_state == TaskState::Running {
            self.handovers.insert((task.service, key_of(task)));
        }
    }

    /// Returns the next time after the last [`Load::counts`] at which a node may rank better without an event.
    pub(super) fn next_expiry(&self) -> Option<Timestamp> {
        self.expiries.first().copied()
    }

    pub(super) fn counts(&mut self, view: &View, now: Timestamp) -> Counts<'_> {
        self.expiries.retain(|at| *at > now);
        let infos = self.table.infos();
        let mut by_service: BTreeMap<&ServiceId, Spread> = BTreeMap::new();
        for (index, info) in infos.iter().enumerate() {
            info.services().for_each(|(id, count)| by_service.entry(id).or_default().push((index, *count)));
        }
        let leaving = |(service, key): &(ServiceId, SlotKey)| match Slot::read(view, service, *key).state() {
            State::Handover(Handover { old, new, .. }) if new.desired_state == TaskState::Running => {
                Some(old.clone())
            }
            _ => None,
        };
        self.handovers.retain(|slot| leaving(slot).is_some());
        for old in self.handovers.iter().filter_map(leaving) {
            let nodes = by_service.get_mut(&old.service).into_iter().flatten();
            for (_, count) in nodes.filter(|(index, _)| infos[*index].id() == old.node) {
                *count = count.saturating_sub(1);
            }
        }
        let lasting =
            |id: &ServiceId| view.service(id).filter(|service| !service.spec.mode.is_job()).cloned();
        let services: Vec<_> =
            by_service.into_iter().filter_map(|(id, nodes)| Some((lasting(id)?, nodes))).collect();
        let mut totals = vec![0; infos.len()];
        services.iter().flat_map(|(_, nodes)| nodes).for_each(|(index, count)| totals[*index] += count);
        let mut open: Vec<usize> = (0..infos.len()).filter(|index| takes_tasks(&infos[*index])).collect();
        open.sort_by_key(|index| totals[*index]);
        Counts { infos, now, services, totals, open }
    }
}

/// Tasks neither move to other nodes nor away from them: a paused node keeps its tasks.
fn takes_tasks(info: &NodeInfo) -> bool {
    info.node().is_some_and(|node| node.takes_tasks())
}

impl Counts<'_> {
    /// Returns the largest difference between the service's tasks on two nodes; none if no move can help. This ignores
    /// resources and failures, so that a balanced service costs little.
    pub(super) fn gap(&self, service: &Service, nodes: &[(usize, u32)]) -> Option<u32> {
        let own = nodes.iter().filter(|(index, _)| takes_tasks(&self.infos[*index]));
        let own = own.map(|(index, count)| (*count, self.totals[*index]));
        let is_without = |index: &&usize| nodes.binary_search_by_key(*index, |one| one.0).is_err();
        let fits = |index: &&usize| {
            self.infos[**index].node().is_some_and(|node| fits_forever(&service.spec.task, node))
        };
        let without = self.open.iter().filter(is_without).find(fits);
        let most = own.clone().max()?;
        let least = own.chain(without.map(|index| (0, self.totals[*index]))).min()?;
        let may_help = (least.0 + 1, least.1 + 1) < most || !service.spec.task.placement.spread.is_empty();
        may_help.then_some(most.0 - least.0)
    }

    /// Returns the nodes from which a task of the service would move, each with its destination; the most crowded first.
    pub(super) fn sources(
        &self,
        view: &View,
        service: &Service,
        nodes: &[(usize, u32)],
    ) -> Vec<(usize, Better)> {
        let mut relocation = Relocation::new(view, self.infos, service, self.now);
        let own = nodes.iter().map(|(index, _)| *index).filter(|index| takes_tasks(&self.infos[*index]));
        let mut sources: Vec<_> =
            own.filter_map(|from| Some((from, relocation.better_than(from)?))).collect();
        sources.retain(|(from, to)| !to.is_for_totals || self.totals[to.node] + 1 < self.totals[*from]);
        sources.sort_by_cached_key(|(_, to)| (to.is_for_totals, Reverse(to.left.clone())));
        sources
    }
}
