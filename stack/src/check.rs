//! Checks of a whole project: references to undeclared names, conflicting ports and mounts, circular dependencies.

mod depends;
mod external;
mod logging;
mod port;

use std::collections::BTreeMap;

use swarm_types::network::endpoint::PublishMode;
use swarm_types::task::placement::Constraint;

use crate::message::Position;
use crate::model::{DeployMode, EndpointMode, MountKind, Port, Project, Service};
use crate::node::quoted;
use crate::value::Context;
use crate::value::object::nearest;

/// Reports the errors of a project that no single value shows.
pub(crate) fn project(project: &Project, context: &mut Context<'_>) {
    let has_data = !project.secrets.is_empty() || !project.configs.is_empty();
    if project.services.is_empty() && !has_data && context.report.errors.is_empty() {
        context.error(project.at, "the stack has no services: add some below `services:`");
    }
    for (name, service) in &project.services {
        context.below("services", |context| {
            context.below(name, |context| {
                references(service, project, context);
                mounts(service, context);
                modes(service, context);
                image(service, context);
                logging::options(service, context);
            });
        });
    }
    sources(project, context);
    external::settings(project, context);
    port::twice(project, context);
    depends::circles(project, context);
}

/// Reports the errors of a project whose services become containers of one node.
pub(crate) fn local_project(project: &Project, context: &mut Context<'_>) {
    for (name, service) in &project.services {
        context.below("services", |context| {
            context.below(name, |context| {
                references(service, project, context);
                mounts(service, context);
                network_mode(service, context);
                image(service, context);
            });
        });
    }
    sources(project, context);
    external::settings(project, context);
    depends::circles(project, context);
}

/// Reports networks, volumes, secrets, configs and services that a service refers to and the project does not declare.
fn references(service: &Service, project: &Project, context: &mut Context<'_>) {
    let mut look = |section: &str, noun: &str, name: &str, at: Position, known: Vec<&String>| {
        if known.iter().any(|known| *known == name) {
            return;
        }
        let advice = match nearest(name, known.into_iter().map(String::as_str)) {
            Some(near) => format!("did you mean {}?", quoted(near)),
            None if noun == "service" => "remove it, or add the service".into(),
            None => format!("add it below `{section}:` at the root of the file"),
        };
        context.error(at, format!("undefined {noun} {}: {advice}", quoted(name)));
    };
    for (name, network) in service.networks.iter().filter(|(name, _)| *name != "default") {
        look("networks", "network", name, network.at, project.networks.keys().collect());
    }
    for mount in service.volumes.iter().filter(|mount| mount.kind() == MountKind::Volume) {
        if let Some(source) = &mount.source {
            look("volumes", "volume", source, mount.at, project.volumes.keys().collect());
        }
    }
    for secret in &service.secrets {
        look("secrets", "secret", &secret.source, secret.at, project.secrets.keys().collect());
    }
    for config in &service.configs {
        look("configs", "config", &config.source, config.at, project.configs.keys().collect());
    }
    for (name, dependency) in service.depends_on.iter() {
        look("services", "service", name, dependency.at, project.services.keys().collect());
    }
}

/// Reports two mounts with the same target.
fn mounts(service: &Service, context: &mut Context<'_>) {
    let own = service.volumes.iter().map(|mount| (mount.target.as_str(), mount.at));
    let tmpfs = service.tmpfs.iter().map(|tmpfs| (tmpfs.split(':').next().unwrap_or_default(), service.at));
    let mut known = BTreeMap::new();
    for (target, at) in own.chain(tmpfs) {
        if let Some(first) = known.insert(target.trim_end_matches('/'), at) {
            let Position { line, .. } = first;
            context.error(
                at,
                format!("duplicate mount point {target} (also on line {line}): remove one of them"),
            );
        }
    }
}

/// Reports a network mode beside networks.
fn network_mode(service: &Service, context: &mut Context<'_>) {
    if service.network_mode.as_deref().is_some_and(|mode| !mode.is_empty()) && !service.networks.is_empty() {
        context.error(service.at, "`network_mode` and `networks` are mutually exclusive: remove one of them");
    }
}

/// Reports settings that exclude each other.
fn modes(service: &Service, context: &mut Context<'_>) {
    network_mode(service, context);
    let network_mode = service.network_mode.as_deref().unwrap_or_default();
    if network_mode.starts_with("service:") || network_mode.starts_with("container:") {
        let text = format!(
            "network_mode: {} requires both containers on the same node, which a cluster does not \
             guarantee: put both services on one network, where they can reach each other by name",
            quoted(network_mode)
        );
        context.error(service.at, text);
    }
    let Some(deploy) = &service.deploy else { return };
    let is_global = matches!(deploy.mode, Some(DeployMode::Global | DeployMode::GlobalJob));
    if is_global && deploy.replicas.is_some() {
        context.error(
            deploy.at,
            "`replicas` cannot be used in global mode, which runs one task on each node: remove it",
        );
    }
    let is_ingress = |port: &&Port| port.spec().mode == PublishMode::Ingress;
    if deploy.endpoint_mode == Some(EndpointMode::Dnsrr)
        && let Some(port) = service.ports.iter().find(is_ingress)
    {
        context.error(
            port.at,
            "with `endpoint_mode: dnsrr` a port cannot be published on all nodes: set `mode: host`",
        );
    }
    for constraint in deploy.placement.iter().flat_map(|placement| &placement.constraints) {
        if let Err(error) = Constraint::parse(constraint) {
            let at = deploy.placement.as_ref().map_or(deploy.at, |placement| placement.at);
            context.error(at, format!("deploy.placement.constraints: {error}"));
        }
    }
}

/// Reports a missing image. A service with other errors is skipped, because its image may not have been readable.
fn image(service: &Service, context: &mut Context<'_>) {
    let about = context.about();
    if context.report.errors.iter().any(|(_, text)| text.starts_with(&about)) {
        return;
    }
    if service.image.as_deref().unwrap_or_default().is_empty()
        && service.build.is_none()
        && service.provider.is_none()
    {
        context.error(service.at, "`image` is missing: specify the image to run");
    }
}

/// Reports secrets and configs without a source for their content, or with several.
fn sources(project: &Project, context: &mut Context<'_>) {
    let secrets = project.secrets.iter().map(|(name, secret)| {
        let given =
            [secret.file.is_some(), secret.environment.is_some(), secret.driver.is_some(), secret.external];
        ("secrets", name, secret.at, given, "`file`, `environment`, `driver` or `external: true`")
    });
    let configs = project.configs.iter().map(|(name, config)| {
        let given =
            [config.file.is_some(), config.environment.is_some(), config.content.is_some(), config.external];
        ("configs", name, config.at, given, "`file`, `environment`, `content` or `external: true`")
    });
    for (section, name, at, given, origins) in secrets.chain(configs) {
        let text = match given.iter().filter(|given| **given).count() {
            0 => format!("its content is missing: specify {origins}"),
            1 => continue,
            _ => format!("its content has more than one source: keep one of {origins}"),
        };
        context.below(section, |context| context.below(name, |context| context.error(at, text)));
    }
}
