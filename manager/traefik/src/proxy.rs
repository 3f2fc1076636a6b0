//! Traefik's own service: its entry points, and the services that it leaves out.
//!
//! Reads:   the settings of the service, or what is kept of a removed one.
//! Writes:  nothing.
//! Never:   serves a name to everyone that Traefik served to few, or to none.
//! Start:   [`way`].

use std::collections::BTreeMap;

use swarm_types::domain::{HTTP, HTTPS};
use swarm_types::meta::Labels;

use super::setting::{FILE, INSECURE, Settings, entry_point, provider_option};
use super::word::{self, ENTRY_POINT, Effect, PROVIDER};
use super::{constraint, is_no, is_yes, strip, unquoted};

/// Entry points that are public unless a Traefik defines them otherwise, with their ports.
pub(super) const STANDARD: [(&str, u16); 4] =
    [("web", HTTP), ("http", HTTP), ("websecure", HTTPS), ("https", HTTPS)];

/// A Traefik in the cluster, or a removed one whose settings go on to hold.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Proxy {
    /// Name of its service.
    service: String,
    entry_points: BTreeMap<String, EntryPoint>,
    /// True if it serves only services with `traefik.enable=true`.
    needs_enable: bool,
    /// True if it accepts any certificate of a task.
    pub(super) is_insecure: bool,
    constraints: Vec<String>,
    default_rule: Option<String>,
    /// Reason why its settings are not known.
    unknown: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct EntryPoint {
    /// Port that nodes open for it; 0: none.
    port: u16,
    /// True if routers that name no entry point are served there.
    is_default: bool,
    middlewares: Vec<String>,
    /// Reason why names must not be served as if they came there.
    refused: Option<String>,
}

/// Way of requests to a router.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Entry {
    /// Names of the entry points' middlewares, which come before those of the router.
    pub(super) middlewares: String,
    pub(super) is_https: bool,
}

/// Reason why no request gets to a router.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NoEntry {
    pub(super) reason: String,
    /// Label that opens the way; empty: none does.
    pub(super) opener: String,
    /// True if Traefik does not serve the router to everyone either, by its settings; false if that is only possible.
    pub(super) is_meant: bool,
}

impl Proxy {
    /// Returns the Traefik of a service with these settings.
    pub fn of(service: &str, settings: &Settings) -> Proxy {
        let mut proxy = Proxy { service: service.to_owned(), ..Proxy::default() };
        for (name, value) in settings {
            if let Some((name, option)) = entry_point(name) {
                proxy.entry_points.entry(name.to_owned()).or_default().set(option, value);
            } else if let Some(option) = provider_option(name) {
                match option {
                    "exposedbydefault" => proxy.needs_enable |= is_no(value),
                    "constraints" => proxy.constraints.push(value.clone()),
                    "defaultrule" => proxy.default_rule = Some(value.clone()),
                    other if word::find(PROVIDER, other).is_none() => {
                        proxy.unknown = Some(format!("its setting {name} is unknown"));
                    }
                    _ => {}
                }
            } else if name == INSECURE {
                proxy.is_insecure = is_yes(value);
            } else if name == FILE {
                proxy.unknown = Some(format!("its settings are in {value}, which managers cannot read"));
            }
        }
        proxy
    }

    /// Returns in a few words what the settings require.
    pub fn summary(&self) -> Vec<String> {
        let gates = self.entry_points.iter().filter(|(_, entry)| !entry.middlewares.is_empty());
        let mut parts: Vec<String> = gates
            .map(|(name, entry)| {
                format!("middlewares {} of entry point {name}", entry.middlewares.join(", "))
            })
            .collect();
        let private = self.entry_points.iter().filter(|(_, entry)| !entry.is_open());
        parts.extend(private.map(|(name, _)| format!("entry point {name} is private")));
        if self.needs_enable {
            parts.push("services need traefik.enable=true".into());
        }
        parts.extend(self.constraints.iter().map(|text| format!("services need {text}")));
        if self.is_insecure {
            parts.push("task certificates are not verified".into());
        }
        parts.extend(self.unknown.clone());
        parts
    }

    /// True if the settings have something that cannot be followed here, so that only the user can compare them with the labels.
    pub fn is_unclear(&self) -> bool {
        let is_unreadable = |text: &String| constraint::is_met(text, &Labels::new()).is_err();
        self.unknown.is_some() || self.constraints.iter().any(is_unreadable)
    }

    /// True if it may serve names to everyone.
    fn is_public(&self) -> bool {
        self.entry_points.is_empty() || self.entry_points.values().any(EntryPoint::is_open)
    }

    /// True unless its settings leave out a service with these labels.
    pub fn selects(&self, labels: &Labels) -> bool {
        self.admits(labels).is_ok()
    }

    /// Checks that the Traefik serves a service with these labels.
    fn admits(&self, labels: &Labels) -> Result<(), NoEntry> {
        let of = &self.service;
        let enable = labels.iter().find(|(key, _)| strip(key, "traefik.").as_deref() == Some("enable"));
        if self.needs_enable && !enable.is_some_and(|(_, value)| is_yes(unquoted(value))) {
            return Err(NoEntry {
                reason: format!("Traefik's service {of} ignores services without traefik.enable=true"),
                opener: "traefik.enable=true".into(),
                is_meant: true,
            });
        }
        for text in &self.constraints {
            let is_met = constraint::is_met(text, labels);
            let is_meant = is_met.is_ok();
            let reason = match is_met {
                Ok(true) => continue,
                Ok(false) => format!("Traefik's service {of} excludes it by its constraint {text}"),
                Err(why) => format!("the constraint of Traefik's service {of} cannot be read: {why}"),
            };
            return Err(NoEntry { reason, opener: String::new(), is_meant });
        }
        Ok(())
    }

    /// Returns the entry points with these names, or, without names, those of all routers.
    fn named(&self, names: &[String]) -> Vec<(&String, &EntryPoint)> {
        let all = || self.entry_points.iter();
        let has_defaults = all().any(|(_, entry)| entry.is_default);
        all()
            .filter(|(name, entry)| match names {
                // The one with this name is for Traefik's own pages.
                [] => {
                    if has_defaults {
                        entry.is_default
                    } else {
                        *name != "traefik"
                    }
                }
                names => names.contains(name),
            })
            .collect()
    }
}

impl EntryPoint {
    fn set(&mut self, option: &str, value: &str) {
        let known = word::find(ENTRY_POINT, option);
        match option {
            "address" => self.port = value.trim_start_matches(':').parse().unwrap_or(0),
            "asdefault" => self.is_default = is_yes(value),
            "http.tls.options" if matches!(value.split('@').next(), Some("" | "default")) => {}
            list if list.starts_with("http.middlewares") => {
                let names = value.split(',').map(|name| name.trim().to_owned());
                self.middlewares.extend(names.filter(|name| !name.is_empty()));
            }
            _ => match known {
                Some(Effect::Same | Effect::Ignored(_)) => {}
                Some(Effect::Refused(why)) => self.refused = Some(format!("{option}={value} {why}")),
                None => self.refused = Some(format!("{option} is unknown")),
            },
        }
    }

    fn is_open(&self) -> bool {
        matches!(self.port, HTTP | HTTPS)
    }
}

/// Returns the way of requests to a router of a service with these labels. `names`: its entry points.
///
/// # Errors
/// Returns the reason if Traefik does not serve the router to everyone, or may not.
pub(super) fn way(proxies: &[Proxy], labels: &Labels, router: &str, names: &str) -> Result<Entry, NoEntry> {
    let names: Vec<String> = names
        .split(',')
        .map(|name| name.trim().to_ascii_lowercase())
        .filter(|name| !name.is_empty())
        .collect();
    let (mut found, mut refusal, mut is_admitted) = (Vec::new(), None, false);
    for proxy in proxies {
        if let Some(why) = &proxy.unknown {
            let reason = format!("Traefik's service {} may restrict it: {why}", proxy.service);
            return Err(NoEntry { reason, opener: String::new(), is_meant: false });
        }
        match proxy.admits(labels) {
            Err(no) if proxy.is_public() => refusal = refusal.or(Some(no)),
            Err(_) => {}
            Ok(()) if proxy.entry_points.is_empty() => is_admitted = true,
            Ok(()) => {
                let named = proxy.named(&names);
                let before = found.len();
                found.extend(named.iter().filter(|(_, entry)| entry.is_open()).copied());
                if found.len() == before {
                    refusal = refusal.or(Some(closed(proxy, router, &names, !named.is_empty())));
                }
            }
        }
    }
    if !found.is_empty() {
        return through(&found);
    }
    if let Some(refusal) = refusal.filter(|_| !is_admitted) {
        return Err(refusal);
    }
    let standard =
        |port: u16| names.iter().any(|name| STANDARD.iter().any(|(known, at)| known == name && *at == port));
    match names.is_empty() || standard(HTTP) || standard(HTTPS) {
        true => Ok(Entry { middlewares: String::new(), is_https: names.is_empty() || standard(HTTPS) }),
        false => Err(NoEntry {
            reason: format!(
                "entry point {} may be private: without a Traefik that opens it on port 80 or 443, only web, websecure, http and \
                 https are public",
                names.join(", ")
            ),
            opener: format!("traefik.http.routers.{router}.entrypoints=websecure"),
            is_meant: false,
        }),
    }
}

/// Returns the reason why a Traefik does not serve a router to everyone. `is_there`: it has the router's entry points.
fn closed(proxy: &Proxy, router: &str, names: &[String], is_there: bool) -> NoEntry {
    let (of, names) = (&proxy.service, names.join(", "));
    let reason = match (is_there, names.as_str()) {
        (false, _) => format!("Traefik's service {of} has no entry point {names}"),
        (true, "") => format!("Traefik's service {of} opens no entry point on port 80 or 443"),
        (true, _) => format!("Traefik's service {of} does not open entry point {names} on port 80 or 443"),
    };
    let public = proxy.entry_points.iter().filter(|(_, entry)| entry.is_open());
    let public = public.max_by_key(|(_, entry)| entry.port).map(|(name, _)| name);
    let opener = public.map(|name| format!("traefik.http.routers.{router}.entrypoints={name}"));
    NoEntry { reason, opener: opener.unwrap_or_default(), is_meant: true }
}

/// Returns the way through public entry points. HTTP leads to HTTPS, so those of HTTPS decide if there is one.
fn through(found: &[(&String, &EntryPoint)]) -> Result<Entry, NoEntry> {
    let is_https = found.iter().any(|(_, entry)| entry.port == HTTPS);
    let used = found.iter().filter(|(_, entry)| !is_https || entry.port == HTTPS);
    let mut middlewares: Vec<&str> = Vec::new();
    for (name, entry) in used {
        if let Some(why) = &entry.refused {
            let reason = format!("on its entry point {name}, {why}");
            return Err(NoEntry { reason, opener: String::new(), is_meant: false });
        }
        let new = entry.middlewares.iter().map(String::as_str);
        middlewares.extend(new.filter(|name| !middlewares.contains(name)).collect::<Vec<_>>());
    }
    Ok(Entry { middlewares: middlewares.join(","), is_https })
}

/// Returns the rule that a Traefik gives to routers without one; none if it has no rule of its own for them.
///
/// # Errors
/// Returns the template if it cannot be filled in.
pub(super) fn default_rule(
    proxies: &[Proxy],
    labels: &Labels,
    service: &str,
) -> Option<Result<String, String>> {
    let mut admitting = proxies.iter().filter(|proxy| proxy.admits(labels).is_ok());
    let template = admitting.find_map(|proxy| proxy.default_rule.as_ref())?;
    Some(
        filled(template, labels, service)
            .ok_or_else(|| format!("the default rule {template} cannot be read")),
    )
}

/// Fills in the fields that Traefik's templates of rules have. Functions that only change other characters do nothing here.
fn filled(template: &str, labels: &Labels, service: &str) -> Option<String> {
    let normal = |name: &str| {
        let parts = name.split(|c: char| !c.is_alphanumeric()).filter(|part| !part.is_empty());
        parts.collect::<Vec<_>>().join("-")
    };
    let mut text = String::new();
    let mut rest = template;
    while let Some((before, after)) = rest.split_once("{{") {
        let (field, after) = after.split_once("}}")?;
        text += before;
        let field = field.trim_matches(['-', ' ']);
        let words: Vec<&str> = field.split_whitespace().collect();
        text += &match words.as_slice() {
            [".Name"] | ["trimPrefix", "`/`" | "\"/\"", ".Name"] => service.to_owned(),
            ["normalize", ".Name"] | [".Name", "|", "normalize"] => normal(service),
            ["index", ".Labels", key] => labels.get(key.trim_matches(['"', '`']))?.clone(),
            _ => return None,
        };
        rest = after;
    }
    Some(text + rest)
}

#[cfg(test)]
mod tests;
