//! Creating, joining and leaving a cluster, join tokens and cluster settings.

use std::io::{BufRead, BufReader};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, poll, until};

#[test]
fn one_manager_and_its_joiners() {
    let hosts = Hosts::bare(1, 2);
    init_creates_a_cluster(&hosts);
    init_twice_is_refused(&hosts);
    join_needs_a_token(&hosts);
    token_of_another_ca_is_refused(&hosts);
    rotated_token_is_refused(&hosts);
    worker_info_has_the_manager_address(&hosts);
    worker_refuses_manager_commands(&hosts);
    settings_update_keeps_tokens(&hosts);
    cluster_settings(&hosts);
    leave_then_remove(&hosts);
    last_manager_leaves_by_force(&hosts);
    init_then_leave(&hosts);
    hosts.end();
}

fn init_creates_a_cluster(h: &Hosts) {
    assert_eq!(h.state("m1"), "inactive");
    let output = h.init("m1", "");
    assert!(output.contains("swarmctl join --token SWMTKN-1-"), "{output}");
    let info = h.info("m1");
    assert_eq!((&info["LocalNodeState"], &info["ControlAvailable"]), (&"active".into(), &true.into()));
    let nodes = h.rows("m1", "node ls");
    assert_eq!(nodes.len(), 1);
    h.until_node("m1", "m1", "Status", "Ready");
    let node = h.node("m1", "m1").unwrap();
    assert_eq!(node["Availability"], "Active");
    assert_eq!((&node["ManagerStatus"], &node["Self"]), (&"Leader".into(), &true.into()));
}

fn init_twice_is_refused(h: &Hosts) {
    let before = h.info("m1")["ClusterID"].clone();
    h.refused("m1", "init", "already part of a swarm");
    assert_eq!(h.info("m1")["ClusterID"], before);
    h.refused(
        "m1",
        &format!("join --token {} {}", h.token("m1", "worker"), h.address("m1")),
        "already part of",
    );
}

fn join_needs_a_token(h: &Hosts) {
    let address = h.address("m1");
    h.refused("w1", &format!("join {address}"), "join token is necessary");
    h.refused("w1", &format!("join --token foobaz {address}"), "invalid join token");
    assert_eq!(h.state("w1"), "inactive", "after a failed join");
    let said = h.ok("w1", &format!("join --token {} {address}", h.token("m1", "worker")));
    assert!(said.contains("joined a swarm as a worker"), "{said}");
    let info = h.info("w1");
    assert_eq!((&info["LocalNodeState"], &info["ControlAvailable"]), (&"active".into(), &false.into()));
    h.until_node("m1", "w1", "Status", "Ready");
}

fn token_of_another_ca_is_refused(h: &Hosts) {
    let token = h.token("m1", "worker");
    let mut parts: Vec<String> = token.split('-').map(str::to_owned).collect();
    // another digest that is still well formed
    let last = if parts[2].ends_with('1') { "2" } else { "1" };
    let cut = parts[2].len() - 1;
    parts[2].replace_range(cut.., last);
    h.refused(
        "w2",
        &format!("join --token {} {}", parts.join("-"), h.address("m1")),
        "does not match fingerprint",
    );
    assert_eq!(h.state("w2"), "inactive");
}

fn rotated_token_is_refused(h: &Hosts) {
    let old = h.token("m1", "worker");
    let new = h.ok("m1", "join-token -q --rotate worker").trim().to_owned();
    assert_ne!(old, new);
    let said = h.ctl("w2", &format!("join --token {old} {}", h.address("m1")));
    assert!(said.code != 0 && said.err.contains("token"), "{said}");
    assert_eq!(h.state("w2"), "inactive");
    h.ok("w2", &format!("join --token {new} {}", h.address("m1")));
    h.until_node("m1", "w2", "Status", "Ready");
    assert_eq!(h.node("m1", "w1").unwrap()["Status"], "Ready", "existing nodes stay in the cluster");
}

fn settings_update_keeps_tokens(h: &Hosts) {
    let before = (h.token("m1", "worker"), h.token("m1", "manager"));
    h.ok("m1", "update --task-history-limit 3");
    assert_eq!((h.token("m1", "worker"), h.token("m1", "manager")), before);
    assert_eq!(h.info("m1")["Cluster"]["Spec"]["Orchestration"]["TaskHistoryRetentionLimit"], 3);
}

fn cluster_settings(h: &Hosts) {
    h.ok(
        "m1",
        "swarm update --cert-expiry 720h --dispatcher-heartbeat 2s --task-history-limit 7 --max-snapshots 2 \
         --snapshot-interval 5000",
    );
    let cluster = h.info("m1")["Cluster"].clone();
    let spec = serde_json::json!({
        "CAConfig": { "NodeCertExpiry": 720 * 3_600_000_000_000_u64 },
        "Dispatcher": { "HeartbeatPeriod": 2_000_000_000_u64 },
        "Orchestration": { "TaskHistoryRetentionLimit": 7 },
        "Raft": { "KeepOldSnapshots": 2, "SnapshotInterval": 5000 },
    });
    assert_eq!(cluster["Spec"], spec);
    h.refused("m1", "update --cert-expiry 1m", "cert-expiry");
    assert_eq!(h.info("m1")["Cluster"], cluster, "a refused change changes nothing");
    h.ok("m1", "update --dispatcher-heartbeat 1s");
}

fn leave_then_remove(h: &Hosts) {
    let before = h.info("w2")["NodeID"].clone();
    h.ok("w2", "leave");
    assert_eq!(h.state("w2"), "inactive");
    h.until_node("m1", "w2", "Status", "Down");
    h.ok("m1", "node rm w2");
    assert!(h.node("m1", "w2").is_none());
    h.ok("w2", &format!("swarm join --token {} {}", h.token("m1", "worker"), h.address("m1")));
    h.until_node("m1", "w2", "Status", "Ready");
    assert_ne!(h.info("w2")["NodeID"], before, "a node that comes back is a new one");
}

fn last_manager_leaves_by_force(h: &Hosts) {
    h.refused("m1", "node demote m1", "attempting to demote the last manager of the swarm");
    h.refused("m1", "node rm --force m1", "manager");
    assert_eq!(h.info("m1")["ControlAvailable"], true);
}

fn init_then_leave(h: &Hosts) {
    let before = h.info("m1")["ClusterID"].clone();
    h.refused("m1", "leave", "last manager");
    for worker in ["w1", "w2"] {
        h.ok(worker, "swarm leave");
    }
    h.ok("m1", "leave --force");
    assert_eq!(h.state("m1"), "inactive");
    h.init("m1", "");
    assert_ne!(h.info("m1")["ClusterID"], before);
    assert_eq!(h.rows("m1", "node ls").len(), 1, "nothing of the old cluster is left");
}

fn worker_info_has_the_manager_address(h: &Hosts) {
    let managers = h.info("w1")["RemoteManagers"].clone();
    let m1 = h.address("m1");
    assert!(managers.as_array().unwrap().iter().any(|manager| manager["Addr"] == m1), "{managers}");
}

fn worker_refuses_manager_commands(h: &Hosts) {
    for line in ["node ls", "service ls", "join-token worker", "service create demo:1", "image ls --node m1"]
    {
        h.refused("w1", line, "This node is not a swarm manager");
    }
    h.refused("w1", "check", "If no manager responds, start swarmd on the managers");
    let names =
        |rows: Vec<serde_json::Value>| rows.iter().map(|row| row["Repository"].clone()).collect::<Vec<_>>();
    assert_eq!(names(h.rows("w1", "image ls")), names(h.rows("m1", "image ls --node w1")), "its own images");
}

#[test]
fn certificate_validity() {
    let hosts = Hosts::bare(1, 1);
    hosts.init("m1", "--cert-expiry 1h");
    hosts.ok("w1", &format!("join --token {} {}", hosts.token("m1", "worker"), hosts.address("m1")));
    for host in ["m1", "w1"] {
        let file = hosts.cluster.state_dir(host).join("certs/node.pem");
        let about = |seconds: u32| {
            let line = format!("openssl x509 -noout -checkend {seconds} -in {}", file.display());
            hosts.sh(host, &line).code == 0
        };
        assert!(about(50 * 60) && !about(62 * 60), "{host}: the certificate is good for an hour");
        let mode = std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&file).unwrap().permissions());
        assert_eq!(mode & 0o777, 0o600, "{host}: only the owner may read the key");
        let socket = std::fs::metadata(hosts.cluster.socket(host)).unwrap().permissions();
        let mode = std::os::unix::fs::PermissionsExt::mode(&socket);
        assert_eq!(mode & 0o777, 0o660, "{host}: the local socket is for root and its group");
    }
    hosts.end();
}

#[test]
fn availability_and_addresses() {
    let hosts = Hosts::bare(1, 1);
    unspecified_listen_address(&hosts);
    init_and_join_with_drain(&hosts);
    interrupted_leave_is_completed(&hosts);
    a_join_that_fails_leaves_no_node(&hosts);
    hosts.end();
}

fn unspecified_listen_address(h: &Hosts) {
    h.refused("m1", "init --advertise-addr 0.0.0.0", "--advertise-addr must be a routable address");
    let said = h.sh("m1", "ip addr add 10.77.0.1/24 dev eth0");
    assert_eq!(said.code, 0, "{said}");
    let said = h.ctl("m1", "init");
    let named = ["--advertise-addr", "10.77.0.1", "172.28."];
    assert!(said.code != 0 && named.iter().all(|part| said.err.contains(part)), "{said}");
    assert_eq!(h.state("m1"), "inactive");
    assert_eq!(h.sh("m1", "ip addr del 10.77.0.1/24 dev eth0").code, 0);
}

fn init_and_join_with_drain(h: &Hosts) {
    h.init("m1", "--availability drain");
    assert_eq!(h.node("m1", "m1").unwrap()["Availability"], "Drain");
    let token = h.token("m1", "worker");
    h.ok("w1", &format!("join --availability drain --token {token} {}", h.address("m1")));
    h.until_node("m1", "w1", "Status", "Ready");
    assert_eq!(h.node("m1", "w1").unwrap()["Availability"], "Drain");
    h.load();
    h.ok("m1", "service create -d --name a12 --replicas 2 demo:1");
    h.until_task("m1", "a12", "Pending", "no suitable node");
    h.ok("m1", "node update --availability active w1");
    h.until_running("m1", "a12", 2);
    assert_eq!(h.spread("m1", "a12").keys().collect::<Vec<_>>(), ["w1"]);
    let of_node = h.rows("m1", "node ps w1");
    let mut names: Vec<_> = of_node.iter().filter_map(|row| row["Name"].as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["a12.1", "a12.2"]);
    assert!(of_node.iter().all(|row| row["Node"] == "w1"), "{of_node:?}");
}

/// The daemon of a leaving node is killed. After its restart the node must have left; otherwise it would accept
/// tasks whose containers it already removed.
fn interrupted_leave_is_completed(h: &Hosts) {
    h.ok(
        "m1",
        "service create -d --name stubborn --stop-grace-period 60s demo:1 sh -c 'trap : TERM; while :; do sleep 1; done'",
    );
    h.until_running("m1", "stubborn", 1);
    let mut leaving = h.ctl_command("w1", "leave").spawn().unwrap();
    let record = h.cluster.state_dir("w1").join("node.json");
    until("the node has begun to leave", || {
        std::fs::read_to_string(&record).unwrap_or_default().contains("leaving")
    });
    assert!(!h.live_containers("w1").is_empty(), "it waits for a container that takes its time");
    h.cluster.kill_daemon("w1").unwrap();
    assert!(!leaving.wait().unwrap().success(), "the interrupted command reports no success");
    h.cluster.start("w1").unwrap();
    until("inactive", || h.state("w1") == "inactive");
    h.until_no_containers();
    h.until_node("m1", "w1", "Status", "Down");
    h.ok("m1", "node rm w1");
}

/// The managers admit a machine whose daemon then cannot start: they remove the node again.
fn a_join_that_fails_leaves_no_node(h: &Hosts) {
    let taken = h.inside("w1").run(|| std::net::TcpListener::bind("0.0.0.0:2377")).unwrap();
    let line = format!("join --token {} {}", h.token("m1", "manager"), h.address("m1"));
    h.refused("w1", &line, "2377");
    assert_eq!(h.state("w1"), "inactive");
    assert_eq!(h.rows("m1", "node ls").len(), 1);
    drop(taken);
    h.ok("w1", &line);
    h.until_node("m1", "w1", "ManagerStatus", "Reachable");
}

#[test]
fn join_with_a_silent_address_stays_pending() {
    let mut hosts = Hosts::bare(1, 1);
    let token = "SWMTKN-1-3pu6hszjas19xyp7ghgosyx9k8atbfcr8p2is99znpy26u2lkl-7p73s1dx5in4tatdymyhg9hu2";
    // with this route the address is silent instead of unreachable
    assert_eq!(hosts.sh("w1", "ip route add 192.0.2.0/24 via 172.28.255.254 dev eth0 onlink").code, 0);
    let command = hosts.ctl_command("w1", &format!("join --token {token} 192.0.2.1:2377"));
    let (ended, pending) = std::thread::scope(|scope| {
        let join = scope.spawn(|| {
            let mut command = command;
            command.output().unwrap()
        });
        let pending = poll(Duration::from_secs(10), || hosts.state("w1") == "pending");
        (join.join().unwrap(), pending)
    });
    assert!(pending, "the node is pending meanwhile");
    let err = String::from_utf8_lossy(&ended.stderr);
    assert!(!ended.status.success() && err.contains("will continue in the background"), "{err}");
    assert_eq!(hosts.state("w1"), "pending");
    hosts.refused("w1", "init", "already joining a swarm");
    daemon_restart_continues_a_pending_join(&mut hosts);
    hosts.end();
}

fn leave_while_joining(h: &Hosts) {
    let token = "SWMTKN-1-3pu6hszjas19xyp7ghgosyx9k8atbfcr8p2is99znpy26u2lkl-7p73s1dx5in4tatdymyhg9hu2";
    let mut joining = h.ctl_command("w1", &format!("join --token {token} 192.0.2.1:2377"));
    let mut joining = joining.stderr(std::process::Stdio::piped()).spawn().unwrap();
    until("pending", || h.state("w1") == "pending");
    h.ok("w1", "leave --force");
    assert_eq!(h.state("w1"), "inactive");
    assert!(!joining.wait().unwrap().success(), "the waiting join command fails");
}

fn daemon_restart_continues_a_pending_join(h: &mut Hosts) {
    h.cluster.kill_daemon("w1").unwrap();
    h.cluster.start("w1").unwrap();
    assert!(["pending", "inactive"].contains(&h.state("w1").as_str()));
    if h.state("w1") == "pending" {
        h.ok("w1", "leave --force");
    }
    until("inactive", || h.state("w1") == "inactive");
    leave_while_joining(h);
    h.init("m1", "");
    a_corrected_join_replaces_the_pending_one(h);
}

fn a_corrected_join_replaces_the_pending_one(h: &Hosts) {
    let line = format!("join --token {} {}", h.token("m1", "worker"), h.address("m1"));
    let mut mistaken = h.ctl_command("w1", &line.replace(":2377", ":2378"));
    let mut mistaken = mistaken.stderr(std::process::Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(mistaken.stderr.take().unwrap()).lines().map(Result::unwrap);
    let first = lines.next().unwrap();
    assert!(first.contains("Connection refused"), "{first}");
    h.ok("w1", &line);
    assert!(lines.any(|line| line.contains("canceled by a later `join`")));
    assert!(!mistaken.wait().unwrap().success());
    h.until_node("m1", "w1", "Status", "Ready");
}
