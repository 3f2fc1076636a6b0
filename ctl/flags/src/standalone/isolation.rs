//! Permissions of a container of one node, and the namespaces that it shares.

use std::path::Path;

use serde_json::Value;
use swarm_gateway_model::request::create::{DeviceField, Host};
use swarm_types::container::{Device, cdi};

use crate::device_request::{self, DeviceRequest};
use crate::{capability, device};

#[derive(Debug, Clone, Default, clap::Args)]
pub struct IsolationFlags {
    /// Allow all capabilities and devices of the node
    #[arg(long)]
    privileged: bool,
    /// Add a capability, e.g. NET_ADMIN, or ALL
    #[arg(long, value_name = "CAPABILITY", value_parser = capability::parse)]
    cap_add: Vec<String>,
    /// Drop a capability, or ALL
    #[arg(long, value_name = "CAPABILITY", value_parser = capability::parse)]
    cap_drop: Vec<String>,
    /// no-new-privileges, apparmor=PROFILE, label=OPTION, seccomp=FILE, seccomp=unconfined or systempaths=unconfined
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Device of the node: /dev/HOST[:/dev/CONTAINER][:rwm], or a CDI name such as nvidia.com/gpu=all
    #[arg(long, value_name = "DEVICE", value_parser = node_device)]
    device: Vec<NodeDevice>,
    /// Allow devices by their numbers, e.g. 'c 1:3 rwm'
    #[arg(long, value_name = "RULE")]
    device_cgroup_rule: Vec<String>,
    /// GPUs of the node: all, a number, or device=0,1 with numbers or UUIDs
    #[arg(long, value_name = "REQUEST", value_parser = device_request::gpus, allow_negative_numbers = true)]
    gpus: Vec<DeviceRequest>,
    /// PID namespace to use: host, or container:NAME
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    pid: String,
    /// System V IPC: private, shareable, none, host or container:NAME
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    ipc: String,
    /// host: use the node's host name
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    uts: String,
    /// host: use the host's user namespace, e.g. for programs that create device files
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    userns: String,
    /// Cgroup namespace to use: private or host
    #[arg(long, value_name = "MODE", default_value = "", hide_default_value = true)]
    cgroupns: String,
    /// Parent cgroup of the container
    #[arg(long, value_name = "PATH", default_value = "", hide_default_value = true)]
    cgroup_parent: String,
    /// Isolation technology: only default is supported
    #[arg(long, value_name = "KIND", default_value = "", hide_default_value = true, hide_short_help = true)]
    isolation: String,
    /// Container runtime: only runc is accepted, and selects the node's runtime
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true, hide_short_help = true)]
    runtime: String,
}

/// Device of the node in `--device`.
#[derive(Debug, Clone)]
enum NodeDevice {
    File(Device),
    /// Name in the Container Device Interface.
    Cdi(String),
}

fn node_device(text: &str) -> Result<NodeDevice, String> {
    match cdi::split_name(text) {
        Some(_) => Ok(NodeDevice::Cdi(text.to_owned())),
        None => device::parse(text).map(NodeDevice::File),
    }
}

impl IsolationFlags {
    /// Replaces the file in `seccomp=FILE` by its content, which `read` returns.
    pub fn read_profiles<E>(&mut self, read: impl Fn(&Path) -> Result<String, E>) -> Result<(), E> {
        for option in &mut self.security_opt {
            let file = option.strip_prefix("seccomp=").or_else(|| option.strip_prefix("seccomp:"));
            if let Some(file) = file.filter(|file| !matches!(*file, "unconfined" | "builtin")) {
                *option = format!("seccomp={}", read(Path::new(file))?);
            }
        }
        Ok(())
    }

    pub(super) fn apply(&self, host: &mut Host) -> Result<(), String> {
        let is_paths = |option: &&String| *option == "systempaths=unconfined";
        if self.security_opt.iter().any(|option| is_paths(&option)) {
            host.masked_paths = Some(Vec::new());
            host.readonly_paths = Some(Vec::new());
        }
        for option in self.security_opt.iter().filter_map(|option| option.strip_prefix("seccomp=")) {
            if !matches!(option, "unconfined" | "builtin") {
                serde_json::from_str::<Value>(option)
                    .map_err(|e| format!("--security-opt seccomp: the profile is not JSON: {e}"))?;
            }
        }
        host.security_opt = self.security_opt.iter().filter(|option| !is_paths(option)).cloned().collect();
        host.privileged = self.privileged;
        host.cap_add.clone_from(&self.cap_add);
        host.cap_drop.clone_from(&self.cap_drop);
        host.pid_mode.clone_from(&self.pid);
        host.ipc_mode.clone_from(&self.ipc);
        host.uts_mode.clone_from(&self.uts);
        host.userns_mode.clone_from(&self.userns);
        host.cgroupns_mode.clone_from(&self.cgroupns);
        host.cgroup_parent.clone_from(&self.cgroup_parent);
        host.isolation.clone_from(&self.isolation);
        host.runtime.clone_from(&self.runtime);
        self.devices(host);
        Ok(())
    }

    fn devices(&self, host: &mut Host) {
        let mut names = Vec::new();
        for device in self.device.iter().cloned() {
            match device {
                NodeDevice::File(Device { source, target, access }) => host.devices.push(DeviceField {
                    path_on_host: source,
                    path_in_container: target,
                    cgroup_permissions: access,
                }),
                NodeDevice::Cdi(name) => names.push(name),
            }
        }
        host.device_cgroup_rules.clone_from(&self.device_cgroup_rule);
        let named = (!names.is_empty()).then(|| DeviceRequest::cdi(names));
        host.device_requests = self.gpus.iter().chain(&named).map(DeviceRequest::field).collect();
    }
}
