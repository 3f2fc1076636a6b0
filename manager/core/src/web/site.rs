//! Site: the service and the host names for which logins count. Browsers would send their cookies to the next owner of a name.
//!
//! Reads:   the cluster, services.
//! Writes:  nothing.
//! Never:   keeps logins after another service could have received requests for one of their names.
//! Start:   [`keeps_logins`].

use std::collections::BTreeSet;
use std::fmt;

use swarm_types::domain::is_port_of_domains;
use swarm_types::id::ServiceId;
use swarm_types::service::Service;
use swarm_types::web::{own_host, without_port};

use crate::store::View;
use crate::store::web_interface;

/// The value of [`WebAccess::site`](swarm_types::web::WebAccess::site).
pub(super) struct Site<'a> {
    pub(super) service: ServiceId,
    pub(super) names: BTreeSet<&'a str>,
}

impl<'a> Site<'a> {
    pub(super) fn of(service: &'a Service) -> Site<'a> {
        let names = match own_host(&service.spec.task.container) {
            // Cookies do not depend on the port.
            Some(host) => [without_port(host)].into(),
            None => service.spec.domains.iter().map(|domain| domain.name.as_str()).collect(),
        };
        Site { service: service.id, names }
    }
}

impl fmt::Display for Site<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.service, Vec::from_iter(self.names.iter().copied()).join(" "))
    }
}

/// Returns the site of the stored logins.
pub(super) fn stored(view: &View) -> Option<Site<'_>> {
    let (service, names) = web_interface::site(view)?;
    Some(Site { service, names: names.split_whitespace().collect() })
}

/// True if the stored logins count: the service has all of their names, or has lost its domain and nothing serves that instead.
pub(super) fn keeps_logins(view: &View) -> bool {
    let Some((stored, service)) = stored(view).zip(super::service(view)) else { return false };
    let present = Site::of(service);
    if stored.service != present.service {
        return false;
    }
    if present.names.is_empty() {
        // Beside a port of its own, the team's proxy has always had the ports of domains.
        let has_port = !service.spec.endpoint.ports.is_empty();
        let is_proxy = |other: &Service| other.spec.endpoint.ports.iter().any(is_port_of_domains);
        let may_receive = |other: &Service| {
            (is_proxy(other) && !has_port) || stored.names.iter().any(|name| has_domain(other, name))
        };
        return !view.services().any(|other| may_receive(other));
    }
    stored.names.is_subset(&present.names)
}

fn has_domain(service: &Service, name: &str) -> bool {
    let covers = |own: &str| own == name || own.strip_prefix('*').is_some_and(|end| name.ends_with(end));
    service.spec.domains.iter().any(|domain| covers(&domain.name))
}
