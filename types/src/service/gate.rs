//! Gates: the releases of other services for which a release waits.
//!
//! A deploy names them by their identity, so no later change of those services can be mistaken for them.

use crate::id::ServiceId;
use crate::service::releases::ReleaseId;
use crate::time::Timestamp;

/// The wait of a release for the services in its `depends_on`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Dependencies {
    /// Time of the deploy, which the API shows.
    pub since: Timestamp,
    /// One for each of those services that existed and wanted tasks then. None: a manager of 0.6.0 has stored the wait.
    pub needs: Option<Vec<Need>>,
}

/// The release of a dependency that another release needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Need {
    /// The dependency.
    pub service: ServiceId,
    /// Its [base](crate::service::releases::Release::base) must not fall behind this one.
    pub release: ReleaseId,
    /// Its first release that was not deployed before the waiting one. If an earlier one is stuck, its old tasks suffice.
    pub first_joint: ReleaseId,
}

/// The step of another service of the same deploy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AwaitedStep {
    /// That service.
    pub service: ServiceId,
    /// The release with the step. None: a manager of 0.6.0 has stored the wait.
    pub release: Option<ReleaseId>,
}

impl AwaitedStep {
    /// True if this release of the service is the awaited one.
    pub fn is_of(self, release: ReleaseId) -> bool {
        self.release.is_none_or(|awaited| awaited == release)
    }
}
