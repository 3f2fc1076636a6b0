//! Traefik's labels: the domains that the labels of a service describe, so that services which Traefik has served need no
//! change.
//!
//! Reads:   labels, the settings of Traefik's own service.
//! Writes:  nothing.
//! Never:   serves more than Traefik would: a router with a word or condition that is not supported is left out.
//! Start:   [`read`].

mod access;
mod constraint;
pub mod file;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod guard;
mod middleware;
pub mod proxy;
mod redirect;
mod router;
mod rule;
mod service;
pub mod setting;
#[cfg(test)]
mod tests;
mod transport;
mod word;

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::domain::Domain;
use swarm_types::meta::{Labels, STACK_LABEL};
use swarm_types::rights::redact;
use swarm_types::service::ServiceSpec;

use guard::Guard;
use proxy::Proxy;
use redirect::Redirect;
use word::Effect;

/// Domains of a service, and remarks on labels without effect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Read {
    pub domains: Vec<Domain>,
    pub remarks: Vec<String>,
    /// Names that the labels describe and that are not served.
    pub closed: Vec<Closed>,
    /// Domains so far, each with the priority of its router.
    found: Vec<(Domain, usize)>,
    /// Places for which a router admits only some clients, or needs something that is not supported.
    guards: Vec<Guard>,
    /// True if a middleware of one router strips a path with a slash at its end. Rules cannot express that beside a domain whose
    /// path is compared by letters.
    strips_whole_parts: bool,
    /// Redirects of the middlewares of one router. The first one that fits a name counts.
    redirects: Vec<Redirect>,
}

/// A name and path that is not served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Closed {
    /// Name or wildcard, in lower case.
    pub host: String,
    /// Beginning of the paths; empty: all.
    pub path: String,
    pub reason: String,
    /// Label with which it is served; empty: none is enough.
    pub opener: String,
    /// True if Traefik does not serve it to everyone either, according to its settings.
    pub is_meant: bool,
}

/// A label as the user wrote it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Label<'a> {
    key: &'a str,
    value: &'a str,
}

/// Labels of one router, service or middleware, by the rest of their keys in lower case.
type Options<'a> = BTreeMap<String, Label<'a>>;

/// Labels by the name of their router, service or middleware in lower case.
type Parts<'a> = BTreeMap<String, Options<'a>>;

/// All labels of a service that begin with `traefik.http`.
#[derive(Debug, Default)]
struct Http<'a> {
    routers: Parts<'a>,
    services: Parts<'a>,
    middlewares: Parts<'a>,
}

/// Objects to which the labels of a service may refer: the Traefiks of the cluster, and the middlewares of all services.
#[derive(Debug, Default)]
pub struct Shared<'a> {
    pub proxies: Vec<Proxy>,
    /// Services that may describe a middleware, or decide on logins.
    pub services: Vec<&'a ServiceSpec>,
    /// Names of the services whose middlewares and aliases count only within their stack.
    scoped_services: BTreeSet<&'a str>,
    /// Middlewares and servers transports of the cluster.
    file: file::File<'a>,
    /// Middlewares for all services.
    global: Described<'a>,
    /// Middlewares for the services of one stack, by its name. They take precedence.
    scoped: BTreeMap<Option<&'a str>, Described<'a>>,
}

/// Middlewares from the labels of services, by name; none for one that two services describe differently. Traefik serves no
/// router with such a one.
type Described<'a> = BTreeMap<String, Option<Options<'a>>>;

fn describe<'a>(described: &mut Described<'a>, labels: &'a Labels) {
    for (name, options) in middlewares(labels) {
        let known = described.entry(name).or_insert_with(|| Some(options.clone()));
        known.take_if(|known| !is_same(known, &options));
    }
}

fn stack(spec: &ServiceSpec) -> Option<&str> {
    spec.annotations.labels.get(STACK_LABEL).map(String::as_str)
}

impl<'a> Shared<'a> {
    /// Begins with the middlewares of the cluster.
    pub fn new(file: file::File<'a>) -> Shared<'a> {
        Shared { file, ..Shared::default() }
    }

    /// Adds the middlewares that the labels of a service describe.
    pub fn add(&mut self, labels: &'a Labels) {
        describe(&mut self.global, labels);
    }

    /// Does the same for a service whose middlewares and aliases count only within its stack.
    pub fn add_scoped(&mut self, spec: &'a ServiceSpec, labels: &'a Labels) {
        self.scoped_services.insert(&spec.annotations.name);
        describe(self.scoped.entry(stack(spec)).or_default(), labels);
    }

    /// Adds the middlewares that were on the service of a removed Traefik, unless a service describes them now.
    pub fn add_kept(&mut self, labels: &'a Labels) {
        for (name, options) in middlewares(labels) {
            self.global.entry(name).or_insert(Some(options));
        }
    }

    /// Returns the middleware that a site gets by this name, if the labels of the services describe it in one way.
    fn middleware(&self, site: &ServiceSpec, name: &str) -> Option<&Options<'a>> {
        let of_stack = self.scoped.iter().find(|(own, _)| **own == stack(site));
        if let Some(own) = of_stack.and_then(|(_, described)| described.get(name)) {
            return own.as_ref();
        }
        let options = self.global.get(name)?.as_ref()?;
        // A limited user reads the rules of their sites, and may have named the middleware before it had credentials.
        let is_credential = |label: &Label<'_>| redact::label(label.key, label.value) != label.value;
        let is_own = |other: &&ServiceSpec| {
            let labels = [&other.annotations.labels, &other.task.container.labels];
            stack(other) == stack(site)
                && labels
                    .into_iter()
                    .any(|labels| middlewares(labels).get(name).is_some_and(|own| is_same(own, options)))
        };
        // A chain of that user also reaches the sites in the stack that an admin has configured.
        let is_in_chain = |(option, label): (&String, &Label<'_>)| {
            let mut names = label.value.split(',').filter_map(|one| one.trim().split('@').next());
            option.starts_with("chain") && names.any(|one| one.eq_ignore_ascii_case(name))
        };
        let is_chosen = self.is_scoped(site)
            || of_stack.is_some_and(|(_, described)| described.values().flatten().flatten().any(is_in_chain));
        let is_withheld =
            is_chosen && options.values().any(is_credential) && !self.services.iter().any(is_own);
        (!is_withheld).then_some(options)
    }

    /// True if a site gets a middleware by this name.
    pub fn describes(&self, site: &ServiceSpec, middleware: &str) -> bool {
        self.middleware(site, middleware).is_some()
    }

    fn is_scoped(&self, service: &ServiceSpec) -> bool {
        self.scoped_services.contains(service.annotations.name.as_str())
    }

    /// Returns the services whose middlewares and aliases count for a site.
    fn services_for(&self, site: &ServiceSpec) -> Vec<&'a ServiceSpec> {
        let counts = |other: &&ServiceSpec| !self.is_scoped(other) || stack(other) == stack(site);
        self.services.iter().copied().filter(counts).collect()
    }
}

/// Domains that were read earlier from the same labels of a service.
pub struct Former<'a> {
    pub domains: &'a [Domain],
    /// True if the labels of the services described a middleware before the present change.
    pub described: &'a dyn Fn(&str) -> bool,
}

/// True if the labels contain any for Traefik.
pub fn is_there(labels: &Labels) -> bool {
    labels.keys().any(|key| is_key(key))
}

/// True if the key of a label is for Traefik.
pub fn is_key(key: &str) -> bool {
    key.trim_start().get(..8).is_some_and(|start| start.eq_ignore_ascii_case("traefik."))
}

/// Returns the domains that the labels `own` of a service describe.
pub fn read(site: &ServiceSpec, own: &Labels, shared: &Shared<'_>, former: &Former<'_>) -> Read {
    let (mut read, service) = (Read::default(), site.annotations.name.as_str());
    let default_rule = proxy::default_rule(&shared.proxies, own, service);
    let mut http = Http::default();
    for (key, value) in own {
        let label = Label { key, value: unquoted(value) };
        let Some(path) = strip(key, "traefik.") else { continue };
        if path == "enable" && is_no(label.value) {
            return Read::default();
        }
        if let Some(reason) = sort(&path, label, &mut http) {
            read.remark(key, reason);
        }
    }
    let is_for_http =
        !own.keys().any(|key| strip(key, "traefik.").is_some_and(|path| path.starts_with("tcp.")));
    match &default_rule {
        Some(Ok(_)) if http.routers.is_empty() && !is_for_http => {}
        Some(Ok(rule)) => add_default_rule(service, rule, &mut http),
        Some(Err(why)) => read.remarks.push(format!("routers without a rule are not served: {why}")),
        None => {}
    }
    router::all(site, &http, own, shared, former, &mut read);
    let reason = "requests would bypass a middleware or condition that another router needs";
    for domain in guard::remove_open(&mut read.found, &read.guards) {
        read.remarks.push(format!("{domain} is not served: {reason}"));
        read.closed.push(Closed {
            host: domain.name,
            path: domain.path,
            reason: reason.into(),
            opener: String::new(),
            is_meant: false,
        });
    }
    read.domains = std::mem::take(&mut read.found).into_iter().map(|(domain, _)| domain).collect();
    for domain in guard::keep_whole_parts(&mut read.domains, &read.guards) {
        read.remarks.push(format!("the path of {domain} is matched by whole segments: {reason}"));
    }
    let Read { domains, closed, .. } = &mut read;
    let mut seen = BTreeSet::new();
    closed.retain(|closed| {
        let is_served = domains.iter().any(|d| d.name == closed.host && d.path == closed.path);
        !is_served && seen.insert((closed.host.clone(), closed.path.clone()))
    });
    read
}

impl Read {
    /// Returns the places that a router protects and that are not served, each with the port of its tasks.
    pub fn closed_guards(&self) -> Vec<Domain> {
        let is_closed = |guard: &&Guard| {
            self.closed
                .iter()
                .any(|closed| closed.host == guard.place.host && closed.path == guard.place.path)
        };
        let domain = |guard: &Guard| Domain {
            name: guard.place.host.clone(),
            path: guard.place.path.clone(),
            port: guard.port,
            ..Domain::default()
        };
        self.guards.iter().filter(is_closed).map(domain).collect()
    }

    fn remark(&mut self, key: &str, reason: &str) {
        let remark = format!("label {key} has no effect: {reason}");
        if !self.remarks.contains(&remark) {
            self.remarks.push(remark);
        }
    }
}

/// Gives a rule to routers without one. A service without routers gets one, as in Traefik.
fn add_default_rule<'a>(service: &'a str, rule: &'a str, http: &mut Http<'a>) {
    if http.routers.is_empty() && http.services.len() < 2 {
        http.routers.insert(service.to_lowercase(), Options::new());
    }
    for options in http.routers.values_mut() {
        options.entry("rule".into()).or_insert(Label { key: "traefik.enable", value: rule });
    }
}

/// Returns the middlewares that labels describe. The user who creates their service gets the remarks.
fn middlewares(labels: &Labels) -> Parts<'_> {
    let mut http = Http::default();
    for (key, value) in labels {
        if let Some(path) = strip(key, "traefik.").filter(|path| path.starts_with("http.middlewares.")) {
            let _remark = sort(&path, Label { key, value: unquoted(value) }, &mut http);
        }
    }
    http.middlewares
}

fn is_same(a: &Options<'_>, b: &Options<'_>) -> bool {
    let values = |options: &Options<'_>| -> Vec<(String, String)> {
        options.iter().map(|(option, label)| (option.clone(), label.value.to_owned())).collect()
    };
    values(a) == values(b)
}

/// Puts a label to its router, service or middleware. Returns a reason if it has no effect.
fn sort<'a>(path: &str, label: Label<'a>, http: &mut Http<'a>) -> Option<&'static str> {
    let mut words = path.splitn(4, '.');
    let (protocol, kind) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let parts = match (protocol, kind) {
        ("http", "routers") => &mut http.routers,
        ("http", "services") => &mut http.services,
        ("http", "middlewares") => &mut http.middlewares,
        ("http", _) => return Some("this kind of object is not supported"),
        // Constraints select services for one of several Traefiks by such a label.
        (other, _) if other.starts_with("constraint-label") => return None,
        _ => {
            return match word::find(word::GENERAL, path) {
                Some(Effect::Same) => None,
                Some(Effect::Ignored(why) | Effect::Refused(why)) => Some(why),
                None => Some("there is no such label"),
            };
        }
    };
    let (Some(name), Some(option)) = (words.next(), words.next()) else {
        return Some("the key is incomplete");
    };
    parts.entry(name.to_owned()).or_default().insert(option.to_owned(), label);
    None
}

/// Returns the rest of a key after its beginning, in lower case.
fn strip(key: &str, start: &str) -> Option<String> {
    key.trim().to_ascii_lowercase().strip_prefix(start).map(str::to_owned)
}

/// Returns a value without the quotes that lists in YAML keep: `- traefik.enable="true"`.
fn unquoted(value: &str) -> &str {
    let value = value.trim();
    let inner = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
    inner.map_or(value, str::trim)
}

fn is_no(value: &str) -> bool {
    ["false", "0", "no", "off", "f"].iter().any(|no| value.eq_ignore_ascii_case(no))
}

/// True for the values that Traefik takes for yes.
fn is_yes(value: &str) -> bool {
    ["true", "1", "t"].iter().any(|yes| value.eq_ignore_ascii_case(yes))
}
