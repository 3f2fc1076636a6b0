//! Networks between hosts: addresses, names, virtual addresses and published ports, from tasks and from
//! clients.

use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, PATIENCE, Said, TaskRow, poll, until, until_in};

use crate::network_capture::{Capture, WORD};
use crate::network_daemons::tunnel_of;

/// Web page with the name of the task and the address of the client.
pub(crate) const WHO: &str = "demo:1 sh -c 'mkdir -p /w/cgi-bin; printf \"#!/bin/sh\\necho; echo $(hostname) sees \
                   \\$REMOTE_ADDR\\n\" > /w/cgi-bin/who; chmod +x /w/cgi-bin/who; head -c 20000000 /dev/zero > /w/big; \
                   exec httpd -f -p 80 -h /w'";

#[test]
fn ports_names_and_addresses() {
    let mut hosts = Hosts::patient(1, 2);
    // These hosts reach no resolver outside the cluster.
    hosts.expect_log(&["cannot resolve external names", "no resolver in /etc/resolv.conf"]);
    hosts.expect_log(&["another program on this node is listening on it and keeps it: service `d6`"]);
    hosts.ok("m1", "network create app");
    published_port_works_on_every_node_with_client_address(&hosts);
    services_reach_each_other_by_name(&hosts);
    dnsrr_returns_task_addresses(&hosts);
    ports_of_one_address(&hosts);
    host_mode_port_and_a_port_in_use(&hosts);
    packets_of_all_sizes_pass(&hosts);
    traffic_between_nodes_is_encrypted(&hosts);
    predefined_networks(&hosts);
    unused_networks_are_pruned(&hosts);
    every_node_has_what_it_is_to_have(&hosts);
    hosts.end();
}

#[test]
fn dns_omits_dead_tasks() {
    let mut hosts = Hosts::up(1, 2);
    hosts.expect_log(&["node is down"]);
    hosts.ok("m1", "network create app");
    dead_task_leaves_names_and_virtual_addresses(&hosts);
    a_node_that_leaves_keeps_nothing(&hosts);
    hosts.end();
}

#[test]
fn ingress_network_can_be_replaced() {
    let hosts = Hosts::up(1, 1);
    let web = format!("service create -d --stop-grace-period 200ms --name web -p 8080:80 {WHO}");
    let is_open = || ["m1", "w1"].iter().all(|entry| answers(&hosts, "client", entry, 8080));
    hosts.ok("m1", &web);
    until("it is open", is_open);
    hosts.refused("m1", "network rm -f ingress", "service web depends on it");
    hosts.ok("m1", "service rm web");
    hosts.until_no_containers();
    hosts.ok("m1", "network rm -f ingress");
    hosts.ok("m1", "network create --ingress --subnet 10.77.0.0/20 mesh");
    hosts.ok("m1", &web);
    until("it is open again", is_open);
    let task = hosts.until_running("m1", "web", 1).remove(0);
    assert!(own_addr(&hosts, &task, "gw0").octets().starts_with(&[10, 77]));
    hosts.end();
}

pub(crate) fn addr(h: &Hosts, host: &str) -> Ipv4Addr {
    h.cluster.hosts().iter().find(|record| record.name == host).unwrap().address
}

pub(crate) fn who(h: &Hosts, from: &str, to: &str, port: u16) -> String {
    h.sh(from, &format!("curl -gs -m 5 http://{to}:{port}/cgi-bin/who")).out.trim().replace("::ffff:", "")
}

pub(crate) fn answers(h: &Hosts, from: &str, to: &str, port: u16) -> bool {
    who(h, from, &addr(h, to).to_string(), port).contains("sees")
}

/// Runs a shell command with a task's network and files, or with its network and the programs of this machine.
fn inside(h: &Hosts, task: &TaskRow, line: &str) -> Said {
    task_command(h, task, &["-n", "-m", "--root", "sh", "-c", line])
}

fn on_its_network(h: &Hosts, task: &TaskRow, line: &str) -> Said {
    task_command(h, task, &["-n", "sh", "-c", line])
}

fn task_command(h: &Hosts, task: &TaskRow, words: &[&str]) -> Said {
    let pid = h.pid_of("m1", &task.id).to_string();
    pid_command(&pid, words)
}

pub(crate) fn pid_command(pid: &str, words: &[&str]) -> Said {
    let output = Command::new("timeout").args(["20", "nsenter", "-t", pid]).args(words).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Said { code: output.status.code().unwrap_or(-1), out: text(output.stdout), err: text(output.stderr) }
}

/// Returns a task's address on a network, read from its device.
pub(crate) fn own_addr(h: &Hosts, task: &TaskRow, device: &str) -> Ipv4Addr {
    let said = on_its_network(h, task, &format!("ip -4 -o addr show {device}"));
    let net = said.out.split_whitespace().nth(3).unwrap_or_else(|| panic!("no {device}: {said}"));
    net.split('/').next().unwrap().parse().unwrap()
}

/// Returns the addresses of a name in a task, in order.
pub(crate) fn names(h: &Hosts, task: &TaskRow, name: &str) -> Vec<Ipv4Addr> {
    addresses_of(&inside(h, task, &format!("nslookup {name}")))
}

pub(crate) fn addresses_of(said: &Said) -> Vec<Ipv4Addr> {
    let answer = said.out.split("Name:").skip(1);
    let addrs = answer.flat_map(|part| part.lines().filter_map(|line| line.strip_prefix("Address: ")));
    let mut addrs: Vec<_> = addrs.filter_map(|addr| addr.trim().parse().ok()).collect();
    addrs.sort();
    addrs
}

/// Process in a task's network, killed when the value is dropped.
pub(crate) struct Beside(pub(crate) Child);

impl Drop for Beside {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// Starts a server in a task's network. Returns when the server has printed a line, which means that it
/// listens.
pub(crate) fn beside(h: &Hosts, task: &TaskRow, python: &str) -> Beside {
    let pid = h.pid_of("m1", &task.id).to_string();
    let mut command = Command::new("nsenter");
    command.args(["-t", &pid, "-n", "python3", "-c", python]).stdin(Stdio::null());
    let mut server = Beside(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut said = String::new();
    BufReader::new(server.0.stdout.take().unwrap()).read_line(&mut said).unwrap();
    assert_eq!(said, "up\n", "the server ended");
    server
}

const UDP_WHO: &str = "import socket\ns=socket.socket(socket.AF_INET6,socket.SOCK_DGRAM)\ns.bind(('::',9000))\nprint('up',flush=True)\n\
                       while True:\n d,a=s.recvfrom(65535)\n s.sendto((a[0].replace('::ffff:','')+' %d'%len(d)).encode(),a)\n";

fn udp_who(h: &Hosts, from: &str, to: &str, port: u16, bytes: usize) -> String {
    let python = format!(
        "import socket\ns=socket.socket(socket.AF_INET6 if \":\" in \"{to}\" else socket.AF_INET,socket.SOCK_DGRAM)\n\
         s.settimeout(2)\ns.sendto(b\"x\"*{bytes},(\"{to}\",{port}))\nprint(s.recv(999).decode())"
    );
    h.sh(from, &format!("python3 -c '{python}' 2>&1")).out.trim().to_owned()
}

fn published_port_works_on_every_node_with_client_address(h: &Hosts) {
    let on = "--constraint node.hostname==w1 -p 8080:80 -p 9000:9000/udp";
    h.ok("m1", &format!("service create -d --stop-grace-period 200ms --name d1 {on} {WHO}"));
    let task = h.until_running("m1", "d1", 1).remove(0);
    let udp = beside(h, &task, UDP_WHO);
    until("the page is there", || answers(h, "client", "w1", 8080));
    let nodes = ["m1", "w1", "w2"];
    for entry in nodes {
        let to = addr(h, entry).to_string();
        until(&format!("{entry} knows"), || answers(h, "client", entry, 8080));
        for from in ["client", "m1", "w1", "w2"] {
            let seen = addr(h, from).to_string();
            let page = who(h, from, &to, 8080);
            assert!(page.ends_with(&format!("sees [{seen}]")), "{from} at {entry}: {page}");
            let said = udp_who(h, from, &to, 9000, 10);
            assert_eq!(said, format!("{seen} 10"), "udp: {from} at {entry}");
        }
        let said = udp_who(h, "client", &to, 9000, 30_000);
        assert_eq!(said, format!("{} 30000", addr(h, "client")), "in many packets, at {entry}");
        let own = h.inspect("m1", &format!("node inspect {entry}"))["Network"]["EntryAddrs"][0].clone();
        let own = own.as_str().unwrap();
        assert!(who(h, entry, "127.0.0.1", 8080).ends_with(&format!("sees [{own}]")));
        assert_eq!(udp_who(h, entry, "127.0.0.1", 9000, 10), format!("{own} 10"));
        assert!(who(h, entry, "[::1]", 8080).contains("sees"), "[::1] of {entry}");
        assert!(udp_who(h, entry, "::1", 9000, 10).ends_with(" 10"), "[::1] of {entry}, udp");
        let six = |host: &str| h.cluster.hosts().iter().find(|r| r.name == host).unwrap().address6;
        let page = who(h, "client", &format!("[{}]", six(entry)), 8080);
        assert!(page.ends_with(&format!("sees [{}]", six("client"))), "IPv6 at {entry}: {page}");
    }
    tasks_that_call_a_port_are_seen_as_themselves(h, &task);
    h.refused(
        "m1",
        "service create -d --stop-grace-period 200ms --name d3 -p 8080:80 demo:1",
        "port '8080' is already in use by service",
    );
    drop(udp);
    h.ok("m1", "service rm d1");
    until("no port answers", || nodes.iter().all(|entry| !answers(h, "client", entry, 8080)));
    h.until_no_containers();
}

/// Calls through the caller's own node, through the called task's, and through one with neither.
fn tasks_that_call_a_port_are_seen_as_themselves(h: &Hosts, task: &TaskRow) {
    let on = "--network app --constraint node.hostname==m1";
    h.ok("m1", &format!("service create -d --stop-grace-period 200ms --name caller {on} demo:1 sleep 1000"));
    let caller = h.until_running("m1", "caller", 1).remove(0);
    for entry in ["m1", "w1", "w2"] {
        let runs = h.cluster.hosts().iter().find(|host| host.name == entry).unwrap();
        for (to, family) in [(runs.address.to_string(), "-4"), (format!("[{}]", runs.address6), "-6")] {
            let own = on_its_network(h, &caller, &format!("ip {family} -o addr show dev gw0 scope global"));
            let own =
                own.out.split_whitespace().nth(3).and_then(|net| net.split('/').next()).unwrap().to_owned();
            let call = format!("wget -qO- http://{to}:8080/cgi-bin/who");
            let seen =
                |page: &Said| page.out.trim().replace("::ffff:", "").ends_with(&format!("sees [{own}]"));
            let page = inside(h, &caller, &call);
            assert!(seen(&page), "{own} at {entry}: {page}");
            // A task that calls itself through the port gets an answer too.
            let page = inside(h, task, &call);
            assert!(page.out.contains("sees"), "from the task at {entry}: {page}");
        }
    }
    h.ok("m1", "service rm caller");
}

fn services_reach_each_other_by_name(h: &Hosts) {
    h.ok("m1", "service create -d --stop-grace-period 200ms --name a --network app --constraint node.hostname==m1 demo:1 sleep 1000");
    h.ok("m1", &format!("service create -d --stop-grace-period 200ms --name b --replicas 2 --network name=app,alias=db --constraint node.role==worker {WHO}"));
    let a = h.until_running("m1", "a", 1).remove(0);
    let b = h.until_running("m1", "b", 2);
    let mut tasks: Vec<_> = b.iter().map(|task| own_addr(h, task, "eth0")).collect();
    tasks.sort();
    until("all tasks are named", || names(h, &a, "tasks.b") == tasks);
    let [vip] = names(h, &a, "b")[..] else { panic!("not one virtual address: {:?}", names(h, &a, "b")) };
    assert!(!tasks.contains(&vip));
    assert_eq!((names(h, &a, "db"), names(h, &a, "B")), (vec![vip], vec![vip]));
    assert!(names(h, &a, "nobody.invalid").is_empty());
    let page = || inside(h, &a, "wget -qO- http://b/cgi-bin/who").out;
    until("the page is there", || page().contains("sees"));
    let own = own_addr(h, &a, "eth0");
    let pages: Vec<String> = (0..30).map(|_| page()).collect();
    assert!(pages.iter().all(|page| page.contains(&format!("sees [::ffff:{own}]"))), "{pages:?}");
    for task in &b {
        assert!(pages.iter().any(|page| page.starts_with(&task.id[..12])), "{} never answers", task.id);
        // The task also reaches its own virtual address.
        assert!(inside(h, task, "wget -qO- http://b/cgi-bin/who").out.contains("sees"));
        let said = inside(h, &a, &format!("ping -c 1 -W 2 {}", own_addr(h, task, "eth0")));
        assert_eq!(said.code, 0, "{said}");
    }
    h.ok("m1", "service rm a b");
    h.until_no_containers();
}

fn ports_of_one_address(h: &Hosts) {
    let ports = format!("-p 127.0.0.1:8081:80 -p [::1]:8082:80 -p {}:8083:80", addr(h, "w2"));
    h.ok("m1", "network create -d bridge here");
    h.ok("m1", "network create --opt com.docker.network.driver.mtu=1000 small");
    let on = "--stop-grace-period 200ms --replicas 2 --network here --network small";
    h.ok("m1", &format!("service create -d --name one {on} --constraint node.role==worker {ports} {WHO}"));
    let tasks = h.until_running("m1", "one", 2);
    let open = |host: &str, to: &str, port| who(h, host, to, port).contains("sees");
    until("they are open", || open("m1", "127.0.0.1", 8081) && open("m1", "[::1]", 8082));
    until("on one node", || open("client", &addr(h, "w2").to_string(), 8083));
    let others = [("[::1]", 8081), ("127.0.0.1", 8082), (&addr(h, "m1").to_string(), 8083)];
    assert!(others.iter().all(|(to, port)| !open("m1", to, *port)), "each on its own address only");
    h.refused("m1", "service create -d --name p -p 2377:80 demo:1", "reserved for manager traffic");
    // On a bridge network each node has only its own tasks.
    for task in &tasks {
        let own = own_addr(h, task, "eth0");
        until("its name is the one here", || names(h, task, "tasks.one").first() == Some(&own));
        assert_eq!(names(h, task, "tasks.one").len(), 1);
        assert!(on_its_network(h, task, "ip -o link show eth1").out.contains("mtu 1000"));
    }
    h.ok("m1", "service rm one");
    h.until_no_containers();
    h.ok("m1", "network rm here small");
}

/// The port is open only on the task's node, and a program that already uses it there keeps it.
fn host_mode_port_and_a_port_in_use(h: &Hosts) {
    let page = "import socket\ns=socket.create_server(('',8086))\nwhile True:\n c,_=s.accept()\n c.recv(999)\n \
                c.send(b'HTTP/1.0 200 OK\\r\\n\\r\\nmine')\n c.close()\n";
    let net = format!("--net=/run/netns/swarm-{}-w2", h.cluster.name());
    let mut program = Beside(Command::new("nsenter").args([&*net, "python3", "-c", page]).spawn().unwrap());
    until("a program of w2 listens", || h.sh("w2", "curl -s -m 5 localhost:8086").out == "mine");
    let ports = "-p mode=host,published=8084,target=80 -p 8086:80";
    let on = format!("--stop-grace-period 200ms --constraint node.hostname==w1 {ports}");
    h.ok("m1", &format!("service create -d --name d6 {on} {WHO}"));
    h.until_running("m1", "d6", 1);
    until("it answers where it is", || answers(h, "client", "w1", 8084) && answers(h, "client", "w1", 8086));
    assert!(!answers(h, "client", "w2", 8084));
    let of_w2 = format!("curl -s -m 5 {}:8086", addr(h, "w2"));
    until("w2 says it", || {
        h.ok("m1", "node inspect --pretty w2").contains("is listening on it and keeps it")
    });
    assert_eq!(h.sh("client", &of_w2).out, "mine");
    program.0.kill().unwrap();
    let limit = Duration::from_secs(60);
    until_in(limit, "the port leads to the service", || answers(h, "client", "w2", 8086));
    h.ok("m1", "service rm d6");
    h.until_no_containers();
}

fn dnsrr_returns_task_addresses(h: &Hosts) {
    h.ok(
        "m1",
        "service create -d --stop-grace-period 200ms --name rr --replicas 3 --network app --endpoint-mode dnsrr demo:1 sleep 1000",
    );
    let rr = h.until_running("m1", "rr", 3);
    let mut tasks: Vec<_> = rr.iter().map(|task| own_addr(h, task, "eth0")).collect();
    tasks.sort();
    until("its name is all its tasks", || names(h, &rr[0], "rr") == tasks);
    h.refused(
        "m1",
        "service create -d --stop-grace-period 200ms --name rrp --endpoint-mode dnsrr --network app -p 8085:80 demo:1",
        "dnsrr",
    );
    h.ok("m1", "service rm rr");
    h.until_no_containers();
}

fn packets_of_all_sizes_pass(h: &Hosts) {
    h.ok("m1", "network create --opt encrypted=false clear");
    for network in ["app", "clear"] {
        h.ok("m1", &format!("service create -d --stop-grace-period 200ms --name big --mode global --network {network} {WHO}"));
        let big = h.until_running("m1", "big", 3);
        let (one, two) = (&big[0], &big[1]);
        let to = own_addr(h, two, "eth0");
        let said = on_its_network(h, one, "ip -o link show eth0");
        let mtu = said.out.split_whitespace().skip_while(|w| *w != "mtu").nth(1).unwrap();
        let mtu: u32 = mtu.parse().unwrap();
        assert_eq!(mtu, if network == "app" { 1390 } else { 1450 });
        until("the first packet", || on_its_network(h, one, &format!("ping -c 1 -W 1 {to}")).code == 0);
        let ping = |flags: &str| on_its_network(h, one, &format!("ping -c 1 -W 2 {flags} {to}"));
        for flags in [format!("-M do -s {}", mtu - 28), "-s 1400".into(), "-s 8000".into(), "-s 60000".into()]
        {
            assert_eq!(ping(&flags).code, 0, "{network}: {flags}");
        }
        let said = ping(&format!("-M do -s {}", mtu - 27));
        assert!(said.code != 0 && said.out.contains("0 received"), "{said}");
        until("the page is there", || inside(h, two, "ls -l /w/big").out.contains("20000000"));
        let got = on_its_network(h, one, &format!("curl -s -m 20 http://{to}/big | wc -c"));
        assert_eq!(got.out.trim(), "20000000", "{network}: {got}");
        h.ok("m1", "service rm big");
        h.until_no_containers();
    }
    h.ok("m1", "network rm clear");
}

fn traffic_between_nodes_is_encrypted(h: &Hosts) {
    h.ok("m1", "network create --opt encrypted=false clear");
    for (network, encrypted) in [("clear", false), ("app", true)] {
        h.ok(
            "m1",
            &format!(
                "service create -d --stop-grace-period 200ms --name s --mode global --network {network} {WHO}"
            ),
        );
        let tasks = h.until_running("m1", "s", 3);
        let to = own_addr(h, &tasks[1], "eth0");
        let call = || on_its_network(h, &tasks[0], &format!("curl -s -m 5 http://{to}/cgi-bin/who?{WORD}"));
        until("the page is there", || call().out.contains("sees"));
        let capture = Capture::start(h);
        for _ in 0..20 {
            assert!(call().out.contains("sees"));
        }
        let (clear, tunnel) = capture.end();
        assert!((clear == 0) == encrypted, "{network}: {clear} frames with the word, {tunnel} of the tunnel");
        assert!(!encrypted || tunnel > 20, "{network}: {tunnel}");
        hosts_do_not_track_what_tasks_send(h, || assert!(call().out.contains("sees")));
        h.ok("m1", "service rm s");
        h.until_no_containers();
    }
    h.ok("m1", "network rm clear");
}

fn predefined_networks(h: &Hosts) {
    let on = "--constraint node.hostname==w1";
    h.ok(
        "m1",
        &format!(
            "service create -d --stop-grace-period 200ms --name host --network host {on} demo:1 sleep 1000"
        ),
    );
    h.ok(
        "m1",
        &format!(
            "service create -d --stop-grace-period 200ms --name none --network none {on} demo:1 sleep 1000"
        ),
    );
    h.ok("m1", &format!("service create -d --stop-grace-period 200ms --name bridge --network bridge {on} demo:1 sleep 1000"));
    h.ok("m1", &format!("service create -d --stop-grace-period 200ms --name plain {on} demo:1 sleep 1000"));
    let task = |name: &str| h.until_running("m1", name, 1).remove(0);
    let devices = |name: &str| inside(h, &task(name), "ls /sys/class/net").out.replace('\n', " ");
    let host = inside(h, &task("host"), "ip -4 -o addr show eth0").out;
    assert!(host.contains(&addr(h, "w1").to_string()), "{host}");
    assert_eq!(devices("none").trim(), "lo");
    assert_eq!(devices("bridge").trim(), "gw0 lo");
    assert_eq!(devices("plain").trim(), "eth0 lo");
    // Both lead outside, with the node's address.
    for name in ["bridge", "plain"] {
        let output = inside(h, &task(name), &format!("ping -c 1 -W 2 {}", addr(h, "client")));
        assert_eq!(output.code, 0, "{name}: {output}");
    }
    h.ok("m1", "service rm host none bridge plain");
    h.until_no_containers();
}

fn unused_networks_are_pruned(h: &Hosts) {
    h.ok("m1", "network create --label once idle");
    h.ok("m1", "network create --label once busy");
    h.ok("m1", "service create -d --stop-grace-period 200ms --name on --network busy demo:1 sleep 1000");
    h.until_running("m1", "on", 1);
    let prune = || h.ok("m1", "network prune -f --filter label=once");
    assert_eq!(prune().trim(), "Deleted Networks:\nidle");
    h.ok("m1", "service rm on");
    until("the other is pruned too", || prune().contains("busy"));
    assert_eq!(prune().trim(), "", "nothing is left");
}

pub(crate) fn every_node_has_what_it_is_to_have(h: &Hosts) {
    let mut said = None;
    let agree = poll(PATIENCE, || {
        let said = said.insert(h.ctl("m1", "network check"));
        said.code == 0 && (said.out.contains("agree") || said.out.contains("in the desired state"))
    });
    assert!(agree, "{}", said.unwrap());
}

/// Connection tracking would cost two entries for each connection of a task, on both hosts. `call` sends data.
fn hosts_do_not_track_what_tasks_send(h: &Hosts, call: impl Fn()) {
    let mut tracked = String::new();
    // Connections from before the rules are forgotten after two minutes at the latest; new ones are not
    // tracked.
    let is_free = poll(Duration::from_secs(130), || {
        call();
        let look = |host| h.sh(host, "grep dport=4789 /proc/net/nf_conntrack").out;
        tracked = ["m1", "w1", "w2"].map(look).concat();
        tracked.is_empty()
    });
    assert!(is_free, "tracked:\n{tracked}");
}

fn dead_task_leaves_names_and_virtual_addresses(h: &Hosts) {
    h.ok("m1", "service create -d --stop-grace-period 200ms --name a --network app --constraint node.hostname==m1 demo:1 sleep 1000");
    h.ok(
        "m1",
        &format!(
            "service create -d --stop-grace-period 200ms --name b --replicas 2 --network app --constraint node.role==worker {WHO}"
        ),
    );
    let a = h.until_running("m1", "a", 1).remove(0);
    let b = h.until_running("m1", "b", 2);
    let dead = b.iter().find(|task| task.node == "w2").unwrap();
    let gone = own_addr(h, dead, "eth0");
    until("both are named", || names(h, &a, "tasks.b").len() == 2);
    h.cluster.kill("w2").unwrap();
    until("it is Down", || h.node("m1", "w2").is_some_and(|row| row["Status"] == "Down"));
    until_in(Duration::from_secs(2), "its address is not answered", || {
        !names(h, &a, "tasks.b").contains(&gone)
    });
    let b = h.until_running("m1", "b", 2);
    // A task counts as serving as soon as its container runs; this program may need a moment until it listens.
    for addr in b.iter().map(|task| own_addr(h, task, "eth0")) {
        let call = format!("wget -qO- http://{addr}/cgi-bin/who");
        until(&format!("{addr} answers"), || inside(h, &a, &call).out.contains("sees"));
    }
    for _ in 0..20 {
        assert!(!names(h, &a, "tasks.b").contains(&gone));
        let page = inside(h, &a, "wget -qO- http://b/cgi-bin/who");
        assert!(page.out.contains("sees"), "{page}");
    }
    h.ok("m1", "service rm a b");
    h.cluster.start("w2").unwrap();
    h.until_node("m1", "w2", "Status", "Ready");
    h.until_no_containers();
}

fn a_node_that_leaves_keeps_nothing(h: &Hosts) {
    h.ok("m1", &format!("service create -d --stop-grace-period 200ms --name c --mode global --network app -p 8080:80 {WHO}"));
    h.until_running("m1", "c", 3);
    until("w1 leads to a task", || answers(h, "client", "w1", 8080));
    h.ok("w1", "leave");
    // Forwarding stays on until the next boot, and so do its guard and the record of that.
    let left = "ip -o link | grep -o 'sw-[^:@]*'; nft list tables | grep -v sw_forward; ip rule | grep -v 'lookup \\(local\\|main\\|default\\)'; \
                ip route show table all | grep 'proto 83\\|240.83'";
    until("nothing of ours is left on w1", || h.sh("w1", left).out.trim().is_empty());
    let run = h.cluster.state_dir("w1").parent().unwrap().join("run/netns");
    let files =
        std::fs::read_dir(run).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert_eq!(Vec::from_iter(files.filter(|name| !name.starts_with("forwarding."))), [""; 0]);
    assert_eq!(tunnel_of(h, "w1"), Vec::<i32>::new());
    assert_eq!(tunnel_of(h, "w2").len(), 1);
    h.ok("m1", "service rm c");
    h.until_no_containers();
    let carried = || ["m1", "w2"].iter().any(|host| !tunnel_of(h, host).is_empty());
    until("no network needs a tunnel, and no node has one", || !carried());
}
