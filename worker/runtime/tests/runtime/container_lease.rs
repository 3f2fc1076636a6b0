//! Containers that run only with a lease.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::task::{Task, TaskSpec};
use swarm_types::volume::standby;
use swarm_worker_executor::{ExecError, Executor};
use swarm_worker_runtime::container::{ContainerConfig, StartError, State};
use swarm_worker_shim::bundle::Bundle;
use swarm_worker_shim::clock::since_boot;
use swarm_worker_shim::lease::Lease;

use crate::support::{Place, within};

/// Creates a container that ignores SIGTERM, has a second process, and needs a lease.
async fn create(place: &Place, id: &str) -> Bundle {
    let plain = place.shell("trap '' TERM; sleep 600 & sleep 600");
    let config = ContainerConfig { has_lease: true, lease_volume: "db".into(), ..plain };
    place.containers.create(id, config).await.expect("create");
    Bundle::new(place.path("containers").join(id))
}

fn grant(bundle: &Bundle, seconds: u64) -> Duration {
    let length = Duration::from_secs(seconds);
    let until = since_boot() + length;
    Lease::Limited { until, length }.store(bundle).expect("store");
    until
}

#[tokio::test]
async fn the_supervisor_kills_at_the_end_of_the_last_lease_without_a_daemon() {
    let place = Place::default();
    let (renewed, unlimited) = (create(&place, "renewed").await, create(&place, "unlimited").await);
    grant(&unlimited, 4);
    place.containers.start("unlimited").await.expect("start");
    Lease::Unlimited.store(&unlimited).expect("store");
    grant(&renewed, 4);
    place.containers.start("renewed").await.expect("start");
    let until = grant(&renewed, 5);
    let exit = within(place.containers.wait("renewed")).await.expect("wait");
    // The record has whole milliseconds.
    assert!(since_boot() + Duration::from_millis(1) >= until, "killed before the end of the renewal");
    assert!(since_boot() < until + Duration::from_secs(5), "killed late");
    let why = "its lease has ended: no manager has responded for 5s, and volume db has a standby copy";
    assert_eq!((exit.code, exit.error.as_deref()), (137, Some(why)));
    assert!(place.containers.processes("renewed").is_empty());
    assert!(matches!(place.containers.state("unlimited").expect("state"), Some(State::Running(_))));
    assert_eq!(within(place.containers.kill("unlimited")).await.expect("kill").error, None);
}

#[tokio::test]
async fn no_program_starts_without_a_valid_lease() {
    let place = Place::default();
    create(&place, "none").await;
    grant(&create(&place, "over").await, 0);
    for (id, why) in [("none", "it has no lease"), ("over", "its lease has ended")] {
        let error = place.containers.start(id).await.expect_err("no start");
        assert!(
            matches!(&error, StartError::Failed { message, .. } if message.starts_with(why)),
            "{error:?}"
        );
    }
}

fn task(id: &str) -> Task {
    let mut spec = TaskSpec::default();
    spec.container.image = "test:1".into();
    spec.container.args = ["sleep", "600"].map(str::to_owned).to_vec();
    let kind = MountKind::Volume(VolumeMount { needs_lease: true, ..VolumeMount::default() });
    spec.container.mounts = vec![Mount { kind, source: "db".into(), target: "/d".into(), read_only: false }];
    Task { id: id.into(), slot: 1, spec: Arc::new(spec), ..Task::default() }
}

/// Gives a task an answer as soon as it waits for one.
async fn answer(executor: &dyn Executor, task: &Task, lease: standby::Lease) {
    let leases = executor.leases().expect("a runtime has leases");
    leases.tasks().wait_for(|tasks| tasks.contains(&task.id)).await.map(drop).expect("the executor exists");
    assert!(executor.obstacle(task.id).is_some_and(|why| why.starts_with("waiting for a lease")));
    leases.store(leases.now(), vec![(task.id, lease)]).await;
}

#[tokio::test]
async fn a_task_waits_for_its_lease_and_ends_with_a_refusal_to_the_next_daemon() {
    let place = Place::default();
    let executor = place.executor();
    let archive = crate::support::archive(&place.path("image"), "test:1");
    let archive = futures::stream::once(async { Ok(archive.into()) }).boxed();
    executor.images().load(archive).await.expect("load");
    let (refused, granted) = (task("t1"), task("t2"));
    let why = "its lease has ended: the managers no longer allow this node to write to volume db";
    let both =
        futures::future::join(executor.start(&refused), answer(&executor, &refused, standby::Lease::Refused));
    assert_eq!(within(both).await.0.expect_err("no start"), ExecError::Fatal(why.into()));
    let long = standby::Lease::For(Duration::from_secs(600));
    let both = futures::future::join(executor.start(&granted), answer(&executor, &granted, long));
    assert_ne!(within(both).await.0.expect("start").pid, 0);
    assert_eq!(executor.obstacle(granted.id), None);
    drop(executor);

    let executor = place.executor();
    executor.recover().await.expect("recover");
    let leases = executor.leases().expect("a runtime has leases");
    assert_eq!(leases.tasks().borrow().iter().collect::<Vec<_>>(), [&granted.id]);
    leases.store(leases.now(), vec![(granted.id, standby::Lease::Refused)]).await;
    let exit = within(executor.wait(granted.id)).await.expect("wait");
    assert_eq!((exit.code, exit.interrupted.as_deref()), (137, Some(why)));
    assert!(leases.tasks().borrow().is_empty());
}
