//! Redaction: removes password hashes, credential headers and other secrets from settings that are shown to viewers.

use crate::domain::rule::{HASHES, Rules};

/// Text in place of a secret.
pub const HIDDEN: &str = "(hidden)";
/// Text in place of a hash. Clients parse the rules of a domain, so it has the form of one.
const HIDDEN_HASH: &str = "{SHA}(hidden)";
/// Endings of the names of options and headers whose values are credentials.
const CREDENTIALS: [&str; 8] =
    ["authorization", "cookie", "key", "keyfile", "pass", "password", "secret", "token"];

fn is_credential(name: &str) -> bool {
    let name = name.trim().to_ascii_lowercase();
    // CIFS has `password2`.
    let name = name.trim_end_matches(|c: char| c.is_ascii_digit());
    CREDENTIALS.iter().any(|ending| name.ends_with(ending))
}

/// Headers for tasks often carry a token, under any name. Those that describe the request do not.
fn is_secret_request_header(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    !name.starts_with("x-forwarded-") || is_credential(&name)
}

/// True if a URL has a user or a query.
fn is_url_with_secret(value: &str) -> bool {
    value.contains("://") && value.contains(['@', '?'])
}

/// True if a Traefik rule matches a header or a query parameter, whose value may be a token.
fn has_secret_matcher(rule: &str) -> bool {
    // The odd parts are values, such as host names.
    let mut syntax = rule.split(['`', '"']).step_by(2).map(str::to_ascii_lowercase);
    rule.contains("Header") || syntax.any(|part| part.contains("header") || part.contains("query"))
}

/// Returns the program of a command line, without its arguments.
pub fn command(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default()
}

/// Returns the value of an option of a Traefik middleware, such as `basicauth.users`, which is in lower case.
pub fn middleware_option(option: &str, value: &str) -> String {
    let last = option.rsplit('.').next().and_then(|last| last.split('[').next()).unwrap_or_default();
    if last == "users" {
        let names = value.split(',').map(|user| user.split_once(':').map_or(HIDDEN, |(name, _)| name.trim()));
        return names.collect::<Vec<_>>().join(",");
    }
    let is_secret = option.starts_with("headers.customrequestheaders.") && is_secret_request_header(last)
        // A plugin may take a key under any name.
        || option.starts_with("plugin.")
        || is_credential(last)
        || is_url_with_secret(value);
    if is_secret && !value.is_empty() { HIDDEN.to_owned() } else { value.to_owned() }
}

/// Returns an environment variable, `NAME=value`, without its value.
pub fn variable(text: &str) -> String {
    text.split_once('=').map_or_else(|| text.to_owned(), |(name, _)| format!("{name}={HIDDEN}"))
}

/// Returns the value of a label.
pub fn label(key: &str, value: &str) -> String {
    let key = key.trim().to_ascii_lowercase();
    let middleware = key.strip_prefix(crate::domain::middleware::MIDDLEWARES);
    match middleware.and_then(|rest| rest.split_once('.')) {
        Some((_, option)) => middleware_option(option, value),
        None if key.starts_with("traefik.")
            && (key.contains(".healthcheck.headers.")
                || key.ends_with(".healthcheck.path") && value.contains('?')
                || key.ends_with(".url") && is_url_with_secret(value)
                || key.ends_with(".rule") && has_secret_matcher(value)) =>
        {
            HIDDEN.to_owned()
        }
        // Other proxies read hashes from labels too.
        None if HASHES.iter().any(|kind| value.contains(kind)) => HIDDEN.to_owned(),
        None => value.to_owned(),
    }
}

/// Returns the value of an option of a volume. `o` has the options of mount(8), with the password of a file server.
pub fn volume_option(key: &str, value: &str) -> String {
    if key != "o" {
        // CIFS takes `//USER:PASSWORD@HOST/SHARE`, without a scheme.
        let has_password = value.split_once('@').is_some_and(|(user, _)| user.contains([':', '%']));
        let is_secret = is_credential(key) || is_url_with_secret(value) || has_password;
        return if is_secret { HIDDEN } else { value }.to_owned();
    }
    let mut shown = Vec::new();
    for option in value.split(',') {
        match option.split_once('=') {
            // A password may contain commas, and `user=NAME%PASSWORD` has one too.
            Some((name, text)) if is_credential(name) || text.contains('%') => {
                shown.push(format!("{name}={HIDDEN}"));
                break;
            }
            Some(_) | None => shown.push(option.to_owned()),
        }
    }
    shown.join(",")
}

/// Removes the secrets from the rules of a domain.
pub fn rules(rules: &mut Rules) {
    for user in &mut rules.users {
        *user = format!("{}:{HIDDEN_HASH}", user.split(':').next().unwrap_or_default());
    }
    let requests = rules.request_headers.iter_mut().filter(|(name, _)| is_secret_request_header(name));
    let responses = rules.response_headers.iter_mut().filter(|(name, _)| is_credential(name));
    // An empty value removes the header.
    for (_, value) in requests.chain(responses).filter(|(_, value)| !value.is_empty()) {
        HIDDEN.clone_into(value);
    }
    if let Some(login) = &mut rules.login
        && let Some((path, _)) = login.url.target.split_once('?')
    {
        login.url.target = format!("{path}?{HIDDEN}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redacted_rules_keep_their_form() {
        let mut all: Rules =
            "user=ann:$2y$05$MARK,forward-auth=http://sso/v?k=MARK,request-header=x-api: MARK,\
                              request-header=x-forwarded-port: 443,request-header=cookie:,\
                              response-header=set-cookie: MARK,response-header=x-frame-options: DENY"
                .parse()
                .unwrap();
        rules(&mut all);
        let expected = ",user=ann:{SHA}(hidden),forward-auth=http://sso/v?(hidden),request-header=x-api: (hidden),\
                        request-header=x-forwarded-port: 443,request-header=cookie: ,\
                        response-header=set-cookie: (hidden),response-header=x-frame-options: DENY";
        assert_eq!(all.to_string(), expected);
        assert_eq!(expected.parse(), Ok(all));
    }

    #[test]
    fn only_secrets_are_removed_from_labels_and_options() {
        for (key, value, shown) in [
            ("traefik.http.middlewares.a.basicAuth.users", "ann:$apr1$x, bob:{SHA}y", "ann,bob"),
            ("traefik.http.middlewares.a.digestauth.users[0]", "ann:realm:0f", "ann"),
            ("traefik.http.middlewares.a.headers.customRequestHeaders.X-Api", "t", HIDDEN),
            ("traefik.http.middlewares.a.forwardauth.address", "http://sso:9091/", "http://sso:9091/"),
            ("traefik.http.routers.a.rule", "Host(`a.example`)", "Host(`a.example`)"),
            ("traefik.http.routers.a.rule", "Header(`X-Key`, `k`)", HIDDEN),
            ("traefik.http.routers.a.rule", "Host(`a.example`) && Query(`token`, `k`)", HIDDEN),
            ("traefik.http.routers.a.rule", "Host(`query.example`)", "Host(`query.example`)"),
            ("traefik.http.services.a.loadbalancer.healthcheck.headers.Authorization", "k", HIDDEN),
            ("traefik.http.services.a.loadbalancer.healthcheck.path", "/up?token=k", HIDDEN),
            ("traefik.http.services.a.loadbalancer.healthcheck.path", "/up", "/up"),
            ("traefik.http.services.a.loadbalancer.server.url", "http://ann:k@app/", HIDDEN),
            ("traefik.http.middlewares.a.plugin.apikey.keys[0]", "k", HIDDEN),
            ("caddy.basicauth.ann", "$2a$14$x", HIDDEN),
        ] {
            assert_eq!(label(key, value), shown, "{key}");
        }
        assert_eq!(volume_option("o", "addr=192.0.2.1,password=a,,b"), "addr=192.0.2.1,password=(hidden)");
        assert_eq!(volume_option("o", "addr=192.0.2.1,rw"), "addr=192.0.2.1,rw");
        assert_eq!(volume_option("device", "//ann:pw@192.0.2.1/share"), HIDDEN);
        assert_eq!(volume_option("o", "user=a,pass2=b"), "user=a,pass2=(hidden)");
        assert_eq!(volume_option("device", ":/export"), ":/export");
        assert_eq!(command("mysql -phunter2"), "mysql");
    }
}
