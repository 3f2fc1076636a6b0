//! `swarmd-shim --mount`: mounts the file system of a volume. This is a separate process, because a file
//! server that does not answer would block a thread of the daemon.

use std::net::ToSocketAddrs;
use std::process::ExitCode;

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use crate::exec::reason;

/// First argument of `swarmd-shim` for this command. Type, device, target and options follow on standard
/// input, separated by zero bytes. Daemons of the first releases pass them as further arguments.
pub const ARGUMENT: &str = "--mount";

/// Entry point of `swarmd-shim --mount`; prints errors to standard error.
pub fn main() -> ExitCode {
    let mut arguments: Vec<String> = std::env::args().skip(2).collect();
    if arguments.is_empty() {
        let text = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
        arguments = text.split('\0').map(str::to_owned).collect();
    }
    let [kind, device, target, options] = arguments.as_slice() else {
        eprintln!(
            "usage: swarmd-shim --mount, with type, device, target and options on standard input (started by swarmd)"
        );
        return ExitCode::from(2);
    };
    let done = parse(kind, options).and_then(|(flags, data)| {
        let kind = Some(kind.as_str()).filter(|kind| !kind.is_empty() && *kind != "none");
        let mounted = mount(Some(device.as_str()), target.as_str(), kind, flags, Some(data.as_str()));
        mounted.and_then(|()| apply_read_only(target, flags)).map_err(|e| match (e, kind) {
            (Errno::ENODEV, Some(kind)) => {
                format!("the kernel of this node does not support the file system {kind}")
            }
            (e, _) => reason(&e.into()),
        })
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

/// Makes a bind mount read-only if the flags say so: the kernel ignores that flag when it creates one.
fn apply_read_only(target: &str, flags: MsFlags) -> nix::Result<()> {
    if !flags.contains(MsFlags::MS_BIND | MsFlags::MS_RDONLY) {
        return Ok(());
    }
    let none = None::<&str>;
    mount(none, target, none, flags | MsFlags::MS_REMOUNT, none).inspect_err(|_| {
        // The next task would use the writable mount.
        let _unmounted = umount2(target, MntFlags::MNT_DETACH);
    })
}

/// Converts options of mount(8) to the kernel's flags and the text for the file system.
fn parse(kind: &str, options: &str) -> Result<(MsFlags, String), String> {
    let (mut flags, mut data) = (MsFlags::empty(), Vec::new());
    for option in options.split(',').map(str::trim).filter(|option| !option.is_empty()) {
        match flag(option) {
            Some((true, flag)) => flags |= flag,
            Some((false, flag)) => flags &= !flag,
            None => data.push(address(kind, option)?),
        }
    }
    Ok((flags, data.join(",")))
}

/// Returns the kernel flag of an option of mount(8), and true to set it or false to clear it.
pub(crate) fn flag(option: &str) -> Option<(bool, MsFlags)> {
    Some(match option {
        "defaults" => (true, MsFlags::empty()),
        "ro" => (true, MsFlags::MS_RDONLY),
        "rw" => (false, MsFlags::MS_RDONLY),
        "noexec" => (true, MsFlags::MS_NOEXEC),
        "exec" => (false, MsFlags::MS_NOEXEC),
        "nosuid" => (true, MsFlags::MS_NOSUID),
        "suid" => (false, MsFlags::MS_NOSUID),
        "nodev" => (true, MsFlags::MS_NODEV),
        "dev" => (false, MsFlags::MS_NODEV),
        "noatime" => (true, MsFlags::MS_NOATIME),
        "atime" => (false, MsFlags::MS_NOATIME),
        "nodiratime" => (true, MsFlags::MS_NODIRATIME),
        "relatime" => (true, MsFlags::MS_RELATIME),
        "norelatime" => (false, MsFlags::MS_RELATIME),
        "strictatime" => (true, MsFlags::MS_STRICTATIME),
        "nostrictatime" => (false, MsFlags::MS_STRICTATIME),
        "diratime" => (false, MsFlags::MS_NODIRATIME),
        "sync" => (true, MsFlags::MS_SYNCHRONOUS),
        "async" => (false, MsFlags::MS_SYNCHRONOUS),
        "bind" => (true, MsFlags::MS_BIND),
        "rbind" => (true, MsFlags::MS_BIND.union(MsFlags::MS_REC)),
        _ => return None,
    })
}

/// Resolves the file server's name in `addr=`, because the kernel accepts only an address.
fn address(kind: &str, option: &str) -> Result<String, String> {
    let Some(name) = option.strip_prefix("addr=").filter(|_| kind.starts_with("nfs") || kind == "cifs")
    else {
        return Ok(option.to_owned());
    };
    let mut found =
        (name, 0).to_socket_addrs().map_err(|e| format!("look up the file server {name}: {e}"))?;
    let found = found.next().ok_or_else(|| format!("the file server {name} has no address"))?;
    Ok(format!("addr={}", found.ip()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_and_text_are_parted() {
        let (flags, data) = parse("nfs", "addr=127.0.0.1, ro,nolock,soft,noatime").unwrap();
        assert_eq!(
            (flags, data.as_str()),
            (MsFlags::MS_RDONLY | MsFlags::MS_NOATIME, "addr=127.0.0.1,nolock,soft")
        );
        assert_eq!(parse("none", "bind,ro,rw").unwrap(), (MsFlags::MS_BIND, String::new()));
        assert_eq!(parse("tmpfs", "size=100m,uid=1000").unwrap().1, "size=100m,uid=1000");
    }
}
