//! The web interface in Chromium. The tests themselves are in `web/page/tests`.

use std::time::Duration;

use swarm_tests::hosts::{Hosts, run};

#[test]
fn the_browser_tests_pass() {
    let mut hosts = Hosts::patient(2, 1);
    hosts.expect_log(&["node is down"]);
    let name = hosts.cluster.name().to_owned();
    // On the client host, the browser reaches the managers and nothing else.
    let line = format!("dev exec --name {name} client -- node node_modules/.bin/playwright test");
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
