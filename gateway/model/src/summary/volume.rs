//! The response to `GET /volumes`. `docker volume inspect` shows one of its entries.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use swarm_types::meta::Labels;
use swarm_types::volume::LOCAL;

use super::nullable;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeList {
    #[serde(deserialize_with = "nullable")]
    pub volumes: Vec<VolumeSummary>,
    #[serde(default, deserialize_with = "nullable")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeSummary {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub created_at: String,
    pub driver: String,
    #[serde(deserialize_with = "Option::deserialize")]
    pub labels: Option<Labels>,
    /// Empty if the called node does not have its data.
    pub mountpoint: String,
    pub name: String,
    #[serde(deserialize_with = "Option::deserialize")]
    pub options: Option<Labels>,
    pub scope: String,
    /// Only in [`super::DiskUsage`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage_data: Option<UsageData>,
    /// Only Docker has this, for the volumes of storage plugins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_volume: Option<Value>,
    /// The fields that only swarmd has: nodes, snapshots and the standby copy.
    #[serde(flatten)]
    pub extensions: Map<String, Value>,
}

impl VolumeSummary {
    /// True if its data is in the daemon's own directory.
    pub fn is_plain(&self) -> bool {
        self.driver == LOCAL && self.options.as_ref().is_none_or(Labels::is_empty)
    }

    /// Returns the total length of its files; none if it was not measured.
    pub fn size(&self) -> Option<u64> {
        u64::try_from(self.usage_data?.size).ok()
    }
}

/// Each number is -1 if it is not known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UsageData {
    pub size: i64,
    /// Number of containers that use the volume.
    pub ref_count: i64,
}
