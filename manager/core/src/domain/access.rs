//! Access: who is admitted at each published port and domain, and which changes admit more.
//!
//! Reads:   services, nodes, the middlewares of the cluster.
//! Writes:  nothing.
//! Never:   looks at a command: it compares the states before and after.
//! Start:   [`widened`], [`warnings`].

mod backend;
mod gate;
mod login;
mod rollback;
mod unapplied;

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::domain::Domain;
use swarm_types::id::ServiceId;
use swarm_types::network::endpoint::Port;
use swarm_types::network::port_source::PortSources;
use swarm_types::service::Service;

use crate::domain::label_domain::{self, middleware};
use crate::store::{Draft, Event, Object, View};
use gate::Gate;
pub(crate) use login::lost_logins;
pub(crate) use rollback::keep_restrictions;

/// A port or domain that admits clients whom it has refused before.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Widened {
    /// Service that has it now.
    pub service: ServiceId,
    /// `port 5432/tcp` or `domain NAME/PATH`.
    pub place: String,
    /// The lost checks, such as `no longer requires a password`.
    pub change: String,
}

/// A port or domain of a service, with the checks of its clients.
struct Entry<'a, T> {
    service: &'a Service,
    place: T,
    gate: Gate,
}

impl<T: PartialEq> Entry<'_, T> {
    fn is_same(&self, other: &Entry<'_, T>) -> bool {
        self.service.id == other.service.id && self.place == other.place && self.gate == other.gate
    }
}

/// Exposure of the cluster: all ports, and all domains that nodes get, by host name.
struct Table<'a> {
    ports: Vec<Entry<'a, Port>>,
    domains: BTreeMap<String, Vec<Entry<'a, Domain>>>,
}

impl<'a> Table<'a> {
    fn of(view: &'a View) -> Table<'a> {
        let mut table = Table { ports: Vec::new(), domains: BTreeMap::new() };
        let mut resolved = middleware::served(view);
        for service in view.services().map(|service| &**service) {
            let sources = PortSources::of_service(service);
            for port in &service.spec.endpoint.ports {
                table.ports.push(Entry { service, place: *port, gate: Gate::of_port(&sources, port) });
            }
            for domain in resolved.remove(&service.id).unwrap_or_else(|| service.spec.domains.clone()) {
                let gate = Gate::of_domain(service, &domain);
                table.domains.entry(domain.name.clone()).or_default().push(Entry {
                    service,
                    place: domain,
                    gate,
                });
            }
        }
        table
    }

    fn all_domains(&self) -> impl Iterator<Item = &Entry<'a, Domain>> {
        self.domains.values().flatten()
    }

    fn restricted_services(&self) -> BTreeSet<ServiceId> {
        let of_ports = self.ports.iter().map(|entry| (entry.service.id, &entry.gate));
        let gates = self.all_domains().map(|entry| (entry.service.id, &entry.gate)).chain(of_ports);
        gates.filter(|(_, gate)| gate.is_restricted()).map(|(id, _)| id).collect()
    }

    /// Returns the domain that gets a request, as nodes choose it.
    fn route(&self, host: &str, path: &str) -> Option<&Entry<'a, Domain>> {
        let of = |name: &str| {
            let covering = self.domains.get(name)?.iter().filter(|entry| entry.place.covers(path));
            covering.max_by_key(|entry| entry.place.path.len())
        };
        of(host).or_else(|| of(&format!("*.{}", host.split_once('.')?.1)))
    }
}

/// Returns the ports and domains that admit more clients in `after` than in `before`. A release that waits for a pre-deploy step
/// counts from its request on.
pub fn widened(before: &View, after: &View) -> Vec<Widened> {
    let (old, new) = (as_requested(before), as_requested(after));
    let mut found = between(&old, &new);
    // A pending release may undo a restriction that is added while it waits.
    if before.services().any(|service| service.has_open_release()) {
        let known = between(before, &old);
        let added = between(after, &new).into_iter().filter(|one| !known.contains(one));
        found.extend(added.map(|one| Widened {
            change: format!("{}, once a pending release takes effect", one.change),
            ..one
        }));
    }
    // The audit log has one field for each place.
    let mut all = BTreeMap::new();
    for one in found {
        all.entry((one.service, one.place.clone())).or_insert(one);
    }
    all.into_values().collect()
}

fn between(before: &View, after: &View) -> Vec<Widened> {
    let (old, new) = (Table::of(before), Table::of(after));
    [
        ports(&old, &new),
        domains(&old, &new),
        reopened(before, &old, &new),
        backend::widened(&old, &new),
        backend::moved_to_host(&old, after),
    ]
    .concat()
}

/// Returns a warning for each of [`widened`].
pub fn warnings(before: &View, after: &View) -> Vec<String> {
    let text = |Widened { service, place, change }| {
        let name = after.service(&service).map(|service| service.spec.annotations.name.as_str());
        format!("{place} of service {} {change}", name.unwrap_or_default())
    };
    widened(before, after).into_iter().map(text).collect()
}

/// Returns the warnings that even a quiet command prints: ports and domains that admit more clients, and restrictions that
/// nodes may not have applied.
pub fn exposure_warnings(draft: &Draft) -> Vec<String> {
    let mut all = warnings(draft.base(), draft);
    all.extend(unapplied::warning(draft.base(), draft));
    all
}

/// Returns the warnings about the changes of a command: sites that close, and [`exposure_warnings`].
pub fn all_warnings(draft: &Draft) -> Vec<String> {
    let lost = lost_logins(draft.base(), draft).into_iter().map(|(service, domain, login)| {
        format!(
            "domain {domain} of service {} now rejects all clients: its authentication service {login} was \
             removed, or nodes can no longer reach it",
            service.spec.annotations.name
        )
    });
    [middleware::closing(draft.base(), draft), lost.collect(), exposure_warnings(draft)].concat()
}

/// Returns [`widened`] for a transaction with these events. `view` is the state after it.
pub(crate) fn widened_by(events: &[Event], view: &View) -> Vec<Widened> {
    let matters = |event: &Event| match (event.before(), event.now()) {
        (Some(Object::Service(old)), Some(Object::Service(new))) => {
            (old.newest_spec(), &old.login_routes) != (new.newest_spec(), &new.login_routes)
        }
        (Some(Object::Cluster(old)), Some(Object::Cluster(new))) => old.middlewares != new.middlewares,
        (Some(Object::Service(one)), None) | (None, Some(Object::Service(one))) => {
            !one.spec.domains.is_empty() || !one.spec.endpoint.ports.is_empty()
        }
        (_, _) => false,
    };
    if !events.iter().any(matters) {
        return Vec::new();
    }
    let mut before = Draft::new(view.clone(), view.newest_time());
    // All go first: a name or a port may have moved from one to another.
    for event in events {
        if let Some(Object::Service(new)) = event.now() {
            before.delete_service(&new.id);
        }
    }
    for old in events.iter().rev().filter_map(Event::before) {
        if let Object::Service(old) = old {
            before.put_service(Service::clone(old));
        } else if let Object::Cluster(old) = old {
            before.put_cluster((**old).clone());
        }
    }
    widened(&before, view)
}

fn as_requested(view: &View) -> View {
    let mut draft = Draft::new(view.clone(), view.newest_time());
    for service in view.services().filter(|service| service.has_open_release()) {
        draft.put_service(Service { spec: service.newest_spec().clone(), ..Service::clone(service) });
    }
    label_domain::follow(&mut draft);
    View::clone(&draft)
}

/// Compares an entry with the checks by which the same address or tasks were reached before; none if one of them admitted as many.
fn compare<'a, T>(
    before: impl IntoIterator<Item = &'a Gate>,
    now: &Entry<'_, T>,
    place: impl FnOnce() -> String,
) -> Option<Widened> {
    let changes: Option<Vec<String>> = before.into_iter().map(|old| old.loosened_to(&now.gate)).collect();
    let change = changes?.into_iter().next()?;
    Some(Widened { service: now.service.id, place: place(), change })
}

/// Returns the port numbers that admit more clients, whichever service had them.
fn ports(old: &Table<'_>, new: &Table<'_>) -> Vec<Widened> {
    let restricted: Vec<_> = old.ports.iter().filter(|entry| entry.gate.is_restricted()).collect();
    let one = |now: &Entry<'_, Port>| {
        let same = restricted.iter().find(|old| old.place.collides_with(&now.place))?;
        compare([&same.gate], now, || port_name(&now.place))
    };
    new.ports.iter().filter_map(one).collect()
}

/// Returns the URLs that admit more clients, whichever service had them: both may run the same application.
fn domains(old: &Table<'_>, new: &Table<'_>) -> Vec<Widened> {
    // Requests change their route only at the beginning of a path.
    let one = |Domain { name, path, .. }: &Domain| {
        let (before, now) = (old.route(name, path)?, new.route(name, path)?);
        // A new redirect leads to no task. A domain that loses its own checks counts even as a redirect: a later command
        // that makes it serve the tasks would find none to compare.
        let is_same_domain = before.place.name == now.place.name && before.place.path == now.place.path;
        if !now.place.rules.redirect.is_empty() && !is_same_domain {
            return None;
        }
        compare([&before.gate], now, || format!("domain {name}{path}"))
    };
    old.all_domains().chain(new.all_domains()).filter_map(|entry| one(&entry.place)).collect()
}

/// Returns the sites that are served in `new`, and that their service had in `before` without being served. Their earlier checks are not
/// stored, so the present ones are reported.
fn reopened(before: &View, old: &Table<'_>, new: &Table<'_>) -> Vec<Widened> {
    let is_added = |now: &&Entry<'_, Domain>| {
        let mut known = old.domains.get(&now.place.name).into_iter().flatten();
        now.place.rules.redirect.is_empty()
            && before.service(&now.service.id).is_some()
            && !known.any(|one| one.place.clashes(&now.place))
    };
    let added: Vec<_> = new.all_domains().filter(is_added).collect();
    if added.is_empty() {
        return Vec::new();
    }
    let closed = [label_domain::unserved(before), middleware::closed(before)].concat();
    let was_closed = |now: &&Entry<'_, Domain>| {
        closed
            .iter()
            .any(|one| one.service == now.service.spec.annotations.name && one.domain.clashes(&now.place))
    };
    let report = |now: &Entry<'_, Domain>| Widened {
        service: now.service.id,
        place: format!("domain {}{}", now.place.name, now.place.path),
        change: format!("was not served, and now admits {}", now.gate.admitted()),
    };
    added.into_iter().filter(was_closed).map(report).collect()
}

fn port_name(port: &Port) -> String {
    let number = if port.published == 0 { port.target } else { port.published };
    format!("port {number}/{}", port.protocol.as_str())
}

#[cfg(test)]
mod tests;
