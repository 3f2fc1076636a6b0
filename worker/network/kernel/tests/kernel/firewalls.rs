//! Tests with other firewalls on the host: accept rules are added where they would drop packets, or a problem is
//! listed.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use swarm_worker_network_kernel::{Kernel, Settings};
use swarm_worker_network_plan::firewall::Family;
use swarm_worker_network_plan::kernel::{Namespace, Place, Plan};

use crate::support::{World, plan, sandbox, table, veth, wait_for};

/// Returns the plan of a host with a device of the ingress network, to which packets of services are forwarded.
fn forwarding() -> Plan {
    let (mut host, mut ingress) = (Namespace::default(), Namespace::default());
    host.links.insert("sw-ing".into(), veth(sandbox(), "up0", 1));
    ingress.links.insert("up0".into(), veth(Place::Host, "sw-ing", 2));
    plan(vec![(Place::Host, host), (sandbox(), ingress)])
}

/// Returns swarmd's accept rules in other programs' tables: `to` and `from` its devices, and for the `tunnel`.
fn accepted(world: &World) -> String {
    let rules = world.at(Place::Host, "nft list ruleset");
    let ours = rules.lines().filter(|line| line.contains("comment \"swarmd: services and containers\""));
    let word = |line: &str| match line.trim().split(" counter").next().unwrap() {
        "oifname \"sw-*\"" => "to",
        "iifname \"sw-*\"" => "from",
        "iifname \"sw-wg0\" udp dport 4789" => "tunnel",
        _ => panic!("{line}"),
    };
    let mut words: Vec<&str> = ours.map(word).collect();
    words.sort_unstable();
    words.join(" ")
}

#[tokio::test]
async fn accept_rules_come_into_a_chain_that_drops_and_go_again() {
    let world = World::new();
    world.at(Place::Host, WAY_OUT);
    // As in ufw: dropped packets are logged at the end.
    world.at(
        Place::Host,
        "iptables-nft -P FORWARD DROP; iptables-nft -N before; iptables-nft -A FORWARD -j before
         iptables-nft -A before -s 203.0.113.7 -j DROP; iptables-nft -N logging; iptables-nft -A FORWARD -j logging
         iptables-nft -A logging -m limit --limit 3/min -j LOG",
    );
    let rules = || world.at(Place::Host, "iptables-nft -S FORWARD");
    let before = rules();
    let kernel = Kernel::open(Settings { look: Duration::from_millis(200), ..world.settings() }).unwrap();
    assert_eq!(kernel.apply(Plan::default()).await.unwrap().problems, []);
    assert_eq!(rules(), before, "no container needs them");
    assert_eq!(kernel.apply(forwarding()).await.unwrap().problems, []);
    let order = |rules: &str| {
        let last = |line: &str| line.split(' ').rev().take(3).collect::<Vec<_>>().join(" ");
        rules.lines().map(last).collect::<Vec<_>>()
    };
    let ours = "ACCEPT -j containers\"";
    let wanted = ["DROP FORWARD -P", "before -j FORWARD", ours, ours, "logging -j FORWARD"];
    assert_eq!(order(&rules()), wanted);
    for (harm, wanted) in [
        ("-F FORWARD", &["DROP FORWARD -P", ours, ours][..]),
        ("-A FORWARD -s 203.0.113.8 -j DROP", &["DROP FORWARD -P", "DROP -j 203.0.113.8/32", ours, ours]),
        ("-P FORWARD ACCEPT", &["ACCEPT FORWARD -P", "DROP -j 203.0.113.8/32"]),
        ("-P FORWARD DROP", &["DROP FORWARD -P", "DROP -j 203.0.113.8/32", ours, ours]),
    ] {
        world.at(Place::Host, &format!("iptables-nft {harm}"));
        wait_for(harm, || order(&rules()) == wanted);
    }
    // `iptables-restore` stores comments as expressions: the accept rules are removed nevertheless.
    world.at(Place::Host, "iptables-nft-save > /dev/null; iptables-nft-save | iptables-nft-restore");
    assert_eq!(accepted(&world), "", "comments are expressions now");
    assert_eq!(kernel.apply(Plan::default()).await.unwrap().problems, []);
    assert!(!rules().contains("swarmd"), "{}", rules());
}

#[tokio::test]
async fn accept_rules_come_into_the_old_iptables_too() {
    let world = World::new();
    world.at(Place::Host, WAY_OUT);
    if !world.try_at(Place::Host, "iptables-legacy -P FORWARD DROP").1 {
        swarm_sys::testing::skip("this machine has no iptables-legacy");
        return;
    }
    let kernel = Kernel::open(Settings { look: Duration::from_millis(200), ..world.settings() }).unwrap();
    let count = || world.at(Place::Host, "iptables-legacy -S FORWARD").matches("swarmd").count();
    assert_eq!(kernel.apply(forwarding()).await.unwrap().problems, []);
    assert_eq!(count(), 2);
    world.at(Place::Host, "iptables-legacy -F FORWARD");
    wait_for("the rules", || count() == 2);
    assert_eq!(kernel.apply(Plan::default()).await.unwrap().problems, []);
    assert_eq!(count(), 0);
}

/// The daemon leaves its networks in the kernel when it ends, and the package's files are gone before it is purged.
#[tokio::test]
async fn purging_the_package_leaves_nothing_in_the_kernel() {
    let world = World::new();
    world.at(Place::Host, WAY_OUT);
    world.at(
        Place::Host,
        "ip link add sw-lan type bridge; iptables-nft -P FORWARD DROP; iptables-legacy -P FORWARD DROP
         nft 'table inet fw { chain i { type filter hook input priority 0; policy drop; }; }'",
    );
    let show = "ip -br link | cut -d ' ' -f 1; ip -4 route; nft -s list ruleset; iptables-legacy -S";
    let before = world.at(Place::Host, show);
    world.at(Place::Host, "ip tuntap add sw-wg0 mode tun; ip route add unreachable 240.83.0.0/16 proto 84");
    let mut plan = forwarding();
    let host = Arc::make_mut(plan.namespaces.get_mut(&Place::Host).unwrap());
    host.tables =
        vec![table(Family::Ip, "sw_host"), table(Family::Ip6, "sw_host"), table(Family::Inet, "sw_b")];
    assert_eq!(world.kernel().apply(plan).await.unwrap().problems, []);
    assert_eq!(accepted(&world), "from to tunnel");
    let script = "../../../deploy/package/removed.sh";
    // A function hides the program.
    world.at(Place::Host, &format!("set -e; . {script}; nft() {{ return 127; }}; remove_networks"));
    let left = world.at(Place::Host, show);
    assert!(!left.contains("sw_") && accepted(&world) == "tunnel", "without nft: {left}");
    world.at(Place::Host, &format!("set -e; . {script}; remove_networks"));
    assert_eq!(world.at(Place::Host, show), before);
}

/// firewalld may be the only program that can change its table.
#[tokio::test]
async fn a_firewall_that_takes_no_rules_is_named() {
    let world = World::new();
    world.at(Place::Host, WAY_OUT);
    let net = format!("--net={}", world.path(Place::Host).display());
    let mut owner = Command::new("nsenter").args([&net, "nft", "-i"]).stdin(Stdio::piped()).spawn().unwrap();
    let owned = "add table inet firewalld { flags owner; }; \
        add chain inet firewalld f { type filter hook forward priority 0; policy drop; }";
    writeln!(owner.stdin.as_mut().unwrap(), "{owned}").unwrap();
    wait_for("the table", || world.at(Place::Host, "nft list ruleset").contains("policy drop"));
    let kernel = Kernel::open(Settings { look: Duration::from_millis(200), ..world.settings() }).unwrap();
    let problems = kernel.apply(forwarding()).await.unwrap().problems;
    assert!(problems[0].text.contains("firewall-cmd --permanent --zone=trusted"), "{problems:?}");
    // The kernel removes the table together with its owner.
    drop(owner.stdin.take());
    owner.wait().unwrap();
    wait_for("the problem to go", || kernel.problems().borrow().is_empty());
}

/// Builds and standalone containers do not use the ingress network.
#[tokio::test]
async fn a_firewall_that_trusts_only_the_ingress_network_is_named() {
    let world = World::new();
    world.at(Place::Host, WAY_OUT);
    let mut plan = forwarding();
    for (place, name, peer) in [
        (Place::Host, "sw-build", veth(sandbox(), "up1", 3)),
        (sandbox(), "up1", veth(Place::Host, "sw-build", 4)),
    ] {
        Arc::make_mut(plan.namespaces.get_mut(&place).unwrap()).links.insert(name.into(), peer);
    }
    for (trusted, expected) in [("sw-ing", 1), ("sw-*", 0)] {
        let chain = format!(
            "type filter hook forward priority 0; ct status dnat accept; iifname \"{trusted}\" accept; reject;"
        );
        world.at(Place::Host, &format!("nft 'table inet firewalld {{ chain f {{ {chain} }}; }}'"));
        let problems = world.kernel().apply(plan.clone()).await.unwrap().problems;
        assert_eq!(problems.len(), expected, "{trusted}: {problems:?}");
        assert!(problems.iter().all(|problem| problem.text.contains("--add-interface=sw-+")), "{problems:?}");
        world.at(Place::Host, "nft delete table inet firewalld");
    }
}

/// Creates a device with the default route.
const WAY_OUT: &str = "ip link add eth0 type veth peer name far0; ip link set far0 up; ip link set eth0 up; \
                       ip addr add 192.0.2.7/24 dev eth0; ip route add default via 192.0.2.1";

/// Rules of a firewall, and the accept rules that they need.
const FIREWALLS: &[(&str, &str)] = &[
    (
        "chain i { type filter hook input priority 0; policy drop; ct state { established, related } accept;
           iif lo accept; icmp type echo-request accept; tcp dport { 22, 80, 443 } accept; udp dport 4790 accept; }
         chain f { type filter hook forward priority 0; policy drop; }",
        "from to tunnel",
    ),
    (
        "chain i { type filter hook input priority 0; policy drop; iifname sw-wg0 accept; }
         chain f { type filter hook forward priority 0; policy drop; }",
        "from to",
    ),
    (
        "chain i { type filter hook input priority 0; policy drop; iifname lo accept; }
         chain f { type filter hook forward priority 0; policy drop; iifname sw-ing accept; oifname sw-ing accept; }",
        "tunnel",
    ),
    // Sets and maps are evaluated, and chains are followed.
    (
        "set ours { type ifname; elements = { sw-ing, br-lan } }
         chain f { type filter hook forward priority 0; policy drop; iifname @ours accept; oifname @ours accept; }",
        "",
    ),
    (
        "chain f { type filter hook forward priority 0; policy accept;
           ct state vmap { established : accept, related : accept, invalid : drop }; jump lan; reject; }
         chain lan { iifname { eth5, br-lan } accept; iifname eth0 return; udp dport 53 accept; }",
        "from to",
    ),
    (
        "chain f { type filter hook forward priority 0; policy drop; iifname vmap { eth0 : goto wan, lo : accept }; ct state established accept; }
         chain wan { oifname \"sw-*\" accept; }",
        "from",
    ),
    // No accept rules if the result depends on the client's address, the task's port or an unknown property.
    ("chain f { type filter hook forward priority 0; policy drop; ct state established accept; ip saddr 192.0.2.0/24 accept; oifname eth0 accept; }", ""),
    ("chain f { type filter hook forward priority 0; policy drop; ct state established accept; tcp dport 1000-2000 accept; oifname eth0 accept; }", ""),
    ("chain f { type filter hook forward priority 0; policy drop; meta cpu 1 accept; }", ""),
    // Only connections to the outside are dropped, in the second case on purpose.
    (
        "chain f { type filter hook forward priority 0; policy drop; ct state established accept; ct status dnat accept; }",
        "from",
    ),
    ("chain f { type filter hook forward priority 0; policy accept; ct state established accept; ct status dnat accept; iifname sw-ing drop; }", ""),
    // A limit for each client; a rule that sets marks; adjacent intervals.
    ("chain f { type filter hook forward priority 0; policy accept; ct state new add @flood { ip saddr limit rate over 100/second } drop; }
      set flood { type ipv4_addr; flags dynamic; }", ""),
    ("chain f { type filter hook forward priority 0; policy drop; iifname eth0 meta mark set 1; meta mark 1 accept; ct state established accept; }",
      ""),
    ("chain i { type filter hook input priority 0; policy accept; udp dport vmap { 0-4788 : drop, 4789-65535 : accept }; }", ""),
    ("chain i { type filter hook input priority 0; policy accept; udp dport vmap { 0-4788 : accept, 4789-65535 : drop }; }", "tunnel"),
    // Ranges and marks.
    ("chain i { type filter hook input priority 0; policy drop; udp dport 4000-4800 accept; }", ""),
    ("chain i { type filter hook input priority 0; policy drop; udp dport 4000-4700 accept; }", "tunnel"),
    ("chain i { type filter hook input priority 0; policy drop; meta mark & 0x4000 == 0 accept; }", ""),
    ("chain i { type filter hook input priority 0; policy drop; ip saddr { 10.0.0.0/8, 240.0.0.0/4 } accept; }", ""),
    ("chain i { type filter hook input priority 0; policy drop; ip saddr . udp dport { 240.83.0.0/16 . 4789 } accept; }", ""),
    ("chain i { type filter hook input priority 0; policy drop; ip6 saddr fe80::/10 accept; limit rate 5/second log; }", "tunnel"),
];

#[tokio::test]
async fn what_a_firewall_does_with_ours_is_known_from_its_rules() {
    let world = World::new();
    world.at(
        Place::Host,
        "ip link add eth0 type veth peer name far0; ip link set far0 up; ip link set eth0 up",
    );
    world.at(Place::Host, "ip addr add 192.0.2.7/24 dev eth0; ip route add default via 192.0.2.1");
    world.at(Place::Host, "ip tuntap add sw-wg0 mode tun");
    for (rules, wanted) in FIREWALLS {
        world.at(Place::Host, &format!("nft 'table inet fw {{ {rules}\n }}'"));
        // a new driver checks the rules at once
        let kernel = world.kernel();
        assert_eq!(kernel.apply(forwarding()).await.unwrap().problems, [], "{rules}");
        assert_eq!(accepted(&world), *wanted, "{rules}");
        world.at(Place::Host, "nft delete table inet fw");
    }
}

/// A firewall with rules for swarmd's devices drops their packets on purpose.
#[tokio::test]
async fn a_firewall_that_is_about_us_is_named_and_left_alone() {
    let world = World::new();
    world.at(Place::Host, WAY_OUT);
    let kernel = Kernel::open(Settings { look: Duration::from_millis(200), ..world.settings() }).unwrap();
    kernel.apply(forwarding()).await.unwrap();
    let watched = kernel.problems();
    for rules in ["oifname \"sw-*\" drop", "iifname \"sw-ing\" accept; ip daddr 10.0.0.0/8 drop; drop"] {
        let chain = "type filter hook forward priority 0; policy accept;";
        world.at(Place::Host, &format!("nft 'table inet fw {{ chain f {{ {chain} {rules}; }}; }}'"));
        wait_for(rules, || watched.borrow().iter().any(|p| p.text.contains("published ports do not work")));
        assert_eq!(accepted(&world), "", "{rules}");
        let text = watched.borrow()[0].text.clone();
        let cure = text.split_once("allow swarmd's traffic (").unwrap().1.split_once("), or").unwrap().0;
        world.at(Place::Host, cure);
        wait_for("the problem to go", || watched.borrow().is_empty());
        world.at(Place::Host, "nft delete table inet fw");
    }
}

#[tokio::test]
async fn what_comes_out_of_the_tunnel_is_accepted() {
    let world = World::new();
    let nft = |line: &str| world.at(Place::Host, &format!("nft '{line}'"));
    nft("add table inet f; add chain inet f input { type filter hook input priority 0; policy drop; }");
    let kernel = Kernel::open(Settings { look: Duration::from_millis(200), ..world.settings() }).unwrap();
    kernel.apply(Plan::default()).await.unwrap();
    assert_eq!(accepted(&world), "", "there is no tunnel");
    world.at(Place::Host, "ip tuntap add sw-wg0 mode tun");
    for other in [
        "insert rule inet f input iifname \"sw-wg0\" accept",
        "add rule inet f input udp dport 4789 accept",
        "add rule inet f input udp dport { 53, 4789 } accept",
        "add rule inet f input iifname { eth9, sw-wg0 } accept",
    ] {
        wait_for("the rule", || accepted(&world) == "tunnel");
        nft(other);
        wait_for("the rule to go", || accepted(&world).is_empty());
        nft("flush chain inet f input");
    }
    assert_eq!(*kernel.problems().borrow(), []);
}

/// Important parts of the rules that firewalld 1.3 creates.
const FIREWALLD: &str = "table inet firewalld {
  chain filter_INPUT { type filter hook input priority 10; policy accept;
    ct state { established, related } accept; ct status dnat accept; iifname lo accept; ct state invalid drop
    jump filter_INPUT_ZONES; reject with icmpx admin-prohibited; }
  chain filter_INPUT_ZONES { goto filter_IN_public; }
  chain filter_IN_public { jump filter_IN_public_allow; meta l4proto { icmp, ipv6-icmp } accept
    reject with icmpx admin-prohibited; }
  chain filter_IN_public_allow { tcp dport 22 accept; ip6 daddr fe80::/64 udp dport 546 accept; }
  chain filter_IN_trusted { jump filter_IN_public_allow; accept; }
}";

#[tokio::test]
async fn firewalld_writes_its_table_anew_and_gets_the_rule_again() {
    let world = World::new();
    let nft = |line: &str| world.at(Place::Host, &format!("nft '{line}'"));
    nft(FIREWALLD);
    world.at(Place::Host, "ip tuntap add sw-wg0 mode tun");
    let kernel = Kernel::open(Settings { look: Duration::from_millis(200), ..world.settings() }).unwrap();
    kernel.apply(Plan::default()).await.unwrap();
    let zones = "chain inet firewalld filter_INPUT_ZONES";
    for own in [
        "insert rule inet firewalld filter_INPUT_ZONES iifname \"sw-wg0\" goto filter_IN_trusted".to_owned(),
        "add rule inet firewalld filter_IN_public_allow udp dport 4789 accept".to_owned(),
        "add rule inet firewalld filter_IN_public_allow ip saddr 240.83.0.0/16 accept".to_owned(),
        format!("flush {zones}; add rule inet firewalld filter_INPUT_ZONES goto filter_IN_trusted"),
    ] {
        wait_for("the rule", || accepted(&world) == "tunnel");
        nft(&own);
        wait_for("the rule to go", || accepted(&world).is_empty());
        nft(&format!("delete table inet firewalld; {FIREWALLD}"));
    }
}

/// Rules of iptables, and the accept rules that they need.
const IPTABLES: &[(&[&str], &str)] = &[
    // the default rules of Red Hat's systems
    (
        &[
            "-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
            "-A INPUT -p icmp -j ACCEPT",
            "-A INPUT -i lo -j ACCEPT",
            "-A INPUT -p tcp -m conntrack --ctstate NEW -m tcp --dport 22 -j ACCEPT",
            "-A INPUT -j REJECT --reject-with icmp-host-prohibited",
            "-A FORWARD -j REJECT --reject-with icmp-host-prohibited",
        ],
        "from to tunnel",
    ),
    // the rules of ufw for `allow 80,443/tcp`, and for a range that contains VXLAN's port
    (&["-P INPUT DROP", "-A INPUT -p tcp -m multiport --dports 80,443 -j ACCEPT"], "tunnel"),
    (&["-P INPUT DROP", "-A INPUT -p udp -m multiport --dports 53,4700:4800 -j ACCEPT"], ""),
    (&["-N own", "-A INPUT -j own", "-A own -m addrtype --dst-type LOCAL -j RETURN", "-A own -j DROP"], ""),
    // the rules of Docker
    (
        &[
            "-P FORWARD DROP",
            "-A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
            "-A FORWARD -i docker0 ! -o docker0 -j ACCEPT",
            "-A FORWARD -m mark --mark 0x4000/0x4000 -j ACCEPT",
        ],
        "from to",
    ),
];

#[tokio::test]
async fn so_it_is_in_the_words_of_iptables() {
    let world = World::new();
    world.at(Place::Host, &format!("{WAY_OUT}; ip tuntap add sw-wg0 mode tun"));
    for (rules, wanted) in IPTABLES {
        rules.iter().for_each(|rule| drop(world.at(Place::Host, &format!("iptables-nft {rule}"))));
        assert_eq!(world.kernel().apply(forwarding()).await.unwrap().problems, [], "{rules:?}");
        assert_eq!(accepted(&world), *wanted, "{rules:?}");
        world.at(Place::Host, "nft flush ruleset");
    }
}
