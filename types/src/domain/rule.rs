//! Rules of a domain: changes to requests and responses between clients and tasks, as users write them after the domain:
//! `example.com/api:9000,strip-path,compress`.

use std::fmt;
use std::str::FromStr;

use ipnet::IpNet;

use super::Domain;
use super::access::{self, Tls};
use super::login::Login;

/// Option that removes a path from requests. Without a value: the path of the domain.
const STRIP_PATH: &str = "strip-path";
const ADD_PATH: &str = "add-path";
const REDIRECT: &str = "redirect";
const MIDDLEWARE: &str = "middleware";
const COMPRESS: &str = "compress";
const STICKY: &str = "sticky";
const USER: &str = "user";
const USER_HEADER: &str = "user-header";
const REQUEST_HEADER: &str = "request-header";
const RESPONSE_HEADER: &str = "response-header";

/// Hashes of passwords that can be checked: MD5 of Apache, bcrypt, and SHA-1.
pub(crate) const HASHES: [&str; 5] = ["$apr1$", "$2y$", "$2b$", "$2a$", "{SHA}"];

/// Name and value of a header.
pub type Header = (String, String);

/// Changes to requests and responses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Rules {
    /// Middlewares of the cluster, as `NAME@file`. Managers replace them by their rules before nodes get the domain.
    pub middlewares: Vec<String>,
    /// Beginnings of paths that tasks do not get. The first one that fits is removed.
    pub strip_paths: Vec<String>,
    /// Path that is put before those of requests; empty: none.
    pub add_path: String,
    /// Host name to which clients are led instead; empty: tasks answer.
    pub redirect: String,
    /// True if text is compressed for clients that accept it.
    pub compress: bool,
    /// True if a cookie leads a client to the same task each time.
    pub sticky: bool,
    /// Users and the hashes of their passwords, `NAME:HASH` as `htpasswd` writes them; empty: all clients are served.
    pub users: Vec<String>,
    /// Header in which tasks get the name of the user whose password was right, in lower case; empty: none. They never get
    /// what a client sends in it.
    pub user_header: String,
    /// Headers that tasks get; an empty value removes the header.
    pub request_headers: Vec<Header>,
    /// Headers that clients get; an empty value removes the header.
    pub response_headers: Vec<Header>,
    /// Subnets of the clients that are served; empty: all.
    pub sources: Vec<IpNet>,
    /// Login service that decides on each request.
    pub login: Option<Box<Login>>,
    /// TLS between nodes and tasks; none: tasks speak HTTP.
    pub task_tls: Option<Box<Tls>>,
}

/// Reason why a text is no rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuleError {
    /// There is no such option.
    #[error(
        "unknown domain option `{0}`: use strip-path, add-path=, redirect=, middleware=, compress, sticky, \
         user=, user-header=, request-header=, response-header=, from=, forward-auth=, auth-response-header=, \
         auth-request-header=, auth-cookie=, auth-insecure, task-tls or task-tls-name="
    )]
    Unknown(String),
    /// The option is another domain.
    #[error(
        "`{0}` is a separate domain: repeat the flag for it, as in --domain a.example --domain {0}, or \
         make it an entry of x-domains"
    )]
    Domain(String),
    /// The option needs a value, or must have none.
    #[error("`{0}`: {1}")]
    Value(String, &'static str),
}

impl Rules {
    /// Parses the options of a domain. `own_path`: path of the domain, for options that refer to it.
    ///
    /// # Errors
    /// Returns the first option that is unknown or malformed.
    pub fn parse(text: &str, own_path: &str) -> Result<Rules, RuleError> {
        let mut rules = Rules::default();
        for option in split(text).iter().filter(|option| !option.is_empty()) {
            rules.add(option, own_path)?;
        }
        if rules.login.as_ref().is_some_and(|login| login.url.host.is_empty()) {
            return Err(RuleError::Value("auth-".into(), "options with this prefix require forward-auth="));
        }
        let Rules { user_header, request_headers, users, .. } = &mut rules;
        if !user_header.is_empty() && users.is_empty() {
            let option = format!("{USER_HEADER}={user_header}");
            return Err(RuleError::Value(option, "this option requires user="));
        }
        request_headers.retain(|(name, _)| name != user_header);
        Ok(rules)
    }

    fn add(&mut self, option: &str, own_path: &str) -> Result<(), RuleError> {
        let (name, value) = option.split_once('=').map_or((option, None), |(n, v)| (n, Some(v.trim())));
        let wrong = |why| RuleError::Value(option.to_owned(), why);
        let given = value;
        let value = || value.filter(|value| !value.is_empty()).ok_or(wrong("a value is missing"));
        let path = |path: &str| match super::path(path) {
            Ok(path) if path.starts_with('/') => Ok(path),
            _ => Err(wrong("expected a path such as /api")),
        };
        let header = || {
            let (name, text) = value()?.split_once(':').ok_or(wrong("expected a header as NAME: VALUE"))?;
            header(name, text).ok_or(wrong("the header contains invalid characters"))
        };
        match name.trim().to_ascii_lowercase().as_str() {
            STRIP_PATH if !option.contains('=') => match own_path {
                "" => return Err(wrong("the domain has no path: write strip-path=/PATH")),
                own => self.strip_paths.push(own.to_owned()),
            },
            STRIP_PATH => self.strip_paths.push(path(value()?)?),
            MIDDLEWARE => {
                let name = super::middleware::name(value()?)
                    .ok_or(wrong("use a name listed by `swarmctl domain middleware ls`"))?;
                self.middlewares.push(name + super::middleware::PROVIDER);
            }
            ADD_PATH => self.add_path = path(value()?)?,
            REDIRECT => {
                self.redirect = super::name(value()?)
                    .ok()
                    .filter(|name| !name.starts_with('*'))
                    .ok_or(wrong("a host name is required, such as redirect=example.com"))?;
            }
            COMPRESS if !option.contains('=') => self.compress = true,
            STICKY if !option.contains('=') => self.sticky = true,
            COMPRESS | STICKY => return Err(wrong("this option does not take a value")),
            USER => self.users.push(user(value()?).ok_or(wrong(
                "specify the user as `htpasswd -nB NAME` prints it: a name, a colon, and a hash that \
                 begins with $2y$, $apr1$ or {SHA}",
            ))?),
            USER_HEADER => {
                let (name, _) = self::header(value()?, "").ok_or(wrong("invalid header name"))?;
                self.user_header = name;
            }
            REQUEST_HEADER => self.request_headers.push(header()?),
            RESPONSE_HEADER => self.response_headers.push(header()?),
            name if access::OPTIONS.contains(&name) => self.add_access(name, given).map_err(wrong)?,
            _ if option.contains('.') && option.parse::<Domain>().is_ok() => {
                return Err(RuleError::Domain(option.to_owned()));
            }
            _ => return Err(RuleError::Unknown(option.to_owned())),
        }
        Ok(())
    }
}

/// Returns a user with the hash of the password; none if the hash cannot be checked. `$$`, which stack files need for `$`,
/// is read as `$`.
pub fn user(text: &str) -> Option<String> {
    let (name, hash) = text.trim().split_once(':')?;
    let hash = if hash.starts_with("$$") { hash.replace("$$", "$") } else { hash.to_owned() };
    let is_readable =
        HASHES.iter().any(|kind| hash.starts_with(kind)) && hash.bytes().all(|b| b.is_ascii_graphic());
    (is_readable && !name.is_empty() && !name.contains(char::is_control)).then(|| format!("{name}:{hash}"))
}

/// Returns a header with its name in lower case; none if it has characters that RFC 9110 does not allow.
pub fn header(name: &str, value: &str) -> Option<Header> {
    let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
    let is_token = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b);
    let is_text = |b: u8| b == b' ' || b == b'\t' || b.is_ascii_graphic();
    (!name.is_empty() && name.bytes().all(is_token) && value.bytes().all(is_text))
        .then(|| (name, value.to_owned()))
}

/// Splits options at commas. An option in double quotes may have commas; `""` there stands for one quote.
fn split(text: &str) -> Vec<String> {
    let (mut options, mut option, mut is_quoted) = (Vec::new(), String::new(), false);
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if is_quoted && letters.peek() == Some(&'"') => option.extend(letters.next()),
            '"' if is_quoted || option.trim().is_empty() => is_quoted = !is_quoted,
            ',' if !is_quoted => options.push(std::mem::take(&mut option).trim().to_owned()),
            _ => option.push(letter),
        }
    }
    options.push(option.trim().to_owned());
    options
}

impl fmt::Display for Rules {
    /// Formats the rules as options, each after a comma.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut write = |name: &str, value: &str| {
            let option = if value.is_empty() { name.to_owned() } else { format!("{name}={value}") };
            match option.contains([',', '"']) {
                true => write!(f, ",\"{}\"", option.replace('"', "\"\"")),
                false => write!(f, ",{option}"),
            }
        };
        self.middlewares.iter().try_for_each(|name| write(MIDDLEWARE, name))?;
        self.strip_paths.iter().try_for_each(|path| write(STRIP_PATH, path))?;
        for (name, value) in [(ADD_PATH, &self.add_path), (REDIRECT, &self.redirect)] {
            if !value.is_empty() {
                write(name, value)?;
            }
        }
        for (name, is_set) in [(COMPRESS, self.compress), (STICKY, self.sticky)] {
            if is_set {
                write(name, "")?;
            }
        }
        self.users.iter().try_for_each(|user| write(USER, user))?;
        if !self.user_header.is_empty() {
            write(USER_HEADER, &self.user_header)?;
        }
        self.access_options().iter().try_for_each(|(name, value)| write(name, value))?;
        let mut headers = |name: &str, headers: &[Header]| {
            headers.iter().try_for_each(|(header, value)| write(name, &format!("{header}: {value}")))
        };
        headers(REQUEST_HEADER, &self.request_headers)?;
        headers(RESPONSE_HEADER, &self.response_headers)
    }
}

impl FromStr for Rules {
    type Err = RuleError;

    /// Parses what [`Rules`] is formatted as.
    fn from_str(text: &str) -> Result<Self, RuleError> {
        Rules::parse(text, "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_as_users_write_them() {
        for (text, rules) in [
            ("", ""),
            ("strip-path", ",strip-path=/api"),
            ("Strip-Path=/a/, COMPRESS ,sticky,", ",strip-path=/a,compress,sticky"),
            ("add-path=/v1,redirect=WWW.example.com", ",add-path=/v1,redirect=www.example.com"),
            ("user=ann:$$2y$$05$$abc", ",user=ann:$2y$05$abc"),
            ("user=bob:{SHA}abc=", ",user=bob:{SHA}abc="),
            (
                "request-header=X-User: admin,user-header=X-User,user=bob:{SHA}abc=",
                ",user=bob:{SHA}abc=,user-header=x-user",
            ),
            (
                "\"response-header=Cache-Control: no-store, private\",request-header=X-Old:",
                ",request-header=x-old: ,\"response-header=cache-control: no-store, private\"",
            ),
            ("\"response-header=x: a \"\"b\"\"\"", ",\"response-header=x: a \"\"b\"\"\""),
        ] {
            let read = Rules::parse(text, "/api").unwrap();
            assert_eq!(read.to_string(), rules, "{text}");
            assert_eq!(rules.parse(), Ok(read), "the same again");
        }
    }

    #[test]
    fn refusals_name_the_option() {
        for (text, reason) in [
            ("strip", "unknown domain option `strip`"),
            ("b.example", "--domain a.example --domain b.example"),
            ("compress,https://b.example/api:81", "repeat the flag"),
            ("b.example=1", "unknown domain option"),
            ("strip-path", "has no path"),
            ("strip-path=a", "such as /api"),
            ("strip-path=/a/../b", "such as /api"),
            ("add-path", "a value is missing"),
            ("redirect=*.example.com", "host name"),
            ("redirect=https://example.com/", "host name"),
            ("compress=true", "does not take a value"),
            ("user=ann:secret", "htpasswd"),
            ("user=ann", "htpasswd"),
            ("user-header=X-User", "user="),
            ("user-header=x y,user=bob:{SHA}abc=", "invalid header name"),
            ("request-header=x", "NAME: VALUE"),
            ("request-header=a b: c", "characters"),
            ("response-header=a: b\u{7}", "characters"),
        ] {
            let refusal = text.parse::<Rules>().unwrap_err().to_string();
            assert!(refusal.contains(reason), "{text}: {refusal}");
        }
    }
}
