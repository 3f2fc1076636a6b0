//! Versions of a service: the specs that it has had, each with the author of the change.

use crate::service::{Service, ServiceSpec};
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

impl Service {
    /// Returns the spec that the managers have rolled back, if that was the last change of the service.
    pub fn withdrawn_spec(&self) -> Option<&ServiceSpec> {
        let mut specs = self.versions.iter().map(|version| &version.spec);
        specs.rfind(|spec| spec.task != self.spec.task).filter(|_| self.is_rolled_back_automatically())
    }

    /// Returns the last version that has worked, and is not from a later deploy of its stack than this one.
    pub fn version_at(&self, deploy: u64) -> Option<&ServiceVersion> {
        let mut versions = self.versions.iter().map(|version| &**version);
        versions.rfind(|version| version.spec.revision() <= deploy && !version.is_unproven)
    }

    /// True if a later deploy of its stack than this one has created the service.
    pub fn is_newer_than(&self, deploy: u64) -> bool {
        match self.versions.first() {
            Some(first) => first.number == 1 && !first.at.is_zero() && first.spec.revision() > deploy,
            None => self.previous_spec().is_none() && !self.is_rolled_back_automatically(),
        }
    }
}
