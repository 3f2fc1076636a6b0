//! Tests of standalone containers with a `FakeExecutor`.

use swarm_types::container::health::HealthState;
use swarm_types::id::Seed;
use swarm_types::meta::Annotations;
use swarm_types::network::{AttachmentSpec, NetworkSpec};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_worker_core::standalone::Life;
use swarm_worker_executor::{ExecError, Missing};

use super::*;
use crate::fake::{FakeExecutor, Script};

pub(super) struct Still;

impl Clock for Still {
    fn now(&self) -> Timestamp {
        Timestamp(1_000)
    }
}

struct World {
    dir: tempfile::TempDir,
    executor: Arc<FakeExecutor>,
}

impl World {
    fn new() -> World {
        World { dir: tempfile::tempdir().unwrap(), executor: FakeExecutor::new("n") }
    }
    async fn daemon(&self) -> StandaloneContainers {
        let dir = self.dir.path().join("records");
        let daemon =
            StandaloneContainers::open(dir, self.executor.clone(), Arc::new(Still), Seed(7)).unwrap();
        daemon.restore().await;
        daemon
    }
}

fn container(name: &str, image: &str, restart: Restart, auto_remove: bool) -> Container {
    let annotations = Arc::new(Annotations { name: name.into(), ..Annotations::default() });
    let mut task = Task { service_annotations: annotations, ..Task::default() };
    Arc::make_mut(&mut task.spec).container.image = image.into();
    Container { task, life: Life::new(restart, auto_remove), ..Container::default() }
}

async fn state(daemon: &StandaloneContainers, id: &str) -> Option<State> {
    daemon.list().await.into_iter().find(|one| one.container_id == id).map(|one| one.state)
}

#[tokio::test]
async fn one_lives_and_goes() {
    let world = World::new();
    let daemon = world.daemon().await;
    let mut events = daemon.events().subscribe();
    let id = daemon.create(container("box", "app", Restart::No, false)).await.unwrap();
    assert_eq!(id.len(), 64);
    let taken = daemon.create(container("box", "app", Restart::No, false)).await.unwrap_err();
    assert!(matches!(&taken, Refusal::Conflict(text) if text.contains("is already in use")), "{taken}");
    assert_eq!(daemon.start(&id).await, Ok(true));
    assert_eq!(daemon.start(&id).await, Ok(false), "it runs");
    assert!(matches!(daemon.remove(&id, false, true).await, Err(Refusal::Conflict(_))));
    let wait = daemon.wait(&id, Until::NextExit).await.unwrap();
    assert_eq!(daemon.stop(&id, None, None).await, Ok(true));
    assert_eq!(wait.await.exit_code, 143);
    assert_eq!(state(&daemon, &id).await, Some(State::Exited));
    assert_eq!(daemon.stop(&id, None, None).await, Ok(false));
    daemon.remove(&id, false, true).await.unwrap();
    assert!(matches!(daemon.start(&id).await, Err(Refusal::Missing(_))));
    assert!(world.executor.containers().is_empty());
    let seen: Vec<_> = std::iter::from_fn(|| events.try_recv().ok()).map(|event| event.action).collect();
    assert_eq!(seen, ["create", "start", "kill", "die", "stop", "destroy"]);
}

/// Waits, because the end of a container is recorded by another task.
#[tokio::test]
async fn one_that_is_removed_while_it_runs_is_told_to_have_ended() {
    let world = World::new();
    let daemon = world.daemon().await;
    let mut events = daemon.events().subscribe();
    for n in 0..20 {
        let id = daemon.create(container(&format!("box{n}"), "app", Restart::No, false)).await.unwrap();
        daemon.start(&id).await.unwrap();
        daemon.remove(&id, true, true).await.unwrap();
        let seen: Vec<_> = std::iter::from_fn(|| events.try_recv().ok()).map(|event| event.action).collect();
        assert_eq!(seen, ["create", "start", "kill", "die", "destroy"]);
    }
}

#[tokio::test]
async fn who_waits_for_the_removal_hears_the_exit_code() {
    let world = World::new();
    world.executor.script("ends", Script { exits: Some((Duration::ZERO, 7)), ..Script::default() });
    let daemon = world.daemon().await;
    let id = daemon.create(container("once", "ends", Restart::No, true)).await.unwrap();
    let wait = daemon.wait(&id, Until::Removed).await.unwrap();
    daemon.start(&id).await.unwrap();
    assert_eq!(wait.await.exit_code, 7);
    assert_eq!(state(&daemon, &id).await, None);
}

#[tokio::test]
async fn the_next_daemon_finds_what_runs_and_starts_what_is_to_run() {
    let world = World::new();
    let daemon = world.daemon().await;
    let mut ids = Vec::new();
    for (name, restart) in
        [("stays", Restart::No), ("again", Restart::UnlessStopped), ("stopped", Restart::UnlessStopped)]
    {
        let id = daemon.create(container(name, "app", restart, false)).await.unwrap();
        daemon.start(&id).await.unwrap();
        ids.push(id);
    }
    daemon.stop(&ids[2], None, None).await.unwrap();
    let again = daemon.list().await.into_iter().find(|one| one.container_id == ids[1]).unwrap().task.id;
    drop(daemon);
    // The fake executor supports only one run of each container.
    world.executor.vanish(again);
    let daemon = world.daemon().await;
    let running = |all: &All| {
        let state = all.by_id.get(&again).map(|entry| entry.container.state);
        (state == Some(State::Running)).then_some(())
    };
    daemon.shared.until(running).await;
    assert_eq!(state(&daemon, &ids[0]).await, Some(State::Running));
    assert_eq!(state(&daemon, &ids[2]).await, Some(State::Exited));
}

#[tokio::test]
async fn a_program_that_cannot_be_run_is_told_at_once() {
    let world = World::new();
    let error = ExecError::Missing(Missing::File, "exec: \"no\": executable file not found in $PATH".into());
    world.executor.script("bad", Script { start_error: Some(error), ..Script::default() });
    let daemon = world.daemon().await;
    let id = daemon.create(container("bad", "bad", Restart::Always, false)).await.unwrap();
    let failed = daemon.start(&id).await.unwrap_err();
    assert!(failed.to_string().contains("not found in $PATH"), "{failed}");
    let ended = daemon.wait(&id, Until::NotRunning).await.unwrap().await;
    assert_eq!(ended.exit_code, 127);
}

#[tokio::test]
async fn a_container_whose_files_cannot_be_made_is_not_created() {
    let world = World::new();
    let error = ExecError::Fatal("bind source path does not exist: /none".into());
    world.executor.script("app", Script { files_error: Some(error), ..Script::default() });
    let daemon = world.daemon().await;
    let refused = daemon.create(container("box", "app", Restart::No, false)).await.unwrap_err();
    assert!(matches!(&refused, Refusal::Invalid(why) if why.contains("/none")), "{refused}");
    assert!(daemon.list().await.is_empty());
    world.executor.script("app", Script::default());
    daemon.create(container("box", "app", Restart::No, false)).await.expect("the name is free again");
}

#[tokio::test]
async fn changes_of_the_health_are_events() {
    let world = World::new();
    let daemon = world.daemon().await;
    let id = daemon.create(container("box", "app", Restart::No, false)).await.unwrap();
    daemon.start(&id).await.unwrap();
    let (task, mut events) = (daemon.list().await[0].task.id, daemon.events().subscribe());
    for (state, action) in [
        (HealthState::Healthy, "health_status: healthy"),
        (HealthState::Unhealthy, "health_status: unhealthy"),
    ] {
        world.executor.set_health(task, state);
        assert_eq!(events.recv().await.unwrap().action, action);
    }
}

#[tokio::test]
async fn waiting_ends_though_the_container_restarts() {
    let world = World::new();
    let daemon = world.daemon().await;
    let id = daemon.create(container("loop", "app", Restart::Always, false)).await.unwrap();
    daemon.start(&id).await.unwrap();
    let wait = daemon.wait(&id, Until::NotRunning).await.unwrap();
    assert!(world.executor.exit(daemon.list().await[0].task.id, 3));
    assert_eq!(wait.await.exit_code, 3);
}

#[tokio::test]
async fn a_linked_container_has_to_run() {
    let world = World::new();
    let daemon = world.daemon().await;
    let db = daemon.create(container("db", "app", Restart::No, false)).await.unwrap();
    let mut web = container("web", "app", Restart::No, false);
    web.links.push(Link { container_id: db, alias: "pg".into(), ..Link::default() });
    let web = daemon.create(web).await.unwrap();
    let refused = daemon.start(&web).await.unwrap_err().to_string();
    assert_eq!(refused, "Cannot link to a non running container: /db AS /web/pg");
    assert_eq!(state(&daemon, &web).await, Some(State::Created));
    drop(daemon);
    let kept = world.daemon().await.list().await;
    assert_eq!(kept.iter().map(|one| one.links.len()).sum::<usize>(), 1, "the next daemon has the link");
}

#[tokio::test]
async fn on_other_networks_than_the_default_bridge_a_linked_container_may_start_later() {
    let world = World::new();
    let daemon = world.daemon().await;
    let network = daemon.create_network(NetworkSpec::default()).await.unwrap();
    let placed = |name| {
        let mut one = container(name, "app", Restart::No, false);
        let place = AttachmentSpec { network, ..AttachmentSpec::default() };
        Arc::make_mut(&mut one.task.spec).networks.push(place);
        one
    };
    let db = daemon.create(placed("db")).await.unwrap();
    let mut web = placed("web");
    web.links.push(Link { container_id: db.clone(), alias: "pg".into(), ..Link::default() });
    let web = daemon.create(web).await.unwrap();
    assert_eq!(daemon.start(&web).await, Ok(true));
    assert_eq!(daemon.start(&db).await, Ok(true));
}

#[tokio::test]
async fn the_next_daemon_keeps_a_pause_and_ends_the_freeze_of_a_commit() {
    let world = World::new();
    let daemon = world.daemon().await;
    let id = daemon.create(container("box", "app", Restart::No, false)).await.unwrap();
    daemon.start(&id).await.unwrap();
    daemon.pause(&id, true).await.unwrap();
    let task = daemon.list().await[0].task.id;
    let is_frozen = || world.executor.containers()[&task].is_paused;
    drop(daemon);
    let daemon = world.daemon().await;
    assert_eq!((state(&daemon, &id).await, is_frozen()), (Some(State::Paused), true));
    daemon.pause(&id, false).await.unwrap();
    Executor::pause(&*world.executor, task, true).unwrap();
    drop(daemon);
    let daemon = world.daemon().await;
    assert_eq!((state(&daemon, &id).await, is_frozen()), (Some(State::Running), false));
}

#[tokio::test]
async fn a_container_whose_record_cannot_be_read_is_kept_with_it() {
    let world = World::new();
    let daemon = world.daemon().await;
    let id = daemon.create(container("box", "app", Restart::No, false)).await.unwrap();
    daemon.start(&id).await.unwrap();
    let path = world.dir.path().join("records").join(daemon.list().await[0].task.id.as_str());
    drop(daemon);
    let record = std::fs::read(&path).unwrap();
    // Not a message at all, and a message without its task.
    for damaged in [&b"\xff\xff"[..], b""] {
        std::fs::write(&path, damaged).unwrap();
        assert!(world.daemon().await.list().await.is_empty());
        assert_eq!(std::fs::read(&path).unwrap(), damaged);
        assert_eq!(world.executor.containers().len(), 1);
    }
    std::fs::write(&path, record).unwrap();
    assert_eq!(state(&world.daemon().await, &id).await, Some(State::Running));
    std::fs::remove_file(path).unwrap();
    world.daemon().await;
    assert!(world.executor.containers().is_empty(), "a container without a record is removed");
}
