use std::sync::Arc;

use swarm_types::domain::Domain;
use swarm_types::meta::Labels;
use swarm_types::network::AttachmentSpec;
use swarm_types::service::ServiceSpec;

use crate::file::File;
use crate::proxy::Proxy;
use crate::{Former, Shared, read};

fn service(name: &str, alias: &str) -> ServiceSpec {
    let mut spec = ServiceSpec::default();
    spec.annotations.name = name.into();
    let attachment = AttachmentSpec { aliases: vec![alias.into()], ..AttachmentSpec::default() };
    spec.endpoint.ports.push(Default::default());
    Arc::make_mut(&mut spec.task).networks.push(attachment);
    spec
}

/// Returns the domains and the remarks for labels below `traefik.http.`, with a router `a` that has the middlewares `m` and `n`.
fn read_with(lines: &str, proxies: Vec<Proxy>) -> (String, String) {
    let base = "routers.a.rule=Host(`a.example`) routers.a.middlewares=m,n middlewares.m.compress=false \
                middlewares.n.compress=false";
    let pair = |line: &str| {
        let (key, value) = line.split_once('=').unwrap();
        (format!("traefik.http.{key}"), value.to_owned())
    };
    let labels: Labels = base.split_whitespace().chain(lines.split_whitespace()).map(pair).collect();
    let services = [
        service("sso_authelia", "authelia"),
        service("one_server", "server"),
        service("two_server", "server"),
    ];
    let of_cluster = "serverstransports.own.insecureskipverify=true serverstransports.own.servername=unifi.lan \
                      middlewares.local.ipallowlist.sourcerange=10.0.0.0/8";
    let of_cluster: Labels = of_cluster.split_whitespace().map(pair).collect();
    let shared =
        Shared { proxies, services: services.iter().collect(), ..Shared::new(File::of(&of_cluster)) };
    let read =
        read(&service("web", "web"), &labels, &shared, &Former { domains: &[], described: &|_| false });
    (read.domains.iter().map(Domain::with_rules).collect::<Vec<_>>().join(" "), read.remarks.join("\n"))
}

const LIST: &str = "middlewares.m.ipAllowList.sourceRange=10.0.0.0/8,192.0.2.7";
const LOGIN: &str = "middlewares.n.forwardAuth.address=http://authelia:9091/api/authz/forward-auth";

#[test]
fn labels_become_options() {
    let from = "a.example,from=10.0.0.0/8,from=192.0.2.7/32";
    let login = "a.example,forward-auth=http://sso_authelia:9091/api/authz/forward-auth";
    let auth = "middlewares.n.forwardauth";
    for (lines, domains) in [
        (LIST.to_owned(), from.to_owned()),
        (format!("{LIST} middlewares.m.ipallowlist.ipstrategy.depth=0"), from.to_owned()),
        (
            "middlewares.m.ipwhitelist.sourcerange[0]=fd00::/8".to_owned(),
            "a.example,from=fd00::/8".to_owned(),
        ),
        (
            format!("{LIST} middlewares.n.ipallowlist.sourcerange=10.1.0.0/16,192.0.2.0/24,172.16.0.0/12"),
            "a.example,from=10.1.0.0/16,from=192.0.2.7/32".to_owned(),
        ),
        (format!("{LOGIN} {auth}.trustForwardHeader=true {auth}.forwardBody=false"), login.to_owned()),
        (format!("{LOGIN} {auth}.maxResponseBodySize=8192 {auth}.authSigninURL=/in"), login.to_owned()),
        (
            format!(
                "{LOGIN} {auth}.authResponseHeaders=Remote-User,Remote-Groups {auth}.authResponseHeadersRegex=^X-Auth-.* \
                 {auth}.authRequestHeaders=Cookie {auth}.addAuthCookiesToResponse=SID \
                 middlewares.m.headers.customrequestheaders.Remote-User="
            ),
            format!(
                "{login},auth-response-header=remote-user,auth-response-header=remote-groups,\
                 auth-response-header=x-auth-*,auth-request-header=cookie,auth-cookie=SID"
            ),
        ),
        (
            format!("{auth}.address=http://tasks.two_server:9000/outpost.goauthentik.io/auth/traefik"),
            "a.example,forward-auth=http://two_server:9000/outpost.goauthentik.io/auth/traefik".to_owned(),
        ),
        (
            format!("{auth}.address=https://sso.example {auth}.tls.insecureSkipVerify=true"),
            "a.example,forward-auth=https://sso.example/,auth-insecure".to_owned(),
        ),
        ("services.a.loadbalancer.server.scheme=https".to_owned(), "a.example,task-tls".to_owned()),
        (
            "services.a.loadbalancer.server.scheme=https services.a.loadbalancer.serverstransport=own@file"
                .to_owned(),
            "a.example,task-tls=insecure,task-tls-name=unifi.lan".to_owned(),
        ),
        ("routers.a.middlewares=local@file".to_owned(), "a.example,from=10.0.0.0/8".to_owned()),
        // A path that is open, and one that is restricted.
        (
            format!("{LIST} routers.b.rule=Host(`a.example`)&&PathPrefix(`/api`)"),
            format!("a.example/api {from}"),
        ),
        (
            format!(
                "{LIST} routers.a.rule=Host(`a.example`)&&PathPrefix(`/x`) routers.b.rule=Host(`a.example`)"
            ),
            "a.example/x,from=10.0.0.0/8,from=192.0.2.7/32 a.example".to_owned(),
        ),
    ] {
        assert_eq!(read_with(&lines, Vec::new()).0, domains, "{lines}");
    }
}

#[test]
fn a_doubt_closes_the_name() {
    let auth = "middlewares.n.forwardauth";
    for (lines, remark) in [
        (format!("{LIST} middlewares.m.ipallowlist.ipstrategy.depth=1"), "--trust-proxy"),
        (format!("{LIST} middlewares.m.ipallowlist.ipstrategy.excludedips=10.0.0.1"), "--trust-proxy"),
        (format!("{LIST} middlewares.n.ipallowlist.sourcerange=172.16.0.0/12"), "allows no addresses"),
        ("middlewares.m.ipallowlist.sourcerange=".to_owned(), "allows no addresses"),
        ("middlewares.m.ipallowlist.sourcerange=lan".to_owned(), "not an address or subnet"),
        (format!("{auth}.trustforwardheader=true"), "has no address"),
        (format!("{auth}.address=http://server:9000"), "may be one_server or two_server"),
        (format!("{auth}.address=http://gone:9000"), "no service gone"),
        (format!("{auth}.address=http://127.0.0.1:4181"), "use the service name"),
        (format!("{LOGIN} {auth}.forwardbody=true"), "forwardbody is not supported"),
        (format!("{LOGIN} {auth}.tls.ca=/ca.pem"), "Traefik's files"),
        (format!("{LOGIN} {auth}.authresponseheadersregex=User$"), "name prefixes"),
        (format!("{LOGIN} middlewares.m.forwardauth.address=http://two_server"), "a second forwardauth"),
        (format!("{LOGIN} middlewares.m.stripprefix.prefixes=/x"), "after a change of the path"),
        (
            format!(
                "{LOGIN} routers.a.rule=Host(`a.example`)&&Method(`POST`) routers.b.rule=Host(`a.example`)"
            ),
            "requests would bypass",
        ),
        (
            "services.a.loadbalancer.server.scheme=https services.a.loadbalancer.serverstransport=lax@file"
                .to_owned(),
            "serverstransport lax@file",
        ),
    ] {
        let (domains, remarks) = read_with(&lines, Vec::new());
        assert_eq!(domains, "", "{lines}");
        assert!(remarks.contains(remark), "{lines}: {remarks}");
    }
}

#[test]
fn the_setting_of_traefik_turns_off_the_check_of_certificates() {
    let settings = [("serverstransport.insecureskipverify".to_owned(), "true".to_owned())].into();
    let proxies = vec![Proxy::of("traefik", &settings)];
    let (domains, _) = read_with("services.a.loadbalancer.server.scheme=https", proxies);
    assert_eq!(domains, "a.example,task-tls=insecure");
}
