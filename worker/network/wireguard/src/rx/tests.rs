use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use nix::sys::eventfd::EventFd;
use proptest::prelude::*;

use super::*;
use crate::clock::{Pace, tick};
use crate::counter::Counters;
use crate::key::KeyPair;
use crate::peer::Peer;
use crate::session::{HANDSHAKES_PER_SECOND, OVERHEAD};
use crate::socket::Socket;
use crate::sys::Offload;
use crate::table::Wanted;

/// A node without threads, and with a device that drops everything.
struct Node {
    shared: Shared,
    wanted: Wanted,
    inbox: Inbox,
    number: u8,
}

fn key(number: u8) -> KeyPair {
    let mut secret = [1; 32];
    secret[1] = number;
    KeyPair::from_secret(&secret)
}

fn tunnel_address(number: u8) -> IpAddr {
    [10, 199, 0, number].into()
}

impl Node {
    fn new(number: u8) -> Self {
        let event = || EventFd::new().unwrap();
        let shared = Shared {
            tun: File::options().write(true).open("/dev/null").unwrap(),
            offload: Offload { udp: true },
            socket: Socket::bind("127.0.0.1:0".parse().unwrap()).unwrap(),
            addresses: vec![(tunnel_address(number), 16)],
            table: ArcSwap::from_pointee(Table::default()),
            count: Count::default(),
            stop: event(),
            stops: AtomicBool::new(false),
            hurry: event(),
            ended: event(),
        };
        let networks = vec![(tunnel_address(number), 16)];
        let wanted = Wanted::new(networks, vec![key(number)], 5).unwrap();
        Node { shared, wanted, inbox: Inbox::new(true), number }
    }

    fn peer(&self) -> Peer {
        Peer {
            keys: vec![key(self.number).public()],
            endpoint: self.shared.socket.local_addr().unwrap(),
            tunnel_addrs: vec![tunnel_address(self.number)],
        }
    }

    fn set_peers(&mut self, peers: Vec<Peer>) {
        self.wanted.set_peers(peers).unwrap();
        let table = self.wanted.table(&self.shared.table.load(), Instant::now());
        self.shared.table.store(Arc::new(table));
    }

    fn tick(&self) {
        let now = Instant::now();
        tick(&self.shared, &self.shared.table.load(), &mut Pace::new(now), now);
    }

    fn take(&mut self, from: SocketAddr, octets: &[u8], segment: usize) {
        let table = self.shared.table.load_full();
        batch(&self.shared, &table, &mut self.inbox, from, octets, segment);
        self.inbox.merger.flush(|_| {});
    }

    /// Returns the next datagram on the socket.
    fn next(&self) -> (SocketAddr, Vec<u8>) {
        let mut octets = vec![0; 65_536];
        let until = Instant::now() + Duration::from_secs(5);
        loop {
            if let Some(got) = self.shared.socket.receive(&mut octets, &mut [0; 64]).unwrap() {
                return (got.from, octets[..got.length].to_vec());
            }
            assert!(Instant::now() < until, "nothing came");
            std::thread::yield_now();
        }
    }

    fn counters(&self) -> Counters {
        self.shared.count.read()
    }

    fn address(&self) -> SocketAddr {
        self.shared.socket.local_addr().unwrap()
    }

    fn seal(&self, inner: &[u8]) -> Vec<u8> {
        let mut sealed = vec![0; inner.len() + OVERHEAD + HANDSHAKE_ROOM];
        let table = self.shared.table.load();
        let length = table.entries[0].ready().unwrap().lock().seal(inner, &mut sealed).unwrap();
        sealed.truncate(length);
        sealed
    }
}

/// Two nodes that know each other, and the messages of the handshake between them.
fn acquainted() -> (Node, Node, Vec<Vec<u8>>) {
    let (mut one, mut two) = (Node::new(1), Node::new(2));
    one.set_peers(vec![two.peer()]);
    two.set_peers(vec![one.peer()]);
    one.tick();
    let mut messages = Vec::new();
    let (from, initiation) = two.next();
    two.take(from, &initiation, initiation.len());
    let (from, response) = one.next();
    one.take(from, &response, response.len());
    let (from, keepalive) = two.next();
    two.take(from, &keepalive, keepalive.len());
    messages.extend([initiation, response, keepalive]);
    assert_eq!((one.counters().handshakes_done, two.counters().handshakes_done), (1, 1));
    (one, two, messages)
}

/// Returns an IPv4 packet with a correct header.
fn inner(from: u8, to: u8, payload: &[u8]) -> Vec<u8> {
    let mut packet = vec![0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, 17, 0, 0, 10, 199, 0, from, 10, 199, 0, to];
    packet.extend_from_slice(payload);
    let length = u16::try_from(packet.len()).unwrap();
    packet::put_u16(&mut packet, 2, length);
    packet::set_header_checksum(&mut packet, 20);
    packet
}

#[test]
fn handshakes_with_many_peers_are_spread_over_time_unless_packets_wait() {
    let (mut node, silent) = (Node::new(1), Node::new(2));
    let peer =
        |n| Peer { keys: vec![key(n).public()], tunnel_addrs: vec![tunnel_address(n)], ..silent.peer() };
    node.set_peers((2..62).map(peer).collect());
    let (shared, table, start) = (&node.shared, node.shared.table.load(), Instant::now());
    let mut pace = Pace::new(start);
    let mut run = |from_ms: u64, to_ms: u64| {
        for ms in (from_ms..=to_ms).step_by(100) {
            tick(shared, &table, &mut pace, start + Duration::from_millis(ms));
        }
        table.entries.iter().map(Entry::unanswered).collect::<Vec<_>>()
    };
    assert_eq!(run(0, 0).iter().sum::<u32>(), 16);
    assert_eq!(run(100, 2000).iter().sum::<u32>(), 26, "five a second");
    assert!(run(2100, 8800).iter().all(|tries| *tries == 1), "each peer has its turn before any has another");
    let mut node = Node::new(1);
    node.set_peers((2..62).map(peer).collect());
    node.tick();
    node.shared.table.load().entries[59].wait(&inner(1, 61, b"x"), &node.shared.socket, &node.shared.count);
    assert_eq!(node.counters().handshakes_begun, 17);
}

#[test]
fn a_packet_is_taken_once() {
    let (one, mut two, _) = acquainted();
    let sealed = one.seal(&inner(1, 2, b"hello"));
    two.take(one.address(), &sealed, sealed.len());
    two.take(one.address(), &sealed, sealed.len());
    assert_eq!((two.counters().received, two.counters().replayed), (1, 1));
}

#[test]
fn only_the_peers_addresses_may_send_and_only_ours_receive() {
    let (one, mut two, _) = acquainted();
    for (from, to) in [(3, 2), (2, 2), (1, 3), (1, 1)] {
        let sealed = one.seal(&inner(from, to, b"x"));
        two.take(one.address(), &sealed, sealed.len());
    }
    let counters = two.counters();
    assert_eq!((counters.received, counters.spoofed, counters.foreign_destination), (0, 2, 2));
}

#[test]
fn a_number_that_would_run_over_is_refused() {
    let (one, mut two, _) = acquainted();
    let mut sealed = one.seal(&inner(1, 2, b"x"));
    sealed[8..16].copy_from_slice(&u64::MAX.to_le_bytes());
    two.take(one.address(), &sealed, sealed.len());
    assert_eq!(two.counters().bad_datagram, 1);
}

#[test]
fn strangers_get_no_answer() {
    let (mut one, two, _) = acquainted();
    let mut stranger = Node::new(3);
    stranger.set_peers(vec![one.peer()]);
    stranger.tick();
    let (from, initiation) = one.next();
    one.take(from, &initiation, initiation.len());
    assert_eq!(one.counters().unknown_key, 1);
    // nor to a handshake that is meant for the key of another node
    one.take(two.address(), &initiation[..], 100);
    assert!(stranger.shared.socket.receive(&mut [0; 200], &mut [0; 64]).unwrap().is_none());
}

#[test]
fn a_repeated_handshake_does_not_end_the_session() {
    let (one, mut two, messages) = acquainted();
    two.take("127.0.0.1:9".parse().unwrap(), &messages[0], messages[0].len());
    assert_eq!((two.counters().replayed_handshake, two.counters().roamed), (1, 0));
    let sealed = one.seal(&inner(1, 2, b"x"));
    two.take(one.address(), &sealed, sealed.len());
    assert_eq!(two.counters().received, 1);
}

#[test]
fn a_flood_of_handshakes_is_answered_by_a_demand_and_a_peer_comes_through() {
    let (mut one, mut two, _) = acquainted();
    let mut flooder = Node::new(3);
    flooder.set_peers(vec![one.peer()]);
    // one handshake was used by `acquainted`
    let limit = HANDSHAKES_PER_SECOND - 1;
    for _ in 0..limit {
        flooder.shared.table.load().entries[0].hurry();
        flooder.tick();
        let (from, initiation) = one.next();
        one.take(from, &initiation, initiation.len());
    }
    assert_eq!((one.counters().unknown_key, one.counters().rate_limited), (limit, 0));

    // under load, `two` must prove its address with a cookie, and then succeeds
    two.set_peers(vec![]);
    two.set_peers(vec![one.peer()]);
    two.tick();
    let (from, initiation) = one.next();
    one.take(from, &initiation, initiation.len());
    assert_eq!(one.counters().rate_limited, 1);
    let (from, demand) = two.next();
    two.take(from, &demand, demand.len());
    two.tick();
    let (from, initiation) = one.next();
    one.take(from, &initiation, initiation.len());
    assert_eq!(one.counters().rate_limited, 1);
    let (from, response) = two.next();
    two.take(from, &response, response.len());
    assert_eq!(two.counters().handshakes_done, 2);
}

#[test]
fn data_from_elsewhere_moves_the_peer_and_nothing_else_does() {
    let (one, mut two, _) = acquainted();
    let sealed = one.seal(&inner(1, 2, b"x"));
    let elsewhere = "127.0.0.1:9".parse().unwrap();
    let mut damaged = sealed.clone();
    damaged[30] ^= 1;
    two.take(elsewhere, &damaged, damaged.len());
    assert_eq!(two.counters().roamed, 0);
    two.take(elsewhere, &sealed, sealed.len());
    assert_eq!(two.counters().roamed, 1);
    assert_eq!(two.shared.table.load().entries[0].endpoint(), elsewhere);
    // a replay does not change the address back
    two.take(one.address(), &sealed, sealed.len());
    assert_eq!(two.shared.table.load().entries[0].endpoint(), elsewhere);
}

#[test]
fn a_peer_cannot_move_into_the_tunnel() {
    let (one, mut two, _) = acquainted();
    let sealed = one.seal(&inner(1, 2, b"x"));
    two.take("10.199.0.1:51820".parse().unwrap(), &sealed, sealed.len());
    assert_eq!((two.counters().bad_datagram, two.counters().received, two.counters().roamed), (1, 0, 0));
}

fn change() -> impl Strategy<Value = (usize, u8, Option<usize>, Vec<u8>)> {
    (0..200_usize, 1..=255_u8, prop::option::of(0..200_usize), prop::collection::vec(any::<u8>(), 0..4))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    /// Arbitrary octets in segments of any size are dropped and cause no panic.
    #[test]
    fn garbage_is_survived(
        octets in prop::collection::vec((0..6_u8, prop::collection::vec(any::<u8>(), 0..400)), 1..60),
        segment in 1..400_usize,
    ) {
        let (one, mut two, _) = acquainted();
        for (kind, mut garbage) in octets {
            // valid message types and an index in use let the parser get further
            if garbage.len() >= 8 {
                garbage[..8].copy_from_slice(&[kind, 0, 0, 0, 1, 5, 0, 0]);
            }
            for length in [0, 31, 32, 64, 92, 148, garbage.len()] {
                garbage.resize(length, 0);
                two.take("192.0.2.1:9".parse().unwrap(), &garbage, segment);
                two.take("192.0.2.1:9".parse().unwrap(), &garbage, garbage.len());
            }
        }
        prop_assert_eq!((two.counters().received, two.counters().roamed), (0, 0));
        let sealed = one.seal(&inner(1, 2, b"x"));
        two.take(one.address(), &sealed, sealed.len());
        prop_assert_eq!(two.counters().received, 1);
    }

    /// Damaged messages are refused, and the intact ones are accepted afterwards.
    #[test]
    fn damage_is_noticed(changes in prop::collection::vec(change(), 1..40)) {
        let (one, mut two, messages) = acquainted();
        let sealed = one.seal(&inner(1, 2, b"0123456789"));
        for original in messages.iter().chain([&sealed]) {
            for (at, flip, cut, more) in &changes {
                let mut damaged = original.clone();
                let at = at % damaged.len();
                damaged[at] ^= flip;
                damaged.extend_from_slice(more);
                if let Some(cut) = cut {
                    damaged.truncate(*cut);
                }
                two.take(one.address(), &damaged, damaged.len());
            }
        }
        prop_assert_eq!(two.counters().received, 0);
        two.take(one.address(), &sealed, sealed.len());
        prop_assert_eq!(two.counters().received, 1);
    }

    /// A malicious peer can only deliver packets with valid addresses, whatever it encrypts.
    #[test]
    fn an_evil_peer_sends_what_it_likes(
        packets in prop::collection::vec((prop::collection::vec(any::<u8>(), 0..200), any::<bool>(), 0..256_u16), 1..60),
    ) {
        let (one, mut two, _) = acquainted();
        let mut right = 0;
        for (payload, is_packet, address) in packets {
            let from = u8::try_from(address).unwrap();
            let whole = if is_packet { inner(from, 2, &payload) } else { payload };
            if crate::packet::addresses(&whole) == Some((tunnel_address(1), tunnel_address(2))) {
                right += 1;
            }
            let sealed = one.seal(&whole);
            two.take(one.address(), &sealed, sealed.len());
        }
        prop_assert_eq!(two.counters().received, right);
    }
}
