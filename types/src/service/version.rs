//! Versions of a service: the specs that it has had, each with the author of the change.

use crate::service::ServiceSpec;
use crate::time::Timestamp;

/// User and machine that made a change. Both are empty if the cluster made it, or a leader that records no names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Author {
    /// Name in the caller's certificate, or of its account on a manager's machine.
    pub user: String,
    /// Address of the caller, or name of the manager whose local socket it has used.
    pub machine: String,
}

/// A spec that a service has or had.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceVersion {
    /// Number among the versions of the service, from 1.
    pub number: u64,
    /// Time of the change; zero: unknown.
    pub at: Timestamp,
    /// Author of the change.
    pub author: Author,
    /// The spec, with the ids of its secrets, configs and networks.
    pub spec: ServiceSpec,
    /// True if the spec was held, had failed or was still rolling out when it was replaced.
    pub is_unproven: bool,
}
