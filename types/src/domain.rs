//! Domains: names under which a service is reached by HTTPS on every node.
//!
//! Files in reading order: `rule.rs`, `access.rs`, `login.rs`, `middleware.rs`, `acme.rs`, `trusted_proxy.rs`. In other
//! crates: `manager/core/src/domain.rs`, `manager/server/src/domain.rs`.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

use crate::network::endpoint::{Port, Protocol};
use crate::time::Timestamp;

pub mod access;
pub mod acme;
pub mod login;
pub mod middleware;
pub mod rule;
pub mod trusted_proxy;

use rule::{RuleError, Rules};

/// Port of HTTP. It leads clients to HTTPS.
pub const HTTP: u16 = 80;
/// Port of HTTPS.
pub const HTTPS: u16 = 443;
/// Most domains of one service.
pub const MOST: usize = 100;
/// Most characters of a path.
const LONGEST_PATH: usize = 255;
/// All nodes get new certificates at the same time, once in each period.
const PERIOD: Duration = Duration::from_secs(30 * 24 * 3600);
/// Number of periods after which a certificate ends, counted from the beginning of the one in which it is issued.
const PERIODS: u64 = 3;

/// A name, or a part of it, that leads to a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Domain {
    /// Host name in lower case, such as `app.example.com`; `*.example.com` stands for all names one label below.
    pub name: String,
    /// Beginning of the paths that lead to the service, such as `/api`; empty: all paths.
    pub path: String,
    /// Port on which the tasks listen; 0: the one that their image exposes, or 80 if it exposes none.
    pub port: u16,
    /// Changes to requests and responses.
    pub rules: Rules,
    /// True if a manager has read the domain from Traefik's labels of the service.
    pub is_from_label: bool,
    /// True if the path, and those that the rules strip, are compared by letters, as Traefik does: `/api` covers `/apiv2`. Only
    /// domains from labels have it.
    pub ends_within_word: bool,
}

/// Reason why a text is no domain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DomainError {
    /// There is no name.
    #[error("`{0}` has no name: expected NAME[/PATH][:PORT], such as app.example.com")]
    Missing(String),
    /// The name is an IP address.
    #[error("`{0}` is an IP address: use a host name, such as app.example.com")]
    Address(String),
    /// The name has letters that DNS does not have.
    #[error("`{0}`: write the name in its ASCII form, which begins with xn--")]
    Unicode(String),
    /// The name cannot be looked up in DNS.
    #[error("`{0}` is not a valid DNS name: use letters, digits, `-` and dots")]
    Name(String),
    /// A wildcard is not the whole first label.
    #[error("`{0}`: a `*` is only allowed as the entire first label, as in *.example.com")]
    Wildcard(String),
    /// The port is not a number from 1 to 65535.
    #[error("invalid port `{0}`: use 1 to 65535")]
    Port(String),
    /// The port comes before the path.
    #[error("the port must come last, as in example.com/api:9000: `{0}`")]
    PortFirst(String),
    /// The path has characters or parts that clients and servers read differently.
    #[error("path `{0}`: use letters, digits and `-._~` between single slashes")]
    Path(String),
    /// An option after the domain is wrong.
    #[error(transparent)]
    Rule(#[from] RuleError),
}

impl Domain {
    /// True if both have the same name and path, so that each request would fit both.
    pub fn clashes(&self, other: &Domain) -> bool {
        self.name == other.name && self.path == other.path
    }

    /// True if nodes compare the path by letters. Traefik does, and a protected path must protect the same here.
    pub fn is_compared_by_letters(&self) -> bool {
        // `/wp-` is meant as the beginning of a word.
        let ends_with_sign = self.path.ends_with(['-', '.', '_', '~']);
        self.is_from_label && (self.ends_within_word || self.rules.is_restricted() || ends_with_sign)
    }

    /// True if a path is that of the domain, or lies below it.
    pub fn covers(&self, path: &str) -> bool {
        let is_whole = |rest: &str| self.path.is_empty() || rest.is_empty() || rest.starts_with('/');
        path.strip_prefix(&self.path).is_some_and(|rest| is_whole(rest) || self.is_compared_by_letters())
    }

    /// Returns the domain as users write it, with its rules.
    pub fn with_rules(&self) -> String {
        format!("{self}{}", self.rules)
    }

    /// Returns the port of a task whose image exposes these TCP ports; none if that leaves a choice.
    pub fn target(&self, exposed: &[u16]) -> Option<u16> {
        match (self.port, exposed) {
            (0, []) => Some(HTTP),
            (0, [only]) => Some(*only),
            (0, several) => several.contains(&HTTP).then_some(HTTP),
            (port, _) => Some(port),
        }
    }
}

impl FromStr for Domain {
    type Err = DomainError;

    /// Parses `NAME[/PATH][:PORT][,OPTION…]`. Letter case, `https://`, and a dot or slash at the end do not matter.
    fn from_str(text: &str) -> Result<Self, DomainError> {
        let text = crate::text::file::trim(text);
        let (text, options) = text.split_once(',').unwrap_or((text, ""));
        let text = text.trim_end();
        let scheme = text.find("://").filter(|at| {
            let word = &text[..*at];
            word.eq_ignore_ascii_case("https") || word.eq_ignore_ascii_case("http")
        });
        let bare = scheme.map_or(text, |at| &text[at + 3..]);
        if bare.parse::<IpAddr>().is_ok() || bare.starts_with('[') {
            return Err(DomainError::Address(text.to_owned()));
        }
        let (place, port) = match bare.rsplit_once(':') {
            Some((_, rest)) if rest.contains('/') => return Err(DomainError::PortFirst(text.to_owned())),
            Some((place, port)) => {
                let number = port.parse().ok().filter(|port| *port != 0);
                (place, number.ok_or_else(|| DomainError::Port(port.to_owned()))?)
            }
            None => (bare, 0),
        };
        let (name, path) = place.find('/').map_or((place, ""), |at| place.split_at(at));
        if name.is_empty() {
            return Err(DomainError::Missing(text.to_owned()));
        }
        let path = self::path(path)?;
        let rules = Rules::parse(options, &path)?;
        Ok(Domain { name: self::name(name)?, path, port, rules, ..Domain::default() })
    }
}

fn name(text: &str) -> Result<String, DomainError> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    if name.parse::<IpAddr>().is_ok() {
        return Err(DomainError::Address(name));
    }
    if !name.is_ascii() {
        return Err(DomainError::Unicode(name));
    }
    let plain = name.strip_prefix("*.").unwrap_or(&name);
    if plain.contains('*') {
        return Err(DomainError::Wildcard(name));
    }
    let label = |label: &str| {
        let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-';
        (1..=63).contains(&label.len())
            && label.bytes().all(inner)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    // Programs take a name that ends with a number for an address.
    let is_number = plain.rsplit('.').next().is_some_and(|last| last.bytes().all(|b| b.is_ascii_digit()));
    match name.len() <= 253 && plain.split('.').all(label) && !is_number {
        true => Ok(name),
        false => Err(DomainError::Name(name)),
    }
}

fn path(text: &str) -> Result<String, DomainError> {
    let path = text.trim_end_matches('/');
    let segment = |segment: &str| {
        let inner = |b: u8| b.is_ascii_alphanumeric() || b"-._~".contains(&b);
        !matches!(segment, "" | "." | "..") && segment.bytes().all(inner)
    };
    match path.is_empty() || path.len() <= LONGEST_PATH && path.split('/').skip(1).all(segment) {
        true => Ok(path.to_owned()),
        false => Err(DomainError::Path(text.to_owned())),
    }
}

impl fmt::Display for Domain {
    /// Formats the domain as users write it, without its rules: they may contain hashes of passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.name, self.path)?;
        match self.port {
            0 => Ok(()),
            port => write!(f, ":{port}"),
        }
    }
}

/// True if a service publishes a port on which nodes serve domains.
pub fn is_port_of_domains(port: &Port) -> bool {
    port.protocol == Protocol::Tcp && matches!(port.published, HTTP | HTTPS)
}

/// Returns the end of the certificates that the cluster's authority issues for domains at the time `now`: in 60 to 90
/// days, and the same for all names and nodes.
pub fn certificate_end(now: Timestamp) -> Timestamp {
    let period = u64::try_from(PERIOD.as_millis()).unwrap_or(u64::MAX);
    Timestamp((now.0 / period).saturating_add(PERIODS).saturating_mul(period))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> String {
        text.parse::<Domain>().map_or_else(|e| format!("error: {e}"), |domain| domain.to_string())
    }

    #[test]
    fn domains_as_users_write_them() {
        for (text, domain) in [
            ("app.example.com", "app.example.com"),
            (" App.Example.COM.\r\n", "app.example.com"),
            ("https://example.com/", "example.com"),
            ("HTTP://example.com/API/v1/", "example.com/API/v1"),
            ("example.com/api:9000", "example.com/api:9000"),
            ("example.com:8080", "example.com:8080"),
            ("*.example.com", "*.example.com"),
            ("localhost", "localhost"),
            ("xn--bcher-kva.example", "xn--bcher-kva.example"),
            ("example.com/api:9000 , strip-path", "example.com/api:9000"),
        ] {
            assert_eq!(read(text), domain, "{text:?}");
            assert_eq!(read(domain), domain, "the same again");
        }
    }

    #[test]
    fn refusals_name_the_part_that_is_wrong() {
        for (text, reason) in [
            ("", "has no name"),
            ("/api", "has no name"),
            ("10.0.0.1", "is an IP address"),
            ("10.0.0.1:80", "is an IP address"),
            ("[::1]:80", "is an IP address"),
            ("bücher.example", "xn--"),
            ("a_b.example", "not a valid DNS name"),
            ("example..com", "not a valid DNS name"),
            ("-a.example", "not a valid DNS name"),
            ("example.1", "not a valid DNS name"),
            ("a.*.example", "entire first label"),
            ("*", "entire first label"),
            ("example.com:0", "1 to 65535"),
            ("example.com:http", "1 to 65535"),
            ("example.com:9000/api", "port must come last"),
            ("example.com/a//b", "single slashes"),
            ("example.com/../b", "single slashes"),
            ("example.com/a?b", "letters, digits"),
            ("example.com/%61", "letters, digits"),
            ("example.com,gzip", "unknown domain option"),
        ] {
            let read = read(text);
            assert!(read.starts_with("error") && read.contains(reason), "{text:?}: {read}");
        }
        assert!(read(&format!("{}.example", "a".repeat(64))).starts_with("error"));
        assert!(read(&format!("{}example", "a.".repeat(130))).starts_with("error"));
    }

    #[test]
    fn the_port_of_a_task() {
        let target = |text: &str, exposed: &[u16]| text.parse::<Domain>().unwrap().target(exposed);
        assert_eq!(target("a.example", &[]), Some(80));
        assert_eq!(target("a.example", &[3000]), Some(3000));
        assert_eq!(target("a.example", &[443, 80]), Some(80));
        assert_eq!(target("a.example", &[3000, 3001]), None);
        assert_eq!(target("a.example:3001", &[3000]), Some(3001));
    }

    #[test]
    fn certificates_live_for_two_to_three_months() {
        let day = Duration::from_secs(24 * 3600);
        for days in 0..100 {
            let now = Timestamp(1_790_000_000_000).plus(day * days);
            let left = certificate_end(now).since(now);
            assert!(left > day * 60 && left <= day * 90, "{left:?}");
        }
    }
}
