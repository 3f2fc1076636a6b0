//! Traefik's middlewares as rules of a domain.
//!
//! Reads:   labels of middlewares.
//! Writes:  nothing.
//! Never:   serves a domain without the protection that its middlewares give.
//! Start:   [`apply`].

use swarm_types::domain::rule::{self, Rules};
use swarm_types::rights::redact;
use swarm_types::service::ServiceSpec;

use super::access::Origin;
use super::redirect::{self, Redirect};
use super::word::{self, Effect};
use super::{Label, Options, Parts, Read, Shared, is_no, is_yes};

/// Most middlewares of a router, with those of chains.
const MOST: usize = 64;

/// Headers that options of the middleware `headers` stand for, with the value if the option is a switch.
const SECURITY: [(&str, &str, Option<&str>); 10] = [
    ("framedeny", "x-frame-options", Some("DENY")),
    ("customframeoptionsvalue", "x-frame-options", None),
    ("contenttypenosniff", "x-content-type-options", Some("nosniff")),
    ("browserxssfilter", "x-xss-protection", Some("1; mode=block")),
    ("custombrowserxssvalue", "x-xss-protection", None),
    ("referrerpolicy", "referrer-policy", None),
    ("contentsecuritypolicy", "content-security-policy", None),
    ("contentsecuritypolicyreportonly", "content-security-policy-report-only", None),
    ("permissionspolicy", "permissions-policy", None),
    ("featurepolicy", "feature-policy", None),
];

/// Middlewares that a router may use: those of its own service first.
pub(super) struct Middlewares<'a> {
    /// Service with the router.
    pub(super) site: &'a ServiceSpec,
    pub(super) own: &'a Parts<'a>,
    pub(super) shared: &'a Shared<'a>,
}

/// Reason why a router must not be served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Refusal {
    /// No label describes the middleware of this name, or two do so differently.
    Missing(String),
    /// A middleware does something that is not supported, for this reason.
    Unsupported(String),
}

impl<'a> Middlewares<'a> {
    fn find(&self, name: &str) -> Option<(&'a Options<'a>, Origin)> {
        let key = name.to_ascii_lowercase();
        let (key, place) = key.split_once('@').unwrap_or((&key, "docker"));
        if place == "file" {
            return Some((self.shared.file.middlewares.get(key)?, Origin::Cluster));
        }
        let own = self.own.get(key).map(|options| (options, Origin::Site));
        let shared = || Some((self.shared.middleware(self.site, key)?, Origin::OtherService));
        own.or_else(shared).filter(|_| matches!(place, "docker" | "swarm"))
    }
}

/// Adds the rules of the middlewares with these names. `count`: number of those that were added before.
///
/// # Errors
/// Returns the reason why the domain must not be served without one of them.
pub(super) fn apply(
    names: &str,
    all: &Middlewares<'_>,
    rules: &mut Rules,
    read: &mut Read,
    count: &mut usize,
) -> Result<(), Refusal> {
    for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let unsupported = |why: String| Refusal::Unsupported(format!("middleware {name}: {why}"));
        let (options, origin) = all.find(name).ok_or_else(|| Refusal::Missing(name.to_owned()))?;
        *count += 1;
        if *count > MOST {
            return Err(Refusal::Unsupported(format!(
                "the middleware {name} is in a chain that is too long"
            )));
        }
        let before = std::mem::take(&mut rules.users);
        for (option, label) in options {
            let kind = option.split('.').next().unwrap_or_default();
            match word::find(word::MIDDLEWARE, option) {
                Some(Effect::Same) => {}
                Some(Effect::Ignored(why)) => {
                    read.remark(label.key, why);
                    continue;
                }
                Some(Effect::Refused(why)) => return Err(unsupported(format!("{kind} {why}"))),
                None => return Err(unsupported(format!("label {} is unknown", label.key))),
            }
            read.strips_whole_parts |= option == "stripprefix.prefixes"
                && label.value.split(',').any(|path| path.trim_end().ends_with('/'));
            match kind {
                "chain" => apply(label.value, all, rules, read, count)?,
                "headers" => headers(option, *label, rules, read),
                _ => one(option, *label, rules).map_err(unsupported)?,
            }
        }
        super::access::add(options, origin, all, rules).map_err(unsupported)?;
        security(options, rules);
        add_redirect(options, rules, read);
        let has_users = !rules.users.is_empty();
        if !has_users && options.keys().any(|option| option.starts_with("basicauth")) {
            return Err(unsupported("basicauth has no users".into()));
        }
        if has_users && !before.is_empty() && rules.users != before {
            return Err(unsupported("a second basicauth is not supported".into()));
        }
        if !has_users {
            rules.users = before;
        }
    }
    Ok(())
}

/// Adds what one option stands for. Those that need nothing here are left out.
fn one(option: &str, label: Label<'_>, rules: &mut Rules) -> Result<(), String> {
    let wrong = || format!("`{}` cannot be used", redact::middleware_option(option, label.value));
    match option {
        "stripprefix.prefixes" => {
            let paths = label.value.split(',').map(|path| path.trim().trim_end_matches('/'));
            rules.strip_paths.extend(paths.filter(|path| !path.is_empty()).map(str::to_owned));
        }
        "addprefix.prefix" => rules.add_path = label.value.trim_end_matches('/').to_owned(),
        "basicauth.users" => {
            for user in label.value.split(',') {
                rules.users.push(rule::user(user).ok_or("a password hash cannot be parsed")?);
            }
        }
        "basicauth.headerfield" if !label.value.is_empty() => {
            let (name, _) = rule::header(label.value, "").ok_or_else(wrong)?;
            rules.user_header = name;
        }
        // It contains the password.
        "basicauth.removeheader" if is_yes(label.value) => {
            rules.request_headers.push(("authorization".into(), String::new()));
        }
        // HTTP leads to HTTPS in any case.
        "redirectscheme.scheme" if !label.value.eq_ignore_ascii_case("https") => return Err(wrong()),
        "compress" => rules.compress = !is_no(label.value),
        _ => {}
    }
    let has_users = !rules.users.is_empty();
    let header = std::mem::take(&mut rules.user_header);
    let is_same = rules.to_string().parse().is_ok_and(|same: Rules| *rules == same);
    rules.user_header = header;
    // The text of a domain must contain the same again. The users may follow.
    match is_same || !has_users && option.starts_with("basicauth") {
        true => Ok(()),
        false => Err(wrong()),
    }
}

/// Notes the redirect of a middleware, if it has one. `rules`: those of the middlewares before it.
fn add_redirect(options: &Options<'_>, rules: &Rules, read: &mut Read) {
    let mut own = options.iter().filter(|(option, _)| option.starts_with("redirectregex"));
    let Some((_, label)) = own.next_back() else { return };
    let has_same_path = rules.strip_paths.is_empty() && rules.add_path.is_empty();
    match Redirect::of(options).filter(|_| has_same_path) {
        Some(found) => read.redirects.push(found),
        None => read.remark(label.key, redirect::FORMS),
    }
}

fn headers(option: &str, label: Label<'_>, rules: &mut Rules, read: &mut Read) {
    let (list, name) = match option.split('.').collect::<Vec<_>>()[..] {
        ["headers", "customrequestheaders", name] => (&mut rules.request_headers, name),
        ["headers", "customresponseheaders", name] => (&mut rules.response_headers, name),
        // The others are added by `security`.
        _ => return,
    };
    match rule::header(name, label.value) {
        Some(header) => list.push(header),
        None => read.remark(label.key, "it is not a header"),
    }
}

/// Adds the headers that stand for several options, or are switched on by one.
fn security(options: &Options<'_>, rules: &mut Rules) {
    let value = |option: &str| options.get(&format!("headers.{option}")).map(|label| label.value);
    for (option, header, fixed) in SECURITY {
        let Some(text) = value(option).filter(|text| fixed.is_none() || !is_no(text)) else { continue };
        rules.response_headers.extend(rule::header(header, fixed.unwrap_or(text)));
    }
    if let Some(seconds) = value("stsseconds").and_then(|text| text.parse::<u64>().ok()).filter(|s| *s > 0) {
        let is_on = |option: &str| value(option).is_some_and(|text| !is_no(text));
        let more = [("stsincludesubdomains", "; includeSubDomains"), ("stspreload", "; preload")];
        let more: String = more.iter().filter(|(option, _)| is_on(option)).map(|(_, text)| *text).collect();
        let policy = format!("max-age={seconds}{more}");
        rules.response_headers.push(("strict-transport-security".into(), policy));
    }
}
