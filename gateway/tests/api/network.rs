//! Tests networks and volumes of the called node: on a manager, on a worker, and on a host without a cluster.

use std::sync::Arc;

use serde_json::{Value, json};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1;
use swarm_types::network::{Attachment, AttachmentSpec, Network, NetworkDriver, NetworkSpec, Subnet};
use swarm_types::node::Node;
use swarm_types::standalone::StandalonePlace;
use swarm_types::task::Task;
use tonic::Status;
use v1::standalone_container::State;

use crate::info;
use crate::mock::{Services, World};

/// Id of the node's network `web`, and how Docker's clients see it.
const WEB: &str = "0123456789abcdef01234567";
const SHOWN_WEB: &str = "0123456789abcdef012345670123456789abcdef012345670123456789abcdef";
/// Id of a network that the node does not have any more.
const GONE: &str = "ffffffffffffffffffffffff";

fn network(id: &str, name: &str, driver: NetworkDriver, net: &str) -> Network {
    let mut network = Network { id: id.into(), ..Network::default() };
    network.spec.annotations.name = name.into();
    network.spec.driver = driver;
    let (net, range) = (net.parse().unwrap(), net.parse().unwrap());
    let mut subnet = Subnet { net, gateway: [0; 4].into(), range, reserved: Vec::new() };
    subnet.gateway = subnet.net.hosts().next().unwrap();
    network.subnets.push(subnet);
    network
}

/// A running container with an address on each of these networks.
fn container(name: &str, id: char, networks: &[(&str, &str)]) -> v1::StandaloneContainer {
    let mut task = Task { id: name.into(), service: swarm_types::task::STANDALONE.into(), ..Task::default() };
    Arc::make_mut(&mut task.service_annotations).name = name.into();
    let spec = Arc::make_mut(&mut task.spec);
    spec.container.network = swarm_types::container::ContainerNetwork::Bridge;
    for (id, addr) in networks {
        let network = (*id).into();
        // The default bridge is the network of containers that name none.
        if *id != "bridge" {
            spec.networks.push(AttachmentSpec { network, ..AttachmentSpec::default() });
        }
        if !addr.is_empty() {
            let status = task.status.container.get_or_insert_default();
            status.attachments.push(Attachment {
                network,
                addrs: vec![addr.parse().unwrap()],
                aliases: vec![],
            });
        }
    }
    v1::StandaloneContainer {
        container_id: String::from(id).repeat(64),
        task: Some((&task).into()),
        state: State::Running.into(),
        ..v1::StandaloneContainer::default()
    }
}

/// A node with the network `web` and three containers. `state`: its membership in a cluster.
fn node(state: &str, is_manager: bool) -> Services {
    let own = [
        network("bridge", "bridge", NetworkDriver::Bridge, "172.17.0.0/16"),
        network(WEB, "web", NetworkDriver::Bridge, "172.18.0.0/16"),
    ];
    let containers = vec![
        container("shop", 'a', &[(WEB, "172.18.0.2")]),
        container("tool", 'b', &[("bridge", "172.17.0.2")]),
        container("old", 'c', &[(GONE, "")]),
    ];
    Services::default()
        .answer("LocalNode/Info", info(state, is_manager))
        .answer(
            "Standalone/ListNetworks",
            v1::ListNetworksResponse { networks: own.iter().map(Into::into).collect() },
        )
        .answer("Standalone/ListContainers", v1::ListContainersResponse { containers, tasks: vec![] })
        .answer(
            "Standalone/CreateNetwork",
            v1::CreateNetworkResponse { network_id: WEB.into(), warnings: vec![] },
        )
        .answer("Standalone/RemoveNetwork", v1::RemoveNetworkResponse::default())
        .answer("Standalone/ChangeContainer", v1::ChangeContainerResponse::default())
        .answer(
            "Standalone/CreateContainer",
            v1::CreateContainerResponse { container_id: "c0ffee".into(), ..Default::default() },
        )
}

/// A manager, whose cluster has the networks `back` and `closed`, and another `web`.
fn manager() -> Services {
    let mut all = [
        network("net1", "back", NetworkDriver::Overlay, "10.0.1.0/24"),
        network("net2", "web", NetworkDriver::Bridge, "10.0.2.0/24"),
        network("net3", "closed", NetworkDriver::Overlay, "10.0.3.0/24"),
    ];
    all[0].spec.attachable = true;
    let listed = all.iter().map(Into::into).collect();
    let mut called = Node { id: "n1".into(), ..Node::default() };
    let place = StandalonePlace {
        name: "job".into(),
        network: "net1".into(),
        addrs: vec![[10, 0, 1, 9].into()],
        ..Default::default()
    };
    called.standalone = [("wish1".into(), place)].into();
    let get = move |asked: v1::GetNetworkRequest| -> Result<v1::GetNetworkResponse, Status> {
        let is_it = |network: &&Network| {
            network.id.as_str() == asked.reference || network.spec.annotations.name == asked.reference
        };
        let network = all.iter().find(is_it).ok_or_else(|| Status::not_found("no such network"))?;
        let (network, nodes) = (Some(network.into()), vec![(&called).into()]);
        Ok(v1::GetNetworkResponse { network, nodes, ..Default::default() })
    };
    let containers = vec![container("job", 'd', &[("net1", "10.0.1.9")])];
    node("active", true)
        .try_reply("Control/GetNetwork", get)
        .answer("Control/ListServices", v1::ListServicesResponse::default())
        .answer("Control/ListNodes", v1::ListNodesResponse::default())
        .answer("Control/ListTasks", v1::ListTasksResponse::default())
        .answer("Control/ListNetworks", v1::ListNetworksResponse { networks: listed })
        .answer("Control/RemoveNetwork", v1::RemoveNetworkResponse::default())
        .answer("Standalone/ListContainers", v1::ListContainersResponse { containers, tasks: vec![] })
}

fn everywhere() -> [World; 3] {
    [World::new(node("inactive", false)), World::new(node("active", false)), World::new(manager())]
}

#[tokio::test]
async fn a_bridge_network_is_created_on_the_called_node() {
    for world in everywhere() {
        let reply = world.post("/networks/create", r#"{"Name": "new", "Labels": {"a": "b"}}"#).await;
        assert_eq!((reply.status, &reply.json()["Id"]), (201, &json!(SHOWN_WEB)), "{}", reply.body);
        let asked: v1::CreateNetworkRequest = world.services.asked("Standalone/CreateNetwork");
        let spec = NetworkSpec::try_from(asked.spec.unwrap()).unwrap();
        assert_eq!((spec.annotations.name.as_str(), spec.driver), ("new", NetworkDriver::Bridge));
        for (name, status, why) in [
            ("web", 409, "network with name web already exists"),
            ("bridge", 403, "operation is not permitted on predefined bridge network"),
            ("default", 403, "operation is not permitted on predefined default network"),
        ] {
            let reply = world.post("/networks/create", &json!({"Name": name}).to_string()).await;
            assert_eq!((reply.status, &reply.json()["message"]), (status, &json!(why)));
        }
    }
}

#[tokio::test]
async fn a_network_for_the_swarm_is_the_clusters() {
    let created = v1::CreateNetworkResponse { network_id: "net9".into(), warnings: vec![] };
    let world = World::new(manager().answer("Control/CreateNetwork", created));
    for body in [json!({"Name": "new", "Driver": "overlay"}), json!({"Name": "new", "Scope": "swarm"})] {
        let reply = world.post("/networks/create", &body.to_string()).await;
        assert_eq!((reply.status, &reply.json()["Id"]), (201, &json!("net9")));
    }
    let reply = world.post("/networks/create", r#"{"Name": "back"}"#).await;
    assert_eq!(reply.status, 409, "a name exists once: {}", reply.body);
    assert!(world.services.tried::<v1::CreateNetworkRequest>("Standalone/CreateNetwork").is_none());
}

/// While the cluster has no leader, networks of the node work.
#[tokio::test]
async fn a_bridge_network_needs_no_leader() {
    let lost = || Refusal::NoLeader.mark(Status::unavailable("no leader"));
    let networks = v1::ListNetworksResponse::default();
    let services =
        manager().refuse("Control/ListNetworks", lost()).answer("Control/ListNetworks stale", networks);
    let world = World::new(services.refuse("Control/GetNetwork", lost()));
    assert_eq!(world.post("/networks/create", r#"{"Name": "new"}"#).await.status, 201);
    let body = json!({"Image": "i", "HostConfig": {"NetworkMode": "web"}}).to_string();
    assert_eq!(world.post("/containers/create", &body).await.status, 201);
    assert_eq!(world.delete("/networks/web").await.status, 204);
    assert_eq!(world.delete(&format!("/networks/{}", &SHOWN_WEB[..12])).await.status, 204);
}

#[tokio::test]
async fn a_network_is_shown_with_the_containers_on_it() {
    for world in [World::new(node("inactive", false)), World::new(node("active", false))] {
        for reference in ["web", WEB, SHOWN_WEB, &SHOWN_WEB[..12]] {
            let shown = world.get(&format!("/networks/{reference}")).await.json();
            assert_eq!(
                (&shown["Name"], &shown["Id"], &shown["Scope"]),
                (&json!("web"), &json!(SHOWN_WEB), &json!("local"))
            );
            assert_eq!(
                shown["IPAM"]["Config"],
                json!([{"Subnet": "172.18.0.0/16", "Gateway": "172.18.0.1"}])
            );
            let place = json!({
                "Name": "shop", "EndpointID": "shop", "MacAddress": "02:53:02:12:00:02",
                "IPv4Address": "172.18.0.2/16", "IPv6Address": "",
            });
            assert_eq!(shown["Containers"], json!({"a".repeat(64): place}));
        }
        let bridge = world.get("/networks/bridge").await.json();
        assert_eq!(bridge["Containers"]["b".repeat(64)]["IPv4Address"], "172.17.0.2/16");
        let reply = world.get("/networks/nope").await;
        assert_eq!((reply.status, reply.json()), (404, json!({"message": "network nope not found"})));
    }
}

#[tokio::test]
async fn a_container_is_shown_with_its_networks() {
    let world = World::new(node("inactive", false));
    let shown = world.get("/containers/shop/json").await.json();
    let place = &shown["NetworkSettings"]["Networks"]["web"];
    let fields =
        ["NetworkID", "Gateway", "IPAddress", "MacAddress"].map(|field| place[field].as_str().unwrap());
    assert_eq!(fields, [SHOWN_WEB, "172.18.0.1", "172.18.0.2", "02:53:02:12:00:02"]);
    assert_eq!(place["IPPrefixLen"], 16);
    let shown = world.get("/containers/tool/json").await.json();
    assert_eq!(shown["NetworkSettings"]["Networks"]["bridge"]["Gateway"], "172.17.0.1");
    assert_eq!(shown["NetworkSettings"]["Gateway"], "172.17.0.1");
    let filters = "%7B%22network%22%3A%5B%22web%22%5D%7D";
    let found = world.get(&format!("/containers/json?filters={filters}")).await.json();
    assert_eq!(found.as_array().unwrap().len(), 1);
    assert_eq!(found[0]["Names"], json!(["/shop"]));
}

/// Watchtower and Portainer make a container anew from what `inspect` has returned.
#[tokio::test]
async fn a_container_is_created_again_with_its_networks() {
    let world = World::new(node("inactive", false));
    let shown = world.get("/containers/shop/json").await.json();
    let networks = &shown["NetworkSettings"]["Networks"];
    let body = json!({
        "Image": "i", "HostConfig": {"NetworkMode": "web"}, "NetworkingConfig": {"EndpointsConfig": networks},
    });
    let reply = world.post("/containers/create?name=x", &body.to_string()).await;
    assert_eq!(reply.status, 201, "{}", reply.body);
    let body = json!({"Container": "tool", "EndpointConfig": networks["web"]});
    let reply = world.post("/networks/web/connect", &body.to_string()).await;
    assert_eq!(reply.status, 200, "{}", reply.body);
}

#[tokio::test]
async fn a_manager_shows_both_kinds() {
    let world = World::new(manager());
    let mut all: Vec<String> =
        world.get("/networks").await.json().as_array().unwrap().iter().map(row).collect();
    all.sort();
    let local = ["bridge local", "host local", "none local", "web local"];
    let mut expected = [&local[..], &["back swarm", "closed swarm", "web swarm"]].concat();
    expected.sort_unstable();
    assert_eq!(all, expected);
    // The node's network comes first. Services mean that of the cluster.
    for (path, expected) in [("web", "web local"), ("net2", "web swarm"), ("web?scope=swarm", "web swarm")] {
        assert_eq!(row(&world.get(&format!("/networks/{path}")).await.json()), expected, "{path}");
    }
    let back = world.get("/networks/back").await.json();
    assert_eq!(back["Containers"]["d".repeat(64)]["Name"], "job", "by the id of docker ps: {back}");
    assert_eq!(back["Containers"].as_object().unwrap().len(), 1);
}

fn row(network: &Value) -> String {
    format!("{} {}", network["Name"].as_str().unwrap(), network["Scope"].as_str().unwrap())
}

#[tokio::test]
async fn containers_join_and_leave_networks() {
    for world in everywhere() {
        let body = json!({"Image": "i", "HostConfig": {"NetworkMode": "web"}}).to_string();
        assert_eq!(world.post("/containers/create?name=x", &body).await.status, 201);
        let asked: v1::CreateContainerRequest = world.services.asked("CreateContainer");
        let task = Task::try_from(asked.container.unwrap().task.unwrap()).unwrap();
        assert_eq!(task.spec.networks[0].network.as_str(), WEB);
        let name =
            world.get("/containers/json").await.json()[0]["Names"][0].as_str().unwrap()[1..].to_owned();
        let body = json!({"Container": name}).to_string();
        for (network, id) in [("web", WEB), ("bridge", "bridge")] {
            assert_eq!(world.post(&format!("/networks/{network}/connect"), &body).await.status, 200);
            let asked: v1::ChangeContainerRequest = world.services.asked("ChangeContainer");
            assert_eq!((asked.join.unwrap().network_id.as_str(), asked.way_out), (id, false));
            assert_eq!(world.post(&format!("/networks/{network}/disconnect"), &body).await.status, 200);
            let asked: v1::ChangeContainerRequest = world.services.asked("ChangeContainer");
            assert_eq!(asked.leave, id);
        }
        assert_eq!(world.post("/networks/host/connect", &body).await.status, 400);
    }
}

#[tokio::test]
async fn the_short_id_is_an_alias_for_older_clients() {
    let world = World::new(node("inactive", false));
    for (version, aliases) in [("1.44", json!(["a".repeat(12)])), ("1.45", Value::Null)] {
        let shown = world.get(&format!("/v{version}/containers/shop/json")).await.json();
        assert_eq!(shown["NetworkSettings"]["Networks"]["web"]["Aliases"], aliases, "{version}");
    }
}

#[tokio::test]
async fn a_network_is_only_found_in_its_scope() {
    let world = World::new(node("inactive", false));
    for (scope, status) in [("", 200), ("local", 200), ("global", 404)] {
        assert_eq!(world.get(&format!("/networks/web?scope={scope}")).await.status, status, "{scope}");
    }
}

#[tokio::test]
async fn a_container_leaves_a_network_that_is_gone() {
    let world = World::new(node("inactive", false));
    let leave = async |network: &str, force: bool| {
        let body = json!({"Container": "old", "Force": force}).to_string();
        world.post(&format!("/networks/{network}/disconnect"), &body).await.status
    };
    assert_eq!(leave("former", false).await, 404);
    assert_eq!(leave("former", true).await, 200);
    let asked: v1::ChangeContainerRequest = world.services.asked("ChangeContainer");
    assert_eq!(asked.leave, GONE);
    assert_eq!(leave(&GONE[..12], false).await, 200);
    // The network `web` exists, but the container was on an earlier one of that name.
    assert_eq!(leave("web", true).await, 200);
    let asked: v1::ChangeContainerRequest = world.services.asked("ChangeContainer");
    assert_eq!(asked.leave, GONE);
}

/// Ports of a container on an internal network are published when it joins another one.
#[tokio::test]
async fn ports_are_kept_on_an_internal_network() {
    let mut inner = network(WEB, "inner", NetworkDriver::Bridge, "172.18.0.0/16");
    inner.spec.internal = true;
    let networks = vec![(&inner).into()];
    let world = World::new(
        node("inactive", false).answer("Standalone/ListNetworks", v1::ListNetworksResponse { networks }),
    );
    let host = json!({"NetworkMode": "inner", "PortBindings": {"80/tcp": [{"HostPort": "8080"}]}});
    let body = json!({"Image": "i", "HostConfig": host}).to_string();
    assert_eq!(world.post("/containers/create", &body).await.status, 201);
    let asked: v1::CreateContainerRequest = world.services.asked("CreateContainer");
    let task = Task::try_from(asked.container.unwrap().task.unwrap()).unwrap();
    assert_eq!(task.spec.host_ports[0].published, 8080);
    assert_eq!(task.spec.container.network, swarm_types::container::ContainerNetwork::Loopback);
}

#[tokio::test]
async fn the_settings_keep_a_range_of_published_ports() {
    let world = World::new(node("inactive", false));
    let bindings = json!({"80/tcp": [{"HostPort": "19010-19050"}]});
    let body = json!({"Image": "i", "HostConfig": {"PortBindings": bindings}}).to_string();
    assert_eq!(world.post("/containers/create", &body).await.status, 201);
    let asked: v1::CreateContainerRequest = world.services.asked("CreateContainer");
    let container = asked.container.unwrap();
    let settings: serde_json::Value = serde_json::from_str(&container.settings).unwrap();
    assert_eq!(settings["HostConfig"]["PortBindings"], bindings);
    let task = Task::try_from(container.task.unwrap()).unwrap();
    assert!((19010..=19050).contains(&task.spec.host_ports[0].published));
}

/// `--link tool:pg` on the default bridge, which has no DNS.
#[tokio::test]
async fn a_linked_container_is_sent_with_its_ports_and_variables() {
    let config = json!({"config": {"ExposedPorts": {"5432/tcp": {}}, "Env": ["PG_MAJOR=17"]}}).to_string();
    let image = v1::GetImageResponse { config: config.into_bytes().into(), ..Default::default() };
    let world = World::new(node("inactive", false).answer("NodeApi/GetImage", image));
    let body = json!({"Image": "i", "HostConfig": {"Links": ["tool:pg"]}}).to_string();
    assert_eq!(world.post("/containers/create", &body).await.status, 201);
    let asked: v1::CreateContainerRequest = world.services.asked("CreateContainer");
    let expected = v1::standalone_container::Link {
        container_id: "b".repeat(64),
        alias: "pg".into(),
        exposed: vec!["5432/tcp".into()],
        env: vec!["PG_MAJOR=17".into()],
        name: "tool".into(),
    };
    assert_eq!(asked.container.unwrap().links, [expected]);
}

#[tokio::test]
async fn a_network_that_does_not_exist_is_no_missing_image() {
    let body = json!({"Image": "i", "HostConfig": {"NetworkMode": "nope"}}).to_string();
    for services in [node("inactive", false), manager()] {
        let reply = World::new(services).post("/containers/create", &body).await;
        assert_eq!((reply.status, reply.json()), (400, json!({"message": "network nope not found"})));
    }
    // A worker does not know the cluster's networks. Managers check the name when the container joins.
    let world = World::new(node("active", false));
    assert_eq!(world.post("/containers/create", &body).await.status, 201);
    let body = json!({"Image": "i", "HostConfig": {"NetworkMode": "closed"}}).to_string();
    let reply = World::new(manager()).post("/containers/create", &body).await;
    assert_eq!(reply.status, 403, "{}", reply.body);
}

/// Most calls name a container of the node by its whole id or name. They must not wait for the managers.
#[tokio::test]
async fn a_container_of_the_node_is_found_without_the_managers() {
    let started = v1::StartContainerResponse::default();
    let world = World::new(manager().answer("Standalone/StartContainer", started));
    for reference in ["job", "d".repeat(64).as_str()] {
        assert_eq!(world.post(&format!("/containers/{reference}/start"), "").await.status, 204);
        let asked: v1::StartContainerRequest = world.services.asked("Standalone/StartContainer");
        assert_eq!(asked.container_id, "d".repeat(64));
    }
    assert_eq!(world.services.tried::<v1::ListTasksRequest>("Control/ListTasks"), None);
    assert_eq!(world.post("/containers/dddd/start", "").await.status, 204, "the beginning of the id");
    assert!(world.services.tried::<v1::ListTasksRequest>("Control/ListTasks").is_some());
}

/// Settings of this node for networks of the cluster that are created with `--config-from`.
#[tokio::test]
async fn settings_for_networks_of_the_cluster_are_kept_by_the_node() {
    let kept = v1::PutNetworkConfigResponse::default();
    let world = World::new(node("active", false).answer("LocalNode/PutNetworkConfig", kept));
    let body = json!({
        "Name": "rack", "ConfigOnly": true, "Options": {"parent": "eth1"},
        "IPAM": {"Config": [{"Subnet": "10.7.1.0/24"}]},
    });
    let reply = world.post("/networks/create", &body.to_string()).await;
    assert_eq!((reply.status, &reply.json()["Id"]), (201, &json!("rack")), "{}", reply.body);
    let asked: v1::PutNetworkConfigRequest = world.services.asked("LocalNode/PutNetworkConfig");
    let config = asked.config.unwrap();
    assert_eq!((asked.name.as_str(), config.subnets.len()), ("rack", 1));
    assert_eq!(config.options["parent"], "eth1");
}

#[tokio::test]
async fn networks_are_removed() {
    for world in everywhere() {
        assert_eq!(world.delete(&format!("/networks/{}", &SHOWN_WEB[..12])).await.status, 204);
        let asked: v1::RemoveNetworkRequest = world.services.asked("Standalone/RemoveNetwork");
        assert_eq!(asked.reference, WEB);
        assert_eq!(world.delete("/networks/nope").await.status, 404);
        assert_eq!(world.delete("/networks/bridge").await.status, 403);
        let removed = world.post("/networks/prune", "").await.json();
        assert_eq!(removed["NetworksDeleted"][0], "web");
    }
    let text = "error while removing network: network web has active endpoints (shop)";
    let world =
        World::new(node("active", false).refuse("Standalone/RemoveNetwork", Status::permission_denied(text)));
    let reply = world.delete("/networks/web").await;
    assert_eq!((reply.status, reply.json()), (403, json!({"message": text})));
    assert_eq!(world.post("/networks/prune", "").await.json(), json!({"NetworksDeleted": []}));
}

#[tokio::test]
async fn services_cannot_use_a_network_of_one_node() {
    let own = network(WEB, "own", NetworkDriver::Bridge, "172.18.0.0/16");
    let networks = vec![(&own).into()];
    let world =
        World::new(manager().answer("Standalone/ListNetworks", v1::ListNetworksResponse { networks }));
    // Docker's client looks for the network in this scope first.
    let reply = world.get("/networks/own?scope=swarm").await;
    assert!(reply.status == 400 && reply.body.contains("cannot be used with services"), "{}", reply.body);
    for target in ["own", SHOWN_WEB] {
        let task = json!({"ContainerSpec": {"Image": "i"}, "Networks": [{"Target": target}]});
        let reply =
            world.post("/services/create", &json!({"Name": "s", "TaskTemplate": task}).to_string()).await;
        assert!(reply.status == 400 && reply.body.contains("only this node has it"), "{}", reply.body);
    }
}

#[tokio::test]
async fn volumes_are_created_without_a_manager() {
    let here = |asked: v1::ListOwnVolumesRequest| {
        let is_it = |volume: &v1::OwnVolume| asked.name.is_empty() || volume.name == asked.name;
        let options = [("type".to_owned(), "tmpfs".to_owned())].into();
        let volume = v1::OwnVolume { name: "db".into(), path: "/v/db".into(), options, ..Default::default() };
        v1::ListOwnVolumesResponse {
            volumes: Some(volume).filter(is_it).into_iter().collect(),
            ..Default::default()
        }
    };
    for state in ["inactive", "active"] {
        let services = node(state, false)
            .answer("Standalone/CreateVolume", v1::CreateVolumeResponse::default())
            .reply("NodeApi/ListOwnVolumes", here)
            .answer("NodeApi/RemoveOwnVolume", v1::RemoveOwnVolumeResponse::default());
        let world = World::new(services);
        let reply = world.post("/volumes/create", r#"{"Name": "db", "DriverOpts": {"type": "tmpfs"}}"#).await;
        assert_eq!((reply.status, &reply.json()["Mountpoint"]), (201, &json!("/v/db")), "{}", reply.body);
        let asked: v1::CreateVolumeRequest = world.services.asked("Standalone/CreateVolume");
        assert_eq!(asked.spec.unwrap().options["type"], "tmpfs");
        assert_eq!(world.get("/volumes/db").await.json()["Options"], json!({"type": "tmpfs"}));
        assert_eq!(world.delete("/volumes/db").await.status, 204);
        let reply = world.delete("/volumes/nope").await;
        assert_eq!((reply.status, reply.json()), (404, json!({"message": "get nope: no such volume"})));
        assert_eq!(world.delete("/volumes/nope?force=1").await.status, 204);
    }
}

/// `docker volume create`, then `docker volume prune`.
#[tokio::test]
async fn volumes_created_without_a_name_are_pruned() {
    let volume = |name: &str, label: &str| v1::OwnVolume {
        name: name.into(),
        labels: [(label.to_owned(), String::new())].into(),
        local: true,
        ..Default::default()
    };
    let volumes = vec![volume("a1", "com.docker.volume.anonymous"), volume("db", "keep")];
    for state in ["inactive", "active"] {
        let services = node(state, false)
            .answer(
                "NodeApi/ListOwnVolumes",
                v1::ListOwnVolumesResponse { volumes: volumes.clone(), ..Default::default() },
            )
            .answer("NodeApi/RemoveOwnVolume", v1::RemoveOwnVolumeResponse::default());
        let pruned = World::new(services).post("/volumes/prune", "").await.json();
        assert_eq!(pruned["VolumesDeleted"], json!(["a1"]));
    }
}

#[tokio::test]
async fn a_worker_prunes_volumes_that_only_its_users_had() {
    let volume = |name: &str, local: bool, label: Option<&str>| {
        let labels = label.iter().map(|label| ((*label).to_owned(), String::new())).collect();
        v1::OwnVolume { name: name.into(), local, labels, ..Default::default() }
    };
    let nameless = Some("com.docker.volume.anonymous");
    let volumes = vec![
        volume("mine", true, None),
        volume("nameless", true, nameless),
        volume("of-a-service", false, None),
        volume("nameless-of-a-service", false, nameless),
    ];
    let services = node("active", false)
        .answer("NodeApi/ListOwnVolumes", v1::ListOwnVolumesResponse { volumes, ..Default::default() })
        .answer("NodeApi/RemoveOwnVolume", v1::RemoveOwnVolumeResponse::default());
    let world = World::new(services);
    let all = "?filters=%7B%22all%22%3A%5B%22true%22%5D%7D";
    for (query, removed) in [("", json!(["nameless"])), (all, json!(["mine", "nameless"]))] {
        let reply = world.post(&format!("/volumes/prune{query}"), "").await.json();
        assert_eq!(reply["VolumesDeleted"], removed);
    }
}

#[tokio::test]
async fn images_are_looked_up_without_a_manager() {
    let platform = v1::Platform { architecture: "amd64".into(), os: "linux".into() };
    let found =
        v1::FindImageResponse { digest: "sha256:1".into(), platforms: vec![platform], ..Default::default() };
    let world = World::new(node("inactive", false).answer("NodeApi/FindImage", found));
    let shown = world.get("/distribution/shop/web:1/json").await.json();
    assert_eq!(
        (&shown["Descriptor"]["digest"], &shown["Platforms"][0]["os"]),
        (&json!("sha256:1"), &json!("linux"))
    );
    let asked: v1::FindImageRequest = world.services.asked("FindImage");
    assert_eq!(asked.image, "shop/web:1");
    for (failure, status) in [
        (Status::failed_precondition("manifest unknown"), 404),
        (Status::unavailable("connect to registry: connection refused"), 500),
    ] {
        let world = World::new(node("inactive", false).refuse("NodeApi/FindImage", failure));
        assert_eq!(world.get("/distribution/web/json").await.status, status);
    }
}
