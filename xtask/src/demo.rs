//! `demo`: checks privileges, builds as the user, and runs [`show`] as root.
//!
//! The show runs in its own session, started by a small shell script that catches Ctrl-C. However it ends, the script runs
//! the step `end`, which removes the cluster and checks that nothing is left on the machine.

mod requests;
mod show;

use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::program::{self, built};
use crate::{package, privileges, workspace};

const HELP: &str = "\
cargo xtask demo [--keep]

Five hosts on this machine form a cluster, which runs, updates and heals services. Needs root or sudo.

  --keep     leaves the cluster running";

const NAME: &str = "demo";
const WITHOUT_PRIVILEGES: &str = "\
Run it on a Linux host or virtual machine, or in a privileged container. These need no privileges:
  cargo xtask test           unit tests, the simulator, and clusters inside one process
  cargo xtask test cluster   only those clusters: real Raft, gRPC and TLS, without containers
  cargo xtask sim 1          a simulated cluster under random faults";

/// Arguments: this program, `keep` or `remove`.
const SUPERVISOR: &str = r#"
setsid "$1" demo-step show & show=$!
trap 'kill -s TERM -- -"$show" 2>/dev/null' INT TERM HUP
wait "$show"; code=$?
while kill -0 "$show" 2>/dev/null; do wait "$show"; code=$?; done
trap '' INT TERM HUP
exec "$1" demo-step end "$code" "$2"
"#;

pub fn run(words: &[&str]) -> Result<()> {
    let mode = match words {
        [] => "remove",
        ["--keep"] => "keep",
        ["--help" | "-h"] => {
            println!("{HELP}");
            return Ok(());
        }
        _ => bail!("unknown argument {}\n\n{HELP}", words.join(" ")),
    };
    if !privileges::is_root() {
        let reason = "the demo needs root for network namespaces and containers";
        ensure!(
            package::find("sudo").is_some(),
            "{reason}, and there is no sudo here.\n{WITHOUT_PRIVILEGES}"
        );
        println!(
            "The demo is built as you, and runs with sudo: it creates network namespaces and containers."
        );
        let mut sudo = Command::new("sudo");
        // Without a terminal nobody can type a password.
        sudo.args((!std::io::stdin().is_terminal()).then_some("-n"));
        ensure!(sudo.arg("true").status()?.success(), "{reason}, and sudo failed.\n{WITHOUT_PRIVILEGES}");
    }
    if !step_as_root(&["prepare"])?.status().context("run xtask")?.success() {
        // The step has printed its error.
        std::process::exit(1);
    }
    println!("building swarmd, swarmd-shim and swarmctl");
    program::show(&mut workspace::build_swarm())?;
    Err(step_as_root(&["start", mode])?.exec()).context("start the demo")
}

/// Returns the command that runs [`run_step`] as root.
fn step_as_root(words: &[&str]) -> Result<Command> {
    // Not the file of this process, which the build may have replaced.
    let own = built("debug")?.join("xtask");
    let mut command = Command::new(if privileges::is_root() { "env" } else { "sudo" });
    if !privileges::is_root() {
        let passed = ["CARGO_MANIFEST_DIR", "SWARM_DEV_ROOT"].into_iter();
        command
            .arg("env")
            .args(passed.filter_map(|name| Some(format!("{name}={}", std::env::var(name).ok()?))));
    }
    command.arg(own).arg("demo-step").args(words);
    Ok(command)
}

/// Runs a part of the demo that is a process of its own.
pub fn run_step(words: &[&str]) -> Result<()> {
    match words {
        ["prepare"] => prepare(),
        ["start", mode] => start(mode),
        ["show"] => show::run(),
        ["requests", addresses @ ..] => requests::send(addresses),
        ["end", code, mode] => end(code.parse()?, *mode == "keep"),
        _ => bail!("unknown step of the demo: {}", words.join(" ")),
    }
}

/// Does all that can fail or needs an answer before the build, which takes minutes.
fn prepare() -> Result<()> {
    if let Some(obstacle) = privileges::obstacle() {
        bail!("the demo cannot run here: {obstacle}.\n{WITHOUT_PRIVILEGES}");
    }
    // `ip netns` creates this mount on first use, so it may be older than the demo.
    if leftovers().iter().any(|left| left != "mount /run/netns") {
        bail!("an earlier demo is still up: `{} dev down --name {NAME}` removes it", ctl_for_user()?);
    }
    package::install(&[package::BUILD, package::DEMO].concat())
}

/// Replaces this process by the supervisor script.
fn start(mode: &str) -> Result<()> {
    let mut supervisor = Command::new("sh");
    supervisor.args(["-c", SUPERVISOR, "sh"]).arg(built("debug")?.join("xtask")).arg(mode);
    // These variables would take precedence over the demo's context, and commands would change another cluster.
    supervisor.env_remove("SWARM_HOST").env_remove("SWARM_CONTEXT").env("PATH", package::search_path()?);
    if mode != "keep" {
        // Leaves the contexts of the user unchanged.
        supervisor.env("SWARM_CONFIG_DIR", scratch());
    }
    Err(supervisor.exec()).context("run sh")
}

/// Removes the cluster, unless it is to stay, checks that nothing is left and prints the result.
fn end(code: i32, keep: bool) -> Result<()> {
    if keep && code == 0 {
        return print_next_steps();
    }
    let mut down = Command::new(ctl_path()?);
    let down = program::show(down.args(["dev", "down", "--name", NAME]).stdout(Stdio::null()));
    std::fs::remove_dir_all(scratch()).ok();
    let left = leftovers();
    ensure!(left.is_empty(), "still on this machine: {}", left.join(", "));
    println!("\nThe cluster is removed: no process, namespace, mount, cgroup or file is left.");
    ensure!(code == 0, "the demo did not finish (exit code {code})");
    down
}

fn print_next_steps() -> Result<()> {
    // The hosts that the show has killed.
    let hosts = show::killed_hosts()?;
    let mut start = Command::new(ctl_path()?);
    program::output(start.args(["dev", "start", "--name", NAME]).args(&hosts), Duration::from_secs(60))?;
    println!("\nThe cluster stays up, and {} are running again. Try:", hosts.join(" and "));
    println!("  alias swarmctl='{}'", ctl_for_user()?);
    println!("  swarmctl ui          # prints a link to the web interface");
    println!("  swarmctl node ls");
    println!("  swarmctl service ps web");
    println!("  swarmctl dev exec client -- sh");
    println!("Remove it with:\n  swarmctl dev down --name {NAME}");
    Ok(())
}

fn ctl_path() -> Result<PathBuf> {
    Ok(built("debug")?.join("swarmctl"))
}

/// Returns the command with which the user who started the demo runs `swarmctl`.
fn ctl_for_user() -> Result<String> {
    let sudo = if std::env::var_os("SUDO_USER").is_some() { "sudo " } else { "" };
    Ok(format!("{sudo}{}", ctl_path()?.display()))
}

fn scratch() -> PathBuf {
    PathBuf::from("/run/swarm-demo")
}

/// Lists files, namespaces, mounts, control groups and processes of a demo. Reads /proc, /run and the disk directly,
/// because the programs that remove a cluster may have a fault.
fn leftovers() -> Vec<String> {
    let mut left = Vec::new();
    let disk = std::env::var("SWARM_DEV_ROOT").unwrap_or_else(|_| "/var/lib/swarm-dev".to_owned());
    for path in [format!("{disk}/{NAME}"), format!("/run/swarm-dev/{NAME}"), scratch().display().to_string()]
    {
        if Path::new(&path).exists() {
            left.push(format!("file {path}"));
        }
    }
    let entries = |dir: &str| std::fs::read_dir(dir).into_iter().flatten().flatten();
    for entry in entries("/run/netns") {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(&format!("swarm-{NAME}-")) {
            left.push(format!("namespace {name}"));
        }
    }
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    for point in mounts.lines().filter_map(|line| line.split(' ').nth(1)) {
        let empty = || entries(point).next().is_none();
        if point.starts_with(&format!("{disk}/{NAME}")) || (point == "/run/netns" && empty()) {
            left.push(format!("mount {point}"));
        }
        let group = format!("{point}/swarm-dev/{NAME}");
        if point.starts_with("/sys/fs/cgroup") && Path::new(&group).exists() {
            left.push(format!("cgroup {group}"));
        }
    }
    for entry in entries("/proc") {
        let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        if line.contains(&format!("{disk}/{NAME}/")) || line.contains(&format!("/run/swarm-dev/{NAME}/")) {
            left.push(format!("process {}", entry.file_name().to_string_lossy()));
        }
    }
    left
}
