//! Container settings that are files of procfs: the OOM score adjustment, and the kernel settings (sysctl) of the
//! container's own namespaces.
//!
//! They are written while the host's `/proc` is mounted; the kernel applies them to the writing process and its
//! namespaces. A sysctl that belongs to no namespace would change the host, so it is refused.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use nix::sys::statfs::{PROC_SUPER_MAGIC, fstatfs};

use crate::config::{ContainerConfig, Network};
use crate::record::StartFailure;

/// Docker's defaults: users other than root may listen on all ports and send ICMP echo requests (`ping`).
const NETWORK: [(&str, &str); 2] =
    [("net.ipv4.ip_unprivileged_port_start", "0"), ("net.ipv4.ping_group_range", "0 2147483647")];

/// Settings of the IPC namespace (shared memory, semaphores, message queues), besides `fs.mqueue.*`.
const IPC: [&str; 8] = ["msgmax", "msgmnb", "msgmni", "sem", "shmall", "shmmax", "shmmni", "shm_rmid_forced"];

/// Writes all settings of the configuration.
pub(crate) fn apply(config: &ContainerConfig) -> Result<(), StartFailure> {
    sysctls(config)?;
    set_oom_score(config)
}

/// Gives this process and its future children the container's `oom_score_adj`. They would inherit the daemon's low value, and the
/// kernel would kill the container's main process in their place.
pub(crate) fn set_oom_score(config: &ContainerConfig) -> Result<(), StartFailure> {
    write(Path::new("/proc/self/oom_score_adj"), &config.oom_score_adj.to_string())
        .map_err(|e| StartFailure::of("set oom_score_adj", &e))
}

/// Writes Docker's defaults, then the sysctls of the configuration.
fn sysctls(config: &ContainerConfig) -> Result<(), StartFailure> {
    if config.network != Network::Host {
        for (name, value) in NETWORK {
            // Errors are ignored where `/proc/sys` is read-only: most programs also run with the kernel's own values.
            let _written = path(name).map(|path| write(&path, value));
        }
    }
    config.sysctls.iter().try_for_each(|(name, value)| {
        let fail = |why: &str| StartFailure::setup(format!("set sysctl {name}: {why}"));
        let path = path(name).ok_or_else(|| fail("no such setting"))?;
        check(&path, config).map_err(fail)?;
        write(&path, value).map_err(|e| StartFailure::of(format!("set sysctl {name}"), &e))
    })
}

/// Writes a file of procfs; fails if the path leads to a file of another file system.
fn write(path: &Path, value: &str) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    match fstatfs(&file)?.filesystem_type() == PROC_SUPER_MAGIC {
        true => file.write_all(value.as_bytes()),
        false => Err(io::Error::other("not a file of procfs")),
    }
}

const ROOT: &str = "/proc/sys";

/// Returns the file of a sysctl. As in sysctl(8), the parts of a name with slashes may contain dots
/// (`net/ipv4/conf/eth0.1/…`).
fn path(name: &str) -> Option<PathBuf> {
    let separator = if name.contains('/') { '/' } else { '.' };
    let mut path = PathBuf::from(ROOT);
    for part in name.split(separator) {
        if part.is_empty() || part == "." || part == ".." {
            return None;
        }
        path.push(part);
    }
    Some(path)
}

/// Returns an error if a sysctl does not belong to the container's own namespaces.
fn check(path: &Path, config: &ContainerConfig) -> Result<(), &'static str> {
    let below = |dir: &str| path.strip_prefix(ROOT).is_ok_and(|name| name.starts_with(dir));
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_ipc = path.parent() == Some(Path::new("/proc/sys/kernel")) && IPC.contains(&name);
    if below("net") && config.network == Network::Host {
        return Err("the container uses the host's network, so this would change the host's settings");
    }
    if (below("fs/mqueue") || is_ipc) && config.host_ipc {
        return Err("the container uses the host's IPC namespace, so this would change the host's settings");
    }
    if below("net") || below("fs/mqueue") || is_ipc {
        return Ok(());
    }
    Err("it is a setting of the whole host, not of the container")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_files() {
        let found = |name| path(name).map(|path| path.display().to_string());
        assert_eq!(found("net.core.somaxconn").as_deref(), Some("/proc/sys/net/core/somaxconn"));
        assert_eq!(found("net/ipv4/conf/eth0.1/mtu").as_deref(), Some("/proc/sys/net/ipv4/conf/eth0.1/mtu"));
        for bad in ["", "net..x", "net/../kernel/panic", "/net"] {
            assert_eq!(found(bad), None, "{bad}");
        }
    }

    #[test]
    fn other_files_are_not_written() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert!(write(file.path(), "1").is_err());
        assert_eq!(file.as_file().metadata().unwrap().len(), 0);
    }

    #[test]
    fn only_settings_of_its_namespaces() {
        let checked = |name, network: &Network| {
            let config = ContainerConfig { network: network.clone(), ..ContainerConfig::default() };
            check(&path(name).unwrap(), &config)
        };
        for own in ["net.core.somaxconn", "kernel.shmmax", "kernel.sem", "fs.mqueue.msg_max"] {
            assert_eq!(checked(own, &Network::None), Ok(()), "{own}");
        }
        for foreign in ["kernel.panic", "vm.swappiness", "fs.file-max", "kernel.x.shmmax", "network"] {
            assert!(checked(foreign, &Network::None).is_err(), "{foreign}");
        }
        assert!(checked("net.core.somaxconn", &Network::Host).is_err());
        assert_eq!(checked("kernel.shmmax", &Network::Host), Ok(()));
    }
}
