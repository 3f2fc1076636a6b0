//! Finds out whether this process may create namespaces and containers.

use std::fs;
use std::process::Command;
use std::time::Duration;

use crate::program;

pub fn is_root() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    // Real, effective, saved and file system user ID.
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    ids.and_then(|ids| ids.split_whitespace().nth(1)) == Some("0")
}

/// Returns the reason why this process cannot run containers, or `None` if it can. Being root is not enough: most
/// containers deny their root what it takes.
pub fn obstacle() -> Option<String> {
    if !is_root() {
        return Some("you are not root".into());
    }
    // The file is missing if the kernel has no user namespaces.
    if fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !maps_all_users(&map)) {
        return Some("this is a user namespace, such as a rootless container".into());
    }
    let mut probe = Command::new("unshare");
    probe.args(["--mount", "--net", "--pid", "--fork", "--mount-proc", "true"]);
    if let Err(error) = program::output(&mut probe, Duration::from_secs(20)) {
        let cause = error.root_cause().to_string();
        let cause = cause.rsplit(": ").next().unwrap_or_default();
        return Some(format!("`unshare` cannot create namespaces here ({cause})"));
    }
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    (!has_writable_cgroups(&mounts)).then(|| "control groups are not writable here".into())
}

fn maps_all_users(uid_map: &str) -> bool {
    uid_map.split_whitespace().eq(["0", "0", "4294967295"])
}

fn has_writable_cgroups(mounts: &str) -> bool {
    mounts.lines().any(|line| {
        let fields: Vec<_> = line.split(' ').collect();
        matches!(fields[..], [_, _, "cgroup" | "cgroup2", options, ..] if options.starts_with("rw"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_of_a_container_is_recognized() {
        assert!(maps_all_users("         0          0 4294967295\n"));
        assert!(!maps_all_users("0 1000 1\n1 100000 65536\n"));
        let mounts =
            |access| format!("tmpfs /tmp tmpfs rw 0 0\ncgroup /sys/fs/cgroup cgroup2 {access},nosuid 0 0\n");
        assert!(has_writable_cgroups(&mounts("rw")));
        assert!(!has_writable_cgroups(&mounts("ro")));
    }
}
