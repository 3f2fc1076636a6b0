//! [`ContainerSpec`]: the container of a task, as the user specified it.
//!
//! Files in reading order: `mount.rs`, `volume.rs`, `tmpfs.rs`, `setting.rs`, `signal.rs`, `health.rs`, `log.rs`, `cdi.rs`,
//! `security_label.rs`, `user_namespace.rs`.

pub mod api_scope;
mod capability;
pub mod cdi;
pub mod health;
pub mod log;
mod mount;
pub mod security_label;
pub mod setting;
pub mod signal;
pub mod syslog;
pub mod tmpfs;
pub mod user_namespace;
pub mod volume;

pub use capability::{DEFAULT_CAPABILITIES, is_default_capability};

pub use log::LogDriver;
pub use mount::{Follow, Mount, MountKind, Propagation, VolumeMount};

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::container::health::HealthSpec;
use crate::container::user_namespace::Userns;
use crate::data::DataReference;
use crate::id::TaskId;
use crate::meta::Labels;

/// Program of a task and its environment. An empty field stands for the image's setting.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ContainerSpec {
    /// Image reference, as the user wrote it.
    pub image: String,
    /// Replaces the image's entrypoint (Docker calls it `Command`).
    pub entrypoint: Vec<String>,
    /// Arguments, which replace the image's command (Docker calls them `Args`).
    pub args: Vec<String>,
    /// `NAME=value` pairs, which override the image's.
    pub env: Vec<String>,
    /// Host name in the container; may be a template such as `{{.Task.Slot}}`.
    pub hostname: String,
    /// Working directory.
    pub dir: String,
    /// User and optional group, `user[:group]`, by name or number.
    pub user: String,
    /// Labels of the container (not of the service).
    pub labels: Labels,
    /// Volumes, bind and tmpfs mounts.
    pub mounts: Vec<Mount>,
    /// Signal that stops the container, e.g. `SIGTERM`.
    pub stop_signal: String,
    /// Time between the stop signal and SIGKILL; none means the default of 10 s.
    pub stop_grace_period: Option<Duration>,
    /// True if the root file system is mounted read-only.
    pub read_only: bool,
    /// Network namespace of the container.
    pub network: ContainerNetwork,
    /// Lines added to the `/etc/hosts` of the container.
    pub hosts: Vec<HostName>,
    /// Secrets and configs that are mounted as files.
    pub data: Vec<DataReference>,
    /// Health check.
    pub health: HealthSpec,
    /// Additional groups of the user, names or numbers.
    pub groups: Vec<String>,
    /// True if the program gets a terminal.
    pub tty: bool,
    /// True if nodes never pull the image from a registry: they have it, or copy it from another node.
    pub no_pull: bool,
    /// True if standard input stays open without a client attached: many programs exit at end of input.
    pub open_stdin: bool,
    /// True if the program runs as the child of an init, which forwards signals and reaps orphans.
    pub init: bool,
    /// Rights that differ from Docker's default.
    pub privileges: Privileges,
    /// Resource limits of each process (`nofile`, …).
    pub ulimits: Vec<Ulimit>,
    /// Kernel settings (sysctl) of the container's own namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// DNS settings of the container.
    pub dns: DnsSettings,
    /// OOM score adjustment, -1000 to 1000: the higher, the sooner the kernel kills the program when memory runs out.
    pub oom_score_adj: i32,
    /// Size of `/dev/shm` in bytes; 0: 64 MiB.
    pub shm_bytes: u64,
    /// Share of the processors when they are busy, relative to other containers, 2 to 262144; 0: 1024.
    pub cpu_shares: i32,
    /// Destination of the container's output.
    pub log: LogDriver,
}

impl ContainerSpec {
    /// True if it serves the [web interface](crate::web). Docker's client adds a digest if some registry answers for the name.
    pub fn is_web_interface(&self) -> bool {
        crate::image::name::without_digest(&self.image) == crate::web::IMAGE
    }
    /// True if a container of either spec runs in the same way. They may differ in how the missing source of a mount is
    /// created, because a container that runs has it, and in whether the same version of a secret or config is pinned.
    pub fn runs_as(&self, other: &ContainerSpec) -> bool {
        let same_userns = self.privileges.userns == other.privileges.userns;
        if self.mounts == other.mounts && self.data == other.data && same_userns {
            return self == other;
        }
        self.as_running() == other.as_running()
    }
    /// Returns the spec without the settings that have no effect on a running container.
    fn as_running(&self) -> ContainerSpec {
        let mut spec = self.clone();
        for mount in &mut spec.mounts {
            match &mut mount.kind {
                MountKind::Bind { make_source, .. } => *make_source = false,
                // Each task creates its own anonymous volume.
                MountKind::Volume(volume) if !mount.source.is_empty() => volume.labels.clear(),
                MountKind::Volume(_) | MountKind::Tmpfs { .. } => {}
            }
        }
        spec.data.iter_mut().for_each(|data| data.is_pinned = false);
        if spec.privileges.userns == Userns::Host {
            spec.privileges.userns = Userns::Unset;
        }
        spec
    }
    /// Returns the rule for nodes of a mount's source, if this container has the same source at the same path.
    pub fn follow_of(&self, mount: &Mount) -> Option<Follow> {
        self.mounts.iter().find(|own| own.source == mount.source && own.target == mount.target)?.follow()
    }
    /// True if the container needs host access, which a node grants only if its settings allow it.
    pub fn needs_privileges(&self) -> bool {
        self.privileges.is_host_access()
    }
}

/// Rights of a program that differ from Docker's default.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Privileges {
    /// Capabilities added to the default ones: `CAP_…` or `ALL`.
    pub cap_add: Vec<String>,
    /// Capabilities removed from the default ones: `CAP_…` or `ALL`. `cap_add` takes precedence.
    pub cap_drop: Vec<String>,
    /// True if programs cannot gain privileges by set-user-id bits.
    pub no_new_privileges: bool,
    /// True if no seccomp filter restricts the system calls.
    pub no_seccomp: bool,
    /// AppArmor profile and SELinux labels.
    pub labels: crate::container::security_label::LabelOptions,
    /// True for all capabilities and devices, no seccomp filter and no masked paths.
    pub privileged: bool,
    /// Devices of the host that the container can use.
    pub devices: Vec<Device>,
    /// True if the container shares the host's PID namespace.
    pub host_pid: bool,
    /// True if the container shares the host's IPC namespace: System V IPC and POSIX message queues.
    pub host_ipc: bool,
    /// User namespace that the container asks for.
    pub userns: Userns,
}

impl Privileges {
    /// True if one of these rights reaches the host itself: such tasks run only on nodes that allow it.
    pub fn is_host_access(&self) -> bool {
        self.privileged || self.no_seccomp || self.host_pid || self.host_ipc || !self.devices.is_empty()
    }
}

/// A device of the host that a container can use.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Device {
    /// Absolute path on the host.
    pub source: String,
    /// Absolute path in the container.
    pub target: String,
    /// Access rights, a combination of `r` (read), `w` (write) and `m` (mknod).
    pub access: String,
}

/// A resource limit of each process.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Ulimit {
    /// Name of the limit: `nofile`, `nproc`, `core`, …
    pub name: String,
    /// Soft limit; [`u64::MAX`]: none.
    pub soft: u64,
    /// Hard limit; [`u64::MAX`]: none.
    pub hard: u64,
}

/// DNS settings of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DnsSettings {
    /// Name servers for names outside of the cluster; empty: the host's.
    pub servers: Vec<IpAddr>,
    /// Search domains for short names; empty: the host's; `.` alone: none.
    pub search: Vec<String>,
    /// Options of resolv.conf(5); empty: the host's.
    pub options: Vec<String>,
}

/// Placeholder for the address at which a container reaches its own node (`host-gateway` in Docker).
pub const HOST_GATEWAY: IpAddr = IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED);

/// A host name and its address, for `/etc/hosts`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostName {
    pub name: String,
    pub ip: IpAddr,
}

/// Network namespace of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ContainerNetwork {
    /// An own namespace with only a loopback device.
    #[default]
    Loopback,
    /// An own namespace with outbound access through the node.
    Bridge,
    /// The namespace of the node.
    Host,
    /// The namespace of another container on the same node, with its host names. Not allowed for services.
    Container(TaskId),
}

impl ContainerNetwork {
    /// Returns the predefined network of this name, which every node has: `host`, `bridge` or `none`.
    pub fn predefined(name: &str) -> Option<Self> {
        match name {
            "host" => Some(Self::Host),
            "bridge" => Some(Self::Bridge),
            "none" => Some(Self::Loopback),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_runs_the_same_whether_or_not_its_folder_would_be_created() {
        let spec = |make_source, source: &str| {
            let (propagation, recursive, writable_below) = (Propagation::default(), true, false);
            let kind = MountKind::Bind {
                propagation,
                recursive,
                writable_below,
                make_source,
                follow: Default::default(),
            };
            let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only: false };
            ContainerSpec { mounts: vec![mount], ..ContainerSpec::default() }
        };
        assert!(spec(true, "/a").runs_as(&spec(false, "/a")));
        assert!(!spec(true, "/a").runs_as(&spec(false, "/b")));
        assert!(!spec(true, "/a").runs_as(&ContainerSpec::default()));
    }

    #[test]
    fn the_labels_of_a_named_volume_do_not_change_a_container() {
        let spec = |labels: Labels, source: &str| {
            let kind = MountKind::Volume(VolumeMount { labels, ..VolumeMount::default() });
            let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only: false };
            ContainerSpec { mounts: vec![mount], ..ContainerSpec::default() }
        };
        let labels = || Labels::from([("a".to_owned(), "1".to_owned())]);
        assert!(spec(labels(), "data").runs_as(&spec(Labels::new(), "data")));
        assert!(!spec(labels(), "").runs_as(&spec(Labels::new(), "")));
    }

    #[test]
    fn pinning_the_version_in_use_does_not_change_a_container() {
        let spec = |is_pinned, id: &str| ContainerSpec {
            data: vec![DataReference { id: id.into(), is_pinned, ..DataReference::default() }],
            ..ContainerSpec::default()
        };
        assert!(spec(true, "v1").runs_as(&spec(false, "v1")));
        assert!(!spec(true, "v1").runs_as(&spec(false, "v2")));
    }
}
