//! Access: who is admitted at each published port and domain, and which changes admit more.
//!
//! Reads:   services, the middlewares of the cluster.
//! Writes:  nothing.
//! Never:   looks at a command: it compares the states before and after.
//! Start:   [`widened`], [`warnings`].

mod gate;
mod login;
mod rollback;

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::domain::Domain;
use swarm_types::endpoint::{Port, Protocol};
use swarm_types::id::ServiceId;
use swarm_types::port_source::PortSources;
use swarm_types::service::Service;

use crate::control::label_domain::middleware;
use crate::control::pre_deploy::follow_labels;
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
    let (before, after) = (as_requested(before), as_requested(after));
    let (old, new) = (Table::of(&before), Table::of(&after));
    let mut all: BTreeSet<Widened> = ports(&old, &new).into_iter().chain(domains(&old, &new)).collect();
    all.extend(bypasses(&old, &new));
    all.into_iter().collect()
}

/// Returns a warning for each of [`widened`].
pub fn warnings(before: &View, after: &View) -> Vec<String> {
    let text = |Widened { service, place, change }| {
        let name = after.service(&service).map(|service| service.spec.annotations.name.as_str());
        format!("{place} of service {} {change}", name.unwrap_or_default())
    };
    widened(before, after).into_iter().map(text).collect()
}

/// Returns the warnings about the changes of a command: sites that close, and ports and domains that admit more clients.
pub fn all_warnings(draft: &Draft) -> Vec<String> {
    let lost = lost_logins(draft.base(), draft).into_iter().map(|(service, domain, login)| {
        format!(
            "domain {domain} of service {} now rejects all clients: its authentication service {login} was \
             removed, or has no domain or published port",
            service.spec.annotations.name
        )
    });
    [middleware::closing(draft.base(), draft), lost.collect(), warnings(draft.base(), draft)].concat()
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
    follow_labels(&mut draft);
    View::clone(&draft)
}

/// Compares an entry with those by which the same clients or tasks were reached before; none if one of them admitted as many.
fn compare<'e, 'a: 'e, T: 'e, U>(
    before: impl IntoIterator<Item = &'e Entry<'a, T>>,
    now: &Entry<'_, U>,
    place: impl FnOnce() -> String,
) -> Option<Widened> {
    let changes: Option<Vec<String>> =
        before.into_iter().map(|old| old.gate.loosened_to(&now.gate)).collect();
    let change = changes?.into_iter().next()?;
    Some(Widened { service: now.service.id, place: place(), change })
}

/// True if a domain may lead to the same port of the tasks as a published one.
fn leads_to(domain: &Domain, port: &Port) -> bool {
    domain.rules.redirect.is_empty()
        && port.protocol == Protocol::Tcp
        && [0, port.target].contains(&domain.port)
}

/// Tests of whether two container ports are the same, from the most certain to the least. A domain's 0 stands for the port that the
/// image exposes, or else 80.
const SAME_PORT: [fn(u16, u16) -> bool; 3] =
    [|a, b| a == b, |a, b| a.min(b) == 0 && a.max(b) == 80, |a, b| a.min(b) == 0];

/// Compares an entry with the domains, or else the published ports, that have led to its container port.
fn compare_by_target<T>(
    old: &Table<'_>,
    now: &Entry<'_, T>,
    target: u16,
    place: impl FnOnce() -> String,
) -> Option<Widened> {
    let id = now.service.id;
    for is_same in SAME_PORT {
        let domains =
            old.all_domains().filter(|one| one.service.id == id && one.place.rules.redirect.is_empty());
        let domains: Vec<_> = domains.filter(|one| is_same(one.place.port, target)).collect();
        if !domains.is_empty() {
            return compare(domains, now, place);
        }
        let ports =
            old.ports.iter().filter(|one| one.service.id == id && one.place.protocol == Protocol::Tcp);
        let ports: Vec<_> = ports.filter(|one| is_same(one.place.target, target)).collect();
        if !ports.is_empty() {
            return compare(ports, now, place);
        }
    }
    None
}

fn ports(old: &Table<'_>, new: &Table<'_>) -> Vec<Widened> {
    let restricted: Vec<_> = old.ports.iter().filter(|entry| entry.gate.is_restricted()).collect();
    let with_checks = old.restricted_services();
    let one = |now: &Entry<'_, Port>| {
        let port = &now.place;
        let is_same_target = |old: &&Entry<'_, Port>| {
            old.service.id == now.service.id
                && (old.place.protocol, old.place.target) == (port.protocol, port.target)
        };
        let name = || port_name(port);
        if let Some(same) = restricted.iter().copied().find(|old| old.place.collides_with(port)) {
            return compare([same], now, name);
        }
        with_checks.get(&now.service.id)?;
        // Another number for a port of the tasks that was restricted.
        if old.ports.iter().any(|old| is_same_target(&old)) {
            return compare(old.ports.iter().filter(is_same_target), now, name);
        }
        // The first port for tasks that had only restricted domains.
        (port.protocol == Protocol::Tcp).then(|| compare_by_target(old, now, port.target, name))?
    };
    new.ports.iter().filter_map(one).collect()
}

fn domains(old: &Table<'_>, new: &Table<'_>) -> Vec<Widened> {
    let restricted = old.restricted_services();
    // Requests change their route only at the beginning of a path.
    let one = |Domain { name, path, .. }: &Domain| {
        let now = new.route(name, path).filter(|now| now.place.rules.redirect.is_empty())?;
        let place = || format!("domain {name}{path}");
        let before = old.route(name, path).filter(|old| old.place.rules.redirect.is_empty());
        // Also if another service has answered there: both may run the same application.
        let at_same_url = compare(before, now, place);
        let has_same_target =
            before.is_some_and(|old| old.service.id == now.service.id && old.place.port == now.place.port);
        if at_same_url.is_some() || has_same_target {
            return at_same_url;
        }
        // Another name for a container port that had only restricted domains or ports.
        restricted.get(&now.service.id)?;
        compare_by_target(old, now, now.place.port, place)
    };
    old.all_domains().chain(new.all_domains()).filter_map(|entry| one(&entry.place)).collect()
}

/// Returns the new or changed domains and the new ports that lead around a restricted path of a site whose other paths are open.
fn bypasses(old: &Table<'_>, new: &Table<'_>) -> Vec<Widened> {
    let mut found = Vec::new();
    for guarded in old.all_domains().filter(|one| one.gate.is_restricted() && !one.place.path.is_empty()) {
        let (id, Domain { name, path, rules, .. }) = (guarded.service.id, &guarded.place);
        let is_partly_open =
            old.route(name, "").is_some_and(|root| root.service.id == id && !root.gate.is_restricted());
        if !is_partly_open || !rules.strip_paths.is_empty() {
            continue;
        }
        let is_new = |now: &&Entry<'_, Domain>| {
            let is_same = |one: &Entry<'_, Domain>| {
                let (a, b) = (&one.place.rules, &now.place.rules);
                one.service.id == id
                    && one.place.clashes(&now.place)
                    && one.place.port == now.place.port
                    && (&a.strip_paths, &a.add_path, &a.redirect)
                        == (&b.strip_paths, &b.add_path, &b.redirect)
            };
            now.service.id == id
                && now.place.rules.redirect.is_empty()
                && SAME_PORT.iter().any(|is_same_port| is_same_port(now.place.port, guarded.place.port))
                && !old.all_domains().any(is_same)
        };
        for now in new.all_domains().filter(is_new) {
            let host = &now.place.name;
            let Some(path) = request_path(&now.place, &format!("{}{path}", rules.add_path)) else { continue };
            // `domains` compares the URLs that the restricted domain has covered.
            if host == name && guarded.place.covers(&path) {
                continue;
            }
            let route = new.route(host, &path).filter(|route| route.place.clashes(&now.place));
            found
                .extend(route.and_then(|route| compare([guarded], route, || format!("domain {host}{path}"))));
        }
        if !old.ports.iter().any(|one| one.service.id == id && leads_to(&guarded.place, &one.place)) {
            for now in
                new.ports.iter().filter(|now| now.service.id == id && leads_to(&guarded.place, &now.place))
            {
                found.extend(compare([guarded], now, || format!("path {path} at {}", port_name(&now.place))));
            }
        }
    }
    found
}

/// Returns the path that clients request at a domain so that its tasks get `target`, or a path below it.
fn request_path(domain: &Domain, target: &str) -> Option<String> {
    let (prefix, added) =
        (domain.rules.strip_paths.first().map_or("", String::as_str), &domain.rules.add_path);
    let start = format!("{added}{}/", domain.path.strip_prefix(prefix).unwrap_or(domain.path.as_str()));
    if start.starts_with(&format!("{target}/")) {
        return Some(domain.path.clone());
    }
    let rest = target.strip_prefix(added.as_str()).filter(|rest| rest.starts_with('/'))?;
    Some(format!("{prefix}{rest}"))
}

fn port_name(port: &Port) -> String {
    let number = if port.published == 0 { port.target } else { port.published };
    format!("port {number}/{}", port.protocol.as_str())
}

#[cfg(test)]
mod tests;
