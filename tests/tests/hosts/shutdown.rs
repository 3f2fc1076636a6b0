//! A host that shuts down tells the managers first: no request to another node fails, and no restart attempt is used.

use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_tests::hosts::{Hosts, until};

use super::probe::{addr, page_from};
use super::steady_load::Steady;

pub(super) const WEB: &str =
    "sh -c 'mkdir -p /tmp/www && hostname > /tmp/www/who && exec httpd -f -p 80 -h /tmp/www'";

/// Returns hosts whose daemons take `SIGTERM` for a shutdown, as long as the directory exists.
pub(super) fn hosts(managers: usize, workers: usize) -> (Hosts, tempfile::TempDir) {
    // Test hosts have no systemd; the ring `machines` has the real one.
    let tools = tempfile::tempdir().unwrap();
    let systemctl = tools.path().join("systemctl");
    std::fs::write(&systemctl, "#!/bin/sh\necho stopping\nexit 1\n").unwrap();
    std::fs::set_permissions(&systemctl, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", tools.path().display(), std::env::var("PATH").unwrap());
    let h = Hosts::up_with(managers, workers, |settings| {
        settings.daemon_env.push(("PATH".into(), path));
    });
    h.ok("m1", "update --dispatcher-heartbeat 5s");
    (h, tools)
}

#[test]
fn a_shutdown_loses_no_request_and_uses_no_restart_attempt() {
    let (h, _tools) = hosts(1, 1);
    let quick = "--stop-signal SIGKILL -d";
    h.ok("m1", &format!("service create {quick} --name web --mode global -p 8080:80 demo:1 {WEB}"));
    let once = "--restart-condition on-failure --restart-max-attempts 1 --constraint node.hostname==w1";
    h.ok("m1", &format!("service create {quick} --name once {once} --network none demo:1"));
    h.until_running("m1", "web", 2);
    h.until_running("m1", "once", 1);
    let entry = (addr(&h, "m1"), 8080);
    let mut pages = std::collections::BTreeSet::new();
    until("both tasks answer through m1", || {
        pages.extend(page_from(&h, "client", &format!("{}:{}", entry.0, entry.1)));
        pages.len() == 2
    });

    let load = Steady::at_ports(&h, "client", &[entry]);
    for _ in 0..2 {
        shut_down(&h, "w1");
        h.until_node("m1", "w1", "Status", "Down");
        assert_eq!(h.inspect("m1", "node inspect w1")["Status"]["Message"], "node was shut down");
        h.cluster.start("w1").unwrap();
        h.until_running("m1", "web", 2);
        h.until_running("m1", "once", 1);
    }
    load.all_answered("through m1");
    let why = h.ok("m1", "why once");
    assert!(why.contains("w1 was shut down"), "{why}");
    the_only_manager_waits_for_replacements(&h);
    h.end();
}

pub(super) fn shut_down(h: &Hosts, host: &str) {
    kill(Pid::from_raw(h.cluster.daemon_pid(host).unwrap()), Signal::SIGTERM).unwrap();
    until("the daemon has ended", || h.cluster.daemon_pid(host).is_none());
    assert_eq!(h.live_containers(host), [""; 0]);
    h.cluster.kill(host).unwrap();
}

/// The replacement listens only after the old task has stopped, and after the daemon could have exited.
fn the_only_manager_waits_for_replacements(h: &Hosts) {
    h.ok("m1", "node update --availability pause w1");
    let late = WEB.replace("mkdir", "sleep 2 && mkdir");
    h.ok("m1", &format!("service create --stop-signal SIGKILL -d --name one -p 8081:80 demo:1 {late}"));
    assert_eq!(h.until_running("m1", "one", 1)[0].node, "m1");
    h.ok("m1", "node update --availability active w1");
    shut_down(h, "m1");
    let port = format!("{}:8081", addr(h, "w1"));
    until("the replacement answers without a manager", || page_from(h, "client", &port).is_some());
    h.cluster.start("m1").unwrap();
}
