//! State of a peer: its address on the underlay, its key pairs, and the packets that wait for a handshake.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use swarm_sys::lock;

use crate::counter::Count;
use crate::key::PublicKey;
use crate::session::{HANDSHAKE_ROOM, Locked, OVERHEAD, Pair};
use crate::socket::Socket;

/// Most packets that wait for a handshake, for each peer.
const MAX_WAITING: usize = 128;
/// Time after which a waiting packet is dropped.
const WAITS: Duration = Duration::from_secs(3);
/// Pauses between tries of a handshake. The last one is repeated while packets wait for the peer or it was lost
/// recently.
const TRIES: [Duration; 3] = [Duration::from_millis(250), Duration::from_millis(500), Duration::from_secs(1)];
/// Tries after which the peer counts as gone, and is tried less often.
const MANY_TRIES: u32 = 60;
const SELDOM: Duration = Duration::from_secs(5);
/// Pause between tries of the preferred key pair while another one works.
const SWITCHES: Duration = Duration::from_secs(1);
const SWITCHES_SELDOM: Duration = Duration::from_secs(30);

/// A node at the other end of the tunnel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Public keys of the peer. Handshakes begin with the first one, and are accepted from all. There are two
    /// while the peer changes its key.
    pub keys: Vec<PublicKey>,
    /// Address of the peer on the underlay. If the peer moves to another address, that one is kept while this
    /// field stays the same. Both are tried when the peer does not answer.
    pub endpoint: SocketAddr,
    /// Addresses of the peer inside the tunnel. Packets to them are sent to the peer, and packets from the peer
    /// must have one of them as their source.
    pub tunnel_addrs: Vec<IpAddr>,
}

/// Time of the next handshake, and the number of tries so far.
struct Retry {
    next: Instant,
    tries: u32,
}

#[derive(Clone, Copy)]
pub(crate) struct Reach {
    pub(crate) configured: SocketAddr,
    pub(crate) current: SocketAddr,
}

/// State of a peer that is kept when the settings change.
pub(crate) struct Link {
    reach: Mutex<Reach>,
    retry: Mutex<Retry>,
    waiting: Mutex<VecDeque<(Instant, Vec<u8>)>>,
}

impl Link {
    fn new(endpoint: SocketAddr) -> Self {
        Link {
            reach: Mutex::new(Reach { configured: endpoint, current: endpoint }),
            retry: Mutex::new(Retry { next: Instant::now(), tries: 0 }),
            waiting: Mutex::default(),
        }
    }

    /// Restarts the tries: the next one is due at once.
    fn restart(&self) {
        *lock(&self.retry) = Retry { next: Instant::now(), tries: 0 };
    }
}

/// A peer with the key pairs whose sessions may carry packets.
pub(crate) struct Entry {
    pub(crate) peer: Peer,
    /// Key pairs, the preferred one first.
    pub(crate) pairs: Vec<Arc<Pair>>,
    pub(crate) link: Arc<Link>,
}

impl Entry {
    /// Creates the entry. `before`: the same peer under the previous settings.
    pub(crate) fn new(peer: Peer, pairs: Vec<Arc<Pair>>, before: Option<&Entry>) -> Self {
        let link = before.map_or_else(|| Arc::new(Link::new(peer.endpoint)), |b| Arc::clone(&b.link));
        let mut reach = lock(&link.reach);
        if reach.configured != peer.endpoint {
            *reach = Reach { configured: peer.endpoint, current: peer.endpoint };
        }
        drop(reach);
        let same = before.is_some_and(|b| {
            b.peer.endpoint == peer.endpoint && b.pairs.first().map(|p| p.id) == pairs.first().map(|p| p.id)
        });
        if !same {
            link.restart();
        }
        Entry { peer, pairs, link }
    }

    pub(crate) fn endpoint(&self) -> SocketAddr {
        lock(&self.link.reach).current
    }

    /// Returns the most preferred pair that has a session.
    pub(crate) fn ready(&self) -> Option<&Arc<Pair>> {
        self.pairs.iter().find(|pair| pair.is_ready())
    }

    /// Number of handshakes without an answer; 0 if there is a session, and `u32::MAX` if that gets no answers
    /// any more: the protocol requests a new session 15 s after it has sent data without a reply.
    pub(crate) fn unanswered(&self) -> u32 {
        match self.ready() {
            Some(pair) if pair.lock().is_silent() => u32::MAX,
            Some(_) => 0,
            None => lock(&self.link.retry).tries,
        }
    }

    /// Records the address from which authenticated data came. True if it has changed.
    pub(crate) fn record_address(&self, from: SocketAddr) -> bool {
        let mut reach = lock(&self.link.reach);
        let moved = reach.current != from;
        reach.current = from;
        moved
    }

    /// Queues a packet until there is a session, and begins a handshake if the next try is due.
    pub(crate) fn wait(&self, packet: &[u8], socket: &Socket, count: &Count) {
        let mut waiting = lock(&self.link.waiting);
        if waiting.len() >= MAX_WAITING {
            return count.queue_full.one();
        }
        waiting.push_back((Instant::now(), packet.to_vec()));
        drop(waiting);
        // a session may have been established meanwhile, and no other thread would send this packet
        if let Some(pair) = self.ready() {
            self.send_waiting(&mut pair.lock(), socket, count);
        }
        self.try_when_due(Instant::now(), socket, count);
    }

    /// Sends the packets that waited for a session.
    pub(crate) fn send_waiting(&self, pair: &mut Locked<'_>, socket: &Socket, count: &Count) {
        let to = self.endpoint();
        let packets: Vec<_> = lock(&self.link.waiting).drain(..).collect();
        let mut sealed = Vec::new();
        for (_, packet) in packets {
            sealed.resize(packet.len() + OVERHEAD + HANDSHAKE_ROOM, 0);
            let Some(length) = pair.seal(&packet, &mut sealed) else {
                count.queue_expired.one();
                continue;
            };
            match socket.send(to, &sealed[..length], length) {
                Ok(()) => {
                    count.sent.one();
                    count.sent_bytes.add(packet.len() as u64);
                }
                Err(_) => count.send_failed.one(),
            }
        }
    }

    /// Restarts the tries after a new session, so that its loss is followed by a try at once.
    pub(crate) fn established(&self) {
        self.link.restart();
    }

    /// Makes the next try due at the next tick.
    pub(crate) fn hurry(&self) {
        lock(&self.link.retry).next = Instant::now();
    }

    /// Runs the timers of the peer: those of its sessions and of the waiting packets.
    pub(crate) fn tick(&self, now: Instant, socket: &Socket, count: &Count) {
        let reach = *lock(&self.link.reach);
        for (at, pair) in self.pairs.iter().enumerate() {
            pair.lock().tick(now, reach, at == 0, socket, count);
        }
        let mut waiting = lock(&self.link.waiting);
        while waiting.front().is_some_and(|(since, _)| now.duration_since(*since) > WAITS) {
            waiting.pop_front();
            count.queue_expired.one();
        }
    }

    /// Returns the time since which a handshake is due; none if there is a session, or the next try comes later.
    pub(crate) fn due_since(&self, now: Instant) -> Option<Instant> {
        self.pairs.first().filter(|preferred| !preferred.is_ready())?;
        Some(lock(&self.link.retry).next).filter(|next| *next <= now)
    }

    /// True if packets wait for a session.
    pub(crate) fn has_waiting(&self) -> bool {
        !lock(&self.link.waiting).is_empty()
    }

    /// Begins a handshake if the preferred pair has no session and it is time for the next try.
    pub(crate) fn try_when_due(&self, now: Instant, socket: &Socket, count: &Count) {
        let Some(preferred) = self.pairs.first() else { return };
        if preferred.is_ready() {
            return;
        }
        let works = self.ready().is_some();
        let mut retry = lock(&self.link.retry);
        if now < retry.next {
            return;
        }
        let number = retry.tries;
        retry.tries = number.saturating_add(1);
        retry.next = now + pause(number, works, self.has_waiting());
        drop(retry);
        // without any session, all key pairs and both addresses are tried in turn
        let turn = number as usize;
        let pair = if works { preferred } else { &self.pairs[turn % self.pairs.len()] };
        let reach = lock(&self.link.reach);
        let round = turn / self.pairs.len();
        let to = if works || round.is_multiple_of(2) { reach.current } else { reach.configured };
        drop(reach);
        let mut room = [0; HANDSHAKE_ROOM];
        let mut pair = pair.lock();
        let Some(message) = pair.begin(&mut room) else { return };
        count.handshakes_begun.one();
        if socket.send(to, message, message.len()).is_err() {
            count.send_failed.one();
        }
    }
}

/// Returns the pause after try number `number`.
fn pause(number: u32, works: bool, wanted: bool) -> Duration {
    let quick = TRIES.get(number as usize).copied();
    match (works, wanted) {
        (true, _) if number < MANY_TRIES => quick.unwrap_or(SWITCHES),
        (true, _) => SWITCHES_SELDOM,
        (false, false) if number >= MANY_TRIES => SELDOM,
        (false, _) => quick.unwrap_or(TRIES[TRIES.len() - 1]),
    }
}
