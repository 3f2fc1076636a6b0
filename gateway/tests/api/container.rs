//! Tests of requests for single containers and images, as `docker`, docker-py and docker-compose send them.

use serde_json::json;
use swarm_proto::v1;
use swarm_types::network::AttachmentSpec;
use swarm_types::service::ServiceSpec;
use swarm_types::task::{ContainerStatus, Task};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use v1::build_image_response::Message as Built;
use v1::read_files_response::Message as Read;
use v1::standalone_container::State;

use crate::mock::{Services, World};
use crate::{entry, info, manager, standalone, web};

/// Returns a node outside of a cluster with one container.
fn node(container: v1::StandaloneContainer) -> Services {
    let containers = v1::ListContainersResponse { containers: vec![container], tasks: vec![] };
    Services::default()
        .answer("LocalNode/Info", info("inactive", false))
        .answer("Standalone/ListNetworks", v1::ListNetworksResponse::default())
        .answer("Standalone/ListContainers", containers)
}

/// Request of Docker 28.2 for `docker service update --network-rm front web`.
#[tokio::test]
async fn a_service_leaves_its_last_network() {
    let mut service = web();
    let task = std::sync::Arc::make_mut(&mut service.spec.task);
    task.networks = vec![AttachmentSpec { network: "net1".into(), ..AttachmentSpec::default() }];
    let stored = v1::GetServiceResponse { entry: Some(entry(&service)) };
    let services = manager()
        .answer("Control/GetService", stored)
        .answer("Control/UpdateService", v1::UpdateServiceResponse::default());
    let world = World::new(services);
    let body = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "x"}}});
    let reply = world.post("/v1.50/services/web/update?version=7", &body.to_string()).await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    let asked: v1::UpdateServiceRequest = world.services.asked("UpdateService");
    assert!(ServiceSpec::try_from(asked.spec.unwrap()).unwrap().task.networks.is_empty());
}

#[tokio::test]
async fn a_quiet_build_prints_only_the_id() {
    let message =
        |message| v1::BuildImageResponse { number: 1, message: Some(message), ..Default::default() };
    let steps = vec![
        message(Built::Step(v1::BuildStep { text: "RUN make".into() })),
        message(Built::Output("made".into())),
        message(Built::ImageId("sha256:0a".into())),
    ];
    let world = World::new(Services::default().stream("NodeApi/BuildImage", steps));
    let quiet = world.post("/v1.50/build?q=1&t=app", "").await;
    assert!(
        quiet.body.contains(r#"{"stream":"sha256:0a\n"}"#) && !quiet.body.contains("made"),
        "{}",
        quiet.body
    );
    let whole = world.post("/v1.50/build?t=app", "").await;
    assert!(whole.body.contains("made") && whole.body.contains("tagged app:latest"), "{}", whole.body);
}

#[tokio::test]
async fn the_output_so_far_ends_without_a_stream() {
    let line = v1::LogLine { data: "hello".into(), ..v1::LogLine::default() };
    let services = node(standalone("tool", State::Running)).answer("NodeApi/ReadLog", line);
    let world = World::new(services);
    let reply = world.post("/v1.50/containers/tool/attach?logs=1&stream=0&stdout=1", "").await;
    assert!(reply.status == 200 && reply.body.contains("hello\n"), "{}", reply.body);
    let asked: v1::ReadLogRequest = world.services.asked("ReadLog");
    assert!(!asked.options.unwrap().follow);
    assert!(world.services.tried::<v1::ExecRequest>("Exec").is_none(), "no connection to the program");
}

#[tokio::test]
async fn a_container_is_exported_without_its_mounts() {
    let info = v1::FileInfo { without_mounts: true, ..v1::FileInfo::default() };
    let pieces = [Read::Info(info), Read::Data("archive".into())];
    let pieces = pieces.map(|message| v1::ReadFilesResponse { message: Some(message) }).to_vec();
    let services = node(standalone("tool", State::Exited)).stream("NodeApi/ReadFiles", pieces);
    let world = World::new(services);
    let reply = world.get("/v1.50/containers/tool/export").await;
    assert_eq!((reply.status, reply.body.contains("archive")), (200, true), "{}", reply.body);
    assert!(world.services.asked::<v1::ReadFilesRequest>("ReadFiles").without_mounts);
}

/// Request of Docker 28.2 for `docker import --change 'CMD sh' files.tar app:1`.
#[tokio::test]
async fn an_archive_becomes_an_image() {
    let done = v1::BuildImageResponse {
        number: 0,
        message: Some(Built::ImageId("sha256:0a".into())),
        ..Default::default()
    };
    let world = World::new(Services::default().answer("NodeApi/BuildImage", done));
    let reply = world.post("/v1.50/images/create?fromSrc=-&repo=app:1&changes=CMD%20sh", "").await;
    assert_eq!((reply.status, reply.json()), (200, json!({"status": "sha256:0a"})));
    let asked: v1::BuildImageRequest = world.services.asked("BuildImage");
    let Some(v1::build_image_request::Message::Header(header)) = asked.message else { panic!("{asked:?}") };
    assert_eq!(&header.dockerfile[..], b"FROM scratch\nCOPY . /\nCMD sh\n");
    assert!(header.keep_owners && header.tags == ["app:1"]);
    let refused = world.post("/v1.50/images/create?fromSrc=-&changes=RUN%20make", "").await;
    assert_eq!(refused.status, 400, "{}", refused.body);
}

/// Request of Docker 28.2 for `docker pull reg:5000/app:1`, whose client draws a line for each layer.
#[tokio::test]
async fn a_pull_shows_its_layers() {
    let image = |id: &str| v1::ImageInfo {
        id: id.into(),
        tags: vec!["reg:5000/app:1".into()],
        digests: vec!["reg:5000/app@sha256:0d".into()],
        ..v1::ImageInfo::default()
    };
    let step = |state: v1::LayerState, received_bytes| v1::FollowPullResponse {
        layer: format!("sha256:{}", "0a".repeat(32)),
        state: state.into(),
        received_bytes,
        size_bytes: 10,
        image: None,
    };
    let pulled = v1::FollowPullResponse { image: Some(image("sha256:new")), ..Default::default() };
    let steps = vec![step(v1::LayerState::Downloading, 5), step(v1::LayerState::Complete, 0), pulled];
    for (before, result) in [("sha256:old", "Downloaded newer image"), ("sha256:new", "Image is up to date")]
    {
        let known = v1::ListOwnImagesResponse { images: vec![image(before)], ..Default::default() };
        let services = Services::default()
            .answer("LocalNode/Info", info("inactive", false))
            .answer("LocalNode/ListOwnImages", known)
            .stream("NodeApi/FollowPull", steps.clone());
        let reply = World::new(services).post("/v1.50/images/create?fromImage=reg:5000/app&tag=1", "").await;
        let lines: Vec<serde_json::Value> = reply
            .body
            .lines()
            .filter(|line| line.starts_with('{'))
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(
            lines,
            [
                json!({"status": "Pulling from app", "id": "1"}),
                json!({"status": "Downloading", "id": "0a0a0a0a0a0a", "progressDetail": {"current": 5, "total": 10}}),
                json!({"status": "Pull complete", "id": "0a0a0a0a0a0a", "progressDetail": {}}),
                json!({"status": "Digest: sha256:0d"}),
                json!({"status": format!("Status: {result} for reg:5000/app:1")}),
            ]
        );
    }
}

/// docker-py raises `ImageLoadError` if the stream has an error.
#[tokio::test]
async fn a_file_that_is_no_image_is_an_error_of_the_stream() {
    let why = "this is not an archive of docker save";
    let services = Services::default().refuse("NodeApi/LoadOwnImages", tonic::Status::invalid_argument(why));
    let reply = World::new(services).post("/v1.45/images/load", "abc").await;
    assert!(
        reply.status == 200 && reply.body.contains("errorDetail") && reply.body.contains(why),
        "{}",
        reply.body
    );
}

#[tokio::test]
async fn lists_have_the_image_and_its_command() {
    let mut container = standalone("tool", State::Running);
    let mut task = Task::try_from(container.task.unwrap()).unwrap();
    std::sync::Arc::make_mut(&mut task.spec).container.image = "app".into();
    container.task = Some((&task).into());
    let image =
        v1::ImageInfo { id: "sha256:0a".into(), tags: vec!["app:latest".into()], ..Default::default() };
    let details = v1::GetImageResponse {
        image: Some(image.clone()),
        config: r#"{"config":{"Cmd":["serve","-f"],"Volumes":{"/data":{}}}}"#.into(),
        ..Default::default()
    };
    let images = v1::ListOwnImagesResponse { images: vec![image], ..Default::default() };
    let services =
        node(container).answer("LocalNode/ListOwnImages", images).answer("NodeApi/GetImage", details);
    let shown = World::new(services).get("/v1.50/containers/json").await.json();
    assert_eq!(
        (&shown[0]["ImageID"], &shown[0]["Command"]),
        (&json!("sha256:0a"), &json!("serve -f")),
        "{shown}"
    );
    // Compose 2 mounts this volume into the container that replaces this one.
    let volume = &shown[0]["Mounts"][0];
    assert_eq!((&volume["Type"], &volume["Destination"]), (&json!("volume"), &json!("/data")), "{shown}");
    assert!(volume["Name"].as_str().is_some_and(|name| !name.is_empty()), "{shown}");
}

/// Request of Docker 28.2 for `docker search --limit 5 reg.lab:5000/web`.
#[tokio::test]
async fn a_search_without_a_registry_says_so() {
    let why = "no connection to registry reg.lab:5000: connection refused";
    let world =
        World::new(Services::default().refuse("NodeApi/SearchImages", tonic::Status::unavailable(why)));
    let reply = world.get("/v1.50/images/search?term=reg.lab%3A5000%2Fweb&limit=5").await;
    assert_eq!((reply.status, reply.json()["message"].as_str()), (503, Some(why)));
    let asked: v1::SearchImagesRequest = world.services.asked("SearchImages");
    assert_eq!((asked.term.as_str(), asked.limit), ("reg.lab:5000/web", 5));
    assert_eq!(world.get("/v1.50/images/search?term=web&limit=101").await.status, 400);
}

/// Request of Docker 28.2 for `docker update --cpu-shares 512 --cpuset-cpus 0 tool`.
#[tokio::test]
async fn shares_and_processors_of_a_container_are_changed() {
    let services = node(standalone("tool", State::Running))
        .answer("Standalone/ChangeContainer", v1::ChangeContainerResponse::default());
    let world = World::new(services);
    let body = json!({
        "CpuShares": 512, "CpusetCpus": "0", "BlkioWeight": 300, "Memory": 0, "RestartPolicy": {"Name": ""},
    });
    let reply = world.post("/v1.50/containers/tool/update", &body.to_string()).await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    let asked: v1::ChangeContainerRequest = world.services.asked("ChangeContainer");
    let settings = asked.settings.unwrap();
    assert_eq!((settings.cpu_shares, settings.cpus.as_str(), asked.limits), (512, "0", None));
    assert_eq!(settings.kernel_limits.unwrap().io_weight, 300);
}

#[tokio::test]
async fn a_link_may_lead_to_a_container_that_follows() {
    let own = v1::Network::from(&{
        let mut network =
            swarm_types::network::Network { id: "aaaabbbbccccddddeeeeffff".into(), ..Default::default() };
        network.spec.annotations.name = "web".into();
        network
    });
    let services = node(standalone("tool", State::Created))
        .answer("Standalone/ListNetworks", v1::ListNetworksResponse { networks: vec![own] })
        .answer("Standalone/ChangeContainer", v1::ChangeContainerResponse::default());
    let world = World::new(services);
    let endpoint = json!({"Links": ["later:db"], "MacAddress": "02:42:ac:11:00:02"});
    let body = json!({"Container": "tool", "EndpointConfig": endpoint}).to_string();
    let reply = world.post("/networks/web/connect", &body).await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    let asked: v1::ChangeContainerRequest = world.services.asked("ChangeContainer");
    assert_eq!((asked.links[0].name.as_str(), asked.links[0].alias.as_str()), ("later", "db"));
    assert_eq!(asked.join.unwrap().options.len(), 1);
}

#[tokio::test]
async fn a_prune_names_the_freed_bytes() {
    let container = standalone("tool", State::Exited);
    let id = container.task.clone().unwrap().id;
    let usage = v1::GetDiskUsageResponse {
        container_bytes: [(id, 4096), ("ended".into(), 4)].into(),
        ..Default::default()
    };
    let of_task = |id: &str, state| {
        let mut task = Task { id: id.into(), service: "s1".into(), ..Task::default() };
        task.status.state = state;
        task.status.container = Some(ContainerStatus { container_id: id.into(), ..Default::default() });
        v1::Task::from(&task)
    };
    use swarm_types::task::state::TaskState::{Complete, Ready, Running};
    let containers = vec![of_task("ended", Complete), of_task("next", Ready), of_task("runs", Running)];
    let services = node(container)
        .answer("NodeApi/ListTaskContainers", v1::ListTaskContainersResponse { containers, networks: vec![] })
        .answer("NodeApi/GetDiskUsage", usage)
        .answer("Standalone/RemoveContainer", v1::RemoveContainerResponse::default())
        .answer("NodeApi/RemoveTaskContainer", v1::RemoveTaskContainerResponse {});
    let pruned = World::new(services).post("/containers/prune", "").await.json();
    assert_eq!(
        (&pruned["SpaceReclaimed"], pruned["ContainersDeleted"].as_array().map(Vec::len)),
        (&json!(4100), Some(2))
    );
}

/// Returns a node with a running container of this image, and with other images.
fn node_with_image(image: &str) -> Services {
    let mut container = standalone("tool", State::Running);
    let mut task = Task::try_from(container.task.unwrap()).unwrap();
    std::sync::Arc::make_mut(&mut task.spec).container.image = image.into();
    container.task = Some((&task).into());
    let image = |name: &str, created_at_ms, size_bytes| v1::ImageInfo {
        id: format!("sha256:{name}"),
        tags: vec![format!("{name}:latest")],
        created_at_ms,
        size_bytes,
        ..v1::ImageInfo::default()
    };
    let images = vec![image("old", 1_000, 1), image("app", 3_000, 100), image("base", 2_000, 1)];
    let usage = v1::GetDiskUsageResponse {
        container_bytes: [("c1".to_owned(), 5)].into(),
        ..v1::GetDiskUsageResponse::default()
    };
    node(container)
        .answer("LocalNode/ListOwnImages", v1::ListOwnImagesResponse { images, ..Default::default() })
        .answer("NodeApi/GetImage", v1::GetImageResponse::default())
        .answer("NodeApi/GetDiskUsage", usage)
        .answer("NodeApi/ListOwnVolumes", v1::ListOwnVolumesResponse::default())
}

/// `docker system df` counts an image as in use.
#[tokio::test]
async fn images_of_containers_are_in_use() {
    let usage = World::new(node_with_image("app")).get("/v1.50/system/df").await.json();
    let images = usage["Images"].as_array().unwrap().iter();
    let used: Vec<_> =
        images.map(|image| (image["RepoTags"][0].clone(), image["Containers"].clone())).collect();
    let expected = [("old:latest", 0), ("app:latest", 1), ("base:latest", 0)];
    assert_eq!(used, expected.map(|(name, count)| (json!(name), json!(count))));
    assert_eq!(usage["Images"][0]["SharedSize"], 0, "with -1, clients count nothing as reclaimable");
}

/// `docker images -q | head -1` is the image that was built last.
#[tokio::test]
async fn the_newest_image_is_first() {
    let images = World::new(node_with_image("app")).get("/v1.50/images/json").await.json();
    let names: Vec<_> = images.as_array().unwrap().iter().map(|image| image["RepoTags"][0].clone()).collect();
    assert_eq!(names, ["app:latest", "base:latest", "old:latest"]);
}

#[tokio::test]
async fn no_program_starts_in_a_paused_container() {
    let world = World::new(node(standalone("tool", State::Paused)));
    let reply = world.post("/v1.50/containers/tool/exec", r#"{"Cmd": ["ls"]}"#).await;
    let why = "Container tool is paused, unpause the container before exec";
    assert_eq!((reply.status, reply.json()["message"].as_str()), (409, Some(why)));
}

#[tokio::test]
async fn a_paused_container_cannot_be_started() {
    let world = World::new(node(standalone("tool", State::Paused)));
    let reply = world.post("/v1.50/containers/tool/start", "").await;
    let why = "cannot start container tool because it is paused: unpause it instead";
    assert_eq!((reply.status, reply.json()["message"].as_str()), (409, Some(why)));
}

#[tokio::test]
async fn logs_that_were_not_kept_are_refused() {
    let mut container = standalone("tool", State::Running);
    let mut task = Task::try_from(container.task.unwrap()).unwrap();
    std::sync::Arc::make_mut(&mut task.spec).container.log.name = "none".into();
    container.task = Some((&task).into());
    let reply = World::new(node(container)).get("/v1.50/containers/tool/logs?stdout=1").await;
    assert_eq!(reply.status, 501, "{}", reply.body);
    assert!(reply.body.contains("does not support reading"), "{}", reply.body);
}

#[tokio::test]
async fn the_restart_of_a_task_names_the_command_for_its_service() {
    let mut task = Task { id: "t1".into(), service: "s1".into(), slot: 1, ..Task::default() };
    std::sync::Arc::make_mut(&mut task.service_annotations).name = "web".into();
    task.status.container = Some(ContainerStatus { container_id: "f".repeat(64), ..Default::default() });
    let containers = v1::ListTaskContainersResponse { containers: vec![(&task).into()], networks: vec![] };
    let worker = Services::default().answer("LocalNode/Info", info("active", false));
    let world = World::new(
        worker
            .answer("Standalone/ListContainers", v1::ListContainersResponse::default())
            .answer("NodeApi/ListTaskContainers", containers),
    );
    for (name, status, has_command) in
        [("web.1.t1", 409, true), ("web.1", 404, true), ("web", 404, true), ("web.2", 404, false)]
    {
        let reply = world.post(&format!("/v1.50/containers/{name}/restart"), "").await;
        let found = (reply.status, reply.body.contains("`service update --force web`"));
        assert_eq!(found, (status, has_command), "{name}: {}", reply.body);
    }
}

#[tokio::test]
async fn a_worker_names_the_task_of_a_global_service_as_managers_do() {
    let mut task = Task { id: "t1".into(), service: "s1".into(), node: "n1".into(), ..Task::default() };
    std::sync::Arc::make_mut(&mut task.service_annotations).name = "web".into();
    task.status.container = Some(ContainerStatus { container_id: "f".repeat(64), ..Default::default() });
    let containers = v1::ListTaskContainersResponse { containers: vec![(&task).into()], networks: vec![] };
    let worker = Services::default()
        .answer("LocalNode/Info", info("active", false))
        .answer("Standalone/ListNetworks", v1::ListNetworksResponse::default());
    let world = World::new(
        worker
            .answer("Standalone/ListContainers", v1::ListContainersResponse::default())
            .answer("NodeApi/ListTaskContainers", containers),
    );
    let listed = world.get("/v1.50/containers/json?all=1").await.json();
    assert_eq!(listed[0]["Names"], json!(["/web.n1.t1"]), "{listed}");
    assert_eq!(listed[0]["Labels"]["com.docker.swarm.node.id"], "n1");
    assert_eq!(world.get("/v1.50/containers/web.n1.t1/json").await.json()["Name"], "/web.n1.t1");
}

/// A user interrupts `docker restart` while the container stops.
#[tokio::test]
async fn a_restart_goes_on_without_its_client() {
    let client = std::sync::Arc::new(std::sync::Mutex::new(None::<UnixStream>));
    let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
    let held = std::sync::Arc::clone(&client);
    let services = node(standalone("tool", State::Running))
        .reply("Standalone/StopContainer", move |_: v1::StopContainerRequest| {
            drop(held.lock().unwrap().take());
            v1::StopContainerResponse::default()
        })
        .reply("Standalone/StartContainer", move |_: v1::StartContainerRequest| {
            started.send(()).unwrap();
            v1::StartContainerResponse::default()
        });
    let world = World::new(services);
    let mut stream = UnixStream::connect(&world.docker).await.unwrap();
    let request =
        b"POST /v1.50/containers/tool/restart HTTP/1.1\r\nHost: docker\r\nContent-Length: 0\r\n\r\n";
    // No other task runs before both are done, because neither waits.
    stream.write_all(request).await.unwrap();
    *client.lock().unwrap() = Some(stream);
    let start = tokio::time::timeout(std::time::Duration::from_secs(30), starts.recv()).await;
    assert_eq!(start.ok().flatten(), Some(()), "the container is started again");
}

/// `docker compose up` ends when its last container has neither the state running nor restarting.
#[tokio::test(flavor = "multi_thread")]
async fn a_container_is_restarting_until_it_runs_again() {
    let (go_on, held) = std::sync::mpsc::channel();
    let held = std::sync::Mutex::new(held);
    let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
    let services = node(standalone("tool", State::Exited))
        .answer("Standalone/StopContainer", v1::StopContainerResponse::default())
        .reply("Standalone/StartContainer", move |_: v1::StartContainerRequest| {
            started.send(()).unwrap();
            tokio::task::block_in_place(|| held.lock().unwrap().recv().unwrap());
            v1::StartContainerResponse::default()
        });
    let world = World::new(services);
    let look = async {
        starts.recv().await.unwrap();
        let (shown, listed) =
            (world.get("/v1.50/containers/tool/json").await, world.get("/v1.50/containers/json").await);
        go_on.send(()).unwrap();
        (shown.json()["State"].clone(), listed.json())
    };
    let (reply, (state, listed)) = tokio::join!(world.post("/v1.50/containers/tool/restart", ""), look);
    assert_eq!(
        (reply.status, &state["Status"], &state["Restarting"]),
        (204, &json!("restarting"), &json!(true))
    );
    assert_eq!(listed[0]["State"], "restarting", "docker ps lists it without --all: {listed}");
    assert_eq!(world.get("/v1.50/containers/tool/json").await.json()["State"]["Status"], "exited");
}

/// `docker rm --link web` sends the container's name, which must not remove the container.
#[tokio::test]
async fn a_link_has_a_name_below_its_container() {
    let services = node(standalone("web", State::Exited))
        .answer("Standalone/ChangeContainer", v1::ChangeContainerResponse::default());
    let world = World::new(services);
    assert_eq!(world.delete("/v1.50/containers/web?link=1").await.status, 409);
    assert!(world.services.tried::<v1::RemoveContainerRequest>("RemoveContainer").is_none());
    assert_eq!(world.delete("/v1.50/containers/web/db?link=1").await.status, 204);
    let change: v1::ChangeContainerRequest = world.services.asked("ChangeContainer");
    assert_eq!(change.unlink, "db");
}

#[tokio::test]
async fn a_used_image_is_refused_with_the_id_of_its_container() {
    let mut container = standalone("tool", State::Running);
    container.container_id = "0a".repeat(32);
    let why = format!("container {} is using it", container.task.as_ref().unwrap().id);
    let services = node(container).refuse("NodeApi/RemoveOwnImage", tonic::Status::failed_precondition(why));
    let reply = World::new(services).delete("/images/app").await;
    assert_eq!((reply.status, reply.json()), (409, json!({"message": "container 0a0a0a0a0a0a is using it"})));
}
