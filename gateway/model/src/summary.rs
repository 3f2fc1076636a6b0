//! The entries of Docker's lists. The gateway writes them, and `swarmctl` reads them from swarmd and from Docker.
//!
//! A missing field is an error, so that a changed API cannot read as "no volumes". A field has a default only if Docker omits
//! its empty value, if some releases lack it, or if no client reads it.

mod container;
mod disk_usage;
mod image;
mod network;
#[cfg(test)]
mod tests;
mod volume;

use serde::{Deserialize, Deserializer};

pub use container::{ContainerSummary, HostConfig, MountPoint, NetworkSettings, PortSummary};
pub use disk_usage::{BuildCache, DiskUsage};
pub use image::{HistoryStep, ImageSummary, SearchResult};
pub use network::{ConfigFrom, Ipam, IpamConfig, NetworkSummary};
pub use volume::{UsageData, VolumeList, VolumeSummary};

/// Reads a field that must be present, and that Go writes as null if it is empty.
///
/// # Errors
/// The value has another type.
pub fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
