//! Networks keep working while daemons are killed, replaced or stopped, and without managers.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hickory_proto::rr::RecordType;
use serde_json::Value;
use swarm_deploy_dev::Programs;
use swarm_tests::hosts::{Hosts, Inside, TaskRow, poll, until, until_in};

use crate::dns_query::{LOCAL, udp_within};
use crate::networks::{
    Beside, WHO, addr, addresses_of, answers, beside, every_node_has_what_it_is_to_have, names, own_addr,
    pid_command, who,
};

#[test]
fn networks_work_without_daemons_and_managers() {
    let package = tempfile::tempdir().unwrap();
    let mut hosts = Hosts::up_with(1, 2, |settings| install(&mut settings.programs, package.path()));
    hosts.expect_log(&[
        "node is down",
        "restored network state that another program had changed",
        "the device sw-wg0 was changed",
    ]);
    hosts.expect_log(&["the tunnel process exited unexpectedly", "unfinished last write of the raft log"]);
    hosts.ok("m1", "network create app");
    let service = "service create -d --stop-grace-period 200ms --name web --replicas 2 --constraint node.role==worker --network app";
    hosts.ok("m1", &format!("{service} -p 8080:80 {WHO}"));
    let web = hosts.until_running("m1", "web", 2);
    until("the port leads to both", || {
        answers(&hosts, "client", "m1", 8080) && answers(&hosts, "client", "w1", 8080)
    });
    traced_rules_exist(&hosts);
    destroyed_rules_and_devices_are_repaired(&hosts);
    connections_outlive_daemons(&hosts, &web, package.path());
    tasks_talk_while_all_daemons_are_dead(&hosts, &web);
    killed_tunnel_process_is_replaced_at_once(&hosts, &web);
    networks_work_without_managers(&hosts, &web);
    hosts.end();
}

/// The rules that `network trace` lists for a port and for a name exist, and lead to the listed tasks.
fn traced_rules_exist(h: &Hosts) {
    let run_dir = h.cluster.state_dir("w1").parent().unwrap().join("run");
    for target in ["web:8080", "web"] {
        let text = h.ok("m1", &format!("network trace --format json {target}"));
        let way: Value = serde_json::from_str(&text).unwrap();
        let backends =
            way.get("Backends").unwrap_or_else(|| &way["Networks"][0]["Backends"]).as_array().unwrap();
        let addrs: Vec<_> = backends.iter().map(|task| task["Addrs"][0].as_str().unwrap()).collect();
        assert_eq!(addrs.len(), 2, "{text}");
        let rules = way["Rules"].as_array().unwrap();
        assert!(rules.iter().any(|rule| rule["Network"] == "app"), "{text}");
        for rule in rules {
            let command = rule["Command"].as_str().unwrap().replace("/run/swarmd", run_dir.to_str().unwrap());
            let chain = h.sh("w1", &command);
            assert_eq!(chain.code, 0, "{target}: {command}: {chain}");
            // Rules of the port lead to the tasks' addresses on the ingress network, those of the name to other
            // addresses.
            let is_of_name = rule["Network"] == "app";
            if rule["Family"] == "ip" && is_of_name != target.contains(':') {
                assert!(addrs.iter().all(|addr| chain.out.contains(addr)), "{target}: {addrs:?}: {chain}");
            }
        }
    }
}

fn destroyed_rules_and_devices_are_repaired(h: &Hosts) {
    let to = addr(h, "m1").to_string();
    for harm in [
        "nft flush ruleset",
        "ip link del sw-ing",
        "ip link set sw-wg0 down",
        "ip route flush proto 83",
        "sysctl -qw net.ipv4.ip_forward=0",
    ] {
        let said = h.sh("m1", harm);
        assert_eq!(said.code, 0, "{harm}: {said}");
        let began = Instant::now();
        let repaired = poll(Duration::from_secs(10), || who(h, "client", &to, 8080).contains("sees"));
        assert!(repaired && began.elapsed() < Duration::from_secs(4), "after {harm}: {:?}", began.elapsed());
    }
}

/// Sends a byte every tenth of a second on one connection; prints the number of answers.
const SPEAK: &str = "import socket,sys,time\ns=socket.create_connection((sys.argv[1],int(sys.argv[2])),5)\ns.settimeout(8)\n\
                     n=0\nwhile True:\n s.sendall(b\"x\")\n assert s.recv(1)==b\"x\"\n n+=1\n print(n,flush=True)\n time.sleep(0.1)\n";

const ECHO: &str = "import socket,threading\ns=socket.socket();s.setsockopt(1,2,1);s.bind((\"\",80+7000));s.listen();print(\"up\",flush=True)\n\
                    def f(c):\n while True:\n  d=c.recv(9)\n  if not d: return\n  c.sendall(d)\n\
                    while True: threading.Thread(target=f,args=(s.accept()[0],),daemon=True).start()\n";

fn speaker(h: &Hosts, pid: &str, to: &str, port: u16, file: &str) -> (Beside, std::path::PathBuf) {
    let path = h.scratch().join(file);
    let out = std::fs::File::create(&path).unwrap();
    let mut command = Command::new("nsenter");
    command.args(["-t", pid, "-n", "python3", "-c", SPEAK, to, &port.to_string()]);
    let child = command.stdin(Stdio::null()).stdout(out).spawn().unwrap();
    (Beside(child), path)
}

fn count(path: &std::path::Path) -> u32 {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.lines().last().and_then(|line| line.parse().ok()).unwrap_or(0)
}

const PACKAGE: [&str; 2] = ["swarmd", "swarmd-shim"];

/// Copies the daemon's programs to a directory where they can be replaced.
fn install(programs: &mut Programs, dir: &Path) {
    for name in PACKAGE {
        std::fs::copy(programs.swarmd.with_file_name(name), dir.join(name)).unwrap();
    }
    programs.swarmd = dir.join("swarmd");
}

/// Replaces the programs by ones with another version number, in the way of package managers: new files with
/// the old names, while the old ones run. Returns the new version.
fn upgrade(dir: &Path) -> String {
    let old = env!("CARGO_PKG_VERSION");
    let new = format!("{}{}", &old[..old.len() - 1], if old.ends_with('9') { '8' } else { '9' });
    let change = format!("s/{}/{new}/g", old.replace('.', "\\."));
    let files = PACKAGE.map(|name| dir.join(name));
    assert!(
        Command::new("sed").env("LC_ALL", "C").args(["-i", &change]).args(files).status().unwrap().success()
    );
    new
}

fn connections_outlive_daemons(h: &Hosts, web: &[TaskRow], package: &Path) {
    let _echo: Vec<Beside> = web.iter().map(|task| beside(h, task, ECHO)).collect();
    let pids: Vec<String> = web.iter().map(|task| h.pid_of("m1", &task.id).to_string()).collect();
    // Connections from task to task, over the virtual address and directly, encrypted.
    let two = own_addr(h, &web[1], "eth0").to_string();
    let vip = names(h, &web[0], "web")[0].to_string();
    let mut all = [speaker(h, &pids[0], &two, 7080, "straight"), speaker(h, &pids[0], &vip, 7080, "vip")];
    until("all speak", || all.iter().all(|(_, path)| count(path) > 3));
    let said: Vec<u32> = all.iter().map(|(_, path)| count(path)).collect();
    let carriers = || ["w1", "w2"].map(|host| tunnel_of(h, host));
    let before = carriers();
    assert!(before.iter().all(|pids| pids.len() == 1), "one process carries each node's tunnel: {before:?}");
    let mut version = String::new();
    let asked = ask_during(&h.inside_task("m1", &web[0]), "web", || {
        for n in 0..20 {
            if n == 10 {
                version = upgrade(package);
            }
            let host = ["w1", "w2", "m1"][n % 3];
            h.cluster.kill_daemon(host).unwrap();
            h.cluster.start(host).unwrap();
        }
    });
    println!("{asked} questions for a name were answered while daemons were killed and started");
    assert!(asked > 20, "{asked}");
    for ((child, path), before) in all.iter_mut().zip(said) {
        assert_eq!(child.0.try_wait().unwrap(), None, "the connection broke: {}", path.display());
        until("it goes on", || count(path) > before + 20);
    }
    assert_eq!(carriers(), before, "none of them was touched");
    let is_new = |row: &Value| row["Status"] == "Ready" && row["EngineVersion"] == version;
    until("all nodes are back, and upgraded", || h.rows("m1", "node ls").iter().all(is_new));
    let now = h.until_running("m1", "web", 2);
    assert_eq!(now.iter().map(|t| &t.id).collect::<Vec<_>>(), web.iter().map(|t| &t.id).collect::<Vec<_>>());
}

/// Looks a name up repeatedly while `done` runs; no query may be refused. Queries that a killed daemon had
/// already read are lost and repeated, like by any resolver. Returns the number of queries.
fn ask_during(from: &Inside, name: &str, done: impl FnOnce()) -> u32 {
    let (is_over, began) = (AtomicBool::new(false), Instant::now());
    let again = || {
        let mut count = 0;
        while !is_over.load(Ordering::Relaxed) && began.elapsed() < Duration::from_secs(300) {
            // Time limit of usual resolvers. With a longer one a single lost query could outlast everything
            // that `done` does.
            let ask = || udp_within(Duration::from_secs(1), LOCAL, name, RecordType::A, None);
            let is_lost = |e: &io::Error| matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
            let mut replies = std::iter::repeat_with(ask).take(10);
            let reply = replies.find(|reply| !reply.as_ref().is_err_and(is_lost));
            let reply = reply.unwrap_or_else(|| panic!("question {count}: no answer to ten in ten seconds"));
            let reply = reply.unwrap_or_else(|e| panic!("question {count}: {e}"));
            assert_eq!(reply.data.len(), 1, "question {count}: {reply:?}");
            count += 1;
            std::thread::sleep(Duration::from_millis(1));
        }
        count
    };
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| from.run(again));
        done();
        is_over.store(true, Ordering::Relaxed);
        asking.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Returns the processes of a host's tunnel.
pub(crate) fn tunnel_of(h: &Hosts, host: &str) -> Vec<i32> {
    residents_of(h, host, "tunnel")
}

/// Returns the processes that write to the log in a folder of a host's daemon.
pub(crate) fn residents_of(h: &Hosts, host: &str, folder: &str) -> Vec<i32> {
    let log = h.cluster.state_dir(host).parent().unwrap().join(format!("run/{folder}/log"));
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let ours = |pid: &i32| std::fs::read_link(format!("/proc/{pid}/fd/2")).is_ok_and(|path| path == log);
    pids.filter(ours).collect()
}

/// No daemon runs anywhere, so there is no manager either.
fn tasks_talk_while_all_daemons_are_dead(h: &Hosts, web: &[TaskRow]) {
    let _echo: Vec<Beside> = web.iter().map(|task| beside(h, task, ECHO)).collect();
    let pids: Vec<String> = web.iter().map(|task| h.pid_of("m1", &task.id).to_string()).collect();
    let two = own_addr(h, &web[1], "eth0").to_string();
    let vip = names(h, &web[0], "web")[0].to_string();
    let (mut old, old_path) = speaker(h, &pids[0], &two, 7080, "old");
    until("it speaks", || count(&old_path) > 3);
    let nodes = ["m1", "w1", "w2"];
    nodes.iter().for_each(|host| h.cluster.kill_daemon(host).unwrap());
    let ping = pid_command(&pids[0], &["-n", "ping", "-c", "50", "-i", "0.02", "-W", "5", &two]);
    assert!(ping.out.contains("50 received"), "while all daemons are dead: {ping}");
    for own in ["127.0.0.1", "[::1]"] {
        assert!(who(h, "w1", own, 8080).contains("sees"), "{own} while all daemons are dead");
    }
    // Checks old connections and new ones, direct and over the virtual address.
    let before = count(&old_path);
    let new = [(&two, "new"), (&vip, "new-vip")].map(|(to, file)| speaker(h, &pids[0], to, 7080, file));
    until("new ones speak", || new.iter().all(|(_, path)| count(path) > 20));
    until("the old one goes on", || count(&old_path) > before + 20);
    assert_eq!(old.0.try_wait().unwrap(), None, "the connection broke");
    nodes.iter().for_each(|host| h.cluster.start(host).unwrap());
    until("all nodes are back", || {
        h.try_rows("m1", "node ls").is_some_and(|rows| rows.iter().all(|row| row["Status"] == "Ready"))
    });
}

fn killed_tunnel_process_is_replaced_at_once(h: &Hosts, web: &[TaskRow]) {
    let _echo = beside(h, &web[1], ECHO);
    let pid = h.pid_of("m1", &web[0].id).to_string();
    let two = own_addr(h, &web[1], "eth0").to_string();
    let (mut child, path) = speaker(h, &pid, &two, 7080, "replaced");
    until("it speaks", || count(&path) > 3);
    for host in ["w1", "w2", "w1"] {
        let [carrier] = tunnel_of(h, host)[..] else { panic!("not one: {:?}", tunnel_of(h, host)) };
        let before = count(&path);
        let said = h.sh(host, &format!("kill -9 {carrier}"));
        assert_eq!(said.code, 0, "{said}");
        let began = Instant::now();
        until_in(
            Duration::from_secs(10),
            "another one carries it",
            || matches!(tunnel_of(h, host)[..], [now] if now != carrier),
        );
        until("it goes on", || count(&path) > before + 10);
        println!("the tunnel of {host} was killed, and carried on after {:?}", began.elapsed());
    }
    assert_eq!(child.0.try_wait().unwrap(), None, "the connection broke");
}

fn networks_work_without_managers(h: &Hosts, web: &[TaskRow]) {
    let pid = h.pid_of("m1", &web[0].id).to_string();
    let workers = ["w1", "w2"];
    h.cluster.kill_daemon("m1").unwrap();
    let page = |entry: &str| who(h, "client", &addr(h, entry).to_string(), 8080).contains("sees");
    let lookup = || addresses_of(&pid_command(&pid, &["-n", "-m", "--root", "nslookup", "tasks.web"])).len();
    for again in [false, true] {
        if again {
            // Starts daemons while no manager runs.
            for host in workers {
                h.cluster.kill_daemon(host).unwrap();
                h.cluster.start(host).unwrap();
            }
        }
        until("names are answered", || lookup() == 2);
        // Also through the manager's node, whose daemon is dead.
        let entries = ["m1", "w1", "w2"];
        entries.iter().for_each(|entry| until(&format!("{entry} leads to a task"), || page(entry)));
        let said = h.sh("w1", "nft flush ruleset");
        assert_eq!(said.code, 0, "{said}");
        until_in(Duration::from_secs(4), "repaired without managers", || page("w1"));
    }
    h.cluster.start("m1").unwrap();
    until("all nodes are back", || {
        h.try_rows("m1", "node ls").is_some_and(|rows| rows.iter().all(|row| row["Status"] == "Ready"))
    });
    every_node_has_what_it_is_to_have(h);
}
