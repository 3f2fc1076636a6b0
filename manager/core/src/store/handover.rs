//! Handover: ports and domains that move from one service to another in one transaction.
//!
//! Reads:   services.
//! Writes:  nothing.
//! Never:   takes from a service what its next spec still has.
//! Start:   [`released`].
//!
//! The store checks each change of a transaction against those before it, and managers of all releases must come to the same
//! result. A service that gives something to another is therefore written twice: first without it, then with its next spec.

use std::collections::BTreeMap;

use swarm_types::domain::{Domain, is_port_of_domains};
use swarm_types::network::endpoint::Port;
use swarm_types::service::{Service, ServiceSpec};

use super::event::{Event, Object};

/// Returns `holder` without the ports and domains that its `next` spec lacks and one of `others` needs; none if there are
/// no such. `next` is none if the service is removed.
pub(crate) fn released<'a>(
    holder: &Service,
    next: Option<&ServiceSpec>,
    others: impl Iterator<Item = &'a ServiceSpec> + Clone,
) -> Option<Service> {
    let moves_port = |port: &Port| {
        let is_same = |own: &Port| Port { is_restricted: port.is_restricted, ..*own } == *port;
        let needs = |other: &ServiceSpec| {
            other.endpoint.ports.iter().any(|theirs| theirs.excludes(port))
                || is_port_of_domains(port) && other.domains.iter().any(|theirs| !theirs.is_from_label)
        };
        !next.is_some_and(|next| next.endpoint.ports.iter().any(is_same)) && others.clone().any(needs)
    };
    let moves_domain = |domain: &Domain| {
        let has = |spec: &ServiceSpec| spec.domains.iter().any(|theirs| theirs.clashes(domain));
        let needs = |other: &ServiceSpec| {
            has(other) || !domain.is_from_label && other.endpoint.ports.iter().any(is_port_of_domains)
        };
        !next.is_some_and(has) && others.clone().any(needs)
    };
    let ports: Vec<Port> = holder.spec.endpoint.ports.iter().copied().filter(moves_port).collect();
    if ports.is_empty() && !holder.spec.domains.iter().any(moves_domain) {
        return None;
    }
    let mut service = holder.clone();
    service.spec.endpoint.ports.retain(|port| !ports.contains(port));
    service.endpoint.ports.retain(|port| !ports.iter().any(|moved| moved.collides_with(port)));
    service.spec.domains.retain(|domain| !moves_domain(domain));
    Some(service)
}

/// Replaces the two events of a service that was written twice with one: nobody sees the state between them.
pub(super) fn merge_events(events: &mut Vec<Event>) {
    let (mut first, mut merged) = (BTreeMap::new(), Vec::new());
    for (at, event) in events.iter_mut().enumerate() {
        let Event::Updated { old: Object::Service(old), .. } = event else { continue };
        if let Some((earlier, original)) = first.insert(old.id, (at, old.clone())) {
            *old = original;
            merged.push(earlier);
        }
    }
    merged.sort_unstable();
    for at in merged.into_iter().rev() {
        events.remove(at);
    }
}
