//! Domains from Traefik's labels: which services have which, worked out again for all when one of them changes.
//!
//! Reads:   services, the settings that are kept of removed Traefiks.
//! Writes:  the domains of services that come from labels; the config with what is kept of a removed Traefik.
//! Never:   opens a name that Traefik has not served to everyone, or without its password.
//! Start:   [`read`], [`follow`], [`narrow`].

mod kept;
mod login_route;
pub mod middleware;

use std::cell::OnceCell;
use std::collections::BTreeSet;

use swarm_types::container::ContainerNetwork;
use swarm_types::domain::{Domain, is_port_of_domains};
use swarm_types::id::ServiceId;
use swarm_types::image::name::ImageName;
use swarm_types::meta::Labels;
use swarm_types::service::{Service, ServiceSpec};

use crate::control::Denied;
use crate::domain;
use crate::store::{Draft, View};
use swarm_manager_traefik::proxy::Proxy;
use swarm_manager_traefik::{self as traefik, Former, Shared, setting};

use kept::Kept;
pub(crate) use kept::may_drop;
pub use kept::{LABEL, summaries};

/// Most times that the domains of all services are worked out for one change.
const MOST_ROUNDS: usize = 3;

/// Objects to which the labels of a service may refer.
struct Around<'a> {
    shared: Shared<'a>,
    /// False if nodes serve no domains from labels.
    can_serve: bool,
}

/// A name that labels describe and that nodes do not serve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unserved {
    /// Name and path. The name is `*` if the labels do not limit it in a way that is supported.
    pub domain: Domain,
    /// Name of the service.
    pub service: String,
    /// Why it is not served, and the command that changes it, if there is one.
    pub reason: String,
    /// True if Traefik does not serve it to everyone either, according to its settings.
    pub is_meant: bool,
}

/// Returns the names that labels of Traefik describe and that nodes do not serve, also when no Traefik runs.
pub fn unserved(view: &View) -> Vec<Unserved> {
    let services = view.services().filter(|service| has_labels(&service.spec));
    let mut all = Vec::new();
    let kept = Kept::all(view);
    let around = around(view, &kept);
    for service in services {
        let read = of_labels(view, view, &service.id, &service.spec, &around);
        let is_there = |closed: &traefik::Closed| {
            let mut domains = view.services().flat_map(|service| &service.spec.domains);
            domains.any(|domain| domain.name == closed.host && domain.path == closed.path)
        };
        for closed in read.closed.into_iter().filter(|closed| !is_there(closed)) {
            let (reason, is_meant) = (with_remedy(&service.spec, &closed), closed.is_meant);
            let domain =
                Domain { name: closed.host, path: closed.path, is_from_label: true, ..Domain::default() };
            all.push(Unserved { domain, service: service.spec.annotations.name.clone(), reason, is_meant });
        }
    }
    all.sort();
    all
}

/// Returns the reason why a name is not served, with the command that serves it as Traefik would.
fn with_remedy(spec: &ServiceSpec, closed: &traefik::Closed) -> String {
    if closed.opener.is_empty() {
        return closed.reason.clone();
    }
    let flag = match traefik::is_there(&spec.annotations.labels) {
        true => "--label-add",
        false => "--container-label-add",
    };
    let name = &spec.annotations.name;
    format!("{}: `swarmctl service update {flag} {} {name}` opens it", closed.reason, closed.opener)
}

/// Replaces the domains of a new spec that were read from Traefik's labels by those of its present labels.
pub(crate) fn read(draft: &Draft, id: &ServiceId, spec: &mut ServiceSpec) {
    spec.domains.retain(|domain| !domain.is_from_label);
    if has_labels(spec) {
        let kept = Kept::all(draft);
        let read = of_labels(draft, draft.base(), id, spec, &around(draft, &kept));
        spec.domains.extend(read.domains);
    }
}

/// Checks that each new certificate of a service with labels is for one of its names. A name that is not served counts: another
/// service may bring its middleware.
///
/// # Errors
/// Fails if neither a domain nor a router of the service has the name.
pub(crate) fn admit_certificates(view: &View, id: &ServiceId, spec: &ServiceSpec) -> Result<(), Denied> {
    if spec.certificates.is_empty() || !has_labels(spec) {
        return Ok(());
    }
    let places = places(view, [spec]);
    for name in spec.certificates.keys() {
        let is_known = places.iter().any(|(host, _)| host == name)
            || view.service(id).is_some_and(|before| before.spec.certificates.contains_key(name));
        if !is_known {
            return Err(Denied::Precondition(format!(
                "certificate of {name}: the service has no domain {name}: add it to a rule of its Traefik labels, or with \
                 --domain, --domain-add or x-domains"
            )));
        }
    }
    Ok(())
}

/// Returns the names and paths of the domains of these services, and those in their routers, whether nodes serve them or not.
pub(crate) fn places<'a>(
    view: &View,
    specs: impl IntoIterator<Item = &'a ServiceSpec>,
) -> BTreeSet<(String, String)> {
    let (kept, shared) = (OnceCell::new(), OnceCell::new());
    let former = Former { domains: &[], described: &|_| false };
    let mut places = BTreeSet::new();
    for spec in specs {
        places.extend(spec.domains.iter().map(|domain| (domain.name.clone(), domain.path.clone())));
        if has_labels(spec) {
            let kept: &Vec<Kept> = kept.get_or_init(|| Kept::all(view));
            let shared = shared.get_or_init(|| around(view, kept).shared);
            let read = traefik::read(spec, labels(spec), shared, &former);
            places.extend(read.domains.into_iter().map(|domain| (domain.name, domain.path)));
            places.extend(read.closed.into_iter().map(|closed| (closed.host, closed.path)));
        }
    }
    places
}

/// Returns the values of the middleware labels that are kept of removed Traefiks.
pub(crate) fn kept_middleware_values(view: &View) -> Vec<String> {
    Kept::all(view).into_iter().flat_map(|kept| kept.labels.into_values()).collect()
}

/// True if labels may connect a service without networks to clients, now or when another service changes.
pub(crate) fn may_be_served(view: &View, id: &ServiceId, spec: &ServiceSpec) -> bool {
    let has_router = |labels: &Labels| {
        labels.keys().any(|key| key.trim().to_ascii_lowercase().starts_with("traefik.http.routers."))
    };
    // The tasks of a service that is there are not replaced for a name that it does not have yet.
    let before = view.service(id).map(|service| &service.spec);
    let is_known = before.is_some_and(|before| !before.task.gateway && is_same(before, spec));
    has_router(labels(spec)) && !is_known
}

/// True unless the settings of a Traefik's service leave out the service with this spec.
pub(crate) fn selects(traefik: &ServiceSpec, spec: &ServiceSpec) -> bool {
    Proxy::of(&traefik.annotations.name, &setting::of(traefik)).selects(labels(spec))
}

/// Works out the domains of all services again, after changes of services that their labels may refer to.
pub(crate) fn follow(draft: &mut Draft) {
    if !kept::is_changed(draft) {
        return;
    }
    kept::note(draft);
    // A name that one service gives up may belong to another one then, and one that gets its first can be a login service.
    for _ in 0..MOST_ROUNDS {
        if !change_all(draft, |_, domains| domains) {
            break;
        }
    }
    login_route::remember(draft);
}

/// Closes the names that an earlier release has opened and that Traefik has not served to everyone. Opens none. Returns the
/// services with their new domains.
pub(crate) fn narrowed(view: &View) -> Vec<Service> {
    let has_some = |service: &&std::sync::Arc<Service>| service.spec.domains.iter().any(|d| d.is_from_label);
    if !view.services().any(|service| has_some(&service)) {
        return Vec::new();
    }
    let mut draft = Draft::new(view.clone(), view.newest_time());
    change_all(&mut draft, narrow);
    let is_new = |service: &&std::sync::Arc<Service>| {
        view.service(&service.id).is_some_and(|old| old.spec.domains != service.spec.domains)
    };
    draft.services().filter(is_new).map(|service| Service::clone(service)).collect()
}

/// Returns those of the new domains that are within a present one.
fn narrow(present: &[Domain], mut new: Vec<Domain>) -> Vec<Domain> {
    let is_within = |new: &Domain, old: &Domain| {
        let is_host = new.name == old.name
            || old.name.strip_prefix('*').is_some_and(|parent| new.name.ends_with(parent));
        is_host && new.path.starts_with(&old.path)
    };
    new.retain(|new| present.iter().any(|old| is_within(new, old)));
    for one in &mut new {
        let was_whole = present.iter().any(|old| old.clashes(one) && !old.ends_within_word);
        one.ends_within_word &= !was_whole;
    }
    new
}

/// Replaces the domains from labels of all services by `choose` of the present ones and those of their labels. Returns true if
/// a service has given up one, or has got its first.
fn change_all(draft: &mut Draft, choose: impl Fn(&[Domain], Vec<Domain>) -> Vec<Domain>) -> bool {
    let view = View::clone(draft);
    let kept = Kept::all(&view);
    let around = around(&view, &kept);
    let mut is_unsettled = false;
    for service in view.services().filter(|service| around.can_serve && has_labels(&service.spec)) {
        let read = of_labels(draft, draft.base(), &service.id, &service.spec, &around);
        let (present, own): (Vec<Domain>, Vec<Domain>) =
            service.spec.domains.iter().cloned().partition(|domain| domain.is_from_label);
        let new = choose(&present, read.domains);
        if new != present {
            is_unsettled |=
                present.is_empty() || present.iter().any(|old| !new.iter().any(|new| new.clashes(old)));
            let mut service = Service::clone(service);
            service.spec.domains = own.into_iter().chain(new).collect();
            draft.put_service(service);
        }
    }
    is_unsettled
}

/// Returns remarks on Traefik's labels that have no effect; none while a Traefik reads them.
pub(crate) fn warnings(view: &View, spec: &ServiceSpec) -> Vec<String> {
    if !has_labels(spec) || view.services().any(|service| is_traefik(&service.spec)) {
        return Vec::new();
    }
    let id = view.service_by_name(&spec.annotations.name).map(|service| service.id).unwrap_or_default();
    let kept = Kept::all(view);
    let mut read = of_labels(view, view, &id, spec, &around(view, &kept));
    let publishes = |service: &Service| {
        let mut ports = service.spec.endpoint.ports.iter().chain(&service.endpoint.ports);
        ports.find(|port| is_port_of_domains(port)).map(|port| port.published)
    };
    let other =
        view.services().find_map(|service| Some((&service.spec.annotations.name, publishes(service)?)));
    if let Some((name, port)) = other.filter(|_| !read.domains.is_empty()) {
        read.remarks = vec![format!(
            "Traefik's labels have no effect while service {name} publishes port {port}, on which nodes serve domains"
        )];
    } else if !spec.task.gateway && !read.domains.is_empty() {
        read.remarks.push(
            "Traefik's labels have no effect, because nodes do not reach tasks that are on internal networks only: use \
             --domain"
                .into(),
        );
    }
    read.remarks
}

fn around<'a>(view: &'a View, kept: &'a [Kept]) -> Around<'a> {
    let mut shared = Shared::new(middleware::of_cluster(view));
    let mut has_host_traefik = false;
    for service in view.services() {
        let spec = &service.spec;
        if is_traefik(spec) {
            shared.proxies.push(Proxy::of(&spec.annotations.name, &setting::of(spec)));
            // One on the host's network takes its ports without publishing them.
            has_host_traefik |= is_on_host(spec);
        }
        if service.is_stack_scoped {
            shared.add_scoped(spec, labels(spec));
        } else if has_labels(spec) {
            shared.add(labels(spec));
        }
        if may_be_reached(spec) {
            shared.services.push(spec);
        }
    }
    for kept in kept {
        shared.proxies.push(Proxy::of(&kept.service, &kept.settings));
        shared.add_kept(&kept.labels);
    }
    let can_serve = !has_host_traefik && view.ingress_network().is_some();
    Around { shared, can_serve }
}

/// True if a service may describe a middleware, or be a login service.
fn may_be_reached(spec: &ServiceSpec) -> bool {
    has_labels(spec) || spec.can_authenticate()
}

fn is_on_host(spec: &ServiceSpec) -> bool {
    spec.task.container.network == ContainerNetwork::Host
}

/// Reads the labels of a service. Those for its containers count too, as people put them there by mistake. `before`: the
/// services before the present change.
fn of_labels(
    view: &View,
    before: &View,
    id: &ServiceId,
    spec: &ServiceSpec,
    around: &Around<'_>,
) -> traefik::Read {
    let can_serve = around.can_serve && !spec.mode.is_job() && !is_on_host(spec);
    if !has_labels(spec) || is_traefik(spec) || !can_serve {
        return traefik::Read::default();
    }
    let kept = OnceCell::new();
    let around_before = OnceCell::new();
    let described = |middleware: &str| {
        let kept: &Vec<Kept> = kept.get_or_init(|| Kept::all(before));
        around_before.get_or_init(|| self::around(before, kept)).shared.describes(spec, middleware)
    };
    let former = before.service(id).filter(|former| is_same(&former.spec, spec));
    let domains = former.map_or(&[][..], |former| &former.spec.domains);
    let domains: Vec<Domain> = domains.iter().filter(|domain| domain.is_from_label).cloned().collect();
    let former = Former { domains: &domains, described: &described };
    let mut read = traefik::read(spec, labels(spec), &around.shared, &former);
    let own = &spec.domains;
    let is_replaced = |domain: &Domain| own.iter().any(|given| !given.is_from_label && given.clashes(domain));
    let mut protected = read.closed_guards();
    protected.extend(read.domains.iter().filter(|domain| domain.rules.is_restricted()).cloned());
    for Domain { name, path, .. } in protected.into_iter().filter(is_replaced) {
        read.remarks.push(format!(
            "the access rules in the Traefik labels of {name}{path} have no effect, because --domain or x-domains sets \
             the same domain: remove that domain, or add the rules to it and remove the labels"
        ));
    }
    read.domains.retain(|domain| {
        if is_replaced(domain) {
            return false;
        }
        let other = view.other_with_domain(id, domain).map(|other| &other.spec.annotations.name);
        if let Some(name) = other {
            read.remarks.push(format!("{domain} is routed to service {name}, so the label has no effect"));
        }
        other.is_none() && !domain::control::is_name_of_manager(view, domain)
    });
    read
}

/// True if two specs have the same labels for Traefik.
fn is_same(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    let own = |spec| labels(spec).iter().filter(|(key, _)| traefik::is_key(key));
    own(a).eq(own(b))
}

fn labels(spec: &ServiceSpec) -> &Labels {
    match traefik::is_there(&spec.annotations.labels) {
        true => &spec.annotations.labels,
        false => &spec.task.container.labels,
    }
}

fn has_labels(spec: &ServiceSpec) -> bool {
    traefik::is_there(labels(spec))
}

/// True if the service runs Traefik, which reads the labels itself.
pub(crate) fn is_traefik(spec: &ServiceSpec) -> bool {
    ImageName::split(&spec.task.container.image).base_name() == "traefik"
        || setting::is_command(spec)
        || setting::is_environment(spec)
}

#[cfg(test)]
mod tests;
