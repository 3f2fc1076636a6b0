//! Options of a domain that decide who may enter, and how tasks are reached: `from=`, `forward-auth=` and `task-tls`.

use std::net::IpAddr;

use ipnet::IpNet;

use super::login::{self, Login};
use super::rule::{Rules, header};

const FROM: &str = "from";
const FORWARD_AUTH: &str = "forward-auth";
const AUTH_RESPONSE_HEADER: &str = "auth-response-header";
const AUTH_REQUEST_HEADER: &str = "auth-request-header";
const AUTH_COOKIE: &str = "auth-cookie";
const AUTH_INSECURE: &str = "auth-insecure";
const TASK_TLS: &str = "task-tls";
const TASK_TLS_NAME: &str = "task-tls-name";

/// Names of the options of this file.
pub(super) const OPTIONS: [&str; 8] = [
    FROM,
    FORWARD_AUTH,
    AUTH_RESPONSE_HEADER,
    AUTH_REQUEST_HEADER,
    AUTH_COOKIE,
    AUTH_INSECURE,
    TASK_TLS,
    TASK_TLS_NAME,
];

/// TLS between a node and a server behind it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Tls {
    /// Name that the server gets, and that its certificate must have; empty: that of the domain.
    pub name: String,
    /// Check of the certificate.
    pub check: Check,
}

/// Check of a server's certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Check {
    /// It is for the name, and from an authority that the node's system trusts.
    #[default]
    Authority,
    /// It has this SHA-256, as a hexadecimal text in lower case.
    Fingerprint(String),
    /// Any certificate is accepted.
    Insecure,
}

/// Parses an address or a subnet.
pub fn subnet(text: &str) -> Option<IpNet> {
    let text = text.trim();
    let net = text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
    net.map(|net| net.trunc())
}

fn check(text: &str) -> Result<Check, &'static str> {
    let text = text.to_ascii_lowercase();
    let is_digest = |hex: &String| hex.len() == 64 && hex.bytes().all(|b| b.is_ascii_hexdigit());
    match text.strip_prefix("sha256:").map(|hex| hex.replace(':', "")).filter(is_digest) {
        Some(hex) => Ok(Check::Fingerprint(hex)),
        None if text == "insecure" => Ok(Check::Insecure),
        None => Err(
            "use task-tls, task-tls=insecure, or task-tls=sha256: followed by the certificate's fingerprint",
        ),
    }
}

impl Rules {
    /// Adds one of [`OPTIONS`]. Returns the reason if its value is wrong.
    pub(super) fn add_access(&mut self, name: &str, value: Option<&str>) -> Result<(), &'static str> {
        let no_header = "invalid header name";
        match (name, value) {
            (AUTH_INSECURE, None) => self.login_mut().is_insecure = true,
            (AUTH_INSECURE, Some(_)) => return Err("this option does not take a value"),
            (TASK_TLS, None) => self.task_tls.get_or_insert_default().check = Check::Authority,
            (_, None | Some("")) => return Err("a value is missing"),
            (TASK_TLS, Some(text)) => self.task_tls.get_or_insert_default().check = check(text)?,
            (TASK_TLS_NAME, Some(text)) => {
                let name = super::name(text).ok().filter(|name| !name.starts_with('*'));
                self.task_tls.get_or_insert_default().name = name.ok_or("a host name is required")?;
            }
            (FROM, Some(text)) => {
                let form = "expected an address or subnet, such as 10.0.0.0/8, and repeat from= for more";
                self.sources.push(subnet(text).ok_or(form)?);
            }
            (FORWARD_AUTH, Some(text)) => {
                let login = self.login_mut();
                if !login.url.host.is_empty() {
                    return Err("a domain can have only one authentication service");
                }
                login.url = text.parse()?;
            }
            (AUTH_RESPONSE_HEADER, Some(text)) => {
                self.login_mut().response_headers.push(login::header_pattern(text).ok_or(no_header)?);
            }
            (AUTH_REQUEST_HEADER, Some(text)) => {
                self.login_mut().request_headers.push(header(text, "").ok_or(no_header)?.0);
            }
            (_, Some(cookie)) => {
                header(cookie, "").ok_or("invalid cookie name")?;
                self.login_mut().cookies.push(cookie.to_owned());
            }
        }
        Ok(())
    }

    fn login_mut(&mut self) -> &mut Login {
        self.login.get_or_insert_default()
    }

    /// Returns the options of this file with their values.
    pub(super) fn access_options(&self) -> Vec<(&'static str, String)> {
        let mut options: Vec<_> = self.sources.iter().map(|net| (FROM, net.to_string())).collect();
        if let Some(login) = &self.login {
            options.push((FORWARD_AUTH, login.url.to_string()));
            options.extend(login.response_headers.iter().map(|name| (AUTH_RESPONSE_HEADER, name.clone())));
            options.extend(login.request_headers.iter().map(|name| (AUTH_REQUEST_HEADER, name.clone())));
            options.extend(login.cookies.iter().map(|name| (AUTH_COOKIE, name.clone())));
            options.extend(login.is_insecure.then_some((AUTH_INSECURE, String::new())));
        }
        if let Some(tls) = &self.task_tls {
            let check = match &tls.check {
                Check::Authority => String::new(),
                Check::Fingerprint(hex) => format!("sha256:{hex}"),
                Check::Insecure => "insecure".to_owned(),
            };
            options.push((TASK_TLS, check));
            if !tls.name.is_empty() {
                options.push((TASK_TLS_NAME, tls.name.clone()));
            }
        }
        options
    }

    /// True if only some clients are served.
    pub fn is_restricted(&self) -> bool {
        !self.users.is_empty() || !self.sources.is_empty() || self.login.is_some()
    }

    /// Returns in a few words who may enter; empty: all.
    pub fn access(&self) -> String {
        let sources: Vec<String> = self.sources.iter().map(ToString::to_string).collect();
        let parts = [
            (!sources.is_empty()).then(|| format!("from {}", sources.join(" "))),
            (!self.middlewares.is_empty()).then(|| format!("by {}", self.middlewares.join(" "))),
            (!self.users.is_empty()).then(|| "password".to_owned()),
            self.login.as_ref().map(|login| format!("login at {}", login.url.authority())),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
    }

    /// Returns the rules as options without the first comma; of users only their names, because hashes help to find passwords.
    pub fn without_hashes(&self) -> String {
        let name = |user: &String| user.split(':').next().unwrap_or_default().to_owned();
        let users = self.users.iter().map(name).collect();
        Rules { users, ..self.clone() }.to_string().trim_start_matches(',').to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_as_users_write_them() {
        let (colons, plain) = (["AB"; 32].join(":"), "ab".repeat(32));
        for (text, rules) in [
            ("From=10.1.2.3/8, from=fd00::1", ",from=10.0.0.0/8,from=fd00::1/128"),
            (
                "auth-response-header=Remote-*,auth-cookie=SID,forward-auth=https://sso:9091?a=b,auth-insecure,\
                 auth-request-header=Cookie",
                ",forward-auth=https://sso:9091/?a=b,auth-response-header=remote-*,auth-request-header=cookie,\
                 auth-cookie=SID,auth-insecure",
            ),
            ("\"forward-auth=http://sso/?groups=a,b\"", ",\"forward-auth=http://sso/?groups=a,b\""),
            ("task-tls", ",task-tls"),
            ("task-tls-name=Unifi.lan", ",task-tls,task-tls-name=unifi.lan"),
            ("task-tls=insecure", ",task-tls=insecure"),
            (format!("task-tls=SHA256:{colons}").as_str(), format!(",task-tls=sha256:{plain}").as_str()),
        ] {
            let read: Rules = text.parse().unwrap();
            assert_eq!(read.to_string(), rules, "{text}");
            assert_eq!(rules.parse::<Rules>(), Ok(read), "the same again");
        }
    }

    #[test]
    fn refusals_name_the_option() {
        for (text, reason) in [
            ("from", "a value is missing"),
            ("from=", "a value is missing"),
            ("from=office", "address or subnet"),
            ("from=10.0.0.0/8,192.168.0.0/16", "unknown domain option"),
            ("forward-auth=sso:9091", "expected a URL"),
            ("forward-auth=http://a,forward-auth=http://b", "one authentication service"),
            ("auth-response-header=remote-user", "require forward-auth="),
            ("forward-auth=http://a,auth-response-header=*", "invalid header name"),
            ("task-tls=sha256:ab", "fingerprint"),
        ] {
            let refusal = text.parse::<Rules>().unwrap_err().to_string();
            assert!(refusal.contains(reason), "{text}: {refusal}");
        }
    }
}
