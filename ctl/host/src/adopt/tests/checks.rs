//! What both directions check before they stop anything.

use serde_json::{Value, json};
use swarm_gateway_model::summary::{ContainerSummary, MountPoint};
use swarm_types::domain::Domain;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::service::Service;

use super::super::firewall::{Change, Effect};
use super::super::old::Stage;
use super::super::plan::back::{self, MissingImages};
use super::{Case, SHOP};

const RULE: &str = "rule 2 of chain DOCKER-USER of table ip filter";

impl Case {
    /// Gives `shop_web` a port in the mesh.
    fn with_mesh_port() -> Case {
        let mut case = Case::new();
        let port =
            json!({ "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8081, "PublishMode": "ingress" });
        case.service("shop_web")["Spec"]["EndpointSpec"] = json!({ "Mode": "vip", "Ports": [port] });
        case
    }

    fn add_rule(&mut self, host: &str, effect: Effect) {
        let service = self.service("shop_web")["ID"].as_str().unwrap().to_owned();
        let port = Port { target: 80, published: 8081, ..Port::default() };
        let change = Change { service, port, host: host.into(), effect, is_ipv6: false, rule: RULE.into() };
        self.facts.firewalls.changes.push(change);
    }

    /// Adds a service to this cluster.
    fn add_service(&mut self, name: &str) -> &mut Service {
        let mut service = Service::default();
        service.spec.annotations.name = name.into();
        self.facts.cluster.services.push(service);
        self.facts.cluster.services.last_mut().unwrap()
    }

    fn move_shop(&mut self) {
        self.stop(&SHOP, Stage::Stopped);
        self.deploy(&SHOP);
    }

    fn way_back(&self, missing: &MissingImages) -> String {
        back::problems(&self.swarm(), &self.facts, &SHOP.map(String::from), missing).join("\n")
    }
}

fn bind(path: &str, is_read_only: bool) -> Value {
    json!([{ "Type": "bind", "Source": path, "Target": "/mounted", "ReadOnly": is_read_only }])
}

#[test]
fn a_port_that_opens_needs_consent_and_one_that_closes_is_named() {
    let mut case = Case::with_mesh_port();
    case.add_rule("w1", Effect::Closes);
    case.add_rule("m1", Effect::Closes);
    assert_eq!(
        case.accepts(&SHOP),
        format!("port 8081/tcp of service shop_web closes on m1, w1 for the clients that {RULE} drops")
    );
    case.add_rule("w2", Effect::Opens);
    let opens = format!("port 8081/tcp of service shop_web opens on w2: {RULE} no longer closes it");
    case.refuses(&SHOP, &opens);
    case.choices.allows_open_ports = true;
    assert!(case.accepts(&SHOP).contains(&opens));
}

#[test]
fn a_closed_port_needs_its_rule_on_nodes_outside_of_the_swarm() {
    let mut case = Case::with_mesh_port();
    case.facts.failures.insert("new".into(), "no Docker".into());
    case.accepts(&SHOP);
    case.add_rule("m1", Effect::IsClosed);
    case.refuses(&SHOP, &format!("may open on new, where no rule was found like {RULE} on m1"));
    case.add_rule("new", Effect::IsClosed);
    case.accepts(&SHOP);
}

#[test]
fn a_firewall_that_was_not_checked_needs_consent() {
    let mut case = Case::new();
    case.facts.firewalls.failures.insert("w1".into(), "no response".into());
    case.refuses(&SHOP, "ports may open on w1, whose firewall cannot be checked: no response");
    case.accepts(&["metrics"]);
}

#[test]
fn a_port_of_this_cluster_is_refused_in_both_directions() {
    let port = Port { target: 1, published: 8081, ..Port::default() };
    let mut case = Case::with_mesh_port();
    case.add_service("other").endpoint.ports.push(port);
    case.refuses(&SHOP, "port 8081/tcp of service shop_web is in use by service other");
    case.move_shop();
    assert_eq!(
        case.way_back(&MissingImages::new()),
        "service shop_web needs port 8081/tcp, which this cluster publishes for other"
    );
    let mut case = Case::new();
    case.move_shop();
    case.add_service("other").spec.endpoint.ports.push(Port {
        published: 8080,
        mode: PublishMode::Host,
        ..port
    });
    assert!(case.way_back(&MissingImages::new()).starts_with("service front_proxy needs port 8080/tcp"));
}

#[test]
fn a_gpu_that_no_node_declares_is_refused() {
    let mut case = Case::new();
    let gpu = json!({ "DiscreteResourceSpec": { "Kind": "gpu", "Value": 1 } });
    case.service("shop_db")["Spec"]["TaskTemplate"]["Resources"] =
        json!({ "Reservations": { "GenericResources": [gpu] } });
    case.refuses(&SHOP, "runs on w1, whose node in this cluster has too few resources of the kind gpu");
    case.facts.nodes.iter_mut().for_each(|node| node.description.generic = [("gpu".into(), 1)].into());
    case.accepts(&SHOP);
}

#[test]
fn a_default_log_driver_is_named_until_the_cluster_has_one() {
    let mut case = Case::new();
    let is_named = |case: &Case| case.accepts(&SHOP).contains("Docker on w1 sends logs with gelf by default");
    case.host("w1").docker.info.logging_driver = "json-file".into();
    assert!(!case.accepts(&SHOP).contains("sends logs"));
    case.host("w1").docker.info.logging_driver = "gelf".into();
    assert!(is_named(&case));
    case.facts.settings.log_driver = Some(Default::default());
    assert!(!is_named(&case));
}

#[test]
fn remapped_users_cannot_write_to_their_bind_mounts() {
    let mut case = Case::new();
    case.host("w2").docker.info.security_options.push("name=userns".into());
    case.container("metrics")["Mounts"] = bind("/srv/uploads", true);
    case.accepts(&["metrics"]);
    case.container("metrics")["Mounts"] = bind("/srv/uploads", false);
    case.refuses(&["metrics"], "service metrics writes to /srv/uploads on w2, where Docker remaps user IDs");
}

#[test]
fn the_space_is_that_of_the_allocated_blocks_and_the_images() {
    let mut case = Case::new();
    let host = case.host("w1");
    host.free_bytes = 500_000_000;
    host.allocated.insert(host.docker.volume("shop_data").unwrap().mountpoint.clone(), 1_000_000);
    host.docker.images.iter_mut().for_each(|image| image.size = 1_000_000);
    case.accepts(&SHOP);
    case.host("w1").docker.images.iter_mut().for_each(|image| image.size = 400_000_000);
    case.refuses(&SHOP, "w1 has 500MB of free disk space");
    let host = case.host("w1");
    host.images = host.docker.images.iter().map(|image| image.id.clone()).collect();
    case.accepts(&SHOP);
}

#[test]
fn an_anonymous_volume_of_unknown_size_may_have_data() {
    let mut case = Case::new();
    case.container("shop_db")["Mounts"] = json!([]);
    case.host("w1").docker.volumes.iter_mut().for_each(|volume| volume.usage_data = None);
    case.refuses(&SHOP, "service shop_db has data in an anonymous volume");
}

#[test]
fn whatever_goes_on_reading_the_files_of_docker_is_named() {
    for path in ["/srv/w2/data/containers", "/run/containerd/containerd.sock", "/var/run"] {
        let mut case = Case::new();
        case.container("metrics")["Mounts"] = bind(path, true);
        assert!(
            case.accepts(&["metrics"])
                .contains(&format!("service metrics continues to use {path}, where Docker"))
        );
    }
    for (source, is_named) in
        [("/srv/w1/data/volumes/shop_data/_data", true), ("/srv/w1/data/volumes", true), ("/", false)]
    {
        let mut case = Case::new();
        let mounts = vec![MountPoint { source: source.into(), ..MountPoint::default() }];
        case.host("w1").docker.containers.push(ContainerSummary {
            names: vec!["/backup".into()],
            mounts,
            ..ContainerSummary::default()
        });
        let note = "on w1, container backup continues to read Docker's copy of volume shop_data";
        assert_eq!(case.accepts(&SHOP).contains(note), is_named, "{source}");
    }
}

#[test]
fn the_way_back_needs_the_images_volumes_and_nodes_of_docker() {
    let mut case = Case::new();
    case.move_shop();
    assert_eq!(case.way_back(&MissingImages::new()), "");
    let pruned = [("postgres:adopt".to_owned(), [case.id("w1")].into())].into();
    assert!(
        case.way_back(&pruned)
            .starts_with("service shop_db cannot start: Docker on w1 neither has nor can pull its image")
    );

    let volumes = std::mem::take(&mut case.host("w1").docker.volumes);
    assert!(case.way_back(&MissingImages::new()).contains("Docker on w1 no longer has volume shop_data"));
    case.host("w1").docker.volumes = volumes;

    let id = case.id("w1");
    case.list("nodes").iter_mut().find(|node| node["ID"] == id).unwrap()["Status"]["State"] = "down".into();
    let problems = case.way_back(&MissingImages::new());
    assert!(problems.contains("service shop_db cannot start: Docker reports w1 as down"), "{problems}");
    assert!(!problems.contains("shop_web"), "it has no data, and starts elsewhere: {problems}");
}

#[test]
fn a_proxy_does_not_go_back_while_sites_stay() {
    let mut case = Case::new();
    case.service("front_proxy")["Spec"]["EndpointSpec"]["Ports"][0]["PublishedPort"] = 80.into();
    case.move_shop();
    case.add_service("worker");
    assert_eq!(case.way_back(&MissingImages::new()), "");
    case.add_service("blog").spec.domains.push(Domain::default());
    case.add_service("wiki")
        .spec
        .annotations
        .labels
        .insert("traefik.http.routers.wiki.rule".into(), String::new());
    assert!(case.way_back(&MissingImages::new()).contains("would take to serve the domains of blog, wiki:"));
}
