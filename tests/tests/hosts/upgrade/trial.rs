//! Updates that a release has begun end correctly after the upgrade.

use swarm_tests::hosts::{Hosts, until};

use super::{install, stop, with_previous_release};

fn count(h: &Hosts, service: &str, version: &str) -> usize {
    let has_version = |task: &str| h.ctl("m1", &format!("exec {task} sh -c 'printf $V'")).out == version;
    h.running("m1", service).iter().filter(|task| has_version(&task.id)).count()
}

#[test]
fn updates_in_progress_succeed_and_fail_after_the_upgrade() {
    with_previous_release(|programs| {
        ["m1", "w1"].iter().for_each(|host| install(&programs.old(), &programs.of(host)));
        let mut h = programs.hosts(1, programs.old().join("swarmctl"));
        for (name, monitor) in [("good", "200ms"), ("bad", "1h")] {
            h.ok(
                    "m1",
                    &format!(
                        "service create -d --name {name} --replicas 3 --network none --constraint node.hostname==w1 -e V=a \
                         --health-cmd true --health-interval 200ms --update-delay 1h --update-monitor {monitor} \
                         --stop-signal SIGKILL demo:1 sh -c 'until test -e /tmp/crash; do sleep .1; done; exit 1'"
                    ),
                );
            h.until_running("m1", name, 3);
            h.ok("m1", &format!("service update -d --env-add V=b {name}"));
            until("the first batch runs", || count(&h, name, "b") == 1);
        }
        install(&programs.new, &programs.of("m1"));
        stop(&h, "m1");
        h.cluster.start("m1").unwrap();
        h.use_swarmctl(programs.new.join("swarmctl"));
        until("the node is back", || count(&h, "good", "a") == 2);
        for name in ["good", "bad"] {
            h.ok("m1", &format!("service update -d --update-delay 0s {name}"));
        }
        let result = |name| h.ok("m1", &format!("service inspect -f '{{{{.Rollout.State}}}}' {name}"));
        until("the good update has succeeded", || result("good").trim() == "succeeded");
        assert_eq!([count(&h, "good", "b"), count(&h, "bad", "b")], [3, 1]);
        for task in h.running("m1", "bad") {
            // The program may end before this command has reported its result.
            h.ctl("m1", &format!("exec {} sh -c 'test $V = a || touch /tmp/crash'", task.id));
        }
        until("the bad update has failed", || result("bad").trim() == "failed");
        assert_eq!(count(&h, "bad", "a"), 2);
        h.end();
    });
}
