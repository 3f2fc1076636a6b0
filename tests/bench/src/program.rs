//! Programs that the benchmarks measure or need, and their locations.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail};

/// Debian packages of the peers, with a program of each.
const PEERS: &[(&str, &str)] = &[
    ("docker.io", "dockerd"),
    ("containerd", "containerd"),
    ("runc", "runc"),
    ("crun", "crun"),
    ("etcd-server", "etcd"),
    ("etcd-client", "etcdctl"),
    ("iptables", "iptables"),
];

/// Returns the directory of swarmd, swarmd-shim and swarmctl: `SWARM_BIN_DIR`, or that of this program.
pub(crate) fn directory() -> Result<PathBuf> {
    let set = std::env::var_os("SWARM_BIN_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let own = std::env::current_exe().context("find this program")?;
    let dir = set.or_else(|| own.parent().map(PathBuf::from)).context("find this program")?;
    for name in ["swarmd", "swarmd-shim", "swarmctl"] {
        if !dir.join(name).exists() {
            bail!("{} is missing: `cargo xtask bench` builds it", dir.join(name).display());
        }
    }
    Ok(dir)
}

pub(crate) fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let system = ["/usr/sbin", "/sbin", "/usr/bin", "/bin"].map(PathBuf::from);
    std::env::split_paths(&path).chain(system).map(|dir| dir.join(program)).find(|file| file.exists())
}

/// Returns the `dockerd` to compare with. Its containerd and runc are in the same folder, or in those of the system.
pub(crate) fn dockerd() -> Result<PathBuf> {
    find("dockerd").context("find dockerd")
}

/// Returns the output of `--version`.
pub(crate) fn version(program: &Path) -> Result<String> {
    Ok(output(Command::new(program).arg("--version"))?.trim().to_owned())
}

/// Installs missing peers, with a message.
pub(crate) fn install_peers() -> Result<()> {
    install(PEERS)
}

/// Installs missing packages, each of which is given with one of its programs, and prints a message.
pub(crate) fn install(packages: &[(&str, &str)]) -> Result<()> {
    let missing: Vec<&str> =
        packages.iter().filter(|(_, program)| find(program).is_none()).map(|(package, _)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    eprintln!("installing, to measure against: {}", missing.join(" "));
    let install = || {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command.args(["install", "-qq", "-y", "--no-install-recommends"]).args(&missing);
        run(command.stdout(Stdio::null()))
    };
    install().or_else(|_| {
        run(Command::new("apt-get").args(["update", "-qq"]))?;
        install()
    })?;
    if Path::new("/run/systemd/system").exists() {
        // Only the programs are needed: running services would disturb the measurements.
        let services = missing.iter().flat_map(|package| match *package {
            "docker.io" => vec!["docker.socket", "docker"],
            "etcd-server" => vec!["etcd"],
            other => vec![other],
        });
        for service in services {
            let _has_none = run(Command::new("systemctl").args(["disable", "--now", service]));
        }
    }
    Ok(())
}

/// Runs a command to its end. The error has its standard error.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    output(command).map(drop)
}

/// Runs a command to its end and returns its output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let line = format!("{command:?}");
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("run {line}"))?;
    if !output.status.success() {
        bail!("{line}: {}: {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Process that is killed when the value is dropped.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        // fails if the process has ended already, which is fine
        self.0.kill().ok();
        self.0.wait().ok();
    }
}
