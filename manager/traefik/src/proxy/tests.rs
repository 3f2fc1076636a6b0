use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::service::ServiceSpec;
use swarm_types::testing::service;

use super::*;
use crate::setting;

/// Returns the service of a Traefik with these arguments and published ports.
fn traefik(args: &str, ports: &[(u16, u16)]) -> ServiceSpec {
    let port = |(published, target): &(u16, u16)| Port {
        published: *published,
        target: *target,
        mode: PublishMode::Ingress,
        ..Port::default()
    };
    service("proxy")
        .image("traefik:v3")
        .with(|spec, task| {
            task.container.args = args.split_whitespace().map(str::to_owned).collect();
            spec.endpoint.ports = ports.iter().map(port).collect();
        })
        .build()
}

fn proxy(args: &str, ports: &[(u16, u16)]) -> Proxy {
    Proxy::of("proxy", &setting::of(&traefik(args, ports)))
}

/// Returns the middlewares on the way to a router, or the reason why there is no way.
fn way_to(proxies: &[Proxy], entry_points: &str, labels: &[(&str, &str)]) -> String {
    let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    match way(proxies, &labels, "a", entry_points) {
        Ok(way) => format!("{} {}", if way.is_https { "https" } else { "http" }, way.middlewares),
        Err(no) => format!("closed: {}; {}", no.reason, no.opener),
    }
}

#[test]
fn only_entry_points_that_are_known_to_be_public_are_served() {
    for (names, is_open) in [
        ("", true),
        ("websecure", true),
        ("Web", true),
        ("http,https", true),
        ("vpn, websecure", true),
        ("websecure-int", false),
        ("lan-https", false),
        ("intranet-https", false),
        ("tailscale-https", false),
        ("admin-web", false),
        ("secure-lan,vpn", false),
        ("https2", false),
    ] {
        let way = way_to(&[], names, &[]);
        assert_eq!(way.starts_with("http"), is_open, "{names}: {way}");
        assert!(is_open || way.ends_with("traefik.http.routers.a.entrypoints=websecure"), "{way}");
    }
}

#[test]
fn the_ports_of_a_traefik_decide_which_entry_points_are_public() {
    let own = "--entrypoints.front.address=:8443 --entryPoints.Back.Address=:9443 --entrypoints.local.address=127.0.0.1:443";
    for (args, ports, names, is_open) in [
        (own, &[(443, 8443), (9443, 9443)][..], "front", true),
        (own, &[(443, 8443), (9443, 9443)], "back", false),
        (own, &[(443, 8443), (9443, 9443)], "local", false),
        (own, &[(443, 8443), (9443, 9443)], "other", false),
        (own, &[(443, 8443), (9443, 9443)], "websecure", false),
        (own, &[(443, 8443), (9443, 9443)], "", true),
        (own, &[(443, 9443), (8443, 8443)], "back", true),
        ("--entrypoints.websecure.address=:443", &[(8443, 443)], "websecure", false),
        ("--entrypoints.websecure.address=:443", &[(443, 443)], "websecure", true),
        ("--entrypoints.websecure.address=:443", &[], "websecure", true),
        ("--entrypoints.websecure.http.tls=true", &[(443, 443)], "websecure", true),
        ("--entrypoints.websecure.http.tls.options=mtls@file", &[(443, 443)], "websecure", false),
        ("--entrypoints.websecure.http.newword=x", &[(443, 443)], "websecure", false),
        (
            "--entrypoints.a.address=:443 --entrypoints.b.address=:8443 --entrypoints.b.asdefault",
            &[(443, 443)],
            "",
            false,
        ),
        ("--log.level=INFO", &[(443, 443)], "websecure", true),
        ("--configfile=/conf.yml", &[(443, 443)], "websecure", false),
    ] {
        let way = way_to(&[proxy(args, ports)], names, &[]);
        assert_eq!(way.starts_with("http"), is_open, "{args} {ports:?} {names}: {way}");
    }
}

#[test]
fn middlewares_of_entry_points_hold_for_each_router() {
    let both = "--entrypoints.web.address=:80 --entrypoints.web.http.middlewares=slow \
                --entrypoints.websecure.address=:443 --entrypoints.websecure.http.middlewares=gate@swarm,gz";
    let proxy = proxy(both, &[(80, 80), (443, 443)]);
    let all = std::slice::from_ref(&proxy);
    assert_eq!(way_to(all, "websecure", &[]), "https gate@swarm,gz");
    assert_eq!(way_to(all, "web,websecure", &[]), "https gate@swarm,gz", "HTTP leads there");
    assert_eq!(way_to(all, "web", &[]), "http slow");
    assert_eq!(way_to(all, "", &[]), "https gate@swarm,gz");
    assert_eq!(
        proxy.summary(),
        ["middlewares slow of entry point web", "middlewares gate@swarm, gz of entry point websecure"]
    );
}

#[test]
fn a_traefik_leaves_out_services() {
    let enable = ("traefik.enable", "true");
    let public = ("traefik.constraint-label", "public");
    let exposed = proxy("--providers.swarm.exposedByDefault=false", &[(443, 443)]);
    let way = way_to(std::slice::from_ref(&exposed), "websecure", &[]);
    assert!(way.contains("without traefik.enable=true; traefik.enable=true"), "{way}");
    assert_eq!(way_to(&[exposed], "websecure", &[enable]), "https ");

    let chosen = "--providers.docker.constraints=Label(`traefik.constraint-label`,`public`)";
    let all = [proxy(chosen, &[(443, 443)])];
    assert!(way_to(&all, "websecure", &[enable]).starts_with("closed: Traefik's service proxy excludes it"));
    assert_eq!(way_to(&all, "websecure", &[enable, public]), "https ");
    // An internal one with the same entry points, which is not open to everyone.
    let internal =
        "--entrypoints.websecure.address=:443 --providers.swarm.constraints=Label(`zone`,`internal`)";
    let both = [all[0].clone(), proxy(internal, &[(8443, 443)])];
    assert_eq!(way_to(&both, "websecure", &[public]), "https ");
    assert!(way_to(&both, "websecure", &[("zone", "internal")]).starts_with("closed"));
    assert_eq!(way_to(&both[1..], "websecure", &[public]), "https ", "no other Traefik is known");
}

#[test]
fn settings_as_traefik_reads_them() {
    let read = |args: &[&str], env: &[&str]| {
        let spec = service("proxy").with(|_, task| {
            task.container.args = args.iter().map(|word| (*word).to_owned()).collect();
            task.container.env = env.iter().map(|pair| (*pair).to_owned()).collect();
        });
        let all = setting::of(&spec.build()).into_iter().map(|(name, value)| format!("{name}={value}"));
        all.collect::<Vec<_>>().join(" ")
    };
    let web = "entrypoints.web.address=:80 entrypoints.web.http.middlewares=a,b";
    let flags = ["--entryPoints.web.address", ":80", "-entrypoints.web.HTTP.middlewares=a"];
    let more = "--entrypoints.web.http.middlewares=b";
    let env = ["TRAEFIK_ENTRYPOINTS_WEB_ADDRESS=:80", "TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES=a,b"];
    assert_eq!(read(&[&flags[..], &[more]].concat(), &[]), web);
    assert_eq!(
        read(
            &[
                "sh",
                "-c",
                &format!(
                    "exec traefik --entrypoints.web.address=:80 --entrypoints.web.http.middlewares=a {more}"
                )
            ],
            &[]
        ),
        web
    );
    assert_eq!(read(&[], &env), web);
    assert_eq!(read(&["--log"], &env), "", "Traefik reads its environment only without arguments");
    assert_eq!(read(&[], &["traefik_entrypoints_web_address=:80"]), "", "Traefik needs capitals");
    assert_eq!(read(&["--providers.swarm.password=secret", "--api"], &[]), "", "the others are not kept");
    let spec = service("proxy").with(|_, task| {
        let file = swarm_types::data::DataReference {
            target: "/etc/traefik/traefik.yml".into(),
            ..Default::default()
        };
        task.container.data = vec![file];
    });
    assert_eq!(setting::of(&spec.build()).get(FILE).unwrap(), "/etc/traefik/traefik.yml");
}

#[test]
fn the_default_rule_of_a_traefik() {
    let rule = |template: &str| {
        let mut spec = traefik("", &[]);
        std::sync::Arc::make_mut(&mut spec.task).container.args =
            vec![format!("--providers.swarm.defaultRule={template}")];
        let proxy = Proxy::of("proxy", &setting::of(&spec));
        default_rule(&[proxy], &[("team".to_owned(), "a".to_owned())].into(), "st_web").unwrap()
    };
    assert_eq!(rule("Host(`{{ normalize .Name }}.a.example`)").unwrap(), "Host(`st-web.a.example`)");
    assert_eq!(
        rule("Host(`{{ .Name }}.{{ index .Labels \"team\" }}.example`)").unwrap(),
        "Host(`st_web.a.example`)"
    );
    assert!(rule("Host(`{{ upper .Name }}.a.example`)").unwrap_err().contains("cannot be read"));
    assert_eq!(default_rule(&[Proxy::default()], &Labels::new(), "web"), None);
}
