use std::sync::Arc;

use swarm_types::container::{Propagation, VolumeMount};
use swarm_types::meta::Annotations;
use swarm_types::task::TaskSpec;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::*;

fn volume(source: &str) -> Mount {
    let kind = MountKind::Volume(VolumeMount::default());
    Mount { kind, source: source.into(), target: "/data".into(), read_only: false }
}

fn folder(source: &str) -> Mount {
    let propagation = Propagation::default();
    let kind = MountKind::Bind {
        propagation,
        recursive: true,
        writable_below: false,
        make_source: false,
        follow: Default::default(),
    };
    Mount { kind, ..volume(source) }
}

/// Returns the task `SERVICE.SLOT` that runs, or is to run or to stop.
fn task(id: &str, name: &str, desired: TaskState, mount: Mount) -> Entry {
    let (service, slot) = name.split_once('.').unwrap();
    let mut spec = TaskSpec::default();
    spec.container.mounts = vec![mount];
    let mut task = Task {
        id: id.into(),
        service: service.into(),
        service_annotations: Arc::new(Annotations { name: service.into(), ..Annotations::default() }),
        slot: slot.parse().unwrap(),
        desired_state: desired,
        spec: Arc::new(spec),
        ..Task::default()
    };
    task.status.state = TaskState::Running;
    Entry::assigned(Arc::new(task), Timestamp(1))
}

/// Returns the reason why the task `new`, the last one, cannot start.
fn waits(tasks: &[Entry]) -> String {
    let all = tasks.iter().map(|entry| (entry.task.id, entry.clone())).collect();
    earlier(&all, tasks.last().unwrap().task.id, Op::Start).unwrap_or_default()
}

#[test]
fn a_task_waits_for_the_one_whose_place_it_takes() {
    use TaskState::{Remove, Running, Shutdown};
    let data = || volume("data");
    let new = |name: &str| task("new", name, Running, data());
    for (why, tasks, must_wait) in [
        ("scaled to 0 and to 1", vec![task("old", "db.1", Remove, data()), new("db.1")], true),
        ("another slot", vec![task("old", "db.2", Remove, data()), new("db.1")], true),
        (
            "removed, and another service created",
            vec![task("old", "db.1", Remove, data()), new("pg.1")],
            true,
        ),
        ("updated", vec![task("old", "db.1", Shutdown, data()), new("db.1")], true),
        (
            "updated beside a service that shares the volume",
            vec![task("old", "db.1", Shutdown, data()), task("x", "dump.1", Running, data()), new("db.1")],
            true,
        ),
        ("two services that share it", vec![task("x", "db.1", Running, data()), new("dump.1")], false),
        ("two replicas that share it", vec![task("x", "web.1", Running, data()), new("web.2")], false),
        (
            "the other service is updated",
            vec![task("old", "db.1", Shutdown, data()), task("x", "db.1", Running, data()), new("dump.1")],
            false,
        ),
        (
            "another replica is scaled away",
            vec![task("old", "web.3", Remove, data()), task("x", "web.2", Running, data()), new("web.1")],
            false,
        ),
        ("another volume", vec![task("old", "db.1", Remove, volume("other")), new("db.1")], false),
        (
            "only reads",
            vec![task("old", "db.1", Remove, Mount { read_only: true, ..data() }), new("db.1")],
            false,
        ),
    ] {
        let text = if must_wait { "waiting for task " } else { "" };
        assert!(waits(&tasks).starts_with(text) && waits(&tasks).is_empty() != must_wait, "{why}");
    }
    let tasks = [task("old", "db.1", Remove, data()), new("db.1")];
    assert_eq!(waits(&tasks), "waiting for task db.1 (old) to stop: it is still writing to volume data");
}

#[test]
fn templates_name_the_volume_and_folders_count_within_a_service() {
    use TaskState::{Remove, Running};
    let pair = |old: &str, new: &str, mount: &dyn Fn() -> Mount| {
        waits(&[task("old", old, Remove, mount()), task("new", new, Running, mount())])
    };
    assert_ne!(pair("db.1", "db.1", &|| volume("data-{{.Task.Slot}}")), "");
    assert_eq!(pair("db.2", "db.1", &|| volume("data-{{.Task.Slot}}")), "");
    assert_ne!(pair("db.2", "db.1", &|| volume("data-{{.Node.Hostname}}")), "");
    assert_eq!(pair("db.1", "db.1", &|| volume("")), "", "each task has its own");
    assert!(pair("db.1", "db.1", &|| folder("/srv/db")).ends_with("folder /srv/db"));
    assert_eq!(pair("db.1", "web.1", &|| folder("/run")), "");
}

/// The node was cut off: the managers have made a replacement, and keep the task that runs.
#[test]
fn a_replacement_does_not_start_beside_the_task_that_nothing_stops() {
    let old = task("old", "db.1", TaskState::Running, volume("data"));
    let mut new = task("new", "db.1", TaskState::Running, volume("data"));
    Arc::make_mut(&mut new.task).relieves = "old".into();
    assert_ne!(waits(&[old.clone(), new.clone()]), "");
    // An update with the order start-first.
    Arc::make_mut(&mut Arc::make_mut(&mut new.task).spec).force_update = 1;
    Arc::make_mut(&mut new.task).spec_version += 1;
    assert_eq!(waits(&[old, new]), "");
}

#[test]
fn a_volume_that_is_created_again_is_not_prepared_before_the_old_one_is_free() {
    let generation = |generation| {
        let kind = MountKind::Volume(VolumeMount { generation, ..VolumeMount::default() });
        Mount { kind, ..volume("data") }
    };
    let wait = |before, now| {
        let old = task("old", "db.1", TaskState::Remove, generation(before));
        let new = task("new", "db.1", TaskState::Running, generation(now));
        let all = [old, new].into_iter().map(|entry| (entry.task.id, entry)).collect();
        earlier(&all, "new".into(), Op::Prepare).is_some()
    };
    assert!(wait(1, 2) && !wait(1, 1) && !wait(0, 1));
}

#[test]
fn a_task_waits_until_its_named_resource_is_free() {
    use TaskState::{Ready, Running, Shutdown};
    let with = |id: &str, desired, state, gpu: &str| {
        let mut entry = task(id, &format!("{id}.1"), desired, volume(""));
        let task = Arc::make_mut(&mut entry.task);
        task.status.state = state;
        task.named_resources =
            vec![swarm_types::task::generic::NamedResource { kind: "gpu".into(), name: gpu.into() }];
        entry.facts.may_hold = true;
        entry
    };
    let new = || with("new", Running, Ready, "A");
    let mut stopped = with("old", Shutdown, Shutdown, "A");
    stopped.facts.may_hold = false;
    for (case, old, must_wait) in [
        ("runs", with("old", Running, Running, "A"), true),
        ("has ended for the managers only", with("old", Shutdown, Shutdown, "A"), true),
        ("has another one", with("old", Shutdown, Running, "B"), false),
        ("is only prepared", with("old", Running, Ready, "A"), false),
        ("has stopped", stopped, false),
    ] {
        assert_eq!(waits(&[old, new()]).ends_with("it still has gpu A"), must_wait, "{case}");
    }
}
