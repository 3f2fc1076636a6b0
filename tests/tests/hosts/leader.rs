//! Failures of the leader, loss of the quorum, restarts of the whole cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use swarm_tests::hosts::{Hosts, until, until_in};

use crate::logs::{Follower, Talker};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

fn others(leader: &str) -> Vec<&'static str> {
    MANAGERS.into_iter().filter(|host| *host != leader).collect()
}

#[test]
fn three_managers_die_and_come_back() {
    let mut hosts = Hosts::up(3, 1);
    hosts.expect_log(TROUBLE);
    logs_go_on_with_the_next_leader(&hosts);
    leader_is_replaced(&hosts);
    no_accepted_write_is_lost(&hosts);
    lost_quorum_stops_writes(&hosts);
    restart_of_all_daemons(&hosts);
    power_loss_of_all_hosts(&hosts);
    hosts.end();
}

/// Warnings of managers while others are away, or after a suspended leader was replaced.
pub(crate) const TROUBLE: &[&str] =
    &["node maintenance failed, will retry", "node is down", "outcome of a write is unknown"];

fn leader_is_replaced(h: &Hosts) {
    let leader = h.until_leader("m1", "");
    let via = others(&leader)[0];
    h.cluster.kill_daemon(&leader).unwrap();
    until_in(Duration::from_secs(5), "a write after the leader's death", || {
        h.ctl(via, "service create -d --name a21 --replicas 3 demo:1").code == 0
    });
    let next = h.until_leader(via, &leader);
    h.until_node(via, &leader, "ManagerStatus", "Unreachable");
    h.cluster.start(&leader).unwrap();
    h.until_node(via, &leader, "ManagerStatus", "Reachable");
    h.until_node(via, &leader, "Status", "Ready");
    assert_eq!(h.leader(via).as_deref(), Some(next.as_str()), "the old leader does not take over again");
    h.until_running(via, "a21", 3);
    h.ok(&leader, "service rm a21");
    h.until_no_containers();
}

/// The old leader continues as a follower, then a manager dies: readers of logs on the others miss nothing.
fn logs_go_on_with_the_next_leader(h: &Hosts) {
    let talker = Talker::start(h, "talker", "frozen thawed dead");
    let readers: Vec<_> = MANAGERS.iter().map(|via| talker.follow(via)).collect();
    let read = |word: &str, whom: &[&str]| {
        for (reader, via) in readers.iter().zip(MANAGERS).filter(|(_, via)| whom.contains(via)) {
            assert_eq!(reader.next(), word, "on {via}");
        }
    };
    let old = h.until_leader("m1", "");
    h.cluster.pause(&old).unwrap();
    let new = h.until_leader(others(&old)[0], &old);
    talker.say("frozen");
    h.cluster.resume(&old).unwrap();
    read("frozen", &MANAGERS);
    talker.say("thawed");
    read("thawed", &MANAGERS);
    h.cluster.kill_daemon(&new).unwrap();
    talker.say("dead");
    read("dead", &others(&new));
    h.cluster.start(&new).unwrap();
    read("dead", &[&new]);
    readers.into_iter().for_each(Follower::end);
    h.until_node(&old, &new, "Status", "Ready");
    h.ok("m1", "service rm talker");
    h.until_no_containers();
}

/// Clients on both followers write without a pause while the leader is killed.
fn no_accepted_write_is_lost(h: &Hosts) {
    let leader = h.until_leader("m1", "");
    let (stop, killed) = (AtomicBool::new(false), AtomicBool::new(false));
    let (accepted, longest) = std::thread::scope(|scope| {
        let writers: Vec<_> = others(&leader)
            .into_iter()
            .map(|host| scope.spawn(|| write_until(h, host, &stop, &killed)))
            .collect();
        until("some writes", || h.rows(&leader, "service ls").len() >= 5);
        h.cluster.kill_daemon(&leader).unwrap();
        killed.store(true, Ordering::Relaxed);
        let before = h.rows_of_any(&others(&leader)).len();
        until("writes go on", || h.rows_of_any(&others(&leader)).len() >= before + 5);
        stop.store(true, Ordering::Relaxed);
        let ends = writers.into_iter().map(|writer| writer.join().unwrap());
        ends.fold((Vec::new(), Duration::ZERO), |(mut all, longest), (names, pause)| {
            all.extend(names);
            (all, longest.max(pause))
        })
    });
    assert!(longest < Duration::from_secs(5), "no write was accepted for {longest:?}");
    h.cluster.start(&leader).unwrap();
    h.until_node(&leader, &leader, "ManagerStatus", "Reachable");
    for host in MANAGERS {
        let rows = h.rows(host, "service ls");
        let lost: Vec<_> =
            accepted.iter().filter(|name| !rows.iter().any(|row| row["Name"] == **name)).collect();
        assert!(lost.is_empty(), "{host} does not know accepted services: {lost:?}");
    }
    h.ok("m1", &format!("service rm {}", accepted.join(" ")));
    for row in h.rows("m1", "service ls") {
        // a write whose answer was lost
        h.ok("m1", &format!("service rm {}", row["Name"].as_str().unwrap()));
    }
}

/// Creates services without a pause. Returns the names of the accepted ones, and the longest time between two
/// of them.
fn write_until(h: &Hosts, host: &str, stop: &AtomicBool, killed: &AtomicBool) -> (Vec<String>, Duration) {
    let (mut names, mut longest, mut last) = (Vec::new(), Duration::ZERO, Instant::now());
    for count in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("{host}-{count}");
        if h.ctl(host, &format!("service create -d -q --replicas 0 --name {name} demo:1")).code == 0 {
            names.push(name);
            if killed.load(Ordering::Relaxed) {
                longest = longest.max(last.elapsed());
            }
            last = Instant::now();
        }
    }
    (names, longest)
}

fn lost_quorum_stops_writes(h: &Hosts) {
    h.ok("m1", "service create -d --name a23 --replicas 4 demo:1");
    let tasks = h.until_running("m1", "a23", 4);
    let pids: Vec<_> = tasks.iter().map(|task| h.pid_of("m1", &task.id)).collect();
    for host in ["m2", "m3"] {
        h.cluster.kill_daemon(host).unwrap();
    }
    until("the quorum is missed", || {
        let scale = h.ctl("m1", "service scale -d a23=5");
        let is_missed = scale.code == 1 && scale.err.contains("1 of 3 managers reachable, 2 needed");
        assert!(!is_missed || scale.err.contains("`--stale`"), "also in the first error: {}", scale.err);
        is_missed
    });
    assert!(h.ok("m1", "info").contains("Is Manager: true"), "info works without a quorum");
    h.refused("m1", "node ls", "--stale");
    assert_eq!(h.ok("m1", "--stale node ls -q").lines().count(), 4, "it still knows its cluster");
    assert_eq!(h.ok("m1", "--stale service ps -q a23").lines().count(), 4);
    h.ok("m1", "--stale volume ls");
    h.refused("m1", "--stale service rm a23", "no leader");
    assert!(pids.iter().all(|pid| is_alive(*pid)), "running tasks go on");
    h.cluster.start("m2").unwrap();
    until("writes work again", || h.ctl("m1", "service scale -d a23=5").code == 0);
    h.until_leader("m2", "");
    h.cluster.start("m3").unwrap();
    let after = h.until_running("m1", "a23", 5);
    assert!(tasks.iter().all(|task| after.contains(task)), "the old tasks are the same: {tasks:?} {after:?}");
    assert!(pids.iter().all(|pid| is_alive(*pid)), "and so are their containers");
}

fn is_alive(pid: i32) -> bool {
    std::path::Path::new(&format!("/proc/{pid}")).exists()
}

/// All daemons are killed and started again; clients outside notice nothing.
fn restart_of_all_daemons(h: &Hosts) {
    h.ok("m1", "network create a25");
    h.ok("m1", "service create -d --name a25 --network a25 -p 8025:80 demo:1");
    h.until_running("m1", "a25", 1);
    let (tasks, nodes, endpoint) = (h.until_running("m1", "a23", 5), node_ids(h), endpoint(h));
    assert!(endpoint["VirtualIPs"].as_array().is_some_and(|all| !all.is_empty()), "{endpoint}");
    for host in ["m1", "m2", "m3", "w1"] {
        h.cluster.kill_daemon(host).unwrap();
    }
    for host in ["m1", "m2", "m3", "w1"] {
        h.cluster.start(host).unwrap();
    }
    h.until_leader("m1", "");
    for host in ["m1", "m2", "m3", "w1"] {
        h.until_node("m1", host, "Status", "Ready");
    }
    assert_eq!(node_ids(h), nodes);
    assert_eq!(h.until_running("m1", "a23", 5), tasks, "tasks whose containers ran on are kept");
    assert_eq!(self::endpoint(h), endpoint, "virtual addresses and ports stay");
}

fn endpoint(h: &Hosts) -> serde_json::Value {
    h.inspect("m1", "service inspect a25")["Endpoint"].clone()
}

/// All hosts lose power: containers are gone, the state is kept.
fn power_loss_of_all_hosts(h: &Hosts) {
    let (nodes, endpoint) = (node_ids(h), endpoint(h));
    for host in ["m1", "m2", "m3", "w1"] {
        h.cluster.kill(host).unwrap();
    }
    for host in ["m1", "m2", "m3", "w1"] {
        h.cluster.start(host).unwrap();
    }
    h.until_leader("m1", "");
    h.until_running("m1", "a23", 5);
    assert_eq!(node_ids(h), nodes);
    let leaders = h.rows("m1", "node ls").iter().filter(|row| row["ManagerStatus"] == "Leader").count();
    assert_eq!(leaders, 1);
    h.until_running("m1", "a25", 1);
    assert_eq!(self::endpoint(h), endpoint, "virtual addresses and ports stay");
    h.ok("m1", "service rm a23 a25");
    h.until_no_containers();
}

fn node_ids(h: &Hosts) -> Vec<String> {
    h.rows("m1", "node ls").iter().map(|row| row["ID"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn single_manager_restarts() {
    let hosts = Hosts::up(1, 0);
    hosts.ok("m1", "network create a26");
    hosts.ok("m1", "service create --name a26 --replicas 3 --network a26 -p 8026:80 demo:1");
    let before = hosts.until_running("m1", "a26", 3);
    let spec = hosts.inspect("m1", "service inspect a26");
    assert!(spec["Endpoint"]["VirtualIPs"].as_array().is_some_and(|all| !all.is_empty()), "{spec}");
    for _ in 0..3 {
        hosts.cluster.kill_daemon("m1").unwrap();
        hosts.cluster.start("m1").unwrap();
        // the daemon answers before it has read its disk
        hosts.refused("m1", "init", "already part of a swarm");
        hosts.until_node("m1", "m1", "Status", "Ready");
        assert_eq!(hosts.until_running("m1", "a26", 3), before);
        assert_eq!(hosts.inspect("m1", "service inspect a26"), spec);
        assert_eq!(hosts.tasks("m1", "a26").len(), 3, "no task twice");
    }
    hosts.cluster.kill("m1").unwrap();
    hosts.cluster.start("m1").unwrap();
    until("other tasks take the places of those whose containers are gone", || {
        let now = hosts.running("m1", "a26");
        now.len() == 3 && now.iter().all(|task| !before.contains(task))
    });
    assert_eq!(
        hosts.inspect("m1", "service inspect a26")["Endpoint"],
        spec["Endpoint"],
        "addresses and ports stay"
    );
    hosts.end();
}
