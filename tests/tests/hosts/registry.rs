//! Login, push, pull and deploys with a registry like those on the internet.

mod full_disk;
mod tags;

use std::fs;
use std::time::Duration;

use swarm_tests::hosts::{Hosts, Said, WanRegistry, run};

const APP: &str = "127.0.0.1:5000/team/app";
/// Latency at which a lookup takes about 5 s.
const SLOW: Duration = Duration::from_millis(900);
const USUAL: Duration = Duration::from_millis(20);

fn ctl(hosts: &Hosts, line: &str) -> Said {
    let mut command = hosts.ctl_command("m1", line);
    command.env("DOCKER_CONFIG", hosts.scratch().join("docker")).current_dir(hosts.scratch());
    run(command, Duration::from_secs(60))
}

fn ok(hosts: &Hosts, line: &str) -> Said {
    let result = ctl(hosts, line);
    assert_eq!(result.code, 0, "{line}: {result}");
    result
}

fn change_password(hosts: &Hosts, registry: &WanRegistry, password: &str) {
    password.clone_into(&mut registry.state().password);
    ok(hosts, &format!("login -u bob -p {password} {}", WanRegistry::HOST));
}

/// Pushes the tags `latest` and `next`, and removes them from the node.
fn push_releases(hosts: &Hosts, registry: &WanRegistry) {
    fs::create_dir(hosts.scratch().join("app")).unwrap();
    for tag in ["latest", "next"] {
        fs::write(hosts.scratch().join("app/Dockerfile"), format!("FROM demo:1\nENV RELEASE={tag}\n"))
            .unwrap();
        ok(hosts, &format!("build -q -t {APP}:{tag} app"));
        registry.state().is_flaky = tag == "latest";
        ok(hosts, &format!("image push {APP}:{tag}"));
        ok(hosts, &format!("image rm {APP}:{tag}"));
    }
}

#[test]
fn a_slow_registry_with_tokens_redirects_and_faults() {
    let hosts = Hosts::up(1, 0);
    let registry = WanRegistry::start(&hosts.inside("m1"));
    registry.state().latency = USUAL;
    let wrong = ctl(&hosts, &format!("login -u bob -p wrong {}", WanRegistry::HOST));
    assert!(wrong.code == 1 && wrong.err.contains("rejected the credentials"), "{wrong}");
    change_password(&hosts, &registry, "first");
    push_releases(&hosts, &registry);
    ok(&hosts, &format!("image pull {APP}:latest"));

    let settings = "command: sleep 1000, stop_grace_period: 0s, deploy: {update_config: {monitor: 100ms}}";
    fs::write(hosts.scratch().join("s.yml"), format!("services:\n  app: {{image: \"{APP}\", {settings}}}\n"))
        .unwrap();
    let deploy = "stack deploy --with-registry-auth -c s.yml shop";
    let release = || hosts.ok("m1", "exec shop_app sh -c 'echo -n $RELEASE'");
    ok(&hosts, deploy);
    assert_eq!(release(), "latest");

    // The tag moves, and the cluster's login expires.
    let next = registry.state().manifests["next"].clone();
    registry.state().manifests.insert("latest".into(), next);
    ok(&hosts, "stack export -o export.yml shop");
    let exported = ok(&hosts, "stack deploy -c export.yml shop");
    assert!(exported.out.contains("is up to date"), "an export keeps the digest that runs: {exported}");
    change_password(&hosts, &registry, "second");
    registry.state().is_down = true;
    let unverified = ctl(&hosts, deploy);
    assert!(unverified.code == 1 && unverified.err.contains("could not be verified"), "{unverified}");
    let kept = ok(&hosts, "stack deploy -c s.yml shop");
    assert!(
        kept.err.contains("may be outdated: it stays at sha256:") && !kept.out.contains("up to date"),
        "{kept}"
    );
    assert_eq!(ctl(&hosts, "stack deploy --strict -c s.yml shop").code, 1);

    {
        let mut state = registry.state();
        (state.is_down, state.is_flaky, state.latency) = (false, true, SLOW);
    }
    let slow = ok(&hosts, &format!("{deploy} --strict"));
    assert!(slow.err.contains("Waiting for the registry") && !slow.err.contains("Warning"), "{slow}");
    assert_eq!(release(), "next");
    let requests = registry.state().blob_requests.clone();
    assert!(!requests.is_empty() && !requests.contains(&true), "the host of the blobs got credentials");
    hosts.end();
}
