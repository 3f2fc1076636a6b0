//! With default settings, a node lets no client reach more than the user has published.

use swarm_tests::hosts::{Hosts, until};

use super::probe::{PAGE, addr, page_from};

/// The page of [`PAGE`], for `run`.
const SERVER: &str = "demo:1 sh -c 'mkdir /w; hostname > /w/who; exec httpd -f -p 80 -h /w'";

fn sh(h: &Hosts, host: &str, script: &str) -> String {
    let result = h.sh(host, &format!("set -e; {script}"));
    assert_eq!(result.code, 0, "{script}: {result:?}");
    result.out
}

fn is_reached(h: &Hosts, from: &str, to: &str) -> bool {
    h.sh(from, &format!("curl -gsf -m 1 http://{to}/who")).code == 0
}

/// Connects the client to m1 by a link of their own, on which m1 has 192.168.77.1.
fn add_link(h: &Hosts) {
    let namespace = format!("swarm-{}-client", h.cluster.name());
    sh(h, "m1", &format!("ip link add lan1 type veth peer name lan1 netns {namespace}"));
    sh(h, "m1", "ip addr add 192.168.77.1/24 dev lan1; ip link set lan1 up");
    sh(h, "client", "ip addr add 192.168.77.2/24 dev lan1; ip link set lan1 up");
}

#[test]
fn a_neighbour_reaches_no_port_on_loopback() {
    let h = Hosts::up(1, 0);
    let ports = "-p 127.0.0.1:8081:80 -p published=8082,target=80,ip=127.0.0.1,mode=host -p 8084:80";
    h.ok("m1", &format!("service create -d --name web {ports} {PAGE}"));
    h.ok("m1", &format!("run -d --name alone -p 127.0.0.1:8083:80 {SERVER}"));
    let local = ["127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"];
    for to in local {
        until(&format!("m1 reaches {to}"), || page_from(&h, "m1", to).is_some());
    }
    add_link(&h);
    sh(&h, "client", "sysctl -qw net.ipv4.conf.lan1.route_localnet=1; ip addr del 127.0.0.1/8 dev lo");
    sh(&h, "client", "ip route add 127.0.0.1 via 192.168.77.1");
    until("the neighbour reaches the open port", || is_reached(&h, "client", "192.168.77.1:8084"));
    assert_eq!(local.map(|to| is_reached(&h, "client", to)), [false; 3]);
    h.ok("m1", "rm -f alone");
    h.ok("m1", "service rm web");
    h.until_no_containers();
    h.end();
}

#[test]
fn a_default_deny_policy_closes_published_ports_and_commands_print_the_rule() {
    let h = Hosts::up(1, 0);
    let rules = "ct state established,related accept; iif lo accept; tcp dport { 2377, 8080 } accept";
    sh(
        &h,
        "m1",
        &format!(
            "nft 'table inet own {{ chain input {{ type filter hook input priority 0; policy drop; {rules}; }}; }}'"
        ),
    );
    let at = |port: u16| format!("{}:{port}", addr(&h, "m1"));
    let advice = |line: &str| {
        let result = h.ctl("m1", line);
        assert_eq!(result.code, 0, "{line}: {result}");
        let rules = result.err.lines().filter_map(|line| line.split_once("to open it, run: "));
        rules.map(|(_, rule)| rule.to_owned()).collect::<Vec<_>>()
    };
    let rule = |port: u16| format!("nft insert rule inet own input tcp dport '{{ {port} }}' accept");
    assert_eq!(advice(&format!("service create -q --name db -p 5432:80 -p 8080:80 {PAGE}")), [rule(5432)]);
    assert_eq!([5432, 8080].map(|port| is_reached(&h, "client", &at(port))), [false, true]);
    assert!(h.ctl("m1", "check").out.contains("closed port 5432/tcp"));
    sh(&h, "m1", &rule(5432));
    until("the port to open", || is_reached(&h, "client", &at(5432)));
    assert_eq!(advice("service update -d --publish-add 6379:80 db"), [rule(6379)]);
    assert_eq!(advice(&format!("run -d --name alone -p 9000:80 {SERVER}")), [rule(9000)]);
    h.ok("m1", "rm -f alone");
    h.ok("m1", "service rm db");
    h.until_no_containers();
    h.end();
}

/// A server that listens on IPv4 only, and admits clients from private addresses only.
const PRIVATE_PAGE: &str = "--init demo:1 sh -c 'mkdir /w; hostname > /w/who; \
    printf \"A:10.0.0.0/8\\nA:172.16.0.0/12\\nD:*\\n\" > /conf; exec httpd -f -c /conf -p 0.0.0.0:80 -h /w'";

#[test]
fn a_wildcard_is_of_one_ip_version_and_a_relayed_client_is_not_private() {
    let h = Hosts::up(1, 0);
    let (v4, v6) = (addr(&h, "m1").to_string(), format!("[{}]", h.cluster.hosts()[0].address6));
    let ports = |first: u16| format!("-p {first}:80 -p 0.0.0.0:{}:80 -p [::]:{}:80", first + 1, first + 2);
    h.ok("m1", &format!("service create -d --name web {} {PRIVATE_PAGE}", ports(8080)));
    h.ok("m1", &format!("run -d --name alone {} {PRIVATE_PAGE}", ports(9090)));
    let status = |from: &str, to: &str, port: u16| {
        h.sh(from, &format!("curl -gs -m 1 -o /dev/null -w '%{{http_code}}' http://{to}:{port}/who")).out
    };
    for first in [8080, 9090] {
        until("the node itself to be admitted over IPv6", || status("m1", "[::1]", first) == "200");
        let of_client = |to: &str| [first, first + 1, first + 2].map(|port| status("client", to, port));
        assert_eq!(of_client(&v4), ["200", "200", "000"], "{first}: its IPv4 address is private");
        assert_eq!(of_client(&v6), ["403", "000", "403"], "{first}");
    }
    h.ok("m1", "rm -f alone");
    h.ok("m1", "service rm web");
    h.until_no_containers();
    h.end();
}
