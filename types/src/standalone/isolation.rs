//! Isolation of a standalone container from its node and from other containers, as far as it differs from the default.

use crate::id::TaskId;

/// Namespaces, devices and system paths of a standalone container (`docker run`). The PID and IPC namespaces of the
/// node are in [`crate::container::Privileges`], which services have too.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Isolation {
    /// Container on the same node whose PID namespace this one uses (`--pid container:NAME`).
    pub pid_of: Option<TaskId>,
    /// IPC namespace, with the shared memory in `/dev/shm`.
    pub ipc: Ipc,
    /// True to use the node's UTS namespace: its host name and domain name.
    pub host_uts: bool,
    /// True to use the node's cgroup namespace.
    pub host_cgroups: bool,
    /// Devices that the container may use besides the harmless ones, in the format of cgroup version 1: `c 1:3 rwm`.
    pub device_rules: Vec<String>,
    /// Devices that the node describes for the Container Device Interface, by their qualified names: `nvidia.com/gpu=all`.
    /// `gpu=all` leaves the vendor to the node (`--gpus`).
    pub cdi_devices: Vec<String>,
    /// Paths that appear empty. `None`: the default ones.
    pub masked_paths: Option<Vec<String>>,
    /// Paths that are read-only. `None`: the default ones.
    pub read_only_paths: Option<Vec<String>>,
    /// System call filter in Docker's format (JSON). Empty: the default one, or none with `no_seccomp`.
    pub seccomp_profile: String,
    /// Control group below which that of the container is created (`--cgroup-parent`). Empty: the node's.
    pub cgroup_parent: String,
}

/// IPC namespace of a container: shared memory, semaphores and message queues (`--ipc`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Ipc {
    /// An own namespace that no other container can join.
    #[default]
    Private,
    /// An own namespace that other containers can join.
    Shareable,
    /// An own namespace without `/dev/shm`.
    None,
    /// The namespace of another container on the same node.
    Container(TaskId),
}

/// Checks a rule for devices as Docker does: type (`a` for all, `b`lock or `c`haracter), `MAJOR:MINOR` with `*` for any
/// number, and the permissions `r`, `w` and `m`.
pub fn is_device_rule(rule: &str) -> bool {
    let mut parts = rule.split(' ');
    let (Some(kind), Some(number), Some(access), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return false;
    };
    let is_number = |text: &str| text == "*" || text.parse::<u32>().is_ok() && !text.starts_with('+');
    matches!(kind, "a" | "b" | "c")
        && number.split_once(':').is_some_and(|(major, minor)| is_number(major) && is_number(minor))
        && (1..=3).contains(&access.len())
        && access.chars().all(|letter| "rwm".contains(letter))
}

/// Checks the path of a control group below which others are created: it must not lead above its root.
pub fn is_cgroup_parent(path: &str) -> bool {
    !path.split('/').any(|part| matches!(part, "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parent_is_below_the_root() {
        assert!(is_cgroup_parent("") && is_cgroup_parent("/batch/a.b"));
        assert!(!is_cgroup_parent("/a/../..") && !is_cgroup_parent("./a"));
    }

    #[test]
    fn device_rules_have_three_parts() {
        for good in ["c 1:3 rwm", "a *:* r", "b 8:* mr"] {
            assert!(is_device_rule(good), "{good}");
        }
        for bad in
            ["", "c 1:3", "c 1:3 x", "c 1:3 rwmr", "d 1:3 r", "c 1 r", "c +1:3 r", "c 1:3 r w", "c  1:3 r"]
        {
            assert!(!is_device_rule(bad), "{bad}");
        }
    }
}
