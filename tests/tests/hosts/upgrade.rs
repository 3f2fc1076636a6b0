//! Upgrade of a cluster from the previous release to the current programs, node by node and under load: see
//! `docs/upgrading.md`.

mod accepted;
mod data;
mod held;
mod stacks;
mod trial;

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
use swarm_types::cluster::version::Version;
use tempfile::TempDir;

use crate::network_update::{SERVER, address, head, vip};

/// Variable with the directory of the previous release's programs, plain or compressed by `xz`.
const PREVIOUS: &str = "SWARM_OLD_RELEASE";
pub(crate) const NAMES: [&str; 3] = ["swarmd", "swarmd-shim", "swarmctl"];
pub(crate) const COPY: &str = r#"cat "$1""#;
const NODES: [&str; 4] = ["m1", "m2", "m3", "w1"];

/// Starts the daemon that belongs to the host on which it runs.
const OWN_DAEMON: &str = "#!/bin/sh\nexec \"${0%/*}/$(cat /proc/sys/kernel/hostname)/swarmd\" \"$@\"\n";

pub(crate) fn with_previous_release(test: impl FnOnce(Programs)) {
    match std::env::var_os(PREVIOUS).filter(|dir| !dir.is_empty()) {
        Some(dir) => test(Programs::unpack(Path::new(&dir))),
        None => swarm_sys::testing::skip_missing(&format!(
            "{PREVIOUS} names no directory with the previous release"
        )),
    }
}

#[test]
fn a_release_is_upgraded_node_by_node() {
    with_previous_release(upgrade_from);
}

fn upgrade_from(programs: Programs) {
    let began = Instant::now();
    let mut hosts = programs.released_hosts();
    let (web, traffic) = serve(&hosts);
    let upgrade = |hosts: &Hosts, host: &str| {
        programs.upgrade(hosts, host);
        assert_eq!(ids(&hosts.until_running("m1", "web", web.len())), ids(&web), "after {host}");
    };
    upgrade(&hosts, "w1");
    hosts.use_swarmctl(programs.new.join("swarmctl"));
    everyday_commands(&hosts, "m1", "new-to-old");
    new_settings_wait(&hosts, "m1", "m1, m2, m3");
    upgrade(&hosts, "m2");
    upgrade(&hosts, "m3");
    // The last old manager follows a new leader: a manager that was stopped does not lead when it is back.
    restart(&hosts, "m1");
    assert_ne!(hosts.until_leader("m1", ""), "m1");
    everyday_commands(&hosts, "m1", "new-by-old");
    for via in ["m1", "m2"] {
        new_settings_wait(&hosts, via, "m1");
    }
    hosts.use_swarmctl(programs.old().join("swarmctl"));
    everyday_commands(&hosts, "m2", "old-to-new");
    upgrade(&hosts, "m1");
    hosts.ok("m1", "update --task-history-limit 4");
    hosts.use_swarmctl(programs.new.join("swarmctl"));
    until("the version has risen", || hosts.info("m1")["ClusterVersion"] == Version::CURRENT.to_string());
    assert_eq!(ids(&hosts.running("m1", "web")), ids(&web), "after the rise");
    containers_of_the_release_are_replaced(&hosts, &web);
    for traffic in traffic {
        let report = traffic.stop();
        let lost = [report.failures, report.refused].concat();
        println!("{} requests were answered", report.answered);
        assert!(lost.is_empty(), "{} of {} were lost:\n{}", lost.len(), report.answered, head(&lost));
    }
    assert_eq!(hosts.info("m1")["Cluster"]["UserNamespaces"], true);
    assert!(hosts.ok("m1", "info").contains("Published Ports: firewall"));
    hosts.ok("m1", NEW_SETTING);
    the_release_cannot_return(&mut hosts, &programs);
    hosts.end();
    println!("upgraded within {:?}", began.elapsed());
}

/// A command whose request has a field that the previous release lacks.
const NEW_SETTING: &str = "update --published-ports firewall";

fn new_settings_wait(h: &Hosts, via: &str, older: &str) {
    let refusal = format!("needs swarmd {} on all nodes: upgrade or remove {older}\n", Version::CURRENT);
    let operator = format!("admin-cert bob --role operator -o {}", h.scratch().join("early.pem").display());
    for line in [NEW_SETTING, &operator] {
        h.refused(via, line, &refusal);
    }
}

/// Its worker is refused until it is upgraded again, and its manager does not open the state.
fn the_release_cannot_return(h: &mut Hosts, programs: &Programs) {
    let refusal =
        format!("node w1 runs swarmd {}, but the cluster needs {}", Version::PREVIOUS, Version::CURRENT);
    h.expect_log(&[&refusal]);
    install(&programs.old(), &programs.of("w1"));
    stop(h, "w1");
    h.cluster.start("w1").unwrap();
    until("the node knows the step", || h.ctl("w1", "info").to_string().contains(&refusal));
    until("the managers know it too", || h.ctl("m1", "node ls").err.contains(&refusal));
    programs.upgrade(h, "w1");

    let state = h.scratch().join("state");
    fs::create_dir(&state).unwrap();
    fs::copy(h.cluster.state_dir("m3").join("node.json"), state.join("node.json")).unwrap();
    let started =
        h.sh("client", &format!("{}/swarmd --state-dir {}", programs.old().display(), state.display()));
    assert!(started.code != 0 && started.err.contains("written by a newer swarmd"), "{started}");
}

/// Programs of the release, the current ones, and those that each host uses.
pub(crate) struct Programs {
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

    pub(crate) fn old(&self) -> PathBuf {
        self.folder.path().join("old")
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
        hosts.ok("m1", "update --dispatcher-heartbeat 5s");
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
