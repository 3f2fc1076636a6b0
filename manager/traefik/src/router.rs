//! Traefik's routers as domains.
//!
//! Reads:   the labels of a service's routers, and what they refer to.
//! Writes:  the domains and remarks that result.
//! Never:   serves a router to more clients than Traefik does, or without a middleware that protects it.
//! Start:   [`all`].

use std::cmp::Reverse;

use swarm_types::domain::rule::Rules;
use swarm_types::domain::{Domain, MOST};
use swarm_types::meta::Labels;
use swarm_types::rights::redact;
use swarm_types::service::ServiceSpec;

use super::guard::{self, Guard, Protector};
use super::middleware::{self, Middlewares, Refusal};
use super::proxy::{self, Entry, NoEntry};
use super::redirect::Redirect;
use super::rule::{self, Place};
use super::word::{self, Effect};
use super::{Closed, Former, Http, Label, Options, Read, Shared, service};

/// Objects to which a router may refer.
struct Context<'a> {
    site: &'a ServiceSpec,
    http: &'a Http<'a>,
    shared: &'a Shared<'a>,
    former: &'a Former<'a>,
    /// Places of routers to which no request gets.
    private: &'a [Place],
}

/// Adds the domains of all routers of a service with these labels.
pub(super) fn all(
    site: &ServiceSpec,
    http: &Http<'_>,
    own: &Labels,
    shared: &Shared<'_>,
    former: &Former<'_>,
    read: &mut Read,
) {
    let way = |name: &str, options: &Options<'_>| {
        let names = options.get("entrypoints").map_or("", |label| label.value);
        proxy::way(&shared.proxies, own, name, names)
    };
    let parsed = http.routers.iter().map(|(name, options)| (name, options, way(name, options)));
    let mut routers: Vec<(&String, &Options<'_>, Result<Entry, NoEntry>)> = parsed.collect();
    let is_secure = |options: &Options<'_>, way: &Result<Entry, NoEntry>| {
        let is_tls = |option: &String| option == "tls" || option.starts_with("tls.");
        options.keys().any(is_tls) || way.as_ref().is_ok_and(|way| way.is_https)
    };
    for (_, options, way) in &mut routers {
        let is_https = is_secure(options, way);
        way.iter_mut().for_each(|way| way.is_https = is_https);
    }
    // Many services have a second router, which leads HTTP to HTTPS.
    routers.sort_by_key(|(_, options, way)| (!is_secure(options, way), Reverse(guard::priority(options))));
    let mut private = Vec::new();
    for (name, options, way) in &routers {
        if let Err(no) = way {
            private.extend(closed(name, options, no, read));
        }
    }
    let context = Context { site, http, shared, former, private: &private };
    for (name, options, way) in routers {
        if let Ok(way) = way {
            router(name, options, &way, &context, read);
        }
    }
}

/// Notes a router to which no request gets, and returns its places.
fn closed(name: &str, options: &Options<'_>, no: &NoEntry, read: &mut Read) -> Vec<Place> {
    let Some(rule) = options.get("rule") else { return Vec::new() };
    let key = options.get("entrypoints").unwrap_or(rule).key;
    read.remark(key, &format!("{}, so {name} is not served", no.reason));
    let places = rule::places(rule.value).map(|(places, _)| places).unwrap_or_default();
    read.closed.extend(places.iter().map(|place| Closed {
        host: place.host.clone(),
        path: place.path.clone(),
        reason: no.reason.clone(),
        opener: no.opener.clone(),
        is_meant: no.is_meant,
    }));
    places
}

/// True if a router for HTTP alone has requests for a place that another one serves by HTTPS, and to which no request gets. Mostly
/// the former only leads clients there, by a middleware or by the settings of Traefik.
fn leads_to_private(way: &Entry, place: &Place, private: &[Place]) -> bool {
    let is_host = |other: &Place| {
        guard::is_host_in(&place.host, &other.host) || guard::is_host_in(&other.host, &place.host)
    };
    let is_path = |other: &Place| place.path.starts_with(&other.path) || other.path.starts_with(&place.path);
    !way.is_https && private.iter().any(|other| is_host(other) && is_path(other))
}

/// Notes places that are not served for a reason that no label changes.
fn note(places: &[Place], reason: &str, read: &mut Read) {
    read.closed.extend(places.iter().map(|place| Closed {
        host: place.host.clone(),
        path: place.path.clone(),
        reason: reason.to_owned(),
        opener: String::new(),
        is_meant: false,
    }));
}

/// Adds the domains of a router.
fn router(name: &str, options: &Options<'_>, way: &Entry, context: &Context<'_>, read: &mut Read) {
    let Some(rule) = options.get("rule") else {
        if let Some(label) = options.values().next() {
            read.remark(label.key, &format!("router {name} has no rule"));
        }
        return;
    };
    let mut applied = Read::default();
    let outcome = rules(options, *rule, way, context, &mut applied);
    let conditions = outcome.as_ref().ok().map(guard::conditions);
    let protector = Protector::new(options, way.is_https, conditions);
    let Some(mut places) = places(*rule, &protector, read) else { return };
    let leads_away = |place: &mut Place| leads_to_private(way, place, context.private);
    let away: Vec<Place> = places.extract_if(.., leads_away).collect();
    note(&away, "HTTP redirects to an HTTPS entry point that is not public", read);
    if places.is_empty() && !away.is_empty() {
        return;
    }
    let is_known = |place: &Place| {
        read.found.iter().any(|(domain, _)| domain.name == place.host && domain.path == place.path)
    };
    if !places.is_empty() && places.iter().all(is_known) {
        return read.guards.extend(places.into_iter().filter_map(|place| protector.at(place, 0)));
    }
    for (option, label) in options {
        if let Some(Effect::Ignored(reason)) = word::find(word::ROUTER, option) {
            read.remark(label.key, reason);
        }
    }
    let mut sticky = false;
    let (port, tls) = match service::port(options, &context.http.services, context.shared, &mut sticky, read)
    {
        Ok(found) => found,
        Err(reason) => {
            note(&places, &reason, read);
            // Some block a path by leading it to a service of Traefik itself.
            read.guards.extend(places.into_iter().filter_map(|place| protector.block(place)));
            return read.remark(rule.key, &reason);
        }
    };
    read.guards.extend(places.iter().filter_map(|place| protector.at(place.clone(), port)));
    let mut rules = match outcome {
        Ok(rules) => rules,
        Err(reason) => {
            note(&places, &reason, read);
            return read.remark(rule.key, &format!("{reason}, so {name} is not served"));
        }
    };
    rules.sticky |= sticky;
    rules.task_tls = tls.map(Box::new);
    for place in &mut places {
        place.ends_within_word &= !applied.strips_whole_parts;
    }
    read.remarks.append(&mut applied.remarks);
    add(*rule, places, port, &rules, &applied.redirects, protector.priority, read);
}

fn add(
    rule: Label<'_>,
    places: Vec<Place>,
    port: u16,
    rules: &Rules,
    redirects: &[Redirect],
    priority: usize,
    read: &mut Read,
) {
    for place in places {
        let text = format!("{}{}", place.host, place.path);
        match text.parse::<Domain>() {
            Ok(domain) if read.found.len() < MOST => {
                let ends_within_word = place.ends_within_word;
                let redirect = redirects.iter().find_map(|redirect| redirect.target(&domain.name));
                let rules = Rules { redirect: redirect.unwrap_or_default(), ..rules.clone() };
                let domain = Domain { port, rules, is_from_label: true, ends_within_word, ..domain };
                if !read.found.iter().any(|(other, _)| other.clashes(&domain)) {
                    read.found.push((domain, priority));
                }
            }
            Ok(_) => return read.remark(rule.key, &format!("a service has at most {MOST} domains")),
            Err(error) => read.remark(rule.key, &error.to_string()),
        }
    }
}

/// Returns the rules that the middlewares of a router and of its entry points stand for.
///
/// # Errors
/// Returns the reason why the router must not be served.
fn rules(
    options: &Options<'_>,
    rule: Label<'_>,
    way: &Entry,
    context: &Context<'_>,
    applied: &mut Read,
) -> Result<Rules, String> {
    for (option, label) in options {
        match word::find(word::ROUTER, option) {
            Some(Effect::Same | Effect::Ignored(_)) => {}
            Some(Effect::Refused(why)) => return Err(format!("{option} {why}")),
            None => return Err(format!("label {} is unknown and may restrict access", label.key)),
        }
    }
    tls_options(options)?;
    let names = format!("{},{}", way.middlewares, names_of_middlewares(options));
    let all = Middlewares { site: context.site, own: &context.http.middlewares, shared: context.shared };
    let mut rules = Rules::default();
    match middleware::apply(&names, &all, &mut rules, applied, &mut 0) {
        Ok(()) => rules.to_string().parse().map_err(|why| format!("its middlewares cannot be used: {why}")),
        Err(Refusal::Missing(middleware)) => former(rule, &middleware, context, applied),
        Err(Refusal::Unsupported(why)) => Err(why),
    }
}

/// Returns the rules that the router had while labels described a middleware that was already missing before this change.
fn former(
    rule: Label<'_>,
    middleware: &str,
    context: &Context<'_>,
    applied: &mut Read,
) -> Result<Rules, String> {
    let missing = super::file::missing(middleware);
    let key = middleware.split('@').next().unwrap_or_default().to_ascii_lowercase();
    if super::file::is_named(middleware)
        || (context.former.described)(&key)
        || context.shared.describes(context.site, &key)
    {
        return Err(missing);
    }
    let places = rule::places(rule.value).map(|(places, _)| places).unwrap_or_default();
    let mut domains = context.former.domains.iter();
    let same = |domain: &&Domain| places.iter().any(|p| p.host == domain.name && p.path == domain.path);
    let domain = domains.find(same).ok_or_else(|| missing.clone())?;
    applied.remarks.push(format!("{missing} any more: {domain} is served with the rules that it had"));
    applied.strips_whole_parts = !domain.ends_within_word;
    Ok(domain.rules.clone())
}

/// Returns the places that a rule selects, and notes those that are left out; none if the rule cannot be read.
fn places(rule: Label<'_>, protector: &Protector, read: &mut Read) -> Option<Vec<Place>> {
    match rule::places(rule.value) {
        Ok((places, left_out)) => {
            for (place, reason) in left_out {
                read.remark(rule.key, &reason);
                note(std::slice::from_ref(&place), &reason, read);
                read.guards.extend(protector.at(place, 0));
            }
            Some(places)
        }
        Err(reason) => {
            let anywhere = Place { host: "*".into(), ..Place::default() };
            // Viewers read this note, and the reason may quote the rule.
            let text = match redact::label(rule.key, rule.value) == rule.value {
                true => format!("rule {}: {reason}", rule.value),
                false => format!("the rule in label {} is invalid or not supported", rule.key),
            };
            note(std::slice::from_ref(&anywhere), &text, read);
            let guard = protector.at(anywhere, 0);
            read.guards.extend(guard.map(|guard| Guard { priority: usize::MAX, ..guard }));
            read.remark(rule.key, &reason);
            None
        }
    }
}

/// Returns the names of a router's middlewares, which may be one text or a numbered list.
fn names_of_middlewares(options: &Options<'_>) -> String {
    let lists = options.iter().filter(|(option, _)| option.starts_with("middlewares"));
    lists.map(|(_, label)| label.value).collect::<Vec<_>>().join(",")
}

/// Returns the reason why a router must not be served without its TLS options, which are in a file of Traefik.
fn tls_options(options: &Options<'_>) -> Result<(), String> {
    let name = options.get("tls.options").map_or("", |label| label.value);
    match name.split('@').next().unwrap_or_default() {
        "" | "default" => Ok(()),
        _ => Err(format!("the TLS options {name} may require client certificates")),
    }
}
