use super::*;

/// Returns the domains, each with its rules, and the remarks for labels as they stand in a stack file.
fn read_lines(lines: &str) -> (Vec<String>, Vec<String>) {
    let read = read_with(&labels(lines), &Shared::default());
    (read.domains.iter().map(Domain::with_rules).collect(), read.remarks)
}

fn read_with(labels: &Labels, shared: &Shared<'_>) -> Read {
    read(
        &swarm_types::testing::service("web").build(),
        labels,
        shared,
        &Former { domains: &[], described: &|_| false },
    )
}

fn labels(lines: &str) -> Labels {
    let pair = |line: &str| {
        let (key, value) = line.trim().split_once('=').unwrap_or((line.trim(), ""));
        (key.to_owned(), value.to_owned())
    };
    lines.lines().filter(|line| !line.trim().is_empty()).map(pair).collect()
}

/// Labels of public stack files, with their variables replaced.
#[test]
fn labels_as_people_write_them() {
    for (lines, domains) in [
        (
            "traefik.enable=true
             traefik.http.routers.whoami.rule=Host(`whoami.example.com`)
             traefik.http.services.whoami.loadbalancer.server.port=80",
            "whoami.example.com:80",
        ),
        (
            "traefik.enable=true
             traefik.docker.network=traefik-public
             traefik.constraint-label=traefik-public
             traefik.http.routers.gitlab-registry-http.rule=Host(`registry.example.com`)
             traefik.http.routers.gitlab-registry-http.entrypoints=http
             traefik.http.routers.gitlab-registry-http.middlewares=https-redirect
             traefik.http.routers.gitlab-registry-https.rule=Host(`registry.example.com`)
             traefik.http.routers.gitlab-registry-https.entrypoints=https
             traefik.http.routers.gitlab-registry-https.tls=true
             traefik.http.routers.gitlab-registry-https.tls.certresolver=le
             traefik.http.services.gitlab-registry.loadbalancer.server.port=5000",
            "registry.example.com:5000",
        ),
        (
            "traefik.enable=true
             traefik.http.routers.keycloak.rule=Host(`keycloak.example.com`)
             traefik.http.routers.keycloak.service=keycloak
             traefik.http.routers.keycloak.entrypoints=websecure
             traefik.http.services.keycloak.loadbalancer.server.port=8080
             traefik.http.routers.keycloak.tls=true
             traefik.http.routers.keycloak.tls.certresolver=letsencrypt
             traefik.http.services.keycloak.loadbalancer.passhostheader=true
             traefik.http.routers.keycloak.middlewares=compresstraefik
             traefik.http.middlewares.compresstraefik.compress=true",
            "keycloak.example.com:8080,compress",
        ),
        (
            "traefik.enable=\"true\"
             traefik.HTTP.Routers.API.Rule=\"Host('Example.com') && (PathPrefix(\"/api/\") || PathPrefix(`/v1`))\"
             traefik.http.routers.api.middlewares=strip@docker, auth
             traefik.http.middlewares.strip.stripPrefix.prefixes=/api,/v1
             traefik.http.middlewares.auth.basicAuth.users=test:$$apr1$$abc$$def,bob:{SHA}x=
             traefik.http.services.api.loadBalancer.server.port=\"9000\"
             traefik.http.services.api.loadBalancer.sticky.cookie=true",
            "example.com/api:9000,strip-path=/api,strip-path=/v1,sticky,user=test:$apr1$abc$def,user=bob:{SHA}x= \
             example.com/v1:9000,strip-path=/api,strip-path=/v1,sticky,user=test:$apr1$abc$def,user=bob:{SHA}x=",
        ),
        (
            "traefik.http.routers.a.rule=Host(\\`a.example\\`,\\`b.example\\`)
             traefik.http.routers.w.rule=HostRegexp(`{sub:[a-z]+}.c.example`) || HostRegexp(`^.+\\.d\\.example$`)
             traefik.http.routers.l.rule=HostRegexp(`{sub:(app|www)}.e.example`) || HostRegexp(`^(x|y)\\.f\\.example$`)
             traefik.http.routers.h.rule=Host(`h.example`)
             traefik.http.routers.h.middlewares=sec
             traefik.http.middlewares.sec.headers.stsSeconds=60
             traefik.http.middlewares.sec.headers.frameDeny=true
             traefik.http.middlewares.sec.headers.customResponseHeaders.X-Robots-Tag=none",
            "app.e.example www.e.example x.f.example y.f.example *.c.example *.d.example a.example b.example \
             h.example,response-header=x-robots-tag: none,response-header=x-frame-options: DENY,\
             response-header=strict-transport-security: max-age=60",
        ),
        ("traefik.enable=false\ntraefik.http.routers.a.rule=Host(`a.example`)", ""),
        ("com.example.team=web", ""),
    ] {
        let (read, remarks) = read_lines(lines);
        assert_eq!(read.join(" "), domains, "{lines}");
        assert_eq!(remarks, [""; 0], "{lines}");
    }
}

#[test]
fn labels_without_effect_are_named() {
    for (lines, domains, remark) in [
        ("traefik.http.routers.a.rule=Host(`a.example`", "", "rule has no effect: "),
        ("traefik.http.routers.a.rule=Host(a.example)", "", "need backticks"),
        ("traefik.http.routers.a.rule=Host(``)", "", "has no name"),
        ("traefik.http.routers.a.rule=PathPrefix(`/api`)", "", "a Host is needed"),
        (
            "traefik.http.routers.a.rule=Host(`a.example`) && ClientIP(`10.0.0.0/8`)",
            "",
            "clientip is not supported",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`) && !PathPrefix(`/admin`)",
            "",
            "`!` is not supported",
        ),
        ("traefik.http.routers.a.rule=Host(`a.example`) || Path(`/x`)", "a.example", "path is not supported"),
        ("traefik.http.routers.a.entrypoints=websecure", "", "router a has no rule"),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.service=api@internal",
            "",
            "belongs to Traefik itself",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=auth@file",
            "",
            "the cluster has no middleware auth@file (`swarmctl domain middleware add FILE`), so a is not served",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.tls.options=mtls@file",
            "",
            "the TLS options mtls@file may require client certificates, so a is not served",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.tls.options=default",
            "a.example",
            "no client certificates are requested",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=in
             traefik.http.middlewares.in.digestauth.users=ann:realm:x",
            "",
            "digestauth is not supported, so a is not served",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.entrypoints=websecure
             traefik.http.routers.a.middlewares=auth@file
             traefik.http.routers.a-http.rule=Host(`a.example`)\ntraefik.http.routers.a-http.entrypoints=web
             traefik.http.routers.a-http.middlewares=https
             traefik.http.middlewares.https.redirectscheme.scheme=https",
            "",
            "a.example is not served: requests would bypass",
        ),
        (
            "traefik.http.routers.admin.rule=Host(`a.example`) && PathPrefix(`/x/admin`)
             traefik.http.routers.admin.middlewares=auth@file
             traefik.http.routers.rest.rule=Host(`a.example`) && (PathPrefix(`/x`) || PathPrefix(`/x/ad`))
             traefik.http.routers.b.rule=Host(`b.example`)",
            "a.example/x/ad b.example",
            "a.example/x is not served: requests would bypass",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=slow
             traefik.http.middlewares.slow.ratelimit.average=10",
            "a.example",
            "ratelimit.average has no effect",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=x
             traefik.http.middlewares.x.chain.middlewares=x",
            "",
            "chain that is too long",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.services.a.loadbalancer.server.port=http",
            "",
            "`http` is not a port",
        ),
        (
            "traefik.http.routers.a.rule=HostRegexp(`^[a-c]+\\.a\\.example$`)",
            "",
            "only supported patterns are wildcards such as *.example.com and lists such as (app|www)",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`) && (PathPrefix(`/wp-`) || PathPrefix(`/x-/`))",
            "a.example/wp-",
            "a path that ends like /x-/ is not supported",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.midlewares=auth",
            "",
            "label traefik.http.routers.a.midlewares is unknown and may restrict access, so a is not served",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=auth
             traefik.http.middlewares.auth.basicauth.users=bob:{SHA}x=
             traefik.http.middlewares.auth.basicauth.user=x",
            "",
            "label traefik.http.middlewares.auth.basicauth.user is unknown",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.entrypoints=websecure-int",
            "",
            "entry point websecure-int may be private",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=gz
             traefik.http.middlewares.gz.compress.excludedcontenttypes=text/css",
            "a.example",
            "compress.excludedcontenttypes has no effect",
        ),
        (
            "traefik.http.routers.a.rule=Host(`a.example`)
             traefik.http.services.a.loadbalancer.sticky.cookie.name=x",
            "a.example,sticky",
            "sticky.cookie.name has no effect",
        ),
        ("traefik.frontend.rule=Host:a.example", "", "Traefik 1"),
        ("traefik.tcp.routers.db.rule=HostSNI(`*`)", "", "--publish"),
    ] {
        let (read, remarks) = read_lines(lines);
        assert_eq!(read.join(" "), domains, "{lines}");
        assert!(remarks.iter().any(|text| text.contains(remark)), "{lines}: {remarks:?}");
    }
}

/// Each has a router `a`, which Traefik protects, and others by which the same requests could get to tasks.
#[test]
fn no_domain_bypasses_what_another_router_needs() {
    let auth = "traefik.http.middlewares.auth.basicauth.users=ann:{SHA}x=";
    let bare = "traefik.http.routers.b.rule=Host(`a.example`)";
    let router = |rule: &str, rest: &str| {
        format!("{auth}\n{bare}\ntraefik.http.routers.a.rule={rule}\ntraefik.http.routers.a.{rest}")
    };
    let with_auth = |rule: &str| router(rule, "middlewares=auth");
    let path = "Host(`a.example`) && PathPrefix(`/x`)";
    for (lines, domains) in [
        (with_auth(path), "a.example a.example/x,user=ann:{SHA}x="),
        (with_auth(&format!("{path} && Method(`POST`)")), ""),
        (
            router("Host(`a.example`) && PathPrefix(`/wp-admin`)", "middlewares=sso@file")
                .replace(bare, &format!("{bare} && PathPrefix(`/wp-`)")),
            "",
        ),
        (with_auth("Host(`a.example`) && Path(`/x`)"), ""),
        (with_auth("Host(`a.example`) && !ClientIP(`10.0.0.0/8`)"), ""),
        (with_auth("Host(`c.example`) && Method(`POST`)"), "a.example"),
        (with_auth("HostRegexp(`a|b.example`)"), ""),
        (with_auth("PathPrefix(`/x`)"), "a.example"),
        (with_auth("PathPrefix(`/longer`)"), ""),
        (with_auth("Host(`a.example`) & PathPrefix(`/x`)"), ""),
        (with_auth("Host(`a.example`) && PathPrefix(`/{x:a|b}`)"), ""),
        (router(path, "middlewares=auth\ntraefik.http.middlewares.auth.basicauth.users=ann:x"), ""),
        (router(path, "middlewares=auth\ntraefik.http.middlewares.auth.basicauth.users="), ""),
        (router(path, "middlewares=none\ntraefik.http.middlewares.none.basicauth.realm=x"), ""),
        (router(path, "middlewares=auth,two\ntraefik.http.middlewares.two.basicauth.users=bob:{SHA}x="), ""),
        (router(path, "middlewares[0]=auth"), "a.example a.example/x,user=ann:{SHA}x="),
        (router(path, "service=noop@internal"), ""),
        (router(path, "tls.options=mtls@file"), ""),
        (with_auth("Host(`a.example`) && HostRegexp(`^.+\\.example$`) && Method(`POST`)"), ""),
        (router(path, "entrypoints=vpn"), "a.example"),
        // HTTP leads to an entry point that may be private.
        (router("Host(`a.example`)", "entrypoints=lan-https\ntraefik.http.routers.b.entrypoints=web"), ""),
        (router(path, "entrypoints=lan-https\ntraefik.http.routers.b.entrypoints=http"), ""),
        (router(&format!("{path} && Method(`POST`)"), "service=b"), "a.example"),
        // The same place: Traefik takes the longer rule, or the higher priority.
        (
            with_auth("Host(`a.example`) || Host(`b.example`)"),
            "a.example,user=ann:{SHA}x= b.example,user=ann:{SHA}x=",
        ),
        (with_auth("Host(`a.example`)\ntraefik.http.routers.b.priority=50"), "a.example"),
        (
            format!("{}\ntraefik.http.routers.a.priority=99\n{bare} && PathPrefix(`/xy`)", with_auth(path)),
            "a.example/x,user=ann:{SHA}x=",
        ),
        (
            format!(
                "{}\ntraefik.http.routers.a.priority=99\n{bare} && PathPrefix(`/x`)",
                with_auth("Host(`a.example`)")
            ),
            "a.example,user=ann:{SHA}x=",
        ),
    ] {
        let (mut read, remarks) = read_lines(&lines);
        read.sort();
        assert_eq!(read.join(" "), domains, "{lines}: {remarks:?}");
    }
}

#[test]
fn a_path_is_compared_by_letters_unless_that_bypasses_a_router() {
    let by_letters = |prefix: &str, more: &str| {
        let lines = format!(
            "traefik.http.routers.a.rule=Host(`a.example`) && PathPrefix(`{prefix}`)
             traefik.http.middlewares.auth.basicauth.users=ann:{{SHA}}x=
             traefik.http.middlewares.strip.stripprefix.prefixes=/api
             traefik.http.middlewares.slash.stripprefix.prefixes=/api/
             {more}"
        );
        let read = read_with(&labels(&lines), &Shared::default());
        let domain = read.domains.iter().find(|domain| domain.path == "/api").expect("it is served");
        (
            domain.ends_within_word,
            read.remarks.iter().any(|text| text.contains("is matched by whole segments")),
        )
    };
    let uses = |middleware: &str| format!("traefik.http.routers.a.middlewares={middleware}\n");
    let other = |path: &str, middleware: &str| {
        format!(
            "traefik.http.routers.b.rule=Host(`a.example`) && PathPrefix(`{path}`)
             traefik.http.routers.b.middlewares={middleware}"
        )
    };
    for (prefix, more, expected) in [
        ("/api", String::new(), (true, false)),
        ("/api/", String::new(), (false, false)),
        ("/api", uses("strip"), (true, false)),
        ("/api", uses("slash"), (false, false)),
        ("/api", other("/apiv2", "auth"), (true, false)),
        ("/api", other("/api/admin", "auth"), (true, false)),
        ("/api", other("/apiv2", "sso@file"), (false, true)),
        ("/api", format!("{}{}", uses("strip"), other("/api/admin", "auth,strip")), (false, true)),
    ] {
        assert_eq!(by_letters(prefix, &more), expected, "{prefix} {more}");
    }
}

#[test]
fn a_permanent_redirect_leads_to_another_name() {
    let leads = "a.example www.a.example,redirect=a.example";
    let stays = "a.example www.a.example";
    for (regex, replacement, permanent, domains) in [
        (r"^https?://www\.(.+)", "https://${1}", true, leads),
        (r"^https://www\.a\.example/(.*)", "https://a.example/${1}", true, leads),
        (
            r"^https://a.example(.*)$",
            "https://www.a.example$1",
            true,
            "a.example,redirect=www.a.example www.a.example",
        ),
        (r"^https?://www\.(.+)", "https://${1}", false, stays),
        (r"^https://www\.a\.example/old/(.*)", "https://a.example/${1}", true, stays),
        (r"^https://(www|old)\.a\.example/(.*)", "https://a.example/${2}", true, stays),
    ] {
        let (read, remarks) = read_lines(&format!(
            "traefik.http.routers.a.rule=Host(`a.example`) || Host(`www.a.example`)
             traefik.http.routers.a.middlewares=www
             traefik.http.middlewares.www.redirectregex.regex={regex}
             traefik.http.middlewares.www.redirectregex.replacement={replacement}
             traefik.http.middlewares.www.redirectregex.permanent={permanent}"
        ));
        assert_eq!(read.join(" "), domains, "{regex}");
        assert_eq!(remarks.len(), usize::from(domains == stays), "{regex}: {remarks:?}");
    }
}

#[test]
fn middlewares_may_be_described_by_another_service() {
    let own = labels("traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=gz");
    let other = labels("traefik.http.middlewares.gz.compress=true");
    let mut shared = Shared::default();
    shared.add(&other);
    shared.add(&other);
    assert_eq!(read_with(&own, &shared).domains[0].with_rules(), "a.example,compress");
    let different = labels("traefik.http.middlewares.gz.compress=false");
    shared.add(&different);
    let read = read_with(&own, &shared);
    assert!(read.domains.is_empty(), "Traefik serves no router whose middleware is described in two ways");
    assert_eq!(read.closed[0].host, "a.example");
}

/// The header that names the user must never come from the client.
#[test]
fn the_user_gets_into_the_header_that_basicauth_names() {
    let auth = |options: &str| {
        let (read, remarks) = read_lines(&format!(
            "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=auth,more
             traefik.http.middlewares.auth.basicauth.users=bob:{{SHA}}x=
             traefik.http.middlewares.more.chain.middlewares=gz\ntraefik.http.middlewares.gz.compress=true
             {options}"
        ));
        assert_eq!(remarks, [""; 0]);
        read.join(" ")
    };
    assert_eq!(
        auth("traefik.http.middlewares.auth.basicAuth.headerField=X-WebAuth-User"),
        "a.example,compress,user=bob:{SHA}x=,user-header=x-webauth-user"
    );
    assert_eq!(
        auth("traefik.http.middlewares.auth.basicauth.removeheader=true"),
        "a.example,compress,user=bob:{SHA}x=,request-header=authorization: "
    );
    assert_eq!(
        auth("traefik.http.middlewares.auth.basicauth.removeheader=false"),
        "a.example,compress,user=bob:{SHA}x="
    );
}

#[test]
fn hostile_rules_end_at_a_limit() {
    let many = |part: &str, sign: &str| vec![part; 200].join(sign);
    for rule in [
        "(".repeat(5000),
        "!".repeat(5000),
        many("Host(`a.example`)", "||"),
        vec!["(Host(`a.example`)||Host(`a.example`))"; 40].join("&&"),
        format!("Host({}) && PathPrefix({})", "`a`,".repeat(50_000), "`/b`,".repeat(50_000)),
    ] {
        assert!(rule::places(&rule).is_err(), "{}", &rule[..40]);
    }
    let middleware = |name: &str, option: &str| format!("traefik.http.middlewares.{name}.{option}");
    let chain = |name: &str, next: &str| middleware(name, &format!("chain.middlewares={}", many(next, ",")));
    let (read, _) = read_lines(&format!(
        "traefik.http.routers.a.rule=Host(`a.example`)\ntraefik.http.routers.a.middlewares=m1\n{}\n{}\n{}\n{}\n{}",
        chain("m1", "m2"),
        chain("m2", "m3"),
        chain("m3", "m4"),
        chain("m4", "m5"),
        middleware("m5", "compress=true"),
    ));
    assert_eq!(read, [""; 0]);
}

#[test]
fn the_reason_for_an_invalid_rule_shows_no_header() {
    let rule = "traefik.http.routers.a.rule=Host(`a.example`) Header(`X-Key`, `MARK`)";
    let read = read_with(&labels(rule), &Shared::default());
    let reasons: Vec<&str> = read.closed.iter().map(|closed| closed.reason.as_str()).collect();
    assert_eq!(reasons, ["the rule in label traefik.http.routers.a.rule is invalid or not supported"]);
}
