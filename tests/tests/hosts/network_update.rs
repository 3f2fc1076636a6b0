//! Services are updated, scaled and drained under load without a failed request.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, Load, Report, TaskRow, Traffic, until, until_in};

pub(crate) const SERVER: &str = env!("CARGO_BIN_EXE_server");

/// Returns the number of requests, 5000 unless `SWARM_TEST_REQUESTS` is set.
fn wanted_requests() -> u64 {
    std::env::var("SWARM_TEST_REQUESTS").ok().and_then(|n| n.parse().ok()).unwrap_or(5000)
}

#[test]
fn nothing_is_lost_on_change() {
    let hosts = Hosts::patient(1, 2);
    hosts.ok("m1", "network create app");
    hosts.ok("m1", "service create -d --stop-grace-period 200ms --name caller --network app --constraint node.hostname==w1 demo:1 sleep 1000");
    let policy = "--update-monitor 500ms --update-parallelism 1 --stop-grace-period 15s";
    let flags = format!("--name web --replicas 6 --network app -p 8080:80 {policy}");
    hosts.ok("m1", &format!("service create -d {}", hosts.server(SERVER, &flags, 0)));
    let caller = hosts.until_running("m1", "caller", 1).remove(0);
    let web = hosts.until_running("m1", "web", 6);
    until_all_answer(&hosts, &caller, 6);
    let began = std::time::Instant::now();
    let (outside, inside) = start(&hosts, &caller);
    let mut seen = web;
    let mut round = 0;
    while round == 0 || outside.answered() + inside.answered() < wanted_requests() {
        round += 1;
        for (parallelism, order) in [(1, "stop-first"), (2, "start-first")] {
            let how = format!("--update-parallelism {parallelism} --update-order {order}");
            let change = format!("--env-add ROUND={round}.{parallelism} {how}");
            hosts.ok("m1", &format!("service update -d {change} web"));
            seen = until_replaced(&hosts, &seen);
        }
        a_port_comes_and_goes(&hosts, &seen);
        hosts.ok("m1", "service scale -d web=3");
        hosts.until_running("m1", "web", 3);
        hosts.ok("m1", "service scale -d web=6");
        hosts.until_running("m1", "web", 6);
        hosts.ok("m1", "node update --availability drain w2");
        until("w2 is drained", || hosts.running("m1", "web").iter().all(|task| task.node != "w2"));
        hosts.until_running("m1", "web", 6);
        hosts.ok("m1", "node update --availability active w2");
        seen.clone_from(&hosts.until_running("m1", "web", 6));
    }
    let took = began.elapsed();
    for (from, report) in [("the client", outside.stop()), ("a task", inside.stop())] {
        tell(from, &report, took);
        let failed = &report.failures;
        assert!(failed.is_empty(), "{from}: {} failed:\n{}", failed.len(), head(failed));
        let refused = &report.refused;
        assert!(refused.is_empty(), "{from}: {} refused:\n{}", refused.len(), head(refused));
    }
    hosts.end();
}

/// A program that needs some seconds until it listens: the old task answers until then, also if its node is
/// drained.
#[test]
fn slow_starting_program_gets_no_early_connections() {
    let hosts = Hosts::patient(1, 1);
    let flags = "--name web -p 8080:80 --update-order start-first --stop-grace-period 10s";
    hosts.ok("m1", &format!("service create -d {}", hosts.server(SERVER, flags, 4000)));
    let first = hosts.until_running("m1", "web", 1);
    let entries = ["m1", "w1"].map(|host| SocketAddr::new(address(&hosts, host), 8080));
    let load = Load { targets: entries.to_vec(), fresh_per_second: 100, kept: 4, long: (0, 0) };
    let traffic = Traffic::start(hosts.inside("client"), load);
    hosts.ok("m1", "service update -d --force web");
    let second = until_replaced(&hosts, &first);
    hosts.ok("m1", &format!("node update --availability drain {}", second[0].node));
    let third = until_replaced(&hosts, &second);
    assert_ne!(third[0].node, second[0].node);
    let after = traffic.answered();
    until("the new one answers", || traffic.answered() > after + 100);
    let report = traffic.stop();
    assert_eq!(report.by_server.len(), 3, "{:?}", report.by_server);
    assert!(report.failures.is_empty() && report.refused.is_empty(), "{}", head(&report.refused));
    task_stays_until_its_replacement_serves(&hosts, &entries);
    hosts.end();
}

/// The new program ends at once. Its task never counts as running, so the old task continues.
fn task_stays_until_its_replacement_serves(h: &Hosts, entries: &[SocketAddr]) {
    let before = h.until_running("m1", "web", 1);
    let broken = h.ctl("m1", "service update --entrypoint cat --args /no/such web");
    assert!(broken.code != 0 && broken.err.contains("update paused"), "{broken}");
    assert_eq!(h.until_running("m1", "web", 1)[0].id, before[0].id);
    for entry in entries {
        assert!(h.inside("client").run(|| TcpStream::connect_timeout(entry, Duration::from_secs(5)).is_ok()));
    }
}

fn tell(from: &str, report: &Report, took: Duration) {
    let per_second = u128::from(report.answered) * 1000 / took.as_millis();
    println!(
        "{from}: {} answered in {took:?} ({per_second}/s) by {} servers, {} slow to connect, {} failed, {} refused",
        report.answered,
        report.by_server.len(),
        report.slow_connects,
        report.failures.len(),
        report.refused.len()
    );
}

pub(crate) fn head(failures: &[String]) -> String {
    failures.iter().take(20).cloned().collect::<Vec<_>>().join("\n")
}

fn start(h: &Hosts, caller: &TaskRow) -> (Traffic, Traffic) {
    let entries = ["m1", "w1", "w2"].map(|host| SocketAddr::new(address(h, host), 8080));
    let outside = Load { targets: entries.to_vec(), fresh_per_second: 300, kept: 12, long: (6, 800) };
    let vip = vec![SocketAddr::new(vip(h, "web"), 80)];
    let inside = Load { targets: vip, fresh_per_second: 200, kept: 6, long: (3, 800) };
    (Traffic::start(h.inside("client"), outside), Traffic::start(h.inside_task("m1", caller), inside))
}

pub(crate) fn address(h: &Hosts, host: &str) -> IpAddr {
    h.cluster.hosts().iter().find(|record| record.name == host).unwrap().address.into()
}

/// Returns a service's virtual address on `app`.
pub(crate) fn vip(h: &Hosts, service: &str) -> IpAddr {
    let app = h.inspect("m1", "network inspect app")["Id"].clone();
    let found = h.inspect("m1", &format!("service inspect {service}"));
    let vips = found["Endpoint"]["VirtualIPs"].as_array().unwrap_or_else(|| panic!("no VIPs: {found}"));
    let vip = vips.iter().find(|vip| vip["NetworkID"] == app).unwrap_or_else(|| panic!("{app}: {found}"));
    vip["Addr"].as_str().unwrap().split('/').next().unwrap().parse().unwrap()
}

/// Waits until the ingress of every node and the virtual address lead to every task.
fn until_all_answer(h: &Hosts, caller: &TaskRow, servers: usize) {
    let probe = |traffic: Traffic| {
        until("some answers", || traffic.answered() > 60);
        let report = traffic.stop();
        report.failures.is_empty() && report.refused.is_empty() && report.by_server.len() == servers
    };
    let load = |to: SocketAddr| Load { targets: vec![to], fresh_per_second: 200, kept: 0, long: (0, 0) };
    for host in ["m1", "w1", "w2"] {
        let to = SocketAddr::new(address(h, host), 8080);
        until(&format!("{host} leads to all"), || probe(Traffic::start(h.inside("client"), load(to))));
    }
    let to = SocketAddr::new(vip(h, "web"), 80);
    let from = || h.inside_task("m1", caller);
    until("the virtual address leads to all", || probe(Traffic::start(from(), load(to))));
}

/// Publishes another port of the same tasks for a while.
fn a_port_comes_and_goes(h: &Hosts, tasks: &[TaskRow]) {
    let to = SocketAddr::new(address(h, "w2"), 9090);
    let is_open =
        || h.inside("client").run(|| TcpStream::connect_timeout(&to, Duration::from_secs(1)).is_ok());
    h.ok("m1", "service update -d --publish-add 9090:80 web");
    until("the new port is open", is_open);
    h.ok("m1", "service update -d --publish-rm 9090:80 web");
    until("it is closed again", || !is_open());
    let ids = |tasks: &[TaskRow]| tasks.iter().map(|task| task.id.clone()).collect::<BTreeSet<_>>();
    assert_eq!(ids(&h.until_running("m1", "web", tasks.len())), ids(tasks), "a port replaces no task");
}

/// Waits until none of these tasks runs and the same number of others does.
pub(crate) fn until_replaced(h: &Hosts, old: &[TaskRow]) -> Vec<TaskRow> {
    let mut now = Vec::new();
    until_in(Duration::from_secs(240), "the update is through", || {
        now = h.try_tasks("m1", "web").unwrap_or_default();
        now.retain(TaskRow::is_wanted);
        now.len() == old.len()
            && now.iter().all(|task| task.runs() && old.iter().all(|before| before.id != task.id))
    });
    now
}
