//! Protection that routers of Traefik give to names and paths, and the domains that would bypass it here.
//!
//! Reads:   routers, and the domains that were read from them.
//! Writes:  nothing.
//! Never:   lets a domain serve a request that Traefik would give to a router with a restriction or an unsupported condition.
//! Start:   [`remove_open`].

use swarm_types::domain::rule::Rules;
use swarm_types::domain::{Domain, MOST};

use super::Options;
use super::rule::{Place, SIGNS};

/// Most guards. With more, no domain is served.
const MOST_GUARDS: usize = 2 * MOST;

/// Place that a router protects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Guard {
    pub(super) place: Place,
    /// Port of the tasks; 0: unknown.
    pub(super) port: u16,
    pub(super) priority: usize,
    /// The router's [`conditions`]; none: it needs something that is not supported.
    pub(super) conditions: Option<Vec<String>>,
}

/// A router, as far as it may protect places.
#[derive(Debug)]
pub(super) struct Protector {
    pub(super) priority: usize,
    /// Same as in [`Guard`].
    conditions: Option<Vec<String>>,
    serves_https: bool,
}

impl Protector {
    /// `conditions`: as in [`Guard`].
    pub(super) fn new(
        options: &Options<'_>,
        serves_https: bool,
        conditions: Option<Vec<String>>,
    ) -> Protector {
        Protector { priority: priority(options), conditions, serves_https }
    }

    /// Returns the guard of a place, if the router protects it.
    pub(super) fn at(&self, place: Place, port: u16) -> Option<Guard> {
        let protects = self.serves_https && self.conditions.as_ref().is_none_or(|all| !all.is_empty());
        protects.then(|| Guard { place, port, priority: self.priority, conditions: self.conditions.clone() })
    }

    /// Returns the guard of a place that leads to no task.
    pub(super) fn block(&self, place: Place) -> Option<Guard> {
        self.serves_https.then_some(Guard { place, port: 0, priority: self.priority, conditions: None })
    }
}

/// Returns what rules require of clients, as texts to compare: users, subnets and the login service.
pub(super) fn conditions(rules: &Rules) -> Vec<String> {
    let sources = rules.sources.iter().map(ToString::to_string);
    let login = rules.login.iter().map(|login| login.url.to_string());
    rules.users.iter().cloned().chain(sources).chain(login).collect()
}

/// Returns the priority of a router: Traefik tries the one with the longest rule first.
pub(super) fn priority(options: &Options<'_>) -> usize {
    let given = options.get("priority").and_then(|label| label.value.parse().ok()).filter(|given| *given > 0);
    given.unwrap_or(options.get("rule").map_or(0, |label| label.value.len()))
}

/// Removes the domains by which requests would bypass a guard, each with the priority of its router. Returns them.
pub(super) fn remove_open(domains: &mut Vec<(Domain, usize)>, guards: &[Guard]) -> Vec<Domain> {
    let mut removed = Vec::new();
    loop {
        let is_open = |one: &(Domain, usize)| {
            guards.len() > MOST_GUARDS || guards.iter().any(|guard| is_bypassed(guard, one, domains))
        };
        let (open, rest): (Vec<_>, Vec<_>) = domains.iter().cloned().partition(is_open);
        *domains = rest;
        if open.is_empty() {
            return removed;
        }
        // Without one of them, requests for its path would get to another one.
        removed.extend(open.into_iter().map(|(domain, _)| domain));
    }
}

/// Ends the comparison by letters for the domains by which requests would then bypass a guard. Returns those that serve fewer
/// paths because of that.
pub(super) fn keep_whole_parts(domains: &mut [Domain], guards: &[Guard]) -> Vec<Domain> {
    let all = domains.to_vec();
    let mut narrowed = Vec::new();
    for domain in domains.iter_mut().filter(|domain| domain.ends_within_word) {
        if guards.iter().any(|guard| is_bypassed_by_letters(guard, domain, &all)) {
            domain.ends_within_word = false;
            if !always_ends_within_word(domain) {
                narrowed.push(domain.clone());
            }
        }
    }
    narrowed
}

/// True if requests would get to the place of a guard only because the path of the domain is compared by letters.
fn is_bypassed_by_letters(guard: &Guard, domain: &Domain, all: &[Domain]) -> bool {
    let has_same_conditions = |domain: &Domain| guard.conditions.as_ref() == Some(&conditions(&domain.rules));
    let Place { host, path, .. } = &guard.place;
    let is_host = is_host_in(host, &domain.name) || is_host_in(&domain.name, host);
    let is_longer = path.len() > domain.path.len() && path.starts_with(domain.path.as_str());
    if has_same_conditions(domain) || !is_host || !is_longer {
        return false;
    }
    let is_served = all
        .iter()
        .any(|other| other.name == domain.name && other.path == *path && has_same_conditions(other));
    // Without `/api`, tasks get the same for `/apiadmin` as for `/api/admin`.
    !domain.rules.strip_paths.is_empty() || !(covers(domain, path) || is_served)
}

/// True if the domain would get requests that Traefik gives to the router of a guard.
fn is_bypassed(guard: &Guard, (domain, priority): &(Domain, usize), all: &[(Domain, usize)]) -> bool {
    let has_same_conditions = |domain: &Domain| guard.conditions.as_ref() == Some(&conditions(&domain.rules));
    let Place { host, path, .. } = &guard.place;
    let (is_wider, is_narrower) = (is_host_in(host, &domain.name), is_host_in(&domain.name, host));
    let (is_above, is_below) = (covers(domain, path), domain.path.starts_with(path.as_str()));
    if has_same_conditions(domain) || !(is_wider || is_narrower) || !(is_above || is_below) {
        return false;
    }
    // Requests for the place of the guard get there, and not to the domain around it.
    let is_served = || {
        all.iter().any(|(other, _)| other.name == *host && other.path == *path && has_same_conditions(other))
    };
    match is_wider && is_above && !(is_narrower && is_below) {
        true => (guard.port == domain.port || guard.port == 0 || domain.port == 0) && !is_served(),
        false => guard.priority >= *priority,
    }
}

/// True if a host name, or all that a wildcard stands for, are among those of `outer`.
pub(super) fn is_host_in(host: &str, outer: &str) -> bool {
    host == outer || outer.strip_prefix('*').is_some_and(|parent| host.ends_with(parent))
}

/// True if requests for a path get to the domain, also after [`keep_whole_parts`].
fn covers(domain: &Domain, path: &str) -> bool {
    let is_covered = |rest: &str| always_ends_within_word(domain) || rest.is_empty() || rest.starts_with('/');
    path.strip_prefix(domain.path.as_str()).is_some_and(is_covered)
}

/// True if nodes compare the path by letters in any case: if it is restricted, or after a sign.
fn always_ends_within_word(domain: &Domain) -> bool {
    domain.rules.is_restricted() || domain.path.ends_with(SIGNS)
}
