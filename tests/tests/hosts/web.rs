//! The web interface in Chromium. The tests themselves are in `web/page/tests`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_tests::hosts::{Hosts, run, until};

use crate::upgrade::{COPY, NAMES, stop, write_program};

#[test]
fn the_browser_tests_pass() {
    let mut hosts = Hosts::patient(2, 1);
    hosts.expect_log(&["node is down"]);
    run_in_browser(hosts, "1-reading 2-acting 3-outage");
}

#[test]
fn the_browser_tests_of_editing_pass() {
    run_in_browser(Hosts::patient(1, 1), "editing");
}

#[test]
fn the_browser_tests_of_a_team_pass() {
    let mut hosts = Hosts::patient(3, 1);
    // The manager that is killed may be the leader.
    hosts.expect_log(crate::leader::TROUBLE);
    hosts.expect_log(&["is not responding"]);
    run_in_browser(hosts, "team.spec");
}

/// True if the output of `curl`, a body and a status, is the mask of a new login.
fn is_accepted(output: &str) -> bool {
    output
        .strip_suffix("200")
        .is_some_and(|mask| !mask.is_empty() && mask.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

#[test]
fn the_interface_at_a_domain_follows_an_upgrade_and_its_sources() {
    let folder = tempfile::tempdir().unwrap();
    let built = PathBuf::from(std::env::var_os("SWARM_BIN_DIR").unwrap());
    let install = || {
        for name in NAMES {
            write_program(COPY, built.join(name).as_os_str(), &folder.path().join("next"));
            fs::rename(folder.path().join("next"), folder.path().join(name)).unwrap();
        }
    };
    install();
    let h = Hosts::up_with(1, 0, |settings| settings.programs.swarmd = folder.path().join("swarmd"));
    h.refused("m1", "ui invite alice --role viewer", "not enabled");
    h.ok("m1", "ui enable -d --domain ops.localhost,from=192.0.2.0/24");
    h.refused("m1", "stack export --no-stack", "no service outside");
    let link = h.ok("m1", "ui invite alice --role viewer");
    let (_, token) = link.trim().split_once('=').unwrap();
    let post = |token: &str| {
        let to = format!(
            "--connect-to ::{}: https://ops.localhost/login/invitation",
            h.address("m1").replace(":2377", "")
        );
        h.sh(
            "client",
            &format!("curl -sk -m 9 -w %{{http_code}} -H 'Origin: https://ops.localhost' -d {token} {to}"),
        )
        .out
    };
    until("the proxy refuses the client", || post(token).contains("address is not allowed"));
    h.ok("m1", "ui enable -d --domain ops.localhost");
    let answers = || post("short").contains("the link is incomplete");
    until("the managers answer the client", answers);

    let first = h.until_running("m1", "swarmd-ui", 1).remove(0).id;
    let restart = || {
        stop(&h, "m1");
        h.cluster.start("m1").unwrap();
        h.until_node("m1", "m1", "Status", "Ready");
    };
    restart();
    until("the same task serves again", answers);
    assert_eq!(h.until_running("m1", "swarmd-ui", 1)[0].id, first);

    install();
    restart();
    until("another task runs", || h.running("m1", "swarmd-ui").iter().any(|task| task.id != first));
    let pid = h.pid_of("m1", &h.until_running("m1", "swarmd-ui", 1)[0].id);
    let file = |path: &Path| fs::metadata(path).unwrap().ino();
    assert_eq!(file(format!("/proc/{pid}/exe").as_ref()), file(&folder.path().join("swarmctl")));
    until("the new task serves", answers);
    assert!(is_accepted(&post(token)));
    h.end();
}

#[test]
fn the_interface_has_a_port_of_its_own_beside_a_proxy() {
    let h = Hosts::up(1, 0);
    h.load();
    h.ok("m1", "service create -d --no-resolve-image --name proxy --replicas 0 -p 80:80 -p 443:443 demo:1");
    h.refused("m1", "ui enable -d --domain ops.localhost", "ui enable --port 9443");
    h.ok("m1", "ui enable -q --port 9443");
    let host = h.address("m1").replace(":2377", ":9443");
    let invite = |user: &str| h.ok("m1", &format!("ui invite {user} --role viewer")).trim().to_owned();
    let accept = |link: &str| {
        let (origin, token) = link.split_once("/#invite=").unwrap();
        let headers = format!("-H 'Origin: {origin}' -H 'X-Real-IP: 192.0.2.9'");
        h.sh(
            "client",
            &format!("curl -sk -m 9 -w %{{http_code}} {headers} -d {token} https://{host}/login/invitation"),
        )
        .out
    };
    let link = invite("alice");
    assert!(link.starts_with(&format!("https://{host}/#")), "{link}");
    until("the port answers", || is_accepted(&accept(&link)));
    let address = h.ok("m1", "ui logins --format {{.Address}}");
    assert!(h.sh("client", "ip -o addr").out.contains(&format!(" {}/", address.trim())), "{address}");
    assert!(h.sh("client", &format!("curl -s -m 9 http://{host}")).out.contains("with https://"));

    let link = invite("bob");
    let broken = h.ctl(
        "m1",
        "service update -d --no-resolve-image --image demo:1 --entrypoint sleep --args 999 swarmd-ui",
    );
    assert!(broken.code == 0 && broken.err.contains("swarmctl service rollback swarmd-ui"), "{broken}");
    // A task that is stopping could use up the invitation without an answer.
    h.ok("m1", "service rollback -q swarmd-ui");
    until("the invitation still works", || is_accepted(&accept(&link)));

    // The team's proxy connects to a node, and may not pass on the host.
    let renamed = h.ctl("m1", "ui enable -d --port 9443 --url https://ops.example.com");
    assert!(renamed.code == 0 && renamed.err.contains("all logins and invitations"), "{renamed}");
    let link = invite("carol");
    assert!(link.starts_with("https://ops.example.com/#"), "{link}");
    until("the new origin is accepted", || is_accepted(&accept(&link)));
    assert_eq!(h.ok("m1", "ui logins --format {{.User}}"), "carol\n");

    h.ok("m1", "service rm proxy");
    h.ok("m1", "ui enable -q --domain ops.localhost");
    assert_eq!(h.ok("m1", "service ls --format {{.Name}}:{{.Ports}}"), "swarmd-ui:\n");
    assert_eq!(h.ctl("m1", "ui disable").err, "");
    h.end();
}

/// Runs the tests in these files.
fn run_in_browser(hosts: Hosts, files: &str) {
    let name = hosts.cluster.name().to_owned();
    // On the client host, the browser reaches the managers and nothing else.
    let line = format!(
        "dev exec --name {name} client -- node node_modules/.bin/playwright test --output test-results/{name} {files}"
    );
    let mut command = hosts.ctl_command("m1", &line);
    let swarmctl = std::fs::canonicalize(command.get_program()).unwrap();
    command.current_dir("../web/page").env("SWARMCTL", swarmctl).env("SWARM_CLUSTER", name);
    command.env("SWARM_HOST", format!("unix://{}", hosts.cluster.socket("m1").display()));
    let result = run(command, Duration::from_secs(280));
    assert_eq!(result.code, 0, "{result}");
    assert!(result.out.contains(" passed") && !result.out.contains(" skipped"), "{result}");
    println!("{}", result.out);
    hosts.end();
}
