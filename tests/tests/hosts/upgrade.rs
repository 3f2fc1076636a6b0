//! Upgrade of a cluster from each release to the current programs, node by node and under load: see
//! `docs/compatibility.md`.

mod accepted;
mod cluster_update;
mod data;
mod held;
mod stacks;
mod trial;
mod values;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_tests::hosts::{Hosts, Load, TaskRow, Traffic, until};
use tempfile::TempDir;

use crate::network_update::{SERVER, address, head, vip};
use cluster_update::update_cluster;

/// Variable with the directories of the releases' programs, plain or compressed by `xz`, separated by colons.
const RELEASES: &str = "SWARM_OLD_RELEASE";
pub(crate) const NAMES: [&str; 3] = ["swarmd", "swarmd-shim", "swarmctl"];
pub(crate) const COPY: &str = r#"cat "$1""#;
const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];

/// Starts the daemon that belongs to the host on which it runs.
const OWN_DAEMON: &str = "#!/bin/sh\nexec \"${0%/*}/$(cat /proc/sys/kernel/hostname)/swarmd\" \"$@\"\n";

#[test]
fn a_release_is_upgraded_node_by_node() {
    // The requests of one cluster keep a core busy. With more clusters, a request waits for longer than a stopping
    // server waits for it, and counts as lost.
    let cores = std::thread::available_parallelism().unwrap().get();
    let mut waiting = releases("release", |_| true);
    while !waiting.is_empty() {
        let later = waiting.split_off(cores.min(waiting.len()));
        run_together(waiting, upgrade_from);
        waiting = later;
    }
}

fn with_each_release(test: fn(Programs)) {
    with_releases("release", |_| true, test);
}

/// Runs a test with each release of the kind that it is about, at the same time: the clusters mostly wait.
fn with_releases(kind: &str, is_of_kind: fn(&Programs) -> bool, test: fn(Programs)) {
    run_together(releases(kind, is_of_kind), test);
}

struct Release {
    directory: String,
    programs: Programs,
}

fn releases(kind: &str, is_of_kind: fn(&Programs) -> bool) -> Vec<Release> {
    let variable = std::env::var_os(RELEASES).unwrap_or_default();
    let dirs = std::env::split_paths(&variable).filter(|dir| !dir.as_os_str().is_empty());
    let all =
        dirs.map(|dir| Release { directory: dir.display().to_string(), programs: Programs::unpack(&dir) });
    let releases: Vec<_> = all.filter(|release| is_of_kind(&release.programs)).collect();
    if releases.is_empty() {
        swarm_sys::testing::skip_missing(&format!("{RELEASES} names no directory with a {kind}"));
    }
    releases
}

fn run_together(releases: Vec<Release>, test: fn(Programs)) {
    std::thread::scope(|all| {
        for Release { directory, programs } in releases {
            std::thread::Builder::new().name(directory).spawn_scoped(all, move || test(programs)).unwrap();
        }
    });
}

fn upgrade_from(programs: Programs) {
    let began = Instant::now();
    let mut hosts = programs.released_hosts();
    let (web, traffic) = serve(&hosts);
    // Clusters that 0.2.0 has created apply the rules of their hosts, and have user namespaces and roles.
    let is_0_1 = programs.is_0_1();
    if is_0_1 {
        // The requests to this port go on during the whole upgrade.
        let deny =
            "nft 'table inet own { chain i { type filter hook input priority 0; tcp dport 8080 drop; }; }'";
        assert_eq!(hosts.sh("w1", deny).code, 0);
        // A released leader logs each report of a node about its networks as a warning.
        hosts.expect_log(&["8080/tcp would close"]);
    }
    let upgrade = |hosts: &Hosts, host: &str| {
        programs.upgrade(hosts, host);
        assert_eq!(ids(&hosts.until_running("m1", "web", web.len())), ids(&web), "after {host}");
    };
    upgrade(&hosts, "w1");
    hosts.use_swarmctl(programs.new.join("swarmctl"));
    everyday_commands(&hosts, "m1", "new-to-old");
    upgrade(&hosts, "m2");
    upgrade(&hosts, "m3");
    // The last old manager follows a new leader: a manager that was stopped does not lead when it is back.
    restart(&hosts, "m1");
    assert_ne!(hosts.until_leader("m1", ""), "m1");
    everyday_commands(&hosts, "m1", "new-by-old");
    let viewer = format!("admin-cert bob --role viewer -o {}", hosts.scratch().join("early.pem").display());
    for (via, line) in [("m2", "update --user-namespaces=on"), ("m1", &viewer)] {
        if is_0_1 {
            hosts.refused(via, line, "upgrade all managers first");
        } else {
            hosts.ok(via, line);
        }
    }
    hosts.use_swarmctl(programs.old().join("swarmctl"));
    everyday_commands(&hosts, "m2", "old-to-new");
    upgrade(&hosts, "m1");
    containers_of_the_release_are_replaced(&hosts, &web);
    if is_0_1 {
        a_denied_port_is_named(&mut hosts, &programs);
    }
    for traffic in traffic {
        let report = traffic.stop();
        let lost = [report.failures, report.refused].concat();
        println!("{} requests were answered", report.answered);
        assert!(lost.is_empty(), "{} of {} were lost:\n{}", lost.len(), report.answered, head(&lost));
    }
    hosts.use_swarmctl(programs.new.join("swarmctl"));
    if is_0_1 {
        user_namespaces_wait_for_the_setting_and_an_update(&hosts);
    } else {
        assert_eq!(hosts.info("m1")["Cluster"]["UserNamespaces"], true);
        assert!(hosts.ok("m1", "info").contains("Published Ports: firewall"));
    }
    hosts.end();
    println!("{}: upgraded within {:?}", programs.version(), began.elapsed());
}

/// Programs of the release, the current ones, and those that each host uses.
struct Programs {
    folder: TempDir,
    new: PathBuf,
}

impl Programs {
    fn unpack(release: &Path) -> Programs {
        let new = PathBuf::from(std::env::var_os("SWARM_BIN_DIR").unwrap());
        let programs = Programs { folder: tempfile::tempdir().unwrap(), new };
        unpack(release, &programs.old());
        programs
    }

    fn old(&self) -> PathBuf {
        self.folder.path().join("old")
    }

    /// Returns the version of the release, such as `0.2.0`.
    fn version(&self) -> String {
        let output = Command::new(self.old().join("swarmd")).arg("--version").output().unwrap();
        String::from_utf8(output.stdout).unwrap().split_whitespace().nth(1).unwrap().to_owned()
    }

    /// True for the releases before 0.2.0, which all have this version.
    fn is_0_1(&self) -> bool {
        self.version().starts_with("0.1.")
    }

    /// True for 0.3.0 and later releases, which send their feature level in requests.
    fn reports_level(&self) -> bool {
        !self.is_0_1() && self.version() != "0.2.0"
    }

    /// True for 0.6.0 and later releases, whose managers store deploys and whose nodes confirm health checks.
    fn stores_deploys(&self) -> bool {
        self.reports_level() && !["0.3.0", "0.4.0", "0.5.0"].contains(&self.version().as_str())
    }

    /// True for ff0f340 and later releases.
    fn has_domains(&self) -> bool {
        Command::new(self.old().join("swarmctl"))
            .args(["domain", "--help"])
            .output()
            .unwrap()
            .status
            .success()
    }

    fn of(&self, host: &str) -> PathBuf {
        self.folder.path().join(host)
    }

    /// Creates a cluster of the release, whose hosts have their own copies of the programs.
    fn released_hosts(&self) -> Hosts {
        NODES.iter().for_each(|host| install(&self.old(), &self.of(host)));
        self.hosts(3, self.old().join("swarmctl"))
    }

    /// Creates a cluster with one worker, whose hosts run the programs that were installed for them.
    fn hosts(&self, managers: usize, swarmctl: PathBuf) -> Hosts {
        let daemon = self.folder.path().join("swarmd");
        write_program(r#"printf %s "$1""#, OWN_DAEMON.as_ref(), &daemon);
        let hosts = Hosts::up_with(managers, 1, |settings| {
            (settings.programs.swarmd, settings.programs.swarmctl) = (daemon, swarmctl);
        });
        update_cluster(&hosts, "--dispatcher-heartbeat 5s");
        hosts
    }

    fn upgrade(&self, h: &Hosts, host: &str) {
        install(&self.new, &self.of(host));
        restart(h, host);
        let running = format!("/proc/{}/exe", h.cluster.daemon_pid(host).unwrap());
        let file = |path: &Path| fs::metadata(path).unwrap().ino();
        assert_eq!(file(Path::new(&running)), file(&self.of(host).join("swarmd")), "{host} runs the new one");
    }
}

fn unpack(release: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for name in NAMES {
        let (packed, program) = (release.join(format!("{name}.xz")), to.join(name));
        if packed.exists() {
            write_program(r#"xz -dc "$1""#, packed.as_os_str(), &program);
        } else {
            write_program(COPY, release.join(name).as_os_str(), &program);
        }
    }
}

/// Writes the output of a script to an executable file. A child process does it: one that another thread starts meanwhile
/// would inherit the open file, and running it would fail with "Text file busy".
pub(crate) fn write_program(script: &str, argument: &OsStr, to: &Path) {
    let script = format!(r#"{script} > "$2" && chmod 755 "$2""#);
    let status = Command::new("sh").args(["-c", &script, "sh"]).arg(argument).arg(to).status().unwrap();
    assert!(status.success(), "write {}", to.display());
}

/// Creates new files with the old names, like package managers, because the old programs may run.
fn install(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for name in &NAMES[..2] {
        let beside = to.join("next");
        write_program(COPY, from.join(name).as_os_str(), &beside);
        fs::rename(&beside, to.join(name)).unwrap();
    }
}

pub(crate) fn stop(h: &Hosts, host: &str) {
    let pid = h.cluster.daemon_pid(host).unwrap();
    kill(Pid::from_raw(pid), Signal::SIGTERM).unwrap();
    until("the daemon has stopped", || h.cluster.daemon_pid(host).is_none());
}

/// Restarts the daemon like `systemctl restart`.
fn restart(h: &Hosts, host: &str) {
    stop(h, host);
    h.cluster.start(host).unwrap();
    let via = if host == "m1" { "m2" } else { "m1" };
    h.until_node(via, host, "Status", "Ready");
    if host.starts_with('m') {
        until("it takes part", || {
            h.node(via, host)
                .is_some_and(|row| ["Reachable", "Leader"].iter().any(|s| row["ManagerStatus"] == *s))
        });
    }
}

fn ids(tasks: &[TaskRow]) -> BTreeSet<String> {
    tasks.iter().map(|task| task.id.clone()).collect()
}

/// Creates a service and sends it requests: from outside to the port of every node, and from a task to its
/// virtual address.
fn serve(h: &Hosts) -> (Vec<TaskRow>, [Traffic; 2]) {
    h.ok("m1", "network create app");
    h.ok("m1", "service create -d --name caller --network app --stop-grace-period 200ms demo:1 sleep 10000");
    let flags =
        "--name web --replicas 4 --network app -p 8080:80 --update-monitor 500ms --stop-grace-period 15s";
    h.ok("m1", &format!("service create -d {}", h.server(SERVER, flags, 0)));
    let caller = h.until_running("m1", "caller", 1).remove(0);
    let web = h.until_running("m1", "web", 4);
    let load = |targets: Vec<SocketAddr>| Load { targets, fresh_per_second: 50, kept: 4, long: (2, 800) };
    let ports = load(NODES.iter().map(|host| SocketAddr::new(address(h, host), 8080)).collect());
    let name = load(vec![SocketAddr::new(vip(h, "web"), 80)]);
    let answers = |traffic: Traffic| {
        until("some answers", || traffic.answered() > 50);
        let report = traffic.stop();
        report.failures.is_empty() && report.refused.is_empty() && report.by_server.len() == web.len()
    };
    until("every port leads to all", || answers(Traffic::start(h.inside("client"), ports.clone())));
    until("the name leads to all", || answers(Traffic::start(h.inside_task("m1", &caller), name.clone())));
    let traffic =
        [Traffic::start(h.inside("client"), ports), Traffic::start(h.inside_task("m1", &caller), name)];
    (web, traffic)
}

/// Current daemons stop and replace containers of the release.
fn containers_of_the_release_are_replaced(h: &Hosts, web: &[TaskRow]) {
    h.ok("m1", "service update -d --env-add ROUND=2 --update-parallelism 2 web");
    until("all tasks are new", || {
        let now = ids(&h.running("m1", "web"));
        now.len() == web.len() && now.is_disjoint(&ids(web))
    });
}

fn user_namespaces_wait_for_the_setting_and_an_update(h: &Hosts) {
    let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/user")).unwrap();
    let has_own = |task: &TaskRow| namespace(&h.pid_of("m1", &task.id).to_string()) != namespace("self");
    let standalone_map = || h.ok("w1", "run --rm --network none demo:1 cat /proc/self/uid_map");
    let host_map = fs::read_to_string("/proc/self/uid_map").unwrap();
    assert_eq!(h.info("m1")["Cluster"]["UserNamespaces"], false);
    let web = h.until_running("m1", "web", 4);
    assert!(!web.iter().any(has_own), "tasks that the new daemons have started: {web:?}");
    assert_eq!(standalone_map(), host_map);

    h.ok("m1", "update --user-namespaces=on");
    h.ok("m1", "service update -d --label-add tier=front caller");
    let template = h.inspect("m1", "service inspect caller")["Spec"]["TaskTemplate"].clone();
    assert!(template["ContainerSpec"]["UsernsMode"].is_null(), "{template}");
    let before = h.until_running("m1", "caller", 1).remove(0);
    assert!(!has_own(&before));
    h.ok("m1", "service update -d --force caller");
    until("its task is new", || h.running("m1", "caller").iter().any(|task| task.id != before.id));
    assert!(has_own(&h.until_running("m1", "caller", 1)[0]));
    assert_ne!(standalone_map(), host_map);
    assert_eq!(ids(&h.running("m1", "web")), ids(&web));
}

/// The upgraded cluster leaves the port open that a rule of `w1` denies, and `check` names it.
fn a_denied_port_is_named(h: &mut Hosts, programs: &Programs) {
    h.use_swarmctl(programs.new.join("swarmctl"));
    assert!(h.ok("m1", "info").contains("Published Ports: open"));
    until("check names the port", || h.ctl("m1", "check").to_string().contains("8080/tcp would close"));
}

/// Runs common commands through the manager `via`.
fn everyday_commands(h: &Hosts, via: &str, name: &str) {
    h.ok(via, &format!("network create {name}"));
    let flags =
        format!("--name {name} --replicas 2 --network {name} --env SAYS=one --stop-grace-period 200ms");
    h.ok(via, &format!("service create -d {flags} demo:1 sh -c 'echo $SAYS; sleep 1000'"));
    let task = h.until_running(via, name, 2).remove(0);
    h.until_log(via, name, "one");
    assert_eq!(h.inspect(via, &format!("task inspect {}", task.id))["Status"]["State"], "running");
    h.ok(via, &format!("service update -d --env-add SAYS=two --update-parallelism 0 {name}"));
    h.until_log(via, name, "two");
    h.ok(via, &format!("service scale -d {name}=1"));
    h.until_running(via, name, 1);
    assert_eq!(h.inspect(via, &format!("network inspect {name}"))["Name"], name);
    h.ok(via, &format!("node update --label-add day={name} w1"));
    assert_eq!(h.inspect(via, "node inspect w1")["Spec"]["Labels"]["day"], name);
    for host in NODES {
        assert_eq!(h.state(host), "active", "{host}");
    }
    h.ok(via, &format!("service rm {name}"));
    until("its network is free", || h.ctl(via, &format!("network rm {name}")).code == 0);
}
