//! Domain rules: those with which a user who is limited to stacks would reach a node or another stack.
//!
//! Reads:   the domains, ports and labels of services.
//! Writes:  nothing.
//! Never:   refuses a domain that the service has already.
//! Start:   [`foreign`], [`port`].

use swarm_types::domain::login::Url;
use swarm_types::domain::{Domain, is_port_of_domains};
use swarm_types::rights::Rights;
use swarm_types::service::ServiceSpec;

use crate::store::View;

/// Returns a rule of a new or changed domain that leads outside of the user's stacks. `view` has the new spec.
pub(super) fn foreign(
    view: &View,
    rights: &Rights,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let mut changed = new.domains.iter().filter(|domain| old.is_none_or(|old| !old.domains.contains(domain)));
    changed.find_map(|domain| login(view, rights, domain).or_else(|| secret(view, rights, domain)))
}

/// Returns a new port on which nodes serve the domains of another stack. Admission leaves it to any service that may be a
/// Traefik, which the user decides by the name of its image.
pub(super) fn port(
    view: &View,
    rights: &Rights,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let before = old.map(|old| old.endpoint.ports.as_slice()).unwrap_or_default();
    let port = new.endpoint.ports.iter().find(|port| is_port_of_domains(port) && !before.contains(port))?;
    let mut others = view.services().filter(|other| !rights.owns(&other.spec.annotations.labels));
    let is_needed = others.any(|other| !other.spec.domains.is_empty());
    is_needed.then(|| format!("port {}, on which nodes serve the domains of another stack", port.published))
}

/// Nodes call a login service from the host's network, and the client gets its response.
fn login(view: &View, rights: &Rights, domain: &Domain) -> Option<String> {
    let url = &domain.rules.login.as_ref()?.url;
    let is_own = url.service().is_some_and(|name| match view.service_by_name(name) {
        Some(service) => rights.owns(&service.spec.annotations.labels),
        None => rights.owns_name(name),
    });
    // Labels may name a middleware of the cluster or of another stack, whose address the user has not chosen. The host in a
    // label may be an alias, so only the port is compared.
    let is_its_label = |(key, value): &(String, &str)| {
        let address = value.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'');
        key.contains(".forwardauth.address")
            && address.parse::<Url>().ok().is_none_or(|one| one.port == url.port)
    };
    let is_chosen = !domain.is_from_label || middlewares(view, rights, true).iter().any(is_its_label);
    (is_chosen && !is_own).then(|| format!("the login service {url}, which is no service of its stack"))
}

/// The rules of a middleware are copied into the spec, which the user can read.
fn secret(view: &View, rights: &Rights, domain: &Domain) -> Option<String> {
    if !domain.is_from_label {
        return None;
    }
    let (own, others) = (middlewares(view, rights, true), middlewares(view, rights, false));
    let is_foreign = |text: &&String| {
        let has_it = |(_, value): &(String, &str)| value.contains(text.as_str());
        !text.is_empty() && others.iter().any(has_it) && !own.iter().any(has_it)
    };
    let headers = domain.rules.request_headers.iter().filter(|(name, _)| !name.starts_with("x-forwarded-"));
    headers.map(|(_, value)| value).chain(&domain.rules.users).find(is_foreign)?;
    Some(format!("passwords or request headers from a middleware of another stack, for {}", domain.name))
}

/// Returns the labels that describe middlewares, in the user's stacks or outside of them. Keys are in lower case.
fn middlewares<'a>(view: &'a View, rights: &Rights, is_own: bool) -> Vec<(String, &'a str)> {
    let mut found = Vec::new();
    for service in view.services().filter(|one| rights.owns(&one.spec.annotations.labels) == is_own) {
        for (key, value) in service.spec.annotations.labels.iter().chain(&service.spec.task.container.labels)
        {
            let key = key.trim().to_ascii_lowercase();
            if key.starts_with("traefik.http.middlewares.") {
                found.push((key, value.as_str()));
            }
        }
    }
    found
}
