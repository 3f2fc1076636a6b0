//! The body of `POST /containers/create`. `swarmctl run` and `swarmctl compose` fill it; [`super::standalone`] reads it.
//!
//! Fields with `skip_deserializing` have no counterpart in a spec: the daemon checks them by name, and keeps them for
//! `inspect`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Value, json};
use swarm_types::container::ContainerSpec;

use crate::container_setting;

/// Declares objects whose JSON omits fields with default values, so that the daemon's defaults apply.
macro_rules! sparse {
    ($($(#[$outer:meta])* $name:ident { $($(#[$inner:meta])* $field:ident: $kind:ty,)* })*) => {$(
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(default, rename_all = "PascalCase")]
        $(#[$outer])*
        pub struct $name {
            $($(#[$inner])* #[serde(skip_serializing_if = "is_default")] pub $field: $kind,)*
        }
    )*};
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

sparse! {
    /// The request. Send it with [`Create::to_json`], which adds [`Host::settings`].
    Create {
        image: String,
        hostname: String,
        domainname: String,
        user: String,
        #[serde(skip_deserializing)]
        attach_stdin: bool,
        #[serde(skip_deserializing)]
        attach_stdout: bool,
        #[serde(skip_deserializing)]
        attach_stderr: bool,
        tty: bool,
        open_stdin: bool,
        #[serde(skip_deserializing)]
        stdin_once: bool,
        env: Vec<String>,
        cmd: Option<Words>,
        /// One empty word removes the image's entrypoint.
        entrypoint: Option<Words>,
        labels: BTreeMap<String, String>,
        shell: Vec<String>,
        working_dir: String,
        stop_signal: String,
        /// Seconds; -1: no limit.
        stop_timeout: Option<i64>,
        healthcheck: Health,
        /// Ports such as `80/tcp`, each with an empty object.
        exposed_ports: BTreeMap<String, Value>,
        /// Paths of anonymous volumes, each with an empty object.
        volumes: BTreeMap<String, Value>,
        network_disabled: bool,
        mac_address: String,
        host_config: Host,
        networking_config: Networking,
    }

    /// `HostConfig`, and the body of `POST /containers/{id}/update`. Sizes are bytes, times microseconds.
    Host {
        binds: Vec<String>,
        mounts: Vec<MountField>,
        tmpfs: BTreeMap<String, String>,
        volumes_from: Vec<String>,
        #[serde(skip_deserializing)]
        volume_driver: String,
        readonly_rootfs: bool,
        storage_opt: BTreeMap<String, String>,
        network_mode: String,
        port_bindings: BTreeMap<String, Vec<Binding>>,
        publish_all_ports: bool,
        extra_hosts: Vec<String>,
        links: Vec<String>,
        restart_policy: Restart,
        auto_remove: bool,
        init: bool,
        log_config: Log,
        #[serde(skip_deserializing)]
        annotations: BTreeMap<String, String>,
        privileged: bool,
        cap_add: Vec<String>,
        cap_drop: Vec<String>,
        group_add: Vec<String>,
        security_opt: Vec<String>,
        masked_paths: Option<Vec<String>>,
        readonly_paths: Option<Vec<String>>,
        ipc_mode: String,
        pid_mode: String,
        #[serde(rename = "UTSMode")]
        uts_mode: String,
        userns_mode: String,
        cgroupns_mode: String,
        cgroup_parent: String,
        #[serde(skip_deserializing)]
        isolation: String,
        #[serde(skip_deserializing)]
        runtime: String,
        devices: Vec<DeviceField>,
        device_cgroup_rules: Vec<String>,
        device_requests: Vec<DeviceRequest>,
        ulimits: Vec<UlimitField>,
        memory: Option<u64>,
        memory_swap: Option<i64>,
        memory_reservation: Option<u64>,
        memory_swappiness: Option<i64>,
        #[serde(skip_deserializing)]
        kernel_memory: Option<u64>,
        oom_kill_disable: bool,
        nano_cpus: Option<u64>,
        cpu_shares: Option<u64>,
        cpu_period: Option<u64>,
        cpu_quota: Option<u64>,
        cpu_realtime_period: Option<u64>,
        cpu_realtime_runtime: Option<u64>,
        cpuset_cpus: String,
        cpuset_mems: String,
        pids_limit: Option<i64>,
        blkio_weight: Option<u64>,
        blkio_weight_device: Vec<OfDevice>,
        blkio_device_read_bps: Vec<OfDevice>,
        blkio_device_write_bps: Vec<OfDevice>,
        #[serde(rename = "BlkioDeviceReadIOps")]
        blkio_device_read_iops: Vec<OfDevice>,
        #[serde(rename = "BlkioDeviceWriteIOps")]
        blkio_device_write_iops: Vec<OfDevice>,
        /// Values of [`SETTINGS`](swarm_types::container::setting::SETTINGS), which are written and read by a loop over
        /// that table. Other fields of the spec do not count.
        #[serde(skip)]
        settings: ContainerSpec,
    }

    /// A health check. Times are nanoseconds.
    Health {
        test: Vec<String>,
        interval: i64,
        timeout: i64,
        start_period: i64,
        start_interval: i64,
        retries: u32,
    }

    /// A mount, also of a service.
    MountField {
        r#type: String,
        source: String,
        target: String,
        read_only: bool,
        bind_options: BindOptions,
        volume_options: VolumeOptions,
        tmpfs_options: TmpfsOptions,
    }

    /// Options of a bind mount.
    BindOptions {
        propagation: String,
        non_recursive: bool,
        read_only_non_recursive: bool,
        create_mountpoint: bool,
        /// Field that Docker lacks: `require` or `prefer`.
        follow: String,
    }

    /// Options of a volume's mount.
    VolumeOptions {
        no_copy: bool,
        labels: BTreeMap<String, String>,
        subpath: String,
        driver_config: Driver,
        /// Field that Docker lacks: `require` or `prefer`.
        follow: String,
    }

    /// Options of a tmpfs.
    TmpfsOptions {
        size_bytes: u64,
        mode: u32,
        /// Example: `[["exec"], ["uid", "1000"]]`.
        options: Vec<Vec<String>>,
    }

    /// The driver of a volume or of a service's logs, with its options.
    Driver {
        name: String,
        options: BTreeMap<String, String>,
    }

    /// Weight or rate for one disk.
    OfDevice {
        path: String,
        weight: u64,
        rate: u64,
    }

    /// `NetworkingConfig`.
    Networking {
        endpoints_config: BTreeMap<String, Endpoint>,
    }

    /// Settings of a container on one network.
    Endpoint {
        aliases: Vec<String>,
        links: Vec<String>,
        #[serde(rename = "IPAMConfig")]
        ipam: Ipam,
        mac_address: String,
        gw_priority: i64,
        driver_opts: BTreeMap<String, String>,
    }

    /// Fixed addresses of a container on one network.
    Ipam {
        #[serde(rename = "IPv4Address")]
        v4: String,
        #[serde(rename = "IPv6Address")]
        v6: String,
        #[serde(rename = "LinkLocalIPs")]
        link_local: Vec<String>,
    }
}

impl Create {
    /// Returns the body as it is sent.
    pub fn to_json(&self) -> Value {
        let mut body = json!(self);
        for (name, value) in container_setting::given(&self.host_config.settings) {
            body["HostConfig"][name] = value;
        }
        body
    }
}

/// Words of a command. Clients may send one word as a string.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "OneOrAll")]
pub struct Words(pub Vec<String>);

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrAll {
    One(String),
    All(Vec<String>),
}

impl From<OneOrAll> for Words {
    fn from(words: OneOrAll) -> Words {
        Words(match words {
            OneOrAll::One(word) if word.is_empty() => Vec::new(),
            OneOrAll::One(word) => vec![word],
            OneOrAll::All(words) => words,
        })
    }
}

/// A restart policy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Restart {
    pub name: String,
    pub maximum_retry_count: u32,
}

impl Restart {
    /// Returns the policy in the answer to `GET /containers/{id}/json`; one without a name if it has none.
    pub fn of_container(inspected: &Value) -> Restart {
        Restart::deserialize(&inspected["HostConfig"]["RestartPolicy"]).unwrap_or_default()
    }
}

/// A log driver with its options.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Log {
    pub r#type: String,
    pub config: BTreeMap<String, String>,
}

/// Address and port of the node for a port of the container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Binding {
    /// Empty: all addresses.
    pub host_ip: String,
    /// A number, or a range of which the daemon chooses a free one; empty: any free port.
    pub host_port: String,
}

/// A limit of each process; -1: none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UlimitField {
    pub name: String,
    pub soft: i64,
    pub hard: i64,
}

/// A device of the node, by its file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DeviceField {
    pub path_on_host: String,
    pub path_in_container: String,
    pub cgroup_permissions: String,
}

/// Devices of the node, by what they are: GPUs, or names of the Container Device Interface (CDI).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DeviceRequest {
    /// `cdi`, `nvidia` or `amd`; empty: chosen by the capabilities.
    pub driver: String,
    /// Number of devices; -1: all.
    pub count: i64,
    #[serde(rename = "DeviceIDs", serialize_with = "null_if_empty")]
    pub device_ids: Vec<String>,
    /// Alternatives, each with capabilities that a device must have together.
    #[serde(serialize_with = "null_if_empty")]
    pub capabilities: Vec<Vec<String>>,
    pub options: Option<BTreeMap<String, String>>,
}

/// Writes an empty list as Docker's client does.
fn null_if_empty<T: Serialize, S: Serializer>(items: &[T], out: S) -> Result<S::Ok, S::Error> {
    if items.is_empty() { out.serialize_none() } else { items.serialize(out) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::read;

    #[test]
    fn every_setting_of_the_table_is_sent() {
        let mut create = Create::default();
        assert_eq!(create.to_json(), json!({}));
        swarm_types::testing::set_all(&mut create.host_config.settings);
        assert_eq!(container_setting::of_host_config(&create.to_json()), Ok(create.host_config.settings));
    }

    #[test]
    fn names_are_written_as_documented() {
        let disks = json!([{"Path": "/dev/sda", "Rate": 3}]);
        let body = json!({
            "Cmd": [],
            "HostConfig": {"UTSMode": "host", "BlkioDeviceReadIOps": disks, "MemorySwappiness": 0, "MaskedPaths": []},
            "NetworkingConfig": {"EndpointsConfig": {"a": {"IPAMConfig": {"IPv4Address": "10.0.0.5"}}, "b": {}}},
        });
        assert_eq!(read::<Create>(body.clone()).unwrap().to_json(), body);
    }
}
