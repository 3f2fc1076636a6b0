//! Middlewares of the cluster: adds and removes them, and finds the sites that depend on them.
//!
//! Reads:   Cluster.middlewares, services.
//! Writes:  Cluster.middlewares; the domains of services that come from labels.
//! Never:   serves a domain without a middleware that it names; closes a site without `force`.
//! Start:   [`change`], [`served`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::cluster::Cluster;
use swarm_types::domain::Domain;
use swarm_types::domain::middleware::{self, Key, LARGEST_BYTES, MIDDLEWARES, Middlewares, PROVIDER};
use swarm_types::id::ServiceId;
use swarm_types::meta::Labels;
use swarm_types::service::{Service, ServiceSpec};

use super::login_route::{self, Routes};
use super::{Kept, Unserved, around, follow, has_labels, is_same, of_labels, unserved};
use crate::control::Denied;
use crate::store::{Draft, View};
use swarm_manager_traefik::file::{self, File};

pub use swarm_manager_traefik::file::Entry;

/// A domain as nodes get it, or the reason why they do not.
pub(super) type Outcome = Result<Domain, String>;

/// A change of the cluster's middlewares and servers transports.
#[derive(Debug, Clone, Default)]
pub struct Change {
    /// Parts that are added. Each replaces the whole part of its name.
    pub add: Middlewares,
    /// Names of parts that are removed.
    pub remove: Vec<String>,
    /// True if sites may close.
    pub force: bool,
}

/// Sites that a change concerns, each as `NAME/PATH of service NAME`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sites {
    /// Served from now on.
    pub opened: Vec<String>,
    /// Served with other rules.
    pub changed: Vec<String>,
    /// No longer served.
    pub closed: Vec<String>,
}

/// Changes the middlewares, and with them the domains of all services.
///
/// # Errors
/// Fails if a key is malformed, a name to remove does not exist, the middlewares get too large, or sites
/// would close without `force`.
pub fn change(draft: &mut Draft, change: &Change) -> Result<Sites, Denied> {
    let mut cluster = Cluster::clone(draft.cluster().ok_or_else(|| Denied::not_found("cluster", "default"))?);
    cluster.middlewares = changed(&cluster.middlewares.0, change)?;
    let before = sites(draft);
    draft.put_cluster(cluster);
    follow(draft);
    let after = sites(draft);
    let only = |these: &BTreeMap<String, Domain>, others: &BTreeMap<String, Domain>| -> Vec<String> {
        these.keys().filter(|site| !others.contains_key(*site)).cloned().collect()
    };
    let is_changed = |site: &&String| before.get(*site).is_some_and(|old| Some(old) != after.get(*site));
    let sites = Sites {
        opened: only(&after, &before),
        changed: after.keys().filter(is_changed).cloned().collect(),
        closed: only(&before, &after),
    };
    if !sites.closed.is_empty() && !change.force {
        return Err(Denied::InUse(format!(
            "these sites would no longer be served: {}. Give them other middlewares first, or close them with --force",
            sites.closed.join(", ")
        )));
    }
    Ok(sites)
}

/// Returns the labels after a change.
fn changed(present: &Labels, change: &Change) -> Result<Middlewares, Denied> {
    let mut labels = present.clone();
    for given in &change.remove {
        let name = middleware::name(given).unwrap_or_default();
        let has_name = |key: &str| Key::parse(key).is_some_and(|key| key.name == name);
        if !present.keys().any(|key| has_name(key)) {
            return Err(Denied::not_found("middleware", given));
        }
        labels.retain(|key, _| !has_name(key));
    }
    let (mut added, mut parts) = (Labels::new(), BTreeSet::new());
    for (text, value) in &change.add.0 {
        let malformed =
            || Denied::Precondition(format!("{text} is not an option of a middleware or servers transport"));
        let key = Key::parse(text).ok_or_else(malformed)?;
        let is_chain = key.section == MIDDLEWARES && key.option == "chain.middlewares";
        added.insert(text.clone(), if is_chain { with_provider(value) } else { value.clone() });
        parts.insert((key.section, key.name.to_owned()));
    }
    labels.retain(|key, _| {
        Key::parse(key).is_none_or(|key| !parts.contains(&(key.section, key.name.to_owned())))
    });
    labels.extend(added);
    let bytes: usize = labels.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > LARGEST_BYTES {
        return Err(Denied::Precondition(format!(
            "the cluster's middlewares would take {bytes} bytes, and the limit is {LARGEST_BYTES}: omit or \
             remove those that no site uses"
        )));
    }
    Ok(Middlewares(labels))
}

/// Adds the provider to the names in a chain that have none: in Traefik they refer to that of the chain.
fn with_provider(names: &str) -> String {
    let full = |name: &str| if name.contains('@') { name.to_owned() } else { format!("{name}{PROVIDER}") };
    names.split(',').map(str::trim).filter(|name| !name.is_empty()).map(full).collect::<Vec<_>>().join(",")
}

/// Returns the domains that nodes get, by a text that names them and their service.
fn sites(view: &View) -> BTreeMap<String, Domain> {
    let (mut sites, mut resolved) = (BTreeMap::new(), served(view));
    for service in view.services() {
        for domain in resolved.remove(&service.id).unwrap_or_else(|| service.spec.domains.clone()) {
            let site = format!("{}{} of service {}", domain.name, domain.path, service.spec.annotations.name);
            sites.insert(site, domain);
        }
    }
    sites
}

/// Returns the middlewares and servers transports of the cluster.
pub fn list(view: &View) -> Vec<Entry> {
    let kept = Kept::all(view);
    file::entries(&around(view, &kept).shared)
}

/// Returns the parts that labels and domains name as `NAME@file`.
pub(super) fn of_cluster(view: &View) -> File<'_> {
    view.cluster().map(|cluster| File::of(&cluster.middlewares.0)).unwrap_or_default()
}

/// True if a domain has the option `middleware=`.
pub(crate) fn is_used(domains: &[Domain]) -> bool {
    domains.iter().any(|domain| !domain.rules.middlewares.is_empty())
}

/// True if nodes may get other domains than those of the spec: one has the option `middleware=` or a login service at a host
/// name, or may get the requests of a router that is not served.
pub(crate) fn needs_resolving(spec: &ServiceSpec) -> bool {
    is_used(&spec.domains)
        || is_mixed(spec)
        || spec.domains.iter().any(|domain| login_route::url(domain).is_some())
}

/// True if a service has Traefik labels, and domains that do not come from them.
pub(crate) fn is_mixed(spec: &ServiceSpec) -> bool {
    spec.domains.iter().any(|domain| !domain.is_from_label) && has_labels(spec)
}

/// True if a domain that does not come from labels would pass the requests of a closed router to the same tasks.
fn bypasses(domain: &Domain, guard: &Domain) -> bool {
    let is_same_port = guard.port == domain.port || guard.port == 0 || domain.port == 0;
    !domain.is_from_label
        && domain.rules.redirect.is_empty()
        && is_same_port
        && is_within(guard, domain)
        && domain.covers(&guard.path)
}

/// Returns each service whose domains need resolving, and these with the rules of their middlewares.
pub(super) fn with_middlewares(view: &View) -> Vec<(&Service, Vec<Outcome>)> {
    let services: Vec<&Service> =
        view.services().map(|service| &**service).filter(|service| needs_resolving(&service.spec)).collect();
    if services.is_empty() {
        return Vec::new();
    }
    let kept = Kept::all(view);
    let around = around(view, &kept);
    let resolve = |service: &Service| {
        let spec = &service.spec;
        let mut guards = match is_mixed(spec) {
            true => of_labels(view, view, &service.id, spec, &around).closed_guards(),
            false => Vec::new(),
        };
        // A domain with the name and path of a router replaces it.
        guards.retain(|guard| !spec.domains.iter().any(|domain| domain.clashes(guard)));
        let one = |domain: &Domain| match guards.iter().find(|guard| bypasses(domain, guard)) {
            Some(Domain { name, path, .. }) => Err(format!(
                "requests would bypass the Traefik router of {name}{path}, which is not served: fix or remove its labels"
            )),
            None if domain.rules.middlewares.is_empty() => Ok(domain.clone()),
            None => file::resolve(spec, domain, &around.shared),
        };
        without_bypasses(&spec.domains, spec.domains.iter().map(one).collect())
    };
    services.into_iter().map(|service| (service, resolve(service))).collect()
}

/// Returns each service whose domains need resolving, and these as nodes get them.
fn users(view: &View) -> Vec<(&Service, Vec<Outcome>)> {
    let resolved = with_middlewares(view);
    if resolved.is_empty() {
        return resolved;
    }
    let routes = Routes::of(view, &resolved);
    let check = |service: &Service, all: &[Outcome]| {
        let one = |outcome: &Outcome| outcome.clone().and_then(|domain| routes.check(service, domain));
        without_bypasses(&service.spec.domains, all.iter().map(one).collect())
    };
    resolved.iter().map(|(service, all)| (*service, check(service, all))).collect()
}

/// Also closes the domains of a service that would get the requests of a closed one.
fn without_bypasses(domains: &[Domain], resolved: Vec<Outcome>) -> Vec<Outcome> {
    let closed: Vec<&Domain> =
        domains.iter().zip(&resolved).filter(|(_, r)| r.is_err()).map(|(d, _)| d).collect();
    let unless_bypass = |domain: Domain| match closed.iter().find(|closed| is_within(closed, &domain)) {
        Some(closed) => Err(format!("requests would bypass the middlewares of {closed}")),
        None => Ok(domain),
    };
    resolved.into_iter().map(|one| one.and_then(unless_bypass)).collect()
}

/// True if `outer` may get the requests of `inner` when that is not served.
pub(crate) fn is_within(inner: &Domain, outer: &Domain) -> bool {
    let is_below = outer.name.strip_prefix('*').is_some_and(|parent| inner.name.ends_with(parent));
    (inner.name == outer.name || is_below) && inner.path.starts_with(&outer.path)
}

/// Returns the domains that [need resolving](needs_resolving) as nodes get them.
pub(crate) fn served(view: &View) -> BTreeMap<ServiceId, Vec<Domain>> {
    users(view).into_iter().map(|(service, all)| (service.id, all.into_iter().flatten().collect())).collect()
}

/// Returns the domains that nodes do not get, because the middlewares of an option `middleware=` cannot be used, their login
/// service has lost its domain, or they would bypass a closed router.
pub fn closed(view: &View) -> Vec<Unserved> {
    let mut closed = Vec::new();
    for (Service { spec, .. }, all) in users(view) {
        for (domain, outcome) in spec.domains.iter().zip(all) {
            let Err(reason) = outcome else { continue };
            let service = spec.annotations.name.clone();
            closed.push(Unserved { domain: domain.clone(), service, reason, is_meant: false });
        }
    }
    closed
}

/// Checks that the middlewares of the new and changed domains of a service exist. Other faults get [`warnings`]: a later
/// service of the same stack may mend them.
///
/// # Errors
/// Fails if a middleware does not exist.
pub(crate) fn admit(view: &View, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Denied> {
    if !is_used(&spec.domains) {
        return Ok(());
    }
    let present = of_cluster(view);
    let is_new = |domain: &&Domain| view.service(id).is_none_or(|old| !old.spec.domains.contains(domain));
    for domain in spec.domains.iter().filter(is_new) {
        if let Some(name) = domain.rules.middlewares.iter().find(|name| !present.has_middleware(name)) {
            return Err(Denied::Precondition(format!("domain {domain}: {}", file::missing(name))));
        }
    }
    Ok(())
}

/// Returns a warning for each domain of a service that is [`closed`].
pub(crate) fn warnings(view: &View, spec: &ServiceSpec) -> Vec<String> {
    if !needs_resolving(spec) {
        return Vec::new();
    }
    let own = closed(view).into_iter().filter(|one| one.service == spec.annotations.name);
    own.map(|one| format!("domain {} is not served: {}", one.domain, one.reason)).collect()
}

/// Returns a warning for each site that closes between two views by a change of another service.
pub fn closing(before: &View, after: &View) -> Vec<String> {
    let (own_before, own_after) = (served(before), served(after));
    let mut lost = BTreeSet::new();
    for old in before.services().filter(|service| !service.spec.domains.is_empty()) {
        let Some(new) = after.service(&old.id) else { continue };
        let had = own_before.get(&old.id).unwrap_or(&old.spec.domains);
        let has = own_after.get(&old.id).unwrap_or(&new.spec.domains);
        if had != has && is_same(&old.spec, &new.spec) {
            lost.extend(
                had.iter().map(|d| (old.spec.annotations.name.clone(), d.name.clone(), d.path.clone())),
            );
        }
    }
    if lost.is_empty() {
        return Vec::new();
    }
    let warning = |Unserved { domain, service, reason, .. }| {
        let text =
            format!("{}{} of service {service} is no longer served: {reason}", domain.name, domain.path);
        lost.contains(&(service, domain.name, domain.path)).then_some(text)
    };
    unserved(after).into_iter().chain(closed(after)).filter_map(warning).collect()
}
