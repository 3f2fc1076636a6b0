//! Requests that create or change a service.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::container::user_namespace::{Userns, has_host_label};
use swarm_types::id::NetworkId;
use swarm_types::meta::Annotations;
use swarm_types::network::endpoint::{EndpointMode, EndpointSpec, Port, Protocol, PublishMode};
use swarm_types::network::{AttachmentSpec, Network};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::{Constraint, Placement, Platform, Subject};
use swarm_types::task::policy::{FailureAction, RestartCondition, RestartPolicy, UpdateOrder, UpdatePolicy};
use swarm_types::task::resources::{Limits, Requirements, Resources};

use super::container::{Container, keep_unchanged};
use super::create::Driver;
use super::{Refused, invalid, keep, keep_each, nanos, word};
use crate::container_setting;
use crate::inspect::{NAMED, action, effective, order};
use crate::sent::differences;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Service {
    name: String,
    labels: BTreeMap<String, String>,
    task_template: Template,
    mode: ModeField,
    update_config: Option<Update>,
    rollback_config: Option<Update>,
    /// Used by clients before API 1.25 instead of `TaskTemplate.Networks`.
    networks: Vec<NetworkField>,
    endpoint_spec: Endpoint,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Template {
    container_spec: Option<Container>,
    resources: ResourcesField,
    restart_policy: Option<Restart>,
    placement: PlacementField,
    networks: Vec<NetworkField>,
    log_driver: Option<Driver>,
    force_update: u64,
    runtime: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ResourcesField {
    limits: Amounts,
    reservations: Amounts,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Amounts {
    #[serde(rename = "NanoCPUs")]
    nano_cpus: i64,
    memory_bytes: i64,
    pids: i64,
    generic_resources: Vec<Generic>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Generic {
    named_resource_spec: Option<Named>,
    discrete_resource_spec: Option<Discrete>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Named {
    kind: String,
    value: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Discrete {
    kind: String,
    value: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Restart {
    condition: String,
    delay: Option<i64>,
    max_attempts: Option<u64>,
    window: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PlacementField {
    constraints: Vec<String>,
    preferences: Vec<Preference>,
    max_replicas: u64,
    platforms: Vec<PlatformField>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Preference {
    spread: Spread,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Spread {
    spread_descriptor: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PlatformField {
    architecture: String,
    #[serde(rename = "OS")]
    os: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NetworkField {
    target: String,
    aliases: Vec<String>,
    driver_opts: BTreeMap<String, String>,
}

/// Go's clients send an empty object if they have no mode.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ModeField {
    replicated: Option<Replicated>,
    global: Option<IgnoredAny>,
    replicated_job: Option<Job>,
    global_job: Option<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Replicated {
    replicas: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Job {
    max_concurrent: Option<u64>,
    total_completions: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Update {
    parallelism: u64,
    delay: i64,
    failure_action: String,
    monitor: i64,
    max_failure_ratio: f64,
    order: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Endpoint {
    mode: String,
    ports: Vec<PortField>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct PortField {
    protocol: String,
    target_port: u16,
    published_port: u16,
    publish_mode: String,
}

/// Returns the names of the networks in a spec, so that they can be looked up before the spec is read.
pub fn networks(spec: &Value) -> Vec<String> {
    let lists = [spec.pointer("/TaskTemplate/Networks"), spec.get("Networks")];
    let all = lists.into_iter().flatten().filter_map(Value::as_array).flatten();
    all.filter_map(|network| Some(network.get("Target")?.as_str()?.to_owned())).collect()
}

/// Reads the spec of a new service. `networks`: all networks of the cluster.
///
/// # Errors
/// The spec is malformed, or requests something that does not exist.
pub fn read(spec: Value, networks: &[Network]) -> Result<ServiceSpec, Refused> {
    let sent = spec.clone();
    with_sent(read_effective(spec, networks)?, &sent)
}

fn read_effective(spec: Value, networks: &[Network]) -> Result<ServiceSpec, Refused> {
    let others = container_setting::of_service(&spec)?;
    let mut service: Service = super::read(spec)?;
    if let Some(container) = &mut service.task_template.container_spec {
        container.others = others;
    }
    service.spec(networks)
}

/// Adds the values without effect that the client has sent. Others may lose digits when the service is stored.
fn with_sent(mut spec: ServiceSpec, sent: &Value) -> Result<ServiceSpec, Refused> {
    // As the managers store them, so that the comparison below holds.
    swarm_types::network::port_source::mark(&mut spec);
    let stored = ServiceSpec::try_from(v1::ServiceSpec::from(&spec));
    let stored = stored.map_err(|e| Refused::Invalid(e.to_string()))?;
    let effective = effective(&stored);
    spec.sent = differences(sent, &effective);
    crate::sent::note_omitted(&mut spec.sent, sent, &effective);
    Ok(spec)
}

/// Returns a warning if the network `bridge` has no effect, because all other networks of the service are internal.
pub fn bridge_warning(spec: &ServiceSpec, networks: &[Network]) -> Option<String> {
    let is_internal = |id| networks.iter().any(|network| network.id == id && network.spec.internal);
    let task = &spec.task;
    let is_closed = !task.networks.is_empty() && task.networks.iter().all(|place| is_internal(place.network));
    (is_closed && task.container.network == ContainerNetwork::Bridge).then(|| {
        "the network `bridge` provides no outbound access when combined with internal networks: add an \
         overlay network that is not internal"
            .into()
    })
}

/// Makes the spec differ from that of the version on which the update is based. Docker's clients expect another version of the
/// service after each update, also after one that changes nothing.
pub fn number(spec: &mut ServiceSpec, based_on: u64) {
    crate::sent::insert(&mut spec.sent, "version", based_on.into());
}

/// Returns a warning for each preference of placement that has no effect. Docker accepts any text, but spreads tasks only
/// over labels of nodes.
pub fn warnings(spec: &Value) -> Vec<String> {
    let preferences = spec.pointer("/TaskTemplate/Placement/Preferences").and_then(Value::as_array);
    let over =
        preferences.into_iter().flatten().filter_map(|one| one.pointer("/Spread/SpreadDescriptor")?.as_str());
    let unknown = over.filter(|over| Subject::parse_spread(over).is_none());
    let warning = |over| {
        format!(
            "Placement.Preferences: `{over}` has no effect: use node.labels.KEY, engine.labels.KEY, \
             node.hostname or node.id"
        )
    };
    unknown.map(warning).collect()
}

/// Reads the new spec of an existing service. Keeps the stored values of fields that the client did not change.
///
/// # Errors
/// Same as [`read`].
pub fn read_change(spec: Value, stored: &ServiceSpec, networks: &[Network]) -> Result<ServiceSpec, Refused> {
    let body = spec.clone();
    let mut sent = read_effective(spec, networks)?;
    let shown = read_effective(crate::inspect::spec(stored), networks)?;
    keep(&mut sent.update, &shown.update, &stored.update);
    keep(&mut sent.rollback, &shown.rollback, &stored.rollback);
    sent.pre_deploy.clone_from(&stored.pre_deploy);
    keep_each(&mut sent.endpoint.ports, &shown.endpoint.ports, &stored.endpoint.ports);
    sent.endpoint.balance = stored.endpoint.balance;
    sent.endpoint.weight_label.clone_from(&stored.endpoint.weight_label);
    sent.domains.clone_from(&stored.domains);
    sent.schedule.clone_from(&stored.schedule);
    sent.certificates.clone_from(&stored.certificates);
    sent.depends_on.clone_from(&stored.depends_on);
    let task = Arc::make_mut(&mut sent.task);
    let loses_last_network = task.node_bridge
        && (!stored.task.networks.is_empty() || stored.task.container.network == ContainerNetwork::Host);
    // It ends only if the client names a predefined network, such as `none`.
    task.node_bridge = stored.task.node_bridge && (task.node_bridge || !task.networks.is_empty());
    keep(&mut task.restart, &shown.task.restart, &stored.task.restart);
    task.restart.max_delay = stored.task.restart.max_delay;
    keep_each(
        &mut task.placement.constraints,
        &shown.task.placement.constraints,
        &stored.task.placement.constraints,
    );
    keep_unchanged(&mut task.container, &shown.task.container, &stored.task.container);
    if loses_last_network {
        // Managers choose between the two kinds of outbound access only for new services.
        (task.container.network, task.node_bridge) = (ContainerNetwork::Loopback, true);
    }
    // Only the label changes the user namespace. Managers add the choice of the host's for it.
    let is_label_removed =
        has_host_label(&stored.annotations.labels) && !has_host_label(&sent.annotations.labels);
    task.container.privileges.userns =
        if is_label_removed { Userns::Private } else { stored.task.container.privileges.userns };
    if sent.task == stored.task {
        sent.task = Arc::clone(&stored.task);
    }
    with_sent(sent, &body)
}

impl Service {
    fn spec(self, networks: &[Network]) -> Result<ServiceSpec, Refused> {
        let mut template = self.task_template;
        if template.networks.is_empty() {
            template.networks = self.networks;
        }
        Ok(ServiceSpec {
            annotations: Annotations { name: self.name, labels: self.labels },
            task: Arc::new(template.spec(networks)?),
            mode: self.mode.read()?,
            schedule: None,
            update: self.update_config.map(Update::read).transpose()?.unwrap_or_default(),
            rollback: self.rollback_config.map(Update::read).transpose()?,
            pre_deploy: None,
            endpoint: self.endpoint_spec.read()?,
            depends_on: Vec::new(),
            sent: String::new(),
            domains: Vec::new(),
            certificates: BTreeMap::new(),
        })
    }
}

impl Template {
    fn spec(self, networks: &[Network]) -> Result<TaskSpec, Refused> {
        let Some(container) =
            self.container_spec.filter(|_| matches!(self.runtime.as_str(), "" | "container"))
        else {
            return invalid("TaskTemplate: only containers can be run; ContainerSpec is missing");
        };
        let mut container = container.spec()?;
        container.log = self.log_driver.map(Driver::log).unwrap_or_default();
        let node_bridge = self.networks.is_empty();
        if node_bridge {
            // Docker's tasks always have access to external networks.
            container.network = ContainerNetwork::Bridge;
        }
        let mut attachments = Vec::new();
        for network in self.networks {
            match ContainerNetwork::predefined(&network.target) {
                Some(own) => container.network = own,
                None => attachments.push(network.read(networks)?),
            }
        }
        let (limits, reservations) = (&self.resources.limits, &self.resources.reservations);
        Ok(TaskSpec {
            container,
            resources: Requirements {
                limits: Limits {
                    nano_cpus: amount("Limits.NanoCPUs", limits.nano_cpus)?,
                    memory_bytes: amount("Limits.MemoryBytes", limits.memory_bytes)?,
                    // Docker's clients also send -1 for "unlimited".
                    pids: amount("Limits.Pids", limits.pids.max(0))?,
                },
                reservations: Resources {
                    nano_cpus: amount("Reservations.NanoCPUs", reservations.nano_cpus)?,
                    memory_bytes: amount("Reservations.MemoryBytes", reservations.memory_bytes)?,
                },
            },
            restart: self.restart_policy.map(Restart::read).transpose()?.unwrap_or_default(),
            placement: self.placement.read()?,
            networks: attachments,
            node_bridge,
            force_update: self.force_update,
            generic: generic(self.resources.reservations.generic_resources)?,
            ..TaskSpec::default()
        })
    }
}

fn amount(field: &str, number: i64) -> Result<u64, Refused> {
    u64::try_from(number).map_err(|_| Refused::Invalid(format!("Resources.{field}: {number} is negative")))
}

fn generic(all: Vec<Generic>) -> Result<BTreeMap<String, u64>, Refused> {
    let mut out = BTreeMap::new();
    for one in all {
        if let Some(Named { kind, value }) = one.named_resource_spec {
            out.insert(format!("{kind}{NAMED}{value}"), 1);
        }
        if let Some(Discrete { kind, value }) = one.discrete_resource_spec {
            out.insert(kind, amount("GenericResources", value)?);
        }
    }
    Ok(out)
}

impl NetworkField {
    fn read(self, networks: &[Network]) -> Result<AttachmentSpec, Refused> {
        let target = self.target;
        let found = networks.iter().find(|network| network.id.as_str() == target);
        let found = found.or_else(|| networks.iter().find(|network| network.spec.annotations.name == target));
        let network: NetworkId = match found {
            Some(network) => network.id,
            None => return Err(Refused::Missing(format!("network {target} not found"))),
        };
        Ok(AttachmentSpec {
            network,
            aliases: self.aliases,
            options: self.driver_opts,
            ..AttachmentSpec::default()
        })
    }
}

impl Restart {
    fn read(self) -> Result<RestartPolicy, Refused> {
        let all = [RestartCondition::None, RestartCondition::OnFailure, RestartCondition::Any];
        let default = RestartPolicy::default();
        let time = |field, time: Option<i64>, default| time.map_or(Ok(default), |time| nanos(field, time));
        Ok(RestartPolicy {
            condition: word("RestartPolicy.Condition", &self.condition, &all, RestartCondition::as_str)?,
            delay: time("RestartPolicy.Delay", self.delay, default.delay)?,
            max_delay: None,
            max_attempts: self.max_attempts.unwrap_or(default.max_attempts),
            window: time("RestartPolicy.Window", self.window, default.window)?,
        })
    }
}

impl PlacementField {
    fn read(self) -> Result<Placement, Refused> {
        let constraint = |text: &String| Constraint::parse(text).map_err(|e| Refused::Invalid(e.to_string()));
        let spread = |preference: &Preference| Subject::parse_spread(&preference.spread.spread_descriptor);
        let spread = self.preferences.iter().filter_map(spread);
        let platform = |p: PlatformField| Platform { os: p.os, architecture: p.architecture };
        Ok(Placement {
            constraints: self.constraints.iter().map(constraint).collect::<Result<_, _>>()?,
            platforms: self.platforms.into_iter().map(platform).collect(),
            max_replicas_per_node: self.max_replicas,
            spread: spread.filter(Subject::is_label).collect(),
        })
    }
}

impl ModeField {
    fn read(self) -> Result<Mode, Refused> {
        let job = |job: Job| {
            let concurrent = job.max_concurrent.unwrap_or(1);
            Mode::ReplicatedJob { completions: job.total_completions.unwrap_or(concurrent), concurrent }
        };
        let modes = [
            self.replicated.map(|mode| Mode::Replicated { replicas: mode.replicas.unwrap_or(1) }),
            self.global.map(|_| Mode::Global),
            self.replicated_job.map(job),
            self.global_job.map(|_| Mode::GlobalJob),
        ];
        let mut modes = modes.into_iter().flatten();
        match (modes.next(), modes.next()) {
            (mode, None) => Ok(mode.unwrap_or_default()),
            (_, Some(_)) => invalid("Mode: must specify only one service mode"),
        }
    }
}

impl Update {
    fn read(self) -> Result<UpdatePolicy, Refused> {
        let actions = [FailureAction::Pause, FailureAction::Continue, FailureAction::Rollback];
        let ratio = self.max_failure_ratio;
        if !(0.0..=1.0).contains(&ratio) {
            return invalid(format!("MaxFailureRatio: {ratio} is not between 0 and 1"));
        }
        // Between 0 and 1000, as checked above.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
        let max_failure_permille = (ratio * 1000.0).round() as u32;
        Ok(UpdatePolicy {
            parallelism: self.parallelism,
            delay: nanos("UpdateConfig.Delay", self.delay)?,
            failure_action: word("UpdateConfig.FailureAction", &self.failure_action, &actions, action)?,
            monitor: nanos("UpdateConfig.Monitor", self.monitor)?,
            max_failure_permille,
            order: word(
                "UpdateConfig.Order",
                &self.order,
                &[UpdateOrder::StopFirst, UpdateOrder::StartFirst],
                order,
            )?,
        })
    }
}

impl Endpoint {
    fn read(self) -> Result<EndpointSpec, Refused> {
        let modes = [EndpointMode::Vip, EndpointMode::Dnsrr];
        Ok(EndpointSpec {
            mode: word("EndpointSpec.Mode", &self.mode, &modes, EndpointMode::as_str)?,
            ports: self.ports.into_iter().map(PortField::read).collect::<Result<_, _>>()?,
            ..EndpointSpec::default()
        })
    }
}

impl PortField {
    fn read(self) -> Result<Port, Refused> {
        let protocols = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
        let modes = [PublishMode::Ingress, PublishMode::Host];
        Ok(Port {
            protocol: word("Ports.Protocol", &self.protocol, &protocols, Protocol::as_str)?,
            target: self.target_port,
            published: self.published_port,
            mode: word("Ports.PublishMode", &self.publish_mode, &modes, PublishMode::as_str)?,
            host_ip: None,
            is_restricted: false,
        })
    }
}
