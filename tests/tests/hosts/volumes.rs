//! Volumes: location and lifetime of their data.

use std::fs;

use swarm_tests::hosts::{Hosts, TaskRow, until};

const RUN: &str = "--update-monitor 200ms demo:1 sh -c 'trap \"exit 0\" TERM; sleep 1000 & wait'";

/// Creates a file in a task. The host's root cannot: it has no id in the task's user namespace.
fn write(h: &Hosts, task: &TaskRow, path: &str, text: &str) {
    h.ok("m1", &format!("exec {} sh -c 'echo -n {text} > {path}'", task.id));
}

#[test]
fn volumes_of_services() {
    let mut hosts = Hosts::patient(2, 1);
    hosts.expect_log(&["node is down"]);
    mounts(&hosts);
    a_cache_comes_along_when_its_node_is_drained(&hosts);
    a_database_waits_for_its_data(&hosts);
    commands_reach_every_node(&hosts);
    data_from_elsewhere_outlives_its_volume(&hosts);
    removed_volumes_are_deleted_when_a_node_returns(&hosts);
    hosts.end();
}

#[test]
fn data_is_found_after_a_node_joins_again() {
    let hosts = Hosts::up(1, 1);
    let create = |name: &str, flags: &str| {
        let flags = format!("--name {name} --mount source={name},target=/data {flags}");
        hosts.ok("m1", &format!("service create -q {flags} {RUN}"));
        hosts.until_running("m1", name, 1).remove(0)
    };
    let has_data = |name: &str| hosts.ctl("m1", &format!("exec {name} cat /data/f")).out == name;
    let join =
        || hosts.ok("w1", &format!("join --token {} {}", hosts.token("m1", "worker"), hosts.address("m1")));
    for host in ["m1", "w1"] {
        let name = format!("db-{host}");
        write(&hosts, &create(&name, &format!("--constraint node.hostname=={host}")), "/data/f", &name);
    }
    hosts.ok("w1", "leave");
    hosts.until_node("m1", "w1", "Status", "Down");
    until("check names the service", || hosts.ctl("m1", "check").out.contains("swarmctl why db-w1"));
    join();
    until("the service continues with its data", || has_data("db-w1"));

    hosts.ok("w1", "leave");
    hosts.ok("m1", "leave --force");
    hosts.init("m1", "");
    join();
    // Without the reports, the tasks would go to the node that has fewer tasks.
    hosts.ok(
        "m1",
        &format!("service create -q --name other --replicas 2 --constraint node.hostname==w1 {RUN}"),
    );
    create("db-w1", "");
    hosts.ok(
        "m1",
        "service update -q --constraint-rm node.hostname==w1 --constraint-add node.hostname==m1 other",
    );
    create("db-m1", "");
    assert!(has_data("db-w1") && has_data("db-m1"));
    hosts.end();
}

fn mounts(h: &Hosts) {
    h.ok(
        "m2",
        &format!(
            "service create -q --name c34 --mount source=c34,target=/www --mount type=volume,target=/cache \
             --mount type=tmpfs,target=/t,tmpfs-size=1m,tmpfs-mode=1770 --constraint node.hostname==w1 {RUN}"
        ),
    );
    let task = h.until_running("m2", "c34", 1).remove(0);
    let root = format!("/proc/{}/root", h.pid_of("m1", &task.id));
    let page = fs::read_to_string(format!("{root}/www/index.html"));
    assert_eq!(page.unwrap(), "hello from the swarm\n", "a new volume begins with what the image has there");
    write(h, &task, "/www/index.html", "changed");
    write(h, &task, "/cache/x", "y");
    h.ok("m2", "service update -q --force c34");
    let next = h.until_running("m2", "c34", 1).remove(0);
    let root = format!("/proc/{}/root", h.pid_of("m1", &next.id));
    assert_eq!(fs::read_to_string(format!("{root}/www/index.html")).unwrap(), "changed", "its data stays");
    assert!(!fs::exists(format!("{root}/cache/x")).unwrap(), "one without a name is the task's own");
    h.refused("m2", "volume rm c34", "in use by service c34");
    h.ok("m2", "service rm c34");
    until("the container is gone", || h.containers("w1").is_empty());
    let left = h.rows("m2", "volume ls --size --filter node=w1");
    let names: Vec<_> = left.iter().map(|row| row["Name"].as_str().unwrap().to_owned()).collect();
    assert_eq!(names, ["c34"], "those of the tasks went with them");
    h.ok("m2", "volume rm c34");
    until("so is its data", || h.rows("m2", "volume ls --size").is_empty());
}

fn a_cache_comes_along_when_its_node_is_drained(h: &Hosts) {
    let mount = "--mount source=data,target=/data,volume-follow=prefer";
    let first = format!("service create -q --name data {mount} --constraint node.hostname==w1");
    h.ok("m2", &format!("{first} {RUN}"));
    h.ok("m2", "service update -q --constraint-rm node.hostname==w1 --force data");
    let task = h.until_running("m2", "data", 1).remove(0);
    assert_eq!(task.node, "w1", "where its data is");
    write(h, &task, "/data/row", "42");
    let drained = h.ctl("m1", "node update --availability drain w1").err;
    assert!(drained.contains("the data of volume data moves from w1 to "), "{drained}");
    until("it runs elsewhere", || h.running("m2", "data").iter().any(|task| task.node != "w1"));
    let task = h.running("m2", "data").remove(0);
    let row = fs::read_to_string(format!("/proc/{}/root/data/row", h.pid_of("m1", &task.id)));
    assert_eq!((row.unwrap().as_str(), task.error.as_str()), ("42", ""));
    h.ok("m1", "node update --availability active w1");
    h.ok("m2", "service rm data");
    h.until_no_containers();
    until("the move has ended", || h.ctl("m2", "volume rm data").code == 0);
}

fn a_database_waits_for_its_data(h: &Hosts) {
    let mount = "--mount source=db,target=/data";
    h.ok("m2", &format!("service create -q --name db {mount} --constraint node.hostname==w1 {RUN}"));
    let task = h.until_running("m2", "db", 1).remove(0);
    write(h, &task, "/data/row", "42");
    h.ok("m2", "service update -q --constraint-rm node.hostname==w1 db");
    let drained = h.ctl("m1", "node update --availability drain w1").err;
    assert!(drained.contains("the data of volume db stays on w1, and service db waits for it"), "{drained}");
    h.until_task("m2", "db", "Pending", "swarmctl volume move --to NODE db");
    h.refused("m2", "volume rm --node w1 db", "has its newest data on node w1");
    h.ok("m2", "volume move --to m1 db");
    let task = h.until_running("m2", "db", 1).remove(0);
    assert_eq!(task.node, "m1");
    let row = fs::read_to_string(format!("/proc/{}/root/data/row", h.pid_of("m1", &task.id)));
    assert_eq!(row.unwrap(), "42", "its data came along");
    h.ok("m1", "node update --availability active w1");
    let shown = h.ok("m2", "volume inspect --pretty db");
    assert!(shown.contains("m1, newest") && shown.contains("w1, older"), "{shown}");
    // Back again, while its task runs and writes.
    write(h, &task, "/data/more", "43");
    let steps = h.ok("m2", "volume move --format json db w1");
    let steps: Vec<serde_json::Value> =
        steps.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let last = steps.last().unwrap();
    assert!(last["Step"] == "done" && last["StoppedMs"].as_u64().unwrap() > 0, "{steps:?}");
    let task = h.running("m2", "db").remove(0);
    assert_eq!(task.node, "w1", "it runs when the command ends");
    let root = format!("/proc/{}/root/data", h.pid_of("m1", &task.id));
    let rows = ["row", "more"].map(|name| fs::read_to_string(format!("{root}/{name}")).unwrap());
    assert_eq!(rows, ["42", "43"]);
    // The move has kept the older copy. Its restore keeps the newer data in turn.
    for has_more in [false, true] {
        let history = h.rows("m2", "volume history db");
        let [kept] = &history[..] else { panic!("{history:?}") };
        assert!(kept["Kind"] == "kept" && kept["Where"] == "w1" && kept["KeptUntil"] != "", "{kept}");
        h.ok("m2", &format!("volume restore --force --id {} db", kept["ID"].as_str().unwrap()));
        h.until_running("m2", "db", 1);
        assert_eq!(h.cluster.state_dir("w1").join("volumes/db/_data/more").exists(), has_more);
    }
    h.ok("m2", &format!("volume rm {}", h.rows("m2", "volume history db")[0]["ID"].as_str().unwrap()));
    fs::remove_dir_all(h.cluster.state_dir("m1").join("volumes/db")).unwrap();
    h.refused("m2", "volume use --node m1 db", "m1 has no copy of volume db");
    h.ok("m2", "volume rm --node m1 db");
    h.ok("m2", "service rm db");
    h.until_no_containers();
}

fn commands_reach_every_node(h: &Hosts) {
    h.ok("m2", "volume create -o type=tmpfs -o device=tmpfs -o o=size=1m scratch");
    h.refused("m1", "volume create -o type=nfs -o device=:/x scratch", "already exists with the options");
    let volume = h.inspect("m1", "volume inspect scratch");
    assert_eq!(volume["Options"]["o"], "size=1m");
    assert!(h.ok("m2", "volume ls -q").lines().eq(["db", "scratch"]));
    h.ok("m2", "volume prune --force");
    assert!(h.ok("m2", "volume ls -q").lines().eq(["db", "scratch"]), "those with names stay");
    h.ok("m2", "volume prune --all --force");
    assert_eq!(h.ok("m1", "volume ls -q"), "");
    assert!(h.rows("m1", "volume ls --size").is_empty());
    h.refused("m2", "volume inspect scratch", "no such volume: scratch");
}

/// Several tasks start with the volume at the same time: none may mount it once more, and its removal only unmounts.
fn data_from_elsewhere_outlives_its_volume(h: &Hosts) {
    let server = tempfile::tempdir().unwrap();
    let row = server.path().join("row");
    fs::write(&row, "42").unwrap();
    let device = server.path().display();
    h.ok("m2", &format!("volume create -o type=none -o o=bind -o device={device} far"));
    let mount = "--mount source=far,target=/data --constraint node.hostname==w1";
    h.ok("m2", &format!("service create -q --name far --replicas 4 {mount} {RUN}"));
    h.ok("m2", "service rm far");
    h.until_no_containers();
    h.ok("m2", "volume rm far");
    until("the volume is gone", || h.rows("m2", "volume ls --size").is_empty());
    assert_eq!(fs::read_to_string(row).unwrap(), "42");
}

fn removed_volumes_are_deleted_when_a_node_returns(h: &Hosts) {
    let create = "service create -q --name gone --mount source=gone,target=/d --constraint node.hostname==w1";
    let write = "sh -c 'touch /d/old; trap \"exit 0\" TERM; sleep 1000 & wait'";
    h.ok("m2", &format!("{create} demo:1 {write}"));
    h.until_running("m2", "gone", 1);
    save_rows(h);
    h.cluster.kill("w1").unwrap();
    h.until_node("m1", "w1", "Status", "Down");
    restore_rows_elsewhere(h);
    h.ok("m2", "service rm gone");
    h.ok("m2", "volume rm gone");
    h.ok("m2", "volume create gone");
    h.ok("m2", &format!("{create} --detach {RUN}"));
    h.cluster.start("w1").unwrap();
    let task = h.until_running("m2", "gone", 1).remove(0);
    let old = format!("/proc/{}/root/d/old", h.pid_of("m1", &task.id));
    assert!(!fs::exists(old).unwrap(), "the removed volume's data");
    h.ok("m2", "service rm gone");
    h.until_no_containers();
    h.ok("m2", "volume rm gone");
    until("its data is gone", || h.rows("m2", "volume ls --size").is_empty());
}

/// Saves a volume of w1 into a folder, while its task runs.
fn save_rows(h: &Hosts) {
    let place = h.scratch().join("backups");
    let mount = "--mount source=rows,target=/data --constraint node.hostname!=m2";
    let command = |label: &str, text: &str| {
        format!("--container-label 'docker-volume-backup.archive-{label}=sh -c \"{text}\"'")
    };
    let dump = command("pre", "read row < /data/row; echo $row > /data/dump");
    let end = command("post", "echo > /data/ended");
    h.ok("m2", "node update --availability pause m1");
    h.ok("m2", &format!("service create -q --name rows {mount} {dump} {end} {RUN}"));
    let task = h.until_running("m2", "rows", 1).remove(0);
    assert_eq!(task.node, "w1");
    let data = format!("/proc/{}/root/data", h.pid_of("m1", &task.id));
    write(h, &task, "/data/row", "42");
    h.ok("m2", &format!("backup target set {}", place.display()));
    h.ok("m2", "volume backup rows");
    let saved = h.rows("m2", "backup ls rows");
    assert_eq!((saved.len(), saved[0]["HowTaken"].as_str()), (1, Some("dumped, frozen")), "{saved:?}");
    let (shown, taken_at) = (h.ok("m2", "volume inspect --pretty rows"), saved[0]["TakenAt"].as_str());
    assert!(shown.contains(taken_at.unwrap()), "a backup has one time: {shown}\n{saved:?}");
    assert!(fs::exists(format!("{data}/ended")).unwrap(), "the command after the backup");
    let check = format!("backup check {}", place.display());
    until("the cluster has a backup in the same place", || h.ctl("m2", &check).code == 0);
    h.ok("m2", "node update --availability active m1");
}

/// Restores the volume on another node, now that w1 is lost.
fn restore_rows_elsewhere(h: &Hosts) {
    h.until_task("m2", "rows", "Pending", "`swarmctl volume restore rows`");
    h.ok("m2", "volume restore --force rows");
    let task = h.until_running("m2", "rows", 1).remove(0);
    assert_eq!(task.node, "m1");
    let dump = fs::read_to_string(format!("/proc/{}/root/data/dump", h.pid_of("m1", &task.id)));
    assert_eq!(dump.unwrap(), "42\n");
    h.ok("m2", "service rm rows");
    h.ok("m2", "volume rm rows");
}
