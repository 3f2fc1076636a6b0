//! Score: ranks the nodes that fit. The order of the fields is the policy.
//!
//! Reads:   a node's totals.
//! Writes:  nothing.
//! Never:   weighs one criterion against another: no weights, no floating-point numbers.
//! Start:   [`Score`].

use swarm_types::defaults;
use swarm_types::task::origin::{Choice, Criterion};

use super::GroupKey;
use super::needs::Needs;
use super::node_info::NodeInfo;
use swarm_types::time::Timestamp;

/// Rank of a node; lower is better. If all else is equal, the order of node ids decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Score {
    /// Recent failures of this template on the node; 0 if they are too few to avoid the node.
    pub recent_failures: u32,
    /// Lower for nodes that have more of the files of the task's bind mounts.
    pub directory_distance: u32,
    /// True if the node is under disk pressure, and does not have the task's data.
    pub is_disk_full: bool,
    /// True if the node lacks the newest data of the task's volumes, or already has a task of the service.
    pub is_away_from_data: bool,
    /// Number of the service's tasks on the node.
    pub tasks_of_service: u32,
    /// Number of all tasks on the node.
    pub tasks_total: u32,
    /// Index of the node in the order of ids.
    pub node: usize,
}

impl Score {
    /// Returns the score of a node for one more task of a group.
    pub fn of(info: &NodeInfo, index: usize, group: &GroupKey, needs: &Needs, now: Timestamp) -> Score {
        let since = Timestamp(now.0.saturating_sub(window_ms())).max(needs.forgiven_until);
        let failures = info.failures_since(group, since);
        let (tasks_of_service, tasks_total) = info.remaining(&group.service);
        let has_data = needs.has_data_on(&info.id());
        let has_pressure = info.node().is_some_and(|node| !node.description.disk_pressure.is_empty());
        Score {
            recent_failures: if failures >= defaults::MAX_FAILURES { failures } else { 0 },
            directory_distance: needs.directories.distance(&info.id()),
            is_disk_full: has_pressure && !has_data,
            is_away_from_data: tasks_of_service > 0 || !has_data,
            tasks_of_service,
            tasks_total,
            node: index,
        }
    }

    /// Returns why this node ranks before the second best of `fitting` nodes.
    pub(super) fn against(&self, second: Option<&Score>, fitting: usize) -> Choice {
        let (criterion, chosen, second) = match second {
            None => (Criterion::OnlyNode, 0, 0),
            Some(other) if self.recent_failures != other.recent_failures => {
                (Criterion::Failures, self.recent_failures, other.recent_failures)
            }
            Some(other) if self.directory_distance != other.directory_distance => (Criterion::Data, 0, 0),
            Some(other) if self.is_disk_full != other.is_disk_full => (Criterion::Disk, 0, 0),
            Some(other) if self.is_away_from_data != other.is_away_from_data => (Criterion::Data, 0, 0),
            Some(other) if self.tasks_of_service != other.tasks_of_service => {
                (Criterion::TasksOfService, self.tasks_of_service, other.tasks_of_service)
            }
            Some(other) if self.tasks_total != other.tasks_total => {
                (Criterion::Tasks, self.tasks_total, other.tasks_total)
            }
            Some(other) => (Criterion::NodeId, self.tasks_total, other.tasks_total),
        };
        Choice { criterion, fitting: u32::try_from(fitting).unwrap_or(u32::MAX), chosen, second }
    }
}

/// Returns the time for which failures count, in milliseconds.
pub(super) fn window_ms() -> u64 {
    u64::try_from(defaults::FAILURE_WINDOW.as_millis()).expect("minutes fit")
}
