//! Turns: a node stops no more tasks for updates than it can replace right away.
//!
//! Reads:   the tasks of a node, and those that they relieve.
//! Writes:  nothing.
//! Never:   delays a slot for another one of its own service; waits for a program that is slow to stop or start.
//! Start:   [`Turns::take`].
//!
//! Services update independently. Without a limit, a deploy of hundreds of them would stop all old tasks at once, and each
//! service would be down until the node had got to its new one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::store::View;

/// Number of services that may be between the stop of an old task and the start of its successor on one node.
const AT_ONCE: usize = 4;
/// Time after which a stop or a start no longer counts: it then waits for the program, not for the node.
const LONGEST: Duration = Duration::from_secs(1);

/// Services that have a turn on a node, with its end.
type Current = BTreeMap<ServiceId, Timestamp>;

/// Turns of the nodes.
#[derive(Debug, Clone, Default)]
pub(super) struct Turns {
    /// Turns on the nodes that the present plan has read.
    current: BTreeMap<NodeId, Current>,
    waiting: BTreeMap<NodeId, BTreeSet<ServiceId>>,
}

impl Turns {
    /// Begins a plan.
    pub(super) fn begin(&mut self) {
        self.current.clear();
    }

    /// Returns the services that wait for a node on which a task has changed.
    pub(super) fn woken(&mut self, node: &NodeId) -> BTreeSet<ServiceId> {
        self.waiting.remove(node).unwrap_or_default()
    }

    /// Takes a turn for `new`, which is prepared, so that its predecessor may stop.
    ///
    /// # Errors
    /// Returns the latest time for another attempt if the node has no turn left.
    pub(super) fn take(&mut self, view: &View, new: &Task, now: Timestamp) -> Result<(), Timestamp> {
        let current = self.current.entry(new.node).or_insert_with(|| read(view, &new.node, now));
        let is_full = current.len() >= AT_ONCE && !current.contains_key(&new.service);
        if let Some(end) = current.values().min().filter(|_| is_full) {
            self.waiting.entry(new.node).or_default().insert(new.service);
            return Err(*end);
        }
        current.insert(new.service, now.plus(LONGEST));
        Ok(())
    }
}

fn read(view: &View, node: &NodeId, now: Timestamp) -> Current {
    let mut current = Current::new();
    let is_successor = |task: &Task| !task.relieves.is_empty() && task.status.state == TaskState::Ready;
    for new in view.tasks_on_node(node).filter(|task| task.is_wanted() && is_successor(task)) {
        let since = match view.task(&new.relieves) {
            Some(old) if old.is_wanted() => continue,
            Some(old) if old.is_live() => old.meta.updated_at,
            Some(_) | None => new.meta.updated_at,
        };
        if since.plus(LONGEST) > now {
            let end = current.entry(new.service).or_default();
            *end = since.plus(LONGEST).max(*end);
        }
    }
    current
}

#[cfg(test)]
mod tests {
    use swarm_types::testing::service;

    use super::*;
    use crate::testbed::{Testbed, runs};

    /// Updates services on one node until all new tasks are prepared.
    fn prepared(services: usize, replicas: u64) -> Testbed {
        let mut world = Testbed::new(&["w1"]);
        for image in ["a", "b"] {
            world.settle(Duration::from_secs(60));
            for n in 0..services {
                let spec = service(&format!("s{n}")).replicas(replicas).image(image);
                world.service(spec.with(|spec, _| spec.update.parallelism = 0).build());
            }
        }
        world.passes();
        world.agents();
        world.passes();
        world
    }

    fn running(world: &Testbed) -> usize {
        world.view().tasks().filter(|task| task.is_wanted() && runs(task)).count()
    }

    #[test]
    fn a_node_stops_the_next_task_when_a_successor_runs() {
        let mut world = prepared(20, 1);
        while world.agents() {
            world.passes();
            assert!(running(&world) >= 20 - AT_ONCE, "{}", running(&world));
        }
        let is_new = |task: &&std::sync::Arc<Task>| runs(task) && task.spec.container.image == "b";
        assert_eq!(world.view().tasks().filter(is_new).count(), 20, "without any timer");
    }

    #[test]
    fn programs_that_are_slow_to_stop_do_not_hold_up_the_others() {
        let mut world = prepared(20, 1);
        assert_eq!(running(&world), 20 - AT_ONCE);
        world.now = world.now.plus(LONGEST);
        world.passes();
        assert_eq!(running(&world), 20 - 2 * AT_ONCE);
    }

    #[test]
    fn one_service_keeps_its_parallelism() {
        assert_eq!(running(&prepared(1, 20)), 0);
    }
}
