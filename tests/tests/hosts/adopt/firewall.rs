//! Adopted ports behind the rules that teams have written for Docker. `cargo xtask prove adopt/machines` has a real Docker.

use std::net::UdpSocket;

use swarm_proto::client::node_api;
use swarm_proto::v1::CheckFirewallRequest;
use swarm_tests::hosts::{Hosts, until};
use swarm_types::network::firewall_check::{CheckedPort, FirewallCheck};
use swarm_types::text::port::publish;
use tonic::transport::Endpoint;

use crate::probe::{PAGE, addr, page_from};

/// Exit code of curl after a timeout.
const TIMED_OUT: i32 = 28;
/// Rules as they are loaded at a boot without Docker: nothing leads to the chain.
const RULES: &str = "iptables -P FORWARD DROP; iptables -N DOCKER-USER
    iptables -A DOCKER-USER -m conntrack --ctstate ESTABLISHED -j RETURN
    iptables -A DOCKER-USER -i eth0 -p tcp --dport 8081 -j DROP
    iptables -A DOCKER-USER -o docker_gwbridge -p tcp --dport 8084 -j DROP
    iptables -A DOCKER-USER -p tcp -m multiport --dports 80,8443,8084 -j ACCEPT
    iptables -A DOCKER-USER -i eth0 -j DROP";

fn sh(h: &Hosts, script: &str) {
    let result = h.sh("m1", &format!("set -e; {script}"));
    assert_eq!(result.code, 0, "{result}");
}

fn is_dropped(h: &Hosts, to: &str) -> bool {
    h.sh("client", &format!("curl -gsf -m 1 http://{to}/who")).code == TIMED_OUT
}

fn until_open(h: &Hosts, to: &str) {
    until(&format!("the client reaches {to}"), || page_from(h, "client", to).is_some());
}

#[test]
fn rules_for_docker_apply_to_adopted_ports() {
    let h = Hosts::patient(1, 0);
    let v4 = addr(&h, "m1");
    let v6 = h.cluster.hosts().iter().find(|record| record.name == "m1").unwrap().address6;
    sh(&h, RULES);
    let ports = "-p 8080:80 -p 8081:80 -p 8443:80 -p published=9100,target=80,mode=host -p published=9101,target=80,mode=host";
    h.ok("m1", "update --adopted-port-add 8081 --adopted-port-add 8443 --adopted-port-add 9100");
    h.ok("m1", &format!("service create -d --name web {ports} {PAGE}"));
    for port in [8080, 8443, 9100] {
        until_open(&h, &format!("{v4}:{port}"));
    }
    assert!(is_dropped(&h, &format!("{v4}:8081")), "its rule names the published port");
    // Administrators save the rules with `nft list ruleset`.
    sh(
        &h,
        "nft list chain ip sw_host c_published; nft list table ip sw_host | sed -n '1p; /set adopted_/,/^\t}/p; /chain c_published/,/^\t}/p; $p' | unshare -n nft -f -",
    );
    until_open(&h, &format!("[{v6}]:8080"));
    assert!(is_dropped(&h, &format!("[{v6}]:8443")), "the mesh has no IPv6");

    until_open(&h, &format!("[{v6}]:9100"));
    sh(
        &h,
        "ip6tables -A INPUT -i lo -j ACCEPT; ip6tables -A INPUT -p ipv6-icmp -j ACCEPT; ip6tables -P INPUT DROP",
    );
    until("the default closes IPv6 in host mode, as for Docker's socket", || {
        is_dropped(&h, &format!("[{v6}]:9100"))
    });
    assert!(is_dropped(&h, &format!("[{v6}]:9101")), "new clusters are strict");
    h.ok("m1", "update --published-ports=firewall");
    until_open(&h, &format!("[{v6}]:9101"));
    assert!(is_dropped(&h, &format!("[{v6}]:9100")), "the mode does not open an adopted port");

    sh(&h, "iptables -A INPUT -p tcp --dport 8443 -j DROP");
    let expected = [
        "8443 closes: rule 1 of chain INPUT of table ip filter",
        "8084 opens: rule 3 of chain DOCKER-USER of table ip filter",
    ];
    assert_eq!(changes(&h, &["8081:80", "8082:80", "8443:80", "8084:80"]), expected);

    // Without adopted ports, a chain that drops everything is not bypassed either.
    sh(&h, "iptables -P FORWARD ACCEPT");
    until("no accept rule is left", || !h.sh("m1", "iptables -S FORWARD").out.contains("sw-+"));
    h.ok("m1", "update --adopted-port-rm 8081 --adopted-port-rm 8443 --adopted-port-rm 9100");
    until_open(&h, &format!("{v4}:8081"));
    sh(&h, "iptables -D DOCKER-USER 4; iptables -P FORWARD DROP");
    until("the node has added its accept rule", || h.sh("m1", "iptables -S FORWARD").out.contains("-o sw-+"));
    assert!(is_dropped(&h, &format!("{v4}:8080")));
    let notes = h.ctl("m1", "check").err;
    assert!(notes.contains("on m1, DOCKER-USER closes port 8080/tcp of service web"), "{notes}");
    h.ok("m1", "service rm web");
    h.until_no_containers();
    h.end();
}

/// Returns what the node reports for ports of Docker's mesh.
fn changes(h: &Hosts, ports: &[&str]) -> Vec<String> {
    let checked = |text: &&str| CheckedPort {
        port: publish(text).unwrap()[0],
        docker_bridge: Some("docker_gwbridge".into()),
    };
    let check = FirewallCheck {
        ports: ports.iter().map(checked).collect(),
        ingress: vec!["10.255.0.0/16".parse().unwrap()],
    };
    let changes = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let endpoint = Endpoint::try_from(format!("unix://{}", h.cluster.socket("m1").display())).unwrap();
        let mut api = node_api(endpoint.connect().await.unwrap(), None);
        api.check_firewall(CheckFirewallRequest::from(&check)).await.unwrap().into_inner().changes
    });
    let line = |change: swarm_proto::v1::FirewallChange| {
        let port = check.ports[usize::try_from(change.port).unwrap()].port.published;
        format!("{port} {}: {}", if change.opens { "opens" } else { "closes" }, change.rule)
    };
    changes.into_iter().map(line).collect()
}

#[test]
fn a_steady_sender_follows_a_port_from_docker_and_back() {
    let h = Hosts::patient(1, 0);
    let to = format!("{}:5140", addr(&h, "m1"));
    let sender = h.inside("client").run(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    // Stands for the sandbox of Docker's mesh.
    let docker = h.inside("m1").run(|| UdpSocket::bind("0.0.0.0:5141").unwrap());
    docker.set_nonblocking(true).unwrap();
    let mesh = |how: &str| {
        sh(&h, &format!("iptables -t nat {how} PREROUTING -p udp --dport 5140 -j REDIRECT --to-ports 5141"))
    };
    let reaches_docker = || sender.send_to(b"line", &to).is_ok() && docker.recv(&mut [0; 4]).is_ok();
    mesh("-A");
    until("the flow leads to Docker", reaches_docker);
    mesh("-D");

    h.ok("m1", "update --adopted-port-add 5140/udp");
    h.ok("m1", &format!("service create -d --name logs -p 5140:514/udp -p 8080:80 {PAGE}"));
    h.until_running("m1", "logs", 1);
    until("the datagrams reach the task", || {
        sender.send_to(b"line", &to).unwrap();
        let counters = h.ok("m1", "exec logs -- cat /proc/net/snmp");
        let values = counters.lines().rfind(|line| line.starts_with("Udp: ")).unwrap();
        // Those that a socket has read, and those that found none.
        !values.starts_with("Udp: 0 0 ")
    });

    h.ok("m1", "service rm logs");
    h.until_no_containers();
    while docker.recv(&mut [0; 4]).is_ok() {}
    sender.send_to(b"line", &to).unwrap();
    mesh("-A");
    h.ok("m1", "update --adopted-port-rm 5140/udp");
    until("the flow leads to Docker again", reaches_docker);
    h.end();
}
