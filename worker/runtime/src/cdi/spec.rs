//! Reads one CDI specification, in YAML or JSON.

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use swarm_types::container::cdi::{is_device, split_kind};
use swarm_types::text::file;
use swarm_worker_shim::config::Stage;

/// Devices of one kind, with what containers need to use them.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Spec {
    cdi_version: String,
    /// Vendor and class: `nvidia.com/gpu`.
    pub(super) kind: String,
    #[serde(default, rename = "annotations")]
    _annotations: Value,
    pub(super) devices: Vec<Device>,
    /// Needed for each of the devices.
    #[serde(default, deserialize_with = "or_default")]
    pub(super) container_edits: Edits,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Device {
    pub(super) name: String,
    #[serde(default, rename = "annotations")]
    _annotations: Value,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) container_edits: Edits,
}

/// Changes to a container.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Edits {
    /// Variables `NAME=value`.
    #[serde(deserialize_with = "or_default")]
    pub(super) env: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) device_nodes: Vec<DeviceNode>,
    #[serde(deserialize_with = "or_default")]
    pub(super) mounts: Vec<Mount>,
    #[serde(deserialize_with = "or_default")]
    pub(super) hooks: Vec<Hook>,
    #[serde(deserialize_with = "or_default", alias = "additionalGIDs")]
    pub(super) additional_gids: Vec<u32>,
    /// Network interfaces to move into the container.
    #[serde(deserialize_with = "or_default")]
    pub(super) net_devices: Vec<Value>,
    /// Class of service for caches and memory bandwidth.
    pub(super) intel_rdt: Option<Value>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct DeviceNode {
    /// Path in the container.
    pub(super) path: String,
    /// Path on the node; empty: the same.
    pub(super) host_path: String,
    /// `b`, `c`, `u` or `p`, as in mknod(1); empty: that of the file on the node.
    #[serde(rename = "type")]
    pub(super) kind: String,
    /// Major number; 0: that of the file on the node.
    pub(super) major: u64,
    pub(super) minor: u64,
    pub(super) file_mode: Option<u32>,
    /// Any of `r`, `w` and `m`; empty: all; `none`: none of them.
    pub(super) permissions: String,
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
}

#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Mount {
    pub(super) host_path: String,
    pub(super) container_path: String,
    /// Type of the file system; without meaning for a bind mount.
    #[serde(rename = "type")]
    pub(super) kind: String,
    /// Options of mount(8).
    #[serde(deserialize_with = "or_default")]
    pub(super) options: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Hook {
    pub(super) hook_name: Stage,
    pub(super) path: String,
    /// Begins with the program's name.
    #[serde(default, deserialize_with = "or_default")]
    pub(super) args: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) env: Vec<String>,
    /// Seconds.
    #[serde(default)]
    pub(super) timeout: Option<u64>,
}

/// Reads `null` as the default, as Go does.
fn or_default<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(field: D) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(field)?.unwrap_or_default())
}

/// Reads a file; `None` if it is empty.
///
/// # Errors
/// The reason, without the file's name.
pub(super) fn parse(content: &[u8]) -> Result<Option<Spec>, String> {
    let text = file::decode(content).map_err(|e| e.to_string())?;
    let text = file::with_unix_line_ends(&text);
    if text.trim().is_empty() {
        return Ok(None);
    }
    // YAML 1.1, which Go reads, has octal numbers such as 0660. Numbers may be in quotes.
    let options =
        serde_yaml::options! { legacy_octal_numbers: true, coerce_quoted_scalars: true, with_snippet: false };
    // Not all JSON is YAML: tabs may indent it.
    let spec: Spec = serde_json::from_str(&text).or_else(|of_json| {
        let is_json = text.trim_start().starts_with('{');
        let read = serde_yaml::from_str_with_options(&text, options);
        read.map_err(|of_yaml| if is_json { of_json.to_string() } else { of_yaml.to_string() })
    })?;
    spec.check()?;
    Ok(Some(spec))
}

impl Spec {
    fn check(&self) -> Result<(), String> {
        let version = self.cdi_version.trim_start_matches('v');
        // Later versions with the same major number only add fields, and unknown fields are refused.
        if !matches!(version.split_once('.'), Some(("0" | "1", _))) {
            return Err(format!("version {:?} of CDI is not supported", self.cdi_version));
        }
        if split_kind(&self.kind).is_none() {
            return Err(format!("invalid kind {:?}: VENDOR/CLASS is expected", self.kind));
        }
        if self.devices.is_empty() {
            return Err("it has no devices".into());
        }
        self.container_edits.check()?;
        for (place, device) in self.devices.iter().enumerate() {
            let name = &device.name;
            if !is_device(name) {
                return Err(format!("invalid device name: {name:?}"));
            }
            if self.devices[..place].iter().any(|other| other.name == *name) {
                return Err(format!("duplicate device {name}"));
            }
            if device.container_edits == Edits::default() {
                return Err(format!("device {name} has no containerEdits"));
            }
            device.container_edits.check().map_err(|why| format!("device {name}: {why}"))?;
        }
        Ok(())
    }
}

impl Edits {
    fn check(&self) -> Result<(), String> {
        let of_hooks = self.hooks.iter().flat_map(|hook| &hook.env);
        let is_variable = |pair: &&String| pair.find('=').is_some_and(|at| at > 0) && !pair.contains('\0');
        if let Some(pair) = self.env.iter().chain(of_hooks).find(|pair| !is_variable(pair)) {
            return Err(format!("invalid environment variable {pair:?}"));
        }
        let is_path = |path: &str| path.starts_with('/') && !path.contains('\0');
        for node in &self.device_nodes {
            let DeviceNode { path, kind, permissions, .. } = node;
            if !is_path(path) || !(node.host_path.is_empty() || is_path(&node.host_path)) {
                return Err(format!("device node {path:?}: an absolute path is expected"));
            }
            if !matches!(kind.as_str(), "" | "b" | "c" | "u" | "p") {
                return Err(format!("device node {path}: invalid type {kind:?}"));
            }
            if permissions != "none" && !permissions.chars().all(|letter| "rwm".contains(letter)) {
                return Err(format!("device node {path}: invalid permissions {permissions:?}"));
            }
        }
        if let Some(hook) = self.hooks.iter().find(|hook| !is_path(&hook.path)) {
            return Err(format!("hook {:?}: an absolute path is expected", hook.path));
        }
        if self.hooks.iter().flat_map(|hook| &hook.args).any(|word| word.contains('\0')) {
            return Err("a hook argument contains a NUL byte".into());
        }
        match self.mounts.iter().find(|mount| mount.host_path.is_empty() || !is_path(&mount.container_path)) {
            Some(mount) => Err(format!("mount {:?}: absolute paths are expected", mount.container_path)),
            None => Ok(()),
        }
    }

    /// Adds other changes to these.
    pub(super) fn append(&mut self, other: &Edits) {
        let Edits { env, device_nodes, mounts, hooks, additional_gids, net_devices, intel_rdt } =
            other.clone();
        self.env.extend(env);
        self.device_nodes.extend(device_nodes);
        self.mounts.extend(mounts);
        self.hooks.extend(hooks);
        self.additional_gids.extend(additional_gids);
        self.net_devices.extend(net_devices);
        self.intel_rdt = intel_rdt.or(self.intel_rdt.take());
    }
}

#[cfg(test)]
pub(crate) mod tests;
