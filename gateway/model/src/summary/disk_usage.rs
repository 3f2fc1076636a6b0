//! The response to `GET /system/df`.

use serde::{Deserialize, Serialize};

use super::{ContainerSummary, ImageSummary, VolumeSummary, nullable};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DiskUsage {
    #[serde(default)]
    pub layers_size: u64,
    #[serde(deserialize_with = "nullable")]
    pub images: Vec<ImageSummary>,
    #[serde(deserialize_with = "nullable")]
    pub containers: Vec<ContainerSummary>,
    #[serde(deserialize_with = "nullable")]
    pub volumes: Vec<VolumeSummary>,
    #[serde(deserialize_with = "nullable")]
    pub build_cache: Vec<BuildCache>,
    #[serde(default)]
    pub builder_size: u64,
}

/// A part of the build cache.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BuildCache {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Type", default)]
    pub kind: String,
    #[serde(default)]
    pub description: String,
    pub in_use: bool,
    #[serde(default)]
    pub shared: bool,
    pub size: u64,
    pub created_at: Option<String>,
    pub last_used_at: Option<String>,
    #[serde(default)]
    pub usage_count: u64,
}
