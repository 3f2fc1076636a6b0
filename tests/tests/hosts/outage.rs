//! Outages of managers and nodes: what `check` prints, which messages are sent, and how nodes return.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

use serde_json::Value;
use swarm_tests::hosts::{Hosts, until, until_in};

/// Longer than the 30 s after which the loss of the leader is an alert.
const ALERT_PATIENCE: Duration = Duration::from_secs(90);

/// A receiver of alerts and heartbeats on the loopback interface of a host.
struct Receiver {
    listener: TcpListener,
    requests: Vec<String>,
}

impl Receiver {
    /// Answers the waiting requests, and returns the number of all that contain each of `parts`.
    fn count(&mut self, parts: &[&str]) -> usize {
        while let Ok((mut stream, _)) = self.listener.accept() {
            stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
            let (mut request, mut part) = (String::new(), [0; 4096]);
            while !request.ends_with(if request.starts_with("GET") { "\r\n\r\n" } else { "}" }) {
                let Ok(length @ 1..) = stream.read(&mut part) else { break };
                request.push_str(&String::from_utf8_lossy(&part[..length]));
            }
            if stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").is_ok() {
                self.requests.push(request);
            }
        }
        self.requests.iter().filter(|request| parts.iter().all(|part| request.contains(part))).count()
    }
}

/// Returns the lines of a `check` that has failed within 5 s. A busy machine gets three tries.
fn failed_check(h: &Hosts, via: &str) -> Vec<Value> {
    let run = |_| {
        let began = Instant::now();
        let checked = h.ctl(via, "check --format json");
        (began.elapsed() < Duration::from_secs(5)).then_some(checked)
    };
    let output = (0..3).find_map(run).expect("check ends within 5 s");
    assert_eq!(output.code, 1, "{output}");
    output.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn the_last_manager_reports_the_loss_of_the_quorum() {
    let mut hosts = Hosts::up(3, 0);
    // Only `m1` reaches the receiver.
    hosts.expect_log(&["node is down", "cannot be sent", "will retry", "outcome of a write is unknown"]);
    let listener = hosts.inside("m1").run(|| TcpListener::bind("127.0.0.1:0")).unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let mut receiver = Receiver { listener, requests: Vec::new() };
    hosts.ok("m1", &format!("alert send-to {url}/alerts"));
    hosts.ok("m1", &format!("alert send-to --as heartbeat {url}/hunter2"));
    assert!(!hosts.ok("m1", "alert receivers").contains("hunter2"));
    assert_eq!(hosts.until_leader("m1", ""), "m1");
    until("a heartbeat arrives", || receiver.count(&["GET /hunter2"]) > 0);

    hosts.cluster.kill("m3").unwrap();
    let lines = failed_check(&hosts, "m1");
    assert_eq!((&lines[0]["Check"], &lines[0]["Node"]), (&"nodes".into(), &"m3".into()), "{lines:?}");
    assert!(lines.iter().any(|line| line["Check"] == "disks" && line["Result"] == "unknown"), "{lines:?}");

    hosts.cluster.kill("m2").unwrap();
    until("m1 has no leader", || hosts.ctl("m1", "info").to_string().contains("no leader"));
    let lines = failed_check(&hosts, "m1");
    assert!(lines[0]["Found"].as_str().unwrap().ends_with("unreachable: m2, m3"), "{lines:?}");
    assert!(lines[1..].iter().all(|line| line["Result"] == "unknown"), "{lines:?}");
    let (begun, over) = (["quorum-lost", "Unreachable: m2, m3"], ["quorum-lost", "has a leader again"]);
    until_in(ALERT_PATIENCE, "the alert arrives", || receiver.count(&begun) > 0);

    hosts.cluster.start("m2").unwrap();
    until_in(ALERT_PATIENCE, "its end arrives", || receiver.count(&over) > 0);
    assert_eq!((receiver.count(&begun), receiver.count(&over)), (1, 1));
    let events = hosts.ok("m2", "events --since 10m --until 0s");
    assert!(events.matches("cluster outage").count() == 1 && events.contains("length="), "{events}");
    hosts.end();
}

#[test]
fn nodes_return_after_a_change() {
    let mut hosts = Hosts::up(1, 1);
    hosts.expect_log(&["node is down"]);
    a_node_that_missed_a_load_runs_the_new_image(&hosts);
    workers_follow_a_manager_with_a_new_address(&hosts);
    hosts.end();
}

fn a_node_that_missed_a_load_runs_the_new_image(h: &Hosts) {
    let load = |version: &str| {
        let dir = h.scratch().join(version);
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join("Dockerfile"), format!("FROM demo:1\nENV VERSION={version}\n")).unwrap();
        h.ok("m1", &format!("image build -q -t app:1 {}", dir.display()));
        h.ok("m1", &format!("image save -o {}/app.tar app:1", dir.display()));
        h.ctl("m1", &format!("image load -q -i {}/app.tar", dir.display()));
    };
    let runs =
        |version: &str| h.ctl("m1", "exec app sh -c set").out.contains(&format!("VERSION='{version}'"));
    load("old");
    h.ok("m1", "service create -d --no-resolve-image --name app --stop-grace-period 1s --constraint node.hostname==w1 app:1");
    until("the old image runs", || runs("old"));
    h.cluster.kill("w1").unwrap();
    h.until_node("m1", "w1", "Status", "Down");
    load("new");
    let tagged = h.ctl("m1", "image tag app:1 app:live");
    assert!(tagged.code == 0 && tagged.err.contains("nodes that are not ready: w1."), "{tagged}");
    h.cluster.start("w1").unwrap();
    until("the new image runs", || runs("new"));
    h.ok("m1", "image tag --node w1 app:1 app:live");
    h.ok("m1", "image tag --node m1 demo:1 app:next");
    let tagged = h.ctl("m1", "image tag app:next app:live");
    assert!(tagged.code == 0 && tagged.err.contains("do not have app:next: w1."), "{tagged}");
    let before = h.until_running("m1", "app", 1)[0].id.clone();
    h.ok("m1", "service restart -d app");
    until("the task is replaced", || h.running("m1", "app").iter().any(|task| task.id != before));
}

fn workers_follow_a_manager_with_a_new_address(h: &Hosts) {
    let old = h.address("m1").replace(":2377", "");
    let subnet = old.rsplit_once('.').unwrap().0;
    let task = h.until_running("m1", "app", 1)[0].id.clone();
    let change = format!(
        "ip addr del {old}/24 dev eth0 && ip addr add {subnet}.77/24 dev eth0 && ip route replace default via {subnet}.1"
    );
    assert_eq!(h.sh("m1", &change).code, 0);
    let new = format!("{subnet}.77:2377");
    until("join-token has the new address", || h.ctl("m1", "join-token worker").out.contains(&new));
    until_in(ALERT_PATIENCE, "the worker has found it", || h.ctl("w1", "info").out.contains(&new));
    until("its task is reachable", || h.ctl("m1", "exec app true").code == 0);
    assert_eq!(h.until_running("m1", "app", 1)[0].id, task, "it was not replaced");
}
