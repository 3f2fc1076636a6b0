//! Specs of a stack's services.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::container::ContainerNetwork;
use swarm_types::network::endpoint::{EndpointMode, EndpointSpec};
use swarm_types::service::{Dependency, DependencyCondition, Mode, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::{Constraint, Placement, Platform, Subject};
use swarm_types::task::policy::{FailureAction, RestartCondition, RestartPolicy, UpdateOrder, UpdatePolicy};
use swarm_types::task::resources::{Limits, Requirements, Resources};
use swarm_types::text::duration::{self, Units};
use swarm_types::valid;

use super::{IMAGE_LABEL, REPLICAS_LABEL, Scope, StackService};
use crate::extension::Extension;
use crate::model::{self, Condition, Deploy, DeployMode, Order, Service, UpdateConfig};
use crate::node::quoted;
use crate::value::Context;

impl Scope<'_> {
    pub(super) fn service(
        &self,
        name: &str,
        service: &Service,
        context: &mut Context<'_>,
    ) -> Option<StackService> {
        if service.image.is_none() {
            let image = format!("REGISTRY/{}/{name}:1", self.stack);
            context.error(
                service.at,
                format!(
                    "`build` needs an image that nodes can pull: add `image: {image}`, then run `docker compose build --push {name}`"
                ),
            );
            return None;
        }
        let deploy = service.deploy.clone().unwrap_or_default();
        let attachments = self.attachments(name, service, context);
        let mut container = self.container(service, context);
        container.network = attachments.container;
        let task = TaskSpec {
            container,
            resources: resources(&deploy),
            restart: restart(&deploy, self.ending.contains(name) || mode(&deploy).is_job(), context),
            placement: placement(service, &deploy, context),
            networks: attachments.specs,
            generic: generic(service, &deploy, context),
            ..TaskSpec::default()
        };
        let mut labels = deploy.labels.0.clone();
        labels.extend(service.image.clone().map(|image| (IMAGE_LABEL.to_owned(), image)));
        labels.extend(deploy.replicas.map(|n| (REPLICAS_LABEL.to_owned(), n.to_string())));
        let mode = mode(&deploy);
        let mut spec = ServiceSpec {
            annotations: self.annotations(format!("{}_{name}", self.stack), &labels),
            task: Arc::new(task),
            mode,
            schedule: None,
            update: deploy.update_config.as_ref().map(update).unwrap_or_default(),
            rollback: deploy.rollback_config.as_ref().filter(|_| !mode.is_job()).map(update),
            pre_deploy: super::pre_deploy::step(service, context),
            endpoint: endpoint(service, &deploy, attachments.container, context),
            depends_on: self.dependencies(service),
            sent: String::new(),
            domains: super::domain::domains(self, service, context),
            certificates: super::domain::certificates(service, context),
        };
        super::schedule::add(service, &mut spec, context);
        super::port_source::add(service, &mut spec, context);
        match valid::service(&spec) {
            Ok(()) => Some(StackService {
                spec,
                networks: attachments.names,
                pull_policy: service.resolved_pull_policy(),
                is_scaled: deploy.extensions.is_on(Extension::Scaled, context),
                kept_versions: self.kept_versions(service, context),
            }),
            Err(error) => {
                context.error(
                    service.at,
                    if name.contains('.') { dot_in_name(name) } else { error.to_string() },
                );
                None
            }
        }
    }

    fn dependencies(&self, service: &Service) -> Vec<Dependency> {
        let dependency = |(name, dependency): (&String, &model::Dependency)| Dependency {
            service: format!("{}_{name}", self.stack),
            condition: match dependency.condition {
                Some(Condition::Completed) => DependencyCondition::Completed,
                // A task counts as running once its health check has succeeded.
                Some(Condition::Healthy | Condition::Started) | None => DependencyCondition::Running,
            },
        };
        service.depends_on.iter().map(dependency).collect()
    }
}

fn dot_in_name(name: &str) -> String {
    format!(
        "the name of a service cannot contain a dot: rename it to {}, and add {name} to its `aliases` under `networks`",
        name.replace('.', "-")
    )
}

fn mode(deploy: &Deploy) -> Mode {
    let replicas = deploy.replicas.unwrap_or(1);
    match deploy.mode.unwrap_or(DeployMode::Replicated) {
        DeployMode::Replicated => Mode::Replicated { replicas },
        DeployMode::Global => Mode::Global,
        DeployMode::ReplicatedJob => Mode::ReplicatedJob { completions: replicas, concurrent: replicas },
        DeployMode::GlobalJob => Mode::GlobalJob,
    }
}

fn update(config: &UpdateConfig) -> UpdatePolicy {
    let default = UpdatePolicy::default();
    UpdatePolicy {
        parallelism: config.parallelism.unwrap_or(default.parallelism),
        delay: config.delay.map_or(default.delay, |time| time.0),
        failure_action: match config.failure_action {
            Some(model::FailureAction::Continue) => FailureAction::Continue,
            Some(model::FailureAction::Rollback) => FailureAction::Rollback,
            Some(model::FailureAction::Pause) | None => FailureAction::Pause,
        },
        monitor: config.monitor.map_or(default.monitor, |time| time.0),
        max_failure_permille: config
            .max_failure_ratio
            .and_then(|ratio| ratio.0.try_into().ok())
            .unwrap_or_default(),
        order: match config.order {
            Some(Order::StartFirst) => UpdateOrder::StartFirst,
            Some(Order::StopFirst) | None => UpdateOrder::StopFirst,
        },
    }
}

/// Returns the restart policy. `ends` is true for jobs, and for services on whose successful end others wait: these are
/// not restarted after a success.
fn restart(deploy: &Deploy, ends: bool, context: &mut Context<'_>) -> RestartPolicy {
    let default = RestartPolicy::default();
    let own = deploy.restart_policy.clone().unwrap_or_default();
    RestartPolicy {
        condition: match own.condition {
            Some(model::RestartCondition::None) => RestartCondition::None,
            Some(model::RestartCondition::OnFailure) => RestartCondition::OnFailure,
            Some(model::RestartCondition::Any) if !ends => RestartCondition::Any,
            None if !ends => RestartCondition::Any,
            Some(model::RestartCondition::Any) | None => RestartCondition::OnFailure,
        },
        delay: own.delay.map_or(default.delay, |time| time.0),
        max_delay: max_delay(&own, context),
        max_attempts: own.max_attempts.unwrap_or_default(),
        window: own.window.map_or(Duration::ZERO, |time| time.0),
    }
}

fn max_delay(policy: &model::RestartPolicy, context: &mut Context<'_>) -> Option<Duration> {
    let node = policy.extensions.node(Extension::MaxDelay).filter(|node| !node.is_null())?;
    let time = node.as_text().and_then(|text| duration::parse(text, Units::Compose).ok());
    if time.is_none() {
        context.error(node.at, format!("{}: expected a duration such as 5m", Extension::MaxDelay.name()));
    }
    time.map(duration::whole_millis)
}

fn resources(deploy: &Deploy) -> Requirements {
    let all = deploy.resources.clone().unwrap_or_default();
    let (limits, reservations) = (all.limits.unwrap_or_default(), all.reservations.unwrap_or_default());
    Requirements {
        limits: Limits {
            nano_cpus: limits.cpus.map_or(0, |cpus| cpus.0),
            memory_bytes: limits.memory.map_or(0, |bytes| bytes.0),
            pids: limits.pids.and_then(|pids| pids.try_into().ok()).unwrap_or_default(),
        },
        reservations: Resources {
            nano_cpus: reservations.cpus.map_or(0, |cpus| cpus.0),
            memory_bytes: reservations.memory.map_or(0, |bytes| bytes.0),
        },
    }
}

/// Returns the generic resources, to which devices with the capability `gpu` belong.
fn generic(service: &Service, deploy: &Deploy, context: &mut Context<'_>) -> BTreeMap<String, u64> {
    let reservations = deploy.resources.as_ref().and_then(|resources| resources.reservations.as_ref());
    let all = reservations.into_iter().flat_map(|reservations| &reservations.generic_resources);
    let counted = all.filter_map(|one| one.discrete_resource_spec.as_ref());
    let mut generic: BTreeMap<String, u64> =
        counted.filter_map(|one| Some((one.kind.clone()?, one.value?))).collect();
    // A file for both Compose and Swarm describes the same GPUs twice.
    let has_gpus = generic.keys().any(|kind| kind.to_ascii_lowercase().ends_with("gpu"));
    for device in reservations.into_iter().flat_map(|reservations| &reservations.devices) {
        let mut warn = |text: &str| {
            context.warning(service.at, format!("deploy.resources.reservations.devices: {text}"))
        };
        if !device.capabilities.iter().any(|capability| capability == "gpu") {
            warn("has no effect without the capability `gpu`: reserve `generic_resources`");
        } else if !has_gpus {
            let number = match device.count.as_deref().and_then(|count| count.parse().ok()) {
                Some(number) => number,
                None if device.device_ids.is_empty() => {
                    warn("each task gets one GPU, not all of its node: set `count`");
                    1
                }
                None => {
                    warn(
                        "the scheduler chooses the GPUs, so `device_ids` only gives their number: use `count`",
                    );
                    device.device_ids.len() as u64
                }
            };
            let total = generic.entry("gpu".to_owned()).or_default();
            *total = total.saturating_add(number);
        }
    }
    generic
}

fn placement(service: &Service, deploy: &Deploy, context: &mut Context<'_>) -> Placement {
    let own = deploy.placement.clone().unwrap_or_default();
    let spread = own.preferences.iter().filter_map(|preference| {
        let over = preference.spread.as_deref()?;
        let subject = Subject::parse_spread(over);
        if subject.is_none() {
            // Docker takes it, and ignores it too.
            let text = format!(
                "deploy.placement.preferences: {} has no effect: tasks are spread over labels, such as node.labels.KEY",
                quoted(over)
            );
            context.warning(own.at, text);
        }
        subject.filter(Subject::is_label)
    });
    let spread = spread.collect();
    Placement {
        // The checks of the project have already reported invalid constraints.
        constraints: own.constraints.iter().filter_map(|text| Constraint::parse(text).ok()).collect(),
        platforms: service.platform.iter().map(|text| platform(text)).collect(),
        max_replicas_per_node: own.max_replicas_per_node.unwrap_or_default(),
        spread,
    }
}

/// Parses a platform such as `linux/arm64/v8`, or only one part of it.
fn platform(text: &str) -> Platform {
    let mut parts = text.split('/');
    match (parts.next().unwrap_or_default(), parts.next()) {
        (os, Some(architecture)) => Platform { os: os.to_owned(), architecture: architecture.to_owned() },
        (only @ "linux", None) => Platform { os: only.to_owned(), architecture: String::new() },
        (only, None) => Platform { os: "linux".to_owned(), architecture: only.to_owned() },
    }
}

fn endpoint(
    service: &Service,
    deploy: &Deploy,
    network: ContainerNetwork,
    context: &mut Context<'_>,
) -> EndpointSpec {
    let mode = match deploy.endpoint_mode {
        Some(model::EndpointMode::Dnsrr) => EndpointMode::Dnsrr,
        Some(model::EndpointMode::Vip) | None => EndpointMode::Vip,
    };
    let ports = match (network, service.ports.first()) {
        (ContainerNetwork::Host, Some(first)) => {
            let text = "`ports` has no effect: on the host network the container uses the node's ports directly: remove it";
            context.warning(first.at, text);
            Vec::new()
        }
        _ => {
            // A port that is written twice is published once.
            let mut known = BTreeSet::new();
            let ports = service
                .ports
                .iter()
                .filter(|port| !port.is_covered_by(&service.ports))
                .map(model::Port::spec);
            ports.filter(|port| port.published == 0 || known.insert(*port)).collect()
        }
    };
    EndpointSpec { mode, ports, ..EndpointSpec::default() }
}
