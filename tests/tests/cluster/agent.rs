//! Services on whole clusters: from a user's command to containers and back, with statuses, errors, logs and
//! images.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt;
use swarm_proto::{NODE_DOWN, v1};
use swarm_tests::harness::{Cluster, Control, PATIENCE, eventually, service};
use swarm_types::cluster::ClusterSpec;
use swarm_types::task::state::TaskState;
use swarm_worker_agent::fake::Script;
use swarm_worker_executor::{ExecError, Executor, LogStream};
use tonic::{Code, Status, Streaming};
use v1::logs_message::Message as LogMessage;
use v1::watch_message::Message;

pub(crate) async fn create(control: &mut Control, spec: v1::ServiceSpec) -> Result<String, Status> {
    Ok(control.create_service(v1::CreateServiceRequest { spec: Some(spec) }).await?.into_inner().service_id)
}

async fn tasks(control: &mut Control, service: &str) -> Vec<v1::Task> {
    let request =
        v1::ListTasksRequest { services: vec![service.into()], nodes: vec![], ..Default::default() };
    control.list_tasks(request).await.unwrap().into_inner().tasks
}

fn state(task: &v1::Task) -> u32 {
    task.status.as_ref().unwrap().state
}

pub(crate) async fn all_running(cluster: &Cluster, service: &str, count: usize) -> Vec<v1::Task> {
    eventually(&format!("{count} tasks of {service} run"), || async {
        let mut found = tasks(&mut cluster.any().control(), service).await;
        found.retain(|t| state(t) == TaskState::Running as u32);
        if found.len() == count { Ok(found) } else { Err(format!("{} run", found.len())) }
    })
    .await
}

#[tokio::test]
async fn from_spec_to_assigned_in_one_commit() {
    let cluster = Cluster::start(1, 2).await;
    let mut control = cluster.any().control();
    let mut watch = control.watch(v1::WatchRequest::default()).await.unwrap().into_inner();
    let id = create(&mut control, service("web", "nginx", 6)).await.unwrap();
    // First state that the watch reports for each task: it has a node already.
    let mut first: BTreeMap<String, u32> = BTreeMap::new();
    let mut versions = BTreeSet::new();
    let mut running = BTreeSet::new();
    while running.len() < 6 {
        let Some(Message::Event(event)) = watch.message().await.unwrap().unwrap().message else { continue };
        let kind = event.kind();
        let Some(v1::object::Object::Task(task)) = event.object.unwrap().object else { continue };
        assert_eq!(task.service_id, id);
        first.entry(task.id.clone()).or_insert_with(|| state(&task));
        if kind == v1::watch_event::Kind::Created {
            assert!(!task.node_id.is_empty(), "created without a node");
            versions.insert(task.meta.as_ref().unwrap().version);
        }
        if state(&task) == TaskState::Running as u32 {
            running.insert(task.id);
        }
    }
    assert_eq!(first.len(), 6);
    assert!(first.values().all(|s| *s == TaskState::Assigned as u32), "{first:?}");
    assert_eq!(versions.len(), 1, "six tasks, one entry: {versions:?}");
    let per_host: Vec<usize> = cluster.hosts.iter().map(|h| h.running_tasks().len()).collect();
    assert_eq!(per_host, [2, 2, 2]);
}

#[tokio::test]
async fn ended_tasks_are_replaced_and_failures_explained() {
    let cluster = Cluster::start(1, 1).await;
    let mut control = cluster.any().control();
    create(&mut control, service("web", "nginx", 2)).await.unwrap();
    let before = all_running(&cluster, "web", 2).await;
    let doomed = cluster.host("w1").running_tasks()[0];
    assert!(cluster.host("w1").executor.exit(doomed, 3));
    eventually("another one runs in its place", || async {
        let now = tasks(&mut cluster.any().control(), "web").await;
        let running = now.iter().filter(|t| state(t) == TaskState::Running as u32);
        let new = running.filter(|t| before.iter().all(|b| b.id != t.id)).count();
        if new == 1 { Ok(()) } else { Err(format!("{new}")) }
    })
    .await;
    let old = control.get_task(v1::GetTaskRequest { reference: doomed.to_string() }).await.unwrap();
    let status = old.into_inner().task.unwrap().status.unwrap();
    assert_eq!(status.state, TaskState::Failed as u32);
    assert_eq!(status.container.unwrap().exit_code, 3);

    let fails =
        Script { prepare_error: Some(ExecError::Fatal("no such image: nope".into())), ..Script::default() };
    for host in &cluster.hosts {
        host.executor.script("nope", fails.clone());
    }
    create(&mut control, service("bad", "nope", 1)).await.unwrap();
    eventually("the reason is shown", || async {
        let now = tasks(&mut cluster.any().control(), "bad").await;
        let told = now.iter().any(|t| t.status.as_ref().unwrap().err.contains("no such image: nope"));
        if told { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    control.remove_service(v1::RemoveServiceRequest { reference: "bad".into() }).await.unwrap();
}

#[tokio::test]
async fn pending_tasks_explain_every_node() {
    let cluster = Cluster::start(1, 1).await;
    let mut control = cluster.any().control();
    let mut spec = service("big", "nginx", 1);
    spec.task.as_mut().unwrap().reservations = Some(v1::Resources { nano_cpus: 0, memory_bytes: 1 << 40 });
    create(&mut control, spec).await.unwrap();
    let task = eventually("it waits", || async {
        let now = tasks(&mut cluster.any().control(), "big").await;
        match now.into_iter().next() {
            Some(t) if !t.status.as_ref().unwrap().err.is_empty() => Ok(t),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(state(&task), TaskState::Pending as u32);
    let err = &task.status.as_ref().unwrap().err;
    assert!(err.contains("no suitable node") && err.contains("2 insufficient memory"), "{err}");
    let one = control.get_task(v1::GetTaskRequest { reference: task.id }).await.unwrap().into_inner();
    let names: BTreeSet<_> = one.unfit_nodes.iter().map(|n| n.node_name.clone()).collect();
    assert_eq!(names, BTreeSet::from(["m1".to_owned(), "w1".to_owned()]), "{:?}", one.unfit_nodes);
    assert!(one.unfit_nodes.iter().all(|n| !n.reason.is_empty()));
    let request = |kind: &str| v1::GetReasonsRequest { reference: "big".into(), kind: kind.into() };
    let findings = control.get_reasons(request("")).await.unwrap().into_inner().findings;
    let waits = findings.iter().find(|finding| finding.is_problem).unwrap();
    assert!(waits.text.ends_with(err.as_str()) && waits.details[0].contains("needs 1024 GiB"), "{waits:?}");
    assert!(waits.remedies[0].steps[0].starts_with("swarmctl service update --reserve-memory "), "{waits:?}");
    assert_eq!(control.get_reasons(request("node")).await.unwrap_err().code(), Code::NotFound);
}

async fn read_logs(control: &mut Control, service: &str) -> (Vec<String>, Vec<String>) {
    let options = Some(v1::LogOptions { tail: -1, since_ms: 0, follow: false, stdout: true, stderr: true });
    let request = v1::LogsRequest { services: vec![service.into()], options, ..Default::default() };
    let mut stream = control.logs(request).await.unwrap().into_inner();
    let (mut lines, mut warnings) = (Vec::new(), Vec::new());
    while let Some(message) = stream.message().await.unwrap() {
        match message.message.unwrap() {
            LogMessage::Line(line) => lines.push(String::from_utf8(line.data.to_vec()).unwrap()),
            LogMessage::Warning(text) => warnings.push(text),
        }
    }
    (lines, warnings)
}

#[tokio::test]
async fn logs_come_from_all_nodes_and_missing_nodes_are_named() {
    let mut cluster = Cluster::start(1, 2).await;
    for host in &cluster.hosts {
        let says = vec![format!("hello from {}", host.name)];
        host.executor.script("talker", Script { says, ..Script::default() });
    }
    let mut control = cluster.any().control();
    create(&mut control, service("talk", "talker", 3)).await.unwrap();
    all_running(&cluster, "talk", 3).await;
    let (mut lines, warnings) = read_logs(&mut control, "talk").await;
    lines.sort();
    assert_eq!(lines, ["hello from m1", "hello from w1", "hello from w2"]);
    assert!(warnings.is_empty(), "{warnings:?}");
    cluster.host_mut("w2").kill().await;
    eventually("its connection is seen to be gone", || async {
        let (_, warnings) = read_logs(&mut cluster.any().control(), "talk").await;
        if warnings.iter().any(|w| w.contains("w2")) { Ok(()) } else { Err(format!("{warnings:?}")) }
    })
    .await;
    let (lines, _) = read_logs(&mut control, "talk").await;
    assert!(lines.contains(&"hello from w1".to_owned()), "{lines:?}");
}

#[tokio::test]
async fn slow_log_reader_does_not_block_others() {
    let cluster = Cluster::start(1, 1).await;
    let mut control = cluster.any().control();
    create(&mut control, service("talk", "talker", 2)).await.unwrap();
    all_running(&cluster, "talk", 2).await;
    let options = Some(v1::LogOptions { tail: -1, since_ms: 0, follow: true, stdout: true, stderr: true });
    let request = v1::LogsRequest { services: vec!["talk".into()], options, ..Default::default() };
    // Two connections, so that a reader who stops reading does not fill the flow-control window of the other.
    let slow = cluster.any().control().logs(request.clone()).await.unwrap().into_inner();
    let mut fast = cluster.any().control().logs(request).await.unwrap().into_inner();
    let w1 = cluster.host("w1");
    let task = w1.running_tasks()[0];
    let long = "x".repeat(8 << 10);
    for n in 0..2000 {
        w1.executor.say(task, LogStream::Stdout, &format!("{n} {long}"));
    }
    w1.executor.say(task, LogStream::Stdout, "the end");
    let reading = async {
        loop {
            if let LogMessage::Line(line) = fast.message().await.unwrap().unwrap().message.unwrap()
                && line.data == "the end"
            {
                return;
            }
        }
    };
    tokio::time::timeout(PATIENCE, reading).await.expect("the other reader gets all of it");
    // Statuses are not delayed either.
    let web = create(&mut control, service("web", "nginx", 2)).await.unwrap();
    all_running(&cluster, &web, 2).await;
    drop(slow);
}

async fn load_image(cluster: &Cluster) -> Streaming<v1::ImageProgress> {
    let header = v1::load_image_request::Message::Header(v1::LoadImageHeader::default());
    let chunk = v1::load_image_request::Message::Chunk("demo:1".into());
    let messages = [header, chunk].map(|m| v1::LoadImageRequest { message: Some(m) });
    cluster.any().control().load_image(futures::stream::iter(messages)).await.unwrap().into_inner()
}

/// Returns the last message of each node, by its name.
async fn results(progress: Streaming<v1::ImageProgress>) -> BTreeMap<String, v1::ImageProgress> {
    let done = progress.map(Result::unwrap).filter(|p| futures::future::ready(p.done));
    done.map(|p| (p.node_name.clone(), p)).collect().await
}

#[tokio::test]
async fn an_image_reaches_a_node_that_is_between_two_sessions() {
    let mut cluster = Cluster::start(1, 1).await;
    cluster.host_mut("w1").kill().await;
    eventually("the session of w1 has ended", || async {
        let request = v1::ListImagesRequest { nodes: vec!["w1".into()] };
        let listed = cluster.any().control().list_images(request).await.map_err(|e| e.to_string())?;
        let error = &listed.get_ref().nodes[0].error;
        if error == NODE_DOWN { Ok(()) } else { Err(format!("error: {error:?}")) }
    })
    .await;
    let progress = load_image(&cluster).await;
    cluster.host_mut("w1").start().await;
    let done = results(progress).await;
    assert_eq!(done["w1"].error, "", "{done:?}");
    assert_eq!(done["w1"].images, ["demo:1"], "{done:?}");
}

#[tokio::test]
async fn an_image_goes_to_all_nodes_and_one_that_fails_is_named() {
    let mut cluster = Cluster::with(1, 2, ClusterSpec::default()).await;
    cluster.host_mut("w2").kill().await;
    eventually("w2 is down", || async {
        let nodes = cluster.nodes().await.map_err(|e| e.to_string())?;
        let ready = nodes.iter().filter(|n| swarm_tests::harness::is_ready(n)).count();
        if ready == 2 { Ok(()) } else { Err(format!("{ready} ready")) }
    })
    .await;
    let done = results(load_image(&cluster).await).await;
    for name in ["m1", "w1"] {
        assert_eq!(done[name].error, "", "{done:?}");
        assert_eq!(done[name].images, ["demo:1"], "{done:?}");
    }
    // A node that is down is either missing or listed with an error, never as a success.
    assert!(done.get("w2").is_none_or(|p| p.error.contains("down")), "{done:?}");
}

#[tokio::test]
async fn old_versions_and_doubtful_names_are_refused() {
    let cluster = Cluster::start(1, 0).await;
    let mut control = cluster.any().control();
    let id = create(&mut control, service("web", "nginx", 1)).await.unwrap();
    let get = || v1::GetServiceRequest { reference: "web".into() };
    let read = control.get_service(get()).await.unwrap().into_inner().entry.unwrap().service.unwrap();
    let update = |replicas| {
        let mut spec = read.spec.clone().unwrap();
        spec.mode = Some(v1::service_spec::Mode::Replicated(v1::ReplicatedMode { replicas }));
        let version = read.meta.as_ref().unwrap().version;
        v1::UpdateServiceRequest {
            service_id: id.clone(),
            version,
            spec: Some(spec),
            rollback: false,
            rollback_to: 0,
            rollback_to_good: false,
            start_empty: false,
        }
    };
    control.update_service(update(2)).await.unwrap();
    let stale = control.update_service(update(3)).await.unwrap_err();
    assert_eq!(stale.code(), Code::Aborted, "{stale:?}");
    assert!(stale.message().contains("out of sequence"), "{stale:?}");
    // Of concurrent updates one succeeds, the others are refused.
    let read = control.get_service(get()).await.unwrap().into_inner().entry.unwrap().service.unwrap();
    let at_once = (0..8).map(|n| {
        let mut control = cluster.any().control();
        let mut request = update(10 + n);
        request.version = read.meta.as_ref().unwrap().version;
        async move { control.update_service(request).await.is_ok() }
    });
    let won = futures::future::join_all(at_once).await.into_iter().filter(|ok| *ok).count();
    assert_eq!(won, 1);

    let twice = create(&mut control, service("web", "nginx", 1)).await.unwrap_err();
    assert_eq!(twice.code(), Code::AlreadyExists, "{twice:?}");
    for name in ["", "-web", "we b", "web/1", &"x".repeat(64)] {
        let refused = create(&mut control, service(name, "nginx", 1)).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "`{name}`: {refused:?}");
    }
    // Create services until two ids have the same first letter.
    let mut ids = vec![id];
    while !ids.iter().any(|a| ids.iter().any(|b| a != b && a[..1] == b[..1])) {
        ids.push(create(&mut control, service(&format!("s{}", ids.len()), "nginx", 0)).await.unwrap());
    }
    let first = ids.iter().find(|a| ids.iter().any(|b| *a != b && a[..1] == b[..1])).unwrap();
    let doubtful = v1::GetServiceRequest { reference: first[..1].into() };
    let refused = control.get_service(doubtful).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    assert!(refused.message().contains("ambiguous"), "{refused:?}");
    let whole = v1::GetServiceRequest { reference: first.clone() };
    control.get_service(whole).await.unwrap();
    let none = control.get_service(v1::GetServiceRequest { reference: "nosuch".into() }).await.unwrap_err();
    assert_eq!(none.code(), Code::NotFound, "{none:?}");
}

/// A node gets a missing image from another one through the leader; the archive of a fake runtime is the image's name.
#[tokio::test]
async fn nodes_take_images_from_each_other() {
    let cluster = Cluster::start(1, 2).await;
    let (pinned, tagged) = (format!("app:1@sha256:{}", "a".repeat(64)), "own:1".to_owned());
    for image in [&pinned, &tagged] {
        let name = image.split(':').next().unwrap();
        create(&mut cluster.any().control(), service(name, image, 3)).await.unwrap();
        all_running(&cluster, name, 3).await;
    }
    let load = |host: &str, image: &str| {
        let archive = futures::stream::iter([Ok(image.to_owned().into())]).boxed();
        let executor = cluster.host(host).executor.clone();
        async move { executor.images().load(archive).await.map(drop).unwrap() }
    };
    let fetch = |image: &str| {
        let others = cluster.host("w2").executor.other_nodes().unwrap();
        let image = image.to_owned();
        async move {
            let pieces = others.fetch_image(image).await.map_err(|e| e.to_string())?;
            let pieces: Vec<_> = pieces.map(|piece| piece.map_err(|e| e.to_string())).collect().await;
            pieces.into_iter().collect::<Result<Vec<_>, _>>().map(|pieces| pieces.concat())
        }
    };
    assert!(fetch(&pinned).await.unwrap_err().contains("no other node has it"));
    load("w1", &pinned).await;
    assert_eq!(fetch(&pinned).await.unwrap(), pinned.as_bytes());
    // Workers do not resolve a tag without a digest for others.
    load("w1", &tagged).await;
    assert!(fetch(&tagged).await.unwrap_err().contains("no other node has it"));
    load("m1", &tagged).await;
    assert_eq!(fetch(&tagged).await.unwrap(), tagged.as_bytes());
    load("m1", "secret:1").await;
    assert!(fetch("secret:1").await.unwrap_err().contains("no task of this node needs"));
}
