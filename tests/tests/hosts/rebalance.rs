//! After a rolling reboot, rebalancing spreads the services again without a failed request.

use swarm_tests::hosts::until;

use super::probe::{addr, page_from};
use super::shutdown::{self, WEB, shut_down};
use super::steady_load::Steady;

const WORKERS: [&str; 5] = ["w1", "w2", "w3", "w4", "w5"];
const SERVICES: [(&str, usize); 4] = [("web", 7), ("queue", 5), ("pair", 2), ("solo", 1)];

#[test]
fn a_rolling_reboot_is_evened_out_without_a_failed_request() {
    let (h, _tools) = shutdown::hosts(1, WORKERS.len());
    let common =
        "service create -d --stop-signal SIGKILL --update-monitor 500ms --constraint node.role==worker";
    h.ok(
        "m1",
        &format!("{common} --name web --replicas 7 --update-order start-first -p 8080:80 demo:1 {WEB}"),
    );
    h.ok("m1", &format!("{common} --name queue --replicas 5 --network none demo:1"));
    let others =
        "--constraint node.hostname!=w1 --constraint node.hostname!=w2 --constraint node.hostname!=w3";
    h.ok("m1", &format!("{common} --name pair --replicas 2 --network none {others} demo:1"));
    let solo = "--name solo --update-order start-first -p 8081:80";
    h.ok("m1", &format!("{common} {solo} {others} demo:1 {}", WEB.replace("mkdir", "sleep 1 && mkdir")));
    let all_run = || SERVICES.map(|(name, replicas)| h.until_running("m1", name, replicas));
    all_run();
    for host in WORKERS {
        shut_down(&h, host);
        h.until_node("m1", host, "Status", "Down");
        h.cluster.start(host).unwrap();
        h.until_node("m1", host, "Status", "Ready");
        all_run();
    }
    assert!(!h.spread("m1", "web").contains_key("w5"), "the last node is empty");
    let warning =
        "all 2 replicas of pair run on w4, although other nodes fit: run `swarmctl service rebalance pair`";
    let check = h.ctl("m1", "check");
    assert!(check.err.contains(warning), "{check}");
    let steps = h.rows("m1", "service rebalance --dry-run");
    assert!(steps.iter().any(|step| step["Action"] == "start" && step["Node"] == "w5"), "{steps:?}");
    assert!(!h.spread("m1", "web").contains_key("w5"), "a dry run moves nothing");

    let entries = [("m1", 8080), ("w5", 8080), ("w1", 8081)].map(|(host, port)| (addr(&h, host), port));
    for (ip, port) in entries {
        until("the node answers", || page_from(&h, "client", &format!("{ip}:{port}")).is_some());
    }
    let load = Steady::at_ports(&h, "client", &entries);
    assert_eq!(h.ok("m1", "service rebalance solo").trim(), "solo.1 moved from w4 to w5\nMoved 1 task.");
    let printed = h.ok("m1", "service rebalance");
    until("the old tasks have stopped", || {
        WORKERS.iter().map(|host| h.live_containers(host).len()).sum::<usize>() == 15
    });
    load.all_answered("during the moves");
    assert!(printed.contains(" moved from w4 to w5"), "{printed}");
    for (service, nodes) in [("web", &WORKERS[..]), ("queue", &WORKERS[..]), ("pair", &WORKERS[3..])] {
        let spread = h.spread("m1", service);
        let counts = nodes.iter().map(|host| spread.get(*host).copied().unwrap_or(0));
        assert!(counts.clone().max().unwrap() - counts.min().unwrap() <= 1, "{service}: {spread:?}");
    }
    let why = h.ok("m1", "why pair");
    assert!(why.contains("rebalancing moved it away from node w4"), "{why}");
    assert!(!h.ctl("m1", "check").err.contains("rebalance"));
    assert_eq!(h.ok("m1", "service rebalance").trim(), "No task to move.");
    h.end();
}
