//! A copy of a running node's disk boots as a second machine.

use swarm_tests::hosts::{Hosts, until};

use crate::network_update::SERVER;

/// Boots `w2` from a copy of a host's state.
fn boot_copy(h: &Hosts, original: &str) {
    h.cluster.kill("w2").unwrap();
    let [from, to] = [original, "w2"].map(|host| h.cluster.state_dir(host));
    // Temporary files may vanish during the copy.
    let copy = format!("rm -r {0}; cp -a {1} {0}; test -d {0}/containers", to.display(), from.display());
    assert_eq!(h.sh("m1", &copy).code, 0);
    h.cluster.start("w2").unwrap();
}

#[test]
fn a_copy_is_refused_and_can_join_as_a_new_node() {
    let mut h = Hosts::bare(1, 2);
    h.expect_log(&["is a copy of"]);
    h.init("m1", "");
    let join = format!("join --token {} {}", h.token("m1", "worker"), h.address("m1"));
    h.ok("w1", &join);
    h.until_node("m1", "w1", "Status", "Ready");
    h.load();
    let server = h.server(SERVER, "", 0);
    h.ok("m1", &format!("service create -q --name db -p 8080:80 --constraint node.role==worker {server}"));
    let serves = || h.sh("m1", "curl -sf --noproxy '*' -m 10 http://127.0.0.1:8080/").code == 0;
    until("the task serves", serves);
    let task = h.running("m1", "db").remove(0).id;

    boot_copy(&h, "w1");
    until("the copy is refused", || {
        assert!(serves());
        h.ctl("w2", "info").to_string().contains("is a copy of a running node")
    });

    // The copy reaches the next leader first.
    for host in ["w1", "m1"] {
        h.cluster.kill_daemon(host).unwrap();
    }
    let refusals =
        || std::fs::read_to_string(h.cluster.log("m1")).unwrap().matches("refused a machine").count();
    assert_eq!(refusals(), 1);
    h.cluster.start("m1").unwrap();
    until("it is refused again", || refusals() == 2);
    h.cluster.start("w1").unwrap();
    until("it is reported", || {
        assert!(serves());
        h.ctl("m1", "alert ls").out.contains("duplicate-node")
    });
    assert!(h.ctl("m1", "check").out.contains("is a copy of it"));

    h.ok("w2", "leave --force");
    h.ok("w2", &join);
    for host in ["w1", "w2"] {
        h.until_node("m1", host, "Status", "Ready");
    }
    until("the new node reaches the original", || {
        h.sh("w2", "curl -sf --noproxy '*' -m 3 http://127.0.0.1:8080/").code == 0
    });
    assert!(serves() && h.running("m1", "db")[0].id == task);
    h.end();
}

#[test]
fn a_copy_of_the_leader_is_refused() {
    for managers in [1, 3] {
        let mut h = Hosts::up(managers, 2);
        h.expect_log(&["is a copy of", "node is down"]);
        let leader = h.until_leader("m1", "");
        h.ok("m1", "service create -q --name web --mode global --update-monitor 1s demo:1");
        boot_copy(&h, &leader);
        until("the copy is refused", || {
            h.ctl("w2", "info").to_string().contains("is a copy of a running node")
        });
        assert_ne!(h.sh("w2", "ip link show sw-wg0").code, 0, "it has no tunnel");
        let left = h.ctl("w2", "leave --force");
        assert!(left.code == 0 && !left.err.contains("demote"), "{left}");
        assert_eq!(h.node("m1", &leader).unwrap()["Status"], "Ready");
        h.end();
    }
}
