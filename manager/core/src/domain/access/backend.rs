//! Backend: who can reach each path at a container port, through any domain or published port.
//!
//! Reads:   the given tables.
//! Writes:  nothing.
//! Never:   reports a path that no client could reach before.
//! Start:   [`widened`].

use std::collections::BTreeSet;

use swarm_types::container::ContainerNetwork;
use swarm_types::domain::Domain;
use swarm_types::id::ServiceId;
use swarm_types::network::endpoint::{Port, Protocol};
use swarm_types::service::Service;

use super::gate::Gate;
use super::{Entry, Table, Widened, compare, port_name};
use crate::store::View;

/// Tests of whether two container ports are the same, from the most certain to the least. A domain's 0 stands for the port that the
/// image exposes, or else 80.
const SAME_PORT: [fn(u16, u16) -> bool; 3] =
    [|a, b| a == b, |a, b| a.min(b) == 0 && a.max(b) == 80, |a, b| a.min(b) == 0];

/// Returns the domains and ports of `new` that admit more clients to a path at a container port than each of those in `old` that
/// led there.
pub(super) fn widened(old: &Table<'_>, new: &Table<'_>) -> Vec<Widened> {
    let restricted = old.restricted_services();
    let mut found = Vec::new();
    // The other domains of a name decide which requests a domain gets.
    let changed = new
        .domains
        .iter()
        .filter(|(name, now)| old.domains.get(*name).is_none_or(|before| !is_same(before, now)));
    for now in changed.flat_map(|(_, now)| now).filter(|now| restricted.contains(&now.service.id)) {
        let before = Backend::of(old, now.service.id);
        let mut paths = before.paths();
        paths.extend(boundaries(new, &now.place));
        found.extend(outermost(&paths, |path| {
            let request = request_path(new, now, path)?;
            compare(before.gates(now.place.port, path), now, || format!("domain {}{request}", now.place.name))
        }));
    }
    for now in new.ports.iter().filter(|now| restricted.contains(&now.service.id)) {
        if old.ports.iter().any(|before| before.is_same(now)) {
            continue;
        }
        let (before, port) = (Backend::of(old, now.service.id), &now.place);
        found.extend(outermost(&before.paths(), |path| {
            let mut gates = before.gates_of_ports(port.protocol, |target| target == port.target);
            if gates.is_empty() && port.protocol == Protocol::Tcp {
                gates = before.gates(port.target, path);
            }
            compare(gates, now, || match path {
                "" => port_name(port),
                _ => format!("path {path} at {}", port_name(port)),
            })
        }));
    }
    found
}

/// Returns the restricted services that move to the host's network, where all clients reach all of their ports.
pub(super) fn moved_to_host(old: &Table<'_>, after: &View) -> Vec<Widened> {
    let is_on_host = |service: &Service| service.spec.task.container.network == ContainerNetwork::Host;
    let of_ports = old.ports.iter().map(|entry| (entry.service, &entry.gate));
    let gates = of_ports.chain(old.all_domains().map(|entry| (entry.service, &entry.gate)));
    gates
        .filter(|(old, _)| !is_on_host(old) && after.service(&old.id).is_some_and(|new| is_on_host(new)))
        .filter_map(|(old, gate)| {
            let change = gate.loosened_to(&Gate::default())?;
            Some(Widened { service: old.id, place: "host network".to_owned(), change })
        })
        .collect()
}

fn is_same(before: &[Entry<'_, Domain>], now: &[Entry<'_, Domain>]) -> bool {
    before.len() == now.len() && before.iter().zip(now).all(|(before, now)| before.is_same(now))
}

/// Returns the change at each path, unless a path above it has the same one.
fn outermost(paths: &BTreeSet<String>, change_at: impl Fn(&str) -> Option<Widened>) -> Vec<Widened> {
    let mut found: Vec<(&str, Widened)> = Vec::new();
    for path in paths {
        let Some(one) = change_at(path) else { continue };
        let is_below =
            |outer: &str| path.strip_prefix(outer).is_some_and(|rest| rest.starts_with(['/', '*']));
        if !found.iter().any(|(outer, known)| known.change == one.change && is_below(outer)) {
            found.push((path.as_str(), one));
        }
    }
    found.into_iter().map(|(_, one)| one).collect()
}

/// The domains and published ports of one service.
struct Backend<'a> {
    table: &'a Table<'a>,
    domains: Vec<&'a Entry<'a, Domain>>,
    ports: Vec<&'a Entry<'a, Port>>,
}

impl<'a> Backend<'a> {
    fn of(table: &'a Table<'a>, id: ServiceId) -> Backend<'a> {
        let domains = table.all_domains().filter(|one| one.service.id == id).collect();
        Backend { table, domains, ports: table.ports.iter().filter(|one| one.service.id == id).collect() }
    }

    /// Returns the paths at which the checks may change. Each stands for all paths below it, up to the next one.
    fn paths(&self) -> BTreeSet<String> {
        let of_domains = self.domains.iter().flat_map(|one| boundaries(self.table, &one.place));
        of_domains.chain([String::new()]).collect()
    }

    /// Returns the checks of the domains, or else of the published ports, that lead to a path at a TCP port. An open port does not
    /// excuse an open domain, because a firewall may protect it.
    fn gates(&self, port: u16, path: &str) -> Vec<&'a Gate> {
        for is_same_port in SAME_PORT {
            let domains = self.domains.iter().copied().filter(|one| {
                is_same_port(one.place.port, port) && request_path(self.table, one, path).is_some()
            });
            let mut gates: Vec<&Gate> = domains.map(|one| &one.gate).collect();
            if gates.is_empty() {
                gates = self.gates_of_ports(Protocol::Tcp, |target| is_same_port(target, port));
            }
            if !gates.is_empty() {
                return gates;
            }
        }
        Vec::new()
    }

    fn gates_of_ports(&self, protocol: Protocol, is_target: impl Fn(u16) -> bool) -> Vec<&'a Gate> {
        let ports = self.ports.iter().copied();
        ports
            .filter(|one| one.place.protocol == protocol && is_target(one.place.target))
            .map(|one| &one.gate)
            .collect()
    }
}

/// Returns the paths, as its tasks get them, at which a domain begins, strips a prefix or gives way to another one. `/admin*` stands
/// for the longer words that a Traefik rule for `/admin` covers.
fn boundaries(table: &Table<'_>, domain: &Domain) -> Vec<String> {
    let mut requests = domain.rules.strip_paths.clone();
    for other in table.domains.get(&domain.name).into_iter().flatten().map(|other| &other.place) {
        requests.push(other.path.clone());
        if other.is_compared_by_letters() && !other.path.is_empty() {
            requests.push(format!("{}*", other.path));
        }
    }
    requests.iter().filter(|path| domain.covers(path)).map(|path| rewritten(domain, path)).collect()
}

/// Returns the path that the tasks of a domain get for a request.
fn rewritten(domain: &Domain, request: &str) -> String {
    let stripped = domain.rules.strip_paths.iter().find_map(|prefix| below(request, prefix));
    format!("{}{}", domain.rules.add_path, stripped.unwrap_or(request))
}

/// Returns the rest of a path that is `prefix` or lies below it.
fn below<'a>(path: &'a str, prefix: &str) -> Option<&'a str> {
    path.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns a path that clients can request at a domain so that its tasks get `target`.
fn request_path(table: &Table<'_>, entry: &Entry<'_, Domain>, target: &str) -> Option<String> {
    let domain = &entry.place;
    let rest = below(target, &domain.rules.add_path).filter(|_| domain.rules.redirect.is_empty())?;
    let prefixes = domain.rules.strip_paths.iter().map(String::as_str).chain([""]);
    prefixes.map(|prefix| format!("{prefix}{rest}")).find(|request| {
        domain.covers(request)
            && rewritten(domain, request) == target
            && table.route(&domain.name, request).is_some_and(|route| route.place.clashes(domain))
    })
}
