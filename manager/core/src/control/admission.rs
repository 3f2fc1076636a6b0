//! Admission: checks the networks and ports of a service, and completes its template.
//!
//! Reads:   networks, services, nodes.
//! Writes:  [`TaskSpec::host_ports`](swarm_types::task::TaskSpec::host_ports) and
//!          [`TaskSpec::gateway`](swarm_types::task::TaskSpec::gateway) of the given spec, ids of secrets and configs,
//!          options of volumes, the socket of adopted stacks; volumes that are not defined yet.
//! Never:   chooses a port or an address: the allocator does.
//! Start:   [`admit`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::container::ContainerNetwork;
use swarm_types::data::DataReference;
use swarm_types::id::{DataId, NetworkId, ServiceId};
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::site::overlap;
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::resources::unenforced;

use super::encryption::{cannot_encrypt, encrypts};
use super::{Denied, outbound, resolve};
use crate::allocator::{endpoint, port};
use crate::domain::{self, certificate, label_domain};
use crate::store::{Draft, Key, View};
use crate::task::rules::fits_forever;

/// Checks the networks and ports of a service, replaces names of networks with ids, and completes the template
/// accordingly.
///
/// Two services that request one port at the same moment may both pass: then the store refuses the second.
///
/// # Errors
/// Fails if a network does not exist or is the ingress network, a port is in use or needed by the cluster itself, there
/// is no ingress network for the ports, a domain belongs to another service, or a standalone container has the service's
/// name.
pub(crate) fn admit(draft: &mut Draft, id: &ServiceId, spec: &mut ServiceSpec) -> Result<(), Denied> {
    if let Some(adoption) = draft.cluster().and_then(|cluster| cluster.spec.adoption.as_ref()) {
        adoption.apply(spec);
    }
    outbound::choose(draft, id, spec);
    crate::job::cronjob::admit(draft, id, spec);
    swarm_types::network::port_source::mark(spec);
    if spec.endpoint.ports.iter().any(|port| port.host_ip.is_some_and(|ip| ip.is_unspecified())) {
        crate::node::version::require(draft, "a port on 0.0.0.0 or [::]")?;
    }
    label_domain::read(draft, id, spec);
    refer(draft, spec)?;
    label_domain::admit_certificates(draft, id, spec)?;
    label_domain::middleware::admit(draft, id, spec)?;
    certificate::admit(draft, spec)?;
    crate::volume::standby::check_service(draft, id, spec)?;
    super::stack_limit::name_rule::check_first_use(draft, id, spec)?;
    crate::volume::control::define(draft, spec)?;
    let networks = networks(draft, spec)?;
    let host_ports: Vec<Port> =
        spec.endpoint.ports.iter().filter(|p| p.mode == PublishMode::Host).copied().collect();
    let gateway = gateway(spec, &networks)
        || networks.is_empty()
            && spec.task.container.network == ContainerNetwork::Loopback
            && label_domain::may_be_served(draft, id, spec);
    let same_ids = spec.task.networks.iter().zip(&networks).all(|(a, n)| a.network == n.id);
    let job = spec.mode.is_job();
    if !same_ids || spec.task.host_ports != host_ports || spec.task.gateway != gateway || spec.task.job != job
    {
        let task = Arc::make_mut(&mut spec.task);
        (task.host_ports, task.gateway, task.job) = (host_ports, gateway, job);
        task.networks.iter_mut().zip(&networks).for_each(|(a, n)| a.network = n.id);
    }
    for network in networks {
        // The transaction must fail if the network is removed in the meantime.
        draft.require_unchanged(Key::Network(network.id));
    }
    // Ports that the service already has must not prevent a change of it.
    let before = draft.service(id).map(|service| service.spec.endpoint.ports.clone()).unwrap_or_default();
    let had = |port: &Port| {
        [false, true].into_iter().any(|is_restricted| before.contains(&Port { is_restricted, ..*port }))
    };
    let new = spec.endpoint.ports.iter().filter(|port| !had(port)).copied().collect::<Vec<_>>();
    let reserved = |port| reserved(draft, port).or_else(|| domain::control::needs(draft, id, spec, port));
    let ends_sites = || domain::port::refusal(draft, id, spec, &new);
    if let Some(why) = new.iter().find_map(reserved).or_else(ends_sites) {
        return Err(Denied::Precondition(why));
    }
    domain::control::admit(draft, id, spec)?;
    namesakes(draft, spec)?;
    needs_ingress(draft, spec)?;
    ports(draft, id, &new)
}

/// Replaces the names of secrets and configs in a service's spec with ids.
fn refer(draft: &mut Draft, spec: &mut ServiceSpec) -> Result<(), Denied> {
    if spec.task.container.data.is_empty() {
        return Ok(());
    }
    let found = spec.task.container.data.iter().map(|reference| {
        let known = draft.data_object(&reference.id).filter(|data| data.kind == reference.kind);
        let data = match known {
            Some(data) => data,
            None => resolve::data(draft, reference.kind, &reference.name)?,
        };
        Ok((data.id, data.spec.annotations.name.clone()))
    });
    let found: Vec<(DataId, String)> = found.collect::<Result<_, Denied>>()?;
    let same = |(data, (id, name)): (&DataReference, &(DataId, String))| data.id == *id && data.name == *name;
    if !spec.task.container.data.iter().zip(&found).all(same) {
        let data = &mut Arc::make_mut(&mut spec.task).container.data;
        for (reference, (id, name)) in data.iter_mut().zip(&found) {
            // Without a target, the file gets the name that the user gave.
            if reference.target.is_empty() && reference.name != *name {
                reference.target = name.clone();
            }
            (reference.id, reference.name) = (*id, name.clone());
        }
    }
    for (id, _) in found {
        // The transaction must fail if the object is removed in the meantime.
        draft.require_unchanged(Key::Data(id));
    }
    Ok(())
}

fn reserved(view: &View, port: &Port) -> Option<String> {
    let (number, protocol) = (port.published, port.protocol.as_str());
    let whose = port::whose(view, port)?;
    Some(format!("port {number}/{protocol} is reserved for {whose}: publish a different port"))
}

/// Denies a service whose name or alias is in use by a standalone container on one of its networks.
fn namesakes(view: &View, spec: &ServiceSpec) -> Result<(), Denied> {
    for attachment in &spec.task.networks {
        let names = || attachment.aliases.iter().chain([&spec.annotations.name]);
        let mut there = super::network::containers_on(view, &attachment.network);
        if let Some((container, node)) = there.find(|(c, _)| names().any(|n| n.eq_ignore_ascii_case(&c.name)))
        {
            return Err(Denied::Precondition(format!(
                "the name `{}` is in use on the service's network by a container of node {}",
                container.name,
                node.display_name()
            )));
        }
    }
    Ok(())
}

fn networks(view: &View, spec: &ServiceSpec) -> Result<Vec<Arc<Network>>, Denied> {
    let find = |a: &swarm_types::network::AttachmentSpec| {
        let network = resolve::network(view, a.network.as_str())?.clone();
        if network.spec.ingress {
            let name = &network.spec.annotations.name;
            return Err(Denied::Precondition(format!(
                "service cannot be explicitly attached to the ingress network {name}"
            )));
        }
        Ok(network)
    };
    let networks: Vec<Arc<Network>> = spec.task.networks.iter().map(find).collect::<Result<_, Denied>>()?;
    let mut seen = std::collections::BTreeSet::<NetworkId>::new();
    match networks.iter().find(|n| !seen.insert(n.id)) {
        Some(twice) => {
            let name = &twice.spec.annotations.name;
            Err(Denied::Precondition(format!("service is attached to network {name} twice")))
        }
        None => apart(&networks).map(|()| networks),
    }
}

/// Denies networks with the same addresses: a task could not choose between them.
fn apart(networks: &[Arc<Network>]) -> Result<(), Denied> {
    for (n, network) in networks.iter().enumerate() {
        for other in networks[..n].iter().filter(|other| network.spec.overlap || other.spec.overlap) {
            let nets = |n: &'_ Network| n.subnets.iter().map(|subnet| subnet.net).collect::<Vec<_>>();
            if nets(network).iter().any(|a| nets(other).iter().any(|b| overlap(a, b))) {
                let (a, b) = (&other.spec.annotations.name, &network.spec.annotations.name);
                return Err(Denied::Precondition(format!(
                    "service cannot be on networks {a} and {b}: their subnets overlap"
                )));
            }
        }
    }
    Ok(())
}

fn needs_ingress(view: &View, spec: &ServiceSpec) -> Result<(), Denied> {
    let publishes = spec.endpoint.ports.iter().any(|p| p.mode == PublishMode::Ingress);
    let is_needed = publishes || !spec.domains.is_empty();
    let none = "service needs ingress network, but no ingress network is present";
    if is_needed && view.ingress_network().is_none() {
        Err(Denied::Precondition(none.into()))
    } else {
        Ok(())
    }
}

/// Checks that new ports of a service are free.
fn ports(view: &View, id: &ServiceId, ports: &[Port]) -> Result<(), Denied> {
    if ports.iter().all(|p| p.published == 0) {
        return Ok(());
    }
    for other in view.services().filter(|other| other.id != *id) {
        // Ports in its spec, and those chosen for it.
        let theirs = || other.spec.endpoint.ports.iter().chain(&other.endpoint.ports);
        for port in ports {
            if let Some(theirs) = theirs().find(|theirs| theirs.excludes(port)) {
                return Err(Denied::Precondition(endpoint::taken(port, Some(other), theirs.mode)));
            }
        }
    }
    Ok(())
}

/// True if a task needs the ingress network: for its ports and domains, or for outgoing connections. On macvlan those
/// use the physical network.
fn gateway(spec: &ServiceSpec, networks: &[Arc<Network>]) -> bool {
    let way_out = |n: &Arc<Network>| !n.spec.internal && n.spec.driver != NetworkDriver::Macvlan;
    match spec.task.container.network {
        ContainerNetwork::Host | ContainerNetwork::Container(_) => false,
        ContainerNetwork::Bridge => true,
        ContainerNetwork::Loopback => {
            // Labels do not connect services of internal networks to the outside.
            let has_domain = spec.domains.iter().any(|domain| !domain.is_from_label || networks.is_empty());
            !spec.endpoint.ports.is_empty() || has_domain || networks.iter().any(way_out)
        }
    }
}

/// Returns warnings about what a command has changed. Unlike [`warnings`], the next command does not repeat them.
pub fn change_warnings(draft: &Draft) -> Vec<String> {
    let of_interface = Vec::from_iter(crate::web::harm::warning(draft));
    [domain::access::all_warnings(draft), crate::volume::writers::warnings(draft), of_interface].concat()
}

/// Returns a warning for each limit of a service that a node for its tasks cannot enforce.
fn unenforced_limits(view: &View, spec: &ServiceSpec) -> Vec<String> {
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in view.nodes() {
        for controller in &node.description.missing_controllers {
            if spec.task.resources.limits.needs(controller) && fits_forever(&spec.task, node) {
                hosts.entry(controller).or_default().push(node.display_name());
            }
        }
    }
    hosts.iter().map(|(controller, names)| unenforced(controller, &names.join(", "))).collect()
}

/// Returns warnings about a service's limits, networks, ports and mounts; they do not deny it.
pub fn warnings(view: &View, spec: &ServiceSpec) -> Vec<String> {
    let mut warnings = unenforced_limits(view, spec);
    let fixed = spec.endpoint.ports.iter().find(|p| p.mode == PublishMode::Host && p.published != 0);
    let nodes = u64::try_from(view.nodes().count()).unwrap_or(u64::MAX);
    if let (Some(port), Mode::Replicated { replicas }) = (fixed, spec.mode)
        && replicas > nodes
    {
        warnings.push(format!(
            "host-mode port {} can be published only once per node: {} of {replicas} tasks must wait",
            port.published,
            replicas - nodes
        ));
    }
    for port in &spec.endpoint.ports {
        let floating = port.host_ip.filter(|ip| crate::address::all(view).any(|(addr, _)| addr == *ip));
        if let Some(ip) = floating {
            warnings.extend((port.mode == PublishMode::Host).then(|| {
                format!(
                    "tasks do not follow the floating address {ip}: publish port {} in ingress mode",
                    port.published
                )
            }));
        } else if let Some(ip) = port.single_addr().filter(|ip| !view.nodes().any(|node| node.has_addr(*ip)))
        {
            warnings
                .push(format!("no node has the address {ip}, on which port {} is published", port.published));
        }
    }
    let named =
        |a: &swarm_types::network::AttachmentSpec| resolve::network(view, a.network.as_str()).ok().cloned();
    let networks: Vec<Arc<Network>> = spec.task.networks.iter().filter_map(named).collect();
    if networks.iter().any(|n| encrypts(&n.spec)) {
        warnings.extend(cannot_encrypt(view));
    }
    warnings.extend(label_domain::middleware::warnings(view, spec));
    warnings.extend(crate::volume::shared::warning(view, spec));
    warnings.extend(super::daemon_socket::warnings(spec));
    warnings.extend(swarm_types::container::syslog::warnings(&spec.task.container.log));
    warnings.extend(crate::job::cronjob::warning(spec));
    warnings.extend(label_domain::warnings(view, spec));
    warnings.extend(domain::control::warning(view, spec));
    warnings.extend(domain::control::access_warnings(view, spec));
    if view.ingress_network().is_none() && gateway(spec, &networks) {
        warnings.push(
            "there is no ingress network, so the tasks of this service have no outbound access: after you \
             create one, run `swarmctl service restart`"
                .into(),
        );
    }
    warnings
}

#[cfg(test)]
mod tests {
    use swarm_types::testing::service;

    use super::*;
    use crate::testbed::Testbed;

    #[test]
    fn a_limit_without_its_controller_is_a_warning() {
        let mut world = Testbed::new(&["a", "pi"]);
        world.edit_node("pi", |node| {
            node.description.missing_controllers = vec!["memory".into(), "pids".into()]
        });
        let spec = service("web").with(|_, task| task.resources.limits.memory_bytes = 32 << 20).build();
        let mut found = warnings(&world.view(), &spec);
        found.retain(|warning| warning.contains("no effect"));
        assert_eq!(found, [unenforced("memory", "pi")]);
    }
}
