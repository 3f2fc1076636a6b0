//! The step before a release: a migration that fails loses no request, and one that succeeds is undone by a rollback.

use std::collections::BTreeSet;

use swarm_tests::hosts::{Hosts, until};

use super::probe::{addr, page_from};
use super::steady_load::Steady;

/// The step listens like the service, and answers every request with 404 while it fails.
const SHOP: &str = r#"
services:
  web:
    image: demo:1
    command: [sh, -c, 'mkdir -p /tmp/www && echo $$RELEASE > /tmp/www/who && exec httpd -f -p 80 -h /tmp/www']
    environment: {RELEASE: NUMBER}
    ports: ['8080:80']
    secrets: [key]
    volumes: [data:/data]
    stop_signal: SIGKILL
    deploy: {replicas: 2, update_config: {monitor: 100ms, parallelism: 0}}
    x-pre_deploy:
      command: [sh, -c, 'STEP']
      on_rollback: [sh, -c, 'echo down $$RELEASE >> /data/log']
secrets: {key: {file: key.txt}}
volumes: {data: }
"#;
const MIGRATES: &str = "echo up $$RELEASE $$(cat /run/secrets/key) >> /data/log";
const FAILS: &str = "httpd -p 80 -h /run/secrets; sleep 3; echo no table users in $$RELEASE; exit 3";

#[test]
fn a_release_whose_migration_fails_loses_no_request() {
    let h = Hosts::patient(1, 1);
    let file = h.scratch().join("compose.yaml");
    std::fs::write(h.scratch().join("key.txt"), "key").unwrap();
    let deploy = |release: &str, step: &str| {
        std::fs::write(&file, SHOP.replace("NUMBER", release).replace("STEP", step)).unwrap();
        h.ctl("m1", &format!("stack deploy -c {} shop", file.display()))
    };
    let tasks = || h.running("m1", "shop_web").into_iter().map(|task| task.id).collect::<BTreeSet<_>>();
    let log = || h.ok("m1", "exec shop_web.1 cat /data/log");

    let output = deploy("one", MIGRATES);
    assert_eq!(output.code, 0, "{output}");
    assert_eq!(log(), "up one key\n");
    let places = ["m1", "w1"].map(|host| (addr(&h, host), 8080));
    for (to, port) in places {
        let answers = || page_from(&h, "client", &format!("{to}:{port}")).is_some();
        until(&format!("{to} leads to the service"), || (0..4).all(|_| answers()));
    }

    let (before, load) = (tasks(), Steady::at_ports(&h, "client", &places));
    let output = deploy("two", FAILS);
    assert!(load.all_answered("during the failed release") > 10);
    assert_eq!(output.code, 1, "{output}");
    for part in ["shop_web keeps running unchanged", "the pre-deploy step failed", "| no table users in two"]
    {
        assert!(output.err.contains(part), "no `{part}`:\n{output}");
    }
    assert_eq!(tasks(), before);
    let state = h.ok("m1", "service inspect -f '{{.Rollout.Reason}} {{.UpdateStatus.State}}' shop_web");
    assert_eq!(state.trim(), "pre_deploy paused");

    let output = deploy("three", MIGRATES);
    assert_eq!(output.code, 0, "{output}");
    let output = h.ctl("m1", "service rollback shop_web");
    assert!(output.code == 0 && output.err.contains("has migrated the data at"), "{output}");
    assert_eq!(log(), "up one key\nup three key\ndown three\n");
    h.ok("m1", "stack rm shop");
    h.end();
}
