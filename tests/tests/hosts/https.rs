//! Domains: a service is reached by HTTPS under its name on every node, also while the cluster changes.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_tests::acme::AcmeServer;
use swarm_tests::hosts::{Browsers, Hosts, Traffic, until, until_in};

use crate::network_update::{SERVER, address, head, until_replaced};

/// Web page with the value of a variable.
pub(crate) const PAGE: &str = "demo:1 sh -c 'trap \"exit 0\" TERM; mkdir /w; echo page $V > /w/index.html; httpd -f -p 80 -h /w & wait'";

#[test]
fn a_service_is_reached_by_name_on_every_node() {
    let hosts = Hosts::up(1, 1);
    let flags = "--domain app.example.com --replicas 2 --update-order start-first --update-monitor 100ms";
    hosts.ok("m1", &format!("service create -d --name web --env V=1 {flags} {PAGE}"));
    hosts.until_running("m1", "web", 2);
    let ca = hosts.scratch().join("ca.pem");
    fs::write(&ca, hosts.ok("m1", "domain ca")).unwrap();
    let call = |host: &str| {
        let at = "--resolve app.example.com:443:127.0.0.1 https://app.example.com/";
        hosts.sh(host, &format!("curl -sS -m 5 --cacert {} {at}", ca.display()))
    };
    for host in ["m1", "w1"] {
        until("the page by its name", || call(host).out == "page 1\n");
    }
    let requests = hosts.ok("m1", "service logs --http web");
    assert!(requests.lines().any(|line| line.contains("\"node\":\"w1\"") && line.contains("\"status\":200")));
    let flags = "--name shop --domain shop.localhost --env V=1 --update-monitor 100ms";
    let created = hosts.ctl("m1", &format!("service create {flags} {PAGE}"));
    assert!(created.err.contains("https://shop.localhost is served on all 2 nodes"), "{created}");
    a_wrong_port_is_reported(&hosts);
    refusals_of_uploads_arrive(&hosts);
    hosts.ok("m1", "service rm shop");
    hosts.ok("m1", "service update -q --env-add V=2 web");
    assert_eq!(call("m1").out, "page 2\n");
    hosts.refused(
        "m1",
        "service create --name other -p 80:80 demo:1",
        "every node serves domains on port 80",
    );
    hosts.ok("m1", "service update -q --domain-rm app.example.com web");
    until("nothing listens any more", || call("w1").code == 7);
    hosts.end();
}

/// The tasks answer each `PUT` with 501 at once, and close the connection.
fn refusals_of_uploads_arrive(hosts: &Hosts) {
    let file = hosts.scratch().join("upload");
    fs::write(&file, vec![0; 8 << 20]).unwrap();
    let at = "--resolve shop.localhost:443:127.0.0.1 https://shop.localhost/up";
    let node = hosts.running("m1", "shop").remove(0).node;
    for version in ["--http1.1", "--http2"].repeat(10) {
        let flags = format!("-ksS -m 30 {version} -H Expect: -o /dev/null -w '%{{http_code}}'");
        let result = hosts.sh(&node, &format!("curl {flags} -T {} {at}", file.display()));
        assert_eq!(result.out, "501", "{version}: {result}");
    }
}

fn a_wrong_port_is_reported(hosts: &Hosts) {
    let text = "leads to 3000 of shop.1, where nothing listens; it listens on 80";
    let flags = "--name typo --domain typo.localhost:3000 --env V=1 --update-monitor 1s";
    let created = hosts.ctl("m1", &format!("service create {flags} {PAGE}"));
    let is_named = created.err.contains("domain typo.localhost:3000 leads to 3000 of typo.1");
    assert!(is_named && !created.err.contains("is served"), "{created}");
    hosts.ok("m1", "service rm typo");
    hosts.ok("m1", "service update -d --domain-add shop.localhost/api:3000 shop");
    for line in ["domain ls", "why shop", "check"] {
        until(line, || hosts.ctl("m1", line).out.contains(text));
    }
    let results = hosts.ctl("m1", "check --format '{{.Check}} {{.Result}}'");
    assert!(results.code == 1 && results.out.contains("domains wrong"), "{results}");
    hosts.ok("m1", "service update -d --domain-add shop.localhost/api:80 shop");
    until("the problem has ended", || !hosts.ok("m1", "domain ls").contains("leads to"));
}

/// Answers each request with its headers.
const ECHO: &str = "demo:1 nc -ll -p 80 -e sh -c 'read -r l; printf \"HTTP/1.0 200 OK\\r\\n\\r\\n\"; \
                    while read -r l; do case $l in ?) exit;; esac; echo \"$l\"; done'";

/// The password of a Traefik's entry point goes on to hold without its service, and names the user.
#[test]
fn a_removed_traefik_leaves_its_password_behind() {
    let hosts = Hosts::up(1, 0);
    let gate = "--label traefik.http.middlewares.gate.basicauth";
    let users = "bob:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";
    let command = "demo:1 sh -c 'sleep 1000 & wait' --providers.swarm.exposedbydefault=false \
                   --entrypoints.websecure.http.middlewares=gate@swarm";
    let flags = format!("-p 443:443 {gate}.users={users} {gate}.headerfield=X-User");
    hosts.ok("m1", &format!("service create -d --name traefik {flags} {command}"));
    for (name, more) in [("open", "--label traefik.enable=true"), ("shut", "")] {
        let rule = format!("--label 'traefik.http.routers.{name}.rule=Host(`{name}.example`)'");
        hosts.ok("m1", &format!("service create -d --name {name} {rule} {more} {ECHO}"));
    }
    hosts.until_running("m1", "open", 1);
    hosts.ok("m1", "service rm traefik");
    hosts.ok("m1", "service scale -d open=2");
    let call = |name: &str, flags: &str| {
        let at = format!("--resolve {name}.example:443:127.0.0.1 https://{name}.example/");
        hosts.sh("m1", &format!("curl -sk -m 5 -w '%{{http_code}}' {flags} {at}")).out
    };
    until("the user", || call("open", "-u bob:secret -H 'X-User: admin'").contains("x-user: bob"));
    assert!(!call("open", "-u bob:secret -H 'X-User: admin'").contains("admin"));
    assert!(call("open", "").ends_with("401"));
    assert_eq!(call("shut", "-u bob:secret"), "000", "Traefik did not serve it");
    let list = hosts.ok("m1", "domain ls");
    for part in ["--label-add traefik.enable=true shut", "config rm traefik.traefik"] {
        assert!(list.contains(part), "{part} is missing:\n{list}");
    }
    let file = hosts.scratch().join("settings");
    fs::write(&file, "providers.swarm.exposedbydefault=false\n").unwrap();
    let result = hosts.ctl("m1", &format!("config update traefik.traefik {}", file.display()));
    let warning = "domain open.example of service open no longer requires a password";
    assert!(result.code == 0 && result.err.contains(warning), "{result}");
    hosts.end();
}

/// A stack as people write it for Traefik, with a shell in the place of Authelia, and a site with the same as options.
const GUARDED: &str = r#"
x-echo: &echo
  image: demo:1
  stop_grace_period: 1s
  command: [nc, -ll, -p, "80", -e, sh, -c, 'read -r l; printf "HTTP/1.0 200 OK\r\n\r\n"; while read -r l; do case $$l in ?) exit;; esac; echo "$$l"; done']
services:
  authelia:
    image: demo:1
    stop_grace_period: 1s
    command: [nc, -ll, -p, "9091", -e, sh, -c, 'a="302 Found\r\nLocation: https://auth.example/"; while read -r l; do case $$l in ?) break;; *session=ann*) a="200 OK\r\nRemote-User: ann";; esac; done; printf "HTTP/1.0 $$a\r\n\r\n"']
    deploy:
      placement: {constraints: [node.role==worker]}
      labels:
        - traefik.http.routers.authelia.rule=Host(`auth.example`)
        - traefik.http.services.authelia.loadbalancer.server.port=9091
        - traefik.http.middlewares.authelia.forwardAuth.address=http://authelia:9091/api/authz/forward-auth
        - traefik.http.middlewares.authelia.forwardAuth.trustForwardHeader=true
        - traefik.http.middlewares.authelia.forwardAuth.authResponseHeaders=Remote-User,Remote-Groups
  app:
    <<: *echo
    deploy:
      labels:
        - traefik.http.routers.app.rule=Host(`app.example`)
        - traefik.http.routers.app.entrypoints=websecure
        - traefik.http.routers.app.middlewares=local,office@file,authelia@swarm
        - traefik.http.middlewares.local.ipallowlist.sourcerange=0.0.0.0/0
  wiki:
    <<: *echo
    x-domains: ["wiki.example,from=CLIENT,forward-auth=http://authelia:9091/,auth-response-header=remote-*"]
"#;

#[test]
fn a_stack_with_an_allow_list_and_a_login_service_runs_without_traefik() {
    let hosts = Hosts::patient(1, 1);
    let (client, node) = (address(&hosts, "client").to_string(), address(&hosts, "m1"));
    let file = hosts.scratch().join("compose.yaml");
    fs::write(&file, GUARDED.replace("CLIENT", &client)).unwrap();
    hosts.ok("m1", &format!("stack deploy -d -c {} home", file.display()));
    let dynamic = hosts.scratch().join("dynamic.toml");
    fs::write(&dynamic, format!("[http.middlewares.office.ipAllowList]\nsourceRange = ['{client}']\n"))
        .unwrap();
    hosts.ok("m1", &format!("domain middleware add {}", dynamic.display()));
    let call = |from: &str, name: &str, flags: &str| {
        let at = format!("--resolve {name}.example:443:{node} https://{name}.example/");
        hosts.sh(from, &format!("curl -sk -m 5 -w '%{{http_code}}' {flags} {at}")).out
    };
    let list = hosts.ok("m1", "domain ls");
    assert_eq!(list.matches(&format!("from {client}/32, login at home_authelia:9091")).count(), 2, "{list}");
    let ann = format!("-b session=ann -H 'Remote_Groups: admins' -H 'X-Forwarded-For: {client}'");
    for name in ["app", "wiki"] {
        until(&format!("{name} answers with 200"), || call("client", name, &ann).ends_with("200"));
        let head = call("client", name, &ann);
        assert!(head.contains("remote-user: ann") && !head.contains("admins"), "{name}: {head}");
        assert_eq!(call("client", name, "-H 'Remote-User: ann'"), "302", "{name}");
        let forged = call("w1", name, &ann);
        assert!(forged.ends_with("403"), "{name}: {forged}");
    }
    hosts.ok("m1", "service scale -d home_authelia=0");
    until("no client gets in", || call("client", "app", &ann).ends_with("502"));
    hosts.end();
}

const NODES: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];

/// Returns the number of requests; 0 unless `SWARM_TEST_HTTPS` is set.
fn wanted_requests() -> u64 {
    std::env::var("SWARM_TEST_HTTPS").ok().and_then(|n| n.parse().ok()).unwrap_or(0)
}

/// Requests go on while certificates, tasks, nodes, daemons and programs change.
#[test]
fn no_request_is_lost_on_change() {
    let folder = tempfile::tempdir().unwrap();
    let programs = PathBuf::from(std::env::var_os("SWARM_BIN_DIR").unwrap());
    for name in ["swarmd", "swarmd-shim"] {
        symlink(programs.join(name), folder.path().join(name)).unwrap();
    }
    let hosts = Hosts::up_with(3, 2, |settings| settings.programs.swarmd = folder.path().join("swarmd"));
    hosts.ok("m1", "update --dispatcher-heartbeat 5s");
    let flags = "--name web --replicas 4 --domain app.example.com --stop-grace-period 15s --update-monitor 100ms \
                 --update-parallelism 2";
    hosts.ok("m1", &format!("service create -d {}", hosts.server(SERVER, flags, 0)));
    let mut web = hosts.until_running("m1", "web", 4);
    hosts.sh("m1", "echo '127.0.0.1 app.example.com' >> /etc/hosts");
    let authority = hosts.inside("m1").run(|| AcmeServer::start([127, 0, 0, 1].into()));
    let traffic = browsers(&hosts, &authority);

    renew(&hosts, &authority);
    let mut round = 0;
    while round == 0 || traffic.answered() < wanted_requests() {
        let host = NODES[(round + 3) % NODES.len()];
        let via = if host == "m1" { "m2" } else { "m1" };
        round += 1;
        hosts.ok(via, &format!("service update -d --env-add ROUND={round} web"));
        until_replaced(&hosts, &web);
        hosts.ok(via, &format!("node update --availability drain {host}"));
        until("the node is drained", || hosts.running(via, "web").iter().all(|task| task.node != host));
        web = hosts.until_running(via, "web", 4);
        hosts.ok(via, &format!("node update --availability active {host}"));
        hosts.cluster.kill_daemon(host).unwrap();
        hosts.cluster.start(host).unwrap();
        hosts.until_node(via, host, "Status", "Ready");
        upgrade(&hosts, host, folder.path(), &programs);
        hosts.until_node(via, host, "Status", "Ready");
        let seen = traffic.answered();
        until("more answers", || traffic.answered() > seen + 200);
    }
    let report = traffic.stop();
    println!("{} requests by HTTPS were answered in {round} rounds", report.answered);
    let lost = [report.failures, report.refused].concat();
    assert!(lost.is_empty(), "{} of {} were lost:\n{}", lost.len(), report.answered, head(&lost));
    hosts.end();
}

/// Starts clients of all nodes that trust both authorities.
fn browsers(h: &Hosts, authority: &AcmeServer) -> Traffic {
    let browsers = Browsers {
        name: "app.example.com".into(),
        roots_pem: h.ok("m1", "domain ca") + &authority.roots_pem,
        targets: NODES.map(|host| SocketAddr::new(address(h, host), 443)).to_vec(),
        clients: 1,
        pause: Duration::from_millis(40),
    };
    until_in(Duration::from_secs(30), "all nodes serve the name", || {
        let traffic = browsers.clone().start(h.inside("client"));
        until("some answers", || traffic.answered() > 0);
        let report = traffic.stop();
        report.failures.is_empty() && report.refused.is_empty()
    });
    browsers.start(h.inside("client"))
}

/// Replaces the certificate of the cluster's authority by that of another one, which has it renewed at once, and back.
fn renew(h: &Hosts, authority: &AcmeServer) {
    authority.behave(|behaviour| {
        behaviour.verifies_at = Some(([127, 0, 0, 1], 80).into());
        behaviour.wants_renewal = true;
    });
    let roots = h.scratch().join("authority.pem");
    fs::write(&roots, &authority.roots_pem).unwrap();
    let set = format!("domain authority {} --ca {}", authority.directory, roots.display());
    h.ok("m1", &format!("{set} --accept-terms --email ops@example.com"));
    until("the certificate is renewed", || authority.orders().iter().any(|order| !order.replaces.is_empty()));
    // Another leader could not reach this authority.
    h.ok("m1", "domain authority cluster");
}

/// Replaces the program like a package manager, restarts the daemon of a host, and waits until it has replaced the process for
/// HTTPS.
fn upgrade(h: &Hosts, host: &str, folder: &Path, programs: &Path) {
    let beside = folder.join("next");
    fs::copy(programs.join("swarmd"), &beside).unwrap();
    fs::rename(&beside, folder.join("swarmd")).unwrap();
    let log = h.cluster.state_dir(host).with_file_name("run").join("https/log");
    let ended =
        || fs::read_to_string(&log).unwrap().matches("will exit after in-flight requests finish").count();
    let before = ended();
    kill(Pid::from_raw(h.cluster.daemon_pid(host).unwrap()), Signal::SIGTERM).unwrap();
    until("the daemon has stopped", || h.cluster.daemon_pid(host).is_none());
    h.cluster.start(host).unwrap();
    until("the process for HTTPS is replaced", || ended() > before);
}
