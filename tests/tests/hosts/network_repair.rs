//! Changes to a host's networks by other programs. Changed rules, routes, links and settings are repaired, and
//! a firewall that drops all forwarded packets does not stop ours. A firewall that blocks our traffic and a
//! full connection tracking table are reported with a remedy.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use swarm_tests::hosts::{Hosts, poll, until, until_in};

use super::compare;
use super::probe::{PAGE, Probe, addr, page_from, problems, until_all_agree};

/// The goal is two seconds; this machine may be busy.
const REPAIRED: Duration = Duration::from_secs(8);
const SAID: Duration = Duration::from_secs(45);

#[test]
fn changes_by_others_are_repaired() {
    let mut hosts = super::probe::up(1, 1);
    hosts.expect_log(&[
        "restored network state that another program had changed",
        "the device sw-wg0 was changed",
        "another process closed the TCP socket for DNS",
        "cannot receive DNS queries over UDP, trying again",
    ]);
    let (task, _) = begin(&hosts);
    for (harm, at) in HARMS {
        let place = place(&hosts, &task, *at);
        let before = state(&hosts, &place);
        let line = format!("nsenter --net={} sh -c '{harm}'", place.display());
        let said = hosts.sh("w1", &line);
        assert_eq!(said.code, 0, "{line}: {said}");
        let began = Instant::now();
        let mut now = state(&hosts, &place);
        let repaired = poll(REPAIRED, || {
            now = state(&hosts, &place);
            now == before
        });
        println!("{at:?}: {harm}: put right after {:?}", began.elapsed());
        assert!(
            repaired,
            "{at:?}: {harm}: {:#?}\ninstead of\n{:#?}",
            differ(&now, &before),
            differ(&before, &now)
        );
    }
    names_are_answered_again(&hosts, &task);
    until_all_agree(&hosts, "m1");
    end(hosts);
}

#[test]
fn blocking_rules_and_full_tables_are_reported() {
    let mut hosts = super::probe::up(1, 1);
    hosts.expect_log(&[
        "subject=\"firewall\" problem=\"chain f of table inet own drops",
        "subject=\"conntrack\" problem=\"host: the connection tracking table is",
    ]);
    let (task, _) = begin(&hosts);
    forwarding_works_despite_a_dropping_firewall(&hosts, &task);
    rules_against_our_devices_are_reported(&hosts);
    no_room_for_connections(&hosts);
    end(hosts);
}

#[test]
fn blocked_tunnel_is_reported() {
    let mut hosts = super::probe::up(1, 1);
    hosts.expect_log(&["4790/udp is not responding"]);
    let rule = "add table ip between; add chain ip between in { type filter hook input priority 0; }; \
                add rule ip between in udp dport 4790 drop";
    let said = hosts.sh("w1", &format!("nft '{rule}'"));
    assert_eq!(said.code, 0, "{said}");
    begin_with(&hosts, || {
        let from =
            until_problem(&hosts, &["way to node", "4790/udp is not responding", "allow UDP port 4790"]);
        assert!(from.contains(&addr(&hosts, "m1").to_string()), "{from}");
        assert_eq!(hosts.sh("w1", "nft delete table ip between").code, 0);
        until_in(SAID, "the problem is gone", || problems(&hosts, "m1", "w1").is_empty());
    });
    end(hosts);
}

/// Any socket of the daemon in the old namespace would keep its VXLAN device, and the new one could not be created.
#[test]
fn an_unmounted_sandbox_is_replaced() {
    let mut hosts = super::probe::up(1, 1);
    hosts.expect_log(&["restored network state", "vx0"]);
    let (task, web) = begin(&hosts);
    let sandbox = place(&hosts, &task, At::Sandbox).display().to_string();
    assert_eq!(hosts.sh("w1", &format!("umount -l {sandbox}")).code, 0);
    let has_device = || hosts.sh("w1", &format!("nsenter --net={sandbox} ip link show vx0")).code == 0;
    until_in(Duration::from_secs(90), "the next audit has replaced the sandbox", has_device);
    until("the other node answers", || task.page(&web.addrs()[0].to_string()).is_some());
    end(hosts);
}

/// Creates a web page on the manager behind a port of the worker, and a task on each node.
fn begin(hosts: &Hosts) -> (Probe, Probe) {
    begin_with(hosts, || {})
}

/// Runs `then` when the tasks exist, before they must reach each other.
fn begin_with(hosts: &Hosts, then: impl FnOnce()) -> (Probe, Probe) {
    hosts.ok("m1", "network create app");
    hosts.ok(
        "m1",
        &format!(
            "service create -d --name web --network app --constraint node.role==manager -p 8080:80 {PAGE}"
        ),
    );
    let all = "service create -d --name probe --mode global --network app -p 8081:80";
    hosts.ok("m1", &format!("{all} {PAGE}"));
    let web = Probe::all(hosts, "m1", "web", 1).remove(0);
    let mut probes = Probe::all(hosts, "m1", "probe", 2);
    probes.retain(|probe| probe.task.node == "w1");
    then();
    until("the port answers", || answers(hosts));
    until_all_agree(hosts, "m1");
    (probes.remove(0), web)
}

fn end(hosts: Hosts) {
    hosts.ok("m1", "service rm web probe");
    hosts.until_no_containers();
    hosts.end();
}

fn answers(h: &Hosts) -> bool {
    page_from(h, "client", &format!("{}:8080", addr(h, "w1"))).is_some()
}

/// Location of a change.
#[derive(Debug, Clone, Copy)]
enum At {
    Host,
    Ingress,
    Sandbox,
    Task,
}

const HARMS: &[(&str, At)] = &[
    ("nft flush ruleset", At::Host),
    ("ip link del sw-ing", At::Host),
    ("ip link set sw-wg0 down", At::Host),
    ("ip route del 240.83.0.0/16 dev sw-wg0", At::Host),
    ("ip route flush proto 83", At::Host),
    ("sysctl -qw net.ipv4.ip_forward=0", At::Host),
    ("sysctl -qw net.ipv4.conf.sw-ing.route_localnet=0", At::Host),
    ("nft flush ruleset", At::Ingress),
    ("ip rule del fwmark $(ip rule | sed -n \"s/.*fwmark \\([^ ]*\\).*/\\1/p\" | head -1)", At::Ingress),
    ("nft flush ruleset", At::Sandbox),
    ("ip link del vx0", At::Sandbox),
    ("ip route del $(ip route | grep vx0 | head -1)", At::Sandbox),
    ("ip neigh flush nud permanent", At::Sandbox),
    ("sysctl -qw net.ipv4.ip_forward=0", At::Sandbox),
    ("ip route del default", At::Task),
    ("ip link set eth0 down", At::Task),
    ("ip link del eth0", At::Task),
];

/// Returns the path of the namespace on w1, as the host sees it.
fn place(h: &Hosts, task: &Probe, at: At) -> PathBuf {
    let run = h.cluster.state_dir("w1").parent().unwrap().join("run/netns");
    let file = |network: &str| {
        let id = h.inspect("m1", &format!("network inspect {network}"))["Id"].as_str().unwrap().to_owned();
        let entries = std::fs::read_dir(&run).unwrap().flatten().map(|entry| entry.path());
        entries.into_iter().find(|path| path.display().to_string().contains(&format!("n-{id}"))).unwrap()
    };
    match at {
        At::Host => "/proc/self/ns/net".into(),
        At::Ingress => file("ingress"),
        At::Sandbox => file("app"),
        At::Task => format!("/proc/{}/ns/net", task.pid()).into(),
    }
}

/// Returns the state of a namespace of w1, including its settings.
fn state(h: &Hosts, place: &std::path::Path) -> Vec<String> {
    let script = h.scratch().join("look.sh");
    let settings = "sysctl net.ipv4.ip_forward; sysctl -e net.ipv4.conf.sw-ing.route_localnet";
    std::fs::write(&script, format!("{}; {settings}", compare::LOOK)).unwrap();
    let said = h.sh("w1", &format!("nsenter --net={} sh {} 2>/dev/null", place.display(), script.display()));
    let mut lines: Vec<String> = compare::pieces(&said.out).collect();
    lines.sort();
    lines.dedup();
    lines
}

fn differ<'a>(one: &'a [String], other: &[String]) -> Vec<&'a String> {
    one.iter().filter(|line| !other.contains(line)).collect()
}

/// Queries for a name over UDP and TCP; prints the number of bytes received.
const QUESTION: &str = r#"
import socket, struct
name = b"".join(bytes([len(part)]) + part for part in (b"tasks", b"web")) + b"\0"
ask = struct.pack(">HHHHHH", 7, 256, 1, 0, 0, 0) + name + struct.pack(">HH", 1, 1)
u = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
u.settimeout(1)
u.sendto(ask, ("127.0.0.11", 53))
udp = u.recv(512)
t = socket.create_connection(("127.0.0.11", 53), 1)
t.settimeout(1)
t.sendall(struct.pack(">H", len(ask)) + ask)
tcp = t.recv(512)[2:]
print([struct.unpack(">H", said[6:8])[0] for said in (udp, tcp)])
"#;

/// Closes the sockets of the DNS server like an administrator could (`ss -K`).
fn names_are_answered_again(h: &Hosts, task: &Probe) {
    let ask = || task.on_its_network(&format!("python3 -c '{QUESTION}' 2>&1")).out.trim().to_owned();
    until("one answer over UDP and one over TCP", || ask() == "[1, 1]");
    let sandbox = place(h, task, At::Sandbox);
    for sockets in ["-uan", "-tln"] {
        let said = h.sh("w1", &format!("nsenter --net={} ss -K {sockets} sport = :53", sandbox.display()));
        assert!(said.code == 0 && said.out.contains(":53"), "{said}");
        let began = Instant::now();
        until_in(REPAIRED, &format!("names are answered again after ss -K {sockets}"), || ask() == "[1, 1]");
        println!("ss -K {sockets}: names are answered again after {:?}", began.elapsed());
    }
}

fn until_problem(h: &Hosts, parts: &[&str]) -> String {
    let began = Instant::now();
    let mut seen = Vec::new();
    let mut found = None;
    poll(SAID, || {
        seen = problems(h, "m1", "w1");
        found = seen.iter().find(|text| parts.iter().all(|part| text.contains(part))).cloned();
        found.is_some()
    });
    let found = found.unwrap_or_else(|| panic!("no problem with {parts:?}: {seen:?}"));
    println!("said after {:?}: {found}", began.elapsed());
    let said = h.ok("m1", "network check");
    let text = found.split_once(": ").unwrap().1;
    let words: String = text.chars().filter(|c| !c.is_whitespace()).take(60).collect();
    let shown: String = said.chars().filter(|c| !c.is_whitespace()).collect();
    assert!(shown.contains(&words), "{said}\ndoes not show: {found}");
    found
}

fn until_no_problem(h: &Hosts) {
    let began = Instant::now();
    until_in(SAID, "the problem is gone", || problems(h, "m1", "w1").is_empty());
    println!("taken back after {:?}", began.elapsed());
    until_all_agree(h, "m1");
}

/// Rules of ufw, Docker, an administrator and the old iptables, each with the command that removes them.
const FIREWALLS: [(&str, &str); 4] = [
    ("iptables-nft -P FORWARD DROP", "iptables-nft -P FORWARD ACCEPT"),
    ("iptables-nft -A FORWARD -j REJECT", "iptables-nft -F FORWARD"),
    (
        "nft add chain inet own f { type filter hook forward priority 0\\; policy drop\\; }",
        "nft delete table inet own",
    ),
    ("iptables-legacy -P FORWARD DROP", "iptables-legacy -P FORWARD ACCEPT"),
];

/// A host whose firewall drops forwarded packets still forwards those of our networks.
fn forwarding_works_despite_a_dropping_firewall(h: &Hosts, task: &Probe) {
    let (w1, client) = (addr(h, "w1"), addr(h, "client"));
    h.ok("m1", &format!("service create -q --name host --constraint node.hostname==w1 -p mode=host,published=8082,target=80 {PAGE}"));
    let lone =
        h.docker("w1", "run -d --name lone -p 8083:80 demo:1 sh -c 'echo lone > /who; exec httpd -f -h /'");
    assert_eq!(lone.code, 0, "{lone}");
    let is_called = |port: u16| page_from(h, "client", &format!("{w1}:{port}")).is_some();
    let ways: [(&str, &dyn Fn() -> bool); 6] = [
        ("a port that leads to a task of another node", &|| is_called(8080)),
        ("a port in host mode", &|| is_called(8082)),
        ("a port of a standalone container", &|| is_called(8083)),
        ("the way out of a task", &|| task.on_its_network(&format!("ping -c1 -W1 {client}")).code == 0),
        ("the way out of a standalone container", &|| {
            h.docker("w1", &format!("exec lone busybox ping -c1 -W1 {client}")).code == 0
        }),
        ("a task of another node", &|| {
            // busybox's own limit of time (`wget -T`) ends it with a segmentation fault.
            task.inside("busybox timeout 2 busybox wget -qO- http://web/who").code == 0
        }),
    ];
    let sh = |line: &str| {
        let said = h.sh("w1", line);
        assert_eq!(said.code, 0, "{line}: {said}");
    };
    sh("nft add table inet own");
    for (drops, undo) in FIREWALLS {
        sh(drops);
        for (way, works) in &ways {
            until(&format!("{way} works in spite of `{drops}`"), works);
        }
        assert_eq!(problems(h, "m1", "w1"), [""; 0], "{drops}");
        sh(undo);
    }
    assert_eq!(h.docker("w1", "rm -f lone").code, 0);
    h.ok("m1", "service rm host");
}

/// Rules about our devices are not changed, but reported when they block a service. The test runs the
/// recommended command literally.
fn rules_against_our_devices_are_reported(h: &Hosts) {
    let line =
        "nft 'table inet own { chain f { type filter hook forward priority 0; oifname \"sw-*\" drop; }; }'";
    assert_eq!(h.sh("w1", line).code, 0);
    let said = until_problem(h, &["firewall", "chain f of table inet own", "by a rule", "nft insert rule"]);
    let made = h.ctl("m1", &format!("service create -q --name late -p 8084:80 {PAGE}"));
    assert!(made.code == 0 && made.err.contains("on w1, chain f of table inet own drops"), "{made}");
    h.ok("m1", "service rm late");
    let lines = said.split_once("allow swarmd's traffic (").unwrap().1.split_once("), or").unwrap().0;
    let done = h.sh("w1", lines);
    assert_eq!(done.code, 0, "{lines}: {done}");
    until_no_problem(h);
    until("it answers again", || answers(h));
    assert_eq!(h.sh("w1", "nft delete table inet own").code, 0);
}

/// Fills the connection tracking table of a host with entries that the kernel may not drop, or empties it.
const FILL: &str = r#"
import socket, struct, sys
s = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 12)
def attr(kind, body):
    return struct.pack("=HH", 4 + len(body), kind) + body + bytes(-len(body) % 4)
def nest(kind, *bodies):
    return attr(kind | 0x8000, b"".join(bodies))
def tuple_(kind, source, target, ports):
    return nest(kind, nest(1, attr(1, source), attr(2, target)),
                nest(2, attr(1, b"\x11"), attr(2, ports[:2]), attr(3, ports[2:])))
def message(kind, flags, body):
    body = b"\x02\0\0\0" + body
    return struct.pack("=IHHII", 16 + len(body), 0x100 | kind, 1 | flags, 1, 0) + body
def read(name):
    return int(open("/proc/sys/net/netfilter/nf_conntrack_" + name).read())
if sys.argv[1] == "empty":
    s.send(message(2, 4, b""))
    s.recv(4096)
    sys.exit()
def one(source, port):
    source, target = struct.pack(">I", 0xc0000200 + source), b"\xc6\x33\x64\x01"
    return message(0, 0x600, tuple_(1, source, target, port + b"\0\x09") + tuple_(2, target, source, b"\0\x09" + port)
                   + attr(3, struct.pack(">I", 14)) + attr(7, struct.pack(">I", 600)))
most, source = read("max"), 0
while read("count") < most and source < most // 30000:
    source += 1
    head, between, end = one(source, b"\xfe\xdc").split(b"\xfe\xdc")
    for first in range(1, 65535, 400):
        ports = (struct.pack(">H", port) for port in range(first, min(first + 400, 65536)))
        s.send(b"".join(head + port + between + port + end for port in ports))
        try:
            while s.recv(1 << 20, socket.MSG_DONTWAIT): pass
        except OSError: pass
        if first % 4000 == 1 and read("count") >= most: break
print(read("count"), most)
"#;

fn no_room_for_connections(h: &Hosts) {
    let script = h.scratch().join("fill.py");
    std::fs::write(&script, FILL).unwrap();
    let fill = |word: &str| {
        let said = h.sh("w1", &format!("python3 {} {word}", script.display()));
        assert_eq!(said.code, 0, "{said}");
        said.out
    };
    let began = Instant::now();
    println!("filled: {} after {:?}", fill("fill").trim(), began.elapsed());
    until("a new connection is dropped", || !answers(h));
    until_problem(h, &["conntrack", "full", "dropped", "raise net.netfilter.nf_conntrack_max"]);
    fill("empty");
    until("it answers again", || answers(h));
    until_no_problem(h);
}
