//! ContainerConfig: all settings that the supervisor needs to create a container.
//!
//! The format is specific to swarmd. `version` changes when older supervisors cannot read it. Fields that
//! were added later are omitted while they are empty.

mod device_node;
mod health;
mod hook;
mod isolation;
mod limits;
mod log;
mod mount;
pub mod old_labels;
mod security_label;
mod user_namespace;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_types::container::{self as types, ContainerSpec};
use swarm_types::defaults;

use crate::capability::DEFAULT;
use crate::cgroup::CgroupPlan;
pub use device_node::{DeviceKind, DeviceNode};
pub use health::HealthCheck;
pub use hook::{Hook, Stage};
pub use isolation::Isolation;
pub use limits::container_limits;
pub use log::{Forwarding, LogSettings, LogTarget};
pub use mount::{FileMount, Mount, Propagation};
pub use security_label::SecurityLabels;
pub use user_namespace::{IdMap, IdRange, UserNamespace};

/// Version that this code writes. From 2 on, a container may join a network namespace.
pub const CONFIG_VERSION: u32 = 2;
/// Oldest version that this code reads; all fields of older versions have the same meaning.
pub const OLDEST_VERSION: u32 = 1;

/// Settings of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ContainerConfig {
    /// Version of the format, see [`CONFIG_VERSION`].
    pub version: u32,
    /// Name of the container: `[A-Za-z0-9][A-Za-z0-9_.-]*`.
    pub id: String,
    /// Layers of the image as directories in overlay format, topmost first. At least one.
    pub layers: Vec<PathBuf>,
    /// Program and its arguments. The program is searched in the container's `$PATH`.
    pub args: Vec<String>,
    /// True to run the program as the child of an init, which forwards signals and reaps orphaned processes.
    #[serde(skip_serializing_if = "is_false")]
    pub init: bool,
    /// True to give the program a terminal for input and output.
    #[serde(skip_serializing_if = "is_false")]
    pub tty: bool,
    /// True to keep standard input open. Without a terminal it is a pipe.
    #[serde(skip_serializing_if = "is_false")]
    pub open_stdin: bool,
    /// True to let clients attach to the container, see [`crate::console`].
    #[serde(skip_serializing_if = "is_false")]
    pub console: bool,
    /// Variables `NAME=value`. `PATH`, `HOSTNAME` and `HOME` are added if missing, as in Docker.
    pub env: Vec<String>,
    /// Working directory, created if missing. Empty: `/`.
    pub cwd: String,
    /// User as `user[:group]`, names or numbers; empty: root. Names are looked up in the container.
    pub user: String,
    /// Additional groups, names or numbers.
    pub groups: Vec<String>,
    /// Host name. Empty: the first twelve characters of the id.
    pub hostname: String,
    /// Domain name that belongs to the host name. Empty: that of the machine.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub domain_name: String,
    /// True to mount the root read-only.
    pub read_only: bool,
    /// Mounts over the root, in this order.
    pub mounts: Vec<Mount>,
    /// Targets of the mounts whose first write is recorded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub watched_mounts: Vec<String>,
    /// Volumes of the image that are part of one of the mounts. `None`: each has an anonymous volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image_directories: Option<Vec<String>>,
    /// Files of the host that replace files of the container (`/etc/hosts`, …).
    pub files: Vec<FileMount>,
    /// Names of capabilities (`CAP_…`).
    pub capabilities: Vec<String>,
    /// True if programs cannot gain privileges by set-user-id bits.
    pub no_new_privileges: bool,
    /// Resource limits of the first process. The default for `nofile` is 1024, which the program can raise to 524288.
    pub rlimits: Vec<Rlimit>,
    /// Resource limits of the container.
    pub limits: Limits,
    /// Cgroups that enforce the limits on this machine; filled in by the runtime.
    pub cgroup: CgroupPlan,
    /// Network namespace.
    pub network: Network,
    /// User namespace. The supervisor replaces a range with the reason if the container cannot start with it.
    #[serde(skip_serializing_if = "UserNamespace::is_host")]
    pub user_namespace: UserNamespace,
    /// True if the start fails instead.
    #[serde(skip_serializing_if = "is_false")]
    pub requires_user_namespace: bool,
    /// See [`IdMap::extra`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub extra_ids: Vec<u32>,
    /// True if the container may need ids that the daemon could not map. Only then does its user, or a file for a new
    /// volume, rule the user namespace out; otherwise an image could do that.
    #[serde(skip_serializing_if = "is_false")]
    pub has_unknown_ids: bool,
    /// Kernel settings of the container's own namespaces, by name (`net.core.somaxconn`).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sysctls: BTreeMap<String, String>,
    /// Paths that appear empty; `*` matches any text within one part of a path.
    pub masked_paths: Vec<String>,
    /// Paths that are read-only.
    pub read_only_paths: Vec<String>,
    /// True to install Docker's default system call filter.
    pub seccomp: bool,
    /// AppArmor profile and SELinux labels.
    #[serde(skip_serializing_if = "SecurityLabels::is_empty")]
    pub security: SecurityLabels,
    /// True to give access to all devices of the host and to the kernel's settings.
    #[serde(skip_serializing_if = "is_false")]
    pub privileged: bool,
    /// Devices of the host that the container may use, besides the standard ones such as `/dev/null`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<Device>,
    /// Device files that are given by their numbers. They replace those of `devices` with the same path.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub device_nodes: Vec<DeviceNode>,
    /// Programs of the host that run while the container starts and after it has ended.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hooks: Vec<Hook>,
    /// True to use the host's pid namespace.
    #[serde(skip_serializing_if = "is_false")]
    pub host_pid: bool,
    /// True to use the host's IPC namespace: shared memory, semaphores and message queues.
    #[serde(skip_serializing_if = "is_false")]
    pub host_ipc: bool,
    /// Namespaces of other containers and of the host, and rules for devices.
    #[serde(skip_serializing_if = "Isolation::is_default")]
    pub isolation: Isolation,
    /// Size of `/dev/shm` in bytes.
    pub shm_bytes: u64,
    /// Value for `oom_score_adj`, -1000..=1000: the higher, the sooner the kernel kills this container if
    /// memory runs out.
    pub oom_score_adj: i32,
    /// Signal that is sent to stop the container.
    pub stop_signal: i32,
    /// Time between the stop signal and SIGKILL.
    #[serde(skip_serializing_if = "is_default_grace")]
    pub stop_grace_ms: u64,
    /// Health check, if the container has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<HealthCheck>,
    /// Size limits of the log.
    pub log: LogSettings,
    /// Destination of the output besides the log.
    #[serde(skip_serializing_if = "LogTarget::is_file")]
    pub log_target: LogTarget,
    /// Labels, returned in the list of containers.
    pub labels: BTreeMap<String, String>,
    /// True for a container that is useless after a reboot: its result is not synced to the disk.
    #[serde(skip_serializing_if = "is_false")]
    pub transient: bool,
    /// True if the container runs only with a [lease](crate::lease).
    #[serde(skip_serializing_if = "is_false")]
    pub has_lease: bool,
    /// Volume for which it needs the lease, for messages.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub lease_volume: String,
}

/// Resource limit of a process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rlimit {
    /// Name as in Docker's `--ulimit`: `nofile`, `nproc`, `core`, …
    pub name: String,
    /// Soft limit.
    pub soft: u64,
    /// Hard limit.
    pub hard: u64,
}

impl Rlimit {
    /// Converts a limit of a container's settings.
    pub fn of(limit: &types::Ulimit) -> Rlimit {
        Rlimit { name: limit.name.clone(), soft: limit.soft, hard: limit.hard }
    }
}

/// Limits of a container; 0: no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// CPU time in billionths of a CPU.
    pub nano_cpus: u64,
    /// Memory in bytes.
    pub memory_bytes: u64,
    /// Swap in bytes, in addition to the memory limit. `None`: as much as the memory limit, as in Docker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub swap_bytes: Option<u64>,
    /// Number of processes and threads.
    pub pids: u64,
    /// Share of the CPU time when several containers need it, as `cpu.shares` of cgroup version 1: 1024 by default.
    #[serde(skip_serializing_if = "is_zero")]
    pub cpu_shares: u64,
    /// CPUs that the container may use, such as `0-2,4`; empty: all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cpus: String,
    /// Memory nodes that the container may use; empty: all.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub memory_nodes: String,
    /// Bytes of memory that the kernel leaves to the container while others have some to give.
    #[serde(skip_serializing_if = "is_zero")]
    pub memory_reservation_bytes: u64,
    /// Bytes that the container may add to the files of its image; 0: no limit.
    #[serde(skip_serializing_if = "is_zero")]
    pub disk_bytes: u64,
    /// Further limits, as files of control groups.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<ControlFile>,
}

/// Value for a file of a control group, which the kernel of this machine has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlFile {
    /// Controller of the file, such as `memory`.
    pub controller: String,
    /// Name of the file.
    pub file: String,
    /// Value to write.
    pub value: String,
}

/// Network of a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Network {
    /// Separate namespace with only a loopback interface.
    #[default]
    None,
    /// Network namespace of the host.
    Host,
    /// Existing network namespace, given by its file. Its loopback interface is already active.
    Namespace(PathBuf),
}

/// Device of the host, or a folder of devices.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Absolute path on the host.
    pub source: PathBuf,
    /// Absolute path in the container.
    pub target: PathBuf,
    /// Permissions: any of `r`ead, `w`rite and `m`ake the node.
    pub access: String,
}

impl Device {
    fn of(device: &types::Device) -> Device {
        Device {
            source: device.source.clone().into(),
            target: device.target.clone().into(),
            access: device.access.clone(),
        }
    }
}

impl ContainerConfig {
    /// Returns the ids of the container's user namespace; `None` for the host's.
    pub fn id_map(&self) -> Option<IdMap> {
        self.user_namespace.range().map(|range| IdMap { range, extra: self.extra_ids.clone() })
    }

    /// Returns the configuration of a container as far as it depends on nothing but the spec. The runtime adds what
    /// comes from the image, the networks and the node.
    pub fn of(spec: &ContainerSpec) -> Self {
        let privileges = &spec.privileges;
        let paths = |paths: &[&str]| match privileges.privileged {
            true => Vec::new(),
            false => paths.iter().map(|path| (*path).to_owned()).collect(),
        };
        Self {
            version: CONFIG_VERSION,
            id: String::new(),
            layers: Vec::new(),
            args: Vec::new(),
            init: spec.init,
            tty: spec.tty,
            open_stdin: spec.open_stdin,
            console: false,
            env: Vec::new(),
            cwd: String::new(),
            user: String::new(),
            groups: spec.groups.clone(),
            hostname: String::new(),
            domain_name: String::new(),
            read_only: spec.read_only,
            mounts: Vec::new(),
            watched_mounts: Vec::new(),
            image_directories: None,
            files: Vec::new(),
            capabilities: DEFAULT.iter().map(|name| (*name).to_owned()).collect(),
            no_new_privileges: privileges.no_new_privileges,
            rlimits: spec.ulimits.iter().map(Rlimit::of).collect(),
            limits: Limits::default(),
            cgroup: CgroupPlan::default(),
            network: Network::None,
            user_namespace: UserNamespace::Host,
            requires_user_namespace: privileges.userns
                == swarm_types::container::user_namespace::Userns::Required,
            extra_ids: Vec::new(),
            has_unknown_ids: false,
            sysctls: spec.sysctls.clone(),
            masked_paths: paths(MASKED),
            read_only_paths: paths(READ_ONLY),
            seccomp: !privileges.no_seccomp && !privileges.privileged,
            security: SecurityLabels::default(),
            privileged: privileges.privileged,
            devices: privileges.devices.iter().map(Device::of).collect(),
            device_nodes: Vec::new(),
            hooks: Vec::new(),
            host_pid: privileges.host_pid,
            host_ipc: privileges.host_ipc,
            isolation: Isolation::default(),
            shm_bytes: if spec.shm_bytes == 0 { 64 << 20 } else { spec.shm_bytes },
            oom_score_adj: spec.oom_score_adj,
            stop_signal: libc::SIGTERM,
            stop_grace_ms: spec.stop_grace_period.map_or(DEFAULT_GRACE_MS, milliseconds),
            health: None,
            log: LogSettings::default(),
            log_target: LogTarget::File,
            labels: BTreeMap::new(),
            transient: false,
            has_lease: false,
            lease_volume: String::new(),
        }
    }
}

impl Default for ContainerConfig {
    /// Returns the configuration of an empty container with the user root and Docker's default restrictions.
    fn default() -> Self {
        Self::of(&ContainerSpec::default())
    }
}

fn is_false(value: &bool) -> bool {
    !value
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}

const DEFAULT_GRACE_MS: u64 = defaults::STOP_GRACE_PERIOD.as_secs() * 1000;

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn is_default_grace(ms: &u64) -> bool {
    *ms == DEFAULT_GRACE_MS
}

/// Docker's masked paths.
const MASKED: &[&str] = &[
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/system/cpu/cpu*/thermal_throttle",
    "/sys/devices/virtual/powercap",
];

/// Docker's read-only paths.
const READ_ONLY: &[&str] = &["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goes_through_json_unchanged() {
        let mut config = ContainerConfig { id: "a".into(), ..Default::default() };
        config.mounts.push(Mount::Tmpfs {
            target: "/t".into(),
            size_bytes: 1,
            mode: 0o700,
            options: vec!["exec".into()],
        });
        let text = serde_json::to_string(&config).expect("serializes");
        assert_eq!(serde_json::from_str::<ContainerConfig>(&text).expect("parses"), config);
    }

    #[test]
    fn settings_of_the_spec_are_converted() {
        let grace = |period| {
            let spec = ContainerSpec { stop_grace_period: period, ..ContainerSpec::default() };
            ContainerConfig::of(&spec).stop_grace_ms
        };
        assert_eq!((grace(None), grace(Some(Duration::from_millis(1500)))), (10_000, 1500));
        let mut spec = ContainerSpec { read_only: true, shm_bytes: 1 << 20, ..ContainerSpec::default() };
        spec.sysctls.insert("net.core.somaxconn".into(), "1024".into());
        let config = ContainerConfig::of(&spec);
        assert_eq!((config.read_only, config.shm_bytes, &config.sysctls), (true, 1 << 20, &spec.sysctls));
        assert!(config.seccomp && !config.masked_paths.is_empty());
        spec.privileges.privileged = true;
        let config = ContainerConfig::of(&spec);
        assert!(!config.seccomp && config.masked_paths.is_empty() && config.read_only_paths.is_empty());
    }

    #[test]
    fn a_network_of_the_first_version_means_the_same() {
        for (text, network) in [("\"none\"", Network::None), ("\"host\"", Network::Host)] {
            assert_eq!(serde_json::from_str::<Network>(text).expect("parses"), network);
            assert_eq!(serde_json::to_string(&network).expect("serializes"), text);
        }
    }

    #[test]
    fn refuses_fields_it_does_not_know() {
        assert!(serde_json::from_str::<ContainerConfig>(r#"{"of_tomorrow": true}"#).is_err());
    }

    #[test]
    fn a_bind_needs_only_source_and_target() {
        let mount: Mount =
            serde_json::from_str(r#"{"type":"bind","source":"/a","target":"/b"}"#).expect("parses");
        let Mount::Bind { propagation, read_only, .. } = mount else { panic!("not a bind") };
        assert_eq!((propagation, read_only), (Propagation::Rprivate, false));
    }
}
