//! Reboot: after all hosts have shut down, the first one that returns takes only its share of each service.
//!
//! Reads:   nodes, a service, its tasks.
//! Writes:  nothing.
//! Never:   delays the first replica, or a task that a running node can take over from one that shuts down.
//! Start:   [`share`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::node::NodeReason;
use swarm_types::node::{Availability, Node};
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::slot::state::{Slot, key_of};
use crate::store::View;
use crate::task::rules::fits_forever;

/// Time after the return of the first node for which the others are expected.
const WAIT: Duration = Duration::from_secs(30);

/// Returns how many more tasks like this one may get a node, and the end of that limit. None if there is no limit.
pub(crate) fn share(view: &View, task: &Task, now: Timestamp) -> Option<(usize, Timestamp)> {
    // The rollout would take a waiting task of its release for one without a place, and continue with the next slot.
    let is_on_trial =
        |service: &Service| service.spec_version == task.spec_version && service.proven_spec().is_some();
    let service = view.service(&task.service).filter(|service| !is_on_trial(service))?;
    let Mode::Replicated { replicas: replicas @ 2.. } = service.spec.mode else {
        return None;
    };
    let is_off =
        |node: &&Arc<Node>| node.description.is_shutting_down || node.status.reason == NodeReason::ShutDown;
    let is_replacement =
        matches!(task.origin.cause, Cause::NodeShutDown | Cause::NodeDown | Cause::TaskEnded);
    if !is_replacement || !view.nodes().any(|node| is_off(&node)) {
        return None;
    }
    let fits =
        |node: &&Arc<Node>| node.spec.availability == Availability::Active && fits_forever(&task.spec, node);
    let present = || view.nodes().filter(fits).filter(|node| node.takes_tasks());
    let booted_at = present().map(|node| node.status.since).min()?.max(unannounced_boot(view, task));
    let expected =
        view.nodes().filter(fits).filter(is_off).filter(|node| node.status.since < booted_at).count();
    let until = Some(booted_at.plus(WAIT)).filter(|until| *until > now && expected > 0)?;
    let present = present().count();
    let share = usize::try_from(replicas).ok()?.saturating_mul(present).div_ceil(present + expected);
    let is_placed = |other: &&Arc<Task>| {
        other.is_wanted() && other.is_live() && view.node(&other.node).is_some_and(|node| node.takes_tasks())
    };
    Some((share.saturating_sub(view.tasks_of_service(&task.service).filter(is_placed).count()), until))
}

/// Returns the time at which a ready node reported that it had stopped the predecessor of the task; zero if none has. The
/// last hosts shut down without a quorum, so the store has no other trace of their reboot.
fn unannounced_boot(view: &View, task: &Task) -> Timestamp {
    let slot = Slot::read(view, &task.service, key_of(task));
    let old = slot.tasks.iter().rfind(|old| !old.is_live()).filter(|old| {
        task.origin.cause == Cause::TaskEnded
            && old.status.state == TaskState::Shutdown
            && view.node(&old.node).is_some_and(|node| node.takes_tasks())
    });
    old.map_or(Timestamp::ZERO, |old| old.status.applied_at)
}

#[cfg(test)]
mod tests {
    use swarm_types::node::NodeState;
    use swarm_types::testing::service;

    use super::*;
    use crate::testbed::Testbed;

    const SECOND: Duration = Duration::from_secs(1);

    fn shut_down(world: &mut Testbed, name: &str) {
        for task in world.view().tasks_on_node(&name.into()).filter(|task| task.is_live()) {
            world.set_task(task, TaskState::Shutdown);
        }
        world.set_state(name, NodeState::Down);
        world.edit_node(name, |node| node.status.reason = NodeReason::ShutDown);
    }

    fn boot(world: &mut Testbed, name: &str) {
        world.set_state(name, NodeState::Ready);
        world.edit_node(name, |node| node.status.message.clear());
        world.settle(SECOND);
    }

    #[test]
    fn each_returning_node_gets_its_share_until_the_wait_is_over() {
        let mut world = Testbed::new(&["a", "b", "c"]);
        let web = world.service(service("web").replicas(6).build());
        world.settle(WAIT);
        ["a", "b", "c"].into_iter().for_each(|name| shut_down(&mut world, name));
        world.settle(WAIT);
        boot(&mut world, "b");
        assert_eq!(world.spread(&web), "a:0 b:2 c:0");
        boot(&mut world, "a");
        assert_eq!(world.spread(&web), "a:2 b:2 c:0");
        world.settle(WAIT);
        assert_eq!(world.spread(&web), "a:3 b:3 c:0");
    }

    #[test]
    fn the_last_host_takes_all_tasks_and_gives_them_back_with_its_own_reboot() {
        let mut world = Testbed::new(&["a", "b"]);
        let web = world.service(service("web").replicas(2).build());
        world.settle(WAIT);
        shut_down(&mut world, "b");
        world.settle(SECOND);
        assert_eq!(world.spread(&web), "a:2 b:0");
        for task in world.view().tasks_on_node(&"a".into()) {
            world.set_task(task, TaskState::Shutdown);
        }
        world.settle(SECOND);
        boot(&mut world, "b");
        assert_eq!(world.spread(&web), "a:1 b:1");
    }
}
