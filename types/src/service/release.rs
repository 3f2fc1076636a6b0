//! [`Release`]: whether tasks may start with the template of a service, and whether it has worked.

use crate::data::DataKind;
use crate::meta::revision;
use crate::service::{Service, ServiceSpec};
use crate::task::TaskSpec;
use crate::time::Timestamp;

/// State of the release of a service's current template.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Release {
    /// Time of the change that waits for its dependencies, whose versions of that time it needs; zero: tasks may start.
    pub held_since: Timestamp,
    /// [`Service::spec_version`] of the previous template, which empty slots get while this one is held or has failed. 0: they
    /// do not, because that one has not worked either, or the service was stopped for this release.
    pub fallback_version: u64,
    /// Whether the first batch of the update must prove the template.
    pub trial: Trial,
}

/// State of the trial of an [unproven](Service::is_unproven) template.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Trial {
    /// No batch has passed since the template was deployed, or since its update was paused.
    #[default]
    Due,
    /// The first batch has passed.
    Passed,
    /// The template needs no trial: it is a restart, or has worked before.
    Waived,
}

/// Event for which a trial in progress waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrialPhase {
    /// The start of its first task.
    Starting,
    /// The end of the monitoring period.
    Monitoring,
    /// The health check that confirms the early ones, and begins the monitoring period.
    Confirming,
}

impl Service {
    /// Returns [`Release::held_since`] if the release is held.
    pub fn held_since(&self) -> Option<Timestamp> {
        self.release.map(|release| release.held_since).filter(|since| !since.is_zero())
    }

    /// Returns the last spec that worked, as long as the current template has not. That of a job counts once it may start.
    pub fn proven_spec(&self) -> Option<&ServiceSpec> {
        let is_open = self.is_unproven || self.release.is_some_and(|release| release.fallback_version != 0);
        self.rollback_spec().filter(|previous| is_open && previous.task != self.spec.task)
    }
}

impl ServiceSpec {
    /// Returns the number of the stack deploy that has created the spec; 0 if none has.
    pub fn revision(&self) -> u64 {
        revision(&self.annotations.labels)
    }
}

impl TaskSpec {
    /// True if the other template differs at most by restarts.
    pub fn is_restarted_by(&self, other: &TaskSpec) -> bool {
        *self == TaskSpec { force_update: self.force_update, ..other.clone() }
    }

    /// True if the templates differ at most by restarts and rotations of secrets.
    pub fn is_same_release(&self, other: &TaskSpec) -> bool {
        let mut same = TaskSpec { force_update: self.force_update, ..other.clone() };
        let pairs = same.container.data.iter_mut().zip(&self.container.data);
        pairs.filter(|(_, own)| own.kind == DataKind::Secret).for_each(|(data, own)| data.id = own.id);
        same == *self
    }
}
