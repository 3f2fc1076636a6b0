//! [`Template`]: to which release a task belongs.

use std::sync::Arc;

use crate::data::DataKind;
use crate::meta::revision;
use crate::service::{Service, ServiceSpec};
use crate::task::{Task, TaskSpec};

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
    /// See [`Release::number`](crate::service::releases::Release::number).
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
        Template {
            spec: &self.spec.task,
            version: self.spec_version,
            release_number: self.releases.current.number,
        }
    }

    /// Returns the template of [`Service::last_good`].
    pub fn proven_template(&self) -> Option<Template<'_>> {
        let good = self.last_good()?;
        Some(Template { spec: &good.spec.task, version: good.version, release_number: good.number })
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
