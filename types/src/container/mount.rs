//! Mounts of a container.

use std::collections::BTreeMap;

use crate::meta::Labels;

/// A volume, directory or file system that is mounted into a container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Mount {
    /// Kind of the mount, with the settings of that kind.
    pub kind: MountKind,
    /// Path on the node for a bind mount, name for a volume (empty: anonymous), empty for a tmpfs.
    pub source: String,
    /// Absolute path in the container.
    pub target: String,
    /// True if the container cannot write through this mount.
    pub read_only: bool,
}

impl Mount {
    /// Returns the rule for the nodes of its tasks; none for a tmpfs.
    pub fn follow(&self) -> Option<Follow> {
        match self.kind {
            MountKind::Bind { follow, .. } | MountKind::Volume(VolumeMount { follow, .. }) => Some(follow),
            MountKind::Tmpfs { .. } => None,
        }
    }

    /// Sets that rule, unless the mount has one.
    pub fn choose_follow(&mut self, chosen: Follow) {
        if let MountKind::Bind { follow, .. } | MountKind::Volume(VolumeMount { follow, .. }) = &mut self.kind
            && *follow == Follow::Unset
        {
            *follow = chosen;
        }
    }

    /// True if a task can do without its data.
    pub fn is_cache(&self) -> bool {
        self.follow() == Some(Follow::Prefer)
    }
}

/// Kinds of a [`Mount`], each with its own settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MountKind {
    /// A path of the node, which must exist unless `make_source` is set.
    Bind {
        /// Mount propagation between the node and the container.
        propagation: Propagation,
        /// True if the mounts below the source are included.
        recursive: bool,
        /// True if the mounts below the source of a read-only mount stay writable (`bind-recursive=writable`).
        writable_below: bool,
        /// True if a missing source is created as a directory (`bind-create-src`).
        make_source: bool,
        /// [`Follow::Prefer`] for a cache.
        follow: Follow,
    },
    /// A file system in memory, deleted with the container.
    Tmpfs {
        /// Size limit in bytes; 0 means the kernel's default (half of memory).
        size_bytes: u64,
        /// Permission bits of the root directory; 0: 1777.
        mode: u32,
        /// Further options of mount(8) and tmpfs(5), in the form of [`crate::container::tmpfs`]: `exec`, `uid=1000`.
        options: Vec<String>,
    },
    /// A volume.
    Volume(VolumeMount),
}

/// Settings of a volume mount.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VolumeMount {
    /// True if a new volume is not filled from the image's directory.
    pub no_copy: bool,
    /// Directory of the volume that is mounted; empty: the whole volume.
    pub subpath: String,
    /// Driver of a volume that is created for this mount; empty: `local`.
    pub driver: String,
    /// Options of the driver for a volume that is created for this mount.
    pub options: BTreeMap<String, String>,
    /// Labels of a volume that is created for this mount.
    pub labels: Labels,
    /// [`Volume::generation`](crate::volume::Volume::generation), set by managers in the tasks that they send to nodes.
    /// Not part of specs; 0: unknown.
    pub generation: u64,
    /// True if the node creates the volume on a file system with reflinks. Set by managers, as `generation` is.
    pub needs_reflinks: bool,
    /// True if the volume has a standby copy, so that the task runs only with a lease. Set by managers, as `generation` is.
    pub needs_lease: bool,
    /// Nodes on which a task may start once the volume has data.
    pub follow: Follow,
}

/// Nodes on which a task may start whose volume has data on some nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Follow {
    /// Not chosen. Managers replace it with [`Follow::Require`] in each new mount. Mounts of services that a release
    /// without this choice has stored keep it, and count as [`Follow::Require`]: they may be databases.
    #[default]
    Unset,
    /// The node with the newest copy if that can take the task, else any node, with another copy or none: for caches.
    Prefer,
    /// The node with the newest copy. The task waits until that node is up and has enough resources.
    Require,
}

impl Follow {
    /// True if a task waits for the node with the newest copy.
    pub fn waits(self) -> bool {
        self != Follow::Prefer
    }
    /// Value of the option `volume-follow` in flags and files; empty for [`Follow::Unset`].
    pub fn as_str(self) -> &'static str {
        match self {
            Follow::Unset => "",
            Follow::Prefer => "prefer",
            Follow::Require => "require",
        }
    }
    /// Parses a value of `volume-follow`; none if it is unknown or empty.
    pub fn parse(word: &str) -> Option<Follow> {
        [Follow::Prefer, Follow::Require].into_iter().find(|follow| follow.as_str() == word)
    }
}

impl Default for MountKind {
    fn default() -> Self {
        MountKind::Bind {
            propagation: Propagation::default(),
            recursive: true,
            writable_below: false,
            make_source: false,
            follow: Follow::Unset,
        }
    }
}

/// Mount propagation (mount_namespaces(7)). Docker's default is `rprivate`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Propagation {
    #[default]
    RPrivate,
    Private,
    RShared,
    Shared,
    RSlave,
    Slave,
}

impl Propagation {
    /// Docker's name of the propagation.
    pub fn as_str(self) -> &'static str {
        match self {
            Propagation::RPrivate => "rprivate",
            Propagation::Private => "private",
            Propagation::RShared => "rshared",
            Propagation::Shared => "shared",
            Propagation::RSlave => "rslave",
            Propagation::Slave => "slave",
        }
    }
    /// Parses Docker's name of a propagation.
    pub fn parse(word: &str) -> Option<Self> {
        [Self::RPrivate, Self::Private, Self::RShared, Self::Shared, Self::RSlave, Self::Slave]
            .into_iter()
            .find(|p| p.as_str() == word)
    }
}
