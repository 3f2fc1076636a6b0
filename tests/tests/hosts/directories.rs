//! The directories of bind mounts on hosts that each have their own disk.

use std::fs;

use swarm_tests::hosts::{Hosts, until};

#[test]
fn a_task_does_not_start_without_the_files_that_it_has_written() {
    let hosts = Hosts::up(1, 1);
    let (h, srv) = (&hosts, hosts.scratch().join("srv").display().to_string());
    let disk = |host: &str| h.scratch().join(format!("disk-{host}"));
    let mount =
        |host: &str| assert_eq!(h.sh(host, &format!("mount --bind {} {srv}", disk(host).display())).code, 0);
    // The directory that an unmounted disk leaves.
    fs::create_dir_all(format!("{srv}/db")).unwrap();
    for host in ["m1", "w1"] {
        fs::create_dir_all(disk(host).join("db")).unwrap();
        fs::write(disk(host).join("db/old"), "rows").unwrap();
        mount(host);
    }
    let create = "service create -q --no-resolve-image --stop-grace-period 0s --update-monitor 100ms --restart-delay 100ms";
    h.ok("m1", "node update --availability pause m1");
    for name in ["db", "idle"] {
        h.ok(
            "m1",
            &format!("{create} --name {name} --mount type=bind,src={srv}/db,dst=/data demo:1 sleep 1000"),
        );
    }
    h.ok("m1", "node update --availability active m1");
    h.ok("m1", "exec idle cat /data/old");
    h.ok("m1", "exec db touch /data/new");

    let replace =
        format!("service update -q --mount-add type=bind,src={srv}/other,dst=/data,bind-create-src db");
    h.refused("m1", &replace, "/db has files on w1, but directory");
    h.refused("m1", &replace.replace(" -q", " --dry-run"), "--start-empty");

    until("the write is reported", || {
        h.ctl("m1", "node update --dry-run --availability drain w1").out.contains("is on w1 (drained)")
    });
    h.ok("m1", "node update --availability drain w1");
    until("the reader has moved", || h.running("m1", "idle").iter().any(|task| task.node == "m1"));
    until("the writer waits", || h.ctl("m1", "why db").out.contains("is on w1 (drained)"));

    assert_eq!(h.sh("w1", &format!("umount -l {srv}")).code, 0);
    h.ok("m1", "node update --availability active w1");
    until("it misses its disk", || h.ctl("m1", "why db").out.contains("had files, and is now missing"));
    mount("w1");
    h.until_running("m1", "db", 1);
    h.ok("m1", "exec db ls /data/new");

    h.ok("m1", &format!("{replace} --start-empty"));
    h.ok("m1", "service rollback -q db");
    h.ok("m1", "exec db ls /data/new");
    hosts.end();
}
