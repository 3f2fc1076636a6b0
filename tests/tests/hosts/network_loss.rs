//! A node becomes unreachable, and no manager takes its tasks out of service: the other nodes avoid it by themselves.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, poll, until, until_in};

use crate::network_update::SERVER;
use crate::probe::{Probe, addr, problems, up};

/// Enough requests that each of three tasks gets some.
const REQUESTS: usize = 45;

/// Returns a command that sends requests at the same time. Their limit is half of what the tunnel needs to give up a peer.
fn requests(url: &str) -> String {
    let flags = "-ksSf --no-progress-meter --noproxy '*' -m 14 --http1.1 --parallel --parallel-immediate";
    format!("curl {flags} {url}/?[1-{REQUESTS}] 2>&1")
}

/// Returns the number of tasks that have answered; none unless all requests were answered.
fn servers(output: &str) -> Option<usize> {
    let names: Vec<_> =
        output.lines().map(|line| Some(line.split_once(" sees ")?.0)).collect::<Option<_>>()?;
    (names.len() == REQUESTS).then(|| BTreeSet::from_iter(names).len())
}

/// Starts a server on each of the three nodes, and returns those on `nodes`.
fn start<const N: usize>(hosts: &Hosts, flags: &str, nodes: [&str; N]) -> [Probe; N] {
    let server = hosts.server(SERVER, "", 0);
    hosts.ok("m1", &format!("service create -d --name web --mode global {flags} {server}"));
    let tasks = Probe::all(hosts, "m1", "web", 3);
    nodes.map(|node| tasks.iter().find(|probe| probe.task.node == node).unwrap().clone())
}

#[test]
fn no_request_fails_when_the_only_manager_loses_power() {
    let mut hosts = up(1, 2);
    hosts.expect_log(&["is not responding"]);
    for network in ["secret", "--opt encrypted=false clear", "idle"] {
        hosts.ok("m1", &format!("network create {network}"));
    }
    hosts.ok("m1", "service create -d --name only --network idle --constraint node.role==manager demo:1");
    let flags = "-p 8080:80 --domain app.test --network secret --network clear --network idle";
    let [client, lost] = start(&hosts, flags, ["w1", "m1"]);
    let by_name =
        |name: &str| client.on_its_network(&requests(&client.names(name).first().unwrap().to_string())).out;
    let domain = format!("--resolve app.test:443:{} https://app.test", addr(&hosts, "w2"));
    let paths: [&(dyn Fn() -> String + Sync); 4] = [
        &|| hosts.sh("client", &requests(&format!("{}:8080", addr(&hosts, "w1")))).out,
        // The proxy keeps its connections to the lost task from the requests before.
        &|| hosts.sh("client", &requests(&domain)).out,
        &|| by_name("web.secret"),
        &|| by_name("web.clear"),
    ];
    until("all tasks answer on each path", || paths.iter().all(|path| servers(&path()) == Some(3)));
    until("the only task has its name", || client.names("tasks.only").len() == 1);

    hosts.cluster.kill("m1").unwrap();
    let results =
        std::thread::scope(|scope| paths.map(|path| scope.spawn(path)).map(|path| path.join().unwrap()));
    for (path, result) in results.iter().enumerate() {
        assert!(servers(result).is_some(), "path {path}: {result}");
    }
    until("a network without traffic avoids it too", || client.names("tasks.web.idle").len() == 2);
    assert_eq!(client.names("tasks.only").len(), 1, "the service has no other task");
    assert!(!client.names(&lost.task.id).is_empty(), "a task keeps its own name");

    hosts.cluster.start("m1").unwrap();
    until("the node is used again", || paths.iter().all(|path| servers(&path()) == Some(3)));
    hosts.end();
}

/// The network is unencrypted, so that only kernels carry its packets and a busy machine cannot delay them.
#[test]
fn a_closed_port_is_avoided_and_reported_but_loss_and_a_restart_are_not() {
    let mut hosts = Hosts::patient(1, 2);
    hosts.expect_log(&["4789/udp is not responding"]);
    hosts.ok("m1", "network create --opt encrypted=false clear");
    let [client, peer] = start(&hosts, "--network clear", ["w1", "w2"]);
    until("all tasks have their name", || {
        [&client, &peer].iter().all(|task| task.names("tasks.web").len() == 3)
    });
    let (to, inside) = (peer.addrs()[0], hosts.inside_task("m1", &client.task));
    let _sink = hosts.inside_task("m1", &peer.task).run(|| UdpSocket::bind((to, 5000)).unwrap());
    let (socket, mut kept) =
        inside.run(|| (UdpSocket::bind("0.0.0.0:0").unwrap(), TcpStream::connect((to, 80)).unwrap()));
    let is_avoided = || {
        socket.send_to(b"never answered", (to, 5000)).unwrap();
        !client.names("tasks.web").contains(&to)
    };
    let firewall = |rule: &str| {
        let chain = "add table ip t; add chain ip t i { type filter hook prerouting priority -400; }";
        let result = hosts
            .sh("w2", &format!("nft '{chain}; flush chain ip t i; add rule ip t i udp dport 4789 {rule}'"));
        assert_eq!(result.code, 0, "{result}");
    };

    firewall("numgen inc mod 50 == 0 drop");
    hosts.cluster.kill_daemon("w2").unwrap();
    assert!(!poll(Duration::from_secs(2), is_avoided), "the kernel answers the probes");
    hosts.cluster.start("w2").unwrap();
    assert!(!poll(Duration::from_secs(1), is_avoided));

    firewall("drop");
    until("w2 is avoided", is_avoided);
    let is_reported =
        |text: &String| text.starts_with("way to node w2: ") && text.contains("allow UDP port 4789");
    until_in(Duration::from_secs(60), "a problem", || problems(&hosts, "m1", "w1").iter().any(is_reported));

    firewall("accept");
    until("w2 is used again", || !is_avoided() && problems(&hosts, "m1", "w1").is_empty());
    kept.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    kept.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut status = [0; 12];
    kept.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200", "the established connection has stayed");
    hosts.end();
}
