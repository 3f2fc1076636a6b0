//! Floating addresses: a client behind a router reaches a domain and a port on them while hosts fail.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;

use swarm_tests::hosts::{Hosts, until};

use crate::probe::addr;
use crate::shutdown::{self, WEB};
use crate::steady_load::Steady;

/// Returns the address with this last byte in the subnet of the nodes.
pub(crate) fn in_subnet(h: &Hosts, last: u8) -> Ipv4Addr {
    let [a, b, c, _] = addr(h, "m1").octets();
    Ipv4Addr::new(a, b, c, last)
}

fn in_subnet6(h: &Hosts, last: u16) -> IpAddr {
    let [a, b, c, d, ..] = h.cluster.hosts()[0].address6.segments();
    Ipv6Addr::new(a, b, c, d, 0, 0, 0, last).into()
}

fn deploy(h: &Hosts, nodes: usize) {
    let flags = "--stop-signal SIGKILL --name web --mode global -p 8080:80 --domain app.test";
    h.ok("m1", &format!("service create -d {flags} demo:1 {WEB}"));
    h.until_running("m1", "web", nodes);
}

fn sh(h: &Hosts, host: &str, line: &str) -> String {
    let result = h.sh(host, line);
    assert_eq!(result.code, 0, "{host}# {line}\n{result}");
    result.out
}

fn has(h: &Hosts, host: &str, ip: IpAddr) -> bool {
    sh(h, host, "ip -o addr").contains(&format!(" {ip}/"))
}

fn responds(h: &Hosts, ip: IpAddr) -> bool {
    let (curl, at) = ("curl -fskg --noproxy '*' --connect-timeout 1 -m 5", |port| SocketAddr::new(ip, port));
    let domain = format!("--connect-to app.test:443:{} https://app.test/who", at(443));
    h.sh("client", &format!("{curl} {domain} && {curl} http://{}/who", at(8080))).code == 0
}

/// Runs `ip` on the router between the client and the nodes.
fn router(h: &Hosts, line: &str) -> String {
    let mut ip = std::process::Command::new("ip");
    let output =
        ip.args(["-n", &format!("swarm-{}-rt", h.cluster.name())]).args(line.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Waits until the client reaches all addresses on `holder`, and none of `others` has one.
fn until_on(h: &Hosts, all: &[IpAddr], holder: &str, others: &[&str]) {
    let mac = sh(h, holder, "ip -br link show eth0").split_whitespace().nth(2).unwrap().to_owned();
    for &ip in all {
        until(&format!("only {holder} has {ip}"), || {
            has(h, holder, ip) && !others.iter().any(|host| has(h, host, ip))
        });
        // A former holder would forward the packets, so a response alone proves no announcement.
        until(&format!("{ip} responds on {holder}"), || {
            responds(h, ip) && router(h, &format!("neigh show {ip}")).contains(&mac)
        });
    }
}

#[test]
fn a_domain_is_reached_through_a_drain_a_power_loss_a_partition_and_without_a_quorum() {
    let mut h = Hosts::up(1, 2);
    h.expect_log(&["node is down", "is not responding"]);
    deploy(&h, 3);
    // As in hardware routers, only an announcement changes an entry.
    for table in ["arp_cache", "ndisc_cache"] {
        router(&h, &format!("ntable change name {table} dev lan base_reachable 3600000 delay_probe 3600000"));
    }
    let all = [in_subnet(&h, 250).into(), in_subnet6(&h, 0xf50)];
    add(&h, &all);
    until_on(&h, &all, "w1", &["m1", "w2"]);
    is_shown(&h, all[0]);
    for task in h.running("m1", "web") {
        h.ok("m1", &format!("exec {} wget -qO- http://{}:8080/who", task.id, all[0]));
    }

    let steps = h.rows("m1", "node update --availability drain --dry-run w1");
    assert!(steps.iter().any(|step| step["Name"] == all[0].to_string() && step["Node"] == "w2"), "{steps:?}");
    h.ok("m1", "node update --availability drain w1");
    until_on(&h, &all, "w2", &["w1"]);
    h.ok("m1", "node update --availability active w1");

    h.cluster.kill("w2").unwrap();
    until_on(&h, &all, "w1", &[]);
    h.cluster.start("w2").unwrap();
    h.until_node("m1", "w2", "Status", "Ready");
    h.until_running("m1", "web", 3);
    assert!(!all.iter().any(|ip| has(&h, "w2", *ip)), "the stored role has outlived the reboot");

    h.cluster.cut("w1").unwrap();
    until_on(&h, &all, "w2", &[]);
    assert!(has(&h, "w1", all[0]));
    // Without a manager, only the packets of the new holder can make the former one yield.
    h.cluster.kill_daemon("m1").unwrap();
    h.cluster.heal("w1").unwrap();
    until_on(&h, &all, "w2", &["w1"]);

    let load = Steady::at_ports(&h, "client", &[(in_subnet(&h, 250), 8080)]);
    h.cluster.kill_daemon("w2").unwrap();
    until_on(&h, &all, "w2", &["w1"]);
    h.cluster.start("w2").unwrap();
    until_on(&h, &all, "w2", &["w1"]);
    load.all_answered("through a restart without a quorum");

    h.cluster.start("m1").unwrap();
    h.until_node("m1", "w1", "Status", "Ready");
    sh(&h, "w2", &format!("ip addr del {}/32 dev eth0", all[0]));
    until_on(&h, &all, "w2", &["m1", "w1"]);
    h.ok("m1", &format!("address rm {} {}", all[0], all[1]));
    until("the addresses are gone", || !all.iter().any(|ip| has(&h, "w1", *ip) || has(&h, "w2", *ip)));
    h.end();
}

/// Adds the addresses on `w1`, and allows them on all workers.
fn add(h: &Hosts, all: &[IpAddr]) {
    for of_router in [in_subnet(h, 1).into(), in_subnet6(h, 1)] {
        h.refused("m1", &format!("address add {of_router}"), "another machine already has it");
    }
    for ip in all {
        for constraint in ["node.hostname==w1", "node.role==worker"] {
            assert_eq!(
                h.ok("m1", &format!("address add {ip} --constraint {constraint}")),
                format!("{ip} is on w1\n")
            );
        }
    }
    for (ip, of_router) in all.iter().zip([in_subnet(h, 1).into(), in_subnet6(h, 0xf51)]) {
        assert!(!sh(h, "w1", &format!("ip route get {of_router}")).contains(&format!("src {ip} ")));
    }
}

fn is_shown(h: &Hosts, ip: IpAddr) {
    let (text, list) = (format!("{ip} is on w1"), h.ctl("m1", "address ls"));
    assert!(list.out.contains("active") && list.err.contains("requires three managers"), "{list}");
    assert!(h.ctl("m1", "domain ls").err.contains(&text));
    assert!(h.ctl("m1", "check").out.contains(&text));
    assert!(!h.ok("m1", "node inspect w1").contains(&format!("{ip}/32")), "it counts as the host's own");
}

/// The test plays the provider: it changes a route of the router when the hook requests it.
#[test]
fn a_hook_is_retried_and_runs_before_a_shutdown() {
    let (mut h, tools) = shutdown::hosts(1, 1);
    h.expect_log(&["hook of a floating address failed", "floating-address"]);
    deploy(&h, 2);
    let (ip, hook) = (IpAddr::from([203, 0, 113, 50]), tools.path().join("hook"));
    let add = format!("address add {ip} --hook {}", hook.display());
    h.refused("m1", &add, "install it on every manager");
    let script = "#!/bin/sh\n[ -e $0.token ] || { echo invalid token >&2; exit 1; }\n\
                  echo $* $SWARM_NODE_ADDR > $0.request\nwhile [ -e $0.request ]; do sleep 0.05; done\n";
    fs::write(&hook, script).unwrap();
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755)).unwrap();
    h.refused("m1", &add, "invalid token");
    assert!(h.ctl("m1", "check --format '{{.Check}} {{.Result}}'").out.contains("addresses wrong"));

    let request = hook.with_extension("request");
    let until_requested = |host: &str| {
        let expected = format!("assign {ip} {host} {}\n", addr(&h, host));
        until(&expected, || fs::read_to_string(&request).is_ok_and(|text| text == expected));
    };
    let assign = |host: &str| {
        router(&h, &format!("route replace {ip} via {}", addr(&h, host)));
        fs::remove_file(&request).unwrap();
        until("the address is active", || {
            h.rows("m1", "address ls")[0]["State"] == "active" && responds(&h, ip)
        });
    };
    fs::write(hook.with_extension("token"), "").unwrap();
    until_requested("w1");
    assign("w1");

    std::thread::scope(|scope| {
        scope.spawn(|| shutdown::shut_down(&h, "w1"));
        until_requested("m1");
        until("the task has stopped", || h.live_containers("w1").is_empty());
        until("the former holder still serves the address", || responds(&h, ip));
        assert!(h.cluster.daemon_pid("w1").is_some());
        assign("m1");
    });
    assert!(responds(&h, ip));
    h.end();
}
