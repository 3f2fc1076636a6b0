//! The namespaces of a self-test, and their first process.
//!
//! When that process ends, the kernel kills all others of its PID namespace. Their mounts, loop devices, network devices
//! and firewall rules go with them. There is no new cgroup namespace: the host's own cgroup setup is under test.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, ExitCode, Stdio};

use anyhow::Context;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::SigSet;
use nix::sys::stat::{Mode, umask};
use swarm_types::container::security_label::DEFAULT_PROFILE;

use super::host::Installation;
use super::workspace::Workspace;
use super::{ARGUMENT, swarmd};

const NONE: Option<&str> = None;

/// Starts the first process in a new PID namespace. It ends when its standard input is closed, so also if the caller is
/// killed.
pub(super) fn start(workspace: &Workspace, installation: &Installation) -> anyhow::Result<Child> {
    let mut command = swarmd()?;
    command.args([ARGUMENT, "init"]).arg(&workspace.dir).arg(&workspace.cgroup);
    command.arg(&installation.shim).args(installation.is_selinux_enabled.then_some("--selinux-enabled"));
    // In a process group of its own, so that Ctrl-C does not show as failed checks.
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
    // A thread cannot start further threads after this `unshare`.
    let start = move || {
        unshare(CloneFlags::CLONE_NEWPID).context("create a PID namespace")?;
        command.spawn().context("start this binary")
    };
    std::thread::spawn(start).join().expect("the thread does not panic")
}

/// Runs the first process: sets up the mounts, starts the checks with `words`, and reaps orphans.
pub(super) fn init(words: &[OsString]) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(std::process::id() == 1, "{ARGUMENT} is internal: use --self-test");
    SigSet::empty().thread_set_mask().context("unblock signals")?;
    umask(Mode::from_bits_truncate(0o022));
    isolate(&Path::new(words.first().context("no directory is given")?).join("run"))?;
    std::thread::spawn(|| {
        let _closed = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        std::process::exit(1)
    });
    let mut command = swarmd()?;
    command.args([ARGUMENT, "checks"]).args(words).stdin(Stdio::null());
    let checks = command.spawn().context("start the checks")?.id().cast_signed();
    loop {
        let status = nix::sys::wait::wait();
        // `EINVAL`: an orphan has ended by a real-time signal.
        if status != Err(nix::errno::Errno::EINVAL)
            && status.context("wait for the checks")?.pid().is_some_and(|pid| pid.as_raw() == checks)
        {
            return Ok(ExitCode::SUCCESS);
        }
    }
}

fn isolate(run_dir: &Path) -> anyhow::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("create a mount namespace")?;
    // Not private: what a running daemon unmounts must not stay mounted here.
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE).context("separate the mounts")?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("proc"), "/proc", Some("proc"), flags | MsFlags::MS_NOEXEC, NONE).context("mount /proc")?;
    fs::create_dir(run_dir).with_context(|| format!("create {}", run_dir.display()))?;
    mount(Some("tmpfs"), run_dir, Some("tmpfs"), flags, Some("mode=755")).context("mount a tmpfs")?;
    keep_apparmor_profile(run_dir).context("protect the loaded AppArmor profile")
}

/// A daemon replaces the default profile with its own version, for all containers of the machine. If the profile is
/// loaded, the test's daemons get a parser that does nothing, and use the profile as it is.
fn keep_apparmor_profile(run_dir: &Path) -> anyhow::Result<()> {
    let profiles = fs::read_to_string("/sys/kernel/security/apparmor/profiles").unwrap_or_default();
    if !profiles.lines().any(|line| line.starts_with(&format!("{DEFAULT_PROFILE} ("))) {
        return Ok(());
    }
    let script = run_dir.join("apparmor_parser");
    fs::write(&script, "#!/bin/sh\nwhile read -r line; do :; done\n")?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    let parsers = ["/usr/sbin", "/sbin", "/usr/bin"].map(|dir| Path::new(dir).join("apparmor_parser"));
    if let Some(parser) = parsers.iter().find(|parser| parser.exists()) {
        mount(Some(&script), parser, NONE, MsFlags::MS_BIND, NONE)?;
    }
    Ok(())
}
