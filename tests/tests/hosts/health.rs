//! Health checks: the condition for a running task, and the replacement of an unhealthy one.

use std::fs;

use swarm_tests::hosts::{Hosts, until};

const RUN: &str =
    "--update-monitor 200ms demo:1 sh -c 'trap \"exit 0\" TERM; touch /tmp/ok; sleep 1000 & wait'";

/// The image exposes a port, so only a program that listens gets early checks.
const SERVE: &str = "--update-monitor 200ms demo:1 sh -c 'trap \"exit 0\" TERM; httpd -f -h /tmp & wait'";

#[test]
fn health_checks_of_tasks() {
    let hosts = Hosts::patient(1, 1);
    unhealthy_task_is_replaced(&hosts);
    task_without_a_successful_check_fails(&hosts);
    start_first_update_waits_for_health(&hosts);
    early_success_proves_no_release(&hosts);
    hosts.end();
}

fn unhealthy_task_is_replaced(h: &Hosts) {
    h.ok(
        "m1",
        &format!(
            "service create --network none -q --name c25 --restart-delay 0s --health-cmd 'test -e /tmp/ok || {{ echo no file; exit 3; }}' \
             --health-interval 100ms --health-retries 2 {RUN}"
        ),
    );
    let task = h.until_running("m1", "c25", 1).remove(0);
    let health = h.inspect("m1", &format!("task inspect {}", task.id));
    assert_eq!(health["Status"]["ContainerStatus"]["Health"]["Status"], "healthy");
    fs::remove_file(format!("/proc/{}/root/tmp/ok", h.pid_of("m1", &task.id))).unwrap();
    let failed = h.until_task("m1", "c25", "Failed", "unhealthy");
    assert_eq!(failed.id, task.id);
    assert!(failed.error.contains("failed 2 times in a row, exit code 3: no file"), "{}", failed.error);
    assert_ne!(h.until_running("m1", "c25", 1)[0].id, task.id);
    h.ok("m1", "service rm c25");
}

fn task_without_a_successful_check_fails(h: &Hosts) {
    h.ok(
        "m1",
        &format!(
            "service create --network none -d --name c26 --restart-condition none --health-cmd 'exit 1' --health-interval 200ms \
             --health-retries 3 {RUN}"
        ),
    );
    let task = h.until_task("m1", "c26", "Failed", "--health-start-period");
    assert!(task.error.contains("it never succeeded"), "{}", task.error);
    assert_eq!(h.rows("m1", "service ls --filter name=c26")[0]["Replicas"], "0/1");
    h.ok("m1", "service update -q --no-healthcheck c26");
    h.until_running("m1", "c26", 1);
    h.ok("m1", "service rm c26");
}

fn start_first_update_waits_for_health(h: &Hosts) {
    // With the host's user namespace, so that this test can create the file.
    let check = "--userns host --health-cmd 'test -e /tmp/ok' --health-interval 100ms --health-retries 1000";
    h.ok(
        "m1",
        &format!("service create --network none -q --name c10 --replicas 2 --update-order start-first {check} {RUN}"),
    );
    let old = h.until_running("m1", "c10", 2);
    // The new program is not healthy until the test lets it.
    let mut command = h.ctl_command("m1", "service update -d");
    command.args(["--args", "sh -c 'trap \"exit 0\" TERM; sleep 1000 & wait'", "c10"]);
    assert!(command.status().unwrap().success());
    let starting = h.until_task("m1", "c10", "Starting", "");
    assert!(old.iter().all(|task| h.running("m1", "c10").contains(task)), "none is stopped before");
    let mut healed = std::collections::BTreeSet::new();
    until("all are new", || {
        let tasks = h.try_tasks("m1", "c10").unwrap_or_default();
        let running = tasks.iter().filter(|task| task.runs()).count();
        assert!(running >= 2, "{tasks:?}");
        for task in tasks.iter().filter(|task| task.state == "Starting") {
            let root = h.bundle(&task.node, &task.id).join("started.json");
            let record: serde_json::Value =
                serde_json::from_slice(&fs::read(root).unwrap_or_default()).unwrap_or_default();
            let pid = record["init"]["pid"].as_u64().unwrap_or(0);
            if fs::write(format!("/proc/{pid}/root/tmp/ok"), "").is_ok() {
                healed.insert(task.id.clone());
            }
        }
        running == 2 && tasks.iter().filter(|task| task.runs()).all(|task| !old.contains(task))
    });
    assert!(healed.contains(&starting.id));
    h.ok("m1", "service rm c10");
}

fn early_success_proves_no_release(h: &Hosts) {
    // With V=bad, the check succeeds only once.
    let check =
        "--health-cmd 'test ! -e /tmp/seen && { test $V != bad || touch /tmp/seen; }' --health-interval 5s";
    h.ok(
        "m1",
        &format!(
            "service create --network none -q --name c11 --replicas 2 --constraint node.hostname==w1 -e V=a \
             --update-failure-action rollback {check} \
             --health-retries 1 {SERVE}"
        ),
    );
    let old = h.until_running("m1", "c11", 2);
    let bad = h.ctl("m1", "service update --env-add V=bad c11");
    assert!(bad.code == 1 && bad.err.contains("rolled back") && bad.err.contains("unhealthy"), "{bad}");
    let kept =
        h.until_running("m1", "c11", 2).into_iter().filter(|task| old.iter().any(|old| old.id == task.id));
    assert_eq!(kept.count(), 1);
    let good = h.ok("m1", "service update --env-add V=b c11");
    assert!(good.contains("trial passed"), "{good}");
    next_daemon_confirms_the_health(h);
    h.ok("m1", "service rm c11");
}

fn next_daemon_confirms_the_health(h: &Hosts) {
    let old = h.until_running("m1", "c11", 2);
    h.ok("m1", "service update -d --env-add V=bad --health-retries 1000 c11");
    let new = || h.running("m1", "c11").into_iter().find(|task| old.iter().all(|old| old.id != task.id));
    until("a task runs on trial", || new().is_some());
    let task = new().unwrap();
    h.cluster.kill_daemon("w1").unwrap();
    h.cluster.start("w1").unwrap();
    until("its check succeeds again", || {
        h.ctl("m1", &format!("exec {} busybox rm /tmp/seen", task.id)).code == 0
    });
    until("the update has succeeded", || {
        h.ok("m1", "service inspect -f '{{.Rollout.State}}' c11").trim() == "succeeded"
    });
}
