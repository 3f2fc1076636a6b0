//! Finds all that would keep Docker from running its services again. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::container::{ContainerNetwork, MountKind};
use swarm_types::domain::is_port_of_domains;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::service::{Service, ServiceSpec};

use super::super::old::{OldService, Swarm};
use super::super::site::Facts;
use super::service::{convert, is_data};
use super::{belongs_to, volume};

/// Docker's nodes that neither have an image nor can pull it, by its name.
pub(in crate::adopt) type MissingImages = BTreeMap<String, BTreeSet<String>>;

pub(in crate::adopt) fn problems(
    swarm: &Swarm,
    facts: &Facts,
    names: &[String],
    missing: &MissingImages,
) -> Vec<String> {
    let stays = |service: &&Service| !names.iter().any(|name| belongs_to(&service.spec.annotations, name));
    let staying: Vec<&Service> = facts.cluster.services.iter().filter(stays).collect();
    let mut all = BTreeSet::new();
    for old in swarm.services_of(names).into_iter().filter(|old| old.record.is_some()) {
        // The move has converted it before.
        let Ok((spec, _)) = convert(swarm, old) else { continue };
        let mut found = of_hosts(swarm, facts, old, &spec, missing.get(old.image()));
        found.extend(of_volumes(swarm, facts, old, &spec));
        found.extend(of_ports(&spec, &staying));
        all.extend(found.into_iter().map(|why| format!("service {} {why}", old.name)));
    }
    Vec::from_iter(all)
}

/// `without_image`: Docker's nodes that cannot get the image.
fn of_hosts(
    swarm: &Swarm,
    facts: &Facts,
    old: &OldService,
    spec: &ServiceSpec,
    without_image: Option<&BTreeSet<String>>,
) -> Vec<String> {
    let objection = |id: &String, node: &Node| {
        let name = &node.description.hostname;
        if node.status.state != NodeState::Ready {
            Some(format!("Docker reports {name} as down: start it there"))
        } else if node.spec.availability != Availability::Active {
            Some(format!(
                "{name} is not active in Docker: run `docker node update --availability active {name}`"
            ))
        } else {
            without_image.filter(|hosts| hosts.contains(id)).map(|_| {
                format!(
                    "Docker on {name} neither has nor can pull its image {}: pull, build or load it there",
                    old.image()
                )
            })
        }
    };
    let former = old.hosts();
    let mounts = &spec.task.container.mounts;
    let has_data = mounts.iter().any(|mount| is_data(mount) || is_on_host(facts, &former, mount));
    let is_free =
        |(id, node): (&String, &Node)| spec.task.placement.allows(node, 0) && objection(id, node).is_none();
    let may_move = !has_data && !spec.mode.is_per_node() && swarm.nodes.iter().any(is_free);
    let why_not = |id: &String| match swarm.nodes.get(id) {
        Some(node) if spec.mode.is_per_node() && !has_data && node.status.state != NodeState::Ready => None,
        Some(node) => objection(id, node),
        None if spec.mode.is_per_node() => None,
        None => Some(format!("its node {id} has left the Docker swarm")),
    };
    former
        .iter()
        .filter(|_| !may_move)
        .filter_map(why_not)
        .map(|why| format!("cannot start: {why}"))
        .collect()
}

/// True for a named volume, unless it is known to be on a file server.
fn is_on_host(facts: &Facts, hosts: &BTreeSet<String>, mount: &swarm_types::container::Mount) -> bool {
    let MountKind::Volume(settings) = &mount.kind else { return false };
    let known = hosts.iter().find_map(|id| facts.hosts.get(id)?.docker.volume(&mount.source));
    let options = known.map_or(Some(&settings.options), |volume| volume.options.as_ref());
    !mount.source.is_empty() && !options.is_some_and(|options| options.contains_key("type"))
}

/// Docker would create a missing volume anew, and empty.
fn of_volumes(swarm: &Swarm, facts: &Facts, old: &OldService, spec: &ServiceSpec) -> Vec<String> {
    let mut all = Vec::new();
    for mount in &spec.task.container.mounts {
        // With options, the new one leads to the same data.
        let is_lost = matches!(&mount.kind, MountKind::Volume(settings) if settings.options.is_empty());
        let Some(template) = volume::template(&mount.source, &old.name).filter(|_| is_lost) else { continue };
        for place in &old.running {
            let Some(host) = facts.hosts.get(&place.node) else { continue };
            let hostname = swarm.hostname(&place.node);
            let name = volume::name_of_task(&template, place.slot, hostname);
            if host.docker.volume(&name).is_none() {
                all.push(format!(
                    "would start without its data, because Docker on {hostname} no longer has volume {name}: restore it, or run \
                     `docker volume create {name}` there to start empty"
                ));
            }
        }
    }
    all
}

fn of_ports(spec: &ServiceSpec, staying: &[&Service]) -> Vec<String> {
    let mut all = Vec::new();
    for port in &spec.endpoint.ports {
        let excludes = |own: &Port| own.excludes(port);
        let holders = names(staying, |other| other.endpoint.ports.iter().any(excludes));
        // Two ports in host mode meet only if their tasks do.
        let is_everywhere = |other: &Service| other.spec.mode.is_per_node() || spec.mode.is_per_node();
        let is_same = |own: &Port| own.mode == PublishMode::Host && own.collides_with(port);
        let neighbours =
            || names(staying, |other| is_everywhere(other) && other.spec.endpoint.ports.iter().any(is_same));
        all.extend(holders.or_else(neighbours).map(|others| {
            format!(
                "needs port {}/{}, which this cluster publishes for {others}",
                port.published,
                port.protocol.as_str()
            )
        }));
    }
    let container = &spec.task.container;
    let is_proxy_on_host = container.network == ContainerNetwork::Host && container.image.contains("traefik");
    // Nodes serve no labels while a service publishes one of the ports.
    let has_publisher = staying.iter().any(|other| other.spec.endpoint.ports.iter().any(is_port_of_domains));
    if (is_proxy_on_host || spec.endpoint.ports.iter().any(is_port_of_domains)) && !has_publisher {
        all.extend(names(staying, has_site).map(|others| {
            format!(
                "needs port 80 or 443, which this cluster would take to serve the domains of {others}: remove those services or their \
                 Traefik labels first, and deploy them to Docker"
            )
        }));
    }
    all
}

/// Labels have not become domains yet while a Traefik runs on the host's network.
fn has_site(service: &Service) -> bool {
    let labels = &service.spec.annotations.labels;
    let is_disabled = labels.get("traefik.enable").is_some_and(|value| value == "false");
    let has_router = labels.keys().any(|key| key.starts_with("traefik.http.routers."));
    !service.spec.domains.is_empty() || (has_router && !is_disabled)
}

/// Returns the names of the selected services; none if there are none.
fn names(services: &[&Service], is_selected: impl Fn(&Service) -> bool) -> Option<String> {
    let selected = services.iter().filter(|service| is_selected(service));
    let names: Vec<&str> = selected.map(|service| service.spec.annotations.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
