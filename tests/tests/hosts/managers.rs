//! Managers: roles, followers, removal.

use swarm_tests::hosts::{Hosts, PATIENCE, until, until_in};

#[test]
fn roles_and_removal() {
    let mut hosts = Hosts::up(3, 2);
    token_determines_the_role(&hosts);
    managers_cannot_be_removed(&hosts);
    followers_forward_calls(&hosts);
    promote_and_demote(&hosts);
    demote_the_leader(&hosts);
    remove_a_live_node(&mut hosts);
    hosts.end();
}

/// A manager that leaves by force is removed from the group although another one is dead. Otherwise two of four
/// members would remain, and no change would be possible.
#[test]
fn forced_leave_removes_the_manager_from_the_group() {
    let mut hosts = Hosts::up(4, 0);
    hosts.expect_log(&["node is down"]);
    hosts.cluster.kill("m4").unwrap();
    let asked = hosts.until_leader("m1", "m4");
    hosts.until_node(&asked, "m4", "Status", "Down");
    hosts.refused("m3", "leave", "--force");
    hosts.ok("m3", "leave --force");
    assert_eq!(hosts.info("m3")["LocalNodeState"], "inactive");
    hosts.until_node("m1", "m3", "ManagerStatus", "");
    hosts.ok("m1", "service create --network none -d --name after --replicas 2 demo:1");
    hosts.until_running("m2", "after", 2);
    hosts.ok("m2", "node rm m3");
    hosts.end();
}

/// A manager that died a moment ago does not count for the majority, although its last message is recent.
/// Leaving by force succeeds with a warning.
#[test]
fn losing_the_majority_is_refused_or_warned_about() {
    let mut hosts = Hosts::up(3, 0);
    hosts.expect_log(&["leaving without being demoted", "node is down"]);
    let leader = hosts.until_leader("m1", "");
    let others: Vec<_> = ["m1", "m2", "m3"].into_iter().filter(|host| *host != leader).collect();
    hosts.cluster.kill(others[0]).unwrap();
    hosts.refused(&leader, &format!("node demote {}", others[1]), "loss of quorum");
    let left = hosts.ctl(others[1], "leave --force");
    assert!(left.code == 0 && left.err.contains("loss of quorum"), "{left}");
    assert!(left.err.contains("Otherwise, the swarm cannot be changed"), "{left}");
    hosts.end();
}

/// The log may be the last copy of the cluster: the manager reports the damage and does not delete it.
#[test]
fn manager_with_a_damaged_log_keeps_its_role() {
    let mut hosts = Hosts::up(3, 0);
    hosts.expect_log(&["node is down", "cannot resume its role", "node maintenance failed, will retry"]);
    hosts.cluster.kill("m3").unwrap();
    let dir = hosts.cluster.state_dir("m3").join("manager/raft/log");
    let mut logs: Vec<_> = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    logs.sort();
    let mut bytes = std::fs::read(&logs[0]).unwrap();
    // Damages the first record.
    bytes[100] ^= 1;
    std::fs::write(&logs[0], bytes).unwrap();
    hosts.cluster.start("m3").unwrap();
    assert!(hosts.info("m3")["Error"].as_str().unwrap().contains("the raft log is damaged"));
    hosts.refused("m3", "node ls", "the raft log is damaged");
    hosts.refused("m3", "leave", "participating as a manager");
    let leader = hosts.until_leader("m1", "m3");
    hosts.ok(&leader, "node demote m3");
    hosts.ok("m3", "leave --force");
    hosts.until_node(&leader, "m3", "ManagerStatus", "");
    hosts.ok("m3", &format!("join --token {} {}", hosts.token(&leader, "manager"), hosts.address(&leader)));
    hosts.end();
}

fn token_determines_the_role(h: &Hosts) {
    let rows = h.rows("m1", "node ls");
    let managers: Vec<_> = rows.iter().filter(|row| row["ManagerStatus"] != "").collect();
    assert_eq!((rows.len(), managers.len()), (5, 3));
    for host in ["m2", "m3"] {
        h.until_node("m1", host, "ManagerStatus", "Reachable");
        assert_eq!(h.info(host)["ControlAvailable"], true);
    }
}

fn managers_cannot_be_removed(h: &Hosts) {
    for force in ["", "--force "] {
        h.refused("m1", &format!("node rm {force}m2"), "must be demoted");
    }
    assert_eq!(h.rows("m1", "node ls").len(), 5);
}

fn followers_forward_calls(h: &Hosts) {
    let leader = h.until_leader("m1", "");
    let follower = ["m1", "m2", "m3"].into_iter().find(|host| *host != leader).unwrap();
    h.ok(follower, "service create --network none -d -q --name a22 --replicas 2 demo:1");
    h.until_running(follower, "a22", 2);
    h.ok(follower, "service scale -d a22=3");
    h.until_running(&leader, "a22", 3);
    h.ok(follower, "service update -d -q --label-add x=y a22");
    assert_eq!(h.inspect(follower, "service inspect a22")["Spec"]["Labels"]["x"], "y");
    assert_eq!(h.rows(follower, "service ls"), h.rows(&leader, "service ls"));
    h.ok(follower, "node update --label-add zone=a w1");
    assert_eq!(h.inspect(&leader, "node inspect w1")["Spec"]["Labels"]["zone"], "a");
    assert_eq!(h.token(follower, "worker"), h.token(&leader, "worker"));
    h.refused(follower, "service rm nope", "not found");
    h.ok(follower, "service rm a22");
    until("no service", || h.rows(&leader, "service ls").is_empty());
}

/// Returns the role in the certificate of a host.
fn certified_role(h: &Hosts, host: &str) -> String {
    let file = h.cluster.state_dir(host).join("certs/node.pem");
    let said =
        h.sh(host, &format!("openssl x509 -noout -subject -nameopt sep_multiline -in {}", file.display()));
    let line = said.out.lines().find_map(|line| line.trim().strip_prefix("OU=").map(str::to_owned));
    line.unwrap_or_else(|| panic!("{said}"))
}

fn promote_and_demote(h: &Hosts) {
    assert_eq!(certified_role(h, "w1"), "swarm-worker");
    h.ok("m1", "node promote w1");
    h.until_node("m1", "w1", "ManagerStatus", "Reachable");
    until("w1 answers as a manager", || h.ctl("w1", "node ls").code == 0);
    assert_eq!(certified_role(h, "w1"), "swarm-manager");
    assert!(h.ok("m1", "node promote w1").contains("already a manager"));
    h.ok("m1", "node demote m2");
    until("m2 is a worker", || h.info("m2")["ControlAvailable"] == false);
    h.refused("m2", "node ls", "This node is not a swarm manager");
    assert_eq!(certified_role(h, "m2"), "swarm-worker");
    h.until_node("m1", "m2", "ManagerStatus", "");
    h.until_node("m1", "m2", "Status", "Ready");
}

fn demote_the_leader(h: &Hosts) {
    let leader = h.until_leader("w1", "");
    let others: Vec<_> = ["m1", "m3", "w1"].into_iter().filter(|host| *host != leader).collect();
    h.ok(others[0], &format!("node demote {leader}"));
    let next = h.until_leader(others[0], &leader);
    assert!(others.contains(&next.as_str()), "{next} leads");
    until("it is a worker", || h.info(&leader)["ControlAvailable"] == false);
    h.ok(others[1], "service create --network none -d --name a20 --replicas 5 demo:1");
    h.until_running(others[0], "a20", 5);
    let managers = h.rows(others[1], "node ls").iter().filter(|row| row["ManagerStatus"] != "").count();
    assert_eq!(managers, 2);
}

fn remove_a_live_node(h: &mut Hosts) {
    let managers: Vec<_> =
        ["m1", "m3", "w1"].into_iter().filter(|host| h.info(host)["ControlAvailable"] == true).collect();
    let via = managers[0];
    assert_eq!(h.spread(via, "a20")["w2"], 1);
    h.refused(via, "node rm w2", "is not down and can't be removed");
    h.ok(via, "node rm --force w2");
    until_in(PATIENCE, "its tasks move", || {
        let spread = h.spread(via, "a20");
        spread.values().sum::<usize>() == 5 && !spread.contains_key("w2")
    });
    assert!(h.node(via, "w2").is_none());
    // w2 requests its membership again with its certificate, and is refused
    h.expect_log(&["was removed", "not allowed", "no longer"]);
    until("w2 knows that it was removed", || {
        let log = std::fs::read_to_string(h.cluster.log("w2")).unwrap();
        log.contains("removed")
    });
    assert!(h.node(via, "w2").is_none(), "its certificate let it in again");
    until("nothing of it runs any more", || h.containers("w2").is_empty());
    assert!(h.info("w2")["Error"].as_str().unwrap().contains("was removed from the swarm"));
    h.ok("w2", "leave --force");
    h.ok("w2", &format!("join --token {} {}", h.token(via, "worker"), h.address(via)));
    h.until_node(via, "w2", "Status", "Ready");
    assert!(h.containers("w2").is_empty(), "what it ran was removed with its leave");
}
