//! Relocation: the node that the scheduler would choose for the successor of a running task, if that node is better.
//!
//! Reads:   the totals of nodes, a service.
//! Writes:  nothing.
//! Never:   prefers a node for its id alone, or one on which the service has failed repeatedly since the last request.
//! Start:   [`Relocation::better_than`].

use std::collections::BTreeMap;

use swarm_types::id::TaskId;
use swarm_types::service::Service;
use swarm_types::time::Timestamp;

use super::GroupKey;
use super::filter::check;
use super::needs::Needs;
use super::node_info::NodeInfo;
use super::score::Score;
use super::spread::{Branches, Path};
use crate::store::View;

/// Tasks of a service in the branches of a node and on the node itself, then all tasks on it. Less is better.
pub(crate) type Crowding = (Vec<u32>, u32, u32);

/// A node that is better for a task than its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Better {
    /// Index of the node.
    pub(crate) node: usize,
    /// True if the service is spread equally well afterwards: the node only has fewer tasks of other services.
    pub(crate) is_for_totals: bool,
    /// Crowding of the task's own node, without the task.
    pub(crate) left: Crowding,
}

/// Ranking of the nodes for the tasks of one service.
pub(crate) struct Relocation<'a> {
    infos: &'a [NodeInfo],
    service: &'a Service,
    branches: Branches<'a>,
    fitting: Vec<Score>,
    /// Best node for a task that leaves a branch.
    best: BTreeMap<Path, Option<(Vec<u32>, Score)>>,
}

impl<'a> Relocation<'a> {
    pub(crate) fn new(view: &View, infos: &'a [NodeInfo], service: &'a Service, now: Timestamp) -> Self {
        let (spec, needs) = (&service.spec.task, Needs::of_service(view, service).for_move(view));
        let (spec_version, predecessor) = (service.spec_version, TaskId::default());
        let key = GroupKey { service: service.id, spec_version, slot: 0, home_slot: 0, predecessor };
        let fits =
            infos.iter().enumerate().filter(|(_, info)| check(spec, &needs, &service.id, info).is_none());
        let scores = fits.map(|(index, info)| Score::of(info, index, &key, &needs, now));
        Relocation {
            infos,
            service,
            branches: Branches::new(&spec.placement.spread, &service.id, infos),
            fitting: scores.filter(|score| score.recent_failures == 0 && !score.is_disk_full).collect(),
            best: BTreeMap::new(),
        }
    }

    /// Returns the best node for a task on the node at index `from`; none unless it is better than that one.
    pub(crate) fn better_than(&mut self, from: usize) -> Option<Better> {
        let info = &self.infos[from];
        let path = self.branches.path(info.node()?);
        let (of_service, total) = info.remaining(&self.service.id);
        let left = (
            self.branches.crowd_without(info.node(), &path),
            of_service.checked_sub(1)?,
            total.checked_sub(1)?,
        );
        let best = self.best.entry(path).or_insert_with_key(|path| {
            let rank =
                |score: &Score| (self.branches.crowd_without(self.infos[score.node].node(), path), *score);
            self.fitting.iter().map(rank).min()
        });
        let (crowd, score) = best.as_ref()?;
        let is_better = (crowd, score.tasks_of_service, score.tasks_total) < (&left.0, left.1, left.2);
        let is_for_totals = (crowd, score.tasks_of_service) == (&left.0, left.1);
        is_better.then_some(Better { node: score.node, is_for_totals, left })
    }
}
