//! Traefik's `redirectregex`, as far as it leads from one name to the same path of another one.
//!
//! Reads:   labels of a middleware.
//! Writes:  nothing.
//! Never:   makes a temporary redirect a permanent one, which browsers keep.
//! Start:   [`Redirect::of`].

use swarm_types::domain::Domain;

use super::{Options, is_yes};

/// Reason why other forms have no effect.
pub(super) const FORMS: &str = "only permanent redirects to the same path of another name are supported: use --domain www.NAME,redirect=NAME";

/// Names whose clients are led to another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Redirect {
    /// Each name with `www.` leads to the one without.
    WithoutWww,
    /// One name leads to another.
    Name { from: String, to: String },
}

impl Redirect {
    /// Returns the redirect that the options of a middleware describe; none if it has another form.
    pub(super) fn of(options: &Options<'_>) -> Option<Redirect> {
        let value = |option: &str| options.get(&format!("redirectregex.{option}")).map(|label| label.value);
        if !value("permanent").is_some_and(is_yes) {
            return None;
        }
        let regex = value("regex")?.replace("\\.", ".").replace("\\/", "/");
        let from = regex.trim_start_matches('^').trim_end_matches('$');
        let from = from.strip_prefix("https?://").or_else(|| from.strip_prefix("https://"))?;
        let to = value("replacement")?.strip_prefix("https://")?;
        let to = to.strip_suffix("${1}").or_else(|| to.strip_suffix("$1"))?;
        if matches!(from, "www.(.*)" | "www.(.+)") && to.is_empty() {
            return Some(Redirect::WithoutWww);
        }
        let from = from.strip_suffix("(.*)")?;
        if from.ends_with('/') != to.ends_with('/') {
            return None;
        }
        Some(Redirect::Name { from: name(from)?, to: name(to)? })
    }

    /// Returns the name to which clients of this one are led; none if tasks answer them.
    pub(super) fn target(&self, host: &str) -> Option<String> {
        match self {
            Redirect::WithoutWww => name(host.strip_prefix("www.")?),
            Redirect::Name { from, to } => (from == host && to != host).then(|| to.clone()),
        }
    }
}

/// Returns the text as a host name; none if it is a pattern, or has a path or port.
fn name(text: &str) -> Option<String> {
    let domain: Domain = text.parse().ok()?;
    let is_plain = domain.name.eq_ignore_ascii_case(text.strip_suffix('/').unwrap_or(text));
    (is_plain && !domain.name.starts_with('*')).then_some(domain.name)
}
