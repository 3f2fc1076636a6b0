//! Traefik's middlewares `ipAllowList`, `ipWhiteList` and `forwardAuth` as rules of a domain.
//!
//! Reads:   the labels of one middleware, the names of services.
//! Writes:  nothing.
//! Never:   admits a client that one of several lists refuses, or guesses which service decides on logins.
//! Start:   [`add`].

use ipnet::IpNet;
use swarm_types::domain::access::subnet;
use swarm_types::domain::login::{self, Login, Url};
use swarm_types::domain::rule::{self, Rules};
use swarm_types::rights::redact;
use swarm_types::service::ServiceSpec;

use super::middleware::Middlewares;
use super::{Label, Options, is_no, is_yes, unquoted};

/// Place of the labels of a middleware.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The service with the router.
    Site,
    /// Another service, or a removed Traefik.
    OtherService,
    /// The middlewares of the cluster.
    Cluster,
}

/// Adds what a middleware requires of clients. `rules`: those of the middlewares before it.
///
/// # Errors
/// Returns the reason why the router must not be served.
pub(super) fn add(
    options: &Options<'_>,
    origin: Origin,
    all: &Middlewares<'_>,
    rules: &mut Rules,
) -> Result<(), String> {
    let has = |kind: &str| options.keys().any(|option| option.split('.').next() == Some(kind));
    for kind in ["ipallowlist", "ipwhitelist"] {
        if has(kind) {
            rules.sources = sources(options, kind, &rules.sources)?;
        }
    }
    if !has("forwardauth") {
        return Ok(());
    }
    let login = forward_auth(options, origin, all)?;
    if rules.login.as_deref().is_some_and(|before| *before != login) {
        return Err("a second forwardauth is not supported".into());
    }
    // Its rules would be written for the changed path.
    if !rules.strip_paths.is_empty() || !rules.add_path.is_empty() {
        return Err("forwardauth after a change of the path is not supported".into());
    }
    rules.request_headers.retain(|(name, _)| !login.sets(name));
    rules.login = Some(Box::new(login));
    Ok(())
}

/// Returns the entries of an option that is one text with commas, or a numbered list.
fn list<'a>(options: &Options<'a>, name: &str) -> Vec<&'a str> {
    let own = options.iter().filter(|(option, _)| option.split('[').next() == Some(name));
    own.flat_map(|(_, label)| label.value.split(',')).map(str::trim).filter(|text| !text.is_empty()).collect()
}

/// Returns the subnets that a list admits within those of the lists before it.
fn sources(options: &Options<'_>, kind: &str, before: &[IpNet]) -> Result<Vec<IpNet>, String> {
    if options.get(&format!("{kind}.ipstrategy.depth")).is_some_and(|label| label.value != "0") {
        return Err(format!("{kind} {STRATEGY}"));
    }
    let mut nets = Vec::new();
    for text in list(options, &format!("{kind}.sourcerange")) {
        let net = subnet(text).ok_or_else(|| format!("`{text}` is not an address or subnet"))?;
        if before.is_empty() || before.iter().any(|outer| outer.contains(&net)) {
            nets.push(net);
        } else {
            nets.extend(before.iter().filter(|inner| net.contains(*inner)).copied());
        }
    }
    match nets.is_empty() {
        true => Err(format!("{kind} allows no addresses")),
        false => Ok(nets),
    }
}

/// Reason why a list with a strategy is not served: without `--trust-proxy`, it would be compared with a balancer's address.
pub(super) const STRATEGY: &str =
    "has an ipstrategy: remove it, and specify the load balancers with `swarmctl update --trust-proxy`";

fn forward_auth(options: &Options<'_>, origin: Origin, all: &Middlewares<'_>) -> Result<Login, String> {
    let value = |option: &str| options.get(&format!("forwardauth.{option}")).map(|label| label.value);
    for option in ["forwardbody", "preserverequestmethod"] {
        if value(option).is_some_and(|text| !is_no(text)) {
            return Err(format!("forwardauth.{option} is not supported"));
        }
    }
    let address = *options.get("forwardauth.address").ok_or("forwardauth has no address")?;
    let shown = || redact::middleware_option("forwardauth.address", address.value);
    let mut url = address.value.parse::<Url>().map_err(|why| format!("`{}`: {why}", shown()))?;
    let name = url.host.strip_prefix("tasks.").unwrap_or(&url.host).to_owned();
    if !name.contains('.') {
        url.host = service(&name, address, origin, all)?;
    }
    let names = |option: &str| -> Result<Vec<String>, String> {
        let name = |text: &str| {
            let header = rule::header(text, "").filter(|_| !text.contains('*'));
            header.map(|_| text.to_owned()).ok_or_else(|| format!("`{text}` cannot be used"))
        };
        list(options, &format!("forwardauth.{option}")).into_iter().map(name).collect()
    };
    let lower =
        |names: Vec<String>| -> Vec<String> { names.iter().map(|name| name.to_ascii_lowercase()).collect() };
    let mut response_headers = lower(names("authresponseheaders")?);
    if let Some(regex) = value("authresponseheadersregex").filter(|regex| !regex.is_empty()) {
        let unsupported = || format!("`{regex}`: only name prefixes are supported, such as ^X-Auth-");
        response_headers.push(prefix(regex).ok_or_else(unsupported)?);
    }
    Ok(Login {
        url,
        response_headers,
        request_headers: lower(names("authrequestheaders")?),
        cookies: names("addauthcookiestoresponse")?,
        is_insecure: value("tls.insecureskipverify").is_some_and(is_yes),
    })
}

/// Returns `x-auth-*` for `^X-Auth-` and `^X-Auth-.*`; none for other regular expressions.
fn prefix(regex: &str) -> Option<String> {
    let start = regex.trim_start_matches("(?i)").strip_prefix('^')?;
    let start = start.strip_suffix(".*$").or(start.strip_suffix(".*")).unwrap_or(start);
    let is_plain = start.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'));
    login::header_pattern(&format!("{start}*")).filter(|_| is_plain)
}

/// Returns the services on whose networks the host in the address of a middleware is looked up: the site, and those that describe
/// the middleware. Empty if none describes it: Traefik used its own networks, which are not known.
fn near<'a>(address: Label<'_>, origin: Origin, all: &Middlewares<'a>) -> Vec<&'a ServiceSpec> {
    let describes = |spec: &&ServiceSpec| {
        let places = [&spec.annotations.labels, &spec.task.container.labels];
        places
            .iter()
            .any(|labels| labels.get(address.key).is_some_and(|value| unquoted(value) == address.value))
    };
    let mut near: Vec<&ServiceSpec> = match origin {
        Origin::Site => return vec![all.site],
        Origin::OtherService => all.shared.services_for(all.site).into_iter().filter(describes).collect(),
        Origin::Cluster => Vec::new(),
    };
    if !near.is_empty() {
        near.push(all.site);
    }
    near
}

/// Returns the name, in lower case, of the service that has this name or else this alias, as in a stack.
fn service(host: &str, address: Label<'_>, origin: Origin, all: &Middlewares<'_>) -> Result<String, String> {
    let name = |spec: &ServiceSpec| spec.annotations.name.to_ascii_lowercase();
    // The site gets its domain by this router.
    let is_exposed = |spec: &&ServiceSpec| spec.is_exposed() || name(spec) == name(all.site);
    if all.shared.services.iter().copied().filter(is_exposed).any(|spec| name(spec) == host) {
        return Ok(host.to_owned());
    }
    let near = near(address, origin, all);
    let networks: Vec<_> = near.iter().flat_map(|spec| &spec.task.networks).map(|one| one.network).collect();
    let has_alias = |spec: &&ServiceSpec| {
        let mut attachments = spec.task.networks.iter().filter(|one| match near.is_empty() {
            true => !all.shared.is_scoped(spec),
            false => networks.contains(&one.network),
        });
        attachments.any(|one| one.aliases.iter().any(|alias| alias.eq_ignore_ascii_case(host)))
    };
    let candidates = all.shared.services_for(all.site);
    // Exposed services come first, so that a service without a domain or port cannot take over a site that works.
    let rules: [&dyn Fn(&&ServiceSpec) -> bool; 3] = [
        &|spec| is_exposed(spec) && has_alias(spec),
        &|spec| spec.can_authenticate() && has_alias(spec),
        &|spec| spec.can_authenticate() && name(spec) == host,
    ];
    let found =
        rules.iter().map(|rule| candidates.iter().copied().filter(rule).map(name).collect::<Vec<_>>());
    match found.into_iter().find(|found| !found.is_empty()).unwrap_or_default().as_slice() {
        [] => Err(format!(
            "nodes can reach no service {host}: it needs an overlay network that is not internal, a domain or a \
             published port. An alias applies only on the networks of the site and of the service with the \
             middleware: otherwise use the full name in the address"
        )),
        [only] => Ok(only.clone()),
        all => Err(format!("{host} may be {}: use the full name in the address", all.join(" or "))),
    }
}

#[cfg(test)]
mod tests;
