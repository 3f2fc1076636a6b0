//! The host under test: the settings of its daemon, and the facts that a bug report needs.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::CommandFactory;
use clap::parser::ValueSource;
use serde::Serialize;
use swarm_sys::mount::{self, Mount};

use super::network;
use crate::args::Args;

/// File from which the systemd unit takes the daemon's variables and flags.
const DEFAULTS: &str = "/etc/default/swarmd";

/// The settings of the real daemon that the self-test follows.
pub(super) struct Installation {
    pub(super) state_dir: PathBuf,
    pub(super) shim: PathBuf,
    pub(super) is_selinux_enabled: bool,
}

impl Installation {
    /// Takes each setting from the command line or the environment, else from [`DEFAULTS`].
    pub(super) fn read(args: &Args) -> anyhow::Result<Self> {
        let defaults = fs::read_to_string(DEFAULTS).unwrap_or_default();
        let source = Args::command().get_matches().value_source("state_dir");
        let configured = state_dir(&defaults).filter(|_| source == Some(ValueSource::DefaultValue));
        let state_dir = configured.map_or(args.state_dir.as_path(), Path::new);
        let beside = std::env::current_exe().context("find this binary")?.with_file_name("swarmd-shim");
        let shim = args.shim.as_deref().or(option(&defaults, "--shim").map(Path::new)).unwrap_or(&beside);
        anyhow::ensure!(shim.exists(), "{} is missing: specify its path with --shim", shim.display());
        Ok(Self {
            state_dir: std::path::absolute(state_dir).context("find the state directory")?,
            shim: std::path::absolute(shim).context("find swarmd-shim")?,
            is_selinux_enabled: args.selinux_enabled
                || options(&defaults).any(|word| word == "--selinux-enabled"),
        })
    }
}

/// Returns the last value of a variable in lines of `NAME=VALUE`.
fn variable<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let value = text.lines().rev().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix('='))?;
    Some(value.trim_matches(['"', '\''])).filter(|value| !value.is_empty())
}

fn options(defaults: &str) -> impl Iterator<Item = &str> {
    variable(defaults, "SWARMD_OPTIONS").unwrap_or_default().split_whitespace()
}

fn option<'a>(defaults: &'a str, flag: &str) -> Option<&'a str> {
    let joined = options(defaults).find_map(|word| word.strip_prefix(flag)?.strip_prefix('='));
    joined.or_else(|| options(defaults).skip_while(|word| *word != flag).nth(1))
}

fn state_dir(defaults: &str) -> Option<&str> {
    option(defaults, "--state-dir").or_else(|| variable(defaults, "SWARMD_STATE_DIR"))
}

/// The header of the report.
#[derive(Serialize)]
pub(super) struct Facts {
    version: String,
    distribution: String,
    kernel: String,
    architecture: String,
    cgroups: String,
    security_modules: String,
    wireguard: String,
    state_directory: String,
    file_system: String,
}

impl Facts {
    /// `dir` is the test's directory, on the file system of `state_dir`.
    pub(super) fn read(state_dir: &Path, dir: &Path) -> Self {
        let mounts = mount::list().unwrap_or_default();
        let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
        let describe = |mount: &Mount| format!("{} at {} ({})", mount.kind, mount.point, mount.options);
        Self {
            version: swarm_sys::build::with_version(env!("CARGO_PKG_VERSION")).to_owned(),
            distribution: variable(&release, "PRETTY_NAME").unwrap_or("unknown").to_owned(),
            kernel: kernel_release(),
            architecture: std::env::consts::ARCH.to_owned(),
            cgroups: cgroups(&mounts),
            security_modules: crate::security_module::describe().join("; "),
            wireguard: if network::kernel_has_wireguard() { "kernel" } else { "user space" }.to_owned(),
            state_directory: state_dir.display().to_string(),
            file_system: mount_of(&mounts, dir).map_or_else(|| "unknown".to_owned(), describe),
        }
    }

    pub(super) fn rows(&self) -> [(&'static str, &str); 9] {
        [
            ("Version", &self.version),
            ("Distribution", &self.distribution),
            ("Kernel", &self.kernel),
            ("Architecture", &self.architecture),
            ("Cgroups", &self.cgroups),
            ("Security modules", &self.security_modules),
            ("WireGuard", &self.wireguard),
            ("State directory", &self.state_directory),
            ("File system", &self.file_system),
        ]
    }
}

pub(super) fn kernel_release() -> String {
    let name = nix::sys::utsname::uname();
    name.map_or_else(|_| "unknown".to_owned(), |name| name.release().to_string_lossy().into_owned())
}

/// Returns the mount that contains `path`.
pub(super) fn mount_of<'a>(mounts: &'a [Mount], path: &Path) -> Option<&'a Mount> {
    mounts.iter().filter(|mount| path.starts_with(&mount.point)).max_by_key(|mount| mount.point.len())
}

fn cgroups(mounts: &[Mount]) -> String {
    let has_v1 = mounts.iter().any(|mount| mount.kind == "cgroup");
    match (has_v1, mounts.iter().find(|mount| mount.kind == "cgroup2")) {
        (false, Some(v2)) => format!("v2 at {} ({})", v2.point, v2.options),
        (true, Some(v2)) => format!("v1, and v2 at {} ({})", v2.point, v2.options),
        (true, None) => "v1".to_owned(),
        (false, None) => "not mounted".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_directory_is_read_from_the_defaults_of_the_unit() {
        for (text, expected) in [
            ("", None),
            ("#SWARMD_STATE_DIR=/a\nSWARMD_OPTIONS=\n", None),
            ("SWARMD_STATE_DIR=/a\nSWARMD_STATE_DIR=\"/b c\"\n", Some("/b c")),
            ("SWARMD_OPTIONS=--label a=b --state-dir /b\nSWARMD_STATE_DIR=/a", Some("/b")),
            ("SWARMD_OPTIONS='--state-dir=/b --label a=b'", Some("/b")),
        ] {
            assert_eq!(state_dir(text), expected, "{text}");
        }
    }

    #[test]
    fn mounts_are_described() {
        let mounts = mount::parse(
            "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
             2 1 8:2 / /var/lib/swarm rw - xfs /dev/sda2 rw\n\
             3 1 0:3 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n",
        );
        let kind = |path: &str| mount_of(&mounts, Path::new(path)).unwrap().kind.as_str();
        assert_eq!((kind("/var/lib/swarm/a"), kind("/var/lib/swarm-dev")), ("xfs", "ext4"));
        assert_eq!(cgroups(&mounts), "v2 at /sys/fs/cgroup (rw,nsdelegate)");
        assert_eq!(cgroups(&mounts[..2]), "not mounted");
    }
}
