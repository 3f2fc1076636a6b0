//! Containers that are no tasks on networks of the cluster, and networks with settings that differ between
//! nodes.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, Said, poll, until, words};

/// Web page with the name of the task and the address of the client.
const WHO: &str = "demo:1 sh -c 'mkdir -p /w/cgi-bin; printf \"#!/bin/sh\\necho; echo $(hostname) sees \
                   \\$REMOTE_ADDR\\n\" > /w/cgi-bin/who; chmod +x /w/cgi-bin/who; exec httpd -f -p 80 -h /w'";

#[test]
fn external_containers_join_networks() {
    let mut hosts = Hosts::patient(1, 2);
    hosts.expect_log(&["cannot resolve external names", "no resolver in /etc/resolv.conf"]);
    hosts.ok("m1", "network create --attachable back");
    hosts.ok("m1", "network create closed");
    let on = "--stop-grace-period 200ms --hostname web --constraint node.hostname==w2 --network back";
    hosts.ok("m1", &format!("service create -d --name web {on} {WHO}"));
    hosts.until_running("m1", "web", 1);
    let tool = Container::start();
    let addr = container_and_tasks_reach_each_other(&hosts, &tool);
    refused_connect_leaves_nothing(&hosts, &addr);
    interrupted_connect_leaves_nothing(&hosts);
    program_of_the_host_runs_on_a_network(&hosts);
    it_outlives_the_daemon(&hosts, &tool);
    leaving_node_disconnects_its_containers(&hosts, &tool);
    hosts.end();
}

/// Container like those of other engines: a process with its own network namespace. Answers on port 80.
struct Container(Child);

impl Container {
    fn start() -> Container {
        let mut command = Command::new("unshare");
        let serve = "import http.server as h\nclass P(h.BaseHTTPRequestHandler):\n def do_GET(s):\n  \
                     s.send_response(200);s.end_headers();s.wfile.write(b'a tool')\n log_message=lambda *a:0\n\
                     h.HTTPServer(('',80),P).serve_forever()";
        command.args(["-n", "python3", "-c", serve]).stdin(Stdio::null());
        Container(command.spawn().unwrap())
    }

    fn sh(&self, line: &str) -> Said {
        let pid = self.0.id().to_string();
        let output = Command::new("nsenter").args(["-t", &pid, "-n", "sh", "-c", line]).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Said { code: output.status.code().unwrap_or(-1), out: text(output.stdout), err: text(output.stderr) }
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

fn connected(h: &Hosts) -> Vec<String> {
    let network = h.inspect("m1", "network inspect back");
    let containers = network["Containers"].as_object().unwrap().values();
    containers
        .map(|c| format!("{} on {}", c["Name"].as_str().unwrap(), c["Node"].as_str().unwrap()))
        .collect()
}

/// Returns true if the container reaches the page of the service.
fn calls_web(tool: &Container, addr: &str) -> bool {
    tool.sh(&format!("curl -gs -m 5 http://{addr}/cgi-bin/who")).out.contains("web sees")
}

fn container_and_tasks_reach_each_other(h: &Hosts, tool: &Container) -> String {
    let pid = tool.0.id();
    h.refused("w1", &format!("network connect closed {pid}"), "it was not created with --attachable");
    h.refused("w1", &format!("network connect nothing {pid}"), "network nothing not found");
    let said = h.ctl("w1", &format!("network connect --name tool back {pid}"));
    assert_eq!(said.code, 0, "{said}");
    let addr = said.out.trim().to_owned();
    assert_eq!(connected(h), ["tool on w1"]);
    let gateway = said.err.trim_end_matches(['.', '\n']).rsplit(' ').next().unwrap().to_owned();
    let name = tool.sh(&format!("busybox nslookup web {gateway}"));
    let vip = name.out.lines().rfind(|l| l.starts_with("Address")).and_then(|l| l.rsplit(' ').next());
    until("the container calls the service", || calls_web(tool, vip.unwrap_or_else(|| panic!("{name}"))));
    let web = h.until_running("m1", "web", 1).remove(0);
    let pid = h.pid_of("m1", &web.id).to_string();
    let inside = |words: &[&str]| {
        let output = Command::new("nsenter").args(["-t", &pid, "-n"]).args(words).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    until("the service finds the container", || {
        inside(&["-m", "--root", "nslookup", "tool"]).contains(&format!("Address: {addr}\n"))
    });
    until("the service calls the container", || {
        inside(&["curl", "-s", "-m", "5", &format!("http://{addr}/")]) == "a tool"
    });
    h.refused("m1", "network rm back", "in use by service web");
    assert_eq!(h.ctl("m1", "network ls --filter dangling=true --format {{.Name}}").out, "closed\n");
    addr
}

fn refused_connect_leaves_nothing(h: &Hosts, taken: &str) {
    let other = Container::start();
    let pid = other.0.id();
    h.refused(
        "w2",
        &format!("network connect --ip {taken} back {pid}"),
        &format!("address {taken} of network back is in use"),
    );
    h.refused(
        "w2",
        &format!("network connect --name web back {pid}"),
        "the name `web` is in use on network back by service web",
    );
    assert_eq!(other.sh("ip -o link | wc -l").out.trim(), "1", "nothing but lo");
    assert_eq!(connected(h), ["tool on w1"]);
    let free = taken.rsplit_once('.').map(|(net, _)| format!("{net}.200")).unwrap();
    assert_eq!(h.ok("w2", &format!("network connect --name other --ip {free} back {pid}")).trim(), free);
    h.refused("w2", "network disconnect back 1", "no container 1 on this node");
    h.refused(
        "w1",
        "network disconnect back other",
        "no container other on this node is connected to network back",
    );
    h.ok("w2", &format!("network disconnect back {pid}"));
    until("the container is gone", || connected(h) == ["tool on w1"]);
    // A network that the container reaches by itself must not overlap.
    let net = taken.rsplit_once('.').map(|(net, _)| format!("{net}.0/25")).unwrap();
    other.sh(&format!("ip link add d0 type veth peer d1; ip link set d0 up; ip addr add {net} dev d0"));
    h.refused(
        "w2",
        &format!("network connect back {pid}"),
        "on its device d0, and network back has the same",
    );
    assert!(other.sh("ip route").out.contains(&format!("{net} dev d0")));
    other.sh("ip link del d0");
    assert_eq!(other.sh("ip -o link | wc -l").out.trim(), "1");
    h.ok("w2", &format!("network connect --name other back {pid}"));
    drop(other);
    until("the ended container is gone", || connected(h) == ["tool on w1"]);
}

/// No manager answers, and the user stops waiting for the connection.
fn interrupted_connect_leaves_nothing(h: &Hosts) {
    let other = Container::start();
    let connect = format!("network connect --name late back {}", other.0.id());
    h.cluster.pause("m1").unwrap();
    let mut waits = h.ctl_command("w1", &connect);
    let mut waits = waits.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    assert!(
        !poll(Duration::from_secs(1), || waits.try_wait().unwrap().is_some()),
        "the command waits for a manager"
    );
    waits.kill().unwrap();
    waits.wait().unwrap();
    h.cluster.resume("m1").unwrap();
    until("all nodes are back", || h.rows("m1", "node ls").iter().all(|row| row["Status"] == "Ready"));
    until("nothing of it is left", || connected(h) == ["tool on w1"]);
    assert_eq!(other.sh("ip -o link | wc -l").out.trim(), "1", "nothing but lo");
    // The container's name is free too.
    until("it can be connected", || h.ctl("w1", &connect).code == 0);
    h.ok("w1", "network disconnect back late");
    until("the container is gone", || connected(h) == ["tool on w1"]);
}

fn program_of_the_host_runs_on_a_network(h: &Hosts) {
    // Runs a program of the host with the host's files, on a network of the cluster and with its DNS names.
    let command = |line: &str| {
        let mut command = h.ctl_command("w1", "network exec back");
        command.args(words(line));
        command
    };
    let run = |line: &str| {
        let output = command(line).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Said { code: output.status.code().unwrap_or(-1), out: text(output.stdout), err: text(output.stderr) }
    };
    let said = run("curl -gs -m 5 http://web/cgi-bin/who");
    assert!(said.code == 0 && said.out.starts_with("web sees"), "{said}");
    assert_eq!(run("sh -c 'exit 7'").code, 7);
    let missing = run("no-such-program");
    assert!(missing.code == 1 && missing.err.contains("start no-such-program"), "{missing}");
    // Killing swarmctl ends the program.
    let mut long = command("sleep 1000").spawn().unwrap();
    until("it runs", || connected(h).len() == 2);
    Command::new("kill").arg(long.id().to_string()).status().unwrap();
    assert_eq!(long.wait().unwrap().code(), Some(128 + 15));
    until("nothing is left of them", || connected(h) == ["tool on w1"]);
    assert!(!std::fs::read_to_string("/proc/mounts").unwrap().contains("resolv.conf"));
}

fn it_outlives_the_daemon(h: &Hosts, tool: &Container) {
    let devices = || tool.sh("ip -o link | cut -d: -f1,2; ip -o -4 addr").out;
    let before = devices();
    h.cluster.kill_daemon("w1").unwrap();
    h.cluster.start("w1").unwrap();
    h.until_node("m1", "w1", "Status", "Ready");
    assert_eq!(devices(), before);
    assert_eq!(connected(h), ["tool on w1"]);
    let check = h.ctl("m1", "network check back");
    assert_eq!(check.code, 0, "{check}");
}

fn leaving_node_disconnects_its_containers(h: &Hosts, tool: &Container) {
    h.ok("w1", "leave");
    until("the container has lost the network", || tool.sh("ip -o link | wc -l").out.trim() == "1");
    until("the network has lost the container", || connected(h).is_empty());
    assert_eq!(tool.sh("curl -s -m 5 http://127.0.0.1/").out, "a tool", "the container continues");
    h.refused("w1", &format!("network connect back {}", tool.0.id()), "This node is not part of a swarm");
    h.ok("m1", "service rm web");
    until("the network can be removed", || h.ctl("m1", "network rm back").code == 0);
}

#[test]
fn node_specific_network_settings() {
    let hosts = Hosts::patient(1, 2);
    for (host, net) in [("w1", "192.168.71"), ("w2", "192.168.72")] {
        let flags = format!("-o parent=eth0 --subnet {net}.0/24 --ip-range {net}.64/26");
        hosts.ok(host, &format!("network create --config-only {flags} rack"));
        hosts.refused(
            host,
            &format!("network create --config-only {flags} rack"),
            "network config rack already exists",
        );
    }
    hosts.ok("m1", "network create -d macvlan --config-from rack lan");
    // A second network with the same settings is on the same site, so it uses other addresses.
    hosts.ok("m1", "network create -d macvlan --config-from rack too");
    let spec = "--stop-grace-period 200ms --mode global demo:1 sleep 1000";
    let create = |name: &str, network: &str| {
        hosts.ok("m1", &format!("service create -d --name {name} --network {network} {spec}"));
        until("there is a task where there are settings", || hosts.running("m1", name).len() == 2);
        hosts.running("m1", name).into_iter().map(move |task| (name.to_owned(), task)).collect::<Vec<_>>()
    };
    let tasks = [create("web", "lan"), create("other", "too")].concat();
    for (service, task) in tasks {
        let net = if task.node == "w1" { "192.168.71" } else { "192.168.72" };
        let net = format!("{net}.{}/24", if service == "web" { 64 } else { 65 });
        let pid = hosts.pid_of("m1", &task.id).to_string();
        let output = Command::new("nsenter").args(["-t", &pid, "-n", "ip", "-o", "addr"]).output().unwrap();
        let addrs = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(addrs.contains(&net), "{service} on {}: {addrs}", task.node);
    }
    names_within_tasks(&hosts);
    // The nodes chose the addresses, and all other nodes know them.
    let web = hosts.running("m1", "web").remove(0);
    let pid = hosts.pid_of("m1", &web.id).to_string();
    until("the service's name has the addresses of both nodes", || {
        let named = names_within(&pid, "web");
        named.contains("Address: 192.168.71.64") && named.contains("Address: 192.168.72.64")
    });
    let waits = hosts.until_task("m1", "web", "Pending", "network config missing on 1 node");
    assert_eq!(waits.node, "m1");
    hosts.refused("w1", "network rm --config-only rack", "network config rack is in use by task other.");
    hosts.ok("m1", "service rm web other");
    until("the settings can be removed", || hosts.ctl("w1", "network rm --config-only rack").code == 0);
    hosts.end();
}

/// Returns the answer to a name lookup in a task.
fn names_within(pid: &str, name: &str) -> String {
    let ask = ["-t", pid, "-n", "-m", "--root", "nslookup", name];
    String::from_utf8_lossy(&Command::new("nsenter").args(ask).output().unwrap().stdout).into_owned()
}

/// A macvlan network connects tasks directly to their site; only names come from the cluster.
fn names_within_tasks(h: &Hosts) {
    h.ok("m1", "network create -d macvlan -o parent=eth0 --subnet 192.168.73.0/24 plain");
    h.ok("m1", "service create -d --name named --stop-grace-period 200ms --replicas 2 --network plain demo:1 sleep 1000");
    let task = h.until_running("m1", "named", 2).remove(0);
    let pid = h.pid_of("m1", &task.id).to_string();
    until("the service has its name", || {
        names_within(&pid, "named").matches("Address: 192.168.73.").count() == 2
    });
    h.ok("m1", "service rm named");
    until("the network can be removed", || h.ctl("m1", "network rm plain").code == 0);
}
