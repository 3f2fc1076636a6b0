//! Tasks with secrets, volumes and health checks, as the agent runs them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use swarm_types::container::health::{HealthState, HealthTest};
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::data::{DataKind, DataObject, DataReference};
use swarm_types::task::{STANDALONE, Task, TaskSpec};
use swarm_worker_executor::saved_volume::RemoveCopies;
use swarm_worker_executor::task_access::{ReadFiles, WriteFiles};
use swarm_worker_executor::volume::VolumeStart;
use swarm_worker_executor::{
    ArchiveStream, ExecError, Executor, FoundState, LogOptions, Missing, RemoveVolume,
};
use swarm_worker_runtime::container::State;
use swarm_worker_runtime::executor::RuntimeExecutor;

use crate::support::{Place, within};

/// Opens an executor with the image `test:1`.
pub(crate) async fn daemon(place: &Place) -> RuntimeExecutor {
    let executor = place.executor();
    let archive = crate::support::archive(&place.path("image"), "test:1");
    let archive = futures::stream::once(async { Ok(archive.into()) }).boxed();
    executor.images().load(archive).await.expect("load");
    executor
}

pub(crate) fn task(id: &str, script: &str, change: impl FnOnce(&mut TaskSpec)) -> Task {
    let mut spec = TaskSpec::default();
    spec.container.image = "test:1".into();
    spec.container.args = ["sh", "-c", script].map(str::to_owned).to_vec();
    change(&mut spec);
    Task { id: id.into(), slot: 1, spec: Arc::new(spec), ..Task::default() }
}

async fn output(executor: &RuntimeExecutor, task: &Task) -> String {
    let lines: Vec<_> = executor
        .logs(task.id, LogOptions { stdout: true, stderr: true, ..LogOptions::default() })
        .collect()
        .await;
    let text = |line: Result<swarm_worker_executor::LogLine, ExecError>| {
        String::from_utf8_lossy(&line.expect("readable").data).into_owned()
    };
    lines.into_iter().map(text).collect::<Vec<_>>().join("\n")
}

pub(crate) async fn run(executor: &RuntimeExecutor, task: &Task) -> (i32, String) {
    within(executor.start(task)).await.expect("start");
    let exit = within(executor.wait(task.id)).await.expect("wait");
    (exit.code, output(executor, task).await)
}

fn object(id: &str, kind: DataKind, name: &str, content: &[u8]) -> Arc<DataObject> {
    let mut object = DataObject { id: id.into(), kind, ..DataObject::default() };
    object.spec.annotations.name = name.into();
    object.spec.content = content.to_vec().into();
    Arc::new(object)
}

fn reference(object: &DataObject) -> DataReference {
    let name = object.spec.annotations.name.clone();
    DataReference { kind: object.kind, id: object.id, name, mode: 0o444, ..DataReference::default() }
}

#[tokio::test]
async fn secrets_and_configs_are_files_in_memory_while_the_task_runs() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let binary = object("s1", DataKind::Secret, "key", b"\xef\xbb\xbfa\r\n\0b");
    let mut config = DataObject::clone(&object(
        "c1",
        DataKind::Config,
        "app.conf",
        b"task {{.Task.Slot}} {{secret \"word\"}}",
    ));
    config.spec.is_template = true;
    let word = object("s2", DataKind::Secret, "word", b"hunter2");
    let config = Arc::new(config);
    let references = [&binary, &config, &word].map(|object| reference(object));
    let script = "od -An -tx1 /run/secrets/key; cat /app.conf; echo; stat -c '%a %u' /run/secrets/word; stat -f -c %T /run/secrets/word";
    let task = task("t1", script, |spec| {
        spec.container.data = references.to_vec();
        (spec.container.data[2].mode, spec.container.data[2].uid) = (0o400, 33);
    });
    let missing = executor.start(&task).await.expect_err("nothing was sent yet");
    assert!(matches!(&missing, ExecError::Temporary(why) if why.contains("secret key")), "{missing:?}");
    executor.put_data(vec![binary, config, word]);
    let (code, output) = run(&executor, &task).await;
    assert_eq!(code, 0, "{output}");
    assert!(output.starts_with(" ef bb bf 61 0d 0a 00 62\ntask 1 hunter2\n400 33\n"), "{output}");
    assert!(output.ends_with("ramfs") || output.ends_with("UNKNOWN"), "not on a disk: {output}");
    assert!(!place.path("secrets/t1").exists(), "they are gone with the task");
    executor.remove(task.id).await.expect("remove");
    nix::mount::umount(&place.path("secrets")).expect("umount");
    place.assert_clean();
}

#[tokio::test]
async fn a_failed_start_has_the_kind_of_its_cause() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let missing: fn(String) -> ExecError = |text| ExecError::Missing(Missing::File, text);
    let table = [
        ("nope", "", missing),
        ("/no/program", "", missing),
        ("/bin", "", ExecError::NotPermitted),
        ("/bin/sh/below", "", ExecError::Fatal),
        ("sh", "no-such-user", ExecError::Fatal),
    ];
    for (program, user, kind) in table {
        let task = task("t1", "", |spec| {
            spec.container.args = vec![program.to_owned()];
            spec.container.user = user.to_owned();
        });
        let error = executor.start(&task).await.expect_err(program);
        assert_eq!(error, kind(error.to_string()), "{program}");
        executor.remove(task.id).await.expect("remove");
    }
    place.assert_clean();
}

fn named(name: &str) -> RemoveVolume {
    RemoveVolume { name: name.into(), ..RemoveVolume::default() }
}

fn volume(name: &str, target: &str, change: impl FnOnce(&mut VolumeMount)) -> Mount {
    let mut volume = VolumeMount::default();
    change(&mut volume);
    Mount { kind: MountKind::Volume(volume), source: name.into(), target: target.into(), read_only: false }
}

#[tokio::test]
async fn a_volume_is_filled_whenever_it_is_empty_and_only_then() {
    let place = Place::default();
    fs::create_dir_all(place.path("image/data")).expect("mkdir");
    fs::write(place.path("image/data/seed"), "").expect("write");
    let executor = daemon(&place).await;
    let mut count = 0;
    let mut output = async |script: &str, mount: Mount| {
        count += 1;
        let task = task(&format!("t{count}"), script, |spec| spec.container.mounts = vec![mount]);
        let (code, output) = run(&executor, &task).await;
        executor.remove(task.id).await.expect("remove");
        assert_eq!(code, 0, "{output}");
        output
    };
    let plain = |name: &str| volume(name, "/data", |_| ());

    let mut imported = swarm_types::volume::VolumeSpec::default();
    imported.annotations.name = "imported".into();
    executor.volumes().create(imported).expect("create");
    fs::write(place.path("volumes/imported/_data/mine"), "").expect("write");
    // Stored volumes can have this marker.
    fs::write(place.path("volumes/imported/new"), "").expect("write");
    assert_eq!(output("ls -A /data", Mount { read_only: true, ..plain("imported") }).await, "mine");

    assert_eq!(output("ls -A /backup", volume("db", "/backup", |_| ())).await, "");
    assert_eq!(output("ls -A /data; rm /data/seed", plain("db")).await, "seed");
    let script = "ls -A /data; ! touch /data/x 2>/dev/null";
    assert_eq!(output(script, Mount { read_only: true, ..plain("db") }).await, "seed");

    for (name, options, expected) in [("bound", "bind", "seed"), ("locked", "bind,ro", "")] {
        let device = place.path(name);
        fs::create_dir(&device).expect("mkdir");
        let options = [("type", "none"), ("o", options), ("device", device.to_str().expect("text"))];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        assert_eq!(output("ls -A /data", volume(name, "/data", |one| one.options = options)).await, expected);
        executor.volumes().remove(named(name)).await.expect("remove");
    }
}

#[tokio::test]
async fn a_new_volume_has_what_the_image_has_there_and_outlives_tasks() {
    let place = Place::default();
    let data = place.path("image/data");
    fs::create_dir_all(data.join("sub")).expect("mkdir");
    fs::write(data.join("sub/file"), "from the image").expect("write");
    std::os::unix::fs::chown(data.join("sub"), Some(33), Some(34)).expect("chown");
    let executor = daemon(&place).await;
    let on =
        |id: &str, script: &str, mount: Mount| task(id, script, |spec| spec.container.mounts = vec![mount]);
    let first = on(
        "t1",
        "cat /data/sub/file; stat -c %u:%g /data/sub; echo mine > /data/own",
        volume("db", "/data", |_| ()),
    );
    assert_eq!(run(&executor, &first).await, (0, "from the image33:34".into()));
    executor.remove(first.id).await.expect("remove");
    let second = on("t2", "cat /d/own; ls /d", volume("db", "/d", |_| ()));
    assert_eq!(run(&executor, &second).await, (0, "mine\nown\nsub".into()));
    let below = on("t3", "cat /d/file", volume("db", "/d", |volume| volume.subpath = "sub".into()));
    assert_eq!(run(&executor, &below).await, (0, "from the image".into()));
    let empty = on("t4", "ls /data | wc -l", volume("other", "/data", |volume| volume.no_copy = true));
    assert_eq!(run(&executor, &empty).await, (0, "0".into()));
    let nameless = on("t5", "ls /data", volume("", "/data", |_| ()));
    assert_eq!(run(&executor, &nameless).await, (0, "sub".into()));

    let refused = executor.volumes().remove(named("db")).await.expect_err("t2 has it");
    assert!(matches!(&refused, ExecError::Fatal(why) if why.contains("in use")), "{refused:?}");
    let moved = on("t6", "echo 1 > /data/row", volume("moved", "/data", |_| ()));
    assert_eq!(run(&executor, &moved).await.0, 0);
    let by_cluster = RemoveVolume { generation: 1, ..named("moved") };
    executor.volumes().remove(by_cluster).await.expect("t6 has ended");
    assert!(
        !place.path("volumes/moved").exists(),
        "its disk space is free, though the task is kept for its log"
    );
    for id in ["t2", "t3", "t4", "t5", "t6"] {
        executor.remove(id.into()).await.expect("remove");
    }
    let names: Vec<_> = executor
        .volumes()
        .list(None, true)
        .await
        .expect("volumes")
        .into_iter()
        .map(|volume| volume.name)
        .collect();
    assert_eq!(names, ["db", "other"], "a nameless one goes with its task");
    executor.volumes().remove(named("db")).await.expect("no task uses it");
    place.assert_clean();
}

#[tokio::test]
async fn a_volume_is_copied_while_a_task_writes_and_the_rest_afterwards() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let copies = executor.volumes();
    // The last changes exceed the reader's buffer of 2 MiB, so that the last pass cannot end before it is received.
    let script = "trap 'dd if=/dev/urandom of=/data/last bs=1M count=8; exit 0' TERM; \
        dd if=/dev/zero of=/data/log bs=1M count=4; echo up; while :; do echo 7 > /data/orders; sleep 0.05; done";
    let writer = task("t1", script, |spec| spec.container.mounts = vec![volume("db", "/data", |_| ())]);
    within(executor.start(&writer)).await.expect("start");
    place.until_written("t1", "up").await;
    let (mut source, mut copy) = (copies.reader("db".into()), copies.writer());
    let first = source.pass(true).await.expect("read").expect("it is there");
    let start = VolumeStart { name: "copy".into(), ..first.start };
    within(copy.pass(start, first.data)).await.expect("write");
    let in_use = source.pass(false).await.map(drop).expect_err("t1 writes");
    assert!(matches!(&in_use, ExecError::Fatal(why) if why.contains("in use by")), "{in_use:?}");
    let known = executor.volumes().list(None, true).await.expect("volumes").remove(0);
    let last = known.last_use.expect("t1");
    assert_eq!((last.task, last.is_writable, last.ended.0), (writer.id, true, 0));
    within(executor.shutdown(writer.id)).await.expect("shutdown");
    let known = executor.volumes().list(None, true).await.expect("volumes").remove(0);
    let last = known.last_use.expect("t1");
    assert!(last.ended > last.started && known.written == last.ended, "{last:?}");

    let read = source.pass(false).await.expect("read").expect("it is there");
    let next = task("t2", "true", |spec| spec.container.mounts = writer.spec.container.mounts.clone());
    let busy = within(executor.start(&next)).await.expect_err("it is being read");
    assert!(matches!(&busy, ExecError::Temporary(why) if why.contains("is being copied")), "{busy:?}");
    let start = VolumeStart { name: "copy".into(), ..read.start };
    within(copy.pass(start, read.data)).await.expect("write");
    within(copy.put()).await.expect("put");
    let digest = async |name: &str| copies.digest(name.into()).await.expect("digest").expect("it is there");
    assert_eq!(digest("db").await, digest("copy").await);
    drop((source, copy));
    let reader =
        task("t3", "cat /d/orders", |spec| spec.container.mounts = vec![volume("copy", "/d", |_| ())]);
    assert_eq!(run(&executor, &reader).await, (0, "7".into()));
    assert!(copies.digest("none".into()).await.expect("digest").is_none());
    for id in ["t1", "t2", "t3"] {
        executor.remove(id.into()).await.expect("remove");
    }
    place.assert_clean();
}

#[tokio::test]
async fn the_command_after_a_removal_of_copies_runs_once_though_the_daemon_ends() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let before = "sh -c 'echo before >> /data/log; until test -e /data/go; do sleep 0.02; done'";
    let labels = [("prune-pre", before), ("prune-post", "sh -c 'echo after >> /data/log'")];
    let labels = labels.map(|(name, text)| (format!("docker-volume-backup.{name}"), text.to_owned()));
    let user = task("t1", "trap 'exit 0' TERM; while :; do sleep 0.05; done", |spec| {
        spec.container.mounts = vec![volume("db", "/data", |_| ())];
        spec.container.labels = labels.into();
    });
    within(executor.start(&user)).await.expect("start");
    let data = executor.volumes().list(None, false).await.expect("volumes").remove(0).path;
    let log = || fs::read_to_string(data.join("log")).unwrap_or_default();
    let until_log = async |text: &str| {
        within(async {
            while log() != text {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
    };
    let copies =
        || RemoveCopies { commands: [("db".into(), String::new())].into(), ..RemoveCopies::default() };
    let mut removal = executor.volumes().saved().remove(copies());
    tokio::select! {
        ended = &mut removal => panic!("its first command waits: {ended:?}"),
        () = until_log("before\n") => {}
    }
    // A daemon that was killed drops nothing.
    std::mem::forget(removal);
    drop(executor);

    let next = place.executor();
    next.recover().await.expect("recover");
    next.recover_standalone().await.expect("recover");
    until_log("before\nafter\n").await;
    fs::write(data.join("go"), "").expect("write");
    let removed = within(next.volumes().saved().remove(copies())).await;
    removed.expect_err("this program cannot open the repository");
    assert_eq!(log(), "before\nafter\nbefore\nafter\n");
    within(next.shutdown(user.id)).await.expect("shutdown");
    next.remove(user.id).await.expect("remove");
    assert!(next.recover().await.expect("recover").is_empty());
}

fn archive(name: &str, content: &str) -> ArchiveStream {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    archive.append_data(&mut header, name, content.as_bytes()).expect("add");
    let bytes = archive.into_inner().expect("archive");
    futures::stream::once(async { Ok(bytes.into()) }).boxed()
}

fn into(path: &str) -> WriteFiles {
    WriteFiles { path: path.into(), owned_by_user: false }
}

#[tokio::test]
async fn files_are_copied_into_a_container_before_its_first_start() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let mut created = task(
        "c1",
        "cat /given /data/own; echo; stat -c %u:%g /data/own /data/theirs; echo made > /made",
        |spec| {
            spec.container.user = "0:34".into();
            spec.container.mounts = vec![volume("db", "/data", |_| ())];
        },
    );
    created.service = STANDALONE.into();
    executor.make_files(&created).await.expect("make");
    for (dir, name, content) in [("/", "given", "before\n"), ("/data", "own", "in the volume")] {
        let written = executor.tasks().write_files(created.id, into(dir), archive(name, content)).await;
        assert_eq!(written, Ok(true), "{dir}");
    }
    let to = WriteFiles { path: "/data".into(), owned_by_user: true };
    assert_eq!(executor.tasks().write_files(created.id, to, archive("theirs", "")).await, Ok(true));
    assert_eq!(output(&executor, &created).await, "");
    assert_eq!(run(&executor, &created).await, (0, "before\nin the volume\n0:0\n0:34".into()));
    let changes = executor.tasks().changed_files(created.id).await.expect("changes");
    let paths: Vec<&str> = changes.iter().map(|file| file.path.as_str()).collect();
    assert!(paths.contains(&"/given") && paths.contains(&"/made"), "{paths:?}");
    assert!(!paths.contains(&"/proc") && !paths.contains(&"/etc/hosts"), "{paths:?}");

    let whole = ReadFiles { without_mounts: true, ..ReadFiles::default() };
    let found = executor.tasks().read_files(created.id, whole).await.expect("read").expect("it is there");
    let pieces: Vec<_> = found.archive.map(|piece| piece.expect("whole")).collect().await;
    let mut exported = tar::Archive::new(std::io::Cursor::new(pieces.concat()));
    let names = exported.entries().expect("entries").map(|entry| {
        let entry = entry.expect("whole");
        entry.path().expect("a path").display().to_string()
    });
    let names: Vec<String> = names.collect();
    assert!(names.contains(&"made".to_owned()) && names.contains(&"data".to_owned()), "{names:?}");
    assert!(!names.contains(&"data/own".to_owned()), "volumes are left out: {names:?}");
    executor.remove(created.id).await.expect("remove");
    place.assert_clean();
}

fn checked(id: &str, script: &str, check: &str) -> Task {
    task(id, script, |spec| {
        let health = &mut spec.container.health;
        health.test = HealthTest::Shell(check.into());
        (health.interval, health.retries) = (Duration::from_millis(50), 2);
    })
}

#[tokio::test]
async fn a_task_runs_when_it_is_healthy_and_ends_when_it_is_not() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let task = checked(
        "t1",
        "sleep 0.3; touch /up; while :; do sleep 0.05; done",
        "test -e /up || { echo not yet; exit 3; }",
    );
    let mut patient = Task::clone(&task);
    Arc::make_mut(&mut patient.spec).container.health.start_period = Duration::from_secs(30);
    let container = within(executor.start(&patient)).await.expect("start");
    assert!(container.pid > 0);
    assert_eq!(container.health.expect("checked").state, HealthState::Healthy);

    // The next daemon continues the health checks.
    drop(executor);
    let executor = daemon(&place).await;
    let found = executor.recover().await.expect("recover");
    assert_eq!(found[0].1.state, FoundState::Running);
    let down =
        swarm_worker_executor::ExecStart { args: vec!["rm".into(), "/up".into()], ..Default::default() };
    let session = executor.exec(task.id, down).await.expect("exec");
    assert!(!session.output.collect::<Vec<_>>().await.is_empty());
    let mut results = executor.health_changes();
    let is_unhealthy =
        |_: &u64| executor.health(task.id).is_some_and(|health| health.state == HealthState::Unhealthy);
    tokio::select! {
        ended = executor.wait(task.id) => panic!("the agent stops it after the withdrawal: {ended:?}"),
        seen = within(results.wait_for(is_unhealthy)) => drop(seen.expect("the executor exists")),
    }
    assert!(matches!(place.containers.state("t1"), Ok(Some(State::Running(_)))));
    let exit = within(executor.shutdown(task.id)).await.expect("shutdown");
    let health = executor.health(task.id).expect("checked");
    assert_eq!(
        (health.state, health.exit_code, health.output.as_str()),
        (HealthState::Unhealthy, Some(3), "not yet")
    );
    assert!(exit.interrupted.is_some_and(|why| why.contains("test -e /up")));
}

#[tokio::test]
async fn every_wait_reports_that_a_check_never_succeeded() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let task = checked("t1", "trap 'exit 0' TERM; sleep 1000 & wait", "exit 1");
    assert_eq!(within(executor.start(&task)).await.expect("start").pid, 0);
    // Repeated, because a wait also watches the health, and the result must not depend on which of the two is first.
    for _ in 0..30 {
        let exit = within(executor.wait(task.id)).await.expect("wait");
        let why = exit.interrupted.expect("it was stopped");
        assert!(why.contains("it never succeeded"), "{why}");
    }
    executor.remove(task.id).await.expect("remove");
    place.assert_clean();
}

async fn until_up(place: &Place) {
    while !matches!(place.containers.state("t1"), Ok(Some(State::Running(_)))) {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    place.until_written("t1", "up").await;
}

#[tokio::test]
async fn one_that_was_never_healthy_is_not_taken_for_running_by_the_next_daemon() {
    let place = Place::default();
    let executor = daemon(&place).await;
    let mut task = checked("t1", "echo up; while :; do sleep 0.05; done", "test -e /up");
    Arc::make_mut(&mut task.spec).container.health.start_period = Duration::from_secs(600);
    {
        let starting = executor.start(&task);
        tokio::pin!(starting);
        tokio::select! {
            never = &mut starting => panic!("{never:?}"),
            () = until_up(&place) => {}
        }
    }
    drop(executor);
    let executor = daemon(&place).await;
    assert_eq!(executor.recover().await.expect("recover")[0].1.state, FoundState::Created);
    let touch =
        swarm_worker_executor::ExecStart { args: vec!["touch".into(), "/up".into()], ..Default::default() };
    let (container, _) = tokio::join!(within(executor.start(&task)), async {
        let session = executor.exec(task.id, touch).await.expect("exec");
        session.output.collect::<Vec<_>>().await
    });
    assert_eq!(container.expect("start").health.expect("checked").state, HealthState::Healthy);
}

#[tokio::test]
async fn other_users_of_the_host_do_not_reach_images_and_containers() {
    let place = Place::default();
    let mode = |name: &str, mode| fs::set_permissions(place.path(name), fs::Permissions::from_mode(mode));
    for name in ["", "containers"] {
        mode(name, 0o755).expect("chmod");
    }
    let _executor = daemon(&place).await;
    for name in ["build", "containers", "images", "standalone"] {
        let about = fs::metadata(place.path(name)).expect(name);
        assert_eq!(about.permissions().mode() & 0o777, 0o700, "{name}");
    }
}
