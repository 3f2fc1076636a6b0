//! Tests requests as sent by clients of Docker's API, and their answers.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod buildkit;
mod buildkit_client;
mod classic_build;
mod container;
mod filter;
mod image;
mod mock;
mod network;

use mock::{Services, World};
use serde_json::json;
use swarm_proto::refusal::Refusal;
use swarm_proto::v1;
use swarm_types::cluster::{Cluster, NextRoot, RootCa};
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use tonic::Status;

fn info(state: &str, is_manager: bool) -> v1::InfoResponse {
    let node_id = if state == "active" { "n1".into() } else { String::new() };
    v1::InfoResponse { state: state.into(), is_manager, node_id, ..v1::InfoResponse::default() }
}

fn manager() -> Services {
    let mut network = Network { id: "net1".into(), ..Network::default() };
    network.spec.annotations.name = "front".into();
    network.subnets.push(swarm_types::network::Subnet {
        net: "10.0.1.0/24".parse().unwrap(),
        gateway: "10.0.1.1".parse().unwrap(),
        range: "10.0.1.0/24".parse().unwrap(),
        reserved: Vec::new(),
    });
    let networks = vec![(&network).into()];
    Services::default()
        .answer("LocalNode/Info", info("active", true))
        .answer("Standalone/ListContainers", v1::ListContainersResponse::default())
        .answer("Standalone/ListNetworks", v1::ListNetworksResponse::default())
        .answer("Control/ListNetworks", v1::ListNetworksResponse { networks })
}

fn web() -> Service {
    let mut service = Service { id: "s1".into(), spec_version: 3, ..Service::default() };
    service.meta.version = 7;
    service.spec.annotations.name = "web".into();
    service.spec.annotations.labels = [("traefik.enable".to_owned(), "true".to_owned())].into();
    service.endpoint.vips = [("net1".into(), vec!["10.0.1.5".parse().unwrap()])].into();
    service
}

fn entry(service: &Service) -> v1::ServiceEntry {
    v1::ServiceEntry {
        service: Some(service.into()),
        running_tasks: 2,
        desired_tasks: 2,
        ..Default::default()
    }
}

#[tokio::test]
async fn clients_learn_what_they_talk_to() {
    let world = World::new(manager());
    let ping = world.get("/_ping").await;
    assert_eq!((ping.status, ping.body.as_str()), (200, "OK"));
    for header in ["api-version: 1.50", "ostype: linux", "swarm: active/manager", "builder-version: 1"] {
        assert!(ping.headers.contains(header), "{header} is not in {}", ping.headers);
    }
}

#[tokio::test]
async fn info_lists_devices_that_vendors_describe() {
    let state =
        v1::GetMachineStateResponse { cdi_devices: vec!["nvidia.com/gpu=0".into()], ..Default::default() };
    let services = manager()
        .answer("LocalNode/ListOwnImages", v1::ListOwnImagesResponse::default())
        .answer("NodeApi/GetMachineState", state);
    let info = World::new(services).get("/info").await.json();
    assert_eq!(info["DiscoveredDevices"], json!([{"Source": "cdi", "ID": "nvidia.com/gpu=0"}]));
    assert_eq!(info["CDISpecDirs"], json!(["/etc/cdi", "/var/run/cdi"]));
}

#[tokio::test]
async fn a_manager_has_control_before_its_agent_has_a_session() {
    let starting = v1::InfoResponse { error: "dial manager: timed out".into(), ..info("active", true) };
    let services = manager()
        .answer("LocalNode/Info", starting)
        .answer("LocalNode/ListOwnImages", v1::ListOwnImagesResponse::default());
    assert_eq!(World::new(services).get("/info").await.json()["Swarm"]["ControlAvailable"], true);
}

/// Request of Docker 28.2 for `docker service create --name web --replicas 2 --network front`.
#[tokio::test]
async fn a_service_is_created_as_it_was_asked_for() {
    let created = v1::CreateServiceResponse { service_id: "s1".into(), warnings: vec!["slow".into()] };
    let found = v1::ImageProgress { done: true, images: vec!["sha256:0a".into()], ..Default::default() };
    let world = World::new(
        manager().answer("Control/CreateService", created).stream("Control/PullImage", vec![found]),
    );
    let body = json!({
        "Name": "web", "Labels": {},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "busybox:1", "Args": ["sleep", "1d"], "Init": false, "DNSConfig": {}, "Isolation": "default"},
            "Resources": {"Limits": {}, "Reservations": {}}, "Placement": {}, "Networks": [{"Target": "net1"}], "ForceUpdate": 0,
        },
        "Mode": {"Replicated": {"Replicas": 2}}, "EndpointSpec": {"Mode": "vip"},
    });
    let reply = world.post("/v1.50/services/create", &body.to_string()).await;
    assert_eq!((reply.status, reply.json()), (201, json!({"ID": "s1", "Warnings": ["slow"]})));
    let asked: v1::CreateServiceRequest = world.services.asked("CreateService");
    let spec = ServiceSpec::try_from(asked.spec.unwrap()).unwrap();
    assert_eq!(spec.task.container.image, "busybox:1@sha256:0a");
    assert_eq!(spec.task.networks[0].network.as_str(), "net1");
    assert_eq!(spec.mode, swarm_types::service::Mode::Replicated { replicas: 2 });
}

/// The requests of Traefik's provider for swarms, and the fields that it reads.
#[tokio::test]
async fn traefik_finds_services_and_their_addresses() {
    let mut task =
        Task { id: "t1".into(), service: "s1".into(), slot: 1, spec_version: 3, ..Task::default() };
    task.status.state = TaskState::Running;
    task.desired_state = TaskState::Running;
    task.attachments.push(swarm_types::network::Attachment {
        network: "net1".into(),
        addrs: vec!["10.0.1.6".parse().unwrap()],
        aliases: Vec::new(),
    });
    let tasks = v1::ListTasksResponse { tasks: vec![(&task).into()], ..Default::default() };
    let services = v1::ListServicesResponse { services: vec![entry(&web())] };
    let world =
        World::new(manager().answer("Control/ListServices", services).answer("Control/ListTasks", tasks));

    let services = world.get("/v1.24/services").await.json();
    assert_eq!(services[0]["Spec"]["Labels"]["traefik.enable"], "true");
    assert_eq!(services[0]["Endpoint"]["VirtualIPs"], json!([{"NetworkID": "net1", "Addr": "10.0.1.5/24"}]));
    assert_eq!(services[0]["Spec"]["EndpointSpec"]["Mode"], "vip");

    let networks =
        world.get("/v1.24/networks?filters=%7B%22scope%22%3A%7B%22swarm%22%3Atrue%7D%7D").await.json();
    assert_eq!((&networks[0]["Name"], &networks[0]["Id"]), (&json!("front"), &json!("net1")));
    assert_eq!(networks.as_array().unwrap().len(), 1);

    let filters =
        "%7B%22desired-state%22%3A%7B%22running%22%3Atrue%7D%2C%22service%22%3A%7B%22s1%22%3Atrue%7D%7D";
    let tasks = world.get(&format!("/v1.24/tasks?filters={filters}")).await.json();
    assert_eq!(tasks[0]["NetworksAttachments"][0]["Addresses"], json!(["10.0.1.6/24"]));
    assert_eq!(tasks[0]["Status"]["State"], "running");
}

#[tokio::test]
async fn a_change_made_from_an_old_version_is_a_conflict() {
    let stored = v1::GetServiceResponse { entry: Some(entry(&web())) };
    let services = manager()
        .answer("Control/GetService", stored)
        .refuse("Control/UpdateService", Status::aborted("update out of sequence"));
    let world = World::new(services);
    let body = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "x"}}});
    let reply = world.post("/v1.41/services/web/update?version=5", &body.to_string()).await;
    assert_eq!((reply.status, reply.json()), (409, json!({"message": "update out of sequence"})));
    let asked: v1::UpdateServiceRequest = world.services.asked("UpdateService");
    assert_eq!((asked.service_id.as_str(), asked.version), ("s1", 5));
}

/// `docker service update --network-rm front web`.
#[tokio::test]
async fn a_service_leaves_its_last_network() {
    let mut web = web();
    let place = swarm_types::network::AttachmentSpec { network: "net1".into(), ..Default::default() };
    std::sync::Arc::make_mut(&mut web.spec.task).networks.push(place);
    let services = manager()
        .answer("Control/GetService", v1::GetServiceResponse { entry: Some(entry(&web)) })
        .answer("Control/UpdateService", v1::UpdateServiceResponse::default());
    let world = World::new(services);
    let body = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "x"}}});
    let reply = world.post("/services/web/update?version=7", &body.to_string()).await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    let asked: v1::UpdateServiceRequest = world.services.asked("UpdateService");
    assert!(ServiceSpec::try_from(asked.spec.unwrap()).unwrap().task.networks.is_empty());
}

/// Ansible's `docker_swarm_service` compares the placement with the one that it has sent.
#[tokio::test]
async fn the_placement_has_only_the_fields_that_were_sent() {
    let mut web = web();
    let constraint = swarm_types::task::placement::Constraint::parse("node.role==manager").unwrap();
    std::sync::Arc::make_mut(&mut web.spec.task).placement.constraints = vec![constraint];
    let stored = v1::GetServiceResponse { entry: Some(entry(&web)) };
    let shown = World::new(manager().answer("Control/GetService", stored)).get("/services/web").await.json();
    assert_eq!(shown["Spec"]["TaskTemplate"]["Placement"], json!({"Constraints": ["node.role==manager"]}));
}

/// Docker 29.5 compares the `TLSInfo` of all nodes with that of the cluster in `docker swarm ca --rotate`.
#[tokio::test]
async fn nodes_show_which_authorities_they_trust() {
    let root = |name: &str| RootCa { cert_pem: name.into(), key_pem: String::new() };
    let next = NextRoot { ca: root("B"), trusted_by: ["n1".into()].into(), ..NextRoot::default() };
    let during = Cluster { id: "c".into(), root_ca: root("A"), next_root: Some(next), ..Cluster::default() };
    let after = Cluster { id: "c".into(), root_ca: root("B"), ..Cluster::default() };
    for (cluster, of_cluster, of_nodes) in [(during, "AB", ["AB", "A"]), (after, "B", ["B", "B"])] {
        let nodes = ["n1", "n2"].map(|id| Node { id: id.into(), ..Node::default() });
        let nodes = nodes.iter().map(|node| v1::NodeEntry { node: Some(node.into()), ..Default::default() });
        let services = manager()
            .answer("Control/ListNodes", v1::ListNodesResponse { nodes: nodes.collect() })
            .answer("Control/GetJoinTokens", v1::GetJoinTokensResponse::default())
            .answer(
                "Control/GetCluster",
                v1::GetClusterResponse { cluster: Some((&cluster).into()), ..Default::default() },
            );
        let world = World::new(services);
        assert_eq!(world.get("/swarm").await.json()["TLSInfo"], json!({"TrustRoot": of_cluster}));
        let shown = world.get("/nodes").await.json();
        let trusted = [0, 1].map(|n| shown[n]["Description"]["TLSInfo"].clone());
        assert_eq!(trusted, of_nodes.map(|roots| json!({"TrustRoot": roots})));
    }
}

#[tokio::test]
async fn a_node_that_is_no_manager_says_so_in_dockers_words() {
    for (state, words) in [("inactive", "docker swarm init"), ("active", "Worker nodes can't")] {
        let services = Services::default().answer("LocalNode/Info", info(state, false)).refuse(
            "Control/ListNodes",
            Refusal::NotAManager
                .mark(Status::failed_precondition("This node is not a swarm manager. Run this elsewhere.")),
        );
        let reply = World::new(services).get("/nodes").await;
        assert_eq!(reply.status, 503);
        let text = reply.json()["message"].as_str().unwrap().to_owned();
        assert!(text.starts_with("This node is not a swarm manager.") && text.contains(words), "{text}");
    }
}

#[tokio::test]
async fn a_locked_manager_is_unlocked() {
    let unlock = |request: v1::UnlockRequest| match request.unlock_key.as_str() {
        "SWMKEY-1-a" => Ok(v1::UnlockResponse {}),
        "" => Err(Status::failed_precondition("swarm is not locked")),
        _ => Err(Status::invalid_argument("invalid key provided")),
    };
    let services = Services::default()
        .answer("LocalNode/Info", info("locked", false))
        .answer("Control/GetUnlockKey", v1::GetUnlockKeyResponse { unlock_key: "SWMKEY-1-a".into() })
        .refuse("Control/ListNodes", Refusal::Locked.mark(Status::failed_precondition("any words")))
        .try_reply("LocalNode/Unlock", unlock);
    let world = World::new(services);
    assert!(world.get("/_ping").await.headers.contains("swarm: locked"));
    let reply = world.get("/nodes").await;
    assert_eq!(reply.status, 503);
    assert!(reply.json()["message"].as_str().unwrap().contains("\"docker swarm unlock\""));
    for (key, status) in [("SWMKEY-1-a", 200), ("", 409), ("x", 401)] {
        let reply = world.post("/swarm/unlock", &json!({"UnlockKey": key}).to_string()).await;
        assert_eq!(reply.status, status, "{key}");
    }
    assert_eq!(world.get("/swarm/unlockkey").await.json(), json!({"UnlockKey": "SWMKEY-1-a"}));
}

#[tokio::test]
async fn without_a_quorum_the_reason_is_told() {
    let services =
        manager().refuse("Control/ListNodes", Status::unavailable("no leader: 1 of 3 managers answers"));
    let reply = World::new(services).get("/nodes").await;
    assert_eq!((reply.status, reply.json()), (503, json!({"message": "no leader: 1 of 3 managers answers"})));
}

#[tokio::test]
async fn without_a_leader_reads_are_answered_and_marked_stale() {
    let lost = "the cluster has no leader: 1 of 3 managers reachable, 2 needed; `--stale` lets `node ls` show the last known state";
    let services = manager()
        .refuse("Control/ListNodes", Refusal::NoLeader.mark(Status::unavailable(lost)))
        .refuse("Control/GetNode", Refusal::NoLeader.mark(Status::unavailable(lost)))
        .answer("Control/ListNodes stale", v1::ListNodesResponse::default());
    let world = World::new(services);
    let reply = world.get("/nodes").await;
    assert_eq!((reply.status, reply.json()), (200, json!([])));
    assert!(reply.headers.to_lowercase().contains("warning: 110 swarmd"), "{}", reply.headers);
    let reply = world.post("/nodes/n1/update?version=5", "{}").await;
    assert_eq!(reply.status, 503);
    assert!(!reply.body.contains("--stale"), "{}", reply.body);
}

#[tokio::test]
async fn what_cannot_be_answered_is_refused() {
    let world = World::new(manager());
    assert_eq!(world.get("/v1.99/info").await.status, 400);
    let unknown = world.get("/v1.41/no/such").await;
    assert_eq!((unknown.status, unknown.json()), (404, json!({"message": "page not found"})));
    assert_eq!(world.post("/v1.41/plugins/pull?remote=x", "").await.status, 501);
    for (header, status) in [
        ("Origin: http://example.com", 403),
        ("Sec-Fetch-Site: cross-site", 403),
        // Portainer passes on the headers of its own pages.
        ("Sec-Fetch-Site: same-origin", 200),
    ] {
        assert_eq!(world.get_with("/v1.41/networks", header).await.status, status, "{header}");
    }
    assert_eq!(world.post("/v1.41/services/create", "{").await.status, 400);
    assert_eq!(world.post("/v1.41/services/create", &"x".repeat(5 << 20)).await.status, 413);
    assert_eq!(world.get("/networks?filters=%7B%22color%22%3A%5B%22red%22%5D%7D").await.status, 400);
}

fn standalone(name: &str, state: v1::standalone_container::State) -> v1::StandaloneContainer {
    let mut task = Task { id: "c1".into(), service: swarm_types::task::STANDALONE.into(), ..Task::default() };
    task.service_annotations =
        std::sync::Arc::new(swarm_types::meta::Annotations { name: name.into(), ..Default::default() });
    v1::StandaloneContainer {
        container_id: "abcdef".repeat(10),
        task: Some((&task).into()),
        state: state.into(),
        ..v1::StandaloneContainer::default()
    }
}

/// Request of Docker 28.2 for `docker run -d --name tool --network front --network-alias db busybox:1 sleep 1d`.
#[tokio::test]
async fn a_container_is_created_on_a_network_of_the_cluster() {
    let mut network = Network { id: "net1".into(), ..Network::default() };
    network.spec.attachable = true;
    let services = manager()
        .answer(
            "Control/GetNetwork",
            v1::GetNetworkResponse { network: Some((&network).into()), ..Default::default() },
        )
        .answer(
            "Standalone/CreateContainer",
            v1::CreateContainerResponse { container_id: "c0ffee".into(), ..Default::default() },
        );
    let world = World::new(services);
    let body = json!({
        "Image": "busybox:1", "Cmd": ["sleep", "1d"], "HostConfig": {"NetworkMode": "front"},
        "NetworkingConfig": {"EndpointsConfig": {"front": {"Aliases": ["db"]}}},
    });
    let reply = world.post("/v1.50/containers/create?name=tool", &body.to_string()).await;
    assert_eq!((reply.status, &reply.json()["Id"]), (201, &json!("c0ffee")));
    let asked: v1::CreateContainerRequest = world.services.asked("CreateContainer");
    let task = Task::try_from(asked.container.unwrap().task.unwrap()).unwrap();
    assert_eq!(task.service_annotations.name, "tool");
    let [place] = task.spec.networks.as_slice() else { panic!("{:?}", task.spec.networks) };
    assert_eq!((place.network.as_str(), place.aliases.as_slice()), ("net1", &["db".to_owned()][..]));
}

#[tokio::test]
async fn a_container_of_the_node_is_shown_and_stopped() {
    let tool = standalone("tool", v1::standalone_container::State::Running);
    let services = Services::default()
        .answer("LocalNode/Info", info("inactive", false))
        .answer("Standalone/ListNetworks", v1::ListNetworksResponse::default())
        .answer(
            "Standalone/ListContainers",
            v1::ListContainersResponse { containers: vec![tool], tasks: vec![] },
        )
        .answer("Standalone/StopContainer", v1::StopContainerResponse { unchanged: true });
    let world = World::new(services);
    let shown = world.get("/containers/json").await.json();
    assert_eq!(
        (&shown[0]["Names"], &shown[0]["State"]),
        (&json!(["/tool"]), &json!("running")),
        "without a cluster, too"
    );
    let reply = world.post("/containers/tool/stop?t=3", "").await;
    assert_eq!(reply.status, 304, "it had ended");
    let asked: v1::StopContainerRequest = world.services.asked("StopContainer");
    assert_eq!((asked.container_id.len(), asked.grace_ms), (60, Some(3000)));
    assert_eq!(world.post("/containers/other/stop", "").await.status, 404);
}

#[tokio::test]
async fn a_node_in_no_swarm_makes_a_new_one_also_by_force() {
    for (state, is_forced) in [("inactive", false), ("active", true), ("error", true)] {
        let services = Services::default()
            .answer("LocalNode/Info", info(state, false))
            .answer("LocalNode/Init", v1::InitResponse::default());
        let world = World::new(services);
        assert_eq!(world.post("/v1.50/swarm/init", r#"{"ForceNewCluster":true}"#).await.status, 200);
        assert_eq!(world.services.asked::<v1::InitRequest>("Init").force_new_cluster, is_forced, "{state}");
    }
}
