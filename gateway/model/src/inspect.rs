//! JSON of objects for `inspect`, with Docker's field names and units (durations in nanoseconds).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Map, Value, json};
use swarm_proto::v1;
use swarm_types::meta::{Labels, Meta};
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::generic::NamedResource;
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::{FailureAction, RestartPolicy, UpdateOrder, UpdatePolicy};
use swarm_types::task::resources::{Requirements, Resources};
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task, TaskSpec};

use crate::{container, endpoint, extension, sent};

/// Separates the kind of a generic resource from the name of a single one, such as `gpu=UUID1`. Services can only reserve
/// numbers, so a task that needs a certain one waits for a node.
pub(crate) const NAMED: char = '=';

/// Returns a service. `networks`: the networks of its addresses, as far as they are known.
pub fn service(service: &Service, networks: &[Network]) -> Value {
    let mut out = head(service.id, &service.meta);
    out.insert("Spec".into(), spec(&service.spec));
    if let Some(previous) = service.previous_spec() {
        out.insert("PreviousSpec".into(), spec(previous));
    }
    extension::add(&mut out, &service.spec);
    out.insert("Endpoint".into(), endpoint::service(service, networks));
    if let Some(status) = &service.shown_update_status() {
        let mut update = Map::new();
        update.insert("State".into(), status.state.as_str().into());
        update.insert("StartedAt".into(), status.started_at.to_string().into());
        if !status.completed_at.is_zero() {
            update.insert("CompletedAt".into(), status.completed_at.to_string().into());
        }
        update.insert("Message".into(), status.message.clone().into());
        out.insert("UpdateStatus".into(), Value::Object(update));
    }
    Value::Object(out)
}

/// Returns a service's spec, with the values that a client has sent.
pub fn spec(spec: &ServiceSpec) -> Value {
    let mut shown = effective(spec);
    sent::restore(&mut shown, &spec.sent);
    shown
}

/// Returns a service's spec with the values that have an effect.
pub(crate) fn effective(spec: &ServiceSpec) -> Value {
    let mode = match spec.mode {
        Mode::Replicated { replicas } => json!({"Replicated": {"Replicas": replicas}}),
        Mode::Global => json!({"Global": {}}),
        Mode::ReplicatedJob { completions, concurrent } => {
            json!({"ReplicatedJob": {"MaxConcurrent": concurrent, "TotalCompletions": completions}})
        }
        Mode::GlobalJob => json!({"GlobalJob": {}}),
    };
    object([
        ("Name", spec.annotations.name.as_str().into()),
        ("Labels", labels(&spec.annotations.labels)),
        ("TaskTemplate", template(&spec.task)),
        ("Mode", mode),
        ("UpdateConfig", update(&spec.update)),
        ("RollbackConfig", update(spec.rollback_policy())),
        ("EndpointSpec", endpoint::spec(&spec.endpoint)),
    ])
}

/// Returns a task. `unfit`: why nodes do not fit a task that waits for one. `networks`: the task's networks, as far as
/// they are known.
pub fn task(task: &Task, unfit: &[v1::NodeReason], networks: &[Network]) -> Value {
    let mut out = head(task.id, &task.meta);
    out.insert("Name".into(), task.name().into());
    out.insert("Labels".into(), json!({}));
    out.insert("Spec".into(), template(&task.spec));
    out.insert("ServiceID".into(), task.service.to_string().into());
    if task.slot > 0 {
        out.insert("Slot".into(), task.slot.into());
    }
    out.insert("NodeID".into(), task.node.to_string().into());
    let mut status = Map::new();
    status.insert("Timestamp".into(), task.status.at.to_string().into());
    status.insert("State".into(), task.status.state.as_str().into());
    status.insert("Message".into(), task.status.message.clone().into());
    text(&mut status, "Err", &task.status.err);
    text(&mut status, "Notice", &task.notice);
    if let Some(container) = container_status(task).as_deref() {
        let health = container.health.as_ref().map(container::health_status);
        let without_userns = task.spec.container.privileges.userns.reason_for_none(container);
        let mut container = json!({
            "ContainerID": container.container_id, "PID": container.pid,
            "ExitCode": container.exit_code, "OOMKilled": container.oom_killed,
        });
        if let Some(health) = health {
            container["Health"] = health;
        }
        if let Some(reason) = without_userns {
            container["WithoutUserns"] = reason.into();
        }
        status.insert("ContainerStatus".into(), container);
    }
    let ports = task.status.container.as_ref().map(|c| c.ports.as_slice()).unwrap_or_default();
    if !ports.is_empty() {
        status.insert(
            "PortStatus".into(),
            json!({"Ports": ports.iter().map(endpoint::port).collect::<Vec<_>>()}),
        );
    }
    out.insert("Status".into(), Value::Object(status));
    out.insert("Network".into(), endpoint::connected(&task.spec).into());
    if !task.attachments.is_empty() {
        out.insert("NetworksAttachments".into(), endpoint::attachments(task, networks));
    }
    out.insert("DesiredState".into(), task.desired_state.as_str().into());
    let reserved = task.spec.generic.iter().filter(|_| task.status.state >= TaskState::Assigned);
    let assigned =
        Vec::from_iter(by_name(reserved, task.named_resources.iter()).iter().map(generic_resource));
    if !assigned.is_empty() {
        out.insert("GenericResources".into(), assigned.into());
    }
    out.insert("Attempt".into(), task.attempt.count.into());
    if !unfit.is_empty() {
        let reasons = unfit.iter();
        let reasons: Vec<_> = reasons
            .map(|r| json!({"NodeID": r.node_id, "Hostname": r.node_name, "Reason": r.reason}))
            .collect();
        out.insert("UnfitNodes".into(), reasons.into());
    }
    Value::Object(out)
}

/// Returns a node with the problems of its networks.
pub fn node(node: &Node, manager: Option<&v1::ManagerStatus>, problems: &[v1::NetworkProblem]) -> Value {
    let mut out = head(node.id, &node.meta);
    let mut spec = Map::new();
    text(&mut spec, "Name", &node.spec.annotations.name);
    spec.insert("Labels".into(), labels(&node.spec.annotations.labels));
    spec.insert("Role".into(), node.spec.role.as_str().into());
    spec.insert("Availability".into(), node.spec.availability.as_str().into());
    out.insert("Spec".into(), Value::Object(spec));
    let about = &node.description;
    let mut description = json!({
        "Hostname": about.hostname,
        "Platform": {"Architecture": about.platform.architecture, "OS": about.platform.os},
        "Resources": amounts(about.capacity(), &by_name(about.generic.iter(), about.named_resources.iter())),
        "Engine": {
            "EngineVersion": about.engine_version,
            "EngineBuild": about.engine_build,
            "Labels": labels(&about.engine_labels),
        },
        "MissingControllers": about.missing_controllers,
    });
    if about.host_reserve != Resources::default() {
        description["HostReserve"] = amounts(about.host_reserve, &BTreeMap::new());
    }
    out.insert("Description".into(), description);
    out.insert("Network".into(), endpoint::node(node, problems));
    let mut status = Map::new();
    status.insert("State".into(), node.status.state.as_str().into());
    text(&mut status, "Message", &node.status.message);
    status.insert("Addr".into(), node.status.addr.clone().into());
    out.insert("Status".into(), Value::Object(status));
    if let Some(manager) = manager {
        let mut status = Map::new();
        if manager.leader {
            status.insert("Leader".into(), true.into());
        }
        let reachable = if manager.reachable { "reachable" } else { "unreachable" };
        status.insert("Reachability".into(), reachable.into());
        status.insert("Addr".into(), manager.addr.clone().into());
        out.insert("ManagerStatus".into(), Value::Object(status));
    }
    Value::Object(out)
}

pub(crate) fn head(id: impl ToString, meta: &Meta) -> Map<String, Value> {
    let mut out = Map::new();
    out.insert("ID".into(), id.to_string().into());
    out.insert("Version".into(), json!({"Index": meta.version}));
    out.insert("CreatedAt".into(), meta.created_at.to_string().into());
    out.insert("UpdatedAt".into(), meta.updated_at.to_string().into());
    out
}

fn template(task: &TaskSpec) -> Value {
    let placement = json!({
        "Constraints": task.placement.constraints.iter().map(Constraint::written).collect::<Vec<_>>(),
        "Preferences": task.placement.spread.iter()
            .map(|over| json!({"Spread": {"SpreadDescriptor": over.to_string()}})).collect::<Vec<_>>(),
        "MaxReplicas": task.placement.max_replicas_per_node,
        "Platforms": task.placement.platforms.iter()
            .map(|p| json!({"Architecture": p.architecture, "OS": p.os})).collect::<Vec<_>>(),
    });
    let mut out = object([
        ("ContainerSpec", container::spec(&task.container)),
        ("Resources", resources(&task.resources, &task.generic)),
        ("RestartPolicy", restart(&task.restart)),
        ("Placement", placement),
        ("ForceUpdate", json!(task.force_update)),
        ("Runtime", "container".into()),
    ]);
    if let Some(log) = container::log_driver(&task.container) {
        out["LogDriver"] = log;
    }
    let networks = endpoint::networks(task);
    if !networks.is_empty() {
        out["Networks"] = networks.into();
    }
    out
}

fn resources(r: &Requirements, generic: &BTreeMap<String, u64>) -> Value {
    let mut limits = Map::new();
    number(&mut limits, "NanoCPUs", r.limits.nano_cpus);
    number(&mut limits, "MemoryBytes", r.limits.memory_bytes);
    number(&mut limits, "Pids", r.limits.pids);
    object([("Limits", Value::Object(limits)), ("Reservations", amounts(r.reservations, generic))])
}

fn amounts(r: Resources, generic: &BTreeMap<String, u64>) -> Value {
    let mut out = Map::new();
    number(&mut out, "NanoCPUs", r.nano_cpus);
    number(&mut out, "MemoryBytes", r.memory_bytes);
    if !generic.is_empty() {
        out.insert("GenericResources".into(), generic.iter().map(generic_resource).collect());
    }
    Value::Object(out)
}

fn generic_resource((kind, value): (&String, &u64)) -> Value {
    match kind.split_once(NAMED) {
        Some((kind, name)) => json!({"NamedResourceSpec": {"Kind": kind, "Value": name}}),
        None => json!({"DiscreteResourceSpec": {"Kind": kind, "Value": value}}),
    }
}

/// Replaces the number of each kind that has names by an entry for each name.
fn by_name<'a>(
    counts: impl Iterator<Item = (&'a String, &'a u64)>,
    named: impl Iterator<Item = &'a NamedResource>,
) -> BTreeMap<String, u64> {
    let mut all: BTreeMap<String, u64> = counts.map(|(kind, number)| (kind.clone(), *number)).collect();
    for NamedResource { kind, name } in named {
        all.remove(kind);
        all.insert(format!("{kind}{NAMED}{name}"), 1);
    }
    all
}

fn restart(policy: &RestartPolicy) -> Value {
    let mut out = json!({
        "Condition": policy.condition.as_str(), "Delay": nanos(policy.delay),
        "MaxAttempts": policy.max_attempts, "Window": nanos(policy.window),
    });
    if let Some(limit) = policy.max_delay {
        out["MaxDelay"] = json!(nanos(limit));
    }
    out
}

fn update(policy: &UpdatePolicy) -> Value {
    json!({
        "Parallelism": policy.parallelism, "Delay": nanos(policy.delay),
        "FailureAction": action(policy.failure_action), "Monitor": nanos(policy.monitor),
        "MaxFailureRatio": f64::from(policy.max_failure_permille) / 1000.0,
        "Order": order(policy.order),
    })
}

/// Returns Docker's name of the action after a failed update.
pub fn action(action: FailureAction) -> &'static str {
    match action {
        FailureAction::Pause => "pause",
        FailureAction::Continue => "continue",
        FailureAction::Rollback => "rollback",
    }
}

/// Returns Docker's name of the update order.
pub fn order(order: UpdateOrder) -> &'static str {
    match order {
        UpdateOrder::StopFirst => "stop-first",
        UpdateOrder::StartFirst => "start-first",
    }
}

/// Returns labels as a JSON object.
pub fn labels(labels: &Labels) -> Value {
    labels.iter().map(|(k, v)| (k.clone(), Value::from(v.clone()))).collect::<Map<_, _>>().into()
}

/// Returns an object with these fields, in this order. `json!` would copy each value with all that it contains.
pub(crate) fn object<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Object(fields.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
}

pub(crate) fn nanos(d: Duration) -> Value {
    u64::try_from(d.as_nanos()).unwrap_or(u64::MAX).into()
}

pub(crate) fn text(out: &mut Map<String, Value>, key: &str, value: &str) {
    if !value.is_empty() {
        out.insert(key.into(), value.into());
    }
}

pub(crate) fn number(out: &mut Map<String, Value>, key: &str, value: u64) {
    if value > 0 {
        out.insert(key.into(), value.into());
    }
}

pub(crate) fn list(out: &mut Map<String, Value>, key: &str, values: &[String]) {
    if !values.is_empty() {
        out.insert(key.into(), values.into());
    }
}

/// Returns the container of a task. Docker has one in every state from `starting` on, and clients rely on that. Its ID is known
/// before the node has reported it.
pub fn container_status(task: &Task) -> Option<Cow<'_, ContainerStatus>> {
    let state = task.status.state;
    let container_id = || if state == TaskState::Starting { task.id.to_string() } else { String::new() };
    let unreported = || ContainerStatus { container_id: container_id(), ..ContainerStatus::default() };
    let reported = task.status.container.as_ref().map(Cow::Borrowed);
    reported.or_else(|| (state >= TaskState::Starting).then(|| Cow::Owned(unreported())))
}
