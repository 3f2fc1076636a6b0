//! [`Cluster`]: the two daemons of a self-test, and `swarmctl` commands for them.

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context;

use super::{isolated, network, swarmd, wait_for};

/// Numbers of the nodes. Their host names are `node1` and `node2`.
pub(super) const MANAGER: u8 = 1;
pub(super) const WORKER: u8 = 2;
/// Name of the image made of `swarmd-shim`.
pub(super) const IMAGE: &str = "self-test:1";
const LOG_LINES: usize = 3;

pub(super) struct Cluster {
    pub(super) dir: PathBuf,
    pub(super) cgroup: String,
    pub(super) shim: PathBuf,
    pub(super) daemon_flags: Vec<OsString>,
}

/// Result of a `swarmctl` command.
pub(super) struct Output {
    pub(super) code: Option<i32>,
    pub(super) stdout: String,
    stderr: String,
    command: String,
}

impl Output {
    /// Returns the standard output if the exit code is `code`.
    pub(super) fn with_code(self, code: i32) -> anyhow::Result<String> {
        if self.code == Some(code) {
            return Ok(self.stdout);
        }
        let status = self.code.map_or_else(|| "was killed".to_owned(), |code| format!("exited with {code}"));
        let lines: Vec<&str> = self.stderr.lines().collect();
        let errors = lines[lines.len().saturating_sub(LOG_LINES)..].join(" ");
        anyhow::bail!("`swarmctl {}` {status}: {errors}", self.command)
    }
}

impl Cluster {
    fn socket(&self, node: u8) -> PathBuf {
        self.dir.join(format!("run/{node}.sock"))
    }

    fn log(&self, node: u8) -> PathBuf {
        self.dir.join(format!("run/{node}.log"))
    }

    /// Calls `action` for both nodes at once, each in a new thread.
    pub(super) fn on_both(action: impl Fn(u8) -> anyhow::Result<()> + Sync) -> anyhow::Result<()> {
        let action = &action;
        std::thread::scope(|scope| {
            let threads = [MANAGER, WORKER].map(|node| scope.spawn(move || action(node)));
            threads.into_iter().try_for_each(|thread| thread.join().expect("the action does not panic"))
        })
    }

    /// Starts a daemon in a new network namespace, in which the calling thread stays. It ends with the PID namespace.
    pub(super) fn start_daemon(&self, node: u8) -> anyhow::Result<()> {
        network::enter_new_node(node)?;
        let (name, log) = (format!("node{node}"), File::create(self.log(node)).context("create the log")?);
        let mut command = swarmd()?;
        command.arg("--state-dir").arg(self.dir.join(&name)).arg("--socket").arg(self.socket(node));
        command.arg("--shim").arg(&self.shim).arg("--run-dir").arg(self.dir.join("run").join(&name));
        command.args(["--hostname", &name, "--cgroup-parent", &format!("/{}/{name}", self.cgroup)]);
        command.args(["--socket-group", "root", "--image-disk-limit", "100", "--log", "warn"]);
        command.args(&self.daemon_flags).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let mut daemon = command.spawn().context("start swarmd")?;
        wait_for("the daemon's socket", || match daemon.try_wait()? {
            Some(status) => anyhow::bail!("the daemon of {name} exited ({status})"),
            None => Ok(UnixStream::connect(self.socket(node)).ok().map(drop)),
        })
    }

    /// Returns the last warnings and errors of each daemon.
    pub(super) fn last_log_lines(&self) -> Vec<String> {
        let of_node = |node| {
            let log = fs::read_to_string(self.log(node)).unwrap_or_default();
            let skipped = log.lines().count().saturating_sub(LOG_LINES);
            log.lines().skip(skipped).map(|line| format!("node{node}: {line}")).collect::<Vec<_>>()
        };
        [MANAGER, WORKER].map(of_node).concat()
    }

    /// Runs `swarmctl` in the test's directory, with the words of `line` and then `last` as its arguments.
    pub(super) fn output(&self, node: u8, line: &str, last: &[&str]) -> anyhow::Result<Output> {
        let files = ["out", "err"].map(|stream| self.dir.join(format!("run/{node}.{stream}")));
        let mut command = isolated(swarmctl()?);
        command.arg("--host").arg(format!("unix://{}", self.socket(node).display()));
        command.args(line.split_whitespace()).args(last).current_dir(&self.dir).env("HOME", &self.dir);
        command.stdin(Stdio::null()).stdout(File::create(&files[0])?).stderr(File::create(&files[1])?);
        let mut child = command.spawn().context("run swarmctl, which must be next to swarmd or in PATH")?;
        let is_verb = |word: &&str| !word.starts_with('-');
        let command = line.split_whitespace().take_while(is_verb).collect::<Vec<_>>().join(" ");
        let status = wait_for(&format!("`swarmctl {command}`"), || Ok(child.try_wait()?));
        if status.is_err() {
            child.kill().and_then(|()| child.wait())?;
        }
        let [stdout, stderr] =
            files.map(|file| fs::read_to_string(file).unwrap_or_default().trim().to_owned());
        Ok(Output { code: status?.code(), stdout, stderr, command })
    }

    /// Runs a command on the manager that must succeed, and returns its standard output.
    pub(super) fn ctl(&self, line: &str) -> anyhow::Result<String> {
        self.output(MANAGER, line, &[])?.with_code(0)
    }

    /// Runs a command of the probe in a new container on the manager, and returns its output.
    pub(super) fn run(&self, flags: &str, probe: &str) -> anyhow::Result<String> {
        self.ctl(&format!("run --pull never {flags} {IMAGE} {probe}"))
    }

    /// Creates a service with one task on `node`, and waits until that runs.
    pub(super) fn start_service(&self, name: &str, node: u8, flags: &str, probe: &str) -> anyhow::Result<()> {
        self.ctl(&format!(
            "service create --detach --no-resolve-image --name {name} --constraint node.hostname==node{node} \
             --restart-condition none --stop-signal SIGKILL {flags} {IMAGE} {probe}"
        ))?;
        let mut state = String::new();
        let started = wait_for(&format!("the task of service {name}"), || {
            state = self.ctl(&format!(
                "service ps --no-trunc --format {{{{.CurrentState}}}}:{{{{.Error}}}} {name}"
            ))?;
            let has_ended = ["Failed", "Rejected", "Complete"].iter().any(|word| state.starts_with(word));
            anyhow::ensure!(!has_ended, "the task of service {name} has ended");
            Ok(state.starts_with("Running").then_some(()))
        });
        started.map_err(|e| anyhow::anyhow!("{e:#} ({})", state.replacen(':', ": ", 1)))
    }
}

fn swarmctl() -> anyhow::Result<PathBuf> {
    let beside = std::env::current_exe().context("find this binary")?.with_file_name("swarmctl");
    Ok(if beside.exists() { beside } else { Path::new("swarmctl").to_owned() })
}
