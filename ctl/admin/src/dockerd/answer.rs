//! The parts of Docker's answers that a move depends on, besides the lists in `swarm_gateway_model::summary`.
//!
//! A field has a default only where Docker omits an empty value. Any other missing field is an error, so that a change of the API
//! cannot read as "no volumes".

use std::ops::Deref;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use swarm_gateway_model::summary::nullable;
use swarm_types::meta::Labels;

/// An object with its whole JSON, which goes back to Docker or to the code of the Docker API.
#[derive(Debug, Clone)]
pub struct Verbatim<T> {
    known: T,
    pub json: Value,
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
pub(crate) struct Version {
    pub(crate) api_version: String,
    #[serde(rename = "MinAPIVersion")]
    pub(crate) min_api_version: Option<String>,
    #[serde(default, deserialize_with = "nullable")]
    pub(crate) components: Vec<Named>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Named {
    pub name: String,
    #[serde(default, deserialize_with = "nullable")]
    pub labels: Labels,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Created {
    #[serde(rename = "ID", alias = "Id")]
    pub(crate) id: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Exec {
    /// None while it runs.
    pub exit_code: Option<i64>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Settings {
    /// 0: the default.
    #[serde(default)]
    pub data_path_port: u16,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Node {
    #[serde(rename = "ID")]
    pub id: String,
    pub spec: NodeSpec,
    /// Empty until the node has registered.
    #[serde(default)]
    pub description: NodeDescription,
    pub status: NodeStatus,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeSpec {
    #[serde(default, deserialize_with = "nullable")]
    pub labels: Labels,
    pub role: String,
    pub availability: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct NodeDescription {
    pub hostname: String,
    pub platform: Platform,
    pub engine: Engine,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Platform {
    #[serde(rename = "OS")]
    pub os: String,
    pub architecture: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Engine {
    #[serde(default, deserialize_with = "nullable")]
    pub labels: Labels,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeStatus {
    pub state: String,
    #[serde(default)]
    pub addr: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: ObjectVersion,
    pub spec: Verbatim<Named>,
    #[serde(default)]
    pub endpoint: Endpoint,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ObjectVersion {
    pub index: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Endpoint {
    /// With the numbers that Docker has chosen, in the form of the spec.
    #[serde(default, deserialize_with = "nullable")]
    pub ports: Vec<Value>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Task {
    #[serde(rename = "ID")]
    pub id: String,
    /// Empty for the attachment of a standalone container.
    #[serde(default, rename = "ServiceID")]
    pub service: String,
    /// 0 in a global service.
    #[serde(default)]
    pub slot: u64,
    /// Empty until it is assigned.
    #[serde(default, rename = "NodeID")]
    pub node: String,
    pub created_at: String,
    pub desired_state: TaskState,
    pub status: TaskStatus,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TaskStatus {
    pub state: TaskState,
    #[serde(default)]
    pub err: String,
    container_status: Option<ContainerStatus>,
}

#[derive(Debug, Clone, Deserialize)]
struct ContainerStatus {
    #[serde(default, rename = "ContainerID")]
    id: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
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
    pub fn is_running(&self) -> bool {
        self.status.state == TaskState::Running
    }

    /// True if its container runs, or may start.
    pub fn is_active(&self) -> bool {
        (TaskState::Assigned..=TaskState::Running).contains(&self.status.state)
    }

    /// Returns none if it never had a container.
    pub fn container(&self) -> Option<&str> {
        self.status.container_status.as_ref().map(|status| status.id.as_str()).filter(|id| !id.is_empty())
    }
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Network {
    pub id: String,
    pub name: String,
    #[serde(default)]
    driver: String,
    #[serde(default)]
    pub ingress: bool,
    config_from: Option<ConfigFrom>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ConfigFrom {
    network: String,
}

impl Network {
    pub fn is_overlay(&self) -> bool {
        self.driver == "overlay"
    }

    pub fn has_config_on_hosts(&self) -> bool {
        self.config_from.as_ref().is_some_and(|from| !from.network.is_empty())
    }
}

/// A secret or a config.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Data {
    #[serde(rename = "ID")]
    pub id: String,
    pub spec: Verbatim<Named>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Info {
    pub swarm: Membership,
    #[serde(deserialize_with = "nullable")]
    pub security_options: Vec<String>,
    pub docker_root_dir: String,
    pub default_runtime: String,
    #[serde(default)]
    pub logging_driver: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Membership {
    #[serde(rename = "NodeID")]
    pub node: String,
    pub(crate) control_available: bool,
}

impl Info {
    /// True if the users of containers have other IDs on the host.
    pub fn remaps_users(&self) -> bool {
        self.security_options.iter().any(|option| ["name=userns", "name=rootless"].contains(&option.as_str()))
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Image {
    pub id: String,
    #[serde(default, deserialize_with = "nullable")]
    pub repo_digests: Vec<String>,
    /// Unpacked.
    pub size: u64,
}
