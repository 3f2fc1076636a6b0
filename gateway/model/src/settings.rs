//! `Config` and `HostConfig` of a container in `docker inspect`. Some clients compare them or create the next container
//! from them: Watchtower, Portainer, Ansible.

use serde_json::{Map, Value, json};
use swarm_types::container::health::HealthSpec;
use swarm_types::container::{ContainerSpec, Device, HOST_GATEWAY, HostName, Mount, MountKind};
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::TaskSpec;
use swarm_types::task::resources::Limits;

use crate::container;
use crate::container_setting;
use crate::inspect::labels;
use crate::request::standalone::limits_sent;
use crate::standalone::bindings;
use crate::task_container::TaskContainer;

/// Docker's default size of `/dev/shm`, in bytes.
const SHM_BYTES: u64 = 64 << 20;
/// Docker's SDKs read the output of containers only if the log driver has this name.
const DEFAULT_LOG: &str = "json-file";

/// Returns all fields of `Config` with their default values.
pub(crate) fn config_defaults() -> Map<String, Value> {
    fields(json!({
        "Hostname": "", "Domainname": "", "User": "", "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
        "ExposedPorts": {}, "Tty": false, "OpenStdin": false, "StdinOnce": false, "Env": [], "Cmd": null,
        "Healthcheck": null, "ArgsEscaped": false, "Image": "", "Volumes": null, "WorkingDir": "", "Entrypoint": null,
        "NetworkDisabled": false, "MacAddress": "", "OnBuild": null, "Labels": {}, "StopSignal": "", "StopTimeout": null,
        "Shell": null,
    }))
}

/// Returns all fields of `HostConfig` with their default values.
pub(crate) fn host_defaults() -> Map<String, Value> {
    // Docker shows lists that the client did not send as null.
    let empty = |value: Value| if value.is_number() { value } else { Value::Null };
    let spec = ContainerSpec::default();
    let settings = container_setting::host_config(&spec);
    let mut all: Map<_, _> = settings.map(|(name, value)| (name, empty(value))).collect();
    all.extend(fields(json!({
        "Binds": null, "ContainerIDFile": "", "LogConfig": {"Type": DEFAULT_LOG, "Config": {}},
        "NetworkMode": "default", "PortBindings": {}, "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0},
        "AutoRemove": false, "VolumeDriver": "", "VolumesFrom": null, "ConsoleSize": [0, 0], "CapAdd": null,
        "CapDrop": null, "CgroupnsMode": "private", "ExtraHosts": null, "GroupAdd": null, "IpcMode": "private",
        "Cgroup": "", "Links": null, "PidMode": "", "Privileged": false, "PublishAllPorts": false,
        "ReadonlyRootfs": false, "SecurityOpt": null, "UTSMode": "", "UsernsMode": "", "ShmSize": SHM_BYTES,
        "Runtime": "runc", "Isolation": "", "MaskedPaths": null, "ReadonlyPaths": null, "Mounts": null, "Tmpfs": null,
        "StorageOpt": null, "Annotations": null,
    })));
    all.extend(fields(json!({
        "CpuShares": 0, "Memory": 0, "NanoCpus": 0, "CgroupParent": "", "BlkioWeight": 0, "BlkioWeightDevice": null,
        "BlkioDeviceReadBps": null, "BlkioDeviceWriteBps": null, "BlkioDeviceReadIOps": null,
        "BlkioDeviceWriteIOps": null, "CpuPeriod": 0, "CpuQuota": 0, "CpuRealtimePeriod": 0, "CpuRealtimeRuntime": 0,
        "CpusetCpus": "", "CpusetMems": "", "Devices": null, "DeviceCgroupRules": null, "DeviceRequests": null,
        "KernelMemory": 0, "KernelMemoryTCP": 0, "MemoryReservation": 0, "MemorySwap": 0, "MemorySwappiness": null,
        "OomKillDisable": null, "Init": null, "PidsLimit": null, "Ulimits": null, "CpuCount": 0, "CpuPercent": 0,
        "IOMaximumIOps": 0, "IOMaximumBandwidth": 0,
    })));
    all
}

fn fields(object: Value) -> Map<String, Value> {
    match object {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// Returns `Config` of a container without a stored request: a task's, or one created by an older version.
fn config(task: &TaskSpec) -> Map<String, Value> {
    let spec = &task.container;
    let mut out = fields(json!({
        "User": spec.user, "Tty": spec.tty, "OpenStdin": spec.open_stdin, "StdinOnce": spec.open_stdin,
        "Env": spec.env, "Cmd": spec.args, "Image": spec.image, "WorkingDir": spec.dir, "StopSignal": spec.stop_signal,
    }));
    if !spec.entrypoint.is_empty() {
        out.insert("Entrypoint".into(), json!(spec.entrypoint));
    }
    if spec.health != HealthSpec::default() {
        out.insert("Healthcheck".into(), container::health(&spec.health));
    }
    if let Some(grace) = spec.stop_grace_period {
        out.insert("StopTimeout".into(), grace.as_secs().into());
    }
    let nameless = spec.mounts.iter().filter(|mount| is_nameless(mount));
    let nameless: Map<String, Value> = nameless.map(|mount| (mount.target.clone(), json!({}))).collect();
    if !nameless.is_empty() {
        out.insert("Volumes".into(), nameless.into());
    }
    let port =
        |port: &swarm_types::network::endpoint::Port| format!("{}/{}", port.target, port.protocol.as_str());
    let ports: Map<String, Value> = task.host_ports.iter().map(|one| (port(one), json!({}))).collect();
    out.insert("ExposedPorts".into(), ports.into());
    out
}

/// Returns `HostConfig` of a container without a stored request.
fn host(task: &TaskSpec) -> Map<String, Value> {
    let (spec, rights) = (&task.container, &task.container.privileges);
    let mut out = fields(json!({
        "CapAdd": rights.cap_add, "CapDrop": rights.cap_drop, "Privileged": rights.privileged,
        "ReadonlyRootfs": spec.read_only, "GroupAdd": spec.groups,
        "ExtraHosts": spec.hosts.iter().map(extra_host).collect::<Vec<_>>(),
        "Devices": rights.devices.iter().map(device).collect::<Vec<_>>(),
        "LogConfig": {"Type": log_driver(spec), "Config": labels(&spec.log.options)},
        "Ulimits": container::ulimits(spec),
    }));
    // A size of 0 stands for Docker's default.
    out.extend(container_setting::host_config(spec).filter(|(_, value)| *value != 0));
    let mut set = |key: &str, value: Value| drop(out.insert(key.to_owned(), value));
    if spec.init {
        set("Init", true.into());
    }
    if rights.userns == swarm_types::container::user_namespace::Userns::Host {
        set("UsernsMode", "host".into());
    }
    for (key, _) in [("PidMode", rights.host_pid), ("IpcMode", rights.host_ipc)].iter().filter(|(_, is)| *is)
    {
        set(key, "host".into());
    }
    let options =
        [("no-new-privileges", rights.no_new_privileges), ("seccomp=unconfined", rights.no_seccomp)];
    let options = options.into_iter().filter(|(_, is_on)| *is_on).map(|(option, _)| option);
    set("SecurityOpt", options.map(str::to_owned).chain(rights.labels.options()).collect::<Vec<_>>().into());
    let (binds, others): (Vec<_>, Vec<_>) =
        spec.mounts.iter().filter(|mount| !is_nameless(mount)).partition(|mount| bind(mount).is_some());
    set("Binds", binds.into_iter().filter_map(bind).collect::<Vec<_>>().into());
    set("Mounts", others.into_iter().map(container::mount).collect());
    out
}

/// True for an anonymous volume.
fn is_nameless(mount: &Mount) -> bool {
    mount.source.is_empty() && matches!(mount.kind, MountKind::Volume(_))
}

/// Returns `SOURCE:TARGET[:OPTIONS]`, or `None` if this format cannot represent the mount. A missing source directory
/// is created for this format.
fn bind(mount: &Mount) -> Option<String> {
    let mut options = Vec::new();
    match &mount.kind {
        MountKind::Bind {
            propagation,
            recursive: true,
            writable_below: false,
            make_source: true,
            follow: _,
        } => {
            let is_default = *propagation == swarm_types::container::Propagation::default();
            options.extend((!is_default).then_some(propagation.as_str()));
        }
        MountKind::Volume(volume) => {
            let plain = swarm_types::container::VolumeMount { no_copy: volume.no_copy, ..Default::default() };
            if plain != *volume {
                return None;
            }
            options.extend(volume.no_copy.then_some("nocopy"));
        }
        MountKind::Bind { .. } | MountKind::Tmpfs { .. } => return None,
    }
    options.extend(mount.read_only.then_some("ro"));
    let options = if options.is_empty() { String::new() } else { format!(":{}", options.join(",")) };
    Some(format!("{}:{}{options}", mount.source, mount.target))
}

fn extra_host(host: &HostName) -> String {
    match host.ip {
        HOST_GATEWAY => format!("{}:host-gateway", host.name),
        ip => format!("{}:{ip}", host.name),
    }
}

pub(crate) fn device(device: &Device) -> Value {
    json!({"PathOnHost": device.source, "PathInContainer": device.target, "CgroupPermissions": device.access})
}

fn log_driver(spec: &ContainerSpec) -> &str {
    if spec.log.name.is_empty() { DEFAULT_LOG } else { &spec.log.name }
}

/// Overwrites defaults with the fields that the client sent.
fn lay_over(all: &mut Map<String, Value>, sent: &Map<String, Value>) {
    let is_empty = |value: &Value| *value == Value::Null || *value == 0 || *value == "";
    // 0 is no default for this one.
    let is_zero = |name: &str, value: &Value| name == "MemorySwappiness" && *value == 0;
    let given = sent.iter().filter(|(name, value)| !is_empty(value) || is_zero(name, value));
    all.extend(given.map(|(name, value)| (name.clone(), value.clone())));
    if let Some(Value::Object(log)) = all.get_mut("LogConfig") {
        let name = log.entry("Type").or_insert(Value::Null);
        if is_empty(name) {
            *name = DEFAULT_LOG.into();
        }
    }
}

impl TaskContainer<'_> {
    /// Returns `Config` without the settings from the image.
    pub(crate) fn config(&self) -> Value {
        let mut all = config_defaults();
        match self.standalone.and_then(|own| own.sent("Config")) {
            Some(sent) => lay_over(&mut all, sent),
            None => all.extend(config(&self.task.spec)),
        }
        all.insert("Hostname".into(), self.task.spec.container.hostname.clone().into());
        all.insert("Labels".into(), labels(&self.labels()));
        all.into()
    }

    /// Overwrites the fields of `HostConfig` that Docker fills in another way for a task.
    fn show_task(&self, host: &mut Map<String, Value>) {
        let mounts = self.task.spec.container.mounts.iter().map(container::mount).collect();
        let fields = [
            ("Binds", Value::Null),
            ("Mounts", mounts),
            ("PortBindings", bindings(self.task)),
            ("Isolation", "default".into()),
        ];
        host.extend(fields.map(|(name, value)| (name.to_owned(), value)));
        let is_empty =
            |name: &str, value: &Value| name != "Ulimits" && value.as_array().is_some_and(Vec::is_empty);
        host.iter_mut()
            .filter(|(name, value)| is_empty(name, value))
            .for_each(|(_, value)| *value = Value::Null);
        if self.service.is_some_and(|service| crate::docker_service::has_init_off(&service.spec))
            && !self.task.spec.container.init
        {
            host.insert("Init".into(), false.into());
        }
    }

    /// Returns `HostConfig` as the client sent it, with the changes of `docker update` since then.
    pub(crate) fn host_config(&self) -> Value {
        let (mut all, spec) = (host_defaults(), &self.task.spec);
        let sent = self.standalone.and_then(|own| own.sent("HostConfig"));
        let limits = match sent {
            Some(sent) => {
                lay_over(&mut all, sent);
                limits_sent(&sent.clone().into())
            }
            None => {
                all.extend(host(spec));
                all.insert("NetworkMode".into(), self.network_mode().into());
                Limits::default()
            }
        };
        show_limits(&mut all, limits, spec.resources.limits);
        show_settings(&mut all, &spec.standalone);
        // Docker shows only links on the default bridge here. From the missing links, docker-compose recognizes that a
        // container with links on another network must be recreated together with the linked container.
        if !matches!(all["NetworkMode"].as_str(), Some("" | "default" | "bridge")) {
            all.insert("Links".into(), Value::Null);
        }
        match self.standalone {
            None => self.show_task(&mut all),
            Some(own) => {
                let restart = json!({"Name": own.restart, "MaximumRetryCount": own.max_restarts});
                all.extend([
                    ("RestartPolicy".into(), restart),
                    ("AutoRemove".into(), own.auto_remove.into()),
                ]);
                if sent.is_none() {
                    all.insert("PortBindings".into(), bindings(self.task));
                }
            }
        }
        all.into()
    }
}

/// Overwrites the limits from the request with those that have changed since.
fn show_limits(host: &mut Map<String, Value>, sent: Limits, now: Limits) {
    let mut set = |name: &str, value: u64| drop(host.insert(name.to_owned(), value.into()));
    if sent.memory_bytes != now.memory_bytes {
        set("Memory", now.memory_bytes);
        // The old value could be less than the new memory limit, which it includes.
        set("MemorySwap", 0);
    }
    if sent.pids != now.pids {
        set("PidsLimit", now.pids);
    }
    if sent.nano_cpus != now.nano_cpus {
        set("NanoCpus", now.nano_cpus);
        set("CpuPeriod", 0);
        set("CpuQuota", 0);
    }
}

/// Overwrites the settings that only standalone containers have, as far as this one has them.
fn show_settings(host: &mut Map<String, Value>, now: &StandaloneSettings) {
    let numbers = [
        ("CpuShares", now.cpu_shares),
        ("MemoryReservation", now.memory_reservation_bytes),
        ("BlkioWeight", now.kernel_limits.io_weight),
        ("CpuRealtimePeriod", now.kernel_limits.real_time_period_us),
        ("CpuRealtimeRuntime", now.kernel_limits.real_time_runtime_us),
    ];
    let numbers = numbers.into_iter().filter(|(_, number)| *number > 0);
    host.extend(numbers.map(|(name, number)| (name.to_owned(), number.into())));
    let texts = [("CpusetCpus", &now.cpus), ("CpusetMems", &now.memory_nodes)];
    let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
    host.extend(texts.map(|(name, text)| (name.to_owned(), text.as_str().into())));
    if now.memory_and_swap_bytes != 0 {
        host.insert("MemorySwap".into(), now.memory_and_swap_bytes.into());
    }
}

#[cfg(test)]
mod tests;
