//! Connections that the kernel tracks (ctnetlink): counts them, deletes them, and detects a full table.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use ipnet::IpNet;
use nix::errno::Errno;

use crate::kernel::Connections;
use crate::route;
use crate::tickle::Connection;
use swarm_sys::netlink::{Buffer, Writer, attributes, attributes_after, be32, find};
use swarm_sys::netlink::{Refusal, Socket};

const SUBSYSTEM: u16 = 1 << 8;
const GET: u16 = SUBSYSTEM | 1;
const DELETE: u16 = SUBSYSTEM | 2;
const GET_STATS_CPU: u16 = SUBSYSTEM | 4;
const GET_STATS: u16 = SUBSYSTEM | 5;

const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOCOL_STATE: u16 = 4;
const ID: u16 = 12;
const ZONE: u16 = 18;
const FILTER: u16 = 25;

/// Status bits of an entry that NAT has changed.
const SOURCE_CHANGED: u32 = 1 << 4;
const DESTINATION_CHANGED: u32 = 1 << 5;

/// Address families of requests and entries; `AF_UNSPEC` requests the entries of both.
const BOTH: u8 = 0;
const V4: u8 = 2;
const V6: u8 = 10;

/// A tracked connection, with the attributes that identify it.
#[derive(Debug, Default)]
struct Entry {
    family: u8,
    original: Vec<u8>,
    reply: Vec<u8>,
    zone: Option<Vec<u8>>,
    id: Option<Vec<u8>>,
    is_established: bool,
    /// True if a packet has come back.
    has_reply: bool,
    is_tcp: bool,
    /// True if both ends have closed the TCP connection.
    is_closed: bool,
}

impl Entry {
    fn is_udp(&self) -> bool {
        const UDP: u8 = 17;
        find(&self.original, 2).and_then(|transport| find(transport, 1)?.first()) == Some(&UDP)
    }

    /// Returns a TCP connection with the addresses that its client uses, if this node is to reset it. None for
    /// entries with a zone: their clients came through another node, which resets the connection itself. (A task
    /// that connected to a published port knows the node's address only, and ignores packets that its network's
    /// sandbox sends in the name of the service's task: the host's entry has the address that the client uses.)
    fn connection(&self) -> Option<Connection> {
        if !self.is_tcp || !self.is_established || self.zone.is_some() {
            return None;
        }
        let addrs = find(&self.original, 1)?;
        let addr = |kinds: [u16; 2]| kinds.iter().find_map(|kind| find(addrs, *kind)).and_then(route::addr);
        let ports = find(&self.original, 2)?;
        let port = |kind| find(ports, kind)?.try_into().ok().map(u16::from_be_bytes);
        Some(Connection {
            client: SocketAddr::new(addr([1, 3])?, port(2)?),
            called: SocketAddr::new(addr([2, 4])?, port(3)?),
        })
    }
}

fn head(family: u8) -> [u8; 4] {
    [family, 0, 0, 0]
}

/// Returns the connections whose replies come from one of these addresses, from one reading of the table.
fn of(socket: &mut Socket, addrs: &BTreeSet<IpAddr>) -> Result<Vec<Entry>, Refusal> {
    let family = match (addrs.iter().any(IpAddr::is_ipv4), addrs.iter().any(IpAddr::is_ipv6)) {
        (false, false) => return Ok(Vec::new()),
        (true, true) => BOTH,
        (true, false) => V4,
        (false, true) => V6,
    };
    let all = |socket: &mut Socket| socket.dump(GET, |w| w.fixed(&head(family)), |body| read(body, addrs));
    match (addrs.first(), addrs.len()) {
        (Some(IpAddr::V4(addr)), 1) => match filtered(socket, *addr) {
            // kernels before 5.8 do not filter
            Err(why) if matches!(why.errno, Errno::EINVAL | Errno::EOPNOTSUPP) => all(socket),
            other => other,
        },
        // The kernel filters by one address only, and for IPv6 it returns exactly the other entries (seen with 6.18).
        _ => all(socket),
    }
}

/// Returns the connections whose replies come from `addr`. The kernel filters them; the result is filtered again here.
fn filtered(socket: &mut Socket, addr: Ipv4Addr) -> Result<Vec<Entry>, Refusal> {
    const SOURCE: u32 = 1;
    let request = |w: &mut Writer<'_>| {
        w.fixed(&head(V4));
        w.nest(REPLY, |w| w.nest(1, |w| w.bytes(1, &addr.octets())));
        w.nest(FILTER, |w| {
            w.u32(1, 0);
            w.u32(2, SOURCE);
        });
    };
    let only = BTreeSet::from([IpAddr::V4(addr)]);
    socket.dump(GET, request, |body| read(body, &only))
}

fn read(body: &[u8], addrs: &BTreeSet<IpAddr>) -> Option<Entry> {
    let (entry, source, _) = entry(body);
    source.is_some_and(|source| addrs.contains(&source)).then_some(entry)
}

/// Parses an entry, the source address of its replies and its `ct status` bits.
fn entry(body: &[u8]) -> (Entry, Option<IpAddr>, u32) {
    const ANSWERED: u32 = 2;
    const TCP_ESTABLISHED: u8 = 3;
    const TCP_TIME_WAIT: u8 = 7;
    let (mut source, mut status, mut tcp) = (None, 0, None);
    let mut entry = Entry { family: body.first().copied().unwrap_or_default(), ..Entry::default() };
    for (kind, value) in attributes_after(body, 4) {
        match kind {
            ORIGINAL => entry.original = value.to_vec(),
            REPLY => {
                source = find(value, 1).and_then(reply_source);
                entry.reply = value.to_vec();
            }
            STATUS => status = be32(value),
            PROTOCOL_STATE => {
                tcp = find(value, 1).and_then(|tcp| find(tcp, 1)).and_then(|s| s.first().copied())
            }
            ID => entry.id = Some(value.to_vec()),
            ZONE => entry.zone = Some(value.to_vec()),
            _ => {}
        }
    }
    entry.has_reply = status & ANSWERED != 0;
    entry.is_established = tcp.map_or(entry.has_reply, |state| state == TCP_ESTABLISHED);
    entry.is_tcp = tcp.is_some();
    entry.is_closed = tcp == Some(TCP_TIME_WAIT);
    (entry, source, status)
}

fn reply_source(addresses: &[u8]) -> Option<IpAddr> {
    attributes(addresses).find(|(kind, _)| matches!(kind, 1 | 3)).and_then(|(_, value)| route::addr(value))
}

/// Counts the connections whose replies come from `addr`.
pub(crate) fn count(socket: &mut Socket, addr: IpAddr) -> Result<Connections, Refusal> {
    let entries = of(socket, &BTreeSet::from([addr]))?;
    let established = entries.iter().filter(|entry| entry.is_established).count();
    Ok(Connections { established: established as u64, all: entries.len() as u64 })
}

/// Deletes the connections whose replies come from one of these addresses. Returns their number, and those whose
/// clients may wait for data.
pub(crate) fn forget(
    socket: &mut Socket,
    addrs: &BTreeSet<IpAddr>,
) -> std::io::Result<(u64, Vec<Connection>)> {
    let entries = of(socket, addrs)?;
    let count = delete(socket, &entries)?;
    Ok((count, entries.iter().filter_map(Entry::connection).collect()))
}

/// Deletes the UDP flows to these addresses, and the connections that have had no reply from them. Returns their number.
pub(crate) fn forget_movable(socket: &mut Socket, addrs: &BTreeSet<IpAddr>) -> std::io::Result<u64> {
    let mut entries = of(socket, addrs)?;
    entries.retain(|entry| entry.is_udp() || !entry.has_reply);
    delete(socket, &entries)
}

/// Deletes the connections that DNAT sent to one of these subnets. Returns those whose clients may wait for data.
pub(crate) fn forget_led(socket: &mut Socket, to: &[IpNet]) -> std::io::Result<Vec<Connection>> {
    let led = |body: &[u8]| {
        let (entry, source, status) = entry(body);
        let is_there = source.is_some_and(|source| to.iter().any(|net| net.contains(&source)));
        (is_there && status & DESTINATION_CHANGED != 0).then_some(entry)
    };
    let entries = socket.dump(GET, |w| w.fixed(&head(BOTH)), led)?;
    delete(socket, &entries)?;
    Ok(entries.iter().filter_map(Entry::connection).collect())
}

/// Deletes the entries of UDP packets to these ports that do not lead to one of the `own` subnets: NAT did not change them, or
/// another program has, such as Docker for its routing mesh. Returns their number.
pub(crate) fn flush_unforwarded(
    socket: &mut Socket,
    ports: &BTreeSet<u16>,
    own: &[IpNet],
) -> std::io::Result<u64> {
    let entries = socket.dump(GET, |w| w.fixed(&head(BOTH)), |body| unled(body, ports, own))?;
    delete(socket, &entries)
}

fn unled(body: &[u8], ports: &BTreeSet<u16>, own: &[IpNet]) -> Option<Entry> {
    let (entry, source, status) = entry(body);
    let transport = find(&entry.original, 2)?;
    let port = u16::from_be_bytes(find(transport, 3)?.try_into().ok()?);
    let is_stale = match status & DESTINATION_CHANGED != 0 {
        true => source.is_some_and(|source| !own.iter().any(|net| net.contains(&source))),
        // With another source, it is a container's flow to that port of another host.
        false => status & SOURCE_CHANGED == 0,
    };
    (entry.is_udp() && is_stale && ports.contains(&port)).then_some(entry)
}

/// Deletes entries, except for those of closed connections, which the kernel replaces when the next one begins. Returns
/// how many of them still existed.
///
/// A client may have closed its connection since the table was read, and use the port again for a new one. So an entry is
/// identified by the addresses of its replies: they come from another task now. The addresses that the client uses are the
/// same, and so is often the entry's id, which the kernel makes of them and the entry's place in memory.
fn delete(socket: &mut Socket, entries: &[Entry]) -> std::io::Result<u64> {
    let mut requests = Buffer::default();
    for entry in entries.iter().filter(|entry| !entry.is_closed) {
        requests.message(DELETE, 0, |w| {
            w.fixed(&head(entry.family));
            w.nest(REPLY, |w| w.raw(&entry.reply));
            entry.zone.iter().for_each(|zone| w.bytes(ZONE, zone));
            entry.id.iter().for_each(|id| w.bytes(ID, id));
        });
    }
    let refused = socket.send_all(&mut requests)?;
    let gone = refused.iter().filter(|(_, why)| why.errno == Errno::ENOENT).count();
    match refused.into_iter().find(|(_, why)| why.errno != Errno::ENOENT) {
        Some((_, why)) => Err(why.into()),
        None => Ok((requests.len() - gone) as u64),
    }
}

/// Usage of a namespace's table of tracked connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Load {
    pub(crate) entries: u64,
    pub(crate) most: u64,
    /// Packets dropped since the namespace was created, less the failed insertions: two packets that race to create
    /// the same entry count as both. Only an increase has a meaning.
    pub(crate) dropped: i64,
}

pub(crate) fn load(socket: &mut Socket) -> Result<Load, Refusal> {
    const INSERT_FAILED: u16 = 9;
    const DROP: u16 = 10;
    let mut load = Load::default();
    socket.ask(
        GET_STATS,
        0,
        |w| w.fixed(&[0; 4]),
        |message| {
            for (kind, value) in attributes_after(message.body, 4) {
                match kind {
                    1 => load.entries = u64::from(be32(value)),
                    2 => load.most = u64::from(be32(value)),
                    _ => {}
                }
            }
        },
    )?;
    let drops = socket.dump(
        GET_STATS_CPU,
        |w| w.fixed(&[0; 4]),
        |body| {
            let counter = |wanted| {
                let (_, value) = attributes_after(body, 4).find(|(kind, _)| *kind == wanted)?;
                Some(i64::from(be32(value)))
            };
            Some(counter(DROP)? - counter(INSERT_FAILED)?)
        },
    )?;
    load.dropped = drops.iter().sum();
    Ok(load)
}

impl Load {
    /// True if the table is full, or was so since the previous check; `before`: value of `dropped` at that check.
    pub(crate) fn is_full(&self, before: Option<i64>) -> bool {
        // The kernel counts drops for other reasons too. Entries outlast the time between two checks, so a table that
        // is half empty was not full.
        let is_dropping = before.is_some_and(|before| self.dropped > before) && self.entries * 2 >= self.most;
        self.most > 0 && (is_dropping || self.entries >= self.most)
    }

    /// Returns a problem if the table is full or nearly full; `full`: there was no room for a connection recently.
    /// The text stays the same while the problem lasts, as each change of it is sent to the managers.
    pub(crate) fn complaint(&self, full: bool) -> Option<String> {
        const NEARLY: u64 = 95;
        let Load { entries, most, .. } = *self;
        let advice = "raise net.netfilter.nf_conntrack_max on the host (the same limit applies to each \
                      network namespace), or lower net.netfilter.nf_conntrack_tcp_timeout_time_wait";
        if full {
            return Some(format!(
                "the connection tracking table is full ({most} entries): packets of new connections are \
                 dropped; {advice}"
            ));
        }
        let is_nearly_full = most > 0 && entries * 100 >= most * NEARLY;
        is_nearly_full.then(|| {
            format!("the connection tracking table is nearly full ({NEARLY} % of {most} or more); {advice}")
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use swarm_sys::netlink;

    use super::*;

    proptest! {
        #[test]
        fn anything_can_be_read(body in proptest::collection::vec(any::<u8>(), 0..300)) {
            drop(read(&body, &BTreeSet::from([IpAddr::from([1, 2, 3, 4])])));
            drop(unled(&body, &BTreeSet::from([53]), &[]));
        }
    }

    /// Tracks a UDP flow from 10.0.1.7:4000 to the service 10.0.1.2:53, whose task has the address `task`.
    fn track(socket: &mut Socket, task: [u8; 4]) {
        const NEW: u16 = SUBSYSTEM;
        const TIMEOUT: u16 = 7;
        let tuple = |w: &mut Writer<'_>, (from, to): ([u8; 4], [u8; 4]), ports: [u16; 2]| {
            w.nest(1, |w| {
                w.bytes(1, &from);
                w.bytes(2, &to);
            });
            w.nest(2, |w| {
                w.u8(1, 17);
                w.bytes(2, &ports[0].to_be_bytes());
                w.bytes(3, &ports[1].to_be_bytes());
            });
        };
        let (client, service) = ([10, 0, 1, 7], [10, 0, 1, 2]);
        let fill = |w: &mut Writer<'_>| {
            w.fixed(&head(V4));
            w.nest(ORIGINAL, |w| tuple(w, (client, service), [4000, 53]));
            w.nest(REPLY, |w| tuple(w, (task, client), [53, 4000]));
            w.be32(TIMEOUT, 60);
        };
        socket.ask(NEW, netlink::CREATE | netlink::EXCL, fill, |_| {}).unwrap();
    }

    /// The client ends its flow after the table was read, and uses the port again. Its new flow leads to another task.
    #[test]
    #[ignore = "needs root"]
    fn a_new_connection_from_the_same_port_stays() {
        let run = || {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            let socket = &mut Socket::open(nix::sys::socket::SockProtocol::NetlinkNetFilter).unwrap();
            let [ended, other] = [11, 12].map(|last| [10, 0, 1, last]);
            let all = BTreeSet::from([ended, other].map(IpAddr::from));
            for _ in 0..100 {
                track(socket, ended);
                let read = of(socket, &BTreeSet::from([ended.into()])).unwrap();
                assert_eq!(delete(socket, &read).unwrap(), 1);
                track(socket, other);
                assert_eq!(delete(socket, &read).unwrap(), 0, "of the ended task");
                assert_eq!(forget(socket, &all).unwrap().0, 1);
            }
        };
        std::thread::spawn(run).join().unwrap();
    }

    #[test]
    fn a_drop_in_a_table_with_room_has_another_reason() {
        assert!(!Load { entries: 10, most: 65536, dropped: 1 }.is_full(Some(0)));
    }

    #[test]
    fn a_full_table_is_a_complaint() {
        let load = Load { entries: 80, most: 100, dropped: 5 };
        assert!(!load.is_full(None) && !load.is_full(Some(5)) && load.is_full(Some(3)));
        assert_eq!(load.complaint(false), None);
        assert!(load.complaint(true).is_some_and(|text| text.contains("is full")));
        let nearly = Load { entries: 96, ..load };
        assert!(!nearly.is_full(Some(5)) && nearly.complaint(false).is_some_and(|t| t.contains("nearly")));
        assert!(Load { entries: 100, ..load }.is_full(None));
    }
}
