//! Differences between two specs, with the key names of stack files.

pub(crate) mod container;
pub(crate) mod value;

use std::collections::BTreeSet;
use std::fmt::Write;

use swarm_types::job::schedule::JobSchedule;
use swarm_types::meta::Labels;
use swarm_types::network::endpoint::{EndpointSpec, Port};
use swarm_types::network::{Network, NetworkSpec};
use swarm_types::service::{DependencyCondition, Mode, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::Placement;
use swarm_types::task::policy::{FailureAction, RestartPolicy, UpdateOrder, UpdatePolicy};
use swarm_types::task::resources::{Limits, Requirements, Resources};
use swarm_types::volume::backup::{BackupMethod, BackupPolicy};

use crate::model;
use crate::specs::{NAMESPACE_LABEL, REVISION_LABEL};
use crate::value::scalar::{Ratio, Time};
use value::{Fields, written};

/// A field with different values. An empty text means that there is no value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// Key as in a file: `deploy.replicas`, `environment.MODE`.
    pub field: String,
    pub old: String,
    pub new: String,
}

impl Difference {
    /// True if the field is an environment variable.
    pub fn is_of_variable(&self) -> bool {
        self.field.starts_with("environment.")
    }
}

/// Returns the differences between two specs of a service.
pub fn differences(old: &ServiceSpec, new: &ServiceSpec, networks: &[Network]) -> Vec<Difference> {
    between(&service(old, networks), &service(new, networks))
}

/// Formats differences as one line of text.
pub(crate) fn list(differences: &[Difference]) -> String {
    let mut text = String::new();
    let shown = |value: &str| if value.is_empty() { "nothing".to_owned() } else { value.to_owned() };
    for Difference { field, old, new } in differences {
        let comma = if text.is_empty() { "" } else { ", " };
        let _ = write!(text, "{comma}{field}: {} → {}", shown(old), shown(new));
    }
    text
}

pub(super) fn labels(old: &Labels, new: &Labels) -> Vec<Difference> {
    let fields = |labels: &Labels| {
        let mut fields = Fields::default();
        fields.pairs("labels", labels.iter().filter(|(key, _)| !is_own(key)));
        fields
    };
    between(&fields(old), &fields(new))
}

pub(super) fn backup(old: Option<&BackupPolicy>, new: &BackupPolicy) -> Vec<Difference> {
    let fields = |policy: &BackupPolicy| {
        let mut fields = Fields::default();

        fields.put("x-backup.schedule", policy.schedule_text());
        fields.put("x-backup.keep", policy.keep);
        fields.put("x-backup.method", policy.method.as_str());
        if let BackupMethod::Dump(command) = &policy.method {
            fields.put("x-backup.dump", command);
        }
        fields
    };
    between(&old.map(fields).unwrap_or_default(), &fields(new))
}

pub(super) fn network(old: &NetworkSpec, new: &NetworkSpec) -> Vec<Difference> {
    let fields = |spec: &NetworkSpec| {
        let mut fields = Fields::default();
        fields.put("driver", spec.driver.as_str());
        fields.put("internal", spec.internal);
        fields.put("attachable", spec.attachable);
        fields.put("enable_ipv6", spec.ipv6);
        fields.put("driver_opts.encrypted", spec.encrypted);
        fields.pairs("driver_opts", &spec.options);
        fields.changed("driver_opts.mtu", spec.mtu);
        // A file without subnets accepts any, such as those that an adopted network has kept.
        if !new.subnets.is_empty() {
            fields.list("ipam.config", spec.subnets.iter().map(|subnet| subnet.subnet));
        }
        fields
    };
    between(&fields(old), &fields(new))
}

fn between(Fields(old): &Fields, Fields(new): &Fields) -> Vec<Difference> {
    let all: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let difference = |field: &String| Difference {
        field: field.clone(),
        old: old.get(field).cloned().unwrap_or_default(),
        new: new.get(field).cloned().unwrap_or_default(),
    };
    all.into_iter().map(difference).filter(|difference| difference.old != difference.new).collect()
}

fn job_schedule(fields: &mut Fields, schedule: &JobSchedule) {
    let JobSchedule { times, overlap, deadline, jitter, history, timeout, is_from_labels } = schedule;
    // The labels show their own differences.
    if !*is_from_labels {
        fields.put("x-schedule.cron", times);
        fields.put("x-schedule.overlap", overlap.as_str());
        fields.time("x-schedule.deadline", *deadline);
        fields.time("x-schedule.jitter", *jitter);
        fields.put("x-schedule.history", history);
        fields.time("x-schedule.timeout", *timeout);
    }
}

/// True for labels that the deploy itself sets.
fn is_own(label: &str) -> bool {
    [NAMESPACE_LABEL, REVISION_LABEL].contains(&label)
}

/// Returns the fields of a service. Each struct is destructured completely, so that the compiler reports new fields.
fn service(spec: &ServiceSpec, networks: &[Network]) -> Fields {
    let ServiceSpec {
        annotations,
        task,
        mode,
        schedule,
        update,
        rollback,
        pre_deploy,
        endpoint,
        domains,
        certificates,
        depends_on,
        sent: _,
    } = spec;
    let mut fields = Fields::default();
    fields.pairs("deploy.labels", annotations.labels.iter().filter(|(key, _)| !is_own(key)));
    fields.put("deploy.mode", mode.as_str().replace(' ', "-"));
    match mode {
        Mode::Replicated { replicas } | Mode::ReplicatedJob { completions: replicas, concurrent: _ } => {
            fields.put("deploy.replicas", replicas);
        }
        Mode::Global | Mode::GlobalJob => {}
    }
    if let Mode::ReplicatedJob { completions: _, concurrent } = mode {
        fields.put("deploy.replicas at a time", concurrent);
    }
    schedule.iter().for_each(|schedule| job_schedule(&mut fields, schedule));
    policy(&mut fields, "deploy.update_config", update);
    rollback.iter().for_each(|rollback| policy(&mut fields, "deploy.rollback_config", rollback));
    if let Some(step) = pre_deploy {
        fields.list("x-pre_deploy.command", &step.command);
        fields.time("x-pre_deploy.timeout", step.timeout);
        fields.list("x-pre_deploy.on_rollback", &step.on_rollback);
    }
    let EndpointSpec { mode, balance, weight_label, ports } = endpoint;
    fields.put("deploy.endpoint_mode", mode.as_str());
    fields.put("deploy.endpoint_mode.balance", balance.as_str());
    fields.put("deploy.endpoint_mode.weight", weight_label);
    fields.list("ports", ports.iter().map(port));
    let own = domains.iter().filter(|domain| !domain.is_from_label);
    fields.list("x-domains", own.map(swarm_types::domain::Domain::with_rules));
    for dependency in depends_on {
        let condition = match dependency.condition {
            DependencyCondition::Running => model::Condition::Started,
            DependencyCondition::Completed => model::Condition::Completed,
        };
        fields.put(format!("depends_on.{}", dependency.service), condition.as_str());
    }
    fields
        .list("x-domain-certificates", certificates.iter().map(|(name, secret)| format!("{name}={secret}")));
    task_fields(&mut fields, task, networks);
    container::container(&mut fields, &task.container);
    fields
}

/// Returns the failure action and the order of a policy.
pub(crate) fn policy_words(policy: &UpdatePolicy) -> (&'static str, &'static str) {
    let action = match policy.failure_action {
        FailureAction::Pause => model::FailureAction::Pause,
        FailureAction::Continue => model::FailureAction::Continue,
        FailureAction::Rollback => model::FailureAction::Rollback,
    };
    let order = match policy.order {
        UpdateOrder::StopFirst => model::Order::StopFirst,
        UpdateOrder::StartFirst => model::Order::StartFirst,
    };
    (action.as_str(), order.as_str())
}

fn policy(fields: &mut Fields, field: &str, policy: &UpdatePolicy) {
    let UpdatePolicy { parallelism, delay, failure_action: _, monitor, max_failure_permille, order: _ } =
        policy;
    let (action, order) = policy_words(policy);
    fields.put(format!("{field}.parallelism"), parallelism);
    fields.put(format!("{field}.delay"), written(&Time(*delay)));
    fields.put(format!("{field}.failure_action"), action);
    fields.put(format!("{field}.monitor"), written(&Time(*monitor)));
    fields.put(format!("{field}.max_failure_ratio"), written(&Ratio((*max_failure_permille).into())));
    fields.put(format!("{field}.order"), order);
}

fn port(port: &Port) -> String {
    // Sources are labels of the service.
    let Port { protocol, target, published, mode, host_ip, is_restricted: _ } = port;
    let ip = host_ip.map(|ip| format!("{ip}:")).unwrap_or_default();
    format!("{ip}{published}:{target}/{}/{}", protocol.as_str(), mode.as_str())
}

fn task_fields(fields: &mut Fields, task: &TaskSpec, known: &[Network]) {
    let TaskSpec {
        container: _,
        resources,
        restart,
        placement,
        networks,
        // Derived from other fields.
        host_ports: _,
        gateway: _,
        job: _,
        // Services of stack files name their networks.
        node_bridge: _,
        // Services have none.
        standalone: _,
        force_update,
        generic,
    } = task;
    let Requirements { limits, reservations } = resources;
    let Limits { nano_cpus, memory_bytes, pids } = limits;
    fields.cpus("deploy.resources.limits.cpus", *nano_cpus);
    fields.size("deploy.resources.limits.memory", *memory_bytes);
    fields.changed("deploy.resources.limits.pids", *pids);
    let Resources { nano_cpus, memory_bytes } = reservations;
    fields.cpus("deploy.resources.reservations.cpus", *nano_cpus);
    fields.size("deploy.resources.reservations.memory", *memory_bytes);
    let generic = generic.iter().map(|(kind, number)| format!("{kind}={number}"));
    fields.list("deploy.resources.reservations.generic_resources", generic);
    let RestartPolicy { condition, delay, max_delay, max_attempts, window } = restart;
    fields.put("deploy.restart_policy.condition", condition.as_str());
    fields.put("deploy.restart_policy.delay", written(&Time(*delay)));
    if let Some(limit) = max_delay {
        fields.put("deploy.restart_policy.x-max_delay", written(&Time(*limit)));
    }
    fields.changed("deploy.restart_policy.max_attempts", *max_attempts);
    fields.time("deploy.restart_policy.window", *window);
    let Placement { constraints, platforms, max_replicas_per_node, spread } = placement;
    fields.list("deploy.placement.constraints", constraints);
    fields.changed("deploy.placement.max_replicas_per_node", *max_replicas_per_node);
    fields.list("deploy.placement.preferences", spread);
    fields.list("platform", platforms.iter().map(|p| format!("{}/{}", p.os, p.architecture)));
    fields.changed("force_update", *force_update);
    for attachment in networks {
        let known = known.iter().find(|network| network.id == attachment.network);
        let name = known.map_or("(new)", |network| &network.spec.annotations.name);
        let mut aliases = attachment.aliases.join(" ");
        for (key, value) in &attachment.options {
            let _ = write!(aliases, " {key}={value}");
        }
        fields.put(format!("networks.{name}"), if aliases.is_empty() { "(no alias)" } else { &aliases });
    }
}
