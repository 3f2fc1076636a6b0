//! Mounts of a container.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_types::container as types;

/// Mount over the root.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Mount {
    /// Directory or file of the host, for example a volume.
    Bind {
        /// Absolute path on the host; must exist.
        source: PathBuf,
        /// Absolute path in the container; created if missing.
        target: String,
        /// True for a read-only mount, including the mounts below it unless `writable_below` is set.
        #[serde(default)]
        read_only: bool,
        /// Propagation of later mounts between host and container.
        #[serde(default)]
        propagation: Propagation,
        /// True to omit the mounts below the source.
        #[serde(default)]
        non_recursive: bool,
        /// True to keep the mounts below the source writable if this one is read-only.
        #[serde(default)]
        writable_below: bool,
        /// File or directory of the source to mount instead of all of it. Links in it are resolved within the source.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        subpath: String,
        /// True to copy the image's content at the target into the source, if that is empty.
        #[serde(
            default,
            rename = "new_volume",
            deserialize_with = "is_present",
            skip_serializing_if = "std::ops::Not::not"
        )]
        fill: bool,
        /// Additional options of mount(8): `nosuid`, `nodev` and `noexec`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        options: Vec<String>,
    },
    /// Temporary file system in memory (tmpfs).
    Tmpfs {
        /// Absolute path in the container; created if missing.
        target: String,
        /// Size in bytes; 0: half of the machine's memory.
        #[serde(default)]
        size_bytes: u64,
        /// Permission bits of its root directory; 0: 1777.
        #[serde(default)]
        mode: u32,
        /// Additional options of mount(8), for example `exec` or `uid=1000`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        options: Vec<String>,
    },
}

/// Mount propagation, with the kernel's names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Propagation {
    /// Neither side sees later mounts of the other, at any depth.
    #[default]
    Rprivate,
    /// Neither side sees later mounts of the other.
    Private,
    /// The container sees later mounts of the host, at any depth.
    Rslave,
    /// The container sees later mounts of the host.
    Slave,
    /// Both sides see later mounts of the other, at any depth.
    Rshared,
    /// Both sides see later mounts of the other.
    Shared,
}

/// File of the host that covers a file of the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMount {
    /// Absolute path on the host.
    pub source: PathBuf,
    /// Absolute path in the container.
    pub target: String,
    /// True for a read-only mount.
    #[serde(default)]
    pub read_only: bool,
}

impl Mount {
    /// Returns the mount of a spec; `None` for a volume, whose data the runtime prepares first.
    pub fn of(mount: &types::Mount) -> Option<Mount> {
        Some(match &mount.kind {
            types::MountKind::Volume(_) => return None,
            types::MountKind::Bind { propagation, recursive, writable_below, make_source: _, follow: _ } => {
                Mount::Bind {
                    source: mount.source.clone().into(),
                    target: mount.target.clone(),
                    read_only: mount.read_only,
                    propagation: (*propagation).into(),
                    non_recursive: !recursive,
                    writable_below: *writable_below,
                    subpath: String::new(),
                    fill: false,
                    options: Vec::new(),
                }
            }
            types::MountKind::Tmpfs { size_bytes, mode, options } => Mount::Tmpfs {
                target: mount.target.clone(),
                size_bytes: *size_bytes,
                mode: *mode,
                options: options.clone(),
            },
        })
    }
}

impl From<types::Propagation> for Propagation {
    fn from(propagation: types::Propagation) -> Self {
        match propagation {
            types::Propagation::RPrivate => Propagation::Rprivate,
            types::Propagation::Private => Propagation::Private,
            types::Propagation::RShared => Propagation::Rshared,
            types::Propagation::Shared => Propagation::Shared,
            types::Propagation::RSlave => Propagation::Rslave,
            types::Propagation::Slave => Propagation::Slave,
        }
    }
}

/// Reads `fill`, which stored files can have as the path of a marker.
fn is_present<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(Option::<serde::de::IgnoredAny>::deserialize(deserializer)?.is_some())
}
