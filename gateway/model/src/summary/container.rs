//! An entry of `GET /containers/json`.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use swarm_types::meta::{Labels, STACK_LABEL};

use super::nullable;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ContainerSummary {
    pub id: String,
    /// Each begins with a slash.
    #[serde(deserialize_with = "nullable")]
    pub names: Vec<String>,
    pub image: String,
    /// Empty if the called node does not have the image.
    #[serde(rename = "ImageID")]
    pub image_id: String,
    pub command: String,
    /// Seconds since 1970.
    pub created: i64,
    #[serde(deserialize_with = "nullable")]
    pub ports: Vec<PortSummary>,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    /// Such as `running`.
    pub state: String,
    /// Such as `Up 5 minutes`.
    pub status: String,
    #[serde(default)]
    pub host_config: HostConfig,
    #[serde(deserialize_with = "nullable")]
    pub network_settings: NetworkSettings,
    #[serde(deserialize_with = "nullable")]
    pub mounts: Vec<MountPoint>,
    /// Size of the writable layer, if it was requested; -1 if Docker could not measure it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_rw: Option<i64>,
    /// The same with the image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_root_fs: Option<i64>,
}

impl ContainerSummary {
    /// Returns the first name, without its slash.
    pub fn name(&self) -> &str {
        self.names.first().map_or("", |name| name.trim_start_matches('/'))
    }

    /// Returns the value of a label; empty if the container lacks it.
    pub fn label(&self, key: &str) -> &str {
        self.labels.get(key).map_or("", String::as_str)
    }

    /// Returns the ID of its service; none for a standalone container.
    pub fn service(&self) -> Option<&str> {
        self.labels.get("com.docker.swarm.service.id").map(String::as_str)
    }

    /// Returns the name of its stack, or of its service if that belongs to none.
    pub fn stack(&self) -> Option<&String> {
        let service = self.labels.get("com.docker.swarm.service.name")?;
        Some(self.labels.get(STACK_LABEL).unwrap_or(service))
    }
}

/// A port that is published, or only exposed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PortSummary {
    /// Empty unless it is published.
    #[serde(rename = "IP", default, skip_serializing_if = "String::is_empty")]
    pub ip: String,
    pub private_port: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_port: Option<u16>,
    #[serde(rename = "Type")]
    pub protocol: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostConfig {
    #[serde(default)]
    pub network_mode: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkSettings {
    /// By name, in the form of `docker inspect`.
    #[serde(deserialize_with = "nullable")]
    pub networks: Map<String, Value>,
}

/// A mount of a container, also in `docker inspect`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MountPoint {
    /// `bind`, `tmpfs` or `volume`.
    #[serde(rename = "Type", default)]
    pub kind: String,
    /// Path on the host.
    #[serde(default)]
    pub source: String,
    /// The other fields of the mount in the container's spec, which Docker does not have here.
    #[serde(flatten)]
    pub spec: Map<String, Value>,
    pub destination: String,
    #[serde(rename = "RW")]
    pub is_writable: bool,
    #[serde(default)]
    pub mode: String,
    #[serde(default)]
    pub propagation: String,
    /// Empty unless it is a volume.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub driver: String,
}
