//! `swarmd --self-test` beside a running daemon, with a broken installation, and interrupted.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use swarm_tests::hosts::{Hosts, until};

const DIRECTORY: &str = ".swarmd-self-test.tmp";

fn swarmd() -> PathBuf {
    Path::new(&std::env::var_os("SWARM_BIN_DIR").expect("cargo xtask test sets SWARM_BIN_DIR")).join("swarmd")
}

/// A self-test that has printed its header.
struct Run {
    child: Child,
    lines: Box<dyn Iterator<Item = Value>>,
    dir: PathBuf,
    cgroup: String,
}

impl Run {
    fn start(mut command: Command, state_dir: &Path) -> Run {
        command.args(["--self-test", "--format", "json", "--state-dir"]).arg(state_dir);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut lines = Box::new(lines.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap()));
        assert_eq!(lines.next().unwrap()["host"]["state_directory"], state_dir.to_str().unwrap());
        let dir = state_dir.join(DIRECTORY);
        let about = dir.metadata().unwrap();
        Run { child, lines, dir, cgroup: format!("swarmd-self-test-{}-{}", about.dev(), about.ino()) }
    }

    /// Sends a signal while a container runs, and returns the exit code.
    fn interrupt(&mut self, signal: Signal) -> Option<i32> {
        assert_eq!(self.lines.find(|line| line["check"] == "exec").unwrap()["result"], "passed");
        assert!(!self.processes().is_empty() && !self.cgroups().is_empty());
        kill(Pid::from_raw(self.child.id().cast_signed()), signal).unwrap();
        self.child.wait().unwrap().code()
    }

    /// Returns the processes that have the directory in their command line, or are in one of the cgroups.
    fn processes(&self) -> Vec<PathBuf> {
        let has = |file: PathBuf, text: &str| {
            String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).contains(text)
        };
        let all = std::fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
        all.filter(|p| {
            has(p.join("cmdline"), self.dir.to_str().unwrap()) || has(p.join("cgroup"), &self.cgroup)
        })
        .collect()
    }

    fn cgroups(&self) -> Vec<PathBuf> {
        let hierarchies = std::fs::read_dir("/sys/fs/cgroup").unwrap().map(|entry| entry.unwrap().path());
        let all = hierarchies.chain(["/sys/fs/cgroup".into()]).map(|root| root.join(&self.cgroup));
        all.filter(|dir| dir.exists()).collect()
    }

    fn assert_nothing_is_left(&self) {
        assert_eq!((self.processes(), self.cgroups(), self.dir.exists()), (vec![], vec![], false));
        until("the loop device of the pool is detached", || {
            let devices = std::fs::read_dir("/sys/block").unwrap().flatten();
            let mut files =
                devices.filter_map(|d| std::fs::read_to_string(d.path().join("loop/backing_file")).ok());
            !files.any(|file| file.contains(self.dir.to_str().unwrap()))
        });
    }
}

#[test]
fn the_self_test_passes_beside_a_running_daemon_and_leaves_nothing() {
    let h = Hosts::patient(1, 0);
    h.ok("m1", "service create -d --name web -p 8000:80 demo:1");
    let task = h.until_running("m1", "web", 1).remove(0);
    let state_dir = h.cluster.state_dir("m1");
    let lines_of = |command: &str| {
        let lines = h.sh("m1", command);
        assert_eq!(lines.code, 0, "{lines}");
        lines.out.lines().map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let network = || lines_of("ip -o link | cut -d: -f2; ip -4 route show table all");
    let mounts = || lines_of("cut -d' ' -f5 /proc/self/mountinfo");
    let (network_before, mounts_before) = (network(), mounts());

    let mut run = Run::start(h.cluster.command("m1", &[swarmd().into()]).unwrap(), &state_dir);
    let lines: Vec<Value> = run.lines.by_ref().collect();
    let passed: Vec<&str> = lines
        .iter()
        .filter(|line| line["result"] == "passed")
        .map(|line| line["check"].as_str().unwrap())
        .collect();
    let all = "daemon, cluster, image, container, exec, health check, memory limit, CPU limit, process limit, \
               user namespace, freeze, build, published port, encrypted overlay, DNS, snapshot, backup, cleanup";
    assert_eq!(passed.join(", "), all, "{lines:#?}");
    assert_eq!(run.child.wait().unwrap().code(), Some(0));

    run.assert_nothing_is_left();
    assert_eq!(network(), network_before);
    let mounts_after = mounts();
    assert_eq!(&mounts_after - &mounts_before, BTreeSet::new());
    // The host has inherited the mounts of other tests, which vanish when those end.
    let missing = &mounts_before - &mounts_after;
    assert!(!missing.iter().any(|mount| mount.contains(h.cluster.name())), "{missing:?}");
    assert_eq!(h.running("m1", "web")[0].id, task.id);
    h.ok("m1", &format!("exec {} true", task.id));
    h.ok("m1", "network check");
    h.end();
}

#[test]
fn a_failure_is_reported_and_an_interrupted_run_is_cleaned_up() {
    // Not in /tmp, which may be a file system without overlayfs.
    let state_dir = tempfile::tempdir_in("/var/lib").unwrap();
    let start = || Run::start(Command::new(swarmd()), state_dir.path());

    let mut killed = start();
    assert_eq!(killed.interrupt(Signal::SIGKILL), None);
    until("the processes of the killed run have ended", || killed.processes().is_empty());
    assert!(killed.dir.exists());

    let mut broken = Command::new(swarmd());
    let output = broken
        .args(["--self-test", "--shim", "/bin/false", "--state-dir"])
        .arg(state_dir.path())
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    for part in [
        "\nok       image ",
        "\nFAILED   container ",
        " Remedy: ",
        "\nskipped  exec ",
        "\n4 passed, 1 failed, 13 skipped",
    ] {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
    killed.assert_nothing_is_left();

    let mut interrupted = start();
    assert_eq!(interrupted.interrupt(Signal::SIGINT), Some(130));
    interrupted.assert_nothing_is_left();
}

#[test]
fn the_host_check_warns_of_missing_ca_certificates() {
    let empty = tempfile::tempdir().unwrap();
    let mut command = Command::new(swarmd());
    command.arg("--check-host").env("SSL_CERT_DIR", empty.path()).env("SSL_CERT_FILE", "/dev/null");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("install the package ca-certificates"),
        "{output:?}"
    );
    assert!(String::from_utf8_lossy(&output.stdout).contains("run `swarmd --self-test`"), "{output:?}");
}

#[test]
fn an_empty_variable_counts_as_not_set() {
    let help = String::from_utf8(Command::new(swarmd()).arg("--help").output().unwrap().stdout).unwrap();
    let names = Vec::from_iter(help.split("[env: ").skip(1).filter_map(|rest| rest.split('=').next()));
    assert!(names.contains(&"SWARMD_METRICS_ADDR"), "{help}");
    let output =
        Command::new(swarmd()).arg("--check-host").envs(names.iter().map(|name| (name, ""))).output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

#[test]
fn the_host_check_names_an_unprivileged_container() {
    let output = Command::new("unshare").arg("-Ur").arg(swarmd()).arg("--check-host").output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && text.contains("unprivileged container") && !text.contains("kernel"),
        "{text}"
    );
}
