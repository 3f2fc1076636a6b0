//! Tasks, their specs and their status.

use std::sync::Arc;

use swarm_types::container::health::HealthStatus;
use swarm_types::meta::Annotations;
use swarm_types::network::{Attachment, AttachmentSpec};
use swarm_types::standalone::isolation::Isolation;
use swarm_types::standalone::kernel_limits::KernelLimits;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::generic::NamedResource;
use swarm_types::task::listening::{AwaitedPorts, Listening};
use swarm_types::task::placement::{Constraint, Placement, Platform, Subject};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::resources::{Limits, Requirements, Resources};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Attempt, ContainerStatus, Task, TaskSpec, TaskStatus};
use swarm_types::time::Timestamp;

use super::network::ports;
use super::stored_reason;
use super::task_origin::{origin_in, origin_out};
use super::{Malformed, id, nested, required};
use crate::v1;
use v1::task_status::Reason;

impl From<&TaskSpec> for v1::TaskSpec {
    fn from(s: &TaskSpec) -> Self {
        v1::TaskSpec {
            container: Some((&s.container).into()),
            limits: Some((&s.resources.limits).into()),
            reservations: Some(s.resources.reservations.into()),
            restart: Some((&s.restart).into()),
            placement: Some((&s.placement).into()),
            force_update: s.force_update,
            networks: s.networks.iter().map(Into::into).collect(),
            host_ports: s.host_ports.iter().map(Into::into).collect(),
            gateway: s.gateway,
            node_bridge: s.node_bridge,
            job: s.job,
            generic: s.generic.clone(),
            standalone: (s.standalone != StandaloneSettings::default()).then(|| (&s.standalone).into()),
        }
    }
}

impl TryFrom<v1::TaskSpec> for TaskSpec {
    type Error = Malformed;
    fn try_from(s: v1::TaskSpec) -> Result<Self, Malformed> {
        let networks: Result<_, Malformed> = s.networks.into_iter().map(AttachmentSpec::try_from).collect();
        Ok(TaskSpec {
            container: nested(s.container, "container")?,
            resources: Requirements {
                limits: required(s.limits, "limits")?.into(),
                reservations: required(s.reservations, "reservations")?.into(),
            },
            restart: nested(s.restart, "restart")?,
            placement: nested(s.placement, "placement")?,
            force_update: s.force_update,
            networks: networks.map_err(|e| e.within("networks"))?,
            host_ports: ports(s.host_ports)?,
            gateway: s.gateway,
            node_bridge: s.node_bridge,
            job: s.job,
            generic: s.generic,
            standalone: s
                .standalone
                .map_or_else(|| Ok(StandaloneSettings::default()), |one| nested(Some(one), "standalone"))?,
        })
    }
}

impl From<&Limits> for v1::Limits {
    fn from(l: &Limits) -> Self {
        v1::Limits { nano_cpus: l.nano_cpus, memory_bytes: l.memory_bytes, pids: l.pids }
    }
}

impl From<v1::Limits> for Limits {
    fn from(l: v1::Limits) -> Self {
        Limits { nano_cpus: l.nano_cpus, memory_bytes: l.memory_bytes, pids: l.pids }
    }
}

impl From<&StandaloneSettings> for v1::StandaloneSettings {
    fn from(s: &StandaloneSettings) -> Self {
        v1::StandaloneSettings {
            domain_name: s.domain_name.clone(),
            cpu_shares: s.cpu_shares,
            cpus: s.cpus.clone(),
            memory_nodes: s.memory_nodes.clone(),
            memory_reservation_bytes: s.memory_reservation_bytes,
            memory_and_swap_bytes: s.memory_and_swap_bytes,
            isolation: (s.isolation != Isolation::default()).then(|| (&s.isolation).into()),
            kernel_limits: (s.kernel_limits != KernelLimits::default()).then(|| (&s.kernel_limits).into()),
            disk_bytes: s.disk_bytes,
        }
    }
}

impl TryFrom<v1::StandaloneSettings> for StandaloneSettings {
    type Error = Malformed;
    fn try_from(s: v1::StandaloneSettings) -> Result<Self, Malformed> {
        let isolation = s.isolation.map(Isolation::try_from).transpose();
        Ok(StandaloneSettings {
            domain_name: s.domain_name,
            cpu_shares: s.cpu_shares,
            cpus: s.cpus,
            memory_nodes: s.memory_nodes,
            memory_reservation_bytes: s.memory_reservation_bytes,
            memory_and_swap_bytes: s.memory_and_swap_bytes,
            isolation: isolation.map_err(|e| e.within("isolation"))?.unwrap_or_default(),
            kernel_limits: s.kernel_limits.map(Into::into).unwrap_or_default(),
            disk_bytes: s.disk_bytes,
        })
    }
}

impl From<Resources> for v1::Resources {
    fn from(r: Resources) -> Self {
        v1::Resources { nano_cpus: r.nano_cpus, memory_bytes: r.memory_bytes }
    }
}

impl From<v1::Resources> for Resources {
    fn from(r: v1::Resources) -> Self {
        Resources { nano_cpus: r.nano_cpus, memory_bytes: r.memory_bytes }
    }
}

impl From<&NamedResource> for v1::NamedResource {
    fn from(r: &NamedResource) -> Self {
        v1::NamedResource { kind: r.kind.clone(), name: r.name.clone() }
    }
}

impl From<v1::NamedResource> for NamedResource {
    fn from(r: v1::NamedResource) -> Self {
        NamedResource { kind: r.kind, name: r.name }
    }
}

impl From<&Platform> for v1::Platform {
    fn from(p: &Platform) -> Self {
        v1::Platform { os: p.os.clone(), architecture: p.architecture.clone() }
    }
}

impl From<v1::Platform> for Platform {
    fn from(p: v1::Platform) -> Self {
        Platform { os: p.os, architecture: p.architecture }
    }
}

impl From<&Placement> for v1::Placement {
    fn from(p: &Placement) -> Self {
        v1::Placement {
            constraints: p.constraints.iter().map(Constraint::written).collect(),
            platforms: p.platforms.iter().map(Into::into).collect(),
            max_replicas_per_node: p.max_replicas_per_node,
            spread: p.spread.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<v1::Placement> for Placement {
    type Error = Malformed;
    fn try_from(p: v1::Placement) -> Result<Self, Malformed> {
        let parse = |text: &String| Constraint::parse(text).map_err(|e| Malformed::new("constraints", e));
        let spread = |text: &String| {
            Subject::parse_label(text)
                .ok_or_else(|| Malformed::new("spread", format!("invalid label `{text}`")))
        };
        Ok(Placement {
            spread: p.spread.iter().map(spread).collect::<Result<_, _>>()?,
            constraints: p.constraints.iter().map(parse).collect::<Result<_, _>>()?,
            platforms: p.platforms.into_iter().map(Into::into).collect(),
            max_replicas_per_node: p.max_replicas_per_node,
        })
    }
}

impl From<&Task> for v1::Task {
    fn from(t: &Task) -> Self {
        v1::Task { spec: Some(t.spec.as_ref().into()), ..without_spec(t) }
    }
}

/// Converts a task without its spec, for log entries whose reader already has the spec: see `store.proto`.
pub(super) fn without_spec(t: &Task) -> v1::Task {
    v1::Task {
        id: t.id.to_string(),
        meta: Some(t.meta.into()),
        service_id: t.service.to_string(),
        service_annotations: Some(t.service_annotations.as_ref().into()),
        slot: t.slot,
        node_id: t.node.to_string(),
        spec: None,
        spec_version: t.spec_version,
        release_number: t.release_number,
        desired_state: t.desired_state.number(),
        run_ms: t.run.0,
        status: Some((&t.status).into()),
        origin: origin_out(t.origin),
        attempt_count: t.attempt.count,
        attempt_window_start_ms: t.attempt.window_start.0,
        attempt_failures: t.attempt.failures,
        attempt_rejections: t.attempt.rejections,
        attempt_failing_since_ms: t.attempt.failing_since.0,
        assigned_at_ms: t.assigned_at.0,
        start_after_ms: t.start_after.0,
        attachments: t.attachments.iter().map(Into::into).collect(),
        relieves_id: t.relieves.to_string(),
        awaited: t.awaited.as_deref().map(Into::into),
        notice: t.notice.clone(),
        filled_directories: t.filled_directories.clone(),
        named_resources: t.named_resources.iter().map(Into::into).collect(),
        default_log: t.default_log.as_deref().map(Into::into),
    }
}

impl TryFrom<v1::Task> for Task {
    type Error = Malformed;
    fn try_from(mut t: v1::Task) -> Result<Self, Malformed> {
        let spec = Arc::new(nested(t.spec.take(), "spec")?);
        with_spec(t, spec)
    }
}

/// Converts a message to a task with this spec.
pub(super) fn with_spec(t: v1::Task, spec: Arc<TaskSpec>) -> Result<Task, Malformed> {
    Ok(Task {
        id: id(&t.id, "id")?,
        meta: required(t.meta, "meta")?.into(),
        service: id(&t.service_id, "service_id")?,
        service_annotations: Arc::new(Annotations::from(required(
            t.service_annotations,
            "service_annotations",
        )?)),
        slot: t.slot,
        node: id(&t.node_id, "node_id")?,
        spec,
        release_number: t.release_number,
        spec_version: t.spec_version,
        desired_state: state(t.desired_state, "desired_state")?,
        run: Timestamp(t.run_ms),
        status: nested(t.status, "status")?,
        origin: origin_in(t.origin),
        attempt: Attempt {
            count: t.attempt_count,
            window_start: Timestamp(t.attempt_window_start_ms),
            failures: t.attempt_failures,
            rejections: t.attempt_rejections,
            failing_since: Timestamp(t.attempt_failing_since_ms),
        },
        start_after: Timestamp(t.start_after_ms),
        attachments: attachments(t.attachments)?,
        relieves: id(&t.relieves_id, "relieves_id")?,
        assigned_at: Timestamp(t.assigned_at_ms),
        awaited: t.awaited.map(AwaitedPorts::try_from).transpose()?.map(Box::new),
        notice: t.notice,
        filled_directories: t.filled_directories,
        named_resources: t.named_resources.into_iter().map(Into::into).collect(),
        default_log: t.default_log.map(|log| Arc::new(log.into())),
    })
}

fn attachments(all: Vec<v1::Attachment>) -> Result<Vec<Attachment>, Malformed> {
    let all: Result<_, Malformed> = all.into_iter().map(Attachment::try_from).collect();
    all.map_err(|e| e.within("attachments"))
}

fn state(number: u32, field: &str) -> Result<TaskState, Malformed> {
    TaskState::from_number(number)
        .ok_or_else(|| Malformed::new(field, format!("invalid task state {number}")))
}

impl From<&TaskStatus> for v1::TaskStatus {
    fn from(s: &TaskStatus) -> Self {
        v1::TaskStatus {
            state: s.state.number(),
            at_ms: s.at.0,
            applied_at_ms: s.applied_at.0,
            running_since_ms: s.running_since.0,
            confirmed_at_ms: s.confirmed_at.0,
            unhealthy_since_ms: s.unhealthy_since.0,
            message: s.message.clone(),
            err: s.err.clone(),
            container: s.container.as_ref().map(|c| v1::ContainerStatus {
                container_id: c.container_id.clone(),
                pid: c.pid,
                exit_code: c.exit_code,
                oom_killed: c.oom_killed,
                security: c.security.as_deref().map(Into::into),
                ports: c.ports.iter().map(Into::into).collect(),
                attachments: c.attachments.iter().map(Into::into).collect(),
                health: c.health.as_ref().map(Into::into),
                exposed: c.exposed.iter().copied().map(u32::from).collect(),
                listening: c.listening.as_deref().map(Into::into),
                without_userns: c.without_userns.clone(),
                image_volumes: c.image_volumes.clone(),
                changed_mounts: c.changed_mounts.clone(),
            }),
            reason: Reason::from(s.reason).into(),
        }
    }
}

impl From<TaskReason> for Reason {
    fn from(reason: TaskReason) -> Self {
        match reason {
            TaskReason::Other | TaskReason::WaitsForNetwork | TaskReason::WaitsForNode => Reason::Other,
            TaskReason::NoBindSource => Reason::NoBindSource,
            TaskReason::NodeDown => Reason::NodeDown,
            TaskReason::ExitCode => Reason::ExitCode,
            TaskReason::WaitsForService => Reason::WaitsForService,
            TaskReason::WaitsForVolume => Reason::WaitsForVolume,
            TaskReason::WaitsForGpu => Reason::WaitsForGpu,
            TaskReason::WaitsForData => Reason::WaitsForData,
            TaskReason::Killed => Reason::Killed,
        }
    }
}

impl v1::TaskStatus {
    /// Returns the reason on which programs act.
    pub fn task_reason(&self) -> TaskReason {
        let reason = match Reason::try_from(self.reason) {
            Ok(Reason::NotSent) => stored_reason::task(&self.err),
            Ok(Reason::NoBindSource) => TaskReason::NoBindSource,
            Ok(Reason::NodeDown) => TaskReason::NodeDown,
            Ok(Reason::ExitCode) => TaskReason::ExitCode,
            Ok(Reason::WaitsForService) => TaskReason::WaitsForService,
            Ok(Reason::WaitsForVolume) => TaskReason::WaitsForVolume,
            Ok(Reason::WaitsForGpu) => TaskReason::WaitsForGpu,
            Ok(Reason::WaitsForData) => TaskReason::WaitsForData,
            Ok(Reason::Killed) => TaskReason::Killed,
            // A newer version may send reasons that this one does not have.
            Ok(Reason::Other) | Err(_) => TaskReason::Other,
        };
        stored_reason::with_wait(reason, state(self.state, "state").ok(), &self.err)
    }
}

/// Converts the numbers of TCP ports.
pub(super) fn port_numbers(numbers: Vec<u32>) -> Result<Vec<u16>, Malformed> {
    let number = |number: u32| u16::try_from(number).map_err(|e| Malformed::new("exposed", e));
    numbers.into_iter().map(number).collect()
}

fn container_status(c: v1::ContainerStatus) -> Result<ContainerStatus, Malformed> {
    Ok(ContainerStatus {
        container_id: c.container_id,
        pid: c.pid,
        exit_code: c.exit_code,
        oom_killed: c.oom_killed,
        security: c.security.map(|labels| Box::new(labels.into())),
        ports: ports(c.ports).map_err(|e| e.within("container"))?,
        attachments: attachments(c.attachments).map_err(|e| e.within("container"))?,
        health: c.health.map(HealthStatus::try_from).transpose()?,
        exposed: port_numbers(c.exposed)?,
        listening: c.listening.map(Listening::try_from).transpose()?.map(Box::new),
        without_userns: c.without_userns,
        image_volumes: c.image_volumes,
        changed_mounts: c.changed_mounts,
    })
}

impl TryFrom<v1::TaskStatus> for TaskStatus {
    type Error = Malformed;
    fn try_from(s: v1::TaskStatus) -> Result<Self, Malformed> {
        Ok(TaskStatus {
            reason: s.task_reason(),
            state: state(s.state, "state")?,
            at: Timestamp(s.at_ms),
            applied_at: Timestamp(s.applied_at_ms),
            running_since: Timestamp(s.running_since_ms),
            confirmed_at: Timestamp(s.confirmed_at_ms),
            unhealthy_since: Timestamp(s.unhealthy_since_ms),
            message: s.message,
            err: s.err,
            container: s.container.map(container_status).transpose()?,
        })
    }
}
