//! [`ReleaseFlags`]: whether tasks may start with the template of a service, and whether it has worked.

use std::sync::Arc;

use crate::data::DataKind;
use crate::meta::revision;
use crate::service::{Service, ServiceSpec};
use crate::task::{Task, TaskSpec};
use crate::time::Timestamp;

/// State of the release of a service's current template.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ReleaseFlags {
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

/// A template, with the numbers that its tasks store.
#[derive(Debug, Clone, Copy)]
pub struct Template<'a> {
    /// The settings. Those of a task may differ, for example by the time of its scheduled run.
    pub spec: &'a Arc<TaskSpec>,
    /// See [`Service::spec_version`].
    pub version: u64,
    /// See [`Service::release_number`].
    pub release_number: u64,
}

impl Template<'_> {
    /// True if both belong to one release. Specs are only compared if a manager before 0.6.0 has written one of them.
    pub fn matches(self, other: Template<'_>) -> bool {
        match (self.release_number, other.release_number) {
            _ if self.version == other.version => true,
            (0, _) | (_, 0) => self.spec == other.spec,
            (own, other) => own == other,
        }
    }
}

impl Task {
    /// Returns the template from which the task was created.
    pub fn template(&self) -> Template<'_> {
        Template { spec: &self.spec, version: self.spec_version, release_number: self.release_number }
    }

    /// True if the task belongs to the current release of the service.
    pub fn is_of(&self, service: &Service) -> bool {
        self.template().matches(service.template())
    }
}

impl Service {
    /// Returns the current template.
    pub fn template(&self) -> Template<'_> {
        Template { spec: &self.spec.task, version: self.spec_version, release_number: self.release_number }
    }

    /// Returns the template of [`Service::proven_spec`]. Its version is [`ReleaseFlags::fallback_version`].
    pub fn proven_template(&self) -> Option<Template<'_>> {
        let version = self.release.unwrap_or_default().fallback_version;
        Some(Template {
            spec: &self.proven_spec()?.task,
            version,
            release_number: self.previous_release_number,
        })
    }

    /// Returns [`ReleaseFlags::held_since`] if the release is held.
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
