//! Router advertisements: the host keeps the routes of its routers when it begins to forward, and takes none from containers.

use swarm_types::network::node_network::bridge;

use super::node_networks::{attach, container};
use super::*;

/// Sends a router advertisement with a lifetime of half an hour.
const ADVERTISE: &str = "python3 -c \"
import socket, struct
s = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
wire = socket.if_nametoindex('wire')
s.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
s.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, wire)
s.sendto(struct.pack('!BBHBBHII', 134, 0, 0, 64, 0, 1800, 0, 0), ('ff02::1', 0, 0, wire))\" 2>&1";

/// Sends the same from `eth0` as an Ethernet frame, which needs `NET_RAW` but no IPv6 on the device.
const ADVERTISE_RAW: &str = "python3 -c \"
import socket, struct
addrs = b''.join(socket.inet_pton(socket.AF_INET6, addr) for addr in ['fe80::7', 'ff02::1'])
message = lambda checksum: struct.pack('!BBHBBHII', 134, 0, checksum, 64, 0, 1800, 0, 0)
checksum = -sum(struct.unpack('!24H', addrs + message(0)), 16 + socket.IPPROTO_ICMPV6) % 0xffff
header = struct.pack('!IHBB', 6 << 28, 16, socket.IPPROTO_ICMPV6, 255)
s = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
s.sendto(header + addrs + message(checksum), ('eth0', 0x86dd, 0, 0, bytes.fromhex('333300000001')))\" 2>&1";

#[test]
fn an_advertised_route_stays_when_the_first_port_is_published() {
    alone(|place| async move {
        let route = || here("ip -6 route show default dev under0");
        // The router's address is on this host too, which the kernel refuses by default.
        here("echo 1 > /proc/sys/net/ipv6/conf/under0/accept_ra_from_local");
        tokio::time::timeout(DEADLINE, async {
            while route().is_empty() {
                let output = here(ADVERTISE);
                tokio::time::sleep(Duration::from_millis(if output.is_empty() { 20 } else { 200 })).await;
            }
        })
        .await
        .expect("the kernel takes the route");
        let plane = place.open();
        let mut set = set();
        let own = Arc::make_mut(set.own.as_mut().unwrap());
        own.entry.push("fd53:255::2".parse().unwrap());
        let ingress = set.networks.get_mut(&"ingress".into()).unwrap();
        let subnet = ("fd53:255::/64".parse().unwrap(), "fd53:255::1".parse().unwrap());
        Arc::make_mut(&mut ingress.network).subnets.push(subnet);
        plane.apply(Arc::new(set)).await;
        let setting = |name: &str| here(&format!("cat /proc/sys/net/ipv6/conf/{name}"));
        assert_eq!((&*setting("all/forwarding"), &*setting("under0/accept_ra")), ("1\n", "2\n"));
        assert!(route().contains("proto ra"), "{:?}", route());
    });
}

#[test]
fn a_container_cannot_become_the_router_of_its_host() {
    alone(|place| async move {
        let plane = place.open();
        plane.apply(Arc::default()).await;
        let (namespace, _) = attach(&plane, &container("tool", &[])).await;
        let gateway = plane.of_node()[&bridge()].subnets[0].gateway;
        // The first reply shows that the pair carries packets, and the second that the host has handled the frame.
        let ping = format!("ping -c1 -w30 {gateway}");
        let (is_sent, output) = run(&namespace, &format!("{ping} && {ADVERTISE_RAW} && {ping}"));
        assert!(is_sent, "{output}");
        assert_eq!(here("ip -6 route show default"), "");
    });
}
