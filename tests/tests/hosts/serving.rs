//! When a task gets connections, and how it loses them. The scenarios mostly wait, so they run at the same time.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use swarm_tests::hosts::{Hosts, PATIENCE, until};

use crate::network_update::address;

/// Returns a server for `/w` on `$PORT`, which runs `first` before it listens. Its image exposes port 80.
fn server(first: &str) -> String {
    let page = "mkdir /w; echo ok > /w/index.html; trap \"exit 0\" TERM";
    format!(
        "--update-monitor 100ms --env PORT=80 demo:1 sh -c '{page}; {first}; httpd -f -p $PORT -h /w & wait'"
    )
}

/// True if twenty requests to a published port get the page.
fn always_answers(h: &Hosts, port: u16) -> bool {
    let request = format!("curl -s --noproxy '*' -m 5 http://{}:{port}/", address(h, "m1"));
    h.sh("client", &format!("for n in $(seq 20); do {request}; done")).out == "ok\n".repeat(20)
}

#[test]
fn requests_reach_only_tasks_that_serve() {
    let hosts = Hosts::patient(1, 0);
    let scenarios = [
        release_on_another_port_waits,
        replica_that_does_not_listen_gets_no_connections,
        early_check_waits_for_an_exposed_port,
        unhealthy_task_is_withdrawn_before_its_signal,
        stop_waits_for_a_slow_client,
        kill_is_shown,
    ];
    std::thread::scope(|scope| {
        for scenario in scenarios {
            let hosts = &hosts;
            scope.spawn(move || scenario(hosts));
        }
    });
    next_daemon_waits_until_the_port_is_corrected(&hosts);
    hosts.end();
}

const WRONG_PORT: &str = "not listening yet: port 8081/tcp leads to port 80, but the program listens on 81";

fn release_on_another_port_waits(h: &Hosts) {
    h.ok("m1", &format!("service create -q --name moved --replicas 2 -p 8081:80 {}", server("true")));
    h.ok("m1", "service update -d --env-add PORT=81 moved");
    h.until_task("m1", "moved", "Starting", WRONG_PORT);
    assert!(h.ctl("m1", "why moved").out.contains(WRONG_PORT));
    assert!(always_answers(h, 8081));
}

fn next_daemon_waits_until_the_port_is_corrected(h: &Hosts) {
    let before = h.until_task("m1", "moved", "Starting", WRONG_PORT);
    h.cluster.kill_daemon("m1").unwrap();
    h.cluster.start("m1").unwrap();
    // Another wrong port, because the managers still have the message of the last daemon.
    h.ok("m1", "service update -d --publish-rm 80 --publish-add 8081:82 moved");
    let after = h.until_task("m1", "moved", "Starting", "port 8081/tcp leads to port 82");
    assert_eq!(after.id, before.id, "the update has gone on to the next replica");
    h.ok("m1", "service update -q --publish-rm 82 --publish-add 8081:81 moved");
    h.until_running("m1", "moved", 2);
    until("the new port serves", || always_answers(h, 8081));
}

fn replica_that_does_not_listen_gets_no_connections(h: &Hosts) {
    // With the host's user namespace, so that this test can create the file.
    let flags = "--name late --userns host -p 8082:80 --env SLOT={{.Task.Slot}}";
    let late =
        "until [ $SLOT = 1 -o -e /go ]; do sleep 0.1; done; [ $SLOT = 1 ] || echo late > /w/index.html";
    h.ok("m1", &format!("service create -q {flags} {}", server(late)));
    let first = h.until_running("m1", "late", 1).remove(0);
    h.ok("m1", "service scale -d late=2");
    let second = h.until_running("m1", "late", 2).into_iter().find(|task| task.id != first.id).unwrap();
    assert!(h.ctl("m1", "why late").out.contains("late.2: gets no connections"));
    assert!(always_answers(h, 8082));
    fs::write(format!("/proc/{}/root/go", h.pid_of("m1", &second.id)), "").unwrap();
    let request = format!("curl -s --noproxy '*' -m 5 http://{}:8082/", address(h, "m1"));
    until("the second replica answers", || h.sh("client", &request).out == "late\n");
}

fn early_check_waits_for_an_exposed_port(h: &Hosts) {
    let check = "--health-cmd 'test -e /ready || touch /early' --health-interval 1h";
    let temporary = "timeout 2 httpd -f -p 127.0.0.1:80 -h /w; touch /ready";
    h.ok("m1", &format!("service create -d --name db {check} {}", server(temporary)));
    let root = format!("/proc/{}/root", h.pid_of("m1", &h.until_running("m1", "db", 1)[0].id));
    assert_eq!(["ready", "early"].map(|name| Path::new(&root).join(name).exists()), [true, false]);
}

fn unhealthy_task_is_withdrawn_before_its_signal(h: &Hosts) {
    let flags = "--name sick --userns host --replicas 2 -p 8083:80 --stop-grace-period 5m";
    let check = "--health-cmd 'test ! -e /sick' --health-interval 200ms";
    let slowly =
        "trap \"echo stopping > /w/index.html; while [ -e /sick ]; do sleep 0.1; done; exit 0\" TERM";
    h.ok("m1", &format!("service create -q {flags} {check} {}", server(slowly)));
    let task = h.until_running("m1", "sick", 2).remove(0);
    let root = format!("/proc/{}/root", h.pid_of("m1", &task.id));
    fs::write(format!("{root}/sick"), "").unwrap();
    until("the stop signal", || fs::read_to_string(format!("{root}/w/index.html")).unwrap() == "stopping\n");
    assert!(always_answers(h, 8083));
    fs::remove_file(format!("{root}/sick")).unwrap();
    assert_eq!(h.until_task("m1", "sick", "Failed", "unhealthy: the health check `test").id, task.id);
}

fn stop_waits_for_a_slow_client(h: &Hosts) {
    let large = "dd if=/dev/zero of=/w/large bs=1M seek=100 count=0";
    h.ok("m1", &format!("service create -q --name slow -p 8084:80 --stop-grace-period 5m {}", server(large)));
    let process = format!("/proc/{}", h.pid_of("m1", &h.until_running("m1", "slow", 1)[0].id));
    until("the port serves", || always_answers(h, 8084));
    let entry = (address(h, "m1"), 8084);
    let mut client = h.inside("client").run(|| TcpStream::connect(entry)).unwrap();
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    client.write_all(b"GET /large HTTP/1.0\r\n\r\n").unwrap();
    client.read_exact(&mut [0]).unwrap();
    let began = Instant::now();
    h.ok("m1", "service update -d --force slow");
    until("the program has exited", || !Path::new(&process).exists());
    assert!(began.elapsed() >= Duration::from_secs(2), "the signal did not wait for the connection");
    // Time in which the node would remove the links of the task.
    std::thread::sleep(Duration::from_secs(1));
    client.read_to_end(&mut Vec::new()).expect("all that the program has written arrives");
    h.until_task("m1", "slow", "Shutdown", "");
}

fn kill_is_shown(h: &Hosts) {
    h.ok(
        "m1",
        "service create -q --name deaf --stop-grace-period 200ms --update-monitor 100ms demo:1 sleep 1000",
    );
    h.ok("m1", "service update -q --force deaf");
    let text = "killed after the grace period of 200ms: raise --stop-grace-period";
    h.until_task("m1", "deaf", "Shutdown", text);
    let why = h.ok("m1", "why deaf");
    assert!(why.contains(text), "{why}");
}
