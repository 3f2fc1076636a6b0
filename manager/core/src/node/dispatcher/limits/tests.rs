use std::iter::repeat_n;

use super::*;
use swarm_types::container::health::HealthStatus;
use swarm_types::network::endpoint::{Listener, Port, Protocol};
use swarm_types::network::set::NetworkProblem;
use swarm_types::network::site::{SiteKind, SitePrefix};
use swarm_types::testing;

const MEGABYTES: usize = 7 << 20;

fn large() -> String {
    "x".repeat(MEGABYTES)
}

fn address(n: u32) -> IpAddr {
    std::net::Ipv4Addr::from(0x0a00_0000 + n).into()
}

fn prefix(n: u32) -> SitePrefix {
    SitePrefix { kind: SiteKind::Address, net: address(n).into() }
}

fn listener(n: u32) -> Listener {
    Listener { protocol: Protocol::Tcp, port: 80, addr: address(n) }
}

/// Includes every field with which a node could increase its description without limit.
#[test]
fn each_field_of_a_description_has_a_limit() {
    type Change = fn(&mut NodeDescription);
    let changes: [(&str, Change); 16] = [
        ("hostname", |d| d.hostname = large()),
        ("platform.os", |d| d.platform.os = large()),
        ("platform.architecture", |d| d.platform.architecture = large()),
        ("engine_version", |d| d.engine_version = large()),
        ("engine_labels", |d| drop(d.engine_labels.insert("disk".into(), large()))),
        ("engine_labels", |d| d.engine_labels = (0..9999).map(|n| (n.to_string(), String::new())).collect()),
        ("missing_controllers", |d| d.missing_controllers = repeat_n(String::new(), 9999).collect()),
        ("generic", |d| d.generic = [(large(), 1)].into()),
        ("named_resources", |d| {
            d.named_resources =
                [swarm_types::task::generic::NamedResource { kind: "gpu".into(), name: large() }].into();
        }),
        ("network.keys", |d| d.network.keys.push(large())),
        ("network.encryption", |d| d.network.encryption = large()),
        ("network.site", |d| d.network.site = (0..10_001).map(prefix).collect()),
        ("network.host_addrs", |d| d.network.host_addrs = (0..10_001).map(address).collect()),
        ("network.listeners", |d| d.network.listeners = (0..10_001).map(listener).collect()),
        ("network.standalone", |d| {
            let aliases = vec![large()];
            d.network.standalone.push(StandaloneRequest { aliases, ..StandaloneRequest::default() });
        }),
        ("network.configs", |d| {
            let options = [("parent".to_owned(), large())].into();
            d.network.configs.insert("lan".into(), NetworkConfig { options, ..NetworkConfig::default() });
        }),
    ];
    for (field, change) in changes {
        let mut sent = testing::node("w1").description;
        assert!(description(&sent).is_ok());
        change(&mut sent);
        let refused = description(&sent).unwrap_err();
        assert_eq!(refused.field, field);
        assert!(refused.found > refused.most, "{refused}");
    }
    let mut sent = testing::node("w1").description;
    sent.hostname = large();
    let refused = description(&sent).unwrap_err().to_string();
    assert_eq!(refused, "hostname has 7340032 bytes, and the limit is 255");
}

#[test]
fn a_large_machine_is_taken() {
    let mut sent = testing::node("w1").description;
    sent.engine_labels = (0..300).map(|n| (format!("com.example.label-{n}"), "x".repeat(80))).collect();
    sent.network.site = (0..5000).map(prefix).collect();
    sent.network.host_addrs = (0..5000).map(address).collect();
    sent.network.listeners = (0..1000).map(listener).collect();
    let request = |n: u32| StandaloneRequest {
        name: format!("container-{n}"),
        network: "backend".into(),
        addrs: vec![address(n)],
        aliases: vec!["db".into()],
        ..StandaloneRequest::default()
    };
    sent.network.standalone = (0..3000).map(request).collect();
    let bytes = description(&sent).unwrap();
    assert!((200_000..1 << 20).contains(&bytes), "{bytes}");
}

#[test]
fn texts_of_a_task_are_cut_and_the_rest_has_limits() {
    let sent = || {
        let health = HealthStatus { output: large(), ..HealthStatus::default() };
        let container = ContainerStatus { health: Some(health), ..ContainerStatus::default() };
        let err = format!("{}ä", "x".repeat(TEXT - 1));
        TaskStatus { message: large(), err, container: Some(container), ..TaskStatus::default() }
    };
    let taken = status(sent()).unwrap();
    assert!(size(&taken) < 4 * TEXT, "{}", size(&taken));
    assert!(taken.message.ends_with("x … (the first 4096 of 7340032 bytes)"));
    assert!(taken.err.ends_with("x … (the first 4095 of 4097 bytes)"), "never half a letter");
    type Change = fn(&mut ContainerStatus);
    let changes: [(&str, Change); 3] = [
        ("container_id", |c| c.container_id = large()),
        ("ports", |c| c.ports = repeat_n(Port::default(), PORTS + 1).collect()),
        ("attachments", |c| {
            c.attachments.push(Attachment { aliases: vec![large()], ..Attachment::default() });
        }),
    ];
    for (field, change) in changes {
        let mut sent = sent();
        change(sent.container.as_mut().unwrap());
        assert_eq!(status(sent).unwrap_err().field, field);
    }
}

#[test]
fn a_report_of_networks_is_cut_and_its_description_has_limits() {
    let target = || Some(swarm_types::network::set::ClosedTarget { task: large(), open_port: None });
    let problem = || NetworkProblem { subject: large(), text: large(), target: target() };
    let sent = NetworkReport { applied: 1, problems: vec![problem(), problem()], description: None };
    let taken = report(sent.clone()).unwrap();
    assert!(taken.problems.iter().all(|p| p.subject.len() + p.text.len() < 3 * TEXT));
    assert!(taken.problems.iter().all(|p| p.target_task().unwrap().len() < 2 * TEXT));
    let short = NetworkProblem { subject: "port".into(), text: String::new(), target: None };
    let many = NetworkReport { problems: repeat_n(short, 5000).collect(), ..sent.clone() };
    assert_eq!(report(many).unwrap().problems.len(), PROBLEMS);
    let keys = NetworkDescription { keys: vec![large()], ..NetworkDescription::default() };
    let refused = report(NetworkReport { description: Some(keys), ..sent }).unwrap_err();
    assert_eq!(refused.field, "network.keys");
}
