//! Turns: a node stops no more tasks for updates than it can replace right away.
//!
//! Reads:   the tasks of a node, and those that they relieve.
//! Writes:  nothing.
//! Never:   delays a slot for another one of its own service; waits for a program that is slow to stop or start.
//! Start:   [`Turns::take`].
//!
//! Services update independently. Without a limit, a deploy of hundreds of them would stop all old tasks at once, and each
//! service would be down until the node had got to its new one. For the same reason a node that prepares many new tasks
//! does that first, while the old ones still serve.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::store::View;

/// Number of services that may be between the stop of an old task and the start of its successor on one node.
const AT_ONCE: usize = 4;
/// Time after which a stop, a start or a preparation no longer counts: it then waits for the program or the registry, not
/// for the node.
const LONGEST: Duration = Duration::from_secs(1);
/// Longest time for which a prepared task waits for the preparation of others.
const YIELDS: Duration = Duration::from_secs(30);

/// Work of a node on updates.
#[derive(Debug, Clone, Default)]
struct Work {
    /// Services that have a turn, with its end.
    turns: BTreeMap<ServiceId, Timestamp>,
    /// Services with a new task that is being prepared.
    preparing: BTreeSet<ServiceId>,
    /// Time at which the last new task became ready.
    prepared_at: Timestamp,
}

/// Turns of the nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turns {
    /// Nodes that the present plan has read.
    current: BTreeMap<NodeId, Work>,
    waiting: BTreeMap<NodeId, BTreeSet<ServiceId>>,
}

impl Turns {
    /// Begins a plan.
    pub(super) fn begin(&mut self) {
        self.current.clear();
    }

    /// Returns the services that wait for a node on which a task has changed.
    pub(crate) fn woken(&mut self, node: &NodeId) -> BTreeSet<ServiceId> {
        self.waiting.remove(node).unwrap_or_default()
    }

    /// Takes a turn for `new`, which is prepared, so that its predecessor may stop.
    ///
    /// # Errors
    /// Returns the latest time for another attempt if the node has no turn left.
    pub(super) fn take(&mut self, view: &View, new: &Task, now: Timestamp) -> Result<(), Timestamp> {
        let work = self.current.entry(new.node).or_insert_with(|| Work::read(view, &new.node, now));
        if let Some(end) = work.busy_until(new).filter(|end| *end > now) {
            self.waiting.entry(new.node).or_default().insert(new.service);
            return Err(end);
        }
        work.turns.insert(new.service, now.plus(LONGEST));
        Ok(())
    }
}

impl Work {
    fn read(view: &View, node: &NodeId, now: Timestamp) -> Work {
        let mut work = Work::default();
        for new in view.tasks_on_node(node).filter(|task| task.is_wanted() && !task.relieves.is_empty()) {
            if new.status.state < TaskState::Ready {
                work.preparing.insert(new.service);
            }
            if new.status.state != TaskState::Ready {
                continue;
            }
            work.prepared_at = work.prepared_at.max(new.status.applied_at);
            let since = match view.task(&new.relieves) {
                Some(old) if old.is_wanted() => continue,
                Some(old) if old.is_live() => old.meta.updated_at,
                Some(_) | None => new.meta.updated_at,
            };
            if since.plus(LONGEST) > now {
                let end = work.turns.entry(new.service).or_default();
                *end = since.plus(LONGEST).max(*end);
            }
        }
        work
    }

    /// Returns the time until which the work for other services delays `new`, unless it ends earlier.
    fn busy_until(&self, new: &Task) -> Option<Timestamp> {
        if self.turns.contains_key(&new.service) {
            return None;
        }
        let switching = self.turns.values().min().copied().filter(|_| self.turns.len() >= AT_ONCE);
        let others = self.preparing.len() - usize::from(self.preparing.contains(&new.service));
        let preparing = self.prepared_at.plus(LONGEST).min(new.status.applied_at.plus(YIELDS));
        switching.max((others >= AT_ONCE).then_some(preparing))
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::testing::service;

    use super::*;
    use crate::testbed::{Testbed, runs};

    /// Updates services on one node, which has not prepared any new task yet.
    fn updated(services: usize, replicas: u64) -> Testbed {
        let mut world = Testbed::new(&["w1"]);
        for image in ["a", "b"] {
            world.settle(Duration::from_secs(60));
            for n in 0..services {
                let spec = service(&format!("s{n}")).replicas(replicas).image(image);
                world.service(spec.with(|spec, _| spec.update.parallelism = 0).build());
            }
        }
        world.passes();
        world
    }

    /// Lets the node prepare one more task, after some milliseconds.
    fn prepare_one(world: &mut Testbed, ms: u64) {
        world.now = world.now.plus(Duration::from_millis(ms));
        let view = world.view();
        let new = view.tasks().find(|task| task.status.state < TaskState::Ready).unwrap();
        world.set_task(new, TaskState::Ready);
        world.passes();
    }

    fn prepared(services: usize, replicas: u64) -> Testbed {
        let mut world = updated(services, replicas);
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
    fn a_node_prepares_the_new_tasks_before_it_stops_old_ones() {
        let mut world = updated(20, 1);
        (0..20 - AT_ONCE).for_each(|_| prepare_one(&mut world, 100));
        assert_eq!(running(&world), 20);
        prepare_one(&mut world, 100);
        assert_eq!(running(&world), 20 - AT_ONCE);
    }

    #[test]
    fn slow_pulls_do_not_hold_up_a_prepared_task() {
        let mut world = updated(20, 1);
        prepare_one(&mut world, 0);
        assert_eq!(running(&world), 20);
        world.now = world.now.plus(LONGEST);
        world.passes();
        assert_eq!(running(&world), 19);
    }

    #[test]
    fn a_task_waits_for_the_preparation_of_others_for_a_limited_time() {
        let mut world = updated(80, 1);
        (0..60).for_each(|_| prepare_one(&mut world, 500));
        assert_eq!(running(&world), 80);
        prepare_one(&mut world, 500);
        assert_eq!(running(&world), 79);
    }

    #[test]
    fn one_service_keeps_its_parallelism() {
        assert_eq!(running(&prepared(1, 20)), 0);
    }
}
