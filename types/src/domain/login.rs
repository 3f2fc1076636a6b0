//! Login services: servers that decide on each request before a task gets it, as with Traefik's `forwardAuth`.

use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use super::rule::header;
use super::{HTTP, HTTPS};

/// Login service of a domain.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Login {
    /// URL that gets the head of each request.
    pub url: Url,
    /// Headers of its response that tasks get, in lower case; a `*` at the end stands for any rest. Tasks never get what a client
    /// sends in them.
    pub response_headers: Vec<String>,
    /// Headers of the client that it gets, in lower case; empty: all.
    pub request_headers: Vec<String>,
    /// Cookies of its response that clients get with the response of the task.
    pub cookies: Vec<String>,
    /// True if its certificate is not verified.
    pub is_insecure: bool,
}

/// URL of a login service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Url {
    /// True for `https://`.
    pub is_https: bool,
    /// Name of a service, or host name or IPv4 address, in lower case.
    pub host: String,
    /// Port, also if it is that of the scheme.
    pub port: u16,
    /// Path and query.
    pub target: String,
}

impl Login {
    /// True if tasks get this header from the login service only. Some programs do not distinguish `-` and `_`.
    pub fn sets(&self, header: &str) -> bool {
        let plain = |b: u8| if b == b'_' { b'-' } else { b };
        self.response_headers.iter().any(|name| {
            let (name, sent) = match name.strip_suffix('*') {
                Some(start) => (start, header.get(..start.len()).unwrap_or_default()),
                None => (name.as_str(), header),
            };
            name.bytes().map(plain).eq(sent.bytes().map(plain))
        })
    }
}

/// Returns the name of a header in lower case, which may end with `*`; none if it is no name.
pub fn header_pattern(text: &str) -> Option<String> {
    let (name, _) = header(text, "")?;
    let start = name.strip_suffix('*').unwrap_or(&name);
    let is_valid = !start.is_empty() && !start.contains('*');
    is_valid.then_some(name)
}

impl Url {
    /// Returns the name of the service whose tasks answer; none if the host is a host name or an address.
    pub fn service(&self) -> Option<&str> {
        (!self.host.contains('.')).then_some(self.host.as_str())
    }

    /// Returns the host, with the port unless it is that of the scheme.
    pub fn authority(&self) -> String {
        if self.has_usual_port() { self.host.clone() } else { format!("{}:{}", self.host, self.port) }
    }

    /// True if the port is that of the scheme.
    pub fn has_usual_port(&self) -> bool {
        self.port == if self.is_https { HTTPS } else { HTTP }
    }
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let form = "expected a URL such as http://SERVICE:9091/api/authz/forward-auth";
        let (scheme, rest) = text.trim().split_once("://").ok_or(form)?;
        let (is_https, usual) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (false, HTTP),
            "https" => (true, HTTPS),
            _ => return Err(form),
        };
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = match authority.split_once(':') {
            Some((host, port)) => (host, port.parse::<u16>().ok().filter(|port| *port != 0).ok_or(form)?),
            None => (authority, usual),
        };
        let is_label = |label: &str| {
            !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
        };
        let is_target = target.bytes().all(|b| b.is_ascii_graphic() && !b"\"#<>\\`".contains(&b));
        if !host.split('.').all(is_label) || !is_target {
            return Err(form);
        }
        let host = host.to_ascii_lowercase();
        let is_own = |addr: Ipv4Addr| addr.is_loopback() || addr.is_unspecified();
        if host == "localhost" || host.parse::<Ipv4Addr>().is_ok_and(is_own) {
            return Err("this address refers to a different server on each node: use the service name");
        }
        let slash = if target.starts_with('/') { "" } else { "/" };
        Ok(Url { is_https, host, port, target: format!("{slash}{target}") })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.target)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn urls_as_users_write_them() {
        for (text, url) in [
            (
                "HTTP://Sso_Authelia:9091/api/authz/forward-auth",
                Some("http://sso_authelia:9091/api/authz/forward-auth"),
            ),
            (
                "https://auth.example:443?rd=https://a.example/",
                Some("https://auth.example/?rd=https://a.example/"),
            ),
            ("http://192.0.2.7:4180", Some("http://192.0.2.7:4180/")),
            ("authelia:9091", None),
            ("ftp://authelia", None),
            ("http://ann:secret@authelia/", None),
            ("http://ann@authelia/", None),
            ("http://authelia:0", None),
            ("http://authelia/a b", None),
            ("http:///x", None),
            ("http://localhost:9091", None),
            ("http://127.0.0.1:9091", None),
        ] {
            assert_eq!(text.parse::<Url>().ok().map(|url| url.to_string()).as_deref(), url, "{text}");
        }
    }

    #[test]
    fn headers_have_several_spellings() {
        let response_headers = vec!["remote-user".to_owned(), "x-authentik-*".to_owned()];
        let login = Login { response_headers, ..Login::default() };
        for header in ["remote-user", "remote_user", "x-authentik-uid", "x_authentik_uid"] {
            assert!(login.sets(header), "{header}");
        }
        for header in ["remote-users", "remote", "x-authentik", "cookie"] {
            assert!(!login.sets(header), "{header}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_url_is_read_again_as_it_is_written(text in "https?://[a-cA.:@_]{0,5}(:[0-9]{1,5})?[/?]?[ -~]{0,6}") {
            if let Ok(url) = text.parse::<Url>() {
                prop_assert_eq!(url.to_string().parse::<Url>(), Ok(url));
            }
        }
    }
}
