//! `swarmd --check-host`: tries out what the daemon needs of this machine, for installers. Looks at no version numbers.
//!
//! Everything is created in namespaces of this process, so that nothing is left when it ends.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Context;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use swarm_sys::error::chain;
use swarm_types::task::resources::unenforced;
use swarm_worker_network_node::missing_features;
use swarm_worker_runtime::cgroup::Controllers;
use swarm_worker_volume::missing_for_pool;

/// Folder that exists everywhere, and is covered by an empty file system during the check.
const SCRATCH: &str = "/tmp";
const TUN: &str = "/dev/net/tun";
/// ID map of the host's user namespace.
const ALL_USERS: [&str; 3] = ["0", "0", "4294967295"];
const NEXT: &str =
    "this check does not start a container: to test everything that swarmd needs, run `swarmd --self-test`";

/// Runs the check, and prints the result. The exit code is 1 if something is missing.
pub(crate) fn main() -> ExitCode {
    // Before the check covers a directory that may contain them.
    if let Some(warning) = ca_certificates() {
        eprintln!("warning: {warning}");
    }
    if fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !map.split_whitespace().eq(ALL_USERS)) {
        eprintln!(
            "swarmd cannot run in an unprivileged container (a user namespace), which may not create devices or configure \
             networks fully. Use a virtual machine, or install swarmd on the host."
        );
        return ExitCode::FAILURE;
    }
    if let Ok(found) = Controllers::probe() {
        for controller in ["cpu", "memory", "pids"].into_iter().filter(|name| !found.has(name)) {
            eprintln!("warning: {}", unenforced(controller, "this host"));
        }
    }
    let missing = match missing() {
        Ok(missing) => missing,
        Err(e) => {
            eprintln!("swarmd: check this machine: {e:#}");
            return ExitCode::FAILURE;
        }
    };
    if missing.is_empty() {
        let _closed = writeln!(std::io::stdout(), "no required kernel feature is missing");
        for line in crate::security_module::describe().into_iter().chain(pool()).chain([NEXT.to_owned()]) {
            let _closed = writeln!(std::io::stdout(), "{line}");
        }
        return ExitCode::SUCCESS;
    }
    eprintln!("swarmd cannot run on this machine. Missing:");
    for one in missing {
        eprintln!("  {one}");
    }
    eprintln!("Upgrade to a newer distribution kernel, or to Linux 5.16 or later with the standard modules.");
    ExitCode::FAILURE
}

/// Loads the CA certificates as a pull does. The daemon runs without them, with images that are loaded or built.
fn ca_certificates() -> Option<String> {
    let provider = Arc::new(swarm_sys::tls::provider());
    rustls_platform_verifier::Verifier::new(provider).err().map(|_| {
        "no CA certificates were found, so pulls from registries and other HTTPS requests will fail: install the package \
         ca-certificates"
            .to_owned()
    })
}

/// Describes what the pool lacks. The daemon runs without one.
fn pool() -> Vec<String> {
    let missing = missing_for_pool();
    if missing.is_empty() {
        return vec!["snapshots of volumes: a pool can be created".to_owned()];
    }
    let line =
        |one: &String| format!("snapshots of volumes, unless the state directory is on XFS or Btrfs: {one}");
    missing.iter().map(line).collect()
}

fn missing() -> anyhow::Result<Vec<String>> {
    anyhow::ensure!(nix::unistd::geteuid().is_root(), "root is required");
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET).context("make namespaces")?;
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).context("separate the mounts")?;
    mount(Some("tmpfs"), SCRATCH, Some("tmpfs"), MsFlags::empty(), none)
        .with_context(|| format!("mount an empty file system at {SCRATCH}"))?;
    let mut missing: Vec<String> = [control_groups(), overlay(), tunnel()].into_iter().flatten().collect();
    let runtime = tokio::runtime::Builder::new_current_thread().build().context("start the runtime")?;
    let networks = runtime.block_on(missing_features(&Path::new(SCRATCH).join("netns")));
    match networks {
        Ok(networks) => missing.extend(networks),
        Err(e) => missing.push(format!("networks: {}", chain(&e))),
    }
    Ok(missing)
}

fn control_groups() -> Option<String> {
    let found = match Controllers::probe() {
        Ok(found) => found,
        Err(e) => return Some(format!("control groups: read the mount table: {e}")),
    };
    if found.hierarchies.is_empty() {
        return Some("control groups: none are mounted at /sys/fs/cgroup".to_owned());
    }
    found.read_only().map(|mount| format!("control groups: {} is read-only", mount.display()))
}

fn overlay() -> Option<String> {
    let folder = |name: &str| Path::new(SCRATCH).join(name);
    let try_it = || -> anyhow::Result<()> {
        for name in ["lower", "upper", "work", "all"] {
            fs::create_dir(folder(name)).context("create a directory")?;
        }
        let options = format!("lowerdir={SCRATCH}/lower,upperdir={SCRATCH}/upper,workdir={SCRATCH}/work");
        mount(Some("overlay"), &folder("all"), Some("overlay"), MsFlags::empty(), Some(&*options))?;
        Ok(())
    };
    try_it().err().map(|e| format!("root file systems of containers (overlay): {e:#}"))
}

/// The encrypted tunnel runs in user space if the kernel has no WireGuard. Opening the device loads its module.
fn tunnel() -> Option<String> {
    if Path::new("/sys/module/wireguard").exists() {
        return None;
    }
    fs::File::open(TUN).err().map(|e| format!("encrypted networks (tun): open {TUN}: {e}"))
}
