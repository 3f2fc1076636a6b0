//! Login routes: which domain of the cluster is meant by the URL of a login service, so that no other one decides in its place.
//!
//! Reads:   the domains of services.
//! Writes:  Service.login_routes.
//! Never:   lets a shorter path, another service or a redirect take over from the domain that has answered.
//! Start:   [`remember`], [`Routes::check`].

use std::collections::BTreeMap;

use swarm_types::domain::Domain;
use swarm_types::service::{LoginRoute, Service};

use super::middleware::{Outcome, with_middlewares};
use crate::store::{Draft, View};

/// Returns the host and path of a domain's login service, if nodes look for them among the domains of the cluster.
pub(super) fn url(domain: &Domain) -> Option<(&str, &str)> {
    let url = &domain.rules.login.as_ref()?.url;
    let path = url.target.split('?').next().unwrap_or_default();
    (url.service().is_none() && url.has_usual_port()).then_some((url.host.as_str(), path))
}

/// All domains with the names of their services, by host name.
pub(super) struct Routes<'a>(BTreeMap<&'a str, Vec<(&'a str, &'a Domain)>>);

impl<'a> Routes<'a> {
    /// `resolved`: the result of [`with_middlewares`].
    pub(super) fn of(view: &'a View, resolved: &'a [(&'a Service, Vec<Outcome>)]) -> Routes<'a> {
        let resolved: BTreeMap<_, _> = resolved.iter().map(|(service, all)| (service.id, all)).collect();
        let mut routes: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for service in view.services() {
            let domains: Vec<&Domain> = match resolved.get(&service.id) {
                Some(all) => all.iter().flatten().collect(),
                None => service.spec.domains.iter().collect(),
            };
            for domain in domains {
                routes
                    .entry(&domain.name)
                    .or_default()
                    .push((service.spec.annotations.name.as_str(), domain));
            }
        }
        Routes(routes)
    }

    /// Returns the domain whose tasks nodes call for a login service at this host and path.
    ///
    /// # Errors
    /// Fails if that domain cannot answer for a login service.
    fn find(&self, host: &str, path: &str) -> Result<Option<LoginRoute>, String> {
        let covering = self.0.get(host).into_iter().flatten().filter(|(_, domain)| domain.covers(path));
        match covering.max_by_key(|(_, domain)| domain.path.len()) {
            Some((service, domain)) if domain.rules.login.is_some() || !domain.rules.redirect.is_empty() => {
                Err(format!(
                    "the address of its authentication service points to {domain} of service {service}, \
                     which has a redirect or an authentication service itself: give the authentication \
                     service its own domain"
                ))
            }
            found => Ok(found.map(|(service, domain)| LoginRoute {
                service: (*service).to_owned(),
                path: domain.path.clone(),
            })),
        }
    }

    /// Returns a domain of a service, unless its login service is not the one that was meant.
    ///
    /// # Errors
    /// Returns the reason why the domain must not be served.
    pub(super) fn check(&self, service: &Service, domain: Domain) -> Outcome {
        let Some((host, path)) = url(&domain) else { return Ok(domain) };
        let found = self.find(host, path)?;
        match service.login_routes.get(&format!("{host}{path}")) {
            Some(meant) if !found.is_some_and(|found| replaces(&found, meant)) => Err(format!(
                "its authentication service {} no longer has the domain {host}{}: restore the domain, or \
                 give the site a different address, such as http://SERVICE:PORT{path}",
                meant.service, meant.path
            )),
            Some(_) | None => Ok(domain),
        }
    }
}

/// True if `found` is the domain that was meant. One with a longer path is too: a login service may be deployed after the sites
/// that name it.
fn replaces(found: &LoginRoute, meant: &LoginRoute) -> bool {
    found == meant || found.path.len() > meant.path.len()
}

/// Stores for each URL of a login service the domain that answers there, and drops the URLs that no domain has any more.
pub(super) fn remember(draft: &mut Draft) {
    let (before, after) = (draft.base().clone(), View::clone(draft));
    let resolved = with_middlewares(&after);
    if resolved.is_empty() && after.services().all(|service| service.login_routes.is_empty()) {
        return;
    }
    let former = with_middlewares(&before);
    let (old, new) = (Routes::of(&before, &former), Routes::of(&after, &resolved));
    let urls = |all: &[(&Service, Vec<Outcome>)], service: &Service| -> Vec<(String, String)> {
        let own =
            all.iter().filter(|(one, _)| one.id == service.id).flat_map(|(_, all)| all.iter().flatten());
        own.filter_map(url).map(|(host, path)| (host.to_owned(), path.to_owned())).collect()
    };
    for service in after.services() {
        let mut login_routes = BTreeMap::new();
        for (host, path) in urls(&resolved, service) {
            let key = format!("{host}{path}");
            // Earlier releases have stored none.
            let had_url = || urls(&former, service).iter().any(|had| had.0 == host && had.1 == path);
            let answered = || old.find(&host, &path).ok().flatten().filter(|_| had_url());
            let meant = service.login_routes.get(&key).cloned().or_else(answered);
            let found = new.find(&host, &path).ok().flatten();
            let found = found.filter(|found| meant.as_ref().is_none_or(|meant| replaces(found, meant)));
            login_routes.extend(found.or(meant).map(|route| (key, route)));
        }
        if login_routes != service.login_routes {
            draft.put_service(Service { login_routes, ..Service::clone(service) });
        }
    }
}
