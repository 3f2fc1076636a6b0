//! Tests the planner's rules with packets: `ip` and `nft` apply the plans in namespaces, and packets are sent.
//! Needs root.

mod lab;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use lab::{CLIENT, Lab, vxlan};
use swarm_types::network::NetworkDriver;
use swarm_types::network::endpoint::{Balance, Listener, Port, Protocol, PublishMode};
use swarm_worker_network_plan::address::vtep_mac;
use swarm_worker_network_plan::testing::{World, facts, port};

const NODES: [&str; 3] = ["10.200.0.1", "10.200.0.2", "10.200.0.3"];
const INGRESS: [&str; 2] = ["10.255.0.0/16", "fd53:255::/64"];
const APP: [&str; 2] = ["10.0.1.0/24", "fd53:1::/64"];

/// Creates three nodes, an ingress network, a network `app`, and a client task `cl` on node 1.
fn world() -> World {
    let mut world = World::new(&NODES, &INGRESS);
    for (index, node) in &mut world.nodes {
        node.host_addrs.push(format!("fd53:200::{index}").parse().unwrap());
    }
    world.network("ingress", 4096, &INGRESS, |network| network.ingress = true);
    world.network("app", 4097, &APP, |_| {});
    world.service("client", "app", &[], |_| {});
    world.task(
        "cl",
        "client",
        1,
        &[("app", "10.0.1.20,fd53:1::20"), ("ingress", "10.255.0.20,fd53:255::20")],
    );
    world
}

/// Adds a service with ports 80, tcp and udp, and a task `t<node>` on each of these nodes.
fn web(world: &mut World, nodes: &[u16]) {
    world.service("web", "app", &["10.0.1.100", "fd53:1::100"], |_| {});
    world.service("web", "ingress", &[], |service| {
        let port = |protocol| port(protocol, 80, 9000, PublishMode::Ingress);
        service.ports = vec![port(Protocol::Tcp), port(Protocol::Udp)];
    });
    for i in nodes {
        let (app, ingress) = (format!("10.0.1.1{i},fd53:1::1{i}"), format!("10.255.0.1{i},fd53:255::1{i}"));
        world.task(&format!("t{i}"), "web", *i, &[("app", &app), ("ingress", &ingress)]);
    }
}

fn all_hosts(lab: &Lab, from: &str, host: &str, port: u16, want: [&str; 2]) {
    let addrs = [format!("10.200.0.{host}"), format!("fd53:200::{host}")];
    for (addr, want) in addrs.iter().zip(want) {
        for protocol in ["tcp", "udp"] {
            let got = lab.call(from, protocol, addr, port);
            assert_eq!(got, want, "{from} calls {addr} {port}/{protocol}");
        }
    }
}

#[test]
fn a_published_port_answers_everywhere_and_the_task_sees_who_calls() {
    let mut world = world();
    web(&mut world, &[3]);
    let lab = Lab::new("i", 3);
    lab.build(&world, &facts());
    lab.serve("t3", 9000);
    let entry = |i: u16| [format!("t3 10.255.3.{}", 232 + i), format!("t3 fd53:255::{:x}", 1000 + i)];
    for host in ["1", "2", "3"] {
        let [v4, v6] = CLIENT.map(|addr| format!("t3 {addr}"));
        all_hosts(&lab, "c", host, 80, [&v4, &v6]);
    }
    // The task sees the address of the node that connects, at the node's own address and at that of another node.
    for (from, to) in [("h1", "1"), ("h3", "3"), ("h1", "2"), ("h1", "3"), ("h3", "1")] {
        let own = [format!("t3 10.200.0.{}", &from[1..]), format!("t3 fd53:200::{}", &from[1..])];
        all_hosts(&lab, from, to, 80, [&own[0], &own[1]]);
    }
    for (i, host) in [(1, "h1"), (3, "h3")] {
        for protocol in ["tcp", "udp"] {
            assert_eq!(lab.call(host, protocol, "127.0.0.1", 80), entry(i)[0], "{host} {protocol}");
        }
    }
}

#[test]
fn a_task_that_calls_a_port_is_seen_as_itself() {
    let mut world = world();
    web(&mut world, &[3]);
    world.service("near", "ingress", &[], |service| {
        let port = |protocol| port(protocol, 81, 9000, PublishMode::Ingress);
        service.ports = vec![port(Protocol::Tcp), port(Protocol::Udp)];
    });
    world.task("n1", "near", 1, &[("ingress", "10.255.0.51,fd53:255::51")]);
    let program = |addr: &str| Listener { protocol: Protocol::Tcp, port: 81, addr: addr.parse().unwrap() };
    world.nodes.get_mut(&2).unwrap().listeners = [program("0.0.0.0")].into();
    let lab = Lab::new("s", 3);
    lab.build(&world, &facts());
    ["t3", "n1"].into_iter().for_each(|ns| lab.serve(ns, 9000));
    for host in ["1", "2", "3"] {
        all_hosts(&lab, "cl", host, 80, ["t3 10.255.0.20", "t3 fd53:255::20"]);
        all_hosts(&lab, "t3", host, 80, ["t3 10.255.3.235", "t3 fd53:255::3eb"]);
    }
    // A task on the same node is reached, too.
    for host in ["1", "3"] {
        all_hosts(&lab, "cl", host, 81, ["n1 10.255.0.20", "n1 fd53:255::20"]);
        all_hosts(&lab, "t3", host, 81, ["n1 10.255.0.13", "n1 fd53:255::13"]);
    }
    // A port that a program of another node uses is left to that node: the connection leaves this node (and the
    // other one forwards it to the task, as no program runs here).
    assert_eq!(lab.call("cl", "tcp", "10.200.0.2", 81), "n1 10.200.0.1");
    assert_eq!(lab.call("cl", "tcp", "fd53:200::2", 81), "n1 fd53:255::20");
    assert_eq!(lab.call("cl", "udp", "10.200.0.2", 81), "n1 10.255.0.20");
    // One socket sends to two nodes with the same task: each answer comes from the address that was used.
    let answers = lab.call_both("cl", ["10.200.0.1:80", "10.200.0.3:80"]);
    assert_eq!(answers, ["10.200.0.1:80 t3 10.255.0.20", "10.200.0.3:80 t3 10.255.0.20"]);
    // The task has just gone, and rules still lead to it: the client is refused at once.
    lab.sh(&format!(
        "ip -n {ns} route del 10.255.0.51; ip -n {ns} -6 route del fd53:255::51",
        ns = lab.ns("h1-ingress")
    ));
    for to in ["10.200.0.1", "fd53:200::1", "10.200.0.3", "fd53:200::3"] {
        assert_eq!(lab.call("cl", "tcp", to, 81), "ConnectionRefused", "{to}");
    }
    assert_eq!(lab.call("c", "tcp", "10.200.0.1", 81), "ConnectionRefused");
    // The task's own node has removed it from its rules already, other nodes have not.
    lab.sh(&format!(
        "ip netns exec {ns} nft 'delete element ip sw_ing here {{ 10.255.0.51 }}; \
         delete element ip6 sw_ing here {{ fd53:255::51 }}'",
        ns = lab.ns("h1-ingress")
    ));
    for to in ["10.200.0.3", "fd53:200::3"] {
        assert_eq!(lab.call("c", "tcp", to, 81), "ConnectionRefused", "{to}");
    }
}

#[test]
fn a_task_reaches_the_world_and_is_reached_by_its_ports_only() {
    let mut world = world();
    web(&mut world, &[1, 3]);
    world.network("inside", 4099, &["10.0.3.0/24"], |network| network.internal = true);
    world.service("inner", "inside", &[], |_| {});
    world.service("inner", "ingress", &[], |service| {
        service.ports = vec![port(Protocol::Tcp, 82, 9000, PublishMode::Ingress)];
    });
    world.task("in1", "inner", 1, &[("inside", "10.0.3.5"), ("ingress", "10.255.0.31")]);
    let lab = Lab::new("w", 3);
    lab.build(&world, &facts());
    ["t1", "t3", "in1", "c", "h1"].into_iter().for_each(|ns| lab.serve(ns, 9000));
    // Connections to the outside have the node's address.
    assert_eq!(lab.call("cl", "tcp", CLIENT[0], 9000), "c 10.200.0.1");
    assert_eq!(lab.call("cl", "udp", CLIENT[1], 9000), "c fd53:200::1");
    // A task on an internal network is reached by its port, and cannot connect to the outside.
    assert_eq!(lab.call("c", "tcp", "10.200.0.2", 82), format!("in1 {}", CLIENT[0]));
    assert_ne!(lab.call("in1", "tcp", CLIENT[0], 9000), "c 10.200.0.1");
    assert!(!lab.call("in1", "udp", CLIENT[0], 9000).starts_with('c'));
    // Tasks do not reach each other on the ingress network.
    for to in ["10.255.0.11", "10.255.0.13", "fd53:255::11", "fd53:255::13"] {
        let got = lab.call("cl", "udp", to, 9000);
        assert!(!got.starts_with('t'), "{to}: {got}");
    }
    // A host that uses a node as its router does not reach tasks either.
    lab.sh(&format!("ip -n {} route add 10.255.0.0/16 via 10.200.0.1", lab.ns("u")));
    for to in ["10.255.0.11", "10.255.0.13"] {
        let got = lab.call("c", "udp", to, 9000);
        assert!(!got.starts_with('t'), "{to}: {got}");
    }
    // As with Docker's bridge, a task reaches programs that listen on all addresses of its node.
    assert_eq!(lab.call("cl", "tcp", "10.200.0.1", 9000), "h1 10.255.0.20");
}

#[test]
fn a_virtual_address_leads_to_serving_tasks() {
    let mut world = world();
    web(&mut world, &[1, 2, 3]);
    world.endpoint("t2", "app", |task| task.serving = false);
    world.service("own", "app", &["10.0.1.101", "fd53:1::101"], |_| {});
    world.task("o1", "own", 1, &[("app", "10.0.1.31,fd53:1::31")]);
    world.service("sticky", "app", &["10.0.1.102", "fd53:1::102"], |s| s.balance = Balance::Sticky);
    for i in [1, 2, 3] {
        world.task(&format!("s{i}"), "sticky", i, &[("app", &format!("10.0.1.4{i},fd53:1::4{i}"))]);
    }
    world.service("empty", "app", &["10.0.1.103", "fd53:1::103"], |_| {});
    let lab = Lab::new("v", 3);
    lab.build(&world, &facts());
    ["t1", "t2", "t3", "o1", "s1", "s2", "s3"].into_iter().for_each(|ns| lab.serve(ns, 9000));
    for (vip, caller) in [("10.0.1.100", "10.0.1.20"), ("fd53:1::100", "fd53:1::20")] {
        for protocol in ["tcp", "udp"] {
            let mut got: Vec<_> = (0..24).map(|_| lab.call("cl", protocol, vip, 9000)).collect();
            got.sort();
            got.dedup();
            assert_eq!(got, [format!("t1 {caller}"), format!("t3 {caller}")], "{vip} {protocol}");
        }
    }
    // The task connects to itself.
    assert_eq!(lab.call("o1", "tcp", "10.0.1.101", 9000), "o1 10.0.1.1");
    assert_eq!(lab.call("o1", "udp", "fd53:1::101", 9000), "o1 fd53:1::1");
    for vip in ["10.0.1.102", "fd53:1::102"] {
        let mut got: Vec<_> = (0..12).map(|_| lab.call("cl", "tcp", vip, 9000)).collect();
        got.dedup();
        assert_eq!(got.len(), 1, "{got:?}");
    }
    // Without a serving task, clients are refused at once.
    for vip in ["10.0.1.103", "fd53:1::103", "10.0.1.99", "fd53:1::99"] {
        let got = lab.call("cl", "tcp", vip, 9000);
        assert_eq!(got, "ConnectionRefused", "{vip}");
    }
}

/// Such a segment was answered with a reset: "connection reset by peer" in the middle of large transfers.
#[test]
fn a_segment_beyond_the_window_ends_no_connection() {
    let mut world = world();
    web(&mut world, &[3]);
    let lab = Lab::new("r", 3);
    lab.build(&world, &facts());
    lab.echo("t3", 9000);
    let echo = |stream: &mut TcpStream| {
        let mut buffer = [0; 4];
        stream.write_all(b"ping").and_then(|()| stream.read_exact(&mut buffer)).map(|()| buffer)
    };
    for (from, to, port) in [
        ("cl", "10.0.1.100", 9000),
        ("cl", "fd53:1::100", 9000),
        ("c", "10.200.0.1", 80),
        ("c", "fd53:200::1", 80),
        ("c", "10.200.0.3", 80),
    ] {
        let mut stream = lab.connect(from, to, port);
        for sender in [from, "t3"] {
            assert_eq!(echo(&mut stream).ok(), Some(*b"ping"), "{from} to {to}");
            // Changes the sequence number of the next segment.
            let nft = format!("ip netns exec {} nft", lab.ns(sender));
            lab.sh(&format!(
                "{nft} 'add table inet beyond; add chain inet beyond out {{ type filter hook output priority 0; }}; \
                 add rule inet beyond out tcp flags & (syn|rst) == 0 tcp flags psh tcp sequence set 1 counter'"
            ));
            stream.write_all(b"ping").unwrap();
            let sent = || !lab.sh(&format!("{nft} list table inet beyond")).contains("packets 0 ");
            let start = Instant::now();
            while !sent() {
                assert!(start.elapsed() < Duration::from_secs(10), "{sender} sends nothing");
            }
            lab.sh(&format!("{nft} delete table inet beyond"));
            // The sender repeats the segment unchanged.
            let mut buffer = [0; 4];
            let received = stream.read_exact(&mut buffer).map(|()| buffer);
            assert_eq!(received.map_err(|err| err.kind()), Ok(*b"ping"), "{from} to {to}, beyond: {sender}");
        }
    }
}

/// Removes the rules that keep the programs of a host from sending what only its kernel may.
fn let_programs_forge(lab: &Lab, host: &str) {
    lab.sh(&format!("ip netns exec {} nft flush chain ip sw_host c_raw_out", lab.ns(host)));
}

/// Packets that a task sends to another node's VXLAN port would arrive there with the address of its own node.
#[test]
fn tasks_do_not_get_into_networks_of_other_nodes() {
    let mut world = world();
    web(&mut world, &[1]);
    world.network("far", 4100, &["10.0.5.0/24"], |_| {});
    for node in [2, 3] {
        let (far, ingress) = (format!("10.0.5.1{node}"), format!("10.255.0.1{node}"));
        world.task(&format!("t{node}"), "db", node, &[("far", &far), ("ingress", &ingress)]);
    }
    let lab = Lab::new("g", 3);
    lab.build(&world, &facts());
    // All nodes of this test have all networks: remove this one from node 1.
    lab.sh(&format!("ip netns exec {} nft delete element ip sw_host overlays '{{ 4100 }}'", lab.ns("h1")));
    let received = lab.capture("t3", "10.0.5.13", 7, "from a node");
    let mac = vtep_mac(4100, 3).0;
    let forged = |data: &[u8]| vxlan(4100, mac, [10, 0, 5, 12], [10, 0, 5, 13], 7, data);
    lab.send("t1", "10.255.0.11", "10.200.0.3", 4789, forged(b"from a task"));
    let_programs_forge(&lab, "h2");
    lab.send("h2", "10.200.0.2", "10.200.0.3", 4789, forged(b"from a node"));
    assert_eq!(received.all(), ["from a node"]);
}

#[test]
fn forged_and_spoofed_packets_are_dropped() {
    let mut world = world();
    web(&mut world, &[1, 3]);
    let lab = Lab::new("f", 3);
    lab.build(&world, &facts());
    let mac = vtep_mac(4097, 1).0;
    let received = lab.capture("t1", "10.0.1.11", 7, "from a node");
    let forged = |data: &[u8]| vxlan(4097, mac, [10, 0, 1, 13], [10, 0, 1, 11], 7, data);
    lab.send("c", CLIENT[0], "10.200.0.1", 4789, forged(b"from outside"));
    lab.send("c", CLIENT[1], "fd53:200::1", 4789, forged(b"from outside"));
    let sent = lab.try_send("h2", "10.200.0.2", "10.200.0.1", 4789, forged(b"from a program"));
    assert_eq!(sent.unwrap_err().kind(), std::io::ErrorKind::PermissionDenied);
    // The same bytes do arrive from a node's address: only the address was wrong.
    let_programs_forge(&lab, "h2");
    lab.send("h2", "10.200.0.2", "10.200.0.1", 4789, forged(b"from a node"));
    assert_eq!(received.all(), ["from a node"]);
    // The task uses another address of its network, towards a task on its own node and on another node.
    for (task, to) in [("t1", "10.0.1.11"), ("t3", "10.0.1.13")] {
        lab.sh(&format!("ip -n {} addr replace 10.0.1.77/32 dev lo", lab.ns("cl")));
        let received = lab.capture(task, to, 8, "mine");
        lab.send("cl", "10.0.1.77", to, 8, b"spoofed".to_vec());
        lab.send("cl", "10.0.1.20", to, 8, b"mine".to_vec());
        assert_eq!(received.all(), ["mine"]);
    }
    // Without `nodad` the address is tentative at first, and cannot be bound.
    lab.sh(&format!("ip -n {} addr replace fd53:1::77/128 dev lo nodad", lab.ns("cl")));
    let received = lab.capture("t3", "fd53:1::13", 8, "mine");
    lab.send("cl", "fd53:1::77", "fd53:1::13", 8, b"spoofed".to_vec());
    lab.send("cl", "fd53:1::20", "fd53:1::13", 8, b"mine".to_vec());
    assert_eq!(received.all(), ["mine"]);
    // Connections to the outside are possible with the task's own address only.
    let received = lab.capture("c", CLIENT[0], 8, "mine");
    lab.send("cl", "10.0.1.20", CLIENT[0], 8, b"spoofed".to_vec());
    lab.send("cl", "10.255.0.20", CLIENT[0], 8, b"mine".to_vec());
    assert_eq!(received.all(), ["mine"]);
}

#[test]
fn networks_with_the_same_subnet_never_meet() {
    let mut world = world();
    world.network("other", 4098, &APP, |_| {});
    for (network, service) in [("app", "a"), ("other", "b")] {
        world.service(service, network, &["10.0.1.100", "fd53:1::100"], |_| {});
        let addrs = |n: u16| format!("10.0.1.{n},fd53:1::{n}");
        for node in [1, 3] {
            world.task(&format!("{service}{node}"), service, node, &[(network, &addrs(40 + node))]);
        }
        world.task(&format!("c{service}"), &format!("c{service}"), 1, &[(network, &addrs(60))]);
    }
    let lab = Lab::new("o", 3);
    lab.build(&world, &facts());
    ["a1", "a3", "b1", "b3"].into_iter().for_each(|ns| lab.serve(ns, 9000));
    for service in ["a", "b"] {
        let caller = format!("c{service}");
        for node in [1, 3] {
            let got = lab.call(&caller, "tcp", &format!("10.0.1.{}", 40 + node), 9000);
            assert_eq!(got, format!("{service}{node} 10.0.1.60"));
            let got = lab.call(&caller, "udp", &format!("fd53:1::{}", 40 + node), 9000);
            assert_eq!(got, format!("{service}{node} fd53:1::60"));
        }
        for _ in 0..8 {
            let got = lab.call(&caller, "tcp", "10.0.1.100", 9000);
            assert!(got.starts_with(service), "{got}");
        }
    }
}

#[test]
fn an_encrypted_network_uses_the_tunnel_or_nothing() {
    let mut world = world();
    world.network("secret", 4100, &["10.0.4.0/24", "fd53:4::/64"], |network| network.encrypted = true);
    for node in [1, 2, 3] {
        let addrs = format!("10.0.4.1{node},fd53:4::1{node}");
        world.task(&format!("x{node}"), "x", node, &[("secret", &addrs)]);
    }
    let lab = Lab::new("e", 3);
    lab.build(&world, &facts());
    lab.serve("x3", 9000);
    // Counts unencrypted packets between the hosts.
    lab.sh(&format!(
        "ip netns exec {} nft -f - <<'END'\ntable bridge seen {{\n chain c {{\n \
         type filter hook prerouting priority 0\n iifname \"h*\" ip protocol udp udp dport 4789 counter\n }}\n}}\nEND\n",
        lab.ns("u")
    ));
    let seen = || {
        let text = lab.sh(&format!("ip netns exec {} nft list table bridge seen", lab.ns("u")));
        text.split("packets ").nth(1).and_then(|t| t.split(' ').next()).unwrap().parse::<u32>().unwrap()
    };
    assert_eq!(lab.call("x1", "tcp", "10.0.4.13", 9000), "x3 10.0.4.11");
    assert_eq!(lab.call("x1", "udp", "fd53:4::13", 9000), "x3 fd53:4::11");
    assert_eq!(seen(), 0);
    // A node sends a packet of the network outside of the tunnel: no node accepts it, and the sender drops it.
    let mac = vtep_mac(4100, 1).0;
    let forged = |data: &[u8]| vxlan(4100, mac, [10, 0, 4, 13], [10, 0, 4, 11], 7, data);
    let received = lab.capture("x1", "10.0.4.11", 7, "through");
    lab.send("c", CLIENT[0], "10.200.0.1", 4789, forged(b"around"));
    let sent = lab.try_send("h2", "240.83.0.2", "240.83.0.1", 4789, forged(b"from a program"));
    assert_eq!(sent.unwrap_err().kind(), std::io::ErrorKind::PermissionDenied);
    let_programs_forge(&lab, "h2");
    lab.send("h2", "240.83.0.2", "240.83.0.1", 4789, forged(b"through"));
    assert_eq!(received.all(), ["through"]);
    let before = seen();
    let sent = lab.call("h2", "udp", "10.200.0.1", 4789);
    assert!(!sent.starts_with('x'));
    let clear = seen();
    assert!(clear > before, "packets of other networks pass");
    lab.sh(&format!("ip netns exec {} nft add rule ip sw_host c_last counter", lab.ns("h2")));
    let socket = lab.ns("h2");
    lab.sh(&format!("ip -n {socket} link set sw-wg0 down"));
    // Without the tunnel the packets would take the default route: all of them are dropped.
    let got = lab.call("x2", "udp", "10.0.4.13", 9000);
    assert!(!got.starts_with('x'), "{got}");
    assert_eq!(seen(), clear);
}

#[test]
fn a_port_with_sources_admits_only_those() {
    let mut world = world();
    world.service("web", "ingress", &[], |service| {
        let lists = [(80, "10.201.0.0/24,fd53:201::2,10.255.0.20"), (81, "10.200.0.2")];
        for (number, list) in lists {
            for protocol in [Protocol::Tcp, Protocol::Udp] {
                let port = Port { is_restricted: true, ..port(protocol, number, 9000, PublishMode::Ingress) };
                service.sources.set(&port, &swarm_types::network::port_source::parse(list).unwrap());
                service.ports.push(port);
            }
        }
    });
    world.task("t3", "web", 3, &[("ingress", "10.255.0.13,fd53:255::13")]);
    let lab = Lab::new("sa", 3);
    lab.build(&world, &facts());
    lab.serve("t3", 9000);
    let [v4, v6] = CLIENT.map(|addr| format!("t3 {addr}"));
    all_hosts(&lab, "c", "1", 80, [&v4, &v6]);
    for (from, protocol, to, port, expected) in [
        ("h2", "tcp", "10.200.0.1", 81, "t3 10.200.0.2"),
        ("c", "tcp", "10.200.0.1", 81, "TimedOut"),
        ("c", "udp", "10.200.0.3", 81, "WouldBlock"),
        ("h2", "tcp", "fd53:200::1", 81, "TimedOut"),
        // The host itself is admitted.
        ("h1", "tcp", "10.200.0.1", 81, "t3 10.200.0.1"),
        // Tasks are checked by their own address, also if they connect to another node.
        ("cl", "tcp", "10.200.0.2", 80, "t3 10.255.0.20"),
        ("cl", "tcp", "10.200.0.2", 81, "TimedOut"),
    ] {
        assert_eq!(lab.call(from, protocol, to, port), expected, "{from} calls {to} {port}/{protocol}");
    }
}

#[test]
fn a_shorter_list_of_sources_holds_for_existing_connections() {
    let mut world = world();
    world.service("web", "ingress", &[], |service| {
        let port = Port { is_restricted: true, ..port(Protocol::Tcp, 80, 9000, PublishMode::Ingress) };
        service.sources.set(&port, &swarm_types::network::port_source::parse(CLIENT[0]).unwrap());
        service.ports.push(port);
    });
    world.task("t3", "web", 3, &[("ingress", "10.255.0.13,fd53:255::13")]);
    let lab = Lab::new("sb", 3);
    lab.build(&world, &facts());
    lab.echo("t3", 9000);
    let mut stream = lab.connect("c", "10.200.0.1", 80);
    stream.write_all(b"a").unwrap();
    stream.read_exact(&mut [0]).unwrap();
    // The chain of a list without the client.
    let chain = "ip sw_host f_tcp_80";
    lab.sh(&format!("ip netns exec {} nft 'flush chain {chain}; add rule {chain} drop'", lab.ns("h1")));
    stream.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    stream.write_all(b"b").unwrap();
    assert_eq!(stream.read_exact(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn ports_of_one_node_and_of_one_address() {
    let mut world = world();
    let of = |published, target, mode| port(Protocol::Tcp, published, target, mode);
    world.service("web", "ingress", &[], |service| {
        let on = |ip: &str, published| Port {
            host_ip: Some(ip.parse().unwrap()),
            ..of(published, 9000, PublishMode::Ingress)
        };
        service.ports = vec![on("10.200.0.1", 81), on("127.0.0.1", 82), on("fd53:200::1", 83)];
        // Every task has this port, but only one node has the address.
        let only = Port { host_ip: Some("10.200.0.3".parse().unwrap()), ..of(84, 9000, PublishMode::Host) };
        service.ports.push(only);
    });
    for i in [1, 3] {
        let ingress = format!("10.255.0.1{i},fd53:255::1{i}");
        world.task(&format!("t{i}"), "web", i, &[("ingress", &ingress)]);
        let task = world.tasks.get_mut(&format!("t{i}").into()).unwrap();
        let only = Port { host_ip: Some("10.200.0.3".parse().unwrap()), ..of(84, 9000, PublishMode::Host) };
        task.1.ports = vec![of(8081, 9000, PublishMode::Host), only];
    }
    // On node 1, only the task of node 3 serves the ports on single addresses.
    world.endpoint("t1", "ingress", |task| task.serving = false);
    let lab = Lab::new("h", 3);
    lab.build(&world, &facts());
    ["t1", "t3"].into_iter().for_each(|ns| lab.serve(ns, 9000));
    let client = |task: &str, n: usize| format!("{task} {}", CLIENT[n]);
    let refused = "ConnectionRefused";
    for (at, port, want) in [
        ("10.200.0.3", 8081, client("t3", 0)),
        ("fd53:200::3", 8081, client("t3", 1)),
        // There is no task, or none that serves.
        ("10.200.0.2", 8081, refused.into()),
        ("10.200.0.1", 8081, refused.into()),
        ("10.200.0.1", 81, client("t3", 0)),
        ("fd53:200::1", 81, refused.into()),
        ("10.200.0.3", 81, refused.into()),
        ("10.200.0.1", 82, refused.into()),
        ("fd53:200::1", 83, client("t3", 1)),
        ("10.200.0.1", 83, refused.into()),
    ] {
        assert_eq!(lab.call("c", "tcp", at, port), want, "{at} {port}");
    }
    assert_eq!(lab.call("h1", "tcp", "127.0.0.1", 82), "t3 10.255.3.233");
    assert_eq!(lab.call("h3", "tcp", "127.0.0.1", 8081), "t3 10.255.3.235");
    assert_eq!(lab.call("h1", "tcp", "127.0.0.1", 81), refused);
    // From tasks: ports of all tasks, and of a single node's.
    for (from, at, port, want) in [
        ("cl", "10.200.0.1", 81, "t3 10.255.0.20"),
        ("t3", "10.200.0.1", 81, "t3 10.255.3.235"),
        ("cl", "10.200.0.3", 81, refused),
        ("cl", "10.200.0.3", 8081, "t3 10.200.0.1"),
        ("cl", "10.200.0.3", 84, "t3 10.200.0.1"),
        ("t3", "10.200.0.3", 8081, "t3 10.255.3.235"),
    ] {
        assert_eq!(lab.call(from, "tcp", at, port), want, "{from} calls {at} {port}");
    }
}

#[test]
fn a_task_does_not_reach_what_listens_on_127_0_0_1_of_its_node() {
    let world = world();
    let lab = Lab::new("g", 3);
    lab.build(&world, &facts());
    // Configures the task's namespace to send packets for 127.0.0.1 to the network, as an attacker would.
    lab.sh(&format!(
        "ip netns exec {ns} sh -c 'for d in all gw0; do echo 1 >/proc/sys/net/ipv4/conf/$d/route_localnet; done'\n\
         ip -n {ns} rule add pref 50 to 127.0.0.9 lookup 50\n\
         ip -n {ns} rule add pref 51 lookup local; ip -n {ns} rule del pref 0\n\
         ip -n {ns} route add 127.0.0.9 via 10.255.0.1 dev gw0 onlink src 10.255.0.20 table 50\n",
        ns = lab.ns("cl")
    ));
    // Configures the sandbox to route such packets, which it would drop otherwise.
    lab.sh(&format!(
        "ip netns exec {ns} sh -c 'for d in all; do echo 1 >/proc/sys/net/ipv4/conf/$d/route_localnet; done'\n\
         ip -n {ns} rule add pref 50 to 127.0.0.9 lookup 50\n\
         ip -n {ns} rule add pref 51 lookup local; ip -n {ns} rule del pref 0\n\
         ip -n {ns} route add 127.0.0.9 via 10.255.3.233 dev up0 onlink table 50\n",
        ns = lab.ns("h1-ingress")
    ));
    // Counts packets before swarmd's table, and after it.
    lab.sh(&format!(
        "ip netns exec {} nft -f - <<'END'\ntable ip seen {{\n counter came {{\n }}\n counter left {{\n }}\n \
         chain a {{\n type filter hook prerouting priority -400\n ip daddr 127.0.0.9 counter name came\n }}\n \
         chain b {{\n type filter hook prerouting priority -340\n ip daddr 127.0.0.9 counter name left\n }}\n}}\nEND\n",
        lab.ns("h1")
    ));
    lab.send("cl", "10.255.0.20", "127.0.0.9", 7, b"x".to_vec());
    let packets = |counter: &str| {
        let text = lab.sh(&format!("ip netns exec {} nft list counter ip seen {counter}", lab.ns("h1")));
        text.split("packets ").nth(1).and_then(|t| t.split(' ').next()).unwrap().parse::<u32>().unwrap()
    };
    let start = std::time::Instant::now();
    while packets("came") == 0 && start.elapsed() < std::time::Duration::from_secs(5) {}
    assert_eq!((packets("came"), packets("left")), (1, 0));
}

#[test]
fn names_are_resolved_at_127_0_0_11() {
    let world = world();
    let lab = Lab::new("n", 3);
    lab.build(&world, &facts());
    lab.serve("h1-app", 53);
    for protocol in ["udp", "tcp"] {
        // The gateway answers, and identifies the task by its address.
        assert_eq!(lab.call("cl", protocol, "127.0.0.11", 53), "h1-app 10.0.1.20");
        assert_eq!(lab.call("cl", protocol, "10.0.1.1", 53), "h1-app 10.0.1.20");
        assert_eq!(lab.call("cl", protocol, "fd53:1::1", 53), "h1-app fd53:1::20");
    }
}

#[test]
fn bridge_and_macvlan() {
    let mut world = world();
    world.network("local", 0, &["10.0.5.0/24"], |network| network.driver = NetworkDriver::Bridge);
    world.network("lan", 0, &["10.200.0.0/24"], |network| {
        network.driver = NetworkDriver::Macvlan;
        network.options.insert("parent".into(), "eth0".into());
    });
    world.service("loc", "local", &["10.0.5.100"], |_| {});
    for (name, node) in [("b1", 1), ("b2", 1), ("b3", 3)] {
        world.task(name, "loc", node, &[("local", &format!("10.0.5.1{}", &name[1..]))]);
    }
    world.task("m1", "mac", 1, &[("lan", "10.200.0.50")]);
    let lab = Lab::new("b", 3);
    lab.build(&world, &facts());
    ["b1", "b2", "b3", "c", "m1"].into_iter().for_each(|ns| lab.serve(ns, 9000));
    assert_eq!(lab.call("b1", "tcp", "10.0.5.12", 9000), "b2 10.0.5.11");
    let mut got: Vec<_> = (0..16).map(|_| lab.call("b1", "tcp", "10.0.5.100", 9000)).collect();
    got.sort();
    got.dedup();
    assert_eq!(got, ["b1 10.0.5.1", "b2 10.0.5.11"]);
    assert_eq!(lab.call("b1", "tcp", "10.0.5.13", 9000), "ConnectionRefused", "it is on another node");
    // Another host of the site.
    assert_eq!(lab.call("h3", "tcp", "10.200.0.50", 9000), "m1 10.200.0.3");
}
