//! Tests the endpoints and networks of services, tasks and nodes, in JSON and in summaries.

use std::net::IpAddr;

use expect_test::expect;
use serde_json::json;
use swarm_gateway_model::endpoint::connected;
use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::network::Subnet;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::network::{Attachment, AttachmentSpec, Network};
use swarm_types::service::Service;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::testing;
use swarm_types::text::port::publish;
use swarm_types::time::Timestamp;

use crate::output::{inspect, pretty};

fn network() -> Network {
    let mut network = Network { id: "net1".into(), ..Network::default() };
    network.spec.annotations.name = "front".into();
    let (net, gateway) = ("10.0.1.0/24".parse().unwrap(), IpAddr::from([10, 0, 1, 1]));
    network.subnets = vec![Subnet { net, gateway, range: net, reserved: Vec::new() }];
    network
}
fn web() -> Service {
    let attachment = AttachmentSpec { network: "net1".into(), ..AttachmentSpec::default() };
    let spec = testing::service("web").with(|spec, task| {
        task.networks = vec![attachment];
        task.container.network = ContainerNetwork::Bridge;
        spec.endpoint.ports = publish("10.0.0.9::80").unwrap();
    });
    let mut service = Service { id: "s1".into(), spec: spec.build(), ..Service::default() };
    service.endpoint.ports = publish("10.0.0.9:30000:80").unwrap();
    service.endpoint.vips.insert("net1".into(), vec![IpAddr::from([10, 0, 1, 2])]);
    service.endpoint.vips.insert("net2".into(), vec![IpAddr::from([10, 0, 2, 2])]);
    service
}

#[test]
fn services() {
    let object = inspect::service(&web(), &[network()]);
    let sheet = pretty::service(&web(), &[network()], Timestamp(0));
    let from = sheet.find("Networks:").unwrap();
    expect![[r#"
        {
            "Spec": {
                "Mode": "vip",
                "Ports": [
                    {
                        "Protocol": "tcp",
                        "TargetPort": 80,
                        "PublishMode": "ingress",
                        "HostIP": "10.0.0.9"
                    }
                ]
            },
            "Ports": [
                {
                    "Protocol": "tcp",
                    "TargetPort": 80,
                    "PublishedPort": 30000,
                    "PublishMode": "ingress",
                    "HostIP": "10.0.0.9"
                }
            ],
            "VirtualIPs": [
                {
                    "NetworkID": "net1",
                    "Addr": "10.0.1.2/24"
                },
                {
                    "NetworkID": "net2",
                    "Addr": "10.0.2.2"
                }
            ]
        }"#]]
    .assert_eq(&crate::output::json::pretty(&object["Endpoint"]));
    expect![[r#"
        Networks:               bridge front
        Endpoint Mode:          vip
         Virtual IP:            10.0.1.2 on front
         Virtual IP:            10.0.2.2 on net2
        Ports:
         PublishedPort =        30000
          Protocol =            tcp
          TargetPort =          80
          PublishMode =         ingress
          HostIP =              10.0.0.9
    "#]]
    .assert_eq(&sheet[from..]);
    assert_eq!(object["Spec"]["TaskTemplate"]["Networks"], json!([{"Target": "bridge"}, {"Target": "net1"}]));
}

#[test]
fn domains_with_options_and_without_hashes() {
    let mut service = web();
    let domains = ["a.example,compress,user=anna:$apr1$x$y", "b.example/api:81,strip-path", "c.example"];
    service.spec.domains = domains.map(|text| text.parse().unwrap()).to_vec();
    let sheet = pretty::service(&service, &[], Timestamp(0));
    assert!(
        sheet.ends_with(
            "Domains:\n https://a.example (compress,user=anna)\n \
         https://b.example/api -> port 81 (strip-path=/api)\n https://c.example\n"
        ),
        "{sheet}"
    );
}

#[test]
fn tasks() {
    let mut task = Task { id: "t1".into(), ..Task::default() };
    let addrs = vec![IpAddr::from([10, 0, 1, 3])];
    task.attachments = vec![Attachment { network: "net1".into(), addrs, aliases: vec!["db".into()] }];
    let ports = vec![Port { mode: PublishMode::Host, ..publish("8081:80").unwrap()[0] }];
    task.status.container = Some(swarm_types::task::ContainerStatus { ports, ..Default::default() });
    let object = inspect::task(&task, &[], &[network()]);
    expect![[r#"[{"Network":{"ID":"net1","Spec":{"Name":"front","Labels":{},"DriverConfiguration":{"Name":"overlay"},"Ingress":false}},"Addresses":["10.0.1.3/24"],"Aliases":["db"]}]"#]].assert_eq(&object["NetworksAttachments"].to_string());
    expect![[r#"{"Ports":[{"Protocol":"tcp","TargetPort":80,"PublishedPort":8081,"PublishMode":"host"}]}"#]]
        .assert_eq(&object["Status"]["PortStatus"].to_string());
}

#[test]
fn a_task_without_networks_has_loopback_only() {
    let mut task = TaskSpec::default();
    assert_eq!(connected(&task), "loopback only");
    task.gateway = true;
    assert_eq!(connected(&task), "ingress");
    task.container.network = ContainerNetwork::Bridge;
    assert_eq!(connected(&task), "bridge");
    task.networks = vec![AttachmentSpec::default()];
    assert_eq!(connected(&task), "1 network");
    task.networks.push(AttachmentSpec::default());
    assert_eq!(connected(&task), "2 networks");
    task.container.network = ContainerNetwork::Host;
    assert_eq!(connected(&task), "host");
}

#[test]
fn nodes() {
    let mut node = testing::node("m1");
    node.status.addr = "192.168.0.1".into();
    (node.index, node.entry) = (3, vec![IpAddr::from([10, 255, 0, 3])]);
    node.description.network.keys = vec!["a".into(), "b".into()];
    (node.description.network.encryption, node.description.network.tunnel_port) = ("user space".into(), 4790);
    let site = |kind, net: &str| SitePrefix { kind, net: net.parse().unwrap() };
    node.description.network.site =
        vec![site(SiteKind::Address, "192.168.0.1/24"), site(SiteKind::Resolver, "192.168.0.53/32")];
    let problem =
        v1::NetworkProblem { subject: "port 8080/tcp".into(), text: "held by nginx".into(), target: None };
    let object = inspect::node(&node, None, std::slice::from_ref(&problem));
    let sheet = pretty::node(&node, None, &[problem], Timestamp(0));
    let (from, to) = (sheet.find("Network:").unwrap(), sheet.find("Platform:").unwrap());
    expect![[r#"{"Index":3,"EntryAddrs":["10.255.0.3"],"DataPathAddr":"192.168.0.1","Encryption":"user space","TunnelKeys":2,"TunnelPort":4790,"Site":["address 192.168.0.1/24","resolver 192.168.0.53"],"Problems":[{"Subject":"port 8080/tcp","Text":"held by nginx"}]}"#]].assert_eq(&object["Network"].to_string());
    expect![[r#"
        Network:
         Index:                 3
         Data Path Address:     192.168.0.1
         Entry Address:         10.255.0.3
         Encryption:            user space
         Tunnel Keys:           2
         Problem:               port 8080/tcp: held by nginx
    "#]]
    .assert_eq(&sheet[from..to]);
    let mut plain = testing::node("m2");
    plain.description.network = swarm_types::node::NetworkDescription::default();
    let plain = inspect::node(&plain, None, &[]);
    assert_eq!(plain["Network"]["Encryption"], "none");
}
