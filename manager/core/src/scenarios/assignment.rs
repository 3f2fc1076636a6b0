//! What a task gets with its node: named resources, and the cluster's default log driver.

use std::collections::BTreeSet;

use swarm_types::cluster::Cluster;
use swarm_types::container::LogDriver;
use swarm_types::task::generic::Declared;
use swarm_types::task::policy::UpdateOrder;
use swarm_types::task::state::TaskState;
use swarm_types::testing::service;

use super::SECOND;
use crate::control::cluster;
use crate::testbed::Testbed;

fn with_gpus(count: usize) -> Testbed {
    let mut world = Testbed::new(&["n1"]);
    let Declared { counts, named } =
        Declared::of(&Vec::from_iter((0..count).map(|n| ("gpu".into(), format!("GPU-{n}"))))).unwrap();
    world.edit_node("n1", |node| {
        (node.description.generic, node.description.named_resources) = (counts, named)
    });
    world
}

/// Runs the loops and agents for a minute, and checks after each step that no two tasks that may run share a GPU.
fn settle_exclusively(world: &mut Testbed) {
    for _ in 0..60 {
        while world.pass() | world.agents() {
            let view = world.view();
            let may_run = view.tasks().filter(|task| {
                task.status.state.consumes_resources()
                    && (task.desired_state == TaskState::Running || task.status.state >= TaskState::Starting)
            });
            let names = Vec::from_iter(may_run.flat_map(|task| {
                assert_eq!(task.named_resources.len(), 2, "{task:?}");
                &task.named_resources
            }));
            assert_eq!(BTreeSet::from_iter(&names).len(), names.len(), "{names:?}");
        }
        world.now = world.now.plus(SECOND);
    }
}

#[test]
fn tasks_have_gpus_of_their_own_during_an_update() {
    use UpdateOrder::{StartFirst, StopFirst};
    for (gpus, order) in (4..8).flat_map(|gpus| [(gpus, StopFirst), (gpus, StartFirst)]) {
        let mut world = with_gpus(gpus);
        let mut deploy = |image: &str| {
            let spec = service("web").replicas(2).image(image).with(|spec, task| {
                (spec.update.order, task.generic) = (order, [("gpu".to_owned(), 2)].into());
            });
            let id = world.service(spec.build());
            settle_exclusively(&mut world);
            world.running(&id, image)
        };
        assert_eq!((deploy("a"), deploy("b")), (2, 2), "{gpus} {order:?}");
    }
}

#[test]
fn new_tasks_without_a_log_driver_get_the_default() {
    let driver = |name: &str| LogDriver { name: name.into(), ..LogDriver::default() };
    let mut world = Testbed::new(&["n1"]);
    world.change(|draft| {
        draft.put_cluster(Cluster::default());
    });
    let set = |world: &mut Testbed, log_driver: Option<LogDriver>| {
        let mut result = Ok(());
        world.change(|draft| {
            let Cluster { meta, spec, .. } = cluster::get(draft).unwrap();
            result = cluster::update(
                draft,
                meta.version,
                swarm_types::cluster::ClusterSpec { log_driver, ..spec },
            );
        });
        result.map_err(|denied| denied.to_string())
    };
    let default_of = |world: &mut Testbed, name: &str, own: &str| {
        let id =
            world.service(service(name).replicas(1).with(|_, task| task.container.log = driver(own)).build());
        world.settle_now();
        let view = world.view();
        Vec::from_iter(view.tasks_of_service(&id).map(|task| task.default_log.as_deref().cloned()))
    };
    assert_eq!(default_of(&mut world, "before", ""), [None]);
    set(&mut world, Some(driver("fluentd"))).unwrap();
    set(&mut world, None).unwrap();
    assert_eq!(default_of(&mut world, "after", ""), [Some(driver("fluentd"))]);
    assert_eq!(default_of(&mut world, "own", "local"), [None]);
    assert_eq!(default_of(&mut world, "before", ""), [None]);
    set(&mut world, Some(driver(""))).unwrap();
    assert_eq!(default_of(&mut world, "removed", ""), [None]);
}
