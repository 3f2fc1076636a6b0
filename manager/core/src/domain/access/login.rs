//! Login: the sites that lose an authentication service which they call by its service name.
//!
//! Reads:   services, the middlewares of the cluster.
//! Writes:  nothing.
//! Never:   looks at tasks: a service that is scaled to 0 is not lost.
//! Start:   [`lost_logins`].

use std::collections::BTreeSet;

use swarm_types::domain::Domain;
use swarm_types::service::Service;

use crate::domain::label_domain::middleware;
use crate::store::View;

fn is_reachable(view: &View, name: &str) -> bool {
    view.service_by_name(name).is_some_and(|service| service.spec.can_authenticate())
}

/// Returns the domains whose authentication service nodes can reach in `before` but not in `after`, each with its own service and
/// the name of the lost one.
pub(crate) fn lost_logins<'a>(before: &View, after: &'a View) -> Vec<(&'a Service, Domain, String)> {
    let names = before.services().map(|service| service.spec.annotations.name.as_str());
    let lost: BTreeSet<String> = names
        .filter(|name| is_reachable(before, name) && !is_reachable(after, name))
        .map(str::to_ascii_lowercase)
        .collect();
    if lost.is_empty() {
        return Vec::new();
    }
    let (mut resolved, mut found) = (middleware::served(after), Vec::new());
    for service in after.services().map(|service| &**service) {
        for domain in resolved.remove(&service.id).unwrap_or_else(|| service.spec.domains.clone()) {
            let name = domain.rules.login.as_ref().and_then(|login| login.url.service());
            if let Some(name) = name.and_then(|name| lost.get(&name.to_ascii_lowercase())) {
                found.push((service, domain, name.clone()));
            }
        }
    }
    found
}
