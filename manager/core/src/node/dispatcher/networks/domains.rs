//! Domains: those that nodes get for a service, where they differ from its spec.
//!
//! Reads:   services, the middlewares of the cluster; tasks of unproven releases.
//! Writes:  nothing.
//! Never:   gives one domain to two services.
//! Start:   [`Domains::refresh`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::domain::Domain;
use swarm_types::id::ServiceId;
use swarm_types::service::Service;

use crate::domain::former::Former;
use crate::domain::label_domain::middleware;
use crate::store::{Event, Object, View};

#[derive(Debug, Clone, Default)]
pub(super) struct Domains {
    /// Domains that [need resolving](middleware::needs_resolving), as nodes get them.
    resolved: BTreeMap<ServiceId, Vec<Domain>>,
    pub(super) former: Former,
    /// Services that domains call for authentication. Nodes need their tasks even if they have no domain or port.
    pub(super) logins: BTreeSet<ServiceId>,
    are_middlewares_due: bool,
    is_former_due: bool,
}

impl Domains {
    pub(super) fn observe(&mut self, event: &Event) {
        if let (Some(Object::Cluster(old)), Object::Cluster(new)) = (event.before(), event.latest()) {
            self.are_middlewares_due |= old.middlewares != new.middlewares;
        }
        self.is_former_due |=
            matches!(event.latest(), Object::Task(task) if self.former.involved.contains(&task.service));
    }

    /// Adds those whose domains change to the changed `services`. A middleware may refer to any other service.
    pub(super) fn refresh(&mut self, view: &View, services: &mut BTreeSet<ServiceId>) {
        let is_due = |id: &ServiceId| {
            !self.resolved.is_empty()
                || view.service(id).is_some_and(|s| middleware::needs_resolving(&s.spec))
        };
        if std::mem::take(&mut self.are_middlewares_due) || services.iter().any(is_due) {
            let now = middleware::served(view);
            services.extend(now.keys().filter(|id| self.resolved.get(*id) != now.get(*id)));
            self.resolved = now;
        }
        if std::mem::take(&mut self.is_former_due) || !services.is_empty() {
            let now = Former::read(view, &self.resolved);
            if now.kept != self.former.kept {
                services.extend(now.involved.union(&self.former.involved));
            }
            self.former = now;
        }
        if !services.is_empty() {
            let now = self.read_logins(view);
            services.extend(now.symmetric_difference(&self.logins));
            self.logins = now;
        }
    }

    fn read_logins(&self, view: &View) -> BTreeSet<ServiceId> {
        let stored = view.services().map(|service| &service.spec.domains);
        let all = stored.chain(self.resolved.values()).chain(self.former.kept.values()).flatten();
        let names = all.filter_map(|domain| domain.rules.login.as_ref()?.url.service());
        let services = names.filter_map(|name| view.service_by_name(name));
        services.filter(|service| service.spec.can_authenticate()).map(|service| service.id).collect()
    }

    /// Returns the domains that nodes serve for a service.
    pub(super) fn of(&self, service: &Service) -> Vec<Domain> {
        let own = match middleware::needs_resolving(&service.spec) {
            true => self.resolved.get(&service.id),
            false => Some(&service.spec.domains),
        };
        let own = own.into_iter().flatten().filter(|domain| !self.former.has(domain));
        own.chain(self.former.kept.get(&service.id).into_iter().flatten()).cloned().collect()
    }
}
