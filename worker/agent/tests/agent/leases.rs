//! Renewals of leases.

use std::time::Duration;

use swarm_types::id::TaskId;
use swarm_types::volume::standby::Lease;

use crate::World;
use crate::dispatcher::wait_for;

const GRANT: Lease = Lease::For(Duration::from_secs(8));

fn need(world: &World, tasks: &[&str]) {
    world.executor.fake_leases().tasks.send_replace(tasks.iter().map(|task| TaskId::new(*task)).collect());
}

#[tokio::test]
async fn a_lease_counts_from_before_its_request() {
    let world = World::new().await;
    let leases = world.executor.fake_leases();
    world.manager.state().leases = Some([("t1", GRANT), ("t2", Lease::Refused), ("other", GRANT)].into());
    world.manager.state().holds_leases = true;
    leases.clock.send_replace(Duration::from_secs(100));
    let _node = world.node();
    world.manager.until("heartbeats", |s| (s.heartbeats > 2).then_some(())).await;
    assert!(world.manager.state().renewals.is_empty(), "no task needs a lease");
    need(&world, &["t1", "t2", "t3"]);
    world.manager.until("a request", |s| s.renewals.first().cloned()).await;
    leases.clock.send_replace(Duration::from_secs(105));
    world.manager.state().holds_leases = false;
    let stored = wait_for("two renewals", || Some(leases.stored()).filter(|stored| stored.len() >= 4)).await;
    let answer = |seconds| {
        let at = Duration::from_secs(seconds);
        [(at, TaskId::new("t1"), GRANT), (at, TaskId::new("t2"), Lease::Refused)]
    };
    assert_eq!(stored[..4], [answer(100), answer(105)].concat());
}

#[tokio::test]
async fn a_manager_without_the_call_grants_and_refuses_nothing() {
    let world = World::new().await;
    need(&world, &["t1"]);
    let _node = world.node();
    let second = world.manager.until("two requests", |s| s.renewals.get(1).cloned()).await;
    assert_eq!(second.task_ids, ["t1"]);
    assert!(world.executor.fake_leases().stored().is_empty());
}

#[tokio::test]
async fn a_new_session_renews_and_a_daemon_that_stops_extends() {
    let world = World::new().await;
    world.manager.state().leases = Some([("t1", GRANT)].into());
    need(&world, &["t1"]);
    let node = world.node();
    let first = world.manager.until("a request", |s| s.renewals.first().cloned()).await;
    world.manager.hang_up();
    let is_new = |session: &str| session != first.session_id;
    world
        .manager
        .until("a new session", |s| s.renewals.iter().find(|r| is_new(&r.session_id)).cloned())
        .await;
    assert!(world.manager.state().renewals.iter().all(|request| !request.stopping));
    tokio::time::timeout(Duration::from_secs(60), node.handle.extend_leases()).await.expect("in time");
    assert!(world.manager.state().renewals.iter().any(|request| request.stopping));
    node.stop().await;
}

#[tokio::test]
async fn a_panic_of_the_renewals_ends_the_session() {
    let world = World::new().await;
    world.manager.state().leases = Some([("t1", GRANT)].into());
    need(&world, &["t1"]);
    let _node = world.node();
    let first = world.manager.until("a request", |s| s.renewals.first().cloned()).await;
    world.executor.fake_leases().panics.store(true, std::sync::atomic::Ordering::Relaxed);
    let is_renewed =
        |s: &crate::dispatcher::State| s.renewals.iter().any(|one| one.session_id != first.session_id);
    world.manager.until("a renewal in a new session", |s| is_renewed(s).then_some(())).await;
}
