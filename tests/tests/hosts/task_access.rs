//! Access to tasks on other nodes: programs, files, ports and usage; and the events that record it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;
use std::time::Duration;

use swarm_tests::hosts::{Hosts, until, until_in};

#[test]
fn tasks_are_reached_from_any_manager() {
    let mut hosts = Hosts::up(3, 1);
    hosts.expect_log(&["node is down"]);
    hosts.ok(
        "m1",
        "service create -d --name web --constraint node.hostname==w1 demo:1 \
         sh -c 'echo first; trap \"exit 3\" TERM; while :; do sleep 0.1; done'",
    );
    hosts.until_running("m1", "web", 1);
    let leader = hosts.leader("m1").unwrap();
    let follower = ["m1", "m2", "m3"].into_iter().find(|host| *host != leader).unwrap();
    for host in [leader.as_str(), follower] {
        programs(&hosts, host);
        files(&hosts, host);
        commit(&hosts, host);
        port(&hosts, host);
        looks(&hosts, host);
    }
    from_its_worker(&hosts);
    slow_reader(&hosts, follower);
    events(&hosts, &leader, follower);
    twin_lists(&hosts, follower);
    the_end_of_a_task(&hosts, follower);
    a_lost_node(&hosts, follower);
    hosts.end();
}

fn programs(h: &Hosts, host: &str) {
    let look = "sh -c 'echo $A; pwd; busybox id -u'";
    assert_eq!(h.ok(host, &format!("exec web.1 -- {look}")), "\n/\n0\n");
    assert_eq!(h.ok(host, &format!("exec -e A=1 -w /bin -u 7 web {look}")), "1\n/bin\n7\n");
    let said = h.ctl(host, "exec web.1 sh -c 'echo out; echo err >&2; exit 42'");
    assert_eq!((said.code, said.out.as_str(), said.err.as_str()), (42, "out\n", "err\n"));
    assert_eq!(h.ctl(host, "exec web.1 nothing-there").code, 127);
    h.refused(host, "exec web.7 true", "no such task or service: web.7");
    let piped = h.ctl_command(host, "exec -it web.1 true").stdin(Stdio::null()).output().unwrap();
    assert_eq!(piped.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&piped.stderr).contains("the input device is not a TTY"));
    // Every byte value, without a final newline.
    let sent: Vec<u8> = (0..=u8::MAX).cycle().take(300_000).collect();
    assert_eq!(pipe(h, host, "exec -i web.1 cat", &sent), sent);
    assert_eq!(h.ok(host, "exec -t web.1 busybox stty size"), "24 80\r\n", "a terminal without a user");
    h.ok(host, "exec -d web.1 sh -c 'echo left > /left; exec sleep 1000'");
    until("the detached program runs", || h.ctl(host, "exec web.1 cat /left").out == "left\n");
}

/// Runs a command with this input and returns its output.
fn pipe(h: &Hosts, host: &str, line: &str, input: &[u8]) -> Vec<u8> {
    let mut command = h.ctl_command(host, line);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let mut output = Vec::new();
    std::thread::scope(|scope| {
        scope.spawn(move || stdin.write_all(input).unwrap());
        child.stdout.take().unwrap().read_to_end(&mut output).unwrap();
    });
    assert!(child.wait().unwrap().success(), "{line}");
    output
}

fn files(h: &Hosts, host: &str) {
    let dir = h.scratch().join(format!("files-{host}"));
    std::fs::create_dir_all(dir.join("from/deep")).unwrap();
    std::fs::write(dir.join("from/deep/a"), b"\0\xff").unwrap();
    std::os::unix::fs::symlink("../../../etc/shadow", dir.join("from/link")).unwrap();
    std::os::unix::fs::chown(dir.join("from/deep/a"), Some(1234), Some(5678)).unwrap();
    let path = |name: &str| dir.join(name).display().to_string();
    h.ok(host, &format!("cp {} web.1:/{host}", path("from")));
    assert_eq!(h.ok(host, &format!("exec web.1 busybox stat -c %u:%g /{host}/deep/a")), "1234:5678\n");
    h.ok(host, &format!("cp web.1:/{host} {}", path("back")));
    assert_eq!(std::fs::read(dir.join("back/deep/a")).unwrap(), b"\0\xff");
    assert_eq!(
        std::fs::read_link(dir.join("back/link")).unwrap(),
        std::path::Path::new("../../../etc/shadow")
    );
    assert!(pipe(h, host, &format!("cp web.1:/{host}/deep/a -"), b"").len() >= 1024, "a tar archive");
    h.refused(
        host,
        &format!("cp web.1:/nowhere {}", path("x")),
        "Could not find the file /nowhere in container web.1",
    );
    h.refused(host, &format!("cp {} web.1:/no/where", path("from")), "no such directory in the task: /no");
    // The path cannot leave the container's root.
    h.ok(host, &format!("cp web.1:/bin/../../../../etc/hostname {}", path("hostname")));
    let own = h.ok(host, "exec web.1 cat /etc/hostname");
    assert_eq!(std::fs::read_to_string(dir.join("hostname")).unwrap(), own);
    assert!(h.ok(host, "diff web.1").lines().any(|line| line == format!("A /{host}")));
}

fn commit(h: &Hosts, host: &str) {
    let name = format!("kept:{host}");
    h.ok(host, &format!("commit -c 'CMD [\"cat\", \"/{host}\"]' web.1 {name}"));
    let node = h.tasks(host, "web").into_iter().find(|task| task.name == "web.1").unwrap().node;
    assert!(h.ok(host, &format!("image ls --node {node}")).contains("kept"));
    assert!(!h.ctl(host, "commit -c 'RUN ls' web.1").err.is_empty());
}

fn port(h: &Hosts, host: &str) {
    h.ok(host, "exec -d web.1 sh -c 'while :; do echo hello | nc -l -p 7000; done'");
    let mut forward = h.ctl_command(host, "port-forward web.1 :7000");
    let mut child = forward.stdout(Stdio::piped()).spawn().unwrap();
    let mut first = [0; 200];
    let length = child.stdout.as_mut().unwrap().read(&mut first).unwrap();
    let line = String::from_utf8_lossy(&first[..length]).into_owned();
    let address = line.split(' ').next().unwrap().to_owned();
    let mut answer = String::new();
    until("the port answers", || {
        answer.clear();
        let Ok(mut stream) = TcpStream::connect(&address) else { return false };
        stream.read_to_string(&mut answer).is_ok() && answer == "hello\n"
    });
    child.kill().unwrap();
    child.wait().unwrap();
}

fn looks(h: &Hosts, host: &str) {
    assert!(h.ok(host, "container logs web.1").contains("first"));
    let ports = h.ctl(host, "port web.1");
    assert!(ports.code == 0 && ports.err.contains("swarmctl service ls"), "{ports}");
    let archive = h.scratch().join(format!("export-{host}.tar"));
    h.ok(host, &format!("export -o {} web.1", archive.display()));
    assert!(std::fs::metadata(archive).unwrap().len() >= 1024, "a tar archive");
    h.refused(host, "container logs web.7", "No such container: web.7");
    assert!(h.ok(host, "top web.1").contains("sleep 0.1") || h.ok(host, "top web.1").contains("sh -c"));
    let usage = h.rows(host, "stats --no-stream --format json web");
    assert_eq!((usage.len(), usage[0]["Name"].as_str()), (1, Some("web.1")));
    assert_ne!(usage[0]["PIDs"], 0);
    assert_eq!(h.ok(host, "ps --format {{.Names}} --filter name=web"), "web.1\n");
    assert_eq!(h.inspect(host, "inspect web")["Spec"]["Name"], "web");
    assert_eq!(h.inspect(host, "inspect w1")["Description"]["Hostname"], "w1");
}

/// The command of this task is that of its image, and its port belongs to its service.
fn twin_lists(h: &Hosts, host: &str) {
    h.ok(host, "service create -d --name site -p 8080:80 demo:1");
    h.until_running(host, "site", 1);
    let flags = "--no-trunc --filter name=site --format '{{.Command}} {{.Ports}}'";
    let row = h.ok(host, &format!("ps {flags}"));
    assert!(row.starts_with('"') && row.contains("0.0.0.0:8080->80/tcp"), "{row}");
    assert_eq!(row, h.ok(host, &format!("container ls {flags}")));
    h.ok(host, "service rm site");
}

/// A worker reaches the tasks that it runs itself.
fn from_its_worker(h: &Hosts) {
    let said = h.ctl("w1", "exec web sh -c 'echo out; exit 42'");
    assert_eq!((said.code, said.out.as_str()), (42, "out\n"));
    files(h, "w1");
    port(h, "w1");
    assert_eq!(h.ok("w1", "ps --format {{.Names}}"), "web.1\n");
    assert!(h.ok("w1", "logs --raw web.1").contains("first"));
    assert_eq!(h.rows("w1", "stats --no-stream --format json web").len(), 1);
    h.refused("w1", "exec web.7 true", "workers only know their own tasks");
}

/// Returns the resident memory of a host's daemon, in KiB.
fn daemon_memory(h: &Hosts, host: &str) -> u64 {
    let pid = h.cluster.daemon_pid(host).unwrap_or_else(|| panic!("{host} has no daemon"));
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.trim().strip_suffix(" kB")?.parse().ok())
        .unwrap_or_else(|| panic!("no VmRSS for the daemon of {host}: {status}"))
}

/// The program waits for a slow reader; the hosts buffer only little.
fn slow_reader(h: &Hosts, host: &str) {
    let nodes = ["m1", "m2", "m3", "w1"];
    let memory = || nodes.map(|node| daemon_memory(h, node));
    let before = memory();
    let mut command = h.ctl_command(host, "exec web.1 busybox head -c 50000000 /dev/zero");
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut stdout = child.stdout.take().unwrap();
    let mut first = vec![0; 1 << 20];
    stdout.read_exact(&mut first).unwrap();
    // After a fixed time, a busy machine may not have transferred enough to exceed the limit.
    let mut after = memory();
    until("the buffers have stopped growing", || {
        std::thread::sleep(Duration::from_secs(1));
        let last = std::mem::replace(&mut after, memory());
        last.iter().zip(after).all(|(last, now)| now < last + 500)
    });
    for ((node, before), after) in nodes.into_iter().zip(before).zip(after) {
        assert!(after.saturating_sub(before) < 30_000, "{node}: {before} KiB before, {after} KiB after");
    }
    let rest = std::io::copy(&mut stdout, &mut std::io::sink()).unwrap();
    assert_eq!(rest + (1 << 20), 50_000_000);
    assert!(child.wait().unwrap().success());
}

fn events(h: &Hosts, leader: &str, follower: &str) {
    let told = |host| h.ok(host, "events --since 1h --until 0s --filter type=task --format json");
    let all = told(follower);
    let has = |parts: &[&str]| all.lines().any(|line| parts.iter().all(|part| line.contains(part)));
    assert!(has(&[r#""Action":"running""#, "web.1"]), "{all}");
    assert!(has(&[r#""Action":"exec""#, &format!("local user of {follower}"), "exit 42"]), "{all}");
    assert!(has(&[r#""Action":"copy""#, &format!("local user of {leader}"), "from /"]), "{all}");
    assert_eq!(all, told(leader), "one order for all");
}

fn the_end_of_a_task(h: &Hosts, host: &str) {
    h.ok(host, "service create -d --name ends --restart-condition none demo:1 sh -c 'while [ ! -e /go ]; do sleep 0.1; done; exit 3'");
    h.until_running(host, "ends", 1);
    let waiting = h.ctl_command(host, "wait ends.1").stdout(Stdio::piped()).spawn().unwrap();
    h.ok(host, "exec -d ends.1 touch /go");
    let mut running = h.ctl_command(host, "exec web.1 sleep 1000").spawn().unwrap();
    until("the program runs", || h.ok(host, "top web.1").contains("sleep 1000"));
    h.ok(host, "service scale -d web=0");
    until_in(Duration::from_secs(20), "the program ends with its task", || {
        running.try_wait().unwrap().is_some()
    });
    let output = waiting.wait_with_output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "3\n");
}

fn a_lost_node(h: &Hosts, host: &str) {
    h.ok(host, "service scale -d web=1");
    h.until_running(host, "web", 1);
    let mut running = h.ctl_command(host, "exec web.1 sleep 1000").stderr(Stdio::piped()).spawn().unwrap();
    until("the program runs", || h.ok(host, "top web.1").contains("sleep 1000"));
    h.cluster.cut("w1").unwrap();
    until_in(Duration::from_secs(30), "exec ends", || running.try_wait().unwrap().is_some());
    let output = running.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(said.contains("w1") && said.contains("disconnected"), "{said}");
    h.cluster.heal("w1").unwrap();
}
