//! The directories and volumes that a release has written are found after the upgrade, and tasks stay with them.

use swarm_tests::hosts::{Hosts, until};

use super::{install, stop, with_previous_release};

const STACK: &str = "
services:
  db: {image: 'demo:1', stop_signal: SIGKILL, volumes: ['./srv/db:/data']}
  init: {image: 'demo:1', command: touch /keys/key, restart: 'no', volumes: ['keys:/keys', 'more:/more']}
volumes: {keys: {x-backup: daily}, more: }
";

/// Gives each host a `./srv` of its own, with an empty directory for the database.
fn separate_disks(h: &Hosts) {
    let srv = h.scratch().join("srv");
    std::fs::create_dir(&srv).unwrap();
    for host in ["m1", "w1"] {
        let disk = h.scratch().join(format!("disk-{host}"));
        std::fs::create_dir_all(disk.join("db")).unwrap();
        assert_eq!(h.sh(host, &format!("mount --bind {} {}", disk.display(), srv.display())).code, 0);
    }
}

#[test]
fn tasks_stay_with_the_data_from_before_the_upgrade() {
    with_previous_release(|programs| {
        ["m1", "w1"].iter().for_each(|host| install(&programs.old(), &programs.of(host)));
        let mut h = programs.hosts(1, programs.old().join("swarmctl"));
        separate_disks(&h);
        let file = h.scratch().join("stack.yaml");
        std::fs::write(&file, STACK).unwrap();
        let deploy = format!("stack deploy -d --resolve-image never -c {} app", file.display());
        h.ok("m1", "node update --availability pause m1");
        h.ok("m1", &deploy);
        h.until_running("m1", "app_db", 1);
        until("the job has ended", || h.ok("m1", "service ps app_init").contains("Complete"));
        h.ok("m1", "exec app_db touch /data/row");
        h.ok("m1", "node update --availability active m1");
        let task = h.running("m1", "app_db").remove(0).id;

        for host in ["m1", "w1"] {
            install(&programs.new, &programs.of(host));
            stop(&h, host);
            h.cluster.start(host).unwrap();
        }
        h.use_swarmctl(programs.new.join("swarmctl"));
        until("the same task is reachable", || h.ctl("m1", &format!("exec {task} true")).code == 0);
        check_backups(&h, &deploy);
        h.ok("m1", "stack rm app");
        h.ok("m1", "node update --availability drain w1");
        h.ok("m1", &deploy);
        for service in ["app_db", "app_init"] {
            until("it waits", || h.ctl("m1", &format!("why {service}")).out.contains("is on w1 (drained)"));
        }
        let disk = |host| h.scratch().join(format!("disk-{host}/db/row"));
        std::fs::copy(disk("w1"), disk("m1")).unwrap();
        h.ok("m1", &format!("volume use --node m1 {}/srv/db", h.scratch().display()));
        h.until_running("m1", "app_db", 1);
        h.ok("m1", "exec app_db test -e /data/row");
        h.end();
    });
}

/// One task is replaced by the new daemon, and one has ended before that starts.
#[test]
fn data_in_anonymous_volumes_is_carried_into_the_mounts() {
    with_previous_release(|programs| {
        ["m1", "w1"].iter().for_each(|host| install(&programs.old(), &programs.of(host)));
        let mut h = programs.hosts(1, programs.old().join("swarmctl"));
        h.ok("m1", "node update --availability pause w1");
        let dir = h.scratch().join("db");
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join("Dockerfile"), crate::anonymous_volumes::DOCKERFILE).unwrap();
        h.ok("m1", &format!("image build -q --node m1 -t db:17 {}", dir.display()));
        let bind = format!("type=bind,src={}/bound,bind-create-src", dir.display());
        for (name, source) in [("named", "src=data"), ("bound", &bind)] {
            let flags = "-q --no-resolve-image --stop-grace-period 0s --restart-delay 100ms";
            h.ok("m1", &format!("service create {flags} --name {name} --mount {source},dst=/db db:17"));
            h.ok("m1", &format!("exec {name} touch /db/empty/outdated"));
            h.ok("m1", &format!("service restart -q {name}"));
            h.ok("m1", &format!("exec -u 70 {name} touch /db/empty/rows"));
        }
        let ended = h.running("m1", "bound").remove(0).id;
        let pid = h.ok("m1", &format!("inspect --format {{{{.Status.ContainerStatus.PID}}}} {ended}"));
        install(&programs.new, &programs.of("m1"));
        stop(&h, "m1");
        assert_eq!(h.sh("m1", &format!("kill -9 {pid}")).code, 0);
        h.cluster.start("m1").unwrap();
        h.use_swarmctl(programs.new.join("swarmctl"));
        until("the task is reachable", || h.ctl("m1", "exec named true").code == 0);
        h.ok("m1", "service restart -q named");
        until("the ended task is replaced", || h.running("m1", "bound").iter().any(|task| task.id != ended));
        for name in ["named", "bound"] {
            h.ok("m1", &format!("service restart -q {name}"));
            assert_eq!(h.ok("m1", &format!("exec {name} ls /db/empty")).trim(), "rows", "{name}");
            h.ok("m1", &format!("exec -u 70 {name} touch /db/empty/more"));
        }
        h.end();
    });
}

fn check_backups(h: &Hosts, deploy: &str) {
    let obstacle = "volume app_keys is not backed up until a backup target is set";
    let (deployed, checked) = (h.ctl("m1", deploy), h.ctl("m1", "check --format json"));
    assert!(deployed.code == 0 && deployed.err.contains(obstacle), "{deployed}");
    assert!(checked.code == 1 && checked.out.contains(obstacle), "{checked}");
    let target = h.scratch().join("target");
    std::fs::create_dir(&target).unwrap();
    h.ok("m1", "volume update --backup off app_keys");
    h.ok("m1", &format!("backup target set {}", target.display()));
    assert_eq!(h.ok("m1", "volume backup --separately app_keys"), "app_keys\n");
    let together = h.ok("m1", "volume backup --together app_keys");
    assert!(together.contains("app_keys") && together.contains("app_more"), "{together}");
}
