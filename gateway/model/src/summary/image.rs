//! The entries of `GET /images/json`, of the history of an image, and of a search.

use serde::{Deserialize, Serialize};
use swarm_proto::v1::ImageInfo;
use swarm_types::meta::Labels;

use super::nullable;

/// Docker's value of a number that was not calculated.
const UNKNOWN: i64 = -1;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImageSummary {
    pub id: String,
    #[serde(default)]
    pub parent_id: String,
    #[serde(deserialize_with = "nullable")]
    pub repo_tags: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub repo_digests: Vec<String>,
    /// Seconds since 1970; negative for some reproducible builds.
    pub created: i64,
    /// Unpacked.
    pub size: u64,
    /// Size of the layers that other images have too; -1 except in [`super::DiskUsage`].
    #[serde(default)]
    pub shared_size: i64,
    /// Number of containers that use it; -1 except in [`super::DiskUsage`].
    pub containers: i64,
    #[serde(default, deserialize_with = "nullable")]
    pub labels: Labels,
}

impl From<&ImageInfo> for ImageSummary {
    fn from(image: &ImageInfo) -> ImageSummary {
        ImageSummary {
            id: image.id.clone(),
            parent_id: String::new(),
            repo_tags: image.tags.clone(),
            repo_digests: image.digests.clone(),
            created: (image.created_at_ms / 1000).cast_signed(),
            size: image.size_bytes,
            shared_size: UNKNOWN,
            containers: UNKNOWN,
            labels: image.labels.clone(),
        }
    }
}

/// A step of an image's build.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HistoryStep {
    /// `<missing>` except for the last step.
    pub id: String,
    /// Seconds since 1970.
    pub created: i64,
    pub created_by: String,
    pub tags: Option<Vec<String>>,
    pub size: u64,
    pub comment: String,
}

/// A repository that a registry has found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchResult {
    pub name: String,
    #[serde(default, deserialize_with = "nullable")]
    pub description: String,
    #[serde(default)]
    pub star_count: u64,
    #[serde(default)]
    pub is_official: bool,
    #[serde(default)]
    pub is_automated: bool,
}
