//! Nodes that reach each other at public addresses, which 1:1 NAT translates as in most clouds.

use swarm_tests::hosts::{Hosts, until};

use crate::https::PAGE;

const PUBLIC: [(&str, &str); 2] = [("m1", "198.51.100.1"), ("w1", "198.51.100.2")];

#[test]
fn an_unencrypted_overlay_works_behind_one_to_one_nat() {
    let hosts = Hosts::bare(1, 1);
    let private = |host: &str| hosts.address(host).replace(":2377", "");
    for [(host, public), (other, _)] in [PUBLIC, [PUBLIC[1], PUBLIC[0]]] {
        // The host itself translates, before and after everything else.
        let (own, next) = (private(host), private(other));
        let script = format!(
            "set -e; ip route add 198.51.100.0/24 via {next}; nft 'table ip cloud {{
             chain i {{ type filter hook prerouting priority -500; ip daddr {public} ip daddr set {own}; }}
             chain o {{ type filter hook postrouting priority 500; ip daddr 198.51.100.0/24 ip saddr set {public}; }}
             }}'"
        );
        let result = hosts.sh(host, &script);
        assert_eq!(result.code, 0, "{result}");
    }
    hosts.ok("m1", "init --advertise-addr 198.51.100.1");
    hosts.ok("w1", &format!("join --token {} 198.51.100.1:2377", hosts.token("m1", "worker")));
    hosts.load();
    hosts.ok("m1", "network create -d overlay --opt encrypted=false clear");
    for (host, _) in PUBLIC {
        let flags =
            format!("--name on-{host} --network clear --env V={host} --constraint node.hostname=={host}");
        hosts.ok("m1", &format!("service create -d {flags} {PAGE}"));
    }
    for (from, to) in [("m1", "w1"), ("w1", "m1")] {
        let line = format!("exec on-{from} busybox timeout 2 wget -qO- http://on-{to}");
        until("the page of the other node", || hosts.ctl("m1", &line).out == format!("page {to}\n"));
    }
    hosts.end();
}
