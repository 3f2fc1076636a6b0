//! A worker with a small disk makes room, or reports that it has none.

use swarm_tests::hosts::{Hosts, WanRegistry, until};

use super::{APP, change_password, ok};

const FAST: &str = "-q --update-monitor 100ms --update-order stop-first --stop-grace-period 0s";

/// Returns a manager, and a worker with a disk of 100 MiB.
fn cluster() -> Hosts {
    let limit = ("SWARMD_IMAGE_DISK_LIMIT".to_owned(), "85".to_owned());
    let mut h = Hosts::bare_with(1, 1, |settings| settings.daemon_env.extend([limit]));
    h.expect_log(&["No space left on device", "disk is full"]);
    h.init("m1", "");
    h.cluster.kill_daemon("w1").unwrap();
    assert_eq!(on_disk(&h, "mount -t tmpfs -o size=100m small $PWD && echo -n ok"), "ok");
    h.cluster.start("w1").unwrap();
    h.ok("w1", &format!("join --token {} {}", h.token("m1", "worker"), h.address("m1")));
    h.until_node("m1", "w1", "Status", "Ready");
    h.load();
    h
}

fn on_disk(h: &Hosts, command: &str) -> String {
    h.sh("w1", &format!("cd {} && {command}", h.cluster.state_dir("w1").display())).out
}

fn free_mib(h: &Hosts) -> u64 {
    on_disk(h, "df -m --output=avail . | tail -1").trim().parse().unwrap()
}

#[test]
fn a_pull_without_space_frees_what_is_unused_and_nothing_else() {
    let h = cluster();
    let registry = WanRegistry::start(&h.inside("m1"));
    registry.listen(&h.inside("w1"));
    change_password(&h, &registry, "secret");
    std::fs::create_dir(h.scratch().join("app")).unwrap();
    let dockerfile = "FROM demo:1\nARG SIZE\nRUN yes | head -c $((SIZE << 20)) >/large\n";
    std::fs::write(h.scratch().join("app/Dockerfile"), dockerfile).unwrap();
    for size in [15, 50, 40] {
        ok(&h, &format!("build -q --build-arg SIZE={size} -t {APP}:{size} app"));
        ok(&h, &format!("image push {APP}:{size}"));
    }
    let flags =
        format!("{FAST} --with-registry-auth --constraint node.role==worker --mount src=data,dst=/data");
    ok(&h, &format!("service create {flags} --name web {APP}:15 sh -c 'echo started; exec sleep 1000'"));
    h.ok("m1", "exec web sh -c 'echo -n kept >/data/row; dd if=/dev/zero of=/cache bs=1M count=15'");
    let first = h.running("m1", "web").remove(0).id;
    h.ok("m1", "service update -q --no-resolve-image --image demo:1 web");
    let is_listed = |host| h.ok(host, "docker ps -aq --no-trunc").contains(&first);
    assert!(is_listed("m1") && is_listed("w1"));
    h.ok("w1", &format!("build -q --build-arg SIZE=14 -t own:1 {}", h.scratch().join("app").display()));
    h.ok("m1", "image rm own:1");
    // Below the limit of the cleanup. The release needs the space of the old image, the old task and the build cache.
    on_disk(&h, &format!("head -c {}M /dev/zero >other", free_mib(&h) - 17));
    ok(&h, &format!("service update -q --with-registry-auth --image {APP}:50 web"));
    assert_eq!(h.ok("m1", "exec web cat /data/row"), "kept");
    assert_eq!(h.ok("m1", "service logs web").matches("started").count(), 3);
    assert!(!is_listed("m1") && !is_listed("w1"));
    let changes = h.docker("w1", &format!("diff web.1.{first}"));
    assert!(changes.err.contains("No such container"), "as after `docker container prune`: {changes}");

    ok(&h, &format!("service update -d --with-registry-auth --image {APP}:40 web"));
    until("the task names the disk", || {
        h.tasks("m1", "web").iter().any(|task| task.error.starts_with("not enough disk space for the image"))
    });
    until("the node reports it", || h.ctl("m1", "why w1").out.contains("an image does not fit"));
    assert!(h.ok("m1", "image ls --node w1").contains("demo"), "a loaded image cannot be fetched again");
    h.end();
}

#[test]
fn a_full_node_is_avoided_and_recovers_when_the_culprit_is_replaced() {
    let h = cluster();
    h.ok("m1", &format!("service create {FAST} --constraint node.role==worker --name hog demo:1 sleep 1000"));
    h.ok("m1", "exec hog dd if=/dev/zero of=/cache bs=1M count=20");
    h.ok("m1", "service restart -q hog");
    let before = free_mib(&h);
    assert!(h.ok("w1", "system prune -f --filter label=other").ends_with("space: 0B\n"));
    h.ok("w1", "system prune -f");
    assert!(free_mib(&h) >= before + 19);
    assert!(
        h.ok("m1", "system df --node w1 --format '{{.Type}} {{.Reclaimable}}'").contains("Containers 0B")
    );

    h.refused("m1", "exec hog dd if=/dev/zero of=/cache bs=1M count=100", "No space left");
    let culprit = "most is used by files of service hog";
    until("the node reports it", || h.ctl("m1", "why w1").out.contains(culprit));
    assert!(h.ctl("m1", "check").out.contains(culprit));
    h.ok("m1", &format!("service create {FAST} --replicas 3 --name web demo:1 sleep 1000"));
    assert_eq!(h.spread("m1", "web"), [("m1".to_owned(), 3)].into());
    h.ok("m1", "service restart -q hog");
    assert!(free_mib(&h) >= before + 18);
    until("the node has recovered", || h.ctl("m1", "why w1").out.contains("accepts new tasks"));
    h.end();
}
