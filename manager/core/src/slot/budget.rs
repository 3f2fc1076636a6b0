//! Budget: how many replicas of a service may be down because their old task stopped before the new one ran.
//!
//! Reads:   a service, its tasks.
//! Writes:  nothing.
//! Never:   counts a replica for which no node has room: waiting would not bring it back.
//! Start:   [`Budget::take`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::id::ServiceId;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::Pause;
use super::turns::Turns;
use crate::plan::Plan;
use crate::store::View;
use crate::task::rules::{policy, waits_for_period};

/// Longest time for which a task on a drained node waits for other replicas.
const DRAIN_PATIENCE: Duration = Duration::from_secs(300);

/// Who wants to stop a serving task before its successor runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    Update,
    Drain,
    Move,
}

/// Slots of a service.
#[derive(Debug, Clone, Copy)]
struct Replicas {
    /// Number of those with a task that gets connections.
    serving: u64,
    /// Number of those whose next task is on its way.
    down: u64,
    /// True if tasks that do not listen get no connections.
    has_accepting: bool,
}

impl Replicas {
    fn read(view: &View, service: &ServiceId) -> Replicas {
        let wanted = || view.tasks_of_service(service).filter(|task| task.is_wanted());
        let has_accepting = wanted().any(|task| task.accepts_connections());
        let (mut up, mut serving, mut coming) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for task in wanted() {
            let has_no_place = task.status.wait().is_some();
            if task.is_up() {
                up.insert(task.slot);
                serving.extend((!has_accepting || !task.is_closed()).then_some(task.slot));
            } else if !has_no_place && !waits_for_period(task) {
                coming.insert(task.slot);
            }
        }
        Replicas { serving: serving.len() as u64, down: coming.difference(&up).count() as u64, has_accepting }
    }
}

/// The counts of one plan. Hundreds of tasks of a service may wait, and each count reads all of them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Budget {
    counted: BTreeMap<ServiceId, Replicas>,
    /// Size of the plan for which the counts hold.
    changes: usize,
    pub(crate) turns: Turns,
}

impl Budget {
    /// Begins a plan.
    pub(crate) fn begin(&mut self) {
        self.counted.clear();
        self.turns.begin();
    }

    /// Allows `old` to stop for `new`.
    ///
    /// # Errors
    /// Returns what the slot has to wait for.
    pub(super) fn take(
        &mut self,
        plan: &Plan,
        claim: Claim,
        old: &Task,
        new: &Task,
        now: Timestamp,
    ) -> Result<(), Pause> {
        let limit = new.status.applied_at.plus(DRAIN_PATIENCE);
        match claim {
            Claim::Update => self.turns.take(plan, new, now).map_err(Pause::Until),
            Claim::Drain if limit > now && !self.allows(plan, old) => Err(Pause::Budget(Some(limit))),
            Claim::Drain | Claim::Move => Ok(()),
        }
    }

    /// True if the task may stop now: half of the replicas stay, or all but the parallelism of an update.
    fn allows(&mut self, plan: &Plan, task: &Task) -> bool {
        let parallelism = plan.service(&task.service).map_or(0, |service| policy(service).parallelism);
        if parallelism == 0 || task.spec.job || !task.is_up() {
            return true;
        }
        if std::mem::replace(&mut self.changes, plan.fresh().len()) != self.changes {
            self.counted.clear();
        }
        let replicas =
            self.counted.entry(task.service).or_insert_with(|| Replicas::read(plan, &task.service));
        let is_idle = replicas.has_accepting && task.is_closed();
        is_idle || replicas.down < parallelism.max((replicas.serving + replicas.down) / 2)
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::node::Availability;
    use swarm_types::service::{Mode, ServiceSpec};
    use swarm_types::task::state::TaskState;
    use swarm_types::testing;

    use super::*;
    use crate::testbed::Testbed;

    /// Returns a service whose tasks run on `w1`, and an empty `w2`.
    fn web(replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) -> Testbed {
        let mut spec = testing::service("web").replicas(replicas).build();
        edit(&mut spec);
        let mut world = Testbed::new(&["w1"]);
        world.service(spec);
        world.settle(Duration::from_secs(60));
        world.node(testing::node("w2"));
        world
    }

    /// Lets the agents do all but finish a start. Returns the number of tasks that still run on `w1`.
    fn left(world: &mut Testbed) -> usize {
        loop {
            world.passes();
            let view = world.view();
            let next = |task: &Task| match task.status.state {
                state if !state.consumes_resources() => None,
                _ if !task.is_wanted() => Some(TaskState::Shutdown),
                state => (state < TaskState::Ready).then_some(TaskState::Ready),
            };
            match view.tasks().find_map(|task| Some((task, next(task)?))) {
                Some((task, state)) => world.set_task(task, state),
                None => return view.tasks_on_node(&"w1".into()).filter(|task| task.is_up()).count(),
            }
        }
    }

    fn drained(mut world: Testbed) -> Testbed {
        world.edit_node("w1", |node| node.spec.availability = Availability::Drain);
        world
    }

    #[test]
    fn a_drain_stops_half_of_the_replicas_or_the_parallelism_at_a_time() {
        for (replicas, parallelism, expected) in [
            (1, 1, &[0][..]),
            (2, 1, &[1, 0]),
            (3, 1, &[2, 1, 0]),
            (10, 1, &[5, 0]),
            (4, 3, &[1, 0]),
            (4, 0, &[0]),
        ] {
            let mut world = drained(web(replicas, |spec| spec.update.parallelism = parallelism));
            let round = |_| {
                let left = left(&mut world);
                world.agents();
                left
            };
            assert_eq!(Vec::from_iter(expected.iter().map(round)), expected, "{replicas} by {parallelism}");
        }
    }

    #[test]
    fn a_drain_waits_five_minutes_for_a_replacement_and_a_shutdown_keeps_its_limit() {
        let mut shut_down = web(2, |_| ());
        let now = shut_down.now;
        shut_down
            .edit_node("w1", |node| (node.description.is_shutting_down, node.status.since) = (true, now));
        for (mut world, seconds) in [(drained(web(2, |_| ())), 300), (shut_down, 15)] {
            assert_eq!(left(&mut world), 1);
            world.now = Timestamp(now.0 + seconds * 1000 - 1);
            assert_eq!(left(&mut world), 1);
            world.now = Timestamp(now.0 + seconds * 1000);
            assert_eq!(left(&mut world), 0);
        }
    }

    #[test]
    fn jobs_and_tasks_that_fit_nowhere_stop_at_once() {
        let job = web(2, |spec| spec.mode = Mode::ReplicatedJob { completions: 2, concurrent: 2 });
        assert_eq!(left(&mut drained(job)), 0);
        let mut full = web(2, |_| ());
        full.edit_node("w2", |node| node.spec.availability = Availability::Pause);
        assert_eq!(left(&mut drained(full)), 0);
    }
}
