//! Tasks: one run of one container of a service, in one slot on one node. A task is never moved or restarted, but
//! replaced.
//!
//! Files in reading order: `state.rs`, `reason.rs`, `origin.rs`, `resources.rs`, `placement.rs`, `policy.rs`,
//! `volume.rs`, `listening.rs`, `assignment.rs`, `log_cursor.rs`. In other crates: `manager/core/src/task.rs`.

pub mod assignment;
pub mod generic;
pub mod listening;
pub mod log_cursor;
pub mod origin;
pub mod placement;
pub mod policy;
pub mod reason;
pub mod resources;
pub mod state;
pub mod volume;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crate::container::health::{HealthState, HealthStatus};
use crate::container::{ContainerNetwork, ContainerSpec};
use crate::id::{NodeId, ServiceId, TaskId};
use crate::meta::{Annotations, Meta};
use crate::network::endpoint::Port;
use crate::network::{Attachment, AttachmentSpec};
use crate::service::pre_deploy::Step;
use crate::standalone::settings::StandaloneSettings;
use crate::task::listening::{AwaitedPorts, Listening};
use crate::task::origin::Origin;
use crate::task::placement::Placement;
use crate::task::policy::RestartPolicy;
use crate::task::reason::{TaskReason, Wait};
use crate::task::resources::Requirements;
use crate::task::state::TaskState;
use crate::time::Timestamp;

/// Template from which tasks are created. A task's copy never changes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskSpec {
    /// Container of the task.
    pub container: ContainerSpec,
    /// Resource limits and reservations.
    pub resources: Requirements,
    /// Policy for replacing the task when it ends.
    pub restart: RestartPolicy,
    /// Constraints on the nodes.
    pub placement: Placement,
    /// Networks of the task.
    pub networks: Vec<AttachmentSpec>,
    /// Host-mode ports of the service's endpoint. Each task opens them on its node, so a change replaces the tasks.
    /// Managers overwrite the value in requests.
    pub host_ports: Vec<Port>,
    /// True if the task is attached to the ingress network, because it publishes ports or has outbound access. Managers
    /// overwrite the value in requests.
    pub gateway: bool,
    /// True if a task without any network gets a way out by the default bridge of its node. Clients request it together
    /// with [`ContainerNetwork::Bridge`], which is what remains where a node or a manager is older.
    pub node_bridge: bool,
    /// Counter of `service update --force`: a change replaces the tasks.
    pub force_update: u64,
    /// True for tasks of a job, which are expected to end and are not replaced after success. Written by managers.
    pub job: bool,
    /// Number of generic resources that each task reserves, by kind (`gpu`).
    pub generic: BTreeMap<String, u64>,
    /// Settings of a standalone container; the default for tasks of services.
    pub standalone: StandaloneSettings,
}

impl TaskSpec {
    /// Requests a way out for a new service whose user has named no network.
    pub fn request_way_out(&mut self) {
        (self.container.network, self.node_bridge) = (ContainerNetwork::Bridge, true);
    }
    /// True if the task is on the default bridge of its node.
    pub fn is_on_node_bridge(&self) -> bool {
        self.node_bridge
            && self.container.network == ContainerNetwork::Loopback
            && self.networks.is_empty()
            && !self.gateway
    }
    /// True if tasks of both specs run in the same way. Only the nodes on which they may run can differ.
    pub fn runs_as(&self, other: &TaskSpec) -> bool {
        let TaskSpec {
            container,
            resources,
            restart,
            placement: _,
            networks,
            host_ports,
            gateway,
            node_bridge: _,
            force_update,
            job,
            generic,
            standalone,
        } = self;
        container.runs_as(&other.container)
            && *resources == other.resources
            && *restart == other.restart
            && *networks == other.networks
            && *host_ports == other.host_ports
            && *gateway == other.gateway
            && self.is_on_node_bridge() == other.is_on_node_bridge()
            && *force_update == other.force_update
            && *job == other.job
            && *generic == other.generic
            && *standalone == other.standalone
    }
}

/// A task as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Task {
    /// Id of the task.
    pub id: TaskId,
    /// Version and times.
    pub meta: Meta,
    /// Service of the task, which may have been removed already.
    pub service: ServiceId,
    /// Name and labels of the service when the task was created.
    pub service_annotations: Arc<Annotations>,
    /// Number of the slot in a replicated service, from 1; 0 in a global one.
    pub slot: u64,
    /// Node of the task; empty until one is chosen. Never changes after that.
    pub node: NodeId,
    /// Time at which the scheduler assigned the task to its node; zero: it has not, or a manager before 0.6.0 has.
    pub assigned_at: Timestamp,
    /// Spec from which the task was created.
    pub spec: Arc<TaskSpec>,
    /// Value of [`crate::service::Service::spec_version`] when the task was created, or after a later rotation if it had finished.
    pub spec_version: u64,
    /// [`crate::service::releases::Release::number`] of the template from which the task was created; 0: unknown.
    pub release_number: u64,
    /// Due time of the [run](crate::job::run::Run) that the task belongs to; zero: none.
    pub run: Timestamp,
    /// State up to which the task may proceed; only increases.
    pub desired_state: TaskState,
    /// Addresses: one entry for each network of the task, and the ingress network last if the task needs it (for
    /// outbound access or published ports). Written by the allocator before a node is chosen.
    pub attachments: Vec<Attachment>,
    /// Last reported status; its state only increases.
    pub status: TaskStatus,
    /// Reasons for its creation and for its node.
    pub origin: Origin,
    /// Restarts that preceded this task.
    pub attempt: Attempt,
    /// Earliest start (after a restart delay); zero: at once.
    pub start_after: Timestamp,
    /// Task in the same slot that this one replaces because of a drain or an update, and that is stopped once this one
    /// runs; empty: none.
    pub relieves: TaskId,
    /// Ports on which the task must listen before it counts as running. Written at its creation.
    pub awaited: Option<Box<AwaitedPorts>>,
    /// Warning about a running task: the data of its volume is on another node. Written by the scheduler.
    pub notice: String,
    /// Generic resources with names that the task has on its node. Written by the scheduler.
    pub named_resources: Vec<generic::NamedResource>,
    /// The cluster's default log driver when the task got its node, if its spec names none. Written by the scheduler.
    pub default_log: Option<Arc<crate::container::LogDriver>>,
    /// Sources of its bind mounts that had files on its node, each with their
    /// [file system](crate::volume::directory::PathReport::file_system). Written by the scheduler.
    pub filled_directories: BTreeMap<String, u64>,
}

/// Reported status of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskStatus {
    /// State of the task.
    pub state: TaskState,
    /// Time of the observation, by the clock of the node that reported it. For display only.
    pub at: Timestamp,
    /// Time at which a manager stored the status, by the leader's clock. For decisions.
    pub applied_at: Timestamp,
    /// Time at which a manager first stored that the task runs, by the leader's clock; zero: never. Kept after the task
    /// has ended. On the task's node it is by that node's clock.
    pub running_since: Timestamp,
    /// Time at which a manager stored the end of a [provisional](HealthStatus::is_provisional) health; zero: it has not.
    pub confirmed_at: Timestamp,
    /// Time at which a manager stored that the task is unhealthy, which may be long before its end; zero: it is not.
    pub unhealthy_since: Timestamp,
    /// Short description of the current step.
    pub message: String,
    /// Reason of a failure or a delay as text for users; empty if there is none.
    pub err: String,
    /// The same reason for programs. No decision depends on `err`.
    pub reason: TaskReason,
    /// Status of the container, once it exists.
    pub container: Option<ContainerStatus>,
}

impl TaskStatus {
    /// Replaces the reason, with its text for users.
    pub fn set_err(&mut self, reason: TaskReason, err: impl Into<String>) {
        (self.reason, self.err) = (reason, err.into());
    }
    /// Returns what keeps the task from being assigned; none if it is assigned, or nothing has been found in its way.
    pub fn wait(&self) -> Option<Wait> {
        match self.reason {
            _ if self.state >= TaskState::Assigned => None,
            TaskReason::WaitsForNetwork => Some(Wait::Network),
            TaskReason::WaitsForService => Some(Wait::Service),
            TaskReason::WaitsForData => Some(Wait::Data),
            TaskReason::WaitsForNode => Some(Wait::Node),
            _ => None,
        }
    }
    /// Returns the result of the container's health checks, if it has any.
    pub fn health(&self) -> Option<&HealthStatus> {
        self.container.as_ref()?.health.as_ref()
    }
    /// Returns the ports on which the program has listened, if its node reports them.
    pub fn listening(&self) -> Option<&Listening> {
        self.container.as_ref()?.listening.as_deref()
    }
    /// True if only early health checks have succeeded.
    pub fn is_provisional(&self) -> bool {
        self.health().is_some_and(|health| health.is_provisional)
    }
    /// True if the health check has failed too often. Such a task gets no connections, and its node stops it.
    pub fn is_unhealthy(&self) -> bool {
        self.health().is_some_and(|health| health.state == HealthState::Unhealthy)
    }
}

/// Reported status of a task's container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ContainerStatus {
    /// Id of the container on the node.
    pub container_id: String,
    /// Process id on the node; 0 if the container does not run.
    pub pid: u32,
    /// Exit code, valid only in final states. After signal n: 128 + n.
    pub exit_code: i32,
    /// True if the container was killed because it exceeded its memory limit.
    pub oom_killed: bool,
    /// AppArmor profile and SELinux labels, if it has any. Boxed, because managers keep a status for each task.
    pub security: Option<Box<crate::container::security_label::SecurityLabels>>,
    /// Host-mode ports, each with the number that the node opened.
    pub ports: Vec<Port>,
    /// Addresses on networks for which the node assigns them, not the managers (`--config-from`).
    pub attachments: Vec<Attachment>,
    /// TCP ports that the image exposes.
    pub exposed: Vec<u16>,
    /// Ports on which the program has listened; none: the task has neither a network nor a health check, or its node does not report them.
    pub listening: Option<Box<Listening>>,
    /// Paths at which the image declares a volume, except those that are part of a mount.
    pub image_volumes: Vec<String>,
    /// Targets of the bind mounts through which it has written.
    pub changed_mounts: Vec<String>,
    /// Result of the health checks; none: the container has no check.
    pub health: Option<HealthStatus>,
    /// Reason why the container has no user namespace although it asks for one, such as `it is privileged`; otherwise empty.
    pub without_userns: String,
}

/// Restarts that preceded a task in its slot and with its spec. Copied from each task to its replacement, so that no
/// leader needs to remember it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Attempt {
    /// Number of restarts (in the current window, if the policy has one).
    pub count: u64,
    /// Start of the window for `count`.
    pub window_start: Timestamp,
    /// Number of early failures in a row; only counted while the delay may grow.
    pub failures: u32,
    /// Number of tasks in a row that nodes have rejected for a missing directory.
    pub rejections: u32,
    /// End of the first of the short-lived tasks in a row, which may have left the history; zero if there is none.
    pub failing_since: Timestamp,
}

/// Value of [`Task::service`] for a container that a user started on the node, and that belongs to no service.
pub const STANDALONE: &str = "standalone";

impl Task {
    /// Returns the beginning of the failures in a row that the end of this task continues.
    pub fn failing_since(&self) -> Timestamp {
        const RECOVERED_AFTER_MS: u64 = 60_000;
        let TaskStatus { running_since, applied_at, .. } = self.status;
        let has_recovered = !running_since.is_zero() && applied_at.0 >= running_since.0 + RECOVERED_AFTER_MS;
        if has_recovered || self.attempt.failing_since.is_zero() {
            applied_at
        } else {
            self.attempt.failing_since
        }
    }
    /// Returns the name of the container: `service.slot.id`, or `service.node.id` in a global service.
    pub fn full_name(&self) -> String {
        if self.is_standalone() {
            return self.name();
        }
        format!("{}.{}", self.name(), self.id)
    }
    /// Returns the name of the task for users: `service.slot`, or `service.node` in a global service, or
    /// `service.pre-deploy` for a step.
    pub fn name(&self) -> String {
        if let Some(step) = Step::of(&self.service) {
            return format!("{}.{}", self.service_annotations.name, step.as_str());
        }
        match self.slot {
            _ if self.is_standalone() => self.service_annotations.name.clone(),
            0 => format!("{}.{}", self.service_annotations.name, self.node),
            slot => format!("{}.{slot}", self.service_annotations.name),
        }
    }
    /// True for a standalone container: see [`STANDALONE`].
    pub fn is_standalone(&self) -> bool {
        self.service.as_str() == STANDALONE
    }
    /// Returns the addresses at one attachment of the task, assigned by the managers or by the node.
    pub fn addrs_on<'a>(&'a self, attachment: &'a Attachment) -> &'a [IpAddr] {
        let given = self.status.container.iter().flat_map(|container| &container.attachments);
        let mut given = given.filter(|given| given.network == attachment.network);
        given.next().filter(|_| attachment.addrs.is_empty()).map_or(&attachment.addrs, |given| &given.addrs)
    }
    /// True if the node rejected the task because a directory does not exist, which another node may have.
    pub fn lacks_folder(&self) -> bool {
        self.status.state == TaskState::Rejected && self.status.reason == TaskReason::NoBindSource
    }
    /// Returns the time from which the program could write, by the leader's clock; none if it is not known to have started.
    /// A program that ends early is never reported as running, so its time is the earliest possible one.
    pub fn started_at(&self) -> Option<Timestamp> {
        let status = &self.status;
        if !status.running_since.is_zero() {
            return Some(status.running_since);
        }
        let has_exited =
            matches!(status.state, TaskState::Failed | TaskState::Shutdown) && status.container.is_some();
        (has_exited || status.state == TaskState::Complete)
            .then(|| self.assigned_at.max(self.meta.created_at))
    }
    /// Returns the log driver of the task's spec, or else the default that the task was given.
    pub fn log_driver(&self) -> crate::container::LogDriver {
        let own = &self.spec.container.log;
        self.default_log.as_ref().map_or_else(|| own.clone(), |default| own.over(default))
    }
    /// True if the task has ended and its slot was removed. It stays only for its logs.
    pub fn is_only_history(&self) -> bool {
        self.desired_state == TaskState::Remove && !self.is_live()
    }
    /// True until the task has ended.
    pub fn is_live(&self) -> bool {
        !self.status.state.is_terminal()
    }
    /// True if the task runs, and is about to stop on request or because it is unhealthy.
    pub fn is_stopping(&self) -> bool {
        self.status.state == TaskState::Running && (!self.is_wanted() || self.status.is_unhealthy())
    }
    /// True if the task runs and stays, as far as the managers can know.
    pub fn is_up(&self) -> bool {
        self.status.state == TaskState::Running
            && !self.is_stopping()
            && self.status.reason != TaskReason::NodeDown
    }
    /// True if the task is up, and has passed its health check or was seen to listen.
    pub fn accepts_connections(&self) -> bool {
        let listens = self.status.listening().is_some_and(|listening| listening.is_open);
        self.is_up() && (listens || self.status.health().is_some())
    }
    /// True if the task has no health check, and its node reports that it has not listened yet. It gets no connections
    /// while another task of its service [accepts them](Task::accepts_connections).
    pub fn is_closed(&self) -> bool {
        self.status.health().is_none() && self.status.listening().is_some_and(|listening| !listening.is_open)
    }
    /// True if its predecessor was healthy without listening on any port that its image exposes.
    pub fn follows_worker(&self) -> bool {
        self.awaited.as_ref().is_some_and(|awaited| awaited.ports.is_empty())
    }
    /// True if the task should run, now or later.
    pub fn is_wanted(&self) -> bool {
        self.desired_state <= TaskState::Running
    }
}
