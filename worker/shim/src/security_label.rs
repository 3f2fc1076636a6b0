//! Puts this process under the container's AppArmor profile and SELinux label, through the files of `/proc/self/attr`.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, open, openat2};
use nix::sys::stat::Mode;
use nix::sys::statfs::{PROC_SUPER_MAGIC, fstatfs};
use swarm_types::container::security_label::{DEFAULT_PROFILE, UNCONFINED};

use crate::config::ContainerConfig;
use crate::record::StartFailure;

/// Applies profile and label. Must follow the last mount, which a profile may forbid, and precede the system call filter.
pub(crate) fn apply(config: &ContainerConfig) -> Result<(), StartFailure> {
    let (profile, label) =
        (config.security.apparmor_profile.as_str(), config.security.process_label.as_str());
    if !profile.is_empty() && profile != UNCONFINED {
        change_profile(profile, config.init).map_err(|e| {
            let step = format!("apply the AppArmor profile {profile}");
            match e.kind() {
                io::ErrorKind::NotFound => StartFailure::setup(format!(
                    "{step}: it is not loaded on this node: load it with `apparmor_parser -r FILE`"
                )),
                _ => StartFailure::of(step, &e),
            }
        })?;
    }
    if !label.is_empty() {
        write_attribute("exec", label).map_err(|e| {
            let step = format!("apply the SELinux label {label}");
            match e.kind() {
                io::ErrorKind::InvalidInput => StartFailure::setup(format!(
                    "{step}: the policy of this node does not have it: correct --security-opt label"
                )),
                _ => StartFailure::of(step, &e),
            }
        })?;
    }
    Ok(())
}

fn change_profile(profile: &str, has_init: bool) -> io::Result<()> {
    // A change during `execve` clears `PR_SET_PDEATHSIG`, and misses the init, which executes no program. It is for the
    // profiles of users, which need not allow the execution of the first program.
    let (file, command) = match profile == DEFAULT_PROFILE || has_init {
        true => ("current", format!("changeprofile {profile}")),
        false => ("exec", format!("exec {profile}")),
    };
    // The files directly in `attr` belong to the first of several security modules.
    write_attribute(&format!("apparmor/{file}"), &command)
}

/// Writes to a file of `/proc/self/attr`. A mount in the container may cover it, and would take the text without effect.
fn write_attribute(name: &str, text: &str) -> io::Result<()> {
    let covered = |e: Errno| io::Error::other(format!("open /proc/self/attr/{name}: {}", e.desc()));
    let flags = OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let proc: OwnedFd = open("/proc", flags, Mode::empty()).map_err(covered)?;
    if fstatfs(&proc)?.filesystem_type() != PROC_SUPER_MAGIC {
        return Err(io::Error::other("a mount covers /proc"));
    }
    let resolve = ResolveFlag::RESOLVE_NO_XDEV | ResolveFlag::RESOLVE_NO_MAGICLINKS;
    let how = OpenHow::new().flags(OFlag::O_WRONLY | OFlag::O_CLOEXEC).resolve(resolve);
    let file = openat2(&proc, format!("self/attr/{name}").as_str(), how).map_err(covered)?;
    File::from(file).write_all(text.as_bytes())
}

/// Labels the container's own file system of POSIX message queues at `/dev/mqueue`, which refuses the mount option for that.
pub(crate) fn label_message_queues(config: &ContainerConfig) -> Result<(), StartFailure> {
    let label = &config.security.mount_label;
    if label.is_empty() || config.host_ipc || config.isolation.no_shared_memory {
        return Ok(());
    }
    xattr::set("/dev/mqueue", "security.selinux", label.as_bytes())
        .map_err(|e| StartFailure::of("label /dev/mqueue", &e))
}
