//! Snapshots of volumes: the standby copy after a power loss and in planned work, and the rollback of a release with its data.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use swarm_tests::hosts::{Hosts, TaskRow, poll, until};

/// Appends the time five times a second, and rewrites a part of a larger file. `found` has the log as it was at its start.
const WRITER: &str = "touch /data/log; cat /data/log > /data/found; echo > /tmp/ready; while true; do date +%s >> /data/log; \
                      dd if=/dev/urandom of=/data/pages bs=8k count=8 seek=$((RANDOM % 1000)) conv=notrunc 2>/dev/null; \
                      sleep 0.2; done";

const SHOP: &str = "
x-task: &task
  image: demo:1
  command: [sleep, '1000']
  volumes: [data:/data]
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
services:
  db: *task
  web:
    <<: *task
    environment: {RELEASE: NUMBER}
    x-pre_deploy: {command: [sh, -c, 'STEP']}
volumes: {data: {x-snapshots: true}}
";

/// Returns the last complete time in a log of [`WRITER`], in seconds.
fn last_time(log: &str) -> u64 {
    log.lines().filter_map(|line| line.parse().ok()).max().unwrap_or_else(|| panic!("no time in {log:?}"))
}

/// Returns the first word after `before`.
fn word_after<'a>(text: &'a str, before: &str) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("no `{before}` in:\n{text}"));
    rest.split_whitespace().next().unwrap()
}

/// Returns the line that begins with `key`.
fn line_of<'a>(text: &'a str, key: &str) -> &'a str {
    text.lines().find(|line| line.starts_with(key)).unwrap_or_else(|| panic!("no `{key}` in:\n{text}"))
}

/// Returns the number of times that the leader has begun to relay a standby copy.
fn relays(h: &Hosts) -> usize {
    std::fs::read_to_string(h.cluster.log("m1")).unwrap().matches("standby copy is relayed").count()
}

#[test]
fn a_task_continues_with_the_standby_copy_after_a_power_loss() {
    let mut h = Hosts::up(1, 2);
    h.expect_log(&["node is down", "node is lost: its tasks continue with the standby copy"]);
    let created = h.ctl("m1", "volume create --standby 1 db");
    assert!(created.code == 0 && created.err.contains("stop when the managers are unreachable"), "{created}");
    let flags =
        "--network none --stop-signal SIGKILL --constraint node.role==worker --mount source=db,target=/data";
    h.ok("m1", &format!("service create -d --name db {flags} demo:1 sh -c '{WRITER}'"));
    let first = h.until_running("m1", "db", 1).remove(0);
    let (holder, other) = if first.node == "w1" { ("w1", "w2") } else { ("w2", "w1") };
    let log = || h.ctl("m1", &format!("exec {} cat /data/log", first.id)).out;
    // Longer than a copy may be old, so that the first copy alone would lack too much.
    until("the task has written for 12 s", || {
        let times: Vec<u64> = log().lines().filter_map(|line| line.parse().ok()).collect();
        times.first().zip(times.last()).is_some_and(|(first, last)| *last >= first + 12)
    });
    let sheet = || h.ok("m1", "volume inspect --pretty db");
    assert_eq!(h.rows("m1", "volume ls")[0]["Standby"], format!("{other}, at most 10s"), "{}", sheet());
    assert_eq!(relays(&h), 0, "the data goes from node to node");

    h.cluster.kill(holder).unwrap();
    let mut next: Option<TaskRow> = None;
    let answers = poll(Duration::from_secs(15), || {
        next = h.running("m1", "db").into_iter().find(|task| task.node == other);
        next.as_ref().is_some_and(|task| h.ctl("m1", &format!("exec {} cat /tmp/ready", task.id)).code == 0)
    });
    assert!(answers, "no task on {other} after 15 s: {:?}\n{}", h.tasks("m1", "db"), sheet());
    let next = next.unwrap();
    assert!(next.error.contains("standby copy of volume db"), "{next:?}");
    let found = || h.ok("m1", &format!("exec {} cat /data/found", next.id));
    let copied = found();
    assert!(sheet().contains(&format!("on {holder}, which has not returned")), "{}", sheet());

    h.cluster.start(holder).unwrap();
    until("the newer data is set aside", || !sheet().contains("has not returned"));
    let shown = sheet();
    let kept = word_after(line_of(&shown, " Newer data:"), "volume ");
    let written = h.ok(holder, &format!("run --rm --network none -v {kept}:/old demo:1 cat /old/log"));
    assert!(written.starts_with(&copied), "the copy is an earlier state:\n{copied}\nof\n{written}");
    let lost = last_time(&written) - last_time(&copied);
    let named = word_after(line_of(&shown, "Failover:"), "at most ");
    let named: u64 = named.trim_end_matches('s').parse().unwrap();
    // The log has whole seconds.
    assert!(lost <= 10 && lost <= named + 1, "{lost} s are lost:\n{shown}");
    assert_eq!((h.running("m1", "db")[0].id.as_str(), found()), (next.id.as_str(), copied));

    let command = line_of(&shown, " Return to it:").split_once("swarmctl ").unwrap().1;
    let missing = h.ctl("m1", "volume restore -f --id db.before-2020-01-01T000000Z db");
    assert!(missing.code == 1 && h.running("m1", "db")[0].id == next.id, "{missing}");
    h.ok("m1", &format!("{command} --force"));
    until("the task runs with the newer data", || {
        let found = |task: &TaskRow| h.ctl("m1", &format!("exec {} cat /data/found", task.id)).out;
        h.running("m1", "db").iter().any(|task| task.node == holder && found(task).trim() == written.trim())
    });
    h.ok("m1", "service rm db");
    h.until_no_containers();
    h.end();
}

#[test]
fn a_drain_and_a_shutdown_switch_over_to_the_standby_copy_with_every_write() {
    // Test hosts have no systemd.
    let tools = tempfile::tempdir().unwrap();
    let systemctl = tools.path().join("systemctl");
    std::fs::write(&systemctl, "#!/bin/sh\necho stopping\nexit 1\n").unwrap();
    std::fs::set_permissions(&systemctl, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", tools.path().display(), std::env::var("PATH").unwrap());
    let h = Hosts::up_with(1, 2, |settings| {
        settings.daemon_env.push(("PATH".into(), path));
    });
    h.ok("m1", "update --dispatcher-heartbeat 5s");
    h.ok("m1", "volume create --standby 1 db");
    let flags =
        "--network none --failover-after 1m --constraint node.role==worker --mount source=db,target=/data";
    let script = "trap \"echo stop >> /data/log; exit 0\" TERM; echo start >> /data/log; sleep 1000 & wait";
    h.ok("m1", &format!("service create -d --name db {flags} demo:1 sh -c '{script}'"));
    let first = h.until_running("m1", "db", 1).remove(0).node;
    let (first, second) = if first == "w1" { ("w1", "w2") } else { ("w2", "w1") };
    let until_ready = |node: &str, standby: &str, stops: usize| {
        let expected = format!("{}start\n", "start\nstop\n".repeat(stops));
        until("the task has every write", || {
            let log = |task: &TaskRow| h.ctl("m1", &format!("exec {} cat /data/log", task.id)).out;
            h.running("m1", "db").iter().any(|task| task.node == node && log(task) == expected)
        });
        // A copy in the other direction, after the task has started.
        let snapshot = || h.inspect("m1", "volume inspect db")["Standby"]["TakenAt"].to_string();
        let before = snapshot();
        until("the other node has a new copy", || {
            snapshot() != before
                && h.rows("m1", "volume ls")[0]["Standby"] == format!("{standby}, at most 10s")
        });
    };
    until_ready(first, second, 0);

    let state = h.cluster.state_dir(first).display().to_string();
    let snapshots = || h.sh(first, &format!("ls {state}/*/.snapshots/db/*/snapshot.json")).out;
    let taken_at = || h.inspect("m1", "volume inspect db")["Standby"]["TakenAt"].to_string();
    let (mut known, mut times) = (snapshots(), BTreeSet::new());
    until("an idle volume is confirmed without a snapshot", || {
        times.insert(taken_at());
        if std::mem::replace(&mut known, snapshots()) != known {
            times.clear();
        }
        times.len() > 1 && known.lines().count() == 1
    });
    let rule = "add table inet closed; add chain inet closed in { type filter hook input priority -10; }; \
                add rule inet closed in tcp dport 2377 reject with tcp reset";
    let closed = h.sh(first, &format!("nft '{rule}'"));
    assert_eq!(closed.code, 0, "{closed}");
    let written = h.sh(first, &format!("touch {state}/volumes/db/_data/host"));
    assert_eq!(written.code, 0, "{written}");
    until("the leader relays a write from the host", || relays(&h) > 0);

    // Both containers have exited. Only the one that can write prevents a switchover, and no task is stopped for it.
    h.ok(first, "run --name reader --network none -v db:/data:ro demo:1 sh -c :");
    h.ok(first, "run --name writer --network none -v db:/data demo:1 sh -c :");
    let held = h.ctl("m1", &format!("node update --availability drain {first}")).err;
    assert!(
        held.contains(&format!("keeps running on {first}")) && held.contains("standalone container"),
        "{held}"
    );
    let before = taken_at();
    until("the next copy is made", || taken_at() != before);
    h.ok("m1", &format!("node update --availability active {first}"));
    h.ok(first, "rm writer");
    until_ready(first, second, 0);

    let drained = h.ctl("m1", &format!("node update --availability drain {first}"));
    assert!(drained.err.contains(&format!("switches over to {second}")), "{drained}");
    until("the task has moved", || h.running("m1", "db").iter().any(|task| task.node == second));
    h.ok(first, "rm reader");
    h.ok("m1", &format!("node update --availability active {first}"));
    until_ready(second, first, 1);

    super::shutdown::shut_down(&h, second);
    until("the task is back", || h.running("m1", "db").iter().any(|task| task.node == first));
    h.cluster.start(second).unwrap();
    until_ready(first, second, 2);

    h.ok("m1", &format!("volume move db {second}"));
    until_ready(second, first, 3);
    h.ok("m1", "exec db ls /data/host");
    let sheet = h.ok("m1", "volume inspect --pretty db");
    assert!(!sheet.contains("Failover:") && !sheet.contains("Error:"), "{sheet}");

    // A second volume rules out the switchover.
    h.ok("m1", "service update -d --mount-add source=dumps,target=/dumps db");
    until("the task has both volumes", || {
        h.running("m1", "db")
            .iter()
            .any(|task| h.ctl("m1", &format!("exec {} touch /dumps/f", task.id)).code == 0)
    });
    let drain = format!("node update --availability drain --move-volumes {second}");
    let actions = h.ok("m1", &format!("{drain} --dry-run --format {{{{.Action}}}}"));
    assert!(actions.contains("move\n") && actions.ends_with("start\n"), "{actions}");
    h.ok("m1", &drain);
    let task = h.until_running("m1", "db", 1).remove(0);
    assert_eq!((task.node.as_str(), h.ok("m1", &format!("exec {} ls /dumps", task.id)).trim()), (first, "f"));
    h.ok("m1", "service rm db");
    h.until_no_containers();
    h.end();
}

#[test]
fn a_release_that_destroys_data_is_rolled_back_with_it() {
    let h = Hosts::patient(1, 0);
    let file = h.scratch().join("compose.yaml");
    let deploy = |release: &str, step: &str| {
        std::fs::write(&file, SHOP.replace("NUMBER", release).replace("STEP", step)).unwrap();
        h.ctl("m1", &format!("stack deploy -c {} shop", file.display()))
    };
    let write = |row: &str| h.ok("m1", &format!("exec shop_db.1 sh -c 'echo {row} >> /data/rows'"));
    let rows = |volume: &str| {
        h.ok("m1", &format!("run --rm --network none -v {volume}:/data demo:1 cat /data/rows"))
    };

    let output = deploy("one", "true");
    assert_eq!(output.code, 0, "{output}");
    write("a");
    let snapshot = h.ok("m1", "volume snapshot shop_data").trim().to_owned();
    write("b");
    let output = deploy("two", "echo dropped > /data/rows");
    assert_eq!(output.code, 0, "{output}");
    write("c");

    let refused = h.ctl("m1", "stack rollback --data shop");
    assert!(
        refused.code == 1 && refused.err.contains("written on m1 since") && refused.err.contains("--yes"),
        "{refused}"
    );
    assert_eq!(rows("shop_data"), "dropped\nc\n");
    let began = Instant::now();
    let output = h.ctl("m1", "stack rollback -d --data --yes shop");
    assert_eq!(output.code, 0, "{output}");
    let is_back = poll(Duration::from_secs(10).saturating_sub(began.elapsed()), || {
        h.ctl("m1", "exec shop_web.1 sh -c 'echo $RELEASE; cat /data/rows'").out == "one\na\nb\n"
    });
    assert!(is_back, "not back after {:?}: {:?}\n{output}", began.elapsed(), h.tasks("m1", "shop_web"));
    h.until_running("m1", "shop_db", 1);

    let replaced = word_after(&output.err, "--id ");
    h.ok("m1", &format!("volume restore --id {replaced} --as newer shop_data"));
    assert_eq!(rows("newer"), "dropped\nc\n");
    let history = h.rows("m1", "volume history shop_data");
    let entry =
        |id: &str| history.iter().find(|row| row["ID"] == id).unwrap_or_else(|| panic!("{id}: {history:?}"));
    assert_eq!(entry(replaced)["Kind"], "replaced");
    let taken_at = entry(&snapshot)["TakenAt"].as_str().unwrap();
    let output = h.ctl("m1", &format!("volume restore --force --at {taken_at} shop_data"));
    assert!(output.code == 0 && output.err.contains(&format!("(snapshot {snapshot})")), "{output}");
    assert_eq!(rows("shop_data"), "a\n");
    h.ok("m1", &format!("volume snapshot --rm {snapshot} shop_data"));
    assert!(!h.ok("m1", "volume history -q shop_data").contains(&snapshot));
    h.ok("m1", "stack rm shop");
    volumes_that_were_saved_together_are_restored_together(&h);
    h.end();
}

#[test]
fn data_returns_to_the_time_before_the_first_of_several_failed_deploys() {
    let h = Hosts::patient(1, 0);
    let file = h.scratch().join("compose.yaml");
    let deploy = |release: &str, step: &str| {
        std::fs::write(&file, SHOP.replace("NUMBER", release).replace("STEP", step)).unwrap();
        h.ctl("m1", &format!("stack deploy -c {} shop", file.display())).code
    };
    let fail_three_times =
        || (0..3).for_each(|_| assert_eq!(deploy("two", "echo x >> /data/rows; false"), 1));
    assert_eq!(deploy("one", "echo a > /data/rows"), 0);
    fail_three_times();
    let output = h.ctl("m1", "stack rollback --data --yes shop");
    assert!(output.code == 0 && output.err.contains("state before deploy 2, "), "{output}");
    assert_eq!(h.ok("m1", "exec shop_web.1 sh -c 'echo $RELEASE; cat /data/rows'"), "one\na\n");
    h.refused("m1", "stack rollback --data --yes shop", "no volume has a snapshot");

    fail_three_times();
    let first = h.rows("m1", "stack history shop").into_iter().find(|row| row["Deploy"] == "5").unwrap();
    h.ok("m1", &format!("volume snapshot --rm {} shop_data", first["Snapshots"][0]["ID"].as_str().unwrap()));
    h.refused("m1", "stack rollback --data --yes shop", "its snapshot has expired, or was removed");
    h.end();
}

fn volumes_that_were_saved_together_are_restored_together(h: &Hosts) {
    let mounts = "--mount source=va,target=/a --mount source=vb,target=/b";
    let script = "cat /a/f /b/f > /tmp/found; sleep 1000";
    h.ok("m1", "volume create --snapshots va");
    h.ok("m1", "volume create --snapshots vb");
    let flags = "--network none --stop-signal SIGKILL";
    h.ok("m1", &format!("service create -d --name two {flags} {mounts} demo:1 sh -c '{script}'"));
    h.until_running("m1", "two", 1);
    let write = |text: &str| h.ok("m1", &format!("exec two sh -c 'echo {text} | tee /a/f /b/f'"));
    let until_started_with = |text: &str| {
        until("the task runs with the data", || {
            h.ctl("m1", "exec two cat /tmp/found").out == format!("{text}\n{text}\n")
        });
    };
    let command_in = |text: &str| {
        let (_, command) = text.split_once("swarmctl volume restore ").unwrap_or_else(|| panic!("{text}"));
        format!("volume restore --force {}", command.split(['`', '\n']).next().unwrap())
    };
    h.ok("m1", &format!("backup target set {}", h.scratch().join("backups").display()));
    for save in ["snapshot", "backup"] {
        let (old, new) = (format!("old-{save}"), format!("new-{save}"));
        write(&old);
        h.ok("m1", &format!("volume {save} va"));
        write(&new);
        let refused = h.ctl("m1", "volume restore --force --at 0s va");
        let remedies = "add --together to restore both, or add --separately";
        assert!(refused.code == 1 && refused.err.contains(remedies), "{refused}");
        h.ok("m1", "volume restore --dry-run --separately --at 0s va");
        let restored = h.ctl("m1", "volume restore --force --together --at 0s va");
        assert_eq!((restored.code, restored.out.as_str()), (0, "va\nvb\n"), "{restored}");
        until_started_with(&old);
        h.ok("m1", &command_in(&restored.err));
        until_started_with(&new);
    }
    h.ok("m1", "service rm two");
    h.until_no_containers();
}
