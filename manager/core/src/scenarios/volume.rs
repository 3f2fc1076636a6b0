//! Volumes: tasks that follow their data.

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::volume::Volume;

use super::*;

/// Returns a service whose tasks run only where the data of volume `data` is.
fn following(name: &str) -> testing::SpecBuilder {
    service(name).with(|_, task| {
        let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
        task.container.mounts =
            vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
    })
}

/// Creates a cluster with a volume `data` that no node has yet.
fn cluster(nodes: &[&str]) -> Testbed {
    let mut world = Testbed::new(nodes);
    let mut volume = Volume { id: "data".into(), ..Volume::default() };
    volume.spec.annotations.name = "data".into();
    world.change(|d| assert!(d.put_volume(volume)));
    world
}

/// Both services wait when the first suitable nodes appear.
#[test]
fn two_services_that_wait_for_a_node_stay_with_the_volume_that_they_share() {
    let mut world = cluster(&["w1", "w2"]);
    let ids =
        ["a", "b"].map(|name| world.service(following(name).constraint("node.labels.disk==ssd").build()));
    world.settle(SECOND);
    world.change(|d| {
        for id in ["w1", "w2"] {
            let mut node = swarm_types::node::Node::clone(d.node(&id.into()).unwrap());
            node.spec.annotations.labels.insert("disk".into(), "ssd".into());
            d.put_node(node);
        }
    });
    world.settle(SECOND);
    assert_eq!(ids.map(|id| world.spread(&id)), ["w1:1 w2:0", "w1:1 w2:0"]);
}

/// A network is cut for some seconds: the task that has run all the time stays, and its replacement never starts beside it.
#[test]
fn a_node_that_returns_gets_no_second_task_with_the_volume() {
    for has_ended in [false, true] {
        let mut world = cluster(&["w1", "w2"]);
        let id = world.service(following("db").constraint("node.hostname==w1").build());
        world.settle(SECOND);
        let before = world.view().tasks_of_service(&id).next().unwrap().clone();
        world.set_state("w1", NodeState::Down);
        world.settle(SECOND);
        assert_eq!(world.view().tasks_of_service(&id).count(), 2);
        world.set_state("w1", NodeState::Ready);
        world.settle_now();
        assert_eq!(
            world.view().tasks_on_node(&"w1".into()).count(),
            1,
            "its node has not reported on it yet"
        );
        if has_ended {
            world.set_task(&before, TaskState::Shutdown);
            world.settle_now();
            assert_eq!(world.spread(&id), "w1:1 w2:0", "the replacement starts at once");
        }
        world.settle(3 * SECOND);
        assert_eq!(world.spread(&id), "w1:1 w2:0");
        assert_eq!(world.view().task(&before.id).is_some_and(|task| task.is_wanted()), !has_ended);
    }
}
