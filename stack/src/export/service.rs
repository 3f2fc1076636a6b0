//! A service of an export: everything but its container.

use std::time::Duration;

use swarm_types::container::ContainerNetwork;
use swarm_types::domain::Domain;
use swarm_types::image::name::{ImageName, without_digest};
use swarm_types::job::schedule::{JobSchedule, Overlap};
use swarm_types::network::endpoint::{EndpointMode, Port, Protocol, PublishMode};
use swarm_types::network::port_source::{LABEL_PREFIX, PortSources};
use swarm_types::service::pre_deploy::PreDeploy;
use swarm_types::service::{DependencyCondition, Mode, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::Placement;
use swarm_types::task::policy::{RestartCondition, RestartPolicy, UpdatePolicy};

use super::container;
use super::objects::{Objects, labels};
use super::tree::{Mapping, Yaml, duration};
use crate::extension::Extension;
use crate::model::Condition;
use crate::plan::fields::policy_words;
use crate::plan::fields::value::written;
use crate::specs::{DEFAULT_NETWORK, IMAGE_LABEL, REPLICAS_LABEL, REVISION_LABEL};
use crate::value::scalar::Ratio;

pub(super) fn write(spec: &ServiceSpec, objects: &Objects<'_>) -> Mapping {
    let mut entry = Mapping::default();
    image(&mut entry, spec);
    container::program(&mut entry, &spec.task.container);
    let sources = sources(spec);
    entry.put("ports", ports(&spec.endpoint.ports, &sources.clone().unwrap_or_default()));
    let domains = spec.domains.iter().filter(|domain| !domain.is_from_label);
    entry.put(Extension::Domains.name(), Yaml::words(domains.map(Domain::with_rules)));
    let certificates = spec.certificates.iter().map(|(name, secret)| format!("{name}={secret}"));
    entry.put(Extension::DomainCertificates.name(), Yaml::words(certificates));
    networks(&mut entry, spec, objects);
    container::files(&mut entry, spec, objects);
    entry.put("depends_on", dependencies(spec, objects));
    container::settings(&mut entry, spec, objects);
    own_schedule(spec).iter().for_each(|one| entry.set(Extension::Schedule.name(), schedule(one)));
    spec.pre_deploy.iter().for_each(|step| entry.set(Extension::PreDeploy.name(), pre_deploy(step)));
    entry.put("deploy", deploy(spec, sources.is_some(), objects));
    entry
}

/// Writes the image without the digest of its tag, which would outweigh a tag that is edited later. The pull policy keeps that digest.
fn image(entry: &mut Mapping, spec: &ServiceSpec) {
    let (whole, given) = (&spec.task.container.image, spec.annotations.labels.get(IMAGE_LABEL));
    let (name, has_tag) = (without_digest(whole), ImageName::split(whole).tag.is_some());
    let is_resolved = given != Some(whole) && (has_tag || given.is_some_and(|given| given == name));
    let image = if is_resolved { name } else { whole };
    entry.set("image", image);
    match spec.task.container.no_pull {
        true => entry.set("pull_policy", "never"),
        false => entry.put_if(!image.contains('@'), "pull_policy", "missing"),
    }
    // Several platforms are those of the image.
    if let [only] = spec.task.placement.platforms.as_slice() {
        entry.put("platform", format!("{}/{}", only.os, only.architecture).trim_matches('/'));
    }
}

/// Returns the sources of the ports, unless `x-from` would give other labels than the service has.
fn sources(spec: &ServiceSpec) -> Option<PortSources> {
    let labels = &spec.annotations.labels;
    let mut own = labels.clone();
    own.retain(|name, _| name.starts_with(LABEL_PREFIX));
    PortSources::from_labels(labels).ok().filter(|sources| sources.to_labels() == own)
}

fn ports(all: &[Port], sources: &PortSources) -> Yaml {
    let is_short = |port: &Port| {
        port.mode == PublishMode::Ingress && port.host_ip.is_none() && sources.get(port).is_none()
    };
    let follows = |port: &Port, next: &Port| {
        let after = |number: u16| number.checked_add(1).filter(|_| number > 0);
        is_short(port)
            && is_short(next)
            && port.protocol == next.protocol
            && (after(port.published), after(port.target)) == (Some(next.published), Some(next.target))
    };
    let item = |run: &[Port]| {
        let (first, last) = (run[0], run[run.len() - 1]);
        if !is_short(&first) {
            return Yaml::from(long_port(&first, sources));
        }
        let range = |from: u16, to: u16| if from == to { from.to_string() } else { format!("{from}-{to}") };
        let mut text = range(first.target, last.target);
        if first.published > 0 {
            text = format!("{}:{text}", range(first.published, last.published));
        }
        match first.protocol {
            Protocol::Tcp => text.into(),
            other => format!("{text}/{}", other.as_str()).into(),
        }
    };
    Yaml::list(all.chunk_by(follows).map(item))
}

fn long_port(port: &Port, sources: &PortSources) -> Mapping {
    let mut entry = Mapping::default();
    entry.literal("published", port.published);
    entry.literal("target", port.target);
    entry.put_if(port.protocol != Protocol::Tcp, "protocol", port.protocol.as_str());
    entry.put_if(port.mode != PublishMode::Ingress, "mode", port.mode.as_str());
    entry.put("host_ip", port.host_ip.map(|ip| ip.to_string()).unwrap_or_default());
    entry.put(Extension::From.name(), Yaml::words(sources.get(port).unwrap_or_default()));
    entry
}

fn networks(entry: &mut Mapping, spec: &ServiceSpec, objects: &Objects<'_>) {
    let TaskSpec { networks, container, node_bridge, .. } = &*spec.task;
    if networks.is_empty() {
        let has_way_out = *node_bridge || container.network == ContainerNetwork::Bridge;
        return match container.network {
            ContainerNetwork::Host => entry.set("network_mode", "host"),
            // The default network of its new stack replaces the bridge.
            _ if has_way_out => entry.put_if(objects.stack.is_some(), "network_mode", "bridge"),
            _ => entry.set("network_mode", "none"),
        };
    }
    let name = objects.short(&spec.annotations.name);
    let (mut keys, mut long, mut has_settings) = (Vec::new(), Mapping::default(), false);
    for attachment in networks {
        let mut settings = Mapping::default();
        settings.put("aliases", Yaml::words(attachment.aliases.iter().filter(|alias| *alias != name)));
        settings.put("driver_opts", Mapping::of_texts(&attachment.options));
        has_settings |= !settings.is_empty();
        keys.push(objects.network(attachment.network));
        long.set(objects.network(attachment.network), settings);
    }
    match has_settings {
        true => entry.set("networks", long),
        false => entry.put_if(keys != [DEFAULT_NETWORK], "networks", Yaml::words(keys)),
    }
}

fn dependencies(spec: &ServiceSpec, objects: &Objects<'_>) -> Yaml {
    let all = || spec.depends_on.iter().filter(|one| objects.has_service(&one.service));
    if all().all(|one| one.condition == DependencyCondition::Running) {
        return Yaml::words(all().map(|one| objects.short(&one.service)));
    }
    let mut long = Mapping::default();
    for one in all() {
        let condition = match one.condition {
            DependencyCondition::Running => Condition::Started,
            DependencyCondition::Completed => Condition::Completed,
        };
        let mut entry = Mapping::default();
        entry.set("condition", condition.as_str());
        long.set(objects.short(&one.service), entry);
    }
    long.into()
}

fn own_schedule(spec: &ServiceSpec) -> Option<&JobSchedule> {
    spec.schedule.as_deref().filter(|schedule| !schedule.is_from_labels)
}

fn schedule(schedule: &JobSchedule) -> Yaml {
    let JobSchedule { times, overlap, deadline, jitter, history, timeout, is_from_labels: _ } = schedule;
    let mut more = Mapping::default();
    more.put_if(*overlap != Overlap::default(), "overlap", overlap.as_str());
    more.time("deadline", *deadline, Duration::ZERO);
    more.time("jitter", *jitter, Duration::ZERO);
    more.put_if(*history != JobSchedule::new(times.clone()).history, "history", Yaml::literal(history));
    more.time("timeout", *timeout, Duration::ZERO);
    more.after("cron", times.to_string())
}

fn pre_deploy(PreDeploy { command, timeout, on_rollback }: &PreDeploy) -> Mapping {
    let mut entry = Mapping::default();
    entry.set("command", Yaml::words(command));
    entry.time("timeout", *timeout, PreDeploy::new(Vec::new()).timeout);
    entry.put("on_rollback", Yaml::words(on_rollback));
    entry
}

/// `has_sources`: the ports have `x-from` in place of its labels.
fn deploy(spec: &ServiceSpec, has_sources: bool, objects: &Objects<'_>) -> Mapping {
    let mut entry = Mapping::default();
    let is_replicated = matches!(spec.mode, Mode::Replicated { .. });
    entry.put_if(!is_replicated, "mode", spec.mode.as_str().replace(' ', "-"));
    if let Mode::Replicated { replicas } | Mode::ReplicatedJob { completions: replicas, .. } = spec.mode {
        let recorded = spec.annotations.labels.get(REPLICAS_LABEL);
        entry.put_if(replicas != 1 || recorded.is_some(), "replicas", Yaml::literal(replicas));
        let is_scaled = recorded.map_or("1", String::as_str) != replicas.to_string();
        entry.literal(Extension::Scaled.name(), is_scaled && spec.revision() > 0);
    }
    entry.put_if(spec.endpoint.mode != EndpointMode::Vip, "endpoint_mode", spec.endpoint.mode.as_str());
    entry.put("placement", placement(&spec.task.placement));
    entry.put("resources", resources(&spec.task));
    entry.put("restart_policy", restart(spec, objects));
    entry.put("update_config", update(&spec.update));
    spec.rollback.iter().for_each(|policy| entry.set("rollback_config", update(policy)));
    let mut own = spec.annotations.labels.clone();
    own.retain(|name, _| ![IMAGE_LABEL, REPLICAS_LABEL, REVISION_LABEL].contains(&name.as_str()));
    own.retain(|name, _| !(has_sources && name.starts_with(LABEL_PREFIX)));
    entry.put("labels", labels(&own));
    entry
}

fn placement(Placement { constraints, platforms: _, max_replicas_per_node, spread }: &Placement) -> Mapping {
    let preference = |subject: String| {
        let mut entry = Mapping::default();
        entry.set("spread", subject);
        entry
    };
    let mut entry = Mapping::default();
    entry.put("constraints", Yaml::words(constraints));
    entry.put("preferences", Yaml::list(spread.iter().map(ToString::to_string).map(preference)));
    entry.literal("max_replicas_per_node", *max_replicas_per_node);
    entry
}

fn resources(TaskSpec { resources, generic, .. }: &TaskSpec) -> Mapping {
    let [mut entry, mut limits, mut reservations]: [Mapping; 3] = Default::default();
    limits.cpus("cpus", resources.limits.nano_cpus);
    limits.size("memory", resources.limits.memory_bytes);
    limits.literal("pids", resources.limits.pids);
    reservations.cpus("cpus", resources.reservations.nano_cpus);
    reservations.size("memory", resources.reservations.memory_bytes);
    let counted = |(kind, number): (&String, &u64)| {
        let [mut item, mut spec]: [Mapping; 2] = Default::default();
        spec.set("kind", kind);
        spec.set("value", Yaml::literal(number));
        item.set("discrete_resource_spec", spec);
        item
    };
    reservations.put("generic_resources", Yaml::list(generic.iter().map(counted)));
    entry.put("limits", limits);
    entry.put("reservations", reservations);
    entry
}

fn restart(spec: &ServiceSpec, objects: &Objects<'_>) -> Mapping {
    let RestartPolicy { condition, delay, max_delay, max_attempts, window } = &spec.task.restart;
    let [mut entry, mut more]: [Mapping; 2] = Default::default();
    more.time("delay", *delay, RestartPolicy::default().delay);
    max_delay.iter().for_each(|limit| more.set(Extension::MaxDelay.name(), duration(*limit)));
    more.literal("max_attempts", *max_attempts);
    more.time("window", *window, Duration::ZERO);
    let implied = if own_schedule(spec).is_some() && more.is_empty() {
        RestartCondition::None
    } else if spec.mode.is_job() || objects.is_awaited(&spec.annotations.name) {
        RestartCondition::OnFailure
    } else {
        RestartCondition::Any
    };
    entry.put_if(*condition != implied, "condition", condition.as_str());
    entry.append(more);
    entry
}

fn update(policy: &UpdatePolicy) -> Mapping {
    let UpdatePolicy { parallelism, delay, failure_action, monitor, max_failure_permille, order } = policy;
    let (default, (action_word, order_word)) = (UpdatePolicy::default(), policy_words(policy));
    let mut entry = Mapping::default();
    entry.put_if(*parallelism != default.parallelism, "parallelism", Yaml::literal(parallelism));
    entry.time("delay", *delay, default.delay);
    entry.put_if(*order != default.order, "order", order_word);
    entry.put_if(*failure_action != default.failure_action, "failure_action", action_word);
    entry.time("monitor", *monitor, default.monitor);
    let ratio = Yaml::Literal(written(&Ratio((*max_failure_permille).into())));
    entry.put_if(*max_failure_permille > 0, "max_failure_ratio", ratio);
    entry
}
