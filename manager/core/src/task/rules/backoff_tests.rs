//! The restart delay grows while the tasks of a slot keep failing.

use swarm_types::cluster::Cluster;
use swarm_types::id::ServiceId;
use swarm_types::task::policy::RestartPolicy;
use swarm_types::testing::service;

use super::*;
use crate::testbed::{Loops, Testbed};

const SECOND: Duration = Duration::from_secs(1);

fn world(of_cluster: u32, policy: RestartPolicy) -> (Testbed, ServiceId) {
    let mut world = Testbed::new(&["w1"]);
    let mut cluster = Cluster { id: "c".into(), ..Cluster::default() };
    cluster.spec.restart_max_delay = of_cluster * SECOND;
    world.change(|draft| assert!(draft.put_cluster(cluster)));
    let id = world.service(service("web").restart(policy).build());
    world.settle_now();
    (world, id)
}

fn limited(delay: u32, limit: Option<u32>) -> RestartPolicy {
    RestartPolicy { delay: delay * SECOND, max_delay: limit.map(|s| s * SECOND), ..RestartPolicy::default() }
}

/// Ends the task after some seconds, under a new leader. Returns the seconds until the next one runs; none without one.
fn end(world: &mut Testbed, after: u32, state: TaskState) -> Option<u64> {
    let wanted = |world: &Testbed| world.view().tasks().find(|task| task.is_wanted()).cloned();
    world.settle(after * SECOND);
    world.set_task(&wanted(world)?, state);
    world.loops = Loops::restore(&world.view());
    world.settle_now();
    let delay = wanted(world)?.start_after.since(world.now);
    world.settle(delay);
    assert_eq!(wanted(world)?.status.running_since, world.now);
    Some(delay.as_secs())
}

fn crashes(world: &mut Testbed, count: usize) -> Vec<u64> {
    (0..count).map_while(|_| end(world, 1, TaskState::Failed)).collect()
}

#[test]
fn the_delay_doubles_up_to_the_limit_of_the_service_or_the_cluster() {
    for (of_cluster, policy, delays) in [
        (0, limited(5, None), [5, 5, 5, 5, 5]),
        (0, limited(5, Some(30)), [5, 10, 20, 30, 30]),
        (15, limited(5, None), [5, 10, 15, 15, 15]),
        (15, limited(5, Some(60)), [5, 10, 20, 40, 60]),
        (15, limited(5, Some(0)), [5, 5, 5, 5, 5]),
        (15, limited(20, None), [20, 20, 20, 20, 20]),
        (15, limited(0, None), [0, 1, 2, 4, 8]),
    ] {
        assert_eq!(crashes(&mut world(of_cluster, policy).0, 5), delays, "{of_cluster} {policy:?}");
    }
    assert_eq!(crashes(&mut world(0, limited(5, Some(30))).0, 70).last(), Some(&30));
}

#[test]
fn a_long_run_a_success_and_an_update_reset_the_delay() {
    let (mut world, id) = world(0, limited(5, Some(600)));
    assert_eq!(crashes(&mut world, 3), [5, 10, 20]);
    assert_eq!(end(&mut world, 60, TaskState::Failed), Some(5));
    assert_eq!(crashes(&mut world, 2), [10, 20]);
    assert_eq!(end(&mut world, 1, TaskState::Complete), Some(5));
    assert_eq!(crashes(&mut world, 5), [5, 10, 20, 40, 80]);

    world.set_task(&world.view().tasks().find(|task| task.is_wanted()).cloned().unwrap(), TaskState::Failed);
    world.settle_now();
    world.service(service("web").image("fixed").restart(limited(5, Some(600))).build());
    world.settle(SECOND);
    assert_eq!(world.running(&id, "fixed"), 1, "a fix does not wait for the delay");
    world.settle(10 * SECOND);
    assert_eq!(crashes(&mut world, 2), [5, 10]);
}

#[test]
fn longer_delays_do_not_outlast_the_restart_window() {
    let policy = RestartPolicy { max_attempts: 4, window: 10 * SECOND, ..limited(5, Some(600)) };
    assert_eq!(crashes(&mut world(0, policy).0, 9), [5, 10, 20, 40]);
}
