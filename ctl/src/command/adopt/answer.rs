//! The parts of Docker's answers that a move depends on.
//!
//! A field has a default only where Docker omits an empty value. Any other missing field is an error, so that a change of the API
//! cannot read as "no volumes".

use std::collections::BTreeMap;
use std::ops::Deref;

use serde::de::{DeserializeOwned, Error, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use swarm_stack::NAMESPACE_LABEL;
use swarm_types::meta::Labels;

/// Reads a field that must be present, and is null if it is empty.
fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// An object with its whole JSON, which goes back to Docker or to the code of the Docker API.
#[derive(Debug, Clone)]
pub(super) struct Verbatim<T> {
    known: T,
    pub(super) json: Value,
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Verbatim<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(from)?;
        Ok(Verbatim { known: T::deserialize(&json).map_err(D::Error::custom)?, json })
    }
}

impl<T> Deref for Verbatim<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.known
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Version {
    pub(super) api_version: String,
    #[serde(rename = "MinAPIVersion")]
    pub(super) min_api_version: Option<String>,
    #[serde(default, deserialize_with = "nullable")]
    pub(super) components: Vec<Named>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Named {
    pub(super) name: String,
    #[serde(default, deserialize_with = "nullable")]
    pub(super) labels: Labels,
}

#[derive(Debug, Deserialize)]
pub(super) struct Created {
    #[serde(rename = "ID", alias = "Id")]
    pub(super) id: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Exec {
    /// None while it runs.
    pub(super) exit_code: Option<i64>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Settings {
    /// 0: the default.
    #[serde(default)]
    pub(super) data_path_port: u16,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Node {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) spec: NodeSpec,
    /// Empty until the node has registered.
    #[serde(default)]
    pub(super) description: NodeDescription,
    pub(super) status: NodeStatus,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NodeSpec {
    #[serde(default, deserialize_with = "nullable")]
    pub(super) labels: Labels,
    pub(super) role: String,
    pub(super) availability: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct NodeDescription {
    pub(super) hostname: String,
    pub(super) platform: Platform,
    pub(super) engine: Engine,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Platform {
    #[serde(rename = "OS")]
    pub(super) os: String,
    pub(super) architecture: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Engine {
    #[serde(default, deserialize_with = "nullable")]
    pub(super) labels: Labels,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NodeStatus {
    pub(super) state: String,
    #[serde(default)]
    pub(super) addr: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Service {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) version: ObjectVersion,
    pub(super) spec: Verbatim<Named>,
    #[serde(default)]
    pub(super) endpoint: Endpoint,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ObjectVersion {
    pub(super) index: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Endpoint {
    /// With the numbers that Docker has chosen, in the form of the spec.
    #[serde(default, deserialize_with = "nullable")]
    pub(super) ports: Vec<Value>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Task {
    #[serde(rename = "ID")]
    pub(super) id: String,
    /// Empty for the attachment of a standalone container.
    #[serde(default, rename = "ServiceID")]
    pub(super) service: String,
    /// 0 in a global service.
    #[serde(default)]
    pub(super) slot: u64,
    /// Empty until it is assigned.
    #[serde(default, rename = "NodeID")]
    pub(super) node: String,
    pub(super) created_at: String,
    pub(super) desired_state: TaskState,
    pub(super) status: TaskStatus,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct TaskStatus {
    pub(super) state: TaskState,
    #[serde(default)]
    pub(super) err: String,
    container_status: Option<ContainerStatus>,
}

#[derive(Debug, Clone, Deserialize)]
struct ContainerStatus {
    #[serde(default, rename = "ContainerID")]
    id: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum TaskState {
    New,
    Allocated,
    Pending,
    Assigned,
    Accepted,
    Preparing,
    Ready,
    Starting,
    Running,
    Complete,
    Shutdown,
    Failed,
    Rejected,
    Remove,
    Orphaned,
}

impl Task {
    pub(super) fn is_running(&self) -> bool {
        self.status.state == TaskState::Running
    }

    /// True if its container runs, or may start.
    pub(super) fn is_active(&self) -> bool {
        (TaskState::Assigned..=TaskState::Running).contains(&self.status.state)
    }

    /// Returns none if it never had a container.
    pub(super) fn container(&self) -> Option<&str> {
        self.status.container_status.as_ref().map(|status| status.id.as_str()).filter(|id| !id.is_empty())
    }
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Network {
    pub(super) id: String,
    pub(super) name: String,
    #[serde(default)]
    driver: String,
    #[serde(default)]
    pub(super) ingress: bool,
    config_from: Option<ConfigFrom>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ConfigFrom {
    network: String,
}

impl Network {
    pub(super) fn is_overlay(&self) -> bool {
        self.driver == "overlay"
    }

    pub(super) fn has_config_on_hosts(&self) -> bool {
        self.config_from.as_ref().is_some_and(|from| !from.network.is_empty())
    }
}

/// A secret or a config.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Data {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) spec: Verbatim<Named>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Info {
    pub(super) swarm: Membership,
    #[serde(deserialize_with = "nullable")]
    pub(super) security_options: Vec<String>,
    pub(super) docker_root_dir: String,
    pub(super) default_runtime: String,
    #[serde(default)]
    pub(super) logging_driver: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Membership {
    #[serde(rename = "NodeID")]
    pub(super) node: String,
    pub(super) control_available: bool,
}

impl Info {
    /// True if the users of containers have other IDs on the host.
    pub(super) fn remaps_users(&self) -> bool {
        self.security_options.iter().any(|option| ["name=userns", "name=rootless"].contains(&option.as_str()))
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Container {
    #[serde(deserialize_with = "nullable")]
    pub(super) names: Vec<String>,
    #[serde(rename = "ImageID")]
    pub(super) image: String,
    #[serde(deserialize_with = "nullable")]
    pub(super) labels: Labels,
    #[serde(deserialize_with = "nullable")]
    pub(super) mounts: Vec<Mount>,
    #[serde(deserialize_with = "nullable")]
    pub(super) network_settings: NetworkSettings,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct NetworkSettings {
    /// By name.
    #[serde(deserialize_with = "nullable")]
    pub(super) networks: BTreeMap<String, IgnoredAny>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Mount {
    /// Empty unless it is a volume.
    #[serde(default)]
    pub(super) name: String,
    /// Path on the host.
    #[serde(default)]
    pub(super) source: String,
    pub(super) destination: String,
    #[serde(rename = "RW")]
    pub(super) is_writable: bool,
}

impl Container {
    pub(super) fn name(&self) -> &str {
        self.names.first().map_or("", |name| name.trim_start_matches('/'))
    }

    /// Returns the ID of its service; none for a standalone container.
    pub(super) fn service(&self) -> Option<&str> {
        self.labels.get("com.docker.swarm.service.id").map(String::as_str)
    }

    /// Returns the name under which its service is adopted.
    pub(super) fn stack(&self) -> Option<&String> {
        let service = self.labels.get("com.docker.swarm.service.name")?;
        Some(self.labels.get(NAMESPACE_LABEL).unwrap_or(service))
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Volumes {
    #[serde(deserialize_with = "nullable")]
    pub(super) volumes: Vec<Volume>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Volume {
    pub(super) name: String,
    pub(super) driver: String,
    pub(super) mountpoint: String,
    #[serde(deserialize_with = "nullable")]
    pub(super) labels: Labels,
    #[serde(deserialize_with = "nullable")]
    pub(super) options: Labels,
    pub(super) usage_data: Option<Usage>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Usage {
    /// Negative if it is not known.
    size: i64,
}

impl Volume {
    /// True if its data is in Docker's own directory.
    pub(super) fn is_plain(&self) -> bool {
        self.driver == "local" && self.options.is_empty()
    }

    /// Returns the total length of its files; none if Docker has not measured it.
    pub(super) fn size(&self) -> Option<u64> {
        u64::try_from(self.usage_data?.size).ok()
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Image {
    pub(super) id: String,
    #[serde(default, deserialize_with = "nullable")]
    pub(super) repo_digests: Vec<String>,
    /// Unpacked.
    pub(super) size: u64,
}
