//! User namespace of a build. All its steps have the same range of ids, as they share a network namespace.

use swarm_worker_shim::config::{ContainerConfig, Network, UserNamespace};

use super::Builder;
use crate::user_namespace::Groups;

impl Builder {
    /// True if user namespaces are on for this node, whose state folder contains the builder's.
    pub(crate) fn are_user_namespaces_on(&self) -> bool {
        self.dir.parent().is_some_and(swarm_worker_executor::user_namespaces::are_on)
    }

    /// Gives a build a range of ids, if this node can.
    pub(super) fn take_range(&self, build: &str) {
        match self.ranges.take(build, &Groups::default()) {
            Ok(Some(_)) => {}
            Ok(None) => tracing::warn!(build, "a build has no user namespace: all ID ranges are in use"),
            Err(error) => tracing::warn!(build, %error, "a build has no user namespace"),
        }
    }

    /// Puts a step into the user namespace of its build, unless it uses the host's network.
    pub(super) fn in_user_namespace(&self, build: &str, config: ContainerConfig) -> ContainerConfig {
        let range = self.ranges.get(build).filter(|_| config.network != Network::Host);
        let user_namespace = range.map_or(UserNamespace::Host, UserNamespace::Range);
        // Ids from 2^31 - 1 on are not mapped.
        ContainerConfig { user_namespace, has_unknown_ids: true, ..config }
    }

    /// Frees the range of a build, whose containers have been removed.
    pub(super) fn release_range(&self, build: &str) {
        if let Err(error) = self.ranges.release(build) {
            tracing::warn!(build, %error, "a build's ID range stays reserved until the daemon restarts");
        }
    }
}
