//! Words of Traefik: what each label, and each setting of its own command, does here.
//!
//! Reads:   nothing: tables.
//! Writes:  nothing.
//! Never:   leaves out a word of Traefik's reference, whose names are in `words/`.
//! Start:   [`find`].

use Effect::{Ignored, Refused, Same};

/// Effect of a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// The same as in Traefik, or nothing to do here.
    Same,
    /// None, for this reason. Names are served without it.
    Ignored(&'static str),
    /// Names that need it are not served, for this reason.
    Refused(&'static str),
}

/// Words with their effects. In a word, `*` stands for a name that users choose, and `.**` for it and all words below it.
pub(super) type Table = [(&'static str, Effect)];

const NO_SETTING: Effect = Ignored("the setting is not supported");
const NOT_SUPPORTED: Effect = Refused("is not supported");
const SAFE_TLS: Effect = Refused("may require client certificates");

/// Labels that belong to no router, service or middleware.
pub(super) const GENERAL: &Table = &[
    ("enable", Same),
    // The network is found without it.
    ("docker.**", Same),
    ("swarm.**", Same),
    ("tcp.**", Ignored("publish the port instead, with --publish")),
    ("udp.**", Ignored("publish the port instead, with --publish")),
    ("tls.stores.**", Ignored("give the certificate with --domain-cert")),
    ("frontend.**", Ignored("labels of Traefik 1 are not read: use --domain")),
    ("backend.**", Ignored("labels of Traefik 1 are not read: use --domain")),
    ("port", Ignored("labels of Traefik 1 are not read: use --domain")),
    ("protocol", Ignored("labels of Traefik 1 are not read: use --domain")),
    ("weight", Ignored("labels of Traefik 1 are not read: use --domain")),
];

/// Options of `http.routers.*`.
pub(super) const ROUTER: &Table = &[
    ("rule", Same),
    ("rulesyntax", Same),
    ("entrypoints", Same),
    ("middlewares", Same),
    ("middlewares[*]", Same),
    ("service", Same),
    ("priority", Ignored("the longest matching path wins")),
    ("tls", Same),
    ("tls.certresolver", Same),
    ("tls.domains.**", Same),
    // Options other than `default` are in a file of Traefik: then the router is not served.
    (
        "tls.options",
        Ignored("TLS 1.2 and 1.3 are served with safe settings, and no client certificates are requested"),
    ),
    ("observability.**", Ignored("`swarmctl service logs --http` shows the requests")),
];

/// Options of `http.services.*`.
pub(super) const SERVICE: &Table = &[
    ("loadbalancer.server.port", Same),
    ("loadbalancer.server.scheme", Same),
    ("loadbalancer.server.url", Refused("requests go to the service's own tasks only")),
    ("loadbalancer.server.weight", Ignored("use --endpoint-weight")),
    ("loadbalancer.server.preservepath", NO_SETTING),
    ("loadbalancer.strategy", NO_SETTING),
    // It counts with the scheme `https` only.
    ("loadbalancer.serverstransport", Same),
    ("loadbalancer.passhostheader", Same),
    ("loadbalancer.responseforwarding.**", Ignored("responses are forwarded as they arrive")),
    ("loadbalancer.healthcheck.**", Ignored("use a container health check")),
    ("loadbalancer.passivehealthcheck.**", Ignored("use a container health check")),
    ("loadbalancer.sticky", Same),
    ("loadbalancer.sticky.cookie", Same),
    (
        "loadbalancer.sticky.cookie.**",
        Ignored("the cookie is `swarm-task`, for the whole name and HTTPS only"),
    ),
];

/// Options of `http.middlewares.*`.
pub(super) const MIDDLEWARE: &Table = &[
    ("addprefix.prefix", Same),
    ("basicauth.users", Same),
    ("basicauth.headerfield", Same),
    ("basicauth.removeheader", Same),
    ("basicauth.realm", Ignored("browsers show `restricted`")),
    ("basicauth.usersfile", Refused("is in a Traefik file: use basicauth.users")),
    ("buffering.**", NO_SETTING),
    ("chain.middlewares", Same),
    ("circuitbreaker.**", NO_SETTING),
    ("compress", Same),
    ("compress.**", Ignored("text is compressed with gzip")),
    ("contenttype.**", NO_SETTING),
    ("digestauth.**", NOT_SUPPORTED),
    ("errors.**", NO_SETTING),
    ("forwardauth.addauthcookiestoresponse", Same),
    ("forwardauth.addauthcookiestoresponse[*]", Same),
    ("forwardauth.address", Same),
    ("forwardauth.authrequestheaders", Same),
    ("forwardauth.authrequestheaders[*]", Same),
    ("forwardauth.authresponseheaders", Same),
    ("forwardauth.authresponseheaders[*]", Same),
    ("forwardauth.authresponseheadersregex", Same),
    ("forwardauth.authsigninurl", Ignored("a 401 from the authentication service reaches the client")),
    // With `true` in one of these two, the router is not served.
    ("forwardauth.forwardbody", Same),
    ("forwardauth.preserverequestmethod", Same),
    ("forwardauth.headerfield", Ignored("the access log does not record users")),
    ("forwardauth.maxbodysize", Ignored("the authentication service receives no request body")),
    ("forwardauth.maxresponsebodysize", Ignored("responses are forwarded as they arrive")),
    ("forwardauth.preservelocationheader", Same),
    ("forwardauth.tls.insecureskipverify", Same),
    ("forwardauth.tls.**", Refused("cannot use certificates and keys in Traefik's files")),
    // The login service gets the client that `--trust-proxy` establishes, and nothing that a client has written.
    ("forwardauth.trustforwardheader", Same),
    ("grpcweb.**", NOT_SUPPORTED),
    ("headers.accesscontrolallowcredentials", NO_SETTING),
    ("headers.accesscontrolallowheaders", NO_SETTING),
    ("headers.accesscontrolallowmethods", NO_SETTING),
    ("headers.accesscontrolalloworiginlist", NO_SETTING),
    ("headers.accesscontrolalloworiginlistregex", NO_SETTING),
    ("headers.accesscontrolexposeheaders", NO_SETTING),
    ("headers.accesscontrolmaxage", NO_SETTING),
    ("headers.addvaryheader", NO_SETTING),
    ("headers.allowedhosts", Ignored("only the names of the rule are served")),
    ("headers.browserxssfilter", Same),
    ("headers.contentsecuritypolicy", Same),
    ("headers.contentsecuritypolicyreportonly", Same),
    ("headers.contenttypenosniff", Same),
    ("headers.custombrowserxssvalue", Same),
    ("headers.customframeoptionsvalue", Same),
    ("headers.customrequestheaders.*", Same),
    ("headers.customresponseheaders.*", Same),
    ("headers.featurepolicy", Same),
    ("headers.forcestsheader", Same),
    ("headers.framedeny", Same),
    ("headers.hostsproxyheaders", Ignored("use `swarmctl update --trust-proxy`")),
    ("headers.isdevelopment", NO_SETTING),
    ("headers.permissionspolicy", Same),
    ("headers.publickey", Ignored("browsers no longer support it")),
    ("headers.referrerpolicy", Same),
    ("headers.sslforcehost", NO_SETTING),
    ("headers.sslhost", NO_SETTING),
    ("headers.sslproxyheaders.*", Ignored("use `swarmctl update --trust-proxy`")),
    // HTTP leads to HTTPS in any case.
    ("headers.sslredirect", Same),
    ("headers.ssltemporaryredirect", Same),
    ("headers.stsincludesubdomains", Same),
    ("headers.stspreload", Same),
    ("headers.stsseconds", Same),
    ("inflightreq.**", NO_SETTING),
    ("ipallowlist.sourcerange", Same),
    ("ipallowlist.sourcerange[*]", Same),
    ("ipallowlist.rejectstatuscode", Ignored("other clients get 403")),
    ("ipallowlist.ipstrategy", Same),
    // With another depth than 0, the router is not served.
    ("ipallowlist.ipstrategy.depth", Same),
    ("ipallowlist.ipstrategy.**", Refused(super::access::STRATEGY)),
    ("ipwhitelist.sourcerange", Same),
    ("ipwhitelist.sourcerange[*]", Same),
    ("ipwhitelist.ipstrategy", Same),
    ("ipwhitelist.ipstrategy.depth", Same),
    ("ipwhitelist.ipstrategy.**", Refused(super::access::STRATEGY)),
    ("passtlsclientcert.**", NOT_SUPPORTED),
    ("plugin.**", NOT_SUPPORTED),
    ("ratelimit.**", NO_SETTING),
    // Other forms than a permanent one from name to name get a remark.
    ("redirectregex.**", Same),
    ("redirectscheme.scheme", Same),
    ("redirectscheme.permanent", Same),
    ("redirectscheme.port", Same),
    ("replacepath.**", NOT_SUPPORTED),
    ("replacepathregex.**", NOT_SUPPORTED),
    ("retry.**", NO_SETTING),
    ("stripprefix.forceslash", Same),
    ("stripprefix.prefixes", Same),
    ("stripprefixregex.**", NOT_SUPPORTED),
];

/// Options of `entrypoints.*` of Traefik's own command.
pub(super) const ENTRY_POINT: &Table = &[
    ("", Same),
    ("address", Same),
    ("asdefault", Same),
    ("http.middlewares", Same),
    ("http.middlewares[*]", Same),
    ("http.tls.options", SAFE_TLS),
    ("http.tls", Same),
    ("http.tls.certresolver", Same),
    ("http.tls.domains.**", Same),
    // HTTP leads to HTTPS in any case.
    ("http.redirections.**", Same),
    ("http", Same),
    ("http.encodedcharacters.**", Ignored("ambiguous paths are rejected")),
    ("http.encodequerysemicolons", Ignored("query strings are forwarded unchanged")),
    ("http.maxheaderbytes", Ignored("the limit is 64 kB")),
    ("http.sanitizepath", Ignored("ambiguous paths are rejected")),
    ("http.underscoreheadersstrategy", Ignored("forged headers with `_` are removed")),
    ("http2.**", Ignored("the limits are fixed")),
    ("http3.**", Ignored("clients use HTTP/2")),
    ("forwardedheaders.**", Ignored("specify load balancers with `swarmctl update --trust-proxy`")),
    ("proxyprotocol.**", Ignored("specify load balancers with `swarmctl update --trust-proxy`")),
    ("allowacmebypass", Ignored("nodes respond to ACME challenges")),
    ("observability.**", Ignored("nodes have their own metrics and logs")),
    ("reuseport", Ignored("nodes open the ports")),
    ("transport.**", Ignored("the limits are fixed")),
    ("udp.**", Ignored("nodes serve HTTP")),
];

/// Options of `providers.docker` and `providers.swarm` of Traefik's own command.
pub(super) const PROVIDER: &Table = &[
    ("", Same),
    ("constraints", Same),
    ("defaultrule", Same),
    ("exposedbydefault", Same),
    ("allowemptyservices", Ignored("a name without a healthy task gets 503")),
    ("endpoint", Ignored("managers know the services")),
    ("httpclienttimeout", Ignored("managers know the services")),
    ("network", Ignored("nodes reach tasks without it")),
    ("password", Ignored("managers know the services")),
    ("refreshseconds", Ignored("changes apply immediately")),
    ("swarmmode", Same),
    ("swarmmoderefreshseconds", Ignored("changes apply immediately")),
    ("tls.**", Ignored("managers know the services")),
    ("usebindportip", Ignored("nodes reach tasks by their own addresses")),
    ("username", Ignored("managers know the services")),
    ("watch", Ignored("changes apply immediately")),
];

/// Other settings of Traefik's own command. None decides who may enter by which name, as far as labels describe it.
#[cfg(test)]
const OTHER_SETTINGS: &[&str] = &[
    "accesslog",
    "api",
    "certificatesresolvers",
    "configfile",
    "core",
    "experimental",
    "global",
    "hostresolver",
    "log",
    "metrics",
    "ocsp",
    "pilot",
    "ping",
    "providers",
    "serverstransport",
    "spiffe",
    "tcpserverstransport",
    "tracing",
];

/// Returns the effect of a word in lower case; none if Traefik has no such word, or it is newer than this table.
pub(super) fn find(table: &Table, word: &str) -> Option<Effect> {
    table.iter().find(|(row, _)| is_row(row, word)).map(|(_, effect)| *effect)
}

fn is_row(row: &str, word: &str) -> bool {
    if let Some(start) = row.strip_suffix(".**") {
        return word.strip_prefix(start).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
    }
    match row.split_once('*') {
        None => row == word,
        Some((start, end)) => {
            let name = word.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
            name.is_some_and(|name| !name.is_empty() && !name.contains('.'))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(file: &'static str) -> impl Iterator<Item = &'static str> {
        file.lines().filter(|line| !line.starts_with('#') && !line.is_empty())
    }

    #[test]
    fn each_label_of_traefiks_reference_has_a_row() {
        let mut count = 0;
        for name in names(include_str!("words/labels.txt")) {
            let of = |start: &str, table| name.strip_prefix(start).map(|word| find(table, word));
            let known = of("http.routers.*.", ROUTER)
                .or_else(|| of("http.services.*.", SERVICE))
                .or_else(|| of("http.middlewares.*.", MIDDLEWARE))
                .unwrap_or_else(|| find(GENERAL, name));
            assert!(known.is_some(), "label {name} has no row in the tables of this file");
            count += 1;
        }
        assert!(count > 200, "{count} names");
    }

    #[test]
    fn each_setting_of_traefiks_reference_has_a_row() {
        let mut count = 0;
        for name in names(include_str!("words/settings.txt")) {
            let of = |start: &str, table| {
                let rest =
                    name.strip_prefix(start).filter(|rest| rest.is_empty() || rest.starts_with('.'))?;
                Some(find(table, rest.trim_start_matches('.')).is_some())
            };
            let is_known = of("entrypoints.*", ENTRY_POINT)
                .or_else(|| of("providers.docker", PROVIDER))
                .or_else(|| of("providers.swarm", PROVIDER))
                .unwrap_or_else(|| OTHER_SETTINGS.contains(&name.split('.').next().unwrap()));
            assert!(is_known, "setting {name} has no row in the tables of this file");
            count += 1;
        }
        assert!(count > 500, "{count} names");
    }

    #[test]
    fn unknown_words_have_no_effect_to_rely_on() {
        assert_eq!(find(MIDDLEWARE, "basicauth.user"), None);
        assert_eq!(find(MIDDLEWARE, "headers.customrequestheaders"), None);
        assert_eq!(find(MIDDLEWARE, "ipallowlists.sourcerange"), None);
        assert_eq!(find(ROUTER, "tls.domains[0].main"), Some(Same));
    }
}
