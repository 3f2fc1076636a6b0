//! A CI runner whose certificate is limited to a stack, as in `docs/ci.md`.

use std::path::Path;

use swarm_tests::hosts::{Hosts, until};

/// Runs `swarmctl` on the runner, in the scratch directory. Returns all that it prints, as an error if it fails.
fn runner(h: &Hosts, line: &str) -> Result<String, String> {
    let ctl = Path::new(&std::env::var_os("SWARM_BIN_DIR").unwrap()).join("swarmctl");
    let dir = h.scratch().display();
    let result = h.sh(
        "client",
        &format!(
            "cd {dir} && DOCKER_CONFIG={dir}/docker SWARM_CONFIG_DIR={dir}/ci {} {line} 2>&1",
            ctl.display()
        ),
    );
    if result.code == 0 { Ok(result.out) } else { Err(result.out) }
}

#[track_caller]
fn ok(h: &Hosts, line: &str) -> String {
    runner(h, line).unwrap()
}

#[test]
fn a_runner_logs_in_deploys_and_outlives_the_first_manager() {
    let mut h = Hosts::patient(1, 1);
    h.expect_log(&[" WARN "]);
    h.ok("m1", &format!("admin-cert ci --role operator --stack shop -o {}/ci.pem", h.scratch().display()));
    ok(&h, "context import prod ci.pem");
    ok(&h, "context use prod");
    let login = ok(&h, "login -u bob -p secret 127.0.0.1:5000");
    assert!(
        login.contains("without verifying") && h.scratch().join("docker/config.json").exists(),
        "{login}"
    );
    collector(&h);

    h.ok("m1", "node promote w1");
    h.until_node("m1", "w1", "ManagerStatus", "Reachable");
    ok(&h, "stack ls");
    h.ok("m1", "node demote m1");
    until("m1 is a worker", || h.info("m1")["ControlAvailable"] == false);
    until("the runner reaches w1", || runner(&h, "stack ls").is_ok());
    let endpoint = format!("tcp://{}", h.address("w1"));
    let listed = ok(&h, "context ls");
    assert!(listed.contains(&endpoint) && !listed.contains(&h.address("m1")), "{listed}");
    h.end();
}

fn collector(h: &Hosts) {
    let file = h.scratch().join("shop.yaml");
    let deploy = format!("stack deploy -d --resolve-image never -c {} shop", file.display());
    let write = |release: u32| {
        let logging = "{driver: gelf, options: {gelf-address: 'udp://127.0.0.1:12201'}}";
        let keys =
            format!("environment: {{RELEASE: {release}}}, deploy: {{replicas: 0}}, logging: {logging}");
        std::fs::write(&file, format!("services: {{web: {{image: 'demo:1', {keys}}}}}")).unwrap();
    };
    let spec = || h.inspect("m1", "service inspect shop_web")["Spec"].to_string();
    write(1);
    assert!(ok(h, &deploy).contains("gets the default log driver"));
    assert!(!spec().contains("gelf"));
    h.ok("m1", &deploy);
    write(2);
    assert!(!ok(h, &deploy).contains("log driver"));
    assert!(spec().contains("12201") && spec().contains("RELEASE=2"));
    let other =
        runner(h, "service update -d --log-driver gelf --log-opt gelf-address=udp://127.0.0.1:1 shop_web");
    let other = other.unwrap_err();
    assert!(other.contains("may not have the log option gelf-address"), "{other}");
}
