//! Tests the conversion of requests from Docker's clients to specs.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use swarm_types::container::{ContainerNetwork, MountKind};
use swarm_types::network::Network;
use swarm_types::network::endpoint::Balance;
use swarm_types::service::{Mode, ServiceSpec};

use super::*;

fn front() -> Network {
    let mut network = Network { id: "net1".into(), ..Network::default() };
    network.spec.annotations.name = "front".into();
    network
}

/// Request of Docker 28.2 for `docker service create`.
fn sent() -> Value {
    json!({
        "Name": "web", "Labels": {"team": "a"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "busybox:1", "Args": ["sleep", "1d"], "Env": ["A=1"], "Init": false,
                "Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}],
                "DNSConfig": {}, "Healthcheck": null,
                "Secrets": [{
                    "File": {"Name": "db", "UID": "0", "GID": "0", "Mode": 292},
                    "SecretID": "s1", "SecretName": "db",
                }],
            },
            "Resources": {"Limits": {"MemoryBytes": 67_108_864}, "Reservations": {}},
            "Networks": [{"Target": "front"}], "ForceUpdate": 0,
        },
        "Mode": {"Replicated": {"Replicas": 2}},
        "EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080}]},
        "SomethingNew": {"x": 1},
    })
}

#[test]
fn a_service_is_read() {
    let spec = service::read(sent(), &[front()]).unwrap();
    assert_eq!(spec.mode, Mode::Replicated { replicas: 2 });
    assert_eq!(spec.task.networks[0].network.as_str(), "net1");
    assert_eq!(spec.task.container.network, ContainerNetwork::Loopback);
    assert_eq!(spec.task.resources.limits.memory_bytes, 64 << 20);
    assert!(matches!(&spec.task.container.mounts[0].kind, MountKind::Volume(_)));
    assert_eq!(spec.task.container.data[0].path(), "/run/secrets/db");
    assert_eq!(spec.endpoint.ports[0].published, 8080);
    assert_eq!(service::read(sent(), &[]), Err(Refused::Missing("network front not found".into())));
}

#[test]
fn capabilities_are_read_in_any_case() {
    let mut sent = sent();
    sent["TaskTemplate"]["ContainerSpec"]["CapabilityAdd"] = json!(["net_admin", "cap_chown", "CAP_KILL"]);
    sent["TaskTemplate"]["ContainerSpec"]["CapabilityDrop"] = json!(["all"]);
    let spec = service::read(sent, &[front()]).unwrap();
    assert_eq!(spec.task.container.privileges.cap_add, ["CAP_NET_ADMIN", "CAP_CHOWN", "CAP_KILL"]);
    assert_eq!(spec.task.container.privileges.cap_drop, ["ALL"]);
}

/// Returns the specification after a client has sent it back once, with the fields that it had omitted at first.
fn sent_back(body: Value) -> ServiceSpec {
    let first = service::read(body, &[front()]).unwrap();
    service::read(crate::inspect::spec(&first), &[front()]).unwrap()
}

#[test]
fn what_a_client_did_not_change_stays() {
    let mut stored = sent_back(sent());
    stored.endpoint.balance = Balance::Sticky;
    let task = Arc::make_mut(&mut stored.task);
    task.container.shm_bytes = 1 << 20;
    task.container.privileges.host_pid = true;
    task.container.data[0].is_pinned = true;
    let mut shown = crate::inspect::spec(&stored);
    assert_eq!(service::read_change(shown.clone(), &stored, &[front()]).unwrap(), stored);

    shown["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["B=2"]);
    let changed = service::read_change(shown, &stored, &[front()]).unwrap();
    let mut expected = stored.clone();
    Arc::make_mut(&mut expected.task).container.env = vec!["B=2".into()];
    assert_eq!(changed, expected);
}

#[test]
fn only_the_label_changes_the_user_namespace() {
    use swarm_types::container::user_namespace::{USERNS_LABEL, Userns};
    let mut stored = service::read(sent(), &[front()]).unwrap();
    let changed = |stored: &ServiceSpec, body| {
        service::read_change(body, stored, &[front()]).unwrap().task.container.privileges.userns
    };
    for userns in [Userns::Unset, Userns::Private, Userns::Host] {
        Arc::make_mut(&mut stored.task).container.privileges.userns = userns;
        assert_eq!(changed(&stored, sent()), userns);
        assert_eq!(changed(&stored, crate::inspect::spec(&stored)), userns);
    }
    stored.annotations.labels.insert(USERNS_LABEL.into(), "host".into());
    assert_eq!(changed(&stored, crate::inspect::spec(&stored)), Userns::Host);
    assert_eq!(changed(&stored, sent()), Userns::Private);
}

#[test]
fn sources_of_a_port_survive_an_update_of_the_image() {
    let mut body = sent();
    body["Labels"]["swarm.from.8080:80"] = json!("10.0.0.0/8");
    let stored = service::read(body, &[front()]).unwrap();
    let mut shown = crate::inspect::spec(&stored);
    shown["TaskTemplate"]["ContainerSpec"]["Image"] = json!("busybox:2");
    let changed = service::read_change(shown, &stored, &[front()]).unwrap();
    assert_eq!(changed.annotations.labels["swarm.from.8080:80"], "10.0.0.0/8");
    assert!(changed.endpoint.ports[0].is_restricted);
}

#[test]
fn a_service_without_networks_has_a_way_out() {
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "x"}}});
    assert_eq!(service::read(spec.clone(), &[]).unwrap().task.container.network, ContainerNetwork::Bridge);
    // An existing service without access to external networks stays without it.
    let mut quiet = sent_back(spec);
    Arc::make_mut(&mut quiet.task).container.network = ContainerNetwork::Loopback;
    let shown = crate::inspect::spec(&quiet);
    assert_eq!(service::read_change(shown, &quiet, &[]).unwrap(), quiet);
}

#[test]
fn tasks_are_spread_over_labels_and_over_nodes_in_any_case() {
    let mut body = sent();
    let over = |text: &str| json!({"Spread": {"SpreadDescriptor": text}});
    body["TaskTemplate"]["Placement"] =
        json!({"Preferences": [over("node.hostname"), over("node.id"), over("node.labels.zone")]});
    let spec = service::read(body.clone(), &[front()]).unwrap();
    let spread: Vec<String> = spec.task.placement.spread.iter().map(ToString::to_string).collect();
    assert_eq!(spread, ["node.labels.zone"]);
    assert!(service::warnings(&body).is_empty());
    body["TaskTemplate"]["Placement"] = json!({"Preferences": [over("zone")]});
    assert!(service::warnings(&body)[0].contains("`zone` has no effect"));
    let spec = service::read(body.clone(), &[front()]).unwrap();
    assert!(spec.task.placement.spread.is_empty());
    let shown = crate::inspect::spec(&spec);
    assert_eq!(shown["TaskTemplate"]["Placement"]["Preferences"], json!([over("zone")]));
}

#[test]
fn values_below_a_millisecond_and_single_devices_come_back() {
    let mut body = sent();
    body["UpdateConfig"] = json!({"Delay": 5, "Parallelism": 1});
    let single = json!([{"NamedResourceSpec": {"Kind": "gpu", "Value": "UUID1"}}]);
    body["TaskTemplate"]["Resources"]["Reservations"] = json!({"GenericResources": single});
    let spec = service::read(body, &[front()]).unwrap();
    assert_eq!(spec.task.generic, [("gpu=UUID1".to_owned(), 1)].into());
    let shown = crate::inspect::spec(&spec);
    assert_eq!(shown["TaskTemplate"]["Resources"]["Reservations"]["GenericResources"], single);
    assert_eq!(shown["UpdateConfig"]["Delay"], 5);
    // An update that sends the same spec differs from it only by its number.
    let mut again = service::read_change(shown, &spec, &[front()]).unwrap();
    assert_eq!(again.task, spec.task);
    service::number(&mut again, 7);
    assert_ne!(again, spec);
    assert_eq!(crate::inspect::spec(&again)["UpdateConfig"]["Delay"], 5);
}

#[test]
fn wrong_fields_are_named() {
    let mut body = sent();
    body["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "sometimes"});
    let text = service::read(body, &[front()]).unwrap_err().to_string();
    assert_eq!(
        text,
        "RestartPolicy.Condition: invalid value `sometimes`: expected one of none, on-failure, any"
    );
    let text = service::read(json!({"Name": 5}), &[]).unwrap_err().to_string();
    assert!(text.starts_with("read the request's JSON: invalid type"), "{text}");
}

#[test]
fn the_clusters_settings_change_where_they_are_named() {
    let stored = swarm_types::cluster::ClusterSpec::default();
    let body =
        json!({"Name": "default", "Dispatcher": {"HeartbeatPeriod": 5_000_000_000_u64}, "CAConfig": {}});
    let spec = cluster::read_change(body, &stored).unwrap();
    assert_eq!(spec.heartbeat_period, Duration::from_secs(5));
    assert_eq!(spec.cert_expiry, stored.cert_expiry);
    let locked =
        cluster::read_change(json!({"EncryptionConfig": {"AutoLockManagers": true}}), &stored).unwrap();
    assert!(locked.autolock && cluster::read_change(json!({"Name": "default"}), &locked).unwrap().autolock);
    let off = json!({"EncryptionConfig": {"AutoLockManagers": false}});
    assert_eq!(cluster::read_change(off, &locked).unwrap(), stored);
    let published_ports = swarm_types::network::published_ports::PublishedPorts::Strict;
    let strict = swarm_types::cluster::ClusterSpec { published_ports, ..stored.clone() };
    assert_eq!(cluster::read_change(json!({"Name": "default"}), &strict).unwrap(), strict);
    // A client that sends its settings again requests the authority only once.
    let rotated = cluster::read_change(json!({"CAConfig": {"ForceRotate": 7}}), &stored).unwrap();
    assert_eq!((stored.force_rotate, rotated.force_rotate), (0, 7));
    assert_eq!(cluster::read_change(json!({"Name": "default"}), &rotated).unwrap(), rotated);
}

#[test]
fn a_network_is_read() {
    let body = json!({
        "Name": "front", "Driver": "overlay", "Attachable": true, "Options": {"encrypted": "false"},
        "IPAM": {"Driver": "default", "Options": {}, "Config": [{"Subnet": "10.9.0.0/24", "Gateway": "10.9.0.1"}]},
    });
    let network::Wanted { spec, is_of_node, .. } = network::read(body).unwrap();
    assert!(spec.attachable && !spec.encrypted && !is_of_node);
    assert_eq!(spec.subnets[0].subnet.to_string(), "10.9.0.0/24");
    assert!(network::read(json!({"Name": "x", "Driver": "weave"})).is_err());
}

#[test]
fn a_bridge_network_is_the_nodes_unless_it_is_for_the_swarm() {
    // Request of Compose 2.40 for a project's default network.
    let body = json!({
        "Name": "shop_default", "Driver": "", "Scope": "", "Attachable": false, "IPAM": null, "Internal": false,
        "Options": null, "Labels": {"com.docker.compose.network": "default"},
    });
    assert!(network::read(body).unwrap().is_of_node);
    let is_of_node = |driver: &str, scope: &str| {
        network::read(json!({"Name": "n", "Driver": driver, "Scope": scope})).unwrap().is_of_node
    };
    assert!(is_of_node("bridge", "local") && !is_of_node("bridge", "swarm"));
    assert!(!is_of_node("overlay", "") && !is_of_node("macvlan", "local"));
    let options = json!({"com.docker.network.driver.mtu": "1400", "encrypted": "x", "foo": "bar"});
    let spec = network::read(json!({"Name": "n", "Options": options})).unwrap().spec;
    assert_eq!(
        (spec.mtu, spec.options["foo"].as_str(), spec.options["encrypted"].as_str()),
        (1400, "bar", "x")
    );
    for (key, value, why) in [
        ("Scope", json!("moon"), "use local or swarm"),
        ("Ingress", json!(true), "must be swarm-scoped"),
        ("ConfigFrom", json!({"Network": "rack"}), "not supported for bridge networks"),
    ] {
        let refused = network::read(json!({"Name": "n", key: value})).unwrap_err().to_string();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn a_secret_is_read() {
    let spec = data::read(json!({"Name": "db", "Data": "czNjcmV0", "Labels": null})).unwrap();
    assert_eq!(&*spec.content.0, b"s3cret");
    assert!(data::read(json!({"Name": "db", "Data": "%"})).is_err());
}

#[test]
fn a_service_that_loses_its_last_network_has_none() {
    let stored = service::read(sent(), &[front()]).unwrap();
    let mut body = crate::inspect::spec(&stored);
    body["TaskTemplate"]["Networks"] = json!([]);
    let changed = service::read_change(body, &stored, &[front()]).unwrap();
    assert!(changed.task.is_on_node_bridge());
    assert_eq!(crate::endpoint::networks(&changed.task), [Value::Null; 0]);
    let again = service::read_change(sent(), &changed, &[front()]).unwrap();
    assert_eq!(crate::endpoint::networks(&again.task), [json!({"Target": "net1"})]);
}

#[test]
fn the_bridge_beside_internal_networks_gets_a_warning() {
    let (mut body, mut network) = (sent(), front());
    body["TaskTemplate"]["Networks"] = json!([{"Target": "front"}, {"Target": "bridge"}]);
    let spec = service::read(body, &[front()]).unwrap();
    assert_eq!(service::bridge_warning(&spec, &[front()]), None);
    network.spec.internal = true;
    assert!(service::bridge_warning(&spec, &[network]).is_some());
}

#[test]
fn capabilities_and_health_checks_are_shown_as_sent() {
    let mut body = sent();
    body["TaskTemplate"]["ContainerSpec"]["CapabilityAdd"] = json!(["sys_time"]);
    body["TaskTemplate"]["ContainerSpec"]["Healthcheck"] =
        json!({"Test": ["CMD", "true"], "Interval": 2_003_004_000});
    let shown = crate::inspect::spec(&service::read(body.clone(), &[front()]).unwrap());
    for field in ["CapabilityAdd", "Healthcheck/Interval"] {
        let field = format!("/TaskTemplate/ContainerSpec/{field}");
        assert_eq!(shown.pointer(&field), body.pointer(&field));
    }
}

#[test]
fn a_recovered_cluster_gets_the_given_settings_and_keeps_the_others() {
    use swarm_types::cluster::ClusterSpec;
    let mut stored = ClusterSpec { task_history_limit: 9, ..ClusterSpec::default() };
    stored.annotations.labels.insert("team".into(), "a".into());
    let locked = ClusterSpec { autolock: true, ..stored.clone() };
    let recovered = |body, stored| read::<cluster::Init>(body).unwrap().recovered_spec(stored);
    assert_eq!(recovered(json!({"AutoLockManagers": true}), &stored).as_ref(), Ok(&locked));
    let defaults =
        json!({"SubnetSize": 24, "Spec": {"Labels": {}, "EncryptionConfig": {"AutoLockManagers": false}}});
    assert_eq!(recovered(defaults, &locked).as_ref(), Ok(&locked));
    assert!(recovered(json!({"DataPathPort": 7789}), &stored).is_err());
    let labels = |body| cluster::read_change(body, &stored).unwrap().annotations.labels.len();
    assert_eq!([labels(json!({})), labels(json!({"Labels": {}}))], [1, 0]);
}
