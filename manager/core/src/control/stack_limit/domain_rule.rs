//! Domain rules: those with which a user who is limited to stacks would reach a node or another stack.
//!
//! Reads:   the domains, ports and labels of services; the ports of tasks.
//! Writes:  nothing.
//! Never:   refuses a domain that the service has already.
//! Start:   [`name`], [`port`], [`certificates`], [`sites`].

use std::collections::BTreeSet;

use swarm_types::domain::login::Url;
use swarm_types::domain::middleware::{MIDDLEWARES, PROVIDER};
use swarm_types::domain::{Domain, is_port_of_domains};
use swarm_types::meta::STACK_LABEL;
use swarm_types::network::endpoint::Port;
use swarm_types::rights::{Rights, redact};
use swarm_types::service::{Service, ServiceSpec};

use super::name_rule;
use crate::domain::{access, certificate, label_domain};
use crate::store::{Draft, View};

/// Returns a name in a new domain, router or certificate that another stack has. A path below it would get that stack's requests
/// and cookies, and a router without effect would get the name as soon as that stack is redeployed.
pub(super) fn name(
    draft: &Draft,
    rights: &Rights,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let (before, now) = (label_domain::places(draft.base(), old), label_domain::places(draft, [new]));
    let certificates = new
        .certificates
        .iter()
        .filter(|(name, secret)| old.is_none_or(|old| old.certificates.get(*name) != Some(secret)));
    // Another stack may have got the name while the router had no effect.
    let opened = new
        .domains
        .iter()
        .filter(|one| old.is_none_or(|old| !old.domains.iter().any(|had| had.clashes(one))));
    let added: Vec<&String> = now
        .difference(&before)
        .map(|(name, _)| name)
        .chain(opened.map(|domain| &domain.name))
        .chain(certificates.map(|(name, _)| name))
        .collect();
    if added.is_empty() {
        return None;
    }
    let covers = |wildcard: &str, name: &str| {
        wildcard
            .strip_prefix("*.")
            .is_some_and(|rest| name.split_once('.').is_some_and(|(_, parent)| parent == rest))
    };
    let taken = names_of_others(draft, rights, &new.annotations.name);
    let is_taken = |name: &&String| {
        taken.iter().any(|theirs| theirs == *name || covers(theirs, name) || covers(name, theirs))
    };
    added.into_iter().find(is_taken).map(|name| format!("the domain {name}, which belongs to another stack"))
}

/// Returns the names that other stacks serve or have in routers, and those of the login services that they and the cluster name.
/// A login service's name at which only the service `own` has answered is left out: that one may take it back.
fn names_of_others(view: &Draft, rights: &Rights, own: &str) -> BTreeSet<String> {
    let was_own = |host: &str| {
        // The command itself may have made it the one that answers.
        let routes = view.base().services().flat_map(|service| &service.login_routes);
        let meant: Vec<_> = routes.filter(|(url, _)| url.split('/').next() == Some(host)).collect();
        !meant.is_empty() && meant.iter().all(|(_, route)| route.service == own)
    };
    let places = label_domain::places(view, specs_of_others(view, rights));
    let urls = logins_of_others(view, rights).into_iter();
    // `*` stands for a router whose names are not known.
    places
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| name != "*")
        .chain(urls.map(|url| url.host).filter(|host| !was_own(host)))
        .collect()
}

fn specs_of_others<'a>(view: &'a View, rights: &Rights) -> Vec<&'a ServiceSpec> {
    let others = view.services().filter(|other| !rights.owns(&other.spec.annotations.labels));
    others
        .flat_map(|other| [Some(&other.spec), other.has_open_release().then(|| other.newest_spec())])
        .flatten()
        .collect()
}

/// Returns the URLs of the authentication services of other stacks and of the cluster, unless they name a service.
fn logins_of_others(view: &View, rights: &Rights) -> Vec<Url> {
    let of_cluster = view.cluster().into_iter().flat_map(|cluster| &cluster.middlewares.0);
    let labels = middlewares(view, rights, false).into_iter();
    let labels = labels.chain(of_cluster.map(|(key, value)| (key.clone(), value.as_str())));
    let described = labels.filter_map(|label| address(&label)?.ok());
    let domains = specs_of_others(view, rights).into_iter().flat_map(|spec| &spec.domains);
    let logins = domains.filter_map(|domain| domain.rules.login.as_ref());
    logins.map(|login| login.url.clone()).chain(described).filter(|url| url.service().is_none()).collect()
}

/// Returns the URL in a label with the address of a login service; none for other labels.
fn address((key, value): &(String, &str)) -> Option<Result<Url, &'static str>> {
    let text = value.trim_matches(|c: char| c.is_whitespace() || c == '"' || c == '\'');
    key.contains(".forwardauth.address").then(|| text.parse())
}

/// Checks that no site of another stack loses its certificate or gets one from the user's secrets, as one with a path on the same
/// name would.
pub(super) fn certificates(draft: &Draft, rights: &Rights) -> Result<(), String> {
    let is_foreign = |view: &View, name: &str| {
        let others = view.services().filter(|other| !rights.owns(&other.spec.annotations.labels));
        others.flat_map(|other| &other.spec.domains).any(|domain| domain.name == name)
    };
    let (before, after) = (certificate::stored(draft.base()), certificate::stored(draft));
    for name in before.keys().chain(after.keys()).copied() {
        let (old, new) = (before.get(name), after.get(name));
        let is_own = new.is_some_and(|secret| rights.owns(&secret.spec.annotations.labels));
        // A stack that gets a name which the user gives up has had no certificate for it.
        if old.map(|secret| secret.id) != new.map(|secret| secret.id)
            && (is_foreign(draft.base(), name) || is_own && is_foreign(draft, name))
        {
            return Err(format!(
                "the command would change the certificate of {name}, which another stack serves: ask an admin"
            ));
        }
    }
    Ok(())
}

/// Checks that the sites of other stacks keep their rules and their authentication services. Their specs do not show that: they
/// only name those.
pub(super) fn sites(draft: &Draft, rights: &Rights) -> Result<(), String> {
    let is_foreign = |service: &Service| !rights.owns(&service.spec.annotations.labels);
    let lost = access::lost_logins(draft.base(), draft).into_iter();
    let mut affected: Vec<Domain> =
        lost.filter(|(service, ..)| is_foreign(service)).map(|(_, domain, _)| domain).collect();
    let after = label_domain::middleware::served(draft);
    for (id, mut domains) in label_domain::middleware::served(draft.base()) {
        if let Some(service) = draft.service(&id).filter(|service| is_foreign(service)) {
            if borrows_middleware(draft.base(), rights, service) {
                let remaining = &service.spec.domains;
                let is_closed =
                    |old: &&Domain| old.is_from_label && !remaining.iter().any(|now| now.clashes(old));
                let closed: Vec<Domain> = domains.iter().filter(is_closed).cloned().collect();
                // The domains that would get their requests close with them.
                let closes_with = |old: &Domain, one: &Domain| {
                    old.clashes(one) || (!old.is_from_label && label_domain::middleware::is_within(one, old))
                };
                domains.retain(|old| !closed.iter().any(|one| closes_with(old, one)));
            }
            domains.retain(|domain| after.get(&id).is_none_or(|now| !now.contains(domain)));
            affected.append(&mut domains);
        }
    }
    affected.first().map_or(Ok(()), |domain| {
        Err(format!(
            "the command would change the authentication service or a middleware of {domain}, which another \
             stack serves: ask an admin"
        ))
    })
}

/// True if two specs have the same middlewares and aliases, to which the labels of other services may refer, and `new` refers to no
/// further middleware.
pub(super) fn shares_the_same(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.task.networks == new.task.networks
        && middlewares_of(old).eq(middlewares_of(new))
        && references(new).is_subset(&references(old))
}

/// True if a limited user of another stack may have made `service` depend on a middleware in this user's labels. That must not keep
/// this user from changing the middleware, so the sites in its labels may close.
pub(super) fn borrows_middleware(view: &View, rights: &Rights, service: &Service) -> bool {
    if !service.is_stack_scoped {
        return false;
    }
    // A chain may be on another service of its stack.
    let stack = service.spec.annotations.labels.get(STACK_LABEL);
    let of_stack = view.services().filter(|one| one.spec.annotations.labels.get(STACK_LABEL) == stack);
    let used: BTreeSet<String> = of_stack.flat_map(|one| references(&one.spec)).collect();
    middlewares(view, rights, true).iter().any(|(key, _)| {
        let name = key.strip_prefix(MIDDLEWARES).and_then(|rest| rest.split('.').next());
        name.is_some_and(|name| used.contains(name))
    })
}

/// Returns the middlewares that the routers and chains of a spec name, except those of the cluster. Names are in lower case.
fn references(spec: &ServiceSpec) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (key, value) in spec.annotations.labels.iter().chain(&spec.task.container.labels) {
        let key = key.trim().to_ascii_lowercase();
        if key.starts_with("traefik.http.")
            && key.rsplit('.').next().is_some_and(|last| last.starts_with("middlewares"))
        {
            let list = value.to_ascii_lowercase();
            let words = list.split(|c: char| c.is_whitespace() || matches!(c, ',' | '"' | '\''));
            let of_labels = words.filter(|word| !word.is_empty() && !word.ends_with(PROVIDER));
            names.extend(of_labels.filter_map(|word| word.split('@').next()).map(str::to_owned));
        }
    }
    names
}

/// Returns a new port that another stack publishes, or that its domains depend on. Admission lets services share a host-mode port, and
/// leaves those of the nodes' proxy to any service that may be a Traefik, which the user decides by the name of its image.
pub(super) fn port(view: &View, rights: &Rights, old: Option<&ServiceSpec>, new: &[Port]) -> Option<String> {
    let before = old.map(|old| old.endpoint.ports.as_slice()).unwrap_or_default();
    if new == before {
        return None;
    }
    // A task that waits for a host-mode port gets it as soon as the other stack's task is replaced.
    let collides = |ports: &[Port], theirs: &Port| ports.iter().any(|port| port.collides_with(theirs));
    // Specs have neither the ports of old tasks during an update, nor the numbers that nodes choose.
    let tasks = view
        .tasks()
        .filter(|task| task.is_live() && task.is_wanted() && !rights.owns(&task.service_annotations.labels));
    let open = tasks.filter_map(|task| task.status.container.as_ref()).flat_map(|container| &container.ports);
    let mut taken =
        specs_of_others(view, rights).into_iter().flat_map(|spec| &spec.endpoint.ports).chain(open);
    if let Some(port) = taken.find(|theirs| collides(new, theirs) && !collides(before, theirs)) {
        return Some(format!("port {}, which another stack publishes", port.published));
    }
    // Any host name may resolve to a node.
    let logins = logins_of_others(view, rights);
    let mut added = new.iter().filter(|port| before.iter().all(|old| old.published != port.published));
    if let Some(port) = added.find(|port| logins.iter().any(|url| url.port == port.published)) {
        return Some(format!(
            "port {}, at which another stack calls its authentication service",
            port.published
        ));
    }
    let port = new.iter().find(|port| is_port_of_domains(port) && !before.contains(port))?;
    let mut others = view.services().filter(|other| !rights.owns(&other.spec.annotations.labels));
    let is_needed = others.any(|other| !other.spec.domains.is_empty());
    is_needed.then(|| format!("port {}, on which nodes serve the domains of another stack", port.published))
}

/// Nodes call a login service from the host's network, and the client gets its response.
pub(super) fn login(view: &View, rights: &Rights, url: &Url, is_from_label: bool) -> Option<String> {
    let is_own = url.service().is_some_and(|name| match view.service_by_name(name) {
        Some(service) => rights.owns(&service.spec.annotations.labels),
        None => name_rule::owns_name(view, rights, name),
    });
    // Labels may name a middleware of the cluster or of another stack, whose address the user has not chosen. The host in a
    // label may be an alias, so only the port is compared.
    let is_its_label = |label: &(String, &str)| {
        address(label).is_some_and(|one| one.ok().is_none_or(|one| one.port == url.port))
    };
    let is_chosen = !is_from_label || middlewares(view, rights, true).iter().any(is_its_label);
    (is_chosen && !is_own).then(|| foreign_login(url))
}

/// Returns a new label with the address of an authentication service outside of the user's stacks. It counts before a site uses it:
/// that may begin without a command of the user, and the label alone reserves its host and port.
pub(super) fn login_label(
    view: &View,
    rights: &Rights,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let is_own = |url: &Url| {
        let host = url.host.strip_prefix("tasks.").unwrap_or(&url.host);
        let has_name = |spec: &ServiceSpec| {
            let aliases = spec.task.networks.iter().flat_map(|network| &network.aliases);
            aliases.chain([&spec.annotations.name]).any(|name| name.eq_ignore_ascii_case(host))
        };
        let mut own = view.services().filter(|one| rights.owns(&one.spec.annotations.labels));
        !host.contains('.')
            && (name_rule::owns_name(view, rights, host)
                || own.any(|one| has_name(&one.spec) || has_name(one.newest_spec())))
    };
    let before: Vec<(String, &str)> = old.into_iter().flat_map(middlewares_of).collect();
    let added = middlewares_of(new).filter(|label| !before.contains(label));
    let url = added.filter_map(|label| address(&label)?.ok()).find(|url| !is_own(url))?;
    Some(foreign_login(&url))
}

fn foreign_login(url: &Url) -> String {
    format!(
        "the authentication service {url}, whose host is not the name of a service in its stack: use http://SERVICE:PORT"
    )
}

/// The rules of a middleware are copied into the spec, which the user can read.
pub(super) fn secret(view: &View, rights: &Rights, domain: &Domain) -> Option<String> {
    let rules = &domain.rules;
    let headers = rules.request_headers.iter().filter(|(name, _)| !name.starts_with("x-forwarded-"));
    let is_hidden = |name: &str, value: &str| {
        redact::label(&format!("{MIDDLEWARES}any.headers.customresponseheaders.{name}"), value) != value
    };
    let headers = headers.chain(rules.response_headers.iter().filter(|(name, value)| is_hidden(name, value)));
    let query =
        rules.login.as_ref().and_then(|login| login.url.target.split_once('?')).map(|(_, query)| query);
    let credentials: Vec<&str> =
        headers.map(|(_, value)| value).chain(&rules.users).map(String::as_str).chain(query).collect();
    if !domain.is_from_label || credentials.is_empty() {
        return None;
    }
    let (own, others) = (middlewares(view, rights, true), middlewares(view, rights, false));
    let kept = label_domain::kept_middleware_values(view);
    let is_foreign = |text: &str| {
        let has_it = |(_, value): &(String, &str)| value.contains(text);
        let is_outside = others.iter().any(has_it) || kept.iter().any(|value| value.contains(text));
        !text.is_empty() && is_outside && !own.iter().any(has_it)
    };
    credentials.into_iter().any(is_foreign).then(|| {
        format!("passwords, headers or a URL query from a middleware of another stack, for {}", domain.name)
    })
}

/// Returns the labels that describe middlewares, in the user's stacks or outside of them. Keys are in lower case.
fn middlewares<'a>(view: &'a View, rights: &Rights, is_own: bool) -> Vec<(String, &'a str)> {
    let services = view.services().filter(|one| rights.owns(&one.spec.annotations.labels) == is_own);
    services.flat_map(|service| middlewares_of(&service.spec)).collect()
}

fn middlewares_of(spec: &ServiceSpec) -> impl Iterator<Item = (String, &str)> {
    let labels = spec.annotations.labels.iter().chain(&spec.task.container.labels);
    let labels = labels.map(|(key, value)| (key.trim().to_ascii_lowercase(), value.as_str()));
    labels.filter(|(key, _)| key.starts_with(MIDDLEWARES))
}
