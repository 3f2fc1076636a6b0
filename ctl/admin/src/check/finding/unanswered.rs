//! The facts of a check to which not even the connected manager responds.

use std::time::Duration;

use super::Cluster;

impl Cluster {
    /// Returns a cluster of which nothing is known.
    pub(in crate::check) fn unanswered() -> Cluster {
        Cluster {
            closed: Err(String::new()),
            nodes: Vec::new(),
            has_leader: false,
            has_new_leader: false,
            is_limited: false,
            networks: Err(String::new()),
            cert_life: Duration::ZERO,
            has_autolock: false,
            is_key_unseen: false,
            backup_obstacles: Vec::new(),
            alerts: Err(String::new()),
            place: None,
        }
    }
}
