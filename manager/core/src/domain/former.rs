//! Former domains: a name that a release removes or moves leads to its old tasks until new ones can serve.
//!
//! Reads:   services with an unproven release, their versions and tasks; the domains of all services.
//! Writes:  the domains of a service that gets one back after an automatic rollback.
//! Never:   lets a former name bypass a restriction that was added since: in doubt, the name is closed.
//! Start:   [`Former::read`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::data::DataKind;
use swarm_types::domain::Domain;
use swarm_types::id::ServiceId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::state::TaskState;

use super::certificate::publisher;
use super::label_domain::middleware::{self, is_mixed, is_within};
use crate::store::{Draft, View};

/// Domains by service.
type Domains = BTreeMap<ServiceId, Vec<Domain>>;

/// Differences between the domains in specs and those that nodes serve.
#[derive(Debug, Clone, Default)]
pub(crate) struct Former {
    /// Domains that services still serve, as nodes get them. No other service gets the same ones.
    pub(crate) kept: Domains,
    /// Services whose domains or tasks decide that.
    pub(crate) involved: BTreeSet<ServiceId>,
}

fn find<'a>(domains: &'a [Domain], place: &Domain) -> Option<&'a Domain> {
    domains.iter().find(|domain| domain.clashes(place))
}

fn is_guarded(domain: &Domain) -> bool {
    domain.rules.is_restricted() || !domain.rules.middlewares.is_empty()
}

fn guards_equally(a: &Domain, b: &Domain) -> bool {
    let (x, y) = (&a.rules, &b.rules);
    a.path == b.path
        && (&x.users, &x.sources, &x.login, &x.middlewares)
            == (&y.users, &y.sources, &y.login, &y.middlewares)
}

/// Returns the domains that an unproven release has removed.
pub(crate) fn removed(service: &Service) -> impl Iterator<Item = &Domain> {
    let before = service.proven_spec().into_iter().flat_map(|spec| &spec.domains);
    before.filter(|old| find(&service.spec.domains, old).is_none())
}

/// Returns the service from which an unproven release has taken a domain, and its last spec with that domain.
fn giver<'a>(
    view: &'a View,
    taker: &Service,
    domain: &Domain,
) -> Option<(&'a Arc<Service>, &'a ServiceSpec)> {
    let has = |spec: &ServiceSpec| find(&spec.domains, domain).is_some();
    let stack = taker.spec.annotations.labels.get(STACK_LABEL)?;
    let since = || taker.versions.iter().rev().take_while(|version| has(&version.spec));
    // The last version has no result yet.
    let taken = since().last().filter(|_| since().skip(1).all(|version| version.is_unproven))?;
    if taken.spec.mode == (Mode::Replicated { replicas: 0 }) {
        return None;
    }
    view.services().find_map(|other| {
        let pair = other.versions.windows(2).rfind(|pair| pair[1].at == taken.at)?;
        let is_given = has(&pair[0].spec) && !has(&pair[1].spec);
        let has_served = other.versions.iter().any(|one| !one.is_unproven && has(&one.spec));
        (is_given && has_served && other.spec.annotations.labels.get(STACK_LABEL) == Some(stack))
            .then_some((other, &pair[0].spec))
    })
}

/// Returns the former domains that nodes serve, by service.
pub fn served(view: &View) -> BTreeMap<ServiceId, Vec<Domain>> {
    Former::read(view, &middleware::served(view)).kept
}

impl Former {
    /// `resolved`: the domains that nodes get instead of those in the specs.
    pub(crate) fn read(view: &View, resolved: &Domains) -> Former {
        let mut former = Former::default();
        for service in view.services().filter(|service| service.is_unproven()) {
            let served = resolved.get(&service.id).unwrap_or(&service.spec.domains);
            // A restriction that cannot be applied has closed a domain.
            if served.len() == service.spec.domains.len() {
                former.add_removed(view, service, served);
                former.add_moved(view, service, served);
            }
        }
        if !former.kept.is_empty() && publisher(view).is_some() {
            former.kept.clear();
        }
        former
    }

    /// True if a service still serves this place.
    pub(crate) fn has(&self, place: &Domain) -> bool {
        self.kept.values().any(|domains| find(domains, place).is_some())
    }

    fn add_removed(&mut self, view: &View, service: &Service, served: &[Domain]) {
        let Some(proven) = service.proven_spec().filter(|_| removed(service).next().is_some()) else {
            return;
        };
        self.involved.insert(service.id);
        if !view.tasks_of_service(&service.id).any(|task| task.is_wanted() && !task.is_of(service)) {
            return;
        }
        // The previous spec also has the restrictions that were added during the release.
        let mut versions = service.versions.iter().map(|version| &version.spec);
        let before = versions.rfind(|spec| spec.task == proven.task).unwrap_or(proven);
        let spec = &service.spec;
        let is_changed = |new: &&Domain| {
            is_guarded(new) && find(&before.domains, new).is_none_or(|old| !guards_equally(old, new))
        };
        let (renamed, added): (Vec<&Domain>, Vec<&Domain>) = (spec.domains.iter().filter(is_changed))
            .partition(|new| {
                find(&before.domains, new).is_none() && removed(service).any(|old| guards_equally(old, new))
            });
        // Managers leave out a router whose labels they cannot apply.
        let is_closed = |old: &Domain| {
            let mut labels = spec.annotations.labels.iter().chain(&spec.task.container.labels);
            labels.any(|(key, value)| {
                key.to_ascii_lowercase().contains("traefik.")
                    && value.to_ascii_lowercase().contains(&old.name)
            }) || old.is_from_label
                && !spec.domains.iter().any(|new| {
                    new.is_from_label && new.path == old.path && find(&before.domains, new).is_none()
                })
        };
        let free = removed(service)
            .filter(|old| view.other_with_domain(&service.id, old).is_none() && !is_closed(old));
        let kept = free.filter_map(|old| match added[..] {
            [] => with_rules(
                old,
                renamed.iter().find(|new| guards_equally(old, new)).and_then(|new| find(served, new)),
            ),
            [new] if new.path == old.path && !is_guarded(old) => with_rules(old, find(served, new)),
            _ => None,
        });
        self.keep(view, service, proven, &kept.collect::<Vec<_>>());
    }

    fn add_moved(&mut self, view: &View, taker: &Service, served: &[Domain]) {
        for new in taker.spec.domains.iter().filter(|new| new.rules.redirect.is_empty()) {
            let Some((giver, before)) = giver(view, taker, new) else { continue };
            self.involved.extend([giver.id, taker.id]);
            let wanted = |id| view.tasks_of_service(id).filter(|task| task.is_wanted());
            let is_ready =
                wanted(&taker.id).any(|task| task.status.state == TaskState::Running && task.is_of(taker));
            if !is_ready && wanted(&giver.id).any(|task| task.status.state == TaskState::Running) {
                let kept = find(&before.domains, new)
                    .and_then(|old| with_rules(old, find(served, new).filter(|_| is_guarded(new))));
                self.keep(view, giver, before, kept.as_slice());
            }
        }
    }

    /// Adds domains from the spec `before`, unless they would get the requests of a restricted path that is not served.
    fn keep(&mut self, view: &View, service: &Service, before: &ServiceSpec, domains: &[Domain]) {
        let is_served = |place: &Domain| {
            find(domains, place).is_some() || view.other_with_domain(&ServiceId::default(), place).is_some()
        };
        for domain in domains.iter().filter(|_| !is_mixed(before)) {
            let bypasses = before
                .domains
                .iter()
                .any(|inner| is_guarded(inner) && is_within(inner, domain) && !is_served(inner));
            if !bypasses && !self.has(domain) {
                self.kept.entry(service.id).or_default().push(domain.clone());
            }
        }
    }
}

/// Returns a former domain with the rules of the guarded one that succeeds it. Without one it keeps its own rules, unless those
/// come from other objects, which may have changed.
fn with_rules(old: &Domain, successor: Option<&Domain>) -> Option<Domain> {
    let own = old.rules.clone();
    let Some(new) = successor else {
        let is_derived =
            !own.middlewares.is_empty() || own.login.is_some() || old.is_from_label && own.is_restricted();
        return (!is_derived).then(|| old.clone());
    };
    let mut rules = new.rules.clone();
    if own.middlewares.is_empty() {
        (rules.strip_paths, rules.add_path, rules.task_tls, rules.redirect) =
            (own.strip_paths, own.add_path, own.task_tls, own.redirect);
    }
    Some(Domain { rules, ..old.clone() })
}

/// Returns the domains that a service has lost by its automatic rollback to the services from which it took them. `failed` is
/// the service before that rollback.
pub(crate) fn give_back(draft: &mut Draft, failed: &Service) {
    for domain in &failed.spec.domains {
        let is_free =
            draft.other_with_domain(&ServiceId::default(), domain).is_none() && publisher(draft).is_none();
        let Some((giver, before)) =
            giver(draft, failed, domain).filter(|(giver, _)| is_free && giver.spec.task.gateway)
        else {
            continue;
        };
        // Together with the restricted paths below it.
        let is_part = |old: &&Domain| old.clashes(domain) || is_guarded(old) && is_within(old, domain);
        let parts = before
            .domains
            .iter()
            .filter(is_part)
            .filter(|old| draft.other_with_domain(&ServiceId::default(), old).is_none());
        let parts: Vec<Domain> = parts.cloned().collect();
        if parts.iter().any(|old| old.is_from_label) {
            continue;
        }
        let mut giver = Service::clone(giver);
        let certificate = before
            .certificates
            .get(&domain.name)
            .filter(|secret| draft.data_by_name(DataKind::Secret, secret).is_some());
        giver.spec.certificates.extend(certificate.map(|secret| (domain.name.clone(), secret.clone())));
        // A repeated deploy has also taken them from the spec of its old tasks.
        if giver
            .proven_spec()
            .is_some_and(|proven| parts.iter().all(|part| find(&proven.domains, part).is_none()))
        {
            giver
                .releases
                .previous
                .iter_mut()
                .for_each(|previous| previous.spec.domains.extend_from_slice(&parts));
        }
        giver.spec.domains.extend(parts);
        draft.put_service(giver);
    }
}

#[cfg(test)]
mod tests;
