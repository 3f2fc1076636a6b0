//! A node behind a slow link: large transfers do not delay urgent messages.

use std::process::Command;

use swarm_tests::hosts::Hosts;

/// An image takes 16 s on this link, and the data in flight of one connection 8 s: longer than a node may be
/// silent.
const RATE: &str = "1mbit";

#[test]
fn images_and_logs_do_not_disconnect_a_node_on_a_slow_link() {
    let hosts = Hosts::up(1, 1);
    hosts.ok(
        "m1",
        "service create -d --name talker --constraint node.hostname==w1 demo:1 \
         sh -c 'i=0; while [ $i -lt 20000 ]; do echo \"line $i and what else it has to say, which is a lot\"; \
         i=$((i+1)); done; sleep 1000'",
    );
    let task = hosts.until_running("m1", "talker", 1).remove(0);
    hosts.until_log("m1", "talker", "line 19999 ");
    slow_down(&hosts, "w1", RATE);
    let file = hosts.image_file("slow:1");
    let said = hosts.ok("m1", &format!("image load -i {}", file.display()));
    assert!(said.contains("Loaded image: slow:1 (m1, w1)"), "{said}");
    let lines = hosts.ok("m1", "service logs --raw talker");
    assert_eq!(lines.lines().count(), 20_000);
    assert_eq!(hosts.running("m1", "talker")[0].id, task.id, "the node was never taken for dead");
    hosts.end();
}

/// Limits the rate in both directions, in a unit of `tc`.
pub(crate) fn slow_down(h: &Hosts, host: &str, rate: &str) {
    let name = h.cluster.name();
    for (place, device) in [(format!("swarm-{name}-sw"), host), (format!("swarm-{name}-{host}"), "eth0")] {
        let shape = format!("qdisc replace dev {device} root tbf rate {rate} burst 16kb latency 500ms");
        let mut tc = Command::new("ip");
        tc.args(["netns", "exec", &place, "tc"]).args(shape.split(' '));
        assert!(tc.status().unwrap().success(), "tc {shape}");
    }
}
