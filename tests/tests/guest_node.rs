//! Nodes on a machine like a current distribution: only control groups of version 2, and WireGuard in the
//! kernel (`cargo xtask test kernel`).

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};

use swarm_tests::hosts::{Hosts, TaskRow, until};

#[test]
fn nodes_of_this_kernel_talk_and_heal() {
    let mut hosts = Hosts::patient(1, 1);
    hosts.expect_log(&["4790/udp is not responding"]);
    assert_eq!(hosts.ok("m1", "info --format {{.CgroupVersion}}").trim(), "2");
    hosts.ok("m1", "network create net");
    hosts.ok(
        "m1",
        "service create -d --name web --replicas 2 --limit-memory 64m --network net -p 8080:80 --stop-grace-period 200ms demo:1 \
         sh -c 'mkdir -p /w; hostname > /w/who; exec httpd -f -p 80 -h /w'",
    );
    let tasks = hosts.until_running("m1", "web", 2);
    assert_ne!(tasks[0].node, tasks[1].node);
    for node in ["m1", "w1"] {
        let encryption =
            hosts.inspect("m1", &format!("node inspect {node}"))["Network"]["Encryption"].clone();
        assert_eq!(encryption, "kernel", "{node}");
    }
    all_answer(&hosts, &tasks);
    let group =
        std::fs::read_to_string(format!("/proc/{}/cgroup", hosts.pid_of("m1", &tasks[0].id))).unwrap();
    let limit = format!("/sys/fs/cgroup{}/memory.max", group.trim().strip_prefix("0::").unwrap());
    assert_eq!(std::fs::read_to_string(&limit).unwrap().trim(), "67108864", "{limit}");
    let pids = || tasks.iter().map(|task| hosts.pid_of("m1", &task.id)).collect::<Vec<_>>();
    let before = pids();
    for node in ["w1", "m1"] {
        hosts.cluster.kill_daemon(node).unwrap();
        hosts.cluster.start(node).unwrap();
        hosts.until_node("m1", node, "Status", "Ready");
    }
    assert_eq!(hosts.until_running("m1", "web", 2).len(), 2);
    assert_eq!(pids(), before, "containers outlive their daemon");
    all_answer(&hosts, &tasks);
    a_closed_tunnel_is_avoided(&hosts);
    all_answer(&hosts, &tasks);
    hosts.ok(
        "m1",
        "service create -d --name greedy --limit-memory 16m --restart-condition none demo:1 \
         dd if=/dev/zero of=/dev/null bs=64M count=1",
    );
    hosts.until_task("m1", "greedy", "Failed", "OOM");
    hosts.ok("m1", "service rm web greedy");
    hosts.until_no_containers();
    hosts.ok("m1", "network rm net");
    hosts.end();
}

/// Every task reaches every other over the network, and an external host reaches them through every node.
fn all_answer(h: &Hosts, tasks: &[TaskRow]) {
    for from in tasks {
        for to in tasks {
            let address = address_of(h, to);
            let page = || h.inside_task("m1", from).run(|| page(address));
            until(&format!("{} answers {}", to.node, from.node), || {
                page().is_some_and(|who| to.id.starts_with(&who))
            });
        }
    }
    for host in h.cluster.hosts().iter().filter(|host| host.name != "client") {
        let to = SocketAddr::new(host.address.to_string().parse().unwrap(), 8080);
        let mut seen = std::collections::BTreeSet::new();
        until(&format!("{} leads to both", host.name), || {
            seen.extend(h.inside("client").run(|| page(to)));
            seen.len() == 2
        });
    }
}

fn a_closed_tunnel_is_avoided(h: &Hosts) {
    let rule = |verb: &str| {
        let result = h.sh("w1", &format!("/bin/ip rule {verb} ipproto 17 dport 4790 blackhole"));
        assert_eq!(result.code, 0, "{result}");
    };
    rule("add");
    let entry = h.cluster.hosts().iter().find(|host| host.name == "m1").unwrap().address;
    let pages = (0..20).map(|_| h.inside("client").run(|| page((entry, 8080).into())).expect("an answer"));
    assert_eq!(pages.collect::<std::collections::BTreeSet<_>>().len(), 1, "only the task on m1 is reachable");
    rule("del");
}

fn address_of(h: &Hosts, task: &TaskRow) -> SocketAddr {
    let inspected = h.inspect("m1", &format!("task inspect {}", task.id));
    let on = inspected["NetworksAttachments"].as_array().unwrap().iter();
    let net =
        on.clone().find(|on| on["Network"]["Spec"]["Name"] == "net").unwrap_or_else(|| panic!("{inspected}"));
    let address = net["Addresses"][0].as_str().unwrap().split('/').next().unwrap();
    SocketAddr::new(address.parse::<IpAddr>().unwrap(), 80)
}

fn page(from: SocketAddr) -> Option<String> {
    let mut stream = TcpStream::connect_timeout(&from, std::time::Duration::from_secs(12)).ok()?;
    stream.write_all(b"GET /who HTTP/1.0\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    Some(text.split_once("\r\n\r\n")?.1.trim().to_owned())
}
