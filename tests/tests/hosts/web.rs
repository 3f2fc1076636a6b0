//! The web interface in Chromium. The tests themselves are in `web/page/tests`.

use std::time::Duration;

use swarm_tests::hosts::{Hosts, run};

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
