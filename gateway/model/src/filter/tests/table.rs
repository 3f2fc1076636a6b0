//! Tests that each filter of each kind of object has an effect.

use std::sync::Arc;

use serde_json::json;
use swarm_proto::v1::{GetNetworkResponse, ImageInfo, PruneImagesRequest};
use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::data::DataObject;
use swarm_types::meta::Annotations;
use swarm_types::network::endpoint::Port;
use swarm_types::network::{Attachment, Network, NetworkDriver};
use swarm_types::node::{Node, Role};
use swarm_types::service::{Mode, Service};
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, STANDALONE, Task};
use swarm_types::time::Timestamp;

use super::{DAY_MS, NOW};
use crate::filter::container::{ContainerFilter, Images};
use crate::filter::image::ImageFilter;
use crate::filter::network::NetworkFilter;
use crate::filter::node::NodeFilter;
use crate::filter::prune::{PRUNE, PruneFilter};
use crate::filter::service::ServiceFilter;
use crate::filter::task::TaskFilter;
use crate::filter::volume::{VolumeFilter, VolumePrune};
use crate::filter::{Filters, container, data, image, network, node, service, task, volume};
use crate::request::Refused;
use crate::standalone::Standalone;
use crate::task_container::TaskContainer;

/// A filter and a value that only the first of two objects matches.
type Example = (&'static str, &'static str);
/// Returns whether each of two objects matches the filters.
type Fits = fn(Filters) -> [bool; 2];

/// The filters of each kind of object, with an example of each filter.
const TABLE: &[(&str, &[&str], &[Example], Fits)] = &[
    (
        "containers",
        container::LIST,
        &[
            ("ancestor", "i1i1"),
            ("before", "new"),
            ("exited", "3"),
            ("expose", "9000"),
            ("health", "unhealthy"),
            ("id", "c1"),
            ("is-task", "true"),
            ("label", "com.docker.swarm.service.name=web"),
            ("name", "^web.1$"),
            ("network", "back"),
            ("node", "w1"),
            ("publish", "8000-8080"),
            ("service", "Web"),
            ("since", "older"),
            ("status", "Exited"),
            ("volume", "data"),
        ],
        containers,
    ),
    (
        "images",
        image::LIST,
        &[
            ("before", "other:2"),
            ("dangling", "false"),
            ("label", "keep"),
            ("label!", "drop"),
            ("reference", "r:5000/app"),
            ("since", "oldest:1"),
            ("until", "24h"),
        ],
        images,
    ),
    (
        "networks",
        network::LIST,
        &[
            ("dangling", "true"),
            ("driver", "overlay"),
            ("id", "net1"),
            ("label", "keep"),
            ("name", "fro"),
            ("scope", "swarm"),
            ("type", "custom"),
        ],
        networks,
    ),
    (
        "nodes",
        node::LIST,
        &[
            ("id", "n1"),
            ("label", "gpu"),
            ("membership", "accepted"),
            ("name", "w"),
            ("node.label", "zone=a"),
            ("role", "Manager"),
        ],
        nodes,
    ),
    (
        "services",
        service::LIST,
        &[("id", "s1"), ("label", "keep"), ("mode", "global-job"), ("name", "we"), ("runtime", "container")],
        services,
    ),
    (
        "tasks",
        task::LIST,
        &[
            ("_up-to-date", "1"),
            ("desired-state", "running"),
            ("id", "t1"),
            ("label", "keep"),
            ("name", "web.1"),
            ("node", "w1"),
            ("runtime", "container"),
            ("service", "s1"),
        ],
        tasks,
    ),
    (
        "secrets and configs",
        data::LIST,
        &[("id", "d1"), ("label", "keep"), ("name", "ke"), ("names", "key")],
        data,
    ),
    (
        "volumes",
        volume::LIST,
        &[("dangling", "true"), ("driver", "local"), ("label", "keep"), ("name", "dat"), ("node", "w1")],
        volumes,
    ),
    (
        "prunes of volumes",
        volume::PRUNE,
        &[("all", "1"), ("label", "keep"), ("label!", "drop")],
        prunes_of_volumes,
    ),
    ("prunes", PRUNE, &[("label", "keep"), ("label!", "drop"), ("until", "24h")], prunes),
];

/// Filters whose value is the same for all objects of swarmd, with a value that no object matches.
const UNIFORM: &[Example] = &[("driver", "nfs"), ("membership", "pending"), ("runtime", "plugin")];

#[test]
fn every_filter_selects() {
    for (kind, known, examples, fits) in TABLE {
        let keys: Vec<&str> = examples.iter().map(|(key, _)| *key).collect();
        assert_eq!(keys, *known, "{kind}: an example of each filter, in their order");
        for (key, value) in *examples {
            let given = |value: &str| Filters::from_flags(&[format!("{key}={value}")], known).unwrap();
            match (fits(given(value)), UNIFORM.iter().find(|(uniform, _)| uniform == key)) {
                ([true, true], Some((_, other))) => {
                    assert_eq!(fits(given(other)), [false, false], "{kind}: {key}={other}");
                }
                (found, _) => assert_eq!(found, [true, false], "{kind}: {key}={value}"),
            }
        }
    }
}

fn annotations(name: &str, label: &str) -> Annotations {
    let (key, value) = label.split_once('=').unwrap_or((label, ""));
    let labels = [(key.to_owned(), value.to_owned())].into_iter().filter(|(key, _)| !key.is_empty());
    Annotations { name: name.into(), labels: labels.collect() }
}

fn task(id: &str, service: &str, label: &str) -> Task {
    let mut task = Task { id: id.into(), slot: 1, ..Task::default() };
    task.service_annotations = Arc::new(annotations(service, label));
    task
}

/// A task's container that has ended, and a standalone one that runs. Two more containers are older and newer.
fn containers(filters: Filters) -> [bool; 2] {
    let (mut ended, mut running) = (task("t1", "web", ""), task("t2", "tool", ""));
    (ended.service, ended.node, running.service) = ("s1".into(), "n1".into(), STANDALONE.into());
    ended.attachments.push(Attachment { network: "net1".into(), ..Attachment::default() });
    let spec = Arc::make_mut(&mut ended.spec);
    spec.container.image = "app:1".into();
    let kind = MountKind::Volume(VolumeMount::default());
    spec.container.mounts.push(Mount { kind, source: "data".into(), target: "/d".into(), read_only: false });
    let health = HealthStatus { state: HealthState::Unhealthy, ..HealthStatus::default() };
    let status = ContainerStatus {
        exit_code: 3,
        health: Some(health),
        ports: vec![Port { target: 80, published: 8080, ..Port::default() }],
        ..ContainerStatus::default()
    };
    let mut network = Network { id: "net1".into(), ..Network::default() };
    network.spec.annotations.name = "back".into();
    let mut node = Node { id: "n1".into(), ..Node::default() };
    node.description.hostname = "w1".into();
    let standalone = Standalone {
        state: "running",
        restart: "no",
        max_restarts: 0,
        restarts: 0,
        auto_remove: false,
        started: NOW,
        finished: NOW,
        settings: json!({}),
        links: Vec::new(),
    };
    let of_task = TaskContainer {
        task: &ended,
        container: &status,
        node: Some(&node),
        service: None,
        networks: &[network],
        standalone: None,
    };
    let own_status = ContainerStatus::default();
    let own = TaskContainer {
        task: &running,
        container: &own_status,
        standalone: Some(&standalone),
        node: None,
        ..of_task
    };
    let listed = [
        container::Listed { container: of_task, id: "c1", name: "web.1", state: "exited" },
        container::Listed { container: own, id: "c2", name: "tool", state: "running" },
    ];
    // The list has `new` before these containers, and `older` after the first one. The second one is the oldest.
    let place = |name: &str| match name {
        "new" => Ok(0),
        "older" => Ok(2),
        other => Err(Refused::Missing(other.into())),
    };
    let known =
        vec![ImageInfo { id: "sha256:i1i1".into(), tags: vec!["app:1".into()], ..ImageInfo::default() }];
    let images = Images { known, exposed: [("app:1".to_owned(), vec!["9000/tcp".to_owned()])].into() };
    let is_before = filters.has("before");
    let filter = ContainerFilter::new(filters, images, place).unwrap();
    [filter.fits(1, &listed[0]), filter.fits(if is_before { 0 } else { 3 }, &listed[1])]
}

fn images(filters: Filters) -> [bool; 2] {
    let image = |id: &str, tag: &str, days_ago: u64, label: &str| ImageInfo {
        id: id.into(),
        tags: Some(tag.to_owned()).filter(|tag| !tag.is_empty()).into_iter().collect(),
        created_at_ms: NOW.0 - days_ago * DAY_MS,
        labels: annotations("", label).labels,
        ..ImageInfo::default()
    };
    let mut all = [
        image("i1", "r:5000/app:1", 2, "keep"),
        image("i2", "", 0, "drop"),
        image("i3", "other:2", 1, ""),
        image("i4", "oldest:1", 3, ""),
    ];
    if filters.has("since") {
        all[1].created_at_ms = NOW.0 - 4 * DAY_MS;
    }
    let filter = ImageFilter::new(filters, all.iter(), NOW).unwrap();
    let is_shown = |image: &ImageInfo| {
        filter.fits(image) && (!filter.is_by_name() || image.tags.iter().any(|tag| filter.has_name(tag)))
    };
    [is_shown(&all[0]), is_shown(&all[1])]
}

fn networks(filters: Filters) -> [bool; 2] {
    let mut front = Network { id: "net1".into(), ..Network::default() };
    (front.spec.annotations, front.spec.driver) = (annotations("front", "keep"), NetworkDriver::Overlay);
    let mut listed = [network::Listed::new(&front, "swarm"), network::Listed::predefined("host")];
    listed[0].is_used = Some(network::is_used(&front, GetNetworkResponse::default()).unwrap());
    let filter = NetworkFilter::new(filters).unwrap();
    listed.map(|network| filter.fits(&network))
}

fn nodes(filters: Filters) -> [bool; 2] {
    let mut nodes = [("n1", "w1", "zone=a"), ("n2", "m1", "zone=b")].map(|(id, name, label)| {
        let mut node = Node { id: id.into(), ..Node::default() };
        (node.description.hostname, node.spec.annotations) = (name.into(), annotations("", label));
        node
    });
    nodes[0].role = Role::Manager;
    nodes[0].description.engine_labels = annotations("", "gpu").labels;
    let filter = NodeFilter::new(filters).unwrap();
    nodes.map(|node| filter.fits(&node))
}

fn services(filters: Filters) -> [bool; 2] {
    let mut services = [("s1", "web", "keep"), ("s2", "agent", "")].map(|(id, name, label)| {
        let mut service = Service { id: id.into(), ..Service::default() };
        service.spec.annotations = annotations(name, label);
        service
    });
    services[0].spec.mode = Mode::GlobalJob;
    let filter = ServiceFilter::new(filters).unwrap();
    services.map(|service| filter.fits(&service))
}

fn tasks(filters: Filters) -> [bool; 2] {
    let (mut web, mut agent) = (task("t1", "web", "keep"), task("t2", "agent", ""));
    (web.service, web.node, web.spec_version, web.desired_state) =
        ("s1".into(), "n1".into(), 1, TaskState::Ready);
    (agent.service, agent.node, agent.desired_state) = ("s2".into(), "n2".into(), TaskState::Shutdown);
    // A label of the container is none of the service.
    Arc::make_mut(&mut agent.spec).container.labels = annotations("", "keep").labels;
    let services = [Service { id: "s1".into(), spec_version: 1, ..Service::default() }];
    let filter = TaskFilter::new(filters).unwrap();
    [filter.fits(&web, Some("w1"), &services), filter.fits(&agent, Some("m1"), &services)]
}

fn data(filters: Filters) -> [bool; 2] {
    [("d1", "key", "keep"), ("d2", "other", "")].map(|(id, name, label)| {
        let mut object = DataObject { id: id.into(), ..DataObject::default() };
        object.spec.annotations = annotations(name, label);
        data::fits(&filters, &object)
    })
}

fn volumes(filters: Filters) -> [bool; 2] {
    let filter = VolumeFilter::new(filters).unwrap();
    [("data", "keep", "w1", false), ("old", "", "m1", true)].map(|(name, label, node, is_used)| {
        let labels = annotations("", label).labels;
        filter.fits(&volume::Listed { name, labels: &labels, is_used, nodes: vec![("n", node)] })
    })
}

/// The first volume has a name unless the filter `all` is not given, and the second one is only removed without filters.
fn prunes_of_volumes(filters: Filters) -> [bool; 2] {
    let (labels, others) = (annotations("", "keep").labels, annotations("", "drop").labels);
    let is_all = filters.has("all");
    let without = VolumePrune::new(Filters::default(), false).unwrap();
    let filter = VolumePrune::new(filters, false).unwrap();
    match is_all {
        true => [filter.fits(&labels, false), without.fits(&labels, false)],
        false => [filter.fits(&labels, true), filter.fits(&others, true)],
    }
}

fn prunes(filters: Filters) -> [bool; 2] {
    let filter = PruneFilter::new(filters, NOW).unwrap();
    [("keep", 2), ("drop", 0)].map(|(label, days_ago)| {
        let mut network = Network::default();
        network.spec.annotations = annotations("", label);
        network.meta.created_at = Timestamp(NOW.0 - days_ago * DAY_MS);
        network::may_prune(&filter, &network)
    })
}

#[test]
fn every_filter_of_an_image_prune_reaches_the_node() {
    let prune = |filter: &str| {
        let filters = Filters::from_flags(&[filter.to_owned()], image::PRUNE).unwrap();
        image::prune(&filters, NOW).unwrap()
    };
    let none = PruneImagesRequest::default;
    let labels = || vec!["a=b".to_owned()];
    for (filter, request) in [
        ("dangling=false", PruneImagesRequest { all: true, ..none() }),
        ("label=a=b", PruneImagesRequest { labels: labels(), ..none() }),
        ("label!=a=b", PruneImagesRequest { without_labels: labels(), ..none() }),
        ("until=24h", PruneImagesRequest { until_ms: NOW.0 - DAY_MS, ..none() }),
    ] {
        assert_eq!(prune(filter), request, "{filter}");
    }
    let cache = |filter: &str| {
        let filters = Filters::from_flags(&[filter.to_owned()], PRUNE).unwrap();
        image::prune_build_cache(&filters, NOW).unwrap().map(|request| request.until_ms)
    };
    assert_eq!(["label=a", "label!=a", "until=24h"].map(cache), [None, Some(0), Some(NOW.0 - DAY_MS)]);
}

#[test]
fn only_older_networks_are_pruned_and_never_ingress() {
    let filter = PruneFilter::default();
    let mut network = Network::default();
    assert!(network::may_prune(&filter, &network));
    network.meta.created_at = Timestamp(5000);
    for (until, goes) in [("4", false), ("5", false), ("6", true)] {
        let filters = Filters::from_flags(&[format!("until={until}")], PRUNE).unwrap();
        let filter = PruneFilter::new(filters, NOW).unwrap();
        assert_eq!(network::may_prune(&filter, &network), goes, "{until}");
    }
    network.spec.ingress = true;
    assert!(!network::may_prune(&filter, &network));
}
