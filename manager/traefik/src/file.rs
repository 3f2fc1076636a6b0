//! Traefik's provider `file`: the middlewares and servers transports of the cluster, and the rules that they stand for.
//!
//! Reads:   Cluster.middlewares.
//! Writes:  nothing.
//! Never:   returns a password's hash or another secret in an [`Entry`].
//! Start:   [`File::of`], [`resolve`], [`entries`].

use std::collections::BTreeMap;

use swarm_types::domain::Domain;
use swarm_types::domain::middleware::{Key, MIDDLEWARES, PROVIDER, TRANSPORTS};
use swarm_types::domain::rule::Rules;
use swarm_types::meta::Labels;
use swarm_types::rights::redact::middleware_option as shown;
use swarm_types::service::ServiceSpec;

use super::middleware::{self, Middlewares, Refusal};
use super::{Label, Options, Parts, Read, Shared, is_yes};

/// Shortest secret that is searched for in other texts. Shorter ones are parts of usual words.
const SHORTEST_SECRET: usize = 8;

/// Parts that labels name as `NAME@file`, by their names in lower case without the provider.
#[derive(Debug, Default)]
pub struct File<'a> {
    pub(super) middlewares: Parts<'a>,
    transports: Parts<'a>,
}

impl<'a> File<'a> {
    /// Sorts the labels of the cluster. Quotes around a value belong to it, unlike in the labels of services.
    pub fn of(labels: &'a Labels) -> File<'a> {
        let mut file = File::default();
        for (key, value) in labels {
            let Some(Key { section, name, option }) = Key::parse(key) else { continue };
            let parts = if section == MIDDLEWARES { &mut file.middlewares } else { &mut file.transports };
            let label = Label { key, value: value.trim() };
            parts.entry(name.to_owned()).or_default().insert(option.to_owned(), label);
        }
        file
    }

    /// True if there is a middleware with a name such as `auth@file`, in lower case.
    pub fn has_middleware(&self, name: &str) -> bool {
        name.strip_suffix(PROVIDER).is_some_and(|name| self.middlewares.contains_key(name))
    }

    /// Returns the servers transport with a name such as `own@file`.
    ///
    /// # Errors
    /// Returns the reason why sites with it must not be served.
    pub(super) fn transport(&self, name: &str) -> Result<Transport, String> {
        let lower = name.to_ascii_lowercase();
        let options = lower.strip_suffix(PROVIDER).and_then(|name| self.transports.get(name));
        let options = options.ok_or_else(|| format!("the cluster has no serverstransport {name}"))?;
        let is_insecure = options.get("insecureskipverify").is_some_and(|label| is_yes(label.value));
        let mut transport = Transport { is_insecure, ..Transport::default() };
        for (option, label) in options {
            match option.split(['.', '[']).next().unwrap_or_default() {
                "insecureskipverify" => {}
                "rootcas" if is_insecure => {}
                "servername" if label.value.is_empty() => {}
                "servername" => {
                    let host = label.value.parse::<Domain>().ok().map(|domain| domain.name);
                    let host =
                        host.filter(|host| host.eq_ignore_ascii_case(label.value) && !host.starts_with('*'));
                    transport.server_name =
                        host.ok_or_else(|| format!("invalid host name `{}`", label.value))?;
                }
                "disablehttp2" | "forwardingtimeouts" | "maxidleconnsperhost" => {
                    transport.ignored.push(label.key.to_owned());
                }
                other => return Err(format!("serverstransport {name}: {other} is not supported")),
            }
        }
        Ok(transport)
    }
}

/// Options of a servers transport.
#[derive(Debug, Default)]
pub(super) struct Transport {
    /// True if any certificate of a task is accepted.
    pub(super) is_insecure: bool,
    /// Name that the certificate must have, in lower case; empty: that of the domain.
    pub(super) server_name: String,
    /// Keys of the options without effect.
    pub(super) ignored: Vec<String>,
}

/// A middleware or servers transport of the cluster, without secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entry {
    /// Name, without the provider.
    pub name: String,
    /// Traefik's word for it in lower case, such as `basicauth` or `serverstransport`.
    pub kind: String,
    /// Values by the rest of their keys.
    pub options: BTreeMap<String, String>,
    /// Options of a domain that it stands for.
    pub rules: String,
    /// Reason why sites with it are not served; empty: they are.
    pub problem: String,
    /// Options without effect, with the reasons.
    pub remarks: Vec<String>,
}

/// True if a name refers to the cluster's middlewares.
pub(super) fn is_named(name: &str) -> bool {
    name.to_ascii_lowercase().ends_with(PROVIDER)
}

/// Returns the reason why a site with a middleware of this name is not served.
pub fn missing(name: &str) -> String {
    match is_named(name) {
        true => format!("the cluster has no middleware {name} (`swarmctl domain middleware add FILE`)"),
        false => format!("no label defines the middleware {name}"),
    }
}

/// Returns a domain with the rules of its middlewares in their place. They follow its own rules.
///
/// # Errors
/// Returns the reason why the domain must not be served.
pub fn resolve(site: &ServiceSpec, domain: &Domain, shared: &Shared<'_>) -> Result<Domain, String> {
    let mut read = Read::default();
    // Nodes change the path last, so a login service among the middlewares gets that of the client.
    let Rules { strip_paths, add_path, .. } = &domain.rules;
    let unchanged = Rules { strip_paths: Vec::new(), add_path: String::new(), ..domain.rules.clone() };
    let mut rules = apply(site, unchanged, shared, &mut read)?;
    rules.strip_paths = [strip_paths.as_slice(), rules.strip_paths.as_slice()].concat();
    if rules.add_path.is_empty() {
        rules.add_path.clone_from(add_path);
    }
    if rules.redirect.is_empty() && strip_paths.is_empty() && add_path.is_empty() {
        let target = read.redirects.iter().find_map(|redirect| redirect.target(&domain.name));
        rules.redirect = target.unwrap_or_default();
    }
    Ok(Domain { rules, ..domain.clone() })
}

fn apply(
    site: &ServiceSpec,
    mut rules: Rules,
    shared: &Shared<'_>,
    read: &mut Read,
) -> Result<Rules, String> {
    let names = std::mem::take(&mut rules.middlewares).join(",");
    let own = Parts::new();
    match middleware::apply(&names, &Middlewares { site, own: &own, shared }, &mut rules, read, &mut 0) {
        Ok(()) => rules.to_string().parse().map_err(|why| format!("its middlewares cannot be used: {why}")),
        Err(Refusal::Missing(name)) => Err(missing(&name)),
        Err(Refusal::Unsupported(why)) => Err(why),
    }
}

/// Returns the middlewares of the cluster, and then its transports.
pub fn entries(shared: &Shared<'_>) -> Vec<Entry> {
    let File { middlewares, transports } = &shared.file;
    let middlewares = middlewares.iter().map(|(name, options)| of_middleware(name, options, shared));
    middlewares
        .chain(transports.iter().map(|(name, options)| of_transport(name, options, &shared.file)))
        .collect()
}

fn entry(name: &str, kind: &str, options: &Options<'_>) -> Entry {
    let options = options.iter().map(|(option, label)| (option.clone(), shown(option, label.value)));
    Entry { name: name.to_owned(), kind: kind.to_owned(), options: options.collect(), ..Entry::default() }
}

fn of_transport(name: &str, options: &Options<'_>, file: &File<'_>) -> Entry {
    let mut entry = entry(name, "serverstransport", options);
    match file.transport(&format!("{name}{PROVIDER}")) {
        Ok(Transport { is_insecure, server_name, ignored }) => {
            entry.rules = if is_insecure { "task-tls=insecure" } else { "task-tls" }.to_owned();
            if !server_name.is_empty() {
                entry.rules += &format!(",task-tls-name={server_name}");
            }
            let remark = |key: &String| {
                format!("{} has no effect: the setting is not supported", key.replace(TRANSPORTS, ""))
            };
            entry.remarks = ignored.iter().map(remark).collect();
        }
        Err(why) => entry.problem = why,
    }
    entry
}

fn of_middleware(name: &str, options: &Options<'_>, shared: &Shared<'_>) -> Entry {
    let kind = options.keys().next().and_then(|option| option.split('.').next()).unwrap_or_default();
    let mut entry = entry(name, kind, options);
    let mut read = Read::default();
    let named = Rules { middlewares: vec![format!("{name}{PROVIDER}")], ..Rules::default() };
    match apply(&ServiceSpec::default(), named, shared, &mut read) {
        Ok(mut rules) => {
            for user in &mut rules.users {
                *user = shown("basicauth.users", user);
            }
            for (header, value) in &mut rules.request_headers {
                *value = shown(&format!("headers.customrequestheaders.{header}"), value);
            }
            if !read.redirects.is_empty() {
                // The name depends on that of the site.
                rules.redirect = "NAME".into();
            }
            entry.rules = without_secrets(rules.to_string().trim_start_matches(','), &shared.file);
            let start = format!("label {MIDDLEWARES}");
            entry.remarks = read.remarks.iter().map(|remark| remark.replace(&start, "")).collect();
        }
        Err(why) => {
            let why = why.strip_prefix(&format!("middleware {name}{PROVIDER}: ")).unwrap_or(&why);
            entry.problem = without_secrets(why, &shared.file);
        }
    }
    entry
}

/// Replaces the secrets in a text that may quote values.
fn without_secrets(text: &str, file: &File<'_>) -> String {
    let mut text = text.to_owned();
    for (option, label) in file.middlewares.values().flatten() {
        if label.value.len() >= SHORTEST_SECRET && text.contains(label.value) {
            text = text.replace(label.value, &shown(option, label.value));
        }
    }
    text
}
