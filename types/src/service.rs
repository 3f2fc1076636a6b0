//! Services: the tasks that the user wants to run.
//!
//! Files in reading order: `version.rs`, `releases.rs`, `phase.rs`, `gate.rs`, `status.rs`, `release.rs`, `pre_deploy.rs`,
//! `rollout.rs`. In other crates: `manager/core/src/service.rs`.

pub mod gate;
pub mod phase;
pub mod pre_deploy;
pub mod release;
pub mod releases;
pub mod rollout;
pub mod status;
pub mod version;

pub use status::{UpdateState, UpdateStatus};

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::domain::Domain;
use crate::id::{DataId, ServiceId};
use crate::job::run::Runs;
use crate::job::schedule::JobSchedule;
use crate::meta::{Annotations, Meta};
use crate::network::endpoint::{Endpoint, EndpointSpec};
use crate::service::pre_deploy::PreDeploy;
use crate::service::releases::Releases;
use crate::service::version::ServiceVersion;
use crate::task::policy::UpdatePolicy;
use crate::task::{self, TaskSpec};

/// A service as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Service {
    /// Id of the service.
    pub id: ServiceId,
    /// Version and times.
    pub meta: Meta,
    /// Settings that the user specified.
    pub spec: ServiceSpec,
    /// Version in which `spec` was last changed: an update based on this or a later version has no conflict. 0: written
    /// by an older manager.
    pub spec_at: u64,
    /// Counter of changes of [`ServiceSpec::task`]. Each task stores the number from which it was created.
    pub spec_version: u64,
    /// True if its slots stay with the directories that they have changed. False until the next release of a service that an
    /// earlier version has stored.
    pub follows_changes: bool,
    /// True if the last update came from a client of Docker's API and changed nothing.
    pub is_repeated: bool,
    /// What it runs, is about to run, and can return to.
    pub releases: Releases,
    /// Highest number of a stack deploy that has changed it, even if that was rolled back; 0: none, or unknown.
    pub last_deploy: u64,
    /// Last specs that commands have set, the oldest first. Only managers have them.
    pub versions: Vec<Arc<ServiceVersion>>,
    /// Runs of a job that has a schedule, or had one.
    pub runs: Option<Box<Runs>>,
    /// Virtual addresses and published ports. Written by the allocator.
    pub endpoint: Endpoint,
    /// True if a user who is limited to stacks has chosen its middlewares or aliases. They count only within its stack.
    pub is_stack_scoped: bool,
    /// Domains of the cluster that have answered as login services of this one, by the host and path of the login URL.
    pub login_routes: BTreeMap<String, LoginRoute>,
}

/// Domain of the cluster that answers at the URL of a login service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LoginRoute {
    /// Name of the service that has the domain.
    pub service: String,
    /// Path of the domain.
    pub path: String,
}

impl Service {
    /// True if Docker's API has the current spec as the previous one, because the last update has changed nothing. An update
    /// that has not succeeded keeps the last spec that worked.
    pub fn repeats_itself(&self) -> bool {
        self.is_repeated && !self.is_unproven() && self.pending().is_none()
    }

    /// True if only runs create tasks. That still holds for a job whose schedule was removed, until its template changes:
    /// otherwise it would run at once.
    pub fn is_scheduled(&self) -> bool {
        let is_unchanged = self.runs.as_ref().is_some_and(|runs| runs.spec_version == self.spec_version);
        self.spec.schedule.is_some() || (self.spec.mode.is_job() && is_unchanged)
    }
}

/// Settings of a service, as the user specifies them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceSpec {
    /// Name and labels of the service.
    pub annotations: Annotations,
    /// Template of the tasks, shared with each task created from it.
    pub task: Arc<TaskSpec>,
    /// Number of tasks and their distribution over the nodes.
    pub mode: Mode,
    /// Times at which a job runs; none: once after each change of `task`.
    pub schedule: Option<Box<JobSchedule>>,
    /// Policy for the rollout of a change of `task`.
    pub update: UpdatePolicy,
    /// Policy for the rollout of the previous spec; none: the same as for a change.
    pub rollback: Option<UpdatePolicy>,
    /// Step that must succeed with a new `task` before the service gets it.
    pub pre_deploy: Option<Box<PreDeploy>>,
    /// Name resolution, load balancing and published ports.
    pub endpoint: EndpointSpec,
    /// Names under which the service is reached by HTTPS on every node.
    pub domains: Vec<Domain>,
    /// Names of these domains whose certificate the user provides, each with the name of the secret that contains it.
    pub certificates: BTreeMap<String, String>,
    /// Services that must be ready before the tasks of this one start, or an update of it begins.
    pub depends_on: Vec<Dependency>,
    /// Values without effect that a client of Docker's API has sent, as JSON, so that `inspect` returns them; empty: none.
    pub sent: String,
}

/// Dependency of a service on another one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Dependency {
    /// Name of the other service. If there is no such service, the condition counts as met.
    pub service: String,
    /// Condition that the other service must meet.
    pub condition: DependencyCondition,
}

/// Condition of a dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DependencyCondition {
    /// A task of the other service is running (and healthy, if it has a health check), and its update has reached all nodes
    /// that can take one.
    #[default]
    Running,
    /// A task of the other service has completed successfully; for a job, all of them have.
    Completed,
}

impl ServiceSpec {
    /// True if the tasks get this secret or config.
    pub fn uses_data(&self, id: &DataId) -> bool {
        self.task.container.data.iter().any(|data| data.id == *id)
    }
    /// True if the service or its container has labels for Traefik, from which managers read domains.
    pub fn has_traefik_labels(&self) -> bool {
        let mut keys = self.annotations.labels.keys().chain(self.task.container.labels.keys());
        keys.any(|key| key.trim_start().to_ascii_lowercase().starts_with("traefik."))
    }
    /// True if the service has a domain or a published port.
    pub fn is_exposed(&self) -> bool {
        !self.domains.is_empty() || !self.endpoint.ports.is_empty()
    }
    /// True if nodes can call its tasks as an authentication service. They reach tasks on the ingress network.
    pub fn can_authenticate(&self) -> bool {
        self.is_exposed() || self.task.gateway
    }
    /// True if the tasks mount the volume of this name.
    pub fn uses_volume(&self, id: &ServiceId, name: &str) -> bool {
        task::volume::mounts_of(self, id, name).next().is_some()
    }
    /// True if tasks wait for the newest data of the volume of this name.
    pub fn waits_for_volume(&self, id: &ServiceId, name: &str) -> bool {
        !self.mode.is_per_node()
            && task::volume::mounts_of(self, id, name).any(|volume| volume.follow.waits())
    }
    /// Returns the policy for a rollback.
    pub fn rollback_policy(&self) -> &UpdatePolicy {
        self.rollback.as_ref().unwrap_or(&self.update)
    }
}

/// Number of tasks of a service and their distribution over the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// A fixed number of tasks on any nodes.
    Replicated {
        /// Number of tasks.
        replicas: u64,
    },
    /// One task on every node that meets the constraints.
    Global,
    /// Tasks that end, repeated until enough of them have succeeded.
    ReplicatedJob {
        /// Number of tasks that must succeed.
        completions: u64,
        /// Maximum number of tasks that run at the same time.
        concurrent: u64,
    },
    /// One task that ends on every node that meets the constraints.
    GlobalJob,
}

impl Mode {
    /// Name of the mode as `service ls` shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Mode::Replicated { .. } => "replicated",
            Mode::Global => "global",
            Mode::ReplicatedJob { .. } => "replicated job",
            Mode::GlobalJob => "global job",
        }
    }
    /// True for jobs, whose tasks are expected to end.
    pub fn is_job(self) -> bool {
        matches!(self, Mode::ReplicatedJob { .. } | Mode::GlobalJob)
    }
    /// True if no task is wanted.
    pub fn is_stopped(self) -> bool {
        matches!(self, Mode::Replicated { replicas: 0 } | Mode::ReplicatedJob { completions: 0, .. })
    }
    /// True if each task belongs to a node, false if it belongs to a numbered slot.
    pub fn is_per_node(self) -> bool {
        matches!(self, Mode::Global | Mode::GlobalJob)
    }
}

impl Default for Mode {
    fn default() -> Self {
        Mode::Replicated { replicas: 1 }
    }
}
