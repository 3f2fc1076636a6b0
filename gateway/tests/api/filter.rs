//! Tests that each filter of each list and prune has an effect. An accepted but ignored filter would return, or remove,
//! too much.

use std::sync::Arc;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use swarm_proto::v1;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::data::DataObject;
use swarm_types::meta::{Annotations, Meta};
use swarm_types::network::{AttachmentSpec, Network, NetworkDriver};
use swarm_types::node::{Node, Role};
use swarm_types::service::{Mode, Service};
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use v1::standalone_container::State;

use crate::info;
use crate::mock::{Services, World};

/// Current time of the mock's clock.
const NOON: u64 = 1_800_000_000_000;
const HOUR: u64 = 3_600_000;

/// A filter, its value, and the names of the objects that match.
type Example = (&'static str, &'static str, &'static str);

/// Examples by method and path.
const EXAMPLES: &[(&str, &[Example])] = &[
    (
        "GET containers/json",
        &[
            ("ancestor", "db", "old"),
            ("before", "mid", "old"),
            ("exited", "0", "old"),
            ("expose", "9000", "new"),
            ("health", "healthy", "new"),
            ("id", "bbb", "mid"),
            ("is-task", "true", "web.1.t1"),
            ("label", "keep", "old"),
            ("name", "^(old|mid)$", "mid old"),
            ("network", "front", "new"),
            ("node", "w1", "web.1.t1"),
            ("publish", "8000-8080/tcp", "new"),
            ("service", "web", "web.1.t1"),
            ("since", "mid", "new web.1.t1"),
            ("status", "exited", "mid old"),
            ("volume", "data", "old"),
        ],
    ),
    // `old` was created two days ago, `mid` an hour ago.
    (
        "POST containers/prune",
        &[("label", "keep", "old"), ("label!", "keep", "mid"), ("until", "24h", "old")],
    ),
    (
        "GET images/json",
        &[
            ("before", "app:2", "r:5000/app:1"),
            ("dangling", "true", "-"),
            ("label", "keep", "r:5000/app:1"),
            ("label!", "keep", "- app:2"),
            ("reference", "r:5000/app", "r:5000/app:1"),
            ("since", "r:5000/app:1", "- app:2"),
            ("until", "24h", "r:5000/app:1"),
        ],
    ),
    (
        "POST images/prune",
        &[("dangling", "false", "all"), ("label", "a", "a"), ("label!", "a", "!a"), ("until", "24h", "24h")],
    ),
    (
        "GET images/search",
        &[("is-automated", "true", ""), ("is-official", "true", "nginx"), ("stars", "5", "nginx")],
    ),
    ("POST build/prune", &[("label", "a", ""), ("label!", "a", "cache"), ("until", "24h", "cache 24h")]),
    (
        "GET networks",
        &[
            ("dangling", "true", "alone empty"),
            ("driver", "macvlan", "empty"),
            ("id", "net1", "front"),
            ("label", "keep", "front"),
            ("name", "^front$", "front"),
            ("scope", "swarm", "empty front"),
            ("type", "custom", "alone empty front"),
        ],
    ),
    (
        "POST networks/prune",
        &[("label", "keep", "front"), ("label!", "keep", "alone empty"), ("until", "24h", "front")],
    ),
    (
        "GET volumes",
        &[
            ("dangling", "true", "kept left spare"),
            ("driver", "nfs", ""),
            ("label", "keep", "data kept"),
            ("name", "^data$", "data"),
            ("node", "w1", "left"),
        ],
    ),
    ("POST volumes/prune", &[("all", "0", ""), ("label", "keep", "kept"), ("label!", "keep", "left spare")]),
    (
        "GET nodes",
        &[
            ("id", "n1", "w1"),
            ("label", "gpu", "w1"),
            ("membership", "pending", ""),
            ("name", "w", "w1"),
            ("node.label", "zone=a", "w1"),
            ("role", "manager", "m1"),
        ],
    ),
    (
        "GET services",
        &[
            ("id", "s1", "web"),
            ("label", "keep", "web"),
            ("mode", "global", "agent"),
            ("name", "we", "web"),
            ("runtime", "plugin", ""),
        ],
    ),
    (
        "GET tasks",
        &[
            ("_up-to-date", "true", "web.1"),
            ("desired-state", "running", "web.1"),
            ("id", "t1", "web.1"),
            ("label", "keep", "web.1"),
            ("name", "web.1", "web.1"),
            ("node", "w1", "web.1"),
            ("runtime", "plugin", ""),
            ("service", "web", "web.1"),
        ],
    ),
    ("GET secrets", DATA),
    ("GET configs", DATA),
    (
        "GET events",
        &[
            ("config", "k", "config"),
            ("container", "t", "task"),
            ("event", "create", "config network service"),
            ("image", "r:5000/app", "task"),
            ("label", "keep", "network"),
            ("network", "f", "network"),
            ("node", "w1", "node"),
            ("scope", "local", "image"),
            ("secret", "k", "secret"),
            ("service", "web", "service"),
            ("type", "container", "task"),
            ("volume", "d", "volume"),
        ],
    ),
];
const DATA: &[(&str, &str, &str)] =
    &[("id", "d1", "key"), ("label", "keep", "key"), ("name", "ke", "key"), ("names", "key", "key")];

fn annotations(name: &str, label: &str) -> Annotations {
    let labels = label.split_once('=').unwrap_or((label, ""));
    let labels = [(labels.0.to_owned(), labels.1.to_owned())].into_iter().filter(|(key, _)| !key.is_empty());
    Annotations { name: name.into(), labels: labels.collect() }
}

fn made(hours_ago: u64) -> Meta {
    Meta { created_at: Timestamp(NOON - hours_ago * HOUR), ..Meta::default() }
}

fn task(id: &str, name: &str, hours_ago: u64) -> Task {
    let mut task = Task { id: id.into(), meta: made(hours_ago), ..Task::default() };
    task.service_annotations = Arc::new(annotations(name, ""));
    task
}

fn standalone(id: char, task: &Task, state: State, settings: &Value) -> v1::StandaloneContainer {
    v1::StandaloneContainer {
        container_id: String::from(id).repeat(64),
        task: Some(task.into()),
        state: state.into(),
        settings: settings.to_string(),
        ..v1::StandaloneContainer::default()
    }
}

fn containers() -> v1::ListContainersResponse {
    let mut all =
        [("c1", "old", 48, 0), ("c2", "mid", 1, 3), ("c3", "new", 0, 0)].map(|(id, name, ago, code)| {
            let mut task = task(id, name, ago);
            task.service = swarm_types::task::STANDALONE.into();
            task.status.container = Some(ContainerStatus { exit_code: code, ..ContainerStatus::default() });
            task
        });
    let [old, _, new] = &mut all;
    let spec = Arc::make_mut(&mut old.spec);
    spec.container.image = "db:latest".into();
    spec.container.labels = annotations("", "keep").labels;
    let kind = MountKind::Volume(VolumeMount::default());
    spec.container.mounts.push(Mount { kind, source: "data".into(), target: "/d".into(), read_only: false });
    let front = AttachmentSpec { network: "net1".into(), ..AttachmentSpec::default() };
    Arc::make_mut(&mut new.spec).networks.push(front);
    let status = new.status.container.as_mut().unwrap();
    status.health = Some(swarm_types::container::health::HealthStatus {
        state: swarm_types::container::health::HealthState::Healthy,
        ..Default::default()
    });
    status.ports.push(swarm_types::network::endpoint::Port {
        target: 80,
        published: 8080,
        ..Default::default()
    });
    let settings = json!({"Config": {"ExposedPorts": {"9000/tcp": {}}}, "HostConfig": {}});
    let [old, mid, new] = &all;
    let containers = vec![
        standalone('a', old, State::Exited, &json!({})),
        standalone('b', mid, State::Exited, &json!({})),
        standalone('c', new, State::Running, &settings),
    ];
    v1::ListContainersResponse { containers, tasks: vec![] }
}

/// Objects of the mock, mostly two of each kind.
fn cluster() -> Services {
    let mut tasks = [task("t1", "web", 0), task("t2", "agent", 0)];
    let [web, agent] = &mut tasks;
    (web.service, web.slot, web.node, web.spec_version) = ("s1".into(), 1, "n1".into(), 1);
    web.service_annotations = Arc::new(annotations("web", "keep"));
    web.desired_state = TaskState::Running;
    web.status.state = TaskState::Running;
    web.status.container =
        Some(ContainerStatus { container_id: "f".repeat(64), ..ContainerStatus::default() });
    (agent.service, agent.desired_state) = ("s2".into(), TaskState::Shutdown);
    Arc::make_mut(&mut agent.spec).container.image = "agent:old".into();
    let mut services = [("s1", "web", "keep"), ("s2", "agent", "")].map(|(id, name, label)| {
        let mut service = Service { id: id.into(), spec_version: 1, ..Service::default() };
        service.spec.annotations = annotations(name, label);
        service
    });
    services[1].spec.mode = Mode::Global;
    let services = services
        .iter()
        .map(|service| v1::ServiceEntry { service: Some(service.into()), ..Default::default() });
    let mut nodes = [("n1", "w1", "zone=a"), ("n2", "m1", "")].map(|(id, name, label)| {
        let mut node = Node { id: id.into(), ..Node::default() };
        node.description.hostname = name.into();
        node.spec.annotations = annotations("", label);
        node
    });
    nodes[0].description.engine_labels = annotations("", "gpu").labels;
    (nodes[1].role, nodes[1].spec.role) = (Role::Manager, Role::Manager);
    let nodes = nodes.iter().map(|node| v1::NodeEntry { node: Some(node.into()), ..Default::default() });
    let own = v1::ListTaskContainersResponse { containers: vec![(&tasks[0]).into()], networks: vec![] };
    let list = move |asked: v1::ListTasksRequest| {
        let is_wanted = |task: &&Task| {
            let name = |node: &str| if node == "n1" { "w1" } else { "" }.to_owned();
            (asked.services.is_empty() || asked.services.contains(&task.service_annotations.name))
                && (asked.nodes.is_empty() || asked.nodes.contains(&name(task.node.as_str())))
        };
        v1::ListTasksResponse {
            tasks: tasks.iter().filter(is_wanted).map(Into::into).collect(),
            ..Default::default()
        }
    };
    Services::default()
        .answer("LocalNode/Info", info("active", true))
        .reply("Control/ListTasks", list)
        .answer("NodeApi/ListTaskContainers", own)
        .answer("Control/ListServices", v1::ListServicesResponse { services: services.collect() })
        .answer("Control/ListNodes", v1::ListNodesResponse { nodes: nodes.collect() })
}

fn networks(services: Services) -> Services {
    let mut networks =
        [("net1", "front", "keep", 48), ("net2", "empty", "", 0)].map(|(id, name, label, ago)| {
            let mut network = Network { id: id.into(), meta: made(ago), ..Network::default() };
            network.spec.annotations = annotations(name, label);
            network
        });
    networks[1].spec.driver = NetworkDriver::Macvlan;
    let mut alone = Network { id: "0123456789abcdef01234567".into(), meta: made(0), ..Network::default() };
    (alone.spec.annotations, alone.spec.driver) = (annotations("alone", ""), NetworkDriver::Bridge);
    let listed = networks.iter().map(Into::into).collect();
    let get = move |asked: v1::GetNetworkRequest| {
        let network = networks.iter().find(|network| network.id.as_str() == asked.reference);
        let services = if asked.reference == "net1" { vec![v1::Service::default()] } else { vec![] };
        v1::GetNetworkResponse { network: network.map(Into::into), services, ..Default::default() }
    };
    services
        .answer("Control/ListNetworks", v1::ListNetworksResponse { networks: listed })
        .reply("Control/GetNetwork", get)
        .answer("Control/RemoveNetwork", v1::RemoveNetworkResponse::default())
        .answer("Standalone/ListNetworks", v1::ListNetworksResponse { networks: vec![(&alone).into()] })
        .answer("Standalone/RemoveNetwork", v1::RemoveNetworkResponse::default())
}

fn things() -> Services {
    let data = [("d1", "key", "keep"), ("d2", "other", "")].map(|(id, name, label)| {
        let mut object = DataObject { id: id.into(), ..DataObject::default() };
        object.spec.annotations = annotations(name, label);
        v1::DataEntry { object: Some((&object).into()), services: vec![] }
    });
    let volumes = [("data", "keep"), ("kept", "keep"), ("spare", "")].map(|(name, label)| {
        let mut volume = Volume { id: name.into(), ..Volume::default() };
        volume.spec.annotations = annotations(name, label);
        v1::VolumeEntry { volume: Some((&volume).into()), ..Default::default() }
    });
    let own = vec![v1::OwnVolume { name: "left".into(), ..Default::default() }];
    let image = |id: &str, tag: &str, hours_ago: u64, label: &str| v1::ImageInfo {
        id: id.into(),
        tags: Some(tag.to_owned()).filter(|tag| !tag.is_empty()).into_iter().collect(),
        created_at_ms: NOON - hours_ago * HOUR,
        labels: annotations("", label).labels.into_iter().collect(),
        ..Default::default()
    };
    let images =
        vec![image("i1", "r:5000/app:1", 48, "keep"), image("i2", "app:2", 2, ""), image("i3", "", 1, "")];
    let searched = [("nginx", 9, true), ("team/web", 1, false)].map(|(name, stars, official)| {
        v1::SearchedImage { name: name.into(), stars, official, ..Default::default() }
    });
    let pulled = v1::ContainerEvent {
        at_ms: NOON,
        action: "pull".into(),
        image_id: "image-id".into(),
        image_name: "busybox:1".into(),
        ..Default::default()
    };
    networks(cluster())
        .answer("Standalone/ListContainers", containers())
        .answer("Standalone/RemoveContainer", v1::RemoveContainerResponse::default())
        .answer("NodeApi/GetDiskUsage", v1::GetDiskUsageResponse::default())
        .answer("Control/ListData", v1::ListDataResponse { data: data.to_vec() })
        .answer("Control/ListVolumes", v1::ListVolumesResponse { volumes: volumes.to_vec() })
        .answer("Control/RemoveVolume", v1::RemoveVolumeResponse::default())
        .answer("NodeApi/ListOwnVolumes", v1::ListOwnVolumesResponse { volumes: own, ..Default::default() })
        .answer("NodeApi/RemoveOwnVolume", v1::RemoveOwnVolumeResponse::default())
        .answer("LocalNode/ListOwnImages", v1::ListOwnImagesResponse { images, ..Default::default() })
        .answer("NodeApi/PruneImages", v1::PruneImagesResponse::default())
        .answer("NodeApi/SearchImages", v1::SearchImagesResponse { images: searched.to_vec() })
        .stream("Control/Events", events())
        .stream("Standalone/WatchContainers", vec![pulled])
}

fn events() -> Vec<v1::EventsResponse> {
    let event = |kind: &str, action: &str, attributes: &[(&str, &str)]| {
        let attributes = attributes.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        let event = v1::ClusterEvent {
            at_ms: NOON,
            r#type: kind.into(),
            action: action.into(),
            id: format!("{kind}-id"),
            attributes,
            ..Default::default()
        };
        v1::EventsResponse { message: Some(v1::events_response::Message::Event(event)) }
    };
    vec![
        event("config", "create", &[("name", "key")]),
        event("secret", "update", &[("name", "key")]),
        event("network", "create", &[("name", "front"), ("keep", "1")]),
        event("node", "update", &[("name", "w1")]),
        event("service", "create", &[("name", "web")]),
        event("volume", "remove", &[("name", "data")]),
        event("task", "running", &[("name", "test"), ("image", "r:5000/app:1")]),
    ]
}

/// Returns the sorted names of the objects that a list or prune returns.
async fn left(call: &str, key: &str, value: &str) -> String {
    let world = World::new(things());
    let (method, path) = call.split_once(' ').unwrap();
    let mut filters = json!({});
    if !key.is_empty() {
        filters[key] = json!([value]);
    }
    if path == "volumes/prune" && key != "all" {
        // Otherwise only anonymous volumes would be removed.
        filters["all"] = json!(["1"]);
    }
    let filters = utf8_percent_encode(&filters.to_string(), NON_ALPHANUMERIC).to_string();
    let path = format!("/{path}?all=1&term=web&since=1&until=1800000000&filters={filters}");
    let reply = if method == "GET" { world.get(&path).await } else { world.post(&path, "").await };
    assert_eq!(reply.status, 200, "{call} {key}={value}: {}", reply.body);
    let mut all: Vec<String> = match call {
        "POST images/prune" | "POST build/prune" => {
            world.services.tried("PruneImages").map(pruned).into_iter().collect()
        }
        "GET events" => reply.body.lines().filter(|line| line.starts_with('{')).map(event_kind).collect(),
        _ => names(&reply.json()),
    };
    all.sort();
    all.join(" ")
}

/// Returns the name of an event's object. Events of a task appear as those of its container.
fn event_kind(line: &str) -> String {
    let event: Value = serde_json::from_str(line).unwrap();
    event["Actor"]["ID"].as_str().unwrap().trim_end_matches("-id").to_owned()
}

fn pruned(asked: v1::PruneImagesRequest) -> String {
    let until = if asked.until_ms == NOON - 24 * HOUR { "24h" } else { "" };
    let parts = [
        if asked.all { "all" } else { "" }.to_owned(),
        if asked.build_cache { "cache" } else { "" }.to_owned(),
        asked.labels.join(","),
        asked.without_labels.iter().map(|label| format!("!{label}")).collect(),
        until.to_owned(),
    ];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Returns the names of listed or removed objects.
fn names(answer: &Value) -> Vec<String> {
    let deleted = ["ContainersDeleted", "NetworksDeleted", "VolumesDeleted", "Volumes"];
    let inner = deleted.iter().find_map(|key| answer[*key].as_array());
    let all = inner.or_else(|| answer.as_array()).unwrap();
    let name = |one: &Value| {
        let places = [
            one,
            &one["Names"][0],
            &one["Name"],
            &one["name"],
            &one["Description"]["Hostname"],
            &one["Spec"]["Name"],
            &one["ID"],
        ];
        let name = places.into_iter().find_map(|place| place.as_str().filter(|name| !name.is_empty()));
        let name = name.or_else(|| {
            one["RepoTags"].as_array().map(|tags| tags.first().and_then(Value::as_str).unwrap_or("-"))
        });
        match name.unwrap().trim_start_matches('/') {
            id if id.len() == 64 => if id.starts_with('a') { "old" } else { "mid" }.to_owned(),
            name => name.to_owned(),
        }
    };
    all.iter().map(name).collect()
}

#[tokio::test]
async fn every_filter_has_an_effect() {
    for (call, keys) in swarm_gateway::FILTERS {
        let examples = EXAMPLES.iter().find(|(of, _)| of == call).map_or(&[][..], |(_, examples)| *examples);
        let known: Vec<&str> = examples.iter().map(|(key, ..)| *key).collect();
        assert_eq!(known, *keys, "{call}: an example of each filter, in their order");
        let whole = left(call, "", "").await;
        for (key, value, expected) in examples {
            let found = left(call, key, value).await;
            assert_eq!(found, *expected, "{call} {key}={value}");
            // Entries of the build cache have no labels, so none is kept because of one.
            let has_none = (*call, *key) == ("POST build/prune", "label!");
            assert!(has_none || found != whole, "{call} {key}={value} changes nothing");
        }
    }
}
