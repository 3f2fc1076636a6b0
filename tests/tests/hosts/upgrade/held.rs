//! A failed deploy that a release has stored is neither released nor stuck after the upgrade.

use swarm_tests::hosts::{Hosts, until};

use super::{install, stop, with_previous_release};

const STACK: &str = "x-server: &server
  image: demo:1
  command: [sh, -c, 'test $$V != bad && exec httpd -f -p 80']
  stop_signal: SIGKILL
  deploy: {replicas: 2, restart_policy: {delay: 500ms}, update_config: {monitor: 1s, delay: 1s}}
services:
  db: {<<: *server, environment: {V: DB}}
  api: {<<: *server, environment: {V: APP}, depends_on: [db]}
  web: {<<: *server, environment: {V: APP}, depends_on: [api], x-pre_deploy: {command: 'true'}}
";

fn deploy(h: &Hosts, db: &str, app: &str, code: i32) {
    let file = h.scratch().join("compose.yaml");
    std::fs::write(&file, STACK.replace("DB", db).replace("APP", app)).unwrap();
    let output = h.ctl("m1", &format!("stack deploy -c {} shop", file.display()));
    assert_eq!(output.code, code, "{output}");
}

fn versions(h: &Hosts, service: &str, count: usize) -> String {
    let tasks = h.until_running("m1", service, count);
    tasks.iter().map(|task| h.ok("m1", &format!("exec {} sh -c 'printf $V'", task.id))).collect()
}

#[test]
fn a_paused_update_and_a_pending_release_continue() {
    with_previous_release(|programs| {
        ["m1", "w1"].iter().for_each(|host| install(&programs.old(), &programs.of(host)));
        let mut h = programs.hosts(1, programs.old().join("swarmctl"));
        deploy(&h, "a", "a", 0);
        deploy(&h, "bad", "b", 1);
        install(&programs.new, &programs.of("m1"));
        stop(&h, "m1");
        h.cluster.start("m1").unwrap();
        h.use_swarmctl(programs.new.join("swarmctl"));
        let reasons = "service inspect -f '{{.Rollout.Reason}}' shop_db shop_api shop_web";
        until("the results are as before", || h.ctl("m1", reasons).out == "paused\ndependency\ndependency\n");
        h.ok("m1", "node update --availability drain w1");
        h.ok("m1", "service scale -d shop_api=3");
        h.ok("m1", "service rollback shop_db");
        assert_eq!([versions(&h, "shop_api", 3), versions(&h, "shop_web", 2)], ["aaa", "aa"]);
        h.ok("m1", "service update --env-add V=b shop_db");
        until("the release has continued", || {
            h.ok("m1", "service inspect -f '{{.Rollout.State}}' shop_web").trim() == "succeeded"
        });
        assert_eq!([versions(&h, "shop_api", 3), versions(&h, "shop_web", 2)], ["bbb", "bb"]);
        h.end();
    });
}
