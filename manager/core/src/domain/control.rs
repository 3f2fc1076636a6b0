//! Domains: which service a name belongs to, and the ports of the nodes on which all of them are served.
//!
//! Reads:   services, the cluster's id.
//! Writes:  nothing.
//! Never:   takes a name or a port from a service that has it.
//! Start:   [`admit`], [`needs`].

use swarm_types::domain::{Domain, is_port_of_domains};
use swarm_types::id::ServiceId;
use swarm_types::network::endpoint::Port;
use swarm_types::service::{Service, ServiceSpec};

use crate::control::Denied;
use crate::store::View;

/// Checks the domains of a service that are new.
///
/// # Errors
/// Fails if another service has one of them, if it is the name of the managers, if redirects lead in a circle, or if a service
/// publishes a port on which nodes serve domains.
pub(crate) fn admit(view: &View, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Denied> {
    if let Some((name, other)) = crate::store::web_interface::shared_name(view, id, spec) {
        let other = &other.spec.annotations.name;
        return denied(format!(
            "domain {name} is routed to service {other}, and the web interface shares its name with no other service: \
             choose another name"
        ));
    }
    let before = view.service(id).map(|service| &service.spec.domains[..]).unwrap_or_default();
    let is_new = |domain: &&Domain| !before.iter().any(|old| old.clashes(domain));
    let own = || spec.domains.iter().filter(|domain| !domain.is_from_label);
    for domain in own().filter(is_new) {
        if let Some(cluster) = view.cluster()
            && is_name_of_manager(view, domain)
        {
            return denied(format!(
                "domain {}: names under {} are reserved for the managers",
                domain.name, cluster.id
            ));
        }
        if let Some(other) = view.other_with_domain(id, domain) {
            let name = &other.spec.annotations.name;
            let place = format!("{}{}", domain.name, domain.path);
            if other.spec.domains.iter().any(|theirs| theirs.clashes(domain) && theirs.is_from_label) {
                return denied(format!(
                    "domain {place} is routed to service {name} by its Traefik labels: free it with \
                     `swarmctl service update --label-add traefik.enable=false {name}`"
                ));
            }
            return denied(format!(
                "domain {place} is routed to service {name}: free it with `swarmctl service update \
                 --domain-rm {place} {name}`, or add a path, as in {}/api",
                domain.name
            ));
        }
    }
    if let Some(domain) = own().find(|domain| domain.rules.redirect == domain.name) {
        return denied(format!(
            "domain {0} would redirect from {0} to {0} in a loop: specify a different host after redirect=",
            domain.name
        ));
    }
    if let Some(names) = circle(&spec.domains, &spec.domains).filter(|_| circle(before, before).is_none()) {
        return denied(format!("domains would redirect in a loop from {names}: remove one redirect="));
    }
    if own().next().is_none() {
        return Ok(());
    }
    check_ports(view, id, spec)
}

/// Fails if this service with domains, or another one, publishes a port on which nodes serve them.
fn check_ports(view: &View, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Denied> {
    let own = spec.endpoint.ports.iter().map(|port| (port, &spec.annotations.name));
    let others = view.services().filter(|other| other.id != *id);
    let others = others.flat_map(|other| {
        let ports = other.spec.endpoint.ports.iter().chain(&other.endpoint.ports);
        ports.map(move |port| (port, &other.spec.annotations.name))
    });
    match own.chain(others).find(|(port, _)| is_port_of_domains(port)) {
        None => Ok(()),
        Some((port, name)) if spec.task.container.is_web_interface() => denied(format!(
            "service {name} publishes port {}, which a domain needs: give the interface a port of its own with `swarmctl ui enable \
             --port 9443`",
            port.published
        )),
        Some((port, name)) if *name == spec.annotations.name && view.service(id).is_none() => {
            denied(format!(
                "port {} is shared by the domains of all services: do not publish it, the domain reaches \
                 the service without it",
                port.published
            ))
        }
        Some((port, name)) => denied(format!(
            "service {name} publishes port {}, on which every node serves domains: free it with `swarmctl service update \
             --publish-rm {} {name}`",
            port.published, port.target
        )),
    }
}

/// Returns a warning if redirects of this service and of others form a circle. It is no refusal, because two services that swap
/// their roles have one between their updates.
pub(crate) fn warning(view: &View, spec: &ServiceSpec) -> Option<String> {
    if spec.domains.iter().all(|domain| domain.rules.redirect.is_empty()) {
        return None;
    }
    let all: Vec<Domain> = view.services().flat_map(|service| &service.spec.domains).cloned().collect();
    let names = circle(&spec.domains, &all)?;
    Some(format!("domains redirect in a loop from {names}: remove one redirect="))
}

/// Returns a warning for each reason why a domain would admit no client: nodes do not reach its login service, or are too old.
/// Also warns of a node that may serve it without its restrictions.
pub(crate) fn access_warnings(view: &View, spec: &ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for domain in &spec.domains {
        let Some(name) = domain.rules.login.as_ref().and_then(|login| login.url.service()) else { continue };
        let is_reached = view
            .services()
            .map(|service| &service.spec)
            .any(|other| other.annotations.name.eq_ignore_ascii_case(name) && other.can_authenticate());
        if !is_reached {
            warnings.push(format!(
                "domain {domain} rejects all clients until its authentication service {name} exists and has \
                 an overlay network that is not internal, a domain or a published port"
            ));
        }
    }
    warnings
}

/// Returns the names by which redirects lead a client from one of `starts` back to a name that it has had, as `a to b to a`.
fn circle(starts: &[Domain], all: &[Domain]) -> Option<String> {
    starts.iter().filter(|start| !start.rules.redirect.is_empty()).find_map(|start| {
        let covers = |domain: &&Domain| {
            let rest = start.path.strip_prefix(domain.path.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let mut names = vec![start.name.as_str()];
        let mut next = start.rules.redirect.as_str();
        while !names.contains(&next) {
            names.push(next);
            let of_name = all.iter().filter(|domain| domain.name == next);
            // No domain has the empty name, which ends the search at one without a redirect.
            let found = of_name.filter(covers).max_by_key(|domain| domain.path.len())?;
            next = found.rules.redirect.as_str();
        }
        names.push(next);
        Some(names.join(" to "))
    })
}

/// Returns the reason why a service cannot publish the port: nodes serve domains there. `spec` is its new one.
pub(crate) fn needs(view: &View, id: &ServiceId, spec: &ServiceSpec, port: &Port) -> Option<String> {
    if !is_port_of_domains(port) {
        return None;
    }
    // Domains from labels give way: Traefik reads them too.
    let domain = |service: &Service| {
        let spec = if service.id == *id { spec } else { &service.spec };
        spec.domains.iter().find(|d| !d.is_from_label).cloned()
    };
    let (service, domain) = view.services().find_map(|service| Some((service, domain(service)?)))?;
    let name = &service.spec.annotations.name;
    Some(format!(
        "every node serves domains on port {}, such as {} of service {name}: publish another port, or none and give \
         this service a domain too (--domain)",
        port.published, domain.name
    ))
}

pub(crate) fn is_name_of_manager(view: &View, domain: &Domain) -> bool {
    view.cluster().is_some_and(|cluster| domain.name.ends_with(&format!(".{}", cluster.id)))
}

fn denied(why: String) -> Result<(), Denied> {
    Err(Denied::Precondition(why))
}
